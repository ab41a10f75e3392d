//! Publishes one on-call page for each problem that the cluster's API shows, keeps it current, and
//! resolves it when the workload has recovered.

use super::outbox::Outbox;
use super::to_json_bytes;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::pages::ProblemPage;
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The unresolved on-call pages of a cluster.
#[derive(Debug, Default)]
pub(super) struct OpenOnCallPages {
    open: BTreeMap<ServiceId, ProblemPage>,
    has_read: bool,
    outbox: Outbox,
}

impl OpenOnCallPages {
    /// Publishes what is new in the pages in `due`, and resolves the pages of workloads that have no
    /// problem any more. Only one that `runs` has recovered.
    pub async fn update<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        due: Vec<ProblemPage>,
        is_healthy: impl Fn(&ServiceId) -> bool,
        runs: impl Fn(&ServiceId) -> bool,
        now: Timestamp,
    ) -> PortResult<()> {
        if !self.has_read {
            let earlier = ProblemPage::list_for_cluster(bus, cluster).await?;
            self.open = earlier
                .into_iter()
                .filter(|page| page.over_at.is_none())
                .map(|page| (page.workload.clone(), page))
                .collect();
            self.has_read = true;
        }
        for mut page in due {
            let earlier = self.open.get(&page.workload);
            // Receivers know the page by these.
            if let Some(earlier) = earlier {
                page.incident = earlier.incident.clone();
                page.since = earlier.since;
                page.sent_by_agent = earlier.sent_by_agent;
            }
            let page = page.following(earlier);
            if earlier != Some(&page) {
                enqueue(&mut self.outbox, &page);
                self.open.insert(page.workload.clone(), page);
            }
        }
        self.open.retain(|workload, page| {
            if is_healthy(workload) {
                (page.over_at, page.has_recovered) = (Some(now), runs(workload));
                enqueue(&mut self.outbox, page);
            }
            page.over_at.is_none()
        });
        self.outbox.flush(bus).await
    }

    /// Makes the next update publish the open pages again.
    pub fn forget_published(&mut self) {
        for page in self.open.values() {
            enqueue(&mut self.outbox, page);
        }
    }
}

fn enqueue(outbox: &mut Outbox, page: &ProblemPage) {
    outbox.add(ProblemPage::topic(&page.workload), to_json_bytes(page));
}
