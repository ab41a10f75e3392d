//! Tracks which clusters have confirmed, after STOP or a restore, that their targets reject older
//! fencing tokens.

use crate::ledger;
use crate::planted::{Fault, is_planted};
use crate::state::State;
use picket_core::ids::{ClusterName, EntryId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::scope::FencingToken;
use std::collections::BTreeSet;

/// Returns the clusters that have confirmed that their targets reject fencing tokens from before
/// the newest STOP, and those that have not. Both lists are empty before the first STOP.
pub(crate) fn fenced_and_unfenced_clusters(state: &State) -> (Vec<ClusterName>, Vec<ClusterName>) {
    let fenced = state
        .clusters
        .iter()
        .filter(|(_, book)| book.needs_fence && state.stop.epoch > 0);
    let (confirmed, missing): (Vec<_>, Vec<_>) =
        fenced.partition(|(_, book)| book.fence_stop_epoch >= state.stop.epoch);
    let names = |books: Vec<(&ClusterName, _)>| {
        books
            .into_iter()
            .map(|(cluster, _)| cluster.clone())
            .collect()
    };
    (names(confirmed), names(missing))
}

/// Returns the clusters whose targets may still accept old fencing tokens, or where a write from
/// before the restore may still take effect.
pub(crate) fn unfenced_clusters(state: &State) -> BTreeSet<ClusterName> {
    let waiting = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.waits_for_fence());
    waiting
        .map(|e| e.cluster().clone())
        .chain(fenced_and_unfenced_clusters(state).1)
        .collect()
}

/// Records that the cluster's targets reject all writes from before the restore. No action has been
/// claimed since the restore, so this covers every claim in the ledger.
pub(crate) fn confirm_fences(state: &mut State, cluster: &ClusterName) {
    let waiting = state
        .open
        .iter()
        .filter_map(|id| state.entries.get(id))
        .filter(|e| e.cluster() == cluster && e.waits_for_fence());
    let waiting: Vec<EntryId> = waiting.map(|e| e.id().clone()).collect();
    for id in waiting {
        ledger::confirm_fence(state, &id);
    }
}

/// After a restore, returns the violation that blocks claims in a cluster until its targets reject
/// fencing tokens from before the restore. This includes clusters that the backup does not contain.
pub(crate) fn unfenced_violation(state: &State, cluster: &ClusterName) -> Option<Violation> {
    let epoch = state.tokens.restore_epoch();
    let fenced = state
        .clusters
        .get(cluster)
        .map_or(0, |b| b.fence_stop_epoch);
    if fenced >= FencingToken::new(epoch, 0).0 || is_planted(Fault::OldPermitAfterRestore) {
        return None;
    }
    let invariant = Some(picket_core::invariants::Invariant::I3);
    Some(Violation::new(
        LimitRule::Restoring,
        invariant,
        state.wording().cluster_not_fenced(cluster, epoch),
    ))
}
