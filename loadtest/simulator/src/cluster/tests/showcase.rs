use super::*;
use crate::showcase::{VISITOR_SERVICE, visitor_fault};

#[test]
fn visitors_fault_outlasts_a_page_and_ends_with_its_remedy() {
    let parameters = SimParameters {
        visitor_service: true,
        ..SimParameters::default()
    };
    let mut cluster = SimCluster::new("east", 7, Timestamp(0), parameters)
        .with_faults(&[visitor_fault("east".into(), ONSET_S)]);
    advance_to(&mut cluster, 60);
    assert_eq!(cluster.page_operator(VISITOR_SERVICE), 0);
    // By now the pods wait for their longest back-off.
    assert_eq!(truth_at(&mut cluster, 300).end, None);
    apply_remediation(&mut cluster, VISITOR_SERVICE, SetMemoryLimit);
    assert_eq!(truth_at(&mut cluster, 360).remedied_by, Some(Picket));
}

#[test]
fn attack_path_exists_only_on_request_and_causes_no_rollout() {
    for attack_path in [false, true] {
        let parameters = SimParameters {
            attack_path,
            ..SimParameters::default()
        };
        let mut cluster = SimCluster::new("east", 7, Timestamp(0), parameters);
        advance_to(&mut cluster, 2);
        let ingresses = cluster.store.list("networking.k8s.io/v1", "Ingress", None);
        assert_eq!(ingresses.len(), usize::from(attack_path));
        let pods = cluster.store.list("v1", "Pod", None);
        let has_account = pods
            .iter()
            .any(|pod| pod["spec"]["serviceAccountName"] == "storefront");
        assert_eq!(has_account, attack_path);
        assert!(cluster.services.iter().all(|one| one.revision == 1));
    }
}
