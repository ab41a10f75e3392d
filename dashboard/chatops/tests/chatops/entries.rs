//! Creates ledger entries for the tests.

use picket_core::action::{Action, Remediation};
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::proposal::{Proposal, Work};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;

pub use picket_test_kit::{APPROVAL_TTL_MS, move_to};

/// The time at the start of every test.
pub const START_TIME: Timestamp = Timestamp(1_760_000_000_000);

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
