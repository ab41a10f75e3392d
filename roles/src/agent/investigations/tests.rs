//! Measures what investigations cost a real NATS server. Each is about a new workload without
//! telemetry, and so leaves more topics on the bus.

use super::*;
use picket_adapters::clock::wall_clock;
use picket_core::action::Digest;
use picket_core::action_query::ActionAnswer;
use picket_core::config::Diagnostics;
use picket_core::facts::{ClusterFacts, ServiceFacts};
use picket_core::ids::ServiceId;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::InvestigationEnd;
use picket_core::lookup::{Findings, LookupAnswer};
use picket_core::opinion::{ModelReply, ModelRequest};
use picket_core::ports::{ModelClient, Readings};
use picket_core::topics::{self, PublishedFacts, PublishedService};
use picket_nats::StreamSettings;
use picket_nats::server::{NatsChild, spawn};
use serde_json::json;
use std::collections::BTreeMap;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const CLUSTER: &str = "east";
const BATCH: usize = 20;
const PAUSE: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(300);

struct FindsNothing;

impl ModelClient for FindsNothing {
    fn model(&self) -> &'static str {
        "scripted"
    }

    async fn ask(&self, _: &Digest, _: ModelRequest) -> ModelReply {
        let answer = json!({ "found": false, "cause": "Nothing stands out." });
        ModelReply::new(Ok(answer.to_string()), None)
    }
}

/// What one batch of investigations has cost.
#[derive(Debug, Default)]
struct Cost {
    reads: usize,
    consumers: usize,
    resident_mb: usize,
}

/// Sees the requests to JetStream, as any subscriber can.
struct Tap(BufReader<TcpStream>);

impl Tap {
    async fn open(server: &NatsChild) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", server.port())).await;
        let mut tap = Self(BufReader::new(stream.unwrap()));
        let hello = b"CONNECT {\"verbose\":false}\r\nSUB $JS.API.> 1\r\n";
        tap.0.write_all(hello).await.unwrap();
        tap.add_to(&mut Cost::default()).await;
        tap
    }

    /// Counts the requests since the last call.
    async fn add_to(&mut self, cost: &mut Cost) {
        self.0.write_all(b"PING\r\n").await.unwrap();
        loop {
            let mut line = String::new();
            assert!(self.0.read_line(&mut line).await.unwrap() > 0);
            cost.reads += usize::from(line.starts_with("MSG $JS.API.DIRECT.GET"));
            cost.consumers += usize::from(line.starts_with("MSG $JS.API.CONSUMER.CREATE"));
            match line.trim_end() {
                "PING" => self.0.write_all(b"PONG\r\n").await.unwrap(),
                "PONG" => return,
                _ => {}
            }
        }
    }
}

fn resident_mb(server: &NatsChild) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:"));
    let kilobytes = line.unwrap().split_whitespace().nth(1).unwrap();
    kilobytes.parse::<usize>().unwrap() / 1024
}

/// Stands in for the observer and the SRE agent.
async fn answer_queries(bus: JetStreamBus) {
    let (mut of_lookups, mut of_actions) = (0, 0);
    loop {
        let lookups = topics::LOOKUP.all().read_new(&bus, &mut of_lookups).await;
        for lookup in lookups.unwrap() {
            let topic = topics::LOOKUP_ANSWER.at(lookup.slot());
            let found = Ok(Findings {
                lines: vec!["3 times: the request to the database has timed out".to_owned(); 40],
                ..Findings::default()
            });
            let answer = LookupAnswer { lookup, found };
            topic.put(&bus, &answer).await.unwrap();
        }
        let queries = topics::ACTION_QUERY.all();
        for query in queries.read_new(&bus, &mut of_actions).await.unwrap() {
            let answer: ActionAnswer = Err("it is not possible".to_owned());
            let topic = topics::ACTION_ANSWER.at(query.key());
            topic.put(&bus, &answer).await.unwrap();
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Publishes what the observer knows of the workloads, and an incident that pages for each.
async fn open_incidents(bus: &JetStreamBus, services: &[ServiceId]) {
    let now = wall_clock();
    let report = PublishedFacts {
        facts: ClusterFacts {
            cluster: CLUSTER.into(),
            echo: now,
            ..ClusterFacts::default()
        },
        readings: BTreeMap::new(),
        services_apart: true,
        deleted_namespaces: Default::default(),
    };
    let topic = topics::FACTS.of(&CLUSTER.into());
    topic.put(bus, &report).await.unwrap();
    for service in services {
        let published = PublishedService {
            service: service.clone(),
            facts: Some(ServiceFacts::default()),
            readings: Readings::default(),
        };
        let topic = topics::SERVICE.of_service(service);
        topic.put(bus, &published).await.unwrap();
        let record = json!({ "needs_person_since": now, "incident": {
            "id": service.name, "agent": "sre", "fingerprint": "", "service": service,
            "services": [service], "severity": 3, "opened_at": now, "onset": now,
            "updated_at": now, "status": "open", "anomalies": [], "subgraph": [],
        }});
        let record: IncidentRecord = serde_json::from_value(record).unwrap();
        let topic = topics::INCIDENT.at(&service.name);
        topic.put(bus, &record).await.unwrap();
    }
}

/// Runs `count` investigations, and returns the cost of each batch.
async fn measure(count: usize, has_index: bool) -> Vec<Cost> {
    let folder = tempfile::tempdir().unwrap();
    let server = spawn(folder.path(), 0).unwrap();
    let bus = JetStreamBus::connect(&server.url(), StreamSettings::default()).await;
    let bus = bus.unwrap();
    let workload = |number| ServiceId::new(CLUSTER, "shop", &format!("cart-{number}"));
    let services: Vec<_> = (0..count).map(workload).collect();
    let others = bus.clone().with_index();
    let answering = tokio::spawn(answer_queries(others.clone()));
    let bus = if has_index { bus.with_index() } else { bus };
    let sources = BusSources::new(bus.clone(), Arc::new(wall_clock));
    let mut desk = Investigations::new(
        &Diagnostics::default(),
        &[AgentKind::Sre],
        vec![FindsNothing],
        bus,
        Arc::new(sources),
        Arc::new(|_: &str| Vec::new()),
    );
    let mut tap = Tap::open(&server).await;
    let (mut costs, mut revision) = (Vec::new(), 0);
    for batch in services.chunks(BATCH) {
        open_incidents(&others, batch).await;
        let (started, mut cost, mut answered) = (tokio::time::Instant::now(), Cost::default(), 0);
        while answered < batch.len() {
            assert!(started.elapsed() < PATIENCE, "{answered} have ended");
            desk.step(&[CLUSTER.into()], false).await.unwrap();
            tokio::time::sleep(PAUSE).await;
            let published = topics::INVESTIGATION.all().read_new(&others, &mut revision);
            let runs = published.await.unwrap().map(|found| found.investigation);
            for run in runs.filter(|run| run.end == InvestigationEnd::Answered) {
                let actions = run.steps.iter().find(|step| step.tool == "actions");
                assert!(actions.is_some_and(|step| !step.failed), "{run:?}");
                answered += 1;
            }
            tap.add_to(&mut cost).await;
            cost.resident_mb = cost.resident_mb.max(resident_mb(&server));
        }
        println!("after {}: {cost:?}", (costs.len() + 1) * BATCH);
        costs.push(cost);
    }
    answering.abort();
    costs
}

/// The number of polls depends on the machine's speed. Reading a whole family of topics again
/// would multiply the reads, and need consumers, whose memory nats-server 2.9 is slow to free.
fn assert_constant(early: &Cost, late: &Cost) {
    assert!(early.reads > BATCH, "the tap sees nothing: {early:?}");
    assert!(late.reads < 2 * early.reads, "{early:?}, then {late:?}");
    assert_eq!(late.consumers, 0, "{late:?}");
}

/// Without an index, as when it has fallen behind.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn an_investigation_reads_no_answer_of_an_earlier_one() {
    let costs = measure(4 * BATCH, false).await;
    assert_constant(&costs[0], &costs[3]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, --thorough"]
async fn memory_of_the_bus_stays_flat_over_500_investigations() {
    let costs = measure(500, true).await;
    let (early, late) = (&costs[4], costs.last().unwrap());
    assert_constant(early, late);
    assert!(late.resident_mb < early.resident_mb + 50, "{costs:?}");
}
