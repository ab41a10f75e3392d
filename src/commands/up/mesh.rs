//! Runs Picket's components for one cluster as processes on this machine. They only observe,
//! because there is no actuator.

use super::UpOptions;
use super::conclusions::Conclusions;
use super::settings::UserSettings;
use crate::process::local_mesh::{
    Supervisor, generate_token, set_default_mesh, wait_for_leader, write_secret,
};
use crate::roles::gateway::WEBHOOK_TOKEN_SUFFIX;
use crate::roles::store::DATABASE_VARIABLE;
use crate::setup::placement::BUS_PASSWORD_FILE;
use crate::setup::prometheus::remote_write_config;
use crate::setup::prometheus_search::{SearchResult, find};
use crate::setup::wiring::{CLOCK_VARIABLE, Wiring};
use anyhow::{Context as _, bail};
use picket_adapters::clock::RunClock;
use picket_coordinator::pki;
use picket_core::config::Cluster;
use picket_core::ids::{AgentKind, Principal};
use picket_core::signal::sanitize_subject_token;
use picket_kubernetes::{ApiObjects, Kubeconfig};
use picket_nats::{JetStreamBus, server};
use std::fs::{File, Permissions, TryLockError};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The user on whose behalf the dashboard submits commands.
const DASHBOARD_USER: &str = "operator";
const INGEST_TOKEN_FILE: &str = "ingest.token";
/// Timeout of one call in the search for a Prometheus, in real time.
const PROMETHEUS_TIMEOUT_MS: u64 = 5_000;
/// Time in which the bus must start. It reads its files first.
const BUS_START_TIMEOUT: Duration = Duration::from_secs(30);
/// The report must not wait for a bus that hangs.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The Picket processes that `picket up` has started for one cluster.
pub struct LocalMesh {
    supervisor: Supervisor,
    pub wiring: Wiring,
    bus: JetStreamBus,
    pub conclusions: Conclusions,
    /// The link that opens the dashboard; empty with `--once`.
    pub page: String,
    /// File with the Collector configuration for sending telemetry to this mesh.
    pub collector_file: PathBuf,
    /// File with the environment variables for programs that send telemetry without a Collector.
    pub sdk_file: PathBuf,
    /// File with the `remote_write` section for a Prometheus.
    pub remote_write_file: PathBuf,
    /// Tells the user where metrics come from. Empty if there is nothing to report.
    pub metrics: String,
    /// Held while the components run, because two meshes must not share a folder.
    _lock: File,
}

/// Returns the data directory for the cluster of a kubeconfig context.
pub fn data_folder_for_context(context: &str) -> anyhow::Result<PathBuf> {
    let set = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let data = set("XDG_DATA_HOME").or_else(|| set("HOME").map(|home| home.join(".local/share")));
    let folder = data
        .context("neither XDG_DATA_HOME nor HOME is set")?
        .join("picket/up")
        .join(cluster_name(context));
    std::fs::create_dir_all(&folder)
        .and_then(|()| std::fs::set_permissions(&folder, Permissions::from_mode(0o700)))
        .with_context(|| format!("{}: cannot be created", folder.display()))?;
    Ok(folder)
}

/// Returns the cluster name for a context. Cloud providers use paths as context names, and the last
/// part is the cluster's name.
pub fn cluster_name(context: &str) -> String {
    sanitize_subject_token(context.rsplit('/').next().unwrap_or(context))
}

/// Creates the certificates, the tokens and the bus's password at the first start. Returns the path
/// of the ingest token's file.
fn ensure_credentials(folder: &Path, cluster: &str) -> anyhow::Result<PathBuf> {
    let pki_dir = folder.join("pki");
    if !pki_dir.join("ca.pem").exists() {
        let mut principals = vec![Principal::Node(1), Principal::Observer(cluster.into())];
        principals.extend(AgentKind::ALL.map(Principal::Agent));
        principals.extend([
            Principal::Human(DASHBOARD_USER.into()),
            Principal::Dashboard,
            Principal::Gateway,
        ]);
        pki::init(
            &pki_dir,
            &principals,
            &["127.0.0.1".to_owned(), "localhost".to_owned()],
        )?;
    }
    let ingest = folder.join(INGEST_TOKEN_FILE);
    if !ingest.exists() {
        // In an older folder, the senders of alerts hold the ingest token, and must stay heard.
        let webhook = folder.join(format!("{INGEST_TOKEN_FILE}{WEBHOOK_TOKEN_SUFFIX}"));
        write_secret(&webhook, &generate_token())?;
        write_secret(&ingest, &generate_token())?;
    }
    let password = folder.join(BUS_PASSWORD_FILE);
    if !password.exists() {
        write_secret(&password, &generate_token())?;
    }
    Ok(ingest)
}

/// Issues the certificate of an optional role when it first runs.
fn ensure_certificate(pki_dir: &Path, role: &Principal) -> anyhow::Result<()> {
    if !pki_dir.join(format!("{}.pem", role.file_stem())).exists() {
        pki::issue_certificates(pki_dir, std::slice::from_ref(role), &[])?;
    }
    Ok(())
}

/// The Collector's processor that drops the spans and logs that Picket does not read.
const COLLECTOR_FILTER: &str = r#"  filter/picket:
    error_mode: ignore
    traces:
      span: [kind == SPAN_KIND_INTERNAL]
    logs:
      log_record:
        # Drops all but warnings, Kubernetes events, Falco's events, and lines that may be errors.
        - >-
          severity_number < SEVERITY_NUMBER_WARN and IsString(body)
          and attributes["k8s.event.reason"] == nil and attributes["rule"] == nil
          and not IsMatch(body, "priority|[.][0-9]{9}[^ ]*: ")
          and (severity_number > 0 or not (
          IsMatch(body, "(?i)err|eror|fatal|crit|severe|panic|emerg|alert|fail|traceback|exception|uncaught")
          or IsMatch(body, "[EF][0-9]{4} |(level|levelname|lvl|severity)[^a-z0-9]+(5[0-9]|60)")))
"#;

/// Returns a configuration file for an OpenTelemetry Collector on this machine. It adds its own
/// pipelines, so that the existing ones stay unchanged. Its own `batch` processor keeps errors away
/// from the receivers. Otherwise they would refuse telemetry that the existing pipelines have
/// already taken, as soon as the queue for a stopped Picket is full. By default, batches can be
/// larger than the gateway accepts.
fn collector_config(address: &str, token: &str) -> String {
    let pipeline = |signal: &str, filter: &str| {
        format!(
            "    {signal}/picket:\n      receivers: [otlp]\n      processors: [{filter}batch/picket]\n      exporters: [otlphttp/picket]\n"
        )
    };
    format!(
        "# otelcol --config YOURS.yaml --config THIS.yaml\n\
         # Name your receivers here if they are not called otlp. If you have a k8sattributes processor, name it before batch/picket.\n\
         processors:\n{COLLECTOR_FILTER}  batch/picket: {{ send_batch_size: 2048, send_batch_max_size: 2048 }}\n\
         exporters:\n  otlphttp/picket:\n    endpoint: http://{address}\n    headers:\n      authorization: \"Bearer {token}\"\n\
         service:\n  pipelines:\n{}{}{}",
        pipeline("metrics", ""),
        pipeline("traces", "filter/picket, "),
        pipeline("logs", "filter/picket, ")
    )
}

/// Returns environment variables, in shell syntax, for programs that use an SDK without a
/// Collector.
fn sdk_variables(address: &str, token: &str) -> String {
    format!(
        "# set -a; . ./sdk.env; OTEL_SERVICE_NAME=NAME-OF-THE-DEPLOYMENT your-program\n\
         OTEL_EXPORTER_OTLP_ENDPOINT=http://{address}\n\
         OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf\n\
         OTEL_EXPORTER_OTLP_HEADERS=authorization=Bearer%20{token}\n\
         OTEL_METRIC_EXPORT_INTERVAL=10000\n"
    )
}

/// Returns the Prometheus from the options, or searches the cluster for one.
async fn choose_prometheus(context: &str, options: &UpOptions) -> SearchResult {
    match options.prometheus.as_deref() {
        Some("off") => SearchResult::default(),
        Some(url) => SearchResult {
            url: Some(url.to_owned()),
            message: String::new(),
        },
        None => match (Kubeconfig {
            file: options.kubeconfig.clone(),
            context: Some(context.to_owned()),
        })
        .client()
        .await
        {
            Ok(client) => {
                find(
                    ApiObjects::new(client, PROMETHEUS_TIMEOUT_MS),
                    &options.namespace,
                )
                .await
            }
            // Ignore the error, because the observer uses the same credentials and reports the
            // problem.
            Err(_) => SearchResult::default(),
        },
    }
}

/// Locks the folder, so that no other process uses it.
fn lock_folder(folder: &Path) -> anyhow::Result<File> {
    let file = File::create(folder.join("lock"))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!(
            "another `picket up` is already running for this cluster; its output shows the \
             dashboard's address"
        ),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Creates the folder and returns its lock.
fn prepare_folder(folder: &Path, starts_empty: bool) -> anyhow::Result<File> {
    let failed = || format!("{}: cannot be created", folder.display());
    std::fs::create_dir_all(folder).with_context(failed)?;
    let lock = lock_folder(folder)?;
    for part in ["data", "logs", "pids"].map(|part| folder.join(part)) {
        if starts_empty && part.exists() {
            std::fs::remove_dir_all(&part).with_context(failed)?;
        }
        std::fs::create_dir_all(part).with_context(failed)?;
    }
    Ok(lock)
}

impl LocalMesh {
    /// Starts all components. With `--once`, it starts those that a model needs, on empty data in a
    /// folder of their own, so that no conclusion is old and another `picket up` may run meanwhile.
    ///
    /// # Errors
    /// Returns an error if nats-server is not installed or a component does not start.
    pub async fn start(context: &str, options: &UpOptions) -> anyhow::Result<Self> {
        server::check_installed()?;
        let name = cluster_name(context);
        let mut folder = data_folder_for_context(context)?;
        let mut settings = UserSettings::open(&folder, &name)?;
        if options.once {
            folder.push("once");
        }
        let lock = prepare_folder(&folder, options.once)?;
        let ingest_token_file = ensure_credentials(&folder, &name)?.display().to_string();
        let mut options = options.clone();
        options.prometheus = options.prometheus.or_else(|| settings.prometheus_url());
        if options.namespace.is_empty() {
            options.namespace = settings.namespaces().unwrap_or_default();
        }
        if options.once {
            settings = settings.for_one_run(&folder)?;
        }
        let mut prometheus = choose_prometheus(context, &options).await;
        let kubeconfig = options
            .kubeconfig
            .as_deref()
            .map(std::path::absolute)
            .transpose()?;
        let cluster = Cluster {
            name: name.clone(),
            kubeconfig: kubeconfig
                .map(|file| file.display().to_string())
                .unwrap_or_default(),
            context: context.to_owned(),
            namespaces: options.namespace.clone(),
            ingest_token_file,
            prometheus_url: prometheus.url.unwrap_or_default(),
            ..Cluster::default()
        };
        let wiring = Wiring {
            config: settings.place(cluster, &options.listen.to_string(), options.model)?,
            clock: RunClock::real(),
        };
        crate::setup::side_files::require_notifier(&wiring.config)?;
        if wiring.config.store.url.is_empty() && std::env::var_os(DATABASE_VARIABLE).is_some() {
            let note = format!(
                "{}\n{DATABASE_VARIABLE} is ignored. To keep Picket's records there, set store.url in {}",
                prometheus.message,
                folder.join("picket.yaml").display()
            );
            note.trim_start().clone_into(&mut prometheus.message);
        }
        let mut supervisor =
            Supervisor::new(&folder, (CLOCK_VARIABLE, wiring.clock.to_env_string()))?;
        let port = wiring
            .config
            .mesh
            .nats_url
            .rsplit(':')
            .next()
            .unwrap_or_default()
            .to_owned();
        supervisor.start(
            "bus",
            &[
                "bus",
                "--data",
                &folder.join("data/nats").display().to_string(),
                "--port",
                &port,
                "--password-file",
                &wiring.config.mesh.nats.password_file,
            ],
        )?;
        supervisor.start("coordinator-1", &["coordinator", "--id", "1"])?;
        wait_for_leader(&wiring.coordinator_client(&Principal::Human(DASHBOARD_USER.into()))?)
            .await?;
        let bus = wait_for_bus(&wiring).await?;
        supervisor.start("observer", &["observer", "--cluster", &name])?;
        supervisor.start("agents", &["agent"])?;
        let mut mesh = Self {
            supervisor,
            wiring,
            bus,
            conclusions: Conclusions::default(),
            page: String::new(),
            collector_file: folder.join("collector.yaml"),
            sdk_file: folder.join("sdk.env"),
            remote_write_file: folder.join("remote_write.yaml"),
            metrics: prometheus.message,
            _lock: lock,
        };
        if !options.once {
            mesh.serve(&folder)?;
        }
        Ok(mesh)
    }

    /// Starts the components that people and senders of telemetry talk to.
    fn serve(&mut self, folder: &Path) -> anyhow::Result<()> {
        let (supervisor, wiring) = (&mut self.supervisor, &self.wiring);
        // The user may have edited the configuration.
        for role in wiring.config.roles_beside_dashboard() {
            ensure_certificate(wiring.pki_dir(), &role)?;
            let command = role.to_string();
            supervisor.start(&command, &[command.as_str()])?;
        }
        self.page = crate::roles::dashboard::link::ensure(wiring)?.url;
        supervisor.start("dashboard", &["dashboard", "--person", DASHBOARD_USER])?;
        supervisor.start("gateway", &["gateway"])?;
        set_default_mesh(folder)?;
        let token = picket_files::read_text(folder.join(INGEST_TOKEN_FILE))?;
        let (gateway, token) = (&wiring.config.mesh.otlp_http_listen, token.trim());
        write_secret(&self.collector_file, &collector_config(gateway, token))?;
        write_secret(&self.sdk_file, &sdk_variables(gateway, token))?;
        let detection = &wiring.config.detection;
        let (requests, queues) = (&detection.request_metrics, &detection.queue_metrics);
        let remote_write = remote_write_config(gateway, token, requests, queues);
        write_secret(&self.remote_write_file, &remote_write)
    }

    /// Reads what the model has concluded since the last call.
    pub async fn read_conclusions(&mut self) -> anyhow::Result<()> {
        let read = tokio::time::timeout(READ_TIMEOUT, self.conclusions.refresh(&self.bus)).await;
        Ok(read.context("the bus does not answer")??)
    }

    /// Restarts components that have exited.
    ///
    /// # Errors
    /// Returns an error if a component exits repeatedly.
    pub fn restart_exited(&mut self) -> anyhow::Result<()> {
        self.supervisor.restart_exited()
    }

    /// Stops all components. Their data stays in the folder.
    pub async fn stop(self) {
        self.supervisor.stop().await;
    }
}

async fn wait_for_bus(wiring: &Wiring) -> anyhow::Result<JetStreamBus> {
    let until = tokio::time::Instant::now() + BUS_START_TIMEOUT;
    loop {
        match wiring.connect_bus().await {
            Ok(bus) => return Ok(bus),
            Err(error) if tokio::time::Instant::now() > until => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_cluster_name_from_context() {
        for (context, name) in [
            ("minikube", "minikube"),
            ("arn:aws:eks:eu-west-1:1234:cluster/shop", "shop"),
            (
                "gke_project_europe-west1_shop",
                "gke_project_europe-west1_shop",
            ),
            ("kubernetes-admin@kubernetes", "kubernetes-admin_kubernetes"),
        ] {
            assert_eq!(cluster_name(context), name);
        }
    }

    /// `tests/mesh/recipes.rs` checks that the Collector accepts the configurations in the manual.
    #[test]
    fn generated_files_match_docs() {
        let manual = include_str!("../../../docs/guides/telemetry.md");
        for written in [
            collector_config("127.0.0.1:14318", "TOKEN"),
            sdk_variables("127.0.0.1:14318", "TOKEN"),
        ] {
            assert!(manual.contains(&written), "{written}");
        }
    }

    #[test]
    fn folder_lock_is_exclusive() {
        let folder = tempfile::tempdir().unwrap();
        let held = lock_folder(folder.path()).unwrap();
        assert!(lock_folder(folder.path()).is_err());
        drop(held);
        lock_folder(folder.path()).unwrap();
    }
}
