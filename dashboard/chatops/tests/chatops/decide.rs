//! Tests which messages are sent for every path through the ledger's states.

use super::entries::{
    APPROVAL_TTL_MS, START_TIME, entry_awaiting_approval, move_through, move_to, with_low_severity,
};
use picket_chatops::bridge::decide::{
    MessageKind, NotificationChannel, OutgoingMessage, due_entry_messages,
    due_messages_for_removed_entry,
};
use picket_chatops::bridge::pending::MessageSubject;
use picket_chatops::bridge::sent_log::{ENTRIES_MAX, SentMessageLog, SentMessageLogFile};
use picket_core::coordination::LedgerEntry;
use picket_core::ids::EntryId;
use picket_core::ledger::{EntryState as S, LedgerEvent, next_state};
use picket_core::ports::PortError;
use picket_core::severity::Severity;
use proptest::prelude::*;

fn is_paging(entry: &LedgerEntry) -> bool {
    entry.paging && (!entry.state.is_terminal() || entry.state == S::Settled)
}

/// Records all messages that are due, and returns them.
fn send_due_messages(
    sent_log: &mut SentMessageLog,
    entry: &LedgerEntry,
) -> Vec<(NotificationChannel, MessageKind)> {
    let mut sent = Vec::new();
    while let Some(out) = due_entry_messages(sent_log, entry, START_TIME)
        .into_iter()
        .next()
    {
        sent_log.record(&out, is_paging(entry), None);
        sent.push((out.channel, out.kind));
        assert!(sent.len() < 20, "messages keep becoming due: {sent:?}");
    }
    sent
}

fn messages_on(
    sent: &[(NotificationChannel, MessageKind)],
    channel: NotificationChannel,
) -> Vec<MessageKind> {
    sent.iter()
        .filter(|(c, _)| *c == channel)
        .map(|(_, kind)| *kind)
        .collect()
}

/// Moves an entry through `states`, and returns the messages sent on `channel` at each step. The
/// first step is the approval request.
fn messages_per_state(
    channel: NotificationChannel,
    first: LedgerEntry,
    states: &[S],
) -> Vec<Vec<MessageKind>> {
    let mut sent_log = SentMessageLog::default();
    let mut entry = first;
    let mut all = vec![messages_on(
        &send_due_messages(&mut sent_log, &entry),
        channel,
    )];
    for to in states {
        entry = move_to(entry, *to);
        all.push(messages_on(
            &send_due_messages(&mut sent_log, &entry),
            channel,
        ));
        assert!(
            send_due_messages(&mut sent_log, &entry).is_empty(),
            "a message was repeated"
        );
    }
    all
}

#[test]
fn a_suggestion_asks_in_chat_and_wakes_nobody() {
    let mut entry = entry_awaiting_approval("a");
    entry.severity = Severity::One;
    let suggestion =
        serde_json::json!({ "by": { "owner": "user:kim", "name": "a" }, "reason": "" });
    entry.suggestion = serde_json::from_value(suggestion).unwrap();
    assert_eq!(
        send_due_messages(&mut SentMessageLog::default(), &entry),
        [NotificationChannel::Slack, NotificationChannel::Teams]
            .map(|channel| (channel, MessageKind::Ask))
    );
}

#[test]
fn chats_follow_approval_lifecycle() {
    for channel in [NotificationChannel::Slack, NotificationChannel::Teams] {
        let sent = messages_per_state(
            channel,
            entry_awaiting_approval("a"),
            &[
                S::Approved,
                S::Permitted,
                S::Claimed,
                S::Observing,
                S::Settled,
            ],
        );
        assert_eq!(
            sent,
            [
                vec![MessageKind::Ask],
                vec![MessageKind::Answered],
                vec![],
                vec![],
                vec![],
                vec![MessageKind::Over]
            ]
        );
        assert_eq!(
            messages_per_state(channel, entry_awaiting_approval("a"), &[S::Denied]),
            [vec![MessageKind::Ask], vec![MessageKind::Over]]
        );
        assert_eq!(
            messages_per_state(channel, entry_awaiting_approval("a"), &[S::Expired]),
            [vec![MessageKind::Ask], vec![MessageKind::Over]]
        );
    }
}

#[test]
fn asks_again_for_second_approval() {
    let sent = messages_per_state(
        NotificationChannel::Slack,
        entry_awaiting_approval("a"),
        &[S::Approved, S::Queued, S::AwaitingApproval, S::Cancelled],
    );
    assert_eq!(
        sent,
        [
            vec![MessageKind::Ask],
            vec![MessageKind::Answered],
            vec![],
            vec![MessageKind::Ask],
            vec![MessageKind::Over]
        ]
    );
    // The bridge also asks again if it missed the state between the two requests.
    let mut sent_log = SentMessageLog::default();
    send_due_messages(&mut sent_log, &entry_awaiting_approval("a"));
    let again = move_through(
        entry_awaiting_approval("a"),
        &[S::Approved, S::Queued, S::AwaitingApproval],
    );
    assert_eq!(
        messages_on(
            &send_due_messages(&mut sent_log, &again),
            NotificationChannel::Slack
        ),
        [MessageKind::AskedAgain, MessageKind::Ask]
    );
}

#[test]
fn pages_on_each_failure() {
    let states = [
        S::Approved,
        S::Permitted,
        S::Claimed,
        S::Indeterminate,
        S::Undoing,
        S::UndoFailed,
        S::Settled,
    ];
    let sent = messages_per_state(
        NotificationChannel::Slack,
        with_low_severity(entry_awaiting_approval("a")),
        &states,
    );
    assert_eq!(
        sent[4..],
        [
            vec![MessageKind::Page],
            vec![MessageKind::Answered],
            vec![MessageKind::Page],
            vec![MessageKind::Over]
        ]
    );
    // The buttons of an approval request are removed even if the bridge missed the decision.
    let mut sent_log = SentMessageLog::default();
    send_due_messages(
        &mut sent_log,
        &with_low_severity(entry_awaiting_approval("a")),
    );
    let lost = move_through(
        with_low_severity(entry_awaiting_approval("a")),
        &states[..4],
    );
    assert_eq!(
        messages_on(
            &send_due_messages(&mut sent_log, &lost),
            NotificationChannel::Slack
        ),
        [MessageKind::Answered, MessageKind::Page]
    );
}

#[test]
fn sends_nothing_if_no_operator_is_needed() {
    let quiet = with_low_severity(move_to(entry_awaiting_approval("a"), S::Permitted));
    assert_eq!(
        send_due_messages(&mut SentMessageLog::default(), &quiet),
        []
    );
    for state in S::ALL.into_iter().filter(|s| s.is_terminal()) {
        assert_eq!(
            send_due_messages(
                &mut SentMessageLog::default(),
                &move_to(entry_awaiting_approval("a"), state)
            ),
            [],
            "{state:?}"
        );
    }
    // No approval request is sent after its deadline.
    let late = due_entry_messages(
        &SentMessageLog::default(),
        &with_low_severity(entry_awaiting_approval("a")),
        START_TIME.plus_ms(APPROVAL_TTL_MS),
    );
    assert_eq!(late, []);
}

#[test]
fn late_regression_pages_until_resolved() {
    let settled = with_low_severity(move_through(
        entry_awaiting_approval("a"),
        &[
            S::Approved,
            S::Permitted,
            S::Claimed,
            S::Observing,
            S::Settled,
        ],
    ));
    let harmful = LedgerEntry {
        paging: true,
        ..settled.clone()
    };
    let mut sent_log = SentMessageLog::default();
    assert_eq!(send_due_messages(&mut sent_log, &settled), []);
    assert_eq!(
        send_due_messages(&mut sent_log, &harmful),
        [
            (NotificationChannel::Slack, MessageKind::Page),
            (NotificationChannel::Teams, MessageKind::Page),
            (NotificationChannel::Webhook, MessageKind::Page),
            (NotificationChannel::PagerDuty, MessageKind::Raise)
        ]
    );
    assert_eq!(
        send_due_messages(&mut sent_log, &harmful),
        [],
        "the page should be sent only once"
    );
    assert_eq!(
        send_due_messages(&mut sent_log, &settled),
        [
            (NotificationChannel::Slack, MessageKind::Over),
            (NotificationChannel::Teams, MessageKind::Over),
            (NotificationChannel::Webhook, MessageKind::Over),
            (NotificationChannel::PagerDuty, MessageKind::Resolve)
        ]
    );
}

#[test]
fn severe_or_failed_action_opens_one_alert() {
    let sent = messages_per_state(
        NotificationChannel::PagerDuty,
        entry_awaiting_approval("a"),
        &[
            S::Approved,
            S::Permitted,
            S::Claimed,
            S::Observing,
            S::Settled,
        ],
    );
    assert_eq!(
        sent,
        [
            vec![MessageKind::Raise],
            vec![],
            vec![],
            vec![],
            vec![],
            vec![MessageKind::Resolve]
        ]
    );
    let sent = messages_per_state(
        NotificationChannel::PagerDuty,
        with_low_severity(entry_awaiting_approval("a")),
        &[
            S::Approved,
            S::Permitted,
            S::Claimed,
            S::Indeterminate,
            S::Undoing,
            S::UndoFailed,
            S::Failed,
        ],
    );
    assert_eq!(sent[..4], [vec![], vec![], vec![], vec![]]);
    assert_eq!(
        sent[4..],
        [
            vec![MessageKind::Raise],
            vec![MessageKind::Resolve],
            vec![MessageKind::Raise],
            vec![MessageKind::Resolve]
        ]
    );
    // If an action of high severity goes wrong, its open alert is updated.
    let sent = messages_per_state(
        NotificationChannel::PagerDuty,
        entry_awaiting_approval("a"),
        &[
            S::Approved,
            S::Claimed,
            S::Indeterminate,
            S::Undoing,
            S::UndoFailed,
            S::Settled,
        ],
    );
    assert_eq!(
        sent[2..],
        [
            vec![],
            vec![MessageKind::Raise],
            vec![],
            vec![MessageKind::Raise],
            vec![MessageKind::Resolve]
        ]
    );
}

#[test]
fn mitigation_alerts_at_low_severity_until_it_is_over() {
    let mut entry = with_low_severity(entry_awaiting_approval("a"));
    entry.proposal.cause = picket_core::mitigation::MITIGATION;
    let states = [S::Approved, S::Expired];
    assert_eq!(
        messages_per_state(NotificationChannel::PagerDuty, entry, &states),
        [vec![MessageKind::Raise], vec![], vec![MessageKind::Resolve]]
    );
}

#[test]
fn alerts_by_severity_but_not_for_undo() {
    for (severity, expected) in [
        (Severity::One, 1),
        (Severity::Two, 1),
        (Severity::Three, 0),
        (Severity::Four, 0),
    ] {
        let entry = LedgerEntry {
            severity,
            ..entry_awaiting_approval("a")
        };
        assert_eq!(
            messages_on(
                &send_due_messages(&mut SentMessageLog::default(), &entry),
                NotificationChannel::PagerDuty
            )
            .len(),
            expected,
            "{severity}"
        );
    }
    let child = LedgerEntry {
        parent: Some("a".into()),
        ..move_to(entry_awaiting_approval("b"), S::Permitted)
    };
    assert_eq!(
        send_due_messages(&mut SentMessageLog::default(), &child),
        []
    );
}

#[test]
fn closes_removed_entry_on_all_channels() {
    let mut sent_log = SentMessageLog::default();
    send_due_messages(&mut sent_log, &entry_awaiting_approval("a"));
    let says: Vec<_> = due_messages_for_removed_entry(&sent_log, &"a".into())
        .into_iter()
        .map(|out| (out.channel, out.kind))
        .collect();
    assert_eq!(
        says,
        [
            (NotificationChannel::Slack, MessageKind::Gone),
            (NotificationChannel::Teams, MessageKind::Gone),
            (NotificationChannel::Webhook, MessageKind::Gone),
            (NotificationChannel::PagerDuty, MessageKind::Resolve)
        ]
    );
    for out in due_messages_for_removed_entry(&sent_log, &"a".into()) {
        sent_log.record(&out, false, None);
    }
    assert_eq!(
        (
            due_messages_for_removed_entry(&sent_log, &"a".into()),
            sent_log.ids().count()
        ),
        (vec![], 0)
    );
}

#[test]
fn sent_messages_survive_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("told.json");
    let store = SentMessageLogFile::open(&path).unwrap();
    let entry = entry_awaiting_approval("a");
    for out in store.read(|sent_log| due_entry_messages(sent_log, &entry, START_TIME)) {
        store
            .record(
                "default",
                &out,
                &MessageSubject::Entry(Box::new(entry.clone())),
                None,
            )
            .unwrap();
    }
    drop(store);
    let store = SentMessageLogFile::open(&path).unwrap();
    assert_eq!(
        store.read(|sent_log| due_entry_messages(sent_log, &entry, START_TIME)),
        []
    );
    // The record of a channel that is no longer configured is removed.
    store
        .update_and_save(|sent_log| sent_log.retain_channels(&[NotificationChannel::Teams]))
        .unwrap();
    let left: Vec<_> = store
        .read(|sent_log| due_messages_for_removed_entry(sent_log, &"a".into()))
        .into_iter()
        .map(|out| out.channel)
        .collect();
    assert_eq!(left, [NotificationChannel::Teams]);
    std::fs::write(&path, b"{\"entries\":7}").unwrap();
    let Err(PortError::Damaged { why, .. }) = SentMessageLogFile::open(&path) else {
        panic!("it must be refused")
    };
    assert!(why.contains("move it away"), "{why}");
}

#[test]
fn full_sent_log_evicts_oldest_entry() {
    let mut sent_log = SentMessageLog::default();
    let out = |n: usize| OutgoingMessage {
        channel: NotificationChannel::Slack,
        kind: MessageKind::Ask,
        entry: format!("act-{n}").into(),
        step: 1,
    };
    let forgotten: Vec<_> = (0..=ENTRIES_MAX)
        .filter_map(|n| sent_log.record(&out(n), false, None))
        .collect();
    assert_eq!(
        (forgotten, sent_log.ids().count()),
        (vec![EntryId::from("act-0")], ENTRIES_MAX)
    );
}

proptest! {
    /// For any valid sequence of states, even if the bridge misses some of them: no message is sent
    /// twice, every approval request and page that the bridge sees is sent, and nothing stays open
    /// at the end.
    #[test]
    fn any_history_is_reported_and_closed(events in proptest::collection::vec(0usize..19, 0..40), missed in proptest::collection::vec(any::<bool>(), 40), severity in 1u8..=4) {
        let mut entry = LedgerEntry { severity: Severity::try_from(severity).unwrap(), ..entry_awaiting_approval("a") };
        let mut sent_log = SentMessageLog::default();
        send_due_messages(&mut sent_log, &entry);
        for (n, event) in events.into_iter().enumerate() {
            let Ok(to) = next_state(entry.state, LedgerEvent::ALL[event]) else { continue };
            entry = move_to(entry, to);
            if missed[n] {
                continue;
            }
            let sent = messages_on(&send_due_messages(&mut sent_log, &entry), NotificationChannel::Slack);
            prop_assert_eq!(sent.contains(&MessageKind::Ask), to == S::AwaitingApproval);
            prop_assert_eq!(sent.contains(&MessageKind::Page), is_paging(&entry));
            prop_assert!(send_due_messages(&mut sent_log, &entry).is_empty());
        }
        if !entry.state.is_terminal() {
            entry = move_to(entry, S::Settled);
        }
        send_due_messages(&mut sent_log, &entry);
        prop_assert_eq!(sent_log.ids().count(), 0);
    }
}
