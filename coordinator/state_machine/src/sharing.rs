//! Divides the clusters among the replicas of an agent. A replica's lease locks nothing in a
//! cluster, so STOP and a restore leave it alone.

use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{automation, bounds};
use picket_core::coordination::{Share, ShareRequest};
use picket_core::ids::{AgentKind, ClusterName, Principal, RequestId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const REPLICAS_MAX: usize = 64;

/// The replicas of each agent, by name. A process with several agents asks as the first of them.
pub(crate) type Replicas = BTreeMap<AgentKind, BTreeMap<String, ReplicaLease>>;

/// An expired lease stays until another replica asks. A single replica that was late therefore
/// keeps its token, and with it what it has learnt.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ReplicaLease {
    token: FencingToken,
    round: u64,
    expires_at: Timestamp,
    clusters: BTreeSet<ClusterName>,
}

pub(crate) fn share(state: &mut State, who: &Principal, asked: &ShareRequest) -> Reply {
    let Principal::Agent(agent) = *who else {
        return Reply::Done;
    };
    let (now, wording) = (state.now(), state.wording());
    if asked.ttl_ms != 0
        && let Err(refused) = automation::check_ttl(asked.ttl_ms, wording)
    {
        return refused;
    }
    let known = state
        .replicas
        .get(&agent)
        .and_then(|all| all.get(&asked.replica));
    if known.is_some_and(|own| own.round > asked.round) {
        return Reply::Done;
    }
    let mut others = state.replicas.remove(&agent).unwrap_or_default();
    let own = others.remove(&asked.replica);
    others.retain(|_, lease| lease.expires_at > now);
    let reply = if asked.ttl_ms == 0 {
        Reply::Done
    } else if others.len() >= REPLICAS_MAX {
        bounds::capacity_refusal(wording.too_many_leases(others.len(), REPLICAS_MAX))
    } else {
        let (token, mut clusters) = match own {
            Some(own) => (own.token, own.clusters),
            None => (state.next_token(), BTreeSet::new()),
        };
        clusters.retain(|one| asked.clusters.contains(one) && !asked.released.contains(one));
        let fair = asked.clusters.len().div_ceil(others.len() + 1);
        // A replica of an earlier release works on all clusters while it holds the election.
        if state
            .leases
            .lease_for_scope(&Scope::election(who))
            .is_none()
        {
            let taken: BTreeSet<_> = others.values().flat_map(|other| &other.clusters).collect();
            let is_free = |one: &&ClusterName| !taken.contains(one) && !clusters.contains(*one);
            let free = asked.clusters.difference(&asked.released).filter(is_free);
            let gained = Vec::from_iter(free.take(fair.saturating_sub(clusters.len())).cloned());
            clusters.extend(gained);
        }
        let share = Share {
            token,
            clusters: clusters.clone(),
            surplus: clusters.len().saturating_sub(fair),
        };
        let lease = ReplicaLease {
            token,
            round: asked.round,
            expires_at: now.plus_ms(asked.ttl_ms),
            clusters,
        };
        others.insert(asked.replica.clone(), lease);
        Reply::Shared { share }
    };
    if !others.is_empty() {
        state.replicas.insert(agent, others);
    }
    reply
}

/// Lets a replica of an earlier release stand for election only once no replica shares the clusters.
pub(crate) fn admit_to_election(state: &mut State, who: &Principal) -> Result<(), Reply> {
    let (Principal::Agent(agent), now) = (who, state.now()) else {
        return Ok(());
    };
    let mut leases = state.replicas.get(agent).into_iter().flatten();
    if leases.any(|(_, lease)| lease.expires_at > now) {
        let why = state.wording().clusters_are_shared();
        return Err(Reply::refused(LimitRule::TargetBusy, why));
    }
    state.replicas.remove(agent);
    Ok(())
}

/// Refuses the command of a replica whose clusters may have passed to another.
pub(crate) fn check_lease(state: &State, request: &RequestId) -> Result<(), Violation> {
    let mut leases = state.replicas.values().flat_map(BTreeMap::values);
    match request.lease() {
        Some(token)
            if state.rule_level() >= RuleLevel::SHARED_CLUSTERS
                && !leases.any(|lease| lease.token == token) =>
        {
            let why = state.wording().replica_replaced();
            Err(Violation::new(LimitRule::NotAllowed, None, why))
        }
        _ => Ok(()),
    }
}

/// See [`crate::data::leases::LeaseTable::extend_expiries`].
pub(crate) fn extend_expiries(state: &mut State, ms: i64) {
    for lease in state.replicas.values_mut().flat_map(BTreeMap::values_mut) {
        lease.expires_at = lease.expires_at.plus_ms(ms);
    }
}
