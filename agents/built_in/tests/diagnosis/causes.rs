use super::*;
use picket_core::action::Remediation::RolloutRestart;
use picket_core::ports::{ContainerReading, ContainerRole};

fn assert_cause(
    scene: &IncidentScene,
    cause: Cause,
    service: &str,
) -> (Diagnosis, Option<Remediation>) {
    let diagnosis = scene.diagnose();
    let Some((found, on)) = diagnosis.verdict.certain_cause() else {
        panic!(
            "expected {cause}: {:?}\n{}\n{:#?}\n{:#?}",
            diagnosis.verdict, diagnosis.sentence, diagnosis.ranking, diagnosis.evidence
        )
    };
    let action = certain_remedy(&diagnosis.verdict);
    let sentence = &diagnosis.sentence;
    assert_eq!((found, on), (cause, &service_id(service)), "{sentence}");
    assert!(diagnosis.confidence >= 0.85, "{diagnosis:#?}");
    assert!(diagnosis.evidence.iter().any(|e| e.weight > 0.0));
    assert_eq!(diagnosis.ranking[0].cause, cause);
    if let Some(action) = action {
        assert_eq!(action.service, service_id(service));
        assert!(
            !diagnosis.documents.is_empty(),
            "an action must cite a runbook"
        );
        assert_says(&diagnosis, "Proposed fix: ");
    }
    let remedy = action.map(|action| action.remediation.clone());
    (diagnosis, remedy)
}

#[track_caller]
fn assert_remedy(scene: &IncidentScene, cause: Cause, service: &str, remedy: Remediation) {
    assert_eq!(assert_cause(scene, cause, service).1, Some(remedy));
}

/// Asserts that the cause gets no remedy, and that the sentence has this text.
#[track_caller]
fn assert_no_remedy(scene: &IncidentScene, cause: Cause, service: &str, text: &str) {
    let (diagnosis, remedy) = assert_cause(scene, cause, service);
    assert_eq!(remedy, None);
    assert_says(&diagnosis, text);
}

/// `index` became slow ten seconds after its rollout.
fn slow_release_scene() -> IncidentScene {
    IncidentScene::new(120)
        .with_rollout("index", 50)
        .with_symptom("index", Symptom::LatencyHigh, 60)
}

pub(super) fn low_memory_limit_scene() -> IncidentScene {
    IncidentScene::new(90)
        .with_symptom("cart", Symptom::OomKilled, 40)
        .with_symptom("cart", Symptom::Restarts, 40)
        .with_symptom("cart", Symptom::MemoryHigh, 25)
        .with_symptom("web", Symptom::ErrorRateHigh, 45)
        .with_full_memory("cart")
}

#[test]
fn diagnoses_low_memory_limit() {
    let (diagnosis, remedy) =
        assert_cause(&low_memory_limit_scene(), Cause::MemoryLimitTooLow, "cart");
    assert_eq!(remedy, Some(memory_limit("cart", 384)));
    assert_begins(
        &diagnosis,
        "cart was killed for memory because the memory limit of cart is too low",
    );
}

#[test]
fn diagnoses_low_memory_limit_with_backoff_or_kill_alone() {
    let backoff = low_memory_limit_scene()
        .with_symptom("cart", Symptom::CrashLoop, 60)
        .with_symptom("cart", Symptom::ReplicasUnavailable, 60);
    assert_cause(&backoff, Cause::MemoryLimitTooLow, "cart");
    let bare = IncidentScene::new(20)
        .with_symptom("db", Symptom::OomKilled, 10)
        .edit_readings("db", |r| r.memory_working_set_max_bytes = Some(250.0 * MIB));
    assert_cause(&bare, Cause::MemoryLimitTooLow, "db");
}

#[test]
fn diagnoses_memory_leak_with_and_without_oom_kill() {
    let leak = IncidentScene::new(300)
        .with_rising_memory("search", 60)
        .with_symptom("search", Symptom::LatencyHigh, 200)
        .edit_readings("search", |r| {
            r.memory_working_set_max_bytes = Some(240.0 * MIB);
        });
    assert_remedy(&leak, Cause::MemoryLeak, "search", RolloutRestart);
    let killed = leak
        .with_symptom("search", Symptom::OomKilled, 280)
        .with_symptom("search", Symptom::Restarts, 280);
    assert_cause(&killed, Cause::MemoryLeak, "search");
}

#[test]
fn short_memory_rise_before_oom_kill_is_not_a_leak() {
    let scene = IncidentScene::new(90)
        .with_rising_memory("cart", 20)
        .with_symptom("cart", Symptom::OomKilled, 55)
        .with_symptom("cart", Symptom::Restarts, 55)
        .with_full_memory("cart");
    assert_cause(&scene, Cause::MemoryLimitTooLow, "cart");
}

#[test]
fn does_not_blame_revision_that_picket_created() {
    let own =
        slow_release_scene().with_change("index", ChangeKind::Picket, 45, "restarted by picket");
    assert_eq!(own.diagnose().verdict.cause(), None);
}

#[test]
fn a_bad_deployment_is_blamed_where_it_was_rolled_out() {
    let scene = IncidentScene::new(120)
        .with_rollout("pricing", 50)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 60)
        .with_symptom("pricing", Symptom::ErrorLogsHigh, 60)
        .with_symptom("cart", Symptom::ErrorRateHigh, 65)
        .with_failing_calls("cart", "pricing", 65)
        .with_symptom("web", Symptom::ErrorRateHigh, 70);
    assert_remedy(&scene, Cause::BadDeployment, "pricing", ROLLBACK);
}

#[test]
fn diagnoses_bad_deployment_from_latency_alone() {
    assert_cause(&slow_release_scene(), Cause::BadDeployment, "index");
}

#[test]
fn diagnoses_crash_loop_after_a_rollout() {
    let scene = IncidentScene::new(130)
        .with_rollout("cart", 50)
        .with_symptom("cart", Symptom::CrashLoop, 70)
        .with_symptom("cart", Symptom::Restarts, 65)
        .with_symptom("cart", Symptom::ReplicasUnavailable, 60)
        .with_symptom("web", Symptom::ErrorRateHigh, 75);
    assert_remedy(&scene, Cause::CrashLoop, "cart", ROLLBACK);
    let failing = scene
        .with_symptom("cart", Symptom::ErrorRateHigh, 70)
        .with_symptom("cart", Symptom::LatencyHigh, 70);
    assert_cause(&failing, Cause::CrashLoop, "cart");
}

#[test]
fn proposes_scaling_for_load_surge() {
    let scene = IncidentScene::new(160)
        .with_symptom("search", Symptom::TrafficHigh, 60)
        .with_symptom("search", Symptom::CpuHigh, 70)
        .with_symptom("search", Symptom::LatencyHigh, 80)
        .with_symptom("index", Symptom::TrafficHigh, 62)
        .with_symptom("web", Symptom::TrafficHigh, 60)
        .with_load("search", 190.0, 0.95);
    assert_remedy(&scene, Cause::LoadSurge, "search", scale(3, 6));
}

#[test]
fn a_stuck_process_is_restarted() {
    let scene = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::LatencyHigh, 60)
        .with_symptom("pricing", Symptom::ErrorRateHigh, 65)
        .with_symptom("pricing", Symptom::ConnectionsSaturated, 60)
        .with_symptom("pricing", Symptom::CpuLow, 60)
        .with_symptom("cart", Symptom::LatencyHigh, 65)
        .with_slow_dependency("cart", "pricing", 65)
        .edit_readings("pricing", |r| r.cpu_utilization = Some(0.05));
    let (diagnosis, remedy) = assert_cause(&scene, Cause::StuckProcess, "pricing");
    assert_eq!(remedy, Some(RolloutRestart));
    assert!(
        diagnosis.confidence >= 0.90,
        "an irreversible restart must have a confidence of at least 0.9"
    );
}

#[test]
fn diagnoses_slow_dependency_without_proposing_an_action() {
    let scene = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::LatencyHigh, 62)
        .with_slow_dependency("pricing", "db", 62)
        .with_symptom("cart", Symptom::LatencyHigh, 65)
        .with_slow_dependency("cart", "pricing", 65)
        .with_symptom("web", Symptom::LatencyHigh, 68)
        .edit_readings("db", |r| r.request_rate = None);
    let text = "Picket changes nothing";
    assert_no_remedy(&scene, Cause::SlowDependency, "db", text);
}

#[test]
fn a_caller_whose_pool_fills_up_behind_a_slow_callee_is_not_stuck() {
    let scene = IncidentScene::new(120)
        .with_symptom("pricing", Symptom::LatencyHigh, 62)
        .with_slow_dependency("pricing", "db", 62)
        .with_symptom("pricing", Symptom::ConnectionsSaturated, 70)
        .with_symptom("pricing", Symptom::CpuLow, 70)
        .edit_readings("pricing", |r| r.cpu_utilization = Some(0.1))
        .edit_readings("db", |r| r.request_rate = None);
    assert_cause(&scene, Cause::SlowDependency, "db");
}

#[test]
fn remedy_targets_the_claim_or_certificate_in_the_symptom() {
    let gib = 1024.0 * MIB;
    let disk = IncidentScene::new(120)
        .with_symptom("db", Symptom::DiskFilling, 60)
        .edit_last_anomaly(|a| a.object = Some("data-db".into()))
        .edit_readings("db", |r| {
            r.volumes = vec![
                ("data-db".into(), 10.0 * gib, gib, 0.0),
                ("logs-db".into(), gib, 0.01 * gib, 0.0),
            ];
        });
    let remedy = Remediation::ExpandVolume {
        claim: "data-db".into(),
        size_bytes: 15 << 30,
    };
    assert_remedy(&disk, Cause::DiskFilling, "db", remedy);
    let certificate = IncidentScene::new(120)
        .with_agent(AgentKind::SecOps)
        .with_symptom("web", Symptom::CertificateExpiring, 60)
        .edit_last_anomaly(|a| a.object = Some("web-tls".into()));
    let remedy = Remediation::RenewCertificate {
        secret: "web-tls".into(),
    };
    assert_remedy(&certificate, Cause::CertificateExpiring, "web", remedy);
}

#[test]
fn returns_to_the_old_requests_after_harm() {
    use picket_core::requests::{
        ContainerRequest, REQUESTS_TOO_LOW, RequestChange, RequestRecord, Requested,
    };
    let harmed = IncidentScene::new(120)
        .with_agent(AgentKind::FinOps)
        .with_symptom("billing", Symptom::named("harm_after_rightsizing"), 0)
        .edit_readings("billing", |r| {
            let (container, resource) = ("proxy".to_owned(), Requested::Cpu);
            let mut record = RequestRecord::new(Default::default());
            record.changes = vec![RequestChange {
                container: container.clone(),
                resource,
                from: 800,
                to: 200,
            }];
            r.request_record = Some(record);
            r.requests = vec![ContainerRequest {
                container,
                resource,
                amount: 200,
            }];
        });
    let (_, remedy) = assert_cause(&harmed, REQUESTS_TOO_LOW, "billing");
    assert_eq!(
        super::sizes::describe_changes(remedy),
        "CPU of proxy from 200m to 800m"
    );
}

#[test]
fn diagnoses_finops_and_secops_causes() {
    let wasteful = IncidentScene::new(120)
        .with_agent(AgentKind::FinOps)
        .with_symptom("billing", Symptom::OverRequested, 0);
    let (_, remedy) = assert_cause(&wasteful, Cause::OverRequested, "billing");
    assert_eq!(
        super::sizes::describe_changes(remedy),
        "CPU of billing from 500m to 250m, memory of billing from 256Mi to 138Mi"
    );
    let idle = IncidentScene::idle_mail().edit_readings("mail", |r| r.request_rate = Some(0.0));
    assert_remedy(&idle, Cause::IdleService, "mail", scale(3, 0));
    let intruder = IncidentScene::intruder_in_mail();
    let remedy = Remediation::DenyTraffic {
        cluster_wide: false,
    };
    assert_remedy(&intruder, Cause::SuspiciousWorkload, "mail", remedy);
}

#[test]
fn the_plan_decides_the_remedies_of_secops() {
    use picket_core::hardening::{HardeningChange, MISSING_HARDENING};
    let pod = Remediation::QuarantinePod { pod: "a".into() };
    let changes = vec![HardeningChange::NoTokenMount];
    let (intruder, event) = (Cause::SuspiciousWorkload, Symptom::SecurityFinding);
    let spare = Symptom::named("spare_privileges");
    for (cause, symptom, planned) in [
        (intruder, event, Ok(pod)),
        (intruder, event, Err("its pod is gone".to_owned())),
        (
            MISSING_HARDENING,
            spare,
            Ok(Remediation::Harden { changes }),
        ),
    ] {
        let scene = IncidentScene::new(120)
            .with_agent(AgentKind::SecOps)
            .with_symptom("mail", symptom, 110)
            .edit_readings("mail", |r| r.planned = Some(planned.clone()));
        assert_eq!(assert_cause(&scene, cause, "mail").1, planned.ok());
    }
}

#[test]
fn scales_up_from_zero_when_called_again() {
    let asleep = |desired, before| {
        IncidentScene::new(120)
            .with_failing_calls("search", "index", 90)
            .with_symptom("search", Symptom::ErrorRateHigh, 90)
            .edit_readings("index", move |r| {
                (r.replicas_desired, r.replicas_before_zero, r.request_rate) =
                    (Some(desired), before, None);
            })
    };
    assert_remedy(
        &asleep(0, Some(3)),
        Cause::ScaledToZero,
        "index",
        scale(0, 3),
    );
    let back_already = asleep(2, Some(3)).diagnose();
    assert_eq!(back_already.verdict.remedy(), None);
}

#[test]
fn overlapping_faults_do_not_hide_each_other() {
    let both = low_memory_limit_scene()
        .with_symptom("index", Symptom::LatencyHigh, 40)
        .with_rollout("index", 30)
        .with_symptom("search", Symptom::LatencyHigh, 45);
    let diagnosis = both.diagnose();
    let named: Vec<_> = diagnosis
        .ranking
        .iter()
        .filter(|c| c.probability > 0.85)
        .map(|c| (c.cause, c.service.name.as_str()))
        .collect();
    assert!(
        named.contains(&(Cause::MemoryLimitTooLow, "cart"))
            && named.contains(&(Cause::BadDeployment, "index")),
        "{named:?}"
    );
    assert!(diagnosis.verdict.certain_cause().is_some());
    let disk_too = low_memory_limit_scene().with_symptom("cart", Symptom::DiskFilling, 0);
    assert_cause(&disk_too, Cause::MemoryLimitTooLow, "cart");
}

#[test]
fn a_protected_service_is_diagnosed_but_not_touched() {
    let scene = low_memory_limit_scene().with_facts(|name| ServiceFacts {
        protected: name == "cart",
        ..ServiceFacts::default()
    });
    let text = "may not change it";
    assert_no_remedy(&scene, Cause::MemoryLimitTooLow, "cart", text);
}

#[test]
fn raises_memory_limit_of_oom_killed_container() {
    let container = |name: &str, mib: f64| ContainerReading {
        name: name.into(),
        role: ContainerRole::Main,
        memory_limit_bytes: Some(mib * MIB),
    };
    let killed = |named: Option<&str>| {
        let mut scene = low_memory_limit_scene().edit_readings("cart", |r| {
            r.containers = vec![container("proxy", 64.0), container("cart", 256.0)]
        });
        let kills = scene
            .anomalies
            .iter_mut()
            .filter(|anomaly| anomaly.symptom == Symptom::OomKilled);
        kills.for_each(|anomaly| anomaly.object = named.map(Into::into));
        assert_cause(&scene, Cause::MemoryLimitTooLow, "cart")
    };
    assert_eq!(killed(Some("proxy")).1, Some(memory_limit("proxy", 96)));
    let (diagnosis, remedy) = killed(None);
    assert_eq!(remedy, None);
    assert_says(
        &diagnosis,
        "it is unknown which one was killed, so Picket changes nothing",
    );
}

#[test]
fn mistyped_limit_is_reported_not_raised() {
    let scene =
        low_memory_limit_scene().edit_readings("cart", |r| r.memory_limit_bytes = Some(0.5));
    let text = "500M or 500Mi was probably meant, so Picket changes nothing";
    assert_no_remedy(&scene, Cause::MemoryLimitTooLow, "cart", text);
}

#[test]
fn warns_if_rollback_stops_all_pods_at_once() {
    let scene = slow_release_scene().with_facts(|name| ServiceFacts {
        desired: 3,
        ready: 3,
        total: 3,
        kept_ready: (name == "index").then_some(0),
        ..ServiceFacts::default()
    });
    let (diagnosis, remedy) = assert_cause(&scene, Cause::BadDeployment, "index");
    assert_eq!(remedy, Some(ROLLBACK));
    assert_says(&diagnosis, "stops all its pods at once");
}

#[test]
fn unavailable_pods_blame_a_rollout_only_if_none_is_ready() {
    let scene = |ready| {
        let mut scene =
            IncidentScene::new(200).with_symptom("mail", Symptom::ReplicasUnavailable, 80);
        let known = ServiceFacts {
            desired: 3,
            ready,
            ..Default::default()
        };
        scene.context.facts = Some(Arc::new(ClusterFacts {
            services: [(service_id("mail"), known)].into(),
            ..Default::default()
        }));
        scene
    };
    let released = scene(0).with_rollout("mail", 50);
    assert_remedy(&released, Cause::BadDeployment, "mail", ROLLBACK);
    for other in [scene(0), scene(2).with_rollout("mail", 50)] {
        other.expect_abstention();
    }
}
