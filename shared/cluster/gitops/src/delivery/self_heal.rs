//! Detects that a controller repeatedly reverts direct writes.

use super::{DeliveryStatus, SelfHealOperation};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// An object counts as repeatedly reverted after it goes out of sync this many times within the
/// window.
const REVERT_THRESHOLD: usize = 3;
/// The window in which reverts of an object are counted. It is long, because self-heal waits up to
/// minutes between attempts.
const REVERT_WINDOW_MS: i64 = 15 * 60 * 1000;
/// Maximum number of tracked objects.
const TRACKED_OBJECTS_MAX: usize = 1000;

/// Counts how often the controller of one branch reverts each object. Performs no I/O.
#[derive(Clone, Debug, Default)]
pub(crate) struct SelfHealDetector {
    commit: Option<String>,
    /// The start time of the last revert that was counted.
    counted_revert: Option<String>,
    out: BTreeMap<String, DriftHistory>,
}

#[derive(Clone, Debug, Default)]
struct DriftHistory {
    is_out_of_sync: bool,
    drifted_at: Vec<Timestamp>,
    /// The times at which the controller reported a revert of the object. Self-heal acts within
    /// seconds, so a poll usually sees the revert and not the drift.
    reverted_at: Vec<Timestamp>,
}

impl DriftHistory {
    /// Returns how often the object was reverted. Polls may see both a drift and its revert, so the
    /// two counts are not added.
    fn revert_count(&self) -> usize {
        self.drifted_at.len().max(self.reverted_at.len())
    }
}

impl SelfHealDetector {
    /// Takes the newest status and returns the objects (`Kind namespace/name`) that repeatedly get
    /// out of sync although the branch does not change. Direct writes to them are reverted. Call
    /// this in the order of time.
    pub(crate) fn observe(&mut self, delivery: &DeliveryStatus, now: Timestamp) -> Vec<String> {
        if !delivery.self_heals {
            *self = Self::default();
            return Vec::new();
        }
        // During a sync, the controller may not report the applied commit. That does not mean
        // that the commit changed.
        if delivery.applied.is_some() && self.commit != delivery.applied {
            // Another commit is being applied, which explains the differences.
            self.out.clear();
            self.commit.clone_from(&delivery.applied);
        }
        for name in &delivery.out_of_sync {
            if let Some(history) = self
                .drift_history_of(name)
                .filter(|history| !history.is_out_of_sync)
            {
                history.drifted_at.push(now);
            }
        }
        if let Some(revert) = &delivery.last_revert {
            self.count_revert(revert, now);
        }
        for (name, history) in &mut self.out {
            history.is_out_of_sync = delivery.out_of_sync.contains(name);
            for times in [&mut history.drifted_at, &mut history.reverted_at] {
                times.retain(|at| now.since_ms(*at) <= REVERT_WINDOW_MS);
            }
        }
        self.out
            .retain(|_, history| history.is_out_of_sync || history.revert_count() > 0);
        self.out
            .iter()
            .filter(|(_, history)| history.revert_count() >= REVERT_THRESHOLD)
            .map(|(name, _)| name.clone())
            .collect()
    }

    fn count_revert(&mut self, revert: &SelfHealOperation, now: Timestamp) {
        if self.counted_revert.as_ref() == Some(&revert.started_at) {
            return;
        }
        self.counted_revert = Some(revert.started_at.clone());
        for name in &revert.objects {
            if let Some(history) = self.drift_history_of(name) {
                history.reverted_at.push(now);
            }
        }
    }

    /// Returns the object's history, and creates one if needed. Returns `None` if too many objects
    /// are tracked already.
    fn drift_history_of(&mut self, name: &str) -> Option<&mut DriftHistory> {
        let has_room = self.out.len() < TRACKED_OBJECTS_MAX || self.out.contains_key(name);
        has_room.then(|| self.out.entry(name.to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery_status(out: &[&str], applied: &str, self_heals: bool) -> DeliveryStatus {
        DeliveryStatus {
            applied: Some(applied.into()),
            has_failed: false,
            is_waiting: false,
            why: String::new(),
            out_of_sync: out.iter().map(|name| (*name).to_owned()).collect(),
            self_heals,
            last_revert: None,
        }
    }

    /// Simulates an object that gets out of sync and back once per minute. Returns the last result.
    fn simulate_drifts(times: i64, applied: impl Fn(i64) -> String, heals: bool) -> Vec<String> {
        let mut watch = SelfHealDetector::default();
        let mut said = Vec::new();
        for turn in 0..times {
            said = watch.observe(
                &delivery_status(&["Deployment shop/cart"], &applied(turn), heals),
                Timestamp(turn * 60_000),
            );
            let at_work = DeliveryStatus {
                applied: None,
                ..delivery_status(&["Deployment shop/cart"], "", heals)
            };
            watch.observe(&at_work, Timestamp(turn * 60_000 + 15_000));
            watch.observe(
                &delivery_status(&[], &applied(turn), heals),
                Timestamp(turn * 60_000 + 30_000),
            );
        }
        said
    }

    #[test]
    fn reports_object_reverted_three_times() {
        assert!(simulate_drifts(2, |_| "c".into(), true).is_empty());
        assert_eq!(
            simulate_drifts(3, |_| "c".into(), true),
            ["Deployment shop/cart"]
        );
        assert!(
            simulate_drifts(5, |turn| format!("c{turn}"), true).is_empty(),
            "drift that a new commit explains must not be reported"
        );
        assert!(
            simulate_drifts(5, |_| "c".into(), false).is_empty(),
            "drift must not be reported if self-heal is off"
        );
        let mut watch = SelfHealDetector::default();
        for turn in 0..10 {
            assert!(
                watch
                    .observe(
                        &delivery_status(&["Deployment shop/cart"], "c", true),
                        Timestamp(turn)
                    )
                    .is_empty(),
                "continuous drift counts once"
            );
        }
    }
}
