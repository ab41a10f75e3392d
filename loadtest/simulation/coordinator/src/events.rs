//! Counts the faults that took effect in a run, not those that were planned. The totals over many
//! seeds show whether every kind of fault was covered.

use serde::Serialize;
use std::collections::BTreeMap;

/// A fault or event that is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SimEvent {
    /// A message was dropped because the link was cut in its direction only.
    CutOneWay,
    /// A message was dropped because the link was cut in both directions.
    CutBothWays,
    /// A message was lost.
    MessageLost,
    /// A message was delivered twice.
    MessageDoubled,
    /// A message arrived after one that was sent later on the same link.
    MessageOvertaken,
    /// A process died; the page cache survived.
    ProcessKilled,
    /// A machine lost power.
    PowerLost,
    /// A part of an unsynced write survived.
    WriteTorn,
    /// An unsynced write was lost completely.
    WriteLost,
    SyncFailed,
    /// A sync took longer than a heartbeat interval.
    SyncSlow,
    /// A process was paused while it had work to do.
    Paused,
    /// A wall clock jumped forward.
    ClockAhead,
    /// A wall clock was set back.
    ClockBack,
    /// The membership of the Raft group changed.
    MembersChanged,
    /// A leader transferred its leadership on request.
    HandedOver,
    /// A new term began.
    LeaderChanged,
    /// A snapshot was built or installed.
    SnapshotWritten,
    /// A snapshot was received from another node.
    SnapshotInstalled,
    /// A log file was removed by a purge or a truncation.
    LogFileRemoved,
    /// An actuator claimed with an old permit.
    OldPermitUsed,
    /// A lease holder used an expired fencing token.
    OldTokenUsed,
    /// A lease request was queued.
    LeaseQueued,
    /// An agent, an observer or an actuator was killed and restarted.
    RoleKilled,
    /// Two instances of the same agent, observer or actuator ran at the same time.
    RoleDoubled,
    /// A request to the cluster's API was lost before it arrived.
    ApiUnreachable,
    /// A write to the cluster landed, but its answer was lost or too late.
    AnswerLost,
    /// A write to the cluster landed after its sender had given up.
    WriteLate,
    /// The cluster rejected a write or a fencing token update because the object had changed.
    WriteConflicted,
    /// Another writer changed an object that Picket had changed or was about to change.
    ForeignChange,
    /// Telemetry was delivered twice.
    TelemetryDoubled,
    TelemetryLate,
    TelemetryLost,
    /// The facts of a cluster reached the coordinator late.
    FactsLate,
    /// An agent proposed a fabricated diagnosis.
    DiagnosisInvented,
    /// A model returned a fabricated answer.
    ModelLied,
    /// Two agents proposed actions on the same service at the same time.
    AgentsCollided,
    /// All three agents had an admitted proposal for the same service at the same time.
    AllAgentsCollided,
    /// A permit was altered before it reached the actuator.
    PermitForged,
    /// An operator sent an approval with a digest that does not match the ledger entry.
    WrongDigestApproved,
    /// An action took effect in the cluster.
    ActLanded,
    /// An action was undone.
    ActUndone,
    /// A cluster passed to another replica of an agent.
    ClusterHandedOver,
    /// All steps of a plan were applied.
    PlanApplied,
    /// A plan, or what had landed of it, was undone.
    PlanUndone,
    /// A plan halted after its first claim, and paged.
    PlanHalted,
}

impl SimEvent {
    /// Faults of roles, telemetry, models and the cluster. They occur only in
    /// runs of the whole mesh.
    pub const MESH: [Self; 20] = [
        Self::RoleKilled,
        Self::RoleDoubled,
        Self::ApiUnreachable,
        Self::AnswerLost,
        Self::WriteLate,
        Self::WriteConflicted,
        Self::ForeignChange,
        Self::TelemetryDoubled,
        Self::TelemetryLate,
        Self::TelemetryLost,
        Self::FactsLate,
        Self::DiagnosisInvented,
        Self::ModelLied,
        Self::AgentsCollided,
        Self::AllAgentsCollided,
        Self::PermitForged,
        Self::WrongDigestApproved,
        Self::ActLanded,
        Self::ActUndone,
        Self::ClusterHandedOver,
    ];

    /// What becomes of plans, in the runs that have them.
    pub const PLANS: [Self; 3] = [Self::PlanApplied, Self::PlanUndone, Self::PlanHalted];

    /// The faults and events that can occur in the simulation of the coordinator alone.
    pub const COORDINATOR: [Self; 23] = [
        Self::CutOneWay,
        Self::CutBothWays,
        Self::MessageLost,
        Self::MessageDoubled,
        Self::MessageOvertaken,
        Self::ProcessKilled,
        Self::PowerLost,
        Self::WriteTorn,
        Self::WriteLost,
        Self::SyncFailed,
        Self::SyncSlow,
        Self::Paused,
        Self::ClockAhead,
        Self::ClockBack,
        Self::MembersChanged,
        Self::HandedOver,
        Self::LeaderChanged,
        Self::SnapshotWritten,
        Self::SnapshotInstalled,
        Self::LogFileRemoved,
        Self::OldPermitUsed,
        Self::OldTokenUsed,
        Self::LeaseQueued,
    ];
}

/// How often each event occurred.
pub type EventCounts = BTreeMap<SimEvent, u64>;

/// Returns the given events with a count of 0.
#[must_use]
pub fn zero_counts(events: impl IntoIterator<Item = SimEvent>) -> EventCounts {
    events.into_iter().map(|event| (event, 0)).collect()
}
