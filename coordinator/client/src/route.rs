//! Decides which node to call first: the leader, if a node has named it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// For this long after a failure, a node is called last, even if another node names it as the
/// leader: that node may be able to reach it while this client cannot.
const AVOID_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// The configured nodes and what the client knows about them.
#[derive(Debug)]
pub(crate) struct NodeSelector {
    endpoints: Vec<Endpoint>,
    state: Mutex<NodeSelectorState>,
}

#[derive(Debug)]
struct Endpoint {
    /// `host:port`.
    address: String,
    url: String,
}

#[derive(Debug)]
struct NodeSelectorState {
    first: usize,
    failed: Vec<Option<Instant>>,
}

impl NodeSelectorState {
    fn failed_recently(&self, node: usize, now: Instant) -> bool {
        self.failed[node].is_some_and(|at| now.duration_since(at) < AVOID_AFTER_FAILURE)
    }
}

impl NodeSelector {
    /// Creates a selector for the nodes at `addresses` (`host:port`). There must be at least one.
    pub(crate) fn new(addresses: &[String]) -> Self {
        let endpoint = |text: &String| {
            let address = text
                .trim_start_matches("https://")
                .trim_end_matches('/')
                .to_owned();
            Endpoint {
                url: format!("https://{address}"),
                address,
            }
        };
        Self {
            endpoints: addresses.iter().map(endpoint).collect(),
            state: Mutex::new(NodeSelectorState {
                first: 0,
                failed: vec![None; addresses.len()],
            }),
        }
    }

    /// Creates a selector with one endpoint, which is called under exactly this URL.
    pub(crate) fn of_url(url: String) -> Self {
        let mut selector = Self::new(std::slice::from_ref(&url));
        selector.endpoints[0].url = url;
        selector
    }

    fn lock_state(&self) -> MutexGuard<'_, NodeSelectorState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the node to call first: the last known leader, or the next node
    /// that did not fail recently.
    pub(crate) fn preferred_node(&self, now: Instant) -> usize {
        let state = self.lock_state();
        let nodes = self.endpoints.len();
        let mut in_turn = (0..nodes).map(|n| (state.first + n) % nodes);
        in_turn
            .find(|node| !state.failed_recently(*node, now))
            .unwrap_or(state.first)
    }

    /// Returns the node to try after `node`.
    pub(crate) fn node_after(&self, node: usize) -> usize {
        (node + 1) % self.endpoints.len()
    }

    /// Returns `host:port` of every node.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &str> {
        self.endpoints
            .iter()
            .map(|endpoint| endpoint.address.as_str())
    }

    /// Returns `https://host:port`.
    pub(crate) fn url(&self, node: usize) -> &str {
        &self.endpoints[node].url
    }

    /// Records that `node` answered. `leader` is the leader's address, if the answer named another
    /// node as the leader.
    pub(crate) fn record_answer(&self, node: usize, leader: Option<&str>, now: Instant) {
        let named =
            leader.and_then(|address| self.endpoints.iter().position(|e| e.address == address));
        let mut state = self.lock_state();
        state.failed[node] = None;
        state.first = named
            .filter(|n| !state.failed_recently(*n, now))
            .unwrap_or(node);
    }

    /// Records that the node did not answer.
    pub(crate) fn record_failure(&self, node: usize, now: Instant) {
        self.lock_state().failed[node] = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefers_the_known_leader() {
        let route = NodeSelector::new(&["a:1".into(), "https://b:2/".into(), "c:3".into()]);
        let now = Instant::now();
        assert_eq!(
            (route.preferred_node(now), route.url(1)),
            (0, "https://b:2")
        );
        route.record_answer(0, Some("b:2"), now);
        assert_eq!(route.preferred_node(now), 1);
        route.record_answer(1, None, now);
        assert_eq!(
            route.preferred_node(now),
            1,
            "a node that answers without naming another leader should be preferred"
        );
        route.record_answer(2, Some("nobody:4"), now);
        assert_eq!(
            route.preferred_node(now),
            2,
            "a leader address that is not a configured endpoint should be ignored"
        );
        assert_eq!((route.node_after(1), route.node_after(2)), (2, 0));
    }

    #[test]
    fn avoids_unreachable_leader_for_a_while() {
        let route = NodeSelector::new(&["a:1".into(), "b:2".into()]);
        let now = Instant::now();
        route.record_failure(1, now);
        route.record_answer(0, Some("b:2"), now);
        assert_eq!(route.preferred_node(now), 0);
        route.record_answer(0, Some("b:2"), now + AVOID_AFTER_FAILURE);
        assert_eq!(route.preferred_node(now + AVOID_AFTER_FAILURE), 1);
    }

    #[test]
    fn tries_failed_nodes_last() {
        let route = NodeSelector::new(&["a:1".into(), "b:2".into(), "c:3".into()]);
        let now = Instant::now();
        route.record_failure(0, now);
        assert_eq!(
            (
                route.preferred_node(now),
                route.preferred_node(now + AVOID_AFTER_FAILURE)
            ),
            (1, 0)
        );
        route.record_failure(1, now);
        assert_eq!(route.preferred_node(now), 2);
        route.record_failure(2, now);
        assert_eq!(route.preferred_node(now), 0);
    }
}
