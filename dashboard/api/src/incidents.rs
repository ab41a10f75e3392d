//! An incident with everything that explains it.

use crate::ask::Investigation;
use crate::services::Graph;
use crate::steering::Steering;
use crate::wire::{Change, Entry, Incident};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentDetail {
    pub incident: Incident,
    /// The series that deviated, then others of the same service. Empty if none was recorded.
    pub curves: Vec<Curve>,
    /// Changes and actions, oldest first, to draw as verticals on the curves.
    pub marks: Vec<Mark>,
    /// The services around the incident. `hops` marks the blast radius.
    pub graph: Graph,
    pub passages: Vec<Passage>,
    /// The rules that decided: each with its question, its name, the workload and the step.
    pub rules: Vec<[String; 4]>,
    /// What was kept about quarantined pods, newest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<KeptPod>,
    /// The incident's actions and their undos, oldest first.
    pub entries: Vec<Entry>,
    pub steering: Steering,
    pub judgement: Option<Judgement>,
    /// True if the caller may say whether the diagnosis is right.
    pub can_judge: bool,
    /// True if the incident is another team's, and this is only the caller's part of it.
    pub is_part: bool,
    /// The causes that a judgement can name instead.
    pub causes: Vec<Choice>,
    /// How often it happened before and what helped; empty if it never did.
    pub seen_before: String,
    /// What a model did to find the cause, if the caller sees all that it could read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub investigation: Option<Investigation>,
    /// What a person thought of its conclusion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conclusion_mark: Option<Judgement>,
    pub can_mark_conclusion: bool,
    /// Who confirmed the post-mortem, and when.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub post_mortem_confirmed: Option<(String, i64)>,
    /// The confirmed text, as far as the caller may see it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub post_mortem: String,
    pub can_confirm_post_mortem: bool,
    /// What is missing on the page and why; empty if nothing is.
    pub notice: String,
}

/// The redacted evidence about a pod. An intruder may have written any of its texts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeptPod {
    pub name: String,
    pub at_ms: i64,
    pub is_before_quarantine: bool,
    /// The pod's labels, spec and status, as JSON.
    pub manifest: String,
    pub logs: Vec<String>,
    pub events: Vec<String>,
    /// The calls of its workload, such as `from east/shop/web`.
    pub connections: Vec<String>,
    /// What could not be read, and why.
    pub missing: Vec<String>,
}

/// A value of a selection and its label.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Choice {
    pub id: String,
    pub words: String,
}

/// A measurement over time with its baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Curve {
    pub service: String,
    /// What is measured, in words: `Latency, 95th percentile`.
    pub title: String,
    /// The metric's name, for a tooltip.
    pub series: String,
    pub unit: Unit,
    /// Oldest first.
    pub points: Vec<Point>,
    /// A limit in the same unit, such as the memory limit.
    pub limit: Option<f64>,
    /// The expected time between two points. A much longer distance is a gap in the data.
    pub step_ms: i64,
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    #[default]
    Number,
    Seconds,
    /// 0 to 1; shown as a percentage.
    Share,
    PerSecond,
    Bytes,
    Cores,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    pub at_ms: i64,
    pub value: f64,
    /// The lower and upper edge of the baseline; `None` while there is none.
    pub band: Option<(f64, f64)>,
    pub is_breach: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mark {
    pub at_ms: i64,
    pub kind: MarkKind,
    pub service: String,
    pub words: String,
    /// Present if the change may have caused the incident.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub suspect: Option<SuspectChange>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuspectChange {
    /// A few words for the chart, such as `Release of api`.
    pub title: String,
    /// How the object leads to the failing workload.
    pub why: String,
    pub diff: Vec<Change>,
    /// How the change can be taken back, in a sentence.
    pub way_back: String,
    /// The command or manifest for a person; may be empty.
    pub to_apply: String,
}

#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MarkKind {
    /// A deployment or another change that Picket did not make.
    #[default]
    Change,
    /// An action of Picket.
    Action,
    Undo,
}

/// A passage of a runbook. The text is Markdown, and must be shown as plain text.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Passage {
    pub document: String,
    pub title: String,
    pub heading: String,
    pub text: String,
}

/// A person's answer to "right or wrong?".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Judgement {
    pub correct: bool,
    pub by: String,
    pub at_ms: i64,
    /// The real cause, if the person named another than the diagnosis; otherwise empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cause: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct JudgeRequest {
    pub request_id: String,
    pub correct: bool,
    /// The id of the real cause if the diagnosis was wrong; may be empty.
    pub cause: String,
    /// The diagnosis's `cause` as the person saw it, empty for none. Another is not judged.
    pub diagnosed: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PostMortemRequest {
    /// Markdown.
    pub text: String,
    /// When the text that the person saw was confirmed, 0 for none. Another is not replaced.
    pub replaces_ms: Option<i64>,
}
