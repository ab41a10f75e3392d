//! Enforces the limits that the policy sets for one agent. They apply in addition to the mesh's,
//! and count only that agent's actions. A policy can have them from rule level 8 on.

use crate::entry::Entry;
use crate::state::State;
use crate::{bounds, cooldown};
use picket_core::action::RemediationKind;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::limits::Violation;

/// Returns the limits of its agent that the entry violates. Undos are exempt.
pub(crate) fn find_violations(state: &State, entry: &Entry) -> Vec<Violation> {
    let (agent, action, now) = (entry.agent(), entry.view.work.action(), state.now());
    let section = state.settings.agents.get(&agent);
    let Some(section) = section.filter(|_| !entry.is_undo()) else {
        return Vec::new();
    };
    let resolved = state.policy_record.resolved.get(&agent);
    let of_service = resolved.and_then(|all| all.get(&action.service));
    let hour_ago = now.plus_ms(-state.settings.hour_ms);
    let book = state.clusters.get(entry.cluster());
    let resolved_at = of_service
        .and_then(|kinds| kinds.get(&action.kind()).copied())
        .filter(|at| !cooldown::is_next_step(state, entry, *at));
    let started: Vec<_> = book
        .into_iter()
        .flat_map(|book| &book.recent.acts)
        .filter(|act| act.at > hour_ago && act.agent == Some(agent))
        .map(|act| &act.service)
        .collect();
    let mut broken = section.check(&entry.view.proposal, resolved_at, &started, now);
    let (cooling, max) = (
        resolved.map_or(0, |all| all.len()),
        state.settings.cooldowns_max,
    );
    if cooling >= max && of_service.is_none() {
        let why = state.wording().too_many_cooldowns(cooling, max);
        broken.push(bounds::capacity_violation(why));
    }
    broken
}

/// Returns true if the agent's own limits ask for approval at the entry's severity.
pub(crate) fn needs_approval(state: &State, entry: &Entry) -> bool {
    let severity = entry.view.severity.number();
    let section = state.settings.agents.get(&entry.agent());
    section.is_some_and(|own| own.needs_approval(&entry.view.work.action().service, severity))
}

/// Starts the agent's own cooldown, if it has one.
pub(crate) fn start_cooldown(
    state: &mut State,
    agent: AgentKind,
    service: &ServiceId,
    kind: RemediationKind,
) {
    let section = state.settings.agents.get(&agent);
    if section.is_some_and(|own| own.cooldown_ms_for(service).is_some()) {
        let now = state.now();
        let resolved = state.policy_record.resolved.entry(agent).or_default();
        resolved
            .entry(service.clone())
            .or_default()
            .insert(kind, now);
    }
}

/// Removes the agents' cooldowns that have ended.
pub(crate) fn prune(state: &mut State) {
    let (now, sections) = (state.now(), &state.settings.agents);
    state.policy_record.resolved.retain(|agent, services| {
        services.retain(|service, kinds| {
            let cooldown_ms = sections
                .get(agent)
                .and_then(|own| own.cooldown_ms_for(service));
            kinds.retain(|_, at| cooldown_ms.is_some_and(|ms| at.plus_ms(ms) > now));
            !kinds.is_empty()
        });
        !services.is_empty()
    });
}
