//! Tests the ledger's follower and the worker of one channel, step by step.

use super::entries::{
    APPROVAL_TTL_MS, entry_awaiting_approval, entry_in, manual_clock, move_through, subject_of,
    with_low_severity,
};
use MessageKind::{Answered, Ask, Over, Page, Raise, Resolve};
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::entry_cache::EntryCache;
use picket_chatops::bridge::follow::LedgerFollower;
use picket_chatops::bridge::pending::QueueItem;
use picket_chatops::bridge::queue::{ChannelQueue, ChannelSender, MessageSubject, SharedChange};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::bridge::worker::{ChannelWorker, RetryDelays};
use picket_chatops::retry::RetryLimits;
use picket_chatops::slack::client::PostedMessageRef;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState as S;
use picket_core::ports::{PortError, PortResult};
use picket_test_kit::{ScriptedCoordinator, eventually};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A channel in memory that records its messages or fails as scripted.
#[derive(Clone, Default)]
struct FakeChannel {
    sent: Arc<Mutex<Vec<(MessageKind, String)>>>,
    fails: Arc<Mutex<Vec<PortError>>>,
}

impl ChannelSender for FakeChannel {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::Slack
    }

    fn change_of(&self, entry: &LedgerEntry) -> Option<SharedChange> {
        let entries = vec!["act-1".into(), "act-2".into()];
        entries.contains(&entry.id).then(|| SharedChange {
            incident: "inc-1".into(),
            entries,
        })
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        if let Some(error) = self.fails.lock().unwrap().pop() {
            return Err(error);
        }
        let id = subject.id().to_string();
        self.sent.lock().unwrap().push((kind, id));
        Ok(Some(PostedMessageRef {
            channel: "C".into(),
            ts: "1".into(),
            stop_epoch: None,
        }))
    }
}

struct Bridge {
    ledger: ScriptedCoordinator,
    entry_cache: Arc<EntryCache>,
    queue: Arc<ChannelQueue>,
    channel: FakeChannel,
    follower: LedgerFollower<ScriptedCoordinator>,
    now: Arc<AtomicI64>,
    _folder: tempfile::TempDir,
}

impl Bridge {
    /// Also returns the worker, which does not run yet.
    fn new(queued_max: usize) -> (Self, ChannelWorker<FakeChannel>) {
        let folder = tempfile::tempdir().unwrap();
        let log = |name| Arc::new(SentMessageLogFile::open(folder.path().join(name)).unwrap());
        let (clock, now) = manual_clock();
        let worker = ChannelWorker {
            deliver: FakeChannel::default(),
            queue: Arc::new(ChannelQueue::new(NotificationChannel::Slack, queued_max)),
            store: log("told.json"),
            parts: log("parts.json"),
            clock: clock.clone(),
            pauses: RetryDelays {
                down: RetryLimits {
                    base_ms: 5,
                    cap_ms: 20,
                    attempts: u32::MAX,
                },
                refused: Duration::from_millis(10),
            },
        };
        let ledger = ScriptedCoordinator::default();
        let entry_cache = Arc::<EntryCache>::default();
        let (store, queues) = (worker.store.clone(), vec![worker.queue.clone()]);
        let follower =
            LedgerFollower::new(ledger.clone(), entry_cache.clone(), store, queues, clock);
        let bridge = Self {
            ledger,
            entry_cache,
            queue: worker.queue.clone(),
            channel: worker.deliver.clone(),
            follower: follower.with_watch_ms(20),
            now,
            _folder: folder,
        };
        (bridge, worker)
    }

    fn with_worker(queued_max: usize) -> Self {
        let (bridge, worker) = Self::new(queued_max);
        tokio::spawn(worker.run());
        bridge
    }

    fn fail(&self, times: usize, error: PortError) {
        *self.channel.fails.lock().unwrap() = vec![error; times];
    }

    fn sent(&self) -> Vec<(MessageKind, String)> {
        self.channel.sent.lock().unwrap().clone()
    }

    async fn follow(&mut self, entry: LedgerEntry) {
        self.ledger.put(entry);
        self.follower.step().await.unwrap();
    }

    async fn wait_until_idle(&self) {
        eventually("the queue is idle", async || self.queue.is_idle()).await;
    }
}

fn refusal() -> PortError {
    PortError::refused("Slack", "invalid_blocks")
}

#[tokio::test]
async fn defers_approval_requests_until_stop_ends() {
    let (mut bridge, _) = Bridge::new(8);
    let request = with_low_severity(entry_awaiting_approval("act-1"));
    bridge.ledger.set_stop(true, 5);
    bridge.follow(request).await;
    assert!(bridge.queue.is_idle(), "a request is queued during STOP");
    bridge.ledger.set_stop(false, 6);
    bridge.follower.step().await.unwrap();
    let item = bridge.queue.take().await;
    assert_eq!((item.subject.id().as_str(), item.stop_epoch), ("act-1", 6));
}

#[tokio::test]
async fn ignores_stale_change() {
    let (mut bridge, _) = Bridge::new(8);
    let stale = with_low_severity(entry_awaiting_approval("act-1"));
    let denied = move_through(stale.clone(), &[S::Denied]);
    bridge.entry_cache.record(&denied);
    bridge.follow(stale).await;
    assert!(bridge.queue.is_idle());
    assert_eq!(bridge.entry_cache.get(&denied.id).unwrap().state, S::Denied);
}

#[tokio::test]
async fn retries_rejected_approval_requests_but_not_updates() {
    let mut bridge = Bridge::with_worker(8);
    bridge.fail(3, refusal());
    bridge.follow(entry_awaiting_approval("act-1")).await;
    bridge.wait_until_idle().await;
    assert_eq!(bridge.sent(), [(Ask, "act-1".to_owned())]);
    bridge.fail(1, refusal());
    bridge.follow(entry_in("act-1", S::Denied)).await;
    bridge.wait_until_idle().await;
    assert_eq!(bridge.sent().len(), 1, "a rejected update is not retried");
}

#[tokio::test]
async fn stops_retrying_expired_approval_request() {
    let mut bridge = Bridge::with_worker(8);
    bridge.fail(2000, refusal());
    bridge.follow(entry_awaiting_approval("act-1")).await;
    bridge.now.fetch_add(APPROVAL_TTL_MS, Ordering::SeqCst);
    bridge.wait_until_idle().await;
    assert_eq!(bridge.sent(), []);
}

#[tokio::test]
async fn sends_all_approval_requests_after_queue_overflow() {
    let mut bridge = Bridge::with_worker(2);
    let what = "Slack".into();
    bridge.fail(3, PortError::Timeout { what });
    let expected: Vec<_> = (0..7).map(|n| (Ask, format!("act-{n}"))).collect();
    for (_, id) in &expected {
        bridge.ledger.put(entry_awaiting_approval(id));
    }
    // Each step that finds free space queues entries that had been dropped.
    eventually("all requests are sent", async || {
        bridge.follower.step().await.unwrap();
        bridge.sent().len() >= expected.len()
    })
    .await;
    let mut sent = bridge.sent();
    sent.sort_by(|a, b| a.1.cmp(&b.1));
    assert_eq!(sent, expected);
    assert!(bridge.ledger.lock().full_reads > 1);
}

#[tokio::test]
async fn closes_entry_even_if_states_are_skipped() {
    let states = [
        S::Approved,
        S::Permitted,
        S::Claimed,
        S::Indeterminate,
        S::Settled,
    ];
    // The bridge sees the entry after these numbers of moves.
    for (seen, expected) in [
        (vec![0, 1, 2, 3, 4, 5], vec![Ask, Answered, Page, Over]),
        (vec![0, 5], vec![Ask, Over]),
    ] {
        let mut bridge = Bridge::with_worker(8);
        for &moves in &seen {
            let entry = move_through(entry_awaiting_approval("act-1"), &states[..moves]);
            bridge.follow(entry).await;
            bridge.wait_until_idle().await;
        }
        let kinds: Vec<_> = bridge.sent().into_iter().map(|(kind, _)| kind).collect();
        assert_eq!(kinds, expected, "{seen:?}");
    }
}

#[tokio::test]
async fn the_repairs_of_one_change_share_an_alert_while_it_is_open() {
    let (bridge, mut worker) = Bridge::new(8);
    worker.queue = Arc::new(ChannelQueue::new(NotificationChannel::PagerDuty, 8));
    let asks = entry_awaiting_approval;
    let denied = move_through(asks("act-1"), &[S::Denied]);
    for entry in [
        asks("act-1"),
        asks("act-2"),
        asks("act-3"),
        denied,
        asks("act-2"),
    ] {
        let item = QueueItem {
            subject: subject_of(entry),
            stop_epoch: 0,
            due: None,
        };
        worker.process(item).await.unwrap();
    }
    let expected = [
        (Raise, "act-1"),
        (Raise, "act-3"),
        (Resolve, "act-1"),
        (Raise, "act-2"),
    ];
    assert_eq!(
        bridge.sent(),
        expected.map(|(kind, id)| (kind, id.to_owned()))
    );
}
