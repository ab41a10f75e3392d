//! Registered agents.

use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{Reply, RestoreParams, RuleLevel, UnsignedDecision, snapshot};
use picket_core::action::RemediationKind as R;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, Principal};
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::manifest::{AGENTS_MAX, AgentManifest, PriorityClass};
use picket_core::phase::Phase;
use picket_core::policy::PhaseCap;
use picket_core::proposal::Proposal;

fn world_with_autonomous_cache_agent() -> World {
    let mut w = World::new();
    let manifest = cache_manifest(PriorityClass::Repair, &[R::RolloutRestart]);
    assert_eq!(w.register_agent(manifest), Reply::Done);
    assert_eq!(w.set_phase(CACHE_AGENT, Phase::Autonomous), Reply::Done);
    w
}

fn phase(w: &World, agent: AgentKind) -> Phase {
    w.state.status().phases[&agent].state.phase
}

fn propose(proposal: Proposal) -> Command {
    let proposal = Box::new(proposal);
    Command::Propose { proposal }
}

fn set_cap(w: &World, agent: AgentKind) -> Command {
    let mut policy = Box::new(w.state.policy());
    policy.version += 1;
    policy.caps.push(PhaseCap {
        agent: Some(agent),
        kind: None,
        cluster: None,
        namespace: None,
        selector: Default::default(),
        at_most: Phase::Observe,
    });
    Command::SetPolicy { policy }
}

fn report_violation(agent: Option<AgentKind>) -> Command {
    Command::ReportViolation {
        invariant: Invariant::I3,
        agent,
        detail: String::new(),
    }
}

fn reason(reply: Reply) -> String {
    match reply {
        Reply::Refused { mut violations } => violations.remove(0).reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn agent_acts_only_after_registration_and_promotion() {
    let mut w = World::new();
    let (agent, proposal) = (
        Principal::Agent(CACHE_AGENT),
        cache_proposal(service("shop", 1)),
    );
    let refusal = reason(w.send(&agent, propose(proposal.clone())));
    assert!(
        refusal.contains("no agent `cache` is registered"),
        "{refusal}"
    );
    let manifest = Box::new(cache_manifest(PriorityClass::Repair, &[R::RolloutRestart]));
    let register = Command::RegisterAgent { manifest };
    for who in [&agent, &Principal::Agent(AgentKind::Sre), &actuator()] {
        assert_eq!(
            refusal_rules(w.send(who, register.clone())),
            [L::NotAllowed]
        );
    }
    assert_eq!(
        (w.state.entries(9).len(), w.state.manifests().len()),
        (0, 3)
    );

    assert_eq!(w.send(&human(), register), Reply::Done);
    assert_eq!(w.propose(proposal.clone()).1, UnsignedDecision::Shadowed);
    assert_eq!(w.set_phase(CACHE_AGENT, Phase::Autonomous), Reply::Done);
    w.propose_and_apply(proposal);
}

#[test]
fn agent_proposes_only_what_its_manifest_lists() {
    let mut w = world_with_autonomous_cache_agent();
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
        |_| Command::Stop { keep_undos: false },
        |_| report_violation(None),
        |_| report_violation(Some(CACHE_AGENT)),
        |_| report_violation(Some(AgentKind::named("lost_in_a_restore"))),
        |w| set_cap(w, CACHE_AGENT),
    ];
    for command in commands {
        let mut w = world_with_autonomous_cache_agent();
        let id = w.expect_permitted(cache_proposal(service("shop", 1)));
        let command = command(&w);
        assert_eq!(w.send(&human(), command.clone()), Reply::Done);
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
        let mut w = world_with_autonomous_cache_agent();
        let id = w.expect_permitted(cache_proposal(service("shop", 1)));
        let other = w.expect_permitted(restart_proposal(service("pay", 1)));
        let mut manifest = cache_manifest(class, remedies);
        manifest.checks.insert("a-new-check".into());
        assert_eq!(w.register_agent(manifest), Reply::Done);
        let found = (phase(&w, CACHE_AGENT), w.entry_state(&id));
        assert_eq!(found, expected, "{class:?} {remedies:?}");
        assert_eq!(w.entry_state(&other), S::Permitted);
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
    assert_eq!(w.propose(proposal).1, UnsignedDecision::Shadowed);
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
        let refusal = reason(w.register_agent(manifest));
        assert!(refusal.contains(expected), "{refusal}");
        let stored = serde_json::to_string(&w.state).unwrap();
        assert!(!stored.contains(expected), "only a code should be stored");
    }
    let numbered =
        |n| AgentManifest::new(AgentKind::named(&format!("a{n}")), PriorityClass::Savings);
    for n in AgentKind::ALL.len()..AGENTS_MAX {
        assert_eq!(w.register_agent(numbered(n)), Reply::Done);
    }
    assert_eq!(refusal_rules(w.register_agent(plain())), [L::Capacity]);
    assert_eq!(w.register_agent(numbered(3)), Reply::Done);
}

#[test]
fn misspelt_agent_is_refused_with_the_known_ones() {
    let mut w = world_with_autonomous_cache_agent();
    let misspelt = AgentKind::named("cahce");
    let cap = set_cap(&w, misspelt);
    for reply in [w.set_phase(misspelt, Phase::Observe), w.send(&human(), cap)] {
        let refusal = reason(reply);
        assert!(
            refusal.contains("only sre, finops, secops, cache"),
            "{refusal}"
        );
    }
}

#[test]
fn new_names_need_the_seventh_level() {
    let mut w = world_at_rule_level(RuleLevel(6));
    let sre = Principal::Agent(AgentKind::Sre);
    let old = restart_proposal(service("shop", 1));
    let (cause, symptoms) = (STALE_CACHE, vec![Symptom::named("cold")]);
    let manifest = Box::new(cache_manifest(PriorityClass::Savings, &[]));
    let applied = w.propose_and_apply(restart_proposal(service("pay", 1)));
    let mut act = w.journal_record(&applied, None);
    act.proposal.agent = CACHE_AGENT;
    let journal = Command::UploadJournal {
        actuator_epoch: w.actuator,
        acts: vec![act],
        last: true,
    };
    for (who, command) in [
        (
            Principal::Agent(CACHE_AGENT),
            Command::ForgetAnswers { requests: vec![] },
        ),
        (
            sre.clone(),
            propose(Proposal {
                cause,
                ..old.clone()
            }),
        ),
        (sre, propose(Proposal { symptoms, ..old })),
        (human(), Command::RegisterAgent { manifest }),
        (human(), set_cap(&w, CACHE_AGENT)),
        (actuator(), report_violation(Some(CACHE_AGENT))),
        (actuator(), journal),
    ] {
        assert!(reason(w.send(&who, command)).contains("are upgraded"));
    }
}

#[test]
fn restore_keeps_the_registry_and_returns_to_observe() {
    let mut w = world_with_autonomous_cache_agent();
    let manifests = w.state.manifests();
    let backup = snapshot::write(&w.state, w.state.rule_level()).unwrap();
    let params = RestoreParams {
        by: human(),
        restore_epoch: 1,
        at: w.now,
    };
    w.replace_state(snapshot::read(&backup).unwrap().restore(&params).unwrap());
    assert_eq!(w.state.manifests(), manifests);
    assert_eq!(phase(&w, CACHE_AGENT), Phase::Observe);
}
