//! Problems of PersistentVolumeClaims. If a pod waits for a claim, the problem is reported for the
//! pod's workload instead.

use super::warnings::WarningEvents;
use super::{Impact, Problem, ProblemReason, with_reason};
use picket_core::cluster_problem::Advice;
use picket_inventory::Inventory;
use picket_inventory::{Kind, ProblemSubject};

/// Returns the problem of each claim that has one.
pub fn find_volume_claim_problems<'a>(
    inventory: &'a Inventory,
    warnings: &'a WarningEvents<'a>,
) -> impl Iterator<Item = Problem> + 'a {
    inventory.claims.iter().filter_map(|(key, claim)| {
        let workload = ProblemSubject::new(Kind::PersistentVolumeClaim.as_str(), key);
        // A failure to provision is over once the claim is bound.
        let failure = if claim.phase == "Bound" {
            "VolumeResizeFailed"
        } else {
            "ProvisioningFailed"
        };
        let refused = warnings.newest_about(Kind::PersistentVolumeClaim.as_str(), key, &[failure]);
        let (summary, impact, since) = match claim.phase.as_str() {
            "Lost" => (
                format!("PersistentVolumeClaim {} has lost its volume", key.1),
                Impact::Down,
                claim.created,
            ),
            // A claim without a pod may stay unbound forever. Many storage classes only create a
            // volume when a pod needs it.
            _ => {
                let event = refused?;
                let class = if claim.storage_class.is_empty() {
                    "the default storage class"
                } else {
                    &claim.storage_class
                };
                (
                    with_reason(
                        format!("PersistentVolumeClaim {} was rejected by {class}", key.1),
                        &event.message,
                    ),
                    Impact::AtRisk,
                    event.at,
                )
            }
        };
        let next_step = Advice::new(
            "See its events",
            format!("kubectl -n {} describe pvc {}", key.0, key.1),
        );
        Some(Problem::new(
            workload,
            ProblemReason::UnboundVolume,
            impact,
            summary,
            next_step,
            since,
        ))
    })
}
