//! Answers the tools' lookups about one workload. Picket writes every query, and no text of the
//! asker becomes a part of one, other than a checked name.

use super::answer::Series;
use super::measures::{MetricQueryKind, fill_query};
use super::requests::{request_queries, request_tracks};
use super::routes::Routes;
use super::server::{Prometheus, QueryRange, SERVER_NAME, Transport};
use crate::usage::BASE_BYTES_MAX;
use picket_core::config::{OwnRequestMetric, RequestMetricUnit};
use picket_core::ids::ServiceId;
use picket_core::lookup::{Course, Findings, Steps};
use picket_core::ports::{PortError, PortResult, SeriesSource, Task};
use picket_core::redact::Redacted;
use picket_core::request_metrics::SeriesPart;
use picket_core::route::is_probe_route;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// With more names that fit, the asker must choose.
const METRICS_MAX: usize = 3;
const COURSES_MAX: usize = 30;
const NAMES_PER_LINE: usize = 15;
/// A rate needs two samples, and a minute is the longest usual scrape interval.
const WINDOW_MS_MIN: i64 = 120_000;
/// After a longer name, Kubernetes may cut the hash or the time in the names of pods.
const NAME_BYTES_MAX: usize = 46;
/// These say where a series was scraped.
const TARGET_LABELS: &str = "namespace, job, instance, service, node, id, name, image, uid, \
    metrics_path, prometheus, prometheus_replica";
/// Each with whether it is about the workload's pods, and not about its namespace.
const RESOURCES: [(&str, bool, &str); 5] = [
    (
        "Used space of a volume in %",
        false,
        "100 * max by (persistentvolumeclaim) (1 - kubelet_volume_stats_available_bytes{} \
         / kubelet_volume_stats_capacity_bytes{})",
    ),
    (
        "Used inodes of a volume in %",
        false,
        "100 * max by (persistentvolumeclaim) (kubelet_volume_stats_inodes_used{} \
         / kubelet_volume_stats_inodes{})",
    ),
    (
        "Memory of the fullest pod in MiB",
        true,
        r#"max by (container) (container_memory_working_set_bytes{container!=""}) / 1048576"#,
    ),
    (
        "CPU of the busiest pod in cores",
        true,
        r#"max by (container) (rate(container_cpu_usage_seconds_total{container!=""}[$window]))"#,
    ),
    (
        "Share of periods with throttled CPU",
        true,
        r#"max by (container) (rate(container_cpu_cfs_throttled_periods_total{container!=""}[$window])
         / rate(container_cpu_cfs_periods_total{container!=""}[$window]))"#,
    ),
];

struct Lookups<T> {
    server: Prometheus<T>,
    matchers: String,
    own: Vec<OwnRequestMetric>,
}

struct Shared<T>(Arc<Lookups<T>>);

/// `matchers` select the cluster, and `own` are the user's metrics of requests.
pub fn series_source<T: Transport + 'static>(
    transport: T,
    matchers: &str,
    own: &[OwnRequestMetric],
) -> Arc<dyn SeriesSource> {
    Arc::new(Shared(Arc::new(Lookups {
        server: Prometheus::new(transport),
        matchers: matchers.to_owned(),
        own: own.to_vec(),
    })))
}

impl<T: Transport + 'static> SeriesSource for Shared<T> {
    fn series(&self, workload: &ServiceId, name: &str, steps: Steps) -> Task<PortResult<Findings>> {
        let (own, workload, name) = (self.0.clone(), workload.clone(), name.to_lowercase());
        Box::pin(async move { own.series(&workload, &name, steps).await })
    }

    fn requests(
        &self,
        workload: &ServiceId,
        hosts: BTreeSet<String>,
        steps: Steps,
    ) -> Task<PortResult<Findings>> {
        let (own, workload) = (self.0.clone(), workload.clone());
        Box::pin(async move { own.requests(&workload, &hosts, steps).await })
    }
}

/// Returns the matchers of a workload's namespace, and those of its present and past pods.
fn matchers_of(workload: &ServiceId) -> PortResult<[String; 2]> {
    let (namespace, name) = (&workload.namespace, workload.workload_name());
    let is_plain = |text: &str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
    };
    if namespace.is_empty() || !is_plain(namespace) || !is_plain(name) {
        return Err(PortError::refused(SERVER_NAME, "this is no workload"));
    }
    let is_cut = name.len() > NAME_BYTES_MAX;
    let (name, end) = match workload.kind() {
        Some("StatefulSet") => (name, "-[0-9]+"),
        Some("Pod") => (name, ""),
        _ if name.len() >= BASE_BYTES_MAX => (&name[..BASE_BYTES_MAX], "[a-z0-9]{5}"),
        // The hash of a template has no vowels, unlike the name of another workload or a Job.
        None | Some("Rollout") if is_cut => (name, "-[^-aeiou]*-?[a-z0-9]{5}"),
        None | Some("Rollout") => (name, "-[^-aeiou]+-[a-z0-9]{5}"),
        Some(_) if is_cut => (name, "-[-0-9]*[a-z0-9]{5}"),
        Some(_) => (name, "(-[0-9]+)*-[a-z0-9]{5}"),
    };
    let (namespace, name) = (
        format!(r#"namespace="{namespace}""#),
        name.replace('.', "[.]"),
    );
    let pods = format!(r#"{namespace}, pod=~"{name}{end}""#);
    Ok([namespace, pods])
}

fn to_course(name: &str, series: &Series, steps: Steps) -> Course {
    let labels = series.labels.iter();
    let labels =
        labels.map(|(label, text)| format!(" {label}={}", Redacted::value_of(label, text)));
    let mut values = [None; Steps::COUNT];
    for (at, value) in series.points.iter().filter(|(_, value)| value.is_finite()) {
        if let Some(index) = steps.index_of(*at) {
            values[index] = Some(*value);
        }
    }
    let name = format!("{name}{}", String::from_iter(labels));
    Course { name, values }
}

/// Returns what a counter grew by in each step. One that appears amid others has begun at zero.
fn growth(samples: &[(Timestamp, f64)], first_at: Timestamp, steps: Steps) -> Vec<(usize, f64)> {
    let mut last = samples
        .first()
        .filter(|(at, _)| *at > first_at)
        .map(|_| 0.0);
    let grown = samples.iter().filter_map(|(at, value)| {
        let earlier = last.replace(*value)?;
        let grown = if *value < earlier {
            *value
        } else {
            value - earlier
        };
        Some((steps.index_of(*at)?, grown))
    });
    grown.collect()
}

impl<T: Transport> Lookups<T> {
    fn fill(&self, query: &str, matchers: &str, steps: Steps) -> String {
        let all = [self.matchers.trim().trim_end_matches(','), matchers];
        let all = Vec::from_iter(all.into_iter().filter(|text| !text.is_empty())).join(", ");
        fill_query(query, steps.step_ms.max(WINDOW_MS_MIN) / 4, &all)
    }

    async fn read(&self, query: &str, matchers: &str, steps: Steps) -> PortResult<Vec<Series>> {
        let range = QueryRange {
            first: steps.start(),
            last: steps.until,
            step_ms: steps.step_ms,
        };
        let query = self.fill(query, matchers, steps);
        self.server.query_range(&query, range).await
    }

    /// Returns the names of the pods' metrics, also of those that ended in the period.
    async fn names(&self, pods: &str, steps: Steps) -> PortResult<BTreeSet<String>> {
        let query = self.fill("count by (__name__) ({})", pods, steps);
        let middle = Timestamp(steps.start().0.midpoint(steps.until.0));
        let mut names = BTreeSet::new();
        for at in [middle, steps.until] {
            let found = self.server.query_instant(&query, Some(at)).await?;
            names.extend(
                found
                    .iter()
                    .map(|series| series.label("__name__").to_owned()),
            );
        }
        names.retain(|name| {
            name.chars()
                .all(|c| c.is_ascii_alphanumeric() || "_:".contains(c))
        });
        Ok(names)
    }

    async fn series(&self, workload: &ServiceId, part: &str, steps: Steps) -> PortResult<Findings> {
        let ([namespace, pods], mut found) = (matchers_of(workload)?, Findings::default());
        let mut names = Vec::from_iter(self.names(&pods, steps).await?);
        let is_exact = names.iter().any(|name| name.to_lowercase() == part);
        names.retain(|name| {
            let name = name.to_lowercase();
            if is_exact {
                name == part
            } else {
                name.contains(part)
            }
        });
        for (name, is_of_pods, query) in RESOURCES {
            if name.to_lowercase().contains(part) {
                let matchers = if is_of_pods { &pods } else { &namespace };
                let all = self.read(query, matchers, steps).await?;
                found
                    .courses
                    .extend(all.iter().map(|series| to_course(name, series, steps)));
            }
        }
        if part.is_empty() || names.len() > METRICS_MAX {
            // The program's own metrics come before those that every pod has.
            names.sort_by_key(|name| name.starts_with("kube_") || name.starts_with("container_"));
            let lines = names.chunks(NAMES_PER_LINE).map(|names| names.join(" "));
            found
                .lines
                .extend(lines.map(|names| format!("For `series`: {names}")));
            names.clear();
        }
        for name in names {
            let is_counter = ["_total", "_count", "_sum"]
                .iter()
                .any(|end| name.ends_with(end));
            let rate = format!("sum without ({TARGET_LABELS}, pod) (rate({name}{{}}[$window]))");
            let (title, query) = if name.ends_with("_bucket") {
                (
                    format!("p95 of {name}"),
                    format!("histogram_quantile(0.95, {rate})"),
                )
            } else if is_counter {
                (format!("{name} per second"), rate)
            } else {
                let query = format!("max without ({TARGET_LABELS}) ({name}{{}})");
                (name, query)
            };
            let query = format!("topk({}, {query})", COURSES_MAX + 1);
            let all = self.read(&query, &pods, steps).await?;
            found
                .courses
                .extend(all.iter().map(|series| to_course(&title, series, steps)));
        }
        if !part.is_empty() {
            let spread = |course: &Course| {
                let values = || course.values.iter().map(|value| value.unwrap_or(0.0));
                values().fold(f64::MIN, f64::max) - values().fold(f64::MAX, f64::min)
            };
            found
                .courses
                .sort_by(|a, b| spread(b).total_cmp(&spread(a)));
        }
        Ok(limited(found))
    }

    async fn requests(
        &self,
        workload: &ServiceId,
        hosts: &BTreeSet<String>,
        steps: Steps,
    ) -> PortResult<Findings> {
        let [_, pods] = matchers_of(workload)?;
        let names = self.names(&pods, steps).await?;
        // The counts and the total milliseconds of each kind of request.
        let mut totals = BTreeMap::<_, [[Option<f64>; Steps::COUNT]; 2]>::new();
        for measure in request_queries(&self.own) {
            let MetricQueryKind::Requests(metric) = &measure.kind else {
                continue;
            };
            // Only the last bucket is needed. Other series have no such label.
            let mut matchers = r#"le=~"[+]Inf|""#.to_owned();
            if !metric.measures_others() {
                if !names.iter().any(|name| name.starts_with(&metric.name)) {
                    continue;
                }
                matchers = format!("{matchers}, {pods}");
            }
            let series = self.read(&measure.query, &matchers, steps).await?;
            let first_at = series
                .iter()
                .filter_map(Series::first_time)
                .min()
                .unwrap_or_default();
            for track in request_tracks(&workload.cluster, metric, &Routes::default(), series) {
                let (served, labels) =
                    (&track.template.resource.service, &track.template.attributes);
                let is_own = served.namespace == workload.namespace
                    && (!metric.measures_others()
                        || (served.name == workload.workload_name() && !metric.is_ingress())
                        || hosts.contains(&served.name));
                let route = labels.value("http.route").unwrap_or("(any route)");
                if !is_own || is_probe_route(route) {
                    continue;
                }
                let status = labels
                    .value("http.response.status_code")
                    .unwrap_or("(any status)");
                let callee = labels
                    .value("peer.service")
                    .map(|name| format!("calls to {name}, "));
                let (callee, route) = (callee.unwrap_or_default(), Redacted::new(route));
                let name = format!("{}: {callee}{route} {status}", metric.name);
                let total = totals.entry((!status.starts_with('5'), name)).or_default();
                let has_count = track
                    .parts
                    .iter()
                    .any(|(part, _)| *part == Some(SeriesPart::Count));
                for (part, samples) in track.parts {
                    let (sums, factor) = match part {
                        Some(SeriesPart::Sum) if metric.unit == RequestMetricUnit::Seconds => {
                            (&mut total[1], 1000.0)
                        }
                        Some(SeriesPart::Sum) => (&mut total[1], 1.0),
                        Some(SeriesPart::Bucket(_)) if has_count => continue,
                        _ => (&mut total[0], 1.0),
                    };
                    let samples = Vec::from_iter(samples.filter(|(_, value)| value.is_finite()));
                    for (index, grown) in growth(&samples, first_at, steps) {
                        *sums[index].get_or_insert(0.0) += grown * factor;
                    }
                }
            }
        }
        let mut found = Findings::default();
        for ((_, name), [counts, ms]) in totals {
            let mean =
                |index: usize| Some(ms[index]? / counts[index].filter(|count| *count > 0.0)?);
            let means = Course {
                name: format!("{name}, mean ms"),
                values: std::array::from_fn(mean),
            };
            let courses = [
                Course {
                    name,
                    values: counts,
                },
                means,
            ]
            .into_iter();
            found
                .courses
                .extend(courses.filter(|course| course.values.iter().flatten().any(|n| *n > 0.0)));
        }
        if found.courses.is_empty() {
            found
                .notes
                .push("Prometheus has counted no requests of it.".to_owned());
        }
        Ok(limited(found))
    }
}

fn limited(mut found: Findings) -> Findings {
    if found.courses.len() > COURSES_MAX {
        found.courses.truncate(COURSES_MAX);
        found.notes.push(format!(
            "Only {COURSES_MAX} of Prometheus's series are shown."
        ));
    }
    found
}
