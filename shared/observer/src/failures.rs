//! Finds the changes that may explain each current failure, and keeps the reverts and the steps of
//! restores that are on offer.

use picket_core::action::{Action, Digest, Remediation};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::blind_spot::BlindSpot;
use picket_core::change::{ChangeType, ObjectChange, WayBack};
use picket_core::cluster_problem::is_about_unreached_pods;
use picket_core::cluster_problem::{ClusterProblem, FailureSigns, Impact, SuspectedFailure};
use picket_core::facts::ServiceFacts;
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::outcome::Outcome;
use picket_core::ports::ClusterReader;
use picket_core::revert::{OFFERS_MAX, Revert};
use picket_core::steps::{ATTESTED_MAX, ObjectStep};
use picket_core::time::Timestamp;
use picket_detection::edges::CallEdgeFinder;
use picket_inventory::suspects::Restore;
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of workloads in one search. Failures that telemetry shows come first, then
/// the worst problems.
const FAILURES_MAX: usize = 500;
/// Keeps the record of a workload or an incident far below the bus's limit.
const SUSPECTS_MAX: usize = 5;
/// The same for a caller of many applications that fail.
const APPLICATIONS_MAX: usize = 3;
/// An offer outlasts its failure by this long, so that a symptom that comes and goes does not make
/// an approved revert fail.
const OFFER_LINGERS_MS: i64 = 2 * 60_000;

/// What the observer knows about a cluster when it searches.
pub(super) struct Observations<'a> {
    /// Worst first.
    pub problems: &'a [ClusterProblem],
    pub anomalies: Vec<&'a Anomaly>,
    pub graph: &'a ServiceGraph,
    pub edges: &'a CallEdgeFinder,
    pub facts: &'a BTreeMap<ServiceId, ServiceFacts>,
}

#[derive(Debug, Default)]
pub(super) struct SuspectedFailures {
    /// By the workload, or other object, that fails.
    found: BTreeMap<ServiceId, SuspectedFailure>,
    /// The workloads that stand in for an object with a problem, which has no readings.
    stand_ins: BTreeMap<ServiceId, ServiceId>,
    /// The callees of each failing workload. The graph forgets calls that no longer arrive.
    callees: BTreeMap<ServiceId, BTreeSet<ServiceId>>,
    offers: Offers,
    /// Whether the last search reached [`FAILURES_MAX`].
    is_full: bool,
}

/// By the workload that they are for.
type Offers = BTreeMap<ServiceId, BTreeMap<Digest, Offer>>;

/// A revert, or one step of a restore.
#[derive(Debug, Default)]
struct Offer {
    is_step: bool,
    at: Timestamp,
    /// Whose failures it should end.
    failing: BTreeSet<ServiceId>,
    also_changes: Vec<ServiceId>,
}

impl SuspectedFailures {
    pub fn blind_spot(&self) -> Option<BlindSpot> {
        self.is_full.then(|| {
            BlindSpot::new(
                "suspects_limit",
                format!("Picket looks for the guilty change of only {FAILURES_MAX} failures."),
                "Repair or delete broken workloads, or narrow `mesh.clusters[].namespaces`.",
            )
        })
    }

    pub const fn found(&self) -> &BTreeMap<ServiceId, SuspectedFailure> {
        &self.found
    }

    /// Returns the failure to publish with a workload's readings.
    pub fn of(&self, workload: &ServiceId) -> Option<&SuspectedFailure> {
        let of_object = || self.found.get(self.stand_ins.get(workload)?);
        self.found.get(workload).or_else(of_object)
    }

    pub fn reverts_of(&self, workload: &ServiceId) -> BTreeSet<Digest> {
        self.newest_offers(workload, false, OFFERS_MAX)
    }

    pub fn restores_of(&self, workload: &ServiceId) -> BTreeSet<Digest> {
        self.newest_offers(workload, true, ATTESTED_MAX)
    }

    fn newest_offers(&self, workload: &ServiceId, is_step: bool, max: usize) -> BTreeSet<Digest> {
        let mut offers: Vec<_> = self.offers.get(workload).into_iter().flatten().collect();
        offers.retain(|(_, offer)| offer.is_step == is_step);
        offers.sort_by_key(|(_, offer)| std::cmp::Reverse(offer.at));
        let newest = offers.into_iter().take(max);
        newest.map(|(digest, _)| digest.clone()).collect()
    }

    /// Returns the digests of the offers that change a workload other than their target.
    pub fn reverts_by_other_user(&self) -> BTreeMap<ServiceId, BTreeSet<Digest>> {
        let mut found: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (digest, offer) in self.offers.values().flatten() {
            for user in &offer.also_changes {
                found
                    .entry(user.clone())
                    .or_default()
                    .insert(digest.clone());
            }
        }
        found
    }

    /// Offers a workload's whole difference from its last good state, for a person who asks.
    pub fn offer_restore(&mut self, workload: &ServiceId, restore: &Restore, now: Timestamp) {
        for step in &restore.steps {
            offer_step(&mut self.offers, workload, step, &restore.also_changes, now);
        }
    }

    /// Returns the workloads of a revert or a restore, and those whose failures it should end.
    pub fn explained_by(&self, action: &Action) -> BTreeSet<ServiceId> {
        let steps = action.remediation.steps().iter().map(ObjectStep::digest);
        let revert = action.remediation.revert().map(Revert::digest);
        let digests: Vec<_> = steps.chain(revert).collect();
        let mut found = action.workloads();
        for (workload, offers) in &self.offers {
            // A revert restarts only its target, so it ends no failure of the other users.
            let counts = |offer: &&Offer| offer.is_step || *workload == action.service;
            for offer in digests
                .iter()
                .filter_map(|it| offers.get(it))
                .filter(counts)
            {
                found.extend(offer.failing.iter().cloned());
            }
        }
        found
    }

    /// Returns the grade of a revert or a restore if a change that it took back was made again.
    /// The failures that follow are no harm of the action, and nothing is left to undo.
    pub fn grade_if_repeated(&self, remediation: &Remediation) -> Option<Outcome> {
        let suspects = self.found.values().flat_map(|failure| &failure.suspects);
        let (actor, object) = suspects
            .filter(|one| takes_back(remediation, &one.change))
            .find_map(|one| Some((one.repeated_by.as_ref()?, &one.change.object)))?;
        let (kind, name) = (&object.kind, &object.name);
        Some(Outcome::NoEffect {
            why: format!("the repair did not last: {actor} changed {kind} {name} again"),
        })
    }

    pub async fn search<R: ClusterReader>(
        &mut self,
        reader: &R,
        seen: &Observations<'_>,
        now: Timestamp,
    ) {
        let mut failing: BTreeMap<&ServiceId, Signs<'_>> = BTreeMap::new();
        for anomaly in &seen.anomalies {
            let signs = failing.entry(&anomaly.service).or_default();
            signs.anomalies.push(anomaly);
        }
        for problem in seen.problems {
            if failing.len() < FAILURES_MAX || failing.contains_key(&problem.workload) {
                failing.entry(&problem.workload).or_default().problem = Some(problem);
            }
        }
        // What cuts a failing workload off explains more than its own trouble does.
        for problem in seen.problems.iter().filter(|problem| cuts_off(problem)) {
            for victim in &problem.affected {
                failing
                    .entry(victim)
                    .and_modify(|signs| signs.problem = Some(problem));
            }
        }
        self.callees.retain(|id, _| failing.contains_key(id));
        self.is_full = failing.len() >= FAILURES_MAX;
        self.found.clear();
        self.stand_ins.clear();
        for (workload, signs) in failing.into_iter().take(FAILURES_MAX) {
            let callees = self.callees.entry(workload.clone()).or_default();
            callees.extend(seen.graph.callees(workload));
            for signs in signs.by_application() {
                let calls = FailureSigns {
                    workload: workload.clone(),
                    callees: signs.failing_callees(callees, seen.facts),
                    hosts: seen.edges.failed_hosts(workload),
                    callers: seen.graph.callers(workload),
                    ..FailureSigns::default()
                };
                let Some(failure) = signs.explain(reader, &calls).await else {
                    continue;
                };
                if !seen.facts.contains_key(workload) {
                    self.stand_ins
                        .insert(failure.suspects[0].workload.clone(), workload.clone());
                }
                if let Some(known) = self.found.get_mut(workload) {
                    known.suspects.extend(failure.suspects);
                    known.suspects.truncate(APPLICATIONS_MAX * SUSPECTS_MAX);
                } else {
                    self.found.insert(workload.clone(), failure);
                }
            }
        }
        self.update_offers(now);
    }

    fn update_offers(&mut self, now: Timestamp) {
        for (workload, failure) in &self.found {
            for suspect in &failure.suspects {
                for step in suspect.restore_steps() {
                    let (target, users) = (&suspect.workload, &suspect.also_changes);
                    let offer = offer_step(&mut self.offers, target, step, users, now);
                    offer.failing.insert(workload.clone());
                }
                let WayBack::Revert(revert) = &suspect.way_back else {
                    continue;
                };
                let offers = self.offers.entry(suspect.workload.clone()).or_default();
                // A change that is made again can have the same digest as before.
                if suspect.repeated_by.is_some() {
                    offers.remove(&revert.digest());
                    continue;
                }
                let offer = offers.entry(revert.digest()).or_default();
                offer.at = now;
                offer.also_changes.clone_from(&suspect.also_changes);
                offer.failing.insert(workload.clone());
            }
        }
        self.offers.retain(|_, offers| {
            offers.retain(|_, offer| now.since_ms(offer.at) <= OFFER_LINGERS_MS);
            !offers.is_empty()
        });
    }
}

/// Returns true if a revert or a restore writes the fields of the change.
fn takes_back(remediation: &Remediation, change: &ObjectChange) -> bool {
    let (changed, fields) = (&change.object, &change.fields);
    if let Some(revert) = remediation.revert() {
        return revert.object == *changed && revert.fields.iter().all(|it| fields.contains(it));
    }
    remediation.steps().iter().any(|step| {
        let own = &step.object;
        let mut edits = step.edits.iter();
        // An object that is made again has another UID.
        (&own.kind, &own.namespace, &own.name) == (&changed.kind, &changed.namespace, &changed.name)
            && (change.change_type != ChangeType::Edited
                || edits.any(|edit| fields.iter().any(|it| it.path.overlaps(&edit.path))))
    })
}

fn offer_step<'a>(
    offers: &'a mut Offers,
    workload: &ServiceId,
    step: &ObjectStep,
    users: &[ServiceId],
    now: Timestamp,
) -> &'a mut Offer {
    let own = offers.entry(workload.clone()).or_default();
    let offer = own.entry(step.digest()).or_default();
    offer.is_step = true;
    offer.at = now;
    if !step.is_of(workload) {
        offer.also_changes = users.to_vec();
    }
    offer
}

/// What shows that one workload fails.
#[derive(Default)]
struct Signs<'a> {
    problem: Option<&'a ClusterProblem>,
    anomalies: Vec<&'a Anomaly>,
}

impl Signs<'_> {
    /// Divides the signs of a caller whose calls to several other namespaces fail, so that the
    /// suspect of one application does not hide that of another.
    fn by_application(self) -> Vec<Self> {
        let mut parts: BTreeMap<&str, Self> = BTreeMap::new();
        for &anomaly in &self.anomalies {
            let namespace = anomaly.peer.as_ref().map(|peer| peer.namespace.as_str());
            if let Some(other) =
                namespace.filter(|name| !["", &anomaly.service.namespace].contains(name))
            {
                parts.entry(other).or_default().anomalies.push(anomaly);
            }
        }
        if parts.len() < 2 || self.problem.is_some() {
            return vec![self];
        }
        parts.into_values().collect()
    }

    /// The result has at least one suspect.
    async fn explain<R: ClusterReader>(
        &self,
        reader: &R,
        calls: &FailureSigns,
    ) -> Option<SuspectedFailure> {
        let mut by_hints = None;
        for question in self.by_onset(calls) {
            let mut suspects = reader.suspects(&question).await;
            suspects.truncate(SUSPECTS_MAX);
            let failure = SuspectedFailure {
                since: question.since,
                problem: self.problem.filter(|_| question.reason.is_some()).cloned(),
                suspects,
            };
            // A hint must not hide the suspects of a later sign.
            if failure.suspects.iter().any(|suspect| !suspect.is_hinted) {
                return Some(failure);
            }
            if by_hints.is_none() && !failure.suspects.is_empty() {
                by_hints = Some(failure);
            }
        }
        by_hints
    }

    /// Returns the callees that the anomalies name. A name that is no workload may be a Service
    /// that has lost its pods, so then every callee counts.
    fn failing_callees(
        &self,
        all: &BTreeSet<ServiceId>,
        facts: &BTreeMap<ServiceId, ServiceFacts>,
    ) -> Vec<ServiceId> {
        let peers = self.anomalies.iter().filter_map(|a| a.peer.as_ref());
        let mut callees: BTreeSet<_> = peers.collect();
        if callees.is_empty() || !callees.iter().all(|peer| facts.contains_key(*peer)) {
            callees.extend(all);
        }
        callees.into_iter().cloned().collect()
    }

    /// Returns one question for each sign, with that sign and those after it. A suspect must be
    /// older than the symptom, so an old symptom would otherwise hide the cause of a new one. Clear
    /// signs come first, and the oldest of them first, but a broken way to the workload before all.
    fn by_onset(&self, calls: &FailureSigns) -> Vec<FailureSigns> {
        let of_anomaly = |a: &&Anomaly| {
            let symptom = if is_about_unreached_pods(a) {
                Symptom::TrafficLow
            } else {
                a.symptom
            };
            (!is_clear(a.symptom), a.onset, Some(symptom))
        };
        let of_problem = |p: &ClusterProblem| (p.impact == Impact::AtRisk, p.since, None);
        let anomalies = self.anomalies.iter().map(of_anomaly);
        let mut signs: Vec<_> = anomalies.chain(self.problem.map(of_problem)).collect();
        let is_cut_off = self.problem.is_some_and(cuts_off);
        signs.sort_unstable_by_key(|&sign| (!(is_cut_off && sign.2.is_none()), sign));
        let mut known = BTreeSet::new();
        signs.retain(|(.., symptom)| known.insert(*symptom));
        let question = |first: usize| {
            let rest = signs[first..].iter().map(|(.., symptom)| *symptom);
            let problem = self.problem.filter(|_| rest.clone().any(|s| s.is_none()));
            FailureSigns {
                since: signs[first].1,
                reason: problem.map(|problem| problem.reason.clone()),
                symptoms: rest.flatten().collect(),
                ..calls.clone()
            }
        };
        (0..signs.len()).map(question).collect()
    }
}

fn cuts_off(problem: &ClusterProblem) -> bool {
    problem.impact == Impact::Down && problem.symptom.is_none()
}

/// Returns true for the symptoms that load alone seldom causes.
const fn is_clear(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::ErrorRateHigh
            | Symptom::DependencyErrorsHigh
            | Symptom::CrashLoop
            | Symptom::OomKilled
            | Symptom::ReplicasUnavailable
    )
}

#[cfg(test)]
pub(super) mod tests;
