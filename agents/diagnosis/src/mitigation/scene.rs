//! Answers questions about the workloads in and around an incident.

use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::clues::{Clues, RequestCounts};
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::pods::WorkloadPods;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::store_state::StoreTrouble;
use picket_core::time::Timestamp;
use picket_core::wiring::Wiring;
use std::collections::BTreeSet;

/// Returns the workloads that one was seen to call, or that its settings or errors lead to.
#[must_use]
pub fn direct_callees(
    one: &ServiceId,
    readings: Option<&Readings>,
    graph: &ServiceGraph,
) -> BTreeSet<ServiceId> {
    let wiring = readings.and_then(|known| known.wiring.as_deref());
    let hinted = wiring.into_iter().flat_map(|w| &w.hinted_callees).cloned();
    let unseen = readings.and_then(|known| known.clues.as_ref()?.unseen_callee.clone());
    hinted.chain(unseen).chain(graph.callees(one)).collect()
}

#[derive(Copy, Clone)]
pub(super) struct Scene<'a> {
    pub incident: &'a Incident,
    pub context: &'a DiagnosisContext,
}

impl<'a> Scene<'a> {
    pub fn readings(self, one: &ServiceId) -> Option<&'a Readings> {
        self.context.readings.get(one)
    }

    pub fn clues(self, one: &ServiceId) -> Option<&'a Clues> {
        self.readings(one)?.clues.as_deref()
    }

    pub fn wiring(self, one: &ServiceId) -> Option<&'a Wiring> {
        self.readings(one)?.wiring.as_deref()
    }

    pub fn pods(self, one: &ServiceId) -> Option<WorkloadPods> {
        self.readings(one)?.pods
    }

    pub fn anomalies(self, one: &ServiceId) -> impl Iterator<Item = &'a Anomaly> {
        let all = self.incident.anomalies.iter();
        all.filter(move |a| a.service == *one && !a.is_harmless_now())
    }

    pub fn shows(self, one: &ServiceId, symptoms: &[Symptom]) -> bool {
        self.anomalies(one).any(|a| symptoms.contains(&a.symptom))
    }

    pub fn callees(self, one: &ServiceId) -> BTreeSet<ServiceId> {
        let mut callees = direct_callees(one, self.readings(one), &self.context.graph);
        // A caller of several applications brings only those into the incident that are part of it.
        let others = callees.iter().map(|callee| &callee.namespace);
        let others: BTreeSet<_> = others
            .filter(|name| !name.is_empty() && **name != one.namespace)
            .collect();
        if others.len() > 1 && *one != self.incident.service {
            let is_part = |name: &String| {
                self.incident
                    .services
                    .iter()
                    .any(|part| part.namespace == *name)
            };
            callees.retain(|callee| callee.namespace.is_empty() || is_part(&callee.namespace));
        }
        callees.extend(self.anomalies(one).filter_map(|a| a.peer.clone()));
        callees.remove(one);
        callees
    }

    pub fn callers(self, one: &ServiceId) -> Vec<&'a ServiceId> {
        let all = self.context.readings.keys();
        all.filter(|other| self.callees(other).contains(one))
            .collect()
    }

    /// Returns its recent requests, if it reports any.
    pub fn requests(self, one: &ServiceId) -> Option<RequestCounts> {
        Some(self.clues(one)?.recent()).filter(|recent| recent.all >= 1.0)
    }

    pub fn serves_well(self, one: &ServiceId) -> bool {
        let known = self.clues(one).zip(self.requests(one));
        known.is_some_and(|(clues, recent)| clues.is_well(recent))
    }

    pub fn calls(self, from: &ServiceId, to: &ServiceId) -> Option<RequestCounts> {
        self.clues(from)?.calls.get(to).copied()
    }

    pub fn is_stateful(self, one: &ServiceId) -> bool {
        self.wiring(one).is_some_and(|wiring| wiring.is_stateful)
            || self.clues(one).is_some_and(|clues| clues.store.is_some())
    }

    pub fn troubles(self, one: &ServiceId) -> Vec<StoreTrouble> {
        let store = self.clues(one).and_then(|clues| clues.store.as_ref());
        let all = store.into_iter().flat_map(|store| &store.troubles);
        all.map(|(trouble, _)| *trouble).collect()
    }

    pub fn is_stalled(self, one: &ServiceId) -> bool {
        self.clues(one).is_some_and(|c| c.stalled_since.is_some())
    }

    pub fn is_down(self, one: &ServiceId) -> bool {
        self.pods(one).is_some_and(|pods| pods.ready() == 0)
    }

    /// A pod that keeps crashing may be ready for a moment in between.
    pub fn down_since(self, one: &ServiceId) -> Option<Timestamp> {
        let down_since = self.clues(one)?.down_since;
        let has_one_pod = self.pods(one).is_some_and(|pods| pods.desired == 1);
        let crashes = self
            .anomalies(one)
            .filter(|a| a.symptom == Symptom::CrashLoop);
        let crashes = crashes.filter(|_| has_one_pod || down_since.is_some());
        crashes.map(|a| a.onset).chain(down_since).min()
    }

    pub fn crashes(self, one: &ServiceId) -> bool {
        use Symptom as S;
        self.shows(one, &[S::Restarts, S::CrashLoop, S::OomKilled])
    }

    pub fn is_short_of_cpu(self, one: &ServiceId) -> bool {
        let throttled = self.readings(one).and_then(|known| known.cpu_throttled);
        throttled >= Some(crate::signs::CPU_THROTTLED_SHARE_HEAVY)
            || self.shows(one, &[Symptom::CpuHigh])
    }

    /// Returns the time between two reports of its requests, or 0.
    pub fn report_ms(self, one: &ServiceId) -> i64 {
        crate::intervals::reporting_interval_ms(one, self.context)
            .or_else(|| self.readings(one)?.metrics_interval_ms)
            .unwrap_or(0)
    }
}
