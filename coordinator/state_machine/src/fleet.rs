//! Lets clusters join with a token, and removes them. All of this applies from rule level 9 on.
//!
//! The name of a removed cluster is kept, so that no earlier certificate can register it again.

use crate::reply::Reply;
use crate::state::State;
use crate::{activity, bounds, cluster_cap, restore};
use picket_core::access::Target;
use picket_core::action::Digest;
use picket_core::coordination::AttributedRequest;
use picket_core::fleet::{CLUSTERS_MAX, Fleet, FleetChange, FleetMember, JoinStage};
use picket_core::ids::{ClusterName, Principal};
use picket_core::limits::{LimitRule, Message};
use picket_core::phase::Phase;
use picket_core::time::Timestamp;

/// Maximum number of names that were ever added or removed.
const NAMES_MAX: usize = 4096;

impl State {
    /// Returns all clusters that were ever added or removed, and the caps.
    #[must_use]
    pub const fn fleet(&self) -> &Fleet {
        &self.fleet
    }

    pub(crate) fn join_stage(&self, cluster: &ClusterName) -> Option<JoinStage> {
        self.fleet.members.get(cluster).map(|member| member.stage)
    }

    /// Returns true if no certificate of the cluster is valid.
    pub(crate) fn is_shut_out(&self, cluster: &ClusterName) -> bool {
        self.join_stage(cluster)
            .is_some_and(|stage| stage != JoinStage::Joined)
    }

    /// Returns the fleet for the status, which every process reads often.
    pub(crate) fn fleet_view(&self) -> Fleet {
        let shown = self.fleet.members.iter().filter(|(cluster, member)| {
            member.stage != JoinStage::Removed || self.clusters.contains_key(*cluster)
        });
        Fleet {
            members: shown
                .map(|(cluster, member)| (cluster.clone(), member.clone()))
                .collect(),
            caps: self.fleet.caps.clone(),
        }
    }
}

pub(crate) fn change(
    state: &mut State,
    attributed: &AttributedRequest,
    change: &FleetChange,
) -> Reply {
    let who = &attributed.principal;
    match change {
        FleetChange::AddCluster {
            cluster,
            token,
            expires_in_ms,
        } => add(state, who, cluster, token, *expires_in_ms),
        FleetChange::JoinCluster {
            cluster,
            token,
            keys,
            uid,
        } => match check_token(state, cluster, token, keys, uid) {
            Ok(()) => join(state, attributed, cluster, keys, uid),
            Err(why) => Reply::refused(LimitRule::NotAllowed, why),
        },
        FleetChange::RemoveCluster { cluster, .. } => remove(state, who, cluster),
        FleetChange::CapCluster {
            cluster,
            at_most,
            stop_epoch,
            why,
        } => cluster_cap::set_on_request(state, who, cluster, *at_most, *stop_epoch, why),
        FleetChange::LimitClusters { clusters_max } => set_limit(state, *clusters_max),
    }
}

/// Counts the clusters that have registered, and those that still can with a token.
fn count_clusters(state: &State) -> usize {
    let expected = state.fleet.members.iter().filter(|(cluster, member)| {
        member.stage != JoinStage::Removed && !state.clusters.contains_key(*cluster)
    });
    state.clusters.len() + expected.count()
}

fn set_limit(state: &mut State, clusters_max: usize) -> Reply {
    let min = count_clusters(state).max(1);
    if !(min..=CLUSTERS_MAX).contains(&clusters_max) {
        let why = state.wording().invalid_cluster_limit(min, CLUSTERS_MAX);
        return Reply::refused(LimitRule::Malformed, why);
    }
    state.settings.clusters_max = clusters_max;
    Reply::Done
}

fn put_member(
    state: &mut State,
    who: &Principal,
    cluster: &ClusterName,
    stage: JoinStage,
    token_expires_at: Timestamp,
) {
    let member = FleetMember {
        stage,
        since: state.now(),
        by: who.to_string(),
        token_expires_at,
        keys: None,
        uid: String::new(),
    };
    state.fleet.members.insert(cluster.clone(), member);
}

fn add(
    state: &mut State,
    who: &Principal,
    cluster: &ClusterName,
    token: &Digest,
    expires_in_ms: i64,
) -> Reply {
    let (stage, wording) = (state.join_stage(cluster), state.wording());
    let has_registered = state.clusters.contains_key(cluster);
    if stage == Some(JoinStage::Removed) && has_registered {
        return Reply::refused(LimitRule::TargetBusy, wording.cluster_still_open(cluster));
    }
    // The token's holder would otherwise take over a cluster, perhaps the hub's own.
    if stage == Some(JoinStage::Joined) || has_registered {
        return Reply::refused(LimitRule::NotAllowed, wording.cluster_exists(cluster));
    }
    let max = state.settings.clusters_max;
    if stage != Some(JoinStage::Invited) && count_clusters(state) >= max {
        return bounds::capacity_refusal(wording.cluster_limit_reached(max));
    }
    if stage.is_none() && state.fleet.members.len() >= NAMES_MAX {
        return bounds::capacity_refusal(wording.too_many_cluster_names(NAMES_MAX));
    }
    let expires_at = state.now().plus_ms(expires_in_ms);
    put_member(state, who, cluster, JoinStage::Invited, expires_at);
    state.join_tokens.insert(cluster.clone(), token.clone());
    Reply::Done
}

/// Anyone can try a token, so only the right one learns more than that it is wrong.
fn check_token(
    state: &State,
    cluster: &ClusterName,
    token: &Digest,
    keys: &Digest,
    uid: &str,
) -> Result<(), Message> {
    let (members, wording) = (&state.fleet.members, state.wording());
    let is_right = state.join_tokens.get(cluster) == Some(token);
    let Some(member) = members.get(cluster).filter(|_| is_right) else {
        return Err(wording.unknown_join_token(cluster));
    };
    let is_expired = member.token_expires_at <= state.now();
    match &member.keys {
        // The first answer may have been lost.
        Some(first) if first == keys && !is_expired => Ok(()),
        Some(_) => Err(wording.join_token_used(cluster)),
        None if is_expired => Err(wording.join_token_expired(cluster)),
        // Under two names, a cluster would get two actuators and two disruption budgets.
        None if !uid.is_empty() && members.values().any(|other| other.uid == uid) => {
            Err(wording.cluster_joined_twice(cluster))
        }
        None => Ok(()),
    }
}

fn join(
    state: &mut State,
    attributed: &AttributedRequest,
    cluster: &ClusterName,
    keys: &Digest,
    uid: &str,
) -> Reply {
    let now = state.now();
    let member = state.fleet.members.get_mut(cluster);
    let Some(member) = member.filter(|member| member.stage == JoinStage::Invited) else {
        return Reply::Done;
    };
    member.stage = JoinStage::Joined;
    member.since = now;
    member.keys = Some(keys.clone());
    uid.clone_into(&mut member.uid);
    let why = "it is a new cluster".to_owned();
    cluster_cap::set(state, cluster, Phase::Observe, why, false);
    let (who, command) = (&attributed.principal, &attributed.request.command);
    let target = Target::cluster(cluster);
    if let Some(described) = activity::describe(state, who, command, Some(&target)) {
        activity::record(state, described, &Reply::Done);
    }
    Reply::Done
}

/// Revokes a cluster whatever is open there, because the thief of a certificate could keep an
/// action open.
fn remove(state: &mut State, who: &Principal, cluster: &ClusterName) -> Reply {
    let has_registered = state.clusters.contains_key(cluster);
    if !has_registered && state.join_stage(cluster).is_none() {
        let why = state.wording().unknown_cluster(cluster);
        return Reply::refused(LimitRule::NotAllowed, why);
    }
    let now = state.now();
    put_member(state, who, cluster, JoinStage::Removed, now);
    state.join_tokens.remove(cluster);
    let why = format!("{who} removed the cluster");
    cluster_cap::set(state, cluster, Phase::Observe, why, false);
    if !has_registered {
        state.fleet.caps.remove(cluster);
    }
    retire_removed_clusters(state);
    Reply::Done
}

/// Retires each removed cluster whose actions have ended.
pub(crate) fn retire_removed_clusters(state: &mut State) {
    let removed = state.clusters.keys().filter(|one| state.is_shut_out(one));
    let removed: Vec<ClusterName> = removed.cloned().collect();
    for cluster in removed {
        // While an action is open, this is refused, and the next tick tries again.
        drop(restore::retire_cluster(state, &cluster));
    }
}

/// Ends all tokens at a restore, because the lost group may have spent them after the backup.
pub(crate) fn expire_tokens(state: &mut State) {
    let now = state.now();
    for member in state.fleet.members.values_mut() {
        member.token_expires_at = member.token_expires_at.min(now);
    }
}
