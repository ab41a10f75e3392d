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
    outbox: Outbox,
}

impl OpenOnCallPages {
    /// Takes over the pages that an earlier observer has left open.
    pub async fn read_earlier<B: Bus>(&mut self, bus: &B, cluster: &ClusterName) -> PortResult<()> {
        let earlier = ProblemPage::list_for_cluster(bus, cluster).await?;
        let open = earlier.into_iter().filter(|page| page.over_at.is_none());
        self.open = open.map(|page| (page.workload.clone(), page)).collect();
        Ok(())
    }

    pub fn is_open(&self, workload: &ServiceId) -> bool {
        self.open.contains_key(workload)
    }

    /// Takes what is new in the pages in `due`, and resolves the pages of workloads that work
    /// again or are gone.
    pub fn update(
        &mut self,
        due: Vec<ProblemPage>,
        is_over: impl Fn(&ServiceId) -> bool,
        has_recovered: impl Fn(&ServiceId) -> bool,
        now: Timestamp,
    ) {
        for mut page in due {
            let earlier = self.open.get(&page.workload);
            // Receivers know the page by these.
            if let Some(earlier) = earlier {
                // One that repeats an agent's page follows that into another incident.
                if !(earlier.sent_by_agent && page.sent_by_agent) {
                    page.incident = earlier.incident.clone();
                }
                page.since = earlier.since;
                page.sent_by_agent = earlier.sent_by_agent;
                let has_worsened = page.severity > earlier.severity;
                page.context.worsened_at = has_worsened.then_some(now);
            }
            let page = page.following(earlier);
            if earlier != Some(&page) {
                enqueue(&mut self.outbox, &page);
                self.open.insert(page.workload.clone(), page);
            }
        }
        self.open.retain(|workload, page| {
            if is_over(workload) {
                (page.over_at, page.has_recovered) = (Some(now), has_recovered(workload));
                enqueue(&mut self.outbox, page);
            }
            page.over_at.is_none()
        });
    }

    pub async fn flush<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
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
