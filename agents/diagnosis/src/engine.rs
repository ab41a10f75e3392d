//! The evidence engine. [`EvidenceEngine::diagnose_sync`] lists its stages in order.

mod approval;
mod causes;
mod choice;
mod leads;
mod notes;
mod report;
mod search;
mod shared_fault;

pub use approval::reason_of_suspects;

use crate::calibration::Calibrator;
use crate::catalogue::{Catalogue, CauseProfile};
use crate::intervals::window_for_reports_ms;
use crate::mitigation::{Facts, objections_to_request};
use crate::reason::{ScoredCause, score_all_causes};
use crate::retrieve::Retriever;
use picket_core::action::{Action, Reversibility};
use picket_core::anomaly::Anomaly;
use picket_core::diagnosis::Diagnosis;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, DiagnosticEngine, PortResult};
use std::sync::Arc;

/// Thresholds for naming a cause.
#[derive(Clone, Debug, PartialEq)]
pub struct EngineSettings {
    /// Calibrated confidence needed to name a cause, 0 to 1.
    pub min_confidence: f64,
    /// Replaces `min_confidence` for a cause whose remedy cannot be undone.
    pub min_confidence_irreversible: f64,
    /// Maximum age of evidence, in ms. For a service that reports rarely, it is extended to three
    /// of its reporting intervals.
    pub evidence_ttl_ms: i64,
    /// An incident counts as self-healing once its measurements have shown no impact for this long.
    /// The default covers slightly more than two measurement windows.
    pub fading_ms: i64,
    /// A rollout is not named as the cause until it is at least this old.
    pub rollout_grace_ms: i64,
    /// Replaces `rollout_grace_ms` while the rollout is still replacing pods.
    pub rollout_settles_ms: i64,
    /// Number of passages to request from the knowledge base.
    pub top_k: usize,
}

impl Default for EngineSettings {
    fn default() -> Self {
        Self {
            min_confidence: 0.85,
            min_confidence_irreversible: 0.90,
            evidence_ttl_ms: 120_000,
            fading_ms: 12_000,
            rollout_grace_ms: 45_000,
            rollout_settles_ms: 45_000,
            top_k: 12,
        }
    }
}

/// The built-in [`DiagnosticEngine`]. It makes no external calls, costs nothing and gives the same
/// result for the same input.
///
/// It leaves [`Diagnosis::latency_ms`] at 0, because this crate has no clock; the
/// caller measures the time.
#[derive(Clone, Debug)]
pub struct EvidenceEngine {
    catalogue: Catalogue,
    retriever: Arc<Retriever>,
    settings: EngineSettings,
}

impl EvidenceEngine {
    #[must_use]
    pub const fn new(
        catalogue: Catalogue,
        retriever: Arc<Retriever>,
        settings: EngineSettings,
    ) -> Self {
        Self {
            catalogue,
            retriever,
            settings,
        }
    }

    #[must_use]
    pub fn retriever(&self) -> Arc<Retriever> {
        self.retriever.clone()
    }

    /// Diagnoses an incident.
    ///
    /// # Errors
    /// Returns an error if the retriever's embedder fails.
    pub fn diagnose_sync(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        let fresh = self.without_stale_anomalies(incident, context);
        let of_root = shared_fault::own_part_of_root(&fresh);
        let mut inquiry = self.gather_facts(of_root.as_ref().unwrap_or(&fresh), context)?;

        let mut candidates = vec![inquiry.best_cause()?];
        candidates.extend(inquiry.playbook());
        candidates.extend(inquiry.mitigations());

        let mut choice = inquiry.choose(candidates)?;
        if of_root.is_some() {
            shared_fault::spare_victims(&mut choice, &fresh, &inquiry);
        }

        tracing::debug!(incident = %incident.id, decided = ?choice.decided, "Chose a step");
        let reasons = inquiry.approval_reasons(&choice, incident);

        let mut diagnosis = inquiry.report(&choice, reasons, &fresh)?;
        crate::team::cite_team_runbooks(&self.retriever, &fresh, &mut diagnosis)?;
        Ok(notes::with_notes(diagnosis, incident, context))
    }

    fn gather_facts<'a>(
        &'a self,
        incident: &'a Incident,
        context: &'a DiagnosisContext,
    ) -> PortResult<Inquiry<'a>> {
        let mut inquiry = Inquiry {
            engine: self,
            incident,
            context,
            calibrator: Calibrator::fit(&context.reliability.to_samples()),
            weighed: Vec::new(),
            facts: None,
        };
        if incident
            .anomalies
            .iter()
            .any(Anomaly::is_observed_long_enough)
        {
            inquiry.weighed = score_all_causes(&self.catalogue, incident, context);
            inquiry.facts = inquiry.facts_from(&incident.service, Some(&self.retriever))?;
        }
        Ok(inquiry)
    }

    /// Removes anomalies that are too old to be evidence, and those that began after `context.now`,
    /// for which the data is incomplete. Alerts are kept until they are resolved.
    ///
    /// As long as the newest anomaly is fresh, the age of the others is measured from its
    /// timestamp. Anomalies that were seen together thus expire together, which keeps the diagnosis
    /// stable.
    fn without_stale_anomalies(&self, incident: &Incident, context: &DiagnosisContext) -> Incident {
        let mut fresh = incident.clone();
        let ttl_ms = |a: &Anomaly| {
            window_for_reports_ms(self.settings.evidence_ttl_ms, 3, &a.service, context)
        };
        let measured = incident
            .anomalies
            .iter()
            .filter(|a| a.alert_level().is_none() && a.onset <= context.now);
        let newest = measured
            .filter(|a| context.now.since_ms(a.last_seen) <= ttl_ms(a))
            .map(|a| a.last_seen.min(context.now))
            .max();
        let is_fresh = |a: &Anomaly| {
            a.onset <= context.now
                && newest.is_some_and(|newest| newest.since_ms(a.last_seen) <= ttl_ms(a))
        };
        fresh
            .anomalies
            .retain(|a| a.alert_level().is_some() || is_fresh(a));
        keep_what_explains_harm(&mut fresh.anomalies);
        fresh
    }

    /// Returns the confidence needed to name this cause, 0 to 1.
    pub(crate) fn required_confidence(&self, cause: &CauseProfile) -> f64 {
        match cause.remedies.first().map(|kind| kind.reversibility()) {
            Some(Reversibility::None) => self
                .settings
                .min_confidence
                .max(self.settings.min_confidence_irreversible),
            _ => self.settings.min_confidence,
        }
    }
}

/// What all stages know about one incident.
struct Inquiry<'a> {
    engine: &'a EvidenceEngine,
    incident: &'a Incident,
    context: &'a DiagnosisContext,
    /// It is fitted to earlier diagnoses that were graded. Without any, it changes no probability.
    calibrator: Calibrator,
    /// The most probable first.
    weighed: Vec<ScoredCause>,
    /// `None` without harm, and for an agent without mitigations.
    facts: Option<Facts<'a>>,
}

impl<'a> Inquiry<'a> {
    fn facts_from(
        &self,
        start: &ServiceId,
        retriever: Option<&Retriever>,
    ) -> PortResult<Option<Facts<'a>>> {
        if self.context.mitigations.permitted.is_empty() {
            return Ok(None);
        }
        let scene = (self.incident, self.context);
        Facts::gather(start, scene, &self.engine.settings, retriever)
    }

    /// Returns the facts as they look from a workload.
    fn facts_at(&self, workload: &ServiceId) -> PortResult<Option<Facts<'a>>> {
        if *workload == self.incident.service {
            return Ok(self.facts.clone());
        }
        self.facts_from(workload, Some(&self.engine.retriever))
    }

    fn confidence(&self, cause: &ScoredCause) -> f64 {
        self.calibrator.apply(cause.probability)
    }

    fn is_sure(&self, cause: &ScoredCause) -> bool {
        self.confidence(cause) >= self.engine.required_confidence(cause.profile)
    }
}

impl DiagnosticEngine for EvidenceEngine {
    fn objections(
        &self,
        action: &Action,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Option<Vec<String>>> {
        objections_to_request(action, (incident, context), &self.settings, &self.retriever)
    }

    async fn diagnose(
        &self,
        incident: &Incident,
        context: &DiagnosisContext,
    ) -> PortResult<Diagnosis> {
        self.diagnose_sync(incident, context)
    }
}

/// Work left undone and a burning budget follow from any other harm, and say nothing about its
/// cause. If they are the only harm, figures that have recovered must not earn a remedy.
fn keep_what_explains_harm(anomalies: &mut Vec<Anomaly>) {
    let follows = |a: &Anomaly| a.harm.is_some() && !a.symptom.is_built_in();
    let hurts = |a: &&Anomaly| a.is_noticeable() && !a.is_harmless_now();
    let harmful = anomalies.iter().filter(hurts);
    let has_harm = harmful.clone().next().is_some();
    let has_other = harmful.clone().any(|a| !follows(a));
    let is_undone = harmful.clone().any(|a| WORK_UNDONE.contains(&a.symptom));
    if has_other || !has_harm {
        anomalies.retain(|a| !follows(a));
    } else {
        // A slight deviation can burn a strict budget.
        anomalies.retain(|a| !a.is_harmless_now() || (a.is_harmless() && !is_undone));
    }
}
