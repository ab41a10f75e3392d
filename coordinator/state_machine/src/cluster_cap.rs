//! Caps the phases of all agents in one cluster. What a cluster reports can lower its own cap, but
//! not the phases elsewhere.

use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{authority, phase, standing, taken};
use picket_core::fleet::ClusterCap;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::limits::LimitRule;
use picket_core::phase::Phase;

/// Returns an agent's phase in a cluster, before the caps of the policy.
pub(crate) fn phase_in(state: &State, agent: AgentKind, cluster: &ClusterName) -> Phase {
    let known = state
        .phases
        .by_agent
        .get(&agent)
        .filter(|_| !is_read_only(state, cluster));
    known.map_or(Phase::Observe, |known| {
        known.phase_under_cap(cluster, state.fleet.cap_of(cluster))
    })
}

/// Returns true if no actuator has ever registered, so that an approval would lead to nothing.
pub(crate) fn is_read_only(state: &State, cluster: &ClusterName) -> bool {
    let known = state.clusters.get(cluster);
    state.rule_level() >= RuleLevel::READ_ONLY_CLUSTERS
        && known.is_some_and(|book| book.actuator_epoch == 0)
}

/// Replaces the cap. Observe also ends the grants of Assist, and cancels the unclaimed actions.
/// Under Assist, an action without an approval cannot be claimed.
pub(crate) fn set(
    state: &mut State,
    cluster: &ClusterName,
    at_most: Phase,
    why: String,
    paging: bool,
) {
    if at_most == Phase::Autonomous {
        state.fleet.caps.remove(cluster);
        return;
    }
    // A cluster must not renew its page with every report.
    let paged = state.fleet.caps.get(cluster);
    let paged = paged.filter(|cap| paging && cap.paging && cap.at_most == at_most);
    if paged.is_none() {
        let cap = ClusterCap {
            at_most,
            since: state.now(),
            why,
            paging,
        };
        state.fleet.caps.insert(cluster.clone(), cap);
    }
    if at_most == Phase::Observe {
        for known in state.phases.by_agent.values_mut() {
            known.assist_in.remove(cluster);
        }
        taken::bar_for_cluster(state, cluster);
        standing::follow_demotion(state, AgentKind::Sre, Some(cluster));
        phase::cancel_unclaimed(state, |entry| entry.cluster() == cluster);
    }
}

/// Makes every action in the cluster need approval, and pages. Grants of Assist stay.
pub(crate) fn lower_after_regression(state: &mut State, cluster: &ClusterName, why: String) {
    let now = state.now();
    match state.fleet.caps.get_mut(cluster) {
        Some(cap) if cap.paging => {}
        Some(cap) => (cap.since, cap.why, cap.paging) = (now, why, true),
        None => set(state, cluster, Phase::Assist, why, true),
    }
}

/// Sets the cap at a user's request. Like a promotion, raising it needs the current stop epoch [M7].
pub(crate) fn set_on_request(
    state: &mut State,
    who: &Principal,
    cluster: &ClusterName,
    at_most: Phase,
    shown: u64,
    why: &str,
) -> Reply {
    let wording = state.wording();
    if state.is_shut_out(cluster) {
        return Reply::refused(LimitRule::NotAllowed, wording.cluster_revoked(cluster));
    }
    let is_known = state.clusters.contains_key(cluster)
        || state.fleet.members.contains_key(cluster)
        || state.fleet.caps.contains_key(cluster);
    if !is_known {
        return Reply::refused(LimitRule::NotAllowed, wording.unknown_cluster(cluster));
    }
    if at_most > state.fleet.cap_of(cluster)
        && let Err(violation) = authority::check_shown_stop_epoch(state, shown)
    {
        return Reply::Refused {
            violations: vec![violation],
        };
    }
    set(state, cluster, at_most, format!("{who}: {why}"), false);
    Reply::Done
}
