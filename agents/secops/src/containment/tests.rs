use super::*;
use picket_agent_runtime::CheckInputs;
use picket_core::action::Action;
use picket_core::incident::Incident;
use picket_core::quarantine::deny_policy_spec;
use picket_core::time::Timestamp;

const LOCAL: Remediation = Remediation::DenyTraffic {
    cluster_wide: false,
};
const WIDE: Remediation = Remediation::DenyTraffic { cluster_wide: true };
/// The rule, score and pod of each event.
type Events<'a> = &'a [(&'a str, f64, &'a str)];
const TWO_RULES: Events<'_> = &[("shell", 2.0, "cart-1-b"), ("miner", 10.0, "cart-1-a")];

fn quarantine(pod: &str) -> Remediation {
    Remediation::QuarantinePod { pod: pod.into() }
}

fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name, "namespace": "shop"}, "spec": spec})
}

fn owned(kind: &str, name: &str, (owner_kind, owner): (&str, &str)) -> Value {
    let mut one = object(kind, name, &json!({}));
    one["metadata"]["labels"] = json!({"app": "cart"});
    one["metadata"]["ownerReferences"] =
        json!([{"kind": owner_kind, "name": owner, "controller": true}]);
    one
}

fn cluster(more: &[Value]) -> ClusterObjects {
    let app = json!({"matchLabels": {"app": "cart"}});
    let all = [
        object("Deployment", "cart", &json!({"selector": app})),
        owned("ReplicaSet", "cart-1", ("Deployment", "cart")),
        owned("Pod", "cart-1-a", ("ReplicaSet", "cart-1")),
        owned("Pod", "cart-1-b", ("ReplicaSet", "cart-1")),
        object("Pod", "stranger", &json!({})),
        object(
            "NetworkPolicy",
            "to-cart",
            &json!({"podSelector": app, "ingress": [{}]}),
        ),
    ];
    ClusterObjects::of_manifests(&[&all, more].concat())
}

fn plan_for(objects: &ClusterObjects, events: Events<'_>, finished: &[Remediation]) -> Plan {
    let service = ServiceId::new("east", "shop", "cart");
    let anomaly = |(rule, score, pod): &(&str, f64, &str)| {
        json!({"service": service, "pod": pod, "symptom": "security_finding", "object": rule,
            "detector": "direct", "series": "", "score": score, "direction": "up", "value": 1.0,
            "expected": 0.0, "onset": 0, "last_seen": 0})
    };
    let incident = json!({"id": "i", "agent": "secops", "fingerprint": "f", "service": service,
        "services": [service], "severity": 4, "opened_at": 0, "onset": 0, "updated_at": 0,
        "status": "open", "anomalies": Vec::from_iter(events.iter().map(anomaly)), "subgraph": []});
    let incident: Incident = serde_json::from_value(incident).unwrap();
    let action = |remediation: &Remediation| Action {
        service: service.clone(),
        remediation: remediation.clone(),
    };
    plan(&PlanInputs {
        cluster: CheckInputs::new(None, objects, Timestamp(0)),
        incident: &incident,
        service: &service,
        finished: &Vec::from_iter(finished.iter().map(action)),
    })
    .unwrap()
}

#[test]
fn deny_rules_come_before_the_label() {
    let api = |name| json!({"kind": "APIService", "metadata": {"name": name}});
    for (served, rules) in [
        ("v1alpha1.policy.networking.k8s.io", &[LOCAL][..]),
        ("v1alpha2.policy.networking.k8s.io", &[LOCAL, WIDE]),
    ] {
        let (objects, mut steps) = (cluster(&[api(served)]), Vec::new());
        while let Ok(next) = plan_for(&objects, TWO_RULES, &steps).next {
            assert!(!steps.contains(&next));
            steps.push(next);
        }
        assert_eq!(steps, [rules, &[quarantine("cart-1-a")]].concat());
    }
}

#[test]
fn a_policy_counts_as_the_first_step_until_it_is_lifted() {
    for (value, next) in [("cart", quarantine("cart-1-a")), ("lifted", LOCAL)] {
        let policy = object(
            "NetworkPolicy",
            &pod_policy_name("cart"),
            &deny_policy_spec(value),
        );
        assert_eq!(plan_for(&cluster(&[policy]), TWO_RULES, &[]).next, Ok(next));
    }
}

#[test]
fn the_proposal_names_what_stays_open() {
    let plain = plan_for(&cluster(&[]), TWO_RULES, &[]);
    assert!(!plain.note.contains("not isolated") && plain.note.contains("already open"));
    assert!(plain.details[0].contains("CiliumNetworkPolicy"));
    assert!(plain.details[1].contains("projectcalico.org"));
    let open = object(
        "NetworkPolicy",
        "all",
        &json!({"podSelector": {}, "egress": [{}]}),
    );
    let note = plan_for(&cluster(&[open]), TWO_RULES, &[]).note;
    assert!(
        note.contains("not isolated: the NetworkPolicy all (egress)"),
        "{note}"
    );
}

#[test]
fn one_rule_or_unread_policies_need_approval() {
    let mut objects = cluster(&[]);
    assert!(!plan_for(&objects, TWO_RULES, &[]).needs_approval);
    let one_rule = [("miner", 10.0, "cart-1-a"), ("miner", 10.0, "cart-1-b")];
    assert!(plan_for(&objects, &one_rule, &[]).needs_approval);
    objects.set_coverage(Kind::NetworkPolicy, Err("they may not be listed".into()));
    let unread = plan_for(&objects, TWO_RULES, &[]);
    assert!(unread.needs_approval && unread.note.contains("they may not be listed"));
}

#[test]
fn takes_only_the_workloads_own_pods_and_only_a_few() {
    for pod in ["stranger", "deleted"] {
        assert!(
            plan_for(&cluster(&[]), &[("miner", 10.0, pod)], &[])
                .next
                .is_err()
        );
    }
    let earlier = ["x", "y", "z"].map(quarantine);
    assert!(
        plan_for(&cluster(&[]), TWO_RULES, &earlier[1..])
            .next
            .is_ok()
    );
    let why = plan_for(&cluster(&[]), TWO_RULES, &earlier)
        .next
        .unwrap_err();
    assert!(why.starts_with("3 of its pods"), "{why}");
}
