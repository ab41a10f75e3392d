//! Computes the parameters of a remedy, such as a new memory limit or replica count, from a
//! service's current metrics and settings. The result is `None` if a required value is missing.

use crate::catalogue::CauseProfile;
use crate::circumstances::unsupported_workload_kind_reason;
use picket_core::action::Action;
use picket_core::ids::ServiceId;
use picket_core::ports::{DiagnosisContext, Readings};

pub const MIB: f64 = 1_048_576.0;

/// What a remedy is computed for.
#[derive(Copy, Clone, Debug)]
pub struct RemedyTarget<'a> {
    pub service: &'a ServiceId,
    /// The affected volume claim, certificate or container, if a symptom names it.
    pub object: Option<&'a str>,
    /// The service's current metrics and settings.
    pub readings: Option<&'a Readings>,
    pub context: &'a DiagnosisContext,
}

impl<'a> RemedyTarget<'a> {
    pub(crate) fn new(
        service: &'a ServiceId,
        object: Option<&'a str>,
        context: &'a DiagnosisContext,
    ) -> Self {
        Self {
            service,
            object,
            readings: context.readings.get(service),
            context,
        }
    }

    /// Returns why the cause's remedy would not work, or `None` if nothing is known against it.
    pub(crate) fn obstacle(self, cause: &CauseProfile) -> Option<String> {
        (cause.obstacle)(self.readings?, self.object)
    }
}

/// Returns the remedy for a cause, or `None` if there is no remedy or a reading is missing.
pub(crate) fn remedy_for(cause: &CauseProfile, target: RemedyTarget<'_>) -> Option<Action> {
    if unsupported_workload_kind_reason(target.service).is_some()
        || target.obstacle(cause).is_some()
    {
        return None;
    }
    Some(Action {
        service: target.service.clone(),
        remediation: (cause.size)(target)?,
    })
}

/// Returns the remedy for a cause if no symptom names the affected object.
#[must_use]
pub fn default_remedy_for(
    cause: &CauseProfile,
    service: &ServiceId,
    context: &DiagnosisContext,
) -> Option<Action> {
    remedy_for(cause, RemedyTarget::new(service, None, context))
}

/// Returns the name of the service's main container.
#[must_use]
pub fn container_name(readings: &Readings, service: &ServiceId) -> String {
    readings
        .container
        .clone()
        .unwrap_or_else(|| service.workload_name().to_owned())
}

#[must_use]
pub fn filter_finite_positive(value: Option<f64>) -> Option<f64> {
    value.filter(|v| v.is_finite() && *v > 0.0)
}

/// Rounds `bytes` up to a multiple of `unit`.
#[must_use]
pub fn round_up(bytes: f64, unit: f64) -> u64 {
    ((bytes / unit - 1e-6).ceil() * unit) as u64
}
