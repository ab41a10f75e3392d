//! Parses a model's answer. Anything that does not match the requested format is rejected.

use super::prompt::{NO_ACTION_ANSWER, UNKNOWN_CAUSE_ANSWER, passage_id, service_id};
use super::question::ModelQuestion;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::ServiceId;
use picket_core::opinion::UnusableReason;
use std::collections::BTreeSet;

/// Maximum size of a model's answer. Any valid answer is far shorter.
const ANSWER_MAX_BYTES: usize = 16 * 1024;

/// A parsed answer. It has not been checked against the evidence yet.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ModelAnswer {
    /// The cause; `None` if the model knows none.
    pub cause: Option<Cause>,
    pub service: ServiceId,
    /// The probability that the model states, 0 to 1. It is not calibrated, so it does not
    /// influence the confidence.
    pub probability: f64,
    /// Ids of the evidence and passages, as in the question.
    pub citations: Vec<String>,
    /// Indices of the cited passages.
    pub passages: BTreeSet<usize>,
    /// The kind of remedy that the model names.
    pub action: Option<RemediationKind>,
}

/// Parses the answer to `question`.
pub(super) fn parse_answer(
    text: &str,
    question: &ModelQuestion,
) -> Result<ModelAnswer, UnusableReason> {
    if text.len() > ANSWER_MAX_BYTES {
        return Err(UnusableReason::TooLong);
    }
    let wrong = |why: &str| UnusableReason::Malformed {
        why: why.to_owned(),
    };
    let value: serde_json::Value =
        serde_json::from_str(text.trim()).map_err(|_| wrong("it is not JSON"))?;
    let object = value
        .as_object()
        .ok_or_else(|| wrong("it is not a JSON object"))?;
    if object.keys().any(|key| {
        !["cause", "service", "probability", "citations", "action"].contains(&key.as_str())
    }) {
        return Err(wrong("it has fields that were not asked for"));
    }
    let text = |key: &str| {
        object
            .get(key)
            .and_then(|v| v.as_str())
            .ok_or_else(|| wrong(&format!("its `{key}` is not a string")))
    };
    let probability = object
        .get("probability")
        .and_then(serde_json::Value::as_f64)
        .ok_or_else(|| wrong("its `probability` is not a number"))?;
    if !probability.is_finite() || !(0.0..=1.0).contains(&probability) {
        return Err(wrong("its `probability` is not between 0 and 1"));
    }
    let cited = object
        .get("citations")
        .and_then(|v| v.as_array())
        .ok_or_else(|| wrong("its `citations` are not a list"))?;
    let citations: Vec<String> = cited
        .iter()
        .filter_map(|v| v.as_str().map(str::to_owned))
        .collect();
    if citations.len() != cited.len() {
        return Err(wrong("a citation is not a string"));
    }
    let cause = parse_catalogue_value(
        text("cause")?,
        UNKNOWN_CAUSE_ANSWER,
        |name| question.catalogue.find_by_name(name),
        "cause",
    )?;
    let mut offered = question.actions.iter().copied();
    let action = parse_catalogue_value(
        text("action")?,
        NO_ACTION_ANSWER,
        |name| offered.find(|kind| kind.as_str() == name),
        "action",
    )?;
    let service = text("service")?;
    let place = (0..question.services.len())
        .find(|i| service_id(*i) == service)
        .ok_or_else(|| not_in_catalogue_error("service"))?;
    let evidence: BTreeSet<_> = question.evidence.iter().map(|e| e.id.as_str()).collect();
    let passages: BTreeSet<_> = (0..question.passages.len())
        .filter(|i| citations.contains(&passage_id(*i)))
        .collect();
    let passage_ids: BTreeSet<_> = passages.iter().map(|i| passage_id(*i)).collect();
    let exists = |id: &String| evidence.contains(id.as_str()) || passage_ids.contains(id);
    if !citations.iter().all(exists)
        || (cause.is_some() && !citations.iter().any(|id| evidence.contains(id.as_str())))
    {
        return Err(UnusableReason::Uncited);
    }
    Ok(ModelAnswer {
        cause,
        service: question.services[place].clone(),
        probability,
        citations,
        passages,
        action,
    })
}

fn not_in_catalogue_error(what: &str) -> UnusableReason {
    // Do not quote the model's answer: it may contain untrusted text, and this error is stored and
    // shown to operators.
    UnusableReason::OffCatalogue {
        why: format!("its {what} is not one of the offered values"),
    }
}

fn parse_catalogue_value<T>(
    text: &str,
    nothing: &str,
    find: impl FnOnce(&str) -> Option<T>,
    what: &str,
) -> Result<Option<T>, UnusableReason> {
    match find(text) {
        None if text == nothing => Ok(None),
        None => Err(not_in_catalogue_error(what)),
        found => Ok(found),
    }
}
