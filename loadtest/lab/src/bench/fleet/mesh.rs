//! The processes that are measured: a hub, and the roles of each joined cluster. This process
//! simulates the clusters and their links.

use super::link::Link;
use crate::bench::process::{self, Process};
use crate::demo::set_autonomy_phase_of_all_agents;
use anyhow::{Context as _, bail, ensure};
use picket::process::local_mesh::{
    DEFAULT_USER, PortAllocator, Supervisor, generate_token, runs_directory, wait_for_leader,
    write_secret,
};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::{RunClock, wall_clock};
use picket_coordinator::pki;
use picket_coordinator_client::CoordinatorClient;
use picket_core::ids::{AgentKind, Principal};
use picket_core::phase::Phase;
use picket_core::ports::Coordinator as _;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_loadtest::kubernetes_api::ApiTokens;
use picket_loadtest::parameters::SimParameters;
use picket_loadtest::process::{SimConfig, Simulation};
use picket_nats::JetStreamBus;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// The name of a replica is this and its number.
pub const AGENTS: &str = "agents-";
pub const CLUSTER_ROLES: [&str; 3] = ["gateway", "observer", "actuator"];
/// `timing.warmup`, the only setting that differs from its default.
pub const COORDINATOR_WARM_UP: &str = "20s";

/// Without these, the demo's cluster has 20 workloads.
const OMITTED_SERVICES: &[&str] = &["batch-scorer", "exporter", "avatars", "legacy-feed"];
const SEED: u64 = 1;
/// At their first start on a machine, the agents embed the runbooks.
const START_TIMEOUT: Duration = Duration::from_secs(240);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A joined cluster.
pub struct Site {
    pub name: String,
    pub started_at: Timestamp,
    pub link: Arc<Link>,
    cluster: Arc<Mutex<SimCluster>>,
    roles: Supervisor,
}

impl Site {
    pub fn cluster(&self) -> MutexGuard<'_, SimCluster> {
        self.cluster.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub struct Fleet {
    pub dir: PathBuf,
    program: PathBuf,
    wiring: Wiring,
    hub: Supervisor,
    pub operator: CoordinatorClient,
    pub http: reqwest::Client,
    pub sites: Vec<Site>,
    /// Those of the hub come first. A cluster's are named `ROLE-CLUSTER`.
    pub processes: Vec<Process>,
    links: JoinSet<std::io::Result<()>>,
    simulations: JoinSet<anyhow::Result<()>>,
    /// The simulations end when it is dropped.
    running: watch::Sender<()>,
}

/// Creates the folder of the hub or a cluster. `config` has only the keys that differ from their
/// defaults, because an earlier release would refuse keys that it does not know.
fn prepare_folder(program: &Path, dir: &Path, config: &str) -> anyhow::Result<Supervisor> {
    for part in ["data", "logs", "pids"] {
        std::fs::create_dir_all(dir.join(part))
            .with_context(|| format!("cannot create {}", dir.display()))?;
    }
    std::fs::write(dir.join("picket.yaml"), config)?;
    let clock = (CLOCK_VARIABLE, RunClock::real().to_env_string());
    Ok(Supervisor::with_program(program.to_owned(), dir, clock))
}

fn supervised(dir: &Path, name: &str) -> anyhow::Result<Process> {
    Ok(Process {
        name: name.to_owned(),
        pid: std::fs::read_to_string(dir.join("pids").join(name))?.parse()?,
        log: dir.join(format!("logs/{name}.log")),
    })
}

impl Fleet {
    /// Creates the folder of a hub whose roles `program` will run.
    pub fn prepare(program: &Path) -> anyhow::Result<Self> {
        let dir = runs_directory().join(format!("fleet-{}", wall_clock().0));
        let mut ports = PortAllocator::default();
        let mut address = || ports.allocate_address();
        let (endpoint, nats, node, dashboard) = (address()?, address()?, address()?, address()?);
        let (pki_dir, data_dir) = (json!(dir.join("pki")), json!(dir.join("data")));
        let config = format!(
            "timing: {{ warmup: {COORDINATOR_WARM_UP} }}\n\
             hub: {{ listen: '{endpoint}', address: '{endpoint}' }}\n\
             mesh: {{ pki_dir: {pki_dir}, data_dir: {data_dir}, nats_url: 'nats://{nats}', \
             dashboard_listen: '{dashboard}', dashboard_proxy_authenticates: true, \
             coordinators: {{ 1: '{node}' }} }}\n"
        );
        let hub = prepare_folder(program, &dir, &config)?;
        let operator = Principal::Human(DEFAULT_USER.into());
        let mut principals = vec![Principal::Node(1), Principal::Hub, Principal::Dashboard];
        principals.extend(AgentKind::ALL.map(Principal::Agent));
        principals.push(operator.clone());
        // Only under this CA can the agents be autonomous without a track record.
        pki::init_demo(&dir.join("pki"), &principals, &[])?;
        let wiring = Wiring {
            config: picket::setup::config_file::load(&dir.join("picket.yaml"))?,
            clock: RunClock::real(),
        };
        let http = reqwest::Client::builder().no_proxy();
        Ok(Self {
            dir,
            program: program.to_owned(),
            hub,
            operator: wiring.coordinator_client(&operator)?,
            wiring,
            http: http.timeout(REQUEST_TIMEOUT).build()?,
            sites: Vec::new(),
            processes: Vec::new(),
            links: JoinSet::new(),
            simulations: JoinSet::new(),
            running: watch::Sender::new(()),
        })
    }

    /// Starts the hub, joins the clusters, and waits until all roles work.
    pub async fn start(&mut self, clusters: usize, replicas: u8) -> anyhow::Result<JetStreamBus> {
        self.hub.start_bus(&self.wiring.config.mesh)?;
        self.processes.push(Process {
            log: self.dir.join("data/nats/nats-server.log"),
            ..supervised(&self.dir, "nats-server")?
        });
        // Connecting creates the streams, so that the roles do not all create them at once.
        let bus = self.wiring.connect_bus().await?;
        self.start_role("coordinator", &["coordinator", "--id", "1"])?;
        wait_for_leader(&self.operator).await?;
        set_autonomy_phase_of_all_agents(&self.operator, Phase::Autonomous).await?;
        self.start_role("endpoint", &["hub"])?;
        self.start_role("dashboard", &["dashboard", "--person", DEFAULT_USER])?;
        self.wait_for_page(&self.overview_url()).await?;
        for replica in 1..=replicas {
            let probes = PortAllocator::default().allocate_address()?;
            let args = ["agent", "--metrics-listen", &probes];
            self.start_role(&format!("{AGENTS}{replica}"), &args)?;
            // One after the other, so that only the first has to embed the runbooks.
            self.wait_for_page(&format!("http://{probes}/readyz"))
                .await?;
        }
        eprintln!("  joining the clusters");
        // A new coordinator refuses this until it has raised its rule level.
        let limit = ["limit", &clusters.to_string()];
        let set_limit = async |fleet: &Self| fleet.command(&fleet.dir, &limit).await.map(drop);
        self.wait_until("the limit on clusters", set_limit).await?;
        // Each cluster's ports stay bound until it starts, so that no other cluster gets them.
        let reserve = |_| {
            let mut ports = PortAllocator::default();
            let mut address = || ports.allocate_address();
            anyhow::Ok(([address()?, address()?, address()?, address()?], ports))
        };
        let reserved: anyhow::Result<Vec<_>> = (0..clusters).map(reserve).collect();
        // The endpoint allows two joins a second, so joining in parallel would gain nothing. The
        // roles of the earlier clusters start meanwhile.
        for (number, (addresses, ports)) in (1..).zip(reserved?) {
            self.join(format!("c{number:03}"), addresses, ports).await?;
        }
        let all_report = async |fleet: &Self| {
            let status = fleet.operator.status().await?;
            let actuators = status.actuator_epochs.values().filter(|epoch| **epoch > 0);
            let (observers, actuators) = (status.facts_age_ms.len(), actuators.count());
            ensure!(
                observers.min(actuators) == clusters,
                "{observers} observers and {actuators} actuators have reported"
            );
            anyhow::Ok(())
        };
        self.wait_until("the clusters", all_report).await?;
        Ok(bus)
    }

    fn start_role(&mut self, name: &str, args: &[&str]) -> anyhow::Result<()> {
        self.hub.start(name, args)?;
        self.processes.push(supervised(&self.dir, name)?);
        Ok(())
    }

    /// Runs `picket cluster` with the configuration in `dir`, and returns what it has printed.
    async fn command(&self, dir: &Path, args: &[&str]) -> anyhow::Result<Value> {
        let mut command = tokio::process::Command::new(&self.program);
        command.arg("cluster").args(args).arg("--json");
        command.arg("--config").arg(dir.join("picket.yaml"));
        let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let named = format!("picket cluster {}", args.join(" "));
        let output = tokio::time::timeout(COMMAND_TIMEOUT, running).await;
        let output = output.with_context(|| named.clone())??;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{named}: {}", error.trim());
        serde_json::from_slice(&output.stdout).context(named)
    }

    /// Joins a cluster as an admin would, and starts its simulation and its roles.
    async fn join(
        &mut self,
        name: String,
        [api, grpc, http, copies]: [String; 4],
        ports: PortAllocator,
    ) -> anyhow::Result<()> {
        let dir = self.dir.join(&name);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let file = |name: &str| dir.join(name).display().to_string();
        let config = json!({
            "hub": {
                "join": listener.local_addr()?.to_string(),
                "copies_listen": copies,
                "copies_from": copies,
            },
            "mesh": {
                "pki_dir": file("pki"),
                "data_dir": file("data"),
                "otlp_grpc_listen": grpc,
                "otlp_http_listen": http,
                "clusters": [{
                    "name": name,
                    "api_url": format!("http://{api}"),
                    "read_token_file": file("read.token"),
                    "write_token_file": file("write.token"),
                    "ingest_token_file": file("ingest.token"),
                    "simulated": true,
                }],
            },
        });
        let mut roles = prepare_folder(&self.program, &dir, &config.to_string())?;
        let new_token = |kind: &str| {
            let token = generate_token();
            write_secret(&dir.join(format!("{kind}.token")), &token).map(|()| token)
        };
        let (read, write) = (new_token("read")?, new_token("write")?);
        let token = new_token("ingest")?;
        let (link, endpoint) = (Arc::new(Link::default()), &self.wiring.config.hub.address);
        self.links
            .spawn(link.clone().serve(listener, endpoint.clone()));

        let added = self.command(&self.dir, &["add", &name]).await?;
        let join_token = added["token"].as_str().context("no token was printed")?;
        write_secret(&dir.join("join.token"), join_token)?;
        self.command(&dir, &["join", "--token-file", &file("join.token")])
            .await?;
        self.command(&self.dir, &["cap", &name, "--at-most", "autonomous"])
            .await?;

        drop(ports);
        let started_at = wall_clock();
        let simulation = Simulation::prepare(SimConfig {
            cluster: name.clone(),
            seed: SEED,
            clock: self.wiring.clock_fn(),
            start: started_at,
            gateway_http: format!("http://{http}"),
            token,
            api_listen: api.parse()?,
            api_tokens: ApiTokens { read, write },
            control_listen: ([127, 0, 0, 1], 0).into(),
            truth_path: dir.join("truth.jsonl"),
            plans: Vec::new(),
            parameters: SimParameters {
                omitted_services: OMITTED_SERVICES,
                ..SimParameters::default()
            },
        })
        .await?;
        let (cluster, mut running) = (simulation.cluster(), self.running.subscribe());
        let ended = async move { _ = running.changed().await };
        self.simulations
            .spawn(async move { Ok(simulation.run(ended).await?) });
        for role in CLUSTER_ROLES {
            let (part, args) = (format!("{role}-{name}"), [role, "--cluster", &name]);
            roles.start(&part, if role == "gateway" { &args[..1] } else { &args })?;
            self.processes.push(supervised(&dir, &part)?);
        }
        self.sites.push(Site {
            name,
            started_at,
            link,
            cluster,
            roles,
        });
        Ok(())
    }

    pub fn overview_url(&self) -> String {
        let address = &self.wiring.config.mesh.dashboard_listen;
        format!("http://{address}/api/overview")
    }

    async fn wait_for_page(&mut self, url: &str) -> anyhow::Result<()> {
        let get = async |fleet: &Self| {
            fleet.http.get(url).send().await?.error_for_status()?;
            anyhow::Ok(())
        };
        self.wait_until(url, get).await
    }

    async fn wait_until(
        &mut self,
        what: &str,
        attempt: impl AsyncFn(&Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let began = Instant::now();
        loop {
            match attempt(self).await {
                Err(_) if began.elapsed() < START_TIMEOUT => self.idle_for(CHECK_INTERVAL).await?,
                last => return last.with_context(|| format!("gave up waiting for {what}")),
            }
        }
    }

    /// Waits, but fails as soon as a part of the fleet has ended.
    pub async fn idle_for(&mut self, time: Duration) -> anyhow::Result<()> {
        let end = tokio::time::Instant::now() + time;
        while tokio::time::Instant::now() < end {
            self.check()?;
            tokio::time::sleep_until(end.min(tokio::time::Instant::now() + 5 * CHECK_INTERVAL))
                .await;
        }
        Ok(())
    }

    /// Fails if a process, a link or a simulation has ended.
    fn check(&mut self) -> anyhow::Result<()> {
        if let Some(ended) = self.links.try_join_next() {
            bail!("a link has ended: {ended:?}");
        }
        if let Some(ended) = self.simulations.try_join_next() {
            bail!("a simulation has ended: {ended:?}");
        }
        let mut processes = self.processes.iter();
        processes.try_for_each(|one| one.usage().map(drop))
    }

    pub fn explain(&self, error: &anyhow::Error) -> anyhow::Error {
        process::explain(error, &self.processes, &self.dir)
    }

    /// Ends the processes, and returns the folder with their files.
    pub async fn stop(mut self) -> PathBuf {
        drop(self.running);
        while self.simulations.join_next().await.is_some() {}
        futures::future::join_all(self.sites.into_iter().map(|site| site.roles.stop())).await;
        self.hub.stop().await;
        self.dir
    }
}
