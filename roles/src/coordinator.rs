//! `picket coordinator`: one Raft node of the coordinator.

pub mod backup_series;

use crate::process::metrics_endpoint;
use crate::setup::in_cluster;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_adapters::work_report::record_last_success;
use picket_coordinator::seat::Seat;
use picket_coordinator::{NodeConfig, NodeHandle, RaftTimers, pki};
use picket_core::config::Config;
use picket_core::membership::seat_of;
use picket_core::parts::Part;
use picket_kubernetes::claim_founding;
use picket_state_machine::Settings;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// Real time between two checks whether the node serves clients.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Run a coordinator node.
#[derive(Clone, Debug, clap::Args)]
pub struct CoordinatorOptions {
    /// Id of the node in mesh.coordinators.
    #[arg(long, required_unless_present = "pod")]
    id: Option<u64>,
    /// Name of this pod, in place of --id. The node is the one whose host name begins with it. It
    /// listens on all IPv4 addresses, and records the founding of the group in a Lease.
    #[arg(long, conflicts_with = "id", value_name = "NAME")]
    pod: Option<String>,
    /// Address to listen on. Defaults to the node's address in mesh.coordinators.
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// Join an existing group (see `picket member add`) instead of creating one.
    #[arg(long)]
    join: bool,
    /// Start a new group from this backup, a file or s3://BUCKET/KEY. Give it to every node. Each
    /// moves its older data away, once per --restore-epoch.
    #[arg(
        long,
        requires = "restore_epoch",
        conflicts_with = "join",
        value_name = "BACKUP"
    )]
    restore_from: Option<PathBuf>,
    /// Number of the restore: 1 for the first, and higher for each later one.
    #[arg(long, requires = "restore_from", value_parser = clap::value_parser!(u64).range(1..))]
    restore_epoch: Option<u64>,
    /// Length of a day in the requirements for promoting an agent, in seconds. Allowed only
    /// with the demonstration CA.
    #[arg(long, hide = true)]
    compressed_day_s: Option<f64>,
}

impl CoordinatorOptions {
    /// Returns the node's entry in `mesh.coordinators`, and the address to listen on.
    fn locate(&self, seats: &BTreeMap<u64, String>) -> anyhow::Result<(u64, String)> {
        let (seat, address) = match (self.id, self.pod.as_deref()) {
            (Some(id), _) => {
                let address = seats.get(&id).cloned();
                (
                    id,
                    address.with_context(|| format!("mesh.coordinators has no node {id}"))?,
                )
            }
            (None, pod) => {
                let (seat, address) = seats
                    .iter()
                    .find(|(_, address)| address.split(['.', ':']).next() == pod)
                    .with_context(|| {
                        let pod = pod.unwrap_or_default();
                        format!("no host name in mesh.coordinators begins with `{pod}`")
                    })?;
                let port = address.rsplit(':').next().unwrap_or_default();
                (*seat, format!("[::]:{port}"))
            }
        };
        Ok((seat, self.listen.clone().unwrap_or(address)))
    }
}

/// Returns the settings of the state machine from the configuration.
#[must_use]
pub fn state_machine_settings(config: &Config, demonstration: bool) -> Settings {
    let timing = &config.timing;
    let current_phase = config.orchestration.phased_rollout.current_phase;
    Settings {
        limits: config.limit_rules(),
        gate: config.gate_rule(),
        approval_severities: config
            .orchestration
            .chatops
            .approval_required_for_severity
            .clone(),
        two_person_severities: config
            .orchestration
            .chatops
            .two_persons_for_severity
            .clone(),
        caps: Vec::from_iter(
            current_phase.and_then(super::site_phase::autonomy_limit_for_all_agents),
        ),
        demonstration,
        // Release the namespace's lease while the observer grades an action. Only new actions on
        // the same target have to wait for the grade (see "Succession" in
        // docs/internals/protocol.md).
        lease_through_observing: false,
        permit_ttl_ms: timing.permit_ttl.ms(),
        act_deadline_ms: timing.act_deadline.ms(),
        approval_ttl_ms: timing.approval_ttl.ms(),
        queue_ttl_ms: timing.queue_ttl.ms(),
        sync_ttl_ms: timing.sync_ttl.ms(),
        monitor_window_ms: config.safety.remediation.post_action_monitor_window.ms(),
        lease_ttl_ms: i64::from(config.orchestration.distributed_locks.ttl_seconds) * 1000,
        refresh_ttl_ms: timing.refresh_ttl.ms(),
        clock_jump_ms: timing.clock_jump.ms(),
        message_delay_ms: timing.message_delay.ms(),
        ..Settings::default()
    }
}

/// Length of a normal day.
const SECONDS_PER_DAY: f64 = 86_400.0;

/// Shortens the day that promotion periods are measured in to `day_s` seconds, and the hour
/// accordingly. Demos use this to promote agents quickly.
pub fn set_day_length(settings: &mut Settings, day_s: f64) {
    settings.gate.days_min *= day_s / SECONDS_PER_DAY;
    settings.episode_ms = (day_s * 1000.0) as i64;
    settings.hour_ms = settings.episode_ms / 24;
}

/// Updates the node's health metrics and its readiness until the future is dropped. Other
/// components learn the node's state from the leader, so it sends no reports itself.
async fn update_health(node: &NodeHandle) {
    let id = seat_of(node.id());
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let is_serving = node.is_serving().await;
        if is_serving {
            record_last_success(&Part::Coordinator { id }, wall_clock());
        }
        // A rolling upgrade must not stop the next node before this one can stand in for it.
        metrics_endpoint::set_ready(is_serving && node.is_voter());
    }
}

/// Runs a node until it should exit.
///
/// # Errors
/// Returns an error if the node cannot start, or if Raft stops by itself.
pub fn run<'a>(wiring: &'a Wiring, options: &'a CoordinatorOptions) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, options))
}

async fn serve_role(wiring: &Wiring, options: &CoordinatorOptions) -> anyhow::Result<()> {
    let end = super::shutdown_signal();
    tokio::pin!(end);
    let (seat, node) = tokio::select! {
        () = &mut end => return Ok(()),
        started = start(wiring, options) => started?,
    };
    let id = node.id();
    let working = async {
        let health = async {
            update_health(&node).await;
            Ok(())
        };
        tokio::try_join!(seat.ask_for_vote(&node), health)
    };
    tokio::select! {
        () = end => {}
        Err(error) = working => return Err(error.into()),
        why = node.wait_for_raft_failure() => anyhow::bail!("node {id} stopped serving: {why}; check its disk and restart it"),
    }
    node.hand_over().await;
    node.shutdown().await;
    Ok(())
}

/// Opens the node's data, or waits until it has joined or founded a group.
async fn start(
    wiring: &Wiring,
    options: &CoordinatorOptions,
) -> anyhow::Result<(Seat, NodeHandle)> {
    let peers = wiring.config.mesh.coordinators.clone();
    let (id, listen) = options.locate(&peers)?;
    let demonstration = pki::is_demonstration_ca(&wiring.read_ca_pem()?)?;
    let mut settings = state_machine_settings(&wiring.config, demonstration);
    if let Some(day_s) = options.compressed_day_s {
        anyhow::ensure!(
            demonstration && day_s >= 1.0,
            "--compressed-day-s requires the demonstration CA and must be at least 1"
        );
        set_day_length(&mut settings, day_s);
    }
    let listener = picket_http::listen(&listen)
        .await
        .with_context(|| format!("cannot listen on {listen}"))?;
    let config = NodeConfig {
        id,
        listen,
        peers,
        data_dir: wiring.ensure_data_dir(&format!("coordinator-{id}"))?,
        pki_dir: wiring.pki_dir().to_owned(),
        settings,
        clock: wiring.clock_fn(),
        bootstrap: !options.join,
        timers: RaftTimers::default(),
    };
    let epoch = options.restore_epoch.unwrap_or(0);
    let mut seat = Seat::open(config, epoch).await?;
    if let Some(empty) = seat.wait_for_group(&listener).await? {
        if let Some(place) = &options.restore_from {
            let backup = backup_series::read(place).await?;
            seat.prepare_restore(backup, crate::setup::wiring::current_user())
                .with_context(|| format!("nothing was restored from {}", place.display()))?;
        }
        if options.pod.is_some() {
            record_founding(wiring, &seat.ticket().to_string(), epoch).await?;
        }
        seat.found(empty).await?;
    }
    let node = seat.serve_on(listener).await?;
    Ok((seat, node))
}

/// Empty volumes look the same at the first start and after their loss. Only a record elsewhere
/// tells them apart.
async fn record_founding(wiring: &Wiring, founder: &str, epoch: u64) -> anyhow::Result<()> {
    let (server, namespace) = in_cluster::connect().await?;
    let ca = pki::cluster_id(&wiring.read_ca_pem()?)?;
    let name = |epoch: u64| format!("picket-group-{ca}-{epoch}");
    // A group that is restored into a new cluster must not be followed by an empty one either.
    if epoch > 0 {
        claim_founding(&server, &namespace, &name(0), "restored").await?;
    }
    let lease = name(epoch);
    anyhow::ensure!(
        claim_founding(&server, &namespace, &lease, founder).await?,
        "every coordinator has lost its data, and a second group would forget what the first did: \
         restore a backup with a restore epoch above all earlier ones (docs/guides/backup.md), or \
         allow a new start with `kubectl -n {namespace} delete lease {lease}`"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::AgentKind;
    use picket_core::phase::Phase;
    use picket_state_machine::State;

    #[test]
    fn pod_finds_its_seat_by_its_whole_name() {
        let seats = [(1, "c-10.c.ops.svc:7000"), (2, "c-1.c.ops.svc:7001")];
        let seats: BTreeMap<u64, String> = seats.map(|(id, at)| (id, at.to_owned())).into();
        let locate = |pod: &str| {
            let options = CoordinatorOptions {
                id: None,
                pod: Some(pod.to_owned()),
                listen: None,
                join: false,
                restore_from: None,
                restore_epoch: None,
                compressed_day_s: None,
            };
            options.locate(&seats)
        };
        assert_eq!(locate("c-1").unwrap(), (2, "[::]:7001".to_owned()));
        assert!(locate("c").unwrap_err().to_string().contains("`c`"));
    }

    #[test]
    fn limits_autonomy_phase_only_if_configured() {
        let reference = include_str!("../../tests/fixtures/sre-agent-config.yaml");
        let with = |phase: &str| reference.replace("current_phase: \"observe\"", phase);
        for (phase, highest) in [
            ("current_phase: observe", Phase::Observe),
            ("current_phase: assist", Phase::Assist),
            ("current_phase: autonomous", Phase::Autonomous),
            ("", Phase::Autonomous),
        ] {
            let config: Config = serde_saphyr::from_str(&with(phase)).unwrap();
            let settings = state_machine_settings(&config, false);
            assert!(settings.validate().is_ok());
            assert_eq!(
                State::new(settings).policy().highest_phase(AgentKind::Sre),
                highest,
                "`{phase}`"
            );
        }
    }
}
