//! Tests the lock against Debian's redis-server.

use super::RedisLock;
use picket_adapters::outer_lock::conformance::{LockFixture, run_outer_lock_suite};
use picket_adapters::outer_lock::server_child::{ServerChild, ServerProgram};
use picket_adapters::outer_lock::test_pki::TestPki;
use picket_adapters::outer_lock::{LockServerAccess, LockSettings, scope_key};
use picket_core::ports::{OuterLock as _, PortError};
use picket_core::scope::Scope;
use std::time::Duration;

const REDIS: ServerProgram = ServerProgram {
    program: "redis-server",
    debian: "redis-server",
    ports: 1,
    arguments: |folder, ports| {
        let folder = folder.to_string_lossy().into_owned();
        let port = ports[0].to_string();
        [
            "--port",
            &port,
            "--bind",
            "127.0.0.1",
            "--dir",
            &folder,
            "--save",
            "",
            "--appendonly",
            "no",
        ]
        .map(str::to_owned)
        .into()
    },
};

fn local_url(port: u16) -> String {
    format!("redis://127.0.0.1:{port}/0")
}

fn lock_settings() -> LockSettings {
    LockSettings {
        call_timeout: Duration::from_secs(10),
        ..LockSettings::default()
    }
}

fn new_lock(port: u16, access: &LockServerAccess) -> RedisLock {
    RedisLock::new(&local_url(port), access, lock_settings()).unwrap()
}

async fn run_command(port: u16, words: &[&str]) -> ::redis::RedisResult<::redis::Value> {
    let client = ::redis::Client::open(local_url(port))?;
    let mut connection = client.get_multiplexed_async_connection().await?;
    let mut command = ::redis::cmd(words[0]);
    command.arg(&words[1..]).query_async(&mut connection).await
}

async fn start_server() -> ServerChild {
    ServerChild::start(&REDIS, &[], async |ports| {
        run_command(ports[0], &["PING"]).await.is_ok()
    })
    .await
}

struct RedisFixture(ServerChild);

impl LockFixture for RedisFixture {
    type Lock = RedisLock;

    fn ttl_ms(&self) -> u64 {
        500
    }

    fn client(&self) -> RedisLock {
        new_lock(self.0.port(0), &LockServerAccess::default())
    }

    async fn revoke(&self, scope: &Scope) {
        run_command(self.0.port(0), &["DEL", &scope_key("picket/locks", scope)])
            .await
            .unwrap();
    }

    async fn stop(&mut self) {
        self.0.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis"]
async fn passes_conformance_suite() {
    run_outer_lock_suite(&mut RedisFixture(start_server().await)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis"]
async fn is_exclusive_with_other_clients() {
    let server = start_server().await;
    let (lock, scope) = (
        new_lock(server.port(0), &LockServerAccess::default()),
        Scope::Cluster("east".into()),
    );
    let key = scope_key("picket/locks", &scope);
    let set = ["SET", &key, "deploy-17", "NX", "PX", "60000"];
    run_command(server.port(0), &set).await.unwrap();
    assert!(lock.acquire(&scope, "a", 1000).await.unwrap().is_none());
    run_command(server.port(0), &["DEL", &key]).await.unwrap();
    assert!(lock.acquire(&scope, "a", 60_000).await.unwrap().is_some());
    assert_eq!(
        run_command(server.port(0), &set).await.unwrap(),
        ::redis::Value::Nil
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis"]
async fn reconnects_and_reports_dead_server() {
    let mut server = start_server().await;
    let (lock, scope) = (
        new_lock(server.port(0), &LockServerAccess::default()),
        Scope::Cluster("east".into()),
    );
    lock.acquire(&scope, "a", 60_000)
        .await
        .unwrap()
        .expect("free");
    // Only the connection is killed, so the next call succeeds on a new one.
    run_command(server.port(0), &["CLIENT", "KILL", "TYPE", "normal"])
        .await
        .unwrap();
    assert!(lock.renew(&scope, "a", 60_000).await.unwrap());
    server.kill();
    assert!(matches!(
        lock.renew(&scope, "a", 60_000).await,
        Err(PortError::Unavailable { .. })
    ));
    assert!(
        lock.remaining_ms(&scope, "a") > 0,
        "the lock has not expired yet"
    );
    drop(server);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis"]
async fn connects_with_credentials_and_tls() {
    const REDIS_WITH_TLS: ServerProgram = ServerProgram {
        arguments: |folder, ports| {
            let file = |name: &str| folder.join(name).to_string_lossy().into_owned();
            let (port, certificate, key, ca) = (
                ports[0].to_string(),
                file("server.pem"),
                file("server.key"),
                file("ca.pem"),
            );
            [
                "--port",
                "0",
                "--tls-port",
                &port,
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--requirepass",
                "hush",
            ]
            .into_iter()
            .chain([
                "--tls-cert-file",
                &certificate,
                "--tls-key-file",
                &key,
                "--tls-ca-cert-file",
                &ca,
                "--tls-auth-clients",
                "yes",
            ])
            .map(str::to_owned)
            .collect()
        },
        ..REDIS
    };
    picket_tls::install();
    let pki = TestPki::generate();
    let ca_pem = Some(pki.ca.clone().into_bytes());
    let identity_pem = Some(pki.identity());
    let account = Some((String::new(), "hush".to_owned()));
    let secure = |port: u16, account, identity_pem| {
        RedisLock::new(
            &format!("rediss://localhost:{port}/0"),
            &LockServerAccess {
                account,
                ca_pem: ca_pem.clone(),
                identity_pem,
            },
            lock_settings(),
        )
        .unwrap()
    };
    let scope = Scope::Cluster("east".into());
    let ready = async |ports: &[u16]| {
        secure(ports[0], account.clone(), identity_pem.clone())
            .release(&scope, "a")
            .await
            .is_ok()
    };
    let server = ServerChild::start(&REDIS_WITH_TLS, &pki.files(), ready).await;
    let lock = secure(server.port(0), account.clone(), identity_pem.clone());
    assert!(lock.acquire(&scope, "a", 60_000).await.unwrap().is_some());
    let unknown = secure(server.port(0), None, identity_pem.clone())
        .acquire(&scope, "b", 60_000)
        .await;
    assert!(
        matches!(unknown, Err(PortError::Refused { .. })),
        "{unknown:?}"
    );
    let wrong = Some((String::new(), "guess".to_owned()));
    let wrong = secure(server.port(0), wrong, identity_pem.clone())
        .acquire(&scope, "b", 60_000)
        .await;
    assert!(matches!(wrong, Err(PortError::Refused { .. })), "{wrong:?}");
    assert!(
        secure(server.port(0), account.clone(), None)
            .acquire(&scope, "b", 60_000)
            .await
            .is_err(),
        "a client certificate is required"
    );
}

#[test]
fn rejects_invalid_settings() {
    assert!(RedisLock::new("nonsense", &LockServerAccess::default(), lock_settings()).is_err());
    let access = LockServerAccess {
        ca_pem: Some(b"x".to_vec()),
        ..LockServerAccess::default()
    };
    let error = RedisLock::new("redis://127.0.0.1:1/0", &access, lock_settings()).unwrap_err();
    assert!(error.to_string().contains("rediss://"), "{error}");
}
