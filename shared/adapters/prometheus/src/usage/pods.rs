//! Keeps the usage of each pod in a compact form, and sums it up by workload.

use super::owners::Owners;
use super::{CPU_SAMPLES_PER_HOUR, container_of, value_of};
use crate::answer::Series;
use picket_core::advice::WHOLE_POD;
use picket_core::time::{DAY_MS, HOUR_MS, Timestamp};
use picket_core::usage_history::{ContainerHistory, OomKill, UsageHour};
use std::collections::BTreeMap;

/// The first bucket of CPU use. It is a tenth of the smallest request.
const CORES_MIN: f64 = 1e-4;
/// Each bucket is this much above the last, so a percentile is off by at most half a percent.
const BUCKET_RATIO: f64 = 1.01;
/// The samples of a new container that count as its start: those of about five minutes.
const STARTUP_SAMPLES: usize = 2;

/// A pod's containers by name. The empty name has the usage of the whole pod.
pub(super) type Pod = BTreeMap<String, Container>;
/// The namespace, the kind and the name of a workload.
type WorkloadKey<'a> = (&'a str, &'a str, &'a str);
type Points = Vec<(Timestamp, f64)>;

#[derive(Default)]
pub(super) struct Pods {
    /// By namespace and name.
    pods: BTreeMap<(String, String), Pod>,
    pub owners: Owners,
}

#[derive(Default)]
pub(super) struct Container {
    /// The times of the first and the last sample of CPU use.
    pub life: Option<(Timestamp, Timestamp)>,
    /// Oldest first.
    hours: Vec<Hour>,
    /// By the number of the day, so that old use can be forgotten.
    days: BTreeMap<i64, Day>,
    oom_kill: Option<OomKill>,
}

#[derive(Default)]
struct Hour {
    /// Since the Unix epoch.
    number: i32,
    cpu_samples: u32,
    cpu_sum: f32,
    memory_peak: Option<f32>,
}

#[derive(Default)]
struct Day {
    /// Buckets of CPU use in ascending order, each with its number of samples.
    buckets: Vec<(u16, u16)>,
    startup_cores: Option<f64>,
}

impl Pods {
    pub fn count(&self) -> usize {
        self.pods.len()
    }

    /// Adds hours that are later than all before: rates of CPU use, and hourly peaks of memory.
    pub fn add_usage(&mut self, cpu: Vec<Series>, memory: Vec<Series>) {
        let firsts = cpu.iter().filter_map(|series| series.points.first());
        let earliest = firsts.map(|(at, _)| *at).min();
        for series in &cpu {
            // Each start of a container begins a new series.
            if series.points.first().map(|(at, _)| *at) > earliest {
                let container = self.container(container_of(series));
                for (at, cores) in series.points.iter().take(STARTUP_SAMPLES) {
                    let day = container.day(*at);
                    day.startup_cores = larger(day.startup_cores, Some(*cores));
                }
            }
        }
        for (key, points) in without_duplicates(cpu) {
            let container = self.container(key.each_ref().map(String::as_str));
            for (at, cores) in points {
                container.add_cpu(at, cores);
            }
        }
        for (key, points) in without_duplicates(memory) {
            let container = self.container(key.each_ref().map(String::as_str));
            for (at, bytes) in points {
                container.hour(at).memory_peak = Some(bytes as f32);
            }
        }
    }

    pub fn add_kills(&mut self, kills: &[Series], limits: &[Series], at: Timestamp) {
        let limits: BTreeMap<_, _> = limits
            .iter()
            .map(|one| (container_of(one), value_of(one)))
            .collect();
        for key in kills.iter().map(container_of) {
            let limit_bytes = limits.get(&key).copied().flatten();
            // A container that is killed at once may have no samples of use.
            let container = self.container(key);
            container.oom_kill = worse(container.oom_kill, Some(OomKill { at, limit_bytes }));
        }
    }

    pub fn forget_before(&mut self, from: Timestamp) {
        self.owners.forget_before(from);
        self.pods.retain(|_, pod| {
            pod.retain(|_, container| {
                container
                    .hours
                    .retain(|hour| i64::from(hour.number) >= from.0 / HOUR_MS);
                container.days.retain(|day, _| *day >= from.0 / DAY_MS);
                container.oom_kill = container.oom_kill.filter(|kill| kill.at >= from);
                !container.hours.is_empty() || container.oom_kill.is_some()
            });
            !pod.is_empty()
        });
    }

    /// Returns the pods of each workload, with their names.
    pub fn by_workload(&self) -> BTreeMap<WorkloadKey<'_>, Vec<(&str, &Pod)>> {
        let mut workloads: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((namespace, name), pod) in &self.pods {
            let (kind, workload) = self.owners.workload_of(namespace, name);
            let pods = workloads
                .entry((namespace.as_str(), kind, workload))
                .or_default();
            pods.push((name.as_str(), pod));
        }
        workloads
    }

    fn container(&mut self, [namespace, pod, name]: [&str; 3]) -> &mut Container {
        let pod = self
            .pods
            .entry((namespace.to_owned(), pod.to_owned()))
            .or_default();
        pod.entry(name.to_owned()).or_default()
    }
}

impl Container {
    /// Returns the hour that a point describes. A point looks back from its time.
    fn hour(&mut self, at: Timestamp) -> &mut Hour {
        let number = ((at.0 - 1) / HOUR_MS) as i32;
        let index = self.hours.partition_point(|hour| hour.number < number);
        if self
            .hours
            .get(index)
            .is_none_or(|hour| hour.number != number)
        {
            self.hours.insert(
                index,
                Hour {
                    number,
                    ..Hour::default()
                },
            );
        }
        &mut self.hours[index]
    }

    fn day(&mut self, at: Timestamp) -> &mut Day {
        self.days.entry((at.0 - 1) / DAY_MS).or_default()
    }

    fn add_cpu(&mut self, at: Timestamp, cores: f64) {
        self.life = Some((self.life.map_or(at, |(first, _)| first), at));
        let hour = self.hour(at);
        hour.cpu_samples += 1;
        hour.cpu_sum += cores as f32;
        let bucket = (cores / CORES_MIN).max(1.0).log(BUCKET_RATIO).round() as u16;
        let buckets = &mut self.day(at).buckets;
        match buckets.binary_search_by_key(&bucket, |(known, _)| *known) {
            Ok(index) => buckets[index].1 = buckets[index].1.saturating_add(1),
            Err(index) => buckets.insert(index, (bucket, 1)),
        }
    }

    /// Returns the percentiles from 0 to 100, interpolated as Prometheus does; none without samples.
    fn cpu_percentiles(&self) -> Vec<f32> {
        let mut buckets: Vec<_> = self.days.values().flat_map(|day| &day.buckets).collect();
        buckets.sort_unstable();
        let (mut total, mut ends) = (0_u32, Vec::new());
        for (_, count) in &buckets {
            total += u32::from(*count);
            ends.push(total);
        }
        let Some(last) = total.checked_sub(1) else {
            return Vec::new();
        };
        let cores_at = |rank: f64| {
            let (bucket, _) = buckets[ends.partition_point(|end| *end <= rank as u32)];
            CORES_MIN * BUCKET_RATIO.powi(i32::from(*bucket))
        };
        let percentile = |percent: u32| {
            let rank = f64::from(last) * f64::from(percent) / 100.0;
            let (low, high) = (cores_at(rank.floor()), cores_at(rank.ceil()));
            (low + (high - low) * rank.fract()) as f32
        };
        (0..=100).map(percentile).collect()
    }
}

/// Joins the series of each container. There are several after a restart, from a pair of servers,
/// or if a kubelet is scraped twice.
fn without_duplicates(all: Vec<Series>) -> BTreeMap<[String; 3], Points> {
    let mut joined: BTreeMap<_, Points> = BTreeMap::new();
    for series in all {
        let key = container_of(&series).map(str::to_owned);
        joined.entry(key).or_default().extend(series.points);
    }
    for points in joined.values_mut() {
        points.sort_by(|a, b| a.0.cmp(&b.0).then(b.1.total_cmp(&a.1)));
        points.dedup_by_key(|(at, _)| *at);
    }
    joined
}

fn larger(a: Option<f64>, b: Option<f64>) -> Option<f64> {
    a.into_iter().chain(b).reduce(f64::max)
}

fn worse(a: Option<OomKill>, b: Option<OomKill>) -> Option<OomKill> {
    let kills = a.into_iter().chain(b);
    kills.max_by_key(|kill| (kill.limit_bytes.map(|bytes| bytes as u64), kill.at))
}

/// Returns the history of each container of a workload with these pods.
pub(super) fn summarise(pods: &[(&str, &Pod)]) -> BTreeMap<String, ContainerHistory> {
    let mut by_name: BTreeMap<&str, Vec<&Container>> = BTreeMap::new();
    for (name, container) in pods.iter().flat_map(|(_, pod)| pod.iter()) {
        by_name.entry(name).or_default().push(container);
    }
    if by_name.remove("").is_some() {
        let unnamed = pods.iter().filter_map(|(_, pod)| whole_pod(pod));
        let mut measured: Vec<_> = by_name
            .values_mut()
            .filter(|all| all.iter().any(|container| !container.hours.is_empty()))
            .collect();
        match measured.as_mut_slice() {
            // kube-state-metrics still names the containers that were killed.
            [] => {
                let all = unnamed.chain(by_name.into_values().flatten()).collect();
                by_name = BTreeMap::from([(WHOLE_POD, all)]);
            }
            [only] => only.extend(unnamed),
            _ => {}
        }
    }
    let histories = by_name.into_iter();
    histories
        .map(|(name, all)| (name.to_owned(), history_of(&all)))
        .collect()
}

/// Returns the usage of a whole pod if none of its containers was measured.
pub(super) fn whole_pod(pod: &Pod) -> Option<&Container> {
    let is_measured =
        |(name, container): (&String, &Container)| !name.is_empty() && !container.hours.is_empty();
    pod.get("").filter(|_| !pod.iter().any(is_measured))
}

fn history_of(containers: &[&Container]) -> ContainerHistory {
    let mut history = ContainerHistory::default();
    let mut hours: BTreeMap<i32, Hour> = BTreeMap::new();
    for container in containers {
        for (percent, cores) in container.cpu_percentiles().into_iter().enumerate() {
            match history.cpu_percentiles.get_mut(percent) {
                Some(largest) => *largest = largest.max(cores),
                None => history.cpu_percentiles.push(cores),
            }
        }
        let starts = container.days.values().map(|day| day.startup_cores);
        history.startup_cpu_cores = starts.fold(history.startup_cpu_cores, larger);
        history.oom_kill = worse(history.oom_kill, container.oom_kill);
        for hour in &container.hours {
            let sum = hours.entry(hour.number).or_default();
            sum.cpu_samples += hour.cpu_samples;
            sum.cpu_sum += hour.cpu_sum;
            if hour.memory_peak > sum.memory_peak {
                sum.memory_peak = hour.memory_peak;
            }
        }
    }
    let to_usage = |(number, sum): (i32, Hour)| {
        let mean = f64::from(sum.cpu_sum) / f64::from(sum.cpu_samples.max(1));
        Some(UsageHour {
            start: Timestamp(i64::from(number) * HOUR_MS),
            pods: f64::from(sum.cpu_samples) / CPU_SAMPLES_PER_HOUR as f64,
            // More digits would only lengthen the published value.
            cpu_mean_cores: (mean / CORES_MIN).round() * CORES_MIN,
            memory_peak_bytes: f64::from(sum.memory_peak?),
        })
    };
    history.hours = hours.into_iter().filter_map(to_usage).collect();
    history
}
