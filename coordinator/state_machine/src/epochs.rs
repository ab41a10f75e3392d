//! Observers and actuators register for a cluster and get a new epoch. From then on, messages with
//! an older epoch are refused.

use crate::data::cluster::ClusterRecord;
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, facts, fences, suggested};
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use std::collections::BTreeSet;

const ABILITY: &str = "suggestions";

/// Registers an observer or actuator and returns its new epoch. The high bits hold `restore_epoch`,
/// so epochs keep increasing across restores [M13].
pub(crate) fn register(state: &mut State, who: &Principal) -> Reply {
    let (Principal::Observer(cluster) | Principal::Actuator(cluster)) = who else {
        return Reply::refused(LimitRule::NotAllowed, state.wording().no_epoch(who));
    };
    if facts::get_or_create_cluster(state, cluster).is_none() {
        let max = state.settings.clusters_max;
        return bounds::capacity_refusal(
            state.wording().too_many_clusters(state.clusters.len(), max),
        );
    }
    let epoch = state.next_token().0;
    if let Some(book) = facts::get_or_create_cluster(state, cluster) {
        match who {
            Principal::Observer(_) => book.observer_epoch = epoch,
            _ => {
                book.actuator_epoch = epoch;
                book.needs_fence = true;
            }
        }
    }
    // The new instance has declared no abilities yet.
    suggested::cancel_outdated(state);
    Reply::Epoch { epoch }
}

/// Records what the current observer or actuator can do. It counts only below
/// [`crate::RuleLevel::ASSUMED_ABILITIES`].
pub(crate) fn declare_abilities(
    state: &mut State,
    who: &Principal,
    epoch: u64,
    abilities: &BTreeSet<String>,
) -> Reply {
    let why = state.wording().stale_abilities(epoch);
    let book = who.cluster().and_then(|of| state.clusters.get_mut(of));
    let is_current = |book: &&mut ClusterRecord| match who {
        Principal::Observer(_) => book.observer_epoch == epoch,
        _ => book.actuator_epoch == epoch,
    };
    let Some(book) = book.filter(is_current).filter(|_| epoch != 0) else {
        return Reply::refused(LimitRule::NotAllowed, why);
    };
    let current = [book.observer_epoch, book.actuator_epoch];
    book.able_to_suggest.retain(|able| current.contains(able));
    book.able_to_suggest
        .extend(abilities.contains(ABILITY).then_some(epoch));
    Reply::Done
}

/// Records that the cluster's targets refuse tokens from before this stop epoch. The STOP status
/// lists the clusters that have not confirmed this, and a restore waits for them [M13].
pub(crate) fn record_fence_raised(
    state: &mut State,
    who: &Principal,
    actuator_epoch: u64,
    stop_epoch: u64,
) -> Reply {
    let wording = state.wording();
    let Principal::Actuator(cluster) = who else {
        return Reply::refused(LimitRule::NotAllowed, state.wording().no_fence(who));
    };
    let current_stop = state.stop.epoch;
    let Some(book) = state
        .clusters
        .get_mut(cluster)
        .filter(|b| b.actuator_epoch == actuator_epoch && actuator_epoch != 0)
    else {
        return Reply::refused(
            LimitRule::NotAllowed,
            wording.stale_fence_report(actuator_epoch, cluster),
        );
    };
    if stop_epoch > current_stop {
        return Reply::refused(
            LimitRule::Malformed,
            wording.future_stop_epoch(stop_epoch, current_stop),
        );
    }
    book.fence_stop_epoch = book.fence_stop_epoch.max(stop_epoch);
    if state.restore.is_some() && stop_epoch == current_stop {
        fences::confirm_fences(state, cluster);
    }
    Reply::Done
}
