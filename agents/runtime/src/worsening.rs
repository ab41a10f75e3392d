//! Notices when requests that were already slow or failing become much worse. A release just before
//! that is a suspect, although the first symptom is older than the release.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeEvent, ChangeKind};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// A level has worsened once it is this multiple of its peak before the last `STEP_MS`. A fault that
/// grows by itself rarely makes such a step.
const WORSE_FACTOR: f64 = 2.5;
/// The figures of spans need about this long to follow a step.
const STEP_MS: i64 = 30_000;
/// Before that, a symptom is still rising to its first level.
const SETTLED_AFTER_MS: i64 = 60_000;
/// A rollout explains a step at most this long after it began.
const ROLLOUT_TO_STEP_MS_MAX: i64 = 120_000;

#[derive(Debug, Default)]
struct Level {
    /// The highest value that is older than `STEP_MS`.
    peak: Option<f64>,
    recent: VecDeque<(Timestamp, f64)>,
    worsened_at: Option<Timestamp>,
}

/// The levels of the current symptoms of requests.
#[derive(Debug, Default)]
pub(crate) struct Worsenings(BTreeMap<(ServiceId, Symptom), Level>);

impl Worsenings {
    /// Records the active anomalies, and forgets all others.
    pub fn observe(&mut self, anomalies: &[Anomaly], now: Timestamp) {
        let mut earlier = std::mem::take(&mut self.0);
        for anomaly in anomalies {
            if !matches!(
                anomaly.symptom,
                Symptom::LatencyHigh | Symptom::ErrorRateHigh
            ) || anomaly.alert_level().is_some()
            {
                continue;
            }
            let level = (self.0.entry((anomaly.service.clone(), anomaly.symptom)))
                .or_insert_with_key(|key| earlier.remove(key).unwrap_or_default());
            while let Some((_, old)) = level
                .recent
                .pop_front_if(|(at, _)| now.since_ms(*at) >= STEP_MS)
            {
                level.peak = Some(level.peak.map_or(old, |peak| peak.max(old)));
            }
            level.recent.push_back((now, anomaly.value));
            if now.since_ms(anomaly.onset) >= SETTLED_AFTER_MS + STEP_MS
                && level
                    .peak
                    .is_some_and(|peak| anomaly.value >= WORSE_FACTOR * peak)
                && level
                    .worsened_at
                    .is_none_or(|at| now.since_ms(at) > STEP_MS)
            {
                level.worsened_at = Some(now);
            }
        }
    }

    /// Returns when the anomaly last became much worse.
    pub fn step(&self, anomaly: &Anomaly) -> Option<Timestamp> {
        let level = self.0.get(&(anomaly.service.clone(), anomaly.symptom))?;
        level.worsened_at
    }

    /// Dates an anomaly from its step, if a rollout of its service or of a dependency lies between
    /// the two.
    pub fn redate(&self, anomaly: &mut Anomaly, changes: &[ChangeEvent], graph: &ServiceGraph) {
        let Some(step) = self.step(anomaly) else {
            return;
        };
        let is_between = |change: &ChangeEvent| {
            change.kind == ChangeKind::Deployment
                && change.at > anomaly.onset
                && (0..=ROLLOUT_TO_STEP_MS_MAX).contains(&step.since_ms(change.at))
                && (change.service == anomaly.service
                    || (graph.dependencies(&anomaly.service)).contains_key(&change.service))
        };
        if changes.iter().any(is_between) {
            anomaly.onset = step;
            anomaly.last_seen = anomaly.last_seen.max(step);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{high_latency, shop};

    /// Returns the onset of a latency that began at 0 and is first reported after a minute.
    fn onset_s(latency_ms: impl Fn(i64) -> f64, rollout_s: i64) -> i64 {
        let anomaly = |at_s| high_latency(latency_ms(at_s), 75.0, at_s);
        let mut levels = Worsenings::default();
        for at_s in (60..=300).step_by(5) {
            levels.observe(&[anomaly(at_s)], Timestamp(at_s * 1000));
        }
        let rollout = ChangeEvent {
            service: shop("cart"),
            kind: ChangeKind::Deployment,
            at: Timestamp(rollout_s * 1000),
            what: String::new(),
            release: None,
        };
        let mut last = anomaly(300);
        levels.redate(&mut last, &[rollout], &ServiceGraph::default());
        last.onset.0 / 1000
    }

    #[test]
    fn only_a_step_soon_after_a_rollout_moves_the_onset() {
        // The levels of a real node that was overloaded before a release lowered a CPU limit.
        let step = |at_s| if at_s < 90 { 174.0 } else { 674.0 };
        assert_eq!(onset_s(step, 35), 90);
        assert_eq!(onset_s(step, 100), 0, "a rollout after the step");
        assert_eq!(onset_s(step, -20), 0, "a rollout before the symptom");
        assert_eq!(onset_s(|_| 205.0, 35), 0, "a rollout that changes nothing");
        assert_eq!(onset_s(|at_s| 5.0 * at_s as f64, 35), 0, "steady growth");
    }
}
