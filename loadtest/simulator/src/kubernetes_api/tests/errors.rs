use super::*;

/// Token, method, path, content type and body.
type Call = ([String; 4], Value);

fn send(token: &str, method: &str, path: &str, content_type: &str, body: &Value) -> Call {
    (
        [token, method, path, content_type].map(str::to_owned),
        body.clone(),
    )
}

#[tokio::test]
async fn errors_match_kubernetes_and_change_nothing() {
    let fixture = fixture();
    let stale = json!({"metadata": {"resourceVersion": "1"}, "spec": {"replicas": 9}});
    let mut stale_put = deployment();
    stale_put["metadata"]["resourceVersion"] = json!("1");
    let mut other_name = deployment();
    other_name["metadata"]["name"] = json!("pay");
    let negative = json!({"spec": {"replicas": -1}});
    let policy = |name: &str| json!({"metadata": {"name": name}, "spec": {"podSelector": {}}});
    let limit = |memory: &str| json!({"spec": {"template": {"spec": {"containers": [{"name": "cart", "resources": {"limits": {"memory": memory}}}]}}}});
    let get = |token: &str, path: &str| send(token, "GET", path, "", &Value::Null);
    let merge =
        |token: &str, path: &str, body: &Value| send(token, "PATCH", path, MERGE_PATCH, body);
    let patch = |path: &str, kind: &str, body: &Value| send("admin", "PATCH", path, kind, body);
    let revision = fixture.revision();
    let expect = async |code: u16, reason: &str, requests: Vec<Call>| {
        for ([token, method, path, content_type], body) in requests {
            let (is_code, status) = fixture
                .request(&token, &method, &path, &content_type, &body)
                .await;
            let what = format!("{token} {method} {path} {body}: {status}");
            assert_eq!(
                (is_code, status["reason"].as_str()),
                (code, Some(reason)),
                "{what}"
            );
            assert_eq!(
                (&status["kind"], &status["status"], &status["code"]),
                (&json!("Status"), &json!("Failure"), &json!(code)),
                "{what}"
            );
        }
    };
    let requests = vec![
        send("admin", "PUT", CART_PATH, JSON, &other_name),
        patch(CART_PATH, JSON_PATCH, &json!({"op": "test"})),
        patch(CART_PATH, STRATEGIC_MERGE_PATCH, &limit("much")),
        merge(
            "admin",
            CART_PATH,
            &json!({"metadata": {"annotations": {"n": 1}}}),
        ),
        patch(CART_PATH, APPLY_PATCH, &json!({})),
        merge("admin", &format!("{CART_PATH}?dryRun=Some"), &json!({})),
        get("reads", &format!("{DEPLOYMENTS_PATH}?labelSelector=a%20b")),
        get(
            "admin",
            &format!("{DEPLOYMENTS_PATH}?watch=true&resourceVersion=x"),
        ),
    ];
    expect(400, "BadRequest", requests).await;
    let requests = vec![get("", CART_PATH), get("stranger", CART_PATH)];
    expect(401, "Unauthorized", requests).await;
    let requests = vec![
        get("reads", CART_PATH),
        send(
            "writes",
            "POST",
            "/api/v1/namespaces/lab/pods/p/eviction",
            "",
            &json!({}),
        ),
        merge(
            "writes",
            &format!("{CART_PATH}/scale"),
            &json!({"spec": {"replicas": 9}}),
        ),
        merge("reads", CART_PATH, &json!({"spec": {"replicas": 9}})),
        send("reads", "PUT", CART_PATH, JSON, &deployment()),
        get("reads", "/api/v1/namespaces/lab/secrets"),
        send("writes", "DELETE", CART_PATH, "", &Value::Null),
        send("writes", "POST", DEPLOYMENTS_PATH, JSON, &deployment()),
        merge(
            "writes",
            "/api/v1/namespaces/lab/resourcequotas/p",
            &json!({}),
        ),
    ];
    expect(403, "Forbidden", requests).await;
    let requests = vec![
        get("admin", &format!("{CART_PATH}2")),
        get("reads", "/apis/apps/v1/namespaces/lab/gadgets"),
        get("admin", &format!("{CART_PATH}/eviction")),
        send(
            "admin",
            "POST",
            "/api/v1/namespaces/lab/pods/p/eviction",
            "",
            &json!({}),
        ),
        merge("writes", &format!("{CART_PATH}2"), &json!({})),
    ];
    expect(404, "NotFound", requests).await;
    let requests = vec![
        get("admin", "/api/v1/namespaces/lab/pods/p/eviction"),
        send("reads", "POST", CART_PATH, "", &json!({})),
    ];
    expect(405, "MethodNotAllowed", requests).await;
    let request = send("admin", "POST", DEPLOYMENTS_PATH, JSON, &deployment());
    expect(409, "AlreadyExists", vec![request]).await;
    let requests = vec![
        merge(
            "admin",
            &format!("{CART_PATH}/scale"),
            &json!({"metadata": {"resourceVersion": "1"}}),
        ),
        merge("writes", CART_PATH, &with_fencing_token("1", stale.clone())),
        patch(CART_PATH, STRATEGIC_MERGE_PATCH, &stale),
        patch(
            CART_PATH,
            JSON_PATCH,
            &json!([{"op": "replace", "path": "/metadata/resourceVersion", "value": "1"}]),
        ),
        patch(&format!("{CART_PATH}?fieldManager=x"), APPLY_PATCH, &stale),
        send("admin", "PUT", CART_PATH, JSON, &stale_put),
        send(
            "admin",
            "DELETE",
            CART_PATH,
            JSON,
            &json!({"preconditions": {"resourceVersion": "1"}}),
        ),
    ];
    expect(409, "Conflict", requests).await;
    let request = patch(CART_PATH, "text/plain", &json!({}));
    expect(415, "UnsupportedMediaType", vec![request]).await;
    let requests = vec![
        merge(
            "admin",
            &format!("{CART_PATH}/scale"),
            &json!({"spec": {"replicas": -1}}),
        ),
        patch(
            CART_PATH,
            JSON_PATCH,
            &json!([{"op": "test", "path": "/spec/replicas", "value": 7}]),
        ),
        merge("admin", CART_PATH, &negative),
        merge("admin", &format!("{CART_PATH}?dryRun=All"), &negative),
        patch(CART_PATH, STRATEGIC_MERGE_PATCH, &limit("128Mi")),
        merge(
            "admin",
            CART_PATH,
            &json!({"spec": {"selector": {"matchLabels": {"app": "x"}}}}),
        ),
        merge(
            "admin",
            VOLUME_CLAIM_PATH,
            &json!({"spec": {"resources": {"requests": {"storage": "5Gi"}}}}),
        ),
        merge(
            "admin",
            VOLUME_CLAIM_PATH,
            &json!({"spec": {"accessModes": ["ReadWriteMany"]}}),
        ),
        send(
            "admin",
            "POST",
            NETWORK_POLICIES_PATH,
            JSON,
            &json!({"metadata": {"name": "p"}, "spec": {}}),
        ),
        send(
            "admin",
            "POST",
            NETWORK_POLICIES_PATH,
            JSON,
            &policy("Big_Name"),
        ),
        merge("writes", CART_PATH, &json!({"spec": {"replicas": 4}})),
        send(
            "writes",
            "POST",
            NETWORK_POLICIES_PATH,
            JSON,
            &policy("bare"),
        ),
    ];
    expect(422, "Invalid", requests).await;
    assert_eq!(fixture.revision(), revision, "nothing was changed");
}
