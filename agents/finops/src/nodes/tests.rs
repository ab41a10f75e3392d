use super::*;
use picket_agent_runtime::CheckInputs;
use picket_core::advice::{ContainerAdvice, RequestAdvice};
use picket_core::saving::SPARE_NODES_CHECK;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

const SAFE_TO_EVICT: &str = "cluster-autoscaler.kubernetes.io/safe-to-evict";

fn owned_by_database() -> Value {
    json!([{"kind": "Cluster", "name": "db", "controller": true}])
}

fn node(name: &str) -> Value {
    let size = json!({"cpu": 10, "memory": "16Gi", "pods": 110});
    json!({"kind": "Node", "metadata": {"name": name, "labels": {"host": name}}, "status": {"allocatable": size}})
}

fn pod(workload: &str, node: &str, cores: f64) -> Value {
    let owner = json!({"kind": "StatefulSet", "name": workload, "controller": true});
    json!({"kind": "Pod",
        "metadata": {"namespace": "shop", "name": format!("{workload}-{node}"), "labels": {"app": workload}, "ownerReferences": [owner]},
        "spec": {"nodeName": node, "containers": [{"name": "app", "resources": {"requests": {"cpu": cores}}}]}})
}

fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({"kind": kind, "metadata": {"namespace": "shop", "name": name}, "spec": spec})
}

/// Each of these nodes runs a pod of `web` that requests `cores`.
fn cluster(nodes: &[&str], cores: f64) -> Vec<Value> {
    nodes
        .iter()
        .flat_map(|name| [node(name), pod("web", name, cores)])
        .collect()
}

fn find(manifests: &[Value], advice: &[WorkloadAdvice]) -> RemovableNodes {
    let objects = ClusterObjects::of_manifests(manifests);
    RemovableNodes::find(&objects, advice.iter(), &Prices::default()).unwrap()
}

fn advice(cores: f64) -> [WorkloadAdvice; 1] {
    let request = |advised| RequestAdvice {
        advised,
        used: Some(1.0),
        ..RequestAdvice::default()
    };
    let app = ContainerAdvice {
        container: "app".into(),
        cpu: request(Some(cores)),
        memory: request(None),
        ..ContainerAdvice::default()
    };
    [WorkloadAdvice {
        workload: "shop/StatefulSet/web".into(),
        containers: vec![app],
        ..WorkloadAdvice::default()
    }]
}

#[test]
fn advice_frees_nodes_or_takes_them_and_missing_usage_frees_none() {
    let counts = |now, advice: &[WorkloadAdvice]| {
        let found = find(&cluster(&["a", "b", "c", "d", "e", "f"], now), advice);
        [
            found.now.len(),
            found.after_advice.len(),
            found.unmeasured.len(),
        ]
    };
    assert_eq!(counts(6.0, &advice(2.0)), [0, 4, 0]);
    assert_eq!(counts(4.0, &advice(6.0)), [3, 0, 0]);
    assert_eq!(counts(6.0, &[]), [0, 0, 1]);
    assert_eq!(counts(0.0, &[]), [0, 0, 1]);
}

#[test]
fn a_partial_view_names_no_node() {
    let whole = ClusterObjects::of_manifests(&cluster(&["a", "b", "c"], 1.0));
    let (mut some, mut refused) = (whole.clone(), whole);
    some.has_all_namespaces = false;
    refused.set_coverage(Kind::PodDisruptionBudget, Err("refused".into()));
    for objects in [some, refused] {
        assert!(RemovableNodes::find(&objects, [].iter(), &Prices::default()).is_err());
    }
}

/// Returns what keeps the node `x`, whose small pod `job` gets these fields.
fn blockers_of(fields: &[(&str, Value)], more: &[Value]) -> Vec<BlockerKind> {
    let mut job = pod("job", "x", 0.1);
    for (path, value) in fields {
        *path
            .split('.')
            .fold(&mut job, |object, key| &mut object[key]) = value.clone();
    }
    let mut small = node("x");
    small["status"]["allocatable"]["cpu"] = 1.into();
    let found = find(
        &[&cluster(&["a", "b"], 5.0), &[small, job][..], more].concat(),
        &[],
    );
    let kept = found.kept.iter().find(|node| node.name == "x");
    assert_eq!(found.now == ["x"], kept.is_none(), "{fields:?}");
    assert!(kept.is_none_or(|node| node.could_go), "{fields:?}");
    kept.iter()
        .flat_map(|node| &node.blockers)
        .map(|blocker| blocker.kind)
        .collect()
}

#[test]
fn fields_of_a_pod_keep_its_node() {
    use BlockerKind::*;
    let term = |app| json!({"topologyKey": "host", "labelSelector": {"matchLabels": {"app": app}}});
    let required = |app| json!({"requiredDuringSchedulingIgnoredDuringExecution": [term(app)]});
    let avoids = |app| ("spec.affinity.podAntiAffinity", required(app));
    let joins = |app| ("spec.affinity.podAffinity", required(app));
    let spread = |skew| json!([{"topologyKey": "host", "labelSelector": {}, "maxSkew": skew, "whenUnsatisfiable": "DoNotSchedule"}]);
    let scratch = ("spec.volumes", json!([{"name": "tmp", "emptyDir": {}}]));
    let custom = ("metadata.ownerReferences", owned_by_database());
    let annotated = |name: &str, value| ("metadata.annotations", json!({name: value}));
    for (fields, expected) in [
        (vec![], None),
        (
            vec![annotated("karpenter.sh/do-not-disrupt", "true")],
            Some(Annotation),
        ),
        (vec![annotated(SAFE_TO_EVICT, "false")], Some(Annotation)),
        (
            vec![annotated(SAFE_TO_EVICT, "on-completion")],
            Some(Annotation),
        ),
        (vec![custom.clone()], Some(CustomController)),
        (vec![custom, annotated(SAFE_TO_EVICT, "true")], None),
        (vec![scratch.clone()], Some(LocalStorage)),
        (
            vec![
                scratch,
                annotated(
                    "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes",
                    "a,tmp",
                ),
            ],
            None,
        ),
        (
            vec![("spec.volumes", json!([{"emptyDir": {"medium": "Memory"}}]))],
            None,
        ),
        (
            vec![("metadata.ownerReferences", json!([]))],
            Some(NoController),
        ),
        (
            vec![("spec.nodeSelector", json!({"host": "x"}))],
            Some(NodeSelector),
        ),
        (vec![avoids("web")], Some(AntiAffinity)),
        (vec![avoids("job")], None),
        (vec![joins("web")], None),
        (vec![joins("job")], Some(Affinity)),
        // The drained node counts as an empty place.
        (
            vec![("spec.topologySpreadConstraints", spread(1))],
            Some(TopologySpread),
        ),
        (vec![("spec.topologySpreadConstraints", spread(2))], None),
    ] {
        assert_eq!(blockers_of(&fields, &[]), expected.as_slice(), "{fields:?}");
    }
}

#[test]
fn budgets_and_volumes_keep_a_node() {
    use BlockerKind::*;
    let budget = |name, field: &str, pods: Value| {
        object(
            "PodDisruptionBudget",
            name,
            &json!({"selector": {"matchLabels": {"app": "job"}}, field: pods}),
        )
    };
    let open = |name| budget(name, "maxUnavailable", json!("10%"));
    let mut used_up = open("a");
    used_up["status"] = json!({"observedGeneration": 1, "disruptionsAllowed": 0});
    assert_eq!(blockers_of(&[], &[open("a")]), []);
    assert_eq!(blockers_of(&[], &[open("a"), open("b")]), [SeveralBudgets]);
    for closed in [used_up, budget("a", "minAvailable", json!(1))] {
        assert_eq!(blockers_of(&[], &[closed]), [DisruptionBudget]);
    }
    let mount = [(
        "spec.volumes",
        json!([{"persistentVolumeClaim": {"claimName": "data"}}]),
    )];
    let claim = object(
        "PersistentVolumeClaim",
        "data",
        &json!({"volumeName": "disk"}),
    );
    let bound = |hosts: &[&str]| {
        let term =
            json!({"matchExpressions": [{"key": "host", "operator": "In", "values": hosts}]});
        [
            claim.clone(),
            object(
                "PersistentVolume",
                "disk",
                &json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}),
            ),
        ]
    };
    assert_eq!(blockers_of(&mount, &bound(&["x", "a"])), []);
    assert_eq!(blockers_of(&mount, &bound(&["x"])), [BoundVolume]);
    assert_eq!(blockers_of(&mount, &[]), [UnknownVolume]);
}

#[test]
fn a_node_stays_if_small_pods_may_take_the_room_of_a_large_one() {
    let mut manifests = [
        cluster(&["a"], 2.0),
        cluster(&["b", "c"], 5.5),
        cluster(&["x"], 6.0),
    ]
    .concat();
    // `a` is the only node with room for the large pod, and also the emptiest.
    manifests[0]["metadata"]["annotations"] = json!({"karpenter.sh/do-not-disrupt": "true"});
    for at in [2, 4] {
        manifests[at]["metadata"]["annotations"] = manifests[0]["metadata"]["annotations"].clone();
    }
    assert_eq!(find(&manifests, &[]).now, ["x"]);
    manifests.extend([pod("small", "x", 1.0), pod("other", "x", 1.0)]);
    assert_eq!(find(&manifests, &[]).now, [""; 0]);
}

#[test]
fn a_primary_can_be_drained_by_hand_if_it_has_a_replica() {
    let instance = |role: &str, node| {
        let mut pod = pod("db", node, 0.1);
        pod["metadata"]["labels"]["cnpg.io/instanceRole"] = role.into();
        pod["metadata"]["ownerReferences"] = owned_by_database();
        pod["metadata"]["annotations"] = json!({SAFE_TO_EVICT: "true"});
        pod
    };
    let selector = json!({"matchLabels": {"cnpg.io/instanceRole": "primary"}});
    let spec = json!({"selector": selector, "minAvailable": 1});
    let mut budget = object("PodDisruptionBudget", "db-primary", &spec);
    budget["metadata"]["ownerReferences"] = owned_by_database();
    let mut manifests = cluster(&["a", "b"], 5.0);
    manifests.extend([node("x"), instance("primary", "x"), budget]);
    assert_eq!(
        find(&manifests, &[]).kept[0].reasons(),
        [
            "shop/PodDisruptionBudget/db-primary allows no eviction, and belongs to an operator (the Cluster db)"
        ]
    );
    manifests.push(instance("replica", "a"));
    let found = find(&manifests, &[]);
    assert_eq!([found.now, found.drain_by_hand], [["x"], ["x"]]);

    // A node that is kept anyway names the budget too, and each fix names the operator's object.
    let primary = manifests.len() - 3;
    manifests[primary]["metadata"]["annotations"] = json!({});
    let found = find(&manifests, &[]);
    let kept = found.kept.iter().find(|node| node.name == "x").unwrap();
    let kinds: Vec<_> = kept.blockers.iter().map(|blocker| blocker.kind).collect();
    assert_eq!(
        kinds,
        [BlockerKind::OperatorBudget, BlockerKind::CustomController]
    );
    for blocker in &kept.blockers {
        assert!(blocker.fix().contains("in the Cluster db"), "{blocker}");
    }
}

#[test]
fn only_karpenter_removes_a_node_that_is_half_full() {
    let by_hand = |cores, labels: Value| {
        let mut manifests = cluster(&["x", "a", "b"], cores);
        manifests[0]["metadata"]["labels"] = labels;
        for large in [2, 4] {
            manifests[large]["status"]["allocatable"]["cpu"] = 20.into();
            manifests[large]["metadata"]["annotations"] = json!({SAFE_TO_EVICT: "false"});
        }
        let found = find(&manifests, &[]);
        assert_eq!(found.now, ["x"]);
        found.drain_by_hand
    };
    assert_eq!(by_hand(5.0, json!({})), ["x"]);
    assert_eq!(by_hand(4.9, json!({})), [""; 0]);
    assert_eq!(by_hand(5.0, json!({"karpenter.sh/nodepool": "a"})), [""; 0]);
}

#[test]
fn findings_name_every_node_and_every_blocker() {
    let mut manifests = cluster(&["a", "b", "c", "d", "e", "f", "g", "h"], 0.1);
    for name in ["p", "q", "r", "s", "t"] {
        let mut bare = pod(name, "a", 0.1);
        bare["metadata"]["ownerReferences"] = json!([]);
        manifests.push(bare);
    }
    let removable = find(&manifests, &[]).now;
    assert_eq!(removable.len(), 6);
    let (objects, east) = (ClusterObjects::of_manifests(&manifests), "east".into());
    let inputs = CheckInputs::new(Some(&east), &objects, Timestamp(0));
    let mut checks = crate::checks::ALL.iter();
    let check = checks
        .find(|check| check.name == SPARE_NODES_CHECK)
        .unwrap();
    let [kept, whole] = &(check.run)(&inputs)[..] else {
        panic!("one node is kept");
    };
    assert_eq!(kept.evidence.len(), 5, "{kept:?}");
    assert_eq!(whole.evidence[0], format!("Now: {}", removable.join(", ")));
}
