//! Checks that no invariant is violated with all rules on, and that all states that must be
//! reachable are reached.

use crate::search::assert_holds;
use picket_protocol_model::configurations as c;

macro_rules! holds {
    ($($name:ident: $setup:expr;)*) => {
        $(#[test] #[ignore = "needs --thorough"] fn $name() { assert_holds($setup); })*

        #[test]
        fn every_configuration_is_tested() {
            let tested = [$($setup.name),*];
            for setup in c::ALL {
                assert!(tested.contains(&setup.name), "{} has no test", setup.name);
            }
        }
    };
}

holds! {
    proof: c::UNCERTAIN_WRITE;
    generation: c::UNCERTAIN_WRITE_WITH_STATUS_UPDATES;
    retry: c::RETRY;
    retry_with_undo_and_stop: c::RETRY_UNDO;
    succession: c::LEASE_HANDOVER;
    deadlines: c::DEADLINES;
    old_journal: c::OLD_JOURNAL;
    leases: c::LEASES;
    undo: c::UNDO;
    revert: c::REVERT;
    withdrawal: c::WITHDRAWAL;
    late_undo: c::UNDO_AFTER_GOOD_GRADE;
    late_undo_and_budget: c::UNDO_AFTER_GOOD_GRADE_WITH_BUDGET;
    stop: c::STOP;
    stop_and_undo: c::STOP_UNDO;
    stop_with_undos_kept: c::STOP_ALLOWING_UNDOS;
    stop_and_late_writes: c::STOP_WITH_LATE_WRITES;
    severity: c::SEVERITY;
    guards: c::PROTECTED_WORKLOADS;
    mitigation: c::MITIGATION;
    suggestion: c::SUGGESTION;
    standing: c::STANDING;
    standing_and_stop: c::STANDING_AND_STOP;
    standing_and_restore: c::STANDING_AND_RESTORE;
    facts: c::STALE_OBSERVER_REPORTS;
    budget: c::BUDGET;
    budget_with_unknown_ends: c::BUDGET_WITH_UNKNOWN_OUTCOMES;
    returned_shares: c::RETURNED_SHARES;
    surge: c::SURGE;
    cooldown: c::COOLDOWN;
    preemption: c::PREEMPTION;
    two_scopes: c::TWO_SCOPES;
    two_writes: c::TWO_WRITES;
    two_targets: c::TWO_TARGETS;
    observers: c::OBSERVERS;
    restore: c::RESTORE;
    restore_with_journals_waived: c::RESTORE_WITHOUT_JOURNAL;
    plan: c::PLAN;
    plan_and_stop: c::PLAN_AND_STOP;
    plan_and_undo: c::PLAN_AND_UNDO;
    creation: c::CREATION;
    deletion: c::DELETION;
    deletion_of_reused_name: c::DELETION_OF_REUSED_NAME;
}
