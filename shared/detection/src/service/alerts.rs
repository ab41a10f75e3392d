//! Looks up the nodes and volumes of a service, to attribute alerts.

use super::ServiceState;

impl ServiceState {
    /// Returns true if one of the service's pods was last seen on the node.
    pub fn has_pod_on_node(&self, node: &str) -> bool {
        self.pods
            .values()
            .any(|pod| pod.node.as_deref() == Some(node))
    }

    pub fn has_volume(&self, claim: &str) -> bool {
        self.volumes.contains_key(claim)
    }
}
