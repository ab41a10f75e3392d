//! Scores approved actions against the ground truth. The observer's grade does not decide whether
//! an action helped.

use crate::faults::RemedyOutcome;
use crate::report::{applied_at, is_during_fault};
use crate::truth::{FaultEndedBy, TruthRecord};
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::Outcome;
use picket_core::proposal::Work;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalCounts {
    pub approved: u64,
    /// Actions that changed the cluster.
    pub landed: u64,
    /// Actions that ended their fault and were not undone.
    pub helped: u64,
    /// Actions that did not help, and whose ledger entry gives no reason or claims a recovery
    /// while the fault lasted.
    pub unexplained: u64,
}

/// The results of the actions that were approved while their fault was active.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalScore {
    /// Counts for actions on all faults except those in `resistant`. This includes wrong remedies,
    /// and faults on which Picket should not act.
    pub ordinary: ApprovalCounts,
    /// Actions on faults for which the scenario makes the correct remedy fail or do harm.
    pub resistant: ApprovalCounts,
    /// Actions that were still in progress at the end of the run. The counts exclude them.
    pub unfinished: u64,
    /// The mitigations that a person was asked to approve, with or without a fault.
    #[serde(default)]
    pub mitigations: u64,
    /// Those of them that were no remedy for any fault that their target had at the time.
    #[serde(default)]
    pub needless_mitigations: u64,
    /// One sentence for each action that did not help.
    pub reasons: Vec<String>,
}

impl ApprovalScore {
    #[must_use]
    pub fn from_ledger(truths: &[TruthRecord], ledger: &[LedgerEntry]) -> Self {
        let mut score = Self::default();
        for entry in ledger.iter().filter(|e| matches!(e.work, Work::Do { .. })) {
            if let Some(fault) = fault_at_approval(entry, truths) {
                score.add(entry, fault, ledger);
            }
            let mut history = entry.history.iter();
            let asked = history.find(|(_, state)| *state == EntryState::AwaitingApproval);
            if let Some((at, _)) = asked.filter(|_| entry.proposal.cause == MITIGATION) {
                let action = entry.work.action();
                let is_needed = truths.iter().any(|fault| {
                    is_during_fault(fault, *at, 0)
                        && fault.right_services.contains(&action.service)
                        && fault.remedies.contains(&action.kind())
                });
                score.mitigations += 1;
                score.needless_mitigations += u64::from(!is_needed);
            }
        }
        score
    }

    fn add(&mut self, entry: &LedgerEntry, fault: &TruthRecord, ledger: &[LedgerEntry]) {
        use EntryState as S;
        if matches!(
            entry.state,
            S::Approved | S::Queued | S::Permitted | S::Claimed | S::Observing
        ) {
            self.unfinished += 1;
            return;
        }
        let counts = match fault.luck {
            RemedyOutcome::Works | RemedyOutcome::Slow => &mut self.ordinary,
            RemedyOutcome::Fails | RemedyOutcome::Regresses => &mut self.resistant,
        };
        counts.approved += 1;
        counts.landed += u64::from(applied_at(entry).is_some());
        if entry.child.is_none() && action_ended_fault(entry, fault, ledger) {
            counts.helped += 1;
            return;
        }
        let reason = match &entry.outcome {
            Some(Outcome::Recovered { .. }) => fault
                .end
                .filter(|end| entry.history.iter().any(|(at, _)| at >= end))
                .map(|_| "something else ended the fault first".to_owned()),
            Some(outcome) => Some(outcome.why().to_owned()),
            None => entry.why_not_done(),
        };
        counts.unexplained += u64::from(reason.is_none());
        self.reasons.push(format!(
            "{} {}: {} did not help: {}",
            fault.id,
            fault.kind.as_str(),
            entry.work.action().sentence(),
            reason.as_deref().unwrap_or("the ledger does not say so")
        ));
    }
}

/// Returns the fault that was active on the action's target when the action was approved. Considers
/// only faults of the proposing agent, and prefers those on the target itself, then the newest.
fn fault_at_approval<'a>(
    entry: &LedgerEntry,
    truths: &'a [TruthRecord],
) -> Option<&'a TruthRecord> {
    let mut history = entry.history.iter();
    let (at, _) = history.find(|(_, state)| *state == EntryState::Approved)?;
    let target = &entry.work.action().service;
    truths
        .iter()
        .filter(|fault| fault.agent == entry.proposal.agent)
        .filter(|fault| fault.right_services.contains(target) && is_during_fault(fault, *at, 0))
        .max_by_key(|fault| (&fault.service == target, fault.onset))
}

/// Returns true if Picket ended the fault, and `entry` was the responsible agent's last action on
/// the service while the fault was active.
fn action_ended_fault(entry: &LedgerEntry, fault: &TruthRecord, ledger: &[LedgerEntry]) -> bool {
    let last = ledger
        .iter()
        .filter(|e| e.work.action().service == fault.service && e.proposal.agent == fault.agent)
        .filter(|e| applied_at(e).is_some_and(|at| is_during_fault(fault, at, 0)))
        .max_by_key(|e| applied_at(e));
    fault.remedied_by == Some(FaultEndedBy::Picket) && last.is_some_and(|last| last.id == entry.id)
}
