//! Combines the models' opinions with the built-in reasoner's result.
//!
//! The models are not calibrated on Picket's incidents, and their input may contain text that
//! was written to influence them. So an opinion never raises the confidence: the evidence alone
//! must be strong enough for an action. An opinion may lower it, because the worst result is
//! that an action is not taken.

use crate::catalogue::Catalogue;
use crate::engine::IncidentAnalysis;
use crate::sentence;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::opinion::{ModelAgreement, ModelOpinion};

/// Multiplies the odds of the diagnosis if a model names another cause that the evidence allows. A
/// model that is right two times in three disagrees with a wrong diagnosis three times as often as
/// with a correct one. Agreement by chance is negligible, because there are thirteen causes and
/// several services.
const ODDS_FACTOR_IF_MODEL_DISAGREES: f64 = 1.0 / 3.0;
/// Factor for the odds if a model answers that the cause is unknown. In log-odds, it is half of
/// `ODDS_FACTOR_IF_MODEL_DISAGREES`.
const ODDS_FACTOR_IF_MODEL_UNSURE: f64 = 0.577;

/// Adds the opinions to the diagnosis. `needed` is the confidence needed to name its cause, 0 to 1.
pub(super) fn apply_model_opinions(
    catalogue: &Catalogue,
    analysis: IncidentAnalysis,
    opinions: Vec<ModelOpinion>,
    needed: f64,
) -> Diagnosis {
    let mut diagnosis = analysis.diagnosis;
    diagnosis.cost_usd = opinions.iter().map(|o| o.cost_usd).sum();
    let answered: Vec<_> = opinions
        .iter()
        .filter(|o| {
            !matches!(
                o.stance,
                ModelAgreement::Pending | ModelAgreement::Unusable { .. }
            )
        })
        .collect();
    diagnosis.reasoner = answered
        .iter()
        .fold(diagnosis.reasoner, |all, o| format!("{all}, {}", o.model));
    if let Some((cause, service)) = diagnosis.verdict.certain_cause() {
        let chosen = analysis
            .weighed
            .iter()
            .find(|one| one.cause == cause && one.service == *service)
            .expect("the diagnosed cause must be one of the scored candidates");
        let has_remedy = diagnosis.verdict.remedy().is_some();
        if has_remedy && opinions.iter().any(|o| o.stance == ModelAgreement::Pending) {
            diagnosis.verdict = Verdict::Abstained {
                why: Abstention::AwaitingOpinion,
            };
        } else {
            diagnosis.confidence = confidence_after_opinions(diagnosis.confidence, &opinions);
            if diagnosis.confidence < needed {
                let other = opinions.iter().find_map(|o| match o.stance {
                    ModelAgreement::Disagrees { cause, .. } => Some(cause),
                    _ => None,
                });
                let percent = (diagnosis.confidence * 100.0).floor() as u8;
                let why = other.map_or(Abstention::LowConfidence { percent }, |other| {
                    Abstention::Ambiguous {
                        between: [cause, other],
                    }
                });
                diagnosis.verdict = Verdict::Abstained { why };
            }
        }
        if matches!(diagnosis.verdict, Verdict::Abstained { .. }) {
            diagnosis.documents.clear();
            // The candidate stays first in the ranking, but the sentence no longer
            // mentions the proposed action.
            let why = if diagnosis.confidence < needed {
                "the models' opinions lower the confidence too much"
            } else {
                "the models have not answered yet"
            };
            diagnosis.sentence = sentence::describe_withheld_action(&analysis.fresh, chosen, why);
        }
    }
    let words: Vec<_> = opinions
        .iter()
        .map(|opinion| describe_opinion(catalogue, opinion))
        .collect();
    if !words.is_empty() {
        diagnosis.add_warning(&format!("({}.)", words.join("; ")));
    }
    diagnosis.opinions = opinions;
    diagnosis
}

/// Returns the confidence after the opinions were applied; it is never higher than before.
fn confidence_after_opinions(confidence: f64, opinions: &[ModelOpinion]) -> f64 {
    let factor: f64 = opinions
        .iter()
        .map(|o| match o.stance {
            ModelAgreement::Disagrees { .. } => ODDS_FACTOR_IF_MODEL_DISAGREES,
            ModelAgreement::Unknown => ODDS_FACTOR_IF_MODEL_UNSURE,
            _ => 1.0,
        })
        .product();
    if factor >= 1.0 {
        return confidence;
    }
    let odds = confidence / (1.0 - confidence).max(f64::EPSILON) * factor;
    odds / (1.0 + odds)
}

/// Describes an opinion. The text is part of the proposal and so of the audit log.
fn describe_opinion(catalogue: &Catalogue, opinion: &ModelOpinion) -> String {
    let model = &opinion.model;
    match &opinion.stance {
        ModelAgreement::Pending => format!("{model} is being asked"),
        ModelAgreement::Agrees => format!("{model} agrees"),
        ModelAgreement::Compatible { cause, service } => format!(
            "{model} also sees {} on {}",
            catalogue.describe(*cause),
            service.name
        ),
        ModelAgreement::Disagrees { cause, service } => format!(
            "{model} sees {} on {} instead",
            catalogue.describe(*cause),
            service.name
        ),
        ModelAgreement::Unknown => format!("{model} names no cause"),
        ModelAgreement::Suggests { cause, service } => format!(
            "{model} suggests {} on {}",
            catalogue.describe(*cause),
            service.name
        ),
        ModelAgreement::Unusable { why } => format!("{model} was not used: {why}"),
    }
}
