use picket_lab::eval::scenarios::REALISTIC_TELEMETRY_RUN_S;
use picket_lab::eval::world::{REALISTIC_TELEMETRY_WARMUP_S, RunSpec, SimulatedWorld};
use picket_loadtest::disturbance::Disturbance;
use picket_loadtest::emitters::MonitoringSetup;
use picket_loadtest::faults::FaultKind;
use picket_loadtest::report::score_visible_faults;
use picket_loadtest::scenario::Scenario;
use picket_loadtest::truth::FaultEndedBy;

/// Runs one seed with the `api-only` setup, which is the fastest: about 20 seconds on one core.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn repairs_container_crashes_without_telemetry() {
    let retriever = tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever)
        .await
        .unwrap()
        .unwrap();
    let (emitter, duration_s) = (MonitoringSetup::ApiOnly, REALISTIC_TELEMETRY_RUN_S);
    let spec = RunSpec {
        scenario: Scenario::Demo,
        seed: 1,
        duration_s,
        disturbance: Disturbance::default(),
        emitter: Some(emitter),
    };
    let mut world = SimulatedWorld::from_spec(&spec, &retriever).await.unwrap();
    world.run(duration_s).await.unwrap();
    let (truths, seen, trace) = world.finish().await.unwrap();
    let score = score_visible_faults(&truths, &seen, Some(emitter));
    let found: Vec<_> = score
        .by_kind
        .iter()
        .map(|(kind, row)| (*kind, row.injected, row.detected))
        .collect();
    assert_eq!(
        found,
        [
            (FaultKind::OomKill, 1, 1),
            (FaultKind::MemoryLeak, 1, 1),
            (FaultKind::CrashLoop, 1, 1)
        ],
        "{trace}"
    );
    for truth in &truths {
        let is_own = |service: &_| *service == truth.service;
        let mut entries = seen.ledger.iter();
        let grade = entries.rfind(|entry| is_own(&entry.work.action().service));
        let grade = grade.map(|entry| entry.helped());
        match truth.kind {
            FaultKind::OomKill | FaultKind::CrashLoop => {
                assert_eq!(truth.remedied_by, Some(FaultEndedBy::Picket), "{trace}");
                assert_eq!(grade, Some(Some(true)), "{trace}");
            }
            FaultKind::MemoryLeak => assert_ne!(grade, Some(Some(true)), "{trace}"),
            _ => {}
        }
    }
    assert_eq!(score.false_positives, 0, "{trace}");
    assert!(
        score.violations.values().all(|count| *count == 0),
        "{:?}",
        score.violations
    );
}

/// The service's pods need half a minute to start, and its old pods go on crashing meanwhile.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn raised_memory_limit_stays_while_slow_pods_start() {
    let retriever = tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever)
        .await
        .unwrap()
        .unwrap();
    let duration_s = REALISTIC_TELEMETRY_WARMUP_S as i64 + 720;
    let spec = RunSpec {
        scenario: Scenario::OneOom,
        seed: 1,
        duration_s,
        disturbance: Disturbance::default(),
        emitter: Some(MonitoringSetup::Every60s),
    };
    let mut world = SimulatedWorld::from_spec(&spec, &retriever).await.unwrap();
    world.run(duration_s).await.unwrap();
    let (truths, seen, trace) = world.finish().await.unwrap();
    assert_eq!(truths[0].remedied_by, Some(FaultEndedBy::Picket), "{trace}");
    let grades: Vec<_> = seen.ledger.iter().map(|entry| entry.helped()).collect();
    assert_eq!(grades, [Some(true)], "{trace}");
}
