//! Learns from Prometheus what was usual for each service in the last week, and publishes it.

use crate::setup::prometheus::PrometheusConnection;
use picket_adapters::clock::RunClock;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Cluster, Config};
use picket_core::ids::ClusterName;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::{Timestamp, WEEK_MS};
use picket_core::topic::Topic;
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;
use picket_detection::{DetectionSettings, Detector, PublishedWeek};
use picket_prometheus::{PastReader, Prometheus, Reply, RequestSurvey, Transport};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// A team that has lived with a level for this long has accepted it.
const NEW_LEVEL_AFTER_MS: i64 = 2 * 86_400_000;
/// The bus drops a value after a week, which also removes those of deleted services.
const RENEW_AFTER_MS: i64 = 3 * 86_400_000;
/// The poller has caught up if it lacks no more than the longest scrape interval.
const POLLER_LAG_MAX_MS: i64 = 330_000;
const POLLER_WAIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(600);
/// A round finds new namespaces, and a bus that has lost its values.
const ROUND_PAUSE: Duration = Duration::from_secs(3_600);
const QUERY_PAUSE_MIN: Duration = Duration::from_millis(50);
const QUERY_PAUSE_MAX: Duration = Duration::from_secs(60);
/// By default, a joined cluster has 51 MiB for all its topics, and its usage takes up to 20.
const PUBLISHED_BYTES_MAX: usize = 12 << 20;
/// Half of what NATS takes by default.
const VALUE_BYTES_MAX: usize = 512 << 10;

const PROGRESS: Topic<BTreeMap<String, ReadNamespace>> = topics::WEEK_READ.bind();
const POLLED_UNTIL: Topic<i64> = topics::PROMETHEUS.bind();

#[derive(Serialize, Deserialize)]
struct ReadNamespace {
    at: Timestamp,
    bytes: usize,
    /// False if queries failed, or if a week did not fit on the bus.
    is_whole: bool,
}

/// Rests before a query for twice as long as the last one and the work on its answer took.
struct Gentle {
    connection: PrometheusConnection,
    busy_since: Mutex<Instant>,
}

impl Transport for Gentle {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        let mut since = self.busy_since.lock().await;
        tokio::time::sleep((since.elapsed() * 2).clamp(QUERY_PAUSE_MIN, QUERY_PAUSE_MAX)).await;
        *since = Instant::now();
        self.connection.get(path, parameters).await
    }
}

pub(super) struct LastWeek<B> {
    cluster: Cluster,
    name: ClusterName,
    settings: DetectionSettings,
    bus: B,
}

impl<B: Bus> LastWeek<B> {
    pub fn new(config: &Config, cluster: &Cluster, bus: B) -> Self {
        let settings = DetectionSettings {
            services_max: config.detection.services_max,
            series_max: config.detection.series_max,
            request_metrics: config.detection.request_metrics.clone(),
            ..DetectionSettings::default()
        };
        Self {
            cluster: cluster.clone(),
            name: cluster.name.as_str().into(),
            settings,
            bus,
        }
    }

    /// Never returns.
    pub async fn keep_published(self, clock: RunClock, report: impl Fn(Vec<BlindSpot>) + Send) {
        loop {
            tokio::time::sleep(POLLER_WAIT).await;
            let polled = POLLED_UNTIL.of(&self.name).get_new(&self.bus, &mut 0).await;
            let now = clock.now();
            if !matches!(polled, Ok(Some(at)) if now.since_ms(Timestamp(at)) <= POLLER_LAG_MAX_MS) {
                continue;
            }
            let (gap, pause) = match self.connect_and_renew(now).await {
                Ok(None) => (None, ROUND_PAUSE),
                Ok(Some(namespace)) => {
                    let why = format!(
                        "it is too large for Prometheus or the bus, as in the namespace {namespace}"
                    );
                    (Some(why), ROUND_PAUSE)
                }
                Err(error) => (Some(error.to_string()), RETRY_PAUSE),
            };
            report(Vec::from_iter(gap.map(|why| self.blind_spot(&why))));
            tokio::time::sleep(pause.mul_f64(1.0 + rand::random::<f64>() / 4.0)).await;
        }
    }

    fn blind_spot(&self, why: &str) -> BlindSpot {
        let spot = BlindSpot::new(
            "prometheus_week",
            format!(
                "Picket may take habitual spikes for harm, because it lacks a part of last week: {why}."
            ),
            "Check Prometheus and its limits for queries. Picket also learns the week as it runs.",
        );
        BlindSpot {
            is_notice: true,
            ..spot.in_cluster(&self.name)
        }
    }

    async fn connect_and_renew(&self, now: Timestamp) -> PortResult<Option<String>> {
        let connection = PrometheusConnection::new(&self.cluster).await?;
        let busy_since = Mutex::new(Instant::now());
        self.renew(
            Arc::new(Gentle {
                connection,
                busy_since,
            }),
            now,
        )
        .await
    }

    /// Reads the namespaces that have no recent week on the bus. Returns one whose week has gaps.
    async fn renew<T: Transport>(
        &self,
        transport: Arc<T>,
        now: Timestamp,
    ) -> PortResult<Option<String>> {
        let (bus, own) = (&self.bus, &self.settings.request_metrics);
        let mut read = PROGRESS
            .of(&self.name)
            .get_new(bus, &mut 0)
            .await?
            .unwrap_or_default();
        read.retain(|_, one| now.since_ms(one.at) < WEEK_MS);
        let server = Prometheus::new(transport.clone());
        let survey = RequestSurvey::take(&server, &self.cluster, own, now).await?;
        let mut due = survey.namespaces();
        due.retain(|name| {
            (self.cluster.namespaces.is_empty() || self.cluster.namespaces.contains(name))
                && read
                    .get(name)
                    .is_none_or(|one| now.since_ms(one.at) >= RENEW_AFTER_MS)
        });
        let mut names = Vec::new();
        if !due.is_empty() {
            names.extend(topics::NAMES.of(&self.name).read(bus).await?);
        }
        for namespace in due {
            read.remove(&namespace);
            let room = PUBLISHED_BYTES_MAX.saturating_sub(read.values().map(|one| one.bytes).sum());
            let server = Prometheus::new(transport.clone());
            let mut past = survey.past_of(server, &namespace, now.plus_ms(-WEEK_MS)..now);
            let mut done = ReadNamespace {
                at: now,
                bytes: 0,
                is_whole: false,
            };
            if room >= VALUE_BYTES_MAX {
                let weeks = self.learn(&mut past, &namespace, &names).await?;
                done.is_whole = past.blind_spots().iter().all(|spot| spot.is_notice);
                for week in weeks {
                    let value = serde_json::to_vec(&week).expect("serialization cannot fail");
                    if value.len() > VALUE_BYTES_MAX.min(room - done.bytes) {
                        done.is_whole = false;
                        continue;
                    }
                    done.bytes += value.len();
                    let topic = PublishedWeek::TOPICS.of_service(&week.service).name;
                    bus.put(&topic, value).await?;
                }
            }
            read.insert(namespace, done);
            PROGRESS.of(&self.name).put(bus, &read).await?;
        }
        Ok(read
            .into_iter()
            .find(|(_, one)| !one.is_whole)
            .map(|(name, _)| name))
    }

    async fn learn<T: Transport>(
        &self,
        past: &mut PastReader<T>,
        namespace: &str,
        names: &[WorkloadNames],
    ) -> PortResult<Vec<PublishedWeek>> {
        let mut detector = Detector::new(self.settings.clone());
        // The detector finds the workloads of former pods by the pattern of their names.
        for one in names
            .iter()
            .filter(|one| one.workload.namespace == namespace)
        {
            detector.register_workload(one.clone());
        }
        while let Some((at, batches)) = past.next().await? {
            for signal in batches.iter().flat_map(|batch| &batch.signals) {
                detector.observe(signal);
            }
            detector.tick(at);
            detector.forget_harm_before(at.plus_ms(-NEW_LEVEL_AFTER_MS));
            tokio::task::yield_now().await;
        }
        let weeks = detector.services().filter_map(|service| {
            Some(PublishedWeek {
                learned: detector.week(service)?,
                service: service.clone(),
            })
        });
        Ok(weeks.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::ids::ServiceId;
    use serde_json::json;
    use std::sync::atomic::{AtomicU32, Ordering};

    const NOW_S: i64 = 1_797_987_600;

    /// Has one counter for the last six hours, and counts the range queries.
    #[derive(Default)]
    struct Server(AtomicU32);

    impl Transport for Server {
        async fn get(&self, _: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
            let parameters = BTreeMap::from_iter(parameters.iter().cloned());
            let seconds = |name: &str| Some(parameters.get(name)?.parse::<f64>().ok()? as i64);
            self.0
                .fetch_add(u32::from(seconds("step").is_some()), Ordering::Relaxed);
            let [start, end, step] =
                ["start", "end", "step"].map(|name| seconds(name).unwrap_or(NOW_S));
            let query = &parameters["query"];
            let value = |at: i64| if query.contains("sum by") { at } else { 10 };
            let times = (start..=end)
                .step_by(step as usize)
                .filter(|at| (NOW_S - 21_600..=NOW_S).contains(at));
            let values = Vec::from_iter(times.map(|at| (at, value(at).to_string())));
            let labels = json!({"namespace": "shop", "pod": "cart-7d4b9c6f5-x2x9k", "code": "200", "le": "count"});
            let series = json!({"metric": labels, "values": values});
            let result = Vec::from_iter(query.contains("(http_requests_total").then_some(series));
            let body = json!({"data": {"result": result}}).to_string().into_bytes();
            Ok(Reply { status: 200, body })
        }
    }

    #[tokio::test]
    async fn publishes_the_week_of_former_pods_and_reads_again_only_when_it_is_old() {
        let cluster = Cluster {
            name: "east".into(),
            ..Cluster::default()
        };
        let (bus, server) = (InMemoryBus::default(), Arc::new(Server::default()));
        let names = WorkloadNames {
            workload: ServiceId::of_workload(ClusterName::from("east"), "shop", "Rollout", "cart"),
            aliases: ["cart".to_owned()].into(),
            ..WorkloadNames::default()
        };
        topics::NAMES
            .of_service(&names.workload)
            .put(&bus, &names)
            .await
            .unwrap();
        for (later_ms, reads) in [(0, true), (3_600_000, false), (RENEW_AFTER_MS, true)] {
            let restarted = LastWeek::new(&Config::default(), &cluster, bus.clone());
            let now = Timestamp(NOW_S * 1_000 + later_ms);
            assert_eq!(restarted.renew(server.clone(), now).await.unwrap(), None);
            assert_eq!(server.0.swap(0, Ordering::Relaxed) > 0, reads);
        }
        let weeks = PublishedWeek::TOPICS.all().read(&bus).await.unwrap();
        assert_eq!(
            Vec::from_iter(weeks.map(|week| week.service)),
            [names.workload]
        );
    }
}
