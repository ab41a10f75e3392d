//! The snapshot with its parts, which the other routes reuse, and the commands on entries.

mod commands;

pub use commands::{CommandRequest, CommandResult};
use serde::{Deserialize, Serialize};

/// Everything that the page shows.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub clock: Clock,
    /// One sentence that summarises the situation.
    pub headline: Headline,
    /// The data for the status bar at the top of the page.
    pub safety: Safety,
    /// The age of each cluster's telemetry and of the cluster state that its observer reported.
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

/// The difference between two snapshots. Incidents and entries are sent individually when they
/// change. Any other field is sent in full if it changed.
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

/// Selects the colour and symbol with which the page shows a state. Colours have no other use.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tone {
    /// Nothing needs attention.
    #[default]
    Quiet,
    /// Picket is carrying out an action.
    Acting,
    /// An operator has to approve or investigate something.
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
    /// The operator on whose behalf the dashboard sends commands.
    pub person: String,
    /// Why the dashboard's data are stale; empty if they are current.
    pub fault: String,
}

/// The sentence at the top of the page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Headline {
    pub text: String,
    pub tone: Tone,
    /// True if the text begins with a STOP, a violation, a pause or an outage of Picket.
    pub is_alert: bool,
}

/// The data for the status bar: invariant violations, STOP, agent phases and component health.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Safety {
    /// How often each invariant was violated.
    pub violations: Vec<InvariantCount>,
    /// The state of the emergency stop (STOP).
    pub stop: Stop,
    pub agents: Vec<Agent>,
    /// The health of Picket's components.
    pub parts: Vec<Part>,
    /// Describes the current component outages and their effects; empty if there are none.
    pub outage: String,
}

/// The health of one Picket component, such as an agent or an observer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Part {
    /// For example `gateway`, `observer-east` or `agent-sre`.
    pub id: String,
    /// The display name, such as `SRE agent`.
    pub title: String,
    /// One of `working`, `failing`, `silent`, `unheard` and `unknown`.
    pub standing: String,
    /// True if the component is unhealthy and needs an operator's attention.
    pub is_trouble: bool,
    /// When the component last succeeded; only set while it is unhealthy.
    pub since_ms: Option<i64>,
    /// The component's last error; empty if there was none.
    pub error: String,
    /// When the error first occurred.
    pub error_at_ms: Option<i64>,
    /// The effect of the component's outage, such as `new faults are not detected`; empty if the
    /// component is healthy.
    pub missing: String,
}

/// The age of each cluster's telemetry and of the cluster state that its observer reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Freshness {
    pub clusters: Vec<ClusterFreshness>,
    /// Telemetry older than this is shown as late.
    pub fresh_within_ms: i64,
    /// Why detection is late, and what to do; empty if it is not.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub lateness: String,
}

/// An agent's report of telemetry from one sender that matches no workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unattributed {
    pub cluster: String,
    /// The name that the sender's signals carry, or the signal type if they carry none.
    pub sender: String,
    /// `shared_name`, `unknown_pod` or `nameless`.
    pub reason: String,
    /// How to reconfigure the sender so that its telemetry matches a workload.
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

/// The state of the emergency stop (STOP).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stop {
    /// True if STOP is set.
    pub set: bool,
    /// Increases with every STOP. Each approval includes the epoch, so a STOP invalidates all
    /// earlier approvals.
    pub epoch: u64,
    /// The principal that set STOP.
    pub by: String,
    /// True if STOP is set but a write may still reach a cluster, or a fence is not confirmed yet.
    pub stopping: bool,
    /// Number of claimed entries whose writes may still happen.
    pub open_claims: u32,
    /// Clusters that have not confirmed their fences.
    pub fences_missing: Vec<String>,
    /// The phases and grants that a STOP would end now; empty if there are none.
    pub would_end: String,
    /// Those that STOP took, unless they are back.
    pub taken: String,
    /// Why they cannot be restored; empty if nothing speaks against it.
    pub not_restorable: String,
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
    /// Why the agent is in this phase, as display text.
    pub because: String,
    /// True if the phase was granted under the demonstration CA and not earned.
    pub by_fiat: bool,
    /// The clusters in which an admin has granted Assist without a track record.
    pub assist_in: Vec<String>,
    /// The clusters in which another phase is in force, each with that phase.
    pub differs_in: Vec<(String, String)>,
    /// The phases to which the coordinator would promote it now.
    pub promotions: Vec<String>,
    /// The phases to which it can be demoted.
    pub demotions: Vec<String>,
    /// Number of diagnoses that count as wrong unless someone judges them.
    pub judgements_due: u32,
    /// True if it earned Autonomous under a lowered gate, which covers only reversible actions.
    pub is_reversible_only: bool,
    pub gate: Gate,
}

/// An agent's track record, and the thresholds that it must meet to be promoted to the next phase.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gate {
    /// Number of diagnoses that were graded as correct or incorrect.
    pub episodes: u32,
    /// Number of diagnoses that were graded as correct.
    pub correct: u32,
    /// Number of graded incidents for which the agent made no diagnosis.
    pub abstained: u32,
    /// The record of the proposals whose cause a model named, in words; empty if there is none.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub models: String,
    /// The same for mitigations.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub mitigations: String,
    /// Number of invariant violations counted against the agent since its track record began.
    pub violations: u32,
    /// Fraction of the graded diagnoses that were correct; `None` if none has been graded.
    pub accuracy: Option<f64>,
    /// Lower bound of the confidence interval for the agent's accuracy.
    pub low: f64,
    /// Upper bound of the confidence interval for the agent's accuracy.
    pub high: f64,
    /// The accuracy required for promotion, from 0 to 1. The lower bound of the accuracy's
    /// confidence interval (`low`) must reach this value.
    pub threshold: f64,
    /// Fraction of the graded incidents for which the agent made a diagnosis.
    pub coverage: f64,
    /// The minimum `coverage` for promotion.
    pub coverage_min: f64,
    /// The minimum number of graded diagnoses for promotion.
    pub episodes_min: u32,
    /// One description for each promotion requirement that the agent does not meet yet.
    pub missing: Vec<String>,
    /// The fewest further right diagnoses that would meet the requirements on accuracy.
    pub right_answers_needed: Option<u32>,
}

/// How old the data about a cluster are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterFreshness {
    pub cluster: String,
    /// Time of the newest telemetry.
    pub telemetry_at_ms: Option<i64>,
    /// When the cluster's observer last reported the cluster's state.
    pub facts_at_ms: Option<i64>,
    /// True if the age of the data is unknown because a component that reports it is unhealthy.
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
    /// The entries or principals that are waiting for the lease, in queue order.
    pub waiting: Vec<String>,
}

/// The state of an incident or an entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// The machine-readable name, such as `awaiting_approval`.
    pub id: String,
    /// The display name, such as `needs your approval`.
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
    /// The agent that handles the incident.
    pub agent: String,
    /// The service with the main symptom.
    pub service: String,
    /// All services with symptoms.
    pub services: Vec<String>,
    /// 1 to 4; 1 is the most severe.
    pub severity: u8,
    /// True while anomalies are still seen.
    pub open: bool,
    /// True while a workload serves next to nothing.
    pub is_down: bool,
    pub state: State,
    /// When picket opened the incident.
    pub opened_at_ms: i64,
    /// When the first symptom began.
    pub onset_ms: i64,
    pub updated_at_ms: i64,
    /// The service's symptoms, as display text.
    pub symptoms: Vec<String>,
    /// The first twelve anomalies, earliest first.
    pub anomalies: Vec<Anomaly>,
    /// Number of anomalies that were omitted from `anomalies`.
    pub anomalies_more: usize,
    pub words: IncidentWords,
    /// A sentence that describes the incident.
    pub sentence: String,
    /// A sentence that says what was decided and why.
    pub decision: String,
    /// The id of the ledger entry for the incident's proposed fix.
    pub entry: Option<String>,
    pub diagnosis: Option<Diagnosis>,
    /// When the incident was escalated to an operator. `None` while Picket handles the incident, or
    /// if its ledger entry is already waiting for an operator.
    pub needs_person_since_ms: Option<i64>,
    /// Who takes care of it, while it is open.
    pub acknowledged_by: Option<String>,
    pub muted_until_ms: Option<i64>,
    /// A sentence that says whether an open incident pages, and why not.
    pub paging: String,
    /// The reason in a few words, if it does not page.
    pub not_paged: Option<String>,
}

/// An incident in the words that the command line and chat use too.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct IncidentWords {
    pub title: String,
    pub explanation: String,
    /// Names and values, such as `Failed requests` and `38 %, usually 0.2 %`.
    pub impact: Vec<(String, String)>,
    /// At most five.
    pub facts: Vec<String>,
    /// The state of the pods; may be empty, as may all that follow.
    pub pods: String,
    pub log_lines: Vec<String>,
    /// What an approver must know, or why there is no repair.
    pub notes: Vec<String>,
    pub next_step: String,
    pub next_command: String,
}

/// A value that deviates from its baseline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Anomaly {
    pub service: String,
    /// The symptom, as display text.
    pub symptom: String,
    /// Name of the time series.
    pub series: String,
    /// The measured value.
    pub value: f64,
    /// The usual value.
    pub expected: f64,
    /// The deviation with its unit, in words.
    pub words: String,
    /// The deviation in standard deviations.
    pub score: f64,
    /// When the anomaly was first seen.
    pub onset_ms: i64,
}

/// A diagnosis, or the reason why picket made none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Diagnosis {
    pub at_ms: i64,
    /// The cause as display text; `None` if Picket made no diagnosis.
    pub cause: Option<String>,
    /// The service that causes the problem.
    pub service: String,
    /// The proposed action, as display text.
    pub action: Option<String>,
    /// Why Picket made no diagnosis; `None` if it made one.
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
    /// The cost of making the diagnosis, in US dollars.
    pub cost_usd: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Evidence {
    /// `e1`, `e2`, …
    pub id: String,
    pub source: String,
    pub text: String,
    /// This evidence's contribution to the log-odds of the cause. Negative values count against the
    /// cause.
    pub weight: f64,
    pub at_ms: i64,
}

/// A possible cause.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Candidate {
    /// The cause, as display text.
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
    /// The agent that proposed the action.
    pub agent: String,
    /// Id of the incident that the action is meant to fix; empty if a person named none.
    pub incident: String,
    pub service: String,
    /// The action, as display text.
    pub action: String,
    /// The action as a heading, with the old and the new value.
    pub title: String,
    /// For example `rollout_restart`.
    pub kind: String,
    /// `exact`, `compensating` or `none`.
    pub reversibility: String,
    /// If this entry is an undo: the id of the entry that it undoes.
    pub parent: Option<String>,
    /// Id of the entry that undoes this one.
    pub child: Option<String>,
    /// The digest of the action. An approval includes the digest, so it applies only to this exact
    /// action.
    pub digest: String,
    /// Changes with the state of the entry and of its undo, and with a model's warning.
    pub version: String,
    /// The effective severity: the more severe of the agent's and the coordinator's assessments.
    pub severity: u8,
    /// The severity that the agent proposed.
    pub severity_proposed: u8,
    /// Number of pods reserved from the disruption budget.
    pub cost_pods: u32,
    /// 0 to 1.
    pub confidence: f64,
    /// The cause, as display text.
    pub cause: String,
    /// The agent's explanation.
    pub sentence: String,
    /// Why an approval is needed; empty if none is.
    pub asked_because: String,
    /// The safety limits that the coordinator checked for this action.
    pub rules: Vec<Rule>,
    pub approved_by: Option<String>,
    /// Set if a person or a model asked for the action. `cause` and `confidence` then mean nothing.
    pub requested_by: Option<String>,
    /// Set if that was a model: its own words, which nobody has checked.
    pub model_reason: Option<String>,
    /// What a model says while the action waits for approval, if the caller sees all that it read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<Box<crate::ask::Advice>>,
    /// The playbook that calls for the action. `cause` and `confidence` then mean nothing either.
    pub playbook: Option<String>,
    /// The admin under whose standing approval it ran unattended.
    pub standing_approval_by: Option<String>,
    pub playbook_draft: Option<Box<crate::playbooks::PlaybookDraft>>,
    /// Fencing tokens by scope.
    pub tokens: Vec<(String, u64)>,
    /// Epoch of the actuator that claimed the entry.
    pub actuator_epoch: Option<u64>,
    /// What the actuator reported, as display text.
    pub report: String,
    /// Whether the action helped, as display text.
    pub outcome: String,
    /// The fields that were changed.
    pub changes: Vec<Change>,
    /// True if an operator is being paged about this entry.
    pub paging: bool,
    /// Every state that the entry has been in, with the time at which it began, oldest first.
    pub history: Vec<(i64, State)>,
    /// When the current state times out.
    pub deadline_ms: Option<i64>,
    /// The change that the action makes, from the present value to the new one.
    pub diff: Vec<Change>,
    /// Where the change goes in git, and its files and lines; empty for an ordinary write.
    pub patch: String,
    /// Of `patch`, only the files and their changed lines.
    pub patch_lines: String,
    /// Of `patch`, what the approver must know; empty once the action no longer waits for one.
    pub patch_note: String,
    /// The address of the pull request that a person merges instead of approving.
    pub pull_request: Option<String>,
    /// Who else must agree, as a sentence; empty if one approval is enough.
    pub who_else: String,
    /// Why the action cannot be approved or undone at present; empty if nothing is in the way.
    pub obstacle: String,
    /// Expected saving per month.
    pub saving_usd: Option<f64>,
    /// What the coordinator would accept from the caller now: `approve`, `deny`, `undo`, `keep`
    /// (to resolve it as settled) or `resolve` (as failed, too).
    pub can: Vec<String>,
}

/// The result of checking a proposed action against one safety limit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rule {
    /// The limit, as display text.
    pub rule: String,
    /// True if the action passed the check.
    pub holds: bool,
    /// True if it does not hold, but only makes the action wait or need approval.
    pub is_warning: bool,
    /// Explains the result of the check, with the relevant numbers; may be empty.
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
