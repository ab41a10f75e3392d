//! The remedy `revert_change`.

use super::revert_samples::*;
use super::*;

fn cart() -> ServiceId {
    service("shop", 1)
}

fn trusting_world() -> World {
    World::with(|settings| {
        settings.revert_without_approval = true;
        settings.lease_through_observing = false;
    })
}

#[test]
fn nothing_of_it_applies_below_level_twelve() {
    let mut w = World::at_level(RuleLevel(11));
    let command = propose_command(w.offer(cart(), SELECTOR));
    w.expect_refused(&SRE, command, L::NotAllowed);
    assert_refusal(w.trust_reverts(true), L::NotAllowed);
    assert!(!w.stored().contains("reverts"));
}

#[test]
fn refuses_other_kinds_and_namespaces_even_on_offer() {
    let mut w = trusting_world();
    let quota = ("ResourceQuota", "spec.hard", "{}");
    for (target, sample) in [(cart(), quota), (service("pay", 1), SELECTOR)] {
        let command = propose_command(w.offer(target, sample));
        w.expect_refused(&SRE, command, L::Malformed);
    }
}

#[test]
fn exactly_these_values_must_be_on_offer_until_the_claim() {
    let mut w = trusting_world();
    let offered = w.offer(cart(), SELECTOR);
    for other in [
        revert_proposal(cart(), (SELECTOR.0, SELECTOR.1, r#""vault""#)),
        revert_proposal(service("shop", 2), SELECTOR),
    ] {
        assert_eq!(w.expect_denied(other), [L::NotPossible]);
    }
    let id = w.expect_permitted(offered);
    w.end_offer(&cart());
    w.expect_claim_refused(&id, &[L::NotPossible]);
}

#[test]
fn needs_a_person_by_default_or_if_it_exposes_more_and_its_undo_needs_no_offer() {
    for (is_trusted, sample) in [(false, SELECTOR), (true, NODE_PORT)] {
        let mut w = World::new();
        assert_eq!(w.trust_reverts(is_trusted), Reply::Done);
        let proposal = w.offer(cart(), sample);
        let id = w.expect_asked(proposal);
        assert_eq!(w.violated_rules(&id), [L::NeedsPerson]);
        w.approve_and_refresh(&id);
        w.carry_out(&id);
        w.end_offer(&cart());
        w.grade(&id, regressed_outcome());
        w.claim(&w.entry(&id).child.unwrap());
    }
}

#[test]
fn costs_the_pods_that_it_removes_and_ends_a_stuck_rollout() {
    for (sample, is_rolling, pods) in [
        (SELECTOR, true, 0),
        (CONFIG, true, 1),
        (FEWER_REPLICAS, false, 2),
    ] {
        let mut w = trusting_world();
        w.facts_of(&cart()).foreign_rollout = is_rolling;
        let proposal = w.offer(cart(), sample);
        let id = w.expect_permitted(proposal);
        assert_eq!(w.entry(&id).cost_pods, pods);
    }
}

#[test]
fn needs_a_person_if_no_pod_may_stay() {
    for sample in [CONFIG, (FEWER_REPLICAS.0, "spec.scaleTargetRef.name", "1")] {
        let mut w = trusting_world();
        w.facts_of(&cart()).kept_ready = Some(0);
        let proposal = w.offer(cart(), sample);
        let (id, _) = w.propose(proposal);
        assert_eq!(w.violated_rules(&id), [L::LastReadyPod]);
    }
}

#[test]
fn waits_for_the_grade_of_a_revert_of_the_same_object() {
    let mut w = trusting_world();
    let first = w.offer(cart(), SELECTOR);
    let first = w.propose_and_apply(first);
    let second = w.offer(service("shop", 2), SELECTOR);
    let (second, rules) = w.expect_queued(second);
    assert_eq!(rules, [L::TargetBusy]);
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    w.assert_state(&second, S::Permitted);
}

#[test]
fn another_object_passes_the_cooldown_and_the_same_one_needs_a_person_after_it() {
    let mut w = trusting_world();
    for sample in [SELECTOR, CONFIG] {
        let proposal = w.offer(cart(), sample);
        let id = w.propose_and_apply(proposal);
        w.grade(&id, recovered_outcome());
    }
    let again = w.offer(cart(), CONFIG);
    assert_eq!(w.expect_denied(again.clone()), [L::Cooldown]);
    w.wait_ms(400_000);
    let (id, _) = w.propose(again);
    assert_eq!(w.violated_rules(&id), [L::Oscillation]);
}
