//! Tests the admission policies for fencing tokens.

use super::*;

#[tokio::test]
async fn stale_tokens_are_refused_only_to_the_actuator() {
    let fixture = fixture();
    let fence = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "actuator-fence",
        "annotations": {"picket.dev/fencing-token": "6", "picket.dev/highest-token": "8"}}});
    let accounts = "/api/v1/namespaces/picket/serviceaccounts";
    fixture
        .expect(201, post(accounts, &fence).by("writes"))
        .await;
    let writes = [
        ("writes", "5", 422),
        ("writes", "7", 200),
        ("writes", "6", 422),
        ("writes", "7", 200),
        ("writes", "", 422),
        ("admin", "1", 200),
        ("admin", "six", 200),
        ("admin", "900000000000", 200),
        ("writes", "5", 422),
        ("writes", "8", 200),
    ];
    for (replicas, (who, token, code)) in (10..).zip(writes) {
        let change = with_fencing_token(token, scaled(replicas));
        fixture
            .expect(code, merge(CART_PATH, &change).by(who))
            .await;
        let is_stored = fixture.cart_deployment()["spec"]["replicas"] == replicas;
        assert_eq!(is_stored, code == 200, "{who} with token {token}");
    }
}
