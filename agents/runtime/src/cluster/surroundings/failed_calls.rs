//! Gathers the errors about calls that did not arrive, and finds the workloads that they name.

use crate::cluster::ClusterView;
use picket_core::change::{ChangeType, Suspect};
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use picket_detection::{FailedCall, NamedService};
use std::collections::{BTreeMap, BTreeSet};

/// The kubelet's longest back-off, and a start. A pod that waits for so long repeats no error.
const BACK_OFF_MS_MAX: i64 = 6 * 60_000;

impl ClusterView {
    /// See [`picket_detection::Surroundings::failed_calls`].
    pub(super) fn failed_calls(
        &self,
        sufferers: &BTreeSet<&ServiceId>,
        now: Timestamp,
    ) -> BTreeMap<ServiceId, Vec<FailedCall>> {
        let with_calls = |workload: &ServiceId| {
            let calls = self.failed_calls_of(workload, now);
            (!calls.is_empty()).then(|| (workload.clone(), calls))
        };
        let mut all: BTreeMap<_, _> = sufferers.iter().copied().filter_map(with_calls).collect();
        let is_lookup = |call: &FailedCall| call.is_lookup() && call.is_current(now);
        if all.values().flatten().any(is_lookup) {
            let workloads = self.facts_cache.readings.keys();
            let others = workloads.filter(|workload| !sufferers.contains(workload));
            all.extend(others.filter_map(with_calls));
        }
        all
    }

    fn failed_calls_of(&self, caller: &ServiceId, now: Timestamp) -> Vec<FailedCall> {
        let sent = self.detector.errors(caller).into_iter();
        let sent = sent.filter_map(|e| FailedCall::read(&e.text, e.first_at, e.last_at));
        let logs = self.facts_cache.logs(caller, now);
        // A single call fails now and then in any cluster.
        let logged = logs
            .into_iter()
            .flat_map(|logs| &logs.patterns)
            .filter(|pattern| pattern.count > 1)
            .filter_map(|p| FailedCall::read(&p.text, p.first_at, p.last_at));
        let mut calls: Vec<_> = sent.chain(logged).collect();
        calls.extend(self.calls_in_crash(caller, now).unwrap_or_default());
        for call in &mut calls {
            self.add_callees(call, caller);
        }
        if self.readings(caller).is_some_and(has_lost_a_service) {
            calls.retain(|call| !call.is_lookup() || !call.callees.is_empty());
        }
        calls
    }

    fn calls_in_crash(&self, caller: &ServiceId, now: Timestamp) -> Option<Vec<FailedCall>> {
        let known = self.readings(caller)?;
        let pods = known.pods.filter(|_| !known.was_crashing_before)?.current;
        let crashed_at = pods.crashed_at?;
        let outage = self.pod_losses.outages.get(caller).copied().flatten();
        let first_at = outage.map_or(crashed_at, |(since, _)| since.min(crashed_at));
        let waits = pods.ready < pods.total && now.since_ms(crashed_at) <= BACK_OFF_MS_MAX;
        let last_at = if waits { now } else { crashed_at };
        let output = known.api.as_ref()?.output.iter();
        let calls = output.filter_map(|text| FailedCall::read(text, first_at, last_at));
        Some(calls.collect())
    }

    fn add_callees(&self, call: &mut FailedCall, caller: &ServiceId) {
        let (mut callees, mut should_resolve) = (Vec::new(), false);
        for service in call.services(&caller.namespace) {
            for (callee, known) in self.workloads_behind(service) {
                callees.push(callee.clone());
                should_resolve |=
                    !service.is_one_pod && self.has_served_since(callee, known, call.first_at);
            }
        }
        call.callees = callees;
        call.should_resolve = should_resolve;
    }

    fn workloads_behind(&self, service: NamedService<'_>) -> Vec<(&ServiceId, &Readings)> {
        let first = ServiceId::new(self.cluster.clone(), service.namespace, "");
        self.facts_cache
            .readings
            .range(first..)
            .take_while(|(workload, _)| workload.namespace == service.namespace)
            .filter(|(_, known)| known.wiring.iter().any(|w| w.hosts.contains(service.name)))
            .collect()
    }

    /// A name also fails while its Service is made again, or is headless and has no ready pod.
    fn has_served_since(&self, workload: &ServiceId, known: &Readings, since: Timestamp) -> bool {
        let had_outage = matches!(self.pod_losses.outages.get(workload), Some(Some(_)));
        let is_older = known
            .wiring
            .as_deref()
            .is_some_and(|wiring| wiring.address_since.max(wiring.running_since) <= Some(since));
        self.runs(workload) && !had_outage && is_older
    }
}

/// Where nothing answers for other domains, the name of a deleted Service fails as if the resolver had.
fn has_lost_a_service(known: &Readings) -> bool {
    let is_deleted_service = |suspect: &Suspect| {
        suspect.change.object.kind == "Service" && suspect.change.change_type == ChangeType::Deleted
    };
    let mut suspects = known.failure.iter().flat_map(|failure| &failure.suspects);
    suspects.any(is_deleted_service)
}
