//! The variants of a replay, which take one input away from Picket, spoil it, or add what has
//! nothing to do with a fault.

use super::player::Setup;
use super::report::Part;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ClusterProblem, FailureSigns};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::Receipt;
use picket_core::pod_inspection::PodInspection;
use picket_core::ports::{ClusterReader, PortResult, Readings};
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_core::workload_names::WorkloadNames;
use picket_kubernetes::WatchingReader;
use std::collections::{BTreeMap, BTreeSet};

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

/// Hides hints at their source, because they also choose suspects, logs and readings.
pub struct VariedReader {
    pub inner: WatchingReader,
    pub has_hints: bool,
}

impl ClusterReader for VariedReader {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        let mut services = Box::pin(self.inner.read(reserved, targets)).await?;
        for (_, _, readings) in &mut services {
            if !self.has_hints
                && let Some(wiring) = &mut readings.wiring
            {
                wiring.hinted_callees.clear();
                wiring.jobs.clear();
            }
        }
        Ok(services)
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        let mut suspects = self.inner.suspects(signs).await;
        suspects.retain(|one| self.has_hints || !one.is_hinted);
        suspects
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        Box::pin(self.inner.shows(receipt)).await
    }

    fn staleness_ms(&self) -> i64 {
        self.inner.staleness_ms()
    }

    fn blind_spots(&self) -> Vec<BlindSpot> {
        self.inner.blind_spots()
    }

    fn set_idle(&self, is_idle: bool) {
        self.inner.set_idle(is_idle);
    }

    async fn problems(&self, now: Timestamp) -> Option<Vec<ClusterProblem>> {
        Box::pin(self.inner.problems(now)).await
    }

    fn names(&self) -> Option<Vec<WorkloadNames>> {
        self.inner.names()
    }

    async fn usage(&self) -> Vec<SignalBatch> {
        Box::pin(self.inner.usage()).await
    }

    async fn inspect_pod(
        &self,
        service: &ServiceId,
        pod: &str,
        with_record: bool,
    ) -> PortResult<PodInspection> {
        Box::pin(self.inner.inspect_pod(service, pod, with_record)).await
    }
}
