//! Adds and removes nodes while the group runs.
//!
//! `plan` decides the next step of a change, `execute` runs it on the leader, and `removal` detects
//! that this node was removed.

mod execute;
mod plan;
mod removal;

pub use execute::change_members;
pub(crate) use execute::change_unattended;
pub use plan::{LAG_ENTRIES_MAX, UNRESPONSIVE_AFTER_MS};
pub use removal::watch_for_removal;

use crate::api::Node;
use crate::raft::NodeEnvironment;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use picket_core::membership::{MemberRole, MemberView, MembersView};

/// Returns the members as this node sees them. Only the leader knows how far the others have
/// replicated.
pub fn members_view<C: NodeEnvironment>(node: &Node<C>) -> MembersView {
    let metrics = node.raft.metrics().borrow_watched().clone();
    let membership = metrics.membership_config.membership();
    let members = membership.nodes().map(|(id, known)| {
        let is_me = *id == node.id;
        let has = metrics
            .replication
            .as_ref()
            .and_then(|all| all.get(id).copied())
            .map(|matched| matched.map_or(0, |log_id| log_id.index + 1));
        let behind = has.map(|has| {
            metrics
                .last_log_index
                .map_or(0, |last| last + 1)
                .saturating_sub(has)
        });
        let answered = metrics
            .heartbeat
            .as_ref()
            .and_then(|all| all.get(id).copied().flatten());
        let answered_ms_ago =
            answered.map(|at| u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX));
        MemberView {
            id: *id,
            address: known.addr.clone(),
            role: if membership.voter_ids().any(|voter| voter == *id) {
                MemberRole::Voter
            } else {
                MemberRole::Learner
            },
            behind: if is_me && metrics.replication.is_some() {
                Some(0)
            } else {
                behind
            },
            answered_ms_ago: if is_me { Some(0) } else { answered_ms_ago },
        }
    });
    let (removed, changes) = node
        .machine
        .read(|state| (state.removed_members(), state.member_changes()));
    MembersView {
        leader: metrics
            .current_leader
            .filter(|_| node.removed.get().is_none()),
        members: members.collect(),
        is_joint: membership.get_joint_config().len() > 1,
        removed,
        changes,
    }
}

/// Returns true if the node is a member, according to this node's newest membership.
pub fn is_member<C: NodeEnvironment>(node: &Node<C>, id: u64) -> bool {
    node.raft
        .server_metrics()
        .borrow_watched()
        .membership_config
        .get_node(&id)
        .is_some()
}
