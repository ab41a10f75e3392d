//! Records the state before an action, with which its samples are compared.

use super::{CALLERS_MAX, current_service_health, watched_callers};
use crate::Observer;
use crate::grading::{
    HealthSample, Outages, PodChange, ServiceHealth, WatchedAction, serves_steadily,
};
use picket_core::action::{Action, RemediationKind};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::change::ChangedObject;
use picket_core::coordination::LedgerEntry;
use picket_core::graph::ServiceGraph;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::outcome::{GIT_KIND_PREFIX, Receipt, Report};
use picket_core::ports::{Bus, ClusterReader, Coordinator};
use picket_core::proposal::Work;
use picket_core::severity::has_impact;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// The maximum number of unrelated services that the target is compared with.
const PEERS_MAX: usize = 12;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(crate) fn start_watching_action(&mut self, entry: &LedgerEntry, now: Timestamp) {
        let action = entry.work.action();
        if self.watches.contains_key(&entry.id) {
            return;
        }
        // Harm that appears from now on may come from this action, so stop watching the earlier
        // actions on its workloads that already have a grade.
        let (settled, workloads) = (&self.settled, action.workloads());
        self.watches
            .retain(|id, (of, _)| !(settled.contains(id) && workloads.contains(of)));
        let prepared = self.prepared_watches.remove(&entry.id);
        let mut watch = prepared.unwrap_or_else(|| self.prepare_watch(entry, now));
        watch.applied_at = now;
        self.watches
            .insert(entry.id.clone(), (action.service.clone(), watch));
    }

    pub(super) fn prepare_watch(&mut self, entry: &LedgerEntry, now: Timestamp) -> WatchedAction {
        let action = entry.work.action();
        let (service, put_back) = (&action.service, objects_put_back(action));
        let revert_for = (!put_back.is_empty()).then(|| self.failures.explained_by(action));
        let mut before = self.sample_before(action, revert_for.as_ref(), now);
        before.pods = self.pods_at_permit.remove(&entry.id);
        // The write precedes the watch, and may already have taken pods away.
        let is_older = |anomaly: &Anomaly| {
            (anomaly.symptom, &anomaly.service) == (Symptom::ReplicasUnavailable, service)
                && before.pods.is_none_or(|(at, _)| anomaly.onset <= at)
        };
        if before.has_sound_pods() && !self.active.iter().any(is_older) {
            let active = &mut before.target.active;
            active.retain(|symptom| *symptom != Symptom::ReplicasUnavailable);
        }
        let mut other_workloads = action.workloads();
        other_workloads.remove(service);
        let is_down = |of: &ServiceId| {
            let pods = self.pods_before_permit(of);
            pods.is_some_and(|(at, pods)| !serves_steadily(&pods, at))
        };
        let mut watch = WatchedAction {
            kind: match action.remediation.revert() {
                Some(revert) if revert.needs_restart => RemediationKind::RolloutRestart,
                _ => action.kind(),
            },
            pod_change: PodChange::of(action),
            revert_for,
            way_back: (!put_back.is_empty()).then(|| action.remediation.clone()),
            put_back,
            was_other_down: !other_workloads.is_empty() && action.workloads().iter().any(is_down),
            other_workloads,
            written: direct_write(entry),
            request_url: entry.merged_request().map(|one| one.url.clone()),
            undo: matches!(entry.work, Work::Undo { .. }),
            is_requested: entry.proposal.is_requested(),
            symptoms: self.symptoms_to_end(entry, &before.target),
            sufferers: None,
            trigger: None,
            applied_at: now,
            before,
            after: Vec::new(),
        };
        if watch.is_repair() {
            self.find_sufferers(service, &mut watch);
        }
        // No failure can end, so the only question is whether the restore does harm.
        if watch.is_request_without_fault() && !action.remediation.steps().is_empty() {
            watch.revert_for = None;
        }
        watch.before.outages = self.outages_around(service, &watch);
        watch.trigger = self.trigger_to_end(entry, &watch);
        watch
    }

    /// The sample lacks the pods and the outages.
    fn sample_before(
        &self,
        action: &Action,
        revert_for: Option<&BTreeSet<ServiceId>>,
        now: Timestamp,
    ) -> HealthSample {
        let (service, workloads) = (&action.service, action.workloads());
        let at = self.detector.metrics_complete_until(now);
        let health = |of: &ServiceId| current_service_health(&self.detector, &self.active, of, at);
        let mut acted_on = self.acted_on();
        acted_on.extend(workloads.iter().cloned());
        // The graph may lack a caller whose calls have never arrived.
        let failing = revert_for.into_iter().flatten();
        let failing = failing
            .filter(|of| !workloads.contains(*of))
            .take(CALLERS_MAX);
        let callers = workloads
            .iter()
            .flat_map(|of| watched_callers(&self.graph, of));
        let around = callers.chain(failing.chain(&workloads).cloned());
        let peers = unrelated_services(&self.graph, service, &acted_on).into_iter();
        let measured = self.detector.readings(service, at);
        let with_health = |of: ServiceId| (of.clone(), health(&of));
        HealthSample {
            target: health(service),
            callers: around.filter(|of| of != service).map(with_health).collect(),
            peers: peers.map(with_health).collect(),
            pods: None,
            request_rate: measured.request_rate,
            is_blind: !measured.is_measured(),
            has_lost_metrics: self.detector.has_lost_metrics_of(service),
            quiet_needed_ms: workloads
                .iter()
                .filter_map(|of| self.published.quiet_needed_ms(of))
                .max(),
            usual_start_ms: self.detector.usual_start_ms(service),
            is_amid_shared_fault: (self.problems)
                .is_amid_shared_fault(service, &self.detector.nodes_of(service)),
            api: self.api_health(revert_for, true),
            outages: Outages::default(),
        }
    }

    /// A person's request names no symptoms, so those that the observer has seen count.
    fn symptoms_to_end(&self, entry: &LedgerEntry, health: &ServiceHealth) -> Vec<Symptom> {
        if !entry.proposal.is_requested() || entry.parent.is_some() {
            // A catalogued remedy answers the workload's own measurements. Alerts, budgets and
            // the state of nodes lag behind those, or have other causes.
            let is_own = |symptom: &Symptom| *symptom <= Symptom::MetricUnusual;
            let symptoms = entry.proposal.symptoms.iter().copied();
            return symptoms
                .filter(|symptom| !entry.proposal.cause.is_built_in() || is_own(symptom))
                .collect();
        }
        let problems = self.listed_problems.iter().flatten();
        problems
            .filter(|one| one.workload == entry.work.action().service)
            .filter_map(|one| one.symptom)
            .chain(health.active.iter().copied())
            .filter(|one| has_impact(*one) || WORK_UNDONE.contains(one))
            .collect()
    }
}

fn objects_put_back(action: &Action) -> Vec<ChangedObject> {
    let steps = action.remediation.steps().iter().map(|step| &step.object);
    let reverted = action.remediation.revert().map(|revert| &revert.object);
    steps.chain(reverted).cloned().collect()
}

/// Returns the fields of a direct write as the receipt of a commit, which the reader compares with
/// the cluster.
fn direct_write(entry: &LedgerEntry) -> Option<Receipt> {
    let (Some(Report::Applied { receipt }), Work::Do { action }) = (&entry.report, &entry.work)
    else {
        return None;
    };
    let is_of_workload =
        objects_put_back(action).is_empty() && action.kind() != RemediationKind::RolloutRestart;
    let mut written = receipt.clone();
    written
        .after
        .retain(|pointer, _| !pointer.starts_with("/metadata/"));
    written.object.kind.insert_str(0, GIT_KIND_PREFIX);
    (is_of_workload && receipt.object.to_cluster_object().is_none()).then_some(written)
}

/// Returns services of the same cluster that have no direct or indirect calls to or from this one,
/// spread evenly over their names.
fn unrelated_services(
    graph: &ServiceGraph,
    service: &ServiceId,
    acted_on: &BTreeSet<ServiceId>,
) -> Vec<ServiceId> {
    let (above, below) = (graph.dependants(service), graph.dependencies(service));
    let unrelated = |of: &&ServiceId| {
        *of != service
            && of.cluster == service.cluster
            && !above.contains_key(*of)
            && !below.contains_key(*of)
            && !acted_on.contains(*of)
    };
    let all: Vec<_> = graph.services().filter(unrelated).collect();
    all.iter()
        .step_by(all.len().div_ceil(PEERS_MAX).max(1))
        .map(|of| (*of).clone())
        .collect()
}
