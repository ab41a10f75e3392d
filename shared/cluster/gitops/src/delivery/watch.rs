//! Polls the delivery controllers and reports problems.

use super::{ControllerClient, DeliveryController as _, DeliveryStatus, SelfHealDetector};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A dependency's rollout and health checks take minutes. A longer wait means that it is broken.
const WAIT_MS_MAX: i64 = 15 * 60_000;

/// Polls Argo CD or Flux for the sync status of one cluster's branches.
#[derive(Debug)]
pub struct SyncStatusPoller {
    watched: Vec<WatchedBranch>,
}

#[derive(Debug)]
struct WatchedBranch {
    branch: String,
    controller: ControllerClient,
    heals: SelfHealDetector,
    waiting_since: Option<Timestamp>,
    /// Problems found by the previous poll.
    reported: BTreeSet<String>,
}

impl SyncStatusPoller {
    /// Creates a watch from the names of branches and their controllers.
    pub(crate) fn new(deliveries: impl Iterator<Item = (String, ControllerClient)>) -> Self {
        let watched = |(branch, controller)| WatchedBranch {
            branch,
            controller,
            heals: SelfHealDetector::default(),
            waiting_since: None,
            reported: BTreeSet::new(),
        };
        Self {
            watched: deliveries.map(watched).collect(),
        }
    }

    /// Polls each controller once and describes problems that did not exist at the previous poll.
    pub async fn poll(&mut self, now: Timestamp) -> Vec<String> {
        let mut new_problems = Vec::new();
        for watched in &mut self.watched {
            let wrong = match watched.controller.delivery().await {
                Ok(delivery) => delivery_problems(
                    &delivery,
                    &mut watched.heals,
                    &mut watched.waiting_since,
                    now,
                ),
                Err(error) => BTreeSet::from([error.to_string()]),
            };
            new_problems.extend(
                wrong
                    .difference(&watched.reported)
                    .map(|words| format!("delivery of {}: {words}", watched.branch)),
            );
            watched.reported = wrong;
        }
        new_problems
    }
}

fn delivery_problems(
    delivery: &DeliveryStatus,
    heals: &mut SelfHealDetector,
    waiting_since: &mut Option<Timestamp>,
    now: Timestamp,
) -> BTreeSet<String> {
    // After a jump of the clock, the wait counts from the earlier time.
    let since = waiting_since.map_or(now, |since| since.min(now));
    *waiting_since = delivery.is_waiting.then_some(since);
    let has_waited_too_long = delivery.is_waiting && now.since_ms(since) >= WAIT_MS_MAX;
    let failed = (delivery.has_failed || has_waited_too_long)
        .then(|| format!("stalled and needs intervention: {}", delivery.why));
    let reverted = heals.observe(delivery, now).into_iter();
    let describe = |object| {
        format!(
            "{object} keeps being changed in the cluster and reverted: route its namespace \
             through git (docs/guides/gitops.md)"
        )
    };
    reverted.map(describe).chain(failed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_for_a_dependency_is_a_problem_only_if_it_lasts() {
        let (mut heals, mut since) = (SelfHealDetector::default(), None);
        for (minute, is_waiting, problems) in [
            (0, true, 0),
            (14, true, 0),
            (15, true, 1),
            (16, false, 0),
            (17, true, 0),
        ] {
            let delivery = DeliveryStatus {
                applied: None,
                has_failed: false,
                is_waiting,
                why: String::new(),
                out_of_sync: Vec::new(),
                self_heals: true,
                last_revert: None,
            };
            let now = Timestamp(minute * 60_000);
            let found = delivery_problems(&delivery, &mut heals, &mut since, now);
            assert_eq!(found.len(), problems, "{minute}");
        }
    }
}
