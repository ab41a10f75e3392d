//! Finds the commands that name something from a rule level which is not yet in force. A group
//! receives them until it has raised its level, for example after restoring an old backup.

use crate::level::RuleLevel;
use picket_core::access::AccessChange;
use picket_core::action::RemediationKind;
use picket_core::any_proposal;
use picket_core::coordination::Command;
use picket_core::limits::{LimitRule, Message, Violation, Wording};
use picket_core::outcome::Report;
use picket_core::policy::RestrictionRule;
use picket_core::preview::PreviewUpdate;
use picket_core::proposal::Proposal;

impl RuleLevel {
    /// Returns the refusal of a command that the leader must keep out of the log at this level,
    /// because a node of the previous release could not parse it, or would ignore a part.
    #[must_use]
    pub fn refusal_before_log(self, command: &Command) -> Option<Violation> {
        (self < Self::CHANGES && names_change(command)).then(|| {
            let why = Wording::Current.changes_of_objects_not_in_force();
            Violation::new(LimitRule::NotAllowed, None, why)
        })
    }
}

/// Returns why `level` does not accept the command yet. If several reasons apply, the order decides
/// the answer, so it must not change.
pub(crate) fn reason(command: &Command, level: RuleLevel) -> Option<Message> {
    use RuleLevel as L;
    let say = Wording::Current;
    Some(match command {
        _ if level < L::CHANGES && names_change(command) => say.changes_of_objects_not_in_force(),
        _ if level < L::SET_REQUESTS && names_set_requests(command) => {
            say.set_requests_not_in_force()
        }
        _ if level < L::CONTAINMENT && names_hold_or_containment(command) => {
            say.containment_not_in_force()
        }
        _ if level < L::REVERTS && names_revert(command) => say.revert_not_in_force(),
        _ if level < L::MODEL_PROPOSALS && names_model(command) => {
            say.model_proposal_not_in_force()
        }
        _ if level < L::OWN_GATES && names_own_gate_or_restoring(command) => {
            say.autonomy_not_in_force()
        }
        _ if level < L::MITIGATIONS && names_mitigation(command) => say.mitigations_not_in_force(),
        _ if level < L::SELECTORS && names_selectors(command) => say.selectors_not_in_force(),
        _ if level < L::STEERING && names_steering(command) => say.steering_not_in_force(),
        _ if level < L::PLAYBOOKS && names_playbook(command) => say.playbooks_not_in_force(),
        _ if level < L::SUGGESTIONS && names_suggestion(command) => say.suggestions_not_in_force(),
        _ if level < L::APPROVAL_REASONS && names_approval_reasons(command) => {
            say.approval_reasons_not_in_force()
        }
        Command::Preview { .. } if level < L::PREVIEWS => say.preview_not_in_force(),
        Command::ShareClusters { .. } if level < L::SHARED_CLUSTERS => say.sharing_not_in_force(),
        Command::Configure { .. } if level < L::CONFIGURED_SAFEGUARDS => {
            say.withdraw_not_in_force()
        }
        Command::Steer { step } if level < L::TUNING && step.is_tuning() => {
            say.page_settings_not_in_force()
        }
        Command::ChangePhase { .. } if level < L::SEEN_PHASES => say.phase_change_not_in_force(),
        _ => return None,
    })
}

fn names_set_requests(command: &Command) -> bool {
    names_remedy(command, RemediationKind::SetRequests)
}

fn names_hold_or_containment(command: &Command) -> bool {
    use RemediationKind as R;
    let mut kinds = [R::DenyTraffic, R::QuarantinePod, R::Harden].into_iter();
    matches!(command, Command::Hold { .. } | Command::LiftHold { .. })
        || kinds.any(|kind| names_remedy(command, kind))
}

fn names_revert(command: &Command) -> bool {
    matches!(command, Command::SetPolicy { policy } if policy.revert_without_approval)
        || names_remedy(command, RemediationKind::RevertChange)
}

fn names_model(command: &Command) -> bool {
    match command {
        Command::ProposeForModel { .. } => true,
        Command::Propose { proposal } | Command::ProposeRuled { proposal, .. } => {
            proposal.model.is_some()
        }
        Command::UploadJournal { acts, .. } => acts.iter().any(|act| act.proposal.model.is_some()),
        _ => false,
    }
}

fn names_own_gate_or_restoring(command: &Command) -> bool {
    match command {
        Command::SetPolicy { policy } => {
            policy.agents.values().any(|own| !own.promotion.is_empty())
        }
        Command::ChangeAccess { change } => {
            matches!(**change, AccessChange::RestoreAutonomy { .. })
        }
        _ => false,
    }
}

/// In other commands, `mitigation` is a cause like any other below that level, and a manifest must
/// list it.
fn names_mitigation(command: &Command) -> bool {
    match command {
        Command::ProposeMitigation { .. } => true,
        Command::RegisterAgent { manifest } => !manifest.mitigations.is_empty(),
        _ => false,
    }
}

fn names_selectors(command: &Command) -> bool {
    match command {
        Command::SetPolicyWithSelectors { .. }
        | Command::Restrict { .. }
        | Command::EndRestriction { .. } => true,
        Command::SetPolicy { policy } => policy.has_selectors(),
        _ => false,
    }
}

fn names_steering(command: &Command) -> bool {
    match command {
        Command::Steer { .. } | Command::RequestAction { .. } => true,
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.allow_requests
        }
        _ => false,
    }
}

fn names_playbook(command: &Command) -> bool {
    match command {
        Command::ControlPlaybook { .. } => true,
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.agents.values().any(|own| !own.playbooks.is_empty())
        }
        _ => false,
    }
}

fn names_suggestion(command: &Command) -> bool {
    match command {
        Command::Suggest { .. }
        | Command::ResumeSuggester { .. }
        | Command::DeclareAbilities { .. } => true,
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.allow_suggestions
        }
        _ => false,
    }
}

fn names_approval_reasons(command: &Command) -> bool {
    let has_reasons = |proposal: &Proposal| !proposal.approval_reasons.is_empty();
    match command {
        Command::ProposeWithReasons { .. } => true,
        Command::UploadJournal { acts, .. } => acts.iter().any(|act| has_reasons(&act.proposal)),
        any_proposal!(proposal) => has_reasons(proposal),
        _ => false,
    }
}

fn names_change(command: &Command) -> bool {
    const CHANGE: RemediationKind = RemediationKind::Change;
    let is_named_elsewhere = match command {
        Command::RequestAction { request, .. } => request.action.kind() == CHANGE,
        Command::Suggest { suggestion, .. } => suggestion.request.action.kind() == CHANGE,
        Command::SetPolicyWithSelectors { policy } => policy.names_remedy(CHANGE),
        Command::RegisterAgent { manifest } => manifest.mitigations.contains(&CHANGE),
        Command::Restrict { rule } => match &**rule {
            RestrictionRule::Freeze(freeze) => freeze.except.contains(&CHANGE),
            RestrictionRule::Cap(cap) => cap.kind == Some(CHANGE),
        },
        Command::Preview {
            update: PreviewUpdate::Ready { preview },
            ..
        } => !preview.step_digests.is_empty(),
        Command::Report {
            report:
                Report::Applied { receipt }
                | Report::CannotTell {
                    landed: Some(receipt),
                    ..
                },
            ..
        } => !receipt.steps.is_empty(),
        _ => false,
    };
    is_named_elsewhere || names_remedy(command, CHANGE)
}

fn names_remedy(command: &Command, kind: RemediationKind) -> bool {
    match command {
        any_proposal!(proposal) => proposal.action.kind() == kind,
        Command::UploadJournal { acts, .. } => acts
            .iter()
            .any(|act| act.proposal.action.kind() == kind || act.work.action().kind() == kind),
        Command::RegisterAgent { manifest } => {
            manifest.causes.values().any(|all| all.contains(&kind))
        }
        Command::SetPolicy { policy } => policy.names_remedy(kind),
        _ => false,
    }
}
