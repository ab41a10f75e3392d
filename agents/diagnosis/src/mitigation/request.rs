//! Sizes an action that a person considers, and says what speaks against it. No objection is a veto
//! here, because the person may know more than Picket.

use super::candidates::{Candidate, Ground, candidates};
use super::facts::Facts;
use super::objections::objections_to;
use super::offer::costs_of;
use crate::circumstances::{
    details_for_approver, reason_to_wait, risks_of, unsupported_workload_kind_reason,
};
use crate::engine::EngineSettings;
use crate::retrieve::Retriever;
use crate::size::{RemedyTarget, container_name, more_capacity};
use picket_core::action::{Action, Remediation};
use picket_core::action_query::{ActionReview, WantedAction};
use picket_core::change::{FieldChange, FieldPath, FieldValue, NoRestore, WayBack};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, PortResult, Readings};
use picket_core::requests::{RequestChange, Requested};
use picket_core::workload::unsupported_reason;

const NO_MAIN_CONTAINER: &str = "Picket cannot tell its main container; a person can name it in \
    the annotation kubectl.kubernetes.io/default-container";

/// Returns the action with its values.
///
/// # Errors
/// Returns why there is no such action.
pub fn size_request(
    service: &ServiceId,
    wanted: WantedAction,
    context: &DiagnosisContext,
) -> Result<Action, String> {
    let known = context
        .facts
        .as_ref()
        .and_then(|all| all.services.get(service));
    let (Some(known), Some(readings)) = (known, context.readings.get(service)) else {
        return Err(format!(
            "the observer reports no workload {service}; check its name and its kind"
        ));
    };
    let remediation = match wanted {
        WantedAction::Restart if known.desired == 0 => {
            Err("it has no pods to restart; scale it up instead".to_owned())
        }
        WantedAction::Restart => Ok(Remediation::RolloutRestart),
        WantedAction::Rollback { to_revision } => rollback(readings, to_revision),
        WantedAction::Scale { replicas } => {
            let suggested = || match more_capacity(RemedyTarget::new(service, None, context)) {
                Some(Remediation::Scale { replicas, .. }) => replicas,
                _ => known.desired.saturating_add(1),
            };
            scale(readings, known.desired, replicas.unwrap_or_else(suggested))
        }
        WantedAction::Restore => restore(readings),
        WantedAction::Revert { change } => revert(service, change, context),
        WantedAction::MemoryLimit { .. } | WantedAction::CpuRequest { .. }
            if readings.container.is_none() =>
        {
            Err(NO_MAIN_CONTAINER.to_owned())
        }
        WantedAction::MemoryLimit { bytes } => memory_limit(service, readings, bytes),
        WantedAction::CpuRequest { millicores } => cpu_request(service, readings, millicores),
    };
    let action = Action {
        service: service.clone(),
        remediation: remediation.map_err(|why| format!("{service}: {why}"))?,
    };
    let unsupported = unsupported_workload_kind_reason(service)
        .or_else(|| unsupported_reason(&action).map(String::from));
    unsupported.map_or(Ok(action), Err)
}

fn rollback(readings: &Readings, wanted: Option<i64>) -> Result<Remediation, String> {
    let history = &readings.circumstances.history;
    // A restart makes a revision too, and going back over it would change nothing.
    let others = history
        .revisions
        .iter()
        .filter(|one| one.template != history.revisions[0].template);
    let mut earlier = Vec::from_iter(others.map(|one| one.number));
    if history.revisions.is_empty() {
        let known = readings
            .revision
            .filter(|(now, before)| *before > 0 && before != now);
        earlier.extend(known.map(|(_, before)| before));
    }
    let newest = *earlier
        .first()
        .ok_or("Picket knows no earlier revision that differs from the current one")?;
    let to_revision = wanted
        .or_else(|| history.rollback_target())
        .or_else(|| history.restorable().next().map(|one| one.number))
        .unwrap_or(newest);
    if !earlier.contains(&to_revision) {
        let numbers = Vec::from_iter(earlier.iter().map(ToString::to_string)).join(", ");
        return Err(format!(
            "revision {to_revision} is gone, or equals the current one; choose from {numbers}"
        ));
    }
    Ok(Remediation::Rollback { to_revision })
}

fn scale(readings: &Readings, from: u32, replicas: u32) -> Result<Remediation, String> {
    // An autoscaler leaves a workload without replicas alone.
    match readings.autoscaler.as_ref().filter(|_| from > 0) {
        _ if replicas == 0 => Err("a request never scales to zero".to_owned()),
        _ if replicas == from => Err(format!("its number of replicas is {from} already")),
        None => Ok(Remediation::Scale { replicas, from }),
        Some(autoscaler) => Err(format!(
            "autoscaler {} sets its replicas, and would undo this; change its bounds instead",
            autoscaler.name
        )),
    }
}

fn restore(readings: &Readings) -> Result<Remediation, String> {
    if !readings.restore.is_empty() {
        let steps = readings.restore.clone();
        return Ok(Remediation::Change { steps });
    }
    Err(match readings.no_restore.clone().unwrap_or_default() {
        why @ NoRestore::AlreadyThere => {
            format!("{why}; if it still fails, try `picket rollback` or `picket restart`")
        }
        why => why.to_string(),
    })
}

/// The change may have been recorded with the failure of a caller.
fn revert(
    service: &ServiceId,
    change: u32,
    context: &DiagnosisContext,
) -> Result<Remediation, String> {
    let failures = context
        .readings
        .values()
        .filter_map(|known| known.failure.as_ref());
    let mut suspects = failures.flat_map(|failure| &failure.suspects);
    let found = suspects.find_map(|suspect| match &suspect.way_back {
        WayBack::Revert(revert) if suspect.workload == *service && revert.number() == change => {
            Some(revert.clone())
        }
        _ => None,
    });
    let revert = found.ok_or("Picket can revert no change with this number there")?;
    Ok(Remediation::RevertChange { revert })
}

/// Without a value, it doubles the limit of the main container.
fn memory_limit(
    service: &ServiceId,
    readings: &Readings,
    bytes: Option<u64>,
) -> Result<Remediation, String> {
    let limit = readings
        .memory_limit_bytes
        .ok_or("it has no memory limit")?;
    Ok(Remediation::SetMemoryLimit {
        container: container_name(readings, service),
        limit_bytes: bytes.unwrap_or((2.0 * limit) as u64),
    })
}

/// Without a value, it doubles the request of the main container, up to its limit.
fn cpu_request(
    service: &ServiceId,
    readings: &Readings,
    millicores: Option<u64>,
) -> Result<Remediation, String> {
    let (container, resource) = (container_name(readings, service), Requested::Cpu);
    let from = resource.amount(readings.cpu_request_cores.ok_or("it has no CPU request")?);
    let most = readings
        .cpu_limit_cores
        .map_or(u64::MAX, |cores| resource.amount(cores));
    let to = millicores.unwrap_or(most.min(from.saturating_mul(2)));
    if to > most || from == most {
        let limit = resource.format(most);
        return Err(format!(
            "its CPU limit is {limit}, and Picket raises no CPU limit; add replicas instead"
        ));
    }
    let changes = vec![RequestChange {
        container,
        resource,
        from,
        to,
    }];
    Ok(Remediation::SetRequests { changes })
}

/// Returns `None` without harm.
pub(crate) fn objections_to_request(
    action: &Action,
    scene: (&Incident, &DiagnosisContext),
    settings: &EngineSettings,
    retriever: &Retriever,
) -> PortResult<Option<Vec<String>>> {
    let facts = Facts::gather(&scene.0.service, scene, settings, Some(retriever))?;
    Ok(facts.map(|facts| objections_as_advice(action, &facts)))
}

/// Judges the action as Picket would if it had thought of it.
pub(crate) fn objections_as_advice(action: &Action, facts: &Facts<'_>) -> Vec<String> {
    // The rules for scaling are about more replicas.
    if matches!(action.remediation, Remediation::Scale { replicas, from } if replicas < from) {
        return vec!["it takes capacity away during an incident".to_owned()];
    }
    let own = candidates(facts)
        .into_iter()
        .find(|own| own.action.kind() == action.kind() && own.action.service == action.service);
    let candidate = Candidate::on_ground(own.map_or(Ground::Guess, |own| own.ground), action);
    objections_to(&candidate, facts)
        .into_iter()
        .map(|objection| objection.why)
        .collect()
}

/// Adds what holds even without an incident to the engine's objections, `judged`.
#[must_use]
pub fn review_request(
    action: Action,
    judged: Option<Vec<String>>,
    context: &DiagnosisContext,
) -> ActionReview {
    let (details, readings) = (
        details_for_approver(&action, context),
        context.readings.get(&action.service),
    );
    let changes = readings
        .map(|known| changes_of(&action.remediation, known))
        .unwrap_or_default();
    let mut objections = judged.unwrap_or_else(|| {
        vec!["Picket measures no harm there, so it cannot tell whether this helps".to_owned()]
    });
    let wait = reason_to_wait(&action, context).filter(|why| !objections.contains(why));
    objections.extend(wait);
    objections.extend(risks_of(&action, context).iter().map(ToString::to_string));
    let mut costs = costs_of(&action, context);
    match &action.remediation {
        Remediation::Rollback { to_revision } => {
            let is_known_bad = readings.is_some_and(|known| {
                let history = &known.circumstances.history;
                history.revisions.iter().any(|one| {
                    one.number == *to_revision && history.taken_out.contains(&one.template)
                })
            });
            if is_known_bad {
                objections.insert(
                    0,
                    format!("Picket has rolled revision {to_revision} back before"),
                );
            }
            if changes.is_empty() {
                objections.push(format!(
                    "Picket does not know how revision {to_revision} differs"
                ));
            }
        }
        Remediation::Scale { replicas, from } if replicas < from => {
            costs.push("The remaining pods must carry the whole load".to_owned())
        }
        _ => {}
    }
    if details.stops_all_pods {
        costs.push("The workload's update strategy stops all its pods at once".to_owned());
    }
    costs.extend(
        details
            .warnings
            .iter()
            .map(|one| one.trim_end_matches('.').to_owned()),
    );
    ActionReview {
        action,
        changes,
        objections,
        costs,
        incident: None,
        parties: context.readings.keys().cloned().collect(),
    }
}

fn changes_of(remediation: &Remediation, readings: &Readings) -> Vec<FieldChange> {
    match remediation {
        Remediation::Rollback { to_revision } => {
            let known = readings
                .circumstances
                .history
                .rollback_changes(*to_revision);
            known.unwrap_or_default().to_vec()
        }
        Remediation::Scale { replicas, from } => vec![FieldChange {
            path: FieldPath::of_keys(&["spec", "replicas"]),
            before: FieldValue::Json(from.to_string()),
            after: FieldValue::Json(replicas.to_string()),
        }],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ports::Autoscaler;
    use picket_core::revisions::{Revision, TemplateId};

    #[test]
    fn rollback_skips_the_revision_of_a_restart() {
        let mut known = Readings::default();
        assert!(rollback(&known, None).is_err());
        let revisions = [(3, "new"), (2, "new"), (1, "old")].map(|(number, template)| Revision {
            number,
            template: TemplateId::from_template(template),
            created: None,
            ready_since: None,
        });
        known.circumstances.history.revisions = revisions.into();
        assert_eq!(
            rollback(&known, None),
            Ok(Remediation::Rollback { to_revision: 1 })
        );
        assert!(
            rollback(&known, Some(2))
                .unwrap_err()
                .ends_with("choose from 1")
        );
    }

    #[test]
    fn scales_neither_to_zero_nor_against_an_autoscaler() {
        let mut known = Readings::default();
        assert_eq!(
            [0, 1, 2, 3].map(|to| scale(&known, 2, to).is_ok()),
            [false, true, false, true]
        );
        known.autoscaler = Some(Autoscaler {
            name: "api".into(),
            min: 1,
            max: 4,
        });
        assert!(
            scale(&known, 2, 3)
                .unwrap_err()
                .starts_with("autoscaler api")
        );
    }
}
