//! Playbooks and their standing approvals.

use super::autonomy_samples::restore_autonomy_command;
use super::playbook_samples::{DAY_MS, Misuse, NAME, worker};
use super::teams::world_with_teams;
use super::*;
use picket_core::access::{AccessChange, Binding, Role, SecondAdmin, User, UserKind};
use picket_core::guard::Guard;
use picket_core::outcome::Outcome;
use picket_core::playbook::{ApprovalEnd, PlaybookRecord, PlaybookStep, SuspensionReason};
use serde_json::{Value, from_value};

type Event = fn(&mut World);

fn world() -> World {
    World::with_standing_approval(&json!({}))
}

fn record(w: &World) -> PlaybookRecord {
    w.state.playbooks.records[0].clone()
}

fn done(w: &mut World, command: Value) {
    w.expect_done(&human(), from_value(command).unwrap());
}

fn edit(w: &mut World, keys: &Value) {
    w.expect_done(&human(), w.saving_playbook(keys));
}

fn wait(w: &mut World, ms: i64) {
    w.wait_ms(ms);
    w.advance_and_post_facts();
}

/// Runs the playbook, and lets the cooldown pass.
fn run(w: &mut World, outcome: Outcome) {
    let id = w.propose_and_apply(w.playbook_proposal());
    assert_eq!(w.grade(&id, outcome), Reply::Done);
    wait(w, 600_000);
}

#[test]
fn playbook_is_an_offer_even_in_autonomous_and_says_nothing_about_the_agent() {
    let mut w = World::new();
    edit(&mut w, &json!({ "action": "scale", "replicas": 6 }));
    w.attest(true);
    let before = w.state.phases.clone();
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(w.approve(&id), Reply::Done);
    w.refresh(&id);
    w.carry_out(&id);
    w.grade(&id, regressed_outcome());
    // The undo needs no trigger, and is no run.
    w.attest(false);
    w.claim(&w.entry(&id).child.unwrap());
    assert!(matches!(&record(&w).runs[..], [only] if !only.is_unattended));
    assert_eq!(w.state.phases, before);
}

#[test]
fn playbook_runs_unattended_up_to_its_rate_and_is_then_suspended() {
    let mut w = world();
    run(&mut w, recovered_outcome());
    run(&mut w, recovered_outcome());
    assert!(record(&w).runs[1].is_unattended && record(&w).suspension.is_none());
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
    assert_eq!(record(&w).suspension.unwrap().why, SuspensionReason::Rate);
    // Helm saves the same policy with every upgrade.
    edit(&mut w, &json!({}));
    w.reload_second_replica_from_snapshot();
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
    w.send(&human(), PlaybookStep::Resume.into_command(NAME, &worker()));
    // An operator can bring the offer back, but not add unattended runs.
    w.expect_asked(w.playbook_proposal());
}

#[test]
fn two_runs_in_a_row_without_success_suspend_it() {
    let mut w = World::with_standing_approval(&json!({ "max_runs": 1, "per_ms": 60_000 }));
    for outcome in [
        no_effect_outcome(),
        recovered_outcome(),
        no_effect_outcome(),
        inconclusive_outcome(),
    ] {
        run(&mut w, outcome);
    }
    assert_eq!(
        record(&w).suspension.unwrap().why,
        SuspensionReason::Failures
    );
    assert_eq!(w.expect_denied(w.playbook_proposal()), [L::RateLimit]);
}

#[test]
fn standing_approval_covers_no_other_target_value_or_trigger() {
    for misuse in [
        Misuse::Target,
        Misuse::Value,
        Misuse::Trigger,
        Misuse::Ended,
    ] {
        assert!(!misuse.succeeds(), "{misuse:?}");
    }
    let mut w = world();
    let mut proposal = w.playbook_proposal();
    proposal.action = memory_limit_proposal(worker()).action;
    assert!(!w.runs_unattended(proposal));
    let mut proposal = w.playbook_proposal();
    proposal.agent = AgentKind::SecOps;
    assert_eq!(w.expect_denied(proposal), [L::NotAllowed]);
    w.expect_asked(restart_proposal(worker()));
}

#[test]
fn claim_checks_trigger_expiry_and_all_that_needs_a_person() {
    let events: [Event; 8] = [
        |w| w.attest(false),
        |w| {
            w.send(&human(), w.standing_approval(&worker(), 1000));
            w.advance_ms(1000);
        },
        |w| drop(w.send(&human(), hold_command(worker(), 60_000))),
        |w| w.facts_of(&worker()).guard = Guard::ClusterDns,
        |w| w.facts_of(&worker()).tier = 1,
        |w| w.edit_policy(|policy| policy.caps = vec![cap_everywhere(Phase::Assist)]),
        |w| {
            done(
                w,
                json!({ "command": "restrict", "rule": { "cap": { "at_most": "assist" } } }),
            )
        },
        |w| cap(w, Phase::Assist),
    ];
    for (case, event) in events.into_iter().enumerate() {
        let mut w = world();
        let id = w.expect_permitted(w.playbook_proposal());
        event(&mut w);
        w.advance_and_post_facts();
        assert!(w.try_claim(w.claim_request(&id)).is_err(), "{case}");
    }
}

#[test]
fn limit_that_only_a_person_can_waive_turns_a_run_into_an_offer() {
    let mut w = World::with_standing_approval(&json!({ "action": "scale", "replicas": 6 }));
    let known = w.facts_of(&worker());
    (known.ready, known.total, known.desired) = (0, 0, 0);
    w.advance_and_post_facts();
    let id = w.expect_asked(w.playbook_proposal());
    assert_eq!(w.violated_rules(&id), [L::ReplicaCeiling]);
}

#[test]
fn unproven_trigger_needs_a_person() {
    let lose_proof: Event = |w| {
        let known = w.facts_of(&worker());
        for attested in known.triggers.values_mut() {
            attested.unproven = Some(picket_core::playbook::Unproven::Alert);
        }
        w.advance_and_post_facts();
    };
    let mut w = world();
    let id = w.expect_permitted(w.playbook_proposal());
    lose_proof(&mut w);
    assert!(w.try_claim(w.claim_request(&id)).is_err());

    let mut w = world();
    lose_proof(&mut w);
    let (id, _) = w.propose(w.playbook_proposal());
    assert_eq!(w.entry(&id).state, S::AwaitingApproval);
    assert_eq!(w.approve(&id), Reply::Done);
}

#[test]
fn approver_of_a_playbook_learns_that_the_webhook_token_is_missing() {
    let mut w = world();
    let known = w.facts_of(&worker());
    known.lacks_webhook_token = true;
    for attested in known.triggers.values_mut() {
        attested.unproven = Some(picket_core::playbook::Unproven::Alert);
    }
    w.advance_and_post_facts();
    let (id, _) = w.propose(w.playbook_proposal());
    let entry = w.entry(&id);
    assert_eq!(entry.state, S::AwaitingApproval);
    let mut reasons = entry.violations.iter().map(|violation| &violation.reason);
    assert!(reasons.any(|reason| reason.contains("no webhook token")));
}

fn cap(w: &mut World, at_most: Phase) {
    w.expect_done(&human(), cap_cluster(CLUSTER, at_most, 0).into());
}

#[test]
fn ended_standing_approval_never_comes_back() {
    let events: [Event; 8] = [
        |w| wait(w, DAY_MS),
        |w| edit(w, &json!({ "max_runs": 1 })),
        |w| drop(w.save(Policy::default())),
        |w| {
            w.stop(false);
            w.resume();
            w.send(&human(), restore_autonomy_command(w.stop_epoch()));
        },
        |w| run(w, regressed_outcome()),
        |w| {
            w.set_phase(AgentKind::Sre, Phase::Autonomous);
            w.set_phase(AgentKind::Sre, Phase::Assist);
        },
        |w| {
            cap(w, Phase::Observe);
            cap(w, Phase::Autonomous);
        },
        |w| {
            for step in ["grant_assist", "revoke_assist"] {
                let change =
                    json!({ "change": step, "cluster": CLUSTER, "stop_epoch": 0, "why": "" });
                done(w, json!({ "command": "change_access", "change": change }));
            }
        },
    ];
    for (case, event) in events.into_iter().enumerate() {
        let mut w = world();
        event(&mut w);
        edit(&mut w, &json!({}));
        let (id, _) = w.propose(w.playbook_proposal());
        assert_eq!(w.entry_state(&id), S::AwaitingApproval, "{case}");
    }
    let mut w = world();
    w.restore();
    assert_eq!(
        record(&w).approval.unwrap().ended_by,
        Some(ApprovalEnd::Restore)
    );
}

#[test]
fn standing_approval_is_for_what_the_admin_saw_and_never_for_an_error_pattern() {
    let mut w = world();
    for (service, ms, rule) in [
        (worker(), 90 * DAY_MS + 1, L::Malformed),
        (service("shop", 99), DAY_MS, L::UnknownService),
        (service("pay", 1), DAY_MS, L::NotAllowed),
    ] {
        let approval = w.standing_approval(&service, ms);
        w.expect_refused(&human(), approval, rule);
    }
    let seen = w.standing_approval(&worker(), DAY_MS);
    edit(&mut w, &json!({ "trigger": "harm", "error": "timeout" }));
    w.expect_refused(&human(), seen.clone(), L::NotAllowed);
    let approval = w.standing_approval(&worker(), DAY_MS);
    w.expect_refused(&human(), approval, L::NeedsPerson);
    edit(&mut w, &json!({}));
    w.stop(false);
    let approval = w.standing_approval(&worker(), DAY_MS);
    w.expect_refused(&human(), approval, L::Stopped);
    w.resume();
    assert_ne!(w.send(&human(), seen), Reply::Done);
}

#[test]
fn standing_approval_loosens_the_policy_and_needs_a_person() {
    let mut w = world_with_teams();
    edit(&mut w, &json!({}));
    assert!(w.state.policy().is_looser_than(&Policy::default(), w.now));
    let binding = Binding::everywhere(from_value(json!("service:ci")).unwrap(), Role::Admin);
    w.send(&human(), AccessChange::GrantRole { binding }.into());
    let token = Principal::from(User::new(UserKind::Service, "ci"));
    let command = w.standing_approval(&worker(), DAY_MS);
    for who in [token, person("shop"), person("boss"), SRE] {
        assert_ne!(w.send(&who, command.clone()), Reply::Done, "{who}");
    }
    w.expect_done(&human(), command.clone());
    let required = SecondAdmin {
        loosen_policy: true,
        ..SecondAdmin::default()
    };
    w.send(&human(), AccessChange::SetSecondAdmin { required }.into());
    assert!(matches!(
        w.send(&human(), command),
        Reply::AwaitingSecondAdmin { .. }
    ));
    for (team, is_own) in [("pay", false), ("west", false), ("shop", true)] {
        let seen = w
            .state
            .status_for(&w.state.access_of(&person(team)))
            .playbooks;
        assert_eq!(
            (seen.listed.is_empty(), seen.records.is_empty()),
            (team == "pay", !is_own)
        );
        let revoke = PlaybookStep::Revoke.into_command(NAME, &worker());
        assert_eq!(w.send(&person(team), revoke) == Reply::Done, is_own);
    }
    let seen = w.state.status_for(&w.state.access_of(&observer()));
    assert_eq!(seen.playbooks.listed, w.state.playbooks.listed);
}

#[test]
fn earlier_rule_level_stores_nothing_of_playbooks() {
    let newer = world();
    let mut w = World::at_level(RuleLevel::STEERING);
    for command in [
        w.saving_playbook(&json!({})),
        newer.standing_approval(&worker(), DAY_MS),
    ] {
        w.expect_refused(&human(), command, L::NotAllowed);
    }
    assert_eq!(w.expect_denied(newer.playbook_proposal()), [L::NotAllowed]);
    w.attest(false);
    assert!(!json!(w.state).to_string().contains("triggers"));
}
