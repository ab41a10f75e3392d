//! Tests the tokens of scripts and assistants.

use crate::browser::Page;
use crate::mesh::Mesh;
use picket_coordinator_client::OnBehalfOf;
use picket_core::access::Role;
use picket_core::coordination::Command;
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_with_the_name_of_a_revoked_one_has_no_role() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Admin).await;
    let new = json!({ "name": "ci", "lifetime_ms": HOUR_MS });
    mesh.create(api::TOKENS, new.clone()).await;
    mesh.grant("service:ci", Role::Admin).await;
    let revoke = kim.request(Method::DELETE, &format!("{}?name=ci", api::TOKENS));
    kim.send(revoke.header("x-picket", "1"))
        .await
        .assert(204, "");
    let second = mesh.create(api::TOKENS, new).await;
    get(&mesh, &second, "/").await.assert(401, "no role");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_token_reads_as_its_user_until_it_or_the_user_goes() {
    let mesh = Mesh::start().await;
    let kim = mesh.add_user("kim", Role::Admin).await;
    let lee = mesh.add_user("lee", Role::Viewer).await;
    let (kim, lee) = (
        &kim.cookies["picket_session"],
        &lee.cookies["picket_session"],
    );
    let send = async |token: &str, method: Method, name: &str, hours: i64| {
        let mut script = mesh.browser();
        let path = format!("{}?name={name}", api::READ_ONLY_TOKENS);
        let request = script.request(method, &path).bearer_auth(token);
        let body = json!({ "name": name, "lifetime_ms": hours * HOUR_MS });
        let request = request.header("x-picket", "1").json(&body);
        script.send(request).await
    };
    let create = async |token: &str| {
        let page = send(token, Method::POST, "mcp", 1).await;
        let created: api::Secret = serde_json::from_str(&page.text).expect(&page.text);
        created.secret
    };
    let (kims, lees) = (create(kim).await, create(lee).await);
    let too_long = send(kim, Method::POST, "other", 91 * 24).await;
    too_long.assert(400, "within 90 days");

    let page = get(&mesh, &kims, api::SESSION).await;
    let session: Session = serde_json::from_str(&page.text).unwrap();
    assert!(session.is_read_only);
    let dashboard = mesh.client(&Principal::Dashboard);
    let reader = dashboard.on_behalf_of(OnBehalfOf::Token {
        token: Secret::new(session.token),
        confirmation: None,
    });
    assert_eq!(reader.access().await.unwrap().who, "user:kim");
    let stop = reader.submit_once(Command::Stop { keep_undos: false });
    assert!(stop.await.unwrap_err().to_string().contains("read-only"));
    get(&mesh, &kims, api::USERS).await.assert(403, "read-only");
    let another = send(&kims, Method::POST, "other", 1).await;
    another.assert(403, "read-only");

    let listed = get(&mesh, lee, api::READ_ONLY_TOKENS).await.text;
    assert!(listed.contains("lee/mcp") && !listed.contains("kim"));
    let foreign = send(lee, Method::DELETE, "kim/mcp", 0).await;
    foreign.assert(404, "no token");
    send(lee, Method::DELETE, "mcp", 0).await.assert(204, "");
    get(&mesh, &lees, "/").await.assert(401, "not valid");
    let path = format!("{}?name=kim", api::USERS);
    mesh.administer(Method::DELETE, &path, Value::Null).await;
    get(&mesh, &kims, "/").await.assert(401, "not valid");
}
