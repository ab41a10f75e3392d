//! What an engineer compares in a failing workload: its pods with each other, its calls, and its
//! errors.

use crate::anomaly::NOTICEABLE_DELAY_MS;
use crate::harm::{Degree, late_after_ms};
use crate::ids::ServiceId;
use crate::redact::Redacted;
use crate::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Add;

/// The time from the change of a Secret to the failures that it explains by itself. Its exporter may
/// report the change later than the failures.
pub const AFTER_SECRET_MS: std::ops::RangeInclusive<i64> = -60_000..=15 * 60_000;
/// Requests that take this long have waited for an answer.
pub const WAITING_MS: f64 = 1_000.0;
/// Fewer requests say nothing about a pod.
const REQUESTS_MIN: f64 = 5.0;
/// A difference in failures counts if chance would produce it less often than this. The comparison
/// is repeated every few seconds, so it must be rare.
const CHANCE_MAX: f64 = 1e-4;
/// Requests are worse than others if they fail, or take, this many times as much.
const FAILURE_FACTOR: f64 = 10.0;
const DELAY_FACTOR: f64 = 3.0;
/// A dependency is down if calls take this long on average.
const DOWN_MEAN_MS: f64 = 2_000.0;
/// A release and the first request of its pods are dated by different clocks.
const RELEASE_SKEW_MS: i64 = 20_000;
/// An error counts as current for this long. A resolver can take most of it to give up.
pub const ERROR_AGE_MAX_MS: i64 = 60_000;

/// Some requests, or some calls.
#[derive(Copy, Clone, Debug, Default, PartialEq)]
pub struct RequestCounts {
    pub all: f64,
    pub failed: f64,
    pub total_ms: f64,
}

impl Add for RequestCounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            all: self.all + other.all,
            failed: self.failed + other.failed,
            total_ms: self.total_ms + other.total_ms,
        }
    }
}

impl RequestCounts {
    #[must_use]
    pub fn failing_share(self) -> f64 {
        (self.failed / self.all.max(1.0)).min(1.0)
    }

    /// Half a failure is put down to chance, so that one among thirty requests is no harm.
    fn degree(self) -> Degree {
        Degree::of((self.failed - 0.5) / self.all.max(1.0))
    }

    #[must_use]
    pub fn has_few_failures(self) -> bool {
        self.failed < 3.0 || self.degree() == Degree::None
    }

    #[must_use]
    pub fn mean_ms(self) -> f64 {
        self.total_ms / self.all.max(1.0)
    }

    #[must_use]
    pub fn show_waiting(self) -> bool {
        self.mean_ms() >= WAITING_MS
    }

    /// Returns true if the one who answers these calls is as good as gone.
    #[must_use]
    pub fn show_outage(self) -> bool {
        self.all >= 2.0
            && (Degree::of(self.failing_share()) == Degree::Outage
                || self.mean_ms() >= DOWN_MEAN_MS)
    }

    /// Returns true if these requests do far worse than `others`, and not by chance.
    #[must_use]
    pub fn is_worse_than(self, others: Self) -> bool {
        // Half a success keeps a few failures in a row from proving that all fail.
        let share = self.failed.min(self.all) / (self.all + 0.5);
        let fails = share >= FAILURE_FACTOR * others.failing_share()
            && (1.0 - share).powf(others.all - others.failed) < CHANCE_MAX;
        let is_slow = self.mean_ms()
            >= (DELAY_FACTOR * others.mean_ms()).max(others.mean_ms() + NOTICEABLE_DELAY_MS);
        self.all.min(others.all) >= REQUESTS_MIN && (fails || is_slow)
    }
}

impl fmt::Display for RequestCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (failed, all, ms) = (self.failed, self.all, self.mean_ms());
        write!(f, "{failed:.0} of {all:.0} failed, mean {ms:.0} ms")
    }
}

/// The requests that one pod has served.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodRequests {
    pub name: String,
    pub node: Option<String>,
    /// The hash of its pod template.
    pub template: Option<String>,
    pub first_at: Timestamp,
    /// Its first few requests.
    pub first: RequestCounts,
    /// Those of about the last half minute, or of the last two reports.
    pub recent: RequestCounts,
    /// The last time at which many of its requests failed.
    pub failed_at: Option<Timestamp>,
}

/// What separates the pods that do badly from the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// Nothing but the pods themselves.
    Pods,
    NewRevision,
    OldRevision,
    Node(String),
}

/// Pods of one workload that do badly while their siblings are well.
#[derive(Clone, Debug, PartialEq)]
pub struct Contrast<'a> {
    pub by: Difference,
    pub bad_pods: Vec<&'a PodRequests>,
    pub bad: RequestCounts,
    pub well: RequestCounts,
}

impl fmt::Display for Contrast<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.by, &self.bad_pods[..]) {
            (Difference::NewRevision, _) => f.write_str("requests to the new revision")?,
            (Difference::OldRevision, _) => f.write_str("requests to the old revision")?,
            (Difference::Node(node), _) => write!(f, "requests to the pods on node {node:.80}")?,
            (Difference::Pods, [pod]) => write!(f, "requests to pod {:.80}", pod.name)?,
            (Difference::Pods, pods) => write!(f, "requests to {} of the pods", pods.len())?,
        }
        write!(f, ": {}; to the other pods: {}", self.bad, self.well)
    }
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A name could not be resolved.
    Lookup,
    /// Credentials were refused.
    Authentication,
    /// An answer did not come in time.
    Timeout,
    Other,
}

/// The errors of one pattern in a workload's spans or logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenError {
    pub kind: ErrorKind,
    /// The first of them, on one line.
    pub text: Redacted,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
}

/// What telemetry shows of one workload beyond its averages.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Clues {
    pub pods: Vec<PodRequests>,
    /// The nodes of all its pods.
    pub nodes: BTreeSet<String>,
    /// The other workloads that serve the requests which an ingress proxy counts for this one.
    pub siblings: BTreeSet<ServiceId>,
    /// Its recent calls, by callee.
    pub calls: BTreeMap<ServiceId, RequestCounts>,
    /// True if neither traces, nor metrics of calls, nor the probe would show whom it calls.
    pub callees_unknown: bool,
    /// Its mean latency when all is well.
    pub usual_ms: Option<f64>,
    /// The CPU of its busiest pod.
    pub cpu_cores: Option<f64>,
    /// Since when its pods, which were always busy before, have used no CPU at all.
    pub stalled_since: Option<Timestamp>,
    /// Since when it has had no ready pod, if it had one before.
    pub down_since: Option<Timestamp>,
    /// A workload that is down, and to which only the errors of this one tie it.
    pub unseen_callee: Option<ServiceId>,
    /// A dependency that was down and is back, while this one still cannot connect.
    pub returned_callee: Option<ServiceId>,
    pub errors: Vec<SeenError>,
    /// `None` if its pods' logs were not read.
    pub logs: Option<crate::log_patterns::NewLogPatterns>,
    /// `None` if no exporter describes it.
    pub store: Option<crate::store_state::StoreState>,
    /// A Secret that it reads, and the time of a change that came after the start of a pod.
    pub changed_secret: Option<(String, Timestamp)>,
    /// True while unrelated workloads suffer from a cause that this one is exposed to as well.
    pub is_amid_shared_fault: bool,
    /// True if that cause is so severe that calls and probes time out.
    pub is_amid_shared_outage: bool,
}

fn total<'a>(
    pods: impl IntoIterator<Item = &'a PodRequests>,
    of: fn(&PodRequests) -> RequestCounts,
) -> RequestCounts {
    (pods.into_iter().map(of)).fold(RequestCounts::default(), Add::add)
}

impl Clues {
    /// Returns the recent requests of all pods.
    #[must_use]
    pub fn recent(&self) -> RequestCounts {
        total(&self.pods, |pod| pod.recent)
    }

    /// Returns false if many of these requests fail, or if users would notice their delay.
    #[must_use]
    pub fn is_well(&self, requests: RequestCounts) -> bool {
        requests.degree() == Degree::None && self.is_in_time(requests)
    }

    fn is_in_time(&self, requests: RequestCounts) -> bool {
        requests.mean_ms() < self.usual_ms.map_or(f64::MAX, late_after_ms)
    }

    /// Compares the pods with each other. Returns `None` if they do alike.
    #[must_use]
    pub fn contrast(&self) -> Option<Contrast<'_>> {
        let serving = self.pods.iter().filter(|pod| pod.recent.all >= 1.0);
        let (well_pods, others): (Vec<_>, Vec<_>) = serving.partition(|p| self.is_well(p.recent));
        let well = total(well_pods.iter().copied(), |pod| pod.recent);
        let bad_pods: Vec<_> = (others.iter().copied())
            .filter(|pod| pod.recent.is_worse_than(well))
            .collect();
        let first = *bad_pods.first()?;
        // If all pods fail a few requests, some fail none by chance.
        if !total(others, |pod| pod.recent).is_worse_than(well) {
            return None;
        }
        // After two releases in a row, the bad pods belong to both.
        let is_of_revisions = (bad_pods.iter()).all(|bad| {
            bad.template.is_some() && well_pods.iter().all(|pod| pod.template != bad.template)
        });
        let is_of_node = first.node.is_some()
            && bad_pods.iter().all(|pod| pod.node == first.node)
            && well_pods.iter().all(|pod| pod.node != first.node);
        let by = if is_of_revisions {
            match well_pods.iter().any(|pod| pod.first_at < first.first_at) {
                true => Difference::NewRevision,
                false => Difference::OldRevision,
            }
        } else if bad_pods.len() > 1 && is_of_node {
            Difference::Node(first.node.clone()?)
        } else {
            Difference::Pods
        };
        Some(Contrast {
            by,
            bad: total(bad_pods.iter().copied(), |pod| pod.recent),
            bad_pods,
            well,
        })
    }

    /// Returns the first requests of the pods of a release, if those went well and the recent ones
    /// do not. Something then happened after the release.
    #[must_use]
    pub fn good_start_since(&self, release: Timestamp) -> Option<RequestCounts> {
        let new =
            (self.pods.iter()).filter(|pod| release.since_ms(pod.first_at) <= RELEASE_SKEW_MS);
        let (first, recent) = (total(new.clone(), |p| p.first), total(new, |p| p.recent));
        let went_well =
            Degree::of(first.failing_share()) < Degree::Severe && self.is_in_time(first);
        (went_well && recent.is_worse_than(first)).then_some(first)
    }

    /// Returns true if the pods from before a release still serve, and do as badly as the new ones.
    #[must_use]
    pub fn old_pods_fail_too(&self, release: Timestamp) -> bool {
        let (old, new): (Vec<_>, Vec<_>) = self
            .pods
            .iter()
            .filter(|pod| !pod.name.is_empty())
            .partition(|pod| release.since_ms(pod.first_at) > RELEASE_SKEW_MS);
        let (old, new) = (total(old, |p| p.recent), total(new, |p| p.recent));
        old.all.min(new.all) >= REQUESTS_MIN && !self.is_well(old) && !new.is_worse_than(old)
    }

    /// Returns a callee that is down, with the calls to it.
    #[must_use]
    pub fn failing_callee(&self) -> Option<(&ServiceId, RequestCounts)> {
        let mut calls = self.calls.iter().map(|(callee, calls)| (callee, *calls));
        calls.find(|(_, calls)| calls.show_outage())
    }

    /// Returns the errors that still occur.
    pub fn current_errors(&self, now: Timestamp) -> impl Iterator<Item = &SeenError> {
        (self.errors.iter()).filter(move |error| now.since_ms(error.last_at) <= ERROR_AGE_MAX_MS)
    }

    #[must_use]
    pub fn has_error(&self, kind: ErrorKind, now: Timestamp) -> bool {
        self.current_errors(now).any(|error| error.kind == kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each pod has a template, a node, and the failures among its 20 requests. Later pods are newer.
    fn difference(pods: &[(&str, &str, u8)]) -> Option<Difference> {
        let pod = |(&(template, node, failed), at): (&(&str, &str, u8), i64)| PodRequests {
            template: Some(template.into()),
            node: Some(node.into()),
            first_at: Timestamp(at),
            recent: RequestCounts {
                all: 20.0,
                failed: failed.into(),
                total_ms: 400.0,
            },
            ..PodRequests::default()
        };
        let clues = Clues {
            pods: pods.iter().zip(0..).map(pod).collect(),
            ..Clues::default()
        };
        clues.contrast().map(|contrast| contrast.by)
    }

    #[test]
    fn finds_what_separates_bad_pods_from_their_siblings() {
        use Difference as D;
        for (pods, expected) in [
            (
                [("1", "a", 0), ("1", "b", 0), ("1", "c", 20)],
                Some(D::Pods),
            ),
            (
                [("1", "a", 0), ("1", "a", 0), ("2", "a", 8)],
                Some(D::NewRevision),
            ),
            (
                [("1", "a", 0), ("2", "a", 10), ("3", "a", 12)],
                Some(D::NewRevision),
            ),
            (
                [("1", "a", 20), ("2", "a", 0), ("2", "a", 0)],
                Some(D::OldRevision),
            ),
            (
                [("1", "a", 0), ("1", "b", 20), ("1", "b", 20)],
                Some(D::Node("b".into())),
            ),
            ([("1", "a", 8), ("1", "b", 7), ("1", "c", 9)], None),
            ([("1", "a", 0), ("1", "b", 2), ("1", "c", 4)], None),
        ] {
            assert_eq!(difference(&pods), expected, "{pods:?}");
        }
    }
}
