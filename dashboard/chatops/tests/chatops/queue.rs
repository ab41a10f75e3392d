//! Tests the queue of a channel: it is bounded, keeps the newest state per entry, and drops
//! approval requests last.

use super::entries::{entry_awaiting_approval, move_to, with_low_severity};
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::bridge::pending::{EnqueueOutcome, MessageSubject, PendingItems, QueueItem};
use picket_chatops::bridge::queue::ChannelQueue;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use tokio::time::Instant;

fn queue_item(entry: LedgerEntry) -> QueueItem {
    QueueItem {
        subject: MessageSubject::Entry(Box::new(entry)),
        stop_epoch: 0,
        due: None,
    }
}

fn status_update_item(id: &str) -> QueueItem {
    queue_item(move_to(
        with_low_severity(entry_awaiting_approval(id)),
        EntryState::Settled,
    ))
}

fn approval_request_item(id: &str) -> QueueItem {
    queue_item(entry_awaiting_approval(id))
}

#[test]
fn keeps_newest_state() {
    let mut pending = PendingItems::new(4);
    assert_eq!(
        pending.put(approval_request_item("a")),
        EnqueueOutcome::Queued
    );
    assert_eq!(
        pending.put(approval_request_item("b")),
        EnqueueOutcome::Queued
    );
    pending.put(queue_item(move_to(
        entry_awaiting_approval("a"),
        EntryState::Approved,
    )));
    pending.put(approval_request_item("a"));
    let first = pending.take_due(Instant::now()).unwrap();
    assert_eq!(
        (
            first.subject.id().as_str(),
            first.subject.entry().unwrap().state
        ),
        ("a", EntryState::Approved)
    );
    assert_eq!(pending.len(), 1);
}

#[test]
fn full_queue_drops_oldest_update() {
    let mut pending = PendingItems::new(3);
    for item in [
        approval_request_item("q1"),
        status_update_item("n1"),
        status_update_item("n2"),
    ] {
        assert_eq!(pending.put(item), EnqueueOutcome::Queued);
    }
    assert_eq!(
        pending.put(approval_request_item("q2")),
        EnqueueOutcome::Evicted("n1".into())
    );
    assert_eq!(
        pending.put(approval_request_item("q3")),
        EnqueueOutcome::Evicted("n2".into())
    );
    assert_eq!(
        pending.put(status_update_item("n3")),
        EnqueueOutcome::Dropped
    );
    assert_eq!(
        pending.put(approval_request_item("q4")),
        EnqueueOutcome::Full
    );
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
