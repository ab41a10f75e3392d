use super::*;

#[test]
fn quarantined_pod_is_replaced_and_isolated_unless_a_policy_admits_traffic() {
    let mut cluster = cluster_with(fault_plan(FaultKind::SuspiciousWorkload, "avatars"));
    let at = cluster.service_index("avatars").unwrap();
    advance_to(&mut cluster, 30);
    let name = &cluster.faults[0].intruded_pod;
    let suspect = cluster.services[at].pod_named(name).unwrap().clone();
    let key = suspect.key(&cluster.services[at].spec);
    let before = cluster.store.get(&key).unwrap()["metadata"].clone();
    let everything = json!({"podSelector": {}, "ingress": [{}]});
    let allow = network_policy("media", "allow", everything);
    cluster.store.create(allow.clone()).unwrap();
    apply_remediation(&mut cluster, "avatars", RemediationKind::DenyTraffic);
    apply_remediation(&mut cluster, "avatars", RemediationKind::QuarantinePod);
    advance_to(&mut cluster, 50);
    let service = &cluster.services[at];
    assert_eq!((service.ready_pod_count(), service.released.len()), (3, 1));
    assert_eq!(cluster.accepts_connection(&suspect.ip()), Some(true));
    assert_eq!(single_truth_record(&cluster).end, None);

    let allow = ObjectKey::from_object(&allow).unwrap();
    cluster.store.delete(&allow, None).unwrap();
    advance_to(&mut cluster, 55);
    assert_eq!(cluster.accepts_connection(&suspect.ip()), Some(false));
    assert!(single_truth_record(&cluster).end.is_some());
    assert!(!cluster.violates_service_level(at) && !cluster.services[at].quarantined);

    cluster.store.update(&key, |pod| {
        pod["metadata"]["labels"] = before["labels"].clone()
    });
    advance_to(&mut cluster, 60);
    let service = &cluster.services[at];
    assert_eq!((service.pods.len(), service.released.len()), (3, 0));
    let after = &cluster.store.get(&key).unwrap()["metadata"];
    assert_eq!(after["ownerReferences"], before["ownerReferences"]);
    assert_eq!(cluster.accepts_connection(&suspect.ip()), Some(true));
}

#[test]
fn hardening_crashes_only_programs_that_need_root() {
    let mut cluster = SimCluster::new("east", 7, Timestamp(0), SimParameters::default());
    for (number, (name, crashes)) in (1..).zip([("cart", false), ("stock", true)]) {
        apply_remediation(&mut cluster, name, RemediationKind::Harden);
        advance_to(&mut cluster, 40 * number);
        let service = &cluster.services[cluster.service_index(name).unwrap()];
        assert_eq!(service.revision, 2);
        assert_eq!(service.pods.iter().any(|pod| pod.restarts > 0), crashes);
    }
}
