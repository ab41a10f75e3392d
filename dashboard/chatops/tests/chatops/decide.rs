//! Tests which messages are sent for every path through the ledger's states.

use super::entries::{
    APPROVAL_TTL_MS, START_TIME, SUCCESS, entry_awaiting_approval, entry_in, move_through, move_to,
    subject_of, with_low_severity,
};
use MessageKind::{Answered, Ask, AskedAgain, Gone, Over, Page, Raise, Resolve};
use NotificationChannel::{PagerDuty, Slack, Teams, Webhook};
use picket_chatops::bridge::decide::{
    MessageKind, NotificationChannel, OutgoingMessage, due_entry_messages,
    due_messages_for_removed_entry,
};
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

/// Like [`send_due_messages`], but returns only those on one channel.
fn send_on(
    channel: NotificationChannel,
    sent_log: &mut SentMessageLog,
    entry: &LedgerEntry,
) -> Vec<MessageKind> {
    let mut sent = send_due_messages(sent_log, entry);
    sent.retain(|(to, _)| *to == channel);
    sent.into_iter().map(|(_, kind)| kind).collect()
}

fn first_messages(entry: &LedgerEntry) -> Vec<(NotificationChannel, MessageKind)> {
    send_due_messages(&mut SentMessageLog::default(), entry)
}

fn on_all_channels(
    in_chats: MessageKind,
    to_pager: MessageKind,
) -> [(NotificationChannel, MessageKind); 4] {
    [
        (Slack, in_chats),
        (Teams, in_chats),
        (Webhook, in_chats),
        (PagerDuty, to_pager),
    ]
}

fn severe() -> LedgerEntry {
    entry_awaiting_approval("a")
}

fn mild() -> LedgerEntry {
    with_low_severity(severe())
}

/// Moves an entry that awaits approval through `states`. `expected` has each message on `channel`,
/// with the state that causes it.
#[track_caller]
fn assert_path(
    channel: NotificationChannel,
    mut entry: LedgerEntry,
    states: &[S],
    expected: &[(S, MessageKind)],
) {
    let mut sent_log = SentMessageLog::default();
    let mut sent = Vec::new();
    for moves in std::iter::once(&[][..]).chain(states.chunks(1)) {
        entry = move_through(entry, moves);
        let kinds = send_on(channel, &mut sent_log, &entry);
        sent.extend(kinds.into_iter().map(|kind| (entry.state, kind)));
        let repeated = send_due_messages(&mut sent_log, &entry);
        assert_eq!(repeated, [], "{:?}", entry.state);
    }
    assert_eq!(sent, expected, "{channel:?}");
}

/// Returns what Slack gets if the bridge sees the approval request, and then only the last state.
fn after_skipping(entry: LedgerEntry, states: &[S]) -> Vec<MessageKind> {
    let mut sent_log = SentMessageLog::default();
    send_due_messages(&mut sent_log, &entry);
    send_on(Slack, &mut sent_log, &move_through(entry, states))
}

const ASKED: (S, MessageKind) = (S::AwaitingApproval, Ask);
const ANSWERED: (S, MessageKind) = (S::Approved, Answered);
const RAISED: (S, MessageKind) = (S::AwaitingApproval, Raise);

/// Returns the states of an action whose outcome is unknown, and whose undo fails.
fn failed_undo(end: S) -> [S; 7] {
    [
        S::Approved,
        S::Permitted,
        S::Claimed,
        S::Indeterminate,
        S::Undoing,
        S::UndoFailed,
        end,
    ]
}

#[test]
fn a_suggestion_asks_in_chat_and_wakes_nobody() {
    let mut entry = severe();
    entry.severity = Severity::One;
    let suggestion =
        serde_json::json!({ "by": { "owner": "user:kim", "name": "a" }, "reason": "" });
    entry.suggestion = serde_json::from_value(suggestion).unwrap();
    assert_eq!(first_messages(&entry), [(Slack, Ask), (Teams, Ask)]);
}

#[test]
fn chats_follow_approval_lifecycle() {
    for channel in [Slack, Teams] {
        let expected = [ASKED, ANSWERED, (S::Settled, Over)];
        assert_path(channel, severe(), &SUCCESS, &expected);
        for end in [S::Denied, S::Expired] {
            assert_path(channel, severe(), &[end], &[ASKED, (end, Over)]);
        }
    }
}

#[test]
fn asks_again_for_second_approval() {
    let states = [S::Approved, S::Queued, S::AwaitingApproval, S::Cancelled];
    let expected = [ASKED, ANSWERED, ASKED, (S::Cancelled, Over)];
    assert_path(Slack, severe(), &states, &expected);
    // The bridge also asks again if it missed the state between the two requests.
    assert_eq!(after_skipping(severe(), &states[..3]), [AskedAgain, Ask]);
}

#[test]
fn pages_on_each_failure() {
    let states = failed_undo(S::Settled);
    let expected = [
        ASKED,
        ANSWERED,
        (S::Indeterminate, Page),
        (S::Undoing, Answered),
        (S::UndoFailed, Page),
        (S::Settled, Over),
    ];
    assert_path(Slack, mild(), &states, &expected);
    // The buttons of an approval request are removed even if the bridge missed the decision.
    assert_eq!(after_skipping(mild(), &states[..4]), [Answered, Page]);
}

#[test]
fn sends_nothing_if_no_operator_is_needed() {
    assert_eq!(first_messages(&move_to(mild(), S::Permitted)), []);
    for state in S::ALL.into_iter().filter(|s| s.is_terminal()) {
        assert_eq!(first_messages(&entry_in("a", state)), [], "{state:?}");
    }
    // No approval request is sent after its deadline.
    let deadline = START_TIME.plus_ms(APPROVAL_TTL_MS);
    let late = due_entry_messages(&SentMessageLog::default(), &mild(), deadline);
    assert_eq!(late, []);
}

#[test]
fn late_regression_pages_until_resolved() {
    let settled = move_through(mild(), &SUCCESS);
    let mut harmful = settled.clone();
    harmful.paging = true;
    let mut sent_log = SentMessageLog::default();
    let mut send = |entry: &LedgerEntry| send_due_messages(&mut sent_log, entry);
    assert_eq!(send(&settled), []);
    assert_eq!(send(&harmful), on_all_channels(Page, Raise));
    assert_eq!(send(&harmful), [], "the page should be sent only once");
    assert_eq!(send(&settled), on_all_channels(Over, Resolve));
}

#[test]
fn severe_or_failed_action_opens_one_alert() {
    let expected = [RAISED, (S::Settled, Resolve)];
    assert_path(PagerDuty, severe(), &SUCCESS, &expected);
    let expected = [
        (S::Indeterminate, Raise),
        (S::Undoing, Resolve),
        (S::UndoFailed, Raise),
        (S::Failed, Resolve),
    ];
    assert_path(PagerDuty, mild(), &failed_undo(S::Failed), &expected);
    // If an action of high severity goes wrong, its open alert is updated.
    let expected = [
        RAISED,
        (S::Indeterminate, Raise),
        (S::UndoFailed, Raise),
        (S::Settled, Resolve),
    ];
    assert_path(PagerDuty, severe(), &failed_undo(S::Settled), &expected);
}

#[test]
fn mitigation_alerts_at_low_severity_until_it_is_over() {
    let mut entry = mild();
    entry.proposal.cause = picket_core::mitigation::MITIGATION;
    let states = [S::Approved, S::Expired];
    assert_path(PagerDuty, entry, &states, &[RAISED, (S::Expired, Resolve)]);
}

#[test]
fn alerts_by_severity_but_not_for_undo() {
    for (severity, expected) in [
        (Severity::One, 1),
        (Severity::Two, 1),
        (Severity::Three, 0),
        (Severity::Four, 0),
    ] {
        let mut entry = severe();
        entry.severity = severity;
        let sent = send_on(PagerDuty, &mut SentMessageLog::default(), &entry);
        assert_eq!(sent.len(), expected, "{severity}");
    }
    let mut undo = entry_in("b", S::Permitted);
    undo.parent = Some("a".into());
    assert_eq!(first_messages(&undo), []);
}

#[test]
fn closes_removed_entry_on_all_channels() {
    let (mut sent_log, entry) = (SentMessageLog::default(), severe());
    send_due_messages(&mut sent_log, &entry);
    let due = due_messages_for_removed_entry(&sent_log, &entry.id);
    let says: Vec<_> = due.iter().map(|out| (out.channel, out.kind)).collect();
    assert_eq!(says, on_all_channels(Gone, Resolve));
    for out in due {
        sent_log.record(&out, false, None);
    }
    assert_eq!(due_messages_for_removed_entry(&sent_log, &entry.id), []);
    assert_eq!(sent_log.ids().count(), 0);
}

#[test]
fn sent_messages_survive_restart() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("told.json");
    let (entry, subject) = (severe(), subject_of(severe()));
    let due = |store: &SentMessageLogFile| {
        store.read(|sent_log| due_entry_messages(sent_log, &entry, START_TIME))
    };
    let store = SentMessageLogFile::open(&path).unwrap();
    for out in due(&store) {
        store.record("default", &out, &subject, None).unwrap();
    }
    drop(store);
    let store = SentMessageLogFile::open(&path).unwrap();
    assert_eq!(due(&store), []);
    // The record of a channel that is no longer configured is removed.
    let saved = store.update_and_save(|sent_log| sent_log.retain_channels(&[Teams]));
    saved.unwrap();
    let left = store.read(|sent_log| due_messages_for_removed_entry(sent_log, &entry.id));
    let left: Vec<_> = left.iter().map(|out| out.channel).collect();
    assert_eq!(left, [Teams]);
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
        channel: Slack,
        kind: Ask,
        entry: format!("act-{n}").into(),
        step: 1,
    };
    let forgotten: Vec<_> = (0..=ENTRIES_MAX)
        .filter_map(|n| sent_log.record(&out(n), false, None))
        .collect();
    assert_eq!(forgotten, [EntryId::from("act-0")]);
    assert_eq!(sent_log.ids().count(), ENTRIES_MAX);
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
            let sent = send_on(Slack, &mut sent_log, &entry);
            prop_assert_eq!(sent.contains(&Ask), to == S::AwaitingApproval);
            prop_assert_eq!(sent.contains(&Page), is_paging(&entry));
            prop_assert!(send_due_messages(&mut sent_log, &entry).is_empty());
        }
        if !entry.state.is_terminal() {
            entry = move_to(entry, S::Settled);
        }
        send_due_messages(&mut sent_log, &entry);
        prop_assert_eq!(sent_log.ids().count(), 0);
    }
}
