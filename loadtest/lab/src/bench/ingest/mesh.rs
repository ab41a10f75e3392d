//! The processes that are measured: all roles with their default settings, NATS and Prometheus.
//! This process serves the API of the cluster that they watch.

use super::load::{PODS_PER_WORKLOAD, is_generated};
use crate::bench::observer::cluster;
use crate::bench::process::{self, Process, Usage};
use crate::demo::DemoLayout;
use anyhow::{Context as _, ensure};
use async_nats::jetstream::stream::Stream;
use futures::TryStreamExt as _;
use picket::process::local_mesh::{DEFAULT_USER, PortAllocator, Supervisor, runs_directory};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring, read_secret};
use picket_adapters::clock::wall_clock;
use picket_core::config::Config;
use picket_core::ports::Bus as _;
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_core::topics::workload_names_topic_prefix;
use picket_core::workload_names::WorkloadNames;
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_nats::JetStreamBus;
use serde_json::json;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

pub const GATEWAY: &str = "gateway";
pub const NATS: &str = "nats-server";
pub const AGENTS: &str = "agents";
pub const OBSERVER: &str = "observer";
pub const PROMETHEUS: &str = "prometheus";

const CLUSTER: &str = "bench";
/// At their first start on a machine, the agents embed the runbooks.
const START_TIMEOUT: Duration = Duration::from_secs(240);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Ends its processes when it is dropped.
pub struct Mesh {
    dir: PathBuf,
    wiring: Wiring,
    supervisor: Supervisor,
    /// The address of the agents' metrics.
    metrics_address: String,
    /// The address of Prometheus, and its process, which is killed when it is dropped.
    prometheus: Option<(String, tokio::process::Child)>,
    api_server: JoinSet<std::io::Result<()>>,
    processes: Vec<Process>,
    pub http: reqwest::Client,
    pub ingest_token: String,
}

impl Mesh {
    /// Creates the folder of a mesh whose roles `program` will run.
    pub fn prepare(program: &Path, coordinators: usize) -> anyhow::Result<Self> {
        let mut ports = PortAllocator::default();
        let (dashboard, metrics_address) = (ports.allocate_address()?, ports.allocate_address()?);
        let dir = runs_directory().join(format!("bench-{}", std::process::id()));
        let layout = DemoLayout::prepare(Some(dir), &[CLUSTER.to_owned()], &dashboard, false)?;
        let demo = picket::setup::config_file::load(&layout.config_file)?;
        std::fs::write(&layout.config_file, config_text(&demo, coordinators))?;
        let wiring = Wiring {
            config: picket::setup::config_file::load(&layout.config_file)?,
            clock: picket_adapters::clock::RunClock::real(),
        };
        let clock = (CLOCK_VARIABLE, wiring.clock.to_env_string());
        let http = reqwest::Client::builder().no_proxy();
        Ok(Self {
            supervisor: Supervisor::with_program(program.to_owned(), &layout.dir, clock),
            dir: layout.dir,
            metrics_address,
            prometheus: None,
            api_server: JoinSet::new(),
            processes: Vec::new(),
            http: http.timeout(REQUEST_TIMEOUT).build()?,
            ingest_token: read_secret(&wiring.cluster_config(CLUSTER)?.ingest_token_file)?,
            wiring,
        })
    }

    /// Starts the roles, and waits until they know the workloads and read telemetry.
    pub async fn start(&mut self, workloads: usize) -> anyhow::Result<BusView> {
        self.serve_api(workloads).await?;
        let mesh = self.wiring.config.mesh.clone();
        self.supervisor.start_bus(&mesh)?;
        self.add_supervised(NATS, "data/nats/nats-server.log")?;
        for id in mesh.coordinators.keys() {
            let name = format!("coordinator-{id}");
            self.start_role(&name, &["coordinator", "--id", &id.to_string()])?;
        }
        let metrics = self.metrics_address.clone();
        self.start_role(GATEWAY, &["gateway"])?;
        self.start_role(OBSERVER, &["observer", "--cluster", CLUSTER])?;
        self.start_role("actuator", &["actuator", "--cluster", CLUSTER])?;
        self.start_role(AGENTS, &["agent", "--metrics-listen", &metrics])?;
        self.start_role("dashboard", &["dashboard", "--person", DEFAULT_USER])?;
        let health = format!("{}/healthz", self.gateway_url());
        self.wait_until("the gateway", async || self.get(&health).await)
            .await?;
        let topics = self.wiring.connect_bus().await?;
        let context = async_nats::jetstream::new(async_nats::connect(&mesh.nats_url).await?);
        let find = async || anyhow::Ok(context.get_stream(&mesh.nats.telemetry_stream).await?);
        let telemetry = self.wait_until("the telemetry stream", find).await?;
        let bus = BusView { topics, telemetry };
        // The agents would take pods that they do not know for workloads of their own.
        let is_ready = async || {
            let known = bus.known_workloads().await?;
            ensure!(known == workloads, "{known} workloads are published");
            bus.processed().await
        };
        self.wait_until("the observer and the agents", is_ready)
            .await?;
        Ok(bus)
    }

    async fn serve_api(&mut self, workloads: usize) -> anyhow::Result<()> {
        let configured = self.wiring.cluster_config(CLUSTER)?;
        let tokens = ApiTokens {
            read: read_secret(&configured.read_token_file)?,
            write: read_secret(&configured.write_token_file)?,
        };
        let address = configured.api_url.trim_start_matches("http://");
        let listener = tokio::net::TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("cannot listen on {address}"))?;
        let yesterday = wall_clock().plus_ms(-86_400_000);
        let cluster = cluster::create(workloads, PODS_PER_WORKLOAD, yesterday)?;
        let api = router(Arc::new(Mutex::new(cluster)), tokens);
        self.api_server
            .spawn(axum::serve(listener, api).into_future());
        Ok(())
    }

    fn start_role(&mut self, name: &str, args: &[&str]) -> anyhow::Result<()> {
        self.supervisor.start(name, args)?;
        self.add_supervised(name, &format!("logs/{name}.log"))
    }

    fn add_supervised(&mut self, name: &str, log: &str) -> anyhow::Result<()> {
        let pid = std::fs::read_to_string(self.dir.join("pids").join(name))?;
        self.add(name, pid.parse()?, self.dir.join(log));
        Ok(())
    }

    fn add(&mut self, name: &str, pid: u32, log: PathBuf) {
        if tracing::enabled!(tracing::Level::DEBUG) {
            eprintln!("  pid of {name}: {pid}");
        }
        let name = name.to_owned();
        self.processes.push(Process { name, pid, log });
    }

    /// Starts a Prometheus that scrapes nothing and has no rules.
    pub async fn start_prometheus(&mut self) -> anyhow::Result<()> {
        let address = PortAllocator::default().allocate_address()?;
        let log_path = self.dir.join("logs/prometheus.log");
        let log = std::fs::File::create(&log_path)?;
        std::fs::write(self.dir.join("prometheus.yaml"), "global: {}\n")?;
        let child = tokio::process::Command::new(PROMETHEUS)
            .current_dir(&self.dir)
            .args([
                "--config.file=prometheus.yaml",
                "--storage.tsdb.path=data/prometheus",
                "--web.enable-remote-write-receiver",
            ])
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("cannot start prometheus (Debian, Ubuntu: `apt-get install prometheus`)")?;
        self.add(PROMETHEUS, child.id().unwrap_or_default(), log_path);
        let ready = format!("http://{address}/-/ready");
        self.prometheus = Some((address, child));
        self.wait_until("Prometheus", async || self.get(&ready).await)
            .await?;
        Ok(())
    }

    /// Repeats an attempt until it succeeds. Gives up at once if a process has exited.
    async fn wait_until<T>(
        &self,
        what: &str,
        attempt: impl AsyncFn() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let began = Instant::now();
        loop {
            self.usage()?;
            match attempt().await {
                Err(_) if began.elapsed() < START_TIMEOUT => {}
                last => return last.with_context(|| format!("gave up waiting for {what}")),
            }
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
    }

    async fn get(&self, url: &str) -> anyhow::Result<String> {
        let answer = self.http.get(url).send().await?;
        Ok(answer.error_for_status()?.text().await?)
    }

    pub fn gateway_url(&self) -> String {
        format!("http://{}", self.wiring.config.mesh.otlp_http_listen)
    }

    pub fn prometheus_url(&self) -> Option<String> {
        let (address, _) = self.prometheus.as_ref()?;
        Some(format!("http://{address}"))
    }

    /// Returns how many signals have reached detection; `None` for a release that does not count.
    pub async fn detected_signals(&self) -> anyhow::Result<Option<f64>> {
        let url = format!("http://{}", self.metrics_address);
        self.counter(&url, "picket_detection_signals_total").await
    }

    /// Returns the sum of a counter's series at a server's `/metrics`.
    pub async fn counter(&self, server_url: &str, name: &str) -> anyhow::Result<Option<f64>> {
        let metrics = self.get(&format!("{server_url}/metrics")).await?;
        let series = metrics.lines().filter(|line| line.starts_with(name));
        let values = series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
        Ok(values.reduce(|sum, value| sum + value))
    }

    /// Returns what each process has used since its start. Fails if one has exited.
    pub fn usage(&self) -> anyhow::Result<BTreeMap<String, Usage>> {
        let processes = self.processes.iter();
        processes
            .map(|one| Ok((one.name.clone(), one.usage()?)))
            .collect()
    }

    /// Adds the log of a process that has exited to an error, or else the warnings of all.
    pub fn explain(&self, error: &anyhow::Error) -> anyhow::Error {
        process::explain(error, &self.processes, &self.dir)
    }

    /// Ends the processes and removes their files.
    pub async fn remove(self) -> anyhow::Result<()> {
        self.supervisor.stop().await;
        if let Some((_, mut child)) = self.prometheus {
            child.kill().await?;
        }
        std::fs::remove_dir_all(&self.dir)
            .with_context(|| format!("{}: cannot be removed", self.dir.display()))
    }
}

/// Returns a configuration with only the addresses and files of a demo. All else has its default,
/// also in an earlier release, which would refuse keys that it does not know.
fn config_text(demo: &Config, coordinators: usize) -> String {
    let (mesh, cluster) = (&demo.mesh, &demo.mesh.clusters[0]);
    let cluster = json!({
        "name": cluster.name,
        "api_url": cluster.api_url,
        "read_token_file": cluster.read_token_file,
        "write_token_file": cluster.write_token_file,
        "ingest_token_file": cluster.ingest_token_file,
        "simulated": true,
    });
    let mut text = format!("mesh:\n  clusters: [{cluster}]\n");
    for (key, value) in [
        ("pki_dir", &mesh.pki_dir),
        ("data_dir", &mesh.data_dir),
        ("nats_url", &mesh.nats_url),
        ("otlp_grpc_listen", &mesh.otlp_grpc_listen),
        ("otlp_http_listen", &mesh.otlp_http_listen),
        ("dashboard_listen", &mesh.dashboard_listen),
    ] {
        text += &format!("  {key}: {}\n", json!(value));
    }
    text += "  coordinators:\n";
    for (id, address) in mesh.coordinators.iter().take(coordinators) {
        text += &format!("    {id}: {}\n", json!(address));
    }
    text
}

/// Shows how far the roles have come, by what they have left on the bus.
pub struct BusView {
    topics: JetStreamBus,
    telemetry: Stream,
}

/// The sequence numbers up to which the readers have acknowledged the telemetry. They do that after
/// their detectors have taken it.
pub struct Processed {
    pub agents: u64,
    pub observer: u64,
}

impl BusView {
    pub async fn last_sequence(&self) -> anyhow::Result<u64> {
        Ok(self.telemetry.get_info().await?.state.last_sequence)
    }

    pub async fn processed(&self) -> anyhow::Result<Processed> {
        let consumers: Vec<_> = self.telemetry.consumers().try_collect().await?;
        let floor = |role: &str| {
            let own = consumers.iter().filter(|one| one.name.starts_with(role));
            own.map(|one| one.ack_floor.stream_sequence)
                .max()
                .with_context(|| format!("no {role} reads telemetry"))
        };
        Ok(Processed {
            agents: floor("agent")?,
            observer: floor("observer")?,
        })
    }

    async fn known_workloads(&self) -> anyhow::Result<usize> {
        let prefix = workload_names_topic_prefix(&CLUSTER.into());
        let values = self.topics.latest(&prefix, 0).await?;
        let names = values
            .iter()
            .filter_map(|one| serde_json::from_slice::<WorkloadNames>(&one.value).ok());
        Ok(names
            .filter(|one| is_generated(&one.workload) && !one.pods.is_empty())
            .count())
    }

    /// Returns the number of workloads whose requests detection measures.
    pub async fn measured_workloads(&self) -> anyhow::Result<usize> {
        let values = self
            .topics
            .latest(TelemetryCoverage::TOPIC_PREFIX, 0)
            .await?;
        let value = values.last().context("the agents publish no coverage")?;
        let coverage: TelemetryCoverage = serde_json::from_slice(&value.value)?;
        let services = coverage.services.iter();
        Ok(services
            .filter(|(id, has)| is_generated(id) && has.requests)
            .count())
    }
}
