//! Sends mutated requests to one node in this process. They cover everything that a client with a
//! certificate can send above TLS.
//!
//! This is a separate test binary, because it measures the memory of its process and
//! records all panics in it.

use axum::body::Body;
use http_body_util::BodyExt as _;
use hyper::{Request, Uri};
use openraft::async_runtime::watch::WatchReceiver as _;
use picket_coordinator::api::{self, Caller, Node};
use picket_coordinator::log::DiskLog;
use picket_coordinator::raft::addresses::AddressBook;
use picket_coordinator::raft::machine::ReplicatedStateMachine;
use picket_coordinator::raft::network::PeerConnections;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator::{RaftTimers, pki};
use picket_coordinator_chaos::fuzz::{self, Mutator, PanicRecorder, SampleRequest};
use picket_coordinator_chaos::{clock, node};
use picket_core::ids::{AgentKind, Principal};
use rand::RngExt as _;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tower::ServiceExt as _;

/// Total number of inputs.
const INPUT_COUNT: u64 = 25_000;
/// Number of concurrent callers.
const CONCURRENT_CALLERS: u64 = 64;
/// Allowed memory growth during the second half of the test. By then, every bounded collection is
/// full.
const MEMORY_GROWTH_MAX_MB: u64 = 150;
/// Total limit of memory.
const MEMORY_MAX_MB: u64 = 1_500;
/// Deadline for answers to valid requests. It allows for other load on the machine.
const ANSWER_DEADLINE: Duration = Duration::from_secs(20);

/// Starts a group of one node.
async fn start_single_node(dir: &Path) -> Arc<Node> {
    let pki_dir = dir.join("pki");
    pki::init_demo(&pki_dir, &[Principal::Node(1)], &[]).unwrap();
    let identity = TlsIdentity::read(&pki_dir, &Principal::Node(1)).unwrap();
    let data = dir.join("data");
    let log = DiskLog::open(&data).unwrap();
    let machine = <ReplicatedStateMachine>::open(
        &data,
        picket_state_machine::Settings {
            request_retention_ms: 60_000,
            ..node::settings()
        },
    )
    .unwrap();
    let addresses = AddressBook::new(&BTreeMap::from([(1, "127.0.0.1:1".to_owned())])).unwrap();
    let peers = PeerConnections::new(1, &identity, addresses, &machine.settings_digest()).unwrap();
    let config = Arc::new(RaftTimers::default().raft_config().unwrap());
    let raft = openraft::Raft::new(1, config, peers.clone(), log, machine.clone())
        .await
        .unwrap();
    raft.initialize(BTreeMap::from([(
        1,
        openraft::BasicNode::new("127.0.0.1:1"),
    )]))
    .await
    .unwrap();
    let key = pki::read_signing_key(&pki_dir).unwrap();
    Arc::new(Node::new(
        1,
        raft,
        machine,
        peers,
        key,
        "fuzzed".to_owned(),
        Arc::new(clock::now),
    ))
}

fn random_principal(mutator: &mut Mutator) -> Principal {
    match mutator.rng.random_range(0..7) {
        0 => Principal::Agent(AgentKind::ALL[mutator.rng.random_range(0..3)]),
        1 => Principal::Observer("east".into()),
        2 => Principal::Actuator("east".into()),
        3 => Principal::Dashboard,
        4 => Principal::Gateway,
        n => Principal::Human(format!("caller-{n}")),
    }
}

fn request(method: &str, uri: Uri, body: Vec<u8>, by: Principal) -> Request<Body> {
    let mut request = Request::builder()
        .method(method)
        .uri(uri)
        .body(Body::from(body))
        .unwrap();
    request.extensions_mut().insert(Caller(by));
    request
}

/// Builds one input: usually a command, otherwise a request to another route or to an unknown one.
fn fuzzed_request(mutator: &mut Mutator, corpus: &[SampleRequest], n: u64) -> Request<Body> {
    let sample = mutator.pick(corpus).clone();
    let other = mutator.pick(corpus).request.clone();
    let by = if mutator.rng.random_bool(0.8) {
        sample.by.clone()
    } else {
        random_principal(mutator)
    };
    let mut message = sample.request;
    // Without a new id, the second use of each request would be a retry.
    message["request_id"] = Value::from(format!("f{n}"));
    let submit = Uri::from_static("/v1/submit");
    match mutator.rng.random_range(0..100) {
        0..70 => {
            let body = mutator.mutate_json(&message, &other);
            request("POST", submit, body, by)
        }
        70..85 => {
            let body = mutator.mutate_bytes(
                &message.to_string().into_bytes(),
                &other.to_string().into_bytes(),
            );
            request("POST", submit, body, by)
        }
        85..92 => request("POST", submit, mutator.random_bytes(), by),
        _ => {
            let garbage = mutator.random_bytes();
            let tail: String = garbage
                .iter()
                .take(60)
                .map(|b| char::from(b'!' + b % 90))
                .filter(|c| !"#\"<>\\^`{|}".contains(*c))
                .collect();
            let number = mutator.rng.random::<u64>() >> mutator.rng.random_range(0..64);
            let path = match mutator.rng.random_range(0..5) {
                0 => format!("/v1/watch?revision={number}&wait_ms=0"),
                1 => format!("/v1/watch?revision={tail}"),
                2 => format!("/v1/entries?settled_max={number}"),
                3 => format!("/v1/permits/{tail}"),
                _ => format!("/{tail}"),
            };
            let uri = path.parse().unwrap_or(submit);
            let method = *mutator.pick(&["GET", "POST", "PUT", "DELETE", "BREW"]);
            request(method, uri, garbage, by)
        }
    }
}

/// Sends a request and counts the answer by status. Status 500 means a bug and fails the test.
async fn send(router: axum::Router, request: Request<Body>, answers: &[AtomicU64; 600]) {
    let what = format!("{} {}", request.method(), request.uri());
    let answer = tokio::time::timeout(ANSWER_DEADLINE, router.oneshot(request))
        .await
        .unwrap_or_else(|_| panic!("no answer: {what}"));
    let answer = answer.unwrap();
    let status = answer.status().as_u16();
    let body = answer.into_body().collect().await.unwrap().to_bytes();
    assert_ne!(status, 500, "{what}: {}", String::from_utf8_lossy(&body));
    if let Some(count) = answers.get(usize::from(status)) {
        count.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs linux")]
async fn fuzzed_requests_cause_no_panic_or_memory_leak() {
    let panics = PanicRecorder::install();
    let dir = tempfile::tempdir().unwrap();
    let node = start_single_node(dir.path()).await;
    let router = api::router(node.clone());
    let corpus = Arc::new(fuzz::sample_requests());
    let answers: Arc<[AtomicU64; 600]> = Arc::new(std::array::from_fn(|_| AtomicU64::new(0)));
    let count = fuzz::input_count(INPUT_COUNT);
    let seeds = fuzz::seeds();
    println!("seeds {seeds:?}, {count} inputs");
    let begun = Instant::now();
    let mut half_mb = None;
    for (round, seed) in seeds.iter().enumerate() {
        let per_caller = count / seeds.len() as u64 / CONCURRENT_CALLERS;
        let mut callers = tokio::task::JoinSet::new();
        for caller in 0..CONCURRENT_CALLERS {
            let (router, corpus, answers) = (router.clone(), corpus.clone(), answers.clone());
            let mut mutator = Mutator::new(seed ^ (caller << 48));
            callers.spawn(async move {
                for n in 0..per_caller {
                    let number = (round as u64 * CONCURRENT_CALLERS + caller) * per_caller + n;
                    let next = fuzzed_request(&mut mutator, &corpus, number);
                    send(router.clone(), next, &answers).await;
                }
            });
        }
        let mut good = 0;
        while !callers.is_empty() {
            tokio::select! {
                done = callers.join_next() => if let Some(done) = done { done.unwrap() },
                () = assert_serves(&router, good) => good += 1,
            }
        }
        let mb = fuzz::resident_mb(None).unwrap();
        println!(
            "seed {seed}: {mb} MB after {:.0} s",
            begun.elapsed().as_secs_f64()
        );
        assert_eq!(panics.recorded(), Vec::<String>::new(), "seed {seed}");
        assert!(mb < MEMORY_MAX_MB, "seed {seed}: {mb} MB");
        if round + 1 == seeds.len() / 2 {
            half_mb = Some(mb);
        }
        if let Some(half_mb) = half_mb {
            assert!(
                mb < half_mb + MEMORY_GROWTH_MAX_MB,
                "seed {seed}: {mb} MB, {half_mb} MB half-way"
            );
        }
    }
    let answered: BTreeMap<usize, u64> = answers
        .iter()
        .enumerate()
        .map(|(status, n)| (status, n.load(Ordering::Relaxed)))
        .filter(|(_, n)| *n > 0)
        .collect();
    println!(
        "{:.0} s, {} entries, answers by status {answered:?}",
        begun.elapsed().as_secs_f64(),
        node.machine
            .read_with_last_applied(|_, last| last.map_or(0, |l| l.index))
    );
    assert!(
        node.raft.metrics().borrow_watched().running_state.is_ok(),
        "Raft ended"
    );
    assert_serves(&router, u64::MAX).await;
    // Check that many inputs reached the state machine and many others were refused before it.
    assert!(
        answered.get(&200).is_some_and(|n| *n > count / 20)
            && answered.get(&400).is_some_and(|n| *n > count / 20),
        "{answered:?}"
    );
    assert_eq!(panics.recorded(), Vec::<String>::new());
}

/// Checks that valid requests of another client are still served.
async fn assert_serves(router: &axum::Router, n: u64) {
    tokio::time::sleep(Duration::from_millis(50)).await;
    let text = format!(
        r#"{{"request_id":"good-{n}","command":{{"command":"forget_answers","requests":[]}}}}"#
    );
    for (method, path, body) in [
        ("POST", "/v1/submit", text.into_bytes()),
        ("GET", "/v1/status", Vec::new()),
    ] {
        let by = Principal::Human("good".into());
        let until = Instant::now() + ANSWER_DEADLINE;
        loop {
            let asked = request(method, Uri::from_static(path), body.clone(), by.clone());
            let answer = tokio::time::timeout(ANSWER_DEADLINE, router.clone().oneshot(asked))
                .await
                .expect("served")
                .unwrap();
            let status = answer.status().as_u16();
            if status == 200 {
                break;
            }
            assert!(
                [429, 503, 504].contains(&status) && Instant::now() < until,
                "{path}: {status}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}
