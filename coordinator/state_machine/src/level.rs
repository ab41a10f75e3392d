//! Rule levels: the version of the rules that [`crate::apply()`] uses.
//!
//! After an upgrade, a node applies the old log with the new program, and the nodes of a group
//! restart one after another. If a new rule took effect at once, their states would differ.
//! Therefore a rule that changes an answer belongs to a level, and a command in the log raises the
//! level for all nodes. Below that level, a newer program decides like the older ones.

use crate::{confinement, investigator, offer, registry, roles, suggested};
use picket_core::access::AccessChange;
use picket_core::action::RemediationKind;
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::invariants::Invariant;
use picket_core::limits::Wording;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The version of the state machine's decision logic. A released level never changes: any change
/// that alters an answer belongs to the next level.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RuleLevel(pub u16);

impl RuleLevel {
    /// The behaviour of releases that predate rule levels.
    pub const FIRST: Self = Self(1);
    /// An operator's denial is final for an incident, actions on protected workloads need approval
    /// (I13), and observers can post incremental updates of the facts.
    pub const SECOND: Self = Self(2);
    /// A rollout costs as many pods as the workload's update strategy takes down, refusals name the
    /// setting that caused them, a permit can be withdrawn, and a completed action can be undone.
    pub const THIRD: Self = Self(3);
    /// A regression after a good grade pages an operator unless it is undone. The undo of a
    /// completed action checks the disruption budget again if it was queued. Lifting a quarantine
    /// needs no budget.
    pub const FOURTH: Self = Self(4);
    /// Actions can change StatefulSets, DaemonSets and Argo Rollouts. DaemonSet pods do not enlarge
    /// the disruption budget. Messages use [`Wording::Fifth`].
    pub const FIFTH: Self = Self(5);
    /// Broken pods elsewhere count only against actions that take a ready pod away, and an
    /// action returns its share of the budget when its rollout is complete. An action that has to
    /// wait is queued. A further step passes the cooldown, and an approver can waive some limits.
    pub const SIXTH: Self = Self(6);
    /// Operators register agents, whose manifests decide what they may propose. Refusals are stored
    /// as codes with arguments.
    pub const SEVENTH: Self = Self(7);
    /// Roles decide what users may do, and users without a certificate can send commands. Admins
    /// grant Assist, and some changes can need two of them. Replicas elect the active one. Each
    /// agent has limits of its own.
    pub const EIGHTH: Self = Self(8);
    /// Clusters join with a token, have caps and can be revoked. What a cluster sends affects only
    /// that cluster. The same action in several clusters runs in one first.
    pub const NINTH: Self = Self(9);
    /// The remedy `set_requests` exists, and the built-in FinOps agent may use it.
    pub const TENTH: Self = Self(10);
    /// The remedies `deny_traffic`, `quarantine_pod` and `harden` exist, and so do holds.
    /// Containment without approval needs two security rules, and a user's undo of it is final for
    /// the incident.
    pub const ELEVENTH: Self = Self(11);
    /// The remedy `revert_change` exists, and the built-in SRE agent may use it.
    pub const TWELFTH: Self = Self(12);
    /// A proposal can be marked as a language model's. It then needs approval, and counts in a
    /// record of its own.
    pub const THIRTEENTH: Self = Self(13);
    /// An action that callers would notice needs approval while the callers are unknown.
    pub const FOURTEENTH: Self = Self(14);
    /// An action on a workload that git may deploy waits for the actuator's preview, and a person
    /// can merge its pull request instead of approving it.
    pub const FIFTEENTH: Self = Self(15);
    /// A cluster without an actuator is capped at Observe. Only a gap between reports restarts the
    /// warm-up, not their age. Bindings ignore the case of addresses. Other processes can add to
    /// the record of users' commands, which limits the rate of refusals.
    pub const SIXTEENTH: Self = Self(16);
    /// The policy can set an agent's requirements for promotion. Autonomy under lowered ones covers
    /// only reversible actions. STOP records what it takes, and an admin can restore that.
    pub const SEVENTEENTH: Self = Self(17);
    /// The replicas of an agent share the clusters, and one that has lost its lease is fenced.
    pub const EIGHTEENTH: Self = Self(18);
    /// A proposal can be a mitigation, which needs approval and counts in a record of its own.
    /// Manifests list the permitted ones, and the built-in SRE agent has all.
    pub const MITIGATIONS: Self = Self(19);
    /// Patterns in freezes and caps match. The policy can have selectors, and limits for places.
    /// Teams add freezes and caps of their own.
    pub const SELECTORS: Self = Self(20);
    /// People acknowledge incidents, add notes, mute pages, lift denials and request actions. What
    /// STOP cancelled needs approval. Entries name their obstacle, and pull requests are recorded.
    pub const STEERING: Self = Self(21);
    /// The SRE agent's policy can have playbooks, whose triggers the observer attests. An admin can
    /// give one a standing approval.
    pub const PLAYBOOKS: Self = Self(22);
    /// An approved action waits up to five minutes for fresh evidence and facts. A change of its
    /// target ends the wait.
    pub const LASTING_APPROVALS: Self = Self(23);
    /// Language models suggest actions, which people approve. Observers and actuators declare what
    /// they can do.
    pub const SUGGESTIONS: Self = Self(24);
    /// A proposal says why it needs approval, and keeps the severity of its incident. A safeguard
    /// that is edited in the configuration applies if it is stricter. An action that erases or
    /// endangers data needs approval, and a revert answers to the safeguards of all who use its object.
    /// A restore suspends roles and joined clusters until an admin confirms them.
    pub const APPROVAL_REASONS: Self = Self(25);
    /// An agent can ask whether a repair would run unattended, so that a model judges it first. The
    /// approval of an offer ends the model's other suggestion, and the reverse.
    pub const INVESTIGATOR: Self = Self(26);
    /// The actuator checks an action before a person is asked to approve it. An action without a
    /// clear result is settled once its fault has ended.
    pub const CHECKED_OFFERS: Self = Self(27);
    /// Teams tune their own pages. A person can keep an inconclusive action, and a change of phase
    /// can name the phase that its sender saw. An approval that a limit would void is refused. STOP
    /// keeps what an earlier one took.
    pub const TUNING: Self = Self(28);
    /// The newest level that this program knows.
    pub const NEWEST: Self = Self::TUNING;

    /// Returns the lowest level at which every node can parse this command and its sender. Below
    /// that level, the command must not enter the log.
    #[must_use]
    pub fn required_for(sender: &Principal, command: &Command) -> Self {
        match command {
            Command::Steer { step } if step.is_tuning() => Self::TUNING,
            Command::ChangePhase { .. } => Self::TUNING,
            _ if investigator::is_named_by(command) => Self::INVESTIGATOR,
            _ if offer::is_named_by(command) => Self::APPROVAL_REASONS,
            _ if suggested::is_model(sender) || suggested::is_named_by(command) => {
                Self::SUGGESTIONS
            }
            Command::Configure { .. } => Self::APPROVAL_REASONS,
            _ if names_playbook(command) => Self::PLAYBOOKS,
            _ if names_steering(command) => Self::STEERING,
            _ if names_selectors(command) => Self::SELECTORS,
            _ if names_mitigation(command) => Self::MITIGATIONS,
            _ if roles::confirms_restored_access(command) => Self::APPROVAL_REASONS,
            Command::ShareClusters { .. } => Self::EIGHTEENTH,
            _ if names_own_gate_or_restoring(command) => Self::SEVENTEENTH,
            Command::Note { .. } => Self::SIXTEENTH,
            Command::Preview { .. } => Self::FIFTEENTH,
            _ if names_model(command) => Self::THIRTEENTH,
            _ if names_revert(command) => Self::TWELFTH,
            _ if names_hold_or_containment(command) => Self::ELEVENTH,
            _ if names_set_requests(command) => Self::TENTH,
            _ if confinement::is_needed_for(sender, command) => Self::NINTH,
            Command::SetPolicy { policy } if policy.needs_eighth_level() => Self::EIGHTH,
            Command::RegisterAgent { manifest } if !manifest.settings.is_empty() => Self::EIGHTH,
            _ if roles::is_needed_for(sender, command) => Self::EIGHTH,
            _ if registry::is_needed_for(sender, command) => Self::SEVENTH,
            Command::PostChanges { .. } => Self::SECOND,
            Command::Withdraw { .. } => Self::THIRD,
            _ => Self::FIRST,
        }
    }

    pub(crate) fn wording(self) -> Wording {
        if self < Self::FIFTH {
            Wording::Legacy
        } else if self < Self::SEVENTH {
            Wording::Fifth
        } else {
            Wording::Current
        }
    }

    pub(crate) fn is_first(&self) -> bool {
        *self == Self::FIRST
    }

    /// Checks that this program knows the level.
    ///
    /// # Errors
    /// Returns an error if the level belongs to a newer program.
    pub fn check_supported(self) -> Result<(), UnknownLevelError> {
        if self > Self::NEWEST {
            Err(UnknownLevelError(self))
        } else {
            Ok(())
        }
    }
}

/// Returns true if a node below rule level 10 could not parse the command.
pub(crate) fn names_set_requests(command: &Command) -> bool {
    names_remedy(command, RemediationKind::SetRequests)
}

/// Returns true if a node below rule level 11 could not parse the command.
pub(crate) fn names_hold_or_containment(command: &Command) -> bool {
    use RemediationKind as R;
    let mut kinds = [R::DenyTraffic, R::QuarantinePod, R::Harden].into_iter();
    matches!(command, Command::Hold { .. } | Command::LiftHold { .. })
        || kinds.any(|kind| names_remedy(command, kind))
}

/// Returns true if a node below rule level 12 could not parse the command, or would ignore a part.
pub(crate) fn names_revert(command: &Command) -> bool {
    matches!(command, Command::SetPolicy { policy } if policy.revert_without_approval)
        || names_remedy(command, RemediationKind::RevertChange)
}

/// Returns true if a node below rule level 13 could not parse the command, or would take a model's
/// proposal for the agent's own.
pub(crate) fn names_model(command: &Command) -> bool {
    match command {
        Command::ProposeForModel { .. } => true,
        Command::Propose { proposal } | Command::ProposeRuled { proposal, .. } => {
            proposal.model.is_some()
        }
        Command::UploadJournal { acts, .. } => acts.iter().any(|act| act.proposal.model.is_some()),
        _ => false,
    }
}

/// Returns true if a node below rule level 17 could not parse the command, or would ignore a part.
pub(crate) fn names_own_gate_or_restoring(command: &Command) -> bool {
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

/// Returns true if a node without mitigations could not parse the command, or would ignore a part.
/// In other commands, such a node takes `mitigation` for a cause, which a manifest must list.
pub(crate) fn names_mitigation(command: &Command) -> bool {
    match command {
        Command::ProposeMitigation { .. } => true,
        Command::RegisterAgent { manifest } => !manifest.mitigations.is_empty(),
        _ => false,
    }
}

/// Returns true if a node without selectors could not parse the command, or would ignore a part.
pub(crate) fn names_selectors(command: &Command) -> bool {
    match command {
        Command::SetPolicyWithSelectors { .. }
        | Command::Restrict { .. }
        | Command::EndRestriction { .. } => true,
        Command::SetPolicy { policy } => policy.has_selectors(),
        _ => false,
    }
}

/// Returns true if a node without steering could not parse the command, or would ignore a part.
pub(crate) fn names_steering(command: &Command) -> bool {
    match command {
        Command::Steer { .. } | Command::RequestAction { .. } => true,
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.allow_requests
        }
        _ => false,
    }
}

/// Returns true if a node without playbooks could not parse the command, or would ignore a part.
pub(crate) fn names_playbook(command: &Command) -> bool {
    match command {
        Command::ControlPlaybook { .. } => true,
        Command::SetPolicy { policy } | Command::SetPolicyWithSelectors { policy } => {
            policy.agents.values().any(|own| !own.playbooks.is_empty())
        }
        _ => false,
    }
}

fn names_remedy(command: &Command, kind: RemediationKind) -> bool {
    match command {
        Command::Propose { proposal }
        | Command::ProposeForModel { proposal }
        | Command::ProposeWithReasons { proposal }
        | Command::ProposeMitigation { proposal }
        | Command::ProposeRuled { proposal, .. } => proposal.action.kind() == kind,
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

impl Default for RuleLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

/// Returns the counters of violations for a new state. Invariants of later levels are added when
/// they are first counted, so that a state without violations keeps its serialised form.
pub(crate) fn initial_violation_counters() -> BTreeMap<Invariant, u64> {
    Invariant::ALL
        .into_iter()
        .filter(|invariant| *invariant <= Invariant::I12)
        .map(|invariant| (invariant, 0))
        .collect()
}

/// The group uses a rule level that this program does not know.
#[derive(Copy, Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the group decides by rule level {}, and this version of picket knows levels up to {}: install the version that the other nodes run", .0.0, RuleLevel::NEWEST.0)]
pub struct UnknownLevelError(pub RuleLevel);
