//! The freezes and caps that concern a caller, and what they mean for a cluster or an approval.

use crate::view::View;
use crate::wire::Agent;
use crate::words::agent_label;
use picket_core::access::{Access, Target};
use picket_core::coordination::{CoordinatorStatus, LedgerEntry};
use picket_core::freeze::FreezeTime;
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::invariants::Invariant;
use picket_core::limits::{LimitRule, Violation};
use picket_core::phase::Phase;
use picket_core::policy::{PolicyView, Restriction, RestrictionRule};
use picket_core::time::Timestamp;
use picket_dashboard_api::restrictions::{self as api, RestrictionCounts};

fn is_active(one: &Restriction, now: Timestamp) -> bool {
    match &one.rule {
        RestrictionRule::Freeze(freeze) => freeze.when.is_active(now),
        RestrictionRule::Cap(cap) => cap.at_most < Phase::Autonomous,
    }
}

const fn is_freeze(one: &Restriction) -> bool {
    matches!(one.rule, RestrictionRule::Freeze(_))
}

pub fn reaches(one: &Restriction, cluster: &ClusterName) -> bool {
    let mut owned = one.owners.iter().map(|owner| &owner.scope.clusters);
    one.rule.place().reaches_cluster(cluster)
        && (one.by.is_none() || owned.any(|names| names.is_empty() || names.contains(cluster)))
}

/// Returns those that have not ended, the active freezes first. An empty `cluster` means all.
pub fn listed(view: &View, policy: &PolicyView, cluster: &str) -> Vec<Restriction> {
    let mut all = policy.freezes_and_caps(view.now);
    all.retain(|one| {
        one.rule
            .agent()
            .is_none_or(|agent| view.access.sees_agent(agent))
            && (cluster.is_empty() || reaches(one, &cluster.into()))
    });
    all.sort_by_cached_key(|one| (!is_active(one, view.now), !is_freeze(one)));
    all
}

/// Returns those that are active according to the last poll.
pub fn active(view: &View, cluster: &str) -> Vec<Restriction> {
    let Some(policy) = view.polled.policy.as_deref() else {
        return Vec::new();
    };
    let mut all = listed(view, policy, cluster);
    all.retain(|one| is_active(one, view.now));
    all
}

pub fn count<'a>(active: impl IntoIterator<Item = &'a Restriction>) -> RestrictionCounts {
    let mut counts = RestrictionCounts::default();
    for one in active {
        counts.freezes += u32::from(is_freeze(one));
        counts.caps += u32::from(!is_freeze(one));
    }
    counts
}

/// Returns the phase of a cap that covers all of the agent's actions in the cluster.
fn cap_on_cluster(one: &Restriction, agent: AgentKind, cluster: &ClusterName) -> Option<Phase> {
    let RestrictionRule::Cap(cap) = &one.rule else {
        return None;
    };
    let (place, whole) = (cap.place(), Target::cluster(cluster).of_agent(agent));
    let covers = cap.kind.is_none()
        && cap.agent.is_none_or(|named| named == agent)
        && place.reaches_cluster(cluster)
        && place.namespaces.is_empty()
        && place.workloads.is_empty()
        && (one.by.is_none() || one.owners.iter().any(|owner| owner.scope.covers(&whole)));
    covers.then_some(cap.at_most)
}

/// Returns the phase in force for an agent in a cluster, under the `active` caps.
pub fn phase_in(
    status: &CoordinatorStatus,
    active: &[Restriction],
    agent: AgentKind,
    cluster: &ClusterName,
) -> Phase {
    let known = status.phases.get(&agent);
    let Some(known) = known.filter(|_| !status.is_read_only(cluster)) else {
        return Phase::Observe;
    };
    let own = known
        .state
        .phase_under_cap(cluster, status.fleet.cap_of(cluster));
    let caps = active
        .iter()
        .filter_map(|one| cap_on_cluster(one, agent, cluster));
    caps.fold(own, Phase::min)
}

/// Adds where each agent has another phase than its own, and to which phases it can be moved.
pub fn add_phases(view: &View, agents: &mut [Agent]) {
    let Some(status) = view.status() else {
        return;
    };
    let (active, clusters) = (active(view, ""), view.clusters());
    let names = |phases: &[Phase]| Vec::from_iter(phases.iter().map(ToString::to_string));
    for (agent, (kind, known)) in agents.iter_mut().zip(&status.phases) {
        (agent.promotions, agent.demotions) = (names(&known.promotions), names(&known.demotions));
        for cluster in &clusters {
            let phase = phase_in(status, &active, *kind, cluster);
            if phase != known.state.phase {
                agent
                    .differs_in
                    .push((cluster.to_string(), phase.to_string()));
            }
            if phase == Phase::Observe {
                agent.assist_in.retain(|name| name != cluster.as_str());
            }
        }
    }
}

/// The dashboard does not change a policy that comes from a file.
pub fn may_end(policy: &PolicyView, one: &Restriction, access: &Access) -> bool {
    one.permission_to_end(access).is_some() && (one.by.is_some() || policy.policy.file.is_none())
}

fn title(one: &Restriction) -> String {
    let (start, end) = match &one.rule {
        RestrictionRule::Freeze(freeze) => {
            let kinds = Vec::from_iter(freeze.except.iter().map(|kind| kind.as_str()));
            let end = (!kinds.is_empty()).then(|| format!(", except {}", kinds.join(", ")));
            ("No changes", end)
        }
        RestrictionRule::Cap(cap) => {
            let start = match cap.at_most {
                Phase::Observe => "At most Observe",
                Phase::Assist => "At most Assist",
                Phase::Autonomous => "At most Autonomous",
            };
            (start, cap.kind.map(|kind| format!(", for {kind}")))
        }
    };
    let end = end.unwrap_or_default().replace('_', " ");
    let mut text = format!("{start} in {}{end}", one.rule.place());
    let scopes = one.owners.iter().map(|owner| &owner.scope);
    if one.by.is_some() && !scopes.clone().any(|scope| scope.covers(&Target::mesh())) {
        let scopes = Vec::from_iter(scopes.map(ToString::to_string));
        text = format!("{text} (within {})", scopes.join("; "));
    }
    match one.rule.agent() {
        Some(agent) => format!("{}: {text}", agent_label(&agent)),
        None => text,
    }
}

pub fn describe(view: &View, policy: &PolicyView, one: &Restriction) -> api::Restriction {
    let mut shown = api::Restriction {
        id: one.id.clone(),
        is_freeze: is_freeze(one),
        is_active: is_active(one, view.now),
        title: title(one),
        origin: match (&one.by, &policy.policy.file) {
            (Some(by), _) => format!("Added by {by}"),
            (None, Some(file)) => format!("Part of the policy in the file {file}"),
            (None, None) => "Part of the policy".to_owned(),
        },
        can_end: may_end(policy, one, &view.access),
        ..api::Restriction::default()
    };
    if let RestrictionRule::Freeze(freeze) = &one.rule {
        shown.why.clone_from(&freeze.why);
        match &freeze.when {
            FreezeTime::Between { from, until } => shown.period_ms = Some((from.0, until.0)),
            weekly => shown.schedule = weekly.to_string(),
        }
    }
    shown
}

/// Words the coordinator's reason against an approval or an undo.
pub fn describe_obstacle(view: &View, entry: &LedgerEntry, limit: &Violation) -> String {
    let (agent, action) = (entry.proposal.agent, entry.work.action());
    let is_restricted =
        limit.rule == LimitRule::ChangeFreeze || limit.invariant == Some(Invariant::I7);
    let policy = view.polled.policy.as_deref().filter(|_| is_restricted);
    if let Some(one) = policy.and_then(|all| all.obstacle_to_approval(agent, action, view.now)) {
        let by = one.by.as_deref().unwrap_or("The policy");
        return match &one.rule {
            RestrictionRule::Freeze(freeze) => {
                let why = match freeze.why.trim() {
                    "" => String::new(),
                    why => format!(" ({why})"),
                };
                format!("{by} has frozen changes here{why}. The freeze must end first.")
            }
            RestrictionRule::Cap(_) => {
                format!("{by} allows at most Observe here. The cap must end first.")
            }
        };
    }
    let why = match limit.rule {
        LimitRule::Stopped => "STOP is set. An operator must release it first",
        LimitRule::BreakerOpen => {
            "all actions in its cluster are paused. An operator must reset the circuit breaker first"
        }
        // Its reason counts the seconds, and each new text reloads the page's data.
        LimitRule::Cooldown => "the cooldown after the last such action has not ended",
        // These reasons can name the workloads and clusters of other teams.
        LimitRule::BlastRadius => "a failure would reach further than the policy allows",
        LimitRule::OtherCluster => "the same action has no good grade in another cluster",
        _ => limit.reason.as_str(),
    };
    format!("{why}.")
}
