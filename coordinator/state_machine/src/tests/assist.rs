//! Grants of Assist for a cluster.

use super::*;
use picket_core::action::RemediationKind;
use picket_core::manifest::PriorityClass;

/// Returns a world with a production CA, in which no agent has a track record.
fn new_installation() -> World {
    World::with_settings_and_phase(Settings::default(), Phase::Observe)
}

fn grant(w: &mut World, cluster: &str, agent: Option<AgentKind>, stop_epoch: u64) -> Reply {
    w.send(&human(), grant_assist(cluster, agent, stop_epoch).into())
}

#[test]
fn granted_agent_acts_with_approval_and_cannot_become_autonomous() {
    let mut w = new_installation();
    assert_eq!(grant(&mut w, CLUSTER, Some(AgentKind::Sre), 0), Reply::Done);
    let id = w.expect_asked(more_memory(1));
    assert_eq!(w.approve(&id), Reply::Done);
    w.refresh(&id);
    w.claim(&id);

    w.expect_shadowed(resize_proposal(service("pay", 1)));
    for phase in [Phase::Assist, Phase::Autonomous] {
        let reply = w.set_phase(AgentKind::Sre, phase);
        assert_refusal(reply, L::NotAllowed);
    }
}

#[test]
fn grant_covers_neither_another_cluster_nor_what_a_cap_forbids() {
    let mut w = new_installation();
    assert_refusal(grant(&mut w, "west", None, 0), L::NotAllowed);
    w.register(&Principal::Observer("west".into()));
    assert_eq!(grant(&mut w, "west", None, 0), Reply::Done);
    w.expect_shadowed(more_memory(1));

    assert_eq!(grant(&mut w, CLUSTER, None, 0), Reply::Done);
    w.edit_policy(|policy| policy.caps.push(cap_namespace("shop", Phase::Observe)));
    w.expect_shadowed(more_memory(2));
}

#[test]
fn whatever_ends_a_grant_cancels_its_actions() {
    let ends: [fn(&mut World) -> Reply; 5] = [
        |w| w.send(&human(), STOP),
        |w| w.set_phase(CACHE_AGENT, Phase::Observe),
        |w| w.send(&human(), revoke_assist(CLUSTER).into()),
        |w| w.send(&actuator(), violation_command(Some(CACHE_AGENT))),
        |w| {
            let restart = [RemediationKind::RolloutRestart];
            w.register_agent(cache_manifest(PriorityClass::Containment, &restart))
        },
    ];
    for end in ends {
        let mut w = new_installation();
        let restart = [RemediationKind::RolloutRestart];
        w.register_agent(cache_manifest(PriorityClass::Savings, &restart));
        assert_eq!(grant(&mut w, CLUSTER, None, 0), Reply::Done);
        let id = w.expect_asked(cache_proposal(service("shop", 1)));
        assert_eq!(end(&mut w), Reply::Done);
        w.assert_state(&id, S::Cancelled);
        let phases = w.state.status().phases;
        assert!(phases[&CACHE_AGENT].state.assist_in.is_empty());
    }
}

#[test]
fn grant_from_before_a_stop_is_void() {
    let mut w = new_installation();
    w.stop(false);
    assert_refusal(grant(&mut w, CLUSTER, None, 1), L::Stopped);
    assert_eq!(w.resume(), Reply::Done);
    assert_refusal(grant(&mut w, CLUSTER, None, 0), L::Stopped);
    assert_eq!(grant(&mut w, CLUSTER, None, 1), Reply::Done);
}

#[test]
fn grant_does_not_depend_on_the_track_record() {
    let mut w = new_installation();
    assert_eq!(grant(&mut w, CLUSTER, None, 0), Reply::Done);
    for n in 0..20 {
        let episode = format!("east/shop/s{n}|crash_loop");
        let wrong = verdict(format!("inc-{n}"), &episode, false);
        assert_eq!(w.judge(wrong), Reply::Done);
    }
    w.expect_done(&human(), new_model_command());
    w.expect_asked(more_memory(1));
}
