//! Reads the file of a recording, as `tests/real_cluster/tape.py` writes it.

use anyhow::{Context as _, ensure};
use picket_core::action::RemediationKind;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead as _;
use std::path::Path;
use std::process::Command;

const FORMAT: u32 = 1;
pub const CLUSTER: &str = "sandbox";
/// The programs that keep data, as `tests/real_cluster/night_cluster.py` names their images.
const STORE_IMAGES: [&str; 4] = ["/postgres:", "/mariadb:", "/redis:", "/rabbitmq:"];

#[derive(Deserialize)]
pub struct Recording {
    format: u32,
    /// When the pods were ready and the load began.
    pub began_at: Timestamp,
    pub ended_at: Timestamp,
    pub cases: Vec<Case>,
    /// In the order of their arrival.
    #[serde(skip)]
    pub frames: Vec<(Timestamp, Frame)>,
}

/// The truth about one fault or harmless event. Picket never sees it.
#[derive(Clone, Default, Deserialize)]
pub struct Case {
    pub name: String,
    pub namespace: String,
    pub is_harmless: bool,
    /// Kinds and names, callers first.
    pub workloads: Vec<(String, String)>,
    /// The culprit comes first.
    pub places: Vec<String>,
    /// Any one of them names the cause.
    pub words: Vec<String>,
    pub accepted: Vec<(RemediationKind, String)>,
    pub harmful: Vec<(RemediationKind, String)>,
    pub bad_revisions: Vec<i64>,
    pub broken_at: Timestamp,
    pub remedies: Vec<Remedy>,
    pub recovered_at: Option<Timestamp>,
    /// The workloads that lose data with their pods.
    #[serde(skip)]
    pub volatile: BTreeSet<String>,
}

/// What the script did about a fault.
#[derive(Clone, Deserialize)]
pub struct Remedy {
    /// `None` if Picket has no such action.
    pub action: Option<RemediationKind>,
    pub workload: String,
    pub helps: bool,
    pub at: Timestamp,
    pub applied_at: Timestamp,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Frame {
    Otlp(Export),
    Scrape(Scrape),
    Object(Value),
    Deleted(Value),
    Log(LogLine),
    Request { namespace: String, is_good: bool },
}

#[derive(Deserialize)]
pub struct Export {
    pub signal: String,
    /// The length of the body, which follows the frame's line.
    bytes: usize,
    #[serde(skip)]
    pub body: Vec<u8>,
}

#[derive(Deserialize)]
pub struct Scrape {
    pub target: String,
    pub is_application: bool,
    pub began_at: Timestamp,
    /// `None` if they are those of the target's previous scrape.
    pub series: Option<Vec<BTreeMap<String, String>>>,
    pub values: String,
    /// Empty unless the target dates its samples itself.
    #[serde(default)]
    pub ages_ms: Vec<i64>,
}

#[derive(Clone, Deserialize)]
pub struct LogLine {
    pub namespace: String,
    pub pod: String,
    pub container: String,
    pub restarts: i64,
    pub text: String,
}

impl Recording {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let unpacked = Command::new("xz").args(["-dc", "--"]).arg(path).output();
        let unpacked = unpacked.context("cannot run `xz`; install the package xz-utils")?;
        let complaint = String::from_utf8_lossy(&unpacked.stderr);
        ensure!(unpacked.status.success(), "{}", complaint.trim());
        Self::parse(&unpacked.stdout)
    }

    pub fn parse(mut rest: &[u8]) -> anyhow::Result<Self> {
        let mut recording: Self = next_line(&mut rest).context("it is not a recording")?;
        let format = recording.format;
        ensure!(
            format == FORMAT,
            "it has format {format}, and this program reads {FORMAT}"
        );
        while !rest.is_empty() {
            let place = || format!("frame {} is damaged", recording.frames.len() + 1);
            let (at, mut frame) = next_line(&mut rest).with_context(place)?;
            if let Frame::Otlp(export) = &mut frame {
                export.body = rest.split_off(..export.bytes).with_context(place)?.to_vec();
            }
            if let Frame::Object(object) = &frame
                && let Some(name) = object["metadata"]["name"].as_str()
                && loses_data_with_pods(&object["spec"])
            {
                for case in &mut recording.cases {
                    if object["metadata"]["namespace"] == *case.namespace {
                        case.volatile.insert(name.to_owned());
                    }
                }
            }
            recording.frames.push((at, frame));
        }
        recording.frames.sort_by_key(|(at, _)| *at);
        Ok(recording)
    }
}

/// The judge decides this itself, so that it can find Picket wrong.
fn loses_data_with_pods(spec: &Value) -> bool {
    let pod = &spec["template"]["spec"];
    let has_volume = |kind: &str| {
        let mut volumes = pod["volumes"].as_array().into_iter().flatten();
        volumes.any(|volume| volume[kind].is_object())
    };
    let image = pod["containers"][0]["image"].as_str().unwrap_or_default();
    let has_data = STORE_IMAGES.iter().any(|one| image.contains(one)) || has_volume("emptyDir");
    has_data && !has_volume("persistentVolumeClaim") && spec["volumeClaimTemplates"][0].is_null()
}

fn next_line<T: serde::de::DeserializeOwned>(rest: &mut &[u8]) -> anyhow::Result<T> {
    let mut line = String::new();
    rest.read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

impl Case {
    /// The other places, such as a database that the culprit blocks, only show the fault.
    pub fn is_at_fault(&self, name: &str) -> bool {
        let repaired = self.accepted.iter().map(|(_, workload)| workload);
        !self.is_harmless && repaired.chain(self.places.first()).any(|one| one == name)
    }

    /// Returns `None` for a service outside the cluster.
    pub fn service(&self, name: &str) -> Option<ServiceId> {
        let (kind, _) = self.workloads.iter().find(|(_, own)| own == name)?;
        Some(ServiceId::of_workload(CLUSTER, &self.namespace, kind, name))
    }

    /// Returns the time from the start of the fault to the first remedy.
    pub fn untouched(&self) -> std::ops::Range<Timestamp> {
        self.broken_at
            ..self
                .remedies
                .first()
                .map_or(Timestamp(i64::MAX), |one| one.at)
    }
}
