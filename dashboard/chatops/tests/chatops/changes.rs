//! Tests that a team hears once of each unattended action and each undo, and that it wakes nobody.

use super::entries::{START_TIME, entry_awaiting_approval, move_through, with_low_severity};
use super::mock::POSTS;
use super::notifier::{Setup, settings_from};
use super::slack_shape::{assert_says, check_body};
use picket_chatops::bridge::changes::CHANGES_FILE;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState as S;
use picket_core::outcome::{ObjectRef, Outcome, Receipt, Report};
use picket_core::proposal::Work;
use picket_core::secret::Secret;
use picket_test_kit::eventually;
use picket_test_kit::http::{HttpMock, response};
use serde_json::{Value, json};

fn receipt() -> Receipt {
    Receipt {
        object: ObjectRef {
            kind: "Deployment".to_owned(),
            namespace: "shop".to_owned(),
            name: "cart".to_owned(),
        },
        resource_version_before: "1".to_owned(),
        resource_version_after: "2".to_owned(),
        applied_at: START_TIME,
        ..Receipt::default()
    }
}

/// Returns an action that was permitted so many seconds after the start, and has ended.
fn unattended(id: &str, after_s: i64) -> LedgerEntry {
    let entry = LedgerEntry {
        history: vec![(START_TIME.plus_ms(after_s * 1000), S::Permitted)],
        report: Some(Report::Applied { receipt: receipt() }),
        ..with_low_severity(entry_awaiting_approval(id))
    };
    move_through(entry, &[S::Claimed, S::Observing, S::Settled])
}

async fn setup() -> Setup {
    let setup = Setup::new().await;
    setup.ledger.lock().status.now = START_TIME;
    setup
}

async fn changes(mock: &HttpMock, path: &str, count: usize) -> Vec<Value> {
    let sent = mock.wait_for(path, count).await.into_iter();
    sent.map(|sent| sent.body["change"]["id"].clone()).collect()
}

async fn wait_until_recorded(setup: &Setup) {
    eventually("no change waits", async || {
        !setup.read(CHANGES_FILE).contains("waiting")
    })
    .await;
}

#[tokio::test]
async fn every_chat_hears_of_unattended_actions_and_undos_and_pagerduty_of_none() {
    let setup = setup().await;
    let Setup { mock, ledger, .. } = &setup;
    let mut settings = setup.all_channels();
    settings.webhook.url = Secret::new(mock.url("/hook"));
    let _notifier = setup.start(&settings).await;
    let approved = LedgerEntry {
        approved_by: Some("user:kim".to_owned()),
        outcome: Some(Outcome::Regressed {
            why: "cart fails".to_owned(),
        }),
        ..unattended("act-1", 1)
    };
    let undo = LedgerEntry {
        parent: Some(approved.id.clone()),
        work: Work::Undo {
            action: approved.work.action().clone(),
            receipt: receipt(),
        },
        ..unattended("act-3", 3)
    };
    let not_applied = LedgerEntry {
        report: None,
        ..unattended("act-2", 2)
    };
    let of_playbook = LedgerEntry {
        standing_approval_by: Some("user:lee".to_owned()),
        ..unattended("act-4", 4)
    };
    for entry in [approved, not_applied, undo, of_playbook] {
        ledger.put(entry);
    }

    assert_eq!(changes(mock, "/hook", 2).await, ["act-3", "act-4"]);
    let news = mock.nth_body("/hook", 1).await;
    assert_eq!(
        ["kind", "status", "key", "workload"].map(|key| &news[key]),
        ["change", "info", "picket-change-act-3", "cart"]
    );
    assert_eq!(news["change"]["undoes"], "act-1");
    for path in [POSTS, "/teams"] {
        let sent = mock.wait_for(path, 2).await;
        assert_says(&sent[0].body, &["undid act-1", "cart fails"]);
        assert_says(&sent[1].body, &["changed east/shop/cart", "user:lee"]);
    }
    check_body(&mock.nth_body(POSTS, 1).await);
    assert_eq!(mock.count("/").await, 6);
}

#[tokio::test]
async fn an_upgrade_announces_no_past_and_a_restart_neither_repeats_nor_misses() {
    let setup = setup().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = setup.only_webhook("/hook");
    ledger.put(unattended("act-1", -60));
    let notifier = setup.start(&settings).await;
    // More than the record lists by their id.
    let ids: Vec<_> = (100..400).map(|n| format!("act-{n}")).collect();
    for (id, after_s) in ids.iter().zip(0..) {
        ledger.put(unattended(id, after_s));
    }
    // Each wait has its own deadline, because each message is written to the disk.
    for count in (20..300).step_by(20) {
        mock.wait_for("/hook", count).await;
    }
    assert_eq!(changes(mock, "/hook", 300).await, ids);
    wait_until_recorded(&setup).await;
    notifier.stop().await;

    for (id, count) in [("act-400", 301), ("act-401", 302)] {
        ledger.put(unattended(id, count));
        ledger.lock().status.now = START_TIME.plus_ms(3_600_000);
        let notifier = setup.start(&settings).await;
        let count = usize::try_from(count).unwrap();
        assert_eq!(changes(mock, "/hook", count).await[count - 1..], [id]);
        wait_until_recorded(&setup).await;
        notifier.stop().await;
    }
}

#[tokio::test]
async fn a_change_passes_over_a_pager_to_the_chat_of_its_team() {
    let setup = setup().await;
    let Setup { mock, ledger, .. } = &setup;
    let mut settings = settings_from(json!({
        "webhook": {"url": mock.url("/default")},
        "receivers": [{"name": "pager"}, {"name": "shop", "webhook": {"url": mock.url("/shop")}}],
        "routes": [{"receiver": "pager"}, {"receiver": "shop", "namespaces": ["shop"]}],
    }));
    settings.receivers[0].pagerduty = setup.all_channels().pagerduty;
    let _notifier = setup.start(&settings).await;
    ledger.put(unattended("act-1", 1));
    assert_eq!(changes(mock, "/shop", 1).await, ["act-1"]);
    assert_eq!(mock.count("/").await, 1);
}

#[tokio::test]
async fn a_refused_change_is_a_blind_spot_and_waits_over_a_restart() {
    let setup = setup().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = setup.only_webhook("/hook");
    let notifier = setup.start(&settings).await;
    for _ in 0..20 {
        mock.answer_once("/hook", response(400, "unknown kind"))
            .await;
    }
    ledger.put(unattended("act-1", 1));
    eventually("the refusal is reported", async || {
        assert_eq!(notifier.next_step().await, Ok(()));
        notifier.blind_spot_kinds() == ["changes_untold"]
    })
    .await;
    notifier.stop().await;

    let settings = setup.only_webhook("/mended");
    let _notifier = setup.start(&settings).await;
    assert_eq!(changes(mock, "/mended", 1).await, ["act-1"]);
}
