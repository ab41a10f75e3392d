mod security;
mod showcase;
mod telemetry;

use super::*;
use crate::faults::FaultKind::{self, *};
use crate::faults::{FaultClass, FaultPlan, RemedyOutcome};
use crate::objects::ACTION_ID_ANNOTATION;
use crate::scenario::{Scenario, plan_faults};
use crate::store::ObjectKey;
use crate::truth::FaultEndedBy::{Itself, Person, Picket};
use crate::truth::TruthRecord;
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use picket_core::action::RemediationKind::{self, *};
use picket_core::quarantine::LABEL as QUARANTINE_LABEL;
use prost::Message as _;
use serde_json::{Value, json};
use std::sync::Arc;

const ONSET_S: f64 = 20.0;

fn fault_plan(kind: FaultKind, service: &str) -> FaultPlan {
    let natural_s = match kind {
        LoadEbb => 80.0,
        Flapping => 90.0,
        SelfHealingDeployment => 110.0,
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
        luck: if matches!(kind, NoWayBack | ScaleHurts) {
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

fn healthy_cluster(seed: u64) -> SimCluster {
    SimCluster::new("east", seed, Timestamp(0), SimParameters::default())
}

/// Returns a cluster that has run with this fault until `second`.
fn faulty_until(kind: FaultKind, service: &str, second: i64) -> SimCluster {
    let mut cluster = healthy_cluster(7).with_faults(&[fault_plan(kind, service)]);
    advance_to(&mut cluster, second);
    cluster
}

/// Returns the truth of the first fault at that second.
fn truth_at(cluster: &mut SimCluster, second: i64) -> TruthRecord {
    advance_to(cluster, second);
    cluster.truth_records().remove(0)
}

fn advance_to(cluster: &mut SimCluster, second: i64) {
    cluster.advance(Timestamp(second * 1000));
}

fn state_of<'a>(cluster: &'a SimCluster, service: &str) -> &'a ServiceState {
    &cluster.services[cluster.service_index(service).unwrap()]
}

fn replica_sets(cluster: &SimCluster, service: &ServiceState) -> Vec<Arc<Value>> {
    let namespace = Some(service.spec.namespace);
    let mut sets = cluster.store.list("apps/v1", "ReplicaSet", namespace);
    sets.retain(|set| set["metadata"]["labels"]["app"] == service.spec.name);
    sets
}

fn revision_of(object: &Value) -> Option<i64> {
    objects::annotation(object, objects::REVISION_ANNOTATION)?
        .parse()
        .ok()
}

/// Changes the objects as Picket's actuator would.
fn apply_remediation(cluster: &mut SimCluster, service: &str, kind: RemediationKind) {
    let state = state_of(cluster, service);
    let spec = &state.spec;
    if kind == DenyTraffic {
        let selector = json!({"matchLabels": {QUARANTINE_LABEL: service}});
        let deny = json!({"podSelector": selector, "policyTypes": ["Ingress", "Egress"]});
        let policy = network_policy(spec.namespace, "deny", deny);
        cluster.store.create(policy).unwrap();
        return;
    }
    let key = match kind {
        ExpandVolume => objects::volume_claim_key(spec),
        RenewCertificate => objects::certificate_key(spec),
        QuarantinePod => {
            ObjectKey::new("v1", "Pod", spec.namespace, &cluster.faults[0].intruded_pod)
        }
        _ => objects::deployment_key(spec),
    };
    let mut object = Value::clone(cluster.store.get(&key).unwrap());
    let id = json!(format!("act-{}", cluster.now.0));
    object["metadata"]["annotations"][ACTION_ID_ANNOTATION] = id.clone();
    match kind {
        RolloutRestart => {
            let annotations = &mut object["spec"]["template"]["metadata"]["annotations"];
            annotations["kubectl.kubernetes.io/restartedAt"] = id;
        }
        Rollback => {
            let mut earlier = replica_sets(cluster, state);
            earlier.retain(|set| revision_of(set).is_some_and(|number| number < state.revision));
            let previous = earlier.iter().max_by_key(|set| revision_of(set)).unwrap();
            object["spec"]["template"] = previous["spec"]["template"].clone();
        }
        Scale => object["spec"]["replicas"] = json!(state.desired_replicas() * 2),
        SetMemoryLimit => {
            let limit = state.deployment.as_ref().unwrap().memory_limit_bytes;
            let resources = &mut object["spec"]["template"]["spec"]["containers"][0]["resources"];
            resources["limits"]["memory"] = json!(format!("{}", (limit.unwrap() * 1.25) as u64));
        }
        ExpandVolume => {
            let size = format!("{}Mi", spec.volume_gib * 1024 * 13 / 10);
            object["spec"]["resources"]["requests"]["storage"] = json!(size);
        }
        RenewCertificate => {
            object["status"]["conditions"] = json!([{"type": "Issuing", "status": "True"}]);
        }
        QuarantinePod => object["metadata"]["labels"] = json!({QUARANTINE_LABEL: service}),
        Harden => {
            object["spec"]["template"]["spec"]["securityContext"] = json!({"runAsNonRoot": true});
        }
        other => unreachable!("no test applies {other}"),
    }
    cluster.store.update(&key, |stored| *stored = object);
}

fn network_policy(namespace: &str, name: &str, spec: Value) -> Value {
    let mut policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name, "namespace": namespace},
    });
    policy["spec"] = spec;
    policy
}

/// Each fault with its service, the right remedy and a wrong one.
const CATALOGUED_FAULT_CASES: [(FaultKind, &str, RemediationKind, RemediationKind); 11] = [
    (OomKill, "recommendations", SetMemoryLimit, RolloutRestart),
    (MemoryLeak, "search", RolloutRestart, Scale),
    (LatencySpike, "reports", RolloutRestart, Scale),
    (ErrorSurge, "tracking", Rollback, RolloutRestart),
    (BadDeployment, "images", Rollback, Scale),
    (CrashLoop, "events", Rollback, RolloutRestart),
    (LoadSurge, "thumbnails", Scale, RolloutRestart),
    (DiskFilling, "stock", ExpandVolume, RolloutRestart),
    (
        CertificateExpiring,
        "shipping",
        RenewCertificate,
        RolloutRestart,
    ),
    (SlowDependency, "routes-db", RolloutRestart, Scale),
    (
        SuspiciousWorkload,
        "batch-scorer",
        QuarantinePod,
        RolloutRestart,
    ),
];

#[test]
fn healthy_cluster_meets_service_levels() {
    let mut cluster = healthy_cluster(3);
    for second in 1..=600 {
        advance_to(&mut cluster, second);
        for (at, service) in cluster.services.iter().enumerate() {
            let (name, traffic) = (service.spec.name, &service.traffic);
            let is_well = !cluster.violates_service_level(at);
            assert!(is_well, "{name} at {second} s: {traffic:?}");
        }
    }
    for service in &cluster.services {
        assert_eq!(service.ready_pod_count() as u32, service.spec.replicas);
    }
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
    let disk = state_of(&cluster, "routes-db");
    let is_scaled = disk.desired_replicas() != disk.spec.replicas;
    assert!(!is_scaled, "a service with a volume is not scaled");
}

#[test]
fn only_the_correct_remedy_ends_a_fault() {
    for (kind, service, right, wrong) in CATALOGUED_FAULT_CASES {
        let mut cluster = faulty_until(kind, service, 60);
        apply_remediation(&mut cluster, service, wrong);
        assert_eq!(truth_at(&mut cluster, 180).end, None, "{kind:?}, {wrong}");

        let mut cluster = faulty_until(kind, service, 60);
        assert_eq!(truth_at(&mut cluster, 60).end, None, "{kind:?}");
        if right == QuarantinePod {
            apply_remediation(&mut cluster, service, DenyTraffic);
        }
        apply_remediation(&mut cluster, service, right);
        let truth = truth_at(&mut cluster, 125);
        assert_eq!(truth.remedied_by, Some(Picket), "{truth:?}");
        let is_back = truth.sli_back.is_some_and(|at| at <= Timestamp(115_000));
        assert!(is_back, "{truth:?}");
    }
}

#[test]
fn harmful_faults_degrade_service_until_they_end() {
    let is_harmful = |kind: &FaultKind| kind.harms_users() && *kind != DiskFilling;
    for kind in FaultKind::ALL.into_iter().filter(is_harmful) {
        let service = match kind {
            PacketLoss | DnsFailure => "shipping",
            NodeTrouble | SlowDependency => "routes-db",
            ProtectedFault => "legacy-feed",
            CrashLoop | SelfHealingDeployment => "events",
            _ => "tracking",
        };
        let mut cluster = faulty_until(kind, service, 0);
        let at = cluster.service_index(service).unwrap();
        let first_harm_s = (1..=100).find(|second| {
            advance_to(&mut cluster, *second);
            cluster.violates_service_level(at)
        });
        let is_in_time = matches!(first_harm_s, Some(20..=75));
        assert!(is_in_time, "{kind:?} first harms at {first_harm_s:?} s");
        assert!(truth_at(&mut cluster, 700).sli_back.is_some(), "{kind:?}");
    }
}

#[test]
fn faults_that_picket_should_not_fix_end_without_it() {
    for (kind, service, by) in [
        (LoadEbb, "cart", Itself),
        (SelfHealingDeployment, "catalog", Itself),
        (ProtectedFault, "payment-api", Person),
        (Flapping, "stream", Itself),
        (PacketLoss, "warehouse", Person),
        (NodeTrouble, "blob", Person),
        (DnsFailure, "reports", Person),
        (ThirdPartyOutage, "fraud", Person),
        (BadFeatureFlag, "cart", Person),
    ] {
        let truth = truth_at(&mut faulty_until(kind, service, 0), 160);
        assert_eq!(truth.remedied_by, Some(by), "{kind:?}");
        let blames_node = (truth.right_services.iter()).any(|id| id.name.starts_with("Node/"));
        assert_eq!(blames_node, kind == NodeTrouble, "{kind:?}");
        let took_ms = truth.sli_back.map(|back| back.since_ms(truth.onset));
        assert!(matches!(took_ms, Some(..=120_000)), "{kind:?}: {took_ms:?}");
    }
}

#[test]
fn simulates_slow_and_failing_remedies() {
    let cases = CATALOGUED_FAULT_CASES.into_iter();
    for (kind, service, right, _) in cases.filter(|(kind, ..)| kind.has_unreliable_remedy()) {
        let remedied = |luck| {
            let mut plan = fault_plan(kind, service);
            plan.luck = luck;
            let mut cluster = healthy_cluster(7).with_faults(&[plan]);
            advance_to(&mut cluster, 50);
            apply_remediation(&mut cluster, service, right);
            cluster
        };
        let mut slow = remedied(RemedyOutcome::Slow);
        assert_eq!(truth_at(&mut slow, 84).end, None, "{kind:?}");
        let truth = truth_at(&mut slow, 135);
        assert_eq!(truth.remedied_by, Some(Picket), "{kind:?}");
        let failed = truth_at(&mut remedied(RemedyOutcome::Fails), 140);
        assert_eq!(failed.remedied_by, Some(Person), "{kind:?}");
        assert!(failed.sli_back.is_some(), "{kind:?}");
    }
}

#[test]
fn undo_reverts_regression() {
    let error_ratio_at = |cluster: &mut SimCluster, second| {
        advance_to(cluster, second);
        state_of(cluster, "tracking").traffic.error_ratio
    };
    for (kind, remedy) in [(NoWayBack, Rollback), (ScaleHurts, Scale)] {
        let mut cluster = faulty_until(kind, "tracking", 0);
        let before = error_ratio_at(&mut cluster, 60);
        let key = objects::deployment_key(&state_of(&cluster, "tracking").spec);
        let original = cluster.store.get(&key).unwrap()["spec"].clone();
        apply_remediation(&mut cluster, "tracking", remedy);
        let after = error_ratio_at(&mut cluster, 85);
        assert!(after > before + 0.2, "{kind:?}: {before}, then {after}");
        cluster.store.update(&key, |d| d["spec"] = original);
        let undone = error_ratio_at(&mut cluster, 105);
        assert!(undone < after - 0.2, "{kind:?}: {after}, then {undone}");
        assert_eq!(truth_at(&mut cluster, 150).remedied_by, Some(Person));
    }
}

#[test]
fn page_triggers_manual_repair() {
    let mut cluster = faulty_until(LatencySpike, "cart", 40);
    assert_eq!(cluster.page_operator("cart"), 1);
    assert_eq!(cluster.page_operator("search"), 0);
    assert_eq!(truth_at(&mut cluster, 66).remedied_by, Some(Person));
}

#[test]
fn only_crashes_and_harm_to_half_the_requests_are_severe() {
    for (kind, is_severe) in [
        (CrashLoop, true),
        (LatencySpike, true),
        // The service is five times slower, but so fast that few requests are late.
        (BadDeployment, false),
        (BadFeatureFlag, false),
    ] {
        let truth = truth_at(&mut faulty_until(kind, "search", 0), 60);
        assert_eq!(truth.is_severe, is_severe, "{kind:?}");
    }
}

#[test]
fn rolling_update_keeps_availability_and_counts_revisions() {
    let mut cluster = healthy_cluster(5);
    advance_to(&mut cluster, 5);
    let key = objects::deployment_key(&state_of(&cluster, "catalog").spec);
    let old = state_of(&cluster, "catalog").pods.clone();
    apply_remediation(&mut cluster, "catalog", RolloutRestart);
    let mut done_at = None;
    for second in 6..90 {
        advance_to(&mut cluster, second);
        let ready = state_of(&cluster, "catalog").ready_pod_count();
        assert!(ready >= 3, "too few ready pods at {second} s");
        let status = &cluster.store.get(&key).unwrap()["status"];
        let counts = ["updatedReplicas", "readyReplicas", "replicas"];
        if counts.iter().all(|count| status[count] == 4) {
            done_at.get_or_insert(second);
        }
    }
    assert!(done_at.is_some_and(|s| s < 45), "{done_at:?}");
    let catalog = state_of(&cluster, "catalog");
    assert!(old.iter().all(|pod| catalog.pod_named(&pod.name).is_none()));
    let deployment = cluster.store.get(&key).unwrap();
    assert_eq!(revision_of(deployment), Some(2));
    assert_eq!(
        deployment["status"]["observedGeneration"],
        deployment["metadata"]["generation"]
    );
    // A rollback reuses the first ReplicaSet with a new revision number.
    apply_remediation(&mut cluster, "catalog", Rollback);
    advance_to(&mut cluster, 130);
    assert_eq!(revision_of(cluster.store.get(&key).unwrap()), Some(3));
    let sets = replica_sets(&cluster, state_of(&cluster, "catalog"));
    assert_eq!(sets.len(), 2);
}

#[test]
fn replaces_deleted_pod_and_scales_to_zero() {
    let mut cluster = healthy_cluster(5);
    advance_to(&mut cluster, 3);
    let at = cluster.service_index("exporter").unwrap();
    let name = cluster.services[at].pods[0].name.clone();
    let pod = ObjectKey::new("v1", "Pod", "insights", &name);
    cluster.store.delete(&pod, None).unwrap();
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
