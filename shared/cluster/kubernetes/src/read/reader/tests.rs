use super::*;
use crate::InMemoryObjects;
use picket_core::facts::PODS_MAX;
use picket_core::guard::Guard;
use serde_json::json;

fn deployment() -> Value {
    json!({"apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": "cart", "namespace": "shop", "labels": {"picket.dev/tier": "1"}, "annotations": {"deployment.kubernetes.io/revision": "5"}},
        "spec": {"replicas": 3, "selector": {"matchLabels": {"app": "cart"}},
            "template": {"spec": {"containers": [{"name": "proxy"}, {"name": "cart", "resources": {"limits": {"memory": "512Mi"}, "requests": {"cpu": "250m"}}}]}}},
        "status": {"observedGeneration": 1, "replicas": 3, "updatedReplicas": 3}})
}

fn pod(name: &str, ready: bool) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "shop",
            "ownerReferences": [{"kind": "ReplicaSet", "name": "cart-5", "controller": true}]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": if ready { "True" } else { "False" }}]}})
}

async fn read_with(
    objects: &InMemoryObjects,
    reserved: &[(&str, u32)],
) -> (ServiceId, ServiceFacts, Readings) {
    let reserved = reserved
        .iter()
        .map(|(entry, pods)| ((*entry).into(), *pods))
        .collect();
    ObjectReader::new("east".into(), objects.clone())
        .read(&reserved, &BTreeSet::new())
        .await
        .unwrap()
        .remove(0)
}

async fn read(objects: &InMemoryObjects) -> (ServiceId, ServiceFacts, Readings) {
    read_with(objects, &[]).await
}

#[tokio::test]
async fn data_is_known_without_watches() {
    let (objects, mut cart) = (InMemoryObjects::default(), deployment());
    cart["spec"]["template"]["spec"]["containers"][0]["command"] = json!(["redis-server"]);
    objects.put(cart);
    assert!(read(&objects).await.1.data.is_volatile_store);
}

#[tokio::test]
async fn reads_pods_and_resources() {
    let objects = InMemoryObjects::default();
    let uid = objects.put(deployment())["metadata"]["uid"].clone();
    for revision in [3, 5, 4] {
        objects.put(
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": format!("cart-{revision}"), "namespace": "shop",
            "annotations": {"deployment.kubernetes.io/revision": revision.to_string()},
            "ownerReferences": [{"kind": "Deployment", "name": "cart", "uid": uid}]}}),
        );
    }
    for (name, ready) in [("a", true), ("b", true), ("c", false)] {
        objects.put(pod(name, ready));
    }
    let mut other = pod("d", true);
    other["metadata"]["ownerReferences"][0]["name"] = json!("pay-5");
    objects.put(other);
    let (service, facts, readings) = read(&objects).await;
    assert_eq!(service.to_string(), "east/shop/cart");
    assert_eq!((facts.ready, facts.total, facts.desired), (2, 3, 3));
    assert_eq!((facts.disrupted_by_others, facts.tier), (1, 1));
    assert!(!facts.foreign_rollout && !facts.protected);
    assert_eq!((facts.guard, facts.kept_ready), (Guard::Free, Some(3)));
    assert_eq!((facts.revision, readings.revision), (Some(5), Some((5, 4))));
    assert_eq!(readings.container.as_deref(), Some("cart"));
    assert_eq!(
        (readings.memory_limit_bytes, readings.cpu_request_cores),
        (Some(536_870_912.0), Some(0.25))
    );
}

#[tokio::test]
async fn caps_replicas_and_labels() {
    let objects = InMemoryObjects::default();
    let mut cart = deployment();
    cart["spec"]["replicas"] = json!(u32::MAX);
    for n in 0..20 {
        cart["metadata"]["labels"][format!("picket.dev/rule-{n:02}")] = json!("yes");
    }
    cart["metadata"]["labels"]["app"] = json!("cart");
    cart["metadata"]["labels"]["picket.dev/scale-to-zero"] = json!("true");
    objects.put(cart);
    let facts = read(&objects).await.1;
    assert_eq!(facts.desired, PODS_MAX);
    assert_eq!(facts.labels.len(), LABELS_MAX);
    assert!(facts.may_scale_to_zero(), "{:?}", facts.labels);
    assert!(
        facts
            .labels
            .keys()
            .all(|key| key.starts_with("rule-") || key == SCALE_TO_ZERO_LABEL),
        "only the rule labels and scale-to-zero must remain, without the prefix: {:?}",
        facts.labels
    );
}

#[tokio::test]
async fn uses_strictest_disruption_budget() {
    let objects = InMemoryObjects::default();
    let mut cart = deployment();
    cart["spec"]["template"]["metadata"]["labels"] = json!({"app": "cart", "tier": "web"});
    objects.put(cart);
    assert_eq!(read(&objects).await.1.disruptions_allowed, None);
    for (name, labels, allowed) in [
        ("a", json!({"app": "cart"}), json!(2)),
        ("b", json!({"tier": "web"}), json!(1)),
        ("other", json!({"app": "pay"}), json!(0)),
    ] {
        objects.put(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"selector": {"matchLabels": labels}}, "status": {"disruptionsAllowed": allowed}}));
    }
    assert_eq!(read(&objects).await.1.disruptions_allowed, Some(1));
    objects.put(json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "new", "namespace": "shop"},
        "spec": {"selector": {}}}));
    assert_eq!(
        read(&objects).await.1.disruptions_allowed,
        Some(0),
        "a matching budget without a status must allow no disruptions"
    );
}

#[tokio::test]
async fn reads_replicas_before_scale_to_zero() {
    for (replicas, manager, before) in [
        (0, "picket", Some(3)),
        (0, "kubectl", None),
        (2, "picket", None),
    ] {
        let objects = InMemoryObjects::default();
        let mut resting = deployment();
        resting["spec"]["replicas"] = json!(replicas);
        resting["metadata"]["annotations"][stamp::REPLICAS_BEFORE_ZERO] = json!("3");
        resting["metadata"]["managedFields"] =
            json!([{"manager": manager, "fieldsV1": {"f:spec": {"f:replicas": {}}}}]);
        objects.put(resting);
        assert_eq!(
            read(&objects).await.2.replicas_before_zero,
            before,
            "{replicas} by {manager}"
        );
    }
}

#[tokio::test]
async fn reads_autoscaler() {
    let objects = InMemoryObjects::default();
    objects.put(deployment());
    for (name, workload) in [("other", "pay"), ("cart-scaler", "cart")] {
        assert_eq!(read(&objects).await.2.autoscaler, None);
        objects.put(
            json!({"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name, "namespace": "shop"},
            "spec": {"maxReplicas": 9, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": workload}}}),
        );
    }
    assert_eq!(
        read(&objects).await.2.autoscaler,
        Some(Autoscaler {
            name: "cart-scaler".into(),
            min: 1,
            max: 9
        })
    );
}

#[tokio::test]
async fn attributes_rollout_by_stamped_generation() {
    let objects = InMemoryObjects::default();
    objects.put(deployment());
    objects.put(pod("a", true));
    let mut rolling = deployment();
    rolling["spec"]["template"]["x"] = json!(1);
    rolling["status"]["updatedReplicas"] = json!(1);
    let made = objects.put(rolling.clone());
    assert_eq!(made["metadata"]["generation"], 2);
    let (_, facts, _) = read(&objects).await;
    assert!(facts.foreign_rollout);
    assert_eq!(facts.disrupted_by_others, 2);
    rolling["metadata"]["annotations"][stamp::STAMPED_GENERATION] = json!("3");
    rolling["metadata"]["annotations"][stamp::ACTION_ID] = json!("act-1");
    objects.put(rolling);
    for (reserved, others) in [
        (&[("act-1", 2)][..], 0),
        (&[("act-1", 1)], 1),
        (&[("act-2", 2)], 2),
        (&[], 2),
    ] {
        let (_, facts, _) = read_with(&objects, reserved).await;
        assert!(!facts.foreign_rollout);
        assert_eq!(
            facts.disrupted_by_others, others,
            "{reserved:?}: unreserved pods count as disrupted by others"
        );
    }
}

#[tokio::test]
async fn disruption_budget_covers_only_what_its_expressions_select() {
    for (operator, allowed) in [("In", None), ("NotIn", Some(0)), ("Unheard", Some(0))] {
        let objects = InMemoryObjects::default();
        let mut cart = deployment();
        cart["spec"]["template"]["metadata"]["labels"] = json!({"app": "cart"});
        objects.put(cart);
        let expression = json!({"key": "app", "operator": operator, "values": ["pay"]});
        objects.put(json!({
            "kind": "PodDisruptionBudget", "metadata": {"name": "a", "namespace": "shop"},
            "spec": {"selector": {"matchExpressions": [expression]}},
        }));
        assert_eq!(
            read(&objects).await.1.disruptions_allowed,
            allowed,
            "{operator}"
        );
    }
}

#[tokio::test]
async fn counts_pods_by_owner_and_not_by_label_or_name() {
    let objects = InMemoryObjects::default();
    objects.put(deployment());
    for (kind, name) in [
        ("StatefulSet", "cart"),
        ("Job", "cart"),
        ("ReplicaSet", "cart-canary-5"),
    ] {
        let mut other = pod(kind, true);
        other["metadata"]["labels"] = json!({"app": "cart"});
        other["metadata"]["ownerReferences"] = json!([{"kind": kind, "name": name}]);
        objects.put(other);
    }
    assert_eq!(read(&objects).await.1.ready, 0);
}

#[tokio::test]
async fn recognises_managing_tools() {
    let argo_cd = Some(ManagingTool::ArgoCd {
        application: "shop".into(),
    });
    let helm = Some(ManagingTool::Helm {
        release: "web".into(),
        namespace: None,
    });
    let flux = Some(ManagingTool::Flux {
        name: "apps".into(),
    });
    let operator = Some(ManagingTool::Operator {
        kind: "Kafka".into(),
        name: "bus".into(),
        api_version: None,
    });
    let writer =
        json!({"manager": "argocd-controller", "fieldsV1": {"f:spec": {"f:template": {}}}});
    let parent = json!({"kind": "Kafka", "name": "bus", "controller": true});
    let tracking = json!({"argocd.argoproj.io/tracking-id": "shop:apps/Deployment:shop/cart"});
    for (field, value, owner) in [
        ("managedFields", json!([]), helm),
        ("managedFields", json!([writer]), argo_cd.clone()),
        ("annotations", tracking, argo_cd),
        (
            "labels",
            json!({"helm.toolkit.fluxcd.io/name": "apps"}),
            flux,
        ),
        ("ownerReferences", json!([parent]), operator),
        (
            "annotations",
            json!({"meta.helm.sh/release-name": "a; b"}),
            None,
        ),
    ] {
        let objects = InMemoryObjects::default();
        let mut cart = deployment();
        cart["metadata"]["labels"]["app.kubernetes.io/instance"] = json!("shop");
        cart["metadata"]["annotations"]["meta.helm.sh/release-name"] = json!("web");
        cart["metadata"][field] = value;
        objects.put(cart);
        assert_eq!(read(&objects).await.2.circumstances.owner, owner);
    }
    for (manager, operation, is_applied) in [
        ("kubectl-client-side-apply", "Update", true),
        ("kubectl", "Apply", true),
        ("kubectl", "Update", false),
    ] {
        let (objects, mut cart) = (InMemoryObjects::default(), deployment());
        cart["metadata"]["managedFields"] = json!([{"manager": manager, "operation": operation,
            "fieldsV1": {"f:spec": {"f:template": {}}}}]);
        objects.put(cart);
        let owner = read(&objects).await.2.circumstances.owner;
        assert_eq!(owner, is_applied.then_some(ManagingTool::Kubectl));
    }
}
