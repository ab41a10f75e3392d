//! Replays recorded telemetry through detection and correlation, using the recorded timestamps.

use super::{detector, parse_otlp_request, read_data_file, read_signals, short_name};
use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::anomaly::Symptom;
use picket_core::diagnosis::Verdict;
use picket_core::graph::ServiceGraph;
use picket_core::ports::DiagnosisContext;
use picket_core::severity::Severity;
use picket_core::signal::Signal;
use picket_core::time::Timestamp;
use picket_detection::{CorrelationSettings, Correlator, Detector, IncidentEvent};
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

const TICK_MS: i64 = 5_000;
/// The number of baseline updates between two diagnoses, as in an agent.
const TICKS_PER_DIAGNOSIS: u64 = 3;

static ENGINE: LazyLock<EvidenceEngine> = LazyLock::new(|| {
    EvidenceEngine::new(
        built_in_catalogue(),
        Arc::new(Retriever::new(built_in_documents(), None).unwrap()),
        EngineSettings::default(),
    )
});

/// The detection and correlation of one cluster.
pub struct DetectionPipeline {
    pub detector: Detector,
    pub graph: ServiceGraph,
    correlator: Correlator,
    now: Option<Timestamp>,
    /// The opened incidents: `namespace/name` and the symptoms at that time.
    pub opened: Vec<(String, Vec<Symptom>)>,
    pub first_opened: Option<Timestamp>,
    /// The verdicts about the open incidents, with their times.
    pub verdicts: Vec<(Timestamp, Verdict)>,
    ticks: u64,
    /// Every observed symptom, with its service.
    pub seen: BTreeSet<(String, Symptom)>,
}

impl DetectionPipeline {
    pub fn new() -> Self {
        let correlator = Correlator::new(CorrelationSettings::default(), "east".into());
        let (detector, graph) = (detector(), ServiceGraph::default());
        Self {
            detector,
            graph,
            correlator,
            now: None,
            opened: Vec::new(),
            first_opened: None,
            verdicts: Vec::new(),
            ticks: 0,
            seen: BTreeSet::new(),
        }
    }

    pub fn after(signals: Vec<Signal>) -> Self {
        let mut pipeline = Self::new();
        pipeline.replay_signals(signals);
        pipeline
    }

    /// Asserts that exactly one incident has opened, with only this symptom.
    #[track_caller]
    pub fn assert_opened(&self, workload: &str, symptom: Symptom) {
        assert_eq!(self.opened, [(workload.to_owned(), vec![symptom])]);
    }

    /// Replays signals in timestamp order and updates the baselines every five seconds.
    pub fn replay_signals(&mut self, mut signals: Vec<Signal>) {
        signals.sort_by_key(Signal::at);
        for signal in signals {
            while self.now.is_some_and(|now| now < signal.at()) {
                self.tick();
            }
            self.now.get_or_insert(signal.at());
            self.detector.observe(&signal);
        }
        self.tick();
        self.tick();
    }

    /// Advances the time without signals.
    pub fn advance_time(&mut self, ms: i64) {
        (0..ms / TICK_MS).for_each(|_| self.tick());
    }

    /// Returns the severities of the open incidents.
    pub fn open_incident_severities(&self) -> Vec<Severity> {
        self.correlator
            .open_incidents()
            .map(|incident| incident.severity)
            .collect()
    }

    /// Returns the services of the open incidents.
    pub fn services_with_open_incidents(&self) -> Vec<String> {
        self.correlator
            .open_incidents()
            .map(|incident| short_name(&incident.service))
            .collect()
    }

    fn diagnose(&mut self, now: Timestamp) {
        if self.correlator.open_incidents().next().is_none() {
            return;
        }
        let context = DiagnosisContext {
            graph: Arc::new(self.graph.clone()),
            facts: None,
            changes: self.detector.changes_since(now.plus_ms(-1_200_000)),
            readings: self
                .detector
                .services()
                .map(|service| (service.clone(), self.detector.readings(service, now)))
                .collect(),
            now,
            reliability: Default::default(),
            post_mortems: Arc::default(),
            mitigations: picket_core::mitigation::MitigationScope::default(),
            notes: Default::default(),
        };
        let verdicts = self.correlator.open_incidents().map(|incident| {
            (
                now,
                ENGINE.diagnose_sync(incident, &context).unwrap().verdict,
            )
        });
        self.verdicts.extend(verdicts);
    }

    fn tick(&mut self) {
        let now = self.now.expect("a signal came first");
        let anomalies = self.detector.tick(now);
        self.correlator
            .set_reporting_interval(self.detector.median_request_report_interval_ms());
        self.correlator
            .set_monitored_services(self.detector.monitored_services(now));
        self.correlator.check_recoveries(&self.detector, now);

        self.seen.extend(
            anomalies
                .iter()
                .map(|a| (short_name(&a.service), a.symptom)),
        );
        for event in self
            .correlator
            .ingest(&anomalies, &self.graph, None, now, now)
        {
            if let IncidentEvent::Opened(incident) = event {
                self.first_opened.get_or_insert(now);
                self.opened
                    .push((short_name(&incident.service), incident.symptoms()));
            }
        }
        self.ticks += 1;
        if self.ticks.is_multiple_of(TICKS_PER_DIAGNOSIS) {
            self.diagnose(now);
        }
        self.now = Some(now.plus_ms(TICK_MS));
    }
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn detects_oom_kill_without_termination_reason() {
    let watch = DetectionPipeline::after(read_signals("otel/metrics/built-oom-kill.json"));
    let killed = ("shop/checkout".to_owned(), Symptom::OomKilled);
    assert!(watch.seen.contains(&killed), "{:?}", watch.seen);
    let opened: BTreeSet<_> = watch.opened.iter().map(|(name, _)| &**name).collect();
    assert_eq!(opened, BTreeSet::from(["shop/checkout"]));
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn attributes_expiring_certificate_to_host() {
    let watch = DetectionPipeline::after(read_signals("otel/metrics/built-tlscheck.json"));
    // It expires in two days.
    watch.assert_opened("/api.example.com", Symptom::CertificateExpiring);
    let lost: Vec<_> = watch
        .detector
        .unattributed_signals()
        .map(|lost| (lost.sender, lost.reason.as_str(), lost.signals))
        .collect();
    assert_eq!(
        lost,
        [("tlscheck.*".to_owned(), "nameless", 1)],
        "a certificate file without a host name must stay unattributed"
    );
}

/// Returns the signals of a file with one request per line.
pub fn read_signals_by_line(path: &str) -> Vec<Signal> {
    read_data_file(path)
        .lines()
        .flat_map(parse_otlp_request)
        .collect()
}
