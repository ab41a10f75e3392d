//! Runs all roles with the reference configuration, on real PostgreSQL, Redis and NATS servers.
//!
//! The mesh is a sandbox, so that a test can promote an agent.

use crate::postgres::PostgresServer;
use crate::run::{picket, run_successfully};
use crate::scripted::ScriptedServers;
use nix::sys::signal::{Signal, kill};
use picket::commands::local_mesh::{PortAllocator, Supervisor, wait_for_leader};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::{RunClock, wall_clock};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::Principal;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, Coordinator as _};
use picket_loadtest::kubernetes_api::ApiTokens;
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::process::{SimConfig, Simulation};
use picket_loadtest::scenario::{Scenario, plan_faults};
use picket_nats::JetStreamBus;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

pub const REFERENCE_CONFIG: &str = include_str!("../fixtures/sre-agent-config.yaml");
const CLUSTER: &str = "sandbox-east";
const SEED: u64 = 31;
/// The highest clock speed at which the default timeouts still work.
pub const CLOCK_SPEEDUP: f64 = 3.0;
/// Time before the first fault, in seconds on the mesh's accelerated clock.
pub const FIRST_FAULT_AFTER_S: f64 = 20.0;
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

const REDIS: ServerProgram = ServerProgram {
    program: "redis-server",
    debian: "redis-server",
    ports: 1,
    arguments: |_, ports| {
        ["--bind", "127.0.0.1", "--port", &ports[0].to_string()]
            .map(str::to_owned)
            .into()
    },
};

pub struct ReferenceRun {
    supervisor: Supervisor,
    pub wiring: Wiring,
    pub operator: CoordinatorClient,
    pub bus: JetStreamBus,
    pub servers: ScriptedServers,
    pub redis: ServerChild,
    _postgres: PostgresServer,
    folder: tempfile::TempDir,
}

/// Returns the reference configuration with the addresses of this run.
fn config_with_test_addresses(
    reference: &str,
    folder: &Path,
    scripted: SocketAddr,
    database: &str,
    redis: u16,
) -> Value {
    let mut config: Value = serde_saphyr::from_str(reference).unwrap();
    config["observability"]["otel_endpoint"] = json!(scripted);
    let server = json!({ "base_url": format!("http://{scripted}/v1") });
    config["diagnostics"]["models"] = json!({ "anthropic": server, "openai": server });
    let orchestration = &mut config["orchestration"];
    orchestration["chatops"]["slack_webhook"] = json!(format!("http://{scripted}/slack"));
    orchestration["distributed_locks"]["redis"]["url"] =
        json!(format!("redis://127.0.0.1:{redis}"));
    config["store"]["url"] = json!(database);
    let mut ports = PortAllocator::default();
    let mut address = || ports.allocate_address().unwrap();
    let token_file = |token: &str| {
        std::fs::write(folder.join(token), token).unwrap();
        folder.join(token)
    };
    config["mesh"] = json!({
        "pki_dir": folder.join("pki"),
        "data_dir": folder.join("data"),
        "nats_url": format!("nats://{}", address()),
        "coordinators": { "1": address() },
        "otlp_grpc_listen": address(),
        "otlp_http_listen": address(),
        "dashboard_listen": address(),
        "separate_roles": ["notifier"],
        "clusters": [{
            "name": CLUSTER,
            "sandbox": true,
            "api_url": format!("http://{}", address()),
            "read_token_file": token_file("read"),
            "write_token_file": token_file("write"),
            "ingest_token_file": token_file("ingest"),
        }],
    });
    config
}

/// Simulates the configured cluster until the runtime ends. One of its services runs out of memory
/// after `after_s` on the mesh's clock. Its tokens are `read`, `write` and `ingest`.
pub async fn simulate_oom_fault(wiring: &Wiring, truth_path: PathBuf, after_s: f64) {
    let mesh = &wiring.config.mesh;
    let cluster = mesh.clusters[0].name.as_str();
    let clock = wiring.clock;
    let simulation = Simulation::prepare(SimConfig {
        cluster: cluster.into(),
        seed: SEED,
        clock: Arc::new(move || clock.now()),
        start: wiring.clock.now(),
        gateway_http: format!("http://{}", mesh.otlp_http_listen),
        token: "ingest".into(),
        api_listen: mesh.clusters[0]
            .api_url
            .trim_start_matches("http://")
            .parse()
            .unwrap(),
        api_tokens: ApiTokens {
            read: "read".into(),
            write: "write".into(),
        },
        control_listen: ([127, 0, 0, 1], 0).into(),
        truth_path,
        plans: plan_faults(Scenario::OneOom, SEED, &[cluster.into()], 900.0, after_s),
        parameters: SimParameters {
            // Little telemetry, so that a busy machine keeps up with the fast clock.
            metric_interval_s: 15,
            traces_per_interval: 2,
            ..SimParameters::default()
        },
    });
    tokio::spawn(simulation.await.unwrap().run(std::future::pending()));
}

impl ReferenceRun {
    /// Starts the roles that need no cluster, except the agents.
    pub async fn start() -> Self {
        Self::start_with(REFERENCE_CONFIG).await
    }

    /// Same as [`Self::start`], with a variant of the reference configuration.
    pub async fn start_with(reference: &str) -> Self {
        picket_tls::install();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        for part in ["data", "logs", "pids"] {
            std::fs::create_dir(path.join(part)).unwrap();
        }
        let init = ["pki", "init", "pki", "--sandbox", "--clusters", CLUSTER];
        run_successfully(picket().current_dir(path).args(init));
        let postgres = PostgresServer::with_pgvector();
        let listens =
            async |ports: &[u16]| std::net::TcpStream::connect(("127.0.0.1", ports[0])).is_ok();
        let redis = ServerChild::start(&REDIS, &[], listens).await;
        let (servers, scripted) = ScriptedServers::start().await;
        let config = config_with_test_addresses(
            reference,
            path,
            scripted,
            &postgres.create_database("picket"),
            redis.port(0),
        );
        std::fs::write(path.join("picket.yaml"), format!("{config:#}")).unwrap();
        let wiring = Wiring {
            config: picket::setup::config_file::load(&path.join("picket.yaml")).unwrap(),
            clock: RunClock::new(wall_clock(), CLOCK_SPEEDUP),
        };
        let clock = (CLOCK_VARIABLE, wiring.clock.to_env_string());
        let mut supervisor = Supervisor::with_program(picket().get_program().into(), path, clock);
        supervisor.start_bus(&wiring.config.mesh).unwrap();
        let mut run = Self {
            supervisor,
            operator: wiring
                .coordinator_client(&Principal::Human("operator".into()))
                .unwrap(),
            bus: wiring.connect_bus().await.unwrap(),
            wiring,
            servers,
            redis,
            _postgres: postgres,
            folder,
        };
        run.start_role(&["coordinator", "--id", "1"]);
        wait_for_leader(&run.operator).await.unwrap();
        run.start_role(&["gateway"]);
        run.start_role(&["dashboard"]);
        run.start_role(&["notifier"]);
        run.wait_until("the store uses pgvector", async || {
            let printed = run.command(&["db", "status", "--json"]).output().unwrap();
            let status: Value = serde_json::from_slice(&printed.stdout).ok()?;
            (status["store"]["pgvector"] == true).then_some(())
        })
        .await;
        run
    }

    pub fn start_role(&mut self, arguments: &[&str]) {
        self.supervisor.start(arguments[0], arguments).unwrap();
    }

    /// Starts a simulated cluster in which a service runs out of memory, its observer and actuator.
    pub async fn start_cluster(&mut self) {
        simulate_oom_fault(&self.wiring, self.path("truth.jsonl"), FIRST_FAULT_AFTER_S).await;
        self.start_role(&["observer", "--cluster", CLUSTER]);
        self.start_role(&["actuator", "--cluster", CLUSTER]);
    }

    /// Kills a role and starts it again.
    pub async fn restart(&mut self, role: &str) {
        let file = self.path("pids").join(role);
        let pid = || std::fs::read_to_string(&file).unwrap().parse().unwrap();
        let (old, end) = (pid(), Instant::now() + WAIT_TIMEOUT);
        kill(nix::unistd::Pid::from_raw(old), Signal::SIGKILL).unwrap();
        let mut beat = tokio::time::interval(Duration::from_millis(20));
        while pid() == old {
            assert!(Instant::now() < end, "{role} does not exit");
            beat.tick().await;
            self.supervisor.restart_exited().unwrap();
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Writes a file below the run's folder, in which commands run.
    pub fn write(&self, name: &str, text: &str) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), text).unwrap();
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = picket();
        command
            .current_dir(&self.folder)
            .args(["--config", "picket.yaml"])
            .args(arguments);
        command
    }

    /// Runs a command with `--json`. It must succeed.
    pub fn run_json_command(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&run_successfully(self.command(arguments).arg("--json"))).unwrap()
    }

    pub async fn incidents(&self) -> Vec<IncidentRecord> {
        let values = self
            .bus
            .latest(IncidentRecord::TOPIC_PREFIX, 0)
            .await
            .unwrap_or_default();
        values
            .iter()
            .filter_map(|one| serde_json::from_slice(&one.value).ok())
            .collect()
    }

    /// Polls until `poll` returns a value. After the timeout, it prints incidents and logs.
    pub async fn wait_until<T>(&self, what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
        let started = Instant::now();
        while started.elapsed() < WAIT_TIMEOUT {
            if let Some(found) = poll().await {
                println!("{what}: after {:.1?}", started.elapsed());
                return found;
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        for log in std::fs::read_dir(self.path("logs")).unwrap().flatten() {
            let text = std::fs::read_to_string(log.path()).unwrap();
            println!("== {}\n{text}", log.file_name().display());
        }
        for entry in self.operator.entries(50).await.unwrap_or_default() {
            println!(
                "{} {:?} {:?}",
                entry.id,
                entry.history,
                entry.why_not_done()
            );
        }
        let incidents = run_successfully(&mut self.command(&["incident", "ls"]));
        panic!("timed out waiting for: {what}\n{incidents}");
    }
}
