//! Shares of the disruption budget: what counts against an action, when it returns its share, and
//! how it waits for one.

use super::*;
use picket_core::facts::ServiceFacts;

/// Returns a cluster of six pods in three namespaces. Every rollout starts a new pod first.
fn small_world() -> World {
    let mut w = World::new();
    let surging = |namespace: &str| ServiceFacts {
        ready: 2,
        total: 2,
        desired: 2,
        kept_ready: Some(2),
        namespaces_touched: vec![namespace.to_owned()],
        ..w.facts.services[&service("shop", 0)].clone()
    };
    w.facts.services = ["a", "b", "c"]
        .map(|name| (service(name, 0), surging(name)))
        .into();
    w.advance_and_post_facts();
    w
}

fn complete_rollout(w: &mut World, id: &EntryId) {
    let target = w.entry(id).work.action().service.clone();
    w.edit_facts(&target, |known| known.rolled_out = Some(id.clone()));
}

/// Returns a small cluster with a memory change that has returned its share, and a second action
/// that has taken it.
fn world_with_share_passed_on() -> (World, EntryId, EntryId) {
    let mut w = small_world();
    let first = w.propose_and_apply(memory_limit_proposal(service("a", 0)));
    complete_rollout(&mut w, &first);
    w.advance_and_post_facts();
    let second = w.propose_and_apply(restart_proposal(service("b", 0)));
    (w, first, second)
}

#[test]
fn broken_pods_elsewhere_hold_back_only_actions_that_take_a_ready_pod() {
    let mut w = World::new();
    w.break_pods_elsewhere(40);
    w.edit_facts(&service("shop", 2), |known| known.kept_ready = Some(4));
    let (waits, rules) = w.expect_queued(restart_proposal(service("shop", 1)));
    assert_eq!(rules, [L::FleetBudget]);
    // The waiting entry does not block its namespace.
    let surges = w.propose_and_apply(restart_proposal(service("shop", 2)));
    w.grade(&surges, recovered_outcome());
    let revision = w.state.revision();
    for pods in [39, 30, 16] {
        w.break_pods_elsewhere(pods);
    }
    assert_eq!(
        w.state.revision(),
        revision,
        "waiting must not fill the ledger"
    );
    w.reload_second_replica_from_snapshot();
    w.break_pods_elsewhere(15);
    w.assert_state(&waits, S::Permitted);
    assert_eq!(w.entry(&waits).violations, vec![]);
    w.claim(&waits);
}

#[test]
fn own_broken_pods_never_block_a_repair() {
    // With 60 pods, the broken ones use up `maxUnavailable`, so that the rollout takes no ready
    // pod and the PodDisruptionBudget does not apply. With 61, it takes one.
    for (ready, disruptions_allowed) in [(0, 0), (60, 0), (61, 1)] {
        for (level, expected) in [(RuleLevel(5), S::Denied), (RuleLevel(6), S::Permitted)] {
            let mut w = World::at_level(level);
            w.edit_facts(&service("shop", 1), |known| {
                (known.ready, known.total, known.desired) = (ready, 90, 90);
                (known.disrupted_by_others, known.kept_ready) = (90 - ready, Some(60));
                known.disruptions_allowed = Some(disruptions_allowed);
            });
            let (id, _) = w.propose(more_memory(1));
            assert_eq!(w.entry_state(&id), expected, "{ready} ready at {level:?}");
        }
    }
}

#[test]
fn small_cluster_rolls_out_one_service_at_a_time() {
    let mut w = small_world();
    let first = w.expect_permitted(memory_limit_proposal(service("a", 0)));
    let (second, rules) = w.expect_queued(restart_proposal(service("b", 0)));
    assert_eq!(rules, [L::FleetBudget, L::ServiceShare]);
    let (third, _) = w.expect_queued(restart_proposal(service("c", 0)));
    w.claim(&first);
    complete_rollout(&mut w, &first);
    assert_eq!(w.entry(&first).cost_pods, 1, "its result is not known yet");
    w.report(&first, applied_report());
    w.advance_and_post_facts();
    assert_eq!(
        (w.entry(&first).cost_pods, w.entry_state(&second)),
        (0, S::Queued),
        "the next action needs facts from after the share was returned"
    );
    w.advance_and_post_facts();
    assert_eq!(
        [&first, &second, &third].map(|id| w.entry_state(id)),
        [S::Observing, S::Permitted, S::Queued]
    );
}

#[test]
fn complete_rollout_changes_nothing_below_level_six() {
    let mut w = World::at_level(RuleLevel(5));
    let id = w.propose_and_apply(more_memory(1));
    complete_rollout(&mut w, &id);
    assert_eq!(w.entry(&id).cost_pods, 1);
    assert!(!w.stored().contains("rolled_out"));
}

#[test]
fn undo_waits_for_a_share_and_goes_first() {
    let (mut w, first, second) = world_with_share_passed_on();
    let (third, _) = w.expect_queued(restart_proposal(service("c", 0)));
    w.grade(&first, regressed_outcome());
    let undo = w.entry(&first).child.unwrap();
    assert_eq!(w.entry(&undo).violations[0].rule, L::FleetBudget);
    complete_rollout(&mut w, &second);
    w.assert_state(&undo, S::Queued);
    w.advance_and_post_facts();
    w.assert_state(&undo, S::Permitted);
    w.assert_state(&third, S::Queued);
    w.claim(&undo);
    w.report(&undo, cannot_tell_report(true));
    w.advance_and_post_facts();
    assert_eq!(
        (
            w.entry_state(&first),
            w.entry(&first).cost_pods,
            w.entry_state(&third)
        ),
        (S::UndoFailed, 1, S::Queued),
        "a failed undo keeps its share"
    );
}

#[test]
fn undo_that_gets_no_share_pages_and_can_be_repeated() {
    let (mut w, first, second) = world_with_share_passed_on();
    w.grade(&first, regressed_outcome());
    w.advance_ms(3 * demo_settings().queue_ttl_ms);
    w.assert_state(&first, S::UndoFailed);
    assert!(w.entry(&first).paging);
    assert!(
        w.leases()
            .iter()
            .any(|(_, holder)| holder == first.as_str())
    );
    w.grade(&second, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(w.resolve_by_undo(&first), Reply::Done);
    let undo = w.entry(&first).child.unwrap();
    w.carry_out(&undo);
    w.assert_state(&first, S::RolledBack);
}

#[test]
fn waiting_entry_needs_new_evidence() {
    let mut w = World::new();
    w.break_pods_elsewhere(16);
    let (id, _) = w.expect_queued(restart_proposal(service("shop", 1)));
    w.advance_ms(101_000);
    assert!(w.violated_rules(&id).contains(&L::StaleEvidence));
    w.advance_ms(20_000);
    w.break_pods_elsewhere(0);
    w.assert_state(&id, S::Queued);
    assert_eq!(w.violated_rules(&id), [L::StaleEvidence]);
    let revision = w.state.revision();
    for _ in 0..6 {
        w.advance_ms(5_000);
        w.post_facts();
    }
    assert_eq!(
        w.state.revision(),
        revision + 1,
        "the request is repeated every 30 s"
    );
    let refresh = |w: &mut World, ahead_ms| w.refresh_as_of(&id, w.now.plus_ms(ahead_ms));
    assert_refusal(refresh(&mut w, 1), L::Malformed);
    assert!(matches!(
        refresh(&mut w, 0),
        Reply::Decided {
            ruling: UnsignedDecision::Queued { .. },
            ..
        }
    ));
    w.claim(&id);
}

#[test]
fn entry_that_waits_too_long_says_what_to_do() {
    let mut w = World::new();
    w.break_pods_elsewhere(16);
    let (id, _) = w.expect_queued(restart_proposal(service("shop", 1)));
    assert_eq!(
        w.expect_denied(restart_proposal(service("shop", 1))),
        [L::TargetBusy]
    );
    w.advance_ms(3 * demo_settings().queue_ttl_ms - 1);
    w.assert_state(&id, S::Queued);
    w.advance_ms(1);
    let why = w.entry(&id).why_not_done().unwrap();
    assert!(
        why.contains("16 unavailable for other reasons")
            && why.ends_with("make the change manually"),
        "{why}"
    );
}
