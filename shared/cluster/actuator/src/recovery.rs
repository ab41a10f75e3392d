//! Determines whether the write of each claim landed, then records and reports the result. This
//! includes claims from before a restart [M1, M2, M4].

use super::Actuator;
use picket_core::claim::ClaimRequest;
use picket_core::coordination::{Answer, Command, LedgerEntry};
use picket_core::ids::EntryId;
use picket_core::outcome::Report;
use picket_core::ports::{
    ActionEffectStatus, AuditLog, Coordinator, Journal, JournalEntry, OuterLock, PortError,
    PortResult, RemediationExecutor,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;

/// Number of ended ledger entries to read after a restart. The journal also retains claims of ended
/// actions.
const ENDED_ENTRIES_READ_MAX: usize = 256;

/// Returns true if the ledger granted exactly this claim. Another process may have claimed the
/// entry with a different snapshot of the target.
pub(super) fn is_claim_granted(entry: &LedgerEntry, claim: &ClaimRequest) -> bool {
    entry.claim.as_ref() == Some(claim)
}

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    /// Rebuilds the state after an actuator restart or a coordinator restore. The actuator checks
    /// whether the writes of earlier claims landed, and never repeats them [M4].
    pub(super) async fn rebuild_state_from_journal(&mut self, restored: bool) -> PortResult<()> {
        let ledger = self
            .ports
            .coordinator
            .entries(ENDED_ENTRIES_READ_MAX)
            .await?;
        for entry in &ledger {
            self.note_plan_of(entry);
        }
        self.sent.clear();
        self.permits.clear();
        self.unproven.clear();
        self.unreported.clear();
        self.retained.clear();
        self.unfenced = ledger
            .iter()
            .filter(|e| e.waits_for_fence() && self.targets_own_cluster(e))
            .map(|e| (e.id.clone(), e.clone()))
            .collect();
        for mut journal in self.ports.journal.open_entries().await? {
            let granted = ledger
                .iter()
                .find(|e| e.id == *journal.entry() && is_claim_granted(e, &journal.claim));
            match (
                granted.map(LedgerEntry::waits_for_fence),
                journal.report.as_ref().map(Report::is_fenced),
            ) {
                (Some(true), Some(true)) => self.unreported.push(journal),
                (Some(true), _) => self.unproven.push(journal),
                (Some(false), None) => {
                    // Another process raised the fence, so the write's effect can no longer be
                    // determined.
                    let why = "Picket was interrupted, and cannot tell whether the change was made"
                        .to_owned();
                    journal.report = Some(Report::CannotTell {
                        why,
                        landed: None,
                        fenced: true,
                    });
                    self.ports.journal.write(&journal).await?;
                    self.retained.add(&journal);
                }
                // The ledger has the report, or has already dropped the entry.
                (Some(false), Some(_)) | (None, Some(true)) => self.retained.add(&journal),
                // The coordinator may have granted the claim before it was restored. Determine
                // whether the write landed, then upload the result.
                (None, _) if restored => self.unproven.push(journal),
                // The claim was never granted and cannot be granted any more, because its actuator
                // epoch is outdated.
                (None, _) => self.ports.journal.forget(journal.entry()).await?,
            }
        }
        Ok(())
    }

    /// Takes over claims whose writes may still land and that this process does not track: those
    /// from before a restart, those of other processes, and those whose outcome check failed. A
    /// journal entry counts only if it matches the claim that the ledger granted.
    pub(super) async fn recover_claims(
        &mut self,
        epoch: u64,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let left: Vec<LedgerEntry> = self
            .unfenced
            .values()
            .filter(|e| !self.is_tracked(&e.id))
            .cloned()
            .collect();
        let mut first = Ok(());
        for entry in left {
            match self.recover_claim(epoch, &entry, clock).await {
                Ok(()) => drop(self.unfenced.remove(&entry.id)),
                // A target that cannot be fenced must not block the others.
                Err(error) => first = first.and(Err(error)),
            }
        }
        first
    }

    async fn recover_claim(
        &mut self,
        epoch: u64,
        entry: &LedgerEntry,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let journals = self.ports.journal.open_entries().await?;
        match journals
            .into_iter()
            .find(|j| is_claim_granted(entry, &j.claim))
        {
            Some(journal) if journal.report.is_none() => {
                self.determine_claim_outcome(epoch, journal, clock).await
            }
            journal => {
                self.fence_claim_with_unknown_outcome(epoch, entry, journal, clock)
                    .await
            }
        }
    }

    pub(super) fn is_tracked(&self, id: &EntryId) -> bool {
        self.sent.contains_key(id)
            || self.retained.contains(id)
            || self
                .unproven
                .iter()
                .chain(&self.unreported)
                .any(|journal| journal.entry() == id)
    }

    /// Fences the current version of the target when the actuator cannot determine whether a
    /// claim's write landed. An operator must then resolve the action manually.
    async fn fence_claim_with_unknown_outcome(
        &mut self,
        epoch: u64,
        entry: &LedgerEntry,
        journal: Option<JournalEntry>,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let token = entry.tokens.values().max().copied().unwrap_or_default();
        self.ports
            .executor
            .fence(&entry.work, FencingToken(token.0.saturating_add(1)))
            .await?;
        let why =
            "Picket cannot tell whether the change was made. If it was not, it can no longer \
                   arrive"
                .to_owned();
        let report = Report::CannotTell {
            why,
            landed: None,
            fenced: true,
        };
        if let Some(journal) = journal {
            return self
                .record_and_report_outcome(
                    epoch,
                    JournalEntry {
                        report: Some(report),
                        ..journal
                    },
                    clock(),
                )
                .await;
        }
        self.append_audit_record(
            clock(),
            "cannot_tell",
            entry.id.as_str(),
            serde_json::to_value(&report).unwrap_or_default(),
        )
        .await?;
        self.submit_report(epoch, &entry.id, report).await
    }

    pub(super) async fn determine_pending_claim_outcomes(
        &mut self,
        epoch: u64,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let mut first = Ok(());
        for journal in std::mem::take(&mut self.unproven) {
            // If the outcome check of one claim fails, that claim is queued again and does not
            // block the others.
            first = first.and(self.determine_claim_outcome(epoch, journal, clock).await);
        }
        first
    }

    pub(super) async fn determine_claim_outcome(
        &mut self,
        epoch: u64,
        mut journal: JournalEntry,
        clock: &(dyn Fn() -> Timestamp + Send + Sync),
    ) -> PortResult<()> {
        let proof = self
            .ports
            .executor
            .prove(
                journal.entry(),
                journal.token,
                &journal.work,
                &journal.before,
                clock(),
            )
            .await;
        journal.report = Some(match proof {
            Ok(ActionEffectStatus::Effect(receipt)) => Report::Applied { receipt },
            Ok(ActionEffectStatus::Absence) => Report::NoEffect {
                why: "the cluster did not confirm the change in time. The workload is unchanged, and the \
                      change can no longer arrive"
                    .into(),
            },
            Ok(ActionEffectStatus::Neither(why)) => Report::CannotTell {
                why,
                landed: None,
                fenced: true,
            },
            // The executor refused the request, so it neither read the target nor raised a fence.
            Err(PortError::Refused { what, why, .. }) => Report::CannotTell {
                why: format!("{what}: {why}"),
                landed: None,
                fenced: false,
            },
            Err(error) => {
                self.unproven.push(journal);
                return Err(error);
            }
        });
        self.record_and_report_outcome(epoch, journal, clock())
            .await
    }

    /// Writes the outcome to the journal, the audit log and the coordinator, in this order.
    pub(super) async fn record_and_report_outcome(
        &mut self,
        epoch: u64,
        mut journal: JournalEntry,
        now: Timestamp,
    ) -> PortResult<()> {
        if journal.report.as_ref().is_some_and(Report::is_fenced) {
            // Drop the target's snapshot, which was needed only to determine whether the write
            // landed.
            journal.before.content = serde_json::Value::Null;
        }
        self.ports.journal.write(&journal).await?;
        let detail = serde_json::to_value(&journal.report).unwrap_or_default();
        let kind = match (&journal.report, &journal.work) {
            (Some(Report::Applied { .. }), Work::Do { .. }) => "applied",
            (Some(Report::Applied { .. }), Work::Undo { .. }) => "undone",
            (Some(Report::NoEffect { .. }), _) => "no_effect",
            _ => "cannot_tell",
        };
        let subject = journal.entry().to_string();
        self.unreported.push(journal);
        self.append_audit_record(now, kind, &subject, detail)
            .await?;
        self.send_pending_reports(epoch).await
    }

    /// Sends pending reports to the coordinator. Reported claims stay in the journal until a
    /// coordinator backup contains their result.
    pub(super) async fn send_pending_reports(&mut self, epoch: u64) -> PortResult<()> {
        while let Some(journal) = self.unreported.first() {
            if let Some(report) = journal.report.clone() {
                let entry = journal.entry().clone();
                self.submit_report(epoch, &entry, report).await?;
            }
            let journal = self.unreported.remove(0);
            if journal.report.as_ref().is_some_and(Report::is_fenced) {
                self.retained.add(&journal);
            }
        }
        Ok(())
    }

    async fn submit_report(&self, epoch: u64, entry: &EntryId, report: Report) -> PortResult<()> {
        // The request id depends on whether the target is fenced, because the actuator sends a
        // second report once no late write is possible.
        let fenced = if report.is_fenced() { "fenced" } else { "open" };
        let command = Command::Report {
            entry: entry.clone(),
            actuator_epoch: epoch,
            report,
        };
        let id = format!("report-{entry}-{epoch}-{fenced}");
        if let Answer::Refused { violations } =
            self.ports.coordinator.submit(id.into(), command).await?
        {
            tracing::debug!(%entry, ?violations, "the coordinator refused a report");
        }
        Ok(())
    }
}
