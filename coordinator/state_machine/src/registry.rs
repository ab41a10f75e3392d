//! The registry of agents. An agent's manifest decides what it may propose and how urgent its
//! actions are.

use crate::entry::Entry;
use crate::level::RuleLevel;
use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, origin, phase, policy, taken};
use picket_core::access::AccessChange;
use picket_core::anomaly::Symptom;
use picket_core::any_proposal;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, IncidentId, Principal};
use picket_core::limits::{LimitRule, Violation};
use picket_core::manifest::{AGENTS_MAX, AgentManifest, ManifestError};
use picket_core::origin::AllowedActions;
use picket_core::phase::PhaseState;
use picket_core::proposal::Proposal;
use picket_core::quarantine::with_containment;
use picket_core::requests::with_set_requests;
use picket_core::revert::with_revert_change;
use std::sync::LazyLock;

/// These are no part of the state, so that a state without registered agents keeps its stored form.
static BUILT_IN: LazyLock<[Option<AgentManifest>; 3]> =
    LazyLock::new(|| AgentKind::ALL.map(AgentManifest::built_in));
static BUILT_IN_FROM_TENTH: LazyLock<[Option<AgentManifest>; 3]> = LazyLock::new(|| {
    AgentKind::ALL.map(|agent| AgentManifest::built_in(agent).map(with_set_requests))
});
static BUILT_IN_FROM_ELEVENTH: LazyLock<[Option<AgentManifest>; 3]> = LazyLock::new(|| {
    BUILT_IN_FROM_TENTH
        .clone()
        .map(|one| one.map(with_containment))
});
static BUILT_IN_FROM_TWELFTH: LazyLock<[Option<AgentManifest>; 3]> = LazyLock::new(|| {
    BUILT_IN_FROM_ELEVENTH
        .clone()
        .map(|one| one.map(with_revert_change))
});
static BUILT_IN_WITH_MITIGATIONS: LazyLock<[Option<AgentManifest>; 3]> = LazyLock::new(|| {
    BUILT_IN_FROM_TWELFTH
        .clone()
        .map(|one| one.map(AgentManifest::with_built_in_mitigations))
});
static BUILT_IN_WITH_CHANGES: LazyLock<[Option<AgentManifest>; 3]> = LazyLock::new(|| {
    BUILT_IN_WITH_MITIGATIONS
        .clone()
        .map(|one| one.map(AgentManifest::with_changes))
});

impl State {
    /// Returns the manifests in force, those of the built-in agents first.
    #[must_use]
    pub fn manifests(&self) -> Vec<AgentManifest> {
        let names = self.agent_names().into_iter();
        names
            .filter_map(|name| self.manifest(name).cloned())
            .collect()
    }

    pub(crate) fn manifest(&self, agent: AgentKind) -> Option<&AgentManifest> {
        let all: &'static [Option<AgentManifest>; 3] =
            if self.rule_level() < RuleLevel::SET_REQUESTS {
                &BUILT_IN
            } else if self.rule_level() < RuleLevel::CONTAINMENT {
                &BUILT_IN_FROM_TENTH
            } else if self.rule_level() < RuleLevel::REVERTS {
                &BUILT_IN_FROM_ELEVENTH
            } else if self.rule_level() < RuleLevel::MITIGATIONS {
                &BUILT_IN_FROM_TWELFTH
            } else if self.rule_level() < RuleLevel::CHANGES {
                &BUILT_IN_WITH_MITIGATIONS
            } else {
                &BUILT_IN_WITH_CHANGES
            };
        let built_in = || all.iter().flatten().find(|one| one.name == agent);
        self.registered.get(&agent).or_else(built_in)
    }

    pub(crate) fn agent_names(&self) -> Vec<AgentKind> {
        let others = self.registered.keys().filter(|name| !name.is_built_in());
        AgentKind::ALL.iter().chain(others).copied().collect()
    }

    /// Returns true if the entry is for this incident of this agent. Agents choose the ids of their
    /// incidents, so from rule level 7 on it is not enough to name another agent's.
    pub(crate) fn is_for_incident(&self, entry: &Entry, agent: AgentKind, id: &IncidentId) -> bool {
        entry.view.proposal.incident == *id
            && (entry.agent() == agent || self.rule_level() < RuleLevel::REGISTRY)
    }
}

/// Adds the mitigations to a stored manifest of the SRE agent when the group reaches their level,
/// because they replace offers that it made under its causes. A later manifest can leave them out.
pub(crate) fn upgrade_manifests(state: &mut State, to: RuleLevel) {
    if state.rule_level() < RuleLevel::MITIGATIONS
        && to >= RuleLevel::MITIGATIONS
        && let Some(stored) = state.registered.get_mut(&AgentKind::Sre)
    {
        *stored = stored.clone().with_built_in_mitigations();
    }
}

/// Returns the sender if it is an agent, and the agents whose phase or policy the command changes.
fn agents_concerned(sender: &Principal, command: &Command) -> Vec<AgentKind> {
    let mut agents = match command {
        Command::SetPhase { agent, .. }
        | Command::ChangePhase { agent, .. }
        | Command::RestartEvidence { agent, .. } => vec![*agent],
        Command::Adjudicate { adjudication } => vec![adjudication.agent],
        Command::Restrict { rule } => rule.agent().into_iter().collect(),
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.agents().collect()
        }
        Command::ChangeAccess { change } => match **change {
            AccessChange::GrantAssist { agent, .. } => agent.into_iter().collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    };
    if let Principal::Agent(agent) = sender {
        agents.push(*agent);
    }
    agents
}

/// Returns true if a node without the registry could not parse the command or its sender.
fn is_needed_for(sender: &Principal, command: &Command) -> bool {
    let is_new = |proposal: &Proposal| {
        !(proposal.agent.is_built_in()
            && proposal.cause.is_built_in()
            && proposal.symptoms.iter().all(Symptom::is_built_in))
    };
    let has_new_name = match command {
        Command::RegisterAgent { .. } => true,
        any_proposal!(proposal) => is_new(proposal),
        Command::UploadJournal { acts, .. } => acts.iter().any(|act| is_new(&act.proposal)),
        Command::ReportViolation { agent, .. } => agent.is_some_and(|agent| !agent.is_built_in()),
        _ => false,
    };
    let agents = agents_concerned(sender, command);
    has_new_name || !agents.iter().all(AgentKind::is_built_in)
}

/// Refuses a command from or about an agent that is not registered. Journals and reports of
/// violations may name one, because a restore loses the registrations since the backup.
pub(crate) fn check_names(
    state: &State,
    sender: &Principal,
    command: &Command,
) -> Result<(), Violation> {
    let refuse = |why| Err(Violation::new(LimitRule::NotAllowed, None, why));
    if state.rule_level() < RuleLevel::REGISTRY && is_needed_for(sender, command) {
        return refuse(state.wording().registry_not_in_force());
    }
    let mut agents = agents_concerned(sender, command).into_iter();
    let Some(unknown) = agents.find(|agent| state.manifest(*agent).is_none()) else {
        return Ok(());
    };
    let known = state.agent_names();
    let known: Vec<_> = known.iter().map(AgentKind::as_str).collect();
    refuse(state.wording().unknown_agent(unknown, known.join(", ")))
}

/// Registers an agent in Observe, or replaces its manifest. What the agent earned with a narrower
/// manifest does not cover a wider one, so that returns it to Observe.
pub(crate) fn register(state: &mut State, who: &Principal, manifest: &AgentManifest) -> Reply {
    let (agent, wording) = (manifest.name, state.wording());
    if let Err(ManifestError(why)) = manifest.check() {
        return Reply::refused(LimitRule::Malformed, wording.invalid_manifest(agent, why));
    }
    let count = state.agent_names().len();
    match state.manifest(agent) {
        None if count >= AGENTS_MAX => {
            return bounds::capacity_refusal(wording.too_many_agents(count, AGENTS_MAX));
        }
        None => {
            let first = PhaseState {
                since: state.now(),
                because: format!("{who} registered it"),
                ..PhaseState::default()
            };
            state.phases.by_agent.insert(agent, first);
        }
        Some(earlier) if manifest.is_wider_than(earlier) => {
            let because = format!("{who} widened its manifest");
            taken::bar_for_agent(state, agent, wording.wider_manifest_since_stop(agent));
            phase::return_to_observe(state, agent, &because);
        }
        Some(earlier) => {
            // A waiting entry would keep its place in the more urgent class.
            let is_less_urgent = manifest.priority != earlier.priority;
            policy::cancel_unclaimed(state, |state, entry| {
                let (cause, action) = (entry.view.proposal.cause, entry.view.work.action());
                let is_allowed = origin::rules(state, entry).actions != AllowedActions::Manifest
                    || manifest.allows(cause, action.kind());
                entry.agent() == agent && (is_less_urgent || !is_allowed)
            });
        }
    }
    state.registered.insert(agent, manifest.clone());
    Reply::Done
}
