//! Retains claims in the journal until a backup covers them. After a restore, the journal is the
//! only record of actions since the backup (docs/internals/protocol.md, "Restore from backup").

use super::Actuator;
use picket_core::coordination::{Answer, Command, CoordinatorStatus};
use picket_core::ids::EntryId;
use picket_core::ports::{
    AuditLog, Coordinator, Journal, JournalEntry, OuterLock, PortError, PortResult,
    RemediationExecutor,
};
use picket_core::restore::JournaledAct;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Limits for one page of an upload. They keep it below the coordinator's maximum request size.
const UPLOAD_PAGE_ACTIONS_MAX: usize = 64;
const UPLOAD_PAGE_BYTES_MAX: usize = 512 << 10;

/// Finished entries that are still in the journal.
#[derive(Debug)]
pub(super) struct RetainedEntries {
    entries: BTreeMap<EntryId, RetainedEntry>,
    /// Number of uploads started. It gives each page a unique request id.
    uploads: u64,
}

#[derive(Debug)]
struct RetainedEntry {
    at: Timestamp,
    /// A ledger revision that includes the entry's result. `None` until the next status is read.
    revision: Option<u64>,
}

impl RetainedEntries {
    pub(super) const fn new() -> Self {
        Self {
            entries: BTreeMap::new(),
            uploads: 0,
        }
    }

    pub(super) fn add(&mut self, journal: &JournalEntry) {
        self.entries.insert(
            journal.entry().clone(),
            RetainedEntry {
                at: journal.at,
                revision: None,
            },
        );
    }

    pub(super) fn contains(&self, entry: &EntryId) -> bool {
        self.entries.contains_key(entry)
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Removes and returns the entries whose result is in a coordinator backup, and those that
    /// exceed the age or count limit.
    fn take_backed_up_or_expired(
        &mut self,
        status: &CoordinatorStatus,
        age_ms: i64,
        entries_max: usize,
    ) -> Vec<EntryId> {
        for retained in self.entries.values_mut() {
            retained.revision.get_or_insert(status.revision);
        }
        let is_done = |retained: &RetainedEntry| {
            retained
                .revision
                .is_some_and(|revision| revision <= status.backup_revision)
                || status.now.since_ms(retained.at) > age_ms
        };
        let mut done: Vec<EntryId> = self
            .entries
            .iter()
            .filter(|(_, retained)| is_done(retained))
            .map(|(id, _)| id.clone())
            .collect();
        let too_many = (self.entries.len() - done.len()).saturating_sub(entries_max);
        let mut left: Vec<_> = self
            .entries
            .iter()
            .filter(|(_, retained)| !is_done(retained))
            .map(|(id, retained)| (retained.at, id.clone()))
            .collect();
        left.sort();
        done.extend(left.into_iter().take(too_many).map(|(_, id)| id));
        for id in &done {
            self.entries.remove(id);
        }
        done
    }
}

/// Returns at least one page, because an empty journal must be uploaded too.
fn split_into_upload_pages(acts: impl Iterator<Item = JournaledAct>) -> Vec<Vec<JournaledAct>> {
    let mut pages = vec![Vec::new()];
    let mut bytes = 0;
    for act in acts {
        let size = serde_json::to_vec(&act).map_or(0, |json| json.len());
        let page = pages.last().map_or(0, Vec::len);
        if page > 0 && (page >= UPLOAD_PAGE_ACTIONS_MAX || bytes + size > UPLOAD_PAGE_BYTES_MAX) {
            pages.push(Vec::new());
            bytes = 0;
        }
        bytes += size;
        if let Some(page) = pages.last_mut() {
            page.push(act);
        }
    }
    pages
}

impl<C: Coordinator, X: RemediationExecutor, A: AuditLog, J: Journal, L: OuterLock>
    Actuator<C, X, A, J, L>
{
    pub(super) async fn remove_backed_up_journal_entries(
        &mut self,
        status: &CoordinatorStatus,
    ) -> PortResult<()> {
        // During a restore, keep all journal entries, because the restored coordinator may not have
        // received them yet.
        if status.restore.is_some() {
            return Ok(());
        }
        for entry in self.retained.take_backed_up_or_expired(
            status,
            self.settings.journal_age_ms,
            self.settings.journal_entries_max,
        ) {
            self.ports.journal.forget(&entry).await?;
        }
        Ok(())
    }

    /// Uploads the whole journal to a coordinator that was restored from a backup. Runs after the
    /// actuator has determined the outcome of the journal's claims [M13].
    pub(super) async fn upload_after_restore(
        &mut self,
        status: &CoordinatorStatus,
        epoch: u64,
    ) -> PortResult<()> {
        let asked = status
            .restore
            .as_ref()
            .is_some_and(|restore| restore.journals_missing.contains(&self.settings.cluster));
        if !asked {
            return Ok(());
        }
        let pages = split_into_upload_pages(
            self.ports
                .journal
                .open_entries()
                .await?
                .into_iter()
                .map(JournaledAct::from),
        );
        self.retained.uploads += 1;
        let last = pages.len().saturating_sub(1);
        for (page, acts) in pages.into_iter().enumerate() {
            let id = format!(
                "journal-{}-{epoch}-{}-{page}",
                self.settings.cluster, self.retained.uploads
            );
            let command = Command::UploadJournal {
                actuator_epoch: epoch,
                acts,
                last: page == last,
            };
            if let Answer::Refused { violations } =
                self.ports.coordinator.submit(id.into(), command).await?
            {
                return Err(PortError::refused("journal", format!("{violations:?}")));
            }
        }
        Ok(())
    }
}
