//! Follows the bus's large topics: workloads, their graph and coverage, findings and judgements. It
//! has a loop of its own, so that reading thousands of workloads does not delay the status bar.

use crate::ServerState;
use crate::listen::report_unreadable_record;
use crate::mesh::{Mesh, with_timeout};
use crate::own_objects::OwnObjects;
use picket_core::access::Target;
use picket_core::finding_record::{CheckCoverage, FindingRecord, FindingState};
use picket_core::graph::GraphSnapshot;
use picket_core::ids::{ClusterName, IncidentId, ServiceId};
use picket_core::incident_record::DetectionLag;
use picket_core::outcome::Adjudication;
use picket_core::ports::PortResult;
use picket_core::telemetry_coverage::TelemetryCoverage;
use picket_core::time::Timestamp;
use picket_core::topic::Topic;
use picket_core::topics::{self, PublishedService};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// After this many polls, everything is read again. That drops what the bus no longer has, and
/// finds the first messages of a recreated bus.
const POLLS_PER_RESCAN: u32 = 300;
/// After this many polls, the findings are counted again, because acceptances expire.
const POLLS_PER_COUNT: u32 = 30;

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    /// False until the bus has answered once.
    pub is_loaded: bool,
    pub workloads: BTreeMap<ServiceId, Arc<PublishedService>>,
    /// By topic, as are `finding_pages` and `checks`.
    pub graphs: BTreeMap<String, Arc<GraphSnapshot>>,
    pub coverage: BTreeMap<ClusterName, Arc<TelemetryCoverage>>,
    pub lags: BTreeMap<ClusterName, DetectionLag>,
    finding_pages: BTreeMap<String, Arc<Vec<FindingRecord>>>,
    /// The same pages, with the findings about `own_objects` set apart.
    marked_pages: Vec<Arc<Vec<FindingRecord>>>,
    own_objects: Arc<OwnObjects>,
    pub finding_totals: Arc<Vec<FindingTotals>>,
    pub checks: BTreeMap<String, CheckCoverage>,
    pub grades: Arc<BTreeMap<IncidentId, Adjudication>>,
    revisions: BTreeMap<&'static str, u64>,
}

/// The open findings of one agent in one namespace.
#[derive(Clone, Debug, Default)]
pub struct FindingTotals {
    pub target: Target,
    pub savings: u32,
    pub monthly_saving_usd: f64,
    pub risks: u32,
    pub risks_high: u32,
    /// Changes whenever one of the findings does.
    pub digest: u64,
}

impl Inventory {
    pub fn findings(&self) -> impl Iterator<Item = &FindingRecord> {
        self.marked_pages.iter().flat_map(|page| page.iter())
    }

    async fn read<T: DeserializeOwned>(
        &mut self,
        mesh: &dyn Mesh,
        Topic { prefix, .. }: Topic<T>,
    ) -> PortResult<Vec<(String, T)>> {
        let revision = self.revisions.entry(prefix).or_default();
        let values = with_timeout("the bus", CALL_TIMEOUT, mesh.latest(prefix, *revision)).await?;
        let mut read = Vec::new();
        for published in values {
            *revision = published.revision.max(*revision);
            match serde_json::from_slice(&published.value) {
                Ok(value) => read.push((published.topic, value)),
                Err(_) => report_unreadable_record(&published.topic),
            }
        }
        Ok(read)
    }

    /// Returns true if findings have changed.
    async fn update(&mut self, mesh: &dyn Mesh) -> PortResult<bool> {
        for (_, grade) in self.read(mesh, topics::GRADE).await? {
            Arc::make_mut(&mut self.grades).insert(grade.incident.clone(), grade);
        }
        for (_, one) in self.read(mesh, topics::SERVICE).await? {
            if one.facts.is_some() {
                self.workloads.insert(one.service.clone(), Arc::new(one));
            } else {
                self.workloads.remove(&one.service);
            }
        }
        for (topic, graph) in self.read(mesh, topics::GRAPH).await? {
            self.graphs.insert(topic, Arc::new(graph));
        }
        for (_, one) in self.read(mesh, topics::TELEMETRY_COVERAGE).await? {
            self.coverage.insert(one.cluster.clone(), Arc::new(one));
        }
        for (_, one) in self.read(mesh, topics::DETECTION_LAG).await? {
            self.lags.insert(one.cluster.clone(), one);
        }
        for (topic, checks) in self.read(mesh, topics::FINDING_COVERAGE).await? {
            self.checks.insert(topic, checks);
        }
        let pages = self.read(mesh, topics::FINDING).await?;
        let own = OwnObjects::among(&self.workloads);
        let has_changed = !pages.is_empty() || own != *self.own_objects;
        for (topic, page) in pages {
            self.finding_pages.insert(topic, Arc::new(page));
        }
        if has_changed {
            let pages = self.finding_pages.values();
            self.marked_pages = pages.map(|page| own.mark(page)).collect();
            self.own_objects = Arc::new(own);
        }
        self.is_loaded = true;
        Ok(has_changed)
    }

    fn count_findings(&self, now: Timestamp) -> Vec<FindingTotals> {
        let mut all = BTreeMap::new();
        for record in self.findings() {
            let (target, finding) = (record.target(), &record.finding);
            let key = (&record.cluster, target.namespace.clone(), finding.agent);
            let totals: &mut FindingTotals = all.entry(key).or_default();
            totals.target = target;
            let (is_open, mut hasher) = (
                record.state(now) == FindingState::Open,
                DefaultHasher::new(),
            );
            (totals.digest, &finding.id, record.updated_at, is_open).hash(&mut hasher);
            finding.is_system.hash(&mut hasher);
            totals.digest = hasher.finish();
            if is_open && record.is_saving() {
                totals.savings += u32::from(finding.part_of.is_none());
                totals.monthly_saving_usd += finding.monthly_saving_usd.unwrap_or(0.0);
            } else if is_open && finding.needs_attention() {
                totals.risks += 1;
                totals.risks_high +=
                    u32::from(finding.severity >= picket_core::finding::FindingSeverity::High);
            }
        }
        all.into_values().collect()
    }
}

/// Polls until the future is dropped. The other loop reports it if the bus is down.
pub async fn follow(server: &ServerState, every: Duration) {
    let (mut inventory, mut polls) = (Inventory::default(), 0);
    loop {
        let before = inventory.revisions.clone();
        if let Ok(findings_changed) = inventory.update(&*server.mesh).await {
            let recounts = findings_changed || polls % POLLS_PER_COUNT == 0;
            if recounts {
                inventory.finding_totals = Arc::new(inventory.count_findings((server.clock)()));
            }
            if recounts || before != inventory.revisions {
                server.inventory.send_replace(Arc::new(inventory.clone()));
            }
            polls = (polls + 1) % POLLS_PER_RESCAN;
            if polls == 0 {
                inventory = Inventory::default();
            }
        }
        _ = tokio::time::timeout(every, server.refresh_inventory.notified()).await;
    }
}
