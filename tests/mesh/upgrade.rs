//! Tests that this version opens what released versions stored.

use crate::json::{item, items, text};
use picket::setup::wiring::{CLOCK_VARIABLE, Wiring};
use picket_adapters::clock::RunClock;
use picket_core::config::{Config, Span};
use picket_core::ports::Bus as _;
use picket_core::time::Timestamp;
use picket_inventory::History;
use picket_test_kit::{Launcher, Run as _, free_address};
use serde_json::Value;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// Unpacks what a released version has stored, and moves its configuration to free ports.
fn unpack(version: &str) -> (Launcher, Config) {
    let data = std::env::var_os("PICKET_DATA").unwrap();
    let archive = Path::new(&data).join(format!("compat/{version}.tar.xz"));
    let mesh = Launcher::default();
    mesh.command("tar", "xJf").arg(archive).succeeds();
    let text = mesh.read("picket.yaml");
    let mut lines = text.lines();
    let pki = lines.find_map(|line| line.trim().strip_prefix("pki_dir: "));
    if let Some(before) = pki.unwrap().strip_suffix("/pki") {
        let folder = mesh.folder().to_str().unwrap();
        mesh.write("picket.yaml", text.replace(before, folder));
    }
    let mut config = picket::setup::config_file::load(&mesh.config_path()).unwrap();
    config.mesh.nats_url = format!("nats://{}", free_address());
    config.mesh.dashboard_listen = free_address();
    for address in config.mesh.coordinators.values_mut() {
        *address = free_address();
    }
    // The sample gets older every day.
    config.store.keep_incidents = Span::from_s(3_650 * 86_400);
    mesh.write("picket.yaml", serde_saphyr::to_string(&config).unwrap());
    (mesh, config)
}

fn start_bus_and_nodes(mesh: &Launcher, config: &Config) {
    let (_, port) = config.mesh.nats_url.rsplit_once(':').unwrap();
    let bus = format!("bus --data data/nats --port {port}");
    mesh.start_supervisor("bus", &mut mesh.picket(&bus));
    for id in config.mesh.coordinators.keys() {
        let node = format!("coordinator --id {id}");
        mesh.start(&format!("node-{id}"), &mut mesh.picket(&node));
    }
}

/// Repeats a command until it succeeds, and returns what it printed.
fn wait_for_json(mesh: &Launcher, line: &str) -> Value {
    mesh.picket(line).eventually_succeeds().json()
}

/// Returns the topics and values in the blocks of a JetStream stream, oldest first.
///
/// A record has its length (4 bytes), sequence number (8), time (8), subject length (2), subject, value and checksum (8).
fn stored_topics(blocks: &Path) -> Vec<(String, Vec<u8>)> {
    let bytes = ["1.blk", "2.blk"]
        .map(|block| std::fs::read(blocks.join(block)).unwrap())
        .concat();
    let (mut rest, mut topics) = (bytes.as_slice(), Vec::new());
    while let Some(length) = rest.first_chunk() {
        let record = rest
            .split_off(..u32::from_le_bytes(*length) as usize)
            .unwrap();
        let subject_length = u16::from_le_bytes([record[20], record[21]]);
        let (subject, value) = record[22..record.len() - 8].split_at(subject_length.into());
        // Deleted records have no subject.
        if let Some(topic) = str::from_utf8(subject).unwrap().strip_prefix("topics.") {
            topics.push((topic.to_owned(), value.to_vec()));
        }
    }
    topics
}

/// The sample is older than the week for which the bus keeps topics, so the server drops them when it opens the stream. This stores the same bytes again.
#[tokio::main(flavor = "current_thread")]
async fn republish_topics(config: &Path, topics: Vec<(String, Vec<u8>)>) {
    let bus = Wiring::load(config).unwrap().connect_bus().await.unwrap();
    for (topic, value) in topics {
        bus.put(&topic, value).await.unwrap();
    }
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn resumes_from_first_release_data() {
    let (mesh, config) = unpack("a9c6639");
    let stream = "data/nats/jetstream/jetstream/$G/streams/PICKET_TOPICS/msgs";
    let topics = stored_topics(&mesh.path(stream));
    start_bus_and_nodes(&mesh, &config);
    let state = &wait_for_json(&mesh, "phase show --json")["sre"]["state"];
    assert_eq!(state["phase"], "autonomous", "{state:#}");
    assert_eq!(state["episodes"], 12, "{state:#}");
    republish_topics(&mesh.config_path(), topics);
    let incidents = mesh.picket("incident ls --json").json();
    item(&incidents, "/incident/id", "inc-sre-6b09-west-9");
    mesh.picket("audit verify").succeeds();
}

/// Earlier releases showed an offer as an abstention. Its cause and action must stay.
fn with_offer_in_todays_form(record: &Value) -> Value {
    let mut record = record.clone();
    let why = record["diagnosis"]["verdict"]["why"].clone();
    if why["reason"] == "offered" {
        let reasons = if why["cause"] == "mitigation" {
            serde_json::json!([])
        } else {
            serde_json::json!([{"reason": "doubt"}])
        };
        record["diagnosis"]["verdict"] = serde_json::json!({
            "verdict": "cause",
            "cause": why["cause"],
            "action": why["action"],
            "approval_reasons": reasons,
        });
    }
    record
}

/// Asserts that `new` has everything that `old` has. It may have further keys.
fn assert_contains(new: &Value, old: &Value, path: &str) {
    match (new, old) {
        (Value::Object(_), Value::Object(old)) => old
            .iter()
            .for_each(|(key, old)| assert_contains(&new[key], old, &format!("{path}/{key}"))),
        (Value::Array(new), Value::Array(old)) if new.len() == old.len() => new
            .iter()
            .zip(old)
            .for_each(|(new, old)| assert_contains(new, old, path)),
        _ => assert_eq!(new, old, "{path}"),
    }
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_second_format() {
    assert_gives_stored_answers("408cc86e");
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_third_format() {
    let mesh = assert_gives_stored_answers("53310f7c");
    let stored = mesh.read("data/observer-sandbox/history.jsonl");
    assert!(!stored.is_empty());
    let history = History::restore(stored.as_bytes(), Default::default()).unwrap();
    let mut saved = Vec::new();
    history.save(&mut saved).unwrap();
    let changes = |text: &str| text.matches("\n{\"change\":").count();
    assert_eq!(changes(str::from_utf8(&saved).unwrap()), changes(&stored));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_fourth_format() {
    assert_gives_stored_answers("18c3b9c6");
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_fifth_format() {
    assert_gives_stored_answers("5072c64b");
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_sixth_format() {
    assert_gives_stored_answers("4e01707e");
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_seventh_format() {
    let mesh = assert_gives_stored_answers("c208dfe2");
    let stored: Value = serde_json::from_str(&mesh.read("answers/report.json")).unwrap();
    let report = wait_for_json(&mesh, "report --since 3650d --json");
    for count in ["pages", "incidents", "repairs"] {
        assert_eq!(report[count], stored[count], "{count}");
    }
}

/// Asks a node whose clock shows the sample's time. At today's, the actions that nobody has judged
/// count as wrong, which demotes an agent.
fn phases_when_stored(mesh: &Launcher) -> Value {
    let answer = mesh.path("answers/phase-show.json").metadata().unwrap();
    let clock = RunClock::new(Timestamp(answer.mtime() * 1_000), 1.0);
    let mut node = mesh.picket("coordinator --id 1");
    mesh.start("then", node.env(CLOCK_VARIABLE, clock.to_env_string()));
    let phases = wait_for_json(mesh, "phase show --json");
    mesh.kill("then");
    phases
}

/// Returns the mesh, which still runs.
fn assert_gives_stored_answers(version: &str) -> Launcher {
    let (mesh, mut config) = unpack(version);
    let answer = |name: &str| std::fs::read_to_string(mesh.path("answers").join(name)).unwrap();
    let json = |name: &str| serde_json::from_str::<Value>(&answer(name)).unwrap();
    let phases = phases_when_stored(&mesh);
    start_bus_and_nodes(&mesh, &config);
    for (agent, old) in json("phase-show.json").as_object().unwrap() {
        let (new, mut old) = (&phases[agent]["state"], old["state"].clone());
        // The coordinator's clock has moved on since the sample was taken.
        let (today, then) = (&new["groups"]["day"], &mut old["groups"]["day"]);
        assert!(today.as_i64().unwrap() >= then.as_i64().unwrap());
        then.clone_from(today);
        assert_contains(new, &old, agent);
    }
    let policy = json("policy-show.yaml");
    assert_contains(&wait_for_json(&mesh, "policy show"), &policy, "policy");
    let checked = wait_for_json(&mesh, "policy check answers/policy-show.yaml --json");
    assert_contains(&checked, &policy, "policy file");
    wait_for_json(&mesh, "incident ls --json");
    mesh.start("dashboard", &mut mesh.picket("dashboard"));
    let incidents = wait_for_json(&mesh, "incident ls --since 3650d --json");
    for old in items(&json("incident-ls.json")) {
        let id = text(&old["incident"]["id"]);
        let new = item(&incidents, "/incident/id", id);
        // The mesh ran on for some seconds after it had given its answers.
        if old["incident"]["status"] == "resolved" {
            assert_contains(new, &with_offer_in_todays_form(old), id);
        }
    }
    mesh.picket("audit verify").succeeds();
    assert!(mesh.picket("audit export").succeeds() == answer("audit-export.jsonl"));

    config.mesh.coordinators = [(2, free_address())].into();
    mesh.write("picket.yaml", serde_saphyr::to_string(&config).unwrap());
    mesh.picket("restore coordinator.backup --id 2").succeeds();
    mesh.start("restored", &mut mesh.picket("coordinator --id 2"));
    let restored = wait_for_json(&mesh, "policy show");
    assert_contains(&restored["limits"], &policy["limits"], "restored");
    mesh
}
