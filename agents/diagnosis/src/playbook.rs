//! Says whether a team's playbook can run, and words its offer.

use crate::circumstances::reason_to_wait;
use crate::mitigation::{review_request, size_request};
use picket_core::action::{Action, Remediation};
use picket_core::action_query::WantedAction;
use picket_core::diagnosis::Diagnosis;
use picket_core::playbook::PlaybookRef;
use picket_core::ports::DiagnosisContext;

/// Returns why the action cannot work now, such as an autoscaler that would undo it.
#[must_use]
pub fn reason_not_to_run(action: &Action, context: &DiagnosisContext) -> Option<String> {
    let wanted = match action.remediation {
        Remediation::Rollback { to_revision } => WantedAction::Rollback {
            to_revision: Some(to_revision),
        },
        Remediation::Scale { replicas, .. } => WantedAction::Scale {
            replicas: Some(replicas),
        },
        _ => WantedAction::Restart,
    };
    size_request(&action.service, wanted, context)
        .err()
        .or_else(|| reason_to_wait(action, context))
}

pub(crate) fn describe_playbook(
    diagnosis: &mut Diagnosis,
    playbook: &PlaybookRef,
    action: &Action,
    objections: Vec<String>,
    context: &DiagnosisContext,
) {
    let reasons = diagnosis.verdict.approval_reasons();
    let reasons: Vec<_> = reasons.iter().map(ToString::to_string).collect();
    let names_others = !objections.is_empty();
    let mut review = review_request(action.clone(), Some(objections), context);
    review.objections.retain(|one| !reasons.contains(one));
    let why = format!(
        "The playbook {} prescribes this repair for {}",
        playbook.name, playbook.trigger
    );
    diagnosis.sentence = format!("{why}: {}.", action.sentence());

    let details = &mut diagnosis.details;
    // The costs contain the warnings about this action.
    details.warnings.clear();
    details.stops_all_pods = false;
    details.playbook = Some(Box::new(playbook.clone()));
    let assessment = details.assessment.get_or_insert_default();
    if names_others && assessment.parties.is_empty() {
        assessment.parties = review.parties;
    }
    (assessment.place, assessment.why) = (action.service.clone(), Some(why));
    (assessment.costs, assessment.rejected) = (review.costs, Vec::new());
    let doubts = review.objections.join("; ");
    assessment.unchecked =
        Vec::from_iter((!doubts.is_empty()).then(|| format!("It may not help: {doubts}")));
}
