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
        let (code, answer) = fixture
            .request(
                token,
                "POST",
                path,
                "application/json",
                &review(verb, "deployments"),
            )
            .await;
        assert_eq!(
            (code, &answer["status"]["allowed"]),
            (201, &json!(allowed)),
            "{token} {verb}"
        );
    }
    let client = fixture.client_with_token("Bearer reads");
    assert_eq!(client.apiserver_version().await.unwrap().minor, "33");
    let groups: Vec<_> = client
        .list_api_groups()
        .await
        .unwrap()
        .groups
        .into_iter()
        .map(|group| group.name)
        .collect();
    for group in [
        "apps",
        "batch",
        "discovery.k8s.io",
        "apiregistration.k8s.io",
        "authorization.k8s.io",
    ] {
        assert_eq!(
            groups.iter().filter(|name| *name == group).count(),
            1,
            "{group} in {groups:?}"
        );
    }
    assert!(
        client
            .list_api_group_resources("apps/v1")
            .await
            .unwrap()
            .resources
            .iter()
            .any(|r| r.name == "deployments")
    );
    assert_eq!(
        client.list_core_api_versions().await.unwrap().versions,
        ["v1"]
    );
    assert_eq!(
        fixture
            .request("", "GET", "/readyz", "", &Value::Null)
            .await
            .0,
        200
    );
}

#[tokio::test]
async fn typed_clients_read_write_and_select() {
    let fixture = fixture();
    let api: Api<Deployment> = Api::namespaced(fixture.client_with_token("Bearer admin"), "lab");
    let mut cart = api.get("cart").await.unwrap();
    cart.spec.as_mut().unwrap().replicas = Some(4);
    let written = api
        .replace("cart", &PostParams::default(), &cart)
        .await
        .unwrap();
    assert_eq!(written.metadata.generation, Some(2));
    let stale = api
        .replace("cart", &PostParams::default(), &cart)
        .await
        .unwrap_err();
    assert!(matches!(stale, kube::Error::Api(status) if status.is_conflict()));
    let patch = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2}});
    let applied = api
        .patch(
            "cart",
            &PatchParams::apply("t").force(),
            &Patch::Apply(&patch),
        )
        .await
        .unwrap();
    assert_eq!(applied.spec.unwrap().replicas, Some(2));
    let all: Api<Deployment> = Api::all(fixture.client_with_token("Bearer reads"));
    assert_eq!(
        all.list(
            &ListParams::default()
                .labels("app=cart")
                .fields("metadata.namespace=lab")
        )
        .await
        .unwrap()
        .items
        .len(),
        1
    );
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
    fixture
        .merge(CART_PATH, &json!({"spec": {"replicas": 4}}))
        .await;
    fixture
        .merge(
            VOLUME_CLAIM_PATH,
            &json!({"metadata": {"labels": {"app": "cart"}}}),
        )
        .await;
    fixture
        .merge(
            CART_PATH,
            &json!({"metadata": {"labels": {"app": "other"}}}),
        )
        .await;
    fixture
        .merge(CART_PATH, &json!({"spec": {"replicas": 5}}))
        .await;
    fixture
        .merge(CART_PATH, &json!({"metadata": {"labels": {"app": "cart"}}}))
        .await;
    fixture.delete(CART_PATH).await;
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
    {
        let mut cluster = fixture.cluster.lock().unwrap();
        let key = ObjectKey::new("apps/v1", "Deployment", "lab", "cart");
        for replicas in 0..=crate::store::EVENTS_MAX {
            cluster
                .store
                .update(&key, |d| d["spec"]["replicas"] = json!(replicas + 10));
        }
    }
    let api: Api<Deployment> = Api::all(fixture.client_with_token("Bearer admin"));
    let mut events = api
        .watch(&WatchParams::default(), &from)
        .await
        .unwrap()
        .boxed();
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
