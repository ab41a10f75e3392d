//! Remembers intrusions until their pods are dealt with. A sensor reports what an intruder does, so
//! its silence does not show that the intruder has left.

use crate::IncidentCase;
use crate::intrusion::is_security_event;
use picket_core::anomaly::Anomaly;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{Incident, IncidentStatus};
use picket_core::quarantine::LABEL;
use picket_core::time::Timestamp;
use picket_inventory::fields::{str_at, timestamp_at};
use picket_inventory::published::INDEX_AGE_MS_MAX;
use picket_inventory::{ClusterObjects, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// Beyond this many pairs of a rule and a pod, only a person ends a workload's intrusion.
const EVENTS_PER_WORKLOAD_MAX: usize = 100;
/// The clocks of a node, the API server and the agents differ by up to this much.
const CLOCK_SKEW_MS: i64 = 10_000;
/// The bus keeps no event for longer, so none can be read again after this time.
const END_KEPT_MS: i64 = 7 * 86_400_000;

#[derive(Debug)]
struct Intrusion {
    event: Anomaly,
    /// Whether a list of the cluster's pods has had its pod.
    was_listed: bool,
}

/// The intrusions of one cluster.
#[derive(Debug, Default)]
pub(crate) struct OpenIntrusions {
    open: BTreeMap<ServiceId, Vec<Intrusion>>,
    /// The events up to this time have had their incident. A new process reads them again.
    ended_at: BTreeMap<ServiceId, Timestamp>,
    /// The workloads whose containment has begun, and has not ended.
    containing: BTreeSet<ServiceId>,
    /// The workloads whose intrusion has paged, each with whether a quarantine can be trusted.
    paged: BTreeMap<ServiceId, bool>,
}

impl OpenIntrusions {
    /// Remembers the intrusions among these anomalies.
    pub fn record(&mut self, anomalies: &[Anomaly]) {
        for event in anomalies.iter().filter(|a| a.is_intrusion()) {
            if self.has_ended(event) {
                continue;
            }
            let known = self.open.entry(event.service.clone()).or_default();
            let is_full = known.len() >= EVENTS_PER_WORKLOAD_MAX;
            if let Some(same) = known.iter_mut().find(|own| is_same(&own.event, event)) {
                same.event = Anomaly {
                    onset: same.event.onset.min(event.onset),
                    last_seen: same.event.last_seen.max(event.last_seen),
                    ..event.clone()
                };
            } else if known.len() <= EVENTS_PER_WORKLOAD_MAX {
                // The last one stands for all further pods, so it names none.
                let pod = event.pod.clone().filter(|_| !is_full);
                known.push(Intrusion {
                    event: Anomaly {
                        pod,
                        ..event.clone()
                    },
                    was_listed: false,
                });
            }
        }
    }

    /// Takes over what an earlier process knew.
    pub fn inherit(&mut self, incident: &Incident) {
        if incident.status == IncidentStatus::Open {
            self.record(&incident.anomalies);
        } else if !incident.has_given_way {
            self.end(incident, incident.updated_at);
        }
    }

    /// Forgets the intrusions of an incident's workload that were last seen by `at`.
    pub fn end(&mut self, incident: &Incident, at: Timestamp) {
        if incident.agent != AgentKind::SecOps || !incident.has_intrusion() {
            return;
        }
        let ended_at = self.ended_at.entry(incident.service.clone()).or_default();
        *ended_at = at.max(*ended_at);
        if let Some(known) = self.open.get_mut(&incident.service) {
            known.retain(|own| own.event.last_seen > at);
        }
    }

    /// Notes how far the agents have got. Without the coordinator they do not read the cluster's
    /// pods, so no intrusion ends then.
    pub fn follow<'a>(
        &mut self,
        cases: impl Iterator<Item = &'a IncidentCase>,
        has_coordinator: bool,
        now: Timestamp,
    ) {
        // After the clock was set back, an end in the future would hide new events, and nobody could
        // accept an event in the future.
        self.ended_at
            .retain(|_, at| (-CLOCK_SKEW_MS..END_KEPT_MS).contains(&now.since_ms(*at)));
        for own in self.open.values_mut().flatten() {
            own.event.onset = own.event.onset.min(now);
            own.event.last_seen = own.event.last_seen.min(now);
        }
        self.containing.clear();
        self.paged.clear();
        for case in cases {
            let incident = &case.incident;
            if case.is_containing() {
                self.containing.extend(incident.services.iter().cloned());
            }
            if has_coordinator && case.is_open() && case.paged && incident.has_intrusion() {
                let is_trusted = !case.is_containing() && !case.has_action_gone_wrong();
                self.paged.insert(incident.service.clone(), is_trusted);
            }
        }
    }

    /// Returns true for a security event whose incident stays open for a containment's next step.
    pub fn is_being_contained(&self, anomaly: &Anomaly) -> bool {
        is_security_event(anomaly) && self.containing.contains(&anomaly.service)
    }

    /// Adds the intrusions that last to the detector's `anomalies`, and removes those that have ended.
    pub fn update(
        &mut self,
        anomalies: &mut Vec<Anomaly>,
        objects: &ClusterObjects,
        now: Timestamp,
    ) {
        anomalies.retain(|a| !(a.is_intrusion() && self.has_ended(a)));
        self.record(anomalies);
        let mut silent = Vec::new();
        for (workload, known) in &mut self.open {
            let is_same_workload = |a: &&Anomaly| a.is_intrusion() && a.service == *workload;
            let reported: Vec<_> = anomalies.iter().filter(is_same_workload).collect();
            let paged = self.paged.get(workload);
            known.retain_mut(|own| {
                let state = own.look_at_pod(objects, now);
                if reported.iter().any(|a| is_same(a, &own.event)) {
                    return true;
                }
                let is_over = paged.is_some_and(|is_trusted| {
                    state == PodState::Gone || (state == PodState::Quarantined && *is_trusted)
                });
                if is_over {
                    tracing::info!(%workload, pod = own.event.pod, ?state, "an intrusion has ended");
                } else {
                    silent.push(own.event.clone());
                }
                !is_over
            });
        }
        self.open.retain(|_, known| !known.is_empty());
        anomalies.append(&mut silent);
    }

    fn has_ended(&self, event: &Anomaly) -> bool {
        let ended_at = self.ended_at.get(&event.service);
        ended_at.is_some_and(|at| event.last_seen <= *at)
    }
}

fn is_same(a: &Anomaly, b: &Anomaly) -> bool {
    a.object == b.object && a.pod == b.pod
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum PodState {
    /// It runs, or Picket cannot tell.
    Untouched,
    Quarantined,
    Gone,
}

impl Intrusion {
    fn look_at_pod(&mut self, objects: &ClusterObjects, now: Timestamp) -> PodState {
        let (event, namespace) = (&self.event, &self.event.service.namespace);
        let (Some(name), None) = (&event.pod, objects.why_unknown(Kind::Pod)) else {
            return PodState::Untouched;
        };
        let Some(pod) = objects.get(Kind::Pod, namespace, name) else {
            let is_watched = objects.has_all_namespaces
                || objects.in_namespace(Kind::Pod, namespace).next().is_some();
            // A list from before the event may lack a new pod.
            let is_list_newer = now.since_ms(event.last_seen) > INDEX_AGE_MS_MAX;
            return if self.was_listed || (is_watched && is_list_newer) {
                PodState::Gone
            } else {
                PodState::Untouched
            };
        };
        self.was_listed = true;
        // A StatefulSet gives the replacement the same name.
        let is_replacement = timestamp_at(&pod.fields, "/metadata/creationTimestamp")
            .is_some_and(|at| at > event.last_seen.max(event.onset.plus_ms(CLOCK_SKEW_MS)));
        // A pod that is being deleted may run on for long.
        let phase = str_at(&pod.fields, "/status/phase");
        if is_replacement || matches!(phase, Some("Succeeded" | "Failed")) {
            PodState::Gone
        } else if pod.fields["metadata"]["labels"][LABEL].is_string() {
            PodState::Quarantined
        } else {
            PodState::Untouched
        }
    }
}
