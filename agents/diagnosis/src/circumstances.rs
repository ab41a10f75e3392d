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
use picket_core::workload::{DEPLOYMENT_CONFIG, describe_blocking_pod};

/// Returns a reason if Picket never changes workloads of this kind.
pub(crate) fn unsupported_workload_kind_reason(service: &ServiceId) -> Option<String> {
    (service.kind() == Some(DEPLOYMENT_CONFIG))
        .then(|| "Picket does not modify OpenShift DeploymentConfigs".to_owned())
}

/// Returns true if the action replaces pods and may stop all of them at the same time.
pub(crate) fn may_stop_all_pods(action: &Action, context: &DiagnosisContext) -> bool {
    let replaces = action.replaces_pods();
    let known = context
        .facts
        .as_ref()
        .and_then(|facts| facts.services.get(&action.service));
    replaces && known.is_some_and(|known| known.desired > 0 && known.kept_ready == Some(0))
}

/// Returns the suspect change that the action takes back.
fn change_taken_back<'a>(action: &Action, readings: &'a Readings) -> Option<&'a ObjectChange> {
    let suspects = &readings.failure.as_ref()?.suspects;
    let mut changes = suspects.iter().map(|suspect| &suspect.change);
    let part = match &action.remediation {
        Remediation::RevertChange { revert } => {
            return changes.find(|change| change.object == revert.object);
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
    match change_taken_back(action, readings) {
        Some(change) if change.is_by_hand() => None,
        // The object of a revert need not have the same owner as the workload.
        Some(change) if action.kind() == RemediationKind::RevertChange => change.tool.as_ref(),
        _ => readings.circumstances.owner.as_ref(),
    }
}

/// Returns why the action should not be proposed now.
pub(crate) fn reason_to_wait(action: &Action, context: &DiagnosisContext) -> Option<String> {
    let readings = context.readings.get(&action.service)?;
    let known = &readings.circumstances;
    if let Some(why) = opposing_tool(action, readings).and_then(|it| it.overwrites(action.kind())) {
        return Some(why);
    }
    if let Some(why) = picket_core::kinds::rollback::why_useless(action, readings) {
        return Some(why);
    }
    if let Some(hold) = known.update_hold.filter(|hold| hold.blocks(action.kind())) {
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
    RollbackRisk::find_for_action(action, readings)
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
            tool.revert_warning(kind, known.history.rollback_changes(*to_revision))
        }
        // The fields of a revert are those of the change that it takes back.
        Remediation::RevertChange { revert } => {
            let mut fields = revert.fields.clone();
            for field in &mut fields {
                std::mem::swap(&mut field.before, &mut field.after);
            }
            tool.revert_warning(kind, Some(&fields))
        }
        _ => tool.revert_warning(kind, None),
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
