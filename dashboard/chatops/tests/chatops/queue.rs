//! Tests the queue of a channel: it is bounded, keeps the newest state per entry, and drops
//! approval requests last.

use super::entries::{entry_awaiting_approval, entry_in, subject_of, with_low_severity};
use EnqueueOutcome::{Dropped, Evicted, Full, Queued};
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::bridge::pending::{EnqueueOutcome, PendingItems, QueueItem};
use picket_chatops::bridge::queue::ChannelQueue;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use tokio::time::Instant;

fn queue_item(entry: LedgerEntry) -> QueueItem {
    QueueItem {
        subject: subject_of(entry),
        stop_epoch: 0,
        due: None,
    }
}

fn status_update_item(id: &str) -> QueueItem {
    queue_item(with_low_severity(entry_in(id, EntryState::Settled)))
}

fn approval_request_item(id: &str) -> QueueItem {
    queue_item(entry_awaiting_approval(id))
}

#[test]
fn keeps_newest_state() {
    let mut pending = PendingItems::new(4);
    for id in ["a", "b"] {
        assert_eq!(pending.put(approval_request_item(id)), Queued);
    }
    pending.put(queue_item(entry_in("a", EntryState::Approved)));
    pending.put(approval_request_item("a"));
    let first = pending.take_due(Instant::now()).unwrap().subject;
    assert_eq!(first.id().as_str(), "a");
    assert_eq!(first.entry().unwrap().state, EntryState::Approved);
    assert_eq!(pending.len(), 1);
}

#[test]
fn full_queue_drops_oldest_update() {
    let mut pending = PendingItems::new(3);
    for (item, outcome) in [
        (approval_request_item("q1"), Queued),
        (status_update_item("n1"), Queued),
        (status_update_item("n2"), Queued),
        (approval_request_item("q2"), Evicted("n1".into())),
        (approval_request_item("q3"), Evicted("n2".into())),
        (status_update_item("n3"), Dropped),
        (approval_request_item("q4"), Full),
    ] {
        let id = item.subject.id().clone();
        assert_eq!(pending.put(item), outcome, "{id}");
    }
    let left: Vec<_> = std::iter::from_fn(|| pending.take_due(Instant::now()))
        .map(|i| i.subject.id().to_string())
        .collect();
    assert_eq!(left, ["q1", "q2", "q3"]);
}

#[tokio::test]
async fn overflow_triggers_full_ledger_read() {
    let queue = ChannelQueue::new(NotificationChannel::Slack, 2);
    for id in ["q1", "q2", "q3"] {
        queue.put(approval_request_item(id));
    }
    assert!(
        !queue.take_resync_request(),
        "no resync should be requested while the queue is full"
    );
    let first = queue.take().await;
    assert!(
        queue.contains(first.subject.id()),
        "an item in flight counts as queued"
    );
    queue.finish_current_item(None);
    assert!(!queue.contains(first.subject.id()));
    assert!(queue.take_resync_request());
    assert!(!queue.take_resync_request(), "once");
}

#[tokio::test]
async fn delayed_item_does_not_block_queue() {
    let queue = ChannelQueue::new(NotificationChannel::Slack, 4);
    let later = Instant::now() + std::time::Duration::from_secs(3600);
    queue.put(QueueItem {
        due: Some(later),
        ..approval_request_item("later")
    });
    queue.put(approval_request_item("now"));
    assert_eq!(queue.take().await.subject.id().as_str(), "now");
    queue.finish_current_item(None);
    assert!(!queue.is_idle());
}
