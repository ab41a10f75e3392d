use super::*;

#[test]
fn quarantined_pod_is_replaced_and_isolated_unless_a_policy_admits_traffic() {
    let mut cluster = faulty_until(SuspiciousWorkload, "avatars", 30);
    let at = cluster.service_index("avatars").unwrap();
    let name = &cluster.faults[0].intruded_pod;
    let suspect = cluster.services[at].pod_named(name).unwrap().clone();
    let key = suspect.key(&cluster.services[at].spec);
    let before = cluster.store.get(&key).unwrap()["metadata"].clone();
    let everything = json!({"podSelector": {}, "ingress": [{}]});
    let allow = network_policy("media", "allow", everything);
    cluster.store.create(allow.clone()).unwrap();
    apply_remediation(&mut cluster, "avatars", DenyTraffic);
    apply_remediation(&mut cluster, "avatars", QuarantinePod);
    advance_to(&mut cluster, 50);
    let service = &cluster.services[at];
    assert_eq!((service.ready_pod_count(), service.released.len()), (3, 1));
    assert_eq!(cluster.accepts_connection(&suspect.ip()), Some(true));
    assert_eq!(truth_at(&mut cluster, 50).end, None);

    let allow = ObjectKey::from_object(&allow).unwrap();
    cluster.store.delete(&allow, None).unwrap();
    advance_to(&mut cluster, 55);
    assert_eq!(cluster.accepts_connection(&suspect.ip()), Some(false));
    assert!(truth_at(&mut cluster, 55).end.is_some());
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
    let mut cluster = healthy_cluster(7);
    for (number, (name, crashes)) in (1..).zip([("cart", false), ("stock", true)]) {
        apply_remediation(&mut cluster, name, Harden);
        advance_to(&mut cluster, 40 * number);
        let service = state_of(&cluster, name);
        assert_eq!(service.revision, 2);
        assert_eq!(service.pods.iter().any(|pod| pod.restarts > 0), crashes);
    }
}
