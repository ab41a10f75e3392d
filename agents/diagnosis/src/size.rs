//! Computes the parameters of a remedy, such as a new memory limit or replica count, from a
//! service's current metrics and settings. The result is `None` if a required value is missing.

use crate::catalogue::CauseProfile;
use crate::circumstances::unsupported_workload_kind_reason;
use crate::signs::{CPU_THROTTLED_SHARE, CPU_THROTTLED_SHARE_HEAVY};
use picket_core::action::{Action, Remediation};
use picket_core::ids::ServiceId;
use picket_core::incident::ChangeKind;
use picket_core::limits::SCALE_FACTOR_MAX;
use picket_core::ports::{DiagnosisContext, Readings};
use picket_core::time::Timestamp;

pub const MIB: f64 = 1_048_576.0;

/// Target CPU use per replica, as a share of its limit.
const TARGET_CPU_UTILISATION: f64 = 0.6;
/// One action multiplies the replica count by at most this, so that a wrong measurement cannot more
/// than double the cost. Heavy throttling confirms a request rate that calls for more.
const REPLICA_GROWTH_FACTOR_MAX: u32 = 2;
/// Minimum factor for the replicas of a throttled service. Its CPU use understates its demand.
const THROTTLED_GROWTH_FACTOR_MIN: f64 = 1.5;

/// Metrics may date harm this much before its cause.
const REPORT_MS: i64 = 60_000;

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

/// `has_acted` means that Picket may have added replicas already. The usual request rate then no
/// longer belongs to their number, so CPU decides alone if it is known.
fn more_replicas(readings: &Readings, has_acted: bool) -> Option<Remediation> {
    let from = readings.replicas_desired.filter(|n| *n > 0)?;
    let throttled = filter_finite_positive(readings.cpu_throttled).unwrap_or(0.0);
    let by_throttling = (throttled >= CPU_THROTTLED_SHARE)
        .then(|| (1.0 / (1.0 - throttled)).max(THROTTLED_GROWTH_FACTOR_MIN));
    let by_cpu = filter_finite_positive(readings.cpu_utilization)
        .map(|used| used / TARGET_CPU_UTILISATION)
        .into_iter()
        .chain(by_throttling)
        .reduce(f64::max)
        .map(|ratio| ratio.min(f64::from(REPLICA_GROWTH_FACTOR_MAX)));
    let most = if throttled >= CPU_THROTTLED_SHARE_HEAVY {
        SCALE_FACTOR_MAX
    } else {
        REPLICA_GROWTH_FACTOR_MAX
    };
    let by_rate = filter_finite_positive(readings.request_rate)
        .zip(filter_finite_positive(readings.request_rate_usual))
        .filter(|_| !has_acted || by_cpu.is_none())
        .map(|(now, usual)| (now / usual).min(f64::from(most)));
    let ratio = by_rate.into_iter().chain(by_cpu).reduce(f64::max)?;
    let wanted = (f64::from(from) * ratio - 1e-6).ceil() as u32;
    Some(Remediation::Scale {
        replicas: wanted.max(from.saturating_add(1)),
        from,
    })
}

/// Scales the service. If an autoscaler controls the replicas, raises its maximum instead, but only
/// once the maximum is reached; until then the autoscaler can still scale by itself.
#[must_use]
pub fn more_capacity(target: RemedyTarget<'_>) -> Option<Remediation> {
    let (readings, mut changes) = (target.readings?, target.context.changes.iter());
    let has_acted = changes.any(|c| c.service == *target.service && c.kind == ChangeKind::Picket);
    let more = more_replicas(readings, has_acted)?;
    let (Some(autoscaler), Remediation::Scale { replicas, from }) = (&readings.autoscaler, &more)
    else {
        return Some(more);
    };
    (*from >= autoscaler.max).then(|| Remediation::SetReplicaBounds {
        autoscaler: autoscaler.name.clone(),
        min: autoscaler.min.max(1),
        max: *replicas,
        from_max: autoscaler.max,
    })
}

/// Returns a rollback to the newest healthy revision. If none is recorded, the target is the
/// newest other template that Picket has not rolled back before, and the rollback needs approval.
#[must_use]
pub fn rollback_remediation(readings: &Readings) -> Option<Remediation> {
    let history = &readings.circumstances.history;
    // If someone has just rolled back, the symptoms are those of the revision that they took out.
    let is_older_harm = |since: Timestamp| {
        let ready_since = history.revisions.first().and_then(|one| one.ready_since);
        ready_since.is_none_or(|at| at.since_ms(since) > REPORT_MS)
    };
    if history.is_rolled_back() && readings.degraded_since.is_some_and(is_older_harm) {
        return None;
    }
    let previous = || {
        if history.revisions.len() > 1 {
            return history.restorable().next().map(|one| one.number);
        }
        let (now, before) = readings.revision?;
        (before > 0 && before != now).then_some(before)
    };
    let to_revision = history.rollback_target().or_else(previous)?;
    Some(Remediation::Rollback { to_revision })
}
