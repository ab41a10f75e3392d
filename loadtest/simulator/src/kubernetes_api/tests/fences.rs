//! Tests the admission policies for fencing tokens.

use super::*;

#[tokio::test]
async fn namespace_fence_applies_only_to_actuator() {
    let fixture = fixture();
    let raise = |token: &str| with_fencing_token(token, json!({}));
    let scaled = |token: &str| with_fencing_token(token, json!({"spec": {"replicas": 4}}));
    assert_eq!(
        fixture
            .request("writes", "PATCH", CART_PATH, MERGE_PATCH, &scaled("7"))
            .await
            .0,
        200
    );
    let namespace = "/api/v1/namespaces/lab";
    assert_eq!(
        fixture
            .request("reads", "PATCH", namespace, MERGE_PATCH, &raise("9"))
            .await
            .0,
        403
    );
    assert_eq!(
        fixture
            .request("writes", "PATCH", namespace, MERGE_PATCH, &raise("9"))
            .await
            .0,
        200
    );
    let (code, status) = fixture
        .request("writes", "PATCH", CART_PATH, MERGE_PATCH, &scaled("8"))
        .await;
    assert!(
        code == 422
            && status["message"]
                .as_str()
                .unwrap()
                .contains("fence of its namespace"),
        "{status}"
    );
    assert_eq!(
        fixture
            .request("writes", "PATCH", namespace, MERGE_PATCH, &raise("8"))
            .await
            .0,
        422,
        "lowering the namespace's fencing token should be rejected"
    );
    assert_eq!(
        fixture
            .request(
                "admin",
                "PATCH",
                CART_PATH,
                MERGE_PATCH,
                &json!({"spec": {"replicas": 5}})
            )
            .await
            .0,
        200
    );
    assert_eq!(
        fixture
            .request("writes", "PATCH", CART_PATH, MERGE_PATCH, &scaled("9"))
            .await
            .0,
        200
    );
    assert_eq!(
        fixture
            .request("writes", "DELETE", namespace, "", &Value::Null)
            .await
            .0,
        403
    );
}

#[tokio::test]
async fn fence_rejects_lower_tokens() {
    let fixture = fixture();
    let scale = |replicas: u32| json!({"spec": {"replicas": replicas}});
    for (token, replicas, code) in [
        ("7", 4, 200),
        ("6", 5, 422),
        ("7", 6, 200),
        ("8", 7, 200),
        ("", 8, 422),
    ] {
        let (is, status) = fixture
            .request(
                "writes",
                "PATCH",
                CART_PATH,
                MERGE_PATCH,
                &with_fencing_token(token, scale(replicas)),
            )
            .await;
        assert_eq!(is, code, "token {token}: {status}");
        assert_eq!(
            fixture.cart_deployment()["spec"]["replicas"] == json!(replicas),
            code == 200
        );
    }
    let (code, status) = fixture
        .request(
            "writes",
            "PATCH",
            &format!("{CART_PATH}?dryRun=All"),
            MERGE_PATCH,
            &with_fencing_token("1", scale(9)),
        )
        .await;
    assert_eq!(code, 422, "a dry run should be rejected too: {status}");
    let (code, _) = fixture
        .request("admin", "PATCH", CART_PATH, MERGE_PATCH, &scale(2))
        .await;
    assert_eq!(
        code, 200,
        "an administrator's write should need no fencing token"
    );
}

#[tokio::test]
async fn admin_may_lower_but_not_raise_deployment_token() {
    let fixture = fixture();
    assert_eq!(
        fixture
            .request(
                "admin",
                "PATCH",
                CART_PATH,
                MERGE_PATCH,
                &with_fencing_token("9000000000000000000", json!({}))
            )
            .await
            .0,
        422,
        "an administrator should not be able to set the first fencing token"
    );
    let without =
        json!([{"op": "remove", "path": "/metadata/annotations/picket.dev~1fencing-token"}]);
    let namespace = "/api/v1/namespaces/lab";
    for (path, content_type, change, code) in [
        (
            CART_PATH,
            MERGE_PATCH,
            with_fencing_token("8", json!({})),
            422,
        ),
        (
            CART_PATH,
            MERGE_PATCH,
            with_fencing_token("six", json!({})),
            422,
        ),
        (
            CART_PATH,
            MERGE_PATCH,
            with_fencing_token("7", json!({"spec": {"replicas": 4}})),
            200,
        ),
        // A lower or missing token is allowed, because a rollback to an earlier revision restores
        // it.
        (
            CART_PATH,
            MERGE_PATCH,
            with_fencing_token("6", json!({})),
            200,
        ),
        (CART_PATH, JSON_PATCH, without.clone(), 200),
        (
            namespace,
            MERGE_PATCH,
            with_fencing_token("8", json!({})),
            422,
        ),
        (
            namespace,
            MERGE_PATCH,
            with_fencing_token("6", json!({})),
            422,
        ),
        (namespace, JSON_PATCH, without, 422),
    ] {
        assert_eq!(
            fixture
                .request(
                    "writes",
                    "PATCH",
                    path,
                    MERGE_PATCH,
                    &with_fencing_token("7", json!({}))
                )
                .await
                .0,
            200
        );
        let (is, answer) = fixture
            .request("admin", "PATCH", path, content_type, &change)
            .await;
        assert_eq!(is, code, "{path}: {change}: {answer}");
        assert!(
            code == 200
                || answer["message"]
                    .as_str()
                    .unwrap()
                    .contains("leave it at \"7\""),
            "{answer}"
        );
    }
}
