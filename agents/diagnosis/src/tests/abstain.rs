use super::*;
use picket_core::alert::Level;
use picket_core::cause::Cause;

/// Checks that no cause is named. Several reasons can be right, so any of them is accepted.
fn unexplained(scene: &Scene) {
    let why = scene.abstains();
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

#[test]
fn packet_loss_between_services_that_measure_themselves_as_quick() {
    let scene = Scene::new(120)
        .waits_for("web", "cart", 60)
        .waits_for("cart", "pricing", 60)
        .waits_for("search", "index", 61)
        .shows("web", Symptom::LatencyHigh, 62)
        .shows("cart", Symptom::LatencyHigh, 62)
        .shows("search", Symptom::LatencyHigh, 62);
    unexplained(&scene);
}

#[test]
fn packet_loss_on_one_edge() {
    unexplained(
        &Scene::new(120)
            .waits_for("cart", "pricing", 60)
            .shows("cart", Symptom::LatencyHigh, 60)
            .shows("web", Symptom::LatencyHigh, 65),
    );
}

#[test]
fn node_trouble_slows_services_that_do_not_call_each_other() {
    let mut scene = Scene::new(120);
    for name in ["index", "mail", "billing", "db"] {
        scene = scene.shows(name, Symptom::LatencyHigh, 60);
    }
    unexplained(&scene);
    for name in ["index", "mail", "billing", "db"] {
        scene = scene
            .shows(name, Symptom::CpuLow, 62)
            .reads(name, |r| r.cpu_utilization = Some(0.1));
    }
    unexplained(&scene);
    unexplained(
        &scene
            .waits_for("search", "index", 62)
            .waits_for("pricing", "db", 62),
    );
}

#[test]
fn dns_failures_everywhere() {
    let mut scene = Scene::new(120);
    for name in ["web", "cart", "search", "pricing", "mail", "billing"] {
        scene =
            scene
                .shows(name, Symptom::ErrorRateHigh, 60)
                .shows(name, Symptom::ErrorLogsHigh, 61);
    }
    unexplained(&scene);
}

#[test]
fn a_feature_flag_or_a_clock() {
    unexplained(
        &Scene::new(120)
            .shows("pricing", Symptom::ErrorRateHigh, 60)
            .shows("pricing", Symptom::ErrorLogsHigh, 60)
            .shows("cart", Symptom::ErrorRateHigh, 66),
    );
    let callers_see = Scene::new(120)
        .shows("pricing", Symptom::ErrorRateHigh, 60)
        .shows("cart", Symptom::DependencyErrorsHigh, 62)
        .newest(|a| a.peer = Some(id("pricing")));
    unexplained(&callers_see);
}

#[test]
fn a_noisy_neighbour() {
    let scene = Scene::new(120)
        .shows("index", Symptom::LatencyHigh, 60)
        .shows("billing", Symptom::LatencyHigh, 63)
        .shows("index", Symptom::JointlyUnusual, 60);
    unexplained(&scene);
}

#[test]
fn a_third_party_outage() {
    let payments = ServiceId::new("east", "external", "payments.example.com");
    let mut scene = Scene::new(120)
        .shows("cart", Symptom::DependencyErrorsHigh, 60)
        .newest(|a| a.peer = Some(payments.clone()))
        .shows("cart", Symptom::DependencyLatencyHigh, 60)
        .newest(|a| a.peer = Some(payments.clone()))
        .shows("cart", Symptom::LatencyHigh, 61)
        .shows("cart", Symptom::ErrorRateHigh, 61);
    let mut facts = picket_core::facts::ClusterFacts {
        cluster: "east".into(),
        ..Default::default()
    };
    facts.services.extend(
        scene
            .context
            .readings
            .keys()
            .map(|s| (s.clone(), picket_core::facts::ServiceFacts::default())),
    );
    unexplained(&scene);
    scene.context.facts = Some(Arc::new(facts));
    unexplained(&scene);
}

#[test]
fn a_crash_loop_without_a_rollout() {
    unexplained(
        &Scene::new(120)
            .shows("cart", Symptom::CrashLoop, 70)
            .shows("cart", Symptom::Restarts, 65)
            .shows("cart", Symptom::ReplicasUnavailable, 60),
    );
}

#[test]
fn memory_that_is_high_and_level_or_has_just_begun_to_rise() {
    unexplained(
        &Scene::new(300)
            .shows("cart", Symptom::MemoryHigh, 60)
            .newest(|a| a.detector = DetectorKind::Direct)
            .shows("cart", Symptom::LatencyHigh, 200),
    );
    unexplained(&Scene::new(80).rises("cart", 60));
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
        unexplained(&Scene::new(100).shows("cart", symptom, 60));
    }
}

#[test]
fn low_confidence_reports_percentage() {
    // Index has some signs of a stuck process, but no exhausted connection pool.
    let scene = Scene::new(120)
        .shows("index", Symptom::LatencyHigh, 60)
        .shows("index", Symptom::CpuLow, 60)
        .reads("index", |r| {
            (r.cpu_utilization, r.pools_full) = (Some(0.05), Some((0, 3, None)))
        });
    match scene.abstains() {
        Abstention::LowConfidence { percent } => assert!((50..90).contains(&percent)),
        why => panic!("{why:?}"),
    }
    assert!(scene.diagnose().sentence.contains("not sure enough"));
}

#[test]
fn a_kill_right_after_a_rollout_is_ambiguous_or_unsure() {
    let scene = Scene::new(200)
        .rollout("cart", 50)
        .shows("cart", Symptom::OomKilled, 70)
        .shows("cart", Symptom::ErrorRateHigh, 70)
        .reads("cart", |r| {
            r.memory_working_set_max_bytes = Some(255.0 * MIB)
        });
    unexplained(&scene);
}

#[test]
fn ignores_harmless_or_falling_load() {
    let carried = Scene::new(160)
        .shows("search", Symptom::TrafficHigh, 60)
        .shows("search", Symptom::CpuHigh, 70)
        .reads("search", |r| {
            r.request_rate = Some(180.0);
            r.cpu_utilization = Some(0.85);
        });
    assert!(
        matches!(carried.abstains(), Abstention::SelfHealing { why } if why.contains("serves them normally"))
    );
    let ebbing = Scene::new(160)
        .shows("search", Symptom::TrafficHigh, 60)
        .shows("search", Symptom::CpuHigh, 70)
        .shows("search", Symptom::LatencyHigh, 70)
        .reads("search", |r| r.request_rate = Some(110.0));
    assert!(
        matches!(ebbing.abstains(), Abstention::SelfHealing { why } if why.contains("back to 1.1 times"))
    );
}

#[test]
fn does_not_scale_for_new_surge() {
    let scene = Scene::new(80)
        .shows("search", Symptom::TrafficHigh, 60)
        .shows("search", Symptom::CpuHigh, 62)
        .reads("search", |r| r.request_rate = Some(180.0));
    assert!(matches!(scene.abstains(), Abstention::SelfHealing { .. }));
}

#[test]
fn does_not_scale_before_surge_is_confirmed() {
    let scene = Scene::new(80)
        .waits_for("web", "search", 60)
        .shows("search", Symptom::CpuHigh, 62)
        .reads("search", |r| {
            (r.request_rate, r.cpu_utilization) = (Some(180.0), Some(0.95))
        });
    assert!(
        matches!(scene.abstains(), Abstention::SelfHealing { why } if why.contains("only just risen"))
    );
}

#[test]
fn does_not_blame_old_rollout() {
    let failing = |rolled_out: i64| {
        let scene = Scene::new(640)
            .shows("search", Symptom::ErrorRateHigh, 600)
            .rollout("search", rolled_out);
        scene.newest(|a| a.value = 0.3)
    };
    assert!(matches!(
        failing(590).diagnose().verdict,
        Verdict::Cause { .. }
    ));
    failing(250).abstains();
}

#[test]
fn a_young_rollout_may_settle() {
    let young = Scene::new(75)
        .rollout("cart", 50)
        .shows("cart", Symptom::ErrorRateHigh, 60);
    assert!(
        matches!(young.abstains(), Abstention::SelfHealing { why } if why.contains("25 s old"))
    );
    let moving = Scene::new(90)
        .rollout("cart", 50)
        .shows("cart", Symptom::ErrorRateHigh, 60)
        .shows("cart", Symptom::ReplicasUnavailable, 55);
    assert!(matches!(moving.abstains(), Abstention::SelfHealing { .. }));
}

#[test]
fn ended_anomaly_is_self_healing() {
    let mut scene = Scene::new(160)
        .rollout("cart", 50)
        .shows("cart", Symptom::ErrorRateHigh, 60);
    scene.anomalies[0].last_seen = at(100);
    assert!(matches!(scene.abstains(), Abstention::SelfHealing { why } if why.contains("60 s")));
}

#[test]
fn missing_reports_are_not_recovery() {
    let scene = |reported_s: i64| {
        let mut scene = Scene::new(500)
            .rollout("cart", 50)
            .shows("cart", Symptom::ErrorRateHigh, 60)
            .reads("cart", |r| {
                r.requests_reported = Some((at(reported_s), 60_000))
            });
        scene.anomalies[0].last_seen = at(360);
        scene
    };
    assert!(
        matches!(scene(360).diagnose().verdict, Verdict::Cause { .. }),
        "its next report is not there yet"
    );
    assert!(
        matches!(scene(499).abstains(), Abstention::SelfHealing { .. }),
        "it has reported since, and nothing was wrong"
    );
}

#[test]
fn windows_scale_with_reporting_interval() {
    // The rollout was 150 s before the first report that shows harm.
    let verdict = |every_ms: i64| {
        let scene = Scene::new(480)
            .rollout("index", 50)
            .shows("index", Symptom::LatencyHigh, 200);
        scene
            .reads("index", |r| r.requests_reported = Some((at(479), every_ms)))
            .diagnose()
            .verdict
    };
    assert!(matches!(
        verdict(60_000),
        Verdict::Cause {
            cause: picket_core::cause::Cause::BadDeployment,
            ..
        }
    ));
    assert!(
        matches!(verdict(5_000), Verdict::Abstained { .. }),
        "thirty reports were as usual after it"
    );
}

#[test]
fn a_slow_reporter_gets_more_time_to_settle() {
    let release = |now: i64| {
        let scene = Scene::new(now)
            .rollout("cart", 50)
            .shows("cart", Symptom::ErrorRateHigh, 110);
        scene.reads("cart", |r| {
            r.requests_reported = Some((at(now - 1), 60_000))
        })
    };
    assert!(
        matches!(release(400).abstains(), Abstention::SelfHealing { why } if why.contains("350 s old"))
    );
    assert!(matches!(
        release(480).diagnose().verdict,
        Verdict::Cause {
            cause: Cause::BadDeployment,
            ..
        }
    ));
    let receding = release(480).reads("cart", |r| r.receding.errors = Some(0.55));
    assert!(
        matches!(receding.abstains(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // Ten minutes after the rollout, the trouble is over, but the incident is not closed yet.
    let fading = release(900).reads("cart", |r| r.receding.errors = Some(0.1));
    assert!(
        matches!(fading.abstains(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // Cart does not report, and the service that calls it does so once a minute.
    let unmeasured = Scene::new(200)
        .rollout("cart", 50)
        .shows("web", Symptom::DependencyErrorsHigh, 110)
        .newest(|a| a.peer = Some(id("cart")))
        .shows("cart", Symptom::ErrorLogsHigh, 110)
        .reads("web", |r| r.requests_reported = Some((at(199), 60_000)));
    assert!(
        matches!(unmeasured.abstains(), Abstention::SelfHealing { why } if why.contains("150 s old"))
    );
    let load = |now: i64| {
        let scene = Scene::new(now)
            .shows("search", Symptom::TrafficHigh, 60)
            .shows("search", Symptom::LatencyHigh, 60);
        scene.reads("search", |r| {
            (r.request_rate, r.cpu_utilization) = (Some(190.0), Some(0.9));
            r.requests_reported = Some((at(now - 1), 60_000));
        })
    };
    assert!(
        matches!(load(500).abstains(), Abstention::SelfHealing { why } if why.contains("may fall again"))
    );
    assert!(matches!(
        load(560).diagnose().verdict,
        Verdict::Cause {
            cause: Cause::LoadSurge,
            ..
        }
    ));
}

#[test]
fn old_evidence_is_stale() {
    let mut scene = Scene::new(1000).shows("cart", Symptom::OomKilled, 40);
    scene.anomalies[0].last_seen = at(40);
    assert_eq!(scene.abstains(), Abstention::Stale);
}

#[test]
fn does_not_shrink_services_in_use() {
    let trouble = Scene::new(120)
        .agent(AgentKind::FinOps)
        .shows("billing", Symptom::OverRequested, 0)
        .shows("billing", Symptom::LatencyHigh, 60);
    unexplained(&trouble);
    unexplained(
        &Scene::new(120)
            .agent(AgentKind::FinOps)
            .shows("mail", Symptom::Idle, 0),
    );
    let notice = Scene::new(120)
        .agent(AgentKind::SecOps)
        .shows("mail", Symptom::SecurityFinding, 110)
        .newest(|a| a.score = 2.0);
    unexplained(&notice);
}

#[test]
fn idle_needs_full_observation_window() {
    let quiet = |days: f64| {
        let scene = Scene::new(120)
            .agent(AgentKind::FinOps)
            .shows("mail", Symptom::Idle, 0)
            .reads("mail", |r| r.request_rate = Some(0.0));
        scene.newest(|a| (a.value, a.expected) = (days, 14.0))
    };
    assert_eq!(
        quiet(3.7).abstains(),
        Abstention::TooEarly {
            why: "watched for 3 of 14 days".into()
        }
    );
    assert_eq!(
        quiet(3.7).diagnose().sentence,
        "mail has had no requests so far: watched for 3 of 14 days."
    );
    assert!(matches!(
        quiet(f64::NAN).abstains(),
        Abstention::TooEarly { .. }
    ));
    assert!(matches!(
        quiet(14.0).diagnose().verdict,
        Verdict::Cause {
            cause: Cause::IdleService,
            action: Some(_),
            ..
        }
    ));
    // The early finding must not support another one either.
    let both = quiet(3.7)
        .shows("mail", Symptom::OverRequested, 0)
        .diagnose();
    assert!(
        matches!(
            both.verdict,
            Verdict::Cause {
                cause: Cause::OverRequested,
                ..
            }
        ),
        "{:?}",
        both.verdict
    );
    assert!(
        both.ranking
            .iter()
            .all(|candidate| candidate.cause != Cause::IdleService || candidate.probability < 0.1),
        "{:?}",
        both.ranking
    );
}

#[test]
fn without_readings_nothing_is_invented() {
    let mut scene =
        Scene::new(90)
            .shows("cart", Symptom::OomKilled, 40)
            .shows("cart", Symptom::Restarts, 40);
    scene.context.readings = no_readings();
    match scene.diagnose().verdict {
        Verdict::Cause { action: None, .. } | Verdict::Abstained { .. } => {}
        verdict => panic!("an action without figures: {verdict:?}"),
    }
}

#[test]
fn unexplained_latency_names_no_cause() {
    let scene = Scene::new(120)
        .shows("db", Symptom::LatencyHigh, 60)
        .shows("pricing", Symptom::LatencyHigh, 62)
        .waits_for("pricing", "db", 62)
        .shows("cart", Symptom::LatencyHigh, 65)
        .waits_for("cart", "pricing", 65);
    unexplained(&scene);
    // The callers' connection pools fill up because of it, which does not show its cause.
    let pools = scene
        .shows("pricing", Symptom::ConnectionsSaturated, 70)
        .reads("pricing", |r| r.cpu_utilization = Some(0.1));
    unexplained(&pools);
}

#[test]
fn abstains_if_only_one_node_is_affected() {
    let scene = || {
        Scene::new(120)
            .shows("index", Symptom::LatencyHigh, 60)
            .shows("index", Symptom::ErrorRateHigh, 60)
            .shows("index", Symptom::ConnectionsSaturated, 60)
            .reads("index", |r| r.cpu_utilization = Some(0.2))
    };
    unexplained(&scene().reads("index", |r| {
        r.pools_full = Some((1, 3, Some("node-a".into())))
    }));
    // Once the connection pools are free again, an anomaly that is still reported proves nothing.
    unexplained(&scene().reads("index", |r| r.pools_full = Some((0, 3, None))));
    let stuck = scene()
        .reads("index", |r| r.pools_full = Some((3, 3, None)))
        .diagnose();
    assert!(
        matches!(
            stuck.verdict,
            Verdict::Cause {
                cause: picket_core::cause::Cause::StuckProcess,
                ..
            }
        ),
        "{}",
        stuck.sentence
    );
}

#[test]
fn does_not_blame_rolled_back_release() {
    let scene = |rolled_back: bool| {
        let mut scene =
            Scene::new(200)
                .rollout("index", 50)
                .shows("index", Symptom::ErrorRateHigh, 160);
        if rolled_back {
            let what = "roll east/shop/index back to revision 3".to_owned();
            scene.context.changes.push(ChangeEvent {
                service: id("index"),
                kind: ChangeKind::PicketRollback,
                at: at(90),
                what,
            });
        }
        scene
    };
    assert!(matches!(
        scene(false).diagnose().verdict,
        Verdict::Cause { .. }
    ));
    unexplained(&scene(true));
}

#[test]
fn does_not_act_on_receding_symptoms() {
    let release = |errors: f64| {
        Scene::new(100)
            .rollout("cart", 50)
            .shows("cart", Symptom::ErrorRateHigh, 60)
            .reads("cart", |r| r.receding.errors = Some(errors))
    };
    assert!(
        matches!(release(0.4).abstains(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    assert!(matches!(
        release(0.95).diagnose().verdict,
        Verdict::Cause { .. }
    ));
    let load = |of_peak: f64, now: i64| {
        Scene::new(now)
            .shows("search", Symptom::TrafficHigh, 60)
            .shows("search", Symptom::LatencyHigh, 62)
            .reads("search", |r| {
                r.request_rate = Some(190.0);
                r.cpu_utilization = Some(0.9);
                r.receding.request_rate = Some(of_peak);
            })
    };
    assert!(
        matches!(load(0.8, 120).abstains(), Abstention::SelfHealing { why } if why.contains("is falling"))
    );
    assert!(
        matches!(load(1.0, 85).abstains(), Abstention::SelfHealing { why } if why.contains("only 25 s"))
    );
    assert!(matches!(
        load(1.0, 120).diagnose().verdict,
        Verdict::Cause { .. }
    ));
}

#[test]
fn rollback_needs_persistent_impact() {
    let release = |every_ms: i64, errors: Option<f64>| {
        let rollout = if every_ms > 5_000 { 60 } else { 430 };
        let scene = Scene::new(500).rollout("cart", rollout).shows(
            "cart",
            Symptom::ErrorRateHigh,
            rollout + 10,
        );
        scene.reads("cart", |r| {
            (r.requests_reported, r.receding.errors) = (Some((at(499), every_ms)), errors)
        })
    };
    let is_rolled_back = |scene: Scene| match scene.diagnose().verdict {
        Verdict::Cause {
            cause: Cause::BadDeployment,
            action,
            ..
        } => action.is_some(),
        verdict => panic!("{verdict:?}"),
    };
    for every_ms in [5_000, 60_000] {
        assert!(is_rolled_back(release(every_ms, Some(0.9))), "{every_ms}");
        assert!(
            matches!(release(every_ms, Some(0.6)).abstains(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
        );
        let unseen = release(every_ms, None);
        assert!(
            unseen
                .diagnose()
                .sentence
                .contains("an operator should decide"),
            "{}",
            unseen.diagnose().sentence
        );
        assert!(!is_rolled_back(unseen), "{every_ms}");
    }
    assert!(matches!(
        release(60_000, Some(0.7)).abstains(),
        Abstention::SelfHealing { .. }
    ));
    assert!(
        matches!(release(10_000, Some(0.7)).abstains(), Abstention::SelfHealing { why } if why.contains("is recovering from"))
    );
    // Latency that lasts is enough, even if the errors are unknown.
    assert!(is_rolled_back(release(60_000, None).shows(
        "cart",
        Symptom::LatencyHigh,
        70
    )));
    // Only its callers show that it fails.
    let called = |errors: Option<f64>| {
        let scene = Scene::new(120)
            .rollout("cart", 50)
            .shows("cart", Symptom::ErrorLogsHigh, 60);
        let scene = scene
            .shows("web", Symptom::DependencyErrorsHigh, 60)
            .newest(|a| a.peer = Some(id("cart")));
        scene.reads("cart", |r| r.receding.errors = errors)
    };
    assert!(is_rolled_back(called(Some(1.0))) && !is_rolled_back(called(None)));
}

#[test]
fn ignores_expired_anomalies() {
    let scene = |last_seen: i64| {
        Scene::new(300)
            .rollout("index", 50)
            .shows("index", Symptom::ErrorRateHigh, 60)
            .newest(|a| a.last_seen = at(last_seen))
            .shows("search", Symptom::LatencyHigh, 280)
    };
    let named = scene(290).diagnose();
    assert!(
        matches!(
            named.verdict,
            Verdict::Cause {
                cause: picket_core::cause::Cause::BadDeployment,
                ..
            }
        ),
        "{}",
        named.sentence
    );
    unexplained(&scene(100));
}

#[test]
fn poor_track_record_lowers_confidence() {
    // A slow callee with an exhausted connection pool, for which the engine
    // names a cause by default.
    let scene = Scene::new(120)
        .shows("index", Symptom::LatencyHigh, 60)
        .shows("index", Symptom::ConnectionsSaturated, 60)
        .shows("index", Symptom::CpuLow, 60)
        .reads("index", |r| r.cpu_utilization = Some(0.05));
    let diagnose = |reliability: Reliability| {
        let context = DiagnosisContext {
            reliability,
            ..scene.context.clone()
        };
        EvidenceEngine::new(RETRIEVER.clone(), Settings::default())
            .diagnose_now(&scene.incident(), &context)
            .unwrap()
    };
    let plain = diagnose(Reliability::default());
    assert_eq!(plain, scene.diagnose(), "nothing judged, nothing changed");
    assert!(
        matches!(plain.verdict, Verdict::Cause { .. }),
        "{}",
        plain.sentence
    );
    let outcomes = |right: usize, wrong: usize| {
        let mut reliability = Reliability::default();
        (0..right + wrong).for_each(|n| reliability.count(0.8 + 0.01 * (n % 20) as f64, n < right));
        reliability
    };
    let doubted = diagnose(outcomes(30, 20));
    let Verdict::Abstained {
        why: Abstention::LowConfidence { percent },
    } = doubted.verdict
    else {
        panic!("{}", doubted.sentence)
    };
    assert!(percent < 85 && doubted.confidence < 0.85, "{percent}");
    assert_eq!(
        doubted.ranking, plain.ranking,
        "the ranking keeps the posteriors"
    );
    let trusted = diagnose(outcomes(20, 1));
    assert!(
        matches!(trusted.verdict, Verdict::Cause { .. }) && trusted.confidence > 0.85,
        "{}",
        trusted.sentence
    );
}

#[test]
fn ignores_events_newer_than_metrics() {
    // Metrics are complete up to 120 s. The kill is already known, but the rise of
    // memory before it is not.
    let scene = Scene::new(120).shows("cart", Symptom::OomKilled, 130);
    assert_eq!(scene.abstains(), Abstention::Stale);
    unexplained(
        &Scene::new(120)
            .shows("cart", Symptom::LatencyHigh, 100)
            .shows("cart", Symptom::OomKilled, 130),
    );
}

/// Adds an alert of a user's own rule that began at `onset` seconds.
fn alert(scene: Scene, service: &str, symptom: Symptom, onset: i64) -> Scene {
    scene.shows(service, symptom, onset).newest(|a| {
        (a.detector, a.last_seen, a.score) =
            (DetectorKind::Alert, a.onset, Level::Critical.score());
        (a.object, a.series) = (
            Some("OrdersLost".into()),
            "OrdersLost: orders are lost; rule: rate(lost[5m]) > 0".into(),
        );
    })
}

#[test]
fn one_warning_of_a_sensor_quarantines_nothing() {
    for level in [Level::Info, Level::Warning] {
        let scene =
            Scene::new(120)
                .agent(AgentKind::SecOps)
                .shows("mail", Symptom::SecurityFinding, 110);
        let scene = scene.newest(|a| (a.score, a.detector) = (level.score(), DetectorKind::Direct));
        scene.abstains();
        // A second finding of the same level does not change the result.
        let more = scene
            .shows("mail", Symptom::SecurityFinding, 112)
            .newest(|a| (a.score, a.object) = (level.score(), Some("other".into())));
        more.abstains();
    }
}

#[test]
fn an_alert_holds_until_it_is_resolved() {
    let scene = alert(Scene::new(4_000), "cart", Symptom::AlertFiring, 100);
    unexplained(&scene);
    let diagnosis = scene.diagnose();
    assert!(
        diagnosis
            .sentence
            .starts_with("cart has a firing alert, OrdersLost;"),
        "{}",
        diagnosis.sentence
    );
    assert!(
        diagnosis
            .evidence
            .iter()
            .any(|e| e.text.contains("rate(lost[5m]) > 0")),
        "{:?}",
        diagnosis.evidence
    );
    unexplained(&alert(
        Scene::new(4_000),
        "cart",
        Symptom::ReplicasUnavailable,
        100,
    ));
}

#[test]
fn alert_does_not_weaken_known_cause() {
    let plain = super::structure::scene();
    let with_alert = alert(
        super::structure::scene(),
        "pricing",
        Symptom::AlertFiring,
        100,
    );
    let (plain, with_alert) = (plain.diagnose(), with_alert.diagnose());
    assert!(
        matches!(
            &with_alert.verdict,
            Verdict::Cause {
                action: Some(_),
                ..
            }
        ),
        "{with_alert:?}"
    );
    assert_eq!(plain.verdict, with_alert.verdict);
    assert!(with_alert.confidence >= plain.confidence - 1e-9);
}

#[test]
fn abstains_for_workload_on_failed_node() {
    let looping = || {
        Scene::new(150)
            .rollout("cart", 50)
            .shows("cart", Symptom::CrashLoop, 70)
            .shows("cart", Symptom::ReplicasUnavailable, 70)
    };
    assert!(matches!(
        looping().diagnose().verdict,
        Verdict::Cause {
            action: Some(_),
            ..
        }
    ));
    let node = ServiceId::of_workload("east", "", "Node", "worker-3");
    let failed =
        alert(looping(), "cart", Symptom::AlertFiring, 72).newest(|a| a.peer = Some(node.clone()));
    let failed = alert(failed, "cart", Symptom::NodeUnavailable, 60).newest(|a| a.service = node);
    failed.abstains();
}

#[test]
fn an_alert_on_a_certificate_renews_only_one_that_is_known() {
    let scene = || {
        alert(
            Scene::new(120).agent(AgentKind::SecOps),
            "web",
            Symptom::CertificateExpiring,
            100,
        )
    };
    let renewed = |scene: Scene| match scene.diagnose().verdict {
        Verdict::Cause { action, .. } => action.is_some(),
        Verdict::Abstained { .. } => false,
    };
    assert!(!renewed(scene()), "no secret has that name");
    assert!(renewed(scene().reads("web", |r| r.certificates =
        vec![("OrdersLost".into(), 60.0)])));
}
