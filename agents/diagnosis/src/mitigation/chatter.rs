//! Tells the errors of failing requests from those that a program writes by itself.

use super::scene::Scene;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::LogPattern;

/// Requests arrive at random, so a minute can have this many times their mean.
const REQUEST_RATE_SLACK: f64 = 1.3;
/// A burst, such as a stack trace, has no rate.
const SPAN_MS_MIN: i64 = 5_000;

/// Removes the errors that come more often than requests do, if there are several. One such error
/// may be a loop that the fault has started. Among several, nothing shows which of them matters.
pub(super) fn drop_chatter(errors: &mut Vec<&LogPattern>, workload: &ServiceId, scene: Scene<'_>) {
    let rate_of = |workload: &ServiceId| {
        let known = scene.readings(workload)?;
        let rates = known
            .request_rate
            .into_iter()
            .chain(known.request_rate_usual);
        rates.reduce(f64::max).filter(|rate| *rate > 0.0)
    };
    // A database or a proxy without metrics works for the requests of the others.
    let of_incident = || {
        scene
            .incident
            .services
            .iter()
            .filter_map(rate_of)
            .reduce(f64::max)
    };
    let Some(requests_per_s) = rate_of(workload).or_else(of_incident) else {
        return;
    };
    let is_chatter = |error: &LogPattern| {
        let span_ms = error.last_at.since_ms(error.first_at);
        let requests = requests_per_s * span_ms as f64 / 1000.0;
        span_ms >= SPAN_MS_MIN && f64::from(error.count) > REQUEST_RATE_SLACK * requests
    };
    if errors.iter().filter(|error| is_chatter(error)).count() > 1 {
        errors.retain(|error| !is_chatter(error));
    }
}
