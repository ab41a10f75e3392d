mod alerts;
mod timing;

use super::investigation::unclear_scene;
use super::*;
use picket_core::alert::Level;

/// Checks that no cause is named. Several reasons can be right, so any of them is accepted.
fn assert_no_cause(scene: &IncidentScene) {
    let why = scene.expect_abstention();
    assert!(
        matches!(
            why,
            Abstention::UnknownCause
                | Abstention::LowConfidence { .. }
                | Abstention::Ambiguous { .. }
        ),
        "{why:?}"
    );
}

/// Checks that the diagnosis names this cause, and is no offer.
#[track_caller]
fn assert_plain_cause(found: &Diagnosis, expected: Cause) {
    let is_named = matches!(found.verdict, Verdict::Cause { cause, .. } if cause == expected);
    assert!(is_named, "{found:#?}");
}

#[test]
fn abstains_on_packet_loss_between_several_services() {
    let scene = IncidentScene::new(120)
        .with_slow_dependency("web", "cart", 60)
        .with_slow_dependency("cart", "pricing", 60)
        .with_slow_dependency("search", "index", 61)
        .with_symptom("web", Symptom::LatencyHigh, 62)
        .with_symptom("cart", Symptom::LatencyHigh, 62)
        .with_symptom("search", Symptom::LatencyHigh, 62);
    assert_no_cause(&scene);
}

#[test]
fn abstains_on_packet_loss_between_two_services() {
    assert_no_cause(
        &IncidentScene::new(120)
            .with_slow_dependency("cart", "pricing", 60)
            .with_symptom("cart", Symptom::LatencyHigh, 60)
            .with_symptom("web", Symptom::LatencyHigh, 65),
    );
}

#[test]
fn abstains_if_unrelated_services_slow_down_together() {
    let mut scene = IncidentScene::new(120);
    for name in ["index", "mail", "billing", "db"] {
        scene = scene.with_symptom(name, Symptom::LatencyHigh, 60);
    }
    assert_no_cause(&scene);
    for name in ["index", "mail", "billing", "db"] {
        scene = scene
            .with_symptom(name, Symptom::CpuLow, 62)
            .edit_readings(name, |r| r.cpu_utilization = Some(0.1));
    }
    assert_no_cause(&scene);
    assert_no_cause(
        &scene
            .with_slow_dependency("search", "index", 62)
            .with_slow_dependency("pricing", "db", 62),
    );
}

#[test]
fn abstains_on_cluster_wide_dns_failures() {
    let mut scene = IncidentScene::new(120);
    for name in ["web", "cart", "search", "pricing", "mail", "billing"] {
        scene = scene
            .with_symptom(name, Symptom::ErrorRateHigh, 60)
            .with_symptom(name, Symptom::ErrorLogsHigh, 61);
    }
    assert_no_cause(&scene);
}

#[test]
fn abstains_on_errors_without_a_rollout() {
    assert_no_cause(
        &IncidentScene::new(120)
            .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
            .with_symptom("pricing", Symptom::ErrorLogsHigh, 60)
            .with_symptom("cart", Symptom::ErrorRateHigh, 66),
    );
    let callers_see = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_failing_calls("cart", "pricing", 62);
    assert_no_cause(&callers_see);
}

#[test]
fn abstains_on_noisy_neighbour() {
    let scene = IncidentScene::new(120)
        .with_symptom("index", Symptom::LatencyHigh, 60)
        .with_symptom("billing", Symptom::LatencyHigh, 63)
        .with_symptom("index", Symptom::JointlyUnusual, 60);
    assert_no_cause(&scene);
}

#[test]
fn abstains_on_third_party_outage() {
    let payments = ServiceId::new("east", "external", "payments.example.com");
    let scene = IncidentScene::new(120)
        .with_symptom("cart", Symptom::DependencyErrorsHigh, 60)
        .edit_last_anomaly(|a| a.peer = Some(payments.clone()))
        .with_symptom("cart", Symptom::DependencyLatencyHigh, 60)
        .edit_last_anomaly(|a| a.peer = Some(payments.clone()))
        .with_symptom("cart", Symptom::LatencyHigh, 61)
        .with_symptom("cart", Symptom::ErrorRateHigh, 61);
    assert_no_cause(&scene);
    assert_no_cause(&scene.with_facts(|_| ServiceFacts::default()));
}

#[test]
fn abstains_on_crash_loop_without_a_rollout() {
    assert_no_cause(
        &IncidentScene::new(120)
            .with_symptom("cart", Symptom::CrashLoop, 70)
            .with_symptom("cart", Symptom::Restarts, 65)
            .with_symptom("cart", Symptom::ReplicasUnavailable, 60),
    );
}

#[test]
fn abstains_if_memory_is_constant_or_just_began_to_rise() {
    assert_no_cause(
        &IncidentScene::new(300)
            .with_symptom("cart", Symptom::MemoryHigh, 60)
            .edit_last_anomaly(|a| a.detector = DetectorKind::Direct)
            .with_symptom("cart", Symptom::LatencyHigh, 200),
    );
    assert_no_cause(&IncidentScene::new(80).with_rising_memory("cart", 60));
}

#[test]
fn single_symptom_names_no_cause() {
    for symptom in [
        Symptom::JointlyUnusual,
        Symptom::CpuHigh,
        Symptom::LatencyHigh,
        Symptom::ErrorLogsHigh,
        Symptom::Restarts,
        Symptom::FailedScheduling,
    ] {
        assert_no_cause(&IncidentScene::new(100).with_symptom("cart", symptom, 60));
    }
}

#[test]
fn low_confidence_abstention_reports_percentage() {
    // The service `index` has some symptoms of a stuck process, but no exhausted connection pool.
    let scene = IncidentScene::new(120)
        .with_symptom("index", Symptom::LatencyHigh, 60)
        .with_symptom("index", Symptom::CpuLow, 60)
        .edit_readings("index", |r| {
            (r.cpu_utilization, r.pools_full) = (Some(0.05), Some((0, 3, None)))
        });
    match scene.expect_abstention() {
        Abstention::LowConfidence { percent } => assert!((50..90).contains(&percent)),
        why => panic!("{why:?}"),
    }
    assert!(scene.diagnose().sentence.contains("% is too low"));
}

#[test]
fn oom_kill_right_after_a_rollout_has_no_clear_cause() {
    let verdict = unclear_scene().diagnose().verdict;
    let (cause, action) = verdict.remedy().unwrap();
    assert_eq!(
        (cause.as_str(), action.kind().as_str()),
        ("mitigation", "rollback")
    );
}

#[test]
fn does_not_shrink_services_in_use() {
    let trouble = IncidentScene::new(120)
        .with_agent(AgentKind::FinOps)
        .with_symptom("billing", Symptom::OverRequested, 0)
        .with_symptom("billing", Symptom::LatencyHigh, 60);
    assert_no_cause(&trouble);
    assert_no_cause(&IncidentScene::idle_mail());
    let notice = IncidentScene::intruder_in_mail().edit_last_anomaly(|a| a.score = 2.0);
    assert_no_cause(&notice);
}

#[test]
fn idle_diagnosis_needs_full_observation_window() {
    let quiet = |days: f64| {
        let scene =
            IncidentScene::idle_mail().edit_readings("mail", |r| r.request_rate = Some(0.0));
        scene.edit_last_anomaly(|a| (a.value, a.expected) = (days, 14.0))
    };
    assert_eq!(
        quiet(3.7).expect_abstention(),
        Abstention::TooEarly {
            why: "watched for 3 of 14 days".into()
        }
    );
    assert_eq!(
        quiet(3.7).diagnose().sentence,
        "mail has had no requests so far: watched for 3 of 14 days."
    );
    assert!(matches!(
        quiet(f64::NAN).expect_abstention(),
        Abstention::TooEarly { .. }
    ));
    let idle = quiet(14.0).diagnose();
    assert_plain_cause(&idle, Cause::IdleService);
    assert!(idle.verdict.remedy().is_some());
    // The premature idle finding must not count as evidence for another finding either.
    let both = quiet(3.7)
        .with_symptom("mail", Symptom::OverRequested, 0)
        .diagnose();
    assert_plain_cause(&both, Cause::OverRequested);
    assert!(
        both.ranking
            .iter()
            .all(|candidate| candidate.cause != Cause::IdleService || candidate.probability < 0.1),
        "{:?}",
        both.ranking
    );
}

#[test]
fn proposes_no_action_without_service_metrics() {
    let mut scene = IncidentScene::new(90)
        .with_symptom("cart", Symptom::OomKilled, 40)
        .with_symptom("cart", Symptom::Restarts, 40);
    scene.context.readings.clear();
    match scene.diagnose().verdict {
        Verdict::Cause { action: None, .. } | Verdict::Abstained { .. } => {}
        verdict => panic!("an action was proposed without any metrics: {verdict:?}"),
    }
}

#[test]
fn unexplained_latency_names_no_cause() {
    let scene = IncidentScene::new(120)
        .with_symptom("db", Symptom::LatencyHigh, 60)
        .with_symptom("pricing", Symptom::LatencyHigh, 62)
        .with_slow_dependency("pricing", "db", 62)
        .with_symptom("cart", Symptom::LatencyHigh, 65)
        .with_slow_dependency("cart", "pricing", 65);
    assert_no_cause(&scene);
    // The slow database fills its callers' connection pools, but that does not reveal why it is
    // slow.
    let pools = scene
        .with_symptom("pricing", Symptom::ConnectionsSaturated, 70)
        .edit_readings("pricing", |r| r.cpu_utilization = Some(0.1));
    assert_no_cause(&pools);
}

#[test]
fn abstains_if_only_one_node_is_affected() {
    let scene = || {
        IncidentScene::new(120)
            .with_symptom("index", Symptom::LatencyHigh, 60)
            .with_symptom("index", Symptom::ErrorRateHigh, 60)
            .with_symptom("index", Symptom::ConnectionsSaturated, 60)
            .edit_readings("index", |r| r.cpu_utilization = Some(0.2))
    };
    assert_no_cause(&scene().edit_readings("index", |r| {
        r.pools_full = Some((1, 3, Some("node-a".into())))
    }));
    // Once the connection pools are free again, a lingering anomaly must not count as evidence.
    assert_no_cause(&scene().edit_readings("index", |r| r.pools_full = Some((0, 3, None))));
    let stuck = scene().edit_readings("index", |r| r.pools_full = Some((3, 3, None)));
    assert_plain_cause(&stuck.diagnose(), Cause::StuckProcess);
}

#[test]
fn poor_track_record_lowers_confidence() {
    // A slow callee with an exhausted connection pool, for which the engine
    // names a cause by default.
    let mut scene = IncidentScene::new(120)
        .with_symptom("index", Symptom::LatencyHigh, 60)
        .with_symptom("index", Symptom::ConnectionsSaturated, 60)
        .with_symptom("index", Symptom::CpuLow, 60)
        .edit_readings("index", |r| r.cpu_utilization = Some(0.05));
    let plain = scene.diagnose();
    assert!(plain.verdict.certain_cause().is_some(), "{plain:#?}");
    let mut after_outcomes = |right: usize, wrong: usize| {
        let mut reliability = Reliability::default();
        for n in 0..right + wrong {
            reliability.record_outcome(0.8 + 0.01 * (n % 20) as f64, n < right);
        }
        scene.context.reliability = reliability;
        scene.diagnose_by(&engine_with(RETRIEVER.clone()))
    };
    assert_eq!(after_outcomes(0, 0), plain, "an empty track record");
    let doubted = after_outcomes(30, 20);
    let Verdict::Abstained {
        why: Abstention::LowConfidence { percent },
    } = doubted.verdict
    else {
        panic!("{}", doubted.sentence)
    };
    assert!(percent < 85 && doubted.confidence < 0.85, "{percent}");
    assert_eq!(
        doubted.ranking, plain.ranking,
        "calibration must not change the probabilities in the ranking"
    );
    let trusted = after_outcomes(20, 1);
    assert!(
        trusted.verdict.certain_cause().is_some() && trusted.confidence > 0.85,
        "{}",
        trusted.sentence
    );
}

#[test]
fn stopped_work_changes_no_other_diagnosis_and_does_not_heal_itself() {
    let stopped = |scene: IncidentScene| {
        let scene = scene.with_symptom("cart", picket_core::harm::WORK_STOPPED, 400);
        scene.with_lasting_harm().diagnose()
    };
    let scene = |symptom| IncidentScene::new(600).with_symptom("cart", symptom, 500);
    let with = stopped(scene(Symptom::ErrorRateHigh));
    let without = scene(Symptom::ErrorRateHigh).diagnose();
    assert_eq!(with.verdict, without.verdict);
    assert_eq!(with.ranking, without.ranking);
    let Verdict::Abstained { why } = stopped(scene(Symptom::TrafficHigh)).verdict else {
        panic!("no cause explains stopped work");
    };
    assert!(!matches!(why, Abstention::SelfHealing { .. }), "{why:?}");
}
