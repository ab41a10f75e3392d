//! Registered agents.

use super::agent_limits::world_with_second_agent;
use super::*;
use crate::snapshot;
use picket_core::action::RemediationKind as R;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::manifest::{AGENTS_MAX, AgentManifest, PriorityClass};

fn phase(w: &World, agent: AgentKind) -> Phase {
    w.state.status().phases[&agent].state.phase
}

fn set_cap(w: &World, agent: AgentKind) -> Command {
    let mut cap = cap_everywhere(Phase::Observe);
    cap.agent = Some(agent);
    w.policy_change(|policy| policy.caps.push(cap))
}

#[test]
fn agent_acts_only_after_registration_and_promotion() {
    let mut w = World::new();
    let agent = Principal::Agent(CACHE_AGENT);
    let proposal = cache_proposal(service("shop", 1));
    let reply = w.send(&agent, propose_command(proposal.clone()));
    assert_refusal_says(reply, "no agent `cache` is registered");
    let manifest = Box::new(cache_manifest(PriorityClass::Repair, &[R::RolloutRestart]));
    let register = Command::RegisterAgent { manifest };
    for who in [&agent, &SRE, &actuator()] {
        w.expect_refused(who, register.clone(), L::NotAllowed);
    }
    assert_eq!(
        (w.state.entries(9).len(), w.state.manifests().len()),
        (0, 3)
    );

    w.expect_done(&human(), register);
    w.expect_shadowed(proposal.clone());
    assert_eq!(w.set_phase(CACHE_AGENT, Phase::Autonomous), Reply::Done);
    w.propose_and_apply(proposal);
}

#[test]
fn agent_proposes_only_what_its_manifest_lists() {
    let mut w = world_with_second_agent(Phase::Autonomous);
    let cart = || service("shop", 1);
    for (agent, cause, proposal) in [
        (CACHE_AGENT, STALE_CACHE, memory_limit_proposal(cart())),
        (CACHE_AGENT, Cause::StuckProcess, restart_proposal(cart())),
        (CACHE_AGENT, Cause::named("other"), restart_proposal(cart())),
        (AgentKind::Sre, STALE_CACHE, restart_proposal(cart())),
    ] {
        let proposal = Proposal {
            agent,
            cause,
            ..proposal
        };
        assert_eq!(
            w.expect_denied(proposal),
            [L::NotAllowed],
            "{agent} {cause}"
        );
    }
}

#[test]
fn stop_violations_and_caps_reach_a_registered_agent() {
    let commands: [fn(&World) -> Command; 5] = [
        |_| STOP,
        |_| violation_command(None),
        |_| violation_command(Some(CACHE_AGENT)),
        |_| violation_command(Some(AgentKind::named("lost_in_a_restore"))),
        |w| set_cap(w, CACHE_AGENT),
    ];
    for command in commands {
        let mut w = world_with_second_agent(Phase::Autonomous);
        let id = w.expect_permitted(cache_proposal(service("shop", 1)));
        let command = command(&w);
        w.expect_done(&human(), command.clone());
        assert_eq!(w.entry_state(&id), S::Cancelled, "{command:?}");
        let highest = w.state.policy().highest_phase(CACHE_AGENT);
        assert_eq!(phase(&w, CACHE_AGENT).min(highest), Phase::Observe);
    }
}

#[test]
fn new_manifest_demotes_if_wider_and_cancels_what_it_no_longer_covers() {
    use PriorityClass::{Containment, Repair, Savings};
    let (restart, both) = ([R::RolloutRestart], [R::RolloutRestart, R::Scale]);
    for (class, remedies, expected) in [
        (Repair, &restart[..], (Phase::Autonomous, S::Permitted)),
        (Repair, &both, (Phase::Observe, S::Cancelled)),
        (Containment, &restart, (Phase::Observe, S::Cancelled)),
        (Repair, &[], (Phase::Autonomous, S::Cancelled)),
        (Savings, &restart, (Phase::Autonomous, S::Cancelled)),
    ] {
        let mut w = world_with_second_agent(Phase::Autonomous);
        let id = w.expect_permitted(cache_proposal(service("shop", 1)));
        let other = w.expect_permitted(restart_proposal(service("pay", 1)));
        let mut manifest = cache_manifest(class, remedies);
        manifest.checks.insert("a-new-check".into());
        assert_eq!(w.register_agent(manifest), Reply::Done);
        let found = (phase(&w, CACHE_AGENT), w.entry_state(&id));
        assert_eq!(found, expected, "{class:?} {remedies:?}");
        w.assert_state(&other, S::Permitted);
    }
}

#[test]
fn built_in_agent_gets_a_new_cause_through_a_wider_manifest() {
    let mut w = World::new();
    let mut manifest = AgentManifest::built_in(AgentKind::Sre).unwrap();
    assert_eq!(w.register_agent(manifest.clone()), Reply::Done);
    assert_eq!(phase(&w, AgentKind::Sre), Phase::Autonomous);
    manifest.causes.insert(STALE_CACHE, vec![R::RolloutRestart]);
    assert_eq!(w.register_agent(manifest), Reply::Done);
    assert_eq!(w.state.manifests().len(), 3);
    let proposal = Proposal {
        agent: AgentKind::Sre,
        ..cache_proposal(service("shop", 1))
    };
    w.expect_shadowed(proposal);
}

#[test]
fn priority_class_decides_who_preempts() {
    for (class, preempts) in [
        (PriorityClass::Containment, true),
        (PriorityClass::Savings, false),
    ] {
        let mut w = World::new();
        w.register_agent(cache_manifest(class, &[R::RolloutRestart]));
        w.set_phase(CACHE_AGENT, Phase::Autonomous);
        w.expect_permitted(restart_proposal(service("shop", 1)));
        w.expect_queued(cache_proposal(service("shop", 2)));
        assert_eq!(w.state.status().leases[0].preempt_at.is_some(), preempts);
    }
}

#[test]
fn refuses_foreign_causes_and_too_much() {
    let mut w = World::new();
    let plain = || cache_manifest(PriorityClass::Savings, &[]);
    let (mut foreign, mut long, mut many) = (plain(), plain(), plain());
    foreign.causes.insert(Cause::ScaledToZero, vec![R::Scale]);
    long.checks.insert("c".repeat(129));
    many.runbooks.extend((0..257).map(|n| n.to_string()));
    for (manifest, expected) in [
        (foreign, "scaled_to_zero belongs to the sre agent"),
        (long, "`checks`"),
        (many, "257 runbooks"),
    ] {
        let reply = w.register_agent(manifest);
        assert_refusal_says(reply, expected);
        let stored = w.stored();
        assert!(!stored.contains(expected), "only a code should be stored");
    }
    let numbered =
        |n| AgentManifest::new(AgentKind::named(&format!("a{n}")), PriorityClass::Savings);
    for n in AgentKind::ALL.len()..AGENTS_MAX {
        assert_eq!(w.register_agent(numbered(n)), Reply::Done);
    }
    assert_refusal(w.register_agent(plain()), L::Capacity);
    assert_eq!(w.register_agent(numbered(3)), Reply::Done);
}

#[test]
fn misspelt_agent_is_refused_with_the_known_ones() {
    let mut w = world_with_second_agent(Phase::Autonomous);
    let misspelt = AgentKind::named("cahce");
    let cap = set_cap(&w, misspelt);
    for reply in [w.set_phase(misspelt, Phase::Observe), w.send(&human(), cap)] {
        assert_refusal_says(reply, "only sre, finops, secops, cache");
    }
}

#[test]
fn new_names_need_the_seventh_level() {
    let mut w = World::at_level(RuleLevel(6));
    let mut new_cause = restart_proposal(service("shop", 1));
    let mut new_symptom = new_cause.clone();
    new_cause.cause = STALE_CACHE;
    new_symptom.symptoms = vec![Symptom::named("cold")];
    let manifest = Box::new(cache_manifest(PriorityClass::Savings, &[]));
    let applied = w.propose_and_apply(restart_proposal(service("pay", 1)));
    let mut act = w.journal_record(&applied, None);
    act.proposal.agent = CACHE_AGENT;
    let journal = journal_command(w.actuator, vec![act], true);
    for (who, command) in [
        (
            Principal::Agent(CACHE_AGENT),
            Command::ForgetAnswers { requests: vec![] },
        ),
        (SRE, propose_command(new_cause)),
        (SRE, propose_command(new_symptom)),
        (human(), Command::RegisterAgent { manifest }),
        (human(), set_cap(&w, CACHE_AGENT)),
        (actuator(), violation_command(Some(CACHE_AGENT))),
        (actuator(), journal),
    ] {
        assert_refusal_says(w.send(&who, command), "are upgraded");
    }
}

#[test]
fn restore_keeps_the_registry_and_returns_to_observe() {
    let mut w = world_with_second_agent(Phase::Autonomous);
    let manifests = w.state.manifests();
    let backup = snapshot::write(&w.state, w.state.rule_level()).unwrap();
    let params = w.restore_params(1);
    w.replace_state(snapshot::read(&backup).unwrap().restore(&params).unwrap());
    assert_eq!(w.state.manifests(), manifests);
    assert_eq!(phase(&w, CACHE_AGENT), Phase::Observe);
}
