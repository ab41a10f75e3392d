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
