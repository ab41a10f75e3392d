//! Runs the roles of a mesh one by one, on a fast clock and with one simulated cluster.

use picket::process::local_mesh::wait_for_leader;
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::{RunClock, wall_clock};
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_core::config::{Config, Span};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, Principal};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::ports::Coordinator as _;
use picket_core::topics;
use picket_loadtest::kubernetes_api::ApiTokens;
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::process::{SimConfig, Simulation};
use picket_loadtest::scenario::{Scenario, plan_faults};
use picket_nats::JetStreamBus;
use picket_nats::server::{self, NatsChild};
use picket_test_kit::{Launcher, free_address};
use serde_json::{Value, json};
use std::ops::Deref;
use std::process::Command;

pub const CLUSTER: &str = "east";
const SEED: u64 = 31;
/// The highest clock speed at which the default timeouts still work.
const CLOCK_SPEEDUP: f64 = 3.0;
/// Time before the first fault, in seconds on the mesh's accelerated clock.
pub const FIRST_FAULT_AFTER_S: f64 = 20.0;
/// Every role spends time on each service. With fewer pods, a repair would exceed the limits.
const OMITTED_SERVICES: &[&str] = &[
    "warehouse",
    "stock",
    "reports",
    "metrics-store",
    "events",
    "stream",
    "batch-scorer",
    "exporter",
    "images",
    "thumbnails",
    "blob",
    "avatars",
    "legacy-feed",
];

pub struct MeshRun {
    launcher: Launcher,
    _nats: NatsChild,
    pub wiring: Wiring,
    /// Has the certificate `human:operator`, which is an admin.
    pub operator: CoordinatorClient,
    pub bus: JetStreamBus,
}

impl Deref for MeshRun {
    type Target = Launcher;

    fn deref(&self) -> &Launcher {
        &self.launcher
    }
}

/// Returns the section `mesh` with free ports, and one cluster with this name.
pub fn mesh_on_free_ports(cluster: &str) -> Value {
    json!({
        "nats_url": format!("nats://{}", free_address()),
        "coordinators": { "1": free_address() },
        "otlp_grpc_listen": free_address(),
        "otlp_http_listen": free_address(),
        "dashboard_listen": free_address(),
        "clusters": [{
            "name": cluster,
            "api_url": format!("http://{}", free_address()),
            "read_token_file": "read",
            "write_token_file": "write",
            "ingest_token_file": "ingest",
        }],
    })
}

/// Returns a configuration with free ports and the simulated cluster [`CLUSTER`].
pub fn demo_like_config() -> Config {
    let mut config = Config {
        mesh: serde_json::from_value(mesh_on_free_ports(CLUSTER)).unwrap(),
        ..Config::default()
    };
    // As in the demo, an action is graded within a minute and the graph is current from the start.
    config.safety.remediation.post_action_monitor_window = Span::from_s(60);
    config.observability.dependency_graph_refresh_interval = Span::from_s(5);
    config.timing.warmup = Span::from_s(20);
    config.mesh.clusters[0].simulated = true;
    config
}

/// Writes the configuration of a role that keeps its keys and data in `folder`.
pub fn write_config(launcher: &Launcher, folder: &str, mut config: Config) {
    let path = |name| launcher.path(folder).join(name).display().to_string();
    config.mesh.pki_dir = path("pki");
    config.mesh.data_dir = path("data");
    let text = serde_saphyr::to_string(&config).unwrap();
    launcher.write(&format!("{folder}/picket.yaml"), text);
}

impl MeshRun {
    /// Like [`Self::start`], with certificates of the demonstration CA for every role.
    pub async fn under_demo_ca(config: Config) -> Self {
        let launcher = Launcher::default();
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
        pki::init_demo(&launcher.path("pki"), &principals, &[]).unwrap();
        write_config(&launcher, ".", config);
        Self::start(launcher).await
    }

    /// Starts the bus, the coordinator and the gateway. The folder must have the configuration and
    /// the certificates.
    pub async fn start(launcher: Launcher) -> Self {
        picket_tls::install();
        for token in ["read", "write", "ingest"] {
            launcher.write(token, token);
        }
        let mut wiring = Wiring::load(&launcher.config_path()).unwrap();
        wiring.clock = RunClock::new(wall_clock(), CLOCK_SPEEDUP);
        let (_, port) = wiring.config.mesh.nats_url.rsplit_once(':').unwrap();
        let operator = Principal::Human("operator".into());
        let run = Self {
            _nats: server::spawn(&launcher.path("data/nats"), port.parse().unwrap()).unwrap(),
            operator: wiring.coordinator_client(&operator).unwrap(),
            bus: wiring.connect_bus().await.unwrap(),
            wiring,
            launcher,
        };
        run.start_role("coordinator --id 1");
        wait_for_leader(&run.operator).await.unwrap();
        run.start_role("gateway");
        run
    }

    /// Starts a process whose name is the first word of `line`.
    pub fn start_role(&self, line: &str) {
        let name = line.split(' ').next().unwrap();
        self.start_on_clock(name, &mut self.picket(line));
    }

    /// Kills a role that has no options, and starts it again.
    pub fn restart_role(&self, role: &str) {
        self.kill(role);
        self.start_role(role);
    }

    pub fn start_on_clock(&self, name: &str, command: &mut Command) {
        command.env(CLOCK_VARIABLE, self.wiring.clock.to_env_string());
        self.launcher.start(name, command);
    }

    /// Simulates the cluster until the runtime ends, and starts its observer and actuator. One of its
    /// services runs out of memory after `after_s` on the mesh's clock.
    pub async fn start_cluster(&self, after_s: f64) {
        let mesh = &self.wiring.config.mesh;
        let cluster = mesh.clusters[0].name.as_str();
        let api_address = mesh.clusters[0].api_url.trim_start_matches("http://");
        let simulation = Simulation::prepare(SimConfig {
            cluster: cluster.into(),
            seed: SEED,
            clock: self.wiring.clock_fn(),
            start: self.wiring.clock.now(),
            gateway_http: format!("http://{}", mesh.otlp_http_listen),
            token: "ingest".into(),
            api_listen: api_address.parse().unwrap(),
            api_tokens: ApiTokens {
                read: "read".into(),
                write: "write".into(),
            },
            control_listen: ([127, 0, 0, 1], 0).into(),
            truth_path: self.path("truth.jsonl"),
            plans: plan_faults(Scenario::OneOom, SEED, &[cluster.into()], 900.0, after_s),
            parameters: SimParameters {
                // Little telemetry, so that a busy machine keeps up with the fast clock.
                metric_interval_s: 15,
                traces_per_interval: 2,
                omitted_services: OMITTED_SERVICES,
                visitor_service: true,
                ..SimParameters::default()
            },
        });
        tokio::spawn(simulation.await.unwrap().run(std::future::pending()));
        for role in ["observer", "actuator"] {
            self.start_role(&format!("{role} --cluster {cluster}"));
        }
    }

    /// Waits for an entry of the ledger that `is_wanted` accepts.
    pub async fn entry(&self, what: &str, is_wanted: &dyn Fn(&LedgerEntry) -> bool) -> LedgerEntry {
        let find = async || {
            let entries = self.operator.entries(100).await.ok()?;
            entries.into_iter().find(is_wanted)
        };
        self.until(what, find).await
    }

    pub async fn wait_for_approval_request(&self) -> LedgerEntry {
        let waits = |entry: &LedgerEntry| entry.state == EntryState::AwaitingApproval;
        self.entry("an action waits for approval", &waits).await
    }

    /// Waits for an incident on the bus that `is_wanted` accepts.
    pub async fn incident(
        &self,
        what: &str,
        is_wanted: &dyn Fn(&IncidentRecord) -> bool,
    ) -> IncidentRecord {
        let find = async || {
            let mut records = topics::INCIDENT.all().read(&self.bus).await.ok()?;
            records.find(is_wanted)
        };
        self.until(what, find).await
    }

    pub async fn publish(&self, record: &IncidentRecord) {
        let topic = topics::INCIDENT.at(&record.incident.id);
        topic.put(&self.bus, record).await.unwrap();
    }
}
