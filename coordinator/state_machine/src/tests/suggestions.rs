//! Actions that a language model suggests.

use super::selectors::freeze_in;
use super::suggestion_samples::*;
use super::*;
use picket_core::access::{AccessChange, Confirmed, User, UserKind};
use picket_core::action::Remediation::{self, RolloutRestart};
use picket_core::preview::{Preview, PullRequestPreview};
use picket_core::suggested::SuggestionRequest;

fn world() -> World {
    World::with_suggestions(&json!({}))
}

fn restart(n: usize) -> SuggestionRequest {
    suggestion(n, RolloutRestart)
}

const fn scale(from: u32, replicas: u32) -> Remediation {
    Remediation::Scale { replicas, from }
}

fn memory(mebibytes: u64) -> Remediation {
    Remediation::SetMemoryLimit {
        container: "app".into(),
        limit_bytes: mebibytes << 20,
    }
}

/// Returns a person who has confirmed the entry at sign-in.
fn confirming(w: &World, name: &str, id: &EntryId) -> Principal {
    let confirmed = Some(Confirmed {
        id: id.to_string(),
        digest: w.entry(id).digest,
    });
    User {
        confirmed,
        ..User::new(UserKind::Person, name)
    }
    .into()
}

/// Also asserts that the dry run foretells the refusal.
#[track_caller]
fn assert_refused_to(w: &mut World, who: &Principal, sent: SuggestionRequest, why: &str) {
    let violations = w.state.check_suggestion(who, &sent, None).refusals;
    assert!(
        violations.iter().any(|v| v.reason.contains(why)),
        "{violations:?}"
    );
    assert_eq!(
        w.send(who, sent.into_command()),
        Reply::Refused { violations }
    );
}

#[track_caller]
fn assert_refused(w: &mut World, sent: SuggestionRequest, why: &str) {
    assert_refused_to(w, &assistant(), sent, why);
}

fn carry_out(w: &mut World, id: &EntryId) {
    assert_eq!(w.approve(id), Reply::Done);
    w.carry_out(id);
}

#[test]
fn only_a_confirmed_person_approves_and_two_are_two() {
    let mut w = World::with_suggestions(&json!({ "two_person_severities": [2] }));
    let id = w.suggest_and_preview(1, RolloutRestart);
    assert_eq!(w.entry(&id).first_approved_by, None);
    assert_refusal(w.approve_as(&assistant(), &id), L::NotAllowed);
    let login = User::new(UserKind::Person, "kim").into();
    assert_refusal(w.approve_as(&login, &id), L::Unconfirmed);
    let [kim, lee] = ["kim", "lee"].map(|name| confirming(&w, name, &id));
    w.approve_as(&kim, &id);
    w.approve_as(&kim, &id);
    w.assert_state(&id, S::AwaitingApproval);
    w.approve_as(&lee, &id);
    w.claim(&id);
    w.reload_second_replica_from_snapshot();
}

#[test]
fn a_model_sends_nothing_else_and_nobody_else_suggests() {
    let mut w = world();
    let request = restart(1).request.into_command(0);
    let hold = hold_command(service("shop", 1), 60_000);
    for command in [request, hold, STOP, Command::Register] {
        w.expect_refused(&assistant(), command, L::NotAllowed);
    }
    w.edit_state(|state| state.settings.demonstration = false);
    let users = [UserKind::Person, UserKind::Service, UserKind::Chat]
        .map(|kind| User::new(kind, "kim").into());
    for who in users.into_iter().chain([human(), FINOPS]) {
        assert_refused_to(&mut w, &who, restart(1), "--suggest");
    }
    let mut foreign = restart(1);
    foreign.request.action.service = service("pay", 1);
    assert_refused(&mut w, foreign, "role");
    let binding = operator_of_shop("kim");
    w.send(&human(), AccessChange::RevokeRole { binding }.into());
    assert_refused(&mut w, restart(1), "role");
}

#[test]
fn the_policy_applies_and_requests_do_not_switch_suggestions_on() {
    for (keys, why) in [
        (
            json!({ "allow_suggestions": false, "allow_requests": true }),
            "allow_suggestions",
        ),
        (json!({ "rules": { "sre": "// none" } }), "rules"),
        (json!({ "caps": [{ "at_most": "observe" }] }), "Observe"),
        (json!({ "freezes": [freeze_in(json!({}))] }), "freeze"),
    ] {
        let mut w = World::with_suggestions(&keys);
        assert_refused(&mut w, restart(1), why);
    }
    let mut w = world();
    w.stop(false);
    assert_refused(&mut w, restart(1), "STOP");
}

#[test]
fn amounts_only_rise_and_at_most_fourfold_in_a_day() {
    let mut w = world();
    let lower = requests_proposal(service("shop", 1), &[(200, 100)])
        .action
        .remediation;
    let resize = resize_proposal(service("shop", 1)).action.remediation;
    for (remediation, why) in [
        (scale(4, 3), "only raise"),
        (scale(2, 3), "only raise"),
        (memory(99), "only raise"),
        (lower, "only raise"),
        (memory(401), "here to 400Mi"),
        (resize, "cannot be suggested"),
    ] {
        assert_refused(&mut w, suggestion(1, remediation), why);
    }
    let id = w.suggest_and_preview(1, memory(300));
    carry_out(&mut w, &id);
    w.grade(&id, recovered_outcome());
    let known = w.facts_of(&service("shop", 1));
    known.memory_limits.insert("app".into(), 300 << 20);
    w.advance_and_post_facts();
    assert_refused(&mut w, suggestion(1, memory(600)), "here to 400Mi");
    w.wait_ms(86_400_000);
    let check = w
        .state
        .check_suggestion(&assistant(), &suggestion(1, memory(600)), None);
    assert_eq!(check.refusals, []);
}

#[test]
fn a_suggestion_blocks_nothing_and_ends_with_the_harm_or_the_switch() {
    let mut w = World::with_suggestions(&json!({ "allow_requests": true }));
    let ids = [1, 2, 3].map(|n| w.suggest_and_preview(n, scale(4, 6)));
    assert_refused(&mut w, restart(1), "still open");
    let request = restart(2).request;
    assert_eq!(w.state.check_request(&human(), &request, None).refusals, []);
    w.expect_permitted(more_memory(1));
    w.facts_of(&service("shop", 2)).is_harmed = false;
    w.advance_and_post_facts();
    let why = w.entry(&ids[1]).why_not_done().unwrap();
    assert!(why.contains("stopped failing"), "{why}");
    assert_refused(&mut w, restart(2), "nor a caller failing");
    w.assert_state(&ids[2], S::AwaitingApproval);
    w.set_policy_keys(&json!({ "allow_suggestions": false }));
    w.assert_state(&ids[2], S::Cancelled);
}

#[test]
fn denials_bind_all_models_and_three_suspend_the_owner() {
    let mut w = world();
    let waiting = w.suggest_and_preview(9, RolloutRestart);
    for n in 1..=3 {
        let id = w.suggest_and_preview(n, RolloutRestart);
        assert_eq!(w.deny(&id), Reply::Done);
    }
    w.assert_state(&waiting, S::Cancelled);
    let other_token = User::new(UserKind::Model, "kim/other").into();
    assert_refused_to(&mut w, &other_token, restart(4), "suspended");
    assert_refused_to(&mut w, &SRE, restart(1), "denied");
    let named = by_model(restart_proposal(service("shop", 1)));
    assert_eq!(w.expect_denied(named), [L::DeniedBefore]);
    let resume = Command::ResumeSuggester {
        owner: "user:kim".into(),
    };
    let kim = User::new(UserKind::Person, "kim").into();
    w.expect_refused(&kim, resume.clone(), L::Role);
    w.expect_done(&human(), resume);
    w.suggest(4, RolloutRestart);
    assert_refused_to(
        &mut w,
        &other_token,
        restart(5),
        "5 suggestions within an hour",
    );
    // The agent's own diagnosis is not bound.
    w.expect_permitted(restart_proposal(service("shop", 2)));
}

#[test]
fn harm_is_undone_and_counts_against_the_model_alone() {
    let mut w = world();
    let before = w.state.phases.clone();
    let id = w.suggest_and_preview(1, scale(4, 6));
    carry_out(&mut w, &id);
    w.grade(&id, regressed_outcome());
    w.assert_state(&id, S::Undoing);
    assert_eq!(w.state.phases, before);
    let all = w.state.status().suggestions;
    let record = &all.records[0];
    assert_eq!(record.by.to_string(), "assistant of user:kim");
    assert_eq!((record.suggested, record.approved), (1, 1));
    assert_eq!((record.helped, record.harmed), (0, 1));
    assert!(all.suspended["user:kim"].has_harmed);
    let lee = w
        .state
        .access_of(&User::new(UserKind::Person, "lee").into());
    assert_eq!(w.state.status_for(&lee).suggestions.records, []);
}

#[test]
fn a_pull_request_opens_only_after_the_approval_and_gets_no_permit() {
    let request = PullRequestPreview {
        url: "https://git.example/1".into(),
        number: 1,
        repository: "shop".into(),
        branch: "main".into(),
        receipt: picket_core::outcome::Receipt::default(),
        merged_by: None,
    };
    // Without a pull request, the second preview shows a change that nobody has approved.
    for request in [Some(request), None] {
        let mut w = world();
        let id = w.suggest(1, scale(4, 6));
        let preview = Preview {
            opens_request: true,
            ..Preview::default()
        };
        w.send_preview(&id, preview);
        assert!(w.entry(&id).is_only_suggested());
        w.approve(&id);
        w.advance_and_post_facts();
        assert!(w.entry(&id).awaits_preview() && !w.entry(&id).is_only_suggested());
        let is_opened = request.is_some();
        let preview = Preview {
            request,
            ..Preview::default()
        };
        w.send_preview(&id, preview);
        w.assert_state(&id, S::AwaitingApproval);
        assert_eq!(w.entry(&id).approved_by.is_some(), is_opened);
    }
}

fn declaration(epoch: u64) -> Command {
    let abilities = ["suggestions".to_owned()].into();
    Command::DeclareAbilities { epoch, abilities }
}

#[test]
fn suggestion_outlasts_a_restart_of_the_actuator_which_may_still_declare() {
    let mut w = world();
    let waiting = w.suggest(1, RolloutRestart);
    w.actuator = w.register(&actuator());
    w.expect_done(&actuator(), declaration(w.actuator));
    w.assert_state(&waiting, S::Queued);
}

#[test]
fn older_coordinators_observers_and_actuators_get_no_suggestion() {
    let mut w = world();
    w.set_level(RuleLevel::SUGGESTIONS);
    w.send(&observer(), declaration(w.observer));
    w.send(&actuator(), declaration(w.actuator));
    let waiting = w.suggest(1, RolloutRestart);
    let old_epoch = w.actuator;
    w.register(&actuator());
    w.assert_state(&waiting, S::Cancelled);
    w.expect_refused(&actuator(), declaration(old_epoch), L::NotAllowed);
    assert_refused(&mut w, restart(1), "the actuator of east");
    w.register(&observer());
    assert_refused(&mut w, restart(1), "the observer of east");

    let policy = Box::new(w.state.policy());
    w.set_level(RuleLevel::LASTING_APPROVALS);
    assert_refused(&mut w, restart(1), "upgraded");
    for (who, command) in [
        (human(), Command::SetPolicy { policy }),
        (assistant(), Command::Tick),
    ] {
        w.expect_refused(&who, command, L::NotAllowed);
    }
}
