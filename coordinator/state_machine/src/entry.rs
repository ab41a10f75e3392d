//! A ledger entry with the data that only the coordinator uses.

use crate::plan::Plan;
use crate::planted::{Fault, is_planted};
use picket_core::action::{Digest, Reversibility};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ClusterName, EntryId, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::outcome::{Receipt, Report};
use picket_core::permit::PermitBody;
use picket_core::proposal::{Proposal, Work};
use picket_core::scope::Scope;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// An operator's approval. It is valid for one action digest and one stop epoch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Approval {
    pub digest: Digest,
    pub stop_epoch: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    #[serde(serialize_with = "crate::snapshot::entry")]
    pub view: LedgerEntry,
    pub approval: Option<Approval>,
    /// Created when the entry is permitted. The leader signs it outside `apply`.
    pub permit: Option<PermitBody>,
    /// The coordinator's time just before the agent last collected its evidence. It gives an upper
    /// bound on the age of that evidence.
    pub evidence_echo: Timestamp,
    /// True while it waits for a preview that only checks it, and that it can do without.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_check: bool,
    #[serde(default, skip_serializing_if = "Plan::is_empty")]
    pub plan: Plan,
}

impl Entry {
    pub(crate) fn id(&self) -> &EntryId {
        &self.view.id
    }

    pub(crate) fn cluster(&self) -> &ClusterName {
        &self.view.work.action().service.cluster
    }

    pub(crate) fn agent(&self) -> AgentKind {
        self.view.proposal.agent
    }

    pub(crate) fn scopes(&self) -> Vec<Scope> {
        self.view.work.scopes()
    }

    pub(crate) const fn is_undo(&self) -> bool {
        matches!(self.view.work, Work::Undo { .. })
    }

    /// Returns true for a change or an undo that runs step by step.
    pub(crate) const fn is_plan(&self) -> bool {
        !self.view.steps.is_empty()
    }

    /// Returns true for a plan between its first claim and its end.
    pub(crate) fn is_running_plan(&self) -> bool {
        self.is_plan() && self.view.state == EntryState::Claimed
    }

    /// Returns true for one step of a plan. Limits and records count only the plan.
    pub(crate) const fn is_step(&self) -> bool {
        self.view.step_of.is_some()
    }

    /// Returns the entry that holds the lease: a step's plan, or else this one.
    pub(crate) fn lease_holder(&self) -> &EntryId {
        self.view.step_of.as_ref().unwrap_or(&self.view.id)
    }

    /// Returns the playbook's name and the workload.
    pub(crate) fn playbook_and_service(&self) -> Option<(&str, &ServiceId)> {
        let named = self.view.playbook.as_ref()?;
        Some((named.name.as_str(), &self.view.work.action().service))
    }

    /// Returns true if the entry has an approval for its own action digest that was given in this
    /// stop epoch. Any other approval is invalid [M7].
    pub(crate) fn is_approved_in_stop_epoch(&self, stop_epoch: u64) -> bool {
        self.approval
            .as_ref()
            .is_some_and(|a| a.digest == self.view.digest && a.stop_epoch == stop_epoch)
    }

    /// Returns how many different operators have approved.
    pub(crate) fn approver_count(&self) -> usize {
        usize::from(self.view.approved_by.is_some())
            + usize::from(self.view.first_approved_by.is_some())
    }

    /// Returns the actuator's record of the change, which an undo needs. `None` if the action is
    /// irreversible or changed nothing.
    pub(crate) fn undo_receipt(&self) -> Option<&Receipt> {
        let undo = self.view.work.action().kind().reversibility();
        if self.is_undo() || self.is_step() || undo == Reversibility::None {
            return None;
        }
        match &self.view.report {
            Some(
                Report::Applied { receipt }
                | Report::CannotTell {
                    landed: Some(receipt),
                    ..
                },
            ) => Some(receipt),
            _ => None,
        }
    }

    /// Returns true if an actuator has claimed the entry at any time.
    pub(crate) const fn was_claimed(&self) -> bool {
        self.view.claim.is_some()
    }

    /// Returns true if a delayed write for this entry may still reach the target; see
    /// [`LedgerEntry::waits_for_fence`].
    pub(crate) fn waits_for_fence(&self) -> bool {
        self.view.waits_for_fence() && !is_planted(Fault::FenceNotAwaited)
    }

    /// Returns true if the entry reserves pods of the disruption budget.
    pub(crate) fn reserves_budget(&self) -> bool {
        (self.view.state.holds_budget() || self.waits_for_fence()) && !self.is_step()
    }

    /// Returns true if the entry is in a terminal state and no delayed write for it can still reach
    /// the target.
    pub(crate) fn is_ended_and_fenced(&self) -> bool {
        self.view.state.is_terminal() && !self.waits_for_fence()
    }

    /// Returns true if no actuator has claimed the entry yet: it waits for a scope, an approval,
    /// fresh evidence from its agent, or the claim itself.
    pub(crate) const fn is_before_claim(&self) -> bool {
        use EntryState as S;
        matches!(
            self.view.state,
            S::Queued | S::AwaitingApproval | S::Approved | S::Permitted
        )
    }
}

/// Creates an entry for a proposal, before any decision.
pub(crate) fn new_entry(id: EntryId, work: Work, proposal: Proposal) -> Entry {
    let view = LedgerEntry::new(id, work, proposal);
    let evidence_echo = view.proposal.evidence_echo;
    Entry {
        view,
        approval: None,
        permit: None,
        evidence_echo,
        awaits_check: false,
        plan: Plan::default(),
    }
}
