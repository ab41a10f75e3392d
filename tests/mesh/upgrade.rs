//! Tests that this version opens what released versions stored.

use crate::run::{free_port, picket};
use picket::wiring::Wiring;
use picket_core::config::Config;
use picket_core::ports::Bus as _;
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
    fn start(&mut self, args: &[&str]) {
        let log =
            std::fs::File::create(self.folder.path().join(format!("{}.log", self.parts.len())))
                .unwrap();
        let mut part = picket();
        part.arg("--config")
            .arg(self.folder.path().join("picket.yaml"))
            .args(args)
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
    let before = text
        .lines()
        .find_map(|line| line.trim().strip_prefix("pki_dir: "))
        .unwrap()
        .trim_end_matches("/pki")
        .to_owned();
    std::fs::write(&file, text.replace(&before, &folder.display().to_string())).unwrap();
    let mut config = picket::config_file::load(&file).unwrap();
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
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn resumes_from_first_release_data() {
    let archive =
        Path::new(&std::env::var_os("PICKET_DATA").unwrap()).join("compat/a9c6639.tar.xz");
    let mut mesh = MeshProcesses {
        parts: Vec::new(),
        folder: tempfile::tempdir().unwrap(),
    };
    assert!(
        Command::new("tar")
            .arg("xJf")
            .arg(archive)
            .arg("-C")
            .arg(mesh.folder.path())
            .status()
            .unwrap()
            .success()
    );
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
    let end = Instant::now() + STARTUP_TIMEOUT;
    let phases = loop {
        let answer = mesh.run_command(&["phase", "show", "--json"]);
        if answer.status.success() {
            break serde_json::from_slice::<Value>(&answer.stdout).unwrap();
        }
        assert!(
            Instant::now() < end,
            "{}",
            String::from_utf8_lossy(&answer.stderr)
        );
    };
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
