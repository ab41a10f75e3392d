//! Tests whole diagnoses that ask models over HTTP.

#[path = "http_models/llama_cpp.rs"]
mod llama_cpp;
#[allow(dead_code, reason = "the client's own tests use the rest")]
#[path = "../../../shared/adapters/models/src/scripted.rs"]
mod scripted;

use picket_built_in_agents::{built_in_catalogue, built_in_documents};
use picket_core::action::Remediation;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::diagnosis::Diagnosis;
use picket_core::graph::ServiceGraph;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident::{ChangeEvent, ChangeKind, Incident, IncidentStatus};
use picket_core::opinion::{ModelAgreement, UnusableReason};
use picket_core::ports::{DiagnosisContext, DiagnosticEngine as _, PeakRatios, Readings};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use picket_diagnosis::model::{ModelAssistedEngine, ModelPanel};
use picket_diagnosis::{EngineSettings, EvidenceEngine, Retriever};
use picket_models::{ApiKey, Budget, HttpModel, ModelSettings};
use scripted::{
    CLAUDE_MODEL, LONG_TIMEOUT, LONG_WAIT_MS, RecordedRequest, ScriptedResponse, ScriptedServer,
    anthropic_response, claude_client, gpt_client, ok_response, openai_response,
};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Parses the last message of the prompt as JSON. Works for both Anthropic and OpenAI requests.
fn prompt_data(seen: &RecordedRequest) -> Value {
    let messages = seen.body["messages"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let text = messages
        .last()
        .and_then(|m| m["content"].as_str())
        .unwrap_or_default();
    serde_json::from_str(text).unwrap_or(Value::Null)
}

/// Returns an answer that cites all evidence and runbooks in the request.
fn answer_citing_all_evidence(
    seen: &RecordedRequest,
    cause: &str,
    service: &str,
    action: &str,
) -> String {
    let data = prompt_data(seen);
    let list = |name: &str| data[name].as_array().cloned().unwrap_or_default();
    let named = |one: &&Value| {
        one["name"]
            .as_str()
            .is_some_and(|name| name.ends_with(service))
    };
    let place = list("services")
        .iter()
        .find(named)
        .map_or(Value::Null, |one| one["id"].clone());
    let cited: Vec<_> = list("evidence")
        .iter()
        .chain(&list("runbooks"))
        .map(|one| one["id"].clone())
        .collect();
    json!({ "cause": cause, "service": place, "probability": 0.9, "citations": cited, "action": action }).to_string()
}

fn service_id(name: &str) -> ServiceId {
    ServiceId::new("east", "shop", name)
}

/// Returns an incident in which a rollout of pricing causes errors there and in its caller cart.
/// The telemetry contains planted secrets.
fn bad_deployment_incident() -> (Incident, DiagnosisContext) {
    let at = |seconds: i64| Timestamp(1_700_000_000_000 + seconds * 1000);
    let mut graph = ServiceGraph::default();
    graph.observe_call(&service_id("cart"), &service_id("pricing"), at(0), 10);
    let shows = |service: &str, onset: i64| Anomaly {
        service: service_id(service),
        pod: None,
        symptom: Symptom::ErrorRateHigh,
        detector: DetectorKind::Baseline,
        series: "errors of jane.doe@example.com with password=hunter2".into(),
        score: 8.0,
        direction: Direction::Up,
        value: 9.0,
        expected: 1.0,
        onset: at(onset),
        last_seen: at(120),
        peer: None,
        object: None,
        alert: None,
        fault: None,
        harm: None,
    };
    let change = ChangeEvent {
        service: service_id("pricing"),
        kind: ChangeKind::Deployment,
        at: at(50),
        what: "revision 4 (token=q1w2e3r4t5y6) rolled out".into(),
        release: None,
    };
    let services = vec![service_id("pricing"), service_id("cart")];
    let incident = Incident {
        id: "inc-1".into(),
        agent: AgentKind::Sre,
        fingerprint: "f".into(),
        service: service_id("pricing"),
        merged_into: None,
        has_given_way: false,
        subgraph: graph.calls_around(&services),
        services,
        severity: Severity::Three,
        opened_at: at(75),
        onset: at(60),
        updated_at: at(120),
        status: IncidentStatus::Open,
        anomalies: vec![shows("pricing", 60), shows("cart", 65)],
    };
    let receding = PeakRatios {
        errors: Some(1.0),
        ..PeakRatios::default()
    };
    let readings = Readings {
        revision: Some((4, 3)),
        replicas_desired: Some(3),
        receding,
        ..Readings::default()
    };
    let readings = [("pricing", readings.clone()), ("cart", readings)]
        .map(|(name, r)| (service_id(name), r))
        .into();
    let context = DiagnosisContext {
        graph: Arc::new(graph),
        facts: None,
        changes: vec![change],
        readings,
        now: at(120),
        reliability: Default::default(),
        post_mortems: Default::default(),
        mitigations: picket_core::mitigation::MitigationScope::default(),
        notes: Default::default(),
    };
    (incident, context)
}

fn evidence_engine() -> EvidenceEngine {
    EvidenceEngine::new(
        built_in_catalogue(),
        Arc::new(Retriever::new(built_in_documents(), None).unwrap()),
        EngineSettings::default(),
    )
}

/// Returns the diagnosis of an engine with these models, and its duration.
async fn diagnose_with(models: Vec<HttpModel>) -> (Diagnosis, Duration) {
    let engine = ModelAssistedEngine::new(
        evidence_engine(),
        ModelPanel {
            models,
            output_tokens_max: 1000,
            wait_ms: LONG_WAIT_MS,
            compressor: None,
        },
    );
    let (incident, context) = bad_deployment_incident();
    let started_at = Instant::now();
    let diagnosis = engine.diagnose(&incident, &context).await.unwrap();
    (diagnosis, started_at.elapsed())
}

fn built_in_diagnosis() -> Diagnosis {
    let (incident, context) = bad_deployment_incident();
    let diagnosis = evidence_engine()
        .diagnose_sync(&incident, &context)
        .unwrap();
    let rollback = Remediation::Rollback { to_revision: 3 };
    assert!(
        diagnosis.verdict.certain_cause().is_some()
            && diagnosis
                .verdict
                .remedy()
                .is_some_and(|(_, action)| action.remediation == rollback),
        "{}",
        diagnosis.sentence
    );
    diagnosis
}

/// Two stalled calls share one deadline, after which the engine returns the built-in diagnosis.
#[tokio::test(flavor = "multi_thread")]
async fn falls_back_at_deadline_when_servers_stall() {
    let server = ScriptedServer::start(|_, _| ScriptedResponse::Stall).await;
    let deadline = Duration::from_secs(5);
    let (diagnosis, took) = diagnose_with(vec![
        claude_client(&server, deadline),
        gpt_client(&server, deadline),
    ])
    .await;
    assert_eq!(
        (&diagnosis.verdict, diagnosis.confidence),
        (
            &built_in_diagnosis().verdict,
            built_in_diagnosis().confidence
        )
    );
    let timed_out = ModelAgreement::Unusable {
        why: UnusableReason::TimedOut,
    };
    assert!(
        diagnosis.opinions.len() == 2 && diagnosis.opinions.iter().all(|o| o.stance == timed_out),
        "{:?}",
        diagnosis.opinions
    );
    assert_eq!(
        server.recorded_requests().len(),
        2,
        "both models should be called"
    );
    assert!(
        took >= deadline && took < 2 * deadline,
        "both model calls should share one deadline, but they took {took:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn combines_agreeing_models_and_sends_no_secrets() {
    let agree = |seen: &RecordedRequest, _: usize| match seen.path.as_str() {
        "/v1/messages" => ok_response(&anthropic_response(
            &answer_citing_all_evidence(seen, "bad_deployment", "pricing", "rollback"),
            "end_turn",
        )),
        _ => ok_response(&openai_response(
            &answer_citing_all_evidence(seen, "bad_deployment", "pricing", "rollback"),
            "stop",
        )),
    };
    let server = ScriptedServer::start(agree).await;
    let (diagnosis, _) = diagnose_with(vec![
        claude_client(&server, LONG_TIMEOUT),
        gpt_client(&server, LONG_TIMEOUT),
    ])
    .await;
    assert_eq!(
        (&diagnosis.verdict, diagnosis.confidence),
        (
            &built_in_diagnosis().verdict,
            built_in_diagnosis().confidence
        )
    );
    assert!(
        diagnosis
            .opinions
            .iter()
            .all(|o| o.stance == ModelAgreement::Agrees && o.tokens == 1050),
        "{:?}",
        diagnosis.opinions
    );
    assert_eq!(
        diagnosis.reasoner,
        format!("evidence, {CLAUDE_MODEL}, gpt-4o")
    );
    assert!(
        (diagnosis.cost_usd - 2.0 * 0.003_75).abs() < 1e-9,
        "{}",
        diagnosis.cost_usd
    );
    let seen = server.recorded_requests();
    assert_eq!(
        (seen.len(), prompt_data(&seen[0])),
        (2, prompt_data(&seen[1])),
        "the second sees the evidence, not the first answer"
    );
    for one in seen {
        for secret in ["jane.doe", "hunter2", "q1w2e3r4t5y6"] {
            assert!(
                !one.body.to_string().contains(secret),
                "{secret} is in {}",
                one.body
            );
        }
        assert!(prompt_data(&one).to_string().contains("[redacted: "));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_cause_lowers_confidence() {
    let server = ScriptedServer::start(|seen, _| {
        ok_response(&openai_response(
            &answer_citing_all_evidence(seen, "unknown", "pricing", "none"),
            "stop",
        ))
    })
    .await;
    let (diagnosis, _) = diagnose_with(vec![gpt_client(&server, LONG_TIMEOUT)]).await;
    assert!(
        diagnosis.confidence < built_in_diagnosis().confidence
            && diagnosis.opinions[0].stance == ModelAgreement::Unknown,
        "{}",
        diagnosis.sentence
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn falls_back_and_reports_every_failure() {
    let quick = vec![("retry-after", "3600")];
    let cases: Vec<(ScriptedResponse, &str)> = vec![
        (
            ok_response(&openai_response("", "content_filter")),
            "refused",
        ),
        (
            ok_response(&openai_response("{\"cause\":", "length")),
            "truncated",
        ),
        (
            ok_response(&openai_response("I think it is the deployment.", "stop")),
            "malformed",
        ),
        (
            ok_response(&openai_response(
                "{\"cause\":\"gremlins\",\"service\":\"s1\",\"probability\":1,\"citations\":[\"e1\"],\"action\":\"none\"}",
                "stop",
            )),
            "off_catalogue",
        ),
        (
            ok_response(&openai_response(
                "{\"cause\":\"bad_deployment\",\"service\":\"s1\",\"probability\":1,\"citations\":[],\"action\":\"none\"}",
                "stop",
            )),
            "uncited",
        ),
        (
            ScriptedResponse::Answer(429, quick.clone(), "{}".into()),
            "rate_limited",
        ),
        (
            ScriptedResponse::Answer(503, quick, "{}".into()),
            "unavailable",
        ),
        (
            ScriptedResponse::Answer(401, Vec::new(), "{}".into()),
            "rejected",
        ),
        (
            ScriptedResponse::Answer(200, Vec::new(), "x".repeat(1 << 20)),
            "too_long",
        ),
    ];
    for (act, kind) in cases {
        let act = std::sync::Mutex::new(Some(act));
        let server = ScriptedServer::start(move |_, _| {
            act.lock()
                .unwrap()
                .take()
                .unwrap_or(ScriptedResponse::Stall)
        })
        .await;
        let (diagnosis, _) = diagnose_with(vec![gpt_client(&server, LONG_TIMEOUT)]).await;
        assert_eq!(
            (&diagnosis.verdict, diagnosis.confidence),
            (
                &built_in_diagnosis().verdict,
                built_in_diagnosis().confidence
            ),
            "{kind}"
        );
        let ModelAgreement::Unusable { why } = &diagnosis.opinions[0].stance else {
            panic!("{:?}", diagnosis.opinions)
        };
        assert!(
            why.as_str() == kind && diagnosis.sentence.contains("gpt-4o was not used"),
            "{}",
            diagnosis.sentence
        );
    }
}
