//! Decides whether a remedy must wait or needs a warning because of a GitOps tool, the workload's
//! update strategy or a node drain.

use picket_core::action::{Action, Remediation, RemediationKind};
use picket_core::approval::ApprovalReason;
use picket_core::details::Details;
use picket_core::ids::ServiceId;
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

/// Returns why the action should not be proposed now.
pub(crate) fn reason_to_wait(action: &Action, context: &DiagnosisContext) -> Option<String> {
    let known = &context.readings.get(&action.service)?.circumstances;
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
    let needs_new_pods = action.replaces_pods() || kind == RemediationKind::Scale;
    let blocking_pod = known.blocking_pod.as_ref().filter(|_| needs_new_pods);
    let blocked = blocking_pod.map(|pod| {
        let what = describe_blocking_pod(&action.service.namespace, pod);
        format!("After the change, {what}.")
    });
    let reverted = known
        .owner
        .as_ref()
        .and_then(|owner| owner.revert_warning(kind));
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
