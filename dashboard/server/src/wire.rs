//! The data that the server sends to the page. Server and page both compile this file, so their
//! definitions are always the same.
//!
//! Fields that end in `_ms` and name a point in time are milliseconds since the
//! Unix epoch on the run clock.

use serde::{Deserialize, Serialize};

/// Everything that the page shows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub clock: Clock,
    /// One sentence that summarises the situation.
    pub headline: Headline,
    /// The data of the strip at the top of the page.
    pub safety: Safety,
    /// How old the telemetry and the observers' facts are.
    pub freshness: Freshness,
    /// Telemetry that belongs to no workload.
    pub unattributed: Vec<Unattributed>,
    /// The leases that are held.
    pub leases: Vec<Lease>,
    /// The incidents, newest first.
    pub incidents: Vec<Incident>,
    /// The ledger's entries, newest first.
    pub entries: Vec<Entry>,
}

/// The difference between two snapshots. A section that changed is sent whole; of incidents and
/// entries, only the changed ones are sent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Delta {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clock: Option<Clock>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headline: Option<Headline>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub safety: Option<Safety>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub freshness: Option<Freshness>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unattributed: Option<Vec<Unattributed>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leases: Option<Vec<Lease>>,
    /// New or changed incidents.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Incident>,
    /// Ids of incidents to remove from the page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub incidents_gone: Vec<String>,
    /// New or changed entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<Entry>,
    /// Ids of entries to remove from the page.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entries_gone: Vec<String>,
}

/// Decides the colour and shape of a state. Colours are used for nothing else.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tone {
    /// Nothing needs attention.
    #[default]
    Quiet,
    /// Picket is carrying out an action.
    Acting,
    /// A person has to answer or look.
    Asks,
    /// Something went wrong: a violation, a regression or a failure.
    Bad,
    /// The service recovered.
    Good,
}

/// The coordinator's clock and general state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Clock {
    /// The current time.
    pub now_ms: i64,
    /// Node id of the leader.
    pub leader: Option<u64>,
    /// Revision of the ledger.
    pub revision: u64,
    /// Increases with every restore from a backup.
    pub restore_epoch: u64,
    /// True if the cluster uses the demonstration CA.
    pub demonstration: bool,
    /// The person on whose behalf the buttons send commands.
    pub person: String,
    /// Why the data are old; empty if they are current.
    pub fault: String,
}

/// The sentence at the top of the page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Headline {
    pub text: String,
    pub tone: Tone,
}

/// The strip at the top of the page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Safety {
    /// How often each invariant was violated.
    pub violations: Vec<InvariantCount>,
    /// The state of STOP.
    pub stop: Stop,
    pub agents: Vec<Agent>,
    /// The state of Picket's parts.
    pub parts: Vec<Part>,
    /// Why the data are old or incomplete; empty if they are neither.
    pub outage: String,
}

/// A part of Picket, such as an agent or an observer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// For example `gateway`, `observer-east` or `agent-sre`.
    pub id: String,
    /// The name shown to people: `SRE agent`.
    pub title: String,
    /// One of `working`, `failing`, `silent`, `unheard` and `unknown`.
    pub standing: String,
    /// True if a person should look after it.
    pub is_trouble: bool,
    /// Its last success; only set if the part is in trouble.
    pub since_ms: Option<i64>,
    /// Its last error; empty if there was none.
    pub error: String,
    /// When the error first occurred.
    pub error_at_ms: Option<i64>,
    /// What does not happen until the part works again; empty if it works.
    pub missing: String,
}

/// How old the telemetry and the observers' facts are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Freshness {
    pub clusters: Vec<ClusterFreshness>,
    /// Telemetry older than this is shown as late.
    pub fresh_within_ms: i64,
}

/// Signals of one sender that belong to no workload, as an agent publishes them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unattributed {
    pub cluster: String,
    /// The name in the signals, or their type if they have no name.
    pub sender: String,
    /// `shared_name`, `unknown_pod` or `nameless`.
    pub reason: String,
    /// The change that the sender needs.
    pub fix: String,
    pub signals: u64,
}

/// An invariant and how often it was violated.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct InvariantCount {
    /// `I1` … `I13`.
    pub id: String,
    /// What the invariant guarantees.
    pub says: String,
    /// Number of violations.
    pub count: u64,
}

/// The state of STOP.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stop {
    /// True if STOP is set.
    pub set: bool,
    /// Increases with every STOP. An approval names it, so that approvals given
    /// before a STOP are void.
    pub epoch: u64,
    /// Who set it.
    pub by: String,
    /// True if STOP is set but a write may still reach a cluster, or a fence is not confirmed yet.
    pub stopping: bool,
    /// Number of claimed entries whose writes may still happen.
    pub open_claims: u32,
    /// Clusters that have not confirmed their fences.
    pub fences_missing: Vec<String>,
}

/// An agent with its phase and its promotion gate.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Agent {
    /// `sre`, `finops` or `secops`.
    pub id: String,
    /// `SRE`, `FinOps` or `SecOps`.
    pub title: String,
    /// `observe`, `assist` or `autonomous`.
    pub phase: String,
    /// When the phase began.
    pub since_ms: i64,
    /// Who or what set the phase.
    pub because: String,
    /// True if the phase was granted under the demonstration CA and not earned.
    pub by_fiat: bool,
    pub gate: Gate,
}

/// The evidence for promoting an agent, and the thresholds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gate {
    /// Number of diagnoses that were judged right or wrong.
    pub episodes: u32,
    /// How many of them were right.
    pub correct: u32,
    /// Number of judged incidents without a diagnosis.
    pub abstained: u32,
    /// Violations since the evidence started.
    pub violations: u32,
    /// Share of right diagnoses.
    pub accuracy: Option<f64>,
    /// Lower end of the accuracy's confidence interval.
    pub low: f64,
    /// Upper end of the interval.
    pub high: f64,
    /// The value that the lower end must reach.
    pub threshold: f64,
    /// Share of incidents with a diagnosis.
    pub coverage: f64,
    /// The coverage that is required.
    pub coverage_min: f64,
    /// The number of episodes that is required.
    pub episodes_min: u32,
    /// Sentences that say what is still missing.
    pub missing: Vec<String>,
}

/// How old the data about a cluster are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterFreshness {
    pub cluster: String,
    /// Time of the newest telemetry.
    pub telemetry_at_ms: Option<i64>,
    /// Time of the newest facts from the cluster's observer.
    pub facts_at_ms: Option<i64>,
    /// True if the freshness is unknown because a part that would report it does not work.
    pub unknown: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Lease {
    /// What the lease covers.
    pub scope: String,
    /// The id of an entry, or a principal.
    pub holder: String,
    /// The fencing token.
    pub token: u64,
    pub expires_at_ms: i64,
    /// Who waits for the lease, in order.
    pub waiting: Vec<String>,
}

/// The state of an incident or an entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Its name in JSON: `awaiting_approval`.
    pub id: String,
    /// Its name for people: `needs your approval`.
    pub words: String,
    pub tone: Tone,
    /// True if the state is final.
    pub over: bool,
}

/// An incident with its diagnosis and the decision about it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    pub id: String,
    /// The agent that handles it.
    pub agent: String,
    /// The service with the main symptom.
    pub service: String,
    /// All services with symptoms.
    pub services: Vec<String>,
    /// 1 to 4; 1 is the most severe.
    pub severity: u8,
    /// True while anomalies are still seen.
    pub open: bool,
    pub state: State,
    /// When picket opened the incident.
    pub opened_at_ms: i64,
    /// When the first symptom began.
    pub onset_ms: i64,
    pub updated_at_ms: i64,
    /// The service's symptoms, in words.
    pub symptoms: Vec<String>,
    /// The first twelve anomalies, earliest first.
    pub anomalies: Vec<Anomaly>,
    /// How many more anomalies there are.
    pub anomalies_more: usize,
    /// A sentence that describes the incident.
    pub sentence: String,
    /// A sentence that says what was decided and why.
    pub decision: String,
    /// The id of its ledger entry.
    pub entry: Option<String>,
    pub diagnosis: Option<Diagnosis>,
    /// Since when a person has to solve it. Not set while picket handles it, or if its ledger
    /// entry already asks a person.
    pub needs_person_since_ms: Option<i64>,
}

/// A value that deviates from its baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Anomaly {
    pub service: String,
    /// The symptom, in words.
    pub symptom: String,
    /// Name of the time series.
    pub series: String,
    /// The measured value.
    pub value: f64,
    /// The usual value.
    pub expected: f64,
    /// The deviation in standard deviations.
    pub score: f64,
    /// When it was first seen.
    pub onset_ms: i64,
}

/// A diagnosis, or the reason why picket made none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    pub at_ms: i64,
    /// The cause in words; `None` if picket abstained.
    pub cause: Option<String>,
    /// The service that causes the problem.
    pub service: String,
    /// The proposed action, in words.
    pub action: Option<String>,
    /// Why picket abstained.
    pub abstained: Option<String>,
    /// 0 to 1.
    pub confidence: f64,
    /// Evidence for and against the cause.
    pub evidence: Vec<Evidence>,
    /// Possible causes, most likely first.
    pub ranking: Vec<Candidate>,
    /// The runbooks and post-mortems that were used.
    pub documents: Vec<String>,
    /// The reasoner that made the diagnosis.
    pub reasoner: String,
    /// How long the diagnosis took, in real time.
    pub latency_ms: f64,
    /// What it cost.
    pub cost_usd: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// `e1`, `e2`, …
    pub id: String,
    pub source: String,
    pub text: String,
    /// What it adds to the cause's log-odds; negative values speak against the cause.
    pub weight: f64,
    pub at_ms: i64,
}

/// A possible cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidate {
    /// The cause, in words.
    pub cause: String,
    pub service: String,
    /// 0 to 1.
    pub probability: f64,
}

/// A ledger entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    pub id: String,
    pub state: State,
    /// The agent that proposed it.
    pub agent: String,
    /// Id of the incident that it should fix.
    pub incident: String,
    pub service: String,
    /// The action, in words.
    pub action: String,
    /// For example `rollout_restart`.
    pub kind: String,
    /// `exact`, `compensating` or `none`.
    pub reversibility: String,
    /// If this entry is an undo: the id of the entry that it undoes.
    pub parent: Option<String>,
    /// Id of the entry that undoes this one.
    pub child: Option<String>,
    /// The digest of the action. An approval names it, so that it applies to this exact action.
    pub digest: String,
    /// The severity that counts: the more severe of the agent's and the coordinator's own.
    pub severity: u8,
    /// The severity that the agent proposed.
    pub severity_proposed: u8,
    /// Number of pods reserved from the disruption budget.
    pub cost_pods: u32,
    /// 0 to 1.
    pub confidence: f64,
    /// The cause, in words.
    pub cause: String,
    /// The agent's explanation.
    pub sentence: String,
    /// Why an approval is needed; empty if none is.
    pub asked_because: String,
    /// The limits that were checked.
    pub rules: Vec<Rule>,
    pub approved_by: Option<String>,
    /// Fencing tokens by scope.
    pub tokens: Vec<(String, u64)>,
    /// Epoch of the actuator that claimed the entry.
    pub actuator_epoch: Option<u64>,
    /// What the actuator reported, in words.
    pub report: String,
    /// Whether the action helped, in words.
    pub outcome: String,
    /// The fields that were changed.
    pub changes: Vec<Change>,
    /// True if a person was paged to look at it.
    pub paging: bool,
    /// Every state so far, with its start.
    pub history: Vec<(i64, State)>,
    /// When the current state times out.
    pub deadline_ms: Option<i64>,
    /// Expected saving per month.
    pub saving_usd: Option<f64>,
    /// What a person can do with the entry: `approve`, `deny` or `undo`.
    pub can: Vec<String>,
}

/// A limit and whether it holds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The limit, in words.
    pub rule: String,
    /// True if the limit holds, false if it is broken.
    pub holds: bool,
    /// The reason, with figures.
    pub reason: String,
    /// The invariant that the limit protects.
    pub invariant: String,
}

/// The value of a field before and after an action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Change {
    pub field: String,
    pub before: String,
    pub after: String,
}

/// The body of a request that a button sends.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandRequest {
    /// The coordinator carries out each id only once; a retry uses the same id.
    pub request_id: String,
    /// The digest of the entry that was shown (approve, deny, undo).
    pub digest: String,
    /// The stop epoch that was shown (approve, undo, resume).
    pub stop_epoch: u64,
    /// The reason (deny).
    pub why: String,
    /// True if undos may go on during the STOP (stop).
    pub keep_undos: bool,
}

/// The answer to a button.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandResult {
    /// True if the command was carried out.
    pub done: bool,
    /// If not: the reason, and what to do.
    pub message: String,
}
