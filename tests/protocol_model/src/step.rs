//! The steps of the model.

use crate::message::{Grade, Message};

/// A step of the model: one atomic action of a process, of the network or of the environment.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// A message arrives. For a write or a request to raise a fencing token, the response either
    /// arrives too or is lost.
    Deliver(Message, ResponseDelivery),
    /// An agent asks for the time and reads its evidence.
    ReadEvidence(u8),
    /// An agent proposes an action.
    Propose(u8),
    /// A user sees an entry and approves it.
    SendApproval(u8),
    /// An approved or queued entry advances towards its permit.
    AdvanceEntry(u8),
    /// A permit, a place in the queue or an approval expires.
    Expire(u8),
    /// The holder of a scope is preempted by an action with higher priority.
    Preempt(u8),
    /// An incident rises to severity 1 or 2.
    SeverityRises(u8),
    /// The cluster starts to depend on an action's workload, so only a user
    /// may approve changes to it.
    BecomeGuarded(u8),
    /// The observer loses the rights to see which workloads are protected.
    ObserverLosesAccess,
    /// The standing approval expires, or a user, an edit, a regression or a demotion ends it.
    StandingEnds,
    /// The observer no longer attests the playbook's trigger.
    TriggerEnds,
    /// An actuator reads the targets, records the claim and sends it.
    SendClaim(u8, u8),
    /// The audit record becomes durable after the claim was sent.
    AuditLate(u8),
    /// An actuator learns that its claim was granted, and writes.
    SendFirstWrite(u8),
    /// An actuator drops a claim that can no longer be granted.
    DropClaim(u8),
    /// An actuator stops waiting for an answer.
    TimeOut(u8),
    /// After a refused write, an actuator reads the target, or checks its epoch and writes again.
    Retry(u8),
    /// An actuator reads the targets and, if a write is missing, raises the target's fencing token.
    Prove(u8),
    /// An actuator crashes.
    Crash(u8),
    /// An actuator registers.
    Register(u8),
    /// The current actuator takes over another one's claim.
    TakeOver(u8, u8),
    /// `act_deadline` passes.
    DeadlinePasses(u8),
    /// The observer's grade arrives at once.
    Grade(u8, Grade),
    /// An observer sends a grade.
    SendGrade(u8, u8, Grade),
    /// The monitoring window ends without a grade.
    WindowOver(u8),
    /// A user resolves an entry whose outcome is unknown. True marks it as successful, false as
    /// failed.
    Resolve(u8, bool),
    /// A user asks for an undo.
    RequestUndo(u8),
    /// An agent withdraws its action, because the incident is over.
    AgentWithdraws(u8),
    /// An actuator withdraws a permit, because the cluster would refuse the change.
    ActuatorWithdraws(u8, u8),
    /// A user sets STOP. True means that undos are allowed.
    Stop(bool),
    /// A user requests the release of STOP.
    SendRelease,
    /// A user requests an agent's promotion to the next autonomy phase.
    SendPromotion(u8),
    /// A cooldown ends.
    CooldownOver(u8),
    /// A lease expires.
    LeaseExpires(u8),
    /// Other automation takes a lease.
    AutomationTakesLease(u8),
    /// Another writer changes a target. True means that it writes the same
    /// content as the first action.
    ForeignWrite(u8, bool),
    /// A status update changes a target's version.
    StatusWrite(u8),
    /// Another writer removes a target's fencing token.
    RemoveFence(u8),
    /// The replicated clock advances.
    Tick,
    /// An observer registers.
    RegisterObserver(u8),
    /// An observer asks the coordinator for the time before it reads the cluster.
    BeginReading(u8),
    /// An observer reads the cluster and reports its state to the coordinator.
    Read(u8),
    /// A cause outside Picket takes a pod down.
    Disrupt,
    /// The pods that an action took down come back.
    PodsRecover(u8),
    /// A backup is taken.
    Backup,
    /// The backup is restored.
    Restore,
    /// A target's fencing token is raised to the new restore epoch.
    RestoreFence(u8),
    /// An actuator's journal is uploaded.
    Upload(u8),
    /// An actuator's journal is lost, and a user lets the restore finish without it.
    Waive(u8),
    /// The longest cooldown and `act_deadline` pass.
    RestoreDelayPasses,
}

/// Whether the sender receives the answer to its write.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseDelivery {
    Heard,
    Lost,
}
