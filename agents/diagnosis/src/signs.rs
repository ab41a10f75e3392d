//! Evaluates signs: conditions of a service that count for or against a cause, such as "had a
//! recent rollout". Each result has a description and a source.
//!
//! Most durations in these modules are minimums: for a service that reports rarely, they are
//! extended to one or more of its reporting intervals.

mod coverage;
mod dependencies;
mod details;
mod graph;
mod observation;
mod resources;
mod rollouts;
mod traffic;

pub use dependencies::is_seen_waiting;
pub use details::add_figures;
pub use observation::Observation;
pub use resources::{CPU_THROTTLED_SHARE, CPU_THROTTLED_SHARE_HEAVY};
pub use rollouts::{
    RECENT_ROLLOUT_AGE_MAX_MS, SUSPICIOUS_ROLLOUT_AGE_MAX_MS, latest_change_before,
};
pub(crate) use traffic::HIGH_TRAFFIC_RATIO;
pub use traffic::{
    IDLE_REQUESTS_PER_SECOND, SUSTAINED_TRAFFIC_MIN_MS, SUSTAINED_TRAFFIC_MIN_REPORTS,
};

use crate::intervals::window_for_reports_ms;
pub use crate::reach::{callees_of, callers_of};
use crate::words::summarise_anomaly;
pub use crate::words::{
    anomaly_description, describe_idle_time, describe_measured_and_usual, symptom_description,
};
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// A condition of a service that counts as evidence for or against a cause.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(
    unpredictable_function_pointer_comparisons,
    reason = "signs are compared only to avoid observing one twice"
)]
pub enum DiagnosticSign {
    Shows(Symptom),
    /// Its requests are slow or fail, according to its own metrics or its callers'.
    Degraded,
    /// Its callers see slow or failing calls to it.
    CallersComplain,
    /// Its callers see slow calls to it.
    CallersSlow,
    /// The service reports its own requests.
    MeasuresRequests,
    /// Its requests wait for a connection.
    RequestsWait,
    /// Only pods on one node have exhausted their connection pools.
    OneNodeOnly,
    /// A service that it calls has a problem.
    CalleeUnhealthy,
    /// It has a problem with its own memory, CPU, pods, connection pools or disks.
    OwnResourceProblem,
    /// It is a workload that Picket monitors, not an external service.
    KnownPeer,
    /// It had a rollout at most two minutes before its first harmful symptom.
    RolloutJustBefore,
    /// It had a rollout at most ten minutes before its first harmful symptom.
    RolloutRecent,
    /// Its memory has risen for at least 30 s and is forecast to reach the limit.
    MemoryForecast,
    /// Its memory usage rose for at least 45 s, measured up to the first OOM kill if there was one.
    MemoryRampLong,
    /// It was OOM-killed, and its memory rose for less time than `MemoryRampLong` requires.
    MemoryRampShort,
    WorkingSetAtLimit,
    /// It gets more requests than usual now.
    TrafficAbove,
    /// It has had more requests than usual for some time.
    TrafficSustained,
    /// It should have no replicas.
    ScaledToZero,
    /// Its CPU use is near the limit, or the limit throttles its bursts.
    CpuNearLimit,
    /// Its CPU limit throttles it most of the time.
    CpuThrottled,
    /// Its CPU use is well below the limit.
    CpuModest,
    /// No other service showed an anomaly before this one.
    FirstToShow,
    /// Several unrelated services became anomalous at the same time without a local cause.
    SpreadUnrelated,
    /// A sign that an agent observes itself. Without the data that would show it, the function must
    /// return [`DiagnosticSignEvaluator::observation_without_data`].
    Own(fn(&DiagnosticSignEvaluator<'_>) -> Observation),
}

/// Returns true for symptoms of a problem in the service itself and not in what it calls.
#[must_use]
pub const fn is_local_symptom(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::OomKilled
            | Symptom::Restarts
            | Symptom::CrashLoop
            | Symptom::MemoryHigh
            | Symptom::CpuHigh
            | Symptom::ConnectionsSaturated
            | Symptom::ReplicasUnavailable
            | Symptom::FailedScheduling
            | Symptom::DiskFilling
            | Symptom::CertificateExpiring
            | Symptom::OverRequested
            | Symptom::Idle
            | Symptom::SecurityFinding
            | Symptom::NodeUnavailable
    )
}

/// Returns true for symptoms that are detected independently of request metrics. Their onset does
/// not show when an incident began.
#[must_use]
pub const fn is_independent_of_request_metrics(symptom: Symptom) -> bool {
    matches!(
        symptom,
        Symptom::DiskFilling
            | Symptom::CertificateExpiring
            | Symptom::OverRequested
            | Symptom::Idle
            | Symptom::SecurityFinding
            | Symptom::MetricUnusual
            | Symptom::AlertFiring
            | Symptom::AlertsSilent
            | Symptom::Named(_)
    )
}

/// Determines which [`Sign`]s, such as a recent rollout, are present for one service in an
/// incident.
#[derive(Debug)]
pub struct DiagnosticSignEvaluator<'a> {
    pub incident: &'a Incident,
    pub context: &'a DiagnosisContext,
    pub service: &'a ServiceId,
    pub readings: Option<&'a Readings>,
    callers: BTreeSet<ServiceId>,
    callees: BTreeSet<ServiceId>,
    related: BTreeSet<ServiceId>,
}

impl<'a> DiagnosticSignEvaluator<'a> {
    #[must_use]
    pub fn new(
        service: &'a ServiceId,
        incident: &'a Incident,
        context: &'a DiagnosisContext,
    ) -> Self {
        let mut callees: BTreeSet<_> = context.graph.callees(service).into_iter().collect();
        callees.extend(
            incident
                .subgraph
                .iter()
                .filter(|(caller, _)| caller == service)
                .map(|(_, callee)| callee.clone()),
        );
        let callers = callers_of(service, incident, context);
        let related = &callers | &callees_of(service, incident, context);
        Self {
            incident,
            context,
            service,
            readings: context.readings.get(service),
            callers,
            callees,
            related,
        }
    }

    pub fn anomalies_of(&self, service: &'a ServiceId) -> impl Iterator<Item = &'a Anomaly> {
        self.incident
            .anomalies
            .iter()
            .filter(move |a| &a.service == service)
    }

    fn earliest_anomaly_with_symptom(&self, symptom: Symptom) -> Option<&'a Anomaly> {
        // Ignore the anomaly if the latest metrics show no full connection pool. An anomaly stays
        // reported for two measurement windows after its cause has ended.
        if symptom == Symptom::ConnectionsSaturated
            && self
                .readings
                .is_some_and(|r| matches!(r.pools_full, Some((0, ..))))
        {
            return None;
        }
        self.anomalies_of(self.service)
            .filter(|a| a.symptom == symptom && a.is_observed_long_enough())
            .min_by_key(|a| a.onset)
    }

    /// Returns the onset of the service's first harmful symptom, including slow or failed calls
    /// that its callers report.
    #[must_use]
    pub fn first_harmful_symptom_onset(&self) -> Option<Timestamp> {
        self.incident
            .anomalies
            .iter()
            .filter(|a| {
                (&a.service == self.service && picket_core::severity::has_impact(a.symptom))
                    || a.peer.as_ref() == Some(self.service)
            })
            .map(|a| a.onset)
            .min()
    }

    fn window_for_reports_ms(&self, least_ms: i64, reports: i64) -> i64 {
        window_for_reports_ms(least_ms, reports, self.service, self.context)
    }

    /// Checks a sign. It counts as absent only if Picket has the data that would show it.
    #[must_use]
    pub fn observe(&self, sign: DiagnosticSign) -> Observation {
        let seen = self.look_for(sign);
        match self.missing_data_for(sign) {
            Some(what) if seen.present == Some(false) => self.observation_without_data(what),
            _ => seen,
        }
    }

    fn look_for(&self, sign: DiagnosticSign) -> Observation {
        match sign {
            DiagnosticSign::Shows(symptom) => self.observe_symptom(symptom),
            DiagnosticSign::Degraded => self.observe_degradation(),
            DiagnosticSign::CallersComplain => self.observe_slow_or_failing_inbound_calls(),
            DiagnosticSign::CallersSlow => self.observe_slow_inbound_calls(),
            DiagnosticSign::MeasuresRequests => self.observe_request_metrics(),
            DiagnosticSign::RequestsWait => self.observe_requests_waiting(),
            DiagnosticSign::OneNodeOnly => self.observe_full_pools_on_one_node(),
            DiagnosticSign::CalleeUnhealthy => self.observe_unhealthy_callee(),
            DiagnosticSign::OwnResourceProblem => self.observe_own_resource_problem(),
            DiagnosticSign::KnownPeer => self.observe_monitored_workload(),
            DiagnosticSign::RolloutJustBefore => {
                self.observe_rollout_before_harm(SUSPICIOUS_ROLLOUT_AGE_MAX_MS)
            }
            DiagnosticSign::RolloutRecent => {
                self.observe_rollout_before_harm(RECENT_ROLLOUT_AGE_MAX_MS)
            }
            DiagnosticSign::MemoryForecast => self.observe_memory_forecast(),
            DiagnosticSign::MemoryRampLong => self.observe_long_memory_rise(),
            DiagnosticSign::MemoryRampShort => self.observe_short_memory_rise(),
            DiagnosticSign::WorkingSetAtLimit => self.observe_working_set_at_limit(),
            DiagnosticSign::TrafficAbove => self.observe_high_traffic(),
            DiagnosticSign::TrafficSustained => self.observe_sustained_traffic(),
            DiagnosticSign::ScaledToZero => self.observe_scaled_to_zero(),
            DiagnosticSign::CpuNearLimit => self.observe_cpu_near_limit(),
            DiagnosticSign::CpuThrottled => self.observe_cpu_throttled(),
            DiagnosticSign::CpuModest => self.observe_low_cpu_use(),
            DiagnosticSign::FirstToShow => self.observe_earliest_onset(),
            DiagnosticSign::SpreadUnrelated => self.observe_unrelated_services_deviating(),
            DiagnosticSign::Own(observe) => observe(self),
        }
    }

    fn observe_symptom(&self, symptom: Symptom) -> Observation {
        let (name, words) = (&self.service.name, symptom_description(symptom));
        match self.earliest_anomaly_with_symptom(symptom) {
            Some(anomaly) => Observation {
                summary: summarise_anomaly(anomaly),
                ..self.observation_from_anomaly(
                    anomaly,
                    format!("{name}: {}", anomaly_description(anomaly)),
                )
            },
            None => self.absent_observation(format!("{name} does not show: {words}")),
        }
    }
}
