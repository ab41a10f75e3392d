//! A change of several objects runs step by step, and leaves no half without a page.

use super::plan_samples::*;
use super::*;
use picket_core::coordination::StepState::{Applied, Failed, NotStarted, Undone, Unknown};
use picket_core::outcome::Report;
use picket_core::steps::Operation;

fn started() -> (World, EntryId) {
    let mut w = World::new();
    let plan = w.start_plan(&three_steps());
    (w, plan)
}

/// The ConfigMap is written, and the restart of `s1` is permitted.
fn after_first_step() -> (World, EntryId) {
    let (mut w, plan) = started();
    w.take_step(&plan, applied_report());
    (w, plan)
}

fn undo_of(w: &World, plan: &EntryId) -> EntryId {
    w.entry(plan).child.unwrap()
}

#[track_caller]
fn assert_pages(w: &World, plan: &EntryId, text: &str) {
    let entry = w.entry(plan);
    let Some(Report::CannotTell { why, .. }) = &entry.report else {
        panic!("{entry:?}")
    };
    assert_eq!((entry.state, entry.paging), (S::Indeterminate, true));
    assert_eq!(why, text);
    assert_eq!(w.open_step(plan), None);
}

#[test]
fn plan_keeps_its_lease_for_all_steps_and_counts_once() {
    let (mut w, plan) = started();
    let (other, _) = w.expect_queued(resize_proposal(service("shop", 9)));
    let mut tokens = Vec::new();
    for (index, expected) in three_steps().into_iter().enumerate() {
        let step = w.open_step(&plan).unwrap();
        assert_eq!(step.preview.unwrap().digest, Some(expected.digest()));
        assert_eq!(step.work.action().remediation.steps(), [expected]);
        assert_eq!(w.entry(&plan).step_receipts().len(), index);
        tokens.push(w.claim(&step.id).token);
        // A step outdates the attestation.
        w.attest_steps(&[]);
        w.reload_second_replica_from_snapshot();
        w.assert_state(&other, S::Queued);
        w.report(&step.id, applied_report());
    }
    assert!(tokens.is_sorted_by(|earlier, later| earlier < later));
    let entry = w.entry(&plan);
    assert_eq!(
        (entry.state, entry.step_receipts().len()),
        (S::Observing, 3)
    );
    assert_eq!(
        w.state.clusters[&service("shop", 1).cluster]
            .recent
            .acts
            .len(),
        1
    );

    for (n, cost) in [(1, 2), (2, 0)] {
        w.edit_facts(&service("shop", n), |known| {
            known.rolled_out = Some(plan.clone());
        });
        assert_eq!(w.entry(&plan).cost_pods, cost);
    }
    w.grade(&plan, recovered_outcome());
    w.advance_and_post_facts();
    w.assert_state(&other, S::Permitted);
}

#[test]
fn only_the_actuator_knows_the_steps_and_it_cannot_claim_the_plan() {
    let (mut w, plan) = started();
    let step = w.open_step(&plan).unwrap().id;
    let key = ed25519_dalek::SigningKey::from_bytes(&[7; 32]);
    for (who, expected) in [
        (actuator(), &step),
        (observer(), &plan),
        (human(), &plan),
        (SRE, &plan),
    ] {
        let access = w.state.access_of(&who);
        let entries = w.state.entries_for(10, &access);
        let ids: Vec<_> = entries.iter().map(|entry| &entry.id).collect();
        assert_eq!(ids, [expected], "{who}");
        let mut page = crate::build_watch_page(&w.state, 0, 100, &key);
        w.state.filter_page(&access, &mut page);
        let changes = page.changes.iter();
        let mut permitted = changes.filter(|change| change.entry.state == S::Permitted);
        assert!(
            permitted.all(|change| change.entry.id == *expected),
            "{who}"
        );
        let has_permit = page.changes.iter().any(|change| change.permit.is_some());
        assert_eq!(has_permit, *expected == step, "{who}");
    }
    w.expect_claim_refused(&plan, &[L::NotAllowed]);
    w.claim(&step);
    assert_refusal(w.report(&plan, applied_report()), L::NotAllowed);
    assert_refusal_says(w.undo(&step), step.as_str());
    assert_eq!(w.state.status().stop.open_claims, 1);
}

/// The budget has room for one pod, and `s3` is down.
fn waiting_for_a_rollout() -> (World, EntryId) {
    let mut w = World::new();
    w.facts_of(&service("shop", 3)).ready = 0;
    w.break_pods_elsewhere(14);
    let plan = w.start_plan(&config_and_restarts(Operation::Patch, 3));
    assert_eq!(w.apply_steps(&plan), ["settings", "s1", "s3"]);
    assert!(w.entry(&plan).why_waiting().is_some());
    (w, plan)
}

#[test]
fn step_on_working_pods_waits_for_the_earlier_rollout_beyond_the_evidence() {
    let (mut w, plan) = waiting_for_a_rollout();
    w.facts_of(&service("shop", 1)).rolled_out = Some(plan.clone());
    w.wait_ms(3 * 60_000);
    assert_eq!(w.apply_steps(&plan), ["s2"]);
    let entry = w.entry(&plan);
    let written = entry.step_receipts().iter();
    let written: Vec<_> = written.map(|one| one.object.name.as_str()).collect();
    assert_eq!(written, ["settings", "s1", "s2", "s3"]);
    assert_eq!((entry.state, entry.cost_pods), (S::Observing, 1));
}

#[test]
fn wait_for_a_rollout_has_a_deadline() {
    let (mut w, plan) = waiting_for_a_rollout();
    w.wait_ms(8 * 60_000);
    let text = "the next step waited too long. Applied: ConfigMap settings, Deployment s1, \
                Deployment s3. Not started: Deployment s2";
    assert_pages(&w, &plan, text);
}

#[test]
fn failed_step_undoes_what_landed_unless_that_would_restore_the_fault() {
    // The ready pods of `s1`, and the number of steps that land.
    for (ready, landed, expected) in [
        (4, 0, S::Failed),
        (4, 1, S::Undoing),
        (0, 1, S::Indeterminate),
        (4, 2, S::Indeterminate),
    ] {
        let mut w = World::new();
        w.facts_of(&service("shop", 1)).ready = ready;
        let plan = w.start_plan(&three_steps());
        for _ in 0..landed {
            w.take_step(&plan, applied_report());
        }
        w.take_step(&plan, no_effect_report("a conflict"));
        w.assert_state(&plan, expected);
        if expected == S::Undoing {
            assert_eq!(w.apply_steps(&undo_of(&w, &plan)), ["settings"]);
            w.assert_state(&plan, S::RolledBack);
            assert_eq!(w.entry(&plan).steps, [Undone, Failed, NotStarted]);
        }
    }
}

#[test]
fn withdrawn_or_expired_step_counts_as_failed() {
    let (mut w, plan) = started();
    let withdraw = Command::Withdraw {
        entry: w.open_step(&plan).unwrap().id,
        actuator_epoch: w.actuator,
        why: "it has changed".into(),
    };
    w.expect_done(&actuator(), withdraw);
    assert_eq!(w.entry(&plan).why_not_done().unwrap(), "it has changed");
    assert_eq!(w.leases(), []);

    let (mut w, plan) = after_first_step();
    w.advance_ms(60_000);
    w.assert_state(&plan, S::Undoing);
    w.advance_ms(60_000);
    w.assert_state(&plan, S::UndoFailed);
}

#[test]
fn unknown_step_halts_and_keeps_the_lease_until_it_is_fenced() {
    let (mut w, plan) = after_first_step();
    let step = w.open_step(&plan).unwrap().id;
    w.claim(&step);
    w.actuator = w.register(&actuator());
    w.advance_ms(5 * 60_000);
    let text = "the actuator did not report on a step. Applied: ConfigMap settings. \
                Unknown: Deployment s1. Not started: Deployment s2";
    assert_pages(&w, &plan, text);
    assert_refusal(w.resolve_by_undo(&plan), L::TargetBusy);
    w.resolve(&plan, Resolution::Settled);
    assert_eq!(w.leases().len(), 1);
    w.report(&step, cannot_tell_report(true));
    assert!(w.state.is_idle());
}

#[test]
fn undo_that_leaves_an_unknown_step_pages_again() {
    for (is_kept_first, expected) in [(false, S::UndoFailed), (true, S::Settled)] {
        let (mut w, plan) = after_first_step();
        w.take_step(&plan, cannot_tell_report(true));
        if is_kept_first {
            w.resolve(&plan, Resolution::Settled);
            w.advance_and_post_facts();
            w.undo(&plan);
        } else {
            w.resolve_by_undo(&plan);
        }
        assert_eq!(w.apply_steps(&undo_of(&w, &plan)), ["settings"]);
        let entry = w.entry(&plan);
        assert_eq!((entry.state, entry.paging), (expected, true));
        w.assert_reason(&plan, "Deployment s1");
        assert_refusal(w.resolve_by_undo(&plan), L::NotAllowed);
    }
}

#[test]
fn stop_demotion_and_freeze_halt_a_plan_for_good() {
    type Interruption = fn(&mut World);
    let cases: [(Interruption, &str); 4] = [
        (|w| w.stop(false), "STOP was set"),
        (|w| w.stop(true), "STOP was set"),
        (
            |w| drop(w.set_phase(AgentKind::Sre, Phase::Observe)),
            "a demotion or a change of the policy halted the steps",
        ),
        (
            |w| {
                let freeze = freeze_between(w.now, w.now.plus_ms(60_000));
                w.edit_policy(|policy| policy.freezes = vec![freeze]);
            },
            "a limit forbids the next step",
        ),
    ];
    for (interrupt, cause) in cases {
        let (mut w, plan) = started();
        let step = w.open_step(&plan).unwrap().id;
        w.claim(&step);
        interrupt(&mut w);
        w.resume();
        w.set_phase(AgentKind::Sre, Phase::Autonomous);
        w.report(&step, applied_report());
        let steps = "Applied: ConfigMap settings. Not started: Deployment s1, Deployment s2";
        assert_pages(&w, &plan, &format!("{cause}. {steps}"));
        assert_eq!(w.resolve_by_undo(&plan), Reply::Done);
        assert_eq!(w.apply_steps(&undo_of(&w, &plan)), ["settings"]);
    }
}

#[test]
fn stop_and_preemption_cancel_an_unclaimed_step() {
    let (mut w, plan) = after_first_step();
    let step = w.open_step(&plan).unwrap().id;
    let (urgent, _) = w.expect_queued(quarantine_proposal(service("shop", 9)));
    w.wait_ms(6_000);
    w.assert_state(&urgent, S::Queued);
    w.stop(false);
    w.assert_state(&step, S::Cancelled);
    assert_eq!(w.entry(&plan).steps, [Applied, NotStarted, NotStarted]);

    let (mut w, plan) = started();
    let step = w.open_step(&plan).unwrap().id;
    let (urgent, _) = w.expect_queued(quarantine_proposal(service("shop", 9)));
    w.wait_ms(6_000);
    w.assert_state(&urgent, S::Permitted);
    w.assert_state(&plan, S::Cancelled);
    w.assert_state(&step, S::Cancelled);
}

#[test]
fn undo_is_a_plan_that_deletes_last_and_never_repeats_a_step() {
    let mut w = World::new();
    let plan = w.start_plan(&config_and_restarts(Operation::Create, 2));
    w.apply_steps(&plan);
    w.grade(&plan, regressed_outcome());
    let undo = undo_of(&w, &plan);
    assert_eq!(w.take_step(&undo, applied_report()), "s1");
    w.stop(true);
    assert_eq!(w.take_step(&undo, no_effect_report("a conflict")), "s2");
    w.assert_state(&plan, S::UndoFailed);
    assert_eq!(w.entry(&plan).steps, [Applied, Undone, Applied]);

    w.resolve(&undo, Resolution::Failed);
    assert_eq!(w.resolve_by_undo(&plan), Reply::Done);
    w.advance_and_post_facts();
    assert_eq!(w.apply_steps(&undo_of(&w, &plan)), ["s2", "settings"]);
    w.assert_state(&plan, S::RolledBack);
}

#[test]
fn settled_plan_can_be_undone() {
    let (mut w, plan) = started();
    w.apply_steps(&plan);
    w.grade(&plan, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.undo(&plan), Reply::Done);
    let undo = undo_of(&w, &plan);
    assert_eq!(w.apply_steps(&undo), ["settings", "s1", "s2"]);
    w.assert_state(&undo, S::Observing);
    assert_eq!(w.entry(&plan).steps, [Undone; 3]);
}

#[test]
fn restored_backup_halts_a_plan_and_pages_for_the_steps_that_it_lacks() {
    let (mut w, plan) = started();
    let first = w.open_step(&plan).unwrap().id;
    w.claim(&first);
    let backup = w.state.clone();
    w.report(&first, applied_report());
    let second = w.open_step(&plan).unwrap().id;
    w.carry_out(&second);
    let journal = [&first, &second].map(|id| w.journal_record(id, Some(applied_report())));

    w.replace_state(backup);
    w.restore();
    w.actuator = w.register(&actuator());
    let upload = journal_command(w.actuator, journal.into(), true);
    w.expect_done(&actuator(), upload);
    assert_eq!(w.entry(&plan).steps, [Applied, Unknown, Unknown]);
    let entries = w.state.entries(0).into_iter();
    let paging: Vec<_> = entries.filter(|e| e.paging).map(|e| e.id).collect();
    assert_eq!(paging, [plan, second]);
}
