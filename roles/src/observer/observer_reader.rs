//! Reads the data for a cluster's observer: from the cluster's API, and from cloud providers for
//! services that run outside the cluster.

use crate::observer::history_file::{self, HistoryFile};
use crate::setup::side_files;
use crate::setup::wiring::{Wiring, build_cluster_reader, read_only_api_client};
use picket_assembly::ClusterSource;
use picket_clouds::CloudReader;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ClusterProblem, FailureSigns};
use picket_core::config::Cluster;
use picket_core::facts::ServiceFacts;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::outcome::Receipt;
use picket_core::owner::ManagingTool;
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{ClusterReader, PortResult, Readings};
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use picket_kubernetes::{Prober, WatchingReader};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long the observer waits for a configured Prometheus at startup, in real time. Its history
/// must be loaded first, because baselines ignore samples older than their newest one.
const PROMETHEUS_STARTUP_WAIT: Duration = Duration::from_secs(120);
/// How long the facts wait for the clouds, and how old a late answer may be.
const CLOUD_WAIT: Duration = Duration::from_secs(1);
const CLOUD_AGE_MAX: Duration = Duration::from_secs(10);
const SIMULATED_PROBE_TIMEOUT_MS: u64 = 2_000;
const DISCOVERY_TIMEOUT_MS: u64 = 2_000;

/// Reads a cluster's state from its API server and, if configured, from cloud providers.
pub struct ObserverReader {
    cluster: WatchingReader,
    clouds: Option<CloudServices>,
    /// Whether the cluster's actuator may commit changes of any workload.
    has_gitops_file: bool,
    server: picket_kubernetes::ApiObjects,
    has_amazon_network: tokio::sync::OnceCell<bool>,
    /// Until this time, the observer does not read CPU and memory usage from the cluster's metrics
    /// server.
    usage_from: Option<Instant>,
}

type Services = Vec<(ServiceId, ServiceFacts, Readings)>;

/// Reads the clouds in a task of their own, so that a slow one does not age the cluster's facts.
struct CloudServices {
    reader: CloudReader,
    running: tokio::sync::Mutex<Option<(Instant, tokio::task::JoinHandle<Services>)>>,
    last: std::sync::Mutex<Option<(Instant, Services)>>,
    /// Whether the last read took so long that its answer was of no use.
    is_slow: AtomicBool,
}

impl CloudServices {
    fn new(reader: CloudReader) -> Self {
        Self {
            reader,
            running: Default::default(),
            last: Default::default(),
            is_slow: AtomicBool::new(false),
        }
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut spots = self.reader.blind_spots();
        if spots.is_empty() && self.is_slow.load(Ordering::Relaxed) {
            spots.push(BlindSpot::new(
                "cloud_api",
                "The state of the cloud services is unknown, because their answers come too late.",
                "Check the network to the cloud's API, and whether it throttles the observer.",
            ));
        }
        spots
    }

    /// Returns the newest result, unless it is too old to act on.
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> Services {
        let mut running = self.running.lock().await;
        let wait = if running.is_some() {
            Duration::ZERO
        } else {
            CLOUD_WAIT
        };
        let (began, task) = running.get_or_insert_with(|| {
            let (reader, reserved, targets) =
                (self.reader.clone(), reserved.clone(), targets.clone());
            let read = async move { reader.read(&reserved, &targets).await.unwrap_or_default() };
            (Instant::now(), tokio::spawn(read))
        });
        let (began, ended) = (*began, tokio::time::timeout(wait, task).await);
        let mut last = self
            .last
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        if let Ok(services) = ended {
            self.is_slow
                .store(began.elapsed() >= CLOUD_AGE_MAX, Ordering::Relaxed);
            (*running, *last) = (None, Some((began, services.unwrap_or_default())));
        }
        let fresh = last.as_ref().filter(|(at, _)| at.elapsed() < CLOUD_AGE_MAX);
        fresh
            .map(|(_, services)| services.clone())
            .unwrap_or_default()
    }
}

impl ObserverReader {
    /// Creates the readers from the configuration and the files that it refers to, with read-only
    /// credentials.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or the settings are invalid.
    pub async fn open(
        wiring: &Wiring,
        cluster: &Cluster,
    ) -> anyhow::Result<(ClusterSource<Self>, HistoryFile)> {
        let usage_from =
            (!cluster.prometheus_url.is_empty()).then(|| Instant::now() + PROMETHEUS_STARTUP_WAIT);
        let name = ClusterName::from(cluster.name.as_str());
        let clouds = side_files::read_cloud_settings(&wiring.config, cluster)?
            .map(|settings| CloudReader::new(&name, &settings))
            .transpose()?
            .map(CloudServices::new);
        let has_gitops_file = !cluster.gitops_file.is_empty();
        let prober = if cluster.simulated {
            Prober::simulated(read_only_api_client(cluster, SIMULATED_PROBE_TIMEOUT_MS).await?)
        } else {
            Prober::tcp()
        };
        let lists = build_cluster_reader(cluster)
            .await?
            .with_prober(prober)
            .with_protected(wiring.config.safety.protected.clone());
        let server = read_only_api_client(cluster, DISCOVERY_TIMEOUT_MS).await?;
        let config = &wiring.config;
        let path = Path::new(&config.mesh.data_dir).join(format!("observer-{name}/history.jsonl"));
        let namespaces = config.history.config_map_namespaces.iter().cloned();
        let history = history_file::load(&path, namespaces.collect());
        let (clock, speed) = (wiring.clock_fn(), wiring.clock.speed());
        let watches = WatchingReader::with_history(lists, history, Some(clock), speed)
            .with_key_from(&cluster.fence_account);
        let history = watches.history();
        let source = ClusterSource::watched(watches).map_reader(|cluster| Self {
            cluster,
            clouds,
            has_gitops_file,
            server,
            has_amazon_network: tokio::sync::OnceCell::new(),
            usage_from,
        });
        Ok((source, HistoryFile { path, history }))
    }
}

impl ClusterReader for ObserverReader {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        let mut services = self.cluster.read(reserved, targets).await?;
        let ask = || self.server.serves_group("networking.k8s.aws");
        let has_amazon_network = self.has_amazon_network.get_or_try_init(ask).await;
        for (_, facts, readings) in &mut services {
            facts.shares_network_rules = has_amazon_network != Ok(&false);
            let owner = &readings.circumstances.owner;
            facts.needs_preview = self.has_gitops_file
                || matches!(
                    owner,
                    Some(ManagingTool::ArgoCd { .. } | ManagingTool::Flux { .. })
                );
        }
        if let Some(clouds) = &self.clouds {
            services.extend(clouds.read(reserved, targets).await);
        }
        for (_, facts, _) in &mut services {
            facts.checks_offers = true;
        }
        Ok(services)
    }

    async fn inspect_pod(
        &self,
        service: &ServiceId,
        pod: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        self.cluster.inspect_pod(service, pod, with_record).await
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        self.cluster.shows(receipt).await
    }

    fn set_idle(&self, is_idle: bool) {
        self.cluster.set_idle(is_idle);
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut spots = self.cluster.blind_spots();
        spots.extend(self.clouds.iter().flat_map(CloudServices::blind_spots));
        spots
    }

    fn staleness_ms(&self) -> i64 {
        self.cluster.staleness_ms()
    }

    async fn problems(&self, now: Timestamp) -> Option<Vec<ClusterProblem>> {
        self.cluster.problems(now).await
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        self.cluster.suspects(signs).await
    }

    fn deleted_namespaces(&self, now: Timestamp) -> BTreeSet<String> {
        self.cluster.deleted_namespaces(now)
    }

    fn names(&self) -> Option<Vec<WorkloadNames>> {
        self.cluster.names()
    }

    async fn usage(&self) -> Vec<SignalBatch> {
        if self.usage_from.is_some_and(|from| Instant::now() < from) {
            return Vec::new();
        }
        self.cluster.usage().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_loadtest::SimCluster;
    use picket_loadtest::kubernetes_api::{ApiTokens, router};
    use picket_loadtest::parameters::SimParameters;
    use picket_test_kit::eventually;
    use serde_json::json;
    use std::sync::{Arc, Mutex};

    const NOW: Timestamp = Timestamp(1_767_603_600_000);

    /// Serves a cluster with one crashing pod, and returns its address.
    async fn serve_crashing_pod() -> String {
        let mut cluster = SimCluster::new("east", 1, NOW, SimParameters::default());
        let ended =
            json!({"exitCode": 1, "message": "its farewell", "finishedAt": "2026-01-05T08:59:00Z"});
        let pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "lab", "name": "broken"},
            "spec": {"nodeName": "node-1", "containers": [{"name": "app", "image": "app:2"}]},
            "status": {"phase": "Running",
                "conditions": [{"type": "Ready", "status": "False", "lastTransitionTime": "2026-01-05T08:00:00Z"}],
                "containerStatuses": [{"name": "app", "ready": false, "restartCount": 7,
                    "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": ended}}]},
        });
        cluster.store.create(pod).unwrap();
        let tokens = ApiTokens {
            read: "reads".into(),
            write: "writes".into(),
        };
        let log = axum::routing::get(async || "no such table");
        let api = axum::Router::new()
            .route("/api/v1/namespaces/lab/pods/broken/log", log)
            .fallback_service(router(Arc::new(Mutex::new(cluster)), tokens));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, api).into_future());
        format!("http://{address}")
    }

    #[tokio::test]
    async fn a_crash_is_quoted_unless_read_logs_is_false() {
        picket_tls::install();
        let token = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&token, "reads").unwrap();
        let api_url = serve_crashing_pod().await;
        for (read_logs, is_quoted) in [(None, true), (Some(true), true), (Some(false), false)] {
            let cluster = Cluster {
                name: "east".into(),
                api_url: api_url.clone(),
                read_token_file: token.path().display().to_string(),
                namespaces: vec!["lab".into()],
                read_logs,
                ..Cluster::default()
            };
            let lists = build_cluster_reader(&cluster).await.unwrap();
            let reader = ClusterSource::watched(WatchingReader::new(lists)).reader;
            let problem = eventually("the crash is reported", async || {
                let problem = format!("{:?}", reader.problems(NOW).await?.pop()?);
                (problem.contains("no such table") == is_quoted).then_some(problem)
            })
            .await;
            assert!(problem.contains("exit code 1"), "{problem}");
            assert_eq!(problem.contains("its farewell"), is_quoted, "{problem}");

            let pod = ServiceId::new("east", "lab", "Pod/broken");
            let evidence = reader.inspect_pod(&pod, "broken", true).await.unwrap();
            let evidence = format!("{:?}", evidence.record);
            for output in ["no such table", "its farewell"] {
                assert_eq!(evidence.contains(output), is_quoted, "{evidence}");
            }
        }
    }
}
