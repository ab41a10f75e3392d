//! Tests the tokens of scripts.

use crate::browser::Page;
use crate::mesh::Mesh;
use picket_coordinator_client::OnBehalfOf;
use picket_core::access::Role;
use picket_core::ids::Principal;
use picket_core::secret::Secret;
use picket_sign_in::api::{self, Session};
use reqwest::Method;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;

const HOUR_MS: i64 = 3_600_000;

async fn get(mesh: &Mesh, token: &str, path: &str) -> Page {
    let mut script = mesh.browser();
    let request = script.request(Method::GET, path).bearer_auth(token);
    script.send(request).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_is_hashed_acts_as_a_service_and_ends() {
    let mesh = Mesh::start().await;
    let new = |lifetime_ms: i64| json!({ "name": "ci", "lifetime_ms": lifetime_ms });
    for lifetime_ms in [0, 367 * 24 * HOUR_MS] {
        let answer = mesh.administer(Method::POST, api::TOKENS, new(lifetime_ms));
        assert_eq!(answer.await.0, 400);
    }
    let token = mesh.create(api::TOKENS, new(HOUR_MS)).await;
    let stored = std::fs::read_to_string(mesh.path("sign_in/accounts.json")).unwrap();
    assert!(stored.contains("\"ci\"") && !stored.contains(&token));

    mesh.grant("user:ci", Role::Admin).await;
    get(&mesh, &token, "/").await.assert(401, "no role");
    mesh.grant("service:ci", Role::Admin).await;
    let page = get(&mesh, &token, api::SESSION).await;
    let session: Session = serde_json::from_str(&page.text).unwrap();
    let dashboard = mesh.client(&Principal::Dashboard);
    let script = dashboard.on_behalf_of(OnBehalfOf::Token {
        token: Secret::new(session.token),
        confirmation: None,
    });
    assert_eq!(script.access().await.unwrap().who, "service:ci");
    get(&mesh, &token, api::USERS)
        .await
        .assert(403, "needs a person");

    mesh.ahead_ms.store(HOUR_MS, Ordering::Relaxed);
    get(&mesh, &token, "/").await.assert(401, "not valid");
    let renewed = mesh.create(api::TOKENS, new(HOUR_MS)).await;
    assert_eq!(get(&mesh, &renewed, "/").await.text, "ci");
    let path = format!("{}?name=ci", api::TOKENS);
    assert_eq!(
        mesh.administer(Method::DELETE, &path, Value::Null).await.0,
        204
    );
    get(&mesh, &renewed, "/").await.assert(401, "not valid");
}
