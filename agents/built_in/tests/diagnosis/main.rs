//! Tests diagnosis with the built-in causes: it names the right ones, abstains if the cause is not
//! in the catalogue or the symptoms are misleading, and supports every claim with evidence.

mod abstain;
mod attacks;
mod callers;
mod causes;
mod circumstances;
mod comparisons;
mod grounding;
mod injection;
mod investigation;
mod knowledge;
mod mitigations;
mod other_agent;
mod outside_offers;
mod real_pods;
mod reranking;
mod restores;
mod retrieval;
mod sizes;
mod stand_ins;
mod structure;
mod team;
mod team_runbooks;
mod teams;

use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::calibration::Reliability;
use picket_core::cause::Cause;
use picket_core::diagnosis::{Abstention, Diagnosis, Verdict};
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::graph::ServiceGraph;
use picket_core::harm::{Harm, Urgency};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident, IncidentStatus};
use picket_core::ports::{DiagnosisContext, DiagnosticEngine as _, PeakRatios, Readings};
use picket_core::revisions::{Revision, TemplateId};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_diagnosis::team::{ParsedRunbook, RunbookParseError};
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};

const MIB: f64 = 1_048_576.0;

static RETRIEVER: LazyLock<Arc<Retriever>> =
    LazyLock::new(|| Arc::new(Retriever::new(built_in_documents(), None).unwrap()));

/// Polls a future once and returns its output. Panics if the future is not ready.
fn poll_ready_future<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the future must be ready at the first poll"),
    }
}

fn parse_team_runbook(name: &str, text: &str) -> Result<ParsedRunbook, RunbookParseError> {
    picket_diagnosis::team::parse_team_runbook(&built_in_catalogue(), name, text)
}

fn service_id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

/// Converts seconds into event time.
fn timestamp_at_second(seconds: i64) -> Timestamp {
    Timestamp(1_700_000_000_000 + seconds * 1000)
}

fn engine_with(retriever: Arc<Retriever>) -> EvidenceEngine {
    EvidenceEngine::new(built_in_catalogue(), retriever, EngineSettings::default())
}

/// A test incident. Web calls cart and search, cart calls pricing, pricing calls db, and search
/// calls index; mail and billing have no calls.
struct IncidentScene {
    anomalies: Vec<Anomaly>,
    context: DiagnosisContext,
    agent: AgentKind,
}

impl IncidentScene {
    /// Creates a scene at `now` seconds. Every service is healthy and none is marked as recovering.
    fn new(now: i64) -> Self {
        let mut graph = ServiceGraph::default();
        for (caller, callee) in [
            ("web", "cart"),
            ("web", "search"),
            ("cart", "pricing"),
            ("pricing", "db"),
            ("search", "index"),
        ] {
            graph.observe_call(
                &service_id(caller),
                &service_id(callee),
                timestamp_at_second(0),
                10,
            );
        }
        let names = [
            "web", "cart", "search", "pricing", "db", "index", "mail", "billing",
        ];
        for name in names {
            graph.observe_service(&service_id(name));
        }
        let readings = names
            .iter()
            .map(|name| (service_id(name), healthy_readings()))
            .collect();
        let context = DiagnosisContext {
            graph: Arc::new(graph),
            facts: None,
            changes: Vec::new(),
            readings,
            now: timestamp_at_second(now),
            reliability: Reliability::default(),
            post_mortems: Arc::default(),
            mitigations: picket_core::mitigation::MitigationScope {
                permitted: picket_built_in_agents::agent_profile(AgentKind::Sre).mitigations,
                tried: Vec::new(),
                playbook: None,
            },
            notes: Default::default(),
        };
        Self {
            anomalies: Vec::new(),
            context,
            agent: AgentKind::Sre,
        }
    }

    /// Adds a symptom that lasts from `onset` until now.
    fn with_symptom(mut self, service: &str, symptom: Symptom, onset: i64) -> Self {
        // A latency is in ms.
        let unit = match symptom {
            Symptom::LatencyHigh | Symptom::DependencyLatencyHigh => 500.0,
            _ => 1.0,
        };
        self.anomalies.push(Anomaly {
            service: service_id(service),
            pod: None,
            symptom,
            detector: DetectorKind::Baseline,
            series: format!("{symptom:?}"),
            score: 8.0,
            direction: Direction::Up,
            value: 9.0 * unit,
            expected: unit,
            onset: timestamp_at_second(onset),
            last_seen: self.context.now,
            peer: None,
            object: None,
            alert: None,
            fault: None,
            harm: None,
        });
        self
    }

    /// Adds an anomaly in which the service's memory usage is forecast to reach its limit.
    fn with_rising_memory(self, service: &str, onset: i64) -> Self {
        self.with_symptom(service, Symptom::MemoryHigh, onset)
            .edit_last_anomaly(|a| a.detector = DetectorKind::Forecast)
    }

    fn edit_last_anomaly(mut self, change: impl FnOnce(&mut Anomaly)) -> Self {
        change(self.anomalies.last_mut().unwrap());
        self
    }

    fn with_slow_dependency(self, caller: &str, callee: &str, onset: i64) -> Self {
        self.with_symptom(caller, Symptom::DependencyLatencyHigh, onset)
            .edit_last_anomaly(|a| a.peer = Some(service_id(callee)))
    }

    fn with_failing_calls(self, caller: &str, callee: &str, onset: i64) -> Self {
        self.with_symptom(caller, Symptom::DependencyErrorsHigh, onset)
            .edit_last_anomaly(|a| a.peer = Some(service_id(callee)))
    }

    /// Gives the last anomaly harm that goes on and calls for a page.
    fn with_lasting_harm(self) -> Self {
        let harm = Harm {
            urgency: Urgency::Page,
            goes_on: true,
            ..Harm::default()
        };
        self.edit_last_anomaly(|a| a.harm = Some(harm))
    }

    fn edit_readings(mut self, service: &str, change: impl FnOnce(&mut Readings)) -> Self {
        let readings = self.context.readings.entry(service_id(service));
        change(readings.or_default());
        self
    }

    /// The service has used 255 of its 256 MiB.
    fn with_full_memory(self, service: &str) -> Self {
        self.edit_readings(service, |r| {
            r.memory_working_set_max_bytes = Some(255.0 * MIB)
        })
    }

    /// The usual load is 100 requests per second.
    fn with_load(self, service: &str, request_rate: f64, cpu_utilization: f64) -> Self {
        self.edit_readings(service, |r| {
            r.request_rate = Some(request_rate);
            r.cpu_utilization = Some(cpu_utilization);
        })
    }

    /// The service reports its requests at this interval, and did so last at `second`.
    fn with_reports(self, service: &str, second: i64, every_ms: i64) -> Self {
        let reported = Some((timestamp_at_second(second), every_ms));
        self.edit_readings(service, |r| r.requests_reported = reported)
    }

    fn degraded_since(self, service: &str, second: i64) -> Self {
        let since = Some(timestamp_at_second(second));
        self.edit_readings(service, |r| r.degraded_since = since)
    }

    /// Lets the cluster's API show these facts about each service, by its name.
    fn with_facts(mut self, facts_of: impl Fn(&str) -> ServiceFacts) -> Self {
        let services = self.context.readings.keys();
        let services = services.map(|service| (service.clone(), facts_of(&service.name)));
        self.context.facts = Some(Arc::new(ClusterFacts {
            cluster: "east".into(),
            services: services.collect(),
            ..ClusterFacts::default()
        }));
        self
    }

    fn with_change(mut self, service: &str, kind: ChangeKind, when: i64, what: &str) -> Self {
        self.context.changes.push(ChangeEvent {
            service: service_id(service),
            kind,
            at: timestamp_at_second(when),
            what: what.into(),
            release: None,
        });
        self
    }

    fn with_rollout(self, service: &str, when: i64) -> Self {
        let what = "revision 4 (v1.8.2) rolled out";
        self.with_change(service, ChangeKind::Deployment, when, what)
            .edit_readings(service, |r| r.revision = Some((4, 3)))
    }

    fn with_agent(mut self, agent: AgentKind) -> Self {
        self.agent = agent;
        if agent != AgentKind::Sre {
            self.context.mitigations.permitted = &[];
        }
        self
    }

    /// `mail` has had no requests.
    fn idle_mail() -> Self {
        Self::new(120)
            .with_agent(AgentKind::FinOps)
            .with_symptom("mail", Symptom::Idle, 0)
    }

    fn intruder_in_mail() -> Self {
        Self::new(120).with_agent(AgentKind::SecOps).with_symptom(
            "mail",
            Symptom::SecurityFinding,
            110,
        )
    }

    fn incident(&self) -> Incident {
        let mut anomalies = self.anomalies.clone();
        anomalies.sort_by_key(|a| a.onset);
        let mut services: Vec<ServiceId> = Vec::new();
        for anomaly in &anomalies {
            if !services.contains(&anomaly.service) {
                services.push(anomaly.service.clone());
            }
        }
        Incident {
            id: "inc-1".into(),
            agent: self.agent,
            fingerprint: "f".into(),
            service: services[0].clone(),
            merged_into: None,
            has_given_way: false,
            decided: Vec::new(),
            subgraph: self.context.graph.calls_around(&services),
            services,
            severity: Severity::Three,
            opened_at: anomalies[0].onset.plus_ms(15_000),
            onset: anomalies[0].onset,
            updated_at: self.context.now,
            status: IncidentStatus::Open,
            anomalies,
        }
    }

    fn diagnose_by(&self, engine: &EvidenceEngine) -> Diagnosis {
        engine
            .diagnose_sync(&self.incident(), &self.context)
            .unwrap()
    }

    fn diagnose(&self) -> Diagnosis {
        let engine = engine_with(RETRIEVER.clone());
        let incident = self.incident();
        let diagnosis = poll_ready_future(engine.diagnose(&incident, &self.context)).unwrap();
        let again = self.diagnose_by(&engine);
        // A quoted measurement may be NaN, which does not equal itself.
        assert_eq!(
            format!("{diagnosis:?}"),
            format!("{again:?}"),
            "the same evidence must give the same diagnosis"
        );
        assert!((0.0..=0.99).contains(&diagnosis.confidence));
        assert!(diagnosis.ranking.len() <= 5);
        let ids: std::collections::BTreeSet<_> = diagnosis.evidence.iter().map(|e| &e.id).collect();
        assert_eq!(
            ids.len(),
            diagnosis.evidence.len(),
            "evidence ids must be unique"
        );
        let texts: std::collections::BTreeSet<_> =
            diagnosis.evidence.iter().map(|e| &e.text).collect();
        assert_eq!(texts.len(), ids.len(), "{:#?}", diagnosis.evidence);
        diagnosis
    }

    fn certain_cause(&self) -> Option<Cause> {
        let verdict = self.diagnose().verdict;
        verdict.certain_cause().map(|(cause, _)| cause)
    }

    /// Asserts that Picket waits for the trouble to end by itself, and that its reason has this text.
    #[track_caller]
    fn assert_waits(&self, text: &str) {
        match self.expect_abstention() {
            Abstention::SelfHealing { why } => assert!(why.contains(text), "{why}"),
            other => panic!("expected to wait, got {other:?}"),
        }
    }

    fn is_waiting(&self) -> bool {
        matches!(self.expect_abstention(), Abstention::SelfHealing { .. })
    }

    fn expect_abstention(&self) -> Abstention {
        let diagnosis = self.diagnose();
        match diagnosis.verdict {
            Verdict::Abstained { why } => why,
            verdict => panic!(
                "expected an abstention, got {verdict:?}\n{}\n{:#?}",
                diagnosis.sentence, diagnosis.evidence
            ),
        }
    }
}

#[track_caller]
fn assert_says(diagnosis: &Diagnosis, text: &str) {
    assert!(diagnosis.sentence.contains(text), "{}", diagnosis.sentence);
}

#[track_caller]
fn assert_begins(diagnosis: &Diagnosis, text: &str) {
    let sentence = &diagnosis.sentence;
    assert!(sentence.starts_with(text), "{sentence}");
}

#[track_caller]
fn assert_cites(diagnosis: &Diagnosis, text: &str) {
    let evidence = &diagnosis.evidence;
    let is_cited = evidence.iter().any(|piece| piece.text.contains(text));
    assert!(is_cited, "{evidence:#?}");
}

const ROLLBACK: Remediation = Remediation::Rollback { to_revision: 3 };

const fn scale(from: u32, replicas: u32) -> Remediation {
    Remediation::Scale { replicas, from }
}

fn memory_limit(container: &str, mib: u64) -> Remediation {
    Remediation::SetMemoryLimit {
        container: container.into(),
        limit_bytes: mib << 20,
    }
}

fn revision(number: i64, template: &str, created_s: i64) -> Revision {
    Revision {
        number,
        template: TemplateId::from_template(template),
        created: Some(timestamp_at_second(created_s)),
        ready_since: None,
    }
}

/// Returns the remedy of a cause that is more than a guess. It may still need approval.
fn certain_remedy(verdict: &Verdict) -> Option<&Action> {
    let remedy = verdict.certain_cause().and(verdict.remedy());
    remedy.map(|(_, action)| action)
}

fn healthy_readings() -> Readings {
    Readings {
        memory_limit_bytes: Some(256.0 * MIB),
        memory_working_set_max_bytes: Some(120.0 * MIB),
        cpu_request_cores: Some(0.5),
        cpu_p95_cores: Some(0.2),
        cpu_utilization: Some(0.4),
        memory_request_bytes: Some(256.0 * MIB),
        replicas_desired: Some(3),
        request_rate: Some(100.0),
        request_rate_usual: Some(100.0),
        revision: Some((3, 2)),
        receding: PeakRatios {
            errors: Some(1.0),
            latency: Some(1.0),
            request_rate: None,
        },
        ..Readings::default()
    }
}
