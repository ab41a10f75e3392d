//! Detects actions that reverse each other. If two remedies alternate on one service, neither
//! helps, so the next action needs approval.

use crate::action::Remediation;
use crate::limits::{Message, Wording};
use crate::requests::RequestChange;
use crate::steps::ObjectStep;

/// Returns why `later` reverses what `earlier` did to the same service. `None` if it does not.
#[must_use]
pub fn reversal_reason(
    later: &Remediation,
    earlier: &Remediation,
    wording: Wording,
) -> Option<Message> {
    use Remediation as R;
    match (later, earlier) {
        (R::Scale { .. } | R::Change { .. }, R::Scale { .. } | R::Change { .. })
            if let Some(((from, replicas), (first, before))) =
                scaling(later).zip(scaling(earlier))
                && ((replicas > from && before < first) || (replicas < from && before > first)) =>
        {
            Some(wording.scale_reversed(first, before, from, replicas))
        }
        (
            R::SetReplicaBounds { max, from_max, .. },
            R::SetReplicaBounds {
                max: before,
                from_max: first,
                ..
            },
        ) => {
            let turned = (max > from_max && before < first) || (max < from_max && before > first);
            turned.then(|| wording.autoscaler_reversed(before, first, max, from_max))
        }
        // One remedy raises the memory limit, the other one reduces the memory. They reverse each
        // other too.
        (
            R::SetResources {
                container,
                memory_bytes,
                ..
            },
            R::SetMemoryLimit {
                container: same,
                limit_bytes,
            },
        ) => (container == same && memory_bytes < limit_bytes)
            .then(|| wording.memory_raise_reversed(limit_bytes >> 20, memory_bytes >> 20)),
        (
            R::SetMemoryLimit {
                container,
                limit_bytes,
            },
            R::SetResources {
                container: same,
                memory_bytes,
                ..
            },
        ) => (container == same && limit_bytes > memory_bytes)
            .then(|| wording.memory_cut_reversed(memory_bytes >> 20, limit_bytes >> 20)),
        // Giving requests back never waits for this reason.
        (R::SetRequests { changes }, R::SetRequests { changes: before }) => {
            let was_raised = |cut: &&RequestChange| {
                let mut before = before.iter();
                before.any(|one| !one.lowers() && one.is_of(&cut.container, cut.resource))
            };
            let cut = changes.iter().filter(|one| one.lowers()).find(was_raised)?;
            Some(wording.request_raise_reversed(cut.resource, &cut.container))
        }
        (
            R::Rollback { to_revision },
            R::Rollback {
                to_revision: before,
            },
        ) => (to_revision != before).then(|| wording.rollback_reversed(before, to_revision)),
        (R::RevertChange { revert }, R::RevertChange { revert: before }) => revert
            .shares_object(before)
            .then(|| wording.reverted_before(&revert.object.kind, &revert.object.name)),
        (_, R::Change { steps }) => {
            let step = steps.iter().find(|step| writes_over(later, step))?;
            Some(wording.reverted_before(&step.object.kind, &step.object.name))
        }
        (R::Change { steps }, R::RevertChange { revert }) => steps
            .iter()
            .any(|step| writes_over(earlier, step))
            .then(|| wording.reverted_before(&revert.object.kind, &revert.object.name)),
        _ => None,
    }
}

/// Returns the replicas before and after.
fn scaling(remediation: &Remediation) -> Option<(u32, u32)> {
    match remediation {
        Remediation::Scale { replicas, from } => Some((*from, *replicas)),
        other => other.steps().iter().find_map(ObjectStep::scaling),
    }
}

/// Returns true if both write the same fields. A restart and a further scaling undo nothing.
fn writes_over(remediation: &Remediation, step: &ObjectStep) -> bool {
    match remediation {
        Remediation::RolloutRestart | Remediation::Scale { .. } => false,
        Remediation::Change { steps } => steps.iter().any(|own| own.overlaps(step)),
        Remediation::RevertChange { revert } => {
            revert.object.kind == step.object.kind && revert.object.name == step.object.name
        }
        other => step.touched_kinds().contains(&other.kind().ruled_as()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_reversal_from_repetition() {
        let scale = |from, replicas| Remediation::Scale { replicas, from };
        let raise = |bytes| Remediation::SetMemoryLimit {
            container: "c".into(),
            limit_bytes: bytes,
        };
        let cut = |bytes| Remediation::SetResources {
            container: "c".into(),
            cpu_request_millicores: 100,
            memory_bytes: bytes,
        };
        let bounds = |max, from_max| Remediation::SetReplicaBounds {
            autoscaler: "a".into(),
            min: 1,
            max,
            from_max,
        };
        let back = |to_revision| Remediation::Rollback { to_revision };
        for (later, earlier) in [
            (scale(5, 3), scale(3, 5)),
            (scale(3, 5), scale(5, 3)),
            (cut(1 << 28), raise(1 << 30)),
            (raise(1 << 30), cut(1 << 28)),
            (back(4), back(3)),
            (bounds(6, 9), bounds(9, 6)),
        ] {
            assert!(
                reversal_reason(&later, &earlier, Wording::Current).is_some(),
                "{later:?} after {earlier:?}"
            );
        }
        for (later, earlier) in [
            (scale(5, 8), scale(3, 5)),
            (raise(1 << 31), raise(1 << 30)),
            (cut(1 << 30), raise(1 << 30)),
            (back(3), back(3)),
            (Remediation::RolloutRestart, Remediation::RolloutRestart),
            (scale(5, 3), Remediation::Quarantine),
        ] {
            assert_eq!(
                reversal_reason(&later, &earlier, Wording::Current),
                None,
                "{later:?} after {earlier:?}"
            );
        }
    }
}
