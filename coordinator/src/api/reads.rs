//! Linearizable reads from this node's own state: it first applies everything that was committed
//! when the read began.

use super::error::Problem;
use super::peer_calls::PeerCalls as _;
use super::{Node, READ_TIMEOUT};
use crate::planted::{Fault, is_planted};
use crate::raft::NodeEnvironment;
use crate::raft::wire::ReadIndex;
use crate::rule_level::FOUNDING_CHECK_INTERVAL;
use openraft::ReadPolicy;
use openraft::type_config::TypeConfigExt as _;
use picket_core::access::Access;
use picket_core::coordination::{LedgerChange, LedgerEntry, WatchPage};
use picket_core::ids::Principal;
use picket_core::ledger::EntryState;
use picket_core::limits::Wording;
use picket_core::time::Timestamp;
use std::time::Duration;

/// Waits until this node has applied everything that was committed at the time of the call.
///
/// # Errors
/// Returns `unavailable` if no quorum confirms the leader within the deadline.
pub async fn wait_for_read_index<C: NodeEnvironment>(
    node: &Node<C>,
    what: &str,
) -> Result<(), Problem> {
    if is_planted(Fault::ReadWithoutQuorum) {
        return Ok(());
    }
    let work = async {
        let index = match node.leader().await {
            Some(leader) if leader == node.id => confirm_read_index(node, what).await?.log_id.index,
            Some(leader) => {
                let answer = node.peers.read_index(leader, READ_TIMEOUT).await;
                answer
                    .map_err(|e| Problem::unavailable(what, e.why))?
                    .log_id
                    .index
            }
            None => return Err(node.no_leader_error(what)),
        };
        if is_planted(Fault::ReadBeforeApplied) {
            return Ok(());
        }
        let wait = node
            .raft
            .wait(Some(READ_TIMEOUT))
            .applied_index_at_least(Some(index), "a read")
            .await;
        wait.map(|_| ())
            .map_err(|e| Problem::unavailable(what, e.to_string()))
    };
    C::timeout(READ_TIMEOUT, work).await.unwrap_or_else(|_| {
        Err(Problem::unavailable(
            what,
            "no quorum confirmed the leader within the deadline",
        ))
    })
}

/// Waits until a new group's first command has started its clock. Clients date freezes by that clock,
/// so an earlier answer would put them into 1970.
pub(super) async fn wait_for_clock<C: NodeEnvironment>(
    node: &Node<C>,
    what: &str,
) -> Result<(), Problem> {
    let started = async {
        while node.machine.read(|state| state.now()) == Timestamp(0) {
            C::sleep(FOUNDING_CHECK_INTERVAL).await;
        }
    };
    C::timeout(READ_TIMEOUT, started)
        .await
        .map_err(|_| Problem::unavailable(what, "the new group has not started its clock"))
}

/// Like [`wait_for_read_index`], and returns the caller's roles as of then.
///
/// # Errors
/// Returns `forbidden` if the caller has no role.
pub async fn begin_read<C: NodeEnvironment>(
    node: &Node<C>,
    who: &Principal,
    what: &str,
) -> Result<Access, Problem> {
    wait_for_read_index(node, what).await?;
    require_role(node, who, what)
}

/// Returns the caller's roles in this node's state, or `forbidden` if it has none.
pub(super) fn require_role<C: NodeEnvironment>(
    node: &Node<C>,
    who: &Principal,
    what: &str,
) -> Result<Access, Problem> {
    let access = node.machine.read(|state| state.access_of(who));
    let why = match (access.role(), who.cluster()) {
        (Some(_), _) => return Ok(access),
        (None, Some(cluster)) => Wording::Current.cluster_revoked(cluster),
        (None, None) => Wording::Current.no_role(who),
    };
    Err(Problem::forbidden(what, why))
}

/// Runs on the leader: a quorum confirms that it still leads (ReadIndex). This does not rely on
/// clocks.
///
/// # Errors
/// Returns `unavailable` if this node is not the leader.
pub async fn confirm_read_index<C: NodeEnvironment>(
    node: &Node<C>,
    what: &str,
) -> Result<ReadIndex, Problem> {
    let (read, _) = node
        .raft
        .get_read_log_id(ReadPolicy::ReadIndex)
        .await
        .map_err(|e| Problem::unavailable(what, e.to_string()))?;
    Ok(ReadIndex {
        log_id: *read.log_id(),
    })
}

/// Returns the ledger's changes after `revision`, in order and without gaps. Waits for the first
/// change, for at most `wait`.
///
/// # Errors
/// Same as [`begin_read`].
pub async fn wait_for_changes<C: NodeEnvironment>(
    node: &Node<C>,
    principal: &Principal,
    revision: u64,
    wait: Duration,
) -> Result<WatchPage, Problem> {
    let deadline = C::now() + wait;
    let mut revisions = node.machine.subscribe_to_revisions();
    // Without this check, a node cut off from the group would let its watchers wait without an
    // error.
    wait_for_read_index(node, "watch").await?;
    loop {
        revisions.borrow_and_update();
        let mut page = build_watch_page(node, principal, revision);
        // The caller may have lost its role while it waited.
        let access = require_role(node, principal, "watch")?;
        node.machine
            .read(|state| state.filter_page(&access, &mut page));
        if page.compacted || page.revision != revision || C::now() >= deadline {
            return Ok(page);
        }
        match C::timeout_at(deadline, revisions.changed()).await {
            Ok(Ok(())) | Err(_) => {}
            Ok(Err(_)) => return Err(Problem::unavailable("watch", "this node is shutting down")),
        }
    }
}

/// Maximum number of ledger changes in one watch response.
const CHANGES_PER_PAGE_MAX: usize = 256;

/// Builds one watch response. It includes an entry's permit only if the caller is the actuator of
/// that entry's cluster.
fn build_watch_page<C: NodeEnvironment>(
    node: &Node<C>,
    principal: &Principal,
    revision: u64,
) -> WatchPage {
    node.machine.read(|state| {
        let (changes, compacted) = state.changes_after(revision, CHANGES_PER_PAGE_MAX);
        let permit_of = |entry: &LedgerEntry| match principal {
            Principal::Actuator(cluster) if entry.state == EntryState::Permitted => {
                picket_state_machine::sign_permit_for(state, &entry.id, &node.signing_key)
                    .filter(|p| &p.body.cluster == cluster)
            }
            _ => None,
        };
        let changes: Vec<_> = changes
            .into_iter()
            .map(|(revision, entry)| LedgerChange {
                revision,
                permit: permit_of(&entry),
                entry,
            })
            .collect();
        let next = if compacted {
            state.revision()
        } else {
            changes.last().map_or(revision, |c| c.revision)
        };
        WatchPage {
            changes,
            revision: next,
            compacted,
            now: Some(state.now()),
        }
    })
}
