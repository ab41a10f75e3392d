//! Stores the figures behind a diagnosis as fields.

use super::{
    DiagnosticSign, DiagnosticSignEvaluator, RECENT_ROLLOUT_AGE_MAX_MS, describe_measured_and_usual,
};
use picket_core::action::RemediationKind;
use picket_core::anomaly::Anomaly;
use picket_core::details::{BlamedChange, Hang, Measurement, Release};
use picket_core::diagnosis::{Diagnosis, Verdict};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use picket_core::revert::BAD_CHANGE;

/// Call it once the verdict and the ids of the evidence are final.
pub fn add_figures(diagnosis: &mut Diagnosis, incident: &Incident, context: &DiagnosisContext) {
    let Diagnosis {
        verdict,
        evidence,
        details,
        ..
    } = diagnosis;
    let figures = |one: &Anomaly| format!(" ({})", describe_measured_and_usual(one));
    let anomalies = Vec::from_iter(incident.anomalies.iter().map(|one| (one, figures(one))));
    let measured = |one: &Evidence| Some((one.id.clone(), measurement(one, &anomalies)?));
    details.measurements = evidence.iter().filter_map(measured).collect();
    let (cause, service) = match (&*verdict, verdict.remedy()) {
        (_, Some((cause, action))) => (cause, &action.service),
        (Verdict::Cause { cause, service, .. }, None) => (*cause, service),
        _ => return,
    };
    let signs = DiagnosticSignEvaluator::new(service, incident, context);
    let shows = |sign| signs.observe(sign).present == Some(true);
    match cause.remedies() {
        [RemediationKind::SetMemoryLimit] if shows(DiagnosticSign::WorkingSetAtLimit) => {
            details.reached_limit_bytes = signs.readings.and_then(|known| known.memory_limit_bytes);
        }
        [RemediationKind::Scale, ..] if shows(DiagnosticSign::TrafficAbove) => {
            details.load_factor = signs.traffic_ratio()
        }
        [RemediationKind::RolloutRestart] => {
            let contrast = signs.clues().and_then(|clues| clues.contrast());
            details.hang = contrast.map(|found| Hang::OddPods(found.bad_pods.len()));
        }
        _ => {}
    }
    if cause == BAD_CHANGE {
        details.blamed_change = signs.blamed_change(evidence).map(Box::new);
    }
    let is_rollback = verdict
        .remedy()
        .is_some_and(|(_, action)| action.kind() == RemediationKind::Rollback);
    if is_rollback || cause.remedies() == [RemediationKind::Rollback] {
        (details.release, details.seconds_after_release) = signs.release_and_lag_s().unzip();
    }
}

/// Agents write `Observation` as a literal, so it cannot name its anomaly. That is the one whose
/// figures were appended to it.
fn measurement(evidence: &Evidence, anomalies: &[(&Anomaly, String)]) -> Option<Measurement> {
    let quoted = anomalies
        .iter()
        .filter_map(|(one, figures)| Some((*one, evidence.text.strip_suffix(figures.as_str())?)));
    // A caller and its callee can have the same figures.
    let (anomaly, claim) =
        quoted.min_by_key(|(one, claim)| claim.find(&one.service.name).unwrap_or(usize::MAX))?;
    Some(Measurement {
        claim: claim.to_owned(),
        anomaly: Anomaly {
            harm: None,
            ..anomaly.clone()
        },
    })
}

impl DiagnosticSignEvaluator<'_> {
    /// Returns the best suspect, if the evidence is about it.
    fn blamed_change(&self, evidence: &[Evidence]) -> Option<BlamedChange> {
        let failure = self.readings?.failure.as_deref()?;
        let best = failure.suspects.first()?;
        let mut all = evidence.iter();
        all.any(|one| one.source == EvidenceSource::Change && one.at == best.change.at)
            .then(|| BlamedChange::new(best, best.sentence(failure.since)))
    }

    fn release_and_lag_s(&self) -> Option<(Release, i64)> {
        if let Some((change, onset)) = self.rollout_before_first_harm(RECENT_ROLLOUT_AGE_MAX_MS) {
            let release = change.release.clone().unwrap_or_default();
            return Some((release, onset.since_ms(change.at).max(0) / 1000));
        }
        let latest = self.readings?.circumstances.history.latest_release()?;
        let onset = self
            .first_harmful_symptom_onset()
            .unwrap_or(self.incident.onset);
        let lag_ms = onset.since_ms(latest.created?);
        let release = Release {
            revision: Some(latest.number),
            ..Release::default()
        };
        (lag_ms >= 0).then_some((release, lag_ms / 1000))
    }
}
