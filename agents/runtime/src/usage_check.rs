//! Checks that read what a workload has used over a long time. A scan has no measures, so it does
//! not run them.

use crate::Found;
use picket_core::ids::ServiceId;
use picket_core::policy::{SettingSpec, SettingValues};
use picket_core::ports::Readings;
use picket_core::time::Timestamp;
use picket_detection::{Detector, Idleness, UsageSummary};
use picket_inventory::ProblemSubject;

/// One question that an agent asks about each workload, at every update of the baselines.
#[derive(Copy, Clone, Debug)]
pub struct UsageCheck {
    /// See [`crate::Check::name`].
    pub name: &'static str,
    /// What the check needs. It completes the sentence "no workload has …".
    pub needs: &'static str,
    pub run: fn(&WorkloadUsage<'_>) -> UsageResult,
}

/// What a [`UsageCheck`] says about one workload.
#[derive(Clone, Debug, PartialEq)]
pub enum UsageResult {
    Found(Box<Found>),
    Passed,
    /// Measurements are missing, so an earlier finding stays.
    Unknown,
}

/// The measures of one workload.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkloadUsage<'a> {
    pub service: &'a ServiceId,
    pub readings: &'a Readings,
    pub supplied: &'a crate::Supplied,
    /// `None` if the workload has no replicas, or their number is unknown.
    pub idleness: Option<Idleness>,
    pub summary: Option<UsageSummary>,
    /// What the policy sets for the agent.
    pub settings: &'a SettingValues,
}

impl<'a> WorkloadUsage<'a> {
    /// Advances the workload's idle time and returns its measures.
    pub fn measure(
        detector: &mut Detector,
        service: &'a ServiceId,
        readings: &'a Readings,
        now: Timestamp,
    ) -> Self {
        if readings.replicas_desired == Some(0) {
            // Restart the idle timer, so that a service that an operator scales up again is not
            // reported as idle before its first request.
            detector.reset_idle_time(service, now);
        }
        let replicas = readings.replicas_desired.filter(|replicas| *replicas > 0);
        Self {
            service,
            readings,
            supplied: crate::Supplied::none(),
            idleness: replicas.and_then(|replicas| detector.idleness(service, replicas)),
            summary: detector.long_window_usage(service),
            settings: SettingValues::none(),
        }
    }

    /// Returns the value of one of the agent's settings for this workload.
    #[must_use]
    pub fn setting(&self, spec: &SettingSpec) -> f64 {
        self.settings.get_for(spec, self.service)
    }

    #[must_use]
    pub fn subject(&self) -> ProblemSubject {
        ProblemSubject {
            namespace: self.service.namespace.clone(),
            kind: self.service.kind().unwrap_or("Deployment").to_owned(),
            name: self.service.workload_name().to_owned(),
        }
    }
}
