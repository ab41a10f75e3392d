//! Proposals for harm whose cause is not known.

use super::model_proposals::judge;
use super::revert_samples::SELECTOR;
use super::*;
use picket_core::action::RemediationKind as R;
use picket_core::manifest::{AgentManifest, PriorityClass};
use picket_core::mitigation::MITIGATION;
use picket_core::phase::{ModelRecord, PhaseState};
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
    mitigation(1, replica_bounds(min, max, 6))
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
    let id = w.expect_asked(proposal);
    w.approve_and_refresh(&id);
    w.carry_out(&id);
    id
}

#[test]
fn is_refused_below_its_level() {
    let mut w = World::at_level(RuleLevel(18));
    let (proposal, manifest) = (Box::new(restart(1)), Box::new(manifest_with(R::Scale)));
    for (who, command) in [
        (SRE, Command::ProposeMitigation { proposal }),
        (human(), Command::RegisterAgent { manifest }),
    ] {
        w.expect_refused(&who, command, L::NotAllowed);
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
        w.approve_and_refresh(&id);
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
        w.grade(&first, no_effect_outcome());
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
    let known = w.sre_phase_state();
    assert_eq!((known.episodes, known.correct), (1, 0));
    assert_eq!(known.mitigations.unwrap().regressed, 1);
}

#[test]
fn verdicts_earn_no_autonomy() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| settings.judge_one_in = 1);
    let expected = PhaseState {
        mitigations: Some(ModelRecord {
            episodes: 3,
            correct: 2,
            regressed: 0,
        }),
        abstained: 3,
        ..w.sre_phase_state()
    };
    let ids = [1, 2, 3, 4].map(|n| w.propose(restart(n)).0);
    judge(&mut w, &ids[0], "abstained", false);
    judge(&mut w, &ids[1], "mitigation", true);
    let by_hand = manual_change_command(&ids[2], w.observer, true);
    w.expect_done(&observer(), by_hand);
    assert_eq!(w.deny(&ids[3]), Reply::Done);
    assert_eq!(w.sre_phase_state(), expected);
    let due = &w.state.status().phases[&AgentKind::Sre].judgements_due;
    assert_eq!(due.len(), 0, "an unanswered one would count as wrong");
}

#[test]
fn upgrade_extends_only_the_manifest_of_the_sre_agent_and_only_once() {
    let mut w = World::at_level(RuleLevel(18));
    let stored = AgentManifest::built_in(AgentKind::Sre).unwrap();
    w.register_agent(stored.clone());
    w.register_agent(cache_manifest(PriorityClass::Repair, &[R::RolloutRestart]));
    w.raise_level(RuleLevel::MITIGATIONS);
    w.reload_second_replica_from_snapshot();
    assert_eq!(w.sre_phase_state().phase, Phase::Autonomous);
    assert_eq!(w.expect_denied(restart_by_cache_agent()), [L::NotAllowed]);
    let id = w.expect_asked(restart(1));

    w.register_agent(stored);
    w.raise_level(RuleLevel::MITIGATIONS);
    w.assert_state(&id, S::Cancelled);
    assert_eq!(w.expect_denied(restart(1)), [L::NotAllowed]);
}

#[test]
fn a_users_cause_of_the_same_name_stays_a_cause() {
    let mut w = World::new();
    let mut manifest = manifest_with(R::RolloutRestart);
    manifest.causes.insert(MITIGATION, vec![R::RolloutRestart]);
    for invalid in [manifest.clone(), manifest_with(R::Quarantine)] {
        assert_refusal(w.register_agent(invalid), L::Malformed);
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
        let mut w = World::in_phase(Phase::Assist);
        let first = approve_and_apply(&mut w, restart_proposal(service("shop", 1)));
        w.grade(&first, no_effect_outcome());
        w.advance_and_post_facts();
        let (second, _) = w.propose(scale(4, 5));
        judge(&mut w, &second, "mitigation", correct);
        let known = w.sre_phase_state();
        assert_eq!((known.episodes, known.correct), (1, 0));
    }
}

#[test]
fn needs_two_approvers_if_severity_two_does() {
    let mut w = World::in_phase_with(Phase::Assist, |settings| {
        settings.two_person_severities = vec![2]
    });
    for (proposal, needed) in [(restart(1), 2), (restart_proposal(service("shop", 2)), 1)] {
        let (id, _) = w.propose(proposal);
        let entry = w.state.entries.get(&id).unwrap();
        assert_eq!(crate::admission::approvers_needed(&w.state, entry), needed);
    }
}
