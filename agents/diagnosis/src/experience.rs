//! Uses Picket's own post-mortems: cites them as evidence, and rejects a remedy
//! that has repeatedly failed.

use crate::reason::ScoredCause;
use crate::validate::HypothesisRejection;
use picket_core::action::Action;
use picket_core::cause::Cause;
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
    let cause = (chosen.cause, chosen.profile.description);
    let why = action.and_then(|action| repeated_failure(cause, action, context));
    why.map_or(Ok(()), |why| Err(HypothesisRejection::Contradicted(why)))
}

pub(crate) fn repeated_failure(
    (cause, description): (Cause, &str),
    action: &Action,
    context: &DiagnosisContext,
) -> Option<String> {
    let p = context.post_mortems.iter().find(|p| {
        p.is_about(&action.service, cause, action.kind())
            && p.failures_in_a_row >= CONSECUTIVE_REMEDY_FAILURES_MAX
            && context.now.since_ms(p.at) <= FAILURE_TTL_MS
    })?;
    Some(format!(
        "{} did not help with {description} on {} the last {} times it was tried ({}: {})",
        p.remedy.noun(),
        p.service.name,
        p.failures_in_a_row,
        p.incident,
        p.outcome
    ))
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
        p.incident,
        p.remedy.noun(),
        p.outcome
    )
}
