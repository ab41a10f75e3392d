//! Actions that a person asks for.

use super::selectors::freeze_in;
use super::teams::world_with_teams;
use super::*;
use picket_core::access::{AccessChange, Binding, Role, User, UserKind};
use picket_core::action::Action;
use picket_core::preview::Preview;
use picket_core::requested::ActionRequest;
use serde_json::Value;

/// Returns a world whose policy allows requests, unless `keys` say otherwise.
fn world(keys: Value) -> World {
    let mut w = world_with_teams();
    w.set_policy_keys(&json!({ "allow_requests": true }));
    w.set_policy_keys(&keys);
    w
}

fn scale(from: u32, replicas: u32) -> ActionRequest {
    ActionRequest {
        action: Action {
            service: service("shop", 1),
            remediation: Remediation::Scale { replicas, from },
        },
        incident: None,
        why: "sale".into(),
    }
}

fn ask(w: &mut World) -> EntryId {
    match w.send(&person("shop"), scale(4, 6).into_command(0)) {
        Reply::Decided { entry, .. } => entry,
        other => panic!("{other:?}"),
    }
}

/// Also asserts that the dry run foretells the refusal.
fn refusal(w: &mut World, who: &Principal, request: ActionRequest) -> Vec<L> {
    let violations = w.state.check_request(who, &request, None).refusals;
    let command = request.into_command(w.stop_epoch());
    let reply = w.send(who, command);
    assert_eq!(reply, Reply::Refused { violations });
    refusal_rules(reply)
}

#[test]
fn request_runs_beside_an_offer_and_its_harm_is_undone_but_not_the_agents() {
    let mut w = world(json!({}));
    w.send(&human(), hold_command(service("shop", 1), 60_000));
    w.propose(restart_proposal(service("shop", 1)));
    let before = w.state.phases.clone();
    let check = w.state.check_request(&human(), &scale(4, 6), None);
    assert_eq!(check.objections[0].rule, L::Held);
    let id = ask(&mut w);
    let record = w.state.access.activity.back().unwrap();
    assert_eq!(record.subject, id.0);
    assert_eq!(record.comment, "scale east/shop/s1 from 4 to 6: sale");
    assert_eq!(refusal(&mut w, &human(), scale(4, 7)), [L::TargetBusy]);
    w.carry_out(&id);
    w.grade(&id, regressed_outcome());
    w.assert_state(&id, S::Undoing);
    assert_eq!(w.state.phases, before);
    w.reload_second_replica_from_snapshot();
}

#[test]
fn harm_after_the_grade_of_a_request_pages_and_undoes_nothing() {
    let mut w = world(json!({}));
    let id = ask(&mut w);
    w.carry_out(&id);
    w.grade(&id, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.grade(&id, regressed_outcome()), Reply::Done);
    let entry = w.entry(&id);
    assert_eq!((entry.child, entry.paging), (None, true));
}

#[test]
fn request_obeys_the_policy_the_phase_and_the_label() {
    for (keys, rule) in [
        (json!({ "allow_requests": false }), L::UserPolicy),
        (json!({ "rules": { "sre": "// none" } }), L::UserPolicy),
        (json!({ "caps": [{ "at_most": "observe" }] }), L::NotAllowed),
        (
            json!({ "freezes": [freeze_in(json!({}))] }),
            L::ChangeFreeze,
        ),
    ] {
        assert_eq!(refusal(&mut world(keys), &human(), scale(4, 6)), [rule]);
    }
    let mut w = world(json!({}));
    w.facts_of(&service("shop", 1)).protected = true;
    w.advance_and_post_facts();
    assert_eq!(refusal(&mut w, &human(), scale(4, 6)), [L::Protected]);
    let mut w = world(json!({}));
    w.set_phase(AgentKind::Sre, Phase::Observe);
    assert_eq!(refusal(&mut w, &human(), scale(4, 6)), [L::NotAllowed]);
    w.stop(false);
    assert_eq!(refusal(&mut w, &human(), scale(4, 6)), [L::Stopped]);
}

#[test]
fn request_has_one_of_three_kinds_and_never_scales_to_zero() {
    let mut w = world(json!({}));
    let mut memory = scale(4, 6);
    memory.action = more_memory(1).action;
    for (request, rule) in [
        (scale(4, 0), L::ReplicaFloor),
        (scale(4, 4), L::NotNeeded),
        (scale(2, 3), L::NotPossible),
        (scale(4, 17), L::ReplicaCeiling),
        (memory, L::NotAllowed),
    ] {
        assert_eq!(refusal(&mut w, &human(), request), [rule]);
    }
}

#[test]
fn only_a_person_who_operates_the_namespace_requests() {
    let mut w = world(json!({}));
    for subject in ["service:ci", "user:ci"] {
        let binding = Binding::everywhere(subject.parse().unwrap(), Role::Admin);
        w.expect_done(&human(), AccessChange::GrantRole { binding }.into());
    }
    let [token, chat] = [UserKind::Service, UserKind::Chat].map(|kind| User::new(kind, "ci"));
    for who in [person("reader"), person("pay"), token.into(), chat.into()] {
        assert_eq!(refusal(&mut w, &who, scale(4, 6)), [L::Role], "{who}");
    }
}

#[test]
fn agent_neither_forges_nor_withdraws_a_request() {
    let mut w = world(json!({}));
    let (entry, why) = (ask(&mut w), String::new());
    let proposal = Box::new(w.entry(&entry).proposal);
    let mut of_other = proposal.clone();
    of_other.agent = AgentKind::FinOps;
    let forged = Command::Propose { proposal: of_other };
    w.expect_refused(&FINOPS, forged, L::NotAllowed);
    for command in [
        Command::Propose { proposal },
        scale(4, 6).into_command(0),
        Command::Withdraw {
            entry,
            actuator_epoch: 0,
            why,
        },
    ] {
        w.expect_refused(&SRE, command, L::NotAllowed);
    }
}

#[test]
fn request_is_only_the_first_approval_and_waits_for_fresh_facts() {
    let mut w = world(json!({ "two_person_severities": [2] }));
    let id = ask(&mut w);
    assert_refusal(w.approve_as(&person("shop"), &id), L::NotAllowed);
    w.advance_ms(150_000);
    assert_eq!(w.approve_as(&person("mate"), &id), Reply::Done);
    assert_eq!(w.violated_rules(&id), [L::StaleFacts]);
    w.wait_ms(290_000);
    w.claim(&id);
}

#[test]
fn request_waits_five_minutes_for_fresh_facts() {
    let mut w = world(json!({}));
    w.advance_ms(20_000);
    let id = ask(&mut w);
    w.advance_ms(299_000);
    assert!(w.entry(&id).why_waiting().unwrap().contains("are late"));
    w.advance_ms(1_000);
    w.assert_state(&id, S::Expired);
}

#[test]
fn request_does_not_approve_lines_in_git_that_nobody_has_seen() {
    for (diff, next) in [("", S::Permitted), ("+replicas: 6", S::AwaitingApproval)] {
        let mut w = world(json!({}));
        w.facts_of(&service("shop", 1)).needs_preview = true;
        w.advance_and_post_facts();
        let id = ask(&mut w);
        let preview = Preview {
            diff: diff.into(),
            ..Preview::default()
        };
        w.send_preview(&id, preview);
        w.assert_state(&id, next);
        w.approve_as(&person("shop"), &id);
        w.claim(&id);
    }
}

#[test]
fn switch_needs_the_rule_level_and_cancels_requests_when_it_goes_off() {
    let mut w = world(json!({}));
    let (id, allowing) = (ask(&mut w), w.state.policy());
    assert_eq!(w.save(Policy::default()), Reply::Done);
    w.assert_state(&id, S::Cancelled);
    w.set_level(RuleLevel::SELECTORS);
    assert_refusal(w.save(allowing), L::NotAllowed);
}
