//! Decides whether Picket has the data that would show a sign. Without it, not seeing the sign is
//! no evidence.

use super::{DiagnosticSign, DiagnosticSignEvaluator};
use picket_core::anomaly::Symptom;
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;

impl DiagnosticSignEvaluator<'_> {
    /// Names the data that is needed to rule the sign out, if it is missing.
    pub(super) fn missing_data_for(&self, sign: DiagnosticSign) -> Option<&'static str> {
        use DiagnosticSign as D;
        use Symptom as S;
        let has = |is_read: fn(&Readings) -> bool| self.readings.is_some_and(is_read);
        let requests = self.has_request_data(self.service);
        let calls = || self.callers.iter().any(|one| self.has_request_data(one));
        let memory = has(|r| r.memory_working_set_max_bytes.is_some());
        let cpu = has(|r| r.cpu_utilization.is_some());
        let pods = has(|r| r.pods.is_some() || r.replicas_desired.is_some());
        // Detection gives pods time to start, so it may not report what the API shows already.
        let listed = self.readings.and_then(|r| r.pods).unwrap_or_default();
        let (is_known, what) = match sign {
            D::Shows(S::ReplicasUnavailable) if listed.ready() < listed.desired => {
                (false, "the pods")
            }
            D::Shows(S::Restarts | S::CrashLoop) | D::Degraded
                if listed.ready() == 0
                    && listed.desired > 0
                    && listed.current.crashed_at.is_some() =>
            {
                (false, "the pods")
            }
            D::Degraded => (requests || calls(), "the requests"),
            D::MeasuresRequests | D::Shows(S::LatencyHigh | S::ErrorRateHigh) => {
                (requests, "the requests")
            }
            D::CallersComplain | D::CallersSlow => (calls(), "the callers"),
            D::CalleeUnhealthy => (
                requests || self.callees.iter().any(|one| self.has_request_data(one)),
                "the calls",
            ),
            D::TrafficAbove => (self.traffic_ratio().is_some(), "the request rate"),
            D::Shows(S::MemoryHigh)
            | D::MemoryForecast
            | D::MemoryRampLong
            | D::MemoryRampShort => (memory, "the memory"),
            D::Shows(S::CpuHigh | S::CpuLow) | D::CpuNearLimit => (cpu, "the CPU"),
            D::OwnResourceProblem => (memory && cpu, "the memory and CPU"),
            D::Shows(S::OomKilled | S::Restarts | S::CrashLoop | S::ReplicasUnavailable)
            | D::ScaledToZero => (pods, "the pods"),
            D::RolloutJustBefore | D::RolloutRecent => {
                (pods || has(|r| r.revision.is_some()), "the rollouts")
            }
            D::Shows(S::ConnectionsSaturated) | D::RequestsWait => {
                (has(|r| r.pools_full.is_some()), "a connection pool")
            }
            D::KnownPeer => (self.context.facts.is_some(), "the workload"),
            D::SpreadUnrelated => (self.first_onset().is_some(), "the onset"),
            // Nothing shows whether the sensors of these symptoms work.
            D::Shows(_) => (false, "this symptom"),
            // These compare values, and report a missing one themselves.
            D::OneNodeOnly
            | D::WorkingSetAtLimit
            | D::TrafficSustained
            | D::Own(_)
            | D::CpuThrottled
            | D::CpuModest
            | D::FirstToShow => return None,
        };
        (!is_known).then_some(what)
    }

    fn has_request_data(&self, service: &ServiceId) -> bool {
        let readings = self.context.readings.get(service);
        readings.is_some_and(|r| r.request_rate.is_some() || r.requests_reported.is_some())
    }
}
