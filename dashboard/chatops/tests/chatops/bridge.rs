//! Tests what the whole service sends about the ledger's entries.

use super::clicks::{APPROVE, click, click_payload};
use super::entries::{START_TIME, entry_awaiting_approval};
use super::mock::{EDITS, POSTS};
use super::notifier::Setup;
use super::slack_shape::{assert_says, check_body, find_button_value};
use picket_core::coordination::Command;
use picket_core::ledger::EntryState as S;
use picket_test_kit::eventually;
use picket_test_kit::http::HttpMock;
use serde_json::Value;

/// Waits for so many of PagerDuty's events, and returns what all of them do.
async fn event_actions(mock: &HttpMock, count: usize) -> Vec<Value> {
    let sent = mock.wait_for("/pagerduty", count).await.into_iter();
    sent.map(|sent| sent.body["event_action"].clone()).collect()
}

#[tokio::test]
async fn reports_approved_action_on_every_channel() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    ledger.set_stop(false, 4);
    ledger.put(entry_awaiting_approval("act-7"));
    let notifier = setup.start(&setup.all_channels()).await;
    let asked = mock.nth_body(POSTS, 1).await;
    check_body(&asked);
    mock.wait_for("/teams", 1).await;
    assert_eq!(event_actions(mock, 1).await, ["trigger"]);

    let value = find_button_value(&asked["blocks"], APPROVE).unwrap();
    let payload = click_payload(mock, "U1KIM", APPROVE, &value);
    click(notifier.address.unwrap(), mock, &payload, START_TIME).await;
    let (who, _, command) = ledger.commands().remove(0);
    assert_eq!(who, "kim");
    assert!(matches!(command, Command::Approve { stop_epoch: 4, .. }));

    let updated = mock.nth_body(EDITS, 1).await;
    assert_says(&updated, &["human:kim"]);
    assert_eq!(find_button_value(&updated["blocks"], APPROVE), None);
    for to in [S::Permitted, S::Claimed, S::Observing, S::Settled] {
        ledger.move_entry_to("act-7", to);
    }
    assert_says(&mock.nth_body(EDITS, 2).await, &["Done: restart"]);
    assert_eq!(event_actions(mock, 2).await, ["trigger", "resolve"]);
    assert_eq!(mock.wait_for("/teams", 3).await.len(), 3);
    assert_eq!(mock.count(POSTS).await, 1, "Slack's message is only edited");
    notifier.stop().await;
}

#[tokio::test]
async fn restart_neither_repeats_nor_misses_messages() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let (settings, ids) = (setup.all_channels(), ["act-1", "act-2", "act-3"]);
    for id in ids {
        ledger.put(entry_awaiting_approval(id));
    }
    let notifier = setup.start(&settings).await;
    for path in [POSTS, "/teams", "/pagerduty"] {
        mock.wait_for(path, 3).await;
    }
    for id in ids {
        setup.wait_until_recorded("told.json", id).await;
    }
    notifier.stop().await;

    // While the service is stopped, one entry ends, one disappears from the ledger, and one is new.
    // The changes in between are no longer stored.
    ledger.move_entry_to("act-1", S::Denied);
    ledger.lock().entries.remove(&"act-2".into());
    ledger.put(entry_awaiting_approval("act-4"));
    ledger.lock().compact();
    let notifier = setup.start(&settings).await;
    let updates = [mock.nth_body(EDITS, 1).await, mock.nth_body(EDITS, 2).await];
    assert_says(
        &Value::Array(updates.into()),
        &["Denied: restart", "Ended: act-2"],
    );
    mock.wait_for(POSTS, 4).await;
    let events = event_actions(mock, 6).await;
    let resolved = events.iter().filter(|action| *action == "resolve");
    assert_eq!(resolved.count(), 2, "{events:?}");
    // Add another entry. Any repeated message would have been sent before it.
    ledger.put(entry_awaiting_approval("act-5"));
    let totals = [(POSTS, 5), ("/teams", 7), ("/pagerduty", 7)];
    for (path, count) in totals {
        mock.wait_for(path, count).await;
    }
    notifier.stop().await;
    for (path, count) in totals {
        assert_eq!(mock.count(path).await, count, "{path}");
    }
}

#[tokio::test]
async fn failed_channel_does_not_block_others_and_catches_up() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    mock.set_down("/teams", true);
    mock.set_down("/api", true);
    let notifier = setup.start(&setup.all_channels()).await;
    ledger.put(entry_awaiting_approval("act-1"));
    for path in ["/teams", "/api", "/pagerduty"] {
        mock.wait_for(path, 1).await;
    }
    ledger.move_entry_to("act-1", S::Denied);
    ledger.put(entry_awaiting_approval("act-2"));
    // PagerDuty receives everything while the chats are down.
    let events = event_actions(mock, 3).await;
    assert_eq!(events, ["trigger", "resolve", "trigger"]);
    mock.set_down("/teams", false);
    mock.set_down("/api", false);
    for path in ["/teams", "/api"] {
        eventually("the open question is sent", async || {
            format!("{:?}", mock.requests(path).await).contains("act-2")
        })
        .await;
    }
    notifier.stop().await;
}
