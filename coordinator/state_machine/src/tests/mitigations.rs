//! Proposals for harm whose cause is not known.

use super::foreign::{manual_change_evidence_command, sre_phase_state};
use super::guards::approve;
use super::model_proposals::judge;
use super::revert_samples::SELECTOR;
use super::workload_kinds::world_at_rule_level;
use super::world::*;
use crate::{Reply, RuleLevel, Settings};
use picket_core::action::{Remediation, RemediationKind as R};
use picket_core::coordination::Command;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::limits::LimitRule as L;
use picket_core::manifest::{AgentManifest, PriorityClass};
use picket_core::mitigation::MITIGATION;
use picket_core::outcome::Outcome;
use picket_core::phase::{ModelRecord, Phase, PhaseState};
use picket_core::proposal::Proposal;
use picket_core::severity::Severity;

fn mitigation(n: usize, remediation: Remediation) -> Proposal {
    let mut proposal = restart_proposal(service("shop", n));
    (proposal.cause, proposal.confidence) = (MITIGATION, 0.3);
    proposal.action.remediation = remediation;
    proposal
}

fn restart(n: usize) -> Proposal {
    mitigation(n, Remediation::RolloutRestart)
}

fn scale(from: u32, replicas: u32) -> Proposal {
    mitigation(1, Remediation::Scale { replicas, from })
}

fn bounds(min: u32, max: u32) -> Proposal {
    mitigation(
        1,
        Remediation::SetReplicaBounds {
            autoscaler: "s1".into(),
            min,
            max,
            from_max: 6,
        },
    )
}

fn restart_by_cache_agent() -> Proposal {
    Proposal {
        cause: MITIGATION,
        ..cache_proposal(service("pay", 1))
    }
}

fn manifest_with(kind: R) -> AgentManifest {
    AgentManifest {
        mitigations: [kind].into(),
        ..cache_manifest(PriorityClass::Repair, &[])
    }
}

fn approve_and_apply(w: &mut World, proposal: Proposal) -> EntryId {
    let (id, _) = w.propose(proposal);
    assert_eq!(w.entry_state(&id), EntryState::AwaitingApproval);
    approve(w, &id);
    w.claim(&id);
    w.report(&id, applied_report());
    id
}

fn upgrade(w: &mut World) {
    let level = RuleLevel::MITIGATIONS.0;
    w.send(&Principal::Node(1), Command::RaiseRules { level });
}

#[test]
fn is_refused_below_its_level() {
    let mut w = world_at_rule_level(RuleLevel(18));
    let (proposal, manifest) = (Box::new(restart(1)), Box::new(manifest_with(R::Scale)));
    for (who, command) in [
        (
            Principal::Agent(AgentKind::Sre),
            Command::ProposeMitigation { proposal },
        ),
        (human(), Command::RegisterAgent { manifest }),
    ] {
        assert_eq!(refusal_rules(w.send(&who, command)), [L::NotAllowed]);
    }
    assert_eq!(w.expect_denied(restart(1)), [L::NotAllowed, L::Confidence]);
}

#[test]
fn needs_approval_and_alerts_at_its_own_severity_whatever_the_policy() {
    let revert = World::new().offer(service("shop", 1), SELECTOR);
    let revert = mitigation(1, revert.action.remediation);
    for proposal in [restart(1), scale(4, 5), bounds(2, 8), bounds(5, 6), revert] {
        let mut w = World::new();
        w.trust_reverts(true);
        w.offer(service("shop", 1), SELECTOR);
        let (id, _) = w.propose(proposal);
        assert_eq!(w.violated_rules(&id), [L::NeedsPerson, L::Confidence]);
        let entry = w.entry(&id);
        assert!(entry.safeguard().unwrap().reason.contains("mitigation"));
        assert_eq!(entry.severity, Severity::Three);
        assert_eq!(entry.alert_severity(), Severity::Two);
        approve(&mut w, &id);
        w.claim(&id);
    }
}

#[test]
fn scales_only_up_and_within_the_limits() {
    let mut w = World::new();
    for proposal in [scale(4, 3), scale(2, 3), bounds(5, 5), bounds(1, 6)] {
        assert_eq!(w.expect_denied(proposal), [L::NotAllowed]);
    }
    assert_eq!(w.expect_denied(scale(4, 17)), [L::ReplicaCeiling]);
}

#[test]
fn another_kind_or_workload_can_follow_one_without_effect() {
    let elsewhere = Proposal {
        incident: restart(1).incident,
        ..restart(2)
    };
    for second in [scale(4, 5), elsewhere] {
        let mut w = World::new();
        let first = approve_and_apply(&mut w, restart(1));
        let why = "still failing".into();
        w.grade(&first, Outcome::NoEffect { why });
        w.advance_and_post_facts();
        assert_eq!(w.expect_denied(restart(1)), [L::Cooldown]);
        approve_and_apply(&mut w, second);
    }
}

#[test]
fn harm_is_undone_without_approval_and_counts_against_the_agent() {
    let mut w = World::new();
    let id = approve_and_apply(&mut w, scale(4, 5));
    w.grade(&id, regressed_outcome());
    w.claim(&w.entry(&id).child.unwrap());
    let known = sre_phase_state(&w);
    assert_eq!((known.episodes, known.correct), (1, 0));
    assert_eq!(known.mitigations.unwrap().regressed, 1);
}

#[test]
fn verdicts_earn_no_autonomy() {
    let settings = Settings {
        judge_one_in: 1,
        ..demo_settings()
    };
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    let expected = PhaseState {
        mitigations: Some(ModelRecord {
            episodes: 3,
            correct: 2,
            regressed: 0,
        }),
        abstained: 3,
        ..sre_phase_state(&w)
    };
    let ids = [1, 2, 3, 4].map(|n| w.propose(restart(n)).0);
    judge(&mut w, &ids[0], "abstained", false);
    judge(&mut w, &ids[1], "mitigation", true);
    let by_hand = manual_change_evidence_command(&w, &ids[2], true);
    assert_eq!(w.send(&observer(), by_hand), Reply::Done);
    let (entry, why) = (ids[3].clone(), "not now".into());
    assert_eq!(w.send(&human(), Command::Deny { entry, why }), Reply::Done);
    assert_eq!(sre_phase_state(&w), expected);
    let due = &w.state.status().phases[&AgentKind::Sre].judgements_due;
    assert_eq!(due.len(), 0, "an unanswered one would count as wrong");
}

#[test]
fn upgrade_extends_only_the_manifest_of_the_sre_agent_and_only_once() {
    let mut w = world_at_rule_level(RuleLevel(18));
    let stored = AgentManifest::built_in(AgentKind::Sre).unwrap();
    w.register_agent(stored.clone());
    w.register_agent(cache_manifest(PriorityClass::Repair, &[R::RolloutRestart]));
    upgrade(&mut w);
    w.reload_second_replica_from_snapshot();
    assert_eq!(sre_phase_state(&w).phase, Phase::Autonomous);
    assert_eq!(w.expect_denied(restart_by_cache_agent()), [L::NotAllowed]);
    let (id, _) = w.propose(restart(1));
    assert_eq!(w.entry_state(&id), EntryState::AwaitingApproval);

    w.register_agent(stored);
    upgrade(&mut w);
    assert_eq!(w.entry_state(&id), EntryState::Cancelled);
    assert_eq!(w.expect_denied(restart(1)), [L::NotAllowed]);
}

#[test]
fn a_users_cause_of_the_same_name_stays_a_cause() {
    let mut w = World::new();
    let mut manifest = manifest_with(R::RolloutRestart);
    manifest.causes.insert(MITIGATION, vec![R::RolloutRestart]);
    for invalid in [manifest.clone(), manifest_with(R::Quarantine)] {
        assert_eq!(refusal_rules(w.register_agent(invalid)), [L::Malformed]);
    }
    manifest.mitigations.clear();
    assert!(manifest.is_wider_than(&manifest_with(R::RolloutRestart)));
    w.register_agent(manifest);
    w.set_phase(CACHE_AGENT, Phase::Autonomous);
    w.propose_and_apply(restart_by_cache_agent());
}

#[test]
fn a_verdict_also_counts_the_diagnosis_that_failed_before() {
    for correct in [false, true] {
        let mut w = World::with_settings_and_phase(demo_settings(), Phase::Assist);
        let first = approve_and_apply(&mut w, restart_proposal(service("shop", 1)));
        let why = "still failing".into();
        w.grade(&first, Outcome::NoEffect { why });
        w.advance_and_post_facts();
        let (second, _) = w.propose(scale(4, 5));
        judge(&mut w, &second, "mitigation", correct);
        let known = sre_phase_state(&w);
        assert_eq!((known.episodes, known.correct), (1, 0));
    }
}

#[test]
fn needs_two_approvers_if_severity_two_does() {
    let settings = Settings {
        two_person_severities: vec![2],
        ..demo_settings()
    };
    let mut w = World::with_settings_and_phase(settings, Phase::Assist);
    for (proposal, needed) in [(restart(1), 2), (restart_proposal(service("shop", 2)), 1)] {
        let (id, _) = w.propose(proposal);
        let entry = w.state.entries.get(&id).unwrap();
        assert_eq!(crate::admission::approvers_needed(&w.state, entry), needed);
    }
}
