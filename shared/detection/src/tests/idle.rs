//! Tests how pods, counters and gaps affect the idle time.

use super::emitter::{
    self, CPU_USAGE, RESTARTS, START_MS, gauge, request_counter, resource, service_id_for,
    with_attribute,
};
use super::restart::restarted_detector;
use crate::{DetectionSettings, Detector};
use picket_core::signal::{Signal, Span, SpanKind, Temporality};
use picket_core::time::Timestamp;

const STEP_MS: i64 = 60_000;

/// A pod's name, the minute in which its process started, and its total number of requests.
type PodReport<'a> = (&'a str, i64, u64);

struct WatchedService {
    detector: Detector,
    minute: i64,
    replicas: u32,
}

fn at_minute(minute: i64) -> Timestamp {
    Timestamp(START_MS + minute * STEP_MS)
}

fn served(pod: &str, minute: i64, start: i64, total: u64, temporality: Temporality) -> Signal {
    let (now, start) = (at_minute(minute), at_minute(start));
    request_counter("cart", pod, now, total as f64, temporality, start)
}

impl WatchedService {
    fn new(replicas: u32) -> Self {
        Self {
            detector: Detector::new(DetectionSettings::default()),
            minute: 0,
            replicas,
        }
    }

    /// Lets the pods report for `minutes`. Returns the idle time in minutes, if it is measured.
    fn report_for_minutes(&mut self, minutes: i64, pods: &[PodReport<'_>]) -> Option<i64> {
        (0..minutes).fold(None, |_, _| {
            self.minute += 1;
            let now = at_minute(self.minute);
            for (pod, start, total) in pods {
                let signal = served(pod, self.minute, *start, *total, Temporality::Cumulative);
                self.detector.observe(&signal);
            }
            self.tick_idle_minutes(now)
        })
    }

    #[track_caller]
    fn assert_idle_after(&mut self, minutes: i64, pods: &[PodReport<'_>], expected: Option<i64>) {
        assert_eq!(self.report_for_minutes(minutes, pods), expected);
    }

    fn tick_idle_minutes(&mut self, now: Timestamp) -> Option<i64> {
        self.detector.tick(now);
        self.detector
            .idleness(&service_id_for("cart"), self.replicas)
            .filter(|idle| idle.is_measured)
            .map(|idle| idle.quiet_ms / STEP_MS)
    }
}

const BOTH_PODS: [PodReport<'static>; 2] = [("a", -500, 7), ("b", -500, 0)];

#[test]
fn only_measured_time_counts() {
    let mut cart = WatchedService::new(2);
    cart.assert_idle_after(101, &BOTH_PODS, Some(100));
    // Idle time must not be measured while no reports arrive.
    cart.assert_idle_after(8, &[], None);
    // A gap of nine minutes must pause the idle time.
    cart.assert_idle_after(11, &BOTH_PODS, Some(110));
    cart.assert_idle_after(30, &[], None);
    // A gap of half an hour must reset the idle time.
    cart.assert_idle_after(11, &BOTH_PODS, Some(10));
}

#[test]
fn ended_series_does_not_count_as_idle() {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(101, &BOTH_PODS);
    for _ in 0..60 {
        // The pod is alive but no longer reports its requests.
        let usage = gauge("cart", "b", CPU_USAGE, at_minute(cart.minute + 1), 0.3);
        cart.detector.observe(&usage);
        cart.report_for_minutes(1, &BOTH_PODS[..1]);
    }
    assert_eq!(cart.tick_idle_minutes(at_minute(cart.minute)), None);
    cart.assert_idle_after(11, &BOTH_PODS, Some(10));
}

#[test]
fn new_nonzero_counter_resets_idle_time() {
    let mut cart = WatchedService::new(1);
    cart.report_for_minutes(101, &BOTH_PODS[..1]);
    // A new counter has seen requests at an unknown time.
    let probe = served("a", 102, -9_000, 40, Temporality::Cumulative);
    cart.detector
        .observe(&with_attribute(probe, "http.route", "/"));
    cart.assert_idle_after(1, &[], Some(0));
}

#[test]
fn handles_replaced_and_scaled_pods() {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(101, &BOTH_PODS);
    // Replacing a pod must not reset the idle time.
    cart.assert_idle_after(20, &[BOTH_PODS[0], ("c", 101, 0)], Some(119));
    cart.replicas = 1;
    // Scaling down must not reset the idle time.
    cart.assert_idle_after(20, &[("c", 101, 0)], Some(139));
    cart.replicas = 0;
    // Idle time must not be measured without pods.
    cart.assert_idle_after(5, &[], None);
    cart.replicas = 2;
    // Idle time must not be measured until all pods report.
    cart.assert_idle_after(5, &[("d", 146, 0)], None);
    // Requests to a new pod must reset the idle time.
    cart.assert_idle_after(10, &[("d", 146, 0), ("e", 151, 2)], Some(9));
}

#[test]
fn handles_counter_resets() {
    let mut cart = WatchedService::new(1);
    cart.report_for_minutes(101, &[("a", -500, 7)]);
    // A new process without requests must not reset the idle time.
    cart.assert_idle_after(20, &[("a", 101, 0)], Some(120));
    // A new process with requests must reset the idle time.
    cart.assert_idle_after(20, &[("a", 121, 3)], Some(19));
    let restarts = |count: f64| gauge("cart", "a", RESTARTS, at_minute(141 + count as i64), count);
    cart.detector.observe(&restarts(0.0));
    cart.report_for_minutes(2, &[("a", 121, 3)]);
    cart.detector.observe(&restarts(1.0));
    // A container restart must reset the idle time, because requests may be unreported.
    cart.assert_idle_after(10, &[("a", 141, 0)], Some(9));
}

#[test]
fn request_to_any_pod_resets_idle_time() {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(101, &BOTH_PODS);
    cart.assert_idle_after(31, &[BOTH_PODS[0], ("b", -500, 1)], Some(30));
    let idle = cart.detector.idleness(&service_id_for("cart"), 2).unwrap();
    assert_eq!(idle.longest_pause_ms / STEP_MS, 101);
}

#[test]
fn server_span_resets_idle_time() {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(101, &BOTH_PODS);
    let mut span = |kind| {
        let now = at_minute(cart.minute);
        cart.detector.observe(&Signal::Span(Span {
            name: "Cart/Add".to_owned(),
            ..emitter::span(resource("cart", "a"), kind, now, now)
        }));
        cart.report_for_minutes(10, &BOTH_PODS)
    };
    assert_eq!(
        span(SpanKind::Client),
        Some(110),
        "outgoing calls do not count"
    );
    assert_eq!(span(SpanKind::Server), Some(10));
}

#[test]
fn interval_of_lost_delta_point_does_not_count_as_idle() {
    let mut cart = WatchedService::new(1);
    let mut report = |minute: i64, since: i64| {
        let delta = served("a", minute, since, 0, Temporality::Delta);
        cart.detector.observe(&delta);
        cart.tick_idle_minutes(at_minute(minute))
    };
    let reported: Vec<_> = (1..=10).map(|minute| report(minute, minute - 1)).collect();
    assert_eq!(reported.last(), Some(&Some(9)));
    assert_eq!(
        report(12, 11),
        Some(10),
        "the minute whose delta was lost must not count as idle"
    );
}

#[test]
fn detector_restart_resets_idle_time() {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(500, &BOTH_PODS);
    cart.detector = Detector::new(DetectionSettings::default());
    cart.assert_idle_after(21, &BOTH_PODS, Some(20));
}

/// Returns a service that was idle until minute 500 and whose detector was then restarted from
/// stored state. The replay of telemetry resumes after `minute`.
fn restored_idle_service(minute: i64) -> WatchedService {
    let mut cart = WatchedService::new(2);
    cart.report_for_minutes(500, &BOTH_PODS);
    (cart.detector, cart.minute) = (restarted_detector(&cart.detector), minute);
    cart
}

#[test]
fn stored_idle_time_continues_where_telemetry_confirms_it() {
    restored_idle_service(460).assert_idle_after(61, &BOTH_PODS, Some(520));
    restored_idle_service(460).assert_idle_after(61, &[], None);
    // The stored idle time must be discarded after two minutes without telemetry.
    restored_idle_service(501).assert_idle_after(21, &BOTH_PODS, Some(20));
}

#[test]
fn a_second_restart_keeps_idle_time_that_is_not_confirmed_yet() {
    let mut cart = restored_idle_service(460);
    cart.report_for_minutes(10, &BOTH_PODS);
    cart.detector = restarted_detector(&cart.detector);
    cart.assert_idle_after(51, &BOTH_PODS, Some(520));
}

#[test]
fn a_request_that_the_store_missed_ends_the_stored_idle_time() {
    for quiet in [35, 45] {
        let mut cart = restored_idle_service(460);
        cart.report_for_minutes(quiet, &BOTH_PODS);
        cart.assert_idle_after(21, &[BOTH_PODS[0], ("b", -500, 1)], Some(20));
        let idle = cart.detector.idleness(&service_id_for("cart"), 2).unwrap();
        assert!(idle.longest_pause_ms >= 495 * STEP_MS, "{idle:?}");
    }
}
