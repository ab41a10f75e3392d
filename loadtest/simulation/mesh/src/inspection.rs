//! Gives an observer what it cannot get through lists of a simulated cluster: the probe of a pod,
//! and the objects from which the SecOps agent plans a containment.

use picket_core::pod_inspection::Probe;
use picket_inventory::published::{ObjectSource, ObjectTexts};
use picket_inventory::{Kind, reduce};
use picket_kubernetes::Prober;
use picket_loadtest::SimCluster;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

/// The other kinds stay unknown, because no simulated fault is about them.
const KINDS: [Kind; 7] = [
    Kind::Deployment,
    Kind::ReplicaSet,
    Kind::Pod,
    Kind::Namespace,
    Kind::Service,
    Kind::NetworkPolicy,
    Kind::ApiService,
];

/// Returns a probe that asks the simulated cluster and opens no socket.
#[must_use]
pub fn prober(cluster: &Arc<Mutex<SimCluster>>) -> Prober {
    let cluster = cluster.clone();
    Prober::new(move |address: SocketAddr| {
        let cluster = cluster.lock().unwrap_or_else(PoisonError::into_inner);
        std::future::ready(
            match cluster.accepts_connection(&address.ip().to_string()) {
                Some(true) => Probe::Connected,
                Some(false) => Probe::Silent,
                None => Probe::Failed,
            },
        )
    })
}

/// Returns a source that reads the simulated cluster's store. Watches would need real time.
#[must_use]
pub fn object_source(cluster: &Arc<Mutex<SimCluster>>) -> Arc<dyn ObjectSource> {
    Arc::new(StoredObjects {
        cluster: cluster.clone(),
        known: Mutex::default(),
    })
}

#[derive(Debug)]
struct StoredObjects {
    cluster: Arc<Mutex<SimCluster>>,
    known: Mutex<BTreeMap<Kind, Arc<ObjectTexts>>>,
}

impl ObjectSource for StoredObjects {
    fn objects(&self, kind: Kind) -> Result<Arc<ObjectTexts>, String> {
        if !KINDS.contains(&kind) {
            return Err(format!("the simulation publishes no {}", kind.plural()));
        }
        let cluster = self.cluster.lock().unwrap_or_else(PoisonError::into_inner);
        let stored = cluster.store.list(&kind.api_version(), kind.as_str(), None);
        let texts: ObjectTexts = stored
            .iter()
            .filter_map(|object| reduce(kind, object))
            .map(|one| ((one.namespace, one.name), one.fields.to_string().into()))
            .collect();
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let known = known.entry(kind).or_default();
        if **known != texts {
            *known = Arc::new(texts);
        }
        Ok(known.clone())
    }
}
