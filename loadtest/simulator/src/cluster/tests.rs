mod security;
mod severity;
mod showcase;
mod telemetry;

use super::*;
use crate::faults::{FaultClass, FaultKind, FaultPlan, RemedyOutcome};
use crate::objects::ACTION_ID_ANNOTATION;
use crate::scenario::{Scenario, plan_faults};
use crate::store::ObjectKey;
use crate::truth::{FaultEndedBy, TruthRecord};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use picket_core::action::RemediationKind;
use picket_core::quarantine::LABEL as QUARANTINE_LABEL;
use prost::Message as _;
use serde_json::json;

const ONSET_S: f64 = 20.0;

fn fault_plan(kind: FaultKind, service: &str) -> FaultPlan {
    let natural_s = match kind {
        FaultKind::LoadEbb => 80.0,
        FaultKind::Flapping => 90.0,
        FaultKind::SelfHealingDeployment => 110.0,
        _ if kind.class() == FaultClass::Catalogued => 600.0,
        _ => 95.0,
    };
    FaultPlan {
        id: "fault-001".into(),
        kind,
        cluster: "east".into(),
        service: service.into(),
        onset_s: ONSET_S,
        natural_s,
        luck: if matches!(kind, FaultKind::NoWayBack | FaultKind::ScaleHurts) {
            RemedyOutcome::Regresses
        } else {
            RemedyOutcome::Works
        },
        slow_s: 35.0,
        person_after_s: 55.0,
        strength: 1.0,
        wrong_hides_s: 0.0,
    }
}

fn cluster_with(plan: FaultPlan) -> SimCluster {
    SimCluster::new("east", 7, Timestamp(0), SimParameters::default()).with_faults(&[plan])
}

fn advance_to(cluster: &mut SimCluster, seconds: i64) {
    cluster.advance(Timestamp(seconds * 1000));
}

fn single_truth_record(cluster: &SimCluster) -> TruthRecord {
    cluster
        .truth_records()
        .into_iter()
        .next()
        .expect("a fault has begun")
}

/// Changes the objects as Picket's actuator would.
fn apply_remediation(cluster: &mut SimCluster, service: &str, kind: RemediationKind) {
    let at = cluster.service_index(service).unwrap();
    let spec = cluster.services[at].spec.clone();
    let replicas = cluster.services[at].desired_replicas();
    let limit = cluster.services[at]
        .deployment
        .as_ref()
        .unwrap()
        .memory_limit_bytes
        .unwrap();
    let (deployment, id) = (
        objects::deployment_key(&spec),
        json!(format!("act-{}", cluster.now.0)),
    );
    let previous = cluster
        .store
        .list("apps/v1", "ReplicaSet", Some(spec.namespace))
        .into_iter()
        .filter(|set| set["metadata"]["labels"]["app"] == spec.name)
        .filter_map(|set| {
            Some((
                objects::annotation(&set, objects::REVISION_ANNOTATION)?
                    .parse::<i64>()
                    .ok()?,
                set["spec"]["template"].clone(),
            ))
        })
        .filter(|(revision, _)| *revision < cluster.services[at].revision)
        .max_by_key(|(revision, _)| *revision);
    let store = &mut cluster.store;
    match kind {
        RemediationKind::RolloutRestart => store.update(&deployment, |d| {
            d["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id.clone();
            d["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"] = id;
        }),
        RemediationKind::Rollback => {
            let Some((_, template)) = previous else { return };
            store.update(&deployment, |d| {
                d["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
                d["spec"]["template"] = template;
            })
        }
        RemediationKind::Scale => store.update(&deployment, |d| {
            d["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
            d["spec"]["replicas"] = json!(replicas * 2);
        }),
        RemediationKind::SetMemoryLimit => store.update(&deployment, |d| {
            d["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
            let resources = &mut d["spec"]["template"]["spec"]["containers"][0]["resources"];
            resources["limits"]["memory"] = json!(format!("{}", (limit * 1.25) as u64));
        }),
        RemediationKind::SetResources | RemediationKind::SetRequests => store.update(&deployment, |d| {
            d["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
            let resources = &mut d["spec"]["template"]["spec"]["containers"][0]["resources"];
            resources["requests"]["cpu"] = json!("300m");
        }),
        RemediationKind::ExpandVolume => store.update(&objects::volume_claim_key(&spec), |claim| {
            claim["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
            claim["spec"]["resources"]["requests"]["storage"] = json!(format!("{}Mi", spec.volume_gib * 1024 * 13 / 10));
        }),
        RemediationKind::RenewCertificate => store.update(&objects::certificate_key(&spec), |c| {
            c["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
            c["status"]["conditions"] = json!([{"type": "Issuing", "status": "True"}]);
        }),
        RemediationKind::SetReplicaBounds => unreachable!("no simulated fault is about an autoscaler"),
        RemediationKind::RevertChange => unreachable!("no simulated fault edits such an object"),
        RemediationKind::Quarantine => unreachable!("no built-in agent proposes it"),
        RemediationKind::DenyTraffic => store.create(network_policy(spec.namespace, "deny", json!({
            "podSelector": {"matchLabels": {QUARANTINE_LABEL: service}}, "policyTypes": ["Ingress", "Egress"],
        }))).ok(),
        RemediationKind::QuarantinePod => {
            let key = ObjectKey::new("v1", "Pod", spec.namespace, &cluster.faults[0].intruded_pod);
            store.update(&key, |pod| {
                pod["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id;
                pod["metadata"]["labels"] = json!({QUARANTINE_LABEL: service});
            })
        }
        RemediationKind::Harden => store.update(&deployment, |d| {
            d["spec"]["template"]["spec"]["securityContext"] = json!({"runAsNonRoot": true});
        }),
    };
}

fn network_policy(namespace: &str, name: &str, spec: serde_json::Value) -> serde_json::Value {
    let mut policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name, "namespace": namespace},
    });
    policy["spec"] = spec;
    policy
}

const CATALOGUED_FAULT_CASES: [(FaultKind, &str, RemediationKind, RemediationKind); 11] = [
    (
        FaultKind::OomKill,
        "recommendations",
        RemediationKind::SetMemoryLimit,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::MemoryLeak,
        "search",
        RemediationKind::RolloutRestart,
        RemediationKind::Scale,
    ),
    (
        FaultKind::LatencySpike,
        "reports",
        RemediationKind::RolloutRestart,
        RemediationKind::Scale,
    ),
    (
        FaultKind::ErrorSurge,
        "tracking",
        RemediationKind::Rollback,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::BadDeployment,
        "images",
        RemediationKind::Rollback,
        RemediationKind::Scale,
    ),
    (
        FaultKind::CrashLoop,
        "events",
        RemediationKind::Rollback,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::LoadSurge,
        "thumbnails",
        RemediationKind::Scale,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::DiskFilling,
        "stock",
        RemediationKind::ExpandVolume,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::CertificateExpiring,
        "shipping",
        RemediationKind::RenewCertificate,
        RemediationKind::RolloutRestart,
    ),
    (
        FaultKind::SlowDependency,
        "routes-db",
        RemediationKind::RolloutRestart,
        RemediationKind::Scale,
    ),
    (
        FaultKind::SuspiciousWorkload,
        "batch-scorer",
        RemediationKind::QuarantinePod,
        RemediationKind::RolloutRestart,
    ),
];

#[test]
fn healthy_cluster_meets_service_levels() {
    let mut cluster = SimCluster::new("east", 3, Timestamp(0), SimParameters::default());
    for second in 1..=600 {
        advance_to(&mut cluster, second);
        for at in 0..cluster.services.len() {
            assert!(
                !cluster.violates_service_level(at),
                "{} at {second} s: {:?}",
                cluster.services[at].spec.name,
                cluster.services[at].traffic
            );
        }
    }
    assert_eq!(
        cluster
            .services
            .iter()
            .map(|s| s.ready_pod_count() as u32)
            .sum::<u32>(),
        topology::services().iter().map(|s| s.replicas).sum::<u32>()
    );
}

#[test]
fn autoscaling_and_releases_cause_no_harm() {
    let parameters = SimParameters {
        routine: true,
        day_s: 14_400.0,
        daily_swing: 0.4,
        ..SimParameters::default()
    };
    let mut cluster = SimCluster::new("east", 3, Timestamp(0), parameters);
    let at = cluster.service_index("catalog").unwrap();
    let usual = cluster.services[at].spec.replicas;
    let (mut least, mut most, mut bad) = (usual, usual, 0);
    for second in 1..=14_400 {
        advance_to(&mut cluster, second);
        let desired = cluster.services[at].desired_replicas();
        (least, most) = (least.min(desired), most.max(desired));
        bad += (0..cluster.services.len())
            .filter(|at| cluster.violates_service_level(*at))
            .count();
    }
    assert!(
        least < usual && most > usual,
        "replicas should vary around {usual}, but ranged from {least} to {most}"
    );
    assert!(
        cluster.services.iter().filter(|s| s.revision > 1).count() > 2,
        "more than two services should have had a release"
    );
    assert_eq!(bad, 0, "no service should violate its service level");
    let disk = cluster.service_index("routes-db").unwrap();
    assert_eq!(
        cluster.services[disk].desired_replicas(),
        cluster.services[disk].spec.replicas,
        "a service with a volume is not scaled"
    );
}

#[test]
fn correct_remedy_ends_fault() {
    for (kind, service, right, _) in CATALOGUED_FAULT_CASES {
        let mut cluster = cluster_with(fault_plan(kind, service));
        advance_to(&mut cluster, 60);
        assert!(
            single_truth_record(&cluster).end.is_none(),
            "{kind:?} ended before the remedy"
        );
        if right == RemediationKind::QuarantinePod {
            apply_remediation(&mut cluster, service, RemediationKind::DenyTraffic);
        }
        apply_remediation(&mut cluster, service, right);
        advance_to(&mut cluster, 125);
        let truth = single_truth_record(&cluster);
        assert_eq!(
            truth.remedied_by,
            Some(FaultEndedBy::Picket),
            "{kind:?}: {truth:?}"
        );
        let back = truth.sli_back.unwrap_or_else(|| {
            panic!(
                "{service} did not recover from {kind:?}: {:?}",
                cluster.services[cluster.service_index(service).unwrap()].traffic
            )
        });
        assert!(
            back <= Timestamp(115_000),
            "the service recovered from {kind:?} too late, at {back}"
        );
    }
}

#[test]
fn wrong_remedy_does_not_end_fault() {
    for (kind, service, _, wrong) in CATALOGUED_FAULT_CASES {
        let mut cluster = cluster_with(fault_plan(kind, service));
        advance_to(&mut cluster, 60);
        apply_remediation(&mut cluster, service, wrong);
        advance_to(&mut cluster, 180);
        assert!(
            single_truth_record(&cluster).end.is_none(),
            "{kind:?} was ended by {wrong}"
        );
    }
}

#[test]
fn harmful_faults_degrade_service_until_they_end() {
    for kind in FaultKind::ALL
        .into_iter()
        .filter(|k| k.harms_users() && !matches!(k, FaultKind::DiskFilling))
    {
        let service = match kind {
            FaultKind::PacketLoss | FaultKind::DnsFailure => "shipping",
            FaultKind::NodeTrouble | FaultKind::SlowDependency => "routes-db",
            FaultKind::ProtectedFault => "legacy-feed",
            FaultKind::CrashLoop | FaultKind::SelfHealingDeployment => "events",
            _ => "tracking",
        };
        let mut cluster = cluster_with(fault_plan(kind, service));
        let at = cluster.service_index(service).unwrap();
        let mut first_bad = None;
        for second in 1..=100 {
            advance_to(&mut cluster, second);
            if first_bad.is_none() && cluster.violates_service_level(at) {
                first_bad = Some(second);
            }
        }
        let first_bad = first_bad.unwrap_or_else(|| panic!("{kind:?} on {service} does no harm"));
        assert!(
            (20..=75).contains(&first_bad),
            "{kind:?} should first cause harm after 20 to 75 s, not {first_bad} s"
        );
        advance_to(&mut cluster, 700);
        assert!(
            single_truth_record(&cluster).sli_back.is_some(),
            "{service} did not recover from {kind:?}"
        );
    }
}

#[test]
fn faults_that_picket_should_not_fix_end_without_it() {
    let all = [
        (FaultKind::LoadEbb, "cart", FaultEndedBy::Itself),
        (
            FaultKind::SelfHealingDeployment,
            "catalog",
            FaultEndedBy::Itself,
        ),
        (
            FaultKind::ProtectedFault,
            "payment-api",
            FaultEndedBy::Person,
        ),
        (FaultKind::Flapping, "stream", FaultEndedBy::Itself),
        (FaultKind::PacketLoss, "warehouse", FaultEndedBy::Person),
        (FaultKind::NodeTrouble, "blob", FaultEndedBy::Person),
        (FaultKind::DnsFailure, "reports", FaultEndedBy::Person),
        (FaultKind::ThirdPartyOutage, "fraud", FaultEndedBy::Person),
        (FaultKind::BadFeatureFlag, "cart", FaultEndedBy::Person),
    ];
    for (kind, service, by) in all {
        let mut cluster = cluster_with(fault_plan(kind, service));
        advance_to(&mut cluster, 160);
        let truth = single_truth_record(&cluster);
        assert_eq!(truth.remedied_by, Some(by), "{kind:?}");
        let blames_node = (truth.right_services.iter()).any(|id| id.name.starts_with("Node/"));
        assert_eq!(blames_node, kind == FaultKind::NodeTrouble, "{kind:?}");
        let took = truth.sli_back.map(|back| back.since_ms(truth.onset));
        assert!(
            took.is_some_and(|ms| ms <= 120_000),
            "recovery from {kind:?} should take at most 120 s, but took {took:?} ms"
        );
    }
}

#[test]
fn simulates_slow_and_failing_remedies() {
    for (kind, service, right, _) in CATALOGUED_FAULT_CASES
        .into_iter()
        .filter(|(kind, ..)| kind.has_unreliable_remedy())
    {
        let mut slow = fault_plan(kind, service);
        slow.luck = RemedyOutcome::Slow;
        let mut cluster = cluster_with(slow);
        advance_to(&mut cluster, 50);
        apply_remediation(&mut cluster, service, right);
        advance_to(&mut cluster, 84);
        assert!(
            single_truth_record(&cluster).end.is_none(),
            "{kind:?}: a slow remedy worked at once"
        );
        advance_to(&mut cluster, 135);
        assert_eq!(
            single_truth_record(&cluster).remedied_by,
            Some(FaultEndedBy::Picket),
            "{kind:?} (slow)"
        );
        let mut fails = fault_plan(kind, service);
        fails.luck = RemedyOutcome::Fails;
        let mut cluster = cluster_with(fails);
        advance_to(&mut cluster, 50);
        apply_remediation(&mut cluster, service, right);
        advance_to(&mut cluster, 140);
        assert_eq!(
            single_truth_record(&cluster).remedied_by,
            Some(FaultEndedBy::Person),
            "{kind:?} (fails)"
        );
        assert!(
            single_truth_record(&cluster).sli_back.is_some(),
            "the service did not recover from {kind:?}"
        );
    }
}

#[test]
fn undo_reverts_regression() {
    for (kind, remedy) in [
        (FaultKind::NoWayBack, RemediationKind::Rollback),
        (FaultKind::ScaleHurts, RemediationKind::Scale),
    ] {
        let mut cluster = cluster_with(fault_plan(kind, "tracking"));
        let at = cluster.service_index("tracking").unwrap();
        advance_to(&mut cluster, 60);
        let before = cluster.services[at].traffic.clone();
        let original = cluster
            .store
            .get(&objects::deployment_key(&cluster.services[at].spec))
            .unwrap()["spec"]
            .clone();
        apply_remediation(&mut cluster, "tracking", remedy);
        advance_to(&mut cluster, 85);
        let after = cluster.services[at].traffic.clone();
        assert!(
            after.error_ratio > before.error_ratio + 0.2,
            "the remedy for {kind:?} should raise the error ratio: {before:?}, then {after:?}"
        );
        let key = objects::deployment_key(&cluster.services[at].spec);
        cluster.store.update(&key, |d| d["spec"] = original);
        advance_to(&mut cluster, 105);
        let undone = cluster.services[at].traffic.clone();
        assert!(
            undone.error_ratio < after.error_ratio - 0.2,
            "{kind:?}: {undone:?}"
        );
        advance_to(&mut cluster, 150);
        assert_eq!(
            single_truth_record(&cluster).remedied_by,
            Some(FaultEndedBy::Person)
        );
    }
}

#[test]
fn page_triggers_manual_repair() {
    let mut cluster = cluster_with(fault_plan(FaultKind::LatencySpike, "cart"));
    advance_to(&mut cluster, 40);
    assert_eq!(cluster.page_operator("cart"), 1);
    assert_eq!(cluster.page_operator("search"), 0);
    advance_to(&mut cluster, 66);
    assert_eq!(
        single_truth_record(&cluster).remedied_by,
        Some(FaultEndedBy::Person)
    );
}

#[test]
fn rolling_update_keeps_availability_and_counts_revisions() {
    let mut cluster = SimCluster::new("east", 5, Timestamp(0), SimParameters::default());
    advance_to(&mut cluster, 5);
    let at = cluster.service_index("catalog").unwrap();
    let key = objects::deployment_key(&cluster.services[at].spec);
    let old: Vec<_> = cluster.services[at]
        .pods
        .iter()
        .map(|p| p.name.clone())
        .collect();
    apply_remediation(&mut cluster, "catalog", RemediationKind::RolloutRestart);
    let mut done_at = None;
    for second in 6..90 {
        advance_to(&mut cluster, second);
        assert!(
            cluster.services[at].ready_pod_count() >= 3,
            "too few ready pods at {second} s"
        );
        let status = &cluster.store.get(&key).unwrap()["status"];
        let done = status["updatedReplicas"] == 4
            && status["readyReplicas"] == 4
            && status["replicas"] == 4;
        if done && done_at.is_none() {
            done_at = Some(second);
        }
    }
    assert!(done_at.is_some_and(|s| s < 45), "{done_at:?}");
    assert!(
        cluster.services[at]
            .pods
            .iter()
            .all(|p| !old.contains(&p.name))
    );
    let deployment = cluster.store.get(&key).unwrap();
    assert_eq!(
        objects::annotation(deployment, objects::REVISION_ANNOTATION),
        Some("2")
    );
    assert_eq!(
        deployment["status"]["observedGeneration"],
        deployment["metadata"]["generation"]
    );
    // A rollback reuses the first ReplicaSet with a new revision number.
    apply_remediation(&mut cluster, "catalog", RemediationKind::Rollback);
    advance_to(&mut cluster, 130);
    assert_eq!(
        objects::annotation(
            cluster.store.get(&key).unwrap(),
            objects::REVISION_ANNOTATION
        ),
        Some("3")
    );
    assert_eq!(
        cluster
            .store
            .list("apps/v1", "ReplicaSet", Some("shop"))
            .iter()
            .filter(|s| s["metadata"]["labels"]["app"] == "catalog")
            .count(),
        2
    );
}

#[test]
fn replaces_deleted_pod_and_scales_to_zero() {
    let mut cluster = SimCluster::new("east", 5, Timestamp(0), SimParameters::default());
    advance_to(&mut cluster, 3);
    let at = cluster.service_index("exporter").unwrap();
    let name = cluster.services[at].pods[0].name.clone();
    cluster
        .store
        .delete(&ObjectKey::new("v1", "Pod", "insights", &name), None)
        .unwrap();
    advance_to(&mut cluster, 15);
    assert_eq!(cluster.services[at].ready_pod_count(), 3);
    assert!(cluster.services[at].pods.iter().all(|p| p.name != name));
    let key = objects::deployment_key(&cluster.services[at].spec);
    cluster
        .store
        .update(&key, |d| d["spec"]["replicas"] = json!(0));
    advance_to(&mut cluster, 18);
    assert!(cluster.services[at].pods.is_empty());
    assert!(!cluster.violates_service_level(at));
}
