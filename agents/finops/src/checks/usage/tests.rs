//! Tests the findings with a complete detector over weeks of virtual time.

use super::ALL;
use picket_agent_runtime::{UsageResult, WorkloadUsage};
use picket_core::anomaly::Anomaly;
use picket_core::anomaly::Symptom::{self, Idle};
use picket_core::ids::ServiceId;
use picket_core::policy::{HEADROOM_FACTOR, SettingValue, SettingValues};
use picket_core::ports::Readings;
use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, Temporality};
use picket_core::time::{DAY_MS, Timestamp};
use picket_detection::{DetectionSettings, Detector};
use std::collections::BTreeMap;

const STEP_MS: i64 = 900_000;
const START: Timestamp = Timestamp(1_700_000_000_000);
const STEPS_PER_DAY: i64 = DAY_MS / STEP_MS;

/// A workload of two pods that uses a twentieth of the CPU that it requests.
struct SimulatedWorkload {
    detector: Detector,
    now: Timestamp,
    /// Number of requests that each pod has served since its start; `None` if
    /// the pods do not report it.
    served: Option<u64>,
    /// Number of pods whose CPU use is measured, and number of pods whose memory use is.
    read: (usize, usize),
    replicas: Option<u32>,
}

impl SimulatedWorkload {
    fn new(served: Option<u64>) -> Self {
        let detector = Detector::new(DetectionSettings::default());
        Self {
            detector,
            now: START,
            served,
            read: (2, 2),
            replicas: Some(2),
        }
    }

    fn report_pod_metric(&mut self, pod: usize, name: &str, value: MetricValue) {
        let resource = Resource {
            service: service(),
            pod: Some(format!("dns-{pod}")),
            ..Resource::default()
        };
        let (unit, attributes) = (String::new(), BTreeMap::new().into());
        self.detector.observe(&Signal::Metric(MetricPoint {
            resource,
            name: name.to_owned(),
            unit,
            attributes,
            at: self.now,
            value,
        }));
    }

    fn summary_after_days(&mut self, days: f64) -> Vec<(Symptom, f64, f64, bool)> {
        summarise_findings(&self.findings_after_days(days))
    }

    /// Lets the given number of days pass and returns the findings at their end.
    fn findings_after_days(&mut self, days: f64) -> Vec<Anomaly> {
        let mut found = Vec::new();
        for _ in 0..(days * STEPS_PER_DAY as f64) as i64 {
            self.now = self.now.plus_ms(STEP_MS);
            for pod in 0..2 {
                let gauge = |value| MetricValue::Gauge { value };
                self.report_pod_metric(pod, "k8s.container.cpu_request", gauge(0.2));
                self.report_pod_metric(pod, "k8s.container.memory_request", gauge(200e6));
                if pod < self.read.0 {
                    self.report_pod_metric(pod, "container.cpu.usage", gauge(0.01));
                }
                if pod < self.read.1 {
                    self.report_pod_metric(pod, "container.memory.working_set", gauge(20e6));
                }
                if let Some(served) = self.served {
                    let value = MetricValue::Sum {
                        value: served as f64,
                        monotonic: true,
                        temporality: Temporality::Cumulative,
                        start: START,
                    };
                    self.report_pod_metric(pod, "http.server.request.duration", value);
                }
            }
            self.detector.tick(self.now);
            let readings = Readings {
                replicas_desired: self.replicas,
                ..Readings::default()
            };
            found = find_waste(&mut self.detector, &service(), &readings, self.now);
        }
        found
    }
}

fn find_waste(
    detector: &mut Detector,
    service: &ServiceId,
    readings: &Readings,
    now: Timestamp,
) -> Vec<Anomaly> {
    let usage = WorkloadUsage::measure(detector, service, readings, now);
    let results = ALL.iter().map(|check| (check.run)(&usage));
    results
        .filter_map(|result| match result {
            UsageResult::Found(found) => found.anomaly(&service.cluster, now),
            UsageResult::Passed | UsageResult::Unknown => None,
        })
        .collect()
}

fn service() -> ServiceId {
    ServiceId::new("east", "kube-system", "coredns")
}

/// Returns for each finding the symptom, the whole days observed, the days needed, and
/// whether Picket may act on it.
fn summarise_findings(found: &[Anomaly]) -> Vec<(Symptom, f64, f64, bool)> {
    found
        .iter()
        .map(|a| {
            (
                a.symptom,
                a.value.floor(),
                a.expected.ceil(),
                a.is_observed_long_enough(),
            )
        })
        .collect()
}

#[test]
fn service_without_request_metrics_is_never_idle() {
    let mut silent = SimulatedWorkload::new(None);
    for day in 1..=20 {
        assert!(
            silent
                .findings_after_days(1.0)
                .iter()
                .all(|a| a.symptom != Idle),
            "day {day}"
        );
    }
}

#[test]
fn workload_that_is_scaled_up_from_zero_is_watched_for_two_more_weeks() {
    let mut quiet = SimulatedWorkload::new(Some(0));
    assert!(quiet.findings_after_days(14.5)[0].is_observed_long_enough());
    let at_zero = Readings {
        replicas_desired: Some(0),
        ..Readings::default()
    };
    let found = find_waste(&mut quiet.detector, &service(), &at_zero, quiet.now);
    assert_eq!(summarise_findings(&found), []);
    assert_eq!(quiet.summary_after_days(1.5), [(Idle, 1.0, 14.0, false)]);
}

#[test]
fn idle_finding_is_actionable_after_two_weeks() {
    let mut quiet = SimulatedWorkload::new(Some(7));
    assert_eq!(quiet.summary_after_days(0.9), []);
    assert_eq!(quiet.summary_after_days(2.6), [(Idle, 3.0, 14.0, false)]);
    assert_eq!(quiet.summary_after_days(10.4), [(Idle, 13.0, 14.0, false)]);
    assert_eq!(quiet.summary_after_days(0.2), [(Idle, 14.0, 14.0, true)]);
    quiet.replicas = None;
    assert_eq!(
        quiet.summary_after_days(0.1),
        [],
        "a service with an unknown replica count must not be reported as idle"
    );
    quiet.replicas = Some(3);
    assert_eq!(
        quiet.summary_after_days(0.1),
        [],
        "a service must not be reported as idle unless all its pods report"
    );
}

#[test]
fn idle_time_must_reach_three_times_the_longest_earlier_pause() {
    let mut monthly = SimulatedWorkload::new(Some(7));
    monthly.findings_after_days(10.0);
    monthly.served = Some(8);
    assert_eq!(
        monthly.summary_after_days(9.0),
        [],
        "a pause shorter than an earlier one must not be reported as idle"
    );
    assert_eq!(
        monthly.summary_after_days(16.0),
        [(Idle, 24.0, 30.0, false)]
    );
    assert_eq!(monthly.summary_after_days(6.0), [(Idle, 30.0, 30.0, true)]);
}

#[test]
fn rightsizing_needs_a_day_of_usage_from_every_pod() {
    let found = |read, days| {
        let mut workload = SimulatedWorkload::new(None);
        workload.read = read;
        workload
            .findings_after_days(days)
            .iter()
            .map(|a| a.symptom)
            .collect::<Vec<_>>()
    };
    assert_eq!(found((2, 2), 1.4), [Symptom::OverRequested]);
    assert_eq!(
        found((2, 2), 0.9),
        [],
        "rightsizing must wait for a full day of usage data"
    );
    assert_eq!(
        found((2, 1), 1.4),
        [],
        "rightsizing must require every pod's memory usage"
    );
    assert_eq!(found((2, 0), 1.4), []);
    assert_eq!(found((0, 2), 1.4), []);
}

#[test]
fn policy_can_allow_more_headroom() {
    let mut wasteful = SimulatedWorkload::new(None);
    wasteful.findings_after_days(1.4);
    let readings = Readings {
        replicas_desired: wasteful.replicas,
        ..Readings::default()
    };
    let service = service();
    for (value, is_found) in [(10.0, true), (30.0, false)] {
        let settings = SettingValues(vec![SettingValue {
            name: HEADROOM_FACTOR.name.to_string(),
            cluster: None,
            namespace: Some(service.namespace.clone()),
            selector: Default::default(),
            value,
        }]);
        let mut usage =
            WorkloadUsage::measure(&mut wasteful.detector, &service, &readings, wasteful.now);
        usage.settings = &settings;
        let result = (super::requests::OVER.run)(&usage);
        assert_eq!(matches!(result, UsageResult::Found(_)), is_found, "{value}");
    }
}

#[test]
fn advice_decides_which_finding_a_workload_gets() {
    use picket_core::advice::{ContainerAdvice, RequestAdvice, WorkloadAdvice};
    let mut detector = Detector::new(DetectionSettings::default());
    let mut results = |cores: Option<f64>| {
        let request = |now: f64, advised: Option<f64>| RequestAdvice {
            raised_limit: None,
            now: Some(now),
            advised,
            used: advised,
            why: String::new(),
        };
        let app = ContainerAdvice {
            container: "app".to_owned(),
            cpu: request(1.0, cores),
            memory: request(1e9, cores.and(Some(1e9))),
            ..ContainerAdvice::default()
        };
        let readings = Readings {
            advice: Some(WorkloadAdvice {
                pods: 2.0,
                containers: vec![app],
                ..WorkloadAdvice::default()
            }),
            ..Readings::default()
        };
        let service = service();
        let usage = WorkloadUsage::measure(&mut detector, &service, &readings, START);
        [super::requests::OVER, super::requests::UNDER].map(|check| match (check.run)(&usage) {
            UsageResult::Found(_) => Some(true),
            UsageResult::Passed => Some(false),
            UsageResult::Unknown => None,
        })
    };
    assert_eq!(results(Some(0.1)), [Some(true), Some(false)]);
    assert_eq!(results(Some(0.9)), [Some(false), Some(false)]);
    assert_eq!(results(Some(1.5)), [Some(false), Some(true)]);
    assert_eq!(results(None), [None, None]);
}
