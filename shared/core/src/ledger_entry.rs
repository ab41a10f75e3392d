//! A ledger entry with everything that is recorded about it.

use crate::action::Digest;
use crate::claim::ClaimRequest;
use crate::foreign::ForeignEvidence;
use crate::ids::EntryId;
use crate::ledger::EntryState;
use crate::limits::{LimitRule, Violation};
use crate::outcome::{Outcome, Report};
use crate::proposal::{Proposal, Work};
use crate::rules::RuleQuestion;
use crate::scope::{FencingToken, Scope};
use crate::severity::Severity;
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
    /// True while the entry needs an operator's attention.
    pub paging: bool,
    /// All states so far, each with the coordinator time at which it began.
    pub history: Vec<(Timestamp, EntryState)>,
    /// When the current state expires.
    pub deadline: Option<Timestamp>,
}

impl LedgerEntry {
    /// Returns true if a write of the entry may still land, whatever was reported or decided. The
    /// entry then keeps its scopes and budget, because a late write would otherwise land during the
    /// lease of the next action.
    #[must_use]
    pub const fn waits_for_fence(&self) -> bool {
        self.claim.is_some() && !self.fenced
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

    /// Returns why the entry ended without an effect, worded as the end of a sentence, or `None`
    /// for all other entries. This text is part of the replicated state, so changing it needs a new
    /// version of the state machine's rules.
    #[must_use]
    pub fn why_not_done(&self) -> Option<String> {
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
            .map(|v| v.reason.as_str())
            .collect();
        let before = self.history.iter().rev().nth(1).map(|(_, state)| *state);
        let why = match (self.state, before) {
            (EntryState::Failed, _) => match &self.report {
                Some(Report::NoEffect { why }) => why,
                _ => return None,
            },
            (EntryState::Denied | EntryState::Cancelled, _) if !reasons.is_empty() => {
                return Some(reasons.join("; "));
            }
            (EntryState::Cancelled, _) => {
                "STOP, a change of phase or policy, or a more urgent action came first"
            }
            (EntryState::Expired, Some(EntryState::AwaitingApproval)) => "nobody answered in time",
            (EntryState::Expired, Some(EntryState::Approved)) => {
                "its agent did not confirm in time that it is still needed"
            }
            (EntryState::Expired, Some(EntryState::Queued)) => match self.wait_reasons() {
                Some(why) => {
                    return Some(format!(
                        "it waited too long ({why}); make the change manually"
                    ));
                }
                None => "another action held its namespace for too long",
            },
            (EntryState::Expired, Some(EntryState::Permitted)) => {
                "the cluster's actuator did not begin in time (`picket doctor`)"
            }
            _ => return None,
        };
        Some(why.to_owned())
    }

    /// Returns what the entry waits for, or waited for when it left the queue without a permit.
    #[must_use]
    pub fn wait_reasons(&self) -> Option<String> {
        let waits = self.violations.iter().filter(|v| v.rule.is_wait_reason());
        let reasons: Vec<_> = waits.map(|v| v.reason.as_str()).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// Returns true if the entry has ended and no write of it can land any more.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.state.is_terminal() && !self.waits_for_fence()
    }
}
