//! Acknowledgements, notes, mutes and second offers.

use super::teams::world_with_teams;
use super::*;
use crate::steering::{MUTES_PER_USER_MAX, PAGE_SETTINGS_PER_NAMESPACE_MAX, REMARKS_MAX, steer};
use picket_core::ledger::Obstacle;
use picket_core::steering::{IncidentRef, MuteRequest, MutedPages, Steering, SteeringStep as Step};
use serde_json::from_value;

fn incident(id: &str, namespace: &str) -> IncidentRef {
    IncidentRef {
        id: id.into(),
        service: service(namespace, 1),
        agent: AgentKind::Sre,
    }
}

fn mute(namespaces: &[&str], duration_ms: i64, why: &str) -> Command {
    let pages = MutedPages::Workloads(from_value(json!({ "namespaces": namespaces })).unwrap());
    Step::Mute(MuteRequest {
        pages,
        duration_ms,
        why: why.into(),
    })
    .into()
}

fn shown_to(w: &World, name: &str) -> Steering {
    w.state
        .status_for(&w.state.access_of(&person(name)))
        .steering
}

#[test]
fn mute_stays_in_its_authors_scope_and_expires() {
    let mut w = world_with_teams();
    w.expect_done(&person("shop"), mute(&["*"], 60_000, "test"));
    w.reload_second_replica_from_snapshot();
    let (all, now) = (shown_to(&w, "kim"), w.now);
    for (namespace, ms, is_muted) in [
        ("shop", 0, true),
        ("pay", 0, false),
        ("shop", 60_000, false),
    ] {
        let found = all
            .mutes_of(&incident("a", namespace), now, None, now.plus_ms(ms))
            .max_by_key(|mute| mute.until);
        assert_eq!(found.is_some(), is_muted, "{namespace} after {ms} ms");
    }
    assert!(shown_to(&w, "pay").is_empty());
    let hub = w.state.status_for(&w.state.access_of(&Principal::Hub));
    let found = hub
        .steering
        .mutes_of(&incident("a", "shop"), now, None, now)
        .max_by_key(|mute| mute.until);
    assert_eq!(found.unwrap().why, "");
    w.expect_permitted(restart_proposal(service("shop", 1)));
    w.advance_ms(60_000);
    assert!(shown_to(&w, "kim").is_empty());
}

#[test]
fn team_sees_its_part_of_a_wider_mute_and_cannot_end_it() {
    let mut w = world_with_teams();
    w.send(&human(), mute(&["shop", "pay"], 60_000, "test"));
    let shown = shown_to(&w, "shop").mutes.remove(0);
    assert_eq!(shown.pages.to_string(), "namespaces shop, (hidden)");
    assert!(!shown.may_end(&w.state.access_of(&person("shop"))));
    let end = Command::from(Step::Unmute { id: shown.id });
    w.expect_refused(&person("shop"), end.clone(), L::Role);
    w.expect_done(&human(), end);
    assert!(shown_to(&w, "shop").is_empty());
}

#[test]
fn mute_needs_a_reason_an_expiry_the_role_and_room() {
    let mut w = world_with_teams();
    for n in (0..MUTES_PER_USER_MAX).chain([0]) {
        let name = format!("n{n}");
        w.expect_done(&human(), mute(&[&name], 1000, "test"));
    }
    for (name, command, rule) in [
        ("shop", mute(&[], 1000, " "), L::Malformed),
        ("shop", mute(&[], 0, "test"), L::Malformed),
        ("shop", mute(&[], i64::MAX, "test"), L::Malformed),
        ("shop", mute(&["a,b"], 1000, "test"), L::Malformed),
        ("shop", mute(&["shop", "pay"], 1000, "test"), L::Role),
        ("reader", mute(&[], 1000, "test"), L::Role),
        ("kim", mute(&[], 1000, "test"), L::Capacity),
    ] {
        w.expect_refused(&person(name), command, rule);
    }
}

fn not_needed(namespace: &str, alert: &str, stake: &str) -> Command {
    let rule = json!({ "signs": [{ "alert": alert }], "stake": stake, "pages": "never" });
    Step::JudgePage {
        incident: incident("a", namespace),
        is_needed: false,
        change: from_value(json!({ "save": rule })).unwrap(),
        why: "known".into(),
    }
    .into()
}

#[test]
fn page_setting_belongs_to_its_namespace_outlasts_the_policy_and_is_audited() {
    let mut w = world_with_teams();
    for (name, stake, rule) in [
        ("pay", "fault", L::Role),
        ("reader", "fault", L::Role),
        ("shop", "outage", L::Malformed),
    ] {
        w.expect_refused(&person(name), not_needed("shop", "Slow", stake), rule);
    }
    let policy = w.state.policy();
    let saving = not_needed("shop", "Slow", "fault");
    w.expect_done(&person("shop"), saving);
    assert_eq!(w.state.policy(), policy);
    w.edit_policy(|policy| policy.file = Some("values.yaml".into()));
    w.reload_second_replica_from_snapshot();
    assert!(shown_to(&w, "pay").is_empty());

    let setting = shown_to(&w, "shop").page_settings.remove(0);
    let end = Command::from(Step::EndPageSetting {
        id: setting.id.clone(),
    });
    w.expect_refused(&person("pay"), end.clone(), L::Role);
    w.expect_done(&person("shop"), end);
    assert!(shown_to(&w, "shop").is_empty());
    let mut audit = w.state.activity(0, &w.state.access_of(&person("shop")));
    audit.retain(|record| record.result == "done" && record.kind.contains("page"));
    let audit = Vec::from_iter(
        audit
            .into_iter()
            .map(|record| (record.kind, record.comment)),
    );
    let expected = [
        ("page_not_needed".to_owned(), format!("{setting}. known")),
        ("end_page_setting".to_owned(), setting.to_string()),
    ];
    assert_eq!(audit, expected);
}

#[test]
fn full_namespace_leaves_room_for_the_page_settings_of_others() {
    let mut w = world_with_teams();
    for n in (0..PAGE_SETTINGS_PER_NAMESPACE_MAX).chain([0]) {
        let saving = not_needed("shop", &format!("A{n}"), "fault");
        w.expect_done(&person("shop"), saving);
    }
    w.expect_refused(
        &person("shop"),
        not_needed("shop", "Slow", "fault"),
        L::Capacity,
    );
    let reply = w.send(&person("pay"), not_needed("pay", "Slow", "fault"));
    assert_eq!(reply, Reply::Done);
}

#[test]
fn acknowledgement_and_mute_follow_the_harm_to_a_new_id() {
    let mut w = world_with_teams();
    let request = MuteRequest {
        pages: MutedPages::Incident(incident("a", "shop")),
        duration_ms: 60_000,
        why: "known".into(),
    };
    for step in [
        Step::Acknowledge {
            incident: incident("a", "shop"),
        },
        Step::Mute(request),
    ] {
        w.expect_refused(&person("pay"), step.clone().into(), L::Role);
        w.expect_done(&person("shop"), step.into());
    }
    assert!(shown_to(&w, "pay").is_empty());
    let all = shown_to(&w, "reader");
    for (id, namespace, onset_ms, applies) in [
        ("a", "shop", 1, true),
        ("b", "shop", -1, true),
        ("b", "shop", 1, false),
        ("a", "pay", -1, false),
    ] {
        let (other, onset) = (incident(id, namespace), w.now.plus_ms(onset_ms));
        assert_eq!(all.acknowledgement_of(&other, onset).is_some(), applies);
        assert_eq!(
            all.mutes_of(&other, onset, None, w.now).next().is_some(),
            applies
        );
    }
}

#[test]
fn note_is_audited_whole_and_no_other_user_displaces_it() {
    let mut w = world_with_teams();
    let note = |namespace: &str, text: &str| Step::Note {
        incident: incident("a", namespace),
        text: text.into(),
    };
    let text = "é".repeat(2000);
    w.expect_done(&person("shop"), note("shop", &text).into());
    assert_eq!(w.state.access.activity.back().unwrap().comment, text);
    w.reload_second_replica_from_snapshot();
    for _ in 0..REMARKS_MAX {
        steer(&mut w.state, &person("pay"), &note("pay", "again"));
    }
    assert_eq!(w.state.steering.notes.kept.len(), REMARKS_MAX);
    let notes = w.state.notes_for(&w.state.access_of(&person("reader")));
    assert_eq!((notes.kept.len(), notes.dropped_until), (1, Some(w.now)));
}

#[test]
fn denial_holds_until_a_person_of_its_namespace_asks_again() {
    let mut w = world_with_teams();
    let restart = restart_proposal(service("shop", 1));
    let id = w.propose(by_model(restart.clone())).0;
    w.deny(&id);
    for team in ["pay", "shop"] {
        assert_eq!(w.expect_denied(restart.clone()), [L::DeniedBefore]);
        let incident = incident("inc-s1", team);
        w.expect_done(&person(team), Step::AskAgain { incident }.into());
    }
    let at = shown_to(&w, "shop").asked_again_at(&incident("inc-s1", "shop"), w.now);
    assert_eq!(at, Some(w.now));
    w.expect_asked(restart);
}

#[test]
fn what_stop_cancelled_needs_one_approval_under_any_incident_id() {
    let mut w = World::new();
    let mut restart = restart_proposal(service("shop", 1));
    let id = w.expect_permitted(restart.clone());
    w.stop(false);
    assert_eq!(w.entry(&id).obstacle, Some(Obstacle::Stop));
    w.raise_fence();
    w.resume();
    let (id, _) = w.propose(restart.clone());
    assert_eq!(w.entry(&id).obstacle, Some(Obstacle::Observe));
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    w.advance_and_post_facts();
    restart.incident = "renamed".into();
    let id = w.expect_asked(restart);
    w.approve(&id);
    w.refresh(&id);
    w.claim(&id);
    assert!(w.state.steering.is_empty());
}
