//! Runs a mesh with sign-in on and one simulated cluster.
//!
//! The dashboard, the sign-in process, the notifier and the recorder each get a folder with only
//! their own files, as on a machine of their own. The other roles share the folder `hub`.

use crate::reference_run::{CLOCK_SPEEDUP, simulate_oom_fault};
use crate::run::{picket, run_successfully};
use nix::sys::signal::{Signal, kill};
use picket::commands::local_mesh::{PortAllocator, Supervisor, wait_for_leader};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::{RunClock, wall_clock};
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_core::access::{AccessChange, Binding, Role};
use picket_core::config::{Cluster, Config, SeparableRole, Span};
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::{AgentKind, Principal};
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_nats::JetStreamBus;
use picket_sign_in::api;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub const CLUSTER: &str = "east";
pub const HUB: &str = "hub";
/// The password of every local user.
pub const PASSWORD: &str = "long-enough-for-a-test";
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

pub struct SignedInRun {
    apart: BTreeMap<String, Supervisor>,
    hub: Supervisor,
    pub wiring: Wiring,
    /// Has the certificate `human:operator`, which is an admin.
    pub operator: CoordinatorClient,
    pub bus: JetStreamBus,
    /// The dashboard's address, without a final slash.
    pub url: String,
    folder: tempfile::TempDir,
}

/// Returns the configuration for [`SignedInRun::start`], with free ports and local users.
/// `sign_in.dashboard_url` is the dashboard's address.
pub fn signed_in_config() -> Config {
    let mut config = Config::default();
    // As in the demo, an action is graded within a minute and the graph is current from the start.
    config.safety.remediation.post_action_monitor_window = Span::from_s(60);
    config.observability.dependency_graph_refresh_interval = Span::from_s(5);
    config.timing.warmup = Span::from_s(20);
    let mut ports = PortAllocator::default();
    let mut address = || ports.allocate_address().unwrap();
    let mesh = &mut config.mesh;
    mesh.nats_url = format!("nats://{}", address());
    mesh.coordinators = [(1, address())].into();
    mesh.otlp_grpc_listen = address();
    mesh.otlp_http_listen = address();
    mesh.dashboard_listen = address();
    mesh.separate_roles = vec![SeparableRole::Recorder];
    mesh.clusters = vec![Cluster {
        name: CLUSTER.to_owned(),
        api_url: format!("http://{}", address()),
        simulated: true,
        ..Cluster::default()
    }];
    config.sign_in.enabled = true;
    config.sign_in.address = address();
    config.sign_in.dashboard_url = format!("http://{}", config.mesh.dashboard_listen);
    config
}

/// Creates a folder with a configuration whose paths all lie inside it.
fn prepare_folder(folder: &Path, mut config: Config) -> Config {
    for part in ["data", "logs", "pids", "pki"] {
        std::fs::create_dir_all(folder.join(part)).unwrap();
    }
    let path = |name: &str| folder.join(name).display().to_string();
    config.mesh.pki_dir = path("pki");
    config.mesh.data_dir = path("data");
    let cluster = &mut config.mesh.clusters[0];
    cluster.read_token_file = path("read");
    cluster.write_token_file = path("write");
    cluster.ingest_token_file = path("ingest");
    let channels = &mut config.orchestration.chatops.channels_file;
    if !channels.is_empty() {
        *channels = path("channels.yaml");
    }
    let text = serde_saphyr::to_string(&config).unwrap();
    std::fs::write(folder.join("picket.yaml"), text).unwrap();
    config
}

fn supervisor_for(folder: &Path, clock: RunClock) -> Supervisor {
    let clock = (CLOCK_VARIABLE, clock.to_env_string());
    Supervisor::with_program(picket().get_program().into(), folder, clock)
}

impl SignedInRun {
    /// Starts the roles that need no cluster, except the agents and the notifier. A
    /// `channels_file` in the configuration becomes `channels.yaml` in the folder of each role.
    pub async fn start(config: Config) -> Self {
        picket_tls::install();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(HUB);
        std::fs::create_dir(&path).unwrap();
        let mut principals = vec![
            Principal::Node(1),
            Principal::Observer(CLUSTER.into()),
            Principal::Actuator(CLUSTER.into()),
            Principal::Human("operator".into()),
            Principal::Gateway,
            Principal::Dashboard,
            Principal::SignIn,
            Principal::Notifier,
            Principal::Recorder,
        ];
        principals.extend(AgentKind::ALL.map(Principal::Agent));
        pki::init_demo(&path.join("pki"), &principals, &[]).unwrap();
        for token in ["read", "write", "ingest"] {
            std::fs::write(path.join(token), token).unwrap();
        }
        let wiring = Wiring {
            config: prepare_folder(&path, config),
            clock: RunClock::new(wall_clock(), CLOCK_SPEEDUP),
        };
        let mut hub = supervisor_for(&path, wiring.clock);
        hub.start_bus(&wiring.config.mesh).unwrap();
        let mut run = Self {
            apart: BTreeMap::new(),
            hub,
            operator: wiring
                .coordinator_client(&Principal::Human("operator".into()))
                .unwrap(),
            bus: wiring.connect_bus().await.unwrap(),
            url: wiring.config.sign_in.dashboard_url.clone(),
            wiring,
            folder,
        };
        run.start_in_hub(&["coordinator", "--id", "1"]);
        wait_for_leader(&run.operator).await.unwrap();
        run.start_in_hub(&["gateway"]);
        for role in [Principal::Recorder, Principal::SignIn, Principal::Dashboard] {
            run.start_apart(&role, &role.to_string());
        }
        run.wait_until("the sign-in page answers", async || {
            let answer = run.request(reqwest::Method::GET, api::SIGN_IN).send().await;
            answer.ok()?.status().is_success().then_some(())
        })
        .await;
        run
    }

    fn start_in_hub(&mut self, arguments: &[&str]) {
        self.hub.start(arguments[0], arguments).unwrap();
    }

    /// Starts a process of `role` in the folder that has the role's name.
    pub fn start_apart(&mut self, role: &Principal, process: &str) {
        let name = role.to_string();
        let (folder, hub) = (self.path(&name), self.path(HUB));
        let supervisor = self.apart.entry(name.clone()).or_insert_with(|| {
            prepare_folder(&folder, self.wiring.config.clone());
            let (certificate, key) = (format!("{name}.pem"), format!("{name}.key"));
            let mut files = vec!["ca.pem", certificate.as_str(), key.as_str()];
            match role {
                Principal::SignIn => files.push(pki::TOKEN_SIGNING_KEY_FILE),
                Principal::Dashboard => files.push(pki::TOKEN_VERIFYING_KEY_FILE),
                _ => {}
            }
            for file in files {
                std::fs::copy(hub.join("pki").join(file), folder.join("pki").join(file)).unwrap();
            }
            supervisor_for(&folder, self.wiring.clock)
        });
        supervisor.start(process, &[name.as_str()]).unwrap();
    }

    /// Starts the agents, with the SRE agent in Assist, and the cluster. One of its services runs
    /// out of memory after `after_s` on the mesh's clock, which runs three times as fast.
    pub async fn start_oom_fault(&mut self, after_s: f64) {
        self.submit_until_accepted(Command::SetPhase {
            agent: AgentKind::Sre,
            phase: Phase::Assist,
            stop_epoch: self.operator.status().await.unwrap().stop.epoch,
            why: "granted under the demonstration CA".into(),
        })
        .await;
        self.start_in_hub(&["agent"]);
        simulate_oom_fault(&self.wiring, self.path("hub/truth.jsonl"), after_s).await;
        self.start_in_hub(&["observer", "--cluster", CLUSTER]);
        self.start_in_hub(&["actuator", "--cluster", CLUSTER]);
    }

    /// Waits for a ledger entry that needs approval.
    pub async fn wait_for_approval_request(&self) -> LedgerEntry {
        self.wait_until("an action waits for approval", async || {
            let mut entries = self.operator.entries(0).await.ok()?.into_iter();
            entries.find(|entry| entry.state == EntryState::AwaitingApproval)
        })
        .await
    }

    /// Gives a role for the whole mesh to a subject such as `user:kim` or `group:oncall`.
    pub async fn grant(&self, subject: &str, role: Role) {
        let binding = Binding::everywhere(subject.parse().unwrap(), role);
        self.submit_until_accepted(AccessChange::GrantRole { binding }.into())
            .await;
    }

    /// A new group refuses some commands until it has raised its rule level.
    async fn submit_until_accepted(&self, command: Command) {
        self.wait_until(&format!("{command:?} is accepted"), async || {
            let answer = self.operator.submit_once(command.clone()).await.ok()?;
            (!matches!(answer, Answer::Refused { .. })).then_some(())
        })
        .await;
    }

    /// Adds a local user with [`PASSWORD`] and a role, and returns the cookie of their session.
    pub async fn add_local_user(&self, name: &str, role: Role) -> String {
        self.grant(&format!("user:{name}"), role).await;
        let printed = run_successfully(&mut self.command(HUB, &["user", "add", name, "--json"]));
        let added: Value = serde_json::from_str(&printed).unwrap();
        let (_, code) = added["link"].as_str().unwrap().split_once('#').unwrap();
        let form = format!("code={code}&password={PASSWORD}&repeated={PASSWORD}");
        let request = self.request(reqwest::Method::POST, api::SET_PASSWORD);
        let answer = request.body(form).send().await.unwrap();
        let Some(cookie) = answer.headers().get("set-cookie") else {
            panic!("{name} gets no session: {answer:?}\n{}", self.output_text());
        };
        let cookie = cookie.to_str().unwrap();
        cookie.split(';').next().unwrap().to_owned()
    }

    /// Starts a request to the dashboard, as its own page would send it.
    pub fn request(&self, method: reqwest::Method, path: &str) -> reqwest::RequestBuilder {
        let client = picket_http::client().no_proxy().build().unwrap();
        client
            .request(method, format!("{}{path}", self.url))
            .header("origin", self.url.as_str())
            .header("x-picket", "1")
            .timeout(Duration::from_secs(60))
    }

    /// Returns a command of `picket` with the files of one folder.
    pub fn command(&self, folder: &str, arguments: &[&str]) -> std::process::Command {
        let mut command = picket();
        command
            .env("XDG_CONFIG_HOME", self.path(folder))
            .arg("--config")
            .arg(self.path(folder).join("picket.yaml"))
            .args(arguments);
        command
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file below the run's folder.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), text).unwrap();
    }

    /// Kills a process, which is not started again.
    pub fn sigkill(&self, folder: &str, process: &str) {
        let pid = std::fs::read_to_string(self.path(folder).join("pids").join(process)).unwrap();
        let pid = nix::unistd::Pid::from_raw(pid.parse().unwrap());
        kill(pid, Signal::SIGKILL).unwrap();
    }

    /// Returns the ends of all logs, for the messages of failed assertions.
    pub fn output_text(&self) -> String {
        let mut text = String::new();
        for folder in self.apart.keys().map(String::as_str).chain([HUB]) {
            let logs = std::fs::read_dir(self.path(folder).join("logs")).unwrap();
            for log in logs.flatten() {
                let all = std::fs::read_to_string(log.path()).unwrap_or_default();
                let lines: Vec<_> = all.lines().collect();
                let end = lines[lines.len().saturating_sub(20)..].join("\n");
                text += &format!("\n== {}\n{end}", log.file_name().display());
            }
        }
        text
    }

    /// Polls until `poll` returns a value, with a timeout.
    pub async fn wait_until<T>(&self, what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
        let end = Instant::now() + WAIT_TIMEOUT;
        let mut beat = tokio::time::interval(Duration::from_millis(250));
        beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            beat.tick().await;
            if let Some(found) = poll().await {
                return found;
            }
            assert!(
                Instant::now() < end,
                "timed out waiting for: {what}\n{}",
                self.output_text()
            );
        }
    }
}
