//! Who may ask for a general change, and what it must pass before it starts.

use super::plan_samples::*;
use super::*;
use picket_core::action::RemediationKind;
use picket_core::guard::Guard;
use picket_core::preview::Preview;
use picket_core::requested::ActionRequest;
use picket_core::steps::Operation;

fn request() -> Command {
    let request = ActionRequest {
        action: change_proposal(three_steps()).action,
        incident: None,
        why: String::new(),
    };
    request.into_command(0)
}

#[test]
fn earlier_level_keeps_changes_out_of_the_log_and_the_state() {
    let level = RuleLevel(30);
    let mut w = World::at_level(level);
    let mut cap = cap_everywhere(Phase::Assist);
    cap.kind = Some(RemediationKind::Change);
    for (who, command) in [
        (SRE, propose_command(change_proposal(three_steps()))),
        (human(), request()),
        (human(), w.policy_change(|policy| policy.caps = vec![cap])),
    ] {
        assert!(level.refusal_before_log(&command).is_some());
        assert_eq!(RuleLevel::CHANGES.refusal_before_log(&command), None);
        assert_refusal_says(w.send(&who, command), "are upgraded");
    }
    w.attest_steps(&three_steps());
    assert!(!w.stored().contains("restores"));

    // The observer must send again what was dropped.
    w.raise_level(RuleLevel::CHANGES);
    let changes = Command::PostChanges {
        facts: Box::new(w.facts.without_services()),
        since: w.facts.seq,
        gone: [].into(),
    };
    assert_refusal(w.send(&observer(), changes), L::StaleFacts);
    w.propose_change(&three_steps());
}

#[test]
fn change_waits_for_a_real_preview_and_an_approval_even_in_autonomous() {
    let steps = three_steps();
    let mut too_few = dry_run_of(&steps);
    too_few.step_digests.pop();
    for (preview, expected) in [
        (dry_run_of(&steps), S::AwaitingApproval),
        (Preview::default(), S::Cancelled),
        (too_few, S::Cancelled),
    ] {
        let mut w = World::new();
        w.edit_all_facts(|known| known.checks_offers = true);
        let id = w.propose_change(&steps);
        w.wait_ms(60_000);
        assert!(w.entry(&id).awaits_preview());
        w.send_preview(&id, preview);
        w.assert_state(&id, expected);
    }
}

#[test]
fn every_step_needs_an_attestation_until_the_first_claim() {
    let (mut w, steps) = (World::new(), three_steps());
    w.attest_steps(&steps[..2]);
    let proposal = change_proposal(steps.clone());
    assert_eq!(w.expect_denied(proposal), [L::NotPossible]);

    let plan = w.start_plan(&steps);
    w.attest_steps(&steps[..2]);
    let first = w.open_step(&plan).unwrap().id;
    w.expect_claim_refused(&first, &[L::NotPossible]);
    let last = steps[2].digest();
    w.edit_facts(&service("shop", 2), |known| known.restores = [last].into());
    w.claim(&first);
}

#[test]
fn neither_a_model_nor_a_foreign_object_gets_a_change() {
    let mut w = World::new();
    w.attest_steps(&three_steps());
    let of_model = by_model(change_proposal(three_steps()));
    assert_eq!(w.expect_denied(of_model), [L::NotAllowed]);
    let mut steps = three_steps();
    steps[0].object.namespace = "pay".into();
    w.expect_refused(&SRE, propose_command(change_proposal(steps)), L::Malformed);
}

#[test]
fn request_is_its_own_approval_unless_the_preview_has_news() {
    for (note, expected) in [("", S::Permitted), ("Helm reverts it", S::AwaitingApproval)] {
        let mut w = World::new();
        w.attest_steps(&three_steps());
        w.expect_refused(&human(), request(), L::UserPolicy);
        w.edit_policy(|policy| policy.allow_requests = true);
        let Reply::Decided { entry, .. } = w.send(&human(), request()) else {
            panic!("the request was refused")
        };
        let mut preview = dry_run_of(&three_steps());
        preview.note = note.into();
        w.send_preview(&entry, preview);
        w.assert_state(&entry, expected);
    }
}

#[test]
fn change_answers_to_the_safeguards_of_every_workload_that_it_touches() {
    type Safeguard = fn(&mut World, ServiceId);
    let cases: [(Safeguard, S); 5] = [
        (|w, at| w.facts_of(&at).protected = true, S::Denied),
        (|w, at| w.facts_of(&at).guard = Guard::Picket, S::Denied),
        (
            |w, at| {
                let when = json!({"kind": "between", "from": 0, "until": 9_000_000});
                let freeze = json!({"workloads": [at.name], "when": when, "why": "release"});
                w.set_policy_keys(&json!({"freezes": [freeze]}));
            },
            S::Denied,
        ),
        (
            |w, at| w.facts_of(&at).guard = Guard::Webhook,
            S::AwaitingApproval,
        ),
        (
            |w, at| w.expect_done(&human(), hold_command(at, 600_000)),
            S::AwaitingApproval,
        ),
    ];
    // The change restarts `s2`, and `s3` only reads its ConfigMap.
    for (index, (safeguard, expected)) in cases.into_iter().enumerate() {
        for other in [service("shop", 2), service("shop", 3)] {
            let (mut w, steps) = (World::new(), three_steps());
            w.facts_of(&other).shared_reverts = [steps[0].digest()].into();
            safeguard(&mut w, other.clone());
            w.attest_steps(&steps);
            let (id, _) = w.propose(change_proposal(steps.clone()));
            if expected == S::AwaitingApproval {
                w.send_preview(&id, dry_run_of(&steps));
                w.assert_reason(&id, &other.to_string());
            }
            assert_eq!(w.entry_state(&id), expected, "{index}, {other}");
        }
    }
}

#[test]
fn rules_are_asked_about_each_workload() {
    let question = crate::build_rule_question(&World::new().state, &change_proposal(three_steps()));
    let restart = RemediationKind::RolloutRestart;
    let kinds = [restart, RemediationKind::RevertChange];
    assert_eq!(question.touched_kinds, kinds.into());
    let [other] = &question.others[..] else {
        panic!("{question:?}")
    };
    assert_eq!(other.service, service("shop", 2));
    assert_eq!(other.touched_kinds, [restart].into());
}

#[test]
fn commit_is_one_entry_that_reserves_all_its_rollouts() {
    let (mut w, steps) = (World::new(), config_and_restarts(Operation::Patch, 3));
    let id = w.propose_change(&steps);
    let mut commit = dry_run_of(&steps);
    commit.step_digests.clear();
    w.send_preview(&id, commit);
    w.approve_and_refresh(&id);
    w.carry_out(&id);
    assert_eq!(w.entry(&id).cost_pods, 3);
    let (_, waits_for) = w.expect_queued(more_memory(3));
    assert_eq!(waits_for, [L::TargetBusy]);
    w.grade(&id, regressed_outcome());
    w.carry_out(&w.entry(&id).child.unwrap());
    w.assert_state(&id, S::RolledBack);
}

#[test]
fn plan_with_a_step_that_can_never_fit_is_denied() {
    let mut w = World::new();
    let large = w.facts_of(&service("shop", 2));
    (large.ready, large.total, large.desired) = (40, 40, 40);
    w.attest_steps(&three_steps());
    let proposal = change_proposal(three_steps());
    assert_eq!(w.expect_denied(proposal), [L::FleetBudget]);
}
