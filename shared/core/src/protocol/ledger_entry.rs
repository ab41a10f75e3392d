//! A ledger entry with everything that is recorded about it.

use crate::action::{Digest, RemediationKind, Reversibility};
use crate::anomaly::Symptom;
use crate::claim::ClaimRequest;
use crate::foreign::ForeignEvidence;
use crate::ids::EntryId;
use crate::invariants::Invariant;
use crate::investigation::{OfferVerdict, PublishedInvestigation};
use crate::ledger::{EntryState, Obstacle};
use crate::limits::{LimitRule, Message, Violation, Wording};
use crate::origin::Origin;
use crate::outcome::{Outcome, Receipt, Report};
use crate::playbook::PlaybookRef;
use crate::preview::{Preview, PullRequestPreview};
use crate::proposal::{Proposal, Work};
use crate::rules::RuleQuestion;
use crate::scope::{FencingToken, Scope};
use crate::severity::Severity;
use crate::suggested::Suggestion;
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The public view of a ledger entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LedgerEntry {
    pub id: EntryId,
    pub state: EntryState,
    /// For an undo: the entry that it reverts.
    pub parent: Option<EntryId>,
    /// The undo of this entry, if there is one.
    pub child: Option<EntryId>,
    /// For one step of a change of several objects: the entry of the whole change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step_of: Option<EntryId>,
    /// For a change of several objects, or its undo, once it has begun: how far each of the action's
    /// steps has got, in the action's order. In an undo, a step is applied once it is taken back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<StepState>,
    /// The receipts of the steps that have landed, in the same order, until `report` has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub landed: Vec<Receipt>,
    pub work: Work,
    /// Digest of `work`. Approvals refer to it.
    pub digest: Digest,
    pub proposal: Proposal,
    /// The more severe of the agent's and the coordinator's assessments.
    pub severity: Severity,
    /// Number of pods that the entry reserves from the disruption budget; 0 once its rollout is
    /// complete.
    pub cost_pods: u32,
    /// Why the proposal was denied, why it needs approval, or what it waits for.
    pub violations: Vec<Violation>,
    /// The approver; the second one if two are required.
    pub approved_by: Option<String>,
    /// The first approver if two are required.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_approved_by: Option<String>,
    /// The person who asked for the action. No command has this field, so no agent can set it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<String>,
    /// Set if a language model suggested the action. An undo has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suggestion: Option<Box<Suggestion>>,
    /// The playbook that calls for the action. The coordinator finds it, and an undo has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub playbook: Option<Box<PlaybookRef>>,
    /// The admin under whose standing approval the action was permitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing_approval_by: Option<String>,
    /// What shadowed or cancelled the entry, if that was STOP or a phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Obstacle>,
    /// The fencing token of each leased scope, once the action is permitted.
    pub tokens: BTreeMap<Scope, FencingToken>,
    /// Epoch of the actuator that claimed the entry.
    pub actuator_epoch: Option<u64>,
    pub claim: Option<ClaimRequest>,
    /// True once no write of this action can still arrive: it was applied, verified as not applied,
    /// or blocked by a higher fencing token.
    #[serde(default)]
    pub fenced: bool,
    /// The input of the user's rules at the time of the proposal; `None` for undos and if no rules
    /// were evaluated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<Box<RuleQuestion>>,
    /// The actuator's report.
    pub report: Option<Report>,
    /// The observer's assessment of whether the action helped.
    pub outcome: Option<Outcome>,
    /// A change that operators made while Picket did not act.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_others: Option<Box<ForeignEvidence>>,
    /// The actuator's description of the change, if git may deploy the target or a model suggested it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preview: Option<Box<Preview>>,
    /// True while the entry needs an operator's attention.
    pub paging: bool,
    /// All states so far, each with the coordinator time at which it began.
    pub history: Vec<(Timestamp, EntryState)>,
    /// When the current state expires.
    pub deadline: Option<Timestamp>,
    /// Only the dashboard gets this, because it takes a check of all limits. It is never stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub choices: Option<Box<Choices>>,
}

/// How far one step of a change has got.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StepState {
    NotStarted,
    Running,
    Applied,
    /// It had no effect, and never will.
    Failed,
    /// Nobody knows whether it took effect.
    Unknown,
    Undone,
}

/// A person's decision about an entry.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Choice {
    Approve,
    Deny,
    /// Resolves it as settled.
    Keep,
    Undo,
    /// Resolves it as failed.
    Fail,
}

/// What the coordinator would accept for an entry now, from a person whose role allows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Choices {
    pub accepted: Vec<Choice>,
    /// What rules out an approval or an undo for the time being.
    pub obstacle: Option<Violation>,
    /// Who has given the first of two approvals, and so cannot give the second.
    pub first_approver: Option<String>,
}

impl LedgerEntry {
    /// Creates an entry before any decision. It is denied until a decision says otherwise.
    #[must_use]
    pub fn new(id: EntryId, work: Work, proposal: Proposal) -> Self {
        Self {
            id,
            state: EntryState::Denied,
            parent: None,
            child: None,
            step_of: None,
            steps: Vec::new(),
            landed: Vec::new(),
            digest: work.digest(),
            severity: proposal.severity,
            work,
            proposal,
            cost_pods: 0,
            violations: Vec::new(),
            approved_by: None,
            first_approved_by: None,
            requested_by: None,
            suggestion: None,
            playbook: None,
            standing_approval_by: None,
            choices: None,
            obstacle: None,
            by_others: None,
            preview: None,
            tokens: BTreeMap::new(),
            actuator_epoch: None,
            claim: None,
            asked: None,
            fenced: false,
            report: None,
            outcome: None,
            paging: false,
            history: Vec::new(),
            deadline: None,
        }
    }

    /// Returns true if a write of the entry may still land, whatever was reported or decided. The
    /// entry then keeps its scopes and budget, because a late write would otherwise land during the
    /// lease of the next action.
    #[must_use]
    pub const fn waits_for_fence(&self) -> bool {
        self.claim.is_some() && !self.fenced
    }

    /// Returns true while the entry waits for the actuator to describe its change.
    #[must_use]
    pub fn awaits_preview(&self) -> bool {
        self.state == EntryState::Queued && self.preview.as_ref().is_some_and(|one| one.is_pending)
    }

    /// Returns true while a previewed repair, which no person will see, waits for a model's verdict.
    #[must_use]
    pub fn awaits_model(&self) -> bool {
        self.state == EntryState::Queued && self.proposal.awaits_model && !self.awaits_preview()
    }

    /// Returns a model's verdict against the action, while that waits for approval.
    #[must_use]
    pub fn model_warning(&self, found: &PublishedInvestigation) -> Option<OfferVerdict> {
        // An undo names the action that it reverses, so a verdict would say the opposite.
        let waits = self.state == EntryState::AwaitingApproval && self.parent.is_none();
        let action = self.work.action();
        let (_, verdict) = found.about(&self.id, action)?.verdict_on(action)?;
        (waits && verdict != OfferVerdict::Helps).then_some(verdict)
    }

    /// Returns the pull request, if a person merges the change.
    #[must_use]
    pub fn pull_request(&self) -> Option<&PullRequestPreview> {
        self.preview.as_ref()?.request.as_ref()
    }

    /// Returns the pull request, once a person has merged it.
    #[must_use]
    pub fn merged_request(&self) -> Option<&PullRequestPreview> {
        self.pull_request().filter(|one| one.merged_by.is_some())
    }

    /// Returns who gave the last approval, or `git:NAME` for the person who merged the pull request.
    #[must_use]
    pub fn approver(&self) -> Option<String> {
        match self.pull_request().and_then(|one| one.merged_by.as_deref()) {
            Some(name) => Some(format!("git:{name:.256}")),
            None => self.approved_by.clone(),
        }
    }

    /// Returns true if the entry holds disruption budget.
    #[must_use]
    pub const fn holds_budget(&self) -> bool {
        self.state.holds_budget() || self.waits_for_fence()
    }

    /// Returns whether the action restored the service. `None` while the entry is open, and if a
    /// user closed it without the observer's assessment.
    #[must_use]
    pub const fn helped(&self) -> Option<bool> {
        match (self.state, &self.outcome) {
            (EntryState::Settled, Some(Outcome::Recovered { .. })) => Some(true),
            (EntryState::Settled, Some(Outcome::NoEffect { .. })) => Some(false),
            _ => None,
        }
    }

    /// Returns true if a person asked for the action while nothing was wrong, and it did no harm.
    #[must_use]
    pub fn is_done_as_requested(&self) -> bool {
        self.state == EntryState::Settled
            && self.outcome.as_ref().is_some_and(Outcome::had_no_fault)
    }

    /// Returns true if the entry needs a person only while its fault lasts. A containment, a
    /// hardening and a saving had no such fault, and a regression may still need its undo.
    #[must_use]
    pub fn ends_with_its_fault(&self) -> bool {
        let kind = self.work.action().kind();
        let mut symptoms = self.proposal.symptoms.iter();
        let is_preventive = kind == RemediationKind::Harden
            || symptoms.any(|symptom| matches!(symptom, Symptom::OverRequested | Symptom::Idle));
        let awaits_undo = matches!(self.outcome, Some(Outcome::Regressed { .. }))
            && self.parent.is_none()
            && kind.reversibility() != Reversibility::None;
        self.state == EntryState::Inconclusive
            && !(kind.is_containment() || is_preventive || awaits_undo)
    }

    /// Returns true if only a person takes the action back once it has a good grade. They wanted the
    /// change for its own sake, and harm that appears later may have another cause.
    #[must_use]
    pub fn outlasts_late_harm(&self) -> bool {
        let kind = self.work.action().kind();
        kind == RemediationKind::Harden || kind.is_containment() || self.proposal.is_requested()
    }

    /// Returns true if the actuator has reported that the change was made.
    #[must_use]
    pub const fn was_applied(&self) -> bool {
        matches!(self.report, Some(Report::Applied { .. }))
    }

    /// Returns the receipts of a change's steps that have landed so far.
    #[must_use]
    pub fn step_receipts(&self) -> &[Receipt] {
        match &self.report {
            Some(
                Report::Applied { receipt }
                | Report::CannotTell {
                    landed: Some(receipt),
                    ..
                },
            ) => &receipt.steps,
            _ => &self.landed,
        }
    }

    /// Returns true if this is a step of a quarantine that has changed the cluster and was not
    /// lifted. `undo` is the entry's child.
    #[must_use]
    pub fn is_quarantine_in_force(&self, undo: Option<&Self>) -> bool {
        let has_landed = matches!(
            self.report,
            Some(Report::CannotTell {
                landed: Some(_),
                ..
            })
        );
        matches!(&self.work, Work::Do { action } if action.kind().is_containment())
            && (self.was_applied() || has_landed)
            && !matches!(self.state, EntryState::RolledBack | EntryState::Failed)
            // A user who resolves a failed undo ends its page, and has cleaned up by hand.
            && undo.is_none_or(|undo| !undo.was_applied() && (self.paging || !undo.is_over()))
    }

    /// Returns the severity by which users' rules, limits and routes treat the entry.
    #[must_use]
    pub fn policy_severity(&self) -> Severity {
        self.proposal.policy_severity(self.severity)
    }

    /// Returns the severity with which the entry alerts. The offer of a mitigation or a playbook is
    /// urgent at any severity, because its request stands in for the incident's page. A suggestion
    /// wakes nobody, unless its action has gone wrong.
    #[must_use]
    pub fn alert_severity(&self) -> Severity {
        let mut states = self.history.iter().map(|(_, state)| *state);
        if self.suggestion.is_some() && !self.paging {
            Severity::Three
        } else if matches!(
            self.proposal.origin(),
            Origin::Mitigation | Origin::Playbook
        ) && states.any(|state| state == EntryState::AwaitingApproval)
        {
            self.severity.more_severe(Severity::Two)
        } else {
            self.policy_severity()
        }
    }

    /// Returns the first of [`Self::safeguards`].
    #[must_use]
    pub fn safeguard(&self) -> Option<&Violation> {
        self.safeguards().next()
    }

    /// Returns the reasons for an approval that lie in the workload or in the kind of remedy.
    pub fn safeguards(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|v| {
            v.invariant == Some(Invariant::I13)
                || matches!(v.rule, LimitRule::Held | LimitRule::NeedsPerson)
        })
    }

    /// Returns why the entry ended without an effect, worded as the end of a sentence, or `None`
    /// for all other entries.
    #[must_use]
    pub fn why_not_done(&self) -> Option<String> {
        self.message_why_not_done().map(String::from)
    }

    /// Returns [`Self::why_not_done`] as a message, for the replicated state.
    #[must_use]
    pub fn message_why_not_done(&self) -> Option<Message> {
        // A cancelled entry may still contain the reasons for which it needed an approval. They do
        // not explain the cancellation.
        let says_why = |rule| {
            self.state == EntryState::Denied
                || matches!(rule, LimitRule::NotPossible | LimitRule::NotNeeded)
        };
        let reasons: Vec<_> = self
            .violations
            .iter()
            .filter(|v| says_why(v.rule))
            .map(Violation::message)
            .collect();
        let before = self.history.iter().rev().nth(1).map(|(_, state)| *state);
        let why = match (self.state, before) {
            (EntryState::Failed, _) => match &self.report {
                Some(Report::NoEffect { why }) => why.into(),
                _ => return None,
            },
            (EntryState::Denied | EntryState::Cancelled, _) if !reasons.is_empty() => {
                Message::List(reasons)
            }
            (EntryState::Cancelled, _) => self
                .obstacle
                .map_or_else(|| Wording::Current.superseded(), Obstacle::message),
            (EntryState::Expired, _) if self.merged_request().is_some() => {
                Wording::Current.merge_not_delivered()
            }
            (EntryState::Expired, Some(EntryState::AwaitingApproval)) => {
                Wording::Current.not_answered()
            }
            (EntryState::Expired, Some(EntryState::Approved)) => Wording::Current.not_confirmed(),
            (EntryState::Expired, Some(EntryState::Queued)) => match self.wait_message() {
                Some(why) => Wording::Current.waited_too_long(why),
                None => Wording::Current.namespace_held_too_long(),
            },
            (EntryState::Expired, Some(EntryState::Permitted)) => Wording::Current.not_claimed(),
            _ => return None,
        };
        Some(why)
    }

    /// Returns what the entry waits for, or waited for when it left the queue without a permit.
    #[must_use]
    pub fn wait_reasons(&self) -> Option<String> {
        self.wait_message().map(String::from)
    }

    /// Returns what keeps the entry from starting, or a plan from taking its next step.
    #[must_use]
    pub fn why_waiting(&self) -> Option<String> {
        match self.state {
            EntryState::Queued => self.wait_reasons(),
            EntryState::Claimed if !self.steps.is_empty() => self.wait_reasons(),
            // The other violations are those that the approver has accepted.
            EntryState::Approved => {
                let mut reasons = self.violations.iter();
                let silence = reasons.find(|v| v.rule == LimitRule::StaleEvidence)?;
                Some(silence.reason.clone())
            }
            _ => None,
        }
    }

    fn wait_message(&self) -> Option<Message> {
        let waits = self.violations.iter().filter(|v| v.rule.is_wait_reason());
        let reasons: Vec<_> = waits.map(Violation::message).collect();
        (!reasons.is_empty()).then_some(Message::List(reasons))
    }

    /// Returns true if the entry has ended and no write of it can land any more.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.state.is_terminal() && !self.waits_for_fence()
    }
}
