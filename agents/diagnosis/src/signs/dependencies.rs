//! Asks whether a service's failure comes from something that it depends on.

use super::DiagnosticSignEvaluator;
use crate::reach::follows_root;
use picket_core::anomaly::{Anomaly, Symptom};
use picket_core::clues::Clues;
use picket_core::harm::Degree;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::ports::Readings;

/// A process below this many cores waits more than it computes.
const WAITING_CORES_MAX: f64 = 0.5;

impl<'a> DiagnosticSignEvaluator<'a> {
    #[must_use]
    pub fn clues(&self) -> Option<&'a Clues> {
        self.readings?.clues.as_deref()
    }

    /// Returns true if its callees are unknown, and it fails together with a workload that is more
    /// likely to be the cause.
    #[must_use]
    pub fn follows_neighbour(&self) -> bool {
        follows_root(self.service, self.incident, self.context)
    }

    /// Returns a callee that fails most calls, makes them wait for seconds, or has no ready pod.
    #[must_use]
    pub fn dependency_outage(&self) -> Option<&ServiceId> {
        let measured = self.clues().and_then(Clues::failing_callee);
        let is_out = |a: &&Anomaly| {
            a.symptom == Symptom::DependencyErrorsHigh && Degree::of(a.value) == Degree::Outage
        };
        let reported = self.anomalies_of(self.service).find(is_out);
        let is_down = |callee: &&ServiceId| {
            let known = (self.context.facts.as_ref()).and_then(|facts| facts.services.get(*callee));
            *callee != self.service
                && known.is_some_and(|known| known.ready == 0 && known.desired > 0)
        };
        (measured.map(|(callee, _)| callee))
            .or_else(|| reported?.peer.as_ref())
            .or_else(|| self.callees.iter().find(is_down))
    }
}

/// Slow requests alone fit any cause, and those that fail at once do not wait. Something must show
/// that the processes wait.
#[must_use]
pub fn is_seen_waiting(
    service: &ServiceId,
    incident: &Incident,
    readings: Option<&Readings>,
) -> bool {
    let symptoms = incident.symptoms_of(service);
    let cores = readings.and_then(|r| r.clues.as_ref()?.cpu_cores);
    let is_slow = (incident.anomalies.iter())
        .any(|a| a.added_delay_ms().is_some() && a.peer.as_ref().unwrap_or(&a.service) == service);
    let is_idle = readings.is_some_and(|r| r.cpu_utilization.is_some())
        || cores.is_some_and(|cores| cores < WAITING_CORES_MAX);
    symptoms.contains(&Symptom::ConnectionsSaturated)
        || symptoms.contains(&Symptom::CpuLow)
        || (is_slow && is_idle)
}
