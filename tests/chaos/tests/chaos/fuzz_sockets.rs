//! Sends fuzzed inputs to real coordinator processes: as raw TCP data, and inside TLS sessions
//! with the certificates of clients and of a node.

use picket_coordinator::raft::machine::ReplicatedStateMachine;
use picket_coordinator::raft::wire::ALPN;
use picket_coordinator::tls::TlsIdentity;
use picket_coordinator_chaos::fuzz::{self, Message, Mutator, SampleRequest};
use picket_coordinator_chaos::group::NodeGroup;
use picket_coordinator_chaos::node;
use picket_coordinator_chaos::run::{operator_principal, wait_until_serving};
use picket_coordinator_transport::client;
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use rand::RngExt as _;
use rustls::pki_types::ServerName;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// Number of concurrent callers.
const CONCURRENT_CALLERS: u64 = 32;
/// Number of additional connections that send nothing.
const IDLE_CONNECTIONS: usize = 100;
/// Allowed growth of a node's memory after the first seed.
const MEMORY_GROWTH_MAX_MB: u64 = 120;
/// Deadline for answers to valid requests.
const ANSWER_DEADLINE: Duration = Duration::from_secs(20);
/// How long to wait for an answer or the end of the connection.
const RESPONSE_WAIT: Duration = Duration::from_millis(40);
/// The node whose certificate the fuzzer uses to connect to the other nodes.
const SENDER_NODE_ID: u64 = 2;

/// ALPN protocols offered in the handshake. The last two are unknown to the node.
const ALPN_PROTOCOL_LISTS: &[&[&[u8]]] = &[
    &[b"http/1.1"],
    &[b"h2"],
    &[b"picket-raft/1"],
    &[client::ALPN],
    &[],
    &[b"h2", b"http/1.1"],
    &[b"picket"],
    &[b"\x00\xff"],
];

/// Builds the start of an HTTP/2 connection: preface, settings, and a HEADERS frame with the path.
fn http2_preface_and_headers(path: &[u8]) -> Vec<u8> {
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend_from_slice(&[0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 100]);
    // Indexed fields: method GET, scheme https. Literal field: the path.
    let mut headers = vec![0x82, 0x87, 0x04, path.len() as u8 & 0x7f];
    headers.extend_from_slice(path);
    bytes.extend_from_slice(&[0, 0, headers.len() as u8, 1, 5, 0, 0, 0, 1]);
    bytes.extend_from_slice(&headers);
    bytes
}

fn http1_request(sample: &SampleRequest, path: &str) -> Vec<u8> {
    let body = sample.request.to_string();
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: node-1.picket\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    [head.into_bytes(), body.into_bytes()].concat()
}

/// Builds fuzzed client input to send inside a TLS session.
fn client_input(mutator: &mut Mutator, corpus: &[SampleRequest]) -> Vec<u8> {
    let path = *mutator.pick(&[
        "/v1/submit",
        "/v1/status",
        "/v1/watch?revision=0&wait_ms=1",
        "/v1/entries",
        "/healthz",
    ]);
    let sample = mutator.pick(corpus).clone();
    let other = http1_request(mutator.pick(corpus), path);
    match mutator.rng.random_range(0..10) {
        0..3 => {
            let request = http1_request(&sample, path);
            mutator.mutate_bytes(&request, &other)
        }
        3..5 => {
            let request = SampleRequest {
                request: serde_json::from_slice(
                    &mutator.mutate_json(&sample.request, &sample.request),
                )
                .unwrap_or_default(),
                ..sample
            };
            http1_request(&request, path)
        }
        5..8 => {
            let opening = http2_preface_and_headers(path.as_bytes());
            mutator.mutate_bytes(&opening, &other)
        }
        8 => command_frame(mutator, &sample),
        _ => mutator.random_bytes(),
    }
}

/// Builds a command frame, often a mutated one.
fn command_frame(mutator: &mut Mutator, sample: &SampleRequest) -> Vec<u8> {
    let body = if mutator.rng.random_bool(0.3) {
        mutator.random_bytes()
    } else {
        mutator.mutate_json(&sample.request, &sample.request)
    };
    let kind = if mutator.rng.random_bool(0.8) {
        client::call_kind::SUBMIT
    } else {
        mutator.rng.random()
    };
    let mut frame = fuzz::encode_frame(mutator.rng.random(), kind, &body);
    if mutator.rng.random_bool(0.2) {
        frame[..4].copy_from_slice(&mutator.rng.random::<u32>().to_le_bytes());
    }
    frame
}

/// Builds input from a node of the group, with an old term: a valid greeting, then mutated
/// messages.
fn node_input(mutator: &mut Mutator, known: &[Message], settings: &str, to: u64) -> Vec<u8> {
    let mut bytes = fuzz::greeting_frame(SENDER_NODE_ID, to, settings);
    for call in 1..mutator.rng.random_range(2..8) {
        let Message { kind, body } = mutator.pick(known).clone();
        let other = mutator.pick(known).body.clone();
        let body = if mutator.rng.random_bool(0.2) {
            mutator.random_bytes()
        } else {
            mutator.mutate_bytes(&body, &other)
        };
        let kind = if mutator.rng.random_bool(0.1) {
            mutator.rng.random()
        } else {
            kind
        };
        let frame = fuzz::encode_frame(call, kind, &body);
        bytes.extend(if mutator.rng.random_bool(0.1) {
            mutator.mutate_bytes(&frame, &body)
        } else {
            frame
        });
    }
    bytes
}

/// Returns the settings digest that the nodes of this group expect in a greeting.
fn settings_digest() -> String {
    let dir = tempfile::tempdir().unwrap();
    <ReplicatedStateMachine>::open(dir.path(), node::settings())
        .unwrap()
        .settings_digest()
}

/// Sends bytes and waits briefly for an answer.
async fn send(
    stream: &mut (impl tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin),
    bytes: &[u8],
) {
    // The node may close the connection at any point.
    if stream.write_all(bytes).await.is_ok() && stream.flush().await.is_ok() {
        let mut answer = [0; 4096];
        let _ = tokio::time::timeout(RESPONSE_WAIT, stream.read(&mut answer)).await;
    }
}

struct Fuzzer {
    address: String,
    callers: Vec<Arc<rustls::ClientConfig>>,
    corpus: Vec<SampleRequest>,
    messages: Vec<Message>,
    node: u64,
    as_node: Arc<rustls::ClientConfig>,
    settings: String,
}

impl Fuzzer {
    fn new(group: &NodeGroup, node: u64, identities: &[Principal]) -> Self {
        let config = |principal: &Principal, protocols: &[&[u8]]| {
            let identity = TlsIdentity::read(&group.pki_dir(), principal).unwrap();
            let mut config = identity.client_config().unwrap();
            config.alpn_protocols = protocols.iter().map(|p| p.to_vec()).collect();
            Arc::new(config)
        };
        let mut callers = Vec::new();
        for principal in identities {
            let lists = ALPN_PROTOCOL_LISTS.iter();
            callers.extend(lists.map(|protocols| config(principal, protocols)));
        }
        Self {
            address: group.address(node).to_owned(),
            callers,
            corpus: fuzz::sample_requests(),
            messages: fuzz::sample_messages(SENDER_NODE_ID, 0),
            node,
            as_node: config(&Principal::Node(SENDER_NODE_ID), &[ALPN]),
            settings: settings_digest(),
        }
    }

    async fn connect(&self) -> Option<TcpStream> {
        tokio::time::timeout(Duration::from_secs(5), TcpStream::connect(&self.address))
            .await
            .ok()?
            .ok()
    }

    /// Sends fuzzed bytes over plain TCP, without completing a TLS handshake.
    async fn fuzz_plain_tcp(&self, mutator: &mut Mutator) {
        let Some(mut stream) = self.connect().await else {
            return;
        };
        let name = ServerName::try_from("node-1.picket").unwrap();
        let mut hello = Vec::new();
        let config = mutator.pick(&self.callers).clone();
        rustls::ClientConnection::new(config, name)
            .unwrap()
            .write_tls(&mut hello)
            .unwrap();
        let bytes = match mutator.rng.random_range(0..4) {
            0 => mutator.random_bytes(),
            1 => http1_request(mutator.pick(&self.corpus), "/v1/submit"),
            _ => {
                let other = mutator.random_bytes();
                mutator.mutate_bytes(&hello, &other)
            }
        };
        send(&mut stream, &bytes).await;
    }

    /// Sends fuzzed input inside a TLS session, as a random client or as a node.
    async fn fuzz_inside_tls(&self, mutator: &mut Mutator) {
        let Some(stream) = self.connect().await else {
            return;
        };
        let is_node = mutator.rng.random_bool(0.4);
        let config = if is_node {
            self.as_node.clone()
        } else {
            mutator.pick(&self.callers).clone()
        };
        let speaks_frames = config.alpn_protocols == [client::ALPN];
        let name = ServerName::try_from("localhost").unwrap();
        let connecting = TlsConnector::from(config).connect(name, stream);
        let Ok(Ok(mut stream)) = tokio::time::timeout(Duration::from_secs(10), connecting).await
        else {
            return;
        };
        for _ in 0..mutator.rng.random_range(1..3) {
            let bytes = match () {
                () if is_node => node_input(mutator, &self.messages, &self.settings, self.node),
                () if speaks_frames => {
                    let sample = mutator.pick(&self.corpus).clone();
                    command_frame(mutator, &sample)
                }
                () => client_input(mutator, &self.corpus),
            };
            send(&mut stream, &bytes).await;
        }
    }
}

/// Sends valid requests during the test. Returns how many were served and the longest response
/// time.
async fn send_valid_requests(group: &NodeGroup, until: &AtomicBool) -> (u64, Duration) {
    let timeout_ms = ANSWER_DEADLINE.as_millis() as u64;
    let client = group.client(&operator_principal(), &group.ids(), timeout_ms);
    let client = client.unwrap();
    let (mut served, mut longest) = (0, Duration::ZERO);
    while !until.load(Ordering::Relaxed) {
        let begun = Instant::now();
        let (id, requests) = (format!("good-{served}").into(), Vec::new());
        let answer = client.submit(id, Command::ForgetAnswers { requests });
        answer.await.unwrap();
        client.status().await.unwrap();
        longest = longest.max(begun.elapsed());
        served += 1;
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    (served, longest)
}

fn resident_mb_per_node(group: &NodeGroup) -> Vec<u64> {
    group
        .ids()
        .into_iter()
        .map(|id| fuzz::resident_mb(group.process_id(id)).expect("the process is running"))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs linux")]
async fn nodes_keep_serving_while_sockets_are_fuzzed() {
    fuzz_sockets(768).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs linux, --thorough"]
async fn nodes_keep_serving_through_ten_thousand_inputs() {
    let served = fuzz_sockets(fuzz::input_count(10_000)).await;
    assert!(served > 20 || !picket_test_kit::checks_speed(), "{served}");
}

/// Sends this many inputs. Returns how many valid requests were served meanwhile.
async fn fuzz_sockets(count: u64) -> u64 {
    let identities = [
        Principal::Human("stranger".into()),
        Principal::Node(SENDER_NODE_ID),
    ];
    let callers: Vec<_> = [operator_principal(), identities[0].clone()].into();
    let program = Path::new(env!("CARGO_BIN_EXE_picket-coordinator-chaos"));
    let mut group = NodeGroup::start(program, &callers, None).unwrap();
    wait_until_serving(&group).await.unwrap();
    let seeds = fuzz::seeds();
    println!("seeds {seeds:?}, {count} inputs");
    let per_caller = count / seeds.len() as u64 / CONCURRENT_CALLERS;
    let fuzzers: Vec<_> = [1, 3]
        .map(|node| Arc::new(Fuzzer::new(&group, node, &identities)))
        .into();
    let mut silent = Vec::new();
    for n in 0..IDLE_CONNECTIONS {
        silent.extend(fuzzers[n % fuzzers.len()].connect().await);
    }
    let done = AtomicBool::new(false);
    let begun = Instant::now();
    let mut after_first = None;
    let fuzzing = async {
        for seed in &seeds {
            let mut running = tokio::task::JoinSet::new();
            for caller in 0..CONCURRENT_CALLERS {
                let fuzzer = fuzzers[caller as usize % fuzzers.len()].clone();
                let mut mutator = Mutator::new(seed ^ (caller << 48));
                running.spawn(async move {
                    for n in 0..per_caller {
                        if n % 3 == 0 {
                            fuzzer.fuzz_plain_tcp(&mut mutator).await
                        } else {
                            fuzzer.fuzz_inside_tls(&mut mutator).await
                        }
                    }
                });
            }
            while let Some(ended) = running.join_next().await {
                ended.unwrap();
            }
            let now = resident_mb_per_node(&group);
            println!(
                "seed {seed}: {now:?} MB after {:.0} s",
                begun.elapsed().as_secs_f64()
            );
            let before = after_first.get_or_insert_with(|| now.clone());
            for (mb, before) in now.iter().zip(before.iter()) {
                assert!(
                    *mb < *before + MEMORY_GROWTH_MAX_MB,
                    "seed {seed}: {now:?} MB, {before} MB after the first"
                );
            }
        }
        done.store(true, Ordering::Relaxed);
    };
    let ((), (served, longest)) = tokio::join!(fuzzing, send_valid_requests(&group, &done));
    println!(
        "{served} valid calls served meanwhile, the longest took {:.1} s",
        longest.as_secs_f64()
    );
    assert!(served > 0);
    drop(silent);
    wait_until_serving(&group).await.unwrap();
    group.heal_all_faults().unwrap();
    assert_eq!(group.unexpected_exits, Vec::<String>::new());
    assert_eq!(group.panics(), Vec::<String>::new());
    served
}
