//! Looks up the nodes and volumes of a service, to attribute alerts.

use super::ServiceState;

impl ServiceState {
    /// True when one of its pods was last seen on the node.
    pub fn runs_on(&self, node: &str) -> bool {
        self.pods
            .values()
            .any(|pod| pod.node.as_deref() == Some(node))
    }

    pub fn has_volume(&self, claim: &str) -> bool {
        self.volumes.contains_key(claim)
    }
}
