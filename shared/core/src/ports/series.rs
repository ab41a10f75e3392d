//! Access to the past metrics of one workload, for the tools.

use super::{PortResult, Task};
use crate::ids::ServiceId;
use crate::lookup::{Findings, Steps};
use std::collections::BTreeSet;

/// Each call MUST end within a deadline, and return nothing about another namespace's workloads.
pub trait SeriesSource: Send + Sync {
    /// See [`crate::lookup::Subject::Series`].
    fn series(&self, workload: &ServiceId, name: &str, steps: Steps) -> Task<PortResult<Findings>>;
    /// Returns the requests in each step, by route and status. `hosts` are the names of the
    /// workload's Services, by which an ingress proxy knows it.
    fn requests(
        &self,
        workload: &ServiceId,
        hosts: BTreeSet<String>,
        steps: Steps,
    ) -> Task<PortResult<Findings>>;
}
