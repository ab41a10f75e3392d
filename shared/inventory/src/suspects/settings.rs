//! Changes of how a workload replaces and names its pods, such as its strategy.

use super::target::Trouble;
use super::{Case, Fit, Support, keys};
use crate::ProblemReason;
use crate::history::differences;
use picket_core::change::FieldChange;

/// Other relations weigh these, or they change no pod.
const OTHER_FIELDS: [&str; 5] = [
    "jobTemplate",
    "paused",
    "replicas",
    "revisionHistoryLimit",
    "template",
];

pub(super) fn is_setting(field: &FieldChange) -> bool {
    let mut keys = keys(field);
    keys.next() == Some("spec") && keys.next().is_some_and(|key| !OTHER_FIELDS.contains(&key))
}

/// Fits a setting that shows only when pods are replaced, so a fault of those pods comes first.
pub(super) fn rollout(case: &Case<'_>) -> Option<Fit> {
    let (target, (old, new)) = (case.target, case.versions());
    let is_long_running = old["spec"]["template"].is_object() && new["spec"].is_object();
    let can_restore = case.scene.inventory.history.can_restore();
    if !can_restore || !case.changes(target) || !is_long_running {
        return None;
    }
    let mut fields = differences(old, new);
    let written = |field: &FieldChange| case.fields().any(|own| own.path.overlaps(&field.path));
    fields.retain(|field| is_setting(field) && written(field));
    let is_stuck =
        !target.is_callee && case.scene.failing.reason == Some(ProblemReason::RolloutStuck);
    let created = target.pods.iter().map(|pod| pod.created);
    let replaced_at = created.filter(|at| at.plus_ms(999) >= case.change.at).min();
    if fields.is_empty()
        || !(is_stuck || (target.trouble != Trouble::None && replaced_at.is_some()))
    {
        return None;
    }
    let why = format!("it decides how the pods of {} are replaced", target.name());
    let fit = Fit::new(Support::LastResort, why).of_fields(&fields);
    Some(fit.effective(replaced_at.unwrap_or(case.change.at)))
}
