//! Tests the first admin, passwords and sessions.

use crate::browser::{Browser, Page};
use crate::mesh::{Mesh, PASSWORD, operator};
use picket_core::access::{AccessChange, Binding, Role};
use picket_core::ids::{AgentKind, Principal};
use picket_sign_in::{FIRST_ADMIN_LINK_FILE, api, secret};
use picket_test_kit::eventually;
use reqwest::Method;
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::Ordering;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_admins_link_works_once() {
    let mut mesh = Mesh::start().await;
    let file = mesh.path("sign_in").join(FIRST_ADMIN_LINK_FILE);
    let before_restart = std::fs::read_to_string(&file).unwrap();
    mesh.restart(|_, _| ()).await;
    let link = std::fs::read_to_string(&file).unwrap();
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    let mut browser = mesh.browser();
    let page = browser.set_password(&before_restart, PASSWORD).await;
    page.assert(403, "used or has expired");
    let page = browser.set_password(&link, "short").await;
    page.assert(400, "at least 12");
    assert_eq!(browser.set_password(&link, PASSWORD).await.text, "admin");
    browser.get(api::USERS).await.assert(200, "\"admin\"");
    let page = mesh.browser().set_password(&link, "another-password").await;
    page.assert(403, "used or has expired");

    let stored = std::fs::read_to_string(mesh.path("sign_in/accounts.json")).unwrap();
    assert!(!stored.contains(PASSWORD) && !stored.contains(&browser.cookies["picket_session"]));
    mesh.restart(|_, _| ()).await;
    assert!(!file.exists());
    let mut later = mesh.browser();
    later.cookies = browser.cookies;
    assert_eq!(later.get("/").await.text, "admin");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_end() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Viewer).await;
    let mut copy = kim.clone();
    kim.post(api::SIGN_OUT, "").await.assert(204, "");
    assert!(kim.cookies.is_empty());
    copy.get("/").await.assert(401, "has ended");

    kim.sign_in("kim", PASSWORD).await.assert(200, "kim");
    mesh.ahead_ms.store(8 * 3_600_000, Ordering::Relaxed);
    kim.get("/").await.assert(401, "has ended");
    mesh.ahead_ms.store(0, Ordering::Relaxed);

    kim.sign_in("kim", PASSWORD).await.assert(200, "kim");
    let binding = Binding::everywhere("user:kim".parse().unwrap(), Role::Viewer);
    mesh.submit(AccessChange::RevokeRole { binding }).await;
    eventually("the session ends", async || {
        kim.get("/").await.status == 401
    })
    .await;
    kim.sign_in("kim", PASSWORD).await.assert(403, "no role");
    mesh.grant("user:kim", Role::Viewer).await;
    kim.get("/").await.assert(401, "has ended");

    kim.sign_in("kim", PASSWORD).await.assert(200, "kim");
    let reset = json!({ "name": "kim", "reset": true });
    let link = mesh.create(api::USERS, reset).await;
    kim.get("/").await.assert(401, "has ended");
    kim.sign_in("kim", PASSWORD).await.assert(401, "wrong");

    kim.set_password(&link, PASSWORD).await.assert(200, "kim");
    assert_eq!(mesh.remove(api::USERS, "kim").await, 204);
    kim.get("/").await.assert(401, "has ended");
}

async fn manage(admin: &mut Browser, method: Method, user: Value) -> Page {
    let path = format!("{}?name={}", api::USERS, user["name"].as_str().unwrap());
    let request = admin.request(method, &path).header("x-picket", "1");
    admin.send(request.json(&user)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_admin_cannot_lock_themselves_out_and_can_change_their_password() {
    let mesh = Mesh::start().await;
    let mut ada = mesh.add_user("ada", Role::Admin).await;
    let own = json!({ "name": "ada", "reset": true });
    let page = manage(&mut ada, Method::POST, own.clone()).await;
    page.assert(409, api::CHANGE_PASSWORD);
    let page = manage(&mut ada, Method::DELETE, own).await;
    page.assert(409, "cannot remove yourself");

    mesh.grant("group:admins", Role::Admin).await;
    let lee = json!({ "name": "lee", "groups": ["admins"] });
    let link = mesh.create(api::USERS, lee).await;
    let page = ada.get(api::OTHER_ADMIN).await;
    page.assert(409, "No other admin");
    mesh.browser().set_password(&link, PASSWORD).await;
    ada.get(api::OTHER_ADMIN).await.assert(204, "");

    let (mut stolen, new) = (ada.clone(), "another-long-password");
    let form = |present: &str| format!("name=ada&present={present}&password={new}&repeated={new}");
    let page = stolen.submit(api::CHANGE_PASSWORD, &form("a-guess")).await;
    page.assert(401, "wrong");
    let page = ada.submit(api::CHANGE_PASSWORD, &form(PASSWORD)).await;
    assert_eq!(page.text, "ada");
    stolen.get("/").await.assert(401, "has ended");
    stolen.sign_in("ada", PASSWORD).await.assert(401, "wrong");
    assert_eq!(mesh.browser().sign_in("ada", new).await.text, "ada");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_user_with_a_removed_users_name_has_no_role_and_is_told_so() {
    let mesh = Mesh::start().await;
    let mut ada = mesh.add_user("ada", Role::Admin).await;
    mesh.add_user("kim", Role::Operator).await;
    let kim = json!({ "name": "kim" });
    let page = manage(&mut ada, Method::DELETE, kim.clone()).await;
    page.assert(204, "");
    let page = manage(&mut ada, Method::POST, kim).await;
    page.assert(200, "user:kim has no role yet");
    let link: api::Secret = page.json();
    let page = mesh.browser().set_password(&link.secret, PASSWORD).await;
    page.assert(200, "has no role in Picket");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_sign_ins_are_throttled_whether_or_not_the_user_exists() {
    let mesh = Mesh::start().await;
    mesh.add_user("kim", Role::Viewer).await;
    mesh.add_user("lee", Role::Viewer).await;
    let mut browser = mesh.browser();
    for name in ["kim", "nobody"] {
        for _ in 0..5 {
            let page = browser.sign_in(name, "not-the-password").await;
            page.assert(401, "The name or the password is wrong.");
        }
        browser
            .sign_in(name, PASSWORD)
            .await
            .assert(429, "Try again");
    }
    assert_eq!(browser.sign_in("lee", PASSWORD).await.text, "lee");
    mesh.ahead_ms.store(5 * 60_000, Ordering::Relaxed);
    assert_eq!(browser.sign_in("kim", PASSWORD).await.text, "kim");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_need_a_private_connection_and_the_own_origin() {
    let mut mesh = Mesh::start().await;
    mesh.add_user("kim", Role::Viewer).await;
    mesh.restart(|_, settings| settings.dashboard_url = "https://picket.example".to_owned())
        .await;
    let mut browser = mesh.browser();
    let form = format!("name=kim&password={PASSWORD}");
    for (host, origin, status, text) in [
        ("picket.example", "http://picket.example", 403, "plain HTTP"),
        ("node.example:80", "http://node.example", 403, "plain HTTP"),
        ("picket.example", "https://other.example", 403, "own page"),
        ("picket.example", "null", 403, "own page"),
        ("picket.example", "https://picket.example", 303, ""),
    ] {
        assert!(browser.cookies.is_empty());
        let request = browser.request(Method::POST, api::SIGN_IN);
        let request = request.header("host", host).header("origin", origin);
        let page = browser.send(request.body(form.clone())).await;
        page.assert(status, text);
        assert!(
            page.header("content-security-policy")
                .contains("frame-ancestors 'none'")
        );
        if status == 303 {
            let cookie = page.header("set-cookie");
            assert!(cookie.starts_with("__Host-picket_session="), "{cookie}");
            assert!(
                cookie.ends_with("; HttpOnly; SameSite=Lax; Secure"),
                "{cookie}"
            );
        }
    }
    let request = browser.request(Method::GET, api::SIGN_IN);
    let page = browser
        .send(request.header("host", "node.example:80"))
        .await;
    page.assert(403, "Open https://picket.example");
    assert!(!page.text.contains("<form"));

    let without_origin = browser.request(Method::POST, api::SIGN_OUT);
    browser.send(without_origin).await.assert(403, "own page");
    let oversized = "x".repeat(api::BODY_BYTES_MAX + 1);
    browser
        .post(api::SIGN_IN, &oversized)
        .await
        .assert(413, "too large");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminal_gets_its_session_through_the_browser() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Viewer).await;
    let token = secret::generate();
    let hash = secret::hash(&token);
    let page = kim.get(&format!("{}?terminal={hash}", api::SIGN_IN)).await;
    page.assert(200, &secret::short_code(&hash));
    let ask_with = async |token: &str| mesh.get_with_token(token, "/").await;
    ask_with(&token).await.assert(401, "");

    let form = format!("name=kim&password={PASSWORD}");
    kim.submit(&page.action(), &form)
        .await
        .assert(200, "acts as kim");
    assert_eq!(ask_with(&token).await.text, "kim");
    ask_with(&hash).await.assert(401, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_admins_manage_accounts_and_none_gets_around_the_second_admin() {
    let mesh = Mesh::start().await;
    let mut kim = mesh.add_user("kim", Role::Operator).await;
    for path in [api::USERS, api::TOKENS] {
        let body = json!({ "name": "eve", "lifetime_ms": 1000 });
        for method in [Method::GET, Method::POST, Method::DELETE] {
            let request = kim.request(method, &format!("{path}?name=kim"));
            let request = request.header("x-picket", "1").json(&body);
            kim.send(request).await.assert(403, "may not manage");
        }
        mesh.browser().get(path).await.assert(401, "not signed in");
    }
    let list_users = |who: &Principal| mesh.sign_in_client(who).request(Method::GET, api::USERS);
    assert!(list_users(&operator()).send().await.is_ok());
    assert!(
        list_users(&Principal::Agent(AgentKind::Sre))
            .send()
            .await
            .is_err()
    );

    mesh.grant("group:oncall", Role::Approver).await;
    mesh.grant("service:ci", Role::Viewer).await;
    mesh.require_second_admin_for_grants().await;
    let in_group = json!({ "name": "eve", "groups": ["oncall"] });
    let token = json!({ "name": "ci", "lifetime_ms": 1000 });
    for (path, body, status) in [
        (api::USERS, json!({ "name": "kim", "reset": true }), 403),
        (api::USERS, in_group, 403),
        (api::TOKENS, token, 403),
        (api::USERS, json!({ "name": "eve" }), 200),
        (api::USERS, json!({ "name": "eve" }), 409),
        (api::USERS, json!({ "name": "<b>" }), 400),
    ] {
        let answer = mesh.administer(Method::POST, path, body.clone()).await;
        assert_eq!(answer.0, status, "{body}");
    }
}
