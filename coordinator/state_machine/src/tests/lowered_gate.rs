//! An agent's own requirements for promotion, and what autonomy under lowered ones covers.

use super::autonomy_samples::*;
use super::*;
use picket_core::coordination::PhaseView;

fn sre(w: &World) -> PhaseView {
    w.state.status().phases[&AgentKind::Sre].clone()
}

fn set_gate(w: &mut World, threshold: Option<f64>, episodes: Option<u32>) {
    let command = set_gate_command(w, threshold, episodes);
    w.expect_done(&human(), command);
}

fn world_with_lowest_gate() -> World {
    let mut w = World::in_phase_with(Phase::Observe, |settings| settings.demonstration = false);
    set_gate(&mut w, Some(0.85), Some(20));
    w
}

fn world_promoted_after(right_answers: u32) -> World {
    let mut w = world_with_lowest_gate();
    judge_one_a_day(&mut w, right_answers, true);
    for phase in [Phase::Assist, Phase::Autonomous] {
        assert_eq!(w.set_phase(AgentKind::Sre, phase), Reply::Done);
    }
    w
}

fn restart_needs_approval(w: &mut World, n: usize) -> bool {
    w.advance_and_post_facts();
    match w.propose(restart_proposal(service("shop", n))).1 {
        UnsignedDecision::AwaitingApproval => true,
        UnsignedDecision::Permitted => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn promotion_needs_exactly_the_right_answers_that_the_status_names() {
    let mut w = world_with_lowest_gate();
    let finops = &w.state.status().phases[&AgentKind::FinOps];
    assert_eq!(finops.gate.right_answers_needed, Some(100));
    let needed = sre(&w).gate.right_answers_needed.unwrap();
    judge_one_a_day(&mut w, needed - 1, true);
    let reply = w.set_phase(AgentKind::Sre, Phase::Assist);
    assert_refusal(reply, L::NotAllowed);
    judge_one_a_day(&mut w, 1, true);
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Assist), Reply::Done);
}

#[test]
fn autonomy_covers_only_reversible_actions_until_the_full_gate_is_passed() {
    let mut w = world_promoted_after(28);
    assert!(restart_needs_approval(&mut w, 1));
    w.expect_permitted(memory_limit_proposal(service("pay", 1)));
    let reply = w.set_phase(AgentKind::Sre, Phase::Autonomous);
    assert_refusal(reply, L::NotAllowed);

    set_gate(&mut w, None, None);
    w.stop(false);
    w.resume();
    w.send(&human(), restore_autonomy_command(w.stop_epoch()));
    judge_one_a_day(&mut w, 72, true);
    assert!(
        restart_needs_approval(&mut w, 2),
        "only a promotion lifts it"
    );
    assert_eq!(w.set_phase(AgentKind::Sre, Phase::Autonomous), Reply::Done);
    assert!(!restart_needs_approval(&mut w, 3));
}

#[test]
fn demotion_uses_the_threshold_of_the_promotion() {
    let upper_bounds_around_demotion = |mut w: World| {
        let mut before = 1.0;
        while sre(&w).state.phase == Phase::Autonomous {
            before = sre(&w).gate.accuracy_high;
            judge_one_a_day(&mut w, 1, false);
        }
        sre(&w).gate.accuracy_high..=before
    };
    let mut raised_again = world_promoted_after(28);
    set_gate(&mut raised_again, None, None);
    assert!(upper_bounds_around_demotion(raised_again).contains(&0.85));

    let needed_no_lowering = world_promoted_after(100);
    assert!(!sre(&needed_no_lowering).state.is_reversible_only());
    assert!(upper_bounds_around_demotion(needed_no_lowering).contains(&0.92));
}

#[test]
fn own_gate_and_restoring_need_rule_level_17() {
    let mut w = World::at_level(RuleLevel(16));
    w.stop(false);
    w.resume();
    assert_eq!(w.state.status().stop.taken, []);
    for command in [
        set_gate_command(&w, None, Some(20)),
        restore_autonomy_command(1),
    ] {
        w.expect_refused(&human(), command, L::NotAllowed);
    }
}
