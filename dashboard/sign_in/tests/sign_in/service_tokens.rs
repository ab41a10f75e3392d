//! Tests the tokens of scripts and assistants.

use crate::mesh::Mesh;
use picket_core::access::Role;
use picket_core::coordination::Command;
use picket_sign_in::api::{self, Session};
use reqwest::Method;
use serde_json::json;
use std::sync::atomic::Ordering;

const HOUR_MS: i64 = 3_600_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_is_hashed_acts_as_a_service_and_ends() {
    let mesh = Mesh::start().await;
    let get = async |token: &str, path: &str| mesh.get_with_token(token, path).await;
    let new = |lifetime_ms: i64| json!({ "name": "ci", "lifetime_ms": lifetime_ms });
    for lifetime_ms in [0, 367 * 24 * HOUR_MS] {
        let answer = mesh.administer(Method::POST, api::TOKENS, new(lifetime_ms));
        assert_eq!(answer.await.0, 400);
    }
    let token = mesh.create(api::TOKENS, new(HOUR_MS)).await;
    let stored = std::fs::read_to_string(mesh.path("sign_in/accounts.json")).unwrap();
    assert!(stored.contains("\"ci\"") && !stored.contains(&token));

    mesh.grant("user:ci", Role::Admin).await;
    get(&token, "/").await.assert(401, "no role");
    mesh.grant("service:ci", Role::Admin).await;
    let session: Session = get(&token, api::SESSION).await.json();
    let script = mesh.client_for(session);
    assert_eq!(script.access().await.unwrap().who, "service:ci");
    get(&token, api::USERS).await.assert(403, "needs a person");

    mesh.ahead_ms.store(HOUR_MS, Ordering::Relaxed);
    get(&token, "/").await.assert(401, "not valid");
    let renewed = mesh.create(api::TOKENS, new(HOUR_MS)).await;
    assert_eq!(get(&renewed, "/").await.text, "ci");
    assert_eq!(mesh.remove(api::TOKENS, "ci").await, 204);
    get(&renewed, "/").await.assert(401, "not valid");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_with_the_name_of_a_revoked_one_has_no_role() {
    let mesh = Mesh::start().await;
    let get = async |token: &str, path: &str| mesh.get_with_token(token, path).await;
    let mut kim = mesh.add_user("kim", Role::Admin).await;
    let new = json!({ "name": "ci", "lifetime_ms": HOUR_MS });
    mesh.create(api::TOKENS, new.clone()).await;
    mesh.grant("service:ci", Role::Admin).await;
    let revoke = kim.request(Method::DELETE, &format!("{}?name=ci", api::TOKENS));
    kim.send(revoke.header("x-picket", "1"))
        .await
        .assert(204, "");
    let second = mesh.create(api::TOKENS, new).await;
    get(&second, "/").await.assert(401, "no role");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_only_token_reads_as_its_user_until_it_or_the_user_goes() {
    let mesh = Mesh::start().await;
    let get = async |token: &str, path: &str| mesh.get_with_token(token, path).await;
    let kim = mesh.add_user("kim", Role::Admin).await;
    let lee = mesh.add_user("lee", Role::Viewer).await;
    let [kim, lee] = [&kim, &lee].map(|user| &user.cookies["picket_session"]);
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
        page.json::<api::Secret>().secret
    };
    let (kims, lees) = (create(kim).await, create(lee).await);
    let too_long = send(kim, Method::POST, "other", 91 * 24).await;
    too_long.assert(400, "within 90 days");

    let session: Session = get(&kims, api::SESSION).await.json();
    assert!(session.is_read_only);
    let reader = mesh.client_for(session);
    assert_eq!(reader.access().await.unwrap().who, "user:kim");
    let stop = reader.submit_once(Command::Stop { keep_undos: false });
    assert!(stop.await.unwrap_err().to_string().contains("read-only"));
    get(&kims, api::USERS).await.assert(403, "read-only");
    let another = send(&kims, Method::POST, "other", 1).await;
    another.assert(403, "read-only");

    let listed = get(lee, api::READ_ONLY_TOKENS).await.text;
    assert!(listed.contains("lee/mcp") && !listed.contains("kim"));
    let foreign = send(lee, Method::DELETE, "kim/mcp", 0).await;
    foreign.assert(404, "no token");
    send(lee, Method::DELETE, "mcp", 0).await.assert(204, "");
    get(&lees, "/").await.assert(401, "not valid");
    mesh.remove(api::USERS, "kim").await;
    get(&kims, "/").await.assert(401, "not valid");
}
