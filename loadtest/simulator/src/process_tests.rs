use super::*;
use crate::faults::{FaultKind, RemedyOutcome};
use crate::scenario::{Scenario, plan_faults};
use picket_test_kit::eventually;
use std::sync::atomic::{AtomicI64, Ordering};
use wiremock::matchers::path;
use wiremock::{Mock, MockServer, ResponseTemplate};

/// Simulates a starting gateway, which answers the first request to each path with 503.
async fn start_gateway() -> MockServer {
    let gateway = MockServer::start().await;
    for signal in ["/v1/metrics", "/v1/traces", "/v1/logs"] {
        let starting = Mock::given(path(signal)).respond_with(ResponseTemplate::new(503));
        gateway.register(starting.up_to_n_times(1)).await;
    }
    let ready = Mock::given(wiremock::matchers::any()).respond_with(ResponseTemplate::new(200));
    gateway.register(ready).await;
    gateway
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sends_telemetry_writes_ground_truth_and_pages_operator() {
    let gateway = start_gateway().await;
    let directory = tempfile::tempdir().unwrap();
    let truth_path = directory.path().join("truth.jsonl");
    let mut plans = plan_faults(Scenario::OneOom, 1, &["east".into()], 300.0, 5.0);
    plans[0].luck = RemedyOutcome::Works;
    // Each read advances the clock by two seconds to speed up the test.
    let ticks = AtomicI64::new(0);
    let config = SimConfig {
        cluster: "east".into(),
        seed: 1,
        clock: Arc::new(move || Timestamp(ticks.fetch_add(2_000, Ordering::Relaxed))),
        start: Timestamp(0),
        gateway_http: gateway.uri(),
        token: "secret".into(),
        api_listen: "127.0.0.1:0".parse().unwrap(),
        api_tokens: ApiTokens {
            read: "r".into(),
            write: "w".into(),
        },
        control_listen: "127.0.0.1:0".parse().unwrap(),
        truth_path: truth_path.clone(),
        plans,
        parameters: Scenario::OneOom.parameters(),
    };
    let simulation = Simulation::prepare(config).await.unwrap();
    let control = format!("http://{}", simulation.control_address().unwrap());
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(simulation.run(async move {
        let _ = stopped.await;
    }));
    let requests = eventually("the first export is sent again", async || {
        gateway
            .received_requests()
            .await
            .filter(|all| all.len() >= 2)
    })
    .await;
    assert_eq!(requests[1].url.path(), "/v1/metrics");
    assert_eq!(requests[1].headers["authorization"], "Bearer secret");
    let client = reqwest::Client::new();
    let page = PageRequest {
        service: "recommendations".into(),
    };
    let closed = eventually("the paged operator has ended the fault", async || {
        let paged = client.post(format!("{control}/page")).json(&page).send();
        paged.await.unwrap().error_for_status().unwrap();
        let answer = client.get(format!("{control}/truth")).send().await.unwrap();
        let truths: Vec<TruthRecord> = answer.json().await.unwrap();
        truths.into_iter().find(|truth| truth.sli_back.is_some())
    })
    .await;
    assert_eq!(
        (closed.kind, closed.remedied_by),
        (FaultKind::OomKill, Some(crate::truth::FaultEndedBy::Person))
    );
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    let written =
        crate::truth::parse_records(&std::fs::read_to_string(truth_path).unwrap()).unwrap();
    assert_eq!(written, vec![closed]);
}
