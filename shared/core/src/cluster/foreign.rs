//! Changes that operators made to solve a problem. They are independent evidence for or against
//! Picket's proposal, because Picket did not prompt them (docs/concepts/autonomy.md).

use crate::action::{Remediation, RemediationKind};
use crate::ports::Readings;
use crate::requests::RequestChange;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The field managers that last changed a workload, and its current and previous pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrites {
    /// Field manager of `spec.replicas`.
    pub replicas_by: Option<String>,
    /// Field manager of the pod template.
    pub template_by: Option<String>,
    /// Identifies the current template.
    pub template: Option<String>,
    /// Identifies the previous template.
    pub template_before: Option<String>,
}

/// A change to a workload that Picket did not make.
#[derive(Clone, Debug, PartialEq)]
pub enum ForeignChange {
    Scaled {
        /// Replicas before the change.
        from: u32,
        /// Replicas after the change.
        to: u32,
    },
    /// The workload was rolled back to its previous pod template.
    RolledBack,
    MemoryLimit {
        /// Limit before the change, in bytes.
        from: f64,
        /// Limit after the change, in bytes.
        to: f64,
    },
    Requests(Vec<RequestChange>),
}

impl fmt::Display for ForeignChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scaled { from, to } => write!(f, "scaled it from {from} to {to} replicas"),
            Self::Requests(changes) => {
                // One change is enough to find the rest, and the text is stored.
                let more = if changes.len() > 1 { " and more" } else { "" };
                let first = changes.first().map(ToString::to_string);
                write!(
                    f,
                    "changed the requested {}{more}",
                    first.unwrap_or_default()
                )
            }
            Self::RolledBack => f.write_str("rolled it back"),
            Self::MemoryLimit { from, to } => {
                let mebibytes = |bytes: &f64| bytes / f64::from(1 << 20);
                write!(
                    f,
                    "set its memory limit from {:.0} to {:.0} MiB",
                    mebibytes(from),
                    mebibytes(to)
                )
            }
        }
    }
}

/// Field managers of automated controllers, whose changes do not reflect a human decision. GitOps
/// controllers are not listed, because they apply changes that users have merged.
const AUTOMATED_FIELD_MANAGERS: [&str; 6] = [
    "kube-controller-manager",
    "keda-operator",
    "vpa-admission-controller",
    "vpa-updater",
    "kubelet",
    "picket",
];

/// Returns the field manager unless it is an automated controller.
fn human_manager(manager: Option<&String>) -> Option<&str> {
    manager
        .map(String::as_str)
        .filter(|manager| !AUTOMATED_FIELD_MANAGERS.contains(manager))
}

/// Returns the changes that people made to a workload between two observations, each with its field
/// manager.
#[must_use]
pub fn detect_manual_changes(before: &Readings, after: &Readings) -> Vec<(ForeignChange, String)> {
    let mut found = Vec::new();
    let writes = &after.last_writes;
    if let (Some(from), Some(to), Some(by)) = (
        before.replicas_desired,
        after.replicas_desired,
        human_manager(writes.replicas_by.as_ref()),
    ) && from != to
    {
        found.push((ForeignChange::Scaled { from, to }, by.to_owned()));
    }
    let Some(by) = human_manager(writes.template_by.as_ref()) else {
        return found;
    };
    if writes.template.is_some()
        && writes.template != before.last_writes.template
        && writes.template == before.last_writes.template_before
    {
        found.push((ForeignChange::RolledBack, by.to_owned()));
    } else if let (Some(from), Some(to)) = (before.memory_limit_bytes, after.memory_limit_bytes)
        && from != to
    {
        found.push((ForeignChange::MemoryLimit { from, to }, by.to_owned()));
    }
    let changes = before.requests.iter().filter_map(|old| {
        let mut change = RequestChange {
            container: old.container.clone(),
            resource: old.resource,
            from: old.amount,
            to: old.amount,
        };
        change.to = change.amount_among(&after.requests)?;
        (change.to != change.from).then_some(change)
    });
    let changes: Vec<_> = changes.collect();
    if !changes.is_empty() {
        found.push((ForeignChange::Requests(changes), by.to_owned()));
    }
    found
}

/// Returns whether a change by people agrees with a proposed action. The same remedy agrees, and
/// the opposite one disagrees. A rollback by people means that a release was the cause, so it
/// disagrees with all other repairs. `None` if the change says nothing about the action.
#[must_use]
pub fn change_agrees_with_proposal(proposed: &Remediation, change: &ForeignChange) -> Option<bool> {
    match (proposed, change) {
        (
            Remediation::Scale {
                replicas,
                from: had,
            },
            ForeignChange::Scaled { from, to },
        ) => Some((replicas > had) == (to > from)),
        (Remediation::SetRequests { changes }, ForeignChange::Requests(made)) => {
            let agreements = changes.iter().filter_map(|advised| {
                let mut made = made.iter();
                let same = made.find(|one| one.is_of(&advised.container, advised.resource))?;
                Some(same.lowers() == advised.lowers())
            });
            agreements.reduce(|all, one| all && one)
        }
        // Advice stays open for weeks, in which releases come and go.
        (Remediation::SetRequests { .. }, _) => None,
        (Remediation::Rollback { .. }, ForeignChange::RolledBack) => Some(true),
        (Remediation::Change { steps }, ForeignChange::RolledBack) => Some(
            steps
                .iter()
                .any(|step| step.touched_kinds().contains(&RemediationKind::Rollback)),
        ),
        (_, ForeignChange::RolledBack) => Some(false),
        (Remediation::SetMemoryLimit { .. }, ForeignChange::MemoryLimit { from, to }) => {
            Some(to > from)
        }
        _ => None,
    }
}

/// A change that operators made while Picket's proposal was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForeignEvidence {
    /// True if the change matches the proposal; false if it is the opposite or remedies another
    /// cause.
    pub agrees: bool,
    /// A description, such as `rolled it back`.
    pub what: String,
    /// The field manager that made the change.
    pub by: String,
    /// When the observer saw it (coordinator time).
    pub at: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn readings(replicas: u32, template: &str, before: &str, limit: f64, by: &str) -> Readings {
        Readings {
            replicas_desired: Some(replicas),
            memory_limit_bytes: Some(limit),
            last_writes: LastWrites {
                replicas_by: Some(by.to_owned()),
                template_by: Some(by.to_owned()),
                template: Some(template.to_owned()),
                template_before: Some(before.to_owned()),
            },
            ..Readings::default()
        }
    }

    #[test]
    fn ignores_changes_by_controllers() {
        let before = readings(3, "v2", "v1", 512.0, "kubectl-edit");
        let found = |after: Readings| {
            detect_manual_changes(&before, &after)
                .into_iter()
                .map(|(change, _)| change)
                .collect::<Vec<_>>()
        };
        assert_eq!(found(before.clone()), []);
        assert_eq!(
            found(readings(5, "v2", "v1", 512.0, "kubectl")),
            [ForeignChange::Scaled { from: 3, to: 5 }]
        );
        assert_eq!(
            found(readings(3, "v1", "v2", 512.0, "kubectl-rollout")),
            [ForeignChange::RolledBack]
        );
        assert_eq!(
            found(readings(3, "v3", "v2", 1024.0, "argocd-controller")),
            [ForeignChange::MemoryLimit {
                from: 512.0,
                to: 1024.0
            }]
        );
        assert_eq!(
            found(readings(3, "v3", "v2", 512.0, "kubectl-edit")),
            [],
            "a new pod template must not count as a manual remedy"
        );
        for controller in AUTOMATED_FIELD_MANAGERS {
            assert_eq!(
                found(readings(9, "v1", "v2", 99.0, controller)),
                [],
                "{controller}"
            );
        }
        let mut unattributed = readings(9, "v1", "v2", 9.0, "x");
        unattributed.last_writes = LastWrites::default();
        assert_eq!(found(unattributed), []);
    }

    #[test]
    fn requests_that_move_as_advised_agree() {
        use crate::requests::{ContainerRequest, Requested};
        let with_cpu = |container: &str, amount, by| Readings {
            requests: vec![ContainerRequest {
                container: container.into(),
                resource: Requested::Cpu,
                amount,
            }],
            ..readings(3, "v2", "v1", 512.0, by)
        };
        let changes = vec![RequestChange {
            container: "app".into(),
            resource: Requested::Cpu,
            from: 800,
            to: 400,
        }];
        let advice = Remediation::SetRequests { changes };
        for (container, to, by, agrees) in [
            ("app", 250, "helm", Some(true)),
            ("app", 900, "helm", Some(false)),
            ("app", 400, "picket", None),
            ("proxy", 400, "helm", None),
        ] {
            let found =
                detect_manual_changes(&with_cpu(container, 800, by), &with_cpu(container, to, by));
            let mut all = found.iter();
            let verdict = all.find_map(|(change, _)| change_agrees_with_proposal(&advice, change));
            assert_eq!(verdict, agrees, "{container} {to} {by}");
        }
        assert_eq!(
            change_agrees_with_proposal(&advice, &ForeignChange::RolledBack),
            None
        );
    }

    #[test]
    fn the_same_remedy_agrees_and_its_opposite_does_not() {
        use ForeignChange::{MemoryLimit, RolledBack, Scaled};
        let up = Remediation::Scale {
            replicas: 5,
            from: 3,
        };
        let back = Remediation::Rollback { to_revision: 1 };
        let limit = Remediation::SetMemoryLimit {
            container: "cart".into(),
            limit_bytes: 1 << 30,
        };
        for (proposal, change, agrees) in [
            (&up, Scaled { from: 3, to: 4 }, Some(true)),
            (&up, Scaled { from: 3, to: 1 }, Some(false)),
            (&up, RolledBack, Some(false)),
            (&back, RolledBack, Some(true)),
            (&back, Scaled { from: 3, to: 5 }, None),
            (&limit, MemoryLimit { from: 1.0, to: 2.0 }, Some(true)),
            (&limit, MemoryLimit { from: 2.0, to: 1.0 }, Some(false)),
            (
                &Remediation::RolloutRestart,
                Scaled { from: 3, to: 5 },
                None,
            ),
        ] {
            let verdict = change_agrees_with_proposal(proposal, &change);
            assert_eq!(verdict, agrees, "{proposal:?} {change:?}");
        }
    }
}
