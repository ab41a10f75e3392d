//! Computes the change that an action makes to a resource. The functions are pure.

use crate::settings::CloudTarget;
use crate::snapshot::ResourceSnapshot;
use picket_core::action::{Action, Remediation, Reversibility};
use picket_core::ids::EntryId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SIZE_POINTER: &str = "/size";
const ROLLOUT_POINTER: &str = "/rollout";
const ACTION_ID_POINTER: &str = "/action_id";

/// The change that an action makes to a cloud resource.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResourceChange {
    /// Set the number of instances.
    Size(u32),
    /// Replace all instances, a few at a time.
    Restart,
}

/// Computes the resize or restart that carries out an action or its undo.
///
/// # Errors
/// Returns why the resource does not allow it, or that it is already in the desired state.
pub(crate) fn plan_resource_change(
    work: &Work,
    at: &ObjectRef,
    target: &CloudTarget,
    read: &ResourceSnapshot,
) -> Result<ResourceChange, String> {
    if let Some(why) = read.hands_off.as_ref().or(read.busy.as_ref()) {
        return Err(why.clone());
    }
    let change = match work {
        Work::Do { action } => plan_action(action, target, read)?,
        Work::Undo { action, receipt } => plan_undo(action, at, receipt, read)?,
    };
    let ResourceChange::Size(size) = change else {
        return read.restart_is_held.clone().map_or(Ok(change), Err);
    };
    if let Some(why) = &read.size_is_held {
        return Err(why.clone());
    }
    if size == read.size {
        return Err("already in the desired state".to_owned());
    }
    let (low, high) = (
        read.size_min.unwrap_or(0),
        read.size_max.unwrap_or(u32::MAX),
    );
    if (low..=high).contains(&size) {
        Ok(change)
    } else {
        Err(format!("{size} is not within its bounds, {low} to {high}"))
    }
}

fn plan_action(
    action: &Action,
    target: &CloudTarget,
    read: &ResourceSnapshot,
) -> Result<ResourceChange, String> {
    match &action.remediation {
        Remediation::Scale { replicas, from } => {
            // The action was evaluated as scaling up or down. With the opposite direction, it would
            // be a different action.
            if *replicas != read.size && (replicas > from) != (*replicas > read.size) {
                return Err(format!(
                    "it has {} instances, but had {from} when the action was proposed",
                    read.size
                ));
            }
            Ok(ResourceChange::Size(*replicas))
        }
        Remediation::RolloutRestart => plan_restart(target),
        other => Err(format!(
            "{} is not possible here; {}",
            other.kind(),
            supported_actions(target)
        )),
    }
}

fn plan_restart(target: &CloudTarget) -> Result<ResourceChange, String> {
    match target {
        CloudTarget::Ecs { .. } | CloudTarget::Asg { .. } => Ok(ResourceChange::Restart),
        CloudTarget::AksPool { .. } => Err(format!(
            "an agent pool cannot be restarted: restart its workloads through their cluster's \
             API; {}",
            supported_actions(target)
        )),
        // A restart request has no version condition and does not expire, so nothing could stop a
        // delayed copy of it (docs/guides/clouds.md).
        CloudTarget::Vmss { .. } => Err(format!(
            "restarting a scale set stops all instances at once, and a delayed restart request \
             cannot be fenced; {}",
            supported_actions(target)
        )),
    }
}

fn supported_actions(target: &CloudTarget) -> &'static str {
    match target {
        CloudTarget::Ecs { .. } => {
            "supported actions: scale and rollout_restart; change images, memory and CPU in the \
             task definition"
        }
        CloudTarget::Asg { .. } => {
            "supported actions: scale and rollout_restart; change images and instance sizes in the \
             launch template"
        }
        CloudTarget::AksPool { .. } => "supported action: scale",
        CloudTarget::Vmss { .. } => {
            "supported action: scale; to replace instances, scale out and then in again"
        }
    }
}

/// Plans an undo [M5]. The resource must still be tagged with the original action's id and have
/// every value that the action wrote.
fn plan_undo(
    action: &Action,
    at: &ObjectRef,
    receipt: &Receipt,
    read: &ResourceSnapshot,
) -> Result<ResourceChange, String> {
    if action.kind().reversibility() == Reversibility::None {
        return Err(format!("{} cannot be undone", action.kind()));
    }
    if receipt.object != *at {
        return Err("the receipt belongs to another object".to_owned());
    }
    if !receipt
        .after
        .get(ACTION_ID_POINTER)
        .is_some_and(Value::is_string)
        || !receipt.after.contains_key(SIZE_POINTER)
    {
        return Err("the receipt has no stamp or no size".to_owned());
    }
    let existing = serde_json::to_value(read).map_err(|e| e.to_string())?;
    for (pointer, left) in &receipt.after {
        let actual = existing.pointer(pointer).unwrap_or(&Value::Null);
        if actual != left {
            return Err(format!(
                "{pointer} was changed by another writer: it is {actual}, but the action set it \
                 to {left}"
            ));
        }
    }
    let size = receipt
        .before
        .get(SIZE_POINTER)
        .and_then(Value::as_u64)
        .and_then(|size| u32::try_from(size).ok());
    size.map(ResourceChange::Size)
        .ok_or_else(|| "the receipt does not contain the previous size".to_owned())
}

/// The result of a change. `rollout` is the id of the restart, if known.
pub(crate) struct AppliedChange<'a> {
    pub at: &'a ObjectRef,
    pub entry: &'a EntryId,
    pub before: &'a ResourceSnapshot,
    pub change: ResourceChange,
    pub rollout: Option<&'a str>,
    pub versions: (String, String),
    pub now: Timestamp,
}

/// Builds the receipt of a change.
pub(crate) fn build_receipt(made: AppliedChange<'_>) -> Receipt {
    let AppliedChange {
        at,
        entry,
        before,
        change,
        rollout,
        versions,
        now,
    } = made;
    let (pointer, was, is) = match change {
        ResourceChange::Size(size) => (SIZE_POINTER, json!(before.size), json!(size)),
        ResourceChange::Restart => (ROLLOUT_POINTER, json!(before.rollout), json!(rollout)),
    };
    Receipt {
        object: at.clone(),
        before: BTreeMap::from([
            (pointer.to_owned(), was),
            (ACTION_ID_POINTER.to_owned(), json!(before.action_id)),
        ]),
        after: BTreeMap::from([
            (pointer.to_owned(), is),
            (ACTION_ID_POINTER.to_owned(), json!(entry.as_str())),
        ]),
        resource_version_before: versions.0,
        resource_version_after: versions.1,
        applied_at: now,
        steps: Vec::new(),
    }
}

/// Returns true if the resource shows the effect of the change. Needed for clouds
/// without a compare-and-set.
#[cfg(feature = "aws")]
pub(crate) fn resource_reflects_change(
    change: ResourceChange,
    before: &ResourceSnapshot,
    current: &ResourceSnapshot,
) -> bool {
    match change {
        ResourceChange::Size(size) => current.size == size,
        // A new rollout with a different template was started by another client.
        ResourceChange::Restart => {
            current.rollout.is_some()
                && current.rollout != before.rollout
                && current.template == before.template
        }
    }
}

/// Returns a fence token that blocks all writes with the token `claim`. Tokens of a scope strictly
/// increase (I2), so the fence does not block the next claim.
pub(crate) fn fence_above(claim: FencingToken, existing: Option<FencingToken>) -> FencingToken {
    existing
        .unwrap_or_default()
        .max(FencingToken(claim.0.saturating_add(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_executor_conformance::{cart_action, memory_limit, scale, undo_of};

    fn ecs_target() -> CloudTarget {
        CloudTarget::Ecs {
            region: "r".into(),
            cluster: "c".into(),
            service: "s".into(),
        }
    }

    fn vmss_target() -> CloudTarget {
        CloudTarget::Vmss {
            subscription: "s".into(),
            resource_group: "g".into(),
            name: "n".into(),
        }
    }

    fn sample_snapshot() -> ResourceSnapshot {
        ResourceSnapshot {
            id: "arn".into(),
            size: 3,
            size_max: Some(10),
            rollout: Some("d1".into()),
            ..ResourceSnapshot::default()
        }
    }

    fn planned_change(
        work: &Work,
        target: &CloudTarget,
        read: &ResourceSnapshot,
    ) -> Result<ResourceChange, String> {
        plan_resource_change(work, &crate::object::object_ref(target), target, read)
    }

    fn plan_on_ecs(
        remediation: Remediation,
        read: &ResourceSnapshot,
    ) -> Result<ResourceChange, String> {
        planned_change(&cart_action(remediation), &ecs_target(), read)
    }

    #[test]
    fn scale_checks_direction_and_bounds() {
        let idle = sample_snapshot();
        let mut held = sample_snapshot();
        held.size_is_held = Some("an autoscaler sets it".into());
        let mut steep = sample_snapshot();
        steep.restart_is_held = Some("all at once".into());
        let mut busy = sample_snapshot();
        busy.busy = Some("a deployment is in progress".into());
        for read in [&idle, &steep] {
            assert_eq!(plan_on_ecs(scale(3, 5), read), Ok(ResourceChange::Size(5)));
        }
        for (remediation, read, word) in [
            (scale(2, 3), &idle, "already"),
            (scale(1, 2), &idle, "but had 1"),
            (scale(3, 11), &idle, "bounds"),
            (scale(3, 5), &held, "autoscaler"),
        ] {
            let why = plan_on_ecs(remediation, read).unwrap_err();
            assert!(why.contains(word), "{word}: {why}");
        }
        let restart = |read| plan_on_ecs(Remediation::RolloutRestart, read);
        assert_eq!(restart(&held), Ok(ResourceChange::Restart));
        assert!(restart(&steep).is_err());
        assert!(restart(&busy).is_err());
    }

    #[test]
    fn refusal_lists_supported_actions() {
        let idle = sample_snapshot();
        let restart = cart_action(Remediation::RolloutRestart);
        let why = planned_change(&restart, &vmss_target(), &idle).unwrap_err();
        assert!(why.contains("supported action: scale"), "{why}");
        let why = plan_on_ecs(memory_limit("c", 1), &idle).unwrap_err();
        assert!(why.contains("task definition"), "{why}");
        assert!(plan_on_ecs(Remediation::Quarantine, &idle).is_err());
    }

    #[test]
    fn undo_requires_unchanged_action_id_and_size() {
        let at = crate::object::object_ref(&ecs_target());
        let entry = EntryId::from("act-1");
        let before = sample_snapshot();
        let made = AppliedChange {
            at: &at,
            entry: &entry,
            before: &before,
            change: ResourceChange::Size(5),
            rollout: None,
            versions: ("a".into(), "b".into()),
            now: Timestamp(0),
        };
        let receipt = build_receipt(made);
        let plan_undo = |receipt: &Receipt, read: &ResourceSnapshot| {
            let undo = undo_of(&cart_action(scale(3, 5)), receipt);
            planned_change(&undo, &ecs_target(), read)
        };
        let existing = ResourceSnapshot {
            size: 5,
            action_id: Some("act-1".into()),
            ..sample_snapshot()
        };
        assert_eq!(plan_undo(&receipt, &existing), Ok(ResourceChange::Size(3)));
        for changed in [
            ResourceSnapshot {
                size: 6,
                ..existing.clone()
            },
            ResourceSnapshot {
                action_id: None,
                ..existing.clone()
            },
        ] {
            assert!(
                plan_undo(&receipt, &changed)
                    .unwrap_err()
                    .contains("another writer")
            );
        }
        let mut unstamped = receipt.clone();
        unstamped.after.remove(ACTION_ID_POINTER);
        assert!(plan_undo(&unstamped, &existing).is_err());
        let other = Receipt {
            object: ObjectRef::default(),
            ..receipt
        };
        assert!(plan_undo(&other, &existing).is_err());
    }

    #[cfg(feature = "aws")]
    #[test]
    fn rollout_with_other_template_is_not_our_restart() {
        let before = sample_snapshot();
        let is_restart = |after: &ResourceSnapshot| {
            resource_reflects_change(ResourceChange::Restart, &before, after)
        };
        let mut after = sample_snapshot();
        assert!(!is_restart(&after));
        after.rollout = Some("d2".into());
        assert!(is_restart(&after));
        after.template = Some("t2".into());
        assert!(!is_restart(&after));
    }
}
