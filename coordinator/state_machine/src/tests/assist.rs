//! Grants of Assist for a cluster.

use super::world::*;
use crate::{Reply, Settings, UnsignedDecision};
use picket_core::access::AccessChange;
use picket_core::action::RemediationKind;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule as L;
use picket_core::manifest::PriorityClass;
use picket_core::outcome::Adjudication;
use picket_core::phase::Phase;
use picket_core::policy::PhaseCap;

/// Returns a world with a production CA, in which no agent has a track record.
fn new_installation() -> World {
    World::with_settings_and_phase(Settings::default(), Phase::Observe)
}

fn grant(w: &mut World, cluster: &str, agent: Option<AgentKind>, stop_epoch: u64) -> Reply {
    let change = AccessChange::GrantAssist {
        cluster: cluster.into(),
        agent,
        stop_epoch,
        why: "pilot".into(),
    };
    w.send(&human(), change.into())
}

fn decision_on_repair(w: &mut World, n: usize) -> UnsignedDecision {
    w.propose(memory_limit_proposal(service("shop", n))).1
}

#[test]
fn granted_agent_acts_with_approval_and_cannot_become_autonomous() {
    let mut w = new_installation();
    assert_eq!(grant(&mut w, CLUSTER, Some(AgentKind::Sre), 0), Reply::Done);
    let (id, decision) = w.propose(memory_limit_proposal(service("shop", 1)));
    assert_eq!(decision, UnsignedDecision::AwaitingApproval);
    let (entry, digest) = (id.clone(), w.entry(&id).digest);
    let approve = Command::Approve {
        entry: entry.clone(),
        digest: digest.clone(),
        stop_epoch: 0,
    };
    assert_eq!(w.send(&human(), approve), Reply::Done);
    let refresh = Command::Refresh {
        entry,
        digest,
        evidence_echo: w.now,
    };
    w.send(&Principal::Agent(AgentKind::Sre), refresh);
    w.claim(&id);

    let (_, other_agent) = w.propose(resize_proposal(service("pay", 1)));
    assert_eq!(other_agent, UnsignedDecision::Shadowed);
    for phase in [Phase::Assist, Phase::Autonomous] {
        let reply = w.set_phase(AgentKind::Sre, phase);
        assert_eq!(refusal_rules(reply), [L::NotAllowed]);
    }
}

#[test]
fn grant_covers_neither_another_cluster_nor_what_a_cap_forbids() {
    let mut w = new_installation();
    assert_eq!(
        refusal_rules(grant(&mut w, "west", None, 0)),
        [L::NotAllowed]
    );
    w.register(&Principal::Observer("west".into()));
    assert_eq!(grant(&mut w, "west", None, 0), Reply::Done);
    assert_eq!(decision_on_repair(&mut w, 1), UnsignedDecision::Shadowed);

    assert_eq!(grant(&mut w, CLUSTER, None, 0), Reply::Done);
    let mut policy = Box::new(w.state.policy());
    policy.version += 1;
    policy.caps.push(PhaseCap {
        agent: None,
        kind: None,
        cluster: None,
        namespace: Some("shop".into()),
        selector: Default::default(),
        at_most: Phase::Observe,
    });
    assert_eq!(w.send(&human(), Command::SetPolicy { policy }), Reply::Done);
    assert_eq!(decision_on_repair(&mut w, 2), UnsignedDecision::Shadowed);
}

#[test]
fn whatever_ends_a_grant_cancels_its_actions() {
    let ends: [fn(&mut World) -> Reply; 5] = [
        |w| w.send(&human(), Command::Stop { keep_undos: false }),
        |w| w.set_phase(CACHE_AGENT, Phase::Observe),
        |w| {
            let (cluster, agent) = (CLUSTER.into(), None);
            w.send(
                &human(),
                AccessChange::RevokeAssist { cluster, agent }.into(),
            )
        },
        |w| {
            let report = Command::ReportViolation {
                invariant: Invariant::I3,
                agent: Some(CACHE_AGENT),
                detail: String::new(),
            };
            w.send(&actuator(), report)
        },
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
        let (id, decision) = w.propose(cache_proposal(service("shop", 1)));
        assert_eq!(decision, UnsignedDecision::AwaitingApproval);
        assert_eq!(end(&mut w), Reply::Done);
        assert_eq!(w.entry_state(&id), EntryState::Cancelled);
        assert!(
            w.state.status().phases[&CACHE_AGENT]
                .state
                .assist_in
                .is_empty()
        );
    }
}

#[test]
fn grant_from_before_a_stop_is_void() {
    let mut w = new_installation();
    w.stop(false);
    assert_eq!(refusal_rules(grant(&mut w, CLUSTER, None, 1)), [L::Stopped]);
    assert_eq!(w.resume(), Reply::Done);
    assert_eq!(refusal_rules(grant(&mut w, CLUSTER, None, 0)), [L::Stopped]);
    assert_eq!(grant(&mut w, CLUSTER, None, 1), Reply::Done);
}

#[test]
fn grant_does_not_depend_on_the_track_record() {
    let mut w = new_installation();
    assert_eq!(grant(&mut w, CLUSTER, None, 0), Reply::Done);
    for n in 0..20 {
        let adjudication = Adjudication {
            incident: format!("inc-{n}").into(),
            opened_at: None,
            agent: AgentKind::Sre,
            episode: format!("east/shop/s{n}|crash_loop"),
            correct: false,
            diagnosed: true,
            stated: None,
            by: String::new(),
            at: w.now,
        };
        assert_eq!(
            w.send(&human(), Command::Adjudicate { adjudication }),
            Reply::Done
        );
    }
    let restart = Command::RestartEvidence {
        agent: AgentKind::Sre,
        why: "another model".into(),
    };
    assert_eq!(w.send(&human(), restart), Reply::Done);
    assert_eq!(
        decision_on_repair(&mut w, 1),
        UnsignedDecision::AwaitingApproval
    );
}
