//! Polls the delivery controllers and reports problems.

use super::{ControllerClient, DeliveryController as _, DeliveryStatus, SelfHealDetector};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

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
                Ok(delivery) => delivery_problems(&delivery, &mut watched.heals, now),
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
    now: Timestamp,
) -> BTreeSet<String> {
    let failed = delivery
        .has_failed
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
