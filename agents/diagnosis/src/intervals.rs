//! Computes time windows from the reporting interval of a service. Most programs report once a
//! minute, and an effect gets the time of the report that shows it.

use picket_core::ids::ServiceId;
use picket_core::ports::DiagnosisContext;

/// By default, Collectors sample container usage at least this often, regardless of how often the
/// application reports.
const CONTAINER_SAMPLE_INTERVAL_MS: i64 = 20_000;

/// Returns the time that `reports` samples of the service's container metrics take, but at least
/// `least_ms`.
pub(crate) fn window_for_container_samples_ms(
    least_ms: i64,
    reports: i64,
    service: &ServiceId,
    context: &DiagnosisContext,
) -> i64 {
    let reported = context
        .readings
        .get(service)
        .and_then(|readings| readings.requests_reported);
    reported.map_or(least_ms, |(_, every_ms)| {
        least_ms.max(every_ms.min(CONTAINER_SAMPLE_INTERVAL_MS) * reports)
    })
}

/// Returns `reports` times the service's reporting interval, but at least `least_ms`.
pub(crate) fn window_for_reports_ms(
    least_ms: i64,
    reports: i64,
    service: &ServiceId,
    context: &DiagnosisContext,
) -> i64 {
    reporting_interval_ms(service, context).map_or(least_ms, |every_ms| {
        least_ms.max(every_ms.saturating_mul(reports))
    })
}

/// Returns the reporting interval of the service. If it does not report its requests, returns the
/// longest interval of its callers.
pub(crate) fn reporting_interval_ms(
    service: &ServiceId,
    context: &DiagnosisContext,
) -> Option<i64> {
    let own = |service: &ServiceId| Some(context.readings.get(service)?.requests_reported?.1);
    own(service).or_else(|| context.graph.callers(service).iter().filter_map(own).max())
}
