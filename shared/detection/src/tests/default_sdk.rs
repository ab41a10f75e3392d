//! Tests a service whose SDK has its default settings: spans every 5 s and metrics every 60 s, with
//! three requests a second.

use super::emitter::{
    INTERVAL_MS, START_MS, SyntheticService, gauge, kubernetes_event, resource, service_id_for,
    span, with_attribute,
};
use crate::{
    Acceptance, CorrelationSettings, Correlator, DetectionSettings, Detector, IncidentEvent,
};
use picket_core::anomaly::Symptom;
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::incident::Incident;
use picket_core::pods::{PodGroup, WorkloadPods};
use picket_core::ports::Readings;
use picket_core::signal::{MetricPoint, MetricValue, Signal, Span, SpanKind, Temporality};
use picket_core::time::Timestamp;

const BOUNDS_MS: [f64; 9] = [10.0, 25.0, 50.0, 75.0, 100.0, 250.0, 500.0, 1e3, 2.5e3];

#[derive(Copy, Clone)]
struct Requests {
    per_s: f64,
    ms: f64,
    failing: f64,
}

const USUAL: Requests = Requests {
    per_s: 3.0,
    ms: 40.0,
    failing: 0.0,
};
const SLOW: Requests = Requests {
    ms: 1_540.0,
    ..USUAL
};
const FAILING: Requests = Requests {
    failing: 0.4,
    ..USUAL
};
const NONE: Requests = Requests {
    per_s: 0.0,
    ..USUAL
};

struct Api {
    detector: Detector,
    correlator: Correlator,
    random: SyntheticService,
    now: Timestamp,
    /// The histograms of successful and of failed requests.
    counts: [[u64; BOUNDS_MS.len() + 1]; 2],
    /// The share of successful requests that have a span. Failed ones always have one.
    traced: f64,
    /// The callee, if the spans are those of calls that the service sends.
    callee: Option<&'static str>,
    /// What the cluster's API shows.
    pods: Option<WorkloadPods>,
    opened: Vec<Incident>,
}

fn pods(desired: u32, total: u32, ready: u32) -> WorkloadPods {
    WorkloadPods {
        desired,
        current: PodGroup {
            total,
            ready,
            ..PodGroup::default()
        },
        ..WorkloadPods::default()
    }
}

impl Api {
    fn new(seed: u64) -> Self {
        Self {
            detector: Detector::new(DetectionSettings::default()),
            correlator: Correlator::new(CorrelationSettings::default(), "east".into()),
            random: SyntheticService::new("api", 0, seed),
            now: Timestamp(START_MS),
            counts: Default::default(),
            traced: 1.0,
            callee: None,
            pods: Some(pods(2, 2, 2)),
            opened: Vec::new(),
        }
    }

    fn warm(seed: u64) -> Self {
        let mut api = Self::new(seed);
        api.run(900, USUAL);
        api
    }

    fn serve(&mut self, requests: Requests) {
        let ms = requests.ms * (0.3 * self.random.gaussian()).exp();
        let error = self.random.random_fraction() < requests.failing;
        self.counts[usize::from(error)][BOUNDS_MS.partition_point(|bound| *bound < ms)] += 1;
        if error || self.random.random_fraction() < self.traced {
            let kind = self.callee.map_or(SpanKind::Server, |_| SpanKind::Client);
            let start = self.now.plus_ms(-(ms as i64));
            self.detector.observe(&Signal::Span(Span {
                error,
                peer_service: self.callee.map(str::to_owned),
                ..span(resource("api", "p0"), kind, start, self.now)
            }));
        }
    }

    fn export_metrics(&mut self) {
        for (counts, code) in self.counts.into_iter().zip(["200", "500"]) {
            let point = Signal::Metric(MetricPoint {
                resource: resource("api", "p0"),
                name: "http.server.duration".to_owned(),
                unit: "ms".to_owned(),
                attributes: Default::default(),
                at: self.now,
                value: MetricValue::Histogram {
                    bounds: BOUNDS_MS.to_vec(),
                    counts: counts.to_vec(),
                    sum: 0.0,
                    count: counts.iter().sum(),
                    temporality: Temporality::Cumulative,
                    start: Timestamp(START_MS),
                },
            });
            self.detector
                .observe(&with_attribute(point, "http.status_code", code));
        }
    }

    fn run(&mut self, seconds: i64, requests: Requests) {
        for _ in 0..seconds * 1_000 / INTERVAL_MS {
            self.now = self.now.plus_ms(INTERVAL_MS);
            let age_ms = self.now.0 - START_MS;
            let count = requests.per_s * 5.0 * (0.8 + 0.4 * self.random.random_fraction());
            (0..count as u32).for_each(|_| self.serve(requests));
            if age_ms % 60_000 == 0 && self.callee.is_none() {
                self.export_metrics();
            }
            if age_ms % 30_000 == INTERVAL_MS {
                // cAdvisor's samples are 20 s old when they arrive.
                let at = self.now.plus_ms(-20_000);
                let throttled = gauge("api", "p0", "container.cpu.throttled", at, 0.6);
                self.detector.observe(&throttled);
            }
            self.tick();
        }
    }

    fn tick(&mut self) {
        let (now, detector, correlator) = (self.now, &mut self.detector, &mut self.correlator);
        let facts = ClusterFacts {
            seq: now.0.unsigned_abs(),
            ..ClusterFacts::default()
        };
        let readings = self.pods.map(|pods| Readings {
            pods: Some(pods),
            ..Readings::default()
        });
        detector.observe_workloads(&facts, |_| readings.as_ref(), now);
        let anomalies = detector.tick(now);
        correlator.set_reporting_interval(detector.median_request_report_interval_ms());
        correlator.check_recoveries(detector, now);
        let seen = detector.metrics_complete_until(now);
        for event in correlator.ingest(&anomalies, &ServiceGraph::default(), None, seen, now) {
            if let IncidentEvent::Opened(incident) = event {
                self.opened.push(incident);
            }
        }
    }

    fn open(&self) -> Option<Incident> {
        self.correlator.open_incidents().next().cloned()
    }

    fn readings(&self) -> Readings {
        self.detector.readings(&service_id_for("api"), self.now)
    }
}

#[test]
fn calls_that_stop_working_open_an_incident_with_or_without_a_baseline() {
    let refused = Requests {
        failing: 1.0,
        ..USUAL
    };
    for (good_s, opens) in [(0, false), (20, true), (900, true)] {
        let mut api = Api::new(1);
        api.callee = Some("db");
        api.run(good_s, USUAL);
        api.run(45, refused);
        assert_eq!(api.open().is_some(), opens, "after {good_s} s");
        api.run(600, refused);
        assert_eq!(api.open().is_some(), opens, "after {good_s} s");
        api.run(120, USUAL);
        assert!(api.open().is_none(), "after {good_s} s");
    }
}

#[test]
fn spans_show_a_fault_and_its_end_within_half_a_minute() {
    for seed in 0..10 {
        for (fault, symptom) in [
            (SLOW, Symptom::LatencyHigh),
            (FAILING, Symptom::ErrorRateHigh),
        ] {
            let mut api = Api::new(seed);
            api.run(300, USUAL);
            api.run(25, fault);
            let incident = api.open().expect("an incident within 25 s");
            assert_eq!(incident.symptoms(), [symptom], "seed {seed}");
            assert_eq!(api.readings().requests_reported, Some((api.now, 5_000)));
            assert_eq!(api.detector.metrics_complete_until(api.now), api.now);
            api.run(900, fault);
            api.run(30, USUAL);
            assert_eq!(api.detector.tick(api.now), [], "seed {seed}");
            api.run(600, USUAL);
            assert!(api.open().is_none() && api.opened.len() == 1, "seed {seed}");
        }
    }
}

#[test]
fn blips_load_and_throttling_open_no_incident() {
    for seed in 0..10 {
        let mut api = Api::warm(seed);
        for blip in [SLOW, FAILING] {
            api.run(10, blip);
            api.run(290, USUAL);
        }
        let busy = Requests {
            per_s: 12.0,
            ms: 50.0,
            ..USUAL
        };
        api.run(35, busy);
        let readings = api.readings();
        let ratio = readings.request_rate.unwrap() / readings.request_rate_usual.unwrap();
        assert!((3.0..5.0).contains(&ratio), "seed {seed}: {ratio}");
        assert_eq!(readings.cpu_throttled, Some(0.6));
        api.run(3_600, busy);
        assert!(api.opened.is_empty(), "seed {seed}: {:?}", api.opened);
    }
}

#[test]
fn spans_that_prefer_failures_are_left_to_the_metrics() {
    let mut api = Api::new(1);
    api.traced = 0.05;
    api.run(900, USUAL);
    let rare_failures = Requests {
        per_s: 30.0,
        failing: 0.01,
        ..USUAL
    };
    api.run(600, rare_failures);
    assert!(api.opened.is_empty(), "{:?}", api.opened);
    api.run(180, FAILING);
    assert!(api.open().is_some());
}

#[test]
fn neither_time_nor_silence_resolves_an_incident() {
    for traced in [1.0, 0.0] {
        let mut api = Api::new(2);
        api.traced = traced;
        api.run(900, USUAL);
        api.run(7_200, SLOW);
        let anomaly = &api.open().unwrap().anomalies[0];
        assert!(anomaly.expected < 100.0, "{anomaly:?}");
        assert!(api.now.since_ms(anomaly.last_seen) < 30_000, "{anomaly:?}");
        api.run(3_600, NONE);
        assert!(api.open().is_some() && api.opened.len() == 1);
        api.pods = None;
        api.run(5, NONE);
        assert!(api.open().is_none(), "a deleted workload has no incident");
    }
}

#[test]
fn accepted_level_is_the_new_baseline() {
    for slow_s in [30, 600] {
        let mut api = Api::warm(3);
        api.run(slow_s, SLOW);
        let incident = api.open().unwrap();
        let acceptance = Acceptance::new(&incident, "ann".into(), "new report".into());
        api.detector.accept(&acceptance);
        api.correlator.accept(&incident.fingerprint, api.now);
        api.run(1_800, SLOW);
        assert!(api.open().is_none() && api.opened.len() == 1, "{slow_s}");
        api.run(30, Requests { ms: 9e3, ..USUAL });
        assert!(api.open().is_some());
    }
}

#[test]
fn detector_that_has_seen_only_the_fault_keeps_the_earlier_level() {
    let mut api = Api::warm(4);
    api.run(600, SLOW);
    let anomalies = api.open().unwrap().anomalies;
    api.detector = Detector::new(DetectionSettings::default());
    anomalies
        .iter()
        .for_each(|a| api.detector.inherit_anomaly(a));
    for _ in 0..360 {
        assert!(!api.detector.has_recovered(&anomalies, api.now));
        api.run(5, SLOW);
    }
    api.run(30, USUAL);
    assert!(api.detector.has_recovered(&anomalies, api.now));
}

#[test]
fn incident_about_crashes_ends_when_all_pods_are_ready() {
    let mut api = Api::warm(5);
    api.pods = Some(pods(2, 3, 2));
    let killed = kubernetes_event("api", "OOMKilling", api.now, &[]);
    api.detector.observe(&killed);
    api.run(900, USUAL);
    assert!(api.open().is_some());
    api.pods = Some(pods(2, 2, 2));
    api.run(5, USUAL);
    assert!(api.open().is_none() && api.opened.len() == 1);
}

#[test]
fn starting_pods_are_no_incident_while_they_make_progress() {
    let mut api = Api::new(6);
    for (pods, seconds) in [
        (pods(2, 2, 0), 600),
        (pods(2, 2, 2), 600),
        (pods(4, 4, 2), 150),
        (pods(4, 4, 3), 150),
    ] {
        api.pods = Some(pods);
        api.run(seconds, NONE);
    }
    assert!(api.opened.is_empty(), "{:?}", api.opened);
    api.run(60, NONE);
    assert!(api.open().is_some(), "the last pod makes no progress");
    let mut api = Api::warm(6);
    api.pods = Some(pods(2, 2, 1));
    api.run(25, USUAL);
    assert!(api.open().is_some(), "a pod that was ready is not starting");
    let mut api = Api::warm(6);
    api.pods = Some(WorkloadPods {
        newest_at: Some(api.now),
        ..pods(2, 2, 1)
    });
    api.run(150, USUAL);
    assert!(api.opened.is_empty(), "a pod replaces an evicted one");
    api.run(60, USUAL);
    assert!(api.open().is_some(), "the new pod makes no progress");
}
