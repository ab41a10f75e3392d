use super::*;

#[tokio::test]
async fn serves_access_reviews_and_discovery() {
    let fixture = fixture();
    let review = |verb: &str, resource: &str| json!({"spec": {"resourceAttributes": {"verb": verb, "group": "apps", "resource": resource, "namespace": "lab"}}});
    let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
    for (token, verb, allowed) in [
        ("reads", "patch", false),
        ("reads", "list", true),
        ("writes", "patch", true),
        ("writes", "delete", false),
    ] {
        let call = post(path, &review(verb, "deployments")).by(token);
        let answer = fixture.expect(201, call).await;
        assert_eq!(answer["status"]["allowed"], allowed, "{token} {verb}");
    }
    let client = fixture.client_with_token("Bearer reads");
    assert_eq!(client.apiserver_version().await.unwrap().minor, "33");
    let groups = client.list_api_groups().await.unwrap().groups;
    for group in [
        "apps",
        "batch",
        "discovery.k8s.io",
        "apiregistration.k8s.io",
        "authorization.k8s.io",
    ] {
        let count = groups.iter().filter(|known| known.name == group).count();
        assert_eq!(count, 1, "{group} in {groups:?}");
    }
    let apps = client.list_api_group_resources("apps/v1").await.unwrap();
    assert!(apps.resources.iter().any(|r| r.name == "deployments"));
    let core = client.list_core_api_versions().await.unwrap();
    assert_eq!(core.versions, ["v1"]);
    fixture.expect(200, get("/readyz").by("")).await;
}

#[tokio::test]
async fn typed_clients_read_write_and_select() {
    let fixture = fixture();
    let api: Api<Deployment> = Api::namespaced(fixture.client_with_token("Bearer admin"), "lab");
    let mut cart = api.get("cart").await.unwrap();
    cart.spec.as_mut().unwrap().replicas = Some(4);
    let replace = async || api.replace("cart", &PostParams::default(), &cart).await;
    assert_eq!(replace().await.unwrap().metadata.generation, Some(2));
    assert!(matches!(replace().await, Err(kube::Error::Api(status)) if status.is_conflict()));
    let patch = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2}});
    let forced = PatchParams::apply("t").force();
    let applied = api.patch("cart", &forced, &Patch::Apply(&patch)).await;
    assert_eq!(applied.unwrap().spec.unwrap().replicas, Some(2));
    let all: Api<Deployment> = Api::all(fixture.client_with_token("Bearer reads"));
    let in_lab = ListParams::default().fields("metadata.namespace=lab");
    let selected = all.list(&in_lab.labels("app=cart")).await.unwrap();
    assert_eq!(selected.items.len(), 1);
    assert!(
        all.list(&ListParams::default()).await.unwrap().items.len() > 5,
        "the list should include the simulated services"
    );
    let pods: Api<Pod> = Api::all(fixture.client_with_token("Bearer reads"));
    let pods = pods.list(&ListParams::default()).await.unwrap();
    assert!(pods.items.len() > 10 && pods.metadata.resource_version.is_some());
}

#[tokio::test]
async fn watch_reports_selected_changes() {
    let fixture = fixture();
    let api: Api<Deployment> = Api::all(fixture.client_with_token("Bearer admin"));
    let parameters = WatchParams::default()
        .labels("app=cart")
        .fields("metadata.namespace=lab")
        .timeout(60);
    let from = fixture.revision().to_string();
    let mut events = api.watch(&parameters, &from).await.unwrap().boxed();
    let labelled = |app: &str| json!({"metadata": {"labels": {"app": app}}});
    for call in [
        merge(CART_PATH, &scaled(4)),
        merge(VOLUME_CLAIM_PATH, &labelled("cart")),
        merge(CART_PATH, &labelled("other")),
        merge(CART_PATH, &scaled(5)),
        merge(CART_PATH, &labelled("cart")),
        delete(CART_PATH),
    ] {
        fixture.expect(200, call).await;
    }
    let mut seen = Vec::new();
    while seen.len() < 4 {
        seen.push(match events.next().await.unwrap().unwrap() {
            WatchEvent::Added(d) => ("added", d.spec.unwrap().replicas),
            WatchEvent::Modified(d) => ("modified", d.spec.unwrap().replicas),
            WatchEvent::Deleted(d) => ("deleted", d.spec.unwrap().replicas),
            other => panic!("{other:?}"),
        });
    }
    assert_eq!(
        seen,
        [
            ("modified", Some(4)),
            ("deleted", Some(4)),
            ("added", Some(5)),
            ("deleted", Some(5))
        ]
    );
    let mut initial = api
        .watch(&WatchParams::default().fields("metadata.name=gone"), "0")
        .await
        .unwrap()
        .boxed();
    let pending = tokio::time::timeout(std::time::Duration::from_millis(50), initial.next()).await;
    assert!(
        pending.is_err(),
        "an open watch without changes sends no events"
    );
}

#[tokio::test]
async fn watch_from_expired_version_returns_410() {
    let fixture = fixture();
    let from = fixture.revision().to_string();
    let key = ObjectKey::new("apps/v1", "Deployment", "lab", "cart");
    for replicas in 0..=crate::store::EVENTS_MAX {
        let store = &mut fixture.cluster.lock().unwrap().store;
        store.update(&key, |d| d["spec"]["replicas"] = json!(replicas + 10));
    }
    let api: Api<Deployment> = Api::all(fixture.client_with_token("Bearer admin"));
    let events = api.watch(&WatchParams::default(), &from).await;
    let mut events = events.unwrap().boxed();
    match events.next().await.unwrap().unwrap() {
        WatchEvent::Error(status) => {
            assert_eq!((status.code, status.reason.as_str()), (410, "Expired"))
        }
        other => panic!("{other:?}"),
    }
    assert!(
        events.next().await.is_none(),
        "the watch ends after the error"
    );
}
