//! The failures that a run can report.

use picket_core::invariants::Invariant;
use serde::Serialize;
use std::fmt;

/// The property that a run violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FindingKind {
    /// One of the protocol's invariants, I1 to I13.
    Invariant(Invariant),
    /// An action erased a workload's data without an approval.
    Erasure,
    /// A step of a general change took effect twice.
    StepRepeated,
    /// A plan went on after a STOP.
    StepAfterStop,
    /// A step landed before one on which it may depend.
    StepOutOfOrder,
    /// Picket wrote or deleted an object that no approved and attested plan names.
    UnnamedObject,
    /// Only some steps of a plan are in force, and nobody is paged.
    HalfPlan,
    /// A hidden value has left its cluster.
    Disclosure,
    /// Two nodes applied different entries at one index, or reached different
    /// states from the same entries.
    Replicas,
    /// A caller got an answer, but the command is not in the log.
    LostCommand,
    /// Real time, the order of the log and the answers contradict each other.
    Linearizability,
    /// A call was still waiting after all faults were healed.
    Liveness,
    /// A node did not start again after a crash, although its disk is not damaged.
    RefusedToStart,
    /// The code under test panicked.
    Panic,
}

impl fmt::Display for FindingKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invariant(id) => f.write_str(id.as_str()),
            Self::Erasure => f.write_str("erasure"),
            Self::StepRepeated => f.write_str("step_repeated"),
            Self::StepAfterStop => f.write_str("step_after_stop"),
            Self::StepOutOfOrder => f.write_str("step_out_of_order"),
            Self::UnnamedObject => f.write_str("unnamed_object"),
            Self::HalfPlan => f.write_str("half_plan"),
            Self::Disclosure => f.write_str("disclosure"),
            Self::Replicas => f.write_str("replicas"),
            Self::LostCommand => f.write_str("lost_command"),
            Self::Linearizability => f.write_str("linearizability"),
            Self::Liveness => f.write_str("liveness"),
            Self::RefusedToStart => f.write_str("refused_to_start"),
            Self::Panic => f.write_str("panic"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub kind: FindingKind,
    pub detail: String,
}

impl Finding {
    #[must_use]
    pub fn new(kind: FindingKind, detail: impl Into<String>) -> Self {
        Self {
            kind,
            detail: detail.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind, self.detail)
    }
}
