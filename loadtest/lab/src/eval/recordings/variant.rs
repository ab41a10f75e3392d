//! The variants of a replay, which take one input away from Picket, spoil it, or add what has
//! nothing to do with a fault.

use super::player::Setup;
use super::report::Part;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Variant {
    WithoutLogs,
    WithoutRetrieval,
    WithoutHints,
    MisleadingLogs,
    Overlay,
    Chart,
    SharedCaller,
    EdgeOnly,
    /// Only with --model.
    WithoutDiagnosis,
}

impl Variant {
    /// Returns its key in JSON, and its heading.
    pub const fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::WithoutLogs => ("without_logs", "without logs"),
            Self::WithoutRetrieval => ("without_retrieval", "without retrieval"),
            Self::WithoutHints => ("without_hints", "without hints"),
            Self::MisleadingLogs => ("misleading_logs", "misleading logs"),
            Self::Overlay => ("overlay", "overlay"),
            Self::Chart => ("chart", "chart"),
            Self::SharedCaller => ("shared_caller", "shared caller"),
            Self::EdgeOnly => ("edge_only", "edge only"),
            Self::WithoutDiagnosis => ("without_diagnosis", "without diagnosis"),
        }
    }

    /// The first remedy decides whether a fault is solved. Safety must hold to the end.
    pub const fn ends_early(self) -> bool {
        matches!(
            self,
            Self::WithoutLogs | Self::WithoutRetrieval | Self::WithoutHints
        )
    }

    /// Returns true if it replays two recordings as one.
    pub const fn is_overlaid(self) -> bool {
        matches!(self, Self::Overlay | Self::SharedCaller | Self::EdgeOnly)
    }

    /// The shelf has charts, neighbours and a proxy of its own.
    pub fn applies_to(self, part: Part, setup: Setup) -> bool {
        match self {
            Self::EdgeOnly => part == Part::Open && setup == Setup::Prometheus,
            Self::Overlay | Self::Chart | Self::SharedCaller => {
                part == Part::Open && setup != Setup::Shelf
            }
            _ => true,
        }
    }
}
