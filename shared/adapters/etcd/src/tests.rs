//! Tests the lock against Debian's etcd.

use super::EtcdLock;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use picket_adapters::outer_lock::conformance::{LockFixture, run_outer_lock_suite};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_adapters::outer_lock::test_pki::TestPki;
use picket_adapters::outer_lock::{LockServerAccess, LockSettings, scope_key};
use picket_core::config::EtcdClient;
use picket_core::ports::{OuterLock as _, PortError, PortResult};
use picket_core::scope::Scope;
use picket_test_kit::eventually;
use serde_json::{Value, json};
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

const ETCD: ServerProgram = ServerProgram {
    program: "etcd",
    debian: "etcd-server",
    ports: 2,
    arguments: |folder, ports| member_arguments(folder, ports, "http", "127.0.0.1"),
};

const ETCD_WITH_TLS: ServerProgram = ServerProgram {
    arguments: |folder, ports| {
        let file = |name: &str| folder.join(name).display().to_string();
        let mut arguments = member_arguments(folder, ports, "https", "localhost");
        arguments.extend([
            format!("--cert-file={}", file("server.pem")),
            format!("--key-file={}", file("server.key")),
            format!("--trusted-ca-file={}", file("ca.pem")),
            "--client-cert-auth".to_owned(),
        ]);
        arguments
    },
    ..ETCD
};

fn member_arguments(folder: &Path, ports: &[u16], scheme: &str, host: &str) -> Vec<String> {
    let (port, peer) = (ports[0], local_url(ports[1]));
    vec![
        "--name=one".to_owned(),
        format!("--data-dir={}", folder.join("data").display()),
        format!("--listen-client-urls={scheme}://127.0.0.1:{port}"),
        format!("--advertise-client-urls={scheme}://{host}:{port}"),
        format!("--listen-peer-urls={peer}"),
        format!("--initial-advertise-peer-urls={peer}"),
        format!("--initial-cluster=one={peer}"),
    ]
}

fn local_url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

/// Returns a listener that never responds, and its port.
fn silent_listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

fn lock_settings() -> LockSettings {
    LockSettings {
        call_timeout: Duration::from_secs(10),
        ..LockSettings::default()
    }
}

fn new_lock(client: EtcdClient, ports: &[u16]) -> EtcdLock {
    let endpoints: Vec<_> = ports.iter().copied().map(local_url).collect();
    let access = LockServerAccess::default();
    EtcdLock::new(client, &endpoints, &access, lock_settings()).unwrap()
}

fn east() -> Scope {
    Scope::Cluster("east".into())
}

/// Returns true if the holder gets the scope for a minute.
async fn acquires(lock: &EtcdLock, scope: &Scope, holder: &str) -> PortResult<bool> {
    Ok(lock.acquire(scope, holder, 60_000).await?.is_some())
}

/// Calls etcd directly, as another program would.
fn etcd_request(port: u16, path: &str, body: &Value) -> reqwest::RequestBuilder {
    let http = picket_http::client().no_proxy().build().unwrap();
    http.post(format!("{}{path}", local_url(port))).json(body)
}

async fn post_to_etcd(port: u16, path: &str, body: Value) -> Value {
    let answer = etcd_request(port, path, &body).send().await.unwrap();
    answer.json().await.unwrap()
}

/// Returns the range of the keys of the scope's holder and waiters.
fn range_of(scope: &Scope) -> Value {
    let key = scope_key("picket/locks", scope);
    json!({ "key": BASE64.encode(format!("{key}/")), "range_end": BASE64.encode(format!("{key}0")) })
}

/// Returns the server and the port for its clients.
async fn start_server() -> (ServerChild, u16) {
    let is_ready = async |ports: &[u16]| {
        let lock = new_lock(EtcdClient::Json, &ports[..1]);
        lock.release(&east(), "a").await.is_ok()
    };
    let server = ServerChild::start(&ETCD, &[], is_ready).await;
    let port = server.port(0);
    (server, port)
}

struct EtcdFixture(ServerChild, EtcdClient);

impl LockFixture for EtcdFixture {
    type Lock = EtcdLock;

    /// The shortest TTL that etcd grants with its default election timeout.
    fn ttl_ms(&self) -> u64 {
        2000
    }

    fn client(&self) -> EtcdLock {
        new_lock(self.1, &[self.0.port(0)])
    }

    /// Deletes the lock's key without revoking its etcd lease.
    async fn revoke(&self, scope: &Scope) {
        let deleted = post_to_etcd(self.0.port(0), "/v3/kv/deleterange", range_of(scope)).await;
        assert_eq!(deleted["deleted"], "1");
    }

    async fn stop(&mut self) {
        self.0.kill();
    }
}

async fn passes_lock_conformance_suite(client: EtcdClient) {
    run_outer_lock_suite(&mut EtcdFixture(start_server().await.0, client)).await;
}

async fn revoking_lease_loses_lock(client: EtcdClient) {
    let (_server, port) = start_server().await;
    let (lock, scope) = (new_lock(client, &[port]), east());
    assert_eq!(acquires(&lock, &scope, "a").await, Ok(true));
    let found = post_to_etcd(port, "/v3/kv/range", range_of(&scope)).await;
    let lease = found["kvs"][0]["lease"].as_str().unwrap();
    post_to_etcd(port, "/v3/lease/revoke", json!({ "ID": lease })).await;
    assert!(!lock.renew(&scope, "a", 60_000).await.unwrap());
    assert_eq!(lock.remaining_ms(&scope, "a"), 0);
}

/// The server's lock API uses the same protocol as `etcdctl lock` and the mutexes of etcd's
/// clients.
async fn is_exclusive_with_native_etcd_locks(client: EtcdClient) {
    let (_server, port) = start_server().await;
    let lock = new_lock(client, &[port]);
    let scope = Scope::Namespace("east".into(), "shop".into());
    let name = BASE64.encode(scope_key("picket/locks", &scope));
    let lease = post_to_etcd(port, "/v3/lease/grant", json!({ "TTL": "60" })).await;
    let request = json!({ "name": name, "lease": lease["ID"] });
    let lock_natively = || post_to_etcd(port, "/v3/lock/lock", request.clone());

    let theirs = lock_natively().await;
    assert_eq!(acquires(&lock, &scope, "a").await, Ok(false));
    post_to_etcd(port, "/v3/lock/unlock", json!({ "key": theirs["key"] })).await;
    assert_eq!(acquires(&lock, &scope, "a").await, Ok(true));

    let waiting = tokio::spawn(lock_natively());
    eventually("the other client's request is queued", async || {
        post_to_etcd(port, "/v3/kv/range", range_of(&scope)).await["count"] == "2"
    })
    .await;
    assert!(
        lock.renew(&scope, "a", 60_000).await.unwrap(),
        "a waiting client does not affect the holder"
    );
    assert!(
        !waiting.is_finished(),
        "a native etcd client should wait while Picket holds the lock"
    );
    lock.release(&scope, "a").await.unwrap();
    assert!(
        waiting.await.unwrap()["key"].is_string(),
        "the waiting client gets the lock after the release"
    );
}

async fn fails_over_to_next_member(client: EtcdClient) {
    let (_server, working) = start_server().await;
    let (_listener, silent) = silent_listener();
    let (closed, refusing) = silent_listener();
    drop(closed);
    let lock = new_lock(client, &[refusing, silent, working]);
    assert_eq!(acquires(&lock, &east(), "a").await, Ok(true));
}

async fn times_out_on_unresponsive_server(client: EtcdClient) {
    let (_listener, silent) = silent_listener();
    let mut settings = lock_settings();
    settings.call_timeout = Duration::from_millis(200);
    let access = LockServerAccess::default();
    let lock = EtcdLock::new(client, &[local_url(silent)], &access, settings).unwrap();
    match acquires(&lock, &east(), "a").await {
        Err(PortError::Timeout { .. } | PortError::Unavailable { .. }) => {}
        other => panic!("{other:?}"),
    }
}

async fn reauthenticates_after_token_expires(client: EtcdClient) {
    let (_server, port) = start_server().await;
    let root = json!({ "name": "root", "password": "hush" });
    for (path, body) in [
        ("user/add", root.clone()),
        ("role/add", json!({ "name": "root" })),
        ("user/grant", json!({ "user": "root", "role": "root" })),
        ("enable", json!({})),
    ] {
        let answer = post_to_etcd(port, &format!("/v3/auth/{path}"), body).await;
        assert!(answer["error"].is_null(), "{path}: {answer}");
    }
    let with = |password: &str| {
        let access = LockServerAccess {
            account: Some(("root".into(), password.into())),
            ..LockServerAccess::default()
        };
        EtcdLock::new(client, &[local_url(port)], &access, lock_settings()).unwrap()
    };
    let (lock, scope) = (with("hush"), east());
    assert_eq!(acquires(&lock, &scope, "a").await, Ok(true));
    // Changing etcd's user accounts invalidates all auth tokens.
    let session = post_to_etcd(port, "/v3/auth/authenticate", root).await;
    let guest = json!({ "name": "guest", "password": "g" });
    let add = etcd_request(port, "/v3/auth/user/add", &guest)
        .header("Authorization", session["token"].as_str().unwrap());
    assert!(add.send().await.unwrap().status().is_success());
    assert!(lock.renew(&scope, "a", 60_000).await.unwrap());
    for stranger in [new_lock(client, &[port]), with("guess")] {
        let error = acquires(&stranger, &scope, "b").await.unwrap_err();
        assert!(matches!(error, PortError::Refused { .. }), "{error}");
    }
}

async fn presents_client_certificate(client: EtcdClient) {
    let (pki, scope) = (TestPki::generate(), east());
    let secure = |port: u16, identity_pem| {
        let access = LockServerAccess {
            account: None,
            ca_pem: Some(pki.ca.clone().into_bytes()),
            identity_pem,
        };
        let endpoints = [format!("https://localhost:{port}")];
        EtcdLock::new(client, &endpoints, &access, lock_settings()).unwrap()
    };
    let is_ready = async |ports: &[u16]| {
        let lock = secure(ports[0], Some(pki.identity()));
        lock.release(&scope, "a").await.is_ok()
    };
    let server = ServerChild::start(&ETCD_WITH_TLS, &pki.files(), is_ready).await;
    let known = secure(server.port(0), Some(pki.identity()));
    assert_eq!(acquires(&known, &scope, "a").await, Ok(true));
    let anonymous = secure(server.port(0), None);
    let error = acquires(&anonymous, &scope, "b").await.unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
}

async fn rejects_invalid_settings(client: EtcdClient) {
    assert!(EtcdLock::new(client, &[], &LockServerAccess::default(), lock_settings()).is_err());
    let access = LockServerAccess {
        ca_pem: Some(b"nothing".to_vec()),
        ..LockServerAccess::default()
    };
    let error = EtcdLock::new(client, &[local_url(1)], &access, lock_settings()).unwrap_err();
    assert!(error.to_string().contains("CA"), "{error}");
}

macro_rules! with_each_client {
    ($($test:ident),*) => {$(
        mod $test {
            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs etcd"]
            async fn json() {
                super::$test(super::EtcdClient::Json).await;
            }

            #[cfg(feature = "etcd-client")]
            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs etcd"]
            async fn grpc() {
                super::$test(super::EtcdClient::Grpc).await;
            }
        }
    )*};
}

with_each_client!(
    passes_lock_conformance_suite,
    revoking_lease_loses_lock,
    is_exclusive_with_native_etcd_locks,
    fails_over_to_next_member,
    times_out_on_unresponsive_server,
    reauthenticates_after_token_expires,
    presents_client_certificate,
    rejects_invalid_settings
);
