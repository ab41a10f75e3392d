//! The built-in reasoner. For each candidate service it computes the log-odds of every cause in the
//! catalogue against an unknown cause.

use crate::catalogue::{Catalogue, CauseProfile};
use crate::signs::{
    DiagnosticSign, DiagnosticSignEvaluator, Observation, callees_of, callers_of,
    is_independent_of_request_metrics, symptom_description,
};
use crate::weights;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::diagnosis::{CandidateCause, Hypothesis};
use picket_core::evidence::{Evidence, EvidenceSource};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::DiagnosisContext;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of services to examine, the root first. In a large outage, more
/// would only take more time.
const EXAMINED_SERVICES_MAX: usize = 24;
/// Observations with a smaller log-odds weight are not listed as evidence.
const EVIDENCE_WEIGHT_MIN: f64 = 0.1;

/// A candidate cause on one service, with its score and evidence.
#[derive(Clone, Debug)]
pub struct ScoredCause {
    pub cause: Cause,
    pub profile: &'static CauseProfile,
    pub service: ServiceId,
    /// Log-odds against an unknown cause.
    pub score: f64,
    /// Probability relative to the competing causes and the unknown cause, after applying
    /// [`weights::SOFTMAX_TEMPERATURE`] and [`weights::CONFIDENCE_MAX`].
    pub probability: f64,
    /// The strongest cause that cannot be true at the same time, with its share of the odds.
    pub rival: Option<(Cause, f64)>,
    /// The evidence, strongest first. It gets its ids when this cause is chosen.
    pub evidence: Vec<Evidence>,
    /// Replaces the clause of the profile.
    pub clause: Option<String>,
    /// Summary of the strongest observation that supports this cause.
    pub main_reason: Option<String>,
    /// The symptoms that this cause is based on.
    pub key: BTreeSet<(ServiceId, Symptom)>,
    /// Whether all of its required evidence is present.
    pub is_confirmed: bool,
    /// See [`CauseProfile::is_conclusive`].
    pub is_conclusive: bool,
}

impl ScoredCause {
    pub(crate) const fn excludes_others(&self) -> bool {
        self.is_suspect() && self.is_conclusive
    }

    pub(crate) const fn is_suspect(&self) -> bool {
        self.profile.excludes_others && self.is_confirmed
    }

    /// Converts this into an entry of the diagnosis's ranking.
    #[must_use]
    pub fn to_candidate(&self) -> CandidateCause {
        CandidateCause {
            cause: self.cause,
            service: self.service.clone(),
            probability: self.probability,
        }
    }

    /// Returns a hypothesis that cites all evidence in favour.
    #[must_use]
    pub fn to_hypothesis(&self) -> Hypothesis {
        Hypothesis {
            cause: Some(self.cause),
            service: self.service.clone(),
            probability: self.probability,
            citations: self
                .evidence
                .iter()
                .filter(|e| e.weight > 0.0)
                .map(|e| e.id.clone())
                .collect(),
            reasoner: "evidence".to_owned(),
            tokens: 0,
            cost_usd: 0.0,
        }
    }
}

/// Weighs every cause on every service of the incident and returns them, most probable first. Causes that
/// are far less probable than an unknown one are left out.
#[must_use]
pub fn score_all_causes(
    catalogue: &Catalogue,
    incident: &Incident,
    context: &DiagnosisContext,
) -> Vec<ScoredCause> {
    let shown: BTreeSet<(&ServiceId, Symptom)> = incident
        .anomalies
        .iter()
        .map(|a| (&a.service, a.symptom))
        .collect();
    let mut weighed = Vec::new();
    let mut reach = BTreeMap::new();
    for service in suspected_services(incident).take(EXAMINED_SERVICES_MAX) {
        let observer = DiagnosticSignEvaluator::new(service, incident, context);
        let mut answers: BTreeMap<DiagnosticSign, Observation> = BTreeMap::new();
        let near = ServiceNeighbourhood {
            callers: callers_of(service, incident, context),
            callees: callees_of(service, incident, context),
            failed_node: failed_node(service, incident),
        };
        for profile in catalogue.profiles() {
            if let Some(one) =
                score_cause_on_service(profile, &observer, &mut answers, &shown, &near, context)
            {
                weighed.push(one);
            }
        }
        reach.insert(service.clone(), near);
    }
    if weighed.iter().any(ScoredCause::excludes_others) {
        weighed.retain(ScoredCause::excludes_others);
    }
    let shares: Vec<_> = (0..weighed.len())
        .map(|i| probability_and_strongest_rival(i, &weighed, &reach))
        .collect();
    for (one, (probability, rival)) in weighed.iter_mut().zip(shares) {
        (one.probability, one.rival) = (probability, rival);
    }
    weighed.sort_by(|a, b| {
        b.probability
            .total_cmp(&a.probability)
            .then(b.score.total_cmp(&a.score))
            .then_with(|| (a.cause, &a.service).cmp(&(b.cause, &b.service)))
    });
    weighed
}

/// Returns each service once: the root, the callees whose calls fail, and then the other members.
pub(crate) fn suspected_services(incident: &Incident) -> impl Iterator<Item = &ServiceId> {
    let accused = incident.anomalies.iter().filter_map(|a| a.peer.as_ref());
    let services = [&incident.service]
        .into_iter()
        .chain(accused)
        .chain(&incident.services);
    let mut seen = BTreeSet::new();
    services.filter(move |service| seen.insert(*service))
}

struct ServiceNeighbourhood {
    callers: BTreeSet<ServiceId>,
    callees: BTreeSet<ServiceId>,
    /// The failed node on which the service ran, if there is one.
    failed_node: Option<String>,
}

/// Returns the failed node that an alert of the service names.
fn failed_node(service: &ServiceId, incident: &Incident) -> Option<String> {
    let fails = |node: &ServiceId| {
        incident
            .anomalies
            .iter()
            .any(|a| &a.service == node && a.symptom == Symptom::NodeUnavailable)
    };
    let mut named = incident
        .anomalies
        .iter()
        .filter(|a| &a.service == service)
        .filter_map(|a| a.peer.as_ref());
    named.find(|node| fails(node)).map(|node| node.name.clone())
}

fn score_cause_on_service(
    profile: &'static CauseProfile,
    observer: &DiagnosticSignEvaluator<'_>,
    answers: &mut BTreeMap<DiagnosticSign, Observation>,
    shown: &BTreeSet<(&ServiceId, Symptom)>,
    near: &ServiceNeighbourhood,
    context: &DiagnosisContext,
) -> Option<ScoredCause> {
    let service = observer.service;
    let mut answer = |sign: DiagnosticSign| {
        answers
            .entry(sign)
            .or_insert_with(|| observer.observe(sign))
            .clone()
    };
    // Without pods, nothing in them can be at fault, whatever telemetry suggests.
    let has_no_pods = answer(DiagnosticSign::ScaledToZero).present == Some(true);
    if has_no_pods && !profile.standalone && !profile.applies_without_pods {
        return None;
    }
    if (profile.is_ruled_out)(observer) {
        return None;
    }
    let mut is_confirmed = true;
    for group in profile.key {
        let seen: Vec<_> = group.iter().map(|sign| answer(*sign).present).collect();
        if !seen.contains(&Some(true)) {
            is_confirmed = false;
            // A cause for which the data is missing is no candidate.
            if seen.contains(&None) {
                return None;
            }
        }
    }
    let mut score = profile.prior;
    let mut evidence: Vec<Evidence> = Vec::new();
    let mut add = |weight: f64, text: String, source: EvidenceSource, at| {
        score += weight;
        // One observation can satisfy two signs.
        if let Some(same) = evidence.iter_mut().find(|e| e.text == text) {
            same.weight += weight;
        } else if weight.abs() >= EVIDENCE_WEIGHT_MIN {
            evidence.push(Evidence {
                id: String::new(),
                source,
                text,
                weight,
                at,
                about: Some(service.clone()),
            });
        }
    };
    for row in profile.rows {
        let seen = answer(row.sign);
        match seen.present {
            Some(true) => add(row.present, seen.text, seen.source, seen.at),
            Some(false) => add(row.absent, seen.text, seen.source, seen.at),
            None => {}
        }
    }
    if !profile.standalone {
        if let Some(node) = &near.failed_node {
            add(
                -weights::DECISIVE_WEIGHT,
                format!("{node} failed, and {} ran on it", service.name),
                EvidenceSource::Graph,
                context.now,
            );
        }
        let root = &observer.incident.service;
        let mut of_root = observer.anomalies_of(root);
        if service == root || of_root.any(|a| a.peer.as_ref() == Some(service)) {
            let text = format!("the measurements lead to {}", service.name);
            add(
                weights::ROOT_WEIGHT,
                text,
                EvidenceSource::Graph,
                context.now,
            );
        }
        for (weight, text) in unexplained_symptoms(profile, service, shown, near) {
            add(weight, text, EvidenceSource::Graph, context.now);
        }
    }
    // Drop causes whose odds against an unknown cause are below one in a thousand.
    if score < weights::UNKNOWN_CAUSE_SCORE - 7.0 {
        return None;
    }
    let key = symptoms_supporting_cause(profile, service, shown);
    evidence.sort_by(|a, b| b.weight.abs().total_cmp(&a.weight.abs()));
    Some(ScoredCause {
        cause: profile.cause,
        profile,
        service: service.clone(),
        score,
        probability: 0.0,
        rival: None,
        evidence,
        clause: None,
        main_reason: main_reason(profile, answers),
        key,
        is_confirmed,
        is_conclusive: (profile.is_conclusive)(observer),
    })
}

/// Returns the summary of the strongest observation that supports the cause, excluding those
/// inferred from the call graph. On a tie, the first one wins.
fn main_reason(
    profile: &CauseProfile,
    answers: &BTreeMap<DiagnosticSign, Observation>,
) -> Option<String> {
    use EvidenceSource::{Anomaly, Change, Facts};
    profile
        .rows
        .iter()
        .filter(|row| row.present >= EVIDENCE_WEIGHT_MIN)
        .filter_map(|row| Some((row.present, answers.get(&row.sign)?)))
        .filter(|(_, seen)| {
            seen.present == Some(true) && matches!(seen.source, Anomaly | Change | Facts)
        })
        .reduce(|best, next| if next.0 > best.0 { next } else { best })
        .map(|(_, seen)| seen.summary.clone())
}

fn symptoms_supporting_cause(
    profile: &CauseProfile,
    service: &ServiceId,
    shown: &BTreeSet<(&ServiceId, Symptom)>,
) -> BTreeSet<(ServiceId, Symptom)> {
    let mut key = BTreeSet::new();
    for sign in profile.key.iter().flat_map(|group| group.iter()) {
        let of_sign: &[Symptom] = match sign {
            DiagnosticSign::Shows(symptom) => std::slice::from_ref(symptom),
            DiagnosticSign::TrafficAbove => &[Symptom::TrafficHigh],
            DiagnosticSign::CpuNearLimit => &[Symptom::CpuHigh],
            DiagnosticSign::Degraded | DiagnosticSign::CallersSlow => {
                &[Symptom::LatencyHigh, Symptom::ErrorRateHigh]
            }
            _ => &[],
        };
        key.extend(
            of_sign
                .iter()
                .filter(|s| shown.contains(&(service, **s)))
                .map(|s| (service.clone(), *s)),
        );
    }
    key
}

/// Returns true if a cause on `service` can lead to `symptom` on `at`.
fn cause_explains_symptom(
    cause: &CauseProfile,
    service: &ServiceId,
    near: &ServiceNeighbourhood,
    at: &ServiceId,
    symptom: Symptom,
) -> bool {
    let is_among =
        |own: &[Symptom], usual: &[Symptom]| own.contains(&symptom) || usual.contains(&symptom);
    if at == service {
        return is_among(cause.explains, &weights::EFFECTS_ON_SERVICE);
    }
    (near.callers.contains(at) && is_among(cause.explains_on_callers, &weights::EFFECTS_ON_CALLERS))
        || (near.callees.contains(at)
            && is_among(cause.explains_on_callees, &weights::EFFECTS_ON_CALLEES))
}

/// Returns the symptoms that the cause does not explain, as evidence against it. Their
/// total weight is limited.
fn unexplained_symptoms(
    profile: &CauseProfile,
    service: &ServiceId,
    shown: &BTreeSet<(&ServiceId, Symptom)>,
    near: &ServiceNeighbourhood,
) -> Vec<(f64, String)> {
    assert!(
        !profile.standalone,
        "unexplained symptoms must not count against a directly detected cause"
    );
    let mut left = weights::UNEXPLAINED_PENALTY_CAP;
    let mut found = Vec::new();
    let mut services = BTreeSet::new();
    for (at, symptom) in shown
        .iter()
        .filter(|(_, s)| !is_independent_of_request_metrics(*s))
    {
        if cause_explains_symptom(profile, service, near, at, *symptom)
            || (*at != service && !services.insert(*at))
        {
            continue;
        }
        let weight = if *at == service {
            weights::UNEXPLAINED_SYMPTOM_PENALTY
        } else {
            weights::UNEXPLAINED_SERVICE_PENALTY
        }
        .max(left);
        left -= weight;
        if weight < 0.0 {
            found.push((
                weight,
                format!(
                    "{} on {} would not explain this symptom of {}: {}",
                    profile.description,
                    service.name,
                    at.name,
                    symptom_description(*symptom)
                ),
            ));
        }
    }
    found
}

/// Returns true if the two causes are mutually exclusive, and so compete for probability. Causes
/// that explain different symptoms can both be true.
fn are_mutually_exclusive(
    a: &ScoredCause,
    b: &ScoredCause,
    reach: &BTreeMap<ServiceId, ServiceNeighbourhood>,
) -> bool {
    if a.profile.standalone || b.profile.standalone {
        return false;
    }
    if a.service == b.service {
        return true;
    }
    if a.cause == b.cause && a.profile.spreads_to_callees {
        return false;
    }
    let covers = |x: &ScoredCause, y: &ScoredCause| {
        reach.get(&x.service).is_some_and(|near| {
            !y.key.is_empty()
                && y.key.iter().all(|(at, symptom)| {
                    cause_explains_symptom(x.profile, &x.service, near, at, *symptom)
                })
        })
    };
    covers(a, b) || covers(b, a) || a.key.is_empty() || b.key.is_empty()
}

/// Returns the probability of a cause, normalised over the cause itself, the causes that exclude it
/// and the unknown cause. Also returns the strongest excluding cause with its probability.
fn probability_and_strongest_rival(
    index: usize,
    all: &[ScoredCause],
    reach: &BTreeMap<ServiceId, ServiceNeighbourhood>,
) -> (f64, Option<(Cause, f64)>) {
    let odds = |score: f64| (score / weights::SOFTMAX_TEMPERATURE).exp();
    let own = &all[index];
    let mut others = 0.0;
    let mut strongest: Option<(Cause, f64)> = None;
    for other in all
        .iter()
        .enumerate()
        .filter(|(i, other)| *i != index && are_mutually_exclusive(own, other, reach))
        .map(|(_, other)| other)
    {
        let theirs = odds(other.score);
        others += theirs;
        if strongest.is_none_or(|(_, most)| theirs > most) {
            strongest = Some((other.cause, theirs));
        }
    }
    let mine = odds(own.score);
    let all = mine + others + odds(weights::UNKNOWN_CAUSE_SCORE);
    let most = if own.is_confirmed {
        weights::CONFIDENCE_MAX
    } else {
        weights::UNCONFIRMED_CONFIDENCE_MAX
    };
    (
        (mine / all).min(most),
        strongest.map(|(cause, theirs)| (cause, theirs / all)),
    )
}
