//! Tells replicas that are missing from replicas that are starting.

use super::ServiceState;
use crate::settings::DetectionSettings;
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
}

#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaShortage {
    last: Option<ReplicaCounts>,
    since: Option<Timestamp>,
    /// When starting pods last made progress. `None` if ready pods were lost instead.
    progress_at: Option<Timestamp>,
    has_had_pod: bool,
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
        Some((ready, desired, is_anomaly))
    }
}
