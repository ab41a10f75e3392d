//! Promotion and demotion of agents between autonomy phases.

use super::*;
use picket_core::invariants::Invariant;
use picket_core::outcome::Adjudication;
use picket_core::time::Timestamp;

fn judge_incident(w: &mut World, episode: &str, correct: bool) {
    let adjudication = Adjudication {
        opened_at: Some(w.now),
        stated: Some(0.95),
        ..verdict(format!("inc-{episode}-{correct}"), episode, correct)
    };
    assert_eq!(w.judge(adjudication), Reply::Done);
}

#[test]
fn promotion_goes_one_phase_at_a_time() {
    let mut w = World::in_phase_with(Phase::Observe, |settings| {
        settings.gate.episodes_min = 80;
        settings.gate.days_min = 1.0;
        settings.demonstration = false;
    });
    assert_refusal(w.set_phase(AgentKind::Sre, Phase::Assist), L::NotAllowed);
    for n in 0..160 {
        judge_incident(&mut w, &format!("e{n}"), true);
        w.advance_ms(3_600_000);
    }
    assert_eq!(
        refusal_rules(w.set_phase(AgentKind::Sre, Phase::Autonomous)),
        [L::NotAllowed],
        "a promotion should not skip an autonomy phase"
    );
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Assist), Reply::Done);
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Autonomous), Reply::Done);
    assert!(!w.sre_phase_state().by_fiat);
    judge_incident(&mut w, "x", false);
    assert_eq!(
        w.sre_phase_state().phase,
        Phase::Autonomous,
        "one wrong diagnosis in 161 should not demote the agent"
    );
}

#[test]
fn a_judged_incident_counts_once_a_day() {
    let mut w = World::in_phase(Phase::Observe);
    judge_incident(&mut w, "same", true);
    judge_incident(&mut w, "same", false);
    assert_eq!(w.sre_record(), (1, 1));
    w.advance_ms(24 * 3_600_000);
    judge_incident(&mut w, "same", false);
    assert_eq!(w.sre_record(), (2, 1));
}

#[test]
fn records_outcomes_of_stated_probabilities() {
    let mut w = World::new();
    judge_incident(&mut w, "one", true);
    judge_incident(&mut w, "one", true);
    judge_incident(&mut w, "two", false);
    let judged = w.sre_phase_state().reliability.to_samples();
    assert_eq!(
        (judged.len(), judged.iter().filter(|j| j.right).count()),
        (2, 1),
        "an incident that is judged twice should count once"
    );
    w.send(&human(), new_model_command());
    assert!(
        w.sre_phase_state().reliability.to_samples().is_empty(),
        "calibration restarts with a new model"
    );
}

#[test]
fn low_accuracy_demotes_agent_by_one_phase() {
    let mut w = World::new();
    assert!(w.sre_phase_state().by_fiat);
    let mut n = 0;
    while w.sre_phase_state().phase == Phase::Autonomous && n < 50 {
        judge_incident(&mut w, &format!("e{n}"), false);
        n += 1;
    }
    assert!((1..50).contains(&n));
    assert_eq!(w.sre_phase_state().phase, Phase::Assist);
}

#[test]
fn violation_demotes_agent_to_observe_and_cancels_its_entries() {
    let (mut w, permitted) = World::permitted();
    let observing = w.propose_and_apply(resize_proposal(service("pay", 1)));
    let told = violation_command(Some(AgentKind::Sre));
    w.expect_done(&actuator(), told);
    w.assert_state(&permitted, S::Cancelled);
    w.assert_state(&observing, S::Observing);
    let status = w.state.status();
    assert_eq!(status.violations[&Invariant::I3], 1);
    assert_eq!(
        status.phases[&AgentKind::FinOps].state.phase,
        Phase::Autonomous
    );
    w.expect_shadowed(more_memory(2));
}

#[test]
fn a_regression_counts_against_the_agent() {
    let (mut w, id) = World::graded(regressed_outcome());
    w.grade(&id, regressed_outcome());
    assert_eq!(w.sre_record(), (1, 0));
}

#[test]
fn demotion_does_not_cancel_undos() {
    let (mut w, _, child) = World::undoing();
    w.set_phase(AgentKind::Sre, Phase::Observe);
    w.assert_state(&child, S::Permitted);
    w.claim(&child);
}

/// Creates a world in which an operator must judge every diagnosis.
fn world_sampling_every_diagnosis() -> World {
    World::in_phase_with(Phase::Observe, |settings| settings.judge_one_in = 1)
}

fn judgements_due(w: &World) -> usize {
    w.state.status().phases[&AgentKind::Sre]
        .judgements_due
        .len()
}

#[test]
fn unjudged_diagnosis_counts_as_wrong_after_a_week() {
    let mut w = world_sampling_every_diagnosis();
    w.expect_shadowed(more_memory(1));
    w.propose(more_memory(2));
    w.propose(Proposal {
        replay: true,
        ..more_memory(3)
    });
    assert_eq!(
        judgements_due(&w),
        2,
        "a replayed incident should not be sampled for an operator's verdict"
    );
    let incident = more_memory(2).incident;
    let right = verdict(incident, "shop/s2|memory_limit_too_low", true);
    assert_eq!(w.judge(right), Reply::Done);
    assert_eq!((judgements_due(&w), w.sre_record()), (1, (1, 1)));
    w.advance_ms(7 * 24 * 3_600_000 - 200);
    assert_eq!(w.sre_phase_state().episodes, 1);
    w.reload_second_replica_from_snapshot();
    w.advance_ms(200);
    assert_eq!((judgements_due(&w), w.sre_record()), (0, (2, 1)));
}

#[test]
fn diagnosis_is_sampled_once_and_dropped_when_accuracy_record_is_reset() {
    let mut w = world_sampling_every_diagnosis();
    w.propose(more_memory(1));
    w.propose(more_memory(1));
    assert_eq!(judgements_due(&w), 1);
    w.send(&human(), new_model_command());
    assert_eq!(judgements_due(&w), 0);
}

#[test]
fn only_the_first_verdict_on_an_incident_counts() {
    let judge = |w: &mut World, opened_at: Timestamp, cause: &str, correct: bool| {
        w.judge(Adjudication {
            opened_at: Some(opened_at),
            ..verdict("inc", &format!("east/shop/s1|{cause}"), correct)
        })
    };
    let mut w = World::new();
    let opened_at = w.now;
    assert_eq!(judge(&mut w, opened_at, "crash_loop", true), Reply::Done);
    for later_ms in [1_000, 3 * 24 * 3_600_000] {
        w.advance_ms(later_ms);
        assert_eq!(judge(&mut w, opened_at, "crash_loop", true), Reply::Done);
        for cause in ["crash_loop", "memory_leak"] {
            let earlier = format!("{} has judged this diagnosis right", human());
            assert_refusal_says(judge(&mut w, opened_at, cause, false), &earlier);
        }
    }
    assert_eq!(w.sre_record(), (1, 1));

    // A later incident can have the same id.
    let opened_at = w.now;
    assert_eq!(judge(&mut w, opened_at, "memory_leak", false), Reply::Done);
    assert_eq!(w.sre_record(), (2, 1));

    let mut w = World::at_level(RuleLevel(29));
    for cause in ["crash_loop", "memory_leak"] {
        assert_eq!(judge(&mut w, Timestamp(0), cause, true), Reply::Done);
    }
    assert_eq!(w.sre_record(), (2, 2));
}
