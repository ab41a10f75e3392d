//! Notices that a cluster has lost its metrics. Picket then sees no failed request, and the alert
//! rules that would say so may have run in the Prometheus that is gone.

use picket_core::cluster_problem::{ApiFacts, ClusterProblem, Impact};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::time::Timestamp;

/// A restart of Prometheus or of a collector takes less.
const SILENCE_MS_MAX: i64 = 2 * 60_000;
/// Between two looks that are further apart, the observer or the bus was away, and may have missed them.
const LOOK_GAP_MS_MAX: i64 = 15_000;
/// After this time, the cluster counts as one that has no metrics.
const FORGOTTEN_AFTER_MS: i64 = 7 * 86_400_000;

#[derive(Debug, Default)]
pub(super) struct LostMetrics {
    last_report: Option<Timestamp>,
    looked_at: Option<Timestamp>,
    silent_ms: i64,
}

impl LostMetrics {
    /// `is_open` says whether the incident is open, perhaps from an earlier observer. `reports` has the
    /// time of the last report, and the usual time between two.
    pub fn problem(
        &mut self,
        cluster: &ClusterName,
        reports: Option<(Timestamp, i64)>,
        is_open: bool,
        now: Timestamp,
    ) -> Option<ClusterProblem> {
        let (last_report, interval_ms) = reports.unzip();
        let gap_ms = self.looked_at.replace(now).map_or(0, |at| now.since_ms(at));
        self.silent_ms += gap_ms.min(LOOK_GAP_MS_MAX);
        if std::mem::replace(&mut self.last_report, last_report) != last_report {
            self.silent_ms = 0;
        }
        let most_ms = SILENCE_MS_MAX.max(interval_ms.unwrap_or(0) * 5 / 2);
        let is_lost = match last_report {
            Some(at) => now.since_ms(at) >= most_ms && (is_open || self.silent_ms >= most_ms),
            None => is_open,
        };
        if !is_lost || self.silent_ms >= FORGOTTEN_AFTER_MS {
            return None;
        }
        let summary = format!(
            "Picket no longer gets the metrics of {cluster}, so it may miss failing or slow requests"
        );
        let next_step = "check that Prometheus and the collectors run, then run `picket doctor`";
        Some(ClusterProblem {
            workload: ServiceId::metrics_of(cluster),
            affected: Vec::new(),
            reason: "LostMetrics".to_owned(),
            symptom: None,
            impact: Impact::Down,
            summary: summary.clone(),
            evidence: Vec::new(),
            next_step: next_step.to_owned(),
            since: last_report.unwrap_or(now.plus_ms(-self.silent_ms)),
            was_there_before: false,
            has_ended: false,
            facts: Some(Box::new(ApiFacts {
                summary,
                next: Some(next_step.to_owned().into()),
                is_masked: true,
                ..ApiFacts::default()
            })),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second at which metrics count as lost, for one look every `step_s`.
    fn lost_at(step_s: usize, is_open: bool, last_s: impl Fn(i64) -> Option<i64>) -> Option<i64> {
        let mut watch = LostMetrics::default();
        (0..900).step_by(step_s).find(|&second| {
            let last = last_s(second).map(|s| (Timestamp(s * 1000), 30_000));
            let now = Timestamp(second * 1000);
            let found = watch.problem(&"east".into(), last, is_open, now);
            found.is_some()
        })
    }

    #[test]
    fn metrics_are_lost_after_two_minutes_in_which_the_observer_looked() {
        assert_eq!(lost_at(5, false, |s| Some(s.min(100))), Some(220));
        assert_eq!(lost_at(5, false, |_| None), None, "never any");
        assert_eq!(lost_at(5, false, |s| Some(s - 600)), None, "only late");
        assert_eq!(lost_at(300, false, |_| Some(0)), None, "it was away");
        assert_eq!(lost_at(5, true, |_| None), Some(0), "it has restarted");
    }
}
