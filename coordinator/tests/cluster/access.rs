//! Tests of authentication and authorisation.

use crate::group::{
    Commands as _, SRE, TEST_TIMEOUT, TestCluster, acquire_lease_command, east_actuator,
    http_client, human, test_principals,
};
use futures::FutureExt as _;
use picket_coordinator::pki;
use picket_coordinator::raft::addresses::AddressBook;
use picket_coordinator::raft::link::{CallError, Dialer, PeerLink};
use picket_coordinator::raft::wire::{ALPN, Greeting, call_kind};
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_transport::connection::Connection;
use picket_core::coordination::{Answer, Command, Request};
use picket_core::ids::{EntryId, Principal};
use picket_core::ports::{Coordinator as _, PortError};
use picket_test_kit::eventually;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Creates a connection to node 1 that authenticates as `principal` and claims to be node `from`.
fn link_to_first(
    group: &TestCluster,
    principal: &Principal,
    from: u64,
    settings: &str,
) -> PeerLink {
    let identity = TlsIdentity::read(&group.pki_dir(), principal).unwrap();
    let settings = settings.to_owned();
    let greeting = move |to| {
        let settings = settings.clone();
        let greeting = Greeting { from, to, settings };
        (call_kind::GREET, postcard::to_vec(&greeting).unwrap())
    };
    let addresses = AddressBook::new(&group.addresses).unwrap();
    let dialer = Dialer::new(&identity, addresses, Arc::new(greeting)).unwrap();
    PeerLink::new(1, Arc::new(dialer))
}

fn expect_refusal(connected: Result<Arc<Connection>, CallError>) -> String {
    match connected {
        Err(CallError::Unreachable(_, why)) => why,
        Err(other) => panic!("{other}"),
        Ok(_) => panic!("the connection should have been refused"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_connections_require_matching_identity_and_settings() {
    let mut group = TestCluster::start().await;
    for (principal, from, settings, expected) in [
        (SRE, 2, "", "for nodes of the coordinator"),
        (human(), 2, "", "for nodes of the coordinator"),
        (east_actuator(), 2, "", "for nodes of the coordinator"),
        (
            Principal::Node(2),
            3,
            "",
            "the certificate belongs to node 2",
        ),
        (Principal::Node(2), 2, "other", "different settings"),
    ] {
        let link = link_to_first(&group, &principal, from, settings);
        let why = expect_refusal(link.connection().await);
        assert!(why.contains(expected), "{principal}: {why}");
    }
    // The server at the address of node 1 must present the certificate of node 1.
    group.addresses.insert(1, group.addresses[&3].clone());
    let misled = link_to_first(&group, &Principal::Node(2), 2, "");
    let why = expect_refusal(misled.connection().await);
    assert!(why.contains("certificate"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handshake_outlives_callers_that_give_up() {
    let group = TestCluster::start().await;
    let link = link_to_first(&group, &Principal::Node(2), 2, "other");
    // Each caller gives up at once, like a vote whose deadline is shorter than the handshake.
    let answer = eventually("the answer to the greeting", async || {
        link.connection().now_or_never()
    });
    let why = expect_refusal(answer.await);
    assert!(why.contains("different settings"), "{why}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_greeting_closes_only_that_connection() {
    let group = TestCluster::start().await;
    let identity = TlsIdentity::read(&group.pki_dir(), &Principal::Node(2)).unwrap();
    let mut tls = identity.client_config().unwrap();
    tls.alpn_protocols = vec![ALPN.to_vec()];
    let tls = tokio_rustls::TlsConnector::from(Arc::new(tls));
    let long = (u32::MAX - 1).to_le_bytes();
    for bytes in [
        &long[..],
        &[3, 0, 0, 0, 1, 2, 3],
        &[9, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, call_kind::APPEND],
        &[9, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, call_kind::GREET],
    ] {
        let stream = tokio::net::TcpStream::connect(&group.addresses[&1])
            .await
            .unwrap();
        let mut stream = tls
            .connect("node-1.picket".try_into().unwrap(), stream)
            .await
            .unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(TEST_TIMEOUT, stream.read_to_end(&mut rest))
            .await
            .unwrap();
        assert!(ended.is_err() || rest.len() < 1_000, "{bytes:?}: {rest:?}");
    }
    group.human_client(&[1]).acquire("r", "a").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_cannot_impersonate_others() {
    let group = TestCluster::start().await;
    let leader = group.wait_for_leader().await;
    let base = format!("https://{}", group.addresses[&leader]);
    let stop = Request {
        request_id: "evil".into(),
        command: Command::Stop { keep_undos: false },
    };
    // A principal named in the message has no effect.
    let mut body = serde_json::to_value(&stop).unwrap();
    body["principal"] = serde_json::json!({"human": "test"});
    let answer = http_client(&group.pki_dir(), &SRE)
        .post(format!("{base}/v1/submit"))
        .json(&body)
        .send()
        .await
        .unwrap();
    if answer.status().is_success() {
        let answer: Answer = answer.json().await.unwrap();
        assert!(matches!(answer, Answer::Refused { .. }), "{answer:?}");
    }
    // Forwarding by a follower preserves the principal.
    for id in 1..=3 {
        let client = group.client(&SRE, &[id]);
        client
            .expect_refused(&format!("stop-{id}"), Command::Stop { keep_undos: false })
            .await;
    }
    let client = group.human_client(&[1, 2, 3]);
    assert!(!client.status().await.unwrap().stop.set);
    client
        .answer("stop", Command::Stop { keep_undos: false })
        .await;
    assert!(client.status().await.unwrap().stop.set);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn permits_are_shown_to_actuators_only() {
    let group = TestCluster::start().await;
    let entry = EntryId::from("act-1");
    let human = group.human_client(&[1, 2, 3]).permit(&entry).await;
    assert!(matches!(human, Err(PortError::Refused { .. })), "{human:?}");
    let own = group
        .client(&east_actuator(), &[1, 2, 3])
        .permit(&entry)
        .await;
    assert!(matches!(own, Err(PortError::NotFound { .. })), "{own:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_of_another_ca_or_none_is_refused_in_the_handshake() {
    let group = TestCluster::start().await;
    let other = tempfile::tempdir().unwrap();
    pki::init_demo(other.path(), &test_principals(), &[]).unwrap();
    // The client presents a certificate of another CA.
    let outsider = group.client_with(other.path(), &human(), &[1, 2, 3], 5_000);
    let refused = outsider
        .submit("r".into(), acquire_lease_command("a"))
        .await;
    assert!(
        matches!(refused, Err(PortError::Refused { .. })),
        "{refused:?}"
    );
    // The client trusts only the other CA.
    let http = http_client(other.path(), &human());
    let url = format!("https://{}/healthz", group.addresses[&1]);
    assert!(http.get(&url).send().await.is_err());
    // The client presents no certificate.
    let mut roots = rustls::RootCertStore::empty();
    let ca = std::fs::read(group.pki_dir().join("ca.pem")).unwrap();
    let ca = <rustls::pki_types::CertificateDer<'_> as rustls::pki_types::pem::PemObject>::from_pem_slice(&ca).unwrap();
    roots.add(ca).unwrap();
    let tls =
        rustls::ClientConfig::builder_with_provider(std::sync::Arc::new(picket_tls::provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
    let anonymous = reqwest::Client::builder()
        .use_preconfigured_tls(tls)
        .no_proxy()
        .build()
        .unwrap();
    assert!(anonymous.get(&url).send().await.is_err());
    // The same request succeeds with a valid certificate.
    let good = http_client(&group.pki_dir(), &human());
    assert_eq!(
        good.get(&url).send().await.unwrap().text().await.unwrap(),
        "ok"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_and_oversized_requests_are_refused_and_harm_nothing() {
    let group = TestCluster::start().await;
    let http = http_client(&group.pki_dir(), &human());
    let url = format!("https://{}/v1/submit", group.addresses[&1]);
    let status = |answer: reqwest::Response| answer.status().as_u16();
    let unknown = r#"{"request_id":"a","command":{"command":"fly"}}"#;
    for (what, request) in [
        ("broken JSON", http.post(&url).body("{")),
        ("unknown command", http.post(&url).body(unknown)),
        ("bad query", http.get(group.url(1, "/v1/watch?revision=x"))),
    ] {
        assert_eq!(status(request.send().await.unwrap()), 400, "{what}");
    }
    let long = http.post(&url).body(vec![b'x'; (1 << 20) + 1]).send().await;
    assert!(long.is_err() || status(long.unwrap()) == 413);
    group.human_client(&[1]).acquire("r", "a").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_share_one_connection() {
    let mut group = TestCluster::start().await;
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = proxy.local_addr().unwrap().to_string();
    let node = group.addresses.insert(1, address).unwrap();
    let (accepted, connections) = std::sync::mpsc::channel();
    tokio::spawn(async move {
        while let Ok((mut near, _)) = proxy.accept().await {
            accepted.send(()).unwrap();
            let mut far = tokio::net::TcpStream::connect(&node).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
        }
    });
    let client = group.human_client(&[1]);
    let mut calls = tokio::task::JoinSet::new();
    for n in 0..128 {
        let client = client.clone();
        calls.spawn(async move {
            client
                .submit_once(acquire_lease_command(&format!("n{n}")))
                .await
        });
    }
    while let Some(answered) = calls.join_next().await {
        answered.unwrap().unwrap();
    }
    assert_eq!(connections.try_iter().count(), 1);
}
