//! Commands to the coordinator, and its answers. The sender is not part of a command; it comes from
//! the certificate or the token.

mod attributed;
mod sharing;
mod status;

pub use attributed::{AttributedRequest, Proposer};
pub use sharing::{Share, ShareRequest};
pub use status::{BreakerView, CoordinatorStatus, LeaseView, PhaseView, StopView};

use crate::access::AccessChange;
use crate::action::Digest;
use crate::claim::{ClaimConfirmation, ClaimRequest};
use crate::facts::ClusterFacts;
use crate::fleet::FleetChange;
use crate::foreign::ForeignEvidence;
use crate::ids::{AgentKind, ClusterName, EntryId, RequestId, ServiceId};
use crate::invariants::Invariant;
pub use crate::ledger_entry::{Choice, Choices, LedgerEntry, StepState};
use crate::limits::Violation;
use crate::manifest::AgentManifest;
use crate::membership::MemberChange;
use crate::outcome::{Adjudication, Outcome, Report};
use crate::permit::Permit;
use crate::phase::Phase;
use crate::playbook::PlaybookStep;
use crate::policy::{Policy, RestrictionRule, Safeguards};
use crate::preview::PreviewUpdate;
use crate::proposal::Proposal;
use crate::requested::ActionRequest;
use crate::restore::JournaledAct;
use crate::rules::Ruled;
use crate::scope::{FencingToken, Scope};
use crate::steering::SteeringStep;
use crate::suggested::SuggestionRequest;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A command with its idempotency key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Request {
    /// A retry uses the same id and gets the original answer.
    pub request_id: RequestId,
    pub command: Command,
}

/// An operator's decision on an action whose result is unknown or inconclusive.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Resolution {
    /// The action took effect and should be kept.
    Settled,
    /// The action did not take effect.
    Failed,
    /// Undo the action.
    Undo {
        /// The STOP counter (epoch) that the operator saw. The undo is refused if STOP was set
        /// since.
        stop_epoch: u64,
    },
}

/// The priority class of an agent, or of a lease that an external tool requests. It determines
/// queue order and preemption.
#[derive(
    Copy, Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum LeasePriority {
    /// Same priority as the SecOps agent's actions.
    Containment,
    /// Same priority as the SRE agent's actions.
    #[default]
    Repair,
    /// Same priority as the FinOps agent's actions.
    Savings,
}

/// The commands of the coordinator. Each description starts with the permitted sender. "Human" is
/// a user whose role allows the command (docs/guides/roles.md).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum Command {
    /// Agent: proposes an action.
    Propose { proposal: Box<Proposal> },
    /// Agent of an earlier release: `propose` for a proposal with a `model`.
    ProposeForModel { proposal: Box<Proposal> },
    /// Agent of an earlier release: `propose` for the cause `mitigation`.
    ProposeMitigation { proposal: Box<Proposal> },
    /// Agent of an earlier release: `propose` for a proposal with `approval_reasons`.
    ProposeWithReasons { proposal: Box<Proposal> },
    /// Leader: a proposal with the result of the user's rules, as written to the log. Clients
    /// cannot send it.
    ProposeRuled {
        proposal: Box<Proposal>,
        /// The input and result of the rule evaluation.
        ruled: Box<Ruled>,
    },
    /// Agent: confirms that the evidence for an approved action is still valid.
    Refresh {
        /// The approved entry.
        entry: EntryId,
        /// Must match the entry's digest.
        digest: Digest,
        /// The coordinator's time just before the agent read the evidence again. The age of the
        /// evidence is counted from it.
        evidence_echo: Timestamp,
    },
    /// Human: approves the action with this digest, unless STOP was set since it was shown. If two
    /// approvals are needed, the answer to the first is that the entry still awaits approval.
    Approve {
        entry: EntryId,
        /// The digest that the operator saw.
        digest: Digest,
        /// The STOP counter (epoch) that the operator saw. The approval is refused if STOP was set
        /// since.
        stop_epoch: u64,
    },
    /// Human: denies an action.
    Deny { entry: EntryId, why: String },
    /// Observer or actuator: becomes the active instance for its cluster. The answer is
    /// [`Answer::Epoch`].
    Register,
    /// Observer: posts a complete snapshot of the cluster's state.
    PostFacts { facts: Box<ClusterFacts> },
    /// Actuator: claims a permit before executing the action.
    Claim { claim: ClaimRequest },
    /// Actuator: reports the result of a claimed action.
    Report {
        /// The claimed entry.
        entry: EntryId,
        /// Identifies the actuator instance. A report from a replaced instance is only written to
        /// the audit log [M13].
        actuator_epoch: u64,
        report: Report,
    },
    /// Actuator: confirms that the cluster now rejects writes with a fencing token below
    /// [`StopView::fence_token`].
    FenceRaised {
        actuator_epoch: u64,
        /// Identifies the STOP whose fencing token the cluster now enforces.
        stop_epoch: u64,
    },
    /// Observer: reports whether an applied action helped, had no effect or caused a regression.
    Grade {
        /// The entry being observed.
        entry: EntryId,
        observer_epoch: u64,
        outcome: Outcome,
    },
    /// Human: requests an undo.
    Undo {
        entry: EntryId,
        /// The STOP counter (epoch) that the operator saw. The undo is refused if STOP was set
        /// since.
        stop_epoch: u64,
    },
    /// Human: resolves an entry whose result is unknown or inconclusive, or whose undo failed.
    Resolve {
        entry: EntryId,
        resolution: Resolution,
    },
    /// Human: sets STOP, which blocks all actions immediately.
    Stop {
        /// Lets undos continue, unless a STOP that is already set forbids them.
        keep_undos: bool,
    },
    /// Human: releases the STOP of this epoch, never a later one. Agents stay in Observe until they
    /// are promoted again, or an admin restores what STOP took.
    Resume {
        /// Identifies the STOP to release, so that a later STOP is not released by accident.
        stop_epoch: u64,
    },
    /// Human: sets an agent's autonomy phase. A promotion needs the current stop epoch and, except
    /// under the demo CA, the agent must meet the promotion requirements.
    SetPhase {
        agent: AgentKind,
        phase: Phase,
        /// The STOP counter (epoch) that the operator saw. A promotion is refused if STOP was set
        /// since; a demotion ignores it.
        stop_epoch: u64,
        /// The reason to record.
        why: String,
    },
    /// Human (or the demo's adjudicator): judges a diagnosis as right or wrong.
    Adjudicate {
        /// The judgement; `by` and `at` are filled in by the coordinator.
        adjudication: Adjudication,
    },
    /// Observer: reports that operators changed a workload on which Picket proposed an action but
    /// did not act.
    ForeignEvidence {
        /// The ledger entry of Picket's proposal. No actuator may have claimed it.
        entry: EntryId,
        observer_epoch: u64,
        /// The operators' change. The coordinator fills in its time.
        evidence: Box<ForeignEvidence>,
    },
    /// Anyone: reports a violated invariant. Demotes the agent to Observe; a report of an observer
    /// or actuator caps its cluster instead.
    ReportViolation {
        invariant: Invariant,
        /// The responsible agent, if known.
        agent: Option<AgentKind>,
        detail: String,
    },
    /// Anyone but agents: leases all of these scopes immediately, or fails. It is meant for other
    /// automation; the ledger acquires its own leases.
    AcquireLease {
        /// The scopes to lease, sorted and unique; at most 16.
        scopes: Vec<Scope>,
        /// Lifetime of the lease, 1 s to 1 h.
        ttl_ms: i64,
    },
    /// Anyone but agents: queues for a lease on these scopes. While they are held, the answer is
    /// [`Answer::Waiting`]. The client repeats the request with the same id to keep its place and
    /// to receive the lease. Otherwise the place expires.
    QueueLease {
        /// The scopes to lease, sorted and unique; at most 16.
        scopes: Vec<Scope>,
        /// Lifetime of the lease, 1 s to 1 h.
        ttl_ms: i64,
        #[serde(default)]
        priority: LeasePriority,
    },
    /// Lease holder: extends the lease on all of its scopes.
    RenewLease {
        /// Any one of the lease's scopes.
        scope: Scope,
        /// The fencing token that was granted for that scope.
        token: FencingToken,
        /// The new lifetime of the lease, counted from now.
        ttl_ms: i64,
    },
    /// Lease holder: releases the lease on all of its scopes.
    ReleaseLease {
        /// Any one of the lease's scopes.
        scope: Scope,
        /// The fencing token that was granted for that scope.
        token: FencingToken,
    },
    /// Anyone: acknowledges answers so that the coordinator can drop them. The client must not
    /// retry these requests.
    ForgetAnswers {
        /// The requests whose answers the client has received; at most 1024.
        requests: Vec<RequestId>,
    },
    /// Human: replaces the policy. It also applies to existing permits, because a claim checks the
    /// limits again.
    SetPolicy {
        /// The new policy. Its version must be the current version plus one.
        policy: Box<Policy>,
    },
    /// Human, or the agent itself: discards an agent's track record after its model, catalogue or
    /// calibration has changed.
    RestartEvidence {
        agent: AgentKind,
        /// What changed.
        why: String,
    },
    /// Actuator: uploads a page of its journal after a restore from backup [M13].
    UploadJournal {
        actuator_epoch: u64,
        /// The journaled actions of this page; at most 256.
        acts: Vec<JournaledAct>,
        /// True for the final page. The coordinator then treats claims that appeared on no page as
        /// missing from the journal.
        last: bool,
    },
    /// Human: lets a restore continue without a cluster's lost journal [M13].
    WaiveJournal {
        cluster: ClusterName,
        /// The reason to record.
        why: String,
    },
    /// Human or scheduled backup: reports that a backup of the ledger up to this revision is durable.
    /// Actuators may then drop the journal records that the backup covers.
    BackupTaken {
        /// The last revision in the backup.
        revision: u64,
    },
    /// Human: removes a cluster. Refused while one of its entries is open.
    RetireCluster {
        cluster: ClusterName,
        /// The reason to record.
        why: String,
    },
    /// Human: closes a cluster's circuit breaker, so that Picket can act there again.
    ResetBreaker {
        cluster: ClusterName,
        /// The reason to record.
        why: String,
    },
    /// Human: changes the coordinator's membership. The leader records the change, and carries it
    /// out if the answer is Done.
    ChangeMembers { change: MemberChange },
    /// Leader: advances the replicated clock, which drives every expiry.
    Tick,
    /// Leader: activates a newer version of the state machine's rules once every node supports it.
    RaiseRules {
        /// The state machine's `RuleLevel`.
        level: u16,
    },
    /// Observer: posts only what has changed since an earlier cluster snapshot.
    PostChanges {
        /// The newer snapshot, with only the new and changed services.
        facts: Box<ClusterFacts>,
        /// Sequence number of the earlier snapshot.
        since: u64,
        /// Services that are gone.
        gone: BTreeSet<ServiceId>,
    },
    /// The proposing agent or the cluster's actuator: cancels an unclaimed entry that will not be
    /// carried out.
    Withdraw {
        entry: EntryId,
        /// The actuator's epoch; 0 from an agent.
        actuator_epoch: u64,
        /// The reason, shown to the approver.
        why: String,
    },
    /// Human: registers an agent, or replaces its manifest. A new agent starts in Observe, and a
    /// wider manifest returns its agent there.
    RegisterAgent { manifest: Box<AgentManifest> },
    /// Human: changes roles or grants of Assist, or answers a request for a second admin.
    ChangeAccess { change: Box<AccessChange> },
    /// Human or hub: adds, joins, caps or removes a cluster.
    ChangeFleet { change: Box<FleetChange> },
    /// Human: puts a workload on hold, so that every action on it needs approval.
    Hold {
        service: ServiceId,
        /// How long the hold lasts, 1 s to 30 days.
        duration_ms: i64,
        why: String,
    },
    /// Human: ends the hold on a workload.
    LiftHold { service: ServiceId },
    /// Dashboard, sign-in, notifier or a certificate: records what a user did, or was refused,
    /// without a command to the coordinator.
    Note { note: Box<crate::access::UserNote> },
    /// Actuator: describes the change of an entry that waits for it, or reports on its pull request.
    Preview {
        entry: EntryId,
        update: PreviewUpdate,
    },
    /// A replica of an agent asks which clusters it works on.
    ShareClusters { request: Box<ShareRequest> },
    /// Human: the same as `set_policy`. A group below rule level 29 accepts only this form while
    /// its policy has selectors.
    SetPolicyWithSelectors { policy: Box<Policy> },
    /// Human: adds a freeze or cap, which applies only where the sender is an operator.
    Restrict { rule: Box<RestrictionRule> },
    /// Human: ends a freeze or cap that `restrict` added.
    EndRestriction { id: String },
    /// Human: acknowledges an incident, adds a note, asks for a new proposal, or mutes pages.
    Steer { step: Box<SteeringStep> },
    /// Human, but no token: asks for an action, and thereby gives its first approval. The answer is
    /// [`Answer::Decided`], or a refusal that leaves no entry.
    RequestAction {
        request: Box<ActionRequest>,
        /// The STOP counter (epoch) that the person saw.
        stop_epoch: u64,
        /// The result of the user's rules. The leader replaces what a client sends here.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ruled: Option<Box<Ruled>>,
    },
    /// Human: gives or ends a playbook's standing approval for one workload, or resumes it there.
    ControlPlaybook {
        /// The playbook's name.
        playbook: String,
        service: ServiceId,
        step: Box<PlaybookStep>,
    },
    /// A token that may suggest, or the SRE agent: asks for an action, and gives no approval. The
    /// answer is [`Answer::Decided`], or a refusal that leaves no entry.
    Suggest {
        suggestion: Box<SuggestionRequest>,
        /// The result of the user's rules. The leader replaces what a client sends here.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        ruled: Option<Box<Ruled>>,
    },
    /// Human: lets the models of a suspended owner, such as `user:kim`, suggest again.
    ResumeSuggester { owner: String },
    /// Observer or actuator of 0.1.0: says that it supports suggestions. Other releases need not.
    DeclareAbilities {
        epoch: u64,
        abilities: BTreeSet<String>,
    },
    /// Leader: reports its configuration. An edit applies if it is stricter than the value in force.
    Configure {
        /// The values at the group's first start.
        first: Box<Safeguards>,
        current: Box<Safeguards>,
    },
    /// Human: `set_phase`, unless the agent has left the phase that the sender saw. Like STOP, a
    /// return to Observe is never refused for that.
    ChangePhase {
        agent: AgentKind,
        /// The phase that the sender saw.
        from: Phase,
        phase: Phase,
        stop_epoch: u64,
        why: String,
    },
}

/// The pattern for an agent's proposal, in whichever command it comes. Old logs and agents of
/// earlier releases have several, which all mean `propose`.
#[macro_export]
macro_rules! any_proposal {
    ($proposal:pat) => {
        $crate::coordination::Command::Propose {
            proposal: $proposal,
        } | $crate::coordination::Command::ProposeForModel {
            proposal: $proposal,
        } | $crate::coordination::Command::ProposeMitigation {
            proposal: $proposal,
        } | $crate::coordination::Command::ProposeWithReasons {
            proposal: $proposal,
        } | $crate::coordination::Command::ProposeRuled {
            proposal: $proposal,
            ..
        }
    };
}

/// What the coordinator answers to a proposal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "decision", rename_all = "snake_case")]
pub enum Decision {
    /// The proposal is refused.
    Denied {
        /// All limits that the proposal violates.
        violations: Vec<Violation>,
    },
    /// The proposal is recorded but not executed, because the agent is in the Observe phase.
    Shadowed,
    /// The action needs approval.
    AwaitingApproval,
    /// The action waits, because another action holds the lease that it needs.
    Queued {
        /// Number of waiters ahead of this entry.
        position: u32,
    },
    /// The action may be claimed.
    Permitted { permit: Box<Permit> },
}

impl Decision {
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Denied { .. } => "denied",
            Self::Shadowed => "shadowed",
            Self::AwaitingApproval => "awaiting_approval",
            Self::Queued { .. } => "queued",
            Self::Permitted { .. } => "permitted",
        }
    }
}

/// The coordinator's answer to a command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum Answer {
    /// Answer to Propose, Refresh, RequestAction and Suggest.
    Decided { entry: EntryId, decision: Decision },
    /// Answer to Register.
    Epoch {
        /// The number that identifies this observer or actuator instance in its later commands.
        epoch: u64,
    },
    /// Answer to Claim.
    Claimed { confirmation: ClaimConfirmation },
    /// Answer to AcquireLease, QueueLease and RenewLease.
    Leased {
        /// One fencing token per leased scope.
        tokens: BTreeMap<Scope, FencingToken>,
        /// When the lease expires, on the coordinator's clock.
        expires_at: Timestamp,
        /// When a waiter with higher priority preempts the lease. A renewal cannot extend it beyond
        /// this time.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        preempt_at: Option<Timestamp>,
    },
    /// Answer to QueueLease while the request is queued.
    Waiting {
        /// Number of waiters ahead of this one that want one of its scopes, capped at 1000.
        position: u32,
        /// The place in the queue expires at this coordinator time unless the client repeats the
        /// request.
        lapses_at: Timestamp,
    },
    /// The command succeeded.
    Done,
    /// The command was refused.
    Refused { violations: Vec<Violation> },
    /// The command takes effect only if another admin confirms the request with this id.
    AwaitingSecondAdmin { request: String },
    /// Answer to [`Command::ShareClusters`].
    Shared { share: Share },
    /// Answer to a proposal with `awaits_model` that would run without approval. Nothing is recorded.
    AwaitsModel,
}

/// A change of the ledger.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LedgerChange {
    /// Rises by one with every change, without gaps.
    pub revision: u64,
    /// The entry after the change.
    pub entry: LedgerEntry,
    /// The signed permit, when the entry is Permitted.
    pub permit: Option<Permit>,
}

/// An answer to a watch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WatchPage {
    /// The changes after the requested revision that the caller may see, in order.
    pub changes: Vec<LedgerChange>,
    /// The revision to pass to the next watch.
    pub revision: u64,
    /// True if the requested changes are no longer kept. Read the whole ledger, then continue from
    /// `revision`.
    pub compacted: bool,
    /// The coordinator's time. Nodes of earlier releases do not send it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub now: Option<Timestamp>,
}
