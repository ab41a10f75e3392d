//! The remedy `change`, which writes the [`ObjectStep`]s of one namespace.

use super::{Properties, Style, revert};
use crate::action::{RemediationKind, Reversibility};
use crate::change::FieldChange;
use crate::effects::{Effects, MaxUnavailable, Release, Replicas};
use crate::ids::ServiceId;
use crate::steps::{ObjectStep, Operation, WORKLOAD_KINDS};
use serde_json::Value;
use std::collections::BTreeSet;

/// A description names this many objects, and counts the others.
const NAMES_MAX: usize = 3;
/// Kubernetes' default `maxUnavailable` for a Deployment.
const UNAVAILABLE_PERCENT_DEFAULT: u32 = 25;

pub(super) const PROPERTIES: Properties = Properties {
    undo: Reversibility::Exact,
    replaces_pods: false,
    // They depend on the steps.
    preconditions: &[],
};

pub(super) fn describe(style: Style<'_>, steps: &[ObjectStep]) -> String {
    let is_restored =
        |step: &&ObjectStep| step.operation == Operation::Create || !step.edits.is_empty();
    let restored: Vec<_> = steps.iter().filter(is_restored).collect();
    let named = restored.iter().take(NAMES_MAX).map(|step| &step.object);
    let named = named.map(|object| format!("{} {}", object.kind, object.name));
    let mut objects = named.collect::<Vec<_>>().join(", ");
    if restored.len() > NAMES_MAX {
        objects = format!("{objects} and {} more", restored.len() - NAMES_MAX);
    }
    match style {
        // One step of a plan, whose earlier steps have restored what the pods read.
        _ if restored.is_empty() => super::restart::describe(style),
        Style::Sentence(service) => format!("restore {objects} for {service}"),
        Style::Summary(_) => format!("Restore {objects}"),
    }
}

pub(super) fn effects(service: &ServiceId, steps: &[ObjectStep]) -> Effects {
    let mut effects = Effects {
        has_earlier_values: true,
        widens_exposure: steps.iter().any(ObjectStep::widens_exposure),
        ..PROPERTIES.effects()
    };
    let Some(own) = steps.iter().find(|step| step.is_of(service)) else {
        return effects;
    };
    let [before, after] = own.sides();
    effects.replaces_pods = own.replaces_pods();
    effects.ends_rollout = effects.replaces_pods;
    effects.max_unavailable = max_unavailable(&own.object.kind, &before, &after);
    if container_pairs(&before, &after).any(|(old, new)| old["image"] != new["image"]) {
        effects.release = Release::EarlierImage;
    }
    if let Some((from, to)) = own.scaling() {
        effects.replicas = Replicas::Exactly { from, to };
        effects.pods_max = Some(to);
    }
    effects
}

/// Returns what the restored strategy allows, if that differs from now. A value that cannot be read
/// may stop all pods.
fn max_unavailable(kind: &str, before: &Value, after: &Value) -> Option<MaxUnavailable> {
    let is_deployment = kind == "Deployment";
    let key = if is_deployment {
        "strategy"
    } else {
        "updateStrategy"
    };
    let [old, new] = [before, after].map(|side| {
        let strategy = &side["spec"][key];
        (
            &strategy["type"],
            &strategy["rollingUpdate"]["maxUnavailable"],
        )
    });
    if old == new {
        return None;
    }
    let (strategy, limit) = new;
    let percent = limit
        .as_str()
        .and_then(|text| text.strip_suffix('%')?.parse().ok());
    let pods = limit.as_u64().and_then(|pods| u32::try_from(pods).ok());
    Some(match (percent, pods) {
        _ if strategy == "Recreate" => MaxUnavailable::Pods(u32::MAX),
        (Some(percent), _) if is_deployment => MaxUnavailable::PercentRoundedDown(percent),
        (Some(percent), _) => MaxUnavailable::PercentRoundedUp(percent),
        (_, Some(pods)) => MaxUnavailable::Pods(pods),
        _ if !limit.is_null() => MaxUnavailable::Pods(u32::MAX),
        _ if is_deployment => MaxUnavailable::PercentRoundedDown(UNAVAILABLE_PERCENT_DEFAULT),
        _ => MaxUnavailable::Pods(1),
    })
}

/// Returns each container that stays, before and after.
fn container_pairs<'a>(
    before: &'a Value,
    after: &'a Value,
) -> impl Iterator<Item = (&'a Value, &'a Value)> {
    containers(after).filter_map(move |new| {
        let old = containers(before).find(|old| old["name"] == new["name"])?;
        Some((old, new))
    })
}

fn containers(workload: &Value) -> impl Iterator<Item = &Value> {
    let pod = &workload["spec"]["template"]["spec"];
    let lists = [&pod["containers"], &pod["initContainers"]];
    lists.into_iter().filter_map(Value::as_array).flatten()
}

impl ObjectStep {
    /// Returns the other kinds of action that write the same fields.
    pub(crate) fn touched_kinds(&self) -> BTreeSet<RemediationKind> {
        use RemediationKind as R;
        if !WORKLOAD_KINDS.contains(&self.object.kind.as_str()) {
            return BTreeSet::from([R::RevertChange]);
        }
        let [before, after] = self.sides();
        let [old, new] = [&before, &after].map(|side| &side["spec"]["template"]);
        let resources = || {
            let pairs = container_pairs(&before, &after).chain([(&old["spec"], &new["spec"])]);
            pairs.map(|(old, new)| (&old["resources"], &new["resources"]))
        };
        let limits_memory =
            resources().any(|(old, new)| old["limits"]["memory"] != new["limits"]["memory"]);
        [
            (
                self.operation == Operation::PatchAndRestart,
                R::RolloutRestart,
            ),
            (old != new, R::Rollback),
            (self.scaling().is_some(), R::Scale),
            (limits_memory, R::SetMemoryLimit),
            (resources().any(|(old, new)| old != new), R::SetResources),
        ]
        .into_iter()
        .filter_map(|(is_touched, kind)| is_touched.then_some(kind))
        .collect()
    }

    /// Returns the replicas before and after, if the step changes them.
    pub(crate) fn scaling(&self) -> Option<(u32, u32)> {
        let [from, to] = self.sides().map(|side| match &side["spec"]["replicas"] {
            Value::Null => 1,
            // No limit allows a number that cannot be read.
            count => count
                .as_u64()
                .and_then(|count| u32::try_from(count).ok())
                .unwrap_or(u32::MAX),
        });
        (from != to).then_some((from, to))
    }

    /// Returns true if a Service may admit more afterwards. One that is created again does.
    #[must_use]
    pub fn widens_exposure(&self) -> bool {
        if self.object.kind != "Service" {
            return false;
        }
        // A revert lists the change that it takes back.
        let taken_back = self.edits.iter().map(|edit| FieldChange {
            path: edit.path.clone(),
            before: edit.to.shown().clone(),
            after: edit.from.clone(),
        });
        self.operation == Operation::Create
            || revert::widens_exposure(&self.object.kind, &taken_back.collect::<Vec<_>>())
    }
}

#[cfg(test)]
pub(crate) mod tests;
