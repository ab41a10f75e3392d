//! Tells replicas that are missing from replicas that are starting.

use super::ServiceState;
use crate::settings::DetectionSettings;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::pods::start_grace_ms;
use picket_core::time::Timestamp;

/// Starting pods are making progress if one was created or became ready within this time, or within
/// twice the time that the workload's pods needed before. It is twice the start of a slow pod,
/// because pods that start together share a node's CPU.
const PROGRESS_WITHIN_MS: i64 = 180_000;

/// The replicas of a workload. Telemetry shows only `desired` and `ready`.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct ReplicaCounts {
    pub desired: f64,
    pub ready: f64,
    /// Pods of the current template.
    pub created: Option<u32>,
    /// When one of them last crashed.
    pub crashed_at: Option<Timestamp>,
    pub newest_at: Option<Timestamp>,
    pub revision: Option<i64>,
    pub has_earlier_revision: bool,
    pub is_rolling_out: bool,
    pub startup_ms: Option<i64>,
    /// Whether a pod that still runs has lost its readiness.
    pub hangs: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaShortage {
    last: Option<ReplicaCounts>,
    since: Option<Timestamp>,
    /// When starting pods last made progress. `None` if ready pods were lost instead.
    progress_at: Option<Timestamp>,
    has_had_pod: bool,
    /// True if it has had a ready pod since it was last meant to have none.
    has_served: bool,
    /// When it lost its last ready pod, and whether it has used up its grace since.
    loss: Option<(Timestamp, bool)>,
    /// How long its pods need to start, which the API forgets with them.
    usual_start_ms: Option<i64>,
}

impl ReplicaShortage {
    fn update(&mut self, counts: ReplicaCounts, now: Timestamp) {
        let last = self.last.replace(counts);
        // A revision from before the first reading may have had pods.
        let is_first_revision = last.is_none_or(|last| last.revision.is_none());
        self.has_had_pod |=
            counts.ready > 0.0 || (is_first_revision && counts.has_earlier_revision);
        let adds_pods = last.map_or(!counts.has_earlier_revision, |last| {
            let created = counts.created.zip(last.created);
            let revisions = counts.revision.zip(last.revision);
            counts.desired > last.desired
                || created.is_some_and(|(now, before)| now > before)
                || counts.newest_at > last.newest_at
                || revisions.is_some_and(|(now, before)| now != before)
        });
        let gained = last.map_or(0.0, |last| counts.ready - last.ready);
        if adds_pods || (gained > 0.0 && self.progress_at.is_some()) {
            self.progress_at = Some(now);
        } else if gained < 0.0 && !counts.is_rolling_out {
            self.progress_at = None;
        }
        let is_short = counts.ready + 0.5 < counts.desired;
        self.since = is_short.then(|| self.since.unwrap_or(now));
        self.follow_loss(counts, now);
    }

    /// Only the cluster's API is fresh enough for this.
    fn follow_loss(&mut self, counts: ReplicaCounts, now: Timestamp) {
        let is_new_pod = counts
            .newest_at
            .is_some_and(|at| now.since_ms(at) < PROGRESS_WITHIN_MS);
        if counts.startup_ms.is_some() && (is_new_pod || counts.startup_ms < self.usual_start_ms) {
            self.usual_start_ms = counts.startup_ms;
        }
        self.usual_start_ms = self.usual_start_ms.or(counts.startup_ms);
        self.has_served = counts.desired > 0.0 && (self.has_served || counts.ready > 0.0);
        let is_lost = self.has_served && counts.ready == 0.0 && counts.created.is_some();
        self.loss = is_lost.then(|| {
            let (since, is_down) = self.loss.unwrap_or((now, false));
            let start_ms = if counts.hangs {
                Some(0)
            } else {
                self.usual_start_ms
            };
            (
                since,
                is_down || now.since_ms(since) >= start_grace_ms(start_ms),
            )
        });
    }

    /// Returns since when a workload that served has had no ready pod, once no start explains that.
    pub fn down_since(&self) -> Option<Timestamp> {
        self.loss
            .and_then(|(since, is_down)| is_down.then_some(since))
    }

    /// A crash ends the progress. The total time is limited, so that pods that are replaced again and again are reported.
    fn is_starting(&self, counts: ReplicaCounts, short_ms: i64, now: Timestamp) -> bool {
        let within_ms = PROGRESS_WITHIN_MS.max(counts.startup_ms.unwrap_or(0).saturating_mul(2));
        self.progress_at
            .is_some_and(|at| now.since_ms(at) < within_ms && counts.crashed_at < Some(at))
            && (short_ms as f64) < counts.desired * within_ms as f64
    }
}

impl ServiceState {
    /// Returns the loss of its last ready pod, also while that may be a normal start.
    pub fn loss_of_pods(&self) -> Option<Anomaly> {
        let (onset, _) = self.shortage.loss?;
        let found = self.new_detection(
            Symptom::ReplicasUnavailable,
            DetectorKind::Direct,
            "",
            0.0,
            Direction::Down,
        );
        Some(Anomaly {
            onset,
            ..found.anomaly
        })
    }

    pub const fn usual_start_ms(&self) -> Option<i64> {
        self.shortage.usual_start_ms
    }

    /// Returns the ready and the desired replicas, and whether the difference is an anomaly.
    pub(super) fn evaluate_replicas(
        &mut self,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Option<(f64, f64, bool)> {
        let (stamped, stale_ms) = (self.arrival.sender_time(now), settings.stale_after_ms());
        let counts = self.workload.replicas(now).or_else(|| {
            Some(ReplicaCounts {
                desired: self.desired.value_if_fresh(stamped, stale_ms)?,
                ready: self.available.value_if_fresh(stamped, stale_ms)?,
                ..ReplicaCounts::default()
            })
        })?;
        self.shortage.update(counts, now);
        let ReplicaCounts { desired, ready, .. } = counts;
        let since = self.shortage.since.filter(|_| self.shortage.has_had_pod);
        let is_anomaly = since.is_some_and(|since| {
            let short_ms = now.since_ms(since);
            let is_starting = self.shortage.is_starting(counts, short_ms, now);
            let is_replacing =
                2.0 * ready >= desired && self.is_replacing_pods(stamped, short_ms, desired);
            short_ms >= settings.replicas_patience_ms && !is_starting && !is_replacing
        });
        Some((
            ready,
            desired,
            is_anomaly || self.shortage.down_since().is_some(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second at which a workload is first down. Its pods need 20 s to start, and `pods`
    /// returns the desired and the ready ones at a second.
    fn down_at(pods: fn(i64) -> (f64, f64)) -> Option<i64> {
        let mut shortage = ReplicaShortage::default();
        (0..900).step_by(5).find(|&second| {
            let (desired, ready) = pods(second);
            let counts = ReplicaCounts {
                desired,
                ready,
                created: Some(1),
                startup_ms: (ready > 0.0).then_some(20_000),
                ..ReplicaCounts::default()
            };
            shortage.update(counts, Timestamp(second * 1000));
            shortage.down_since().is_some()
        })
    }

    #[test]
    fn a_workload_that_served_is_down_once_no_start_explains_it() {
        assert_eq!(down_at(|s| (1.0, f64::from(s < 100))), Some(170));
        let recreated = |s| (1.0, f64::from(!(100..160).contains(&s)));
        assert_eq!(down_at(recreated), None);
        let stopped = |s| (f64::from(s < 100), f64::from(s < 100));
        assert_eq!(down_at(stopped), None);
        assert_eq!(down_at(|_| (1.0, 0.0)), None, "it has never served");
    }
}
