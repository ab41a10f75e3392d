//! The invariants: I1-I13 with the numbers of `picket_core::invariants`,
//! and seven without a number.

/// An invariant of the protocol.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "`description` states each")]
pub enum Invariant {
    I1,
    I2,
    I3,
    I4,
    I5,
    I6,
    I7,
    I8,
    I9,
    I10,
    I11,
    I12,
    I13,
    Stop,
    Undo,
    Withdrawn,
    Revert,
    Named,
    Order,
    Half,
}

impl Invariant {
    pub const ALL: [Self; 20] = [
        Self::I1,
        Self::I2,
        Self::I3,
        Self::I4,
        Self::I5,
        Self::I6,
        Self::I7,
        Self::I8,
        Self::I9,
        Self::I10,
        Self::I11,
        Self::I12,
        Self::I13,
        Self::Stop,
        Self::Undo,
        Self::Withdrawn,
        Self::Revert,
        Self::Named,
        Self::Order,
        Self::Half,
    ];

    /// Returns the name used in the code, such as `I1`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        [
            "I1",
            "I2",
            "I3",
            "I4",
            "I5",
            "I6",
            "I7",
            "I8",
            "I9",
            "I10",
            "I11",
            "I12",
            "I13",
            "STOP",
            "UNDO",
            "WITHDRAWN",
            "REVERT",
            "NAMED",
            "ORDER",
            "HALF",
        ][self as usize]
    }

    /// Describes what the model checks.
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::I1 => {
                "no two actions that may still take effect share a scope, and none takes effect on \
                 a scope that has a new holder"
            }
            Self::I2 => {
                "every granted token is above every earlier one of its scope, across a restore too"
            }
            Self::I3 => {
                "no target accepts a request with a fencing token below one it has accepted"
            }
            Self::I4 => {
                "the budget covers the action's cost, the pods reserved or taken down by picket, \
                 and those of others in the newest reading"
            }
            Self::I5 => {
                "no claim while another of its kind on its service is unresolved or was resolved \
                 within the cooldown"
            }
            Self::I6 => {
                "entries follow the transition table; a write lands at most once, and never after \
                 it was reported absent; reported effects are real"
            }
            Self::I7 => {
                "no claim in Observe; none without a valid approval in Assist or at severity 1 or \
                 2; a standing approval counts only for its action, while it and the trigger last, and \
                 at severity 3 or 4; no promotion with an outdated consent"
            }
            Self::I8 => "no claim without its durable audit record",
            Self::I9 => {
                "an entry is claimed once, with a permit of the current stop and restore epoch, \
                 while STOP is not set"
            }
            Self::I10 => {
                "the current observer graded every settled action; a regression is undone or \
                 pages, also after a good grade; an undo that failed pages"
            }
            Self::I11 => {
                "no claim on evidence or facts that were read longer ago than their time to live"
            }
            Self::I12 => "no claim of a mitigation without a valid approval",
            Self::I13 => "no claim on a protected workload without a valid approval",
            Self::Stop => {
                "only a release meant for this STOP lifts it; earlier approvals start nothing; no \
                 undo starts if any STOP since the last release blocked undos; no write lands once \
                 STOP is shown as complete"
            }
            Self::Undo => {
                "an undo overwrites only what its parent wrote; after a good grade, a repair is \
                 undone only at an operator's request"
            }
            Self::Revert => "a revert overwrites only the change that it takes back",
            Self::Named => "a plan writes and deletes only objects that it names or has created",
            Self::Order => {
                "the steps of a plan land in their order; its undo patches in the same order, and \
                 then deletes what the plan created"
            }
            Self::Half => "a plan that ends without a page has applied all its steps, or left none",
            Self::Withdrawn => {
                "a withdrawn action has no effect; only the current actuator can withdraw a permit"
            }
        }
    }
}

/// The invariants violated on the path to a state.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Violations(u32);

impl Violations {
    /// Records a violation if `broken` is true.
    pub const fn record_if(&mut self, invariant: Invariant, broken: bool) {
        if broken {
            self.0 |= 1 << invariant as u32;
        }
    }

    /// Returns true if the invariant was violated.
    #[must_use]
    pub const fn has(self, invariant: Invariant) -> bool {
        self.0 & (1 << invariant as u32) != 0
    }

    /// Returns true if no invariant was violated.
    #[must_use]
    pub const fn is_none(self) -> bool {
        self.0 == 0
    }
}
