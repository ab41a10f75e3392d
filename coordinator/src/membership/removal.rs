//! Detects that this node was removed from the group. The leader stops contacting a removed node,
//! and the node may have been down at the time, so it has to ask.

use crate::api::Node;
use crate::api::peer_calls::PeerCalls as _;
use crate::raft::NodeEnvironment;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::TypeConfigExt as _;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks one member after another whether this node was removed, and returns once one says so. The
/// node then stops standing for election and answers every call with an error. One answer is
/// enough, because a recorded removal is committed and permanent.
pub async fn watch_for_removal<C: NodeEnvironment>(node: Arc<Node<C>>) {
    for turn in 0.. {
        C::sleep(POLL_INTERVAL).await;
        if node.raft.is_leader() {
            continue;
        }
        let membership = node
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let others: Vec<u64> = membership
            .nodes()
            .map(|(id, _)| *id)
            .filter(|id| *id != node.id)
            .collect();
        let Some(other) = others.get(turn % others.len().max(1)) else {
            continue;
        };
        let answer = node.peers.members(*other, CALL_TIMEOUT).await;
        if answer.is_ok_and(|view| view.removed.contains(&node.id)) {
            break;
        }
    }
    node.raft.runtime_config().elect(false);
    if node.removed.set(()).is_ok() {
        tracing::error!(
            node = node.id,
            "this node was removed from its group and no longer participates; shut it down and do \
             not reuse its id"
        );
    }
}
