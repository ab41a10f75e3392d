//! Two services report once a minute with default SDK settings. The incident must name the slow
//! service, not its caller.

use super::incidents::DetectionPipeline;
use super::read_signals;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricValue, Signal};
use picket_core::time::{MINUTE_MS, Timestamp};

/// Durations of the healthy period and of the outage, in minutes.
const QUIET_MINUTES: u64 = 30;
const OUTAGE_MINUTES: u64 = 6;
/// Number of histogram buckets by which latency rises in the outage, which is about a factor of
/// fifteen.
const LATENCY_RISE_BUCKETS: usize = 5;

/// Returns the cumulative metrics after `minute` repetitions of a recording's first export. The
/// last `slow` repetitions have higher latency.
fn cumulative_metrics_at_minute(file: &str, minute: u64, phase_s: i64, slow: u64) -> Vec<Signal> {
    let recorded = read_signals(&format!("otel/metrics/{file}.json"));
    let first = recorded.iter().map(Signal::at).min().unwrap();
    // A third of the recorded requests fail, which would be an incident of its own.
    let has_failed = |signal: &Signal| matches!(signal, Signal::Metric(point) if point.attributes.value("http.status_code") >= Some("500"));
    let grown = recorded
        .into_iter()
        .filter(|signal| signal.at() == first && !has_failed(signal))
        .map(|mut signal| {
            if let Signal::Metric(point) = &mut signal {
                point.at = Timestamp(first.0 + minute as i64 * MINUTE_MS + phase_s * 1_000);
                if let MetricValue::Histogram {
                    counts, count, sum, ..
                } = &mut point.value
                {
                    let once = counts.clone();
                    counts.iter_mut().for_each(|count| *count *= minute - slow);
                    for (bucket, count) in once.iter().enumerate() {
                        let slower = (bucket + LATENCY_RISE_BUCKETS).min(counts.len() - 2);
                        counts[slower] += count * slow;
                    }
                    (*count, *sum) = (*count * minute, *sum * (minute + 14 * slow) as f64);
                }
            }
            signal
        });
    grown.collect()
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn blames_slow_callee_in_any_report_order() {
    // `storefront` calls `catalog`, as their traces show.
    for (caller_s, callee_s) in [(0, 30), (30, 0), (10, 10)] {
        let mut watch = DetectionPipeline::new();
        watch.graph.observe_call(
            &ServiceId::new("east", "", "storefront"),
            &ServiceId::new("east", "", "catalog"),
            Timestamp(0),
            1,
        );
        for minute in 1..=QUIET_MINUTES + OUTAGE_MINUTES {
            let slow = minute.saturating_sub(QUIET_MINUTES);
            let both = [
                cumulative_metrics_at_minute("python-flask", minute, caller_s, slow),
                cumulative_metrics_at_minute("python-fastapi", minute, callee_s, slow),
            ]
            .concat();
            watch.replay_signals(both);
            assert!(
                slow > 0 || watch.seen.is_empty(),
                "minute {minute}: {:?}",
                watch.seen
            );
        }
        assert_eq!(
            watch.services_with_open_incidents(),
            ["/catalog"],
            "reports at {caller_s} and {callee_s} s: {:?}",
            watch.opened
        );
    }
}
