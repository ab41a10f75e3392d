//! The rules of the protocol. Each can be turned off.

/// A rule from docs/internals/protocol.md, which labels its rules M1-M14. If two rules share a
/// label, each has its own variant. The rules from `PlanInOrder` on belong to [`crate::plan`], and are
/// not in the protocol yet.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// Only a compare-and-set that raises the fencing token proves that a write will not take
    /// effect. A read does not.
    M1,
    /// If a target refuses a write, an earlier copy of the same write may still have taken effect.
    M2,
    /// The first attempt of a write is conditional on the target version that the claim recorded.
    M3,
    /// After a crash or a failover, an actuator only determines the outcome of a claim and never
    /// resends its writes.
    M4,
    /// An undo requires that the target still has the original action's id and values. The read
    /// that checks this also supplies the version for the write.
    M5,
    /// When an actuator claims an entry, the coordinator checks again whether the incident's
    /// current severity requires approval.
    M6,
    /// Approvals given before a STOP are void.
    M7,
    /// STOP stays set until it is released. Until then there is no permit, claim or promotion, and
    /// earlier permits are void.
    M8,
    /// Observer reports and agents' evidence carry a coordinator time that was obtained before they
    /// were read.
    M9Echo,
    /// An older observer report never replaces a newer one.
    M9Order,
    /// A claim needs an observer report that was read after disruption budget was last released.
    M10,
    /// A cooldown starts when the claim is resolved. While a claim of the same kind is
    /// unresolved, no other is allowed.
    M11,
    /// An action whose outcome is unknown (`Indeterminate`) keeps its lease.
    M12,
    /// Ids, tokens and epochs contain the restore epoch. Reports and grades from an old epoch are
    /// only recorded in the audit log.
    M13Epochs,
    /// After a restore, nothing starts until every target's fencing token is raised to the new
    /// epoch.
    M13Fences,
    /// After a restore, nothing starts until every actuator's journal is uploaded.
    M13Journals,
    /// After a restore, nothing starts until the longest cooldown and `act_deadline` have passed.
    M13Wait,
    /// If an undo ends in any state but "applied", the original action becomes `UndoFailed`, which
    /// pages a user.
    M14End,
    /// An undo inherits the budget reservation of the original action.
    M14Budget,
    /// A target refuses a write whose fencing token is lower than one it has accepted.
    SinkToken,
    /// The audit record is durable before the claim is sent.
    AuditFirst,
    /// The next action gets a scope or a budget reservation only after the target's fencing token
    /// has been raised, even if a user resolved the previous entry.
    Succession,
    /// A lease does not expire while its claim is unresolved.
    LeaseCoversClaim,
    /// Preemption cancels a permitted action, but lets a claimed one finish.
    PreemptPermitted,
    /// An actuator determines the outcome of the claim that was granted, not of an older claim of
    /// the same entry in its journal.
    ProveGranted,
    /// An undo must reserve budget again if the original action has released its reservation.
    UndoAsksAnew,
    /// An undo that reserves disruption budget again needs an observer report that was read after
    /// the last release of budget, as a claim does.
    UndoAsksFresh,
    /// A second STOP never allows undos that the first one blocked.
    StopOnlyTightens,
    /// A request to release STOP applies only to the stop epoch that it names.
    ReleaseNamesStop,
    /// To rule out an action's second write, the fencing request requires the version that the
    /// first write produced.
    LaterWriteFence,
    /// An actuator's journal keeps an action until a backup contains it.
    JournalKept,
    /// Disrupted pods count as Picket's own only while there is a reservation for
    /// them.
    OwnWhileReserved,
    /// The claim checks again whether the action needs manual approval (I13).
    GuardAtClaim,
    /// A workload needs manual approval if the observer cannot tell whether it does (I13).
    UnknownIsGuarded,
    /// Only an entry that is not claimed can be withdrawn.
    WithdrawUnclaimed,
    /// Only the current actuator can withdraw a permit; a replaced one cannot.
    WithdrawInOffice,
    /// A regression found after a good grade is undone only for cost-saving actions. Any other
    /// action has fixed a fault by then, which the undo would bring back.
    LateHarmOfSavings,
    /// Harm found after a good grade pages a user if its undo ends without effect.
    LateHarmPages,
    /// The undo of a finished action that had to wait for its scope checks the budget again before
    /// it gets its permit.
    LateUndoAsksAgain,
    /// A refused write is sent again only if a read shows nothing but status updates.
    RetryUnchanged,
    /// A refused write is sent again only if the actuator's epoch is still current after it has
    /// reread the target.
    RetryCurrentEpoch,
    /// An action that is not graded yet returns its share of the budget only when its rollout is
    /// complete.
    ReturnWhenRolledOut,
    /// The undo of an action that has returned its share waits until the budget has room.
    UndoWaitsForShare,
    /// A revert requires that its target is as the change left it. The read that checks this also
    /// supplies the version for the write.
    RevertUnchanged,
    /// A mitigation needs approval in every phase and at every severity (I12).
    MitigationAsks,
    /// A model's suggestion is no approval, as a person's request would be, in any phase (I7).
    SuggestionAsks,
    /// A standing approval covers exactly one action on one workload (I7).
    StandingExact,
    /// A standing approval that has ended allows no claim, also under an earlier permit.
    StandingEnds,
    /// A playbook's action is claimed only while the observer attests its trigger.
    TriggerAtClaim,
    /// STOP, and thus a restore, ends every standing approval.
    StopEndsStanding,
    /// A step is permitted only after all earlier steps of its plan are applied.
    PlanInOrder,
    /// A plan's parent keeps the lease and the budget between its children.
    ParentHoldsLease,
    /// A step requires the UID that the approver saw.
    PlanNamesUid,
    /// After a failed step, the applied steps are undone.
    FailureUndoes,
    /// The undo of a plan patches in the plan's own order.
    UndoInOrder,
    /// The undo of a plan deletes what it created only after its patches.
    UndoDeletesLast,
    /// A failed plan pages if a step stays: a deletion, or one whose undo would restore the fault.
    KeptStepPages,
    /// A step with an unknown result halts its plan and pages.
    UnknownHalts,
    /// STOP ends a plan, so that the release does not resume it under its old approval.
    StopEndsPlan,
    /// A plan that STOP ends after its first claim pages.
    StoppedPlanPages,
    /// The admission policy refuses a creation below the cluster's fence, which the actuator raises
    /// after every creation, even an answered one. A name is no fence once it is free again.
    CreationFenced,
    /// After raising that fence, the actuator waits until the server has ended the requests that it
    /// admitted before. Only then is the creation fenced.
    CreationDrains,
    /// An unanswered creation whose object is missing has an unknown result, because someone may
    /// have deleted the object.
    CreationNeverAbsent,
    /// The undo of a creation waits until that is fenced, because it frees the name for a copy.
    UndoAwaitsFence,
    /// The undo of a step requires its object's UID, because a copy carries the action id too.
    UndoNamesUid,
    /// Only the answer to a creation gives that UID. A later read may find a copy.
    UidFromAnswer,
    /// A deletion requires the version that its stamp returned.
    DeletionNamesVersion,
    /// A deletion requires the UID that was read before the claim.
    DeletionNamesUid,
    /// A deletion is applied when its UID is gone. The stamp does not prove it.
    StampIsNoDeletion,
}

impl Rule {
    pub const ALL: [Self; 69] = [
        Self::M1,
        Self::M2,
        Self::M3,
        Self::M4,
        Self::M5,
        Self::M6,
        Self::M7,
        Self::M8,
        Self::M9Echo,
        Self::M9Order,
        Self::M10,
        Self::M11,
        Self::M12,
        Self::M13Epochs,
        Self::M13Fences,
        Self::M13Journals,
        Self::M13Wait,
        Self::M14End,
        Self::M14Budget,
        Self::SinkToken,
        Self::AuditFirst,
        Self::Succession,
        Self::LeaseCoversClaim,
        Self::PreemptPermitted,
        Self::ProveGranted,
        Self::UndoAsksAnew,
        Self::UndoAsksFresh,
        Self::StopOnlyTightens,
        Self::ReleaseNamesStop,
        Self::LaterWriteFence,
        Self::JournalKept,
        Self::OwnWhileReserved,
        Self::GuardAtClaim,
        Self::UnknownIsGuarded,
        Self::WithdrawUnclaimed,
        Self::WithdrawInOffice,
        Self::LateHarmOfSavings,
        Self::LateHarmPages,
        Self::LateUndoAsksAgain,
        Self::RetryUnchanged,
        Self::RetryCurrentEpoch,
        Self::ReturnWhenRolledOut,
        Self::UndoWaitsForShare,
        Self::RevertUnchanged,
        Self::MitigationAsks,
        Self::SuggestionAsks,
        Self::StandingExact,
        Self::StandingEnds,
        Self::TriggerAtClaim,
        Self::StopEndsStanding,
        Self::PlanInOrder,
        Self::ParentHoldsLease,
        Self::PlanNamesUid,
        Self::FailureUndoes,
        Self::UndoInOrder,
        Self::UndoDeletesLast,
        Self::KeptStepPages,
        Self::UnknownHalts,
        Self::StopEndsPlan,
        Self::StoppedPlanPages,
        Self::CreationFenced,
        Self::CreationDrains,
        Self::CreationNeverAbsent,
        Self::UndoAwaitsFence,
        Self::UndoNamesUid,
        Self::UidFromAnswer,
        Self::DeletionNamesVersion,
        Self::DeletionNamesUid,
        Self::StampIsNoDeletion,
    ];
}

/// The set of active rules.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rules(u128);

impl Rules {
    #[must_use]
    pub const fn all() -> Self {
        Self(u128::MAX)
    }

    #[must_use]
    pub const fn without(self, rule: Rule) -> Self {
        Self(self.0 & !(1 << rule as u32))
    }

    /// Returns true if `rule` is active.
    #[must_use]
    pub const fn has(self, rule: Rule) -> bool {
        self.0 & (1 << rule as u32) != 0
    }
}
