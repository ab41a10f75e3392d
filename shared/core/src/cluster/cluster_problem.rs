//! Problems that a cluster's API shows without any telemetry, and failures that follow a change.

use crate::anomaly::{Anomaly, Symptom};
use crate::change::Suspect;
use crate::ids::ServiceId;
use crate::redact::Redacted;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Names the series of pods that are ready, but unavailable to their callers. Like the name of a
/// metric it is stored, and never changes.
pub const UNREACHED_PODS_SERIES: &str = "ready pods that their requests reach";

#[must_use]
pub fn is_about_unreached_pods(anomaly: &Anomaly) -> bool {
    anomaly.series == UNREACHED_PODS_SERIES
}

/// The impact of a problem, worst first.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Impact {
    /// No pod of the workload is ready.
    Down,
    /// Some pods are missing.
    Degraded,
    /// The workload works, but it will stop soon or keeps being interrupted.
    AtRisk,
}

/// A problem of a workload, or of an object that workloads depend on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClusterProblem {
    pub workload: ServiceId,
    /// The other workloads that fail because of it, such as those behind a Gateway. Their teams get
    /// its page too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<ServiceId>,
    /// The kind of problem, named as in `kubectl` if possible.
    pub reason: String,
    /// The matching symptom in the agents' catalogue, if there is one.
    pub symptom: Option<Symptom>,
    pub impact: Impact,
    /// A description in one sentence.
    pub summary: String,
    /// Supporting facts: earlier changes, and symptoms elsewhere.
    pub evidence: Vec<String>,
    /// The recommended next step for the on-call engineer.
    pub next_step: String,
    /// When the problem started, as far as the cluster shows.
    pub since: Timestamp,
    /// True if the problem already existed when Picket first read the cluster.
    pub was_there_before: bool,
    /// True if the last scan did not find it. It stays listed for a minute, in case it returns.
    pub has_ended: bool,
    /// The facts behind the sentences. Agents get them in `Readings::api`.
    #[serde(skip)]
    pub facts: Option<Box<ApiFacts>>,
}

impl ClusterProblem {
    #[must_use]
    pub fn is_lost_metrics(&self) -> bool {
        self.workload.is_metrics()
    }
}

/// What the cluster's API says is wrong with a workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApiFacts {
    /// One sentence. A message of the cluster or of a program may follow a colon.
    pub summary: String,
    /// What this kind of problem means, for a page whose title has said all of the summary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meaning: Option<String>,
    /// Set if the summary is about pods.
    pub pods: Option<PodFacts>,
    /// Earlier changes, and symptoms elsewhere.
    pub remarks: Vec<String>,
    /// The remark on the most suspect change.
    pub change: Option<String>,
    /// The last messages of a container that ended, oldest first. They end with its error.
    pub output: Vec<Redacted>,
    pub next: Option<Advice>,
    /// True if only the conditions of a Gateway show the problem. Its proxy may still serve.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_gateway_condition: bool,
    /// True for a certificate that was valid and has expired. Unlike one that was never issued, it
    /// is an outage.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_expired: bool,
    /// True if the last scan did not find the problem, so that these facts are about the past.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
    /// False in the records of earlier releases, whose sentences are masked on reading.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_masked: bool,
}

impl ApiFacts {
    /// Returns the last message of the output that is more than a farewell such as `Exiting`.
    #[must_use]
    pub fn last_words(&self) -> Option<Redacted> {
        let messages = self.output.iter().rev().cloned();
        let mut telling = messages
            .clone()
            .take(2)
            .filter(|text| text.trim().contains(' '));
        telling.next().or_else(|| messages.into_iter().next())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PodFacts {
    /// The summary without the counts.
    pub what: String,
    /// The pods in this state and all pods, if there are several.
    pub failing: Option<(usize, usize)>,
    pub exit_code: Option<i64>,
    pub restarts: Option<u32>,
    /// The memory limit, if a container was killed at it.
    pub reached_limit_bytes: Option<f64>,
    /// The probe or hook whose failure ends a container: `liveness probe`.
    pub killed_by: Option<String>,
    /// The HTTP status with which a running container answers its failing probe.
    pub probe_status: Option<u16>,
}

/// What the on-call engineer should do next.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Advice {
    pub step: String,
    pub command: Option<String>,
    /// Further sentences, without a full stop.
    pub more: Vec<String>,
}

impl Advice {
    #[must_use]
    pub fn new(step: &str, command: String) -> Self {
        Self {
            command: Some(command),
            ..Self::from(step.to_owned())
        }
    }
}

impl From<String> for Advice {
    fn from(step: String) -> Self {
        Self {
            step,
            ..Self::default()
        }
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.step)?;
        if let Some(command) = &self.command {
            write!(f, ": {command}")?;
        }
        self.more.iter().try_for_each(|more| write!(f, ". {more}"))
    }
}

/// What the observer knows about a failing workload when it asks the reader for suspects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailureSigns {
    pub workload: ServiceId,
    /// When the first symptom began.
    pub since: Timestamp,
    /// The reason of its [`ClusterProblem`].
    pub reason: Option<String>,
    /// The symptoms that telemetry shows.
    pub symptoms: Vec<Symptom>,
    pub callees: Vec<ServiceId>,
    /// The hosts, with their ports, to which its calls have failed lately.
    pub hosts: Vec<String>,
    pub callers: Vec<ServiceId>,
}

/// A workload's current failure, which at least one change may explain.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SuspectedFailure {
    /// When the first symptom began.
    pub since: Timestamp,
    /// `None` if only telemetry shows the failure.
    pub problem: Option<ClusterProblem>,
    /// The most likely first.
    pub suspects: Vec<Suspect>,
}

impl SuspectedFailure {
    /// Returns another change that fits too, unless the first suspect is certain.
    #[must_use]
    pub fn rival(&self) -> Option<&Suspect> {
        let best = self.suspects.first().filter(|best| !best.is_certain)?;
        let mut others = self.suspects.iter();
        others.find(|other| (&other.workload, &other.way_back) != (&best.workload, &best.way_back))
    }
}

/// Observers of 0.1.0 put a failure with hinted suspects under a second key, which is only read.
pub(crate) mod failure_keys {
    use super::SuspectedFailure;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    type Failure = Option<Box<SuspectedFailure>>;

    #[derive(Serialize, Deserialize)]
    struct Keys {
        #[serde(skip_serializing_if = "Option::is_none")]
        failure: Failure,
        #[serde(skip_serializing)]
        hinted_failure: Failure,
    }

    #[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(crate) fn serialize<S: Serializer>(whole: &Failure, to: S) -> Result<S::Ok, S::Error> {
        let keys = Keys {
            failure: whole.clone(),
            hinted_failure: None,
        };
        keys.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Failure, D::Error> {
        Keys::deserialize(from).map(|keys| keys.hinted_failure.or(keys.failure))
    }
}
