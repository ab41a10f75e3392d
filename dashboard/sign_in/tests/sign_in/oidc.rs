//! Tests signing in with a provider.

use crate::mesh::{Mesh, PASSWORD};
use crate::provider::Provider;
use picket_coordinator::pki;
use picket_core::access::Role;
use picket_core::config::IdentityProvider;
use picket_sign_in::api;
use reqwest::{Method, Url};
use serde_json::json;
use std::sync::atomic::Ordering;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn groups_from_user_info_give_the_role_across_a_new_key() {
    let (mesh, provider) = Mesh::with_provider().await;
    let target = format!("{}?next=%2Fincidents%2Finc-1", api::SIGN_IN);
    let page = mesh.browser().use_provider(&target, "kim").await;
    assert_eq!(page.text, "kim@example.com");
    assert_eq!(page.url.path(), "/incidents/inc-1");

    let rotate = format!("{}/rotate", provider.issuer);
    mesh.browser().post(&rotate, "").await.assert(200, "");
    // His groups would not fit into a Picket token.
    let page = mesh.browser().use_provider(api::SIGN_IN, "max").await;
    assert_eq!(page.text, "max@example.com");

    let mut stranger = mesh.browser();
    let page = stranger.use_provider(api::SIGN_IN, "%3Cb%3E").await;
    page.assert(403, "user:&lt;b&gt;@example.com (no groups) has no role");
    stranger.get("/").await.assert(401, "");
}

fn value_of(url: &Url, name: &str) -> String {
    let found = url.query_pairs().find(|(key, _)| key == name);
    found.unwrap().1.into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn code_counts_once_and_only_for_the_sign_in_that_asked_for_it() {
    let (mesh, _provider) = Mesh::with_provider().await;
    let (mut kim, mut other) = (mesh.browser(), mesh.browser());
    let callback = kim.visit_provider(api::SIGN_IN, "kim").await;
    let started = other.post(api::SIGN_IN, "with=provider").await.location();
    let page = other.clone().get(callback.as_str()).await;
    page.assert(400, "another browser");

    let (code, state) = (value_of(&callback, "code"), value_of(&started, "state"));
    let with_own_state = format!("{}?code={code}&state={state}", api::CALLBACK);
    other
        .get(&with_own_state)
        .await
        .assert(502, "invalid_grant");

    let mut ada = mesh.browser();
    mesh.grant("group:admins", Role::Admin).await;
    let callback = ada.visit_provider(api::SIGN_IN, "ada").await;
    let mut copy = ada.clone();
    assert_eq!(ada.get(callback.as_str()).await.text, "ada@example.com");
    copy.get(callback.as_str())
        .await
        .assert(502, "invalid_grant");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn private_ca_and_groups_from_the_id_token() {
    let mut mesh = Mesh::start().await;
    mesh.add_user("lee", Role::Viewer).await;
    mesh.grant("group:oncall", Role::Viewer).await;
    pki::issue_gateway_tls(&mesh.path("pki"), &["127.0.0.1".to_owned()]).unwrap();
    pki::init(&mesh.path("other"), &[], &[]).unwrap();
    let tls = mesh.path("pki").join(pki::GATEWAY_TLS_FILE_STEM);
    let [own_ca, other_ca] = ["pki/ca.pem", "other/ca.pem"].map(|name| mesh.path(name));
    let started = mesh.restart(|url, settings| {
        let provider = Provider::start_with(url, true, Some(&tls));
        settings.local_users = false;
        settings.provider = provider.settings();
        settings.provider.ca_file = own_ca.display().to_string();
        provider
    });
    let provider = started.await;
    let page = mesh.browser().use_provider(api::SIGN_IN, "kim").await;
    assert_eq!(page.text, "kim@example.com");
    let page = mesh.browser().sign_in("lee", PASSWORD).await;
    page.assert(403, "switched off");

    mesh.restart(|_, settings| {
        settings.provider = IdentityProvider {
            ca_file: other_ca.display().to_string(),
            ..provider.settings()
        };
    })
    .await;
    let page = mesh.browser().submit(api::SIGN_IN, "with=provider").await;
    page.assert(502, "certificate");
    assert_eq!(mesh.browser().sign_in("lee", PASSWORD).await.text, "lee");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn providers_user_cannot_take_a_local_users_name() {
    let mut mesh = Mesh::start().await;
    mesh.add_user("lee", Role::Admin).await;
    let started = mesh.restart_with_provider(|settings| {
        settings.local_users = false;
        settings.provider.name_claim = "name".to_owned();
    });
    let _provider = started.await;
    let page = mesh.browser().use_provider(api::SIGN_IN, "lee").await;
    page.assert(403, "A local user has the name lee");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn new_installation_needs_a_verified_address() {
    let (mesh, _provider) = Mesh::with_provider().await;
    let page = mesh.browser().use_provider(api::SIGN_IN, "kim.1").await;
    page.assert(403, "trust_unverified_addresses");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn upgrade_keeps_an_unverified_address_for_its_first_account_only() {
    let mut mesh = Mesh::start().await;
    mesh.grant("group:oncall", Role::Approver).await;
    let file = mesh.path("sign_in/accounts.json");
    let empty = r#"{"users":{},"tokens":{},"sessions":{}}"#;
    let started = mesh.restart_with_provider(|_| std::fs::write(file, empty).unwrap());
    let _provider = started.await;
    let sign_in = async |login| mesh.browser().use_provider(api::SIGN_IN, login).await;
    assert_eq!(sign_in("kim.1").await.text, "kim@example.com");
    sign_in("kim.2").await.assert(403, "picket user rm");
    assert_eq!(sign_in("kim.1").await.text, "kim@example.com");

    mesh.remove(api::USERS, "kim@example.com").await;
    assert_eq!(sign_in("kim.2").await.text, "kim@example.com");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node"]
async fn read_only_token_pauses_a_week_after_its_owners_last_sign_in() {
    const DAY_MS: i64 = 86_400_000;
    let (mesh, _provider) = Mesh::with_provider().await;
    let mut kim = mesh.browser();
    kim.use_provider(api::SIGN_IN, "kim").await;
    let request = kim.request(Method::POST, api::READ_ONLY_TOKENS);
    let request = request
        .bearer_auth(&kim.cookies["picket_session"])
        .header("x-picket", "1")
        .json(&json!({ "name": "mcp", "lifetime_ms": 90 * DAY_MS }));
    let token: api::Secret = kim.send(request).await.json();
    let read_after = async |days: i64| {
        mesh.ahead_ms.store(days * DAY_MS, Ordering::Relaxed);
        mesh.get_with_token(&token.secret, "/").await
    };
    read_after(6).await.assert(200, "kim@example.com");
    read_after(8).await.assert(401, "has not signed in");
}
