//! Bindings, second approvers, second admins, and the record of what users did. The table of
//! commands and roles is in the coordinator's own tests.

use super::autonomy_samples::{restore_autonomy_command, set_gate_command};
use super::*;
use picket_core::access::{
    AccessChange, AdminRequest, Binding, Confirmed, Role, SecondAdmin, User, UserKind,
};
use picket_core::action::Digest;
use picket_core::scope::Scope;

fn user(name: &str) -> Principal {
    User::new(UserKind::Person, name).into()
}

fn chat(name: &str) -> Principal {
    User::new(UserKind::Chat, name).into()
}

fn confirming(name: &str, id: &str, digest: &Digest) -> Principal {
    let confirmed = Confirmed {
        id: id.to_owned(),
        digest: digest.clone(),
    };
    let user = User {
        confirmed: Some(confirmed),
        ..User::new(UserKind::Person, name)
    };
    user.into()
}

fn binding(subject: &str, role: Role) -> Binding {
    Binding::everywhere(subject.parse().unwrap(), role)
}

fn grant(subject: &str, role: Role) -> Command {
    let binding = binding(subject, role);
    AccessChange::GrantRole { binding }.into()
}

fn revoke(subject: &str, role: Role) -> Command {
    let binding = binding(subject, role);
    AccessChange::RevokeRole { binding }.into()
}

fn world_with_admins(two_person_severities: &[u8]) -> World {
    let mut w = World::in_phase_with(Phase::Assist, |settings| {
        settings.two_person_severities = two_person_severities.to_vec()
    });
    for subject in ["user:kim", "user:ada", "user:lee"] {
        w.expect_done(&human(), grant(subject, Role::Admin));
    }
    w
}

#[test]
fn second_approval_needs_another_person_and_another_process() {
    let waiting = || {
        let mut w = world_with_admins(&[3]);
        let (id, _) = w.propose(more_memory(1));
        (w, id)
    };
    let (w, id) = waiting();
    let (digest, another) = (w.entry(&id).digest, Digest::of(b"another"));
    let lee = confirming("lee", id.as_str(), &digest);
    let ada = confirming("ada", id.as_str(), &digest);
    let lee_for_other_digest = confirming("lee", id.as_str(), &another);
    let lee_for_other_entry = confirming("lee", "act-0-00000009", &digest);
    for (first, second, refusal) in [
        (user("ada"), lee.clone(), None),
        (chat("ada"), lee, None),
        (user("ada"), chat("lee"), None),
        (user("ada"), human(), None),
        (user("ada"), user("lee"), Some(L::Unconfirmed)),
        (human(), user("lee"), Some(L::Unconfirmed)),
        (user("ada"), lee_for_other_digest, Some(L::Unconfirmed)),
        (user("ada"), lee_for_other_entry, Some(L::Unconfirmed)),
        (chat("ada"), chat("lee"), Some(L::NotAllowed)),
        (chat("ada"), ada, Some(L::NotAllowed)),
        (user("kim"), human(), Some(L::NotAllowed)),
    ] {
        let (mut w, id) = waiting();
        w.approve_as(&first, &id);
        let reply = w.approve_as(&second, &id);
        let is_approved = w.entry_state(&id) == S::Approved;
        assert_eq!(is_approved, refusal.is_none(), "{first}, then {second}");
        if let Some(rule) = refusal {
            assert_eq!(refusal_rules(reply), [rule], "{first}, then {second}");
        }
    }
}

#[test]
fn unconfirmed_pair_does_not_count_as_two_after_the_rule_was_off() {
    let mut w = world_with_admins(&[3]);
    let (id, _) = w.propose(more_memory(1));
    w.approve_as(&user("ada"), &id);
    w.edit_policy(|policy| policy.two_person_severities.clear());
    assert_eq!(w.approve_as(&user("lee"), &id), Reply::Done);
    assert_eq!(w.entry(&id).first_approved_by, None);
}

#[test]
fn admin_cannot_give_up_their_own_role() {
    let mut w = World::new();
    for own in [
        grant("human:kim", Role::Viewer),
        revoke("human:kim", Role::Admin),
    ] {
        w.expect_refused(&human(), own, L::NotAllowed);
    }
    w.expect_done(&human(), grant("user:ada", Role::Admin));
    w.expect_done(&user("ada"), revoke("human:kim", Role::Admin));
    w.expect_refused(&human(), STOP, L::Role);
    let own = revoke("user:ada", Role::Admin);
    w.expect_refused(&user("ada"), own, L::NotAllowed);
}

#[test]
fn pattern_in_a_scope_is_refused() {
    let mut binding = binding("user:ada", Role::Viewer);
    binding.scope.namespaces.insert("shop-*".to_owned());
    let reply = World::new().send(&human(), AccessChange::GrantRole { binding }.into());
    assert_refusal(reply, L::Malformed);
}

#[test]
fn sign_in_process_names_only_the_first_admin() {
    let first = |name: &str| Command::from(AccessChange::GrantFirstAdmin { name: name.into() });
    let mut w = World::new();
    for other in [Principal::Dashboard, Principal::Notifier, user("ada")] {
        w.expect_refused(&other, first("ada"), L::NotAllowed);
    }
    assert!(w.state.roles().needs_first_admin);
    for _ in 0..2 {
        w.expect_done(&Principal::SignIn, first("ada"));
    }
    assert_eq!(w.state.access_of(&user("ada")).role(), Some(Role::Admin));
    w.expect_done(&human(), revoke("user:ada", Role::Admin));
    for name in ["ada", "lee"] {
        w.expect_refused(&Principal::SignIn, first(name), L::NotAllowed);
    }
}

fn world_with_second_admin() -> World {
    let mut w = world_with_admins(&[]);
    let required = SecondAdmin {
        loosen_policy: true,
        grant_role: true,
        raise_phase: true,
    };
    let command = AccessChange::SetSecondAdmin { required }.into();
    w.expect_done(&human(), command);
    w
}

fn request(w: &mut World, command: Command) -> AdminRequest {
    let reply = w.send(&user("ada"), command);
    let waiting = w.state.roles().requests.pop().expect("a request waits");
    let request = waiting.id.clone();
    assert_eq!(reply, Reply::AwaitingSecondAdmin { request });
    waiting
}

fn confirm(request: &AdminRequest) -> Command {
    let (digest, request) = (request.digest.clone(), request.id.clone());
    AccessChange::ConfirmRequest { request, digest }.into()
}

fn set_actions_per_hour(w: &World, count: u32) -> Command {
    w.policy_change(|policy| policy.limits.max_actions_per_hour = count)
}

fn set_phase(phase: Phase) -> Command {
    phase_command(AgentKind::Sre, phase, 0)
}

#[test]
fn change_takes_effect_only_when_a_second_admin_confirms_it() {
    let effects = |w: &World| {
        let roles = w.state.roles();
        let phase = w.state.status().phases[&AgentKind::Sre].state.clone();
        (roles.bindings, roles.second_admin, phase, w.state.policy())
    };
    let required = SecondAdmin::default();
    for command in [
        set_gate_command(&World::new(), None, Some(99)),
        grant("group:ops", Role::Viewer),
        set_actions_per_hour(&World::new(), 100),
        set_phase(Phase::Autonomous),
        grant_assist(CLUSTER, None, 0).into(),
        AccessChange::SetSecondAdmin { required }.into(),
    ] {
        let mut w = world_with_second_admin();
        let before = effects(&w);
        let asked = request(&mut w, command.clone());
        assert_eq!(request(&mut w, command), asked, "it should wait only once");
        for (who, rule) in [
            (confirming("ada", &asked.id, &asked.digest), L::NotAllowed),
            (user("lee"), L::Unconfirmed),
            (chat("lee"), L::Role),
        ] {
            w.expect_refused(&who, confirm(&asked), rule);
        }
        assert_eq!(effects(&w), before, "{}", asked.summary());
        w.reload_second_replica_from_snapshot();
        let lee = confirming("lee", &asked.id, &asked.digest);
        w.expect_done(&lee, confirm(&asked));
        assert_ne!(effects(&w), before, "{}", asked.summary());
        w.expect_refused(&lee, confirm(&asked), L::NotAllowed);
    }
}

#[test]
fn restoring_what_stop_took_needs_a_second_admin_and_is_recorded() {
    let mut w = world_with_second_admin();
    let before = w.state.status().held_autonomy();
    w.stop(false);
    w.resume();
    let command = restore_autonomy_command(w.stop_epoch());
    let asked = request(&mut w, command);
    assert_eq!(w.state.status().held_autonomy(), []);
    let record = w
        .state
        .activity(0, &w.state.access_of(&human()))
        .pop()
        .unwrap();
    assert_eq!(record.kind, "restore_autonomy");
    assert!(record.comment.contains("sre's phase Assist"), "{record:?}");
    let lee = confirming("lee", &asked.id, &asked.digest);
    w.expect_done(&lee, confirm(&asked));
    assert_eq!(w.state.status().held_autonomy(), before);
}

#[test]
fn gate_below_a_configured_threshold_needs_a_second_admin() {
    let mut w = world_with_second_admin();
    w.edit_state(|state| state.settings.gate.accuracy_threshold = 0.97);
    let command = set_gate_command(&w, Some(0.95), None);
    request(&mut w, command);
}

#[test]
fn caution_needs_no_second_admin_and_a_hopeless_change_does_not_wait() {
    let mut w = world_with_second_admin();
    let tighter = set_actions_per_hour(&w, 10);
    for command in [
        tighter,
        set_phase(Phase::Observe),
        revoke("user:lee", Role::Admin),
    ] {
        w.expect_done(&user("ada"), command);
    }
    w.stop(false);
    w.expect_refused(&user("ada"), set_phase(Phase::Assist), L::Stopped);
}

#[test]
fn request_is_void_once_what_it_rested_on_has_changed() {
    let changes: [fn(&mut World, &AdminRequest); 5] = [
        |w, _| w.advance_ms(24 * 3_600_000),
        |w, _| w.stop(false),
        |w, _| w.expect_done(&human(), revoke("user:ada", Role::Admin)),
        |w, asked| {
            let request = asked.id.clone();
            let reject = AccessChange::RejectRequest { request };
            w.expect_done(&human(), reject.into());
        },
        |w, _| w.restore(),
    ];
    for change in changes {
        let mut w = world_with_second_admin();
        let asked = request(&mut w, set_phase(Phase::Autonomous));
        change(&mut w, &asked);
        let reply = w.send(&human(), confirm(&asked));
        assert!(matches!(reply, Reply::Refused { .. }), "{reply:?}");
        assert_eq!(w.state.roles().requests, []);
    }
}

#[test]
fn commands_are_recorded_under_the_name_of_their_user() {
    let mut w = world_with_admins(&[]);
    let everything = w.state.access_of(&Principal::Recorder);
    let after = w.state.activity(0, &everything).last().unwrap().number;
    let commands = w.state.roles().certificates["kim"].commands;
    let (id, _) = w.propose(more_memory(1));
    w.approve_as(&user("stranger"), &id);
    w.approve_as(&user("ada"), &id);
    w.approve_as(&chat("lee"), &id);
    w.advance_ms(1_000);
    w.stop(false);
    let activity = w.state.activity(after, &everything);
    let lines = activity.iter();
    let lines: Vec<_> = lines
        .map(|one| format!("{} {} {} {}", one.by, one.kind, one.subject, one.result))
        .collect();
    assert_eq!(
        lines,
        [
            format!("user:ada approve {id} done"),
            format!("chat:lee approve {id} refused"),
            "human:kim stop  done".to_owned(),
        ]
    );
    let used = w.state.roles().certificates["kim"];
    assert_eq!((used.commands, used.last_at), (commands + 1, w.now));
}

fn world_with_reader_of_shop() -> World {
    let mut w = World::new();
    let mut binding = binding("user:ada", Role::Viewer);
    binding.scope.namespaces.insert("shop".to_owned());
    w.send(&human(), AccessChange::GrantRole { binding }.into());
    w
}

#[test]
fn reader_of_one_namespace_does_not_learn_who_depends_on_it() {
    let mut w = world_with_reader_of_shop();
    let known = w.facts_of(&service("shop", 1));
    known.namespaces_touched.push("payroll".to_owned());
    w.advance_and_post_facts();
    let rules = w.expect_denied(quarantine_proposal(service("shop", 1)));
    assert!(rules.contains(&L::BlastRadius), "{rules:?}");
    let text = |who: &Principal| {
        let entries = w.state.entries_for(9, &w.state.access_of(who));
        assert_eq!(entries.len(), 1);
        serde_json::to_string(&entries).unwrap()
    };
    assert!(text(&human()).contains("payroll"));
    assert!(!text(&user("ada")).contains("payroll"));
}

#[test]
fn reader_of_one_namespace_reads_no_diagnosis_of_another_teams_workload() {
    let mut w = world_with_reader_of_shop();
    let ledger = picket_core::ids::ServiceId::new(CLUSTER, "pay", "ledger");
    let known = w.facts.services[&service("pay", 1)].clone();
    w.facts.services.insert(ledger, known);
    w.advance_and_post_facts();
    for (n, sentence) in [
        (1, "s1 leaks"),
        (2, "s2 waits for ledger. It logs: overdrawn"),
    ] {
        let mut proposal = more_memory(n);
        proposal.sentence = sentence.to_owned();
        w.propose(proposal);
    }
    for (who, is_shown) in [(human(), true), (user("ada"), false)] {
        let access = w.state.access_of(&who);
        let key = ed25519_dalek::SigningKey::from_bytes(&[1; 32]);
        let mut page = crate::build_watch_page(&w.state, 0, 100, &key);
        w.state.filter_page(&access, &mut page);
        for text in [
            format!("{:?}", w.state.entries_for(9, &access)),
            format!("{page:?}"),
        ] {
            assert!(text.contains("s1 leaks"), "{text}");
            for foreign in ["ledger", "overdrawn"] {
                assert_eq!(text.contains(foreign), is_shown, "{text}");
            }
        }
    }
}

#[test]
fn seventh_level_knows_no_roles() {
    let mut w = World::at_level(RuleLevel(7));
    let before = w.state.access.clone();
    let election = acquire_command(vec![Scope::election(&SRE)], 60_000);
    let forget = Command::ForgetAnswers { requests: vec![] };
    for (who, command) in [
        (human(), grant("user:ada", Role::Admin)),
        (user("ada"), STOP),
        (Principal::Notifier, forget),
        (SRE, election),
    ] {
        w.expect_refused(&who, command, L::NotAllowed);
    }
    w.stop(false);
    assert_eq!(w.state.access, before);
}

#[test]
fn restore_revives_no_role_before_an_admin_confirms_it() {
    for level in [RuleLevel::SUGGESTIONS, RuleLevel::NEWEST] {
        let mut w = World::new();
        w.replace_state(State::new(demo_settings()));
        w.raise_level(level);
        // No certificate of this mesh is an admin any more.
        w.send(&human(), grant("user:ada", Role::Admin));
        w.send(&human(), grant("user:lee", Role::Admin));
        let narrow = grant("human:kim", Role::Viewer);
        w.expect_done(&user("ada"), narrow);
        w.restore();
        w.raise_level(RuleLevel::NEWEST);
        let roles = |w: &World| {
            [user("ada"), user("lee"), human()].map(|who| w.state.access_of(&who).role())
        };
        assert_eq!(roles(&w), [None, None, Some(Role::Admin)]);
        let confirm = || Command::from(AccessChange::ConfirmRestoredAccess);
        w.expect_refused(&user("lee"), confirm(), L::Role);
        w.advance_ms(24 * 3_600_000);
        assert_refusal(w.resume(), L::Restoring);

        w.expect_done(&human(), revoke("user:lee", Role::Admin));
        w.expect_done(&human(), confirm());
        assert_eq!(roles(&w), [Some(Role::Admin), None, Some(Role::Viewer)]);
        let stop_epoch = w.stop_epoch();
        w.expect_done(&user("ada"), Command::Resume { stop_epoch });
    }
}
