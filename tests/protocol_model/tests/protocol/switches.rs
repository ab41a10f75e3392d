//! Checks that every rule is necessary: with it, no invariant is violated; without it, one
//! is, within the same bounds.

use crate::search::{assert_holds, cached_search};
use picket_protocol_model::check::{find_counterexample, with_rules_off};
use picket_protocol_model::rules::Rule;
use picket_protocol_model::switches::{ALL, RuleOffCase};

fn assert_necessary(rule: Rule) {
    let switches: Vec<&RuleOffCase> = ALL.iter().filter(|s| s.rule == rule).collect();
    assert!(!switches.is_empty(), "{rule:?} is never switched off");
    for switch in switches {
        if switch.masked_by.is_empty() {
            assert_holds(switch.setup);
        } else {
            // The rules that mask it are off in both runs, so that only this rule
            // makes the difference.
            let alone = cached_search(switch.setup_with_rule_on());
            assert!(
                alone.broken.is_none(),
                "{rule:?} alone does not prevent the violation: {:?}",
                alone.broken
            );
            assert!(
                alone.states >= switch.setup.states_min,
                "{rule:?}: only {} states",
                alone.states
            );
            let masked = find_counterexample(with_rules_off(switch.setup, &[rule]));
            assert!(
                masked.is_none(),
                "{:?} does not mask {rule:?}: {masked:#?}",
                switch.masked_by
            );
        }
        let found = find_counterexample(switch.setup_with_rule_off());
        let Some(found) = found else {
            panic!("without {rule:?} nothing breaks in `{}`", switch.setup.name)
        };
        println!(
            "without {rule:?} {:?} in `{}`: {} in {} steps",
            switch.masked_by,
            switch.setup.name,
            found.breaks.as_str(),
            found.steps.len()
        );
        assert_eq!(
            found.breaks, switch.breaks,
            "without {rule:?} in `{}`: {:#?}",
            switch.setup.name, found.steps
        );
        assert_eq!(
            found.steps.len(),
            switch.steps,
            "the path without {rule:?} in `{}`: {:#?}",
            switch.setup.name,
            found.steps
        );
    }
}

macro_rules! necessary {
    ($($name:ident: $rule:ident;)*) => {
        $(#[test] #[ignore = "needs --thorough"] fn $name() { assert_necessary(Rule::$rule); })*

        #[test]
        fn every_rule_is_switched_off() {
            let tested = [$(Rule::$rule),*];
            for rule in Rule::ALL {
                assert!(tested.contains(&rule), "{rule:?} has no test");
            }
        }
    };
}

necessary! {
    m1_absence_by_the_fence_only: M1;
    m2_refusal_does_not_prove_absence: M2;
    m3_nothing_read_after_the_claim: M3;
    m4_resume_by_proving: M4;
    m5_undo_requires_unchanged_target: M5;
    revert_requires_unchanged_target: RevertUnchanged;
    m6_claim_uses_current_severity: M6;
    m7_old_consents_are_void: M7;
    m8_stop_is_a_latch: M8;
    m9_echo_before_reading: M9Echo;
    m9_older_readings_are_dropped: M9Order;
    m10_facts_after_the_last_release: M10;
    m11_cooldown_from_the_resolution: M11;
    m12_indeterminate_keeps_its_scope: M12;
    m13_epochs_include_the_restore_epoch: M13Epochs;
    m13_fences_before_release: M13Fences;
    m13_journals_before_release: M13Journals;
    m13_wait_before_release: M13Wait;
    m14_a_failed_undo_pages: M14End;
    m14_undo_inherits_the_reservation: M14Budget;
    sink_refuses_lower_tokens: SinkToken;
    audit_before_claim: AuditFirst;
    succession_waits_for_the_fence: Succession;
    lease_covers_a_claim: LeaseCoversClaim;
    preemption_spares_claims: PreemptPermitted;
    the_granted_claim_is_proven: ProveGranted;
    undo_reserves_released_budget_again: UndoAsksAnew;
    undo_needs_fresh_facts: UndoAsksFresh;
    stop_on_stop_only_tightens: StopOnlyTightens;
    release_names_its_stop: ReleaseNamesStop;
    later_writes_have_a_fence_too: LaterWriteFence;
    journal_kept_until_backed_up: JournalKept;
    own_pods_only_while_reserved: OwnWhileReserved;
    claim_rechecks_guard: GuardAtClaim;
    unknown_guard_needs_approval: UnknownIsGuarded;
    mitigation_needs_approval: MitigationAsks;
    suggestion_needs_approval: SuggestionAsks;
    standing_approval_is_exact: StandingExact;
    standing_approval_ends: StandingEnds;
    claim_rechecks_trigger: TriggerAtClaim;
    stop_ends_standing_approval: StopEndsStanding;
    claims_are_not_withdrawn: WithdrawUnclaimed;
    old_actuators_withdraw_nothing: WithdrawInOffice;
    late_harm_undoes_only_savings: LateHarmOfSavings;
    late_harm_pages: LateHarmPages;
    a_late_undo_asks_for_budget_again: LateUndoAsksAgain;
    retry_needs_an_unchanged_target: RetryUnchanged;
    retry_needs_the_current_epoch: RetryCurrentEpoch;
    share_is_kept_during_the_rollout: ReturnWhenRolledOut;
    undo_waits_for_a_returned_share: UndoWaitsForShare;
    steps_run_in_order: PlanInOrder;
    parent_keeps_the_lease: ParentHoldsLease;
    step_requires_the_approved_uid: PlanNamesUid;
    failed_step_undoes_the_plan: FailureUndoes;
    undo_patches_in_order: UndoInOrder;
    undo_deletes_last: UndoDeletesLast;
    kept_step_pages: KeptStepPages;
    unknown_step_halts_the_plan: UnknownHalts;
    stop_ends_a_plan: StopEndsPlan;
    stopped_plan_pages: StoppedPlanPages;
    creation_needs_the_cluster_fence: CreationFenced;
    creation_waits_for_admitted_requests: CreationDrains;
    missing_object_proves_nothing: CreationNeverAbsent;
    undo_of_a_creation_waits_for_its_fence: UndoAwaitsFence;
    undo_requires_the_uid: UndoNamesUid;
    only_the_answer_gives_the_uid: UidFromAnswer;
    deletion_requires_the_version: DeletionNamesVersion;
    deletion_requires_the_uid: DeletionNamesUid;
    stamp_proves_no_deletion: StampIsNoDeletion;
}
