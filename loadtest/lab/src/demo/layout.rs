//! The folder of a demo run: certificates, tokens, configuration and logs.

use anyhow::Context as _;
use picket::process::local_mesh::{
    DEFAULT_USER, PortAllocator, bind_free_port, generate_token, runs_directory, write_secret,
};
use picket::roles::gateway::{REPLAY_TOKEN_SUFFIX, WEBHOOK_TOKEN_SUFFIX};
use picket_coordinator::pki;
use picket_core::config::{Cluster, Config, Span};
use picket_core::ids::{AgentKind, Principal};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FOLDERS: [&str; 6] = ["pki", "data", "logs", "secrets", "truth", "pids"];
/// Name of the simulated on-call engineer while a visitor is the default user.
const ON_CALL_USER: &str = "on-call";
/// How long an approval waits for a visitor, in event time: a working day at the default speed. The
/// usual 15 minutes would pass in five.
const VISITOR_APPROVAL_TTL: Span = Span::from_s(24 * 3600);

/// The files and addresses of a run.
#[derive(Clone, Debug)]
pub struct DemoLayout {
    /// The folder of the run.
    pub dir: PathBuf,
    /// The configuration file of all roles.
    pub config_file: PathBuf,
    /// Address of each simulated cluster's control API, which receives pages for the on-call
    /// engineer. It is not part of Picket's configuration.
    pub simulators: BTreeMap<String, String>,
    /// Listener for pages to the simulated on-call engineer. It is opened early, so that no other
    /// process can take its port.
    pub pager: Arc<TcpListener>,
    /// The user in whose name the demo sets phases, approves and judges.
    pub on_call: Principal,
}

impl DemoLayout {
    /// Creates the folder and all its files.
    ///
    /// # Errors
    /// Returns an error if a file or a port cannot be used.
    pub fn prepare(
        dir: Option<PathBuf>,
        clusters: &[String],
        dashboard_listen: &str,
        is_attended: bool,
    ) -> anyhow::Result<Self> {
        let dir =
            dir.unwrap_or_else(|| runs_directory().join(format!("run-{}", std::process::id())));
        if dir
            .read_dir()
            .is_ok_and(|mut entries| entries.next().is_some())
        {
            let is_old_run = FOLDERS.iter().all(|part| dir.join(part).is_dir());
            anyhow::ensure!(
                is_old_run,
                "{} contains files that are not from a demo; choose an empty folder",
                dir.display()
            );
            std::fs::remove_dir_all(&dir)
                .with_context(|| format!("{}: an old run cannot be removed", dir.display()))?;
        }
        for part in FOLDERS {
            std::fs::create_dir_all(dir.join(part))
                .with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let dir = dir.canonicalize()?;
        let mut config = Config::default();
        // A run lasts only minutes. Actions must be graded within a minute, and the service graph
        // must be up to date from the start.
        config.safety.remediation.post_action_monitor_window = Span::from_s(60);
        config.observability.dependency_graph_refresh_interval = Span::from_s(5);
        config.timing.warmup = Span::from_s(20);
        let mut principals = principals(clusters);
        let mut on_call = Principal::Human(DEFAULT_USER.into());
        if is_attended {
            config.timing.approval_ttl = VISITOR_APPROVAL_TTL;
            on_call = Principal::Human(ON_CALL_USER.into());
            principals.push(on_call.clone());
        }
        let mut ports = PortAllocator::default();
        let mesh = &mut config.mesh;
        mesh.pki_dir = dir.join("pki").display().to_string();
        mesh.data_dir = dir.join("data").display().to_string();
        mesh.nats_url = format!("nats://{}", ports.allocate_address()?);
        let password_file = dir.join("secrets/nats.password");
        write_secret(&password_file, &generate_token())?;
        picket_nats::server::USER.clone_into(&mut mesh.nats.user);
        mesh.nats.password_file = password_file.display().to_string();
        mesh.coordinators = (1..=3)
            .map(|id| ports.allocate_address().map(|a| (id, a)))
            .collect::<anyhow::Result<_>>()?;
        mesh.otlp_grpc_listen = ports.allocate_address()?;
        mesh.otlp_http_listen = ports.allocate_address()?;
        mesh.dashboard_listen = dashboard_listen.to_owned();
        let pager = Arc::new(bind_free_port()?);
        mesh.page_url = format!("http://{}/page", pager.local_addr()?);
        let mut simulators = BTreeMap::new();
        for name in clusters {
            let address = ports.allocate_address()?;
            let secrets = dir.join("secrets");
            let file = |kind: &str| -> anyhow::Result<String> {
                let path = secrets.join(format!("{name}-{kind}.token"));
                write_secret(&path, &generate_token())?;
                Ok(path.display().to_string())
            };
            let ingest_token_file = file("ingest")?;
            for suffix in [REPLAY_TOKEN_SUFFIX, WEBHOOK_TOKEN_SUFFIX] {
                let path = format!("{ingest_token_file}{suffix}");
                write_secret(Path::new(&path), &generate_token())?;
            }
            mesh.clusters.push(Cluster {
                name: name.clone(),
                api_url: format!("http://{address}"),
                read_token_file: file("read")?,
                write_token_file: file("write")?,
                ingest_token_file,
                simulated: true,
                ..Cluster::default()
            });
            simulators.insert(name.clone(), ports.allocate_address()?);
        }
        pki::init_demo(
            &dir.join("pki"),
            &principals,
            &["127.0.0.1".to_owned(), "localhost".to_owned()],
        )?;
        let config_file = dir.join("picket.yaml");
        std::fs::write(&config_file, serde_saphyr::to_string(&config)?)?;
        Ok(Self {
            dir,
            config_file,
            simulators,
            pager,
            on_call,
        })
    }

    /// Returns the file with the ground truth of a cluster.
    #[must_use]
    pub fn ground_truth_file(&self, cluster: &str) -> PathBuf {
        Self::ground_truth_file_in(&self.dir, cluster)
    }

    /// Returns the file with the ground truth of a cluster for the run in `dir`.
    #[must_use]
    pub fn ground_truth_file_in(dir: &Path, cluster: &str) -> PathBuf {
        dir.join("truth").join(format!("{cluster}.jsonl"))
    }
}

fn principals(clusters: &[String]) -> Vec<Principal> {
    let mut all: Vec<_> = (1..=3).map(Principal::Node).collect();
    all.extend(AgentKind::ALL.map(Principal::Agent));
    for name in clusters {
        all.push(Principal::Observer(name.as_str().into()));
        all.push(Principal::Actuator(name.as_str().into()));
    }
    all.extend([
        Principal::Human(DEFAULT_USER.into()),
        Principal::Dashboard,
        Principal::Gateway,
    ]);
    all
}
