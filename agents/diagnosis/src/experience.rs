//! Uses Picket's own post-mortems: cites them as evidence, and rejects a remedy
//! that has repeatedly failed.

use crate::reason::ScoredCause;
use crate::validate::HypothesisRejection;
use picket_core::action::Action;
use picket_core::ports::DiagnosisContext;
use picket_core::post_mortem::PostMortem;

/// After this many failures in a row, the remedy is not proposed again.
const CONSECUTIVE_REMEDY_FAILURES_MAX: u32 = 2;
/// Failures of a remedy that are older than this are ignored, because the service or the remedy may
/// have changed since.
const FAILURE_TTL_MS: i64 = 86_400_000;

/// Returns the post-mortem about this action for this cause on this service.
pub(crate) fn find_post_mortem<'a>(
    chosen: &ScoredCause,
    action: Option<&Action>,
    context: &'a DiagnosisContext,
) -> Option<&'a PostMortem> {
    let action = action?;
    context
        .post_mortems
        .iter()
        .find(|p| p.is_about(&action.service, chosen.cause, action.kind()))
}

/// Rejects an action that has repeatedly failed to fix the same problem.
pub(crate) fn reject_repeated_failure(
    chosen: &ScoredCause,
    action: Option<&Action>,
    context: &DiagnosisContext,
) -> Result<(), HypothesisRejection> {
    match find_post_mortem(chosen, action, context) {
        Some(p)
            if p.failures_in_a_row >= CONSECUTIVE_REMEDY_FAILURES_MAX
                && context.now.since_ms(p.at) <= FAILURE_TTL_MS =>
        {
            let (remedy, cause, service) = (p.remedy, chosen.profile.description, &p.service.name);
            let (failures, incident) = (p.failures_in_a_row, &p.incident);
            Err(HypothesisRejection::Contradicted(format!(
                "{remedy} did not help with {cause} on {service} the last {failures} times it was \
                 tried ({incident}: {})",
                p.outcome
            )))
        }
        _ => Ok(()),
    }
}

/// Returns one sentence about a post-mortem.
pub(crate) fn describe_post_mortem(p: &PostMortem) -> String {
    let helped = if p.recovered {
        "helped"
    } else {
        "did not help"
    };
    let times = if p.times > 1 {
        format!(", tried {} times", p.times)
    } else {
        String::new()
    };
    format!(
        "post-mortem of {}: {} {helped} ({}){times}",
        p.incident, p.remedy, p.outcome
    )
}
