//! The order in which waiting entries get a scope.

use super::*;
use picket_core::scope::{FencingToken, Scope};

#[test]
fn two_agents_on_one_namespace_take_turns() {
    let (mut w, first) = World::applied();
    let second = w.expect_position(resize_proposal(service("shop", 2)), 0);
    let third = w.expect_position(resize_proposal(service("shop", 3)), 1);
    assert_eq!(
        w.state.status().leases[0].waiting,
        [second.to_string(), third.to_string()]
    );
    let token = w.entry(&first).tokens.clone();
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    w.assert_state(&second, S::Permitted);
    w.assert_state(&third, S::Queued);
    assert!(
        w.entry(&second).tokens.values().max() > token.values().max(),
        "the next holder should get a higher fencing token (I2)"
    );
    w.advance_ms(20_000);
    w.assert_state(&second, S::Expired);
}

#[test]
fn higher_severity_preempts_permitted_action() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    let (other, _) = w.propose(resize_proposal(service("shop", 2)));
    let (graver, ruling) = w.propose(more_memory(3));
    assert_eq!(
        ruling,
        UnsignedDecision::Queued { position: 0 },
        "the repair should be queued ahead of the waiting resize"
    );
    w.advance_ms(4_999);
    assert_eq!(
        w.entry_state(&saver),
        S::Permitted,
        "the holder should keep its permit during the grace period"
    );
    w.advance_and_post_facts();
    assert_eq!(
        (
            w.entry_state(&saver),
            w.entry_state(&graver),
            w.entry_state(&other)
        ),
        (S::Cancelled, S::Permitted, S::Queued),
        "the repair should preempt the holder after the grace period"
    );
}

#[test]
fn preemption_is_cancelled_when_waiting_entry_is_denied() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    let (graver, _) = w.propose(more_memory(3));
    w.deny(&graver);
    w.advance_ms(6_000);
    w.propose(more_memory(4));
    assert_eq!(
        w.entry_state(&saver),
        S::Permitted,
        "a new waiter should start a new grace period"
    );
}

#[test]
fn claimed_action_is_not_preempted() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    let (graver, _) = w.propose(more_memory(3));
    w.claim(&saver);
    w.advance_ms(10_000);
    w.assert_state(&saver, S::Claimed);
    w.assert_state(&graver, S::Queued);
}

#[test]
fn queued_entry_expires() {
    let (mut w, first) = World::applied();
    let (second, _) = w.propose(resize_proposal(service("shop", 2)));
    w.advance_ms(2 * 60_000);
    w.assert_state(&second, S::Expired);
    w.grade(&first, recovered_outcome());
    assert!(w.leases().is_empty());
}

#[test]
fn rechecks_limits_when_scope_is_freed() {
    for (tier, protected, expected) in [(2, true, S::Denied), (1, false, S::AwaitingApproval)] {
        let mut w = World::new();
        let first = w.propose_and_apply(resize_proposal(service("shop", 1)));
        let (second, _) = w.propose(more_memory(2));
        let facts = w.facts_of(&service("shop", 2));
        (facts.tier, facts.protected) = (tier, protected);
        w.grade(&first, recovered_outcome());
        w.advance_and_post_facts();
        w.assert_state(&second, expected);
        assert!(w.leases().is_empty());
    }
}

#[test]
fn external_automation_can_lease_scopes() {
    let mut w = World::new();
    let gateway = person("pipeline");
    let scopes = vec![
        Scope::Namespace("east".into(), "pay".into()),
        Scope::Namespace("east".into(), "shop".into()),
    ];
    let reply = w.send(&gateway, acquire_command(scopes.clone(), 30_000));
    let Reply::Leased {
        tokens, expires_at, ..
    } = reply
    else {
        panic!()
    };
    assert_eq!((tokens.len(), expires_at), (2, w.now.plus_ms(30_000)));
    let id = w.expect_position(more_memory(1), 0);
    w.expect_refused(
        &human(),
        acquire_command(scopes.clone(), 30_000),
        L::TargetBusy,
    );
    let (scope, token) = (scopes[1].clone(), tokens[&scopes[1]]);
    let wrong = renew_command(scope.clone(), FencingToken(1), 5_000);
    w.expect_refused(&gateway, wrong, L::NotAllowed);
    let renewed = w.send(&gateway, renew_command(scope.clone(), token, 40_000));
    assert!(matches!(renewed, Reply::Leased { .. }));
    w.expect_done(&gateway, release_command(scope, token));
    assert_eq!(
        w.entry_state(&id),
        S::Permitted,
        "the queued entry should be permitted as soon as the lease is released"
    );
    w.advance_ms(40_001);
    assert!(
        w.leases().is_empty(),
        "no lease should remain once the TTL has passed"
    );
}

#[test]
fn bad_lease_requests_are_refused() {
    let mut w = World::new();
    let (a, b) = (Scope::Cluster("a".into()), Scope::Cluster("b".into()));
    for (scopes, ttl_ms) in [
        (vec![], 5_000),
        (vec![b.clone(), a.clone()], 5_000),
        (vec![a.clone(), a.clone()], 5_000),
        (vec![a], 999),
        (vec![b], 3_600_001),
    ] {
        w.expect_refused(&human(), acquire_command(scopes, ttl_ms), L::Malformed);
    }
}
