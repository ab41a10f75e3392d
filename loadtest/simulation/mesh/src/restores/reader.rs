//! The production reader, with its history, on the simulation's executor.

use super::{NAMESPACE, actuator_key};
use crate::change_feed::ChangeFeed;
use crate::site::SimClusterEnvironment;
use picket_assembly::ClusterSource;
use picket_core::change::Suspect;
use picket_core::cluster_problem::{ClusterProblem, FailureSigns};
use picket_core::facts::ServiceFacts;
use picket_core::ids::{EntryId, ServiceId};
use picket_core::outcome::Receipt;
use picket_core::ports::{ClusterReader, PortResult, Readings};
use picket_core::time::Timestamp;
use picket_kubernetes::{ApiObjects, KubernetesReader, WatchingReader, client_from_router};
use picket_loadtest::kubernetes_api::{ApiTokens, router};
use picket_sealing::Sealer;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::runtime::{Builder, Runtime};

/// In real time, and long, so that a slow machine changes no result.
const CALL_TIMEOUT_MS: u64 = 60_000;

/// That reader needs tokio, so each call runs to its end on a runtime of its own. No virtual time
/// passes meanwhile.
#[derive(Clone)]
pub struct BlockingReader {
    reader: Arc<WatchingReader>,
    runtime: Arc<Runtime>,
}

impl BlockingReader {
    pub fn source(site: &SimClusterEnvironment) -> (ClusterSource<Self>, ChangeFeed) {
        let runtime = Builder::new_current_thread().enable_time().build();
        let runtime = Arc::new(runtime.expect("a runtime without I/O needs no resources"));
        let _entered = runtime.enter();
        let tokens = ApiTokens {
            read: "read".into(),
            write: "write".into(),
        };
        let client = client_from_router(router(site.sim.clone(), tokens), "read");
        let objects = ApiObjects::new(client, CALL_TIMEOUT_MS);
        let lists = KubernetesReader::new(site.name.clone(), objects);
        let (reader, changes) = WatchingReader::without_watches(lists);
        changes.opt_in([NAMESPACE.to_owned()].into());
        changes.seal_for(Sealer::new(actuator_key().public(), [7; 32]));
        let source = ClusterSource::watched(reader).map_reader(|reader| Self {
            reader: Arc::new(reader),
            runtime: runtime.clone(),
        });
        (source, ChangeFeed::new(changes))
    }
}

impl ClusterReader for BlockingReader {
    async fn read(
        &self,
        reserved: &BTreeMap<EntryId, u32>,
        targets: &BTreeSet<ServiceId>,
    ) -> PortResult<Vec<(ServiceId, ServiceFacts, Readings)>> {
        self.runtime.block_on(self.reader.read(reserved, targets))
    }

    async fn shows(&self, receipt: &Receipt) -> PortResult<bool> {
        self.runtime.block_on(self.reader.shows(receipt))
    }

    async fn problems(&self, now: Timestamp) -> Option<Vec<ClusterProblem>> {
        self.runtime.block_on(self.reader.problems(now))
    }

    async fn suspects(&self, signs: &FailureSigns) -> Vec<Suspect> {
        self.runtime.block_on(self.reader.suspects(signs))
    }
}
