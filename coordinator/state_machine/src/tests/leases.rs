//! The order in which waiting entries get a scope.

use super::world::*;
use crate::{Reply, UnsignedDecision};
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::proposal::Proposal;
use picket_core::scope::{FencingToken, Scope};
use picket_core::severity::Severity;

#[test]
fn two_agents_on_one_namespace_take_turns() {
    let mut w = World::new();
    let first = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let (second, ruling) = w.propose(resize_proposal(service("shop", 2)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 0 });
    let (third, ruling) = w.propose(resize_proposal(service("shop", 3)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 1 });
    assert_eq!(
        w.state.status().leases[0].waiting,
        [second.to_string(), third.to_string()]
    );
    let token = w.entry(&first).tokens.clone();
    w.grade(&first, recovered_outcome());
    w.advance_and_post_facts();
    assert_eq!(
        (w.entry_state(&second), w.entry_state(&third)),
        (S::Permitted, S::Queued)
    );
    assert!(
        w.entry(&second).tokens.values().max() > token.values().max(),
        "the next holder should get a higher fencing token (I2)"
    );
    w.advance_ms(20_000);
    assert_eq!(w.entry_state(&second), S::Expired);
}

#[test]
fn higher_severity_preempts_permitted_action() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    let (other, _) = w.propose(resize_proposal(service("shop", 2)));
    let (graver, ruling) = w.propose(memory_limit_proposal(service("shop", 3)));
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
    let (graver, _) = w.propose(memory_limit_proposal(service("shop", 3)));
    w.send(
        &human(),
        Command::Deny {
            entry: graver,
            why: "no".into(),
        },
    );
    w.advance_ms(6_000);
    w.propose(memory_limit_proposal(service("shop", 4)));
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
    let (graver, _) = w.propose(memory_limit_proposal(service("shop", 3)));
    w.claim(&saver);
    w.advance_ms(10_000);
    assert_eq!(
        (w.entry_state(&saver), w.entry_state(&graver)),
        (S::Claimed, S::Queued)
    );
}

#[test]
fn queued_entry_expires() {
    let mut w = World::new();
    let first = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    let (second, _) = w.propose(resize_proposal(service("shop", 2)));
    w.advance_ms(2 * 60_000);
    assert_eq!(w.entry_state(&second), S::Expired);
    w.grade(&first, recovered_outcome());
    assert!(w.leases().is_empty());
}

#[test]
fn rechecks_limits_when_scope_is_freed() {
    for (tier, protected, expected) in [(2, true, S::Denied), (1, false, S::AwaitingApproval)] {
        let mut w = World::new();
        let first = w.propose_and_apply(resize_proposal(service("shop", 1)));
        let (second, _) = w.propose(Proposal {
            severity: Severity::Three,
            ..memory_limit_proposal(service("shop", 2))
        });
        let facts = w.facts.services.get_mut(&service("shop", 2)).unwrap();
        (facts.tier, facts.protected) = (tier, protected);
        w.grade(&first, recovered_outcome());
        w.advance_and_post_facts();
        assert_eq!(w.entry_state(&second), expected);
        assert!(w.leases().is_empty());
    }
}

#[test]
fn external_automation_can_lease_scopes() {
    let mut w = World::new();
    let gateway = Principal::Human("pipeline".into());
    let scopes = vec![
        Scope::Namespace("east".into(), "pay".into()),
        Scope::Namespace("east".into(), "shop".into()),
    ];
    let Reply::Leased {
        tokens, expires_at, ..
    } = w.send(
        &gateway,
        Command::AcquireLease {
            scopes: scopes.clone(),
            ttl_ms: 30_000,
        },
    )
    else {
        panic!()
    };
    assert_eq!((tokens.len(), expires_at), (2, w.now.plus_ms(30_000)));
    let (id, ruling) = w.propose(memory_limit_proposal(service("shop", 1)));
    assert_eq!(ruling, UnsignedDecision::Queued { position: 0 });
    assert_eq!(
        refusal_rules(w.send(
            &human(),
            Command::AcquireLease {
                scopes: scopes.clone(),
                ttl_ms: 30_000
            }
        )),
        [L::TargetBusy]
    );
    let (scope, token) = (scopes[1].clone(), tokens[&scopes[1]]);
    let wrong = Command::RenewLease {
        scope: scope.clone(),
        token: FencingToken(1),
        ttl_ms: 5_000,
    };
    assert_eq!(refusal_rules(w.send(&gateway, wrong)), [L::NotAllowed]);
    assert!(matches!(
        w.send(
            &gateway,
            Command::RenewLease {
                scope: scope.clone(),
                token,
                ttl_ms: 40_000
            }
        ),
        Reply::Leased { .. }
    ));
    assert_eq!(
        w.send(&gateway, Command::ReleaseLease { scope, token }),
        Reply::Done
    );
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
        assert_eq!(
            refusal_rules(w.send(&human(), Command::AcquireLease { scopes, ttl_ms })),
            [L::Malformed]
        );
    }
}
