//! The invariants I1-I13 of docs/internals/protocol.md. The model, the simulations, the tests and
//! the runtime counters use the same names.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// An invariant's number.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[allow(missing_docs, reason = "`statement` describes each")]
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
}

impl Invariant {
    pub const ALL: [Self; 13] = [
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
    ];

    /// `I1` … `I13`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        [
            "I1", "I2", "I3", "I4", "I5", "I6", "I7", "I8", "I9", "I10", "I11", "I12", "I13",
        ][self as usize]
    }

    /// Returns the invariant as a sentence.
    #[must_use]
    pub const fn statement(self) -> &'static str {
        match self {
            Self::I1 => "at most one live lease per scope",
            Self::I2 => "fencing tokens of a scope strictly increase",
            Self::I3 => {
                "no target accepts a mutation whose token is lower than one it has accepted"
            }
            Self::I4 => {
                "reserved pods stay within the disruption budget; pods that are broken elsewhere \
                 count against an action that takes a ready pod away"
            }
            Self::I5 => {
                "no two actions of one kind on one service within its cooldown, except further \
                 steps for one incident"
            }
            Self::I6 => "every ledger entry follows the table, and its effect happens at most once",
            Self::I7 => {
                "Observe changes nothing; Assist only what a person approved; Autonomous acts \
                 alone on severity 3-4 only; a standing approval covers one playbook on one workload, \
                 where Autonomous would act alone"
            }
            Self::I8 => {
                "the audit record of an action is durable before its claim, and the chain verifies"
            }
            Self::I9 => {
                "a permit is claimed at most once, before expiry, under the current stop epoch, \
                 for exactly its action"
            }
            Self::I10 => "every applied action is graded; a regression is undone, or else it pages",
            Self::I11 => "stale evidence or facts lead to no claim",
            Self::I12 => {
                "no model's value is used unvalidated; an action for an unknown cause is a \
                 mitigation that the manifest lists, a request or a playbook, and a person approved it"
            }
            Self::I13 => {
                "without a person's approval no action leaves a workload without a ready pod, \
                 erases its data, or changes a protected one"
            }
        }
    }
}

/// Returns a violation count of zero for every invariant, so that reports list all of them.
#[must_use]
pub fn zero_violation_counts() -> BTreeMap<Invariant, u64> {
    Invariant::ALL.into_iter().map(|i| (i, 0)).collect()
}
