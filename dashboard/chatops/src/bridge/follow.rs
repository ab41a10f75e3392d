//! Follows the ledger and queues entries on the channels that may need a message.

use super::changes::ChangeLog;
use super::entry_cache::EntryCache;
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::SentMessageLogFile;
use crate::routing::routes::{Event, Routes};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::ports::{Coordinator, PortError, PortResult};
use picket_core::severity::Severity;
use picket_core::time::Clock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Maximum number of finished entries to include in a full read of the ledger.
const FINISHED_ENTRIES_MAX: usize = 1000;
/// Timeout of one watch call. While STOP is set or after a queue overflow, this is also the
/// interval between full reads of the ledger.
const LEDGER_WATCH_TIMEOUT_MS: u64 = 5000;
/// Deadline of a call to the coordinator, in addition to the time that the call waits for a change.
const CALL_DEADLINE: Duration = Duration::from_secs(10);

pub struct LedgerFollower<C> {
    coordinator: Arc<C>,
    routes: Routes,
    changes: Option<Arc<ChangeLog>>,
    entry_cache: Arc<EntryCache>,
    store: Arc<SentMessageLogFile>,
    queues: Vec<Arc<ChannelQueue>>,
    clock: Clock,
    watch_ms: u64,
    revision: u64,
    needs_full_read: bool,
    has_followed: bool,
}

impl<C: Coordinator> LedgerFollower<C> {
    /// Creates a follower that starts by reading the whole ledger. `coordinator`
    /// must be allowed to read it.
    #[must_use]
    pub fn new(
        coordinator: C,
        entry_cache: Arc<EntryCache>,
        store: Arc<SentMessageLogFile>,
        queues: Vec<Arc<ChannelQueue>>,
        clock: Clock,
    ) -> Self {
        Self {
            coordinator: Arc::new(coordinator),
            routes: Routes::default(),
            changes: None,
            entry_cache,
            store,
            queues,
            clock,
            watch_ms: LEDGER_WATCH_TIMEOUT_MS,
            revision: 0,
            needs_full_read: true,
            has_followed: false,
        }
    }

    #[must_use]
    pub fn with_routes(self, routes: Routes) -> Self {
        Self { routes, ..self }
    }

    /// Also passes unattended actions and undos on to `changes`.
    #[must_use]
    pub fn with_changes(self, changes: Arc<ChangeLog>) -> Self {
        let changes = Some(changes);
        Self { changes, ..self }
    }

    pub(crate) fn coordinator(&self) -> Arc<C> {
        self.coordinator.clone()
    }

    /// Sets how long to wait for a change.
    #[must_use]
    pub fn with_watch_ms(self, watch_ms: u64) -> Self {
        Self { watch_ms, ..self }
    }

    /// Reads the next changes and queues the affected entries. After an error nothing is lost,
    /// because the next call reads the same changes again.
    ///
    /// # Errors
    /// Returns an error if the coordinator is unavailable.
    pub async fn step(&mut self) -> PortResult<()> {
        if let Some(changes) = self.changes.as_ref().filter(|log| !log.has_begun()) {
            let status = with_timeout(0, "status", self.coordinator.status()).await?;
            changes.begin(status.now);
        }
        // Do not wait the first time, because open entries may need messages now.
        let wait_ms = if self.has_followed { self.watch_ms } else { 0 };
        let page = with_timeout(
            wait_ms,
            "watch",
            self.coordinator.watch(self.revision, wait_ms),
        )
        .await?;
        // Do not use `any`, which short-circuits: the call must reset the overflow flag of every
        // queue.
        let overflowed = self
            .queues
            .iter()
            .filter(|queue| queue.take_resync_request())
            .count()
            > 0;
        self.needs_full_read |= page.compacted || overflowed;
        // Collect the ids from the sent log before reading the ledger. Otherwise an id recorded in
        // between would look like that of a removed entry.
        let open: BTreeSet<EntryId> = if self.needs_full_read {
            self.store.read(|all| {
                let logs = self.queues.iter().map(|queue| all.of(queue.receiver()));
                logs.flat_map(|sent| sent.ids().cloned()).collect()
            })
        } else {
            BTreeSet::new()
        };
        let entries: Vec<LedgerEntry> = if self.needs_full_read {
            with_timeout(0, "entries", self.coordinator.entries(FINISHED_ENTRIES_MAX)).await?
        } else {
            page.changes
                .into_iter()
                .map(|change| change.entry)
                .collect()
        };
        // Read the stop epoch after the entries. A STOP in between cancels the entries, so their
        // approval requests are void anyway. In the opposite order, a request created after the
        // STOP could carry the previous epoch, and approving it would always fail.
        let asks = entries
            .iter()
            .any(|entry| entry.state == EntryState::AwaitingApproval);
        let stop = if asks {
            Some(
                with_timeout(0, "status", self.coordinator.status())
                    .await?
                    .stop,
            )
        } else {
            None
        };
        let stop_epoch = stop.as_ref().map_or(0, |stop| stop.epoch);
        let is_stopped = stop.is_some_and(|stop| stop.set);
        let gone: Vec<_> = open
            .into_iter()
            .filter(|id| !entries.iter().any(|entry| entry.id == *id))
            .collect();
        let mut held_back = false;
        let mut entries = crate::summary::with_reasons_of_undos(entries);
        entries.retain(|entry| self.entry_cache.record(entry));
        if let Some(changes) = &self.changes {
            changes.add(&entries, &self.entry_cache, &self.routes);
        }
        for entry in entries {
            // The emergency stop is about to cancel the entry. If it still awaits approval
            // afterwards, the next full read of the ledger queues it with the new stop epoch.
            if is_stopped && entry.state == EntryState::AwaitingApproval {
                held_back = true;
                continue;
            }
            self.enqueue(MessageSubject::Entry(Box::new(entry)), stop_epoch);
        }
        for id in gone {
            self.enqueue(MessageSubject::Gone(id), stop_epoch);
        }
        (self.revision, self.needs_full_read, self.has_followed) = (page.revision, held_back, true);
        Ok(())
    }

    fn enqueue(&self, subject: MessageSubject, stop_epoch: u64) {
        let route = |entry: &LedgerEntry| {
            let event = Event::of_entry(entry);
            // PagerDuty gets only the requests of severity 1 and 2.
            if entry.state == EntryState::AwaitingApproval && event.severity < Severity::Two {
                self.routes.chat_receivers(&event)
            } else {
                self.routes.receivers(&event)
            }
        };
        let receivers = subject.entry().map(route).unwrap_or_default();
        for queue in &self.queues {
            let is_routed = receivers.contains(queue.receiver());
            queue.offer(&subject, is_routed, &self.store, (self.clock)(), stop_epoch);
        }
    }
}

async fn with_timeout<T>(
    wait_ms: u64,
    what: &str,
    call: impl Future<Output = PortResult<T>>,
) -> PortResult<T> {
    let deadline = CALL_DEADLINE + Duration::from_millis(wait_ms);
    tokio::time::timeout(deadline, call)
        .await
        .unwrap_or_else(|_| {
            Err(PortError::Timeout {
                what: format!("the coordinator's {what}"),
            })
        })
}
