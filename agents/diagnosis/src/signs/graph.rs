//! Gathers evidence by comparing a service with its callers, its callees and unrelated services.

use super::{
    DiagnosticSignEvaluator, Observation, RECENT_ROLLOUT_AGE_MAX_MS,
    is_independent_of_request_metrics, is_local_symptom, latest_change_before,
};
use crate::reach::follows_root;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::evidence::EvidenceSource;
use picket_core::ids::ServiceId;
use picket_core::incident::{ChangeKind, Incident};
use picket_core::time::Timestamp;

/// Onsets this close together count as simultaneous, because a detector needs several data points
/// before it fires.
const SIMULTANEOUS_ONSET_TOLERANCE_MS: i64 = 20_000;
/// Unrelated services that deviate within this time probably have a common cause.
const COMMON_CAUSE_WINDOW_MS: i64 = 90_000;
/// Minimum number of unrelated services, besides the candidate, that indicates a common cause.
const COMMON_CAUSE_SERVICES_MIN: usize = 2;

fn is_unhealthy(service: &ServiceId, incident: &Incident) -> bool {
    incident.anomalies.iter().any(|a| {
        &a.service == service
            && !is_independent_of_request_metrics(a.symptom)
            && (is_local_symptom(a.symptom)
                || matches!(a.symptom, Symptom::LatencyHigh | Symptom::ErrorRateHigh))
    })
}

impl<'a> DiagnosticSignEvaluator<'a> {
    pub(super) fn observe_degradation(&self) -> Observation {
        let name = &self.service.name;
        if let (None, Some(outage)) = (
            self.error_or_latency_anomaly(),
            self.no_ready_pods_anomaly(),
        ) {
            return self.observation_from_anomaly(
                outage,
                format!("{name} has no ready pod to serve requests"),
            );
        }
        self.observation_from_optional_anomaly(
            self.error_or_latency_anomaly(),
            &format!("requests to {name} are slow or fail"),
            &format!("requests to {name} are neither slow nor failing"),
        )
    }

    pub(super) fn observe_slow_or_failing_inbound_calls(&self) -> Observation {
        let name = &self.service.name;
        let is_of_follower = |a: &&Anomaly| {
            a.is_noticeable() && follows_root(&a.service, self.incident, self.context)
        };
        let follower = self.incident.anomalies.iter().find(is_of_follower);
        if let Some(harm) = follower.filter(|_| *self.service == self.incident.service) {
            let text = format!(
                "{}, which may call {name}, fails with it",
                harm.service.name
            );
            return self.observation_from_anomaly(harm, text);
        }
        self.observation_from_optional_anomaly(
            self.caller_anomaly(false),
            &format!("services that call {name} see slow or failing calls"),
            &format!("no service that calls {name} sees slow or failing calls"),
        )
    }

    pub(super) fn observe_slow_inbound_calls(&self) -> Observation {
        let name = &self.service.name;
        self.observation_from_optional_anomaly(
            self.caller_anomaly(true),
            &format!("services that call {name} wait for it"),
            &format!("no service that calls {name} waits for it longer than usual"),
        )
    }

    pub(super) fn observe_unhealthy_callee(&self) -> Observation {
        let name = &self.service.name;
        let own = self
            .earliest_anomaly_with_symptom(Symptom::DependencyLatencyHigh)
            .or_else(|| self.earliest_anomaly_with_symptom(Symptom::DependencyErrorsHigh));
        let callee = self
            .callees
            .iter()
            .find(|callee| is_unhealthy(callee, self.incident))
            .or_else(|| self.dependency_outage());
        match (own, callee) {
            (Some(a), _) => self.observation_from_anomaly(
                a,
                format!("a service that {name} calls is slow or fails"),
            ),
            (None, Some(callee)) => self.build_observation(
                true,
                format!("{callee}, which {name} calls, is unhealthy"),
                EvidenceSource::Graph,
                None,
            ),
            (None, None) if self.clues().is_some_and(|clues| clues.callees_unknown) => {
                self.observation_without_data("the calls")
            }
            (None, None) => self.build_observation(
                false,
                format!("nothing that {name} calls is unhealthy"),
                EvidenceSource::Graph,
                None,
            ),
        }
    }

    pub(super) fn observe_monitored_workload(&self) -> Observation {
        let name = &self.service.name;
        self.observation_from_condition(
            self.is_known_service(),
            EvidenceSource::Graph,
            None,
            format!("{name} is a workload of this fleet"),
            format!("{name} is not a workload of this fleet"),
        )
    }

    pub(super) fn observe_earliest_onset(&self) -> Observation {
        let name = &self.service.name;
        let earliest = self
            .incident
            .anomalies
            .iter()
            .filter(|a| !is_independent_of_request_metrics(a.symptom))
            .map(|a| a.onset)
            .min();
        let (Some(first), Some(earliest)) = (self.first_onset(), earliest) else {
            return self.observation_without_data("the onset");
        };
        let late = first.since_ms(earliest);
        self.observation_from_condition(
            late <= self.window_for_reports_ms(SIMULTANEOUS_ONSET_TOLERANCE_MS, 1),
            EvidenceSource::Graph,
            Some(first),
            format!("no service deviated before {name}"),
            format!("{name} deviated {} s after another service", late / 1000),
        )
    }

    pub(super) fn observe_unrelated_services_deviating(&self) -> Observation {
        let name = &self.service.name;
        let others = self.unrelated_deviating_services();
        self.observation_from_condition(
            others.len() >= COMMON_CAUSE_SERVICES_MIN,
            EvidenceSource::Graph,
            None,
            format!(
                "{} services degraded at the same time and neither call {name} nor are called by it",
                others.len()
            ),
            format!("Picket found no cause that {name} shares with unrelated services"),
        )
    }

    fn error_or_latency_anomaly(&self) -> Option<&'a Anomaly> {
        self.earliest_anomaly_with_symptom(Symptom::ErrorRateHigh)
            .or_else(|| self.earliest_anomaly_with_symptom(Symptom::LatencyHigh))
            .or_else(|| self.caller_anomaly(false))
    }

    /// Returns the `ReplicasUnavailable` anomaly if no pod is ready, because such a service cannot
    /// report failed requests. Returns `None` if another local symptom, such as an OOM kill,
    /// explains the missing pods.
    fn no_ready_pods_anomaly(&self) -> Option<&'a Anomaly> {
        let known = self.context.facts.as_ref()?.services.get(self.service)?;
        let has_other_symptom = self
            .anomalies_of(self.service)
            .any(|a| a.symptom != Symptom::ReplicasUnavailable && is_local_symptom(a.symptom));
        self.earliest_anomaly_with_symptom(Symptom::ReplicasUnavailable)
            .filter(|_| known.desired > 0 && known.ready == 0 && !has_other_symptom)
    }

    fn caller_anomaly(&self, slow_only: bool) -> Option<&'a Anomaly> {
        let service = self.service;
        self.incident.anomalies.iter().find(move |a| {
            a.peer.as_ref() == Some(service)
                && &a.service != service
                && (a.symptom == Symptom::DependencyLatencyHigh
                    || (!slow_only && a.symptom == Symptom::DependencyErrorsHigh))
        })
    }

    pub(super) fn first_onset(&self) -> Option<Timestamp> {
        self.incident
            .anomalies
            .iter()
            .filter(|a| {
                (&a.service == self.service || a.peer.as_ref() == Some(self.service))
                    && !is_independent_of_request_metrics(a.symptom)
            })
            .map(|a| a.onset)
            .min()
    }

    /// Returns the services that degraded at about the same time as this one, have no calls to or
    /// from it, and have no local problem, rollout or unhealthy callee that would explain it.
    fn unrelated_deviating_services(&self) -> Vec<&'a ServiceId> {
        let Some(first) = self.first_onset() else {
            return Vec::new();
        };
        let spread_ms = self.window_for_reports_ms(COMMON_CAUSE_WINDOW_MS, 2);
        let bad = |service: &'a ServiceId| {
            self.anomalies_of(service)
                .filter(|a| matches!(a.symptom, Symptom::LatencyHigh | Symptom::ErrorRateHigh))
                .map(|a| a.onset)
                .min()
        };
        self.incident
            .services
            .iter()
            .filter(|other| *other != self.service && !self.related.contains(*other))
            .filter(|other| {
                bad(other).is_some_and(|onset| onset.since_ms(first).abs() <= spread_ms)
            })
            .filter(|other| {
                !self.anomalies_of(other).any(|a| {
                    is_local_symptom(a.symptom) && !is_independent_of_request_metrics(a.symptom)
                })
            })
            .filter(|other| {
                bad(other).is_none_or(|onset| {
                    latest_change_before(
                        other,
                        ChangeKind::Deployment,
                        onset,
                        RECENT_ROLLOUT_AGE_MAX_MS,
                        self.context,
                    )
                    .is_none()
                })
            })
            .filter(|other| {
                !self
                    .context
                    .graph
                    .callees(other)
                    .iter()
                    .any(|callee| is_unhealthy(callee, self.incident))
            })
            .collect()
    }

    fn is_known_service(&self) -> bool {
        match &self.context.facts {
            Some(facts) => facts.services.contains_key(self.service),
            None => {
                self.readings.is_some() || self.context.graph.services().any(|s| s == self.service)
            }
        }
    }
}
