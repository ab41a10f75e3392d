//! Keeps the service graph to what exists, and publishes it.

use super::{ObjectPublisher, Observer, to_json_bytes};
use picket_core::ports::{Bus, ClusterReader, Coordinator, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// An edge of the service graph is removed after this many refresh intervals without a call.
const IDLE_REFRESHES_BEFORE_EDGE_EXPIRY: i64 = 20;

impl<B: Bus, C: Coordinator, R: ClusterReader> Observer<B, C, R> {
    pub(super) async fn publish_graph(&mut self, now: Timestamp) -> PortResult<()> {
        self.graph.forget_calls_before(
            now.plus_ms(-IDLE_REFRESHES_BEFORE_EDGE_EXPIRY * self.settings.graph_refresh_ms),
        );
        if let Some(known) = &self.known {
            let measured: BTreeSet<_> = self.detector.services().collect();
            self.graph.forget_unconnected(|service| {
                let is_workload = !service.namespace.is_empty();
                is_workload && !known.services.contains_key(service) && !measured.contains(service)
            });
        }
        let mut graph = self.graph.snapshot();
        graph.nodes = self.objects.as_ref().and_then(ObjectPublisher::count_nodes);
        self.published
            .update_graph(
                &self.bus,
                &self.settings.cluster,
                to_json_bytes(&graph),
                now,
            )
            .await
    }
}
