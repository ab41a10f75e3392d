use super::*;

const EVICTION_PATH: &str = "/api/v1/namespaces/lab/pods/p/eviction";

/// Asserts that each request fails as it does in Kubernetes, and changes nothing.
async fn assert_fail(code: u16, reason: &str, calls: impl IntoIterator<Item = Call>) {
    let fixture = fixture();
    let revision = fixture.revision();
    for call in calls {
        let what = format!("{call:?}");
        let status = fixture.expect(code, call).await;
        let found = json!(["kind", "status", "reason", "code"].map(|field| &status[field]));
        assert_eq!(found, json!(["Status", "Failure", reason, code]), "{what}");
        assert_eq!(fixture.revision(), revision, "{what}");
    }
}

fn memory_limit(size: &str) -> Call {
    let change = with_container("resources", json!({"limits": {"memory": size}}));
    patch(CART_PATH, STRATEGIC_MERGE_PATCH, &change)
}

#[tokio::test]
async fn refuses_malformed_requests() {
    let mut other_name = deployment();
    other_name["metadata"]["name"] = json!("pay");
    let calls = [
        put(CART_PATH, &other_name),
        patch(CART_PATH, JSON_PATCH, &json!({"op": "test"})),
        memory_limit("much"),
        merge(CART_PATH, &json!({"metadata": {"annotations": {"n": 1}}})),
        patch(CART_PATH, APPLY_PATCH, &json!({})),
        merge(&format!("{CART_PATH}?dryRun=Some"), &json!({})),
        get(&format!("{DEPLOYMENTS_PATH}?labelSelector=a%20b")).by("reads"),
        get(&format!("{DEPLOYMENTS_PATH}?watch=true&resourceVersion=x")),
    ];
    assert_fail(400, "BadRequest", calls).await;
    let calls = [get(EVICTION_PATH), post(CART_PATH, &json!({})).by("reads")];
    assert_fail(405, "MethodNotAllowed", calls).await;
    let calls = [patch(CART_PATH, "text/plain", &json!({}))];
    assert_fail(415, "UnsupportedMediaType", calls).await;
}

#[tokio::test]
async fn refuses_what_the_roles_do_not_grant() {
    let calls = ["", "stranger"].map(|token| get(CART_PATH).by(token));
    assert_fail(401, "Unauthorized", calls).await;
    let calls = [
        get(CART_PATH).by("reads"),
        merge(CART_PATH, &scaled(9)).by("reads"),
        put(CART_PATH, &deployment()).by("reads"),
        get("/api/v1/namespaces/lab/secrets").by("reads"),
        post(EVICTION_PATH, &json!({})).by("writes"),
        merge(&format!("{CART_PATH}/scale"), &scaled(9)).by("writes"),
        delete(CART_PATH).by("writes"),
        post(DEPLOYMENTS_PATH, &deployment()).by("writes"),
        merge("/api/v1/namespaces/lab/resourcequotas/p", &json!({})).by("writes"),
    ];
    assert_fail(403, "Forbidden", calls).await;
}

#[tokio::test]
async fn reports_missing_and_existing_objects() {
    let calls = [
        get(&format!("{CART_PATH}2")),
        get("/apis/apps/v1/namespaces/lab/gadgets").by("reads"),
        get(&format!("{CART_PATH}/eviction")),
        post(EVICTION_PATH, &json!({})),
        merge(&format!("{CART_PATH}2"), &json!({})).by("writes"),
    ];
    assert_fail(404, "NotFound", calls).await;
    let calls = [post(DEPLOYMENTS_PATH, &deployment())];
    assert_fail(409, "AlreadyExists", calls).await;
}

#[tokio::test]
async fn refuses_stale_versions() {
    let version = json!({"resourceVersion": "1"});
    let stale = json!({"metadata": version, "spec": {"replicas": 9}});
    let mut whole = deployment();
    whole["metadata"]["resourceVersion"] = json!("1");
    let replace = json!([{"op": "replace", "path": "/metadata/resourceVersion", "value": "1"}]);
    let calls = [
        merge(&format!("{CART_PATH}/scale"), &json!({"metadata": version})),
        merge(CART_PATH, &with_fencing_token("1", stale.clone())).by("writes"),
        patch(CART_PATH, STRATEGIC_MERGE_PATCH, &stale),
        patch(CART_PATH, JSON_PATCH, &replace),
        patch(&format!("{CART_PATH}?fieldManager=x"), APPLY_PATCH, &stale),
        put(CART_PATH, &whole),
        Call::new("DELETE", CART_PATH, &json!({"preconditions": version})),
    ];
    assert_fail(409, "Conflict", calls).await;
}

#[tokio::test]
async fn refuses_invalid_and_unfenced_writes() {
    let with_spec = |path, spec: Value| merge(path, &json!({"spec": spec}));
    let failing_test = json!([{"op": "test", "path": "/spec/replicas", "value": 7}]);
    let smaller = json!({"resources": {"requests": {"storage": "5Gi"}}});
    let without_selector = json!({"metadata": {"name": "p"}, "spec": {}});
    let calls = [
        merge(&format!("{CART_PATH}/scale"), &scaled(-1)),
        patch(CART_PATH, JSON_PATCH, &failing_test),
        merge(CART_PATH, &scaled(-1)),
        merge(&format!("{CART_PATH}?dryRun=All"), &scaled(-1)),
        memory_limit("128Mi"),
        with_spec(
            CART_PATH,
            json!({"selector": {"matchLabels": {"app": "x"}}}),
        ),
        with_spec(VOLUME_CLAIM_PATH, smaller),
        with_spec(VOLUME_CLAIM_PATH, json!({"accessModes": ["ReadWriteMany"]})),
        post(NETWORK_POLICIES_PATH, &without_selector),
        post(NETWORK_POLICIES_PATH, &network_policy("Big_Name")),
        merge(CART_PATH, &scaled(4)).by("writes"),
        post(NETWORK_POLICIES_PATH, &network_policy("bare")).by("writes"),
    ];
    assert_fail(422, "Invalid", calls).await;
}
