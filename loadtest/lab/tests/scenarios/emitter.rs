use crate::world::run;
use picket_lab::eval::scenarios::REALISTIC_TELEMETRY_RUN_S;
use picket_lab::eval::world::{REALISTIC_TELEMETRY_WARMUP_S, RunSpec};
use picket_loadtest::emitters::MonitoringSetup;
use picket_loadtest::faults::FaultKind;
use picket_loadtest::report::score_visible_faults;
use picket_loadtest::scenario::Scenario;
use picket_loadtest::truth::FaultEndedBy;

/// Runs one seed with the `api-only` setup, which is the fastest: about 20 seconds on one core.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn repairs_container_crashes_without_telemetry() {
    let spec = RunSpec {
        emitter: Some(MonitoringSetup::ApiOnly),
        ..RunSpec::new(Scenario::Demo, 1, REALISTIC_TELEMETRY_RUN_S)
    };
    let (truths, seen, trace) = run(&spec).await;
    let score = score_visible_faults(&truths, &seen, spec.emitter);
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
}

/// The service's pods need half a minute to start, and its old pods go on crashing meanwhile.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn raised_memory_limit_stays_while_slow_pods_start() {
    let duration_s = REALISTIC_TELEMETRY_WARMUP_S as i64 + 720;
    let spec = RunSpec {
        emitter: Some(MonitoringSetup::Every60s),
        ..RunSpec::new(Scenario::OneOom, 1, duration_s)
    };
    let (truths, seen, trace) = run(&spec).await;
    assert_eq!(truths[0].remedied_by, Some(FaultEndedBy::Picket), "{trace}");
    let grades: Vec<_> = seen.ledger.iter().map(|entry| entry.helped()).collect();
    assert_eq!(grades, [Some(true)], "{trace}");
}
