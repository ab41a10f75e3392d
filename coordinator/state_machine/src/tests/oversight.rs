//! Tests for idle and read-only clusters, the spelling of addresses, and notes about users.

use super::*;
use picket_core::access::{AccessChange, Binding, Role, User, UserKind, UserNote};
use picket_core::ids::ClusterName;

#[test]
fn old_facts_that_keep_arriving_restart_no_warm_up_and_permit_nothing() {
    let mut w = World::new();
    let cluster = w.facts.cluster.clone();
    let since = |w: &World| w.state.clusters[&cluster].recent.watched_since;
    let (began, mut facts) = (since(&w), w.state.clusters[&cluster].facts.clone().unwrap());
    for _ in 0..24 {
        w.advance_ms(5_000);
        facts.seq += 1;
        w.expect_done(&observer(), facts_command(facts.clone()));
    }
    assert_eq!(w.state.status().silence_ms(&cluster), Some(0));
    let (id, waits_for) = w.expect_queued(more_memory(1));
    assert_eq!(waits_for, [L::StaleFacts]);
    (facts.seq, facts.echo) = (facts.seq + 1, w.state.now());
    w.send(&observer(), facts_command(facts));
    w.assert_state(&id, S::Permitted);
    assert_eq!(since(&w), began);
}

#[test]
fn cluster_without_an_actuator_is_only_observed() {
    let (mut w, west) = (World::new(), ClusterName::from("west"));
    let phase = |w: &World| w.sre_phase_state().phase_in(&west);
    w.register(&Principal::Observer(west.clone()));
    assert!(w.state.status().is_read_only(&west) && phase(&w) == Phase::Observe);
    assert_eq!(
        crate::cluster_cap::phase_in(&w.state, AgentKind::Sre, &west),
        Phase::Observe
    );
    w.register(&Principal::Actuator(west.clone()));
    assert!(!w.state.status().is_read_only(&west) && phase(&w) > Phase::Observe);
}

#[test]
fn binding_ignores_only_the_ascii_case_of_an_address() {
    let mut w = World::new();
    for name in ["user:Kim@example.com", "user:lee"] {
        let binding = Binding::everywhere(name.parse().unwrap(), Role::Viewer);
        w.send(&human(), AccessChange::GrantRole { binding }.into());
    }
    for (name, has_role) in [
        ("kim@Example.com", true),
        ("\u{212A}im@example.com", false),
        ("Lee", false),
    ] {
        let access = w.state.access_of(&User::new(UserKind::Person, name).into());
        assert_eq!(access.role().is_some(), has_role, "{name}");
    }
}

#[test]
fn notes_invent_no_approval_and_refusals_are_limited() {
    let mut w = World::new();
    let note = |kind, is_refused| {
        let note = UserNote {
            is_refused,
            ..UserNote::new("user:kim", kind, "x", Default::default(), "")
        };
        Command::Note {
            note: Box::new(note),
        }
    };
    for (who, kind) in [
        (Principal::Dashboard, "approve"),
        (human(), "add_user"),
        (observer(), "add_user"),
    ] {
        w.expect_refused(&who, note(kind, false), L::NotAllowed);
    }
    for _ in 0..30 {
        w.send(&Principal::Dashboard, note("approve", true));
    }
    w.send(&Principal::SignIn, note("add_user", false));
    let own = w
        .state
        .access
        .activity
        .iter()
        .filter(|one| one.by == "user:kim");
    let results: Vec<_> = own.map(|one| one.result.as_str()).collect();
    assert_eq!(results, [vec!["refused"; 20], vec!["done"]].concat());
}
