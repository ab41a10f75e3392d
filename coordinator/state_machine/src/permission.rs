//! Decides whether a user's role allows a command (docs/guides/roles.md).

use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{origin, restrictions, steering};
use picket_core::access::{AccessChange, Permission, Target};
use picket_core::any_proposal;
use picket_core::coordination::Command;
use picket_core::fleet::FleetChange;
use picket_core::ids::{AgentKind, ClusterName, EntryId, Principal, ServiceId};
use picket_core::limits::{LimitRule, Violation};
use picket_core::outcome::Adjudication;
use picket_core::policy::Policy;
use picket_core::requested::ActionRequest;
use picket_core::steering::SteeringStep;

/// What a command needs: one permission for each of the targets.
pub(crate) struct Need {
    pub permission: Permission,
    /// Empty if the command names nothing that exists. It is then refused for that reason.
    pub targets: Vec<Target>,
}

impl Need {
    fn new(permission: Permission, targets: impl IntoIterator<Item = Target>) -> Self {
        Self {
            permission,
            targets: targets.into_iter().collect(),
        }
    }

    fn for_mesh(permission: Permission) -> Self {
        Self::new(permission, [Target::mesh()])
    }
}

/// Returns what a user needs for the command. `None` if it needs no role, or no user may send it.
pub(crate) fn needed_for(state: &State, who: &Principal, command: &Command) -> Option<Need> {
    use Permission as P;
    let for_entry =
        |permission, id: &EntryId| Need::new(permission, state.entry(id).map(Target::entry));
    let for_agent = |permission, agent| Need::new(permission, [Target::mesh().of_agent(agent)]);
    Some(match command {
        Command::Approve { entry, .. } | Command::Deny { entry, .. } => {
            for_entry(P::Approve, entry)
        }
        Command::Undo { entry, .. } | Command::Resolve { entry, .. } => for_entry(P::Undo, entry),
        Command::Hold { service, .. } | Command::LiftHold { service } => {
            Need::new(P::Undo, [Target::service(service)])
        }
        Command::RequestAction { request, .. } => need_of_request(request),
        Command::Suggest { suggestion, .. } => Need {
            permission: P::Suggest,
            ..need_of_request(&suggestion.request)
        },
        Command::ResumeSuggester { .. } => for_agent(P::Promote, AgentKind::Sre),
        Command::ControlPlaybook { service, step, .. } => {
            let (permission, targets) = step.need(service);
            Need::new(permission, targets)
        }
        Command::Steer { step } => match &**step {
            SteeringStep::Acknowledge { incident } | SteeringStep::Note { incident, .. } => {
                Need::new(P::Respond, [incident.target()])
            }
            SteeringStep::AskAgain { incident } => Need::new(P::Judge, [incident.target()]),
            // A mute checks the scope itself, as a restriction does.
            SteeringStep::Mute(_) | SteeringStep::Unmute { .. } => Need::new(P::Acknowledge, None),
            SteeringStep::JudgePage { incident, .. } => {
                Need::new(P::Acknowledge, [incident.target()])
            }
            SteeringStep::EndPageSetting { id } => {
                let own = steering::own_page_setting(state, who, id);
                Need::new(P::Acknowledge, own.map(|setting| setting.incident.target()))
            }
        },
        Command::Adjudicate { adjudication } => need_of_verdict(state, adjudication),
        Command::Stop { .. } => Need::for_mesh(P::Stop),
        Command::Resume { .. } => Need::for_mesh(P::Resume),
        Command::ResetBreaker { cluster, .. } => Need::new(P::Resume, [Target::cluster(cluster)]),
        // A stale demotion must be refused as stale, not as a promotion.
        Command::ChangePhase {
            agent, from, phase, ..
        } => {
            let is_current = *from == state.phases.phase_of(*agent);
            let raises = is_current && state.phases.is_promotion(*agent, *phase);
            for_agent(if raises { P::Promote } else { P::Demote }, *agent)
        }
        Command::SetPhase { agent, phase, .. } if state.phases.is_promotion(*agent, *phase) => {
            for_agent(P::Promote, *agent)
        }
        Command::SetPhase { agent, .. }
        | Command::RestartEvidence { agent, .. }
        | Command::ReportViolation {
            agent: Some(agent), ..
        } if state.manifest(*agent).is_some() => for_agent(P::Demote, *agent),
        // A violation of an unknown agent demotes all of them.
        Command::SetPhase { .. }
        | Command::RestartEvidence { .. }
        | Command::ReportViolation { .. } => Need::for_mesh(P::Demote),
        // A restriction checks the scope itself, because no target can express a pattern.
        Command::Restrict { .. } => Need::new(P::TightenPolicy, None),
        Command::EndRestriction { id } => {
            let permission = restrictions::permission_to_end(state, who, id);
            Need::new(permission.unwrap_or(P::TightenPolicy), None)
        }
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            need_of_policy(state, policy)
        }
        Command::AcquireLease { scopes, .. } | Command::QueueLease { scopes, .. } => {
            Need::new(P::Lease, scopes.iter().map(Target::from))
        }
        Command::RenewLease { scope, .. } | Command::ReleaseLease { scope, .. } => {
            Need::new(P::Lease, [Target::from(scope)])
        }
        Command::BackupTaken { .. }
        | Command::WaiveJournal { .. }
        | Command::RetireCluster { .. }
        | Command::ChangeMembers { .. }
        | Command::RegisterAgent { .. } => Need::for_mesh(P::Administer),
        Command::ChangeAccess { change } => need_of_access_change(change),
        Command::ChangeFleet { change } => match &**change {
            FleetChange::CapCluster {
                cluster, at_most, ..
            } => {
                let raises = *at_most > state.fleet.cap_of(cluster);
                let permission = if raises { P::Promote } else { P::Demote };
                Need::new(permission, [Target::cluster(cluster)])
            }
            _ => Need::for_mesh(P::Administer),
        },
        Command::ForgetAnswers { .. }
        | any_proposal!(_)
        | Command::Refresh { .. }
        | Command::Withdraw { .. }
        | Command::Register
        | Command::DeclareAbilities { .. }
        | Command::PostFacts { .. }
        | Command::PostChanges { .. }
        | Command::Claim { .. }
        | Command::Report { .. }
        | Command::Preview { .. }
        | Command::Note { .. }
        | Command::ShareClusters { .. }
        | Command::FenceRaised { .. }
        | Command::Grade { .. }
        | Command::ForeignEvidence { .. }
        | Command::UploadJournal { .. }
        | Command::Tick
        | Command::Configure { .. }
        | Command::RaiseRules { .. } => return None,
    })
}

fn need_of_request(request: &ActionRequest) -> Need {
    let target = Target::service(&request.action.service).of_agent(AgentKind::Sre);
    Need::new(Permission::RequestAction, [target])
}

/// The sender names the service in the episode, so the incident's own entries count too.
fn need_of_verdict(state: &State, verdict: &Adjudication) -> Need {
    let service = verdict.episode.rsplit_once('|').map(|(service, _)| service);
    let service = service.and_then(|text| ServiceId::try_from(text.to_owned()).ok());
    let named = service.map_or_else(Target::mesh, |service| Target::service(&service));
    let entries = state.entries.values().map(|entry| &entry.view);
    let entries = entries.filter(|entry| {
        entry.proposal.incident == verdict.incident
            && !origin::has_cause_of_request(state, &entry.proposal)
    });
    let targets = std::iter::once(named.of_agent(verdict.agent)).chain(entries.map(Target::entry));
    Need::new(Permission::Judge, targets)
}

fn need_of_policy(state: &State, policy: &Policy) -> Need {
    let current = state.policy();
    let is_looser = policy.is_looser_than(&current, state.now())
        || policy.lowers_gate(&current, &state.settings.gate);
    let permission = if is_looser {
        Permission::LoosenPolicy
    } else {
        Permission::TightenPolicy
    };
    match policy.agents_changed_from(&current) {
        Some(agents) if !agents.is_empty() => {
            let targets = agents.into_iter().map(|one| Target::mesh().of_agent(one));
            Need::new(permission, targets)
        }
        _ => Need::for_mesh(permission),
    }
}

fn need_of_access_change(change: &AccessChange) -> Need {
    let in_cluster = |permission, cluster: &ClusterName, agent: Option<AgentKind>| {
        let target = Target {
            agent,
            ..Target::cluster(cluster)
        };
        Need::new(permission, [target])
    };
    match change {
        AccessChange::GrantAssist { cluster, agent, .. } => {
            in_cluster(Permission::Promote, cluster, *agent)
        }
        AccessChange::RevokeAssist { cluster, agent } => {
            in_cluster(Permission::Demote, cluster, *agent)
        }
        AccessChange::RestoreAutonomy { .. } => Need::for_mesh(Permission::Promote),
        // A second admin must be a person, as the sender of a promotion must.
        AccessChange::ConfirmRequest { .. } => Need::for_mesh(Permission::Promote),
        AccessChange::GrantRole { .. }
        | AccessChange::RevokeRole { .. }
        | AccessChange::GrantFirstAdmin { .. }
        | AccessChange::SetSecondAdmin { .. }
        | AccessChange::ConfirmRestoredAccess
        | AccessChange::RejectRequest { .. } => Need::for_mesh(Permission::Administer),
    }
}

/// Checks the user's roles. The refusal names only a target that the user may see.
pub(crate) fn check(state: &State, who: &Principal, need: &Need) -> Result<(), Violation> {
    let (access, wording) = (state.access_of(who), state.wording());
    let (permission, role) = (need.permission, need.permission.role());
    let mut targets = need.targets.iter();
    let outside = targets
        .find(|target| !access.may(permission, target))
        .filter(|_| !is_planted(Fault::RoleScopeIgnored));
    let why = if access.role().is_none() && state.access.bindings.suspended_by.is_some() {
        wording.access_unconfirmed()
    } else if access.role().is_none() {
        wording.no_role(who)
    } else if !access.kind.can_have(permission) {
        wording.needs_signed_in_person(who)
    } else if let Some(target) = outside {
        if target.namespace.is_none() || access.sees(target) {
            wording.role_too_low(who, role, target)
        } else {
            wording.outside_role(who)
        }
    } else if !access.may_somewhere(permission) {
        wording.role_too_low(who, role, Target::mesh())
    } else {
        return Ok(());
    };
    Err(Violation::new(LimitRule::Role, None, why))
}
