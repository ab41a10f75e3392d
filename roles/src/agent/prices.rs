//! Keeps the FinOps agent's prices current, from the files in the configuration.

use crate::setup::price_files::PriceFiles;
use picket_agent_finops::cost::{Bill, PriceSources, RecentJumps};
use picket_agent_finops::price::Prices;
use picket_agent_runtime::ObjectsMirror;
use picket_core::config::CostSettings;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::ports::Bus;
use picket_core::time::Timestamp;
use picket_inventory::Kind;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;

/// Providers renew their exports a few times a day.
const READ_INTERVAL: Duration = Duration::from_secs(3600);

pub struct PriceFeed {
    files: PriceFiles,
    nodes: BTreeMap<ClusterName, ObjectsMirror>,
    /// When the last read began, and the clusters whose nodes were known then.
    begun: Option<(Instant, Vec<ClusterName>)>,
    reading: Option<JoinHandle<anyhow::Result<(PriceSources, RecentJumps)>>>,
    sources: PriceSources,
    jumps: RecentJumps,
}

impl PriceFeed {
    /// The feed does nothing unless the FinOps agent is among `kinds`.
    pub fn new(settings: &CostSettings, kinds: &[AgentKind]) -> Self {
        let files = kinds
            .contains(&AgentKind::FinOps)
            .then(|| PriceFiles::from(settings));
        Self {
            files: files.unwrap_or_default(),
            nodes: BTreeMap::new(),
            begun: None,
            reading: None,
            sources: PriceSources::default(),
            jumps: RecentJumps::default(),
        }
    }

    /// Returns what to supply to each cluster's checks. It never waits for a file. The bill belongs
    /// to no cluster, so only the `first` of the fleet gets its jumps.
    pub async fn step(
        &mut self,
        bus: &impl Bus,
        clusters: &[ClusterName],
        first: Option<&ClusterName>,
        now: Timestamp,
    ) -> Vec<(ClusterName, Prices, RecentJumps)> {
        if self.files.is_empty() {
            return Vec::new();
        }
        self.nodes.retain(|cluster, _| clusters.contains(cluster));
        for cluster in clusters {
            let new = || ObjectsMirror::new(cluster.clone(), [Kind::Node]);
            let mirror = self.nodes.entry(cluster.clone()).or_insert_with(new);
            if let Err(error) = mirror.refresh(bus, now).await {
                tracing::debug!(%cluster, %error, "cannot read the nodes; their prices stay");
            }
        }
        if let Some(task) = self.reading.take_if(|task| task.is_finished()) {
            match task.await.unwrap_or_else(|error| Err(error.into())) {
                Ok(read) => (self.sources, self.jumps) = read,
                Err(error) => tracing::warn!("the prices stay as they are: {error:#}"),
            }
        }
        self.begin_read_if_due();
        let mut supplied = Vec::new();
        for (cluster, nodes) in &self.nodes {
            let prices = self.sources.prices(nodes.objects());
            let jumps = (first == Some(cluster)).then(|| self.jumps.clone());
            supplied.push((cluster.clone(), prices, jumps.unwrap_or_default()));
        }
        supplied
    }

    fn begin_read_if_due(&mut self) {
        let mut known = Vec::new();
        for (cluster, nodes) in &self.nodes {
            if nodes.objects().why_unknown(Kind::Node).is_none() {
                known.push(cluster.clone());
            }
        }
        let is_due = self.begun.as_ref().is_none_or(|(at, covered)| {
            at.elapsed() >= READ_INTERVAL || known.iter().any(|one| !covered.contains(one))
        });
        if is_due && self.reading.is_none() {
            let bill = Bill::for_nodes_of(self.nodes.values().map(ObjectsMirror::objects));
            let files = self.files.clone();
            self.begun = Some((Instant::now(), known));
            self.reading = Some(tokio::task::spawn_blocking(move || {
                let sources = files.read(bill)?;
                let jumps = sources.bill.as_ref().map(Bill::recent_jumps);
                anyhow::Ok((sources, jumps.unwrap_or_default()))
            }));
        }
    }
}
