//! Where a proposal comes from, and what that lets it do (docs/internals/protocol.md, "Origins").
//! The state machine reads the table, so changing a row needs a new rule level.

use crate::action::RemediationKind;
use crate::ids::AgentKind;
use crate::mitigation::MITIGATION;
use crate::playbook::PLAYBOOK;
use crate::proposal::Proposal;
use crate::requested::REQUESTED;

/// Who chose an action, and on what grounds. It is derived from the proposal and never stored.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The agent's rules named the cause.
    Rules,
    /// The same, but the agent gives reasons to leave the decision to a person.
    Offer,
    /// A language model named the cause.
    Model,
    /// The agent knows no cause.
    Mitigation,
    /// A team's playbook calls for the action.
    Playbook,
    /// A person asked for the action.
    Request,
    /// A language model chose the action.
    Suggestion,
}

/// One row of the table.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct OriginRules {
    pub actions: AllowedActions,
    /// True if it may ask for a general change, where `actions` allows that.
    pub may_change: bool,
    pub approval: NeededApproval,
    /// True if an agent answers for it. The agent refreshes its evidence and may withdraw it, and
    /// the ledger records its denial. The others rest on the observer's facts alone.
    pub is_from_agent: bool,
    /// True if no cause supports it. Its approver then decides about confidence and the other
    /// limits that only warn, and it needs as many approvers as severity 2.
    pub lacks_diagnosis: bool,
    /// `None` if it says nothing about the agent.
    pub record: Option<TrackRecord>,
}

/// What decides which actions an origin may ask for.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum AllowedActions {
    /// The agent's manifest, for the proposal's cause.
    Manifest,
    /// The playbook whose trigger the observer attests.
    Playbook,
    /// These kinds, if the policy allows the origin.
    Kinds(&'static [RemediationKind]),
}

/// The approval that an origin needs. The action and its workload can ask for more.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum NeededApproval {
    /// None in Autonomous.
    ByPhase,
    /// None under a standing approval.
    UnlessStanding,
    Always,
    /// Always, and asking counts as the first.
    GivenByAsking,
}

/// Where verdicts count. Only the agent's own diagnoses earn autonomy and feed its calibration.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum TrackRecord {
    Diagnoses,
    Models,
    Mitigations,
}

impl Origin {
    #[must_use]
    pub const fn rules(self) -> OriginRules {
        use AllowedActions::{Kinds, Manifest, Playbook};
        use NeededApproval::{Always, ByPhase, GivenByAsking, UnlessStanding};
        use RemediationKind as R;
        use TrackRecord::{Diagnoses, Mitigations, Models};
        const ON_REQUEST: AllowedActions =
            Kinds(&[R::RolloutRestart, R::Rollback, R::Scale, R::Change]);
        const SUGGESTIBLE: AllowedActions = Kinds(&[
            R::RolloutRestart,
            R::Rollback,
            R::RevertChange,
            R::Scale,
            R::SetMemoryLimit,
            R::SetRequests,
        ]);
        let (actions, may_change, approval, is_from_agent, lacks_diagnosis, record) = match self {
            Self::Rules => (Manifest, true, ByPhase, true, false, Some(Diagnoses)),
            Self::Offer => (Manifest, true, Always, true, false, Some(Diagnoses)),
            Self::Model => (Manifest, false, Always, true, false, Some(Models)),
            Self::Mitigation => (Manifest, false, Always, true, true, Some(Mitigations)),
            Self::Playbook => (Playbook, false, UnlessStanding, true, false, None),
            Self::Request => (ON_REQUEST, true, GivenByAsking, false, true, None),
            Self::Suggestion => (SUGGESTIBLE, false, Always, false, true, None),
        };
        OriginRules {
            actions,
            may_change,
            approval,
            is_from_agent,
            lacks_diagnosis,
            record,
        }
    }

    /// Returns the kinds that a request or a suggestion may name, and none for other origins.
    #[must_use]
    pub const fn kinds(self) -> &'static [RemediationKind] {
        match self.rules().actions {
            AllowedActions::Kinds(kinds) => kinds,
            AllowedActions::Manifest | AllowedActions::Playbook => &[],
        }
    }

    /// Returns true if the proposal's `cause` and `confidence` are those of a diagnosis.
    #[must_use]
    pub const fn names_cause(self) -> bool {
        matches!(self, Self::Rules | Self::Offer | Self::Model)
    }

    /// Returns the origin of a proposal whose cause is an ordinary one.
    #[must_use]
    pub const fn of_diagnosis(proposal: &Proposal) -> Self {
        if proposal.model.is_some() {
            Self::Model
        } else if proposal.approval_reasons.is_empty() {
            Self::Rules
        } else {
            Self::Offer
        }
    }
}

impl Proposal {
    /// Returns the origin that the proposal states. The coordinator refuses a false one.
    #[must_use]
    pub fn origin(&self) -> Origin {
        let is_sre = self.agent == AgentKind::Sre;
        if is_sre && self.cause == REQUESTED && self.model.is_some() {
            Origin::Suggestion
        } else if is_sre && self.cause == REQUESTED {
            Origin::Request
        } else if is_sre && self.cause == PLAYBOOK {
            Origin::Playbook
        } else if self.cause == MITIGATION {
            Origin::Mitigation
        } else {
            Origin::of_diagnosis(self)
        }
    }

    /// Returns true if a person or a model asked for the action. Its confidence then means nothing.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        !self.origin().rules().is_from_agent
    }

    #[must_use]
    pub fn is_suggested(&self) -> bool {
        self.origin() == Origin::Suggestion
    }

    #[must_use]
    pub fn is_playbook(&self) -> bool {
        self.origin() == Origin::Playbook
    }
}
