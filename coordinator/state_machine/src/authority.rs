//! Defines which principal may send which command. The principal comes from the certificate or the
//! token; what a message says about its sender is ignored. [`crate::permission`] then checks the
//! role of a user.

use crate::planted::{Fault, is_planted};
use crate::state::State;
use crate::{origin, plan, roles, suggested};
use picket_core::access::AccessChange;
use picket_core::any_proposal;
use picket_core::coordination::Command;
use picket_core::fleet::FleetChange;
use picket_core::ids::{ClusterName, EntryId, Principal};
use picket_core::limits::{LimitRule, Message, Violation};
use picket_core::scope::Scope;

fn not_allowed_violation(why: Message) -> Violation {
    Violation::new(LimitRule::NotAllowed, None, why)
}

/// Checks that the sender may send the command.
pub(crate) fn authorize(
    state: &State,
    who: &Principal,
    command: &Command,
) -> Result<(), Violation> {
    let wording = state.wording();
    let refuse = |needed: Message| Err(not_allowed_violation(wording.not_authorized(who, needed)));
    if let Some(id) = named_entry(command)
        && let Some(entry) = state.entry(id)
        && plan::is_hidden(entry, matches!(who, Principal::Actuator(_)))
    {
        return Err(unknown_entry_violation(state, id));
    }
    match command {
        Command::Suggest { .. } if suggested::may_suggest(state, who) => Ok(()),
        Command::Suggest { .. } => refuse(wording.token_for_suggestions()),
        Command::ForgetAnswers { .. } => Ok(()),
        _ if suggested::is_model(who) => {
            Err(not_allowed_violation(wording.models_only_suggest(who)))
        }
        any_proposal!(proposal) => match who {
            Principal::Agent(kind) if *kind == proposal.agent => Ok(()),
            _ => refuse(Principal::Agent(proposal.agent).into()),
        },
        Command::Refresh { entry, .. } | Command::Withdraw { entry, .. }
            if matches!(who, Principal::Agent(_))
                && let Some(known) = state.entries.get(entry)
                && !origin::rules(state, known).is_from_agent =>
        {
            Err(not_allowed_violation(wording.not_the_agents_entry(entry)))
        }
        Command::Refresh { entry, .. } => match who {
            Principal::Agent(kind) => match state.entries.get(entry) {
                Some(known) if known.agent() == *kind => Ok(()),
                Some(known) => refuse(Principal::Agent(known.agent()).into()),
                None => Err(unknown_entry_violation(state, entry)),
            },
            _ => refuse(wording.its_agent()),
        },
        Command::Withdraw { entry, .. } => match (who, state.entries.get(entry)) {
            (_, None) => Err(unknown_entry_violation(state, entry)),
            (Principal::Agent(kind), Some(known)) if known.agent() == *kind && !known.is_undo() => {
                Ok(())
            }
            (Principal::Actuator(cluster), Some(_)) => {
                require_entry_in_cluster(state, entry, cluster)
            }
            _ => refuse(wording.its_agent_or_actuator()),
        },
        Command::ShareClusters { .. } => match who {
            Principal::Agent(_) => Ok(()),
            _ => refuse(wording.its_agent()),
        },
        Command::Register | Command::DeclareAbilities { .. } => match who {
            Principal::Observer(_) | Principal::Actuator(_) => Ok(()),
            _ => refuse(wording.observer_or_actuator()),
        },
        Command::PostFacts { facts } | Command::PostChanges { facts, .. } => match who {
            Principal::Observer(cluster) if *cluster == facts.cluster => Ok(()),
            _ => refuse(Principal::Observer(facts.cluster.clone()).into()),
        },
        Command::Grade { entry, .. } | Command::ForeignEvidence { entry, .. } => match who {
            Principal::Observer(cluster) => require_entry_in_cluster(state, entry, cluster),
            _ => refuse(wording.its_observer()),
        },
        Command::Claim { claim } => match who {
            Principal::Actuator(cluster) => require_entry_in_cluster(state, &claim.entry, cluster),
            _ => refuse(wording.its_actuator()),
        },
        Command::Report { entry, .. } | Command::Preview { entry, .. } => match who {
            Principal::Actuator(cluster) => require_entry_in_cluster(state, entry, cluster),
            _ => refuse(wording.its_actuator()),
        },
        Command::FenceRaised { .. } | Command::UploadJournal { .. } => match who {
            Principal::Actuator(_) => Ok(()),
            _ => refuse(wording.any_actuator()),
        },
        Command::BackupTaken { .. } if *who == Principal::Backup => Ok(()),
        Command::Approve { .. }
        | Command::Deny { .. }
        | Command::Undo { .. }
        | Command::Resolve { .. }
        | Command::Stop { .. }
        | Command::Resume { .. }
        | Command::BackupTaken { .. }
        | Command::SetPhase { .. }
        | Command::ChangePhase { .. }
        | Command::SetPolicy { .. }
        | Command::SetPolicyWithSelectors { .. }
        | Command::Restrict { .. }
        | Command::EndRestriction { .. }
        | Command::Steer { .. }
        | Command::ControlPlaybook { .. }
        | Command::RequestAction { .. }
        | Command::ResumeSuggester { .. }
        | Command::WaiveJournal { .. }
        | Command::RetireCluster { .. }
        | Command::ResetBreaker { .. }
        | Command::Hold { .. }
        | Command::LiftHold { .. }
        | Command::ChangeMembers { .. }
        | Command::RegisterAgent { .. }
        | Command::Adjudicate { .. } => match who {
            Principal::Human(_) | Principal::User(_) => Ok(()),
            _ => refuse(wording.any_person()),
        },
        Command::ChangeAccess { change } => match (&**change, who) {
            (AccessChange::GrantFirstAdmin { .. }, Principal::SignIn) => Ok(()),
            (AccessChange::GrantFirstAdmin { .. }, _) => refuse(Principal::SignIn.into()),
            (_, Principal::Human(_) | Principal::User(_)) => Ok(()),
            _ => refuse(wording.any_person()),
        },
        Command::ChangeFleet { change } => match (&**change, who) {
            (FleetChange::JoinCluster { .. }, Principal::Hub) => Ok(()),
            (FleetChange::JoinCluster { .. }, _) => refuse(Principal::Hub.into()),
            (_, Principal::Human(_) | Principal::User(_)) => Ok(()),
            _ => refuse(wording.any_person()),
        },
        // An agent may report its own violation, but it cannot have another agent demoted.
        Command::ReportViolation { agent, .. } => match who {
            Principal::Agent(kind) if *agent != Some(*kind) => {
                refuse(wording.violation_reporters())
            }
            _ => Ok(()),
        },
        Command::RestartEvidence { agent, .. } => match who {
            Principal::Human(_) | Principal::User(_) => Ok(()),
            Principal::Agent(kind) if kind == agent => Ok(()),
            _ => refuse(wording.person_or_agent(agent)),
        },
        Command::AcquireLease { .. }
        | Command::QueueLease { .. }
        | Command::RenewLease { .. }
        | Command::ReleaseLease { .. } => {
            authorize_lease(state, who, roles::leased_scopes(command))
        }
        Command::Note { note } => match who {
            Principal::Dashboard | Principal::SignIn | Principal::Notifier => Ok(()),
            Principal::Human(_) if note.by == who.to_string() => Ok(()),
            _ => refuse(Principal::Dashboard.into()),
        },
        Command::Tick | Command::RaiseRules { .. } | Command::Configure { .. } => match who {
            Principal::Node(_) => Ok(()),
            _ => refuse(wording.any_node()),
        },
    }
}

const fn named_entry(command: &Command) -> Option<&EntryId> {
    match command {
        Command::Claim { claim } => Some(&claim.entry),
        Command::Refresh { entry, .. }
        | Command::Approve { entry, .. }
        | Command::Deny { entry, .. }
        | Command::Withdraw { entry, .. }
        | Command::Preview { entry, .. }
        | Command::Report { entry, .. }
        | Command::Grade { entry, .. }
        | Command::ForeignEvidence { entry, .. }
        | Command::Undo { entry, .. }
        | Command::Resolve { entry, .. } => Some(entry),
        _ => None,
    }
}

/// A process can lease only its own election, so that none can keep another from running.
fn authorize_lease(state: &State, who: &Principal, scopes: &[Scope]) -> Result<(), Violation> {
    let wording = state.wording();
    let why = match who {
        Principal::Agent(_) | Principal::Notifier | Principal::Recorder
            if *scopes == [Scope::election(who)] =>
        {
            return Ok(());
        }
        _ if scopes.iter().any(Scope::is_election) => wording.foreign_election(who),
        Principal::Agent(_) => wording.not_authorized(who, wording.lease_clients()),
        Principal::Notifier | Principal::Recorder | Principal::SignIn => {
            wording.foreign_election(who)
        }
        _ => return Ok(()),
    };
    Err(not_allowed_violation(why))
}

fn require_entry_in_cluster(
    state: &State,
    entry: &EntryId,
    cluster: &ClusterName,
) -> Result<(), Violation> {
    let known = state
        .entries
        .get(entry)
        .ok_or_else(|| unknown_entry_violation(state, entry))?;
    if known.cluster() == cluster {
        Ok(())
    } else {
        Err(not_allowed_violation(
            state
                .wording()
                .entry_of_other_cluster(entry, known.cluster(), cluster),
        ))
    }
}

/// Returns the violation for a ledger entry that does not exist or was evicted.
pub(crate) fn unknown_entry_violation(state: &State, entry: &EntryId) -> Violation {
    not_allowed_violation(state.wording().unknown_entry(entry))
}

/// Checks that the operator who authorises a resume, a promotion or an undo was shown the current
/// stop epoch, which every STOP increases [M7]. Otherwise a delayed resume could lift a later STOP
/// that its sender never saw.
pub(crate) fn check_shown_stop_epoch(state: &State, shown: u64) -> Result<(), Violation> {
    if shown == state.stop.epoch || is_planted(Fault::ConsentWithoutStopEpoch) {
        return Ok(());
    }
    let why = state.wording().stale_stop_epoch(shown, state.stop.epoch);
    Err(Violation::new(LimitRule::Stopped, None, why))
}
