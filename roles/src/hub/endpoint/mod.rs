//! The hub's [endpoint](docs/guides/clusters.md) for joined clusters. The certificate of a connection
//! decides which cluster its data belongs to. The endpoint keeps nothing on disk.

mod calls;
mod listen;
mod quota;
mod relay;
mod rules;

pub use listen::serve;

use crate::notifier::deliveries::{self, RecordDelivery};
use crate::notifier::pager::Pager;
use crate::process::counted::InstrumentedPort;
use crate::setup::wiring::Wiring;
use picket_adapters::clock::wall_clock;
use picket_coordinator_client::CoordinatorClient;
use picket_core::action::Digest;
use picket_core::blind_spot::BlindSpot;
use picket_core::ids::ClusterName;
use picket_core::pages::{Author, PageUrlSender};
use picket_core::ports::{Coordinator as _, PortResult};
use picket_nats::JetStreamBus;
use quota::Budget;
use relay::Relay;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::task::AbortHandle;

/// A cluster's roles need eight, and as many again while they are replaced.
const CONNECTIONS_PER_CLUSTER_MAX: usize = 32;
/// Calls of one cluster that wait or are in progress, and those in progress alone.
const QUEUE_PER_CLUSTER_MAX: usize = 2_048;
const CALLS_PER_CLUSTER_MAX: usize = 64;
/// The same for reads, whose replies can be large.
const READS_PER_CLUSTER_MAX: usize = 4;
/// Anyone can try a token, and an attempt may enter the coordinator's log.
const JOINS_PER_S: f64 = 2.0;
const JOINS_BURST: f64 = 20.0;

/// A joined cluster, as long as it keeps its keys.
struct Member {
    keys: Digest,
    relay: Relay,
    connections: Semaphore,
    queue: Semaphore,
    calls: Semaphore,
    reads: Arc<Semaphore>,
    /// Sends the cluster's pages, so that it needs no address of a pager.
    paging: AbortHandle,
    paging_spots: watch::Receiver<Vec<BlindSpot>>,
}

impl Drop for Member {
    fn drop(&mut self) {
        self.paging.abort();
    }
}

type Members = BTreeMap<ClusterName, Arc<Member>>;

pub struct Hub {
    wiring: Wiring,
    bus: JetStreamBus,
    coordinator: CoordinatorClient,
    members: watch::Sender<Members>,
    joins: Mutex<Budget>,
    record_delivery: RecordDelivery,
}

impl Hub {
    /// Creates an endpoint that accepts no cluster before [`Self::follow_fleet`] has succeeded.
    #[must_use]
    pub fn new(wiring: &Wiring, bus: JetStreamBus, coordinator: CoordinatorClient) -> Arc<Self> {
        Arc::new(Self {
            wiring: wiring.clone(),
            record_delivery: deliveries::of_page_url(wiring, bus.clone()),
            bus,
            coordinator,
            members: watch::channel(Members::new()).0,
            joins: Mutex::new(Budget::new(JOINS_PER_S, JOINS_BURST, Instant::now())),
        })
    }

    /// Reads which clusters are joined, and ends the connections of all others.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer. The last list then stays, so that
    /// telemetry and pages outlast a lost quorum.
    pub async fn follow_fleet(&self) -> PortResult<()> {
        let status = self.coordinator.status().await?;
        let is_unconfirmed = status
            .restore
            .is_some_and(|restore| restore.is_access_unconfirmed);
        let before = self.members.borrow().clone();
        let mut members = Members::new();
        for (cluster, listed) in status.fleet.members {
            let Some(keys) = listed.keys else { continue };
            let known = before.get(&cluster).filter(|known| known.keys == keys);
            // A restored backup may list a cluster that was removed since. The last list is newer,
            // so the clusters in it keep their telemetry and their pages.
            if is_unconfirmed && known.is_none() {
                continue;
            }
            let member = known.cloned().unwrap_or_else(|| self.admit(&cluster, keys));
            let open = CONNECTIONS_PER_CLUSTER_MAX - member.connections.available_permits();
            record_connections(&cluster, open);
            members.insert(cluster, member);
        }
        for cluster in before.keys().filter(|name| !members.contains_key(*name)) {
            tracing::info!(%cluster, "the cluster was removed; ending its connections");
            record_connections(cluster, 0);
        }
        self.members.send_replace(members);
        Ok(())
    }

    /// Returns the limits that have lately refused data of a joined cluster.
    #[must_use]
    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut all = Vec::new();
        all.extend(crate::notifier::pages::pager_unset(&self.wiring.config));
        for (cluster, member) in self.members.borrow().iter() {
            let mut spots = member.relay.blind_spots.current(wall_clock());
            spots.extend_from_slice(&member.paging_spots.borrow());
            all.extend(spots.into_iter().map(|spot| spot.in_cluster(cluster)));
        }
        all
    }

    fn admit(&self, cluster: &ClusterName, keys: Digest) -> Arc<Member> {
        let mesh = &self.wiring.config.mesh;
        let (report, paging_spots) = watch::channel(Vec::new());
        let pager = InstrumentedPort(Pager::new(&mesh.page_url));
        let paging = crate::notifier::pages::forward_pages(
            PageUrlSender::new(cluster.clone(), Author::Observer),
            self.bus.clone(),
            pager,
            self.record_delivery.clone(),
            self.coordinator.clone(),
            move |spots| drop(report.send_replace(spots)),
        );
        Arc::new(Member {
            keys,
            relay: Relay::new(self.bus.clone(), &mesh.nats),
            connections: Semaphore::new(CONNECTIONS_PER_CLUSTER_MAX),
            queue: Semaphore::new(QUEUE_PER_CLUSTER_MAX),
            calls: Semaphore::new(CALLS_PER_CLUSTER_MAX),
            reads: Arc::new(Semaphore::new(READS_PER_CLUSTER_MAX)),
            paging_spots,
            paging: tokio::spawn(paging).abort_handle(),
        })
    }
}

fn record_connections(cluster: &ClusterName, open: usize) {
    metrics::gauge!("picket_hub_connections", "cluster" => cluster.to_string()).set(open as f64);
}

fn count_refusal(reason: &'static str) {
    metrics::counter!("picket_hub_refusals_total", "reason" => reason).increment(1);
}
