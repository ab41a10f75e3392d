//! A coordinator that records calls, injects faults, and lets a script answer commands.

use crate::{Ledger, Submission, users};
use picket_core::coordination::{Answer, Command, CoordinatorStatus, LedgerEntry, WatchPage};
use picket_core::ids::{EntryId, RequestId};
use picket_core::ledger::EntryState;
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::proposal::Proposal;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};

type Script = dyn Fn(&mut Ledger, Submission) -> PortResult<Answer> + Send + Sync;

/// A client of a [`Ledger`] in memory. Clones share the ledger. The default script answers the
/// approvals, denials and STOPs of users, and refuses all other commands.
#[derive(Clone)]
pub struct ScriptedCoordinator {
    who: String,
    ledger: Arc<Mutex<Ledger>>,
    script: Arc<Script>,
    before_status: Arc<dyn Fn(&mut Ledger) + Send + Sync>,
    changed: Arc<Notify>,
    is_blocked: watch::Sender<bool>,
}

impl Default for ScriptedCoordinator {
    fn default() -> Self {
        Self::answering(|ledger, submission| Ok(users::answer(ledger, submission)))
    }
}

impl ScriptedCoordinator {
    /// Creates an empty ledger. The script sees every command, including repeated ones.
    pub fn answering(
        script: impl Fn(&mut Ledger, Submission) -> PortResult<Answer> + Send + Sync + 'static,
    ) -> Self {
        Self {
            who: "reader".into(),
            ledger: Arc::new(Mutex::new(Ledger::new())),
            script: Arc::new(script),
            before_status: Arc::new(|_| ()),
            changed: Arc::default(),
            is_blocked: watch::Sender::new(false),
        }
    }

    /// Runs `hook` before each read of the status, for example to set the time.
    #[must_use]
    pub fn before_status(self, hook: impl Fn(&mut Ledger) + Send + Sync + 'static) -> Self {
        Self {
            before_status: Arc::new(hook),
            ..self
        }
    }

    /// Returns a client of the same ledger for another user.
    #[must_use]
    pub fn as_person(&self, who: &str) -> Self {
        Self {
            who: who.into(),
            ..self.clone()
        }
    }

    /// Locks the ledger. A change through the guard does not wake a waiting `watch`.
    pub fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap()
    }

    pub fn put(&self, entry: LedgerEntry) {
        self.lock().put(entry, None);
        self.changed.notify_waiters();
    }

    pub fn move_entry_to(&self, id: &str, to: EntryState) {
        let entry = self.entry(id);
        self.lock().put_moved(entry, to);
        self.changed.notify_waiters();
    }

    pub fn entry(&self, id: &str) -> LedgerEntry {
        self.lock().entries[&EntryId::from(id)].clone()
    }

    pub fn set_stop(&self, set: bool, epoch: u64) {
        let stop = &mut self.lock().status.stop;
        (stop.set, stop.epoch) = (set, epoch);
    }

    /// While this is true, commands are recorded and wait for their answer.
    pub fn set_commands_blocked(&self, is_blocked: bool) {
        self.is_blocked.send_replace(is_blocked);
    }

    pub fn commands(&self) -> Vec<Submission> {
        self.lock().submissions.clone()
    }

    pub fn proposals(&self) -> Vec<Proposal> {
        let proposal = |(.., command): Submission| match command {
            Command::Propose { proposal } => Some(*proposal),
            _ => None,
        };
        self.commands().into_iter().filter_map(proposal).collect()
    }

    fn reach(&self) -> PortResult<MutexGuard<'_, Ledger>> {
        let ledger = Some(self.lock()).filter(|ledger| !ledger.is_down);
        ledger.ok_or_else(no_leader)
    }
}

fn no_leader() -> PortError {
    PortError::Unavailable {
        what: "the coordinator".into(),
        why: "no leader".into(),
    }
}

impl Coordinator for ScriptedCoordinator {
    async fn submit(&self, request_id: RequestId, command: Command) -> PortResult<Answer> {
        let submission = (self.who.clone(), request_id, command);
        {
            let mut ledger = self.lock();
            ledger.submissions.push(submission.clone());
            if ledger.failures_left > 0 {
                ledger.failures_left -= 1;
                return Err(no_leader());
            }
        }
        _ = self.is_blocked.subscribe().wait_for(|is| !is).await;
        let answer = (self.script)(&mut *self.reach()?, submission);
        self.changed.notify_waiters();
        answer
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        let mut ledger = self.reach()?;
        (self.before_status)(&mut ledger);
        ledger.status.revision = ledger.revision();
        Ok(ledger.status.clone())
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        let mut ledger = self.reach()?;
        ledger.full_reads += 1;
        let all = ledger.entries.values().cloned();
        let (over, mut entries): (Vec<_>, Vec<_>) = all.partition(LedgerEntry::is_over);
        entries.extend_from_slice(&over[over.len().saturating_sub(settled_max)..]);
        Ok(entries)
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        let changed = self.changed.notified();
        let has_news = {
            let mut ledger = self.reach()?;
            ledger.watches += 1;
            ledger.longest_wait_ms = ledger.longest_wait_ms.max(wait_ms);
            ledger.revision() > revision
        };
        if !has_news && wait_ms > 0 {
            // A timeout means that nothing has changed, which is a valid answer.
            _ = tokio::time::timeout(Duration::from_millis(wait_ms), changed).await;
        }
        Ok(self.lock().page_after(revision))
    }
}
