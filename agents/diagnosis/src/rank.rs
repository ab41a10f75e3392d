//! Ranks the services by how likely each is the root of an incident, with a
//! walk on the service graph.
//!
//! The anomaly score of each service is passed on from callers to callees: a slow service that
//! calls another slow one is probably its victim. Services that deviated first or were changed
//! shortly before get a bonus.

use crate::intervals::window_for_reports_ms;
use crate::signs::{is_local_symptom, latest_change_before};
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
use picket_core::ports::DiagnosisContext;
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Share of a service's score that is passed on to its callees in each round.
const SCORE_SHARE_PASSED_TO_CALLEES: f64 = 0.7;
/// Number of times that scores are propagated from callers to callees. It exceeds the depth of any
/// realistic call chain.
const PROPAGATION_ROUNDS: usize = 12;
/// Anomaly scores are capped at this many standard deviations.
const ANOMALY_SCORE_MAX: f64 = 10.0;
/// Weight of symptoms that come from calling another service. They say more about the
/// callee than about the caller.
const DEPENDENCY_SYMPTOM_WEIGHT: f64 = 0.2;
/// Weight of latency, errors and traffic, which may come from the service or from its callees.
const REQUEST_SYMPTOM_WEIGHT: f64 = 0.6;
/// Bonus for the service that deviated first. It decreases linearly to 0 for services that deviated
/// [`ONSET_BONUS_DECAY_MS`] later.
const EARLIEST_ONSET_BONUS: f64 = 0.5;
const ONSET_BONUS_DECAY_MS: i64 = 120_000;
/// Bonus for a service that was changed within [`CHANGE_WINDOW_MS`] before its first symptom.
const RECENT_CHANGE_BONUS: f64 = 0.5;
const CHANGE_WINDOW_MS: i64 = 600_000;

/// A service, scored by how likely it is to be the incident's root cause.
#[derive(Clone, Debug, PartialEq)]
pub struct RankedService {
    pub service: ServiceId,
    /// 0 to 1, relative to the best service.
    pub score: f64,
    /// The reasons for the score.
    pub reasons: Vec<String>,
}

/// Ranks the services of the incident and those that their dependency symptoms point to, best
/// first. Equal scores are ordered by name.
#[must_use]
pub fn rank_services(incident: &Incident, context: &DiagnosisContext) -> Vec<RankedService> {
    let mut own: BTreeMap<&ServiceId, f64> = incident.services.iter().map(|s| (s, 0.0)).collect();
    let mut onset: BTreeMap<&ServiceId, Timestamp> = BTreeMap::new();
    let mut worst: BTreeMap<&ServiceId, (f64, &str)> = BTreeMap::new();
    for anomaly in &incident.anomalies {
        let score = if anomaly.score.is_finite() {
            anomaly.score.abs().min(ANOMALY_SCORE_MAX) / ANOMALY_SCORE_MAX
        } else {
            1.0
        };
        let weight = symptom_weight(anomaly.symptom) * score;
        *own.entry(&anomaly.service).or_default() += weight;
        if let Some(peer) = &anomaly.peer {
            *own.entry(peer).or_default() += REQUEST_SYMPTOM_WEIGHT * score;
        }
        let first = onset.entry(&anomaly.service).or_insert(anomaly.onset);
        *first = (*first).min(anomaly.onset);
        let most = worst
            .entry(&anomaly.service)
            .or_insert((weight, &anomaly.series));
        if weight > most.0 {
            *most = (weight, &anomaly.series);
        }
    }
    let callees = callees_among(&own, incident, context);
    let mut scores = own.clone();
    for _ in 0..PROPAGATION_ROUNDS {
        let mut next = own.clone();
        for (caller, targets) in &callees {
            let total: f64 = targets.iter().map(|t| own[t]).sum();
            if total <= 0.0 {
                continue;
            }
            for target in targets {
                *next.entry(target).or_default() +=
                    SCORE_SHARE_PASSED_TO_CALLEES * scores[caller] * own[target] / total;
            }
        }
        // Scores stay bounded even if the calls form a cycle, because
        // `SCORE_SHARE_PASSED_TO_CALLEES` is below 1.
        scores = next;
    }
    let earliest = onset.values().min().copied();
    let mut ranked: Vec<_> = scores
        .iter()
        .map(|(service, carried)| {
            let mut reasons = Vec::new();
            let mut score = *carried;
            if let Some((_, series)) = worst.get(service) {
                reasons.push(format!("its largest deviation is in {series}"));
            }
            let from_callers = carried - own[service];
            if from_callers > 0.05 {
                reasons.push("services that call it deviate too".to_owned());
            }
            if let (Some(first), Some(earliest)) = (onset.get(service), earliest) {
                let late = first.since_ms(earliest) as f64
                    / window_for_reports_ms(ONSET_BONUS_DECAY_MS, 3, service, context) as f64;
                score += EARLIEST_ONSET_BONUS * (1.0 - late).max(0.0);
                if late <= 0.0 {
                    reasons.push("it was the first to deviate".to_owned());
                }
                if let Some(change) = latest_change_before(
                    service,
                    ChangeKind::Deployment,
                    *first,
                    CHANGE_WINDOW_MS,
                    context,
                ) {
                    score += RECENT_CHANGE_BONUS;
                    reasons.push(format!("it was changed recently: {}", change.what));
                }
            }
            RankedService {
                service: (*service).clone(),
                score,
                reasons,
            }
        })
        .collect();
    let best = ranked.iter().map(|r| r.score).fold(0.0, f64::max);
    if best > 0.0 {
        ranked.iter_mut().for_each(|r| r.score /= best);
    }
    ranked.sort_by(|a, b| {
        b.score
            .total_cmp(&a.score)
            .then_with(|| a.service.cmp(&b.service))
    });
    ranked
}

fn symptom_weight(symptom: Symptom) -> f64 {
    match symptom {
        Symptom::DependencyLatencyHigh
        | Symptom::DependencyErrorsHigh
        | Symptom::TrafficLow
        | Symptom::ErrorLogsHigh => DEPENDENCY_SYMPTOM_WEIGHT,
        _ if is_local_symptom(symptom) => 1.0,
        _ => REQUEST_SYMPTOM_WEIGHT,
    }
}

/// Returns the direct callees of each service that has a score. Calls that the graph no longer has
/// are taken from the incident's own subgraph.
fn callees_among<'a>(
    own: &BTreeMap<&'a ServiceId, f64>,
    incident: &'a Incident,
    context: &DiagnosisContext,
) -> BTreeMap<&'a ServiceId, BTreeSet<&'a ServiceId>> {
    let mut found: BTreeMap<&ServiceId, BTreeSet<&ServiceId>> = BTreeMap::new();
    for service in own.keys() {
        for callee in context.graph.callees(service) {
            if let Some((known, _)) = own.get_key_value(&callee) {
                found.entry(service).or_default().insert(known);
            }
        }
    }
    let pointed = incident
        .anomalies
        .iter()
        .filter_map(|a| a.peer.as_ref().map(|peer| (&a.service, peer)));
    for (caller, callee) in incident.subgraph.iter().map(|(a, b)| (a, b)).chain(pointed) {
        if own.contains_key(caller) && own.contains_key(callee) && caller != callee {
            found.entry(caller).or_default().insert(callee);
        }
    }
    found
}
