//! The observer's part in suggestions: it attests where there is harm.
//! It does nothing while the policy allows none.

use super::Observer;
use picket_core::coordination::CoordinatorStatus;
use picket_core::facts::ServiceFacts;
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::ports::{Coordinator, Readings};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// Harm may pause this long, so that one good report does not cancel a suggestion.
const PAUSE_MS_MAX: i64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct SuggestionSupport {
    pub is_on: bool,
    harmed_at: BTreeMap<ServiceId, Timestamp>,
}

impl SuggestionSupport {
    pub const fn follow(&mut self, status: &CoordinatorStatus) {
        self.is_on = status.suggestions.are_allowed;
    }
}

impl<B, C: Coordinator, R> Observer<B, C, R> {
    /// Marks the workloads that fail, or whose callers do.
    pub(super) fn attest_harm(
        &mut self,
        services: &mut BTreeMap<ServiceId, ServiceFacts>,
        readings: &BTreeMap<ServiceId, Readings>,
        now: Timestamp,
    ) {
        if !self.suggestions.is_on {
            return;
        }
        let harmed = self.harmed_workloads(readings);
        let harmed_at = &mut self.suggestions.harmed_at;
        harmed_at.extend(harmed.into_iter().map(|id| (id, now)));
        harmed_at.retain(|_, at| now.since_ms(*at) <= PAUSE_MS_MAX);
        for id in harmed_at.keys() {
            if let Some((facts, known)) = services.get_mut(id).zip(readings.get(id)) {
                facts.is_harmed = true;
                let container = known.container.as_deref().unwrap_or(id.workload_name());
                let limit = known.memory_limit_bytes.map(|bytes| bytes as u64);
                facts
                    .memory_limits
                    .extend(limit.map(|bytes| (container.to_owned(), bytes)));
            }
        }
    }

    fn harmed_workloads(&self, readings: &BTreeMap<ServiceId, Readings>) -> BTreeSet<ServiceId> {
        let callees = |id: &ServiceId| {
            let wiring = readings.get(id).and_then(|known| known.wiring.as_ref());
            let hinted = wiring.into_iter().flat_map(|wiring| &wiring.hinted_callees);
            let all: Vec<_> = hinted.cloned().chain(self.graph.callees(id)).collect();
            all
        };
        let troubled = self.troubled_workloads();
        let mut harmed: BTreeSet<_> = troubled.iter().copied().cloned().collect();
        for id in troubled {
            // A proxy whose calls to one backend fail says nothing about its other backends.
            let mut own = self.active.iter().filter(|anomaly| anomaly.service == *id);
            let blames_one = own.any(|anomaly| {
                anomaly
                    .peer
                    .as_ref()
                    .is_some_and(|peer| readings.contains_key(peer))
            });
            if !blames_one {
                harmed.extend(callees(id));
            }
        }
        // A broker shows the backlog, but its clients do the work.
        let undone = self
            .active
            .iter()
            .filter(|anomaly| WORK_UNDONE.contains(&anomaly.symptom));
        let brokers: BTreeSet<_> = undone.map(|anomaly| &anomaly.service).collect();
        if !brokers.is_empty() {
            let is_client =
                |id: &&ServiceId| callees(id).iter().any(|callee| brokers.contains(callee));
            harmed.extend(readings.keys().filter(is_client).cloned());
            harmed.extend(brokers.into_iter().cloned());
        }
        // The failure of a Service or an Ingress is that of the workload behind it.
        let failures = self.failures.found().iter();
        let of_objects =
            failures.filter(|(id, _)| harmed.contains(*id) && !readings.contains_key(*id));
        let behind: Vec<_> = of_objects
            .flat_map(|(_, failure)| &failure.suspects)
            .map(|suspect| suspect.workload.clone())
            .collect();
        harmed.extend(behind);
        harmed
    }
}
