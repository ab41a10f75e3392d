//! Tests that this version opens what released versions stored.

use crate::run::{free_port, picket};
use picket::setup::wiring::Wiring;
use picket_core::config::{Config, Span};
use picket_core::ports::Bus as _;
use picket_inventory::History;
use serde_json::Value;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// The processes of a mesh, which are stopped on drop.
struct MeshProcesses {
    parts: Vec<Child>,
    folder: tempfile::TempDir,
}

impl MeshProcesses {
    /// Unpacks what a released version has stored.
    fn unpack(version: &str) -> Self {
        let data = std::env::var_os("PICKET_DATA").unwrap();
        let folder = tempfile::tempdir().unwrap();
        let tar = Command::new("tar")
            .arg("xJf")
            .arg(Path::new(&data).join(format!("compat/{version}.tar.xz")))
            .arg("-C")
            .arg(folder.path())
            .status();
        assert!(tar.unwrap().success());
        Self {
            parts: Vec::new(),
            folder,
        }
    }

    /// Repeats a command until it succeeds, and returns what it printed.
    fn wait_for_json(&self, args: &[&str]) -> Value {
        let end = Instant::now() + STARTUP_TIMEOUT;
        loop {
            let answer = self.run_command(args);
            if answer.status.success() {
                return serde_json::from_slice(&answer.stdout).unwrap();
            }
            let error = String::from_utf8_lossy(&answer.stderr);
            assert!(Instant::now() < end, "{args:?}: {error}");
        }
    }

    fn start(&mut self, args: &[&str]) {
        let log =
            std::fs::File::create(self.folder.path().join(format!("{}.log", self.parts.len())))
                .unwrap();
        let mut part = picket();
        part.arg("--config")
            .arg(self.folder.path().join("picket.yaml"))
            .args(args)
            .current_dir(self.folder.path())
            .env("PICKET_SUPERVISED", "1");
        let part = part
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        self.parts.push(part);
    }

    fn run_command(&self, args: &[&str]) -> Output {
        picket()
            .arg("--config")
            .arg(self.folder.path().join("picket.yaml"))
            .args(args)
            .current_dir(self.folder.path())
            .output()
            .unwrap()
    }
}

impl Drop for MeshProcesses {
    fn drop(&mut self) {
        self.parts
            .iter_mut()
            .for_each(|part| drop(part.stdin.take()));
        self.parts.iter_mut().for_each(|part| drop(part.wait()));
    }
}

/// Reads the stored configuration, and moves it into this folder and to free ports.
fn relocate_config(folder: &Path) -> Config {
    let file = folder.join("picket.yaml");
    let text = std::fs::read_to_string(&file).unwrap();
    let pki = text
        .lines()
        .find_map(|line| line.trim().strip_prefix("pki_dir: "));
    if let Some(before) = pki.unwrap().strip_suffix("/pki") {
        std::fs::write(&file, text.replace(before, &folder.display().to_string())).unwrap();
    }
    let mut config = picket::setup::config_file::load(&file).unwrap();
    config.mesh.nats_url = format!("nats://127.0.0.1:{}", free_port());
    config
        .mesh
        .coordinators
        .values_mut()
        .for_each(|address| *address = format!("127.0.0.1:{}", free_port()));
    std::fs::write(&file, serde_saphyr::to_string(&config).unwrap()).unwrap();
    config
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
    let mut mesh = MeshProcesses::unpack("a9c6639");
    let config = relocate_config(mesh.folder.path());
    let data = mesh.folder.path().join("data/nats").display().to_string();
    let topics =
        stored_topics(&Path::new(&data).join("jetstream/jetstream/$G/streams/PICKET_TOPICS/msgs"));
    mesh.start(&[
        "bus",
        "--data",
        &data,
        "--port",
        config.mesh.nats_url.rsplit(':').next().unwrap(),
    ]);
    for id in config.mesh.coordinators.keys() {
        mesh.start(&["coordinator", "--id", &id.to_string()]);
    }
    let phases = mesh.wait_for_json(&["phase", "show", "--json"]);
    assert_eq!(
        (
            &phases["sre"]["state"]["phase"],
            &phases["sre"]["state"]["episodes"]
        ),
        (&"autonomous".into(), &12.into()),
        "{phases:#}"
    );
    republish_topics(&mesh.folder.path().join("picket.yaml"), topics);
    let incidents: Vec<Value> =
        serde_json::from_slice(&mesh.run_command(&["incident", "ls", "--json"]).stdout).unwrap();
    assert!(
        incidents
            .iter()
            .any(|record| record["incident"]["id"] == "inc-sre-6b09-west-9"),
        "{} incidents",
        incidents.len()
    );
    let audit = mesh.run_command(&["audit", "verify"]);
    assert!(
        audit.status.success(),
        "{}",
        String::from_utf8_lossy(&audit.stdout)
    );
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
    assert_gives_stored_answers(&mut MeshProcesses::unpack("408cc86e"));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_third_format() {
    let mut mesh = MeshProcesses::unpack("53310f7c");
    assert_gives_stored_answers(&mut mesh);
    let folder = mesh.folder.path().join("data/observer-sandbox");
    let stored = std::fs::read_to_string(folder.join("history.jsonl")).unwrap();
    let history = History::restore(stored.as_bytes(), Default::default()).unwrap();
    let mut saved = Vec::new();
    history.save(&mut saved).unwrap();
    let changes = |text: &str| text.matches("\n{\"change\":").count();
    assert_eq!(changes(str::from_utf8(&saved).unwrap()), changes(&stored));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_fourth_format() {
    assert_gives_stored_answers(&mut MeshProcesses::unpack("18c3b9c6"));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_fifth_format() {
    assert_gives_stored_answers(&mut MeshProcesses::unpack("5072c64b"));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_sixth_format() {
    assert_gives_stored_answers(&mut MeshProcesses::unpack("4e01707e"));
}

#[test]
#[ignore = "needs PICKET_DATA, nats-server"]
fn gives_the_answers_of_the_seventh_format() {
    let mut mesh = MeshProcesses::unpack("c208dfe2");
    assert_gives_stored_answers(&mut mesh);
    let stored = std::fs::read(mesh.folder.path().join("answers/report.json")).unwrap();
    let stored: Value = serde_json::from_slice(&stored).unwrap();
    let report = mesh.wait_for_json(&["report", "--since", "3650d", "--json"]);
    for count in ["pages", "incidents", "repairs"] {
        assert_eq!(report[count], stored[count], "{count}");
    }
}

fn assert_gives_stored_answers(mesh: &mut MeshProcesses) {
    let folder = mesh.folder.path().to_owned();
    let answer = |name: &str| std::fs::read(folder.join("answers").join(name)).unwrap();
    let json = |name: &str| serde_json::from_slice::<Value>(&answer(name)).unwrap();
    let mut config = relocate_config(&folder);
    // The sample gets older every day.
    config.store.keep_incidents = Span::from_s(3_650 * 86_400);
    config.mesh.dashboard_listen = format!("127.0.0.1:{}", free_port());
    let unused = format!("127.0.0.1:{}", free_port());
    let write = |config: &Config| {
        let text = serde_saphyr::to_string(config).unwrap();
        std::fs::write(folder.join("picket.yaml"), text).unwrap();
    };
    write(&config);
    let port = config.mesh.nats_url.rsplit(':').next().unwrap();
    mesh.start(&["bus", "--data", "data/nats", "--port", port]);
    mesh.start(&["coordinator", "--id", "1"]);
    let phases = mesh.wait_for_json(&["phase", "show", "--json"]);
    for (agent, old) in json("phase-show.json").as_object().unwrap() {
        let (new, mut old) = (&phases[agent]["state"], old["state"].clone());
        // The coordinator's clock has moved on since the sample was taken.
        let (today, then) = (&new["groups"]["day"], &mut old["groups"]["day"]);
        assert!(today.as_i64().unwrap() >= then.as_i64().unwrap());
        then.clone_from(today);
        assert_contains(new, &old, agent);
    }
    let policy = mesh.wait_for_json(&["policy", "show"]);
    assert_contains(&policy, &json("policy-show.yaml"), "policy");
    let file = folder
        .join("answers/policy-show.yaml")
        .display()
        .to_string();
    let checked = mesh.wait_for_json(&["policy", "check", &file, "--json"]);
    assert_contains(&checked, &json("policy-show.yaml"), "policy file");
    mesh.wait_for_json(&["incident", "ls", "--json"]);
    mesh.start(&["dashboard"]);
    let incidents = mesh.wait_for_json(&["incident", "ls", "--since", "3650d", "--json"]);
    for old in json("incident-ls.json").as_array().unwrap() {
        let id = &old["incident"]["id"];
        let mut all = incidents.as_array().unwrap().iter();
        let new = all.find(|new| new["incident"]["id"] == *id);
        let new = new.unwrap_or_else(|| panic!("{id} is missing"));
        // The mesh ran on for some seconds after it had given its answers.
        if old["incident"]["status"] == "resolved" {
            assert_contains(new, &with_offer_in_todays_form(old), &id.to_string());
        }
    }
    assert!(mesh.run_command(&["audit", "verify"]).status.success());
    assert!(mesh.run_command(&["audit", "export"]).stdout == answer("audit-export.jsonl"));

    config.mesh.coordinators = [(2, unused)].into();
    write(&config);
    let restored = mesh.run_command(&["restore", "coordinator.backup", "--id", "2"]);
    assert!(restored.status.success(), "{restored:?}");
    mesh.start(&["coordinator", "--id", "2"]);
    let policy = mesh.wait_for_json(&["policy", "show"]);
    assert_contains(&policy["limits"], &json("policy-show.yaml")["limits"], "");
}
