//! Decides whether a remedy must wait or needs a warning because of the workload's owner, its
//! update strategy or a node drain.

use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::approval::ApprovalReason;
use picket_core::change::{FieldPath, ObjectChange};
use picket_core::details::Details;
use picket_core::ids::ServiceId;
use picket_core::owner::ManagingTool;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::revisions::RollbackRisk;
use picket_core::steps::ObjectStep;
use picket_core::workload::{DEPLOYMENT_CONFIG, describe_blocking_pod};

/// Returns a reason if Picket never changes workloads of this kind.
pub(crate) fn unsupported_workload_kind_reason(service: &ServiceId) -> Option<String> {
    (service.kind() == Some(DEPLOYMENT_CONFIG))
        .then(|| "Picket does not modify OpenShift DeploymentConfigs".to_owned())
}

/// Returns true if the action replaces the pods of a workload and may stop all of them at once.
pub(crate) fn may_stop_all_pods(action: &Action, context: &DiagnosisContext) -> bool {
    action.parts().iter().any(|part| {
        let facts = context.facts.as_ref();
        let known = facts.and_then(|facts| facts.services.get(&part.service));
        let effects = part.effects();
        effects.replaces_pods
            && known.is_some_and(|known| known.desired > 0 && effects.kept_ready(known) == Some(0))
    })
}

/// Returns the step of a restore that takes back a change of this workload's pod template.
pub(crate) fn step_on_template<'a>(
    action: &'a Action,
    workload: &ServiceId,
) -> Option<&'a ObjectStep> {
    let template = FieldPath::of_keys(&["spec", "template"]);
    action.remediation.steps().iter().find(|step| {
        let mut edits = step.edits.iter();
        step.is_of(workload) && edits.any(|edit| edit.path.0.starts_with(&template.0))
    })
}

/// Returns the risks of a rollback. A restore of a pod template shares that of a migration.
pub(crate) fn rollback_risks(action: &Action, readings: Option<&Readings>) -> Vec<RollbackRisk> {
    if step_on_template(action, &action.service).is_none() {
        return RollbackRisk::find_for_action(action, readings);
    }
    let current = readings.and_then(|known| known.circumstances.history.revisions.first());
    let to_revision = current.map_or(0, |revision| revision.number - 1);
    let rollback = Action {
        service: action.service.clone(),
        remediation: Remediation::Rollback { to_revision },
    };
    let mut risks = RollbackRisk::find_for_action(&rollback, readings);
    risks.retain(|risk| matches!(risk, RollbackRisk::Job { .. }));
    risks
}

/// Returns the suspect change that the action takes back.
fn change_taken_back<'a>(action: &Action, readings: &'a Readings) -> Option<&'a ObjectChange> {
    let suspects = &readings.failure.as_ref()?.suspects;
    let mut changes = suspects.iter().map(|suspect| &suspect.change);
    let part = match &action.remediation {
        Remediation::RevertChange { revert } => {
            return changes.find(|change| change.object == revert.object);
        }
        Remediation::Change { steps } => {
            return changes.find(|change| {
                let mut objects = steps.iter().map(|step| &step.object);
                objects.any(|it| it.kind == change.object.kind && it.name == change.object.name)
            });
        }
        Remediation::Rollback { .. } => "template",
        Remediation::Scale { .. } => "replicas",
        _ => return None,
    };
    let path = FieldPath::of_keys(&["spec", part]);
    changes.find(|change| {
        change.object.name == action.service.workload_name()
            && change.object.namespace == action.service.namespace
            && change
                .fields
                .iter()
                .any(|it| it.path.0.starts_with(&path.0))
    })
}

/// Returns the tool that would write over the action. To take back an edit by hand restores what
/// the tool has specified, so that lasts.
fn opposing_tool<'a>(action: &Action, readings: &'a Readings) -> Option<&'a ManagingTool> {
    let names_objects = matches!(
        action.kind(),
        RemediationKind::RevertChange | RemediationKind::Change
    );
    match change_taken_back(action, readings) {
        Some(change) if change.is_by_hand() => None,
        // The object of a revert or a restore need not have the same owner as the workload.
        Some(change) if names_objects => change.tool.as_ref(),
        _ => readings.circumstances.owner.as_ref(),
    }
}

/// Returns why the action should not be proposed now.
pub(crate) fn reason_to_wait(action: &Action, context: &DiagnosisContext) -> Option<String> {
    let readings = context.readings.get(&action.service)?;
    let known = &readings.circumstances;
    if let Some(why) = opposing_tool(action, readings).and_then(|it| it.overwrites(action)) {
        return Some(why);
    }
    if let Some(why) = picket_core::kinds::rollback::why_useless(action, readings) {
        return Some(why);
    }
    if let Some(hold) = known.update_hold.filter(|hold| hold.blocks(action)) {
        return Some(hold.to_string());
    }
    // Pods that are evicted or deleted come back with the same faulty template, so rollbacks and
    // memory limits do not wait.
    let can_wait = match action.remediation {
        Remediation::RolloutRestart
        | Remediation::SetResources { .. }
        | Remediation::SetRequests { .. } => true,
        Remediation::Scale { replicas, from } => replicas < from,
        _ => false,
    };
    if !can_wait {
        return None;
    }
    if let Some(drain) = &known.drain
        && drain.is_in_progress(context.now)
    {
        return Some(format!(
            "node {} is being drained and still runs one of its pods",
            drain.node
        ));
    }
    let pod = known.blocking_pod.as_ref()?;
    Some(describe_blocking_pod(&action.service.namespace, pod))
}

/// Returns what the approver should know about the action, as sentences that follow the diagnosis.
pub(crate) fn warnings_for_approver(reasons: &[ApprovalReason], details: &Details) -> String {
    let reasons: Vec<_> = ApprovalReason::clauses(reasons).collect();
    let approval =
        (!reasons.is_empty()).then(|| format!("This needs approval: {}.", reasons.join("; ")));
    approval
        .iter()
        .chain(&details.warnings)
        .fold(String::new(), |all, text| all + " " + text)
}

/// Returns the reasons for approval that hold whatever the cause is.
pub(crate) fn risks_of(action: &Action, context: &DiagnosisContext) -> Vec<ApprovalReason> {
    let readings = context.readings.get(&action.service);
    let is_stopped = readings.is_some_and(Readings::is_stopped_by_others);
    let stopped =
        (is_stopped && !context.notes.is_patient).then_some(ApprovalReason::StoppedByOthers);
    rollback_risks(action, readings)
        .into_iter()
        .map(|risk| ApprovalReason::Rollback { risk })
        .chain(stopped)
        .collect()
}

/// Returns what the approver should know about the action.
pub(crate) fn details_for_approver(action: &Action, context: &DiagnosisContext) -> Details {
    let details = Details {
        stops_all_pods: may_stop_all_pods(action, context),
        ..Details::filled()
    };
    let Some(readings) = context.readings.get(&action.service) else {
        return details;
    };
    let (known, kind) = (&readings.circumstances, action.kind());
    // An Argo Rollout scales in spite of an unready pod.
    let scales_in_order =
        kind == RemediationKind::Scale && action.service.kind() != Some("Rollout");
    let needs_new_pods = action.replaces_pods() || scales_in_order;
    let blocking_pod = known.blocking_pod.as_ref().filter(|_| needs_new_pods);
    let blocked = blocking_pod.map(|pod| {
        let what = describe_blocking_pod(&action.service.namespace, pod);
        format!("After the change, {what}.")
    });
    let reverted = opposing_tool(action, readings).and_then(|tool| match &action.remediation {
        Remediation::Rollback { to_revision } => {
            tool.revert_warning(action, known.history.rollback_changes(*to_revision))
        }
        // The fields of a revert are those of the change that it takes back.
        Remediation::RevertChange { revert } => {
            let mut fields = revert.fields.clone();
            for field in &mut fields {
                std::mem::swap(&mut field.before, &mut field.after);
            }
            tool.revert_warning(action, Some(&fields))
        }
        // Its preview has this warning, for every object.
        Remediation::Change { .. } if matches!(tool, ManagingTool::Helm { .. }) => None,
        _ => tool.revert_warning(action, None),
    });
    Details {
        needed_command: blocking_pod
            .map(|pod| format!("kubectl -n {} delete pod {pod}", action.service.namespace)),
        warnings: blocked.into_iter().chain(reverted).collect(),
        ..details
    }
}

pub(crate) fn is_protected(service: &ServiceId, context: &DiagnosisContext) -> bool {
    let facts = context.facts.as_ref();
    facts.is_some_and(|facts| facts.services.get(service).is_some_and(|s| s.protected))
}
