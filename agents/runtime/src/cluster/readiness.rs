//! Remembers how many pods of each workload were ready, for the chart of a crash or an outage.

use picket_core::anomaly::Symptom;
use picket_core::facts::ClusterFacts;
use picket_core::ids::ServiceId;
use picket_core::incident_curves::Curve;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

/// Enough for the time between two recordings of a workload that flaps.
const CHANGES_MAX: usize = 64;
const STEP_MS: i64 = 5_000;
/// The chart shows this much of the healthy time, and a recording at most twice as much in all.
const LOOKBACK_MS: i64 = 5 * 60_000;

#[derive(Debug, Default)]
pub(crate) struct Readiness {
    /// Each number of ready pods, with the time when it was first seen.
    changes: BTreeMap<ServiceId, VecDeque<(Timestamp, u32)>>,
    until: Timestamp,
}

impl Readiness {
    pub(super) fn update(&mut self, facts: &ClusterFacts, now: Timestamp) {
        self.until = now;
        self.changes
            .retain(|service, _| facts.services.contains_key(service));
        for (service, known) in &facts.services {
            match self.changes.get_mut(service) {
                Some(changes)
                    if changes
                        .back()
                        .is_some_and(|(_, ready)| *ready == known.ready) => {}
                Some(changes) => {
                    changes.drain(..(changes.len() + 1).saturating_sub(CHANGES_MAX));
                    changes.push_back((now, known.ready));
                }
                None => drop(
                    self.changes
                        .insert(service.clone(), [(now, known.ready)].into()),
                ),
            }
        }
    }

    pub(crate) fn curve(
        &self,
        service: &ServiceId,
        desired: u32,
        onset: Timestamp,
    ) -> Option<Curve> {
        let changes = self.changes.get(service)?;
        let start = onset
            .plus_ms(-LOOKBACK_MS)
            .max(self.until.plus_ms(-2 * LOOKBACK_MS));
        let point = |step: i64| {
            let at = Timestamp(step * STEP_MS);
            let (_, ready) = changes.iter().rfind(|(since, _)| *since <= at)?;
            Some((at, *ready as f32))
        };
        Some(Curve {
            service: service.clone(),
            series: "ready pods".to_owned(),
            symptom: Symptom::ReplicasUnavailable,
            band: Some((desired as f32, desired as f32)),
            step_ms: STEP_MS,
            points: (start.0 / STEP_MS..=self.until.0 / STEP_MS)
                .filter_map(point)
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::facts::ServiceFacts;

    #[test]
    fn the_curve_has_only_the_time_that_was_watched() {
        let (mut readiness, service) =
            (Readiness::default(), ServiceId::new("east", "shop", "cart"));
        for (second, ready) in [(10, 2), (15, 2), (19, 0), (26, 0)] {
            let mut facts = ClusterFacts::default();
            facts.services.insert(
                service.clone(),
                ServiceFacts {
                    ready,
                    ..ServiceFacts::default()
                },
            );
            readiness.update(&facts, Timestamp(second * 1_000));
        }
        let curve = readiness.curve(&service, 2, Timestamp(19_000)).unwrap();
        let expected = [(10, 2.0), (15, 2.0), (20, 0.0), (25, 0.0)];
        assert_eq!(
            curve.points,
            expected.map(|(second, ready)| (Timestamp(second * 1_000), ready))
        );
    }
}
