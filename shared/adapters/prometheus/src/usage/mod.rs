//! Reads what a cluster's containers have used over days.
//!
//! Each query covers all containers for some hours and applies one function to plain series, which
//! is the cheapest work for the server. Picket removes duplicates and counts percentiles itself,
//! so it can add an hour without reading the others again.

mod manifests;
mod owners;
mod past_nodes;
mod past_pods;
mod pod_names;
mod pods;
mod publish;

pub use past_nodes::{PastNode, read_past_nodes};
pub use past_pods::read_past_pods;
pub(super) use pod_names::BASE_BYTES_MAX;
pub(super) use publish::publish_usage;

use super::answer::Series;
use super::clusters::ClusterLabels;
use super::measures::{CONTAINER_LABELS, with_matchers};
use super::server::{Prometheus, QueryRange, SERVER_NAME, Transport};
use futures::future::try_join3;
use picket_core::config::Cluster;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_core::usage_history::WorkloadHistory;
use picket_core::workload_names::WorkloadNames;
use pods::Pods;
use std::collections::BTreeMap;

/// The default length of a history. It has each day of the week twice.
pub const HISTORY_MS: i64 = 14 * DAY_MS;
/// CPU use is sampled every 144 s. That is no multiple of a minute, so the samples neither always
/// hit nor always miss work that runs on a schedule.
const CPU_SAMPLES_PER_HOUR: i64 = 25;
const CPU_STEP_MS: i64 = HOUR_MS / CPU_SAMPLES_PER_HOUR;
/// An answer with this many points has about 10 MB.
const POINTS_PER_QUERY: i64 = 250_000;
/// The history of a long-lived pod takes some kilobytes per container. Only the short-lived pods of
/// Jobs come near this number.
const PODS_MAX: usize = 500_000;
const CPU_METRIC: &str = "container_cpu_usage_seconds_total";
const KINDS_WITH_TEMPLATE: [&str; 5] = [
    "Deployment",
    "StatefulSet",
    "DaemonSet",
    "CronJob",
    "Rollout",
];

/// Reads the usage of one cluster, a few hours at a time.
pub struct UsageReader<T> {
    server: Prometheus<T>,
    cluster: ClusterName,
    matchers: String,
    clusters: ClusterLabels,
    /// Empty for all.
    namespaces: Vec<String>,
    /// `None` until the server has been surveyed.
    pace: Option<Pace>,
    read_until: Timestamp,
    pods: Pods,
}

/// How to query a server, given its number of series and its scrape interval.
#[derive(Copy, Clone)]
struct Pace {
    hours_per_query: i64,
    /// Long enough to hold two samples. A longer window would prolong the life of short pods.
    rate_window_s: i64,
    /// With Docker as the runtime, cAdvisor reports whole pods, but none of their containers.
    has_unnamed_containers: bool,
}

impl<T: Transport> UsageReader<T> {
    /// Creates a reader that begins with the hour that contains `from`.
    #[must_use]
    pub fn new(transport: T, cluster: &Cluster, from: Timestamp) -> Self {
        let mut server = Prometheus::new(transport);
        // The missing part of an answer could hold a peak.
        server.needs_whole_answers = true;
        Self {
            server,
            cluster: cluster.name.as_str().into(),
            matchers: cluster.prometheus_matchers.clone(),
            clusters: ClusterLabels::new(&cluster.prometheus_cluster_label),
            namespaces: cluster.namespaces.clone(),
            pace: None,
            read_until: start_of_hour(from),
            pods: Pods::default(),
        }
    }

    #[must_use]
    pub const fn read_until(&self) -> Timestamp {
        self.read_until
    }

    /// Reads the next hours that begin before `until`. Call it while [`Self::read_until`] is earlier.
    ///
    /// # Errors
    /// Returns an error if the server fails or gives a partial answer. The next call reads the same
    /// hours again.
    pub async fn read_next(&mut self, until: Timestamp) -> PortResult<()> {
        let mut pace = match self.pace {
            Some(pace) => pace,
            None => self.survey(until).await?,
        };
        let hours_left = (until.since_ms(self.read_until) + HOUR_MS - 1) / HOUR_MS;
        let hours = pace.hours_per_query.min(hours_left).max(1);
        match self.read_hours(hours, pace).await {
            Ok(()) => self.read_until = self.read_until.plus_ms(hours * HOUR_MS),
            // Servers limit the time and the samples of a query, and word their refusals freely.
            Err(PortError::Timeout { .. } | PortError::Refused { .. }) if hours > 1 => {
                pace.hours_per_query = hours / 2;
            }
            Err(error) => return Err(error),
        }
        self.pace = (self.read_until < until).then_some(pace);
        Ok(())
    }

    /// Takes the workloads and pods that the cluster's API has at `now`. They tell whose pods are
    /// those that kube-state-metrics has not reported.
    pub fn set_workloads(&mut self, all: impl IntoIterator<Item = WorkloadNames>, now: Timestamp) {
        self.pods.owners.set_workloads(all, now);
    }

    /// Returns the history of each workload. Jobs and pods that have ended have no successor to size.
    #[must_use]
    pub fn histories(&self) -> BTreeMap<ServiceId, WorkloadHistory> {
        let mut histories = BTreeMap::new();
        let last_hour = self.last_sample().map(|at| at.plus_ms(-HOUR_MS));
        for ((namespace, kind, name), pods) in self.pods.by_workload() {
            let lives = pods
                .iter()
                .flat_map(|(_, pod)| pod.values())
                .filter_map(|one| one.life);
            let runs = lives.map(|(_, last)| last).max() >= last_hour;
            if !runs && !KINDS_WITH_TEMPLATE.contains(&kind) {
                continue;
            }
            let workload = ServiceId::of_workload(self.cluster.clone(), namespace, kind, name);
            let history = WorkloadHistory {
                workload: workload.clone(),
                until: self.read_until,
                containers: pods::summarise(&pods),
            };
            histories.insert(workload, history);
        }
        histories
    }

    /// Counts the series and their samples in the latest hour that has any.
    async fn survey(&mut self, until: Timestamp) -> PortResult<Pace> {
        let query = self.usage_query("count_over_time", CPU_METRIC, "1h", true);
        let (mut at, mut found) = (until, Vec::new());
        while found.is_empty() && at > self.read_until {
            self.clusters
                .check_containers(&self.server, &self.matchers, Some(at))
                .await?;
            found = self.instant(&query, at).await?;
            at = at.plus_ms(-6 * HOUR_MS);
        }
        let mut counts: Vec<f64> = found.iter().filter_map(value_of).collect();
        counts.sort_by(f64::total_cmp);
        let interval_s = counts.get(counts.len() / 2).map_or(300.0, |n| 3_600.0 / n);
        let points_per_hour = counts.len().max(1) as i64 * CPU_SAMPLES_PER_HOUR;
        Ok(Pace {
            hours_per_query: (POINTS_PER_QUERY / points_per_hour).clamp(1, 24),
            rate_window_s: ((2.5 * interval_s) as i64).clamp(150, 2_400),
            has_unnamed_containers: found
                .iter()
                .any(|series| label(series, "container").is_empty()),
        })
    }

    async fn read_hours(&mut self, hours: i64, pace: Pace) -> PortResult<()> {
        if self.pods.count() > PODS_MAX {
            let why = format!("the history has over {PODS_MAX} pods; choose fewer namespaces");
            return Err(PortError::refused(SERVER_NAME, why));
        }
        let end = self.read_until.plus_ms(hours * HOUR_MS);
        let window = format!("{}s", pace.rate_window_s);
        let with_pods = pace.has_unnamed_containers;
        let cpu = self.usage_query("irate", CPU_METRIC, &window, with_pods);
        let memory = "container_memory_working_set_bytes";
        let memory = self.usage_query("max_over_time", memory, "1h", with_pods);
        let (cpu, memory, [pod_owners, job_owners, set_owners, kills, limits]) = try_join3(
            self.range(&cpu, end, CPU_STEP_MS),
            self.range(&memory, end, HOUR_MS),
            self.read_owners_and_kills(hours, end),
        )
        .await?;
        self.clusters.check_past(&cpu)?;
        self.clusters.check_past(&memory)?;
        self.pods.add_usage(cpu, memory);
        self.pods.add_kills(&kills, &limits, end);
        for (label, series) in [
            ("pod", pod_owners),
            ("job_name", job_owners),
            ("replicaset", set_owners),
        ] {
            self.pods.owners.add(label, &series, end);
        }
        Ok(())
    }

    async fn read_owners_and_kills(
        &self,
        hours: i64,
        end: Timestamp,
    ) -> PortResult<[Vec<Series>; 5]> {
        let pods = format!("last_over_time(kube_pod_owner{{}}[{hours}h])");
        let jobs = format!("last_over_time(kube_job_owner{{}}[{hours}h])");
        // Old ReplicaSets stay for long, so a short window finds nearly all, at far less cost.
        let sets = "last_over_time(kube_replicaset_owner{}[1h])";
        let reason = r#"kube_pod_container_status_last_terminated_reason{reason="OOMKilled"}"#;
        let killed = format!("max_over_time({reason}[{hours}h]) == 1");
        let mut kills = self.instant(&killed, end).await?;
        if !self.namespaces.is_empty() {
            kills.retain(|kill| {
                self.namespaces
                    .iter()
                    .any(|own| own == label(kill, "namespace"))
            });
        }
        let mut limits = Vec::new();
        if !kills.is_empty() {
            let limit = r#"kube_pod_container_resource_limits{resource="memory"}"#;
            let query =
                format!("max_over_time({limit}[{hours}h]) and on ({CONTAINER_LABELS}) ({killed})");
            limits = self.instant(&query, end).await?;
        }
        Ok([
            self.instant(&pods, end).await?,
            self.instant(&jobs, end).await?,
            self.instant(sets, end).await?,
            kills,
            limits,
        ])
    }

    /// Leaves out the pause container. `with_pods` adds the series of whole pods, for those pods
    /// whose containers have none.
    fn usage_query(&self, function: &str, metric: &str, window: &str, with_pods: bool) -> String {
        let namespaces = match self.namespaces.join("|") {
            names if names.is_empty() => names,
            names => format!(r#", namespace=~"{names}""#),
        };
        let of = |matchers: &str| {
            format!(r#"{function}({metric}{{{matchers}, pod!=""{namespaces}}}[{window}])"#)
        };
        let containers = of(r#"container!="", container!="POD""#);
        if with_pods {
            let pods = of(r#"container="", image="""#);
            format!("{containers} or on (namespace, pod) {pods}")
        } else {
            containers
        }
    }

    async fn instant(&self, query: &str, at: Timestamp) -> PortResult<Vec<Series>> {
        let query = with_matchers(query, &self.matchers);
        self.server.query_instant(&query, Some(at)).await
    }

    async fn range(&self, query: &str, last: Timestamp, step_ms: i64) -> PortResult<Vec<Series>> {
        let first = self.read_until.plus_ms(step_ms);
        let query = with_matchers(query, &self.matchers);
        let range = QueryRange {
            first,
            last,
            step_ms,
        };
        let mut all = self.server.query_range(&query, range).await?;
        for series in &mut all {
            // A server with a cache may widen the range.
            series
                .points
                .retain(|(at, value)| (first..=last).contains(at) && value.is_finite());
        }
        Ok(all)
    }
}

const fn start_of_hour(at: Timestamp) -> Timestamp {
    Timestamp(at.0 - at.0.rem_euclid(HOUR_MS))
}

/// Returns a label of the measured object, or an empty text. Prometheus adds the prefix if the
/// exporter has a label with the same name.
fn label<'a>(series: &'a Series, name: &str) -> &'a str {
    let exported = series.labels.get(&format!("exported_{name}"));
    exported
        .or(series.labels.get(name))
        .map_or("", String::as_str)
}

/// Returns the namespace, the pod and the container.
fn container_of(series: &Series) -> [&str; 3] {
    ["namespace", "pod", "container"].map(|name| label(series, name))
}

fn value_of(series: &Series) -> Option<f64> {
    series.points.first().map(|(_, value)| *value)
}
