//! Creates ledger entries for the tests, and what their messages need.

use picket_chatops::bridge::pending::MessageSubject;
use picket_chatops::dashboard_link::DashboardLinks;
use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::playbook::{PlaybookRecord, Suspension, SuspensionReason};
use picket_core::proposal::{Proposal, Work};
use picket_core::severity::Severity;
use picket_core::time::{Clock, Timestamp};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

pub use picket_test_kit::{APPROVAL_TTL_MS, move_to};

/// The time at the start of every test.
pub const START_TIME: Timestamp = Timestamp(1_760_000_000_000);

/// The states of an approved action that succeeds.
pub const SUCCESS: [EntryState; 5] = [
    EntryState::Approved,
    EntryState::Permitted,
    EntryState::Claimed,
    EntryState::Observing,
    EntryState::Settled,
];

pub fn fixed_clock() -> Clock {
    Arc::new(|| START_TIME)
}

/// Returns a clock, and the milliseconds that it shows.
pub fn manual_clock() -> (Clock, Arc<AtomicI64>) {
    let now = Arc::new(AtomicI64::new(START_TIME.0));
    let shown = now.clone();
    let clock = Arc::new(move || Timestamp(shown.load(Ordering::SeqCst)));
    (clock, now)
}

pub fn dashboard_links() -> DashboardLinks {
    DashboardLinks::new("https://picket.example").unwrap()
}

pub fn subject_of(entry: LedgerEntry) -> MessageSubject {
    MessageSubject::Entry(Box::new(entry))
}

/// Creates an entry that waits for approval.
pub fn entry_awaiting_approval(id: &str) -> LedgerEntry {
    let action = Action {
        service: ServiceId::new("east", "shop", "cart"),
        remediation: Remediation::RolloutRestart,
    };
    let work = Work::Do {
        action: action.clone(),
    };
    let proposal = Proposal {
        id: format!("p-{id}").as_str().into(),
        agent: AgentKind::Sre,
        incident: "inc-3".into(),
        cause: Cause::MemoryLeak,
        severity: Severity::Three,
        confidence: 0.937,
        services_degraded: 1,
        symptoms: vec![Symptom::MemoryHigh, Symptom::LatencyHigh],
        action,
        evidence_echo: START_TIME.plus_ms(-20_000),
        replay: false,
        monthly_saving_usd: None,
        sentence: "cart leaks memory since 09:40; a restart gives it back".to_owned(),
        model: None,
        approval_reasons: Vec::new(),
        awaits_model: false,
    };
    LedgerEntry {
        state: EntryState::AwaitingApproval,
        severity: Severity::Two,
        cost_pods: 2,
        history: vec![(START_TIME, EntryState::AwaitingApproval)],
        deadline: Some(START_TIME.plus_ms(APPROVAL_TTL_MS)),
        ..LedgerEntry::new(id.into(), work, proposal)
    }
}

/// Creates an entry that has moved on from waiting for approval.
pub fn entry_in(id: &str, state: EntryState) -> LedgerEntry {
    move_to(entry_awaiting_approval(id), state)
}

/// Moves an entry through several states.
pub fn move_through(entry: LedgerEntry, states: &[EntryState]) -> LedgerEntry {
    states.iter().fold(entry, |entry, to| move_to(entry, *to))
}

/// Lowers the severity, so that the entry alone opens no alert.
pub fn with_low_severity(entry: LedgerEntry) -> LedgerEntry {
    LedgerEntry {
        severity: Severity::Three,
        ..entry
    }
}

pub fn suspended_playbook() -> PlaybookRecord {
    PlaybookRecord {
        playbook: "stalled".to_owned(),
        service: ServiceId::new("east", "shop", "cart"),
        suspension: Some(Suspension {
            since: START_TIME,
            why: SuspensionReason::Failures,
        }),
        ..PlaybookRecord::default()
    }
}
