//! Promotion and demotion of agents between autonomy phases.

use super::world::*;
use crate::{Reply, Settings, UnsignedDecision};
use picket_core::coordination::Command;
use picket_core::ids::AgentKind;
use picket_core::invariants::Invariant;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::outcome::Adjudication;
use picket_core::phase::{GateRule, Phase, PhaseState};
use picket_core::proposal::Proposal;
use picket_core::time::Timestamp;

fn judge_incident(w: &mut World, episode: &str, correct: bool) {
    let adjudication = Adjudication {
        incident: format!("inc-{episode}-{correct}").into(),
        opened_at: Some(w.now),
        agent: AgentKind::Sre,
        episode: episode.into(),
        correct,
        diagnosed: true,
        stated: Some(0.95),
        by: "kim".into(),
        at: Timestamp(0),
    };
    assert_eq!(
        w.send(&human(), Command::Adjudicate { adjudication }),
        Reply::Done
    );
}

fn promote_sre_agent(w: &mut World, phase: Phase) -> Reply {
    w.set_phase(AgentKind::Sre, phase)
}

fn sre_phase_state(w: &World) -> PhaseState {
    w.state.status().phases[&AgentKind::Sre].state.clone()
}

#[test]
fn promotion_goes_one_phase_at_a_time() {
    let gate = GateRule {
        episodes_min: 80,
        days_min: 1.0,
        ..GateRule::default()
    };
    let mut w = World::with_settings_and_phase(
        Settings {
            gate,
            demonstration: false,
            ..demo_settings()
        },
        Phase::Observe,
    );
    assert_eq!(
        refusal_rules(promote_sre_agent(&mut w, Phase::Assist)),
        [L::NotAllowed]
    );
    for n in 0..160 {
        judge_incident(&mut w, &format!("e{n}"), true);
        w.advance_ms(3_600_000);
    }
    assert_eq!(
        refusal_rules(promote_sre_agent(&mut w, Phase::Autonomous)),
        [L::NotAllowed],
        "a promotion should not skip an autonomy phase"
    );
    assert_eq!(promote_sre_agent(&mut w, Phase::Assist), Reply::Done);
    assert_eq!(promote_sre_agent(&mut w, Phase::Autonomous), Reply::Done);
    assert!(!sre_phase_state(&w).by_fiat);
    judge_incident(&mut w, "x", false);
    assert_eq!(
        sre_phase_state(&w).phase,
        Phase::Autonomous,
        "one wrong diagnosis in 161 should not demote the agent"
    );
}

#[test]
fn a_judged_incident_counts_once_a_day() {
    let mut w = World::with_settings_and_phase(demo_settings(), Phase::Observe);
    judge_incident(&mut w, "same", true);
    judge_incident(&mut w, "same", false);
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (1, 1)
    );
    w.advance_ms(24 * 3_600_000);
    judge_incident(&mut w, "same", false);
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (2, 1)
    );
}

#[test]
fn records_outcomes_of_stated_probabilities() {
    let mut w = World::new();
    judge_incident(&mut w, "one", true);
    judge_incident(&mut w, "one", true);
    judge_incident(&mut w, "two", false);
    let judged = sre_phase_state(&w).reliability.to_samples();
    assert_eq!(
        (judged.len(), judged.iter().filter(|j| j.right).count()),
        (2, 1),
        "an incident that is judged twice should count once"
    );
    w.send(
        &human(),
        Command::RestartEvidence {
            agent: AgentKind::Sre,
            why: "another model".into(),
        },
    );
    assert!(
        sre_phase_state(&w).reliability.to_samples().is_empty(),
        "calibration restarts with a new model"
    );
}

#[test]
fn low_accuracy_demotes_agent_by_one_phase() {
    let mut w = World::new();
    assert!(sre_phase_state(&w).by_fiat);
    let mut n = 0;
    while sre_phase_state(&w).phase == Phase::Autonomous && n < 50 {
        judge_incident(&mut w, &format!("e{n}"), false);
        n += 1;
    }
    assert!((1..50).contains(&n));
    assert_eq!(sre_phase_state(&w).phase, Phase::Assist);
}

#[test]
fn violation_demotes_agent_to_observe_and_cancels_its_entries() {
    let mut w = World::new();
    let permitted = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let observing = w.propose_and_apply(resize_proposal(service("pay", 1)));
    let told = Command::ReportViolation {
        invariant: Invariant::I3,
        agent: Some(AgentKind::Sre),
        detail: "seen".into(),
    };
    assert_eq!(w.send(&actuator(), told), Reply::Done);
    assert_eq!(
        (w.entry_state(&permitted), w.entry_state(&observing)),
        (S::Cancelled, S::Observing)
    );
    let status = w.state.status();
    assert_eq!(
        (
            status.violations[&Invariant::I3],
            status.phases[&AgentKind::FinOps].state.phase
        ),
        (1, Phase::Autonomous)
    );
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 2))).1,
        UnsignedDecision::Shadowed
    );
}

#[test]
fn a_regression_counts_against_the_agent() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    w.grade(&id, regressed_outcome());
    assert_eq!(
        (sre_phase_state(&w).episodes, sre_phase_state(&w).correct),
        (1, 0)
    );
}

#[test]
fn demotion_does_not_cancel_undos() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    promote_sre_agent(&mut w, Phase::Observe);
    assert_eq!(w.entry_state(&child), S::Permitted);
    w.claim(&child);
}

/// Creates a world in which an operator must judge every diagnosis.
fn world_sampling_every_diagnosis() -> World {
    World::with_settings_and_phase(
        Settings {
            judge_one_in: 1,
            ..demo_settings()
        },
        Phase::Observe,
    )
}

fn judgements_due(w: &World) -> usize {
    w.state.status().phases[&AgentKind::Sre]
        .judgements_due
        .len()
}

#[test]
fn unjudged_diagnosis_counts_as_wrong_after_a_week() {
    let mut w = world_sampling_every_diagnosis();
    assert_eq!(
        w.propose(memory_limit_proposal(service("shop", 1))).1,
        UnsignedDecision::Shadowed
    );
    w.propose(memory_limit_proposal(service("shop", 2)));
    w.propose(Proposal {
        replay: true,
        ..memory_limit_proposal(service("shop", 3))
    });
    assert_eq!(
        judgements_due(&w),
        2,
        "a replayed incident should not be sampled for an operator's verdict"
    );
    let incident = memory_limit_proposal(service("shop", 2)).incident;
    let adjudication = Adjudication {
        incident,
        opened_at: None,
        agent: AgentKind::Sre,
        episode: "shop/s2|memory_limit_too_low".into(),
        correct: true,
        diagnosed: true,
        stated: None,
        by: String::new(),
        at: Timestamp(0),
    };
    assert_eq!(
        w.send(&human(), Command::Adjudicate { adjudication }),
        Reply::Done
    );
    assert_eq!(
        (
            judgements_due(&w),
            sre_phase_state(&w).episodes,
            sre_phase_state(&w).correct
        ),
        (1, 1, 1)
    );
    w.advance_ms(7 * 24 * 3_600_000 - 200);
    assert_eq!(sre_phase_state(&w).episodes, 1);
    w.reload_second_replica_from_snapshot();
    w.advance_ms(200);
    assert_eq!(
        (
            judgements_due(&w),
            sre_phase_state(&w).episodes,
            sre_phase_state(&w).correct
        ),
        (0, 2, 1)
    );
}

#[test]
fn diagnosis_is_sampled_once_and_dropped_when_accuracy_record_is_reset() {
    let mut w = world_sampling_every_diagnosis();
    w.propose(memory_limit_proposal(service("shop", 1)));
    w.propose(memory_limit_proposal(service("shop", 1)));
    assert_eq!(judgements_due(&w), 1);
    w.send(
        &human(),
        Command::RestartEvidence {
            agent: AgentKind::Sre,
            why: "another model".into(),
        },
    );
    assert_eq!(judgements_due(&w), 0);
}

#[test]
fn only_the_first_verdict_on_an_incident_counts() {
    let judge = |w: &mut World, opened_at: Timestamp, cause: &str, correct: bool| {
        let adjudication = Adjudication {
            incident: "inc".into(),
            opened_at: Some(opened_at),
            agent: AgentKind::Sre,
            episode: format!("east/shop/s1|{cause}"),
            correct,
            diagnosed: true,
            stated: None,
            by: String::new(),
            at: Timestamp(0),
        };
        w.send(&human(), Command::Adjudicate { adjudication })
    };
    let mut w = World::new();
    let opened_at = w.now;
    assert_eq!(judge(&mut w, opened_at, "crash_loop", true), Reply::Done);
    for later_ms in [1_000, 3 * 24 * 3_600_000] {
        w.advance_ms(later_ms);
        assert_eq!(judge(&mut w, opened_at, "crash_loop", true), Reply::Done);
        for cause in ["crash_loop", "memory_leak"] {
            let Reply::Refused { violations } = judge(&mut w, opened_at, cause, false) else {
                panic!("a second verdict was accepted");
            };
            let earlier = format!("{} has judged this diagnosis right", human());
            assert!(violations[0].reason.contains(&earlier), "{violations:?}");
        }
    }
    let counts = |w: &World| (sre_phase_state(w).episodes, sre_phase_state(w).correct);
    assert_eq!(counts(&w), (1, 1));

    // A later incident can have the same id.
    let opened_at = w.now;
    assert_eq!(judge(&mut w, opened_at, "memory_leak", false), Reply::Done);
    assert_eq!(counts(&w), (2, 1));

    let mut w = super::workload_kinds::world_at_rule_level(crate::RuleLevel(29));
    for cause in ["crash_loop", "memory_leak"] {
        assert_eq!(judge(&mut w, Timestamp(0), cause, true), Reply::Done);
    }
    assert_eq!(counts(&w), (2, 2));
}
