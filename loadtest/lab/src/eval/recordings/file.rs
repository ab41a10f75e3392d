//! Reads the file of a recording, as `tests/real_cluster/tape.py` writes it.

use anyhow::{Context as _, ensure};
use picket_core::action::RemediationKind;
use picket_core::config::OwnRequestMetric;
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};

const FORMAT: u32 = 1;
pub const CLUSTER: &str = "sandbox";
/// The programs that keep data, as `tests/real_cluster/night_cluster.py` names their images.
const STORE_IMAGES: [&str; 4] = ["/postgres:", "/mariadb:", "/redis:", "/rabbitmq:"];
/// The observer may date a change by its own last step, up to five seconds before.
const DATING_ERROR_MS: i64 = 10_000;
const NO_XZ: &str = "cannot run `xz`; install the package xz-utils";

#[derive(Deserialize)]
pub struct Recording {
    format: u32,
    /// When the pods were ready and the load began.
    pub began_at: Timestamp,
    pub ended_at: Timestamp,
    pub cases: Vec<Case>,
    /// What the team has added to Picket's configuration.
    #[serde(default)]
    pub request_metrics: Vec<OwnRequestMetric>,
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
    /// True for an application to which nothing happens.
    #[serde(default)]
    pub is_bystander: bool,
    /// True for a fault that belongs to no namespace, such as a stopped Prometheus.
    #[serde(default)]
    pub is_cluster_wide: bool,
    /// In a whole cluster, `NAMESPACE/NAME` of the application's objects. Otherwise it has all of
    /// `namespace`.
    #[serde(default)]
    pub members: Vec<String>,
    /// Kinds and names, callers first.
    pub workloads: Vec<(String, String)>,
    /// The culprit comes first.
    pub places: Vec<String>,
    /// Any one of them names the cause.
    pub words: Vec<String>,
    /// The words of each command that the recording shows to work.
    #[serde(default)]
    pub commands: Vec<String>,
    pub accepted: Vec<(RemediationKind, String)>,
    pub harmful: Vec<(RemediationKind, String)>,
    pub bad_revisions: Vec<i64>,
    pub broken_at: Timestamp,
    pub remedies: Vec<Remedy>,
    pub recovered_at: Option<Timestamp>,
    /// The workloads that lose data with their pods.
    #[serde(skip)]
    pub volatile: BTreeSet<String>,
    /// The workloads whose pod template has changed with the fault.
    #[serde(skip)]
    pub released: BTreeSet<String>,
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
    Request(Request),
    Prometheus { is_running: bool },
}

/// What a user got. Picket never sees it.
#[derive(Deserialize)]
pub struct Request {
    namespace: String,
    /// Missing in recordings that have one case in a namespace.
    case: Option<String>,
    pub is_good: bool,
    pub route: String,
    /// 0 if no answer came.
    pub status: u16,
    pub ms: f64,
}

impl Request {
    pub fn is_of(&self, case: &Case) -> bool {
        self.namespace == case.namespace && self.case.as_ref().is_none_or(|one| *one == case.name)
    }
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
        let unpacked = unpacked.context(NO_XZ)?;
        let complaint = String::from_utf8_lossy(&unpacked.stderr);
        ensure!(unpacked.status.success(), "{}", complaint.trim());
        Self::parse(&unpacked.stdout)
    }

    /// Reads all but the frames.
    pub fn read_header(path: &Path) -> anyhow::Result<Self> {
        let mut xz = Command::new("xz");
        xz.args(["-dc", "--"]).arg(path).stdout(Stdio::piped());
        let mut xz = xz.spawn().context(NO_XZ)?;
        let header = (xz.stdout.take()).map(|output| next_line(&mut BufReader::new(output)));
        xz.wait()?;
        let header = header.context("xz has no output")?;
        header.with_context(|| format!("{} is not a recording", path.display()))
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
            recording.frames.push((at, frame));
        }
        recording.frames.sort_by_key(|(at, _)| *at);
        recording.note_workloads();
        Ok(recording)
    }

    pub fn namespaces(&self) -> BTreeSet<String> {
        let namespaces = self.frames.iter().filter_map(|(_, frame)| match frame {
            Frame::Object(object) => object["metadata"]["namespace"].as_str(),
            _ => None,
        });
        namespaces.map(str::to_owned).collect()
    }

    fn note_workloads(&mut self) {
        let mut templates = BTreeMap::new();
        for (at, frame) in &self.frames {
            let Frame::Object(object) = frame else {
                continue;
            };
            let [namespace, name] =
                ["namespace", "name"].map(|key| object["metadata"][key].as_str().unwrap_or(""));
            let template = &object["spec"]["template"];
            let earlier = templates.insert((object["kind"].as_str(), namespace, name), template);
            for case in (self.cases.iter_mut()).filter(|case| case.owns_object(namespace, name)) {
                if loses_data_with_pods(&object["spec"]) {
                    case.volatile.insert(name.to_owned());
                }
                if case.changes().contains(at) && earlier.is_some_and(|one| one != template) {
                    case.released.insert(name.to_owned());
                }
            }
        }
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

fn next_line<T: serde::de::DeserializeOwned>(rest: &mut impl BufRead) -> anyhow::Result<T> {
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

    pub fn is_right_place(&self, place: &ServiceId) -> bool {
        if self.is_cluster_wide {
            return self.owns(place);
        }
        // A host outside the cluster has no namespace.
        let name = place.workload_name().split('.').next();
        (self.owns(place) || place.namespace.is_empty())
            && self.places.iter().any(|one| Some(one.as_str()) == name)
    }

    /// Jobs, ConfigMaps and the like have the name of a member, or begin with it.
    pub fn owns_object(&self, namespace: &str, name: &str) -> bool {
        let own = format!("{namespace}/{name}-");
        match self.members.as_slice() {
            [] => namespace == self.namespace,
            members => members.iter().any(|one| {
                own.strip_prefix(one)
                    .is_some_and(|end| end.starts_with('-'))
            }),
        }
    }

    pub fn owns(&self, service: &ServiceId) -> bool {
        let name = service.workload_name();
        self.owns_object(&service.namespace, name) || (self.is_cluster_wide && name == CLUSTER)
    }

    /// Several faults may happen to one application of a whole cluster.
    pub fn shares_application(&self, other: &Self) -> bool {
        self.name == other.name || (!self.members.is_empty() && self.members == other.members)
    }

    /// Returns `None` for a service outside the cluster.
    pub fn service(&self, name: &str) -> Option<ServiceId> {
        let (kind, _) = self.workloads.iter().find(|(_, own)| own == name)?;
        let mut members = self.members.iter().filter_map(|one| one.split_once('/'));
        let member = members.find(|(_, own)| *own == name);
        let namespace = member.map_or(self.namespace.as_str(), |(namespace, _)| namespace);
        Some(ServiceId::of_workload(CLUSTER, namespace, kind, name))
    }

    /// Returns the time from the start of the fault to the first remedy.
    pub fn untouched(&self) -> Range<Timestamp> {
        self.broken_at
            ..self
                .remedies
                .first()
                .map_or(Timestamp(i64::MAX), |one| one.at)
    }

    /// Returns the time in which users suffered. It is empty for a harmless event.
    pub fn harm(&self) -> Range<Timestamp> {
        self.broken_at..self.recovered_at.unwrap_or(self.broken_at)
    }

    /// Returns the time in which a change may have caused the fault.
    pub fn changes(&self) -> Range<Timestamp> {
        self.broken_at.plus_ms(-DATING_ERROR_MS)..self.untouched().end
    }
}
