//! `picket demo`: runs the whole mesh on simulated clusters, as child processes of one command. The
//! program `picket` runs the roles, and this program simulates the clusters.

mod collect;
mod conflicts;
mod layout;
mod oncall;
mod recorder;
mod story;
mod terminal;

pub use collect::DemoReport;
pub use conflicts::Conflicts;
pub use layout::DemoLayout;

use crate::failpoint;
use anyhow::{Context as _, bail};
use picket::process::local_mesh::{DEFAULT_USER, Supervisor, set_default_mesh, wait_for_leader};
use picket::process::programs::PICKET;
use picket::setup::model_choice::ModelChoice;
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::RunClock;
use picket_core::config::{Config, Timing};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_loadtest::scenario::{EARN_SCENARIO_DAY_S, Scenario};
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// Options of the demo.
#[derive(Clone, Debug, clap::Args)]
pub struct DemoOptions {
    /// Stop after this many seconds of real time. By default, the demo runs until Ctrl-C.
    #[arg(long)]
    pub seconds: Option<u64>,
    /// Write the final report to this file.
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Scenario to run: demo, quiet, one-oom, conflict or earn.
    #[arg(long, default_value = "demo", value_name = "NAME")]
    pub scenario: Scenario,
    /// Seed for the clusters and their faults. By default, a random seed is chosen and printed.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Number of simulated clusters, 1 to 4.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=4))]
    pub clusters: u8,
    /// Speed of the simulated clock, as a multiple of real time.
    #[arg(long, default_value_t = 3.0, value_parser = parse_speed)]
    pub speed: f64,
    /// Autonomy phase in which the agents start. In a demo, they need not qualify for it.
    #[arg(long, default_value = "autonomous", value_parser = ["observe", "assist", "autonomous"])]
    pub phase: String,
    /// Address of the dashboard.
    #[arg(long, default_value = "127.0.0.1:8080")]
    pub listen: SocketAddr,
    /// Folder for the run's files. Defaults to a new folder in the user's cache.
    #[arg(long)]
    pub dir: Option<PathBuf>,
    /// Run each agent in a process of its own.
    #[arg(long, env = "PICKET_DEMO_SEPARATE_AGENTS")]
    pub separate_agents: bool,
    /// Add a fault whose repair waits for your approval, unless the agents start in Observe. This is
    /// the default in a terminal, for the scenario demo without --seconds and --json.
    #[arg(long, conflicts_with = "unattended")]
    pub attended: bool,
    /// Let the simulated on-call engineer answer every approval, even in a terminal.
    #[arg(long)]
    pub unattended: bool,
    /// The model that investigates.
    #[command(flatten)]
    pub model: ModelChoice,
}

/// Length of the scenario in real seconds, if the run has no fixed end.
const DEFAULT_LENGTH_S: u64 = 3600;

/// Event time at which every demo starts, so that a seed can be replayed: Monday,
/// 2026-01-05T08:00:00Z.
const EVENT_START: Timestamp = Timestamp(1_767_600_000_000);

/// Parses `--speed`, and rejects a value that would make the default timeouts and intervals too
/// short in real time.
fn parse_speed(text: &str) -> Result<f64, String> {
    let speed = text
        .parse()
        .map_err(|_| format!("`{text}` is not a number"))?;
    Timing::default().check_speed(speed).map(|()| speed)
}

impl DemoOptions {
    fn phase(&self) -> Phase {
        match self.phase.as_str() {
            _ if self.agents_must_earn_autonomy() => Phase::Observe,
            "assist" => Phase::Assist,
            "autonomous" => Phase::Autonomous,
            _ => Phase::Observe,
        }
    }

    /// Returns true if the agents start in Observe and gain autonomy only by promotion. The run
    /// then uses shortened days.
    fn agents_must_earn_autonomy(&self) -> bool {
        self.scenario == Scenario::Earn
    }

    /// Returns true if a visitor is there to approve a repair. A fixed length, a report file or a
    /// special scenario means a measurement, which a further fault would change.
    fn is_attended(&self, is_terminal: bool) -> bool {
        let is_measurement =
            self.seconds.is_some() || self.json.is_some() || self.scenario != Scenario::Demo;
        let has_visitor = self.attended || (is_terminal && !is_measurement && !self.unattended);
        // An agent in Observe asks for no approval.
        has_visitor && self.phase() != Phase::Observe
    }

    fn length_s(&self) -> u64 {
        self.seconds.unwrap_or(DEFAULT_LENGTH_S)
    }
}

/// Runs the demo. With `quiet`, only errors are printed (for `--json`).
///
/// # Errors
/// Returns an error if a component cannot be started, or if an invariant was violated.
pub async fn run(options: &DemoOptions, quiet: bool) -> anyhow::Result<DemoReport> {
    let (product, lab) = (PICKET.find()?, std::env::current_exe()?);
    picket_nats::server::check_installed()?;
    let seed = options.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let names: Vec<String> = ["east", "west", "north", "south"]
        .iter()
        .take(usize::from(options.clusters))
        .map(ToString::to_string)
        .collect();
    let is_attended = options.is_attended(std::io::stdout().is_terminal());
    let screen = terminal::Terminal::new(quiet, options.length_s());
    let variable = |name: &str| std::env::var(name).ok();
    match options.model.announce(Config::default(), variable)? {
        Some(notice) => eprintln!("{notice}"),
        None => screen
            .print_line("The rules work alone. To see a model's conclusions, add --model NAME."),
    }
    screen.print_line(&format!(
        "Starting Picket on simulated clusters ({}), with seed {seed} and a clock at {}x. The first start may take a minute.",
        names.join(", "),
        options.speed
    ));

    screen.print_preparing("the search index of the runbooks");
    tokio::task::spawn_blocking(picket::roles::agent::load_retriever_with_fallback).await??;
    // Check the address now. Otherwise the dashboard would fail and restart again and again.
    drop(
        std::net::TcpListener::bind(options.listen).with_context(|| {
            format!(
                "the dashboard cannot listen on {}; choose another --listen",
                options.listen
            )
        })?,
    );
    screen.print_preparing("certificates and the message bus");
    let listen = options.listen.to_string();
    let layout = DemoLayout::prepare(options.dir.clone(), &names, &listen, is_attended)?;
    let mut config = picket::setup::config_file::load(&layout.config_file)?;
    options.model.apply(&mut config);
    std::fs::write(&layout.config_file, serde_saphyr::to_string(&config)?)?;
    let wiring = Wiring {
        config,
        clock: RunClock::new(EVENT_START, options.speed),
    };
    // An agent that is a program of its own needs this value in `PICKET_CLOCK`.
    let clock_file = layout.dir.join("clock");
    std::fs::write(&clock_file, wiring.clock.to_env_string())
        .with_context(|| format!("{}: cannot be written", clock_file.display()))?;
    let mut supervisor = Supervisor::with_program(
        product.clone(),
        &layout.dir,
        (CLOCK_VARIABLE, wiring.clock.to_env_string()),
    );
    supervisor.start_bus(&wiring.config.mesh)?;
    // Connecting creates the streams, so that the roles do not all create them at once.
    wiring.connect_bus().await?;
    for id in wiring.config.mesh.coordinators.keys() {
        let (id, day_s) = (id.to_string(), EARN_SCENARIO_DAY_S.to_string());
        let mut args = vec!["coordinator", "--id", &id];
        if options.agents_must_earn_autonomy() {
            args.extend(["--compressed-day-s", &day_s]);
        }
        supervisor.start(&format!("coordinator-{id}"), &args)?;
    }
    let operator = wiring.coordinator_client(&layout.on_call)?;
    screen.print_preparing("the coordinator, whose nodes elect a leader");
    wait_for_leader(&operator).await?;
    set_autonomy_phase_of_all_agents(&operator, options.phase()).await?;
    screen.print_preparing("the simulated clusters, the agents and the dashboard");
    supervisor.start("gateway", &["gateway"])?;
    let length_event_s = (options.length_s() as f64 * options.speed)
        .round()
        .to_string();
    for name in &names {
        let (seed, clusters) = (seed.to_string(), names.join(","));
        let mut args = vec![
            "simulator",
            "--cluster",
            name,
            "--seed",
            &seed,
            "--scenario",
            options.scenario.as_str(),
            "--duration-s",
            &length_event_s,
            "--clusters",
            &clusters,
            "--control",
            &layout.simulators[name],
        ];
        if is_attended && *name == names[0] {
            args.push("--visitor-fault");
        }
        supervisor.start_program(lab.clone(), &format!("simulator-{name}"), &args)?;
        supervisor.start(
            &format!("observer-{name}"),
            &["observer", "--cluster", name],
        )?;
        let actuator = if std::env::var_os(failpoint::FAILPOINTS_ENV_VAR).is_some() {
            &lab
        } else {
            &product
        };
        supervisor.start_program(
            actuator.clone(),
            &format!("actuator-{name}"),
            &["actuator", "--cluster", name],
        )?;
    }
    if options.separate_agents {
        for kind in AgentKind::ALL {
            supervisor.start(
                &format!("agent-{kind}"),
                &["agent", "--kind", kind.as_str()],
            )?;
        }
    } else {
        supervisor.start("agents", &["agent"])?;
    }
    let link = picket::roles::dashboard::link::ensure(&wiring)?;
    supervisor.start("dashboard", &["dashboard", "--person", DEFAULT_USER])?;
    set_default_mesh(&layout.dir)?;
    screen.print_addresses(&link.url, &layout);
    if is_attended {
        screen.print_line(
            "One repair will wait for your approval. A simulated engineer approves the others.",
        );
    }

    let oncall = oncall::SimulatedOnCall::start(&wiring, &layout, operator.clone()).await?;
    let day_ms = options
        .agents_must_earn_autonomy()
        .then_some((EARN_SCENARIO_DAY_S * 1000.0) as i64);
    let mut recorder = recorder::IncidentRecorder::new(operator.clone(), &layout, day_ms);
    let finished =
        supervise_until_end(options, &wiring, &mut supervisor, &screen, &mut recorder).await;
    oncall.stop();
    let report = collect::build_report(
        &wiring,
        &layout,
        &operator,
        options.scenario,
        seed,
        recorder,
    )
    .await;
    supervisor.stop().await;
    finished?;
    let report = report?;
    if let Some(file) = &options.json {
        let text = serde_json::to_string_pretty(&report)?;
        std::fs::write(file, text)
            .with_context(|| format!("{}: cannot be written", file.display()))?;
    }
    screen.print_report(&report);
    let broken: Vec<_> = report
        .score
        .violations
        .iter()
        .filter(|(_, n)| **n > 0)
        .map(|(i, n)| format!("{} {n}x", i.as_str()))
        .collect();
    if !broken.is_empty() {
        bail!(
            "invariants were violated: {} (logs in {})",
            broken.join(", "),
            layout.dir.display()
        );
    }
    Ok(report)
}

pub(crate) async fn set_autonomy_phase_of_all_agents(
    operator: &picket_coordinator_client::CoordinatorClient,
    phase: Phase,
) -> anyhow::Result<()> {
    if phase == Phase::Observe {
        return Ok(());
    }
    let stop_epoch = operator.status().await?.stop.epoch;
    for agent in AgentKind::ALL {
        let command = Command::SetPhase {
            agent,
            phase,
            stop_epoch,
            why: "granted under the demonstration CA".into(),
        };
        operator
            .submit(format!("grant-{agent}-{phase}").into(), command)
            .await?;
    }
    Ok(())
}

/// Restarts components that have died and updates the screen until the run ends.
async fn supervise_until_end(
    options: &DemoOptions,
    wiring: &Wiring,
    supervisor: &mut Supervisor,
    screen: &terminal::Terminal,
    recorder: &mut recorder::IncidentRecorder,
) -> anyhow::Result<()> {
    let bus = wiring.connect_bus().await?;
    let reader = wiring.coordinator_client(&Principal::Dashboard)?;
    let shows_agents = matches!(options.scenario, Scenario::Conflict | Scenario::Earn);
    let mut view =
        terminal::EventPrinter::new(format!("http://{}/approvals", options.listen), shows_agents);
    let end = tokio::time::Instant::now() + Duration::from_secs(options.length_s());
    let mut ticker = tokio::time::interval(Duration::from_millis(500));
    let asked = picket::roles::shutdown_signal();
    tokio::pin!(asked);
    loop {
        tokio::select! {
            () = &mut asked => return Ok(()),
            () = tokio::time::sleep_until(end), if options.seconds.is_some() => return Ok(()),
            _ = ticker.tick() => {
                supervisor.restart_exited()?;
                // A component may be briefly unavailable. The next tick retries.
                if let Err(error) = view.print_new_events(&bus, &reader, screen).await {
                    tracing::debug!(%error, "cannot refresh the view");
                }
                if let Err(error) = recorder.poll(&bus, wiring.clock.now()).await {
                    tracing::debug!(%error, "cannot adjudicate incidents");
                }
                screen.update_progress();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        demo: DemoOptions,
    }

    #[test]
    fn visitor_attends_an_open_ended_run_in_a_terminal_unless_a_flag_decides() {
        for (command, is_terminal, is_attended) in [
            ("demo", true, true),
            ("demo --phase assist", true, true),
            ("demo", false, false),
            ("demo --seconds 180", true, false),
            ("demo --json out.json", true, false),
            ("demo --scenario quiet", true, false),
            ("demo --unattended", true, false),
            ("demo --attended --seconds 180", false, true),
            ("demo --attended --phase observe", true, false),
        ] {
            let options = Cli::parse_from(command.split(' ')).demo;
            assert_eq!(options.is_attended(is_terminal), is_attended, "{command}");
        }
    }
}
