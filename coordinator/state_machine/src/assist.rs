//! An admin can grant Assist for a cluster without a track record, because a person then approves
//! every action. The agent's own phase, which it has to earn, stays as it is.

use crate::reply::Reply;
use crate::state::State;
use crate::{authority, cluster_cap, phase, standing, taken};
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::limits::LimitRule;
use picket_core::phase::{AssistGrant, Phase};

fn agents_meant(state: &State, agent: Option<AgentKind>) -> Vec<AgentKind> {
    agent.map_or_else(|| state.agent_names(), |agent| vec![agent])
}

/// Grants Assist, which also answers the page of the cluster's cap. Like a promotion, it needs the
/// current stop epoch [M7].
pub(crate) fn grant(
    state: &mut State,
    who: &Principal,
    cluster: &ClusterName,
    agent: Option<AgentKind>,
    shown: u64,
    why: &str,
) -> Reply {
    if let Err(violation) = authority::check_shown_stop_epoch(state, shown) {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    let wording = state.wording();
    if state.stop.set {
        return Reply::refused(LimitRule::Stopped, wording.stop_is_set(&state.stop.by));
    }
    if state.is_shut_out(cluster) {
        return Reply::refused(LimitRule::NotAllowed, wording.cluster_revoked(cluster));
    }
    if !state.clusters.contains_key(cluster) {
        return Reply::refused(LimitRule::NotAllowed, wording.unknown_cluster(cluster));
    }
    if let Some(cap) = state.fleet.caps.get_mut(cluster) {
        cap.paging = false;
    }
    let grant = AssistGrant {
        by: who.to_string(),
        since: state.now(),
        why: why.to_owned(),
    };
    for agent in agents_meant(state, agent) {
        let known = state.phases.by_agent.entry(agent).or_default();
        known.assist_in.insert(cluster.clone(), grant.clone());
    }
    Reply::Done
}

/// Takes back Assist, and cancels the unclaimed actions that depended on it.
pub(crate) fn revoke(state: &mut State, cluster: &ClusterName, agent: Option<AgentKind>) -> Reply {
    let mut was_granted = false;
    for agent in agents_meant(state, agent) {
        let Some(known) = state.phases.by_agent.get_mut(&agent) else {
            continue;
        };
        if known.assist_in.remove(cluster).is_none() {
            continue;
        }
        was_granted = true;
        standing::follow_demotion(state, agent, Some(cluster));
        if cluster_cap::phase_in(state, agent, cluster) == Phase::Observe {
            phase::cancel_unclaimed(state, |e| e.agent() == agent && e.cluster() == cluster);
        }
    }
    if was_granted {
        taken::bar_for_cluster(state, cluster);
        Reply::Done
    } else {
        let why = state.wording().assist_not_granted(cluster);
        Reply::refused(LimitRule::NotAllowed, why)
    }
}
