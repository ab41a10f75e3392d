//! The question to a model. It contains the incident's services, calls and evidence and the
//! passages that were found, but not the built-in reasoner's conclusions.

use crate::catalogue::Catalogue;
use crate::reason::ScoredCause;
use crate::signs::{describe_measured_and_usual, symptom_description};
use crate::size::default_remedy_for;
use picket_core::action::RemediationKind;
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::knowledge::Passage;
use picket_core::ports::DiagnosisContext;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Maximum number of services that a model is told about.
pub(super) const SERVICES_MAX: usize = 24;
/// Maximum number of pieces of evidence that a model gets.
pub(super) const EVIDENCE_MAX: usize = 48;
/// The model receives the evidence for and against this many of the top candidate causes.
const CANDIDATES_SHOWN_TO_MODEL: usize = 8;
/// Number of candidates kept for checking the answer.
const CANDIDATES_KEPT_FOR_VALIDATION: usize = 32;
/// Maximum number of passages that a model gets.
pub(super) const PASSAGES_MAX: usize = 6;

/// The incident data sent to a language model, and the candidates used to validate its answer.
#[derive(Clone, Debug)]
pub struct ModelQuestion {
    /// The causes that may be named.
    pub catalogue: Catalogue,
    /// The services that may be named; the first one has the id `s1`.
    pub services: Vec<ServiceId>,
    /// Calls between them (caller, callee), as indices into `services`.
    pub calls: Vec<(usize, usize)>,
    /// The observations, oldest first, with the ids `e1`, `e2`, …. Their weights are 0, because the
    /// weights are the built-in reasoner's opinion.
    pub evidence: Vec<Evidence>,
    /// Passages from runbooks and post-mortems; the first one has the id `r1`.
    pub passages: Vec<Passage>,
    /// Kinds of remedies that can be computed for some cause on one of the services.
    pub actions: BTreeSet<RemediationKind>,
    /// When the question is asked, in event time.
    pub at: Timestamp,
    /// The built-in reasoner's candidate causes, kept to validate the answer. They are not sent to
    /// the model.
    pub(super) weighed: Vec<ScoredCause>,
}

impl ModelQuestion {
    /// Builds a question about the current state of `incident`.
    #[must_use]
    pub fn for_incident(
        catalogue: &Catalogue,
        incident: &Incident,
        context: &DiagnosisContext,
        weighed: &[ScoredCause],
        passages: Vec<Passage>,
    ) -> Self {
        let services = services_to_show(incident, weighed);
        let place = |service: &ServiceId| services.iter().position(|s| s == service);
        let calls: BTreeSet<_> = incident
            .subgraph
            .iter()
            .filter_map(|(a, b)| Some((place(a)?, place(b)?)))
            .collect();
        let mut known = BTreeSet::new();
        let passages = passages
            .into_iter()
            .filter(|p| known.insert((p.document.clone(), p.heading.clone(), p.text.clone())));
        Self {
            catalogue: catalogue.clone(),
            calls: calls.into_iter().collect(),
            evidence: evidence_to_show(incident, weighed),
            passages: passages.take(PASSAGES_MAX).collect(),
            actions: services
                .iter()
                .flat_map(|s| {
                    catalogue
                        .profiles()
                        .filter_map(|c| default_remedy_for(c, s, context))
                })
                .map(|a| a.kind())
                .collect(),
            at: context.now,
            weighed: weighed
                .iter()
                .take(CANDIDATES_KEPT_FOR_VALIDATION)
                .cloned()
                .collect(),
            services,
        }
    }
}

fn services_to_show(incident: &Incident, weighed: &[ScoredCause]) -> Vec<ServiceId> {
    let peers = incident.anomalies.iter().filter_map(|a| a.peer.as_ref());
    let mut found: Vec<ServiceId> = Vec::new();
    for service in incident
        .services
        .iter()
        .chain(peers)
        .chain(weighed.iter().map(|w| &w.service))
    {
        if found.len() < SERVICES_MAX && !found.contains(service) {
            found.push(service.clone());
        }
    }
    found
}

/// Returns only observations. The rank of a service and the unexplained symptoms are the built-in
/// reasoner's conclusions, and would bias the model.
fn evidence_to_show(incident: &Incident, weighed: &[ScoredCause]) -> Vec<Evidence> {
    let observed =
        |e: &&Evidence| e.source != EvidenceSource::Graph && e.source != EvidenceSource::Knowledge;
    let of_candidates = weighed
        .iter()
        .take(CANDIDATES_SHOWN_TO_MODEL)
        .flat_map(|w| w.evidence.iter())
        .filter(observed)
        .cloned();
    let of_anomalies = incident.anomalies.iter().map(|a| Evidence {
        id: String::new(),
        source: EvidenceSource::Anomaly,
        text: format!(
            "{}: {} ({})",
            a.service.name,
            symptom_description(a.symptom),
            describe_measured_and_usual(a)
        ),
        weight: 0.0,
        at: a.last_seen,
    });
    let mut texts = BTreeSet::new();
    let mut found: Vec<_> = of_candidates
        .chain(of_anomalies)
        .filter(|e| texts.insert(e.text.clone()))
        .take(EVIDENCE_MAX)
        .collect();
    found.sort_by(|a, b| a.at.cmp(&b.at).then_with(|| a.text.cmp(&b.text)));
    for (index, one) in found.iter_mut().enumerate() {
        one.id = format!("e{}", index + 1);
        one.weight = 0.0;
    }
    found
}
