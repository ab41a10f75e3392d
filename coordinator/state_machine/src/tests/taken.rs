//! Restoring the phases and grants that STOP took.

use super::autonomy_samples::*;
use super::*;
use picket_core::access::{AccessScope, Grant, Role};
use picket_core::action::RemediationKind;
use picket_core::manifest::PriorityClass;
use picket_core::phase::HeldAutonomy;

const HELD: &str = "sre's phase Autonomous; cache's grant of Assist in east";

fn register_cache(w: &mut World, class: PriorityClass) -> Reply {
    w.register_agent(cache_manifest(class, &[RemediationKind::RolloutRestart]))
}

fn grant_to_cache(w: &mut World) {
    let grant = grant_assist(CLUSTER, Some(CACHE_AGENT), w.stop_epoch());
    w.expect_done(&human(), grant.into());
}

fn stopped_world() -> World {
    let mut w = World::in_phase(Phase::Observe);
    w.set_phase(AgentKind::Sre, Phase::Autonomous);
    register_cache(&mut w, PriorityClass::Savings);
    grant_to_cache(&mut w);
    w.stop(false);
    w
}

fn restore(w: &mut World) -> Reply {
    w.send(&human(), restore_autonomy_command(w.stop_epoch()))
}

fn taken(w: &World) -> String {
    HeldAutonomy::list(&w.state.status().stop.taken)
}

#[test]
fn what_stop_took_comes_back_once_after_its_release() {
    let mut w = stopped_world();
    w.stop(false);
    assert_eq!(taken(&w), HELD, "a second STOP takes nothing");
    assert_refusal(restore(&mut w), L::Stopped);
    w.resume();
    w.expect_refused(&human(), restore_autonomy_command(1), L::Stopped);
    w.reload_second_replica_from_snapshot();
    assert!(w.state.status().stop.can_restore());
    assert_eq!(restore(&mut w), Reply::Done);
    assert_eq!(HeldAutonomy::list(&w.state.status().held_autonomy()), HELD);
    assert_refusal(restore(&mut w), L::NotAllowed);
}

#[test]
fn later_stop_keeps_what_could_still_have_been_restored() {
    let mut w = stopped_world();
    w.resume();
    w.set_phase(AgentKind::Sre, Phase::Assist);
    w.stop(false);
    assert_eq!(taken(&w), HELD);
    w.resume();
    w.set_phase(CACHE_AGENT, Phase::Observe);
    w.set_phase(AgentKind::Sre, Phase::Assist);
    w.stop(false);
    w.resume();
    assert_eq!(taken(&w), "sre's phase Assist", "a demotion stays in force");
    assert_eq!(restore(&mut w), Reply::Done);
}

#[test]
fn what_would_have_ended_a_phase_or_grant_bars_restoring() {
    type Event = fn(&mut World);
    let events: [(&str, Event); 8] = [
        ("I3 was violated", |w| {
            w.send(&actuator(), violation_command(None));
        }),
        ("cache was demoted", |w| {
            w.set_phase(CACHE_AGENT, Phase::Observe);
        }),
        ("sre was demoted", |w| judge_one_a_day(w, 5, false)),
        ("sre was demoted", |w| {
            w.send(&human(), new_model_command());
        }),
        ("manifest of cache", |w| {
            register_cache(w, PriorityClass::Containment);
        }),
        ("Assist in east", |w| {
            w.send(&human(), cap_cluster(CLUSTER, Phase::Observe, 0).into());
        }),
        ("Assist in east", |w| {
            w.send(&human(), retire_command(CLUSTER));
        }),
        ("backup", World::restore),
    ];
    for (reason, event) in events {
        let mut w = stopped_world();
        event(&mut w);
        w.stop(false);
        w.resume();
        let why = w.state.status().stop.not_restorable.unwrap_or_default();
        assert!(why.contains(reason), "{reason}: {why}");
        assert!(matches!(restore(&mut w), Reply::Refused { .. }), "{reason}");
    }
}

#[test]
fn grant_that_was_given_again_and_revoked_does_not_come_back() {
    let mut w = stopped_world();
    w.resume();
    grant_to_cache(&mut w);
    w.send(&human(), revoke_assist(CLUSTER).into());
    assert_refusal(restore(&mut w), L::NotAllowed);
}

#[test]
fn role_for_another_cluster_does_not_see_the_grant() {
    let w = stopped_world();
    let mut access = w.state.access_of(&human());
    let scope = AccessScope {
        clusters: ["west".into()].into(),
        ..AccessScope::default()
    };
    access.grants = vec![Grant {
        role: Role::Viewer,
        scope,
    }];
    let seen = w.state.status_for(&access).stop.taken;
    assert_eq!(HeldAutonomy::list(&seen), "sre's phase Autonomous");
}
