//! A case's part in a restore. All cases whose changes one plan takes back follow its entry.

use super::{CaseStage, IncidentCase};
use crate::restores::{covers, is_restore, overlaps};
use picket_core::action::{Action, RemediationKind};
use picket_core::change::{Suspect, WayBack};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::mitigation::MITIGATION;
use picket_core::pages::Quiet;
use picket_core::time::Timestamp;

/// The workloads of one change fail within seconds of each other.
const GATHERING_MS: i64 = 15_000;
/// A proposal needs this long to become a request for approval, which a page can then name.
const PREVIEW_MS: i64 = 5_000;
const GATHERS: &str = "waiting a moment for the other workloads that the change has written";

#[derive(Clone, Debug, Default)]
pub(crate) struct Restoring {
    /// The latest entry that was a restore.
    entry: Option<Box<LedgerEntry>>,
    /// The plan for which the case was last diagnosed ahead of its time.
    woken_for: Option<EntryId>,
    gathers_until: Option<Timestamp>,
    /// Each of its workloads goes on with a repair of its own.
    pub refused_plan: Option<Action>,
    /// True if the restore of its own suspect was refused.
    pub is_refused: bool,
}

impl Restoring {
    /// An incident that opens again may have another change.
    pub(super) fn start_over(&mut self) {
        self.gathers_until = None;
        self.refused_plan = None;
        self.is_refused = false;
    }

    pub(super) fn follow(&mut self, entry: &LedgerEntry) {
        self.entry = is_restore(entry.work.action()).then(|| Box::new(entry.clone()));
    }
}

impl IncidentCase {
    /// Returns its entry if that is a restore, once the ledger has reported it.
    pub(crate) fn restore_entry(&self) -> Option<&LedgerEntry> {
        let entry = self.restoring.entry.as_deref();
        entry.filter(|entry| self.entry.as_ref() == Some(&entry.id))
    }

    pub(crate) fn action_in_flight(&self) -> Option<&Action> {
        let diagnosed = || Some(self.diagnosis.as_ref()?.verdict.remedy()?.1);
        let action = self.restore_entry().map(|entry| entry.work.action());
        action
            .or_else(diagnosed)
            .filter(|_| self.has_action_in_flight())
    }

    /// Returns the changes that the observer suspects now, the most likely first.
    pub(crate) fn current_suspects(&self) -> &[Suspect] {
        if self.is_open() && self.suspicion.dropped_at.is_none() {
            &self.suspicion.suspects
        } else {
            &[]
        }
    }

    /// Returns true if this entry of another case takes back the change that it blames.
    pub(crate) fn can_share(&self, plan: &LedgerEntry) -> bool {
        let best = self.current_suspects().first();
        self.stage == CaseStage::Diagnose
            && self.entry.as_ref() != Some(&plan.id)
            && best.is_some_and(|best| covers(plan.work.action(), best))
    }

    /// Brings its diagnosis forward, so that it does not page about a repair that is on offer.
    pub(crate) fn wake_for(&mut self, plan: EntryId, now: Timestamp) {
        if self.restoring.woken_for.as_ref() != Some(&plan) {
            self.restoring.woken_for = Some(plan);
            self.next_at = now;
        }
    }

    pub(crate) fn share(&mut self, plan: &LedgerEntry, now: Timestamp, attempts_max: u32) {
        self.entry = Some(plan.id.clone());
        self.attempts += 1;
        self.is_offer = true;
        self.blockage.left_behind = None;
        self.apply_ledger_entry(plan, now, attempts_max);
    }

    /// Holds its proposal back for a moment, once, and never until its page is due. Returns false
    /// when that is over.
    pub(crate) fn wait_for_other_workloads(&mut self, now: Timestamp) -> bool {
        let gathers_until = &mut self.restoring.gathers_until;
        let mut until = *gathers_until.get_or_insert(now.plus_ms(GATHERING_MS));
        if let Some(Quiet::TooEarly { until: page_at }) = self.paging.quiet {
            until = until.min(page_at.plus_ms(-PREVIEW_MS));
        }
        if now >= until {
            return false;
        }
        self.decision = Some(GATHERS.into());
        self.wait_for_limit(self.next_at.min(until));
        true
    }

    /// Returns true if the restore is more than the observer's way back for its best suspect.
    fn is_plan(&self, restore: &Action) -> bool {
        let best = self.suspicion.suspects.first();
        best.is_some_and(|best| match &best.way_back {
            WayBack::Restore(own) => own != restore.remediation.steps(),
            _ => true,
        })
    }

    /// Notes that a restore was refused. Returns true if it was a plan.
    pub(crate) fn note_refused_restore(&mut self, restore: &Action) -> bool {
        let is_plan = self.is_plan(restore);
        if is_plan {
            self.restoring.refused_plan = Some(restore.clone());
        } else {
            self.restoring.is_refused = true;
        }
        is_plan
    }

    /// Follows a restore that the cluster would refuse. Unlike a rollout in progress, the reason does
    /// not pass, so the next diagnosis finds a smaller repair or pages with it.
    pub(super) fn follow_impossible_restore(&mut self, entry: &LedgerEntry) {
        let restore = entry.work.action();
        // Its preview had passed, so one object has changed since, and the others still need a plan.
        let is_outdated = entry.approved_by.is_some() && self.is_plan(restore);
        if !is_outdated && !self.note_refused_restore(restore) {
            let why = entry.why_not_done().unwrap_or_default();
            self.not_possible
                .insert(RemediationKind::Change, (why, None));
        }
    }

    /// Returns true for a restore of other objects than the one that was carried out.
    pub(super) fn is_further_restore(&self, action: &Action) -> bool {
        let done = self.carried_out.as_ref();
        is_restore(action) && done.is_some_and(|done| is_restore(done) && !overlaps(done, action))
    }

    /// Returns the entry of a guess that waits for approval, if the observer has found a restore since.
    pub(crate) fn guess_before_restore(&self) -> Option<&EntryId> {
        let (cause, _) = self.diagnosis.as_ref()?.verdict.remedy()?;
        let best = self.current_suspects().first()?;
        let is_better = matches!(best.way_back, WayBack::Restore(_))
            && !best.is_hinted
            && !self.restoring.is_refused
            && !self.tried.contains(&RemediationKind::Change);
        let is_guess = cause == MITIGATION && self.is_offer_open() && !self.has_pull_request;
        self.entry.as_ref().filter(|_| is_guess && is_better)
    }
}
