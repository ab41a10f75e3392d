//! Tests the lock against Debian's etcd.

use super::EtcdLock;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD as BASE64;
use picket_adapters::outer_lock::conformance::{LockFixture, run_outer_lock_suite};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_adapters::outer_lock::test_pki::TestPki;
use picket_adapters::outer_lock::{LockServerAccess, LockSettings, scope_key};
use picket_core::config::EtcdClient;
use picket_core::ports::{OuterLock as _, PortError};
use picket_core::scope::Scope;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const ETCD: ServerProgram = ServerProgram {
    program: "etcd",
    debian: "etcd-server",
    ports: 2,
    arguments: |folder, ports| {
        let (client, peer) = (
            format!("http://127.0.0.1:{}", ports[0]),
            format!("http://127.0.0.1:{}", ports[1]),
        );
        let data = folder.join("data").to_string_lossy().into_owned();
        let initial = format!("one={peer}");
        [
            "--name",
            "one",
            "--data-dir",
            &data,
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ]
        .into_iter()
        .chain([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
            "--initial-cluster",
            &initial,
        ])
        .map(str::to_owned)
        .collect()
    },
};

fn local_url(port: u16) -> String {
    format!("http://127.0.0.1:{port}")
}

fn lock_settings() -> LockSettings {
    LockSettings {
        call_timeout: Duration::from_secs(10),
        ..LockSettings::default()
    }
}

fn new_lock(client: EtcdClient, endpoints: &[String]) -> EtcdLock {
    EtcdLock::new(
        client,
        endpoints,
        &LockServerAccess::default(),
        lock_settings(),
    )
    .unwrap()
}

/// Calls etcd directly, as another program would.
async fn post_to_etcd(port: u16, path: &str, body: Value) -> Value {
    let http = picket_http::client().no_proxy().build().unwrap();
    http.post(format!("{}{path}", local_url(port)))
        .json(&body)
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap()
}

async fn start_server() -> ServerChild {
    let scope = Scope::Cluster("ready".into());
    ServerChild::start(&ETCD, &[], async |ports| {
        new_lock(EtcdClient::Json, &[local_url(ports[0])])
            .release(&scope, "a")
            .await
            .is_ok()
    })
    .await
}

/// Returns the lease of the scope's only holder.
async fn holder_lease_id(port: u16, scope: &Scope) -> String {
    let key = format!("{}/", scope_key("picket/locks", scope));
    let end = format!("{}0", key.trim_end_matches('/'));
    let found = post_to_etcd(
        port,
        "/v3/kv/range",
        json!({ "key": BASE64.encode(&key), "range_end": BASE64.encode(end) }),
    )
    .await;
    found["kvs"][0]["lease"]
        .as_str()
        .expect("the lock should be held")
        .to_owned()
}

struct EtcdFixture(ServerChild, EtcdClient);

impl LockFixture for EtcdFixture {
    type Lock = EtcdLock;

    /// The shortest TTL that etcd grants with its default election timeout.
    fn ttl_ms(&self) -> u64 {
        2000
    }

    fn client(&self) -> EtcdLock {
        new_lock(self.1, &[local_url(self.0.port(0))])
    }

    /// Deletes the lock's key without revoking its etcd lease.
    async fn revoke(&self, scope: &Scope) {
        let key = format!("{}/", scope_key("picket/locks", scope));
        let end = format!("{}0", key.trim_end_matches('/'));
        let deleted = post_to_etcd(
            self.0.port(0),
            "/v3/kv/deleterange",
            json!({ "key": BASE64.encode(&key), "range_end": BASE64.encode(end) }),
        )
        .await;
        assert_eq!(deleted["deleted"], "1");
    }

    async fn stop(&mut self) {
        self.0.kill();
    }
}

async fn passes_lock_conformance_suite(client: EtcdClient) {
    run_outer_lock_suite(&mut EtcdFixture(start_server().await, client)).await;
}

async fn revoking_lease_loses_lock(client: EtcdClient) {
    let server = start_server().await;
    let (lock, scope) = (
        new_lock(client, &[local_url(server.port(0))]),
        Scope::Cluster("east".into()),
    );
    lock.acquire(&scope, "a", 60_000)
        .await
        .unwrap()
        .expect("free");
    let lease = holder_lease_id(server.port(0), &scope).await;
    post_to_etcd(server.port(0), "/v3/lease/revoke", json!({ "ID": lease })).await;
    assert!(!lock.renew(&scope, "a", 60_000).await.unwrap());
    assert_eq!(lock.remaining_ms(&scope, "a"), 0);
}

/// The server's lock API uses the same protocol as `etcdctl lock` and the mutexes of etcd's
/// clients.
async fn is_exclusive_with_native_etcd_locks(client: EtcdClient) {
    let server = start_server().await;
    let port = server.port(0);
    let (lock, scope) = (
        new_lock(client, &[local_url(server.port(0))]),
        Scope::Namespace("east".into(), "shop".into()),
    );
    let name = BASE64.encode(scope_key("picket/locks", &scope));
    let lease = post_to_etcd(port, "/v3/lease/grant", json!({ "TTL": "60" })).await["ID"].clone();
    let theirs = post_to_etcd(
        port,
        "/v3/lock/lock",
        json!({ "name": name, "lease": lease }),
    )
    .await["key"]
        .clone();
    assert!(
        lock.acquire(&scope, "a", 60_000).await.unwrap().is_none(),
        "Picket should not get the lock while a native etcd client holds it"
    );
    post_to_etcd(port, "/v3/lock/unlock", json!({ "key": theirs })).await;
    lock.acquire(&scope, "a", 60_000)
        .await
        .unwrap()
        .expect("the lock should be free after the native client unlocks");
    let waiting = tokio::spawn(post_to_etcd(
        port,
        "/v3/lock/lock",
        json!({ "name": name, "lease": lease }),
    ));
    let deadline = Instant::now() + Duration::from_secs(30);
    // Waits until the other client's request is queued.
    loop {
        let key = format!("{}/", scope_key("picket/locks", &scope));
        let end = format!("{}0", key.trim_end_matches('/'));
        let found = post_to_etcd(
            port,
            "/v3/kv/range",
            json!({ "key": BASE64.encode(&key), "range_end": BASE64.encode(end) }),
        )
        .await;
        if found["count"] == "2" {
            break;
        }
        assert!(Instant::now() < deadline, "{found}");
    }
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
    let server = start_server().await;
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    // One endpoint refuses the connection. The other accepts it and never responds.
    let refusing = local_url(
        std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port(),
    );
    let silent = local_url(nobody.local_addr().unwrap().port());
    let lock = EtcdLock::new(
        client,
        &[refusing, silent, local_url(server.port(0))],
        &LockServerAccess::default(),
        lock_settings(),
    )
    .unwrap();
    let scope = Scope::Cluster("east".into());
    assert!(lock.acquire(&scope, "a", 60_000).await.unwrap().is_some());
}

async fn times_out_on_unresponsive_server(client: EtcdClient) {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let settings = LockSettings {
        call_timeout: Duration::from_millis(200),
        ..LockSettings::default()
    };
    let lock = EtcdLock::new(
        client,
        &[local_url(silent.local_addr().unwrap().port())],
        &LockServerAccess::default(),
        settings,
    )
    .unwrap();
    let error = lock
        .acquire(&Scope::Cluster("east".into()), "a", 60_000)
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            PortError::Timeout { .. } | PortError::Unavailable { .. }
        ),
        "{error}"
    );
}

async fn reauthenticates_after_token_expires(client: EtcdClient) {
    let server = start_server().await;
    let port = server.port(0);
    for (path, body) in [
        (
            "/v3/auth/user/add",
            json!({ "name": "root", "password": "hush" }),
        ),
        ("/v3/auth/role/add", json!({ "name": "root" })),
        (
            "/v3/auth/user/grant",
            json!({ "user": "root", "role": "root" }),
        ),
        ("/v3/auth/enable", json!({})),
    ] {
        let answer = post_to_etcd(port, path, body).await;
        assert!(answer["error"].is_null(), "{path}: {answer}");
    }
    let scope = Scope::Cluster("east".into());
    let with = |password: &str| {
        let access = LockServerAccess {
            account: Some(("root".into(), password.into())),
            ..LockServerAccess::default()
        };
        EtcdLock::new(client, &[local_url(port)], &access, lock_settings()).unwrap()
    };
    let lock = with("hush");
    assert!(lock.acquire(&scope, "a", 60_000).await.unwrap().is_some());
    // Changing etcd's user accounts invalidates all auth tokens.
    let token = post_to_etcd(
        port,
        "/v3/auth/authenticate",
        json!({ "name": "root", "password": "hush" }),
    )
    .await["token"]
        .clone();
    let http = picket_http::client().no_proxy().build().unwrap();
    let add = http
        .post(format!("{}/v3/auth/user/add", local_url(port)))
        .json(&json!({ "name": "guest", "password": "g" }));
    let added = add
        .header("Authorization", token.as_str().unwrap())
        .send()
        .await
        .unwrap();
    assert!(added.status().is_success());
    assert!(lock.renew(&scope, "a", 60_000).await.unwrap());
    for stranger in [new_lock(client, &[local_url(port)]), with("guess")] {
        let error = stranger.acquire(&scope, "b", 60_000).await.unwrap_err();
        assert!(matches!(error, PortError::Refused { .. }), "{error}");
    }
}

async fn presents_client_certificate(client: EtcdClient) {
    const ETCD_WITH_TLS: ServerProgram = ServerProgram {
        arguments: |folder, ports| {
            let file = |name: &str| folder.join(name).to_string_lossy().into_owned();
            let (client, peer) = (
                format!("https://127.0.0.1:{}", ports[0]),
                format!("http://127.0.0.1:{}", ports[1]),
            );
            let (data, initial) = (file("data"), format!("one={peer}"));
            let advertised = format!("https://localhost:{}", ports[0]);
            [
                "--name",
                "one",
                "--data-dir",
                &data,
                "--listen-client-urls",
                &client,
                "--advertise-client-urls",
                &advertised,
            ]
            .into_iter()
            .chain([
                "--listen-peer-urls",
                &peer,
                "--initial-advertise-peer-urls",
                &peer,
                "--initial-cluster",
                &initial,
            ])
            .chain([
                "--cert-file",
                &file("server.pem"),
                "--key-file",
                &file("server.key"),
            ])
            .chain(["--client-cert-auth", "--trusted-ca-file", &file("ca.pem")])
            .map(str::to_owned)
            .collect()
        },
        ..ETCD
    };
    let pki = TestPki::generate();
    let secure = |port: u16, identity_pem| {
        let access = LockServerAccess {
            account: None,
            ca_pem: Some(pki.ca.clone().into_bytes()),
            identity_pem,
        };
        EtcdLock::new(
            client,
            &[format!("https://localhost:{port}")],
            &access,
            lock_settings(),
        )
        .unwrap()
    };
    let scope = Scope::Cluster("east".into());
    let ready = async |ports: &[u16]| {
        secure(ports[0], Some(pki.identity()))
            .release(&scope, "a")
            .await
            .is_ok()
    };
    let server = ServerChild::start(&ETCD_WITH_TLS, &pki.files(), ready).await;
    assert!(
        secure(server.port(0), Some(pki.identity()))
            .acquire(&scope, "a", 60_000)
            .await
            .unwrap()
            .is_some()
    );
    let error = secure(server.port(0), None)
        .acquire(&scope, "b", 60_000)
        .await
        .unwrap_err();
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
