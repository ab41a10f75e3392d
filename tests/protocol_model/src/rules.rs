//! The rules of the protocol. Each can be turned off.

/// A sentence of docs/protocol.md. M1-M14 are the marks used there. If two sentences share a mark,
/// each has its own switch.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub enum Rule {
    /// Only a compare-and-set of the fence proves that a write is absent; a read proves nothing.
    M1,
    /// A refused write never proves absence.
    M2,
    /// The first attempt of a write requires the version named by the claim.
    M3,
    /// After a crash or a failover, an actuator only proves and never writes.
    M4,
    /// An undo requires the parent's stamp and its after-values, in the same read that supplies
    /// the version for the write.
    M5,
    /// The claim checks the current severity.
    M6,
    /// Approvals given before a STOP are void.
    M7,
    /// STOP stays set until it is released. Until then there is no permit, claim or promotion, and
    /// earlier permits are void.
    M8,
    /// Facts and evidence echo a coordinator time obtained before reading.
    M9Echo,
    /// Older facts never replace newer ones.
    M9Order,
    /// A claim needs facts read after the last release of budget.
    M10,
    /// A cooldown starts when the claim is resolved. While a claim of the same kind is
    /// unresolved, no other is allowed.
    M11,
    /// An action with the state `Indeterminate` keeps its scope.
    M12,
    /// Ids, tokens and epochs contain the restore epoch. Reports and grades from an old epoch are
    /// only recorded in the audit log.
    M13Epochs,
    /// After a restore, nothing starts until every target's fence is confirmed at the new epoch,
    M13Fences,
    /// … every actuator's journal is uploaded,
    M13Journals,
    /// … and the longest cooldown and `act_deadline` have passed.
    M13Wait,
    /// Any end of an undo except "applied" gives its parent the state
    /// `UndoFailed`, which pages a person.
    M14End,
    /// An undo inherits its parent's reservation.
    M14Budget,
    /// A target refuses a token lower than one it has accepted.
    SinkToken,
    /// The audit record is durable before the claim is sent.
    AuditFirst,
    /// A scope or a reservation passes on only once the target's fence is confirmed, even if a
    /// person resolved the entry.
    Succession,
    /// A lease does not expire while its claim is unresolved.
    LeaseCoversClaim,
    /// Preemption cancels a permitted action, but lets a claimed one finish.
    PreemptPermitted,
    /// An actuator proves the claim that was granted, not an older claim of the
    /// same entry in its journal.
    ProveGranted,
    /// An undo must reserve budget again if its parent has released its reservation,
    UndoAsksAnew,
    /// … based on facts read after the last release, as a claim does.
    UndoAsksFresh,
    /// A second STOP never allows undos that the first one blocked.
    StopOnlyTightens,
    /// A release names the stop epoch that it ends.
    ReleaseNamesStop,
    /// To prove that a later write is absent, the fence requires the version that the previous
    /// write left.
    LaterWriteFence,
    /// An actuator's journal keeps an action until a backup contains it.
    JournalKept,
    /// Disrupted pods count as Picket's own only while there is a reservation for
    /// them.
    OwnWhileReserved,
    /// The claim checks again whether the action needs a person's approval (I13).
    GuardAtClaim,
    /// A workload needs a person's approval if the observer cannot tell whether it does (I13).
    UnknownIsGuarded,
    /// Only an entry that is not claimed can be withdrawn.
    WithdrawUnclaimed,
    /// An actuator withdraws permits only under the current epoch.
    WithdrawInOffice,
    /// A regression found after a good grade is undone only for cost-saving actions. Any other
    /// action has fixed a fault by then, which the undo would bring back.
    LateHarmOfSavings,
    /// Harm found after a good grade pages a person if its undo ends without effect.
    LateHarmPages,
    /// The undo of a settled action that had to wait for its scope checks the budget again before
    /// it gets its permit.
    LateUndoAsksAgain,
    /// A refused write is sent again only if a read shows nothing but status updates,
    RetryUnchanged,
    /// … and the actuator's epoch is still current after that read.
    RetryCurrentEpoch,
}

impl Rule {
    pub const ALL: [Self; 41] = [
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
    ];
}

/// The set of active rules.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
pub struct Rules(u64);

impl Rules {
    #[must_use]
    pub const fn all() -> Self {
        Self(u64::MAX)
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
