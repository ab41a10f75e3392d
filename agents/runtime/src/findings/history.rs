//! Mirrors the usage history of a cluster, and keeps the advice that rests on it.

use super::workload_of;
use crate::{Adviser, CheckInputs};
use picket_core::advice::WorkloadAdvice;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{Bus, PortResult};
use picket_core::time::{DAY_MS, Timestamp};
use picket_core::usage_history::WorkloadHistory;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct HistoryMirror {
    pub workloads: BTreeMap<ServiceId, WorkloadHistory>,
    revision: u64,
}

impl HistoryMirror {
    /// Reads what the observer has published. Returns whether there was anything new.
    pub async fn refresh(
        &mut self,
        bus: &impl Bus,
        cluster: &ClusterName,
        now: Timestamp,
    ) -> PortResult<bool> {
        let prefix = WorkloadHistory::topic_prefix(cluster);
        let values = bus.latest(&prefix, self.revision).await?;
        for value in &values {
            self.revision = self.revision.max(value.revision);
            match serde_json::from_slice::<WorkloadHistory>(&value.value) {
                Ok(history) if history.workload.cluster != *cluster => {}
                Ok(history) => {
                    self.workloads.insert(history.workload.clone(), history);
                }
                Err(error) => {
                    let topic = value.topic.as_str();
                    tracing::warn!(topic, %error, "cannot read a workload's usage history");
                }
            }
        }
        // The observer rewrites a history every hour, until its workload is gone.
        let is_current = |history: &WorkloadHistory| now.since_ms(history.until) <= DAY_MS;
        self.workloads.retain(|_, history| is_current(history));
        Ok(!values.is_empty())
    }
}

impl Adviser {
    /// Returns the advice for the workloads about which there is something to say.
    pub(super) fn by_workload(
        &self,
        cluster: &ClusterName,
        inputs: &CheckInputs<'_>,
    ) -> BTreeMap<ServiceId, WorkloadAdvice> {
        let all = (self.run)(inputs).into_iter();
        all.filter(|one| one.is_left_to_vpa || one.containers.iter().any(|c| c.days > 0.0))
            .map(|one| (workload_of(cluster, &one.workload), one))
            .collect()
    }
}
