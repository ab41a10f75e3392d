//! Tests of external clients that queue for leases.

use super::world::*;
use crate::{Priorities, Reply, Settings, SettingsError, UnsignedDecision};
use picket_core::coordination::{Command, LeasePriority as P, LeaseView, Request};
use picket_core::ids::Principal;
use picket_core::ledger::EntryState as S;
use picket_core::limits::LimitRule as L;
use picket_core::phase::Phase;
use picket_core::scope::{FencingToken, Scope};
use std::collections::BTreeMap;

const QUEUE_SLOT_TTL_MS: i64 = 10_000;

fn shop_scope() -> Scope {
    Scope::Namespace(CLUSTER.into(), "shop".into())
}

fn repo_scope(n: usize) -> Scope {
    Scope::External("git".into(), format!("repo-{n}"))
}

fn human_principal(name: &str) -> Principal {
    Principal::Human(name.into())
}

/// Sends a lease request whose id is the caller's name, so that asking twice repeats the same
/// request.
fn request_lease(w: &mut World, name: &str, scopes: &[Scope], priority: P) -> Reply {
    let command = Command::QueueLease {
        scopes: scopes.to_vec(),
        ttl_ms: 30_000,
        priority,
    };
    w.send_request(
        &human_principal(name),
        Request {
            request_id: name.into(),
            command,
        },
    )
    .answer
}

fn expect_queued(w: &mut World, name: &str, scopes: &[Scope], priority: P) -> u32 {
    match request_lease(w, name, scopes, priority) {
        Reply::Waiting {
            position,
            lapses_at,
        } => {
            assert_eq!(lapses_at, w.now.plus_ms(QUEUE_SLOT_TTL_MS));
            position
        }
        other => panic!("{name}: {other:?}"),
    }
}

fn expect_granted(
    w: &mut World,
    name: &str,
    scopes: &[Scope],
    priority: P,
) -> BTreeMap<Scope, FencingToken> {
    match request_lease(w, name, scopes, priority) {
        Reply::Leased { tokens, .. } => tokens,
        other => panic!("{name}: {other:?}"),
    }
}

fn release_lease(w: &mut World, name: &str, scope: &Scope, token: FencingToken) {
    assert_eq!(
        w.send(
            &human_principal(name),
            Command::ReleaseLease {
                scope: scope.clone(),
                token
            }
        ),
        Reply::Done
    );
}

fn lease_on(w: &World, scope: &Scope) -> Option<LeaseView> {
    w.state.lease(scope)
}

fn lease_holder_of(w: &World, scope: &Scope) -> String {
    lease_on(w, scope).map_or_else(|| "nobody".into(), |l| l.holder)
}

#[test]
fn first_come_first_served_within_a_priority() {
    let mut w = World::new();
    let first = expect_granted(&mut w, "a", &[repo_scope(1)], P::Repair);
    for (place, name) in ["b", "c", "d"].into_iter().enumerate() {
        assert_eq!(
            expect_queued(&mut w, name, &[repo_scope(1)], P::Repair),
            place as u32
        );
    }
    assert_eq!(
        expect_queued(&mut w, "c", &[repo_scope(1)], P::Repair),
        1,
        "repeating the request should keep its queue position"
    );
    assert_eq!(
        lease_on(&w, &repo_scope(1)).unwrap().waiting,
        ["human:b", "human:c", "human:d"]
    );
    release_lease(&mut w, "a", &repo_scope(1), first[&repo_scope(1)]);
    let mut last = first[&repo_scope(1)];
    for name in ["b", "c", "d"] {
        assert_eq!(lease_holder_of(&w, &repo_scope(1)), format!("human:{name}"));
        let tokens = expect_granted(&mut w, name, &[repo_scope(1)], P::Repair);
        assert!(tokens[&repo_scope(1)] > last, "(I2)");
        assert_eq!(
            expect_granted(&mut w, name, &[repo_scope(1)], P::Repair),
            tokens,
            "repeating a granted request should return the same tokens"
        );
        assert_eq!(
            lease_on(&w, &repo_scope(1)).unwrap().expires_at,
            w.now.plus_ms(30_000),
            "the TTL should start when the client receives the lease"
        );
        last = tokens[&repo_scope(1)];
        release_lease(&mut w, name, &repo_scope(1), last);
    }
    assert_eq!(lease_holder_of(&w, &repo_scope(1)), "nobody");
}

#[test]
fn waiter_expires_unless_client_repeats_request() {
    let mut w = World::new();
    let first = expect_granted(&mut w, "a", &[repo_scope(1)], P::Repair);
    expect_queued(&mut w, "dead", &[repo_scope(1)], P::Repair);
    expect_queued(&mut w, "b", &[repo_scope(1)], P::Repair);
    w.advance_ms(QUEUE_SLOT_TTL_MS - 1);
    assert_eq!(expect_queued(&mut w, "b", &[repo_scope(1)], P::Repair), 1);
    w.advance_ms(1);
    assert_eq!(
        expect_queued(&mut w, "b", &[repo_scope(1)], P::Repair),
        0,
        "the queue slot of a client that stopped polling should have expired"
    );
    assert_eq!(
        expect_queued(&mut w, "dead", &[repo_scope(1)], P::Repair),
        1,
        "a client whose slot expired should rejoin at the back of the queue"
    );
    release_lease(&mut w, "a", &repo_scope(1), first[&repo_scope(1)]);
    assert_eq!(lease_holder_of(&w, &repo_scope(1)), "human:b");
}

#[test]
fn uncollected_lease_expires_with_queue_slot() {
    let mut w = World::new();
    let first = expect_granted(&mut w, "a", &[repo_scope(1)], P::Repair);
    expect_queued(&mut w, "dead", &[repo_scope(1)], P::Repair);
    w.advance_ms(4_000);
    expect_queued(&mut w, "b", &[repo_scope(1)], P::Repair);
    release_lease(&mut w, "a", &repo_scope(1), first[&repo_scope(1)]);
    let offered = lease_on(&w, &repo_scope(1)).unwrap();
    assert_eq!(
        (offered.holder.as_str(), offered.expires_at),
        ("human:dead", w.now.plus_ms(QUEUE_SLOT_TTL_MS - 4_000))
    );
    w.advance_ms(QUEUE_SLOT_TTL_MS - 4_001);
    assert_eq!(lease_holder_of(&w, &repo_scope(1)), "human:dead");
    w.advance_ms(1);
    assert_eq!(
        lease_holder_of(&w, &repo_scope(1)),
        "human:b",
        "a lease that is never collected should expire with the queue slot, not its TTL"
    );
    expect_granted(&mut w, "b", &[repo_scope(1)], P::Repair);
    assert_eq!(
        expect_queued(&mut w, "dead", &[repo_scope(1)], P::Repair),
        0,
        "a client that missed its lease should be queued again"
    );
}

#[test]
fn waiters_keep_order_on_all_scopes() {
    let mut w = World::new();
    let one = expect_granted(&mut w, "a", &[repo_scope(1)], P::Repair);
    assert_eq!(
        expect_queued(&mut w, "both", &[repo_scope(1), repo_scope(2)], P::Repair),
        0
    );
    assert_eq!(
        expect_queued(&mut w, "late", &[repo_scope(2)], P::Repair),
        1,
        "a free scope should not be granted while an earlier waiter wants it"
    );
    let now = Command::AcquireLease {
        scopes: vec![repo_scope(2)],
        ttl_ms: 5_000,
    };
    assert_eq!(
        refusal_rules(w.send(&human_principal("now"), now)),
        [L::TargetBusy]
    );
    release_lease(&mut w, "a", &repo_scope(1), one[&repo_scope(1)]);
    let tokens = expect_granted(&mut w, "both", &[repo_scope(1), repo_scope(2)], P::Repair);
    assert_eq!(tokens.len(), 2, "both scopes should be granted together");
    release_lease(&mut w, "both", &repo_scope(2), tokens[&repo_scope(2)]);
    assert_eq!(
        (
            lease_holder_of(&w, &repo_scope(1)),
            lease_holder_of(&w, &repo_scope(2))
        ),
        ("nobody".into(), "human:late".into()),
        "releasing the lease should free all its scopes"
    );
}

#[test]
fn a_lease_is_renewed_as_a_whole() {
    let mut w = World::new();
    let tokens = expect_granted(&mut w, "a", &[repo_scope(1), repo_scope(2)], P::Repair);
    w.advance_ms(20_000);
    let renew = Command::RenewLease {
        scope: repo_scope(2),
        token: tokens[&repo_scope(2)],
        ttl_ms: 60_000,
    };
    let Reply::Leased {
        tokens: same,
        expires_at,
        preempt_at,
    } = w.send(&human_principal("a"), renew)
    else {
        panic!()
    };
    assert_eq!(
        (same, expires_at, preempt_at),
        (tokens.clone(), w.now.plus_ms(60_000), None)
    );
    let shorter = Command::RenewLease {
        scope: repo_scope(1),
        token: tokens[&repo_scope(1)],
        ttl_ms: 1_000,
    };
    assert!(
        matches!(w.send(&human_principal("a"), shorter), Reply::Leased { expires_at: e, .. } if e == expires_at),
        "a renewal with a shorter TTL should not shorten the lease"
    );
    w.advance_ms(59_999);
    assert_eq!(
        (
            lease_holder_of(&w, &repo_scope(1)),
            lease_holder_of(&w, &repo_scope(2))
        ),
        ("human:a".into(), "human:a".into())
    );
    w.advance_ms(1);
    assert_eq!(
        (
            lease_holder_of(&w, &repo_scope(1)),
            lease_holder_of(&w, &repo_scope(2))
        ),
        ("nobody".into(), "nobody".into())
    );
    let late = Command::RenewLease {
        scope: repo_scope(2),
        token: tokens[&repo_scope(2)],
        ttl_ms: 60_000,
    };
    assert_eq!(
        refusal_rules(w.send(&human_principal("a"), late)),
        [L::NotAllowed]
    );
}

#[test]
fn higher_priority_preempts_lease_after_grace_period_and_gets_new_token() {
    let mut w = World::new();
    let saver = expect_granted(&mut w, "saver", &[repo_scope(1)], P::Savings);
    expect_queued(&mut w, "other saver", &[repo_scope(1)], P::Savings);
    assert_eq!(
        lease_on(&w, &repo_scope(1)).unwrap().preempt_at,
        None,
        "a waiter of the same priority should not preempt the holder"
    );
    assert_eq!(
        expect_queued(&mut w, "container", &[repo_scope(1)], P::Containment),
        0
    );
    // The grace period is half the TTL, so a client that renews halfway through learns of the
    // preemption.
    let ends = w.now.plus_ms(15_000);
    assert_eq!(lease_on(&w, &repo_scope(1)).unwrap().preempt_at, Some(ends));
    let renew = Command::RenewLease {
        scope: repo_scope(1),
        token: saver[&repo_scope(1)],
        ttl_ms: 60_000,
    };
    let Reply::Leased {
        expires_at,
        preempt_at,
        ..
    } = w.send(&human_principal("saver"), renew)
    else {
        panic!()
    };
    assert_eq!((expires_at, preempt_at), (ends, Some(ends)));
    w.advance_ms(9_000);
    expect_queued(&mut w, "container", &[repo_scope(1)], P::Containment);
    expect_queued(&mut w, "other saver", &[repo_scope(1)], P::Savings);
    w.advance_ms(5_999);
    assert_eq!(lease_holder_of(&w, &repo_scope(1)), "human:saver");
    w.advance_ms(1);
    let token =
        expect_granted(&mut w, "container", &[repo_scope(1)], P::Containment)[&repo_scope(1)];
    assert!(token > saver[&repo_scope(1)]);
    assert_eq!(
        refusal_rules(w.send(
            &human_principal("saver"),
            Command::ReleaseLease {
                scope: repo_scope(1),
                token: saver[&repo_scope(1)]
            }
        )),
        [L::NotAllowed]
    );
}

#[test]
fn cancels_preemption_when_waiter_leaves() {
    let mut w = World::new();
    expect_granted(&mut w, "saver", &[repo_scope(1)], P::Savings);
    expect_queued(&mut w, "container", &[repo_scope(1)], P::Containment);
    w.advance_ms(QUEUE_SLOT_TTL_MS);
    assert_eq!(
        (
            lease_holder_of(&w, &repo_scope(1)),
            lease_on(&w, &repo_scope(1)).unwrap().preempt_at
        ),
        ("human:saver".into(), None)
    );
}

#[test]
fn blocked_waiter_does_not_preempt_holders() {
    let mut w = World::new();
    expect_granted(&mut w, "saver", &[repo_scope(1)], P::Savings);
    expect_granted(&mut w, "container", &[repo_scope(2)], P::Containment);
    expect_queued(&mut w, "both", &[repo_scope(1), repo_scope(2)], P::Repair);
    assert_eq!(lease_on(&w, &repo_scope(1)).unwrap().preempt_at, None);
}

#[test]
fn agents_and_automation_share_one_queue() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    expect_queued(&mut w, "container", &[shop_scope()], P::Containment);
    w.advance_ms(4_999);
    assert_eq!(w.entry_state(&saver), S::Permitted, "notice");
    w.advance_ms(1);
    assert_eq!(
        (w.entry_state(&saver), lease_holder_of(&w, &shop_scope())),
        (S::Cancelled, "human:container".into())
    );
    w.advance_and_post_facts();
    expect_granted(&mut w, "container", &[shop_scope()], P::Containment);
    assert_eq!(
        w.propose(quarantine_proposal(service("shop", 3))).1,
        UnsignedDecision::Queued { position: 0 }
    );
    assert_eq!(
        lease_on(&w, &shop_scope()).unwrap().preempt_at,
        None,
        "an agent should not preempt an external client of the same priority class"
    );
}

#[test]
fn containment_preempts_repair_at_any_severity() {
    let mut w = World::new();
    let repair = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let (contain, _) = w.propose(quarantine_proposal(service("shop", 3)));
    w.advance_ms(5_000);
    assert_eq!(w.entry_state(&repair), S::Cancelled);
    w.advance_and_post_facts();
    assert_ne!(w.entry_state(&contain), S::Queued);
    // The `priorities` setting can put repair ahead of containment.
    let priorities = Priorities {
        containment: 3,
        repair: 2,
        savings: 1,
    };
    let mut w = World::with_settings_and_phase(
        Settings {
            priorities,
            ..demo_settings()
        },
        Phase::Autonomous,
    );
    let repair = w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    w.propose(quarantine_proposal(service("shop", 3)));
    w.advance_ms(5_000);
    assert_eq!(w.entry_state(&repair), S::Permitted);
    let out_of_range = Settings {
        priorities: Priorities {
            containment: 0,
            ..priorities
        },
        ..demo_settings()
    };
    assert_eq!(
        out_of_range.validate(),
        Err(SettingsError::Class("priorities.containment"))
    );
}

#[test]
fn an_open_claim_is_never_preempted() {
    let mut w = World::new();
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    expect_queued(&mut w, "container", &[shop_scope()], P::Containment);
    w.claim(&saver);
    assert_eq!(lease_on(&w, &shop_scope()).unwrap().preempt_at, None);
    for _ in 0..4 {
        w.advance_ms(8_000);
        expect_queued(&mut w, "container", &[shop_scope()], P::Containment);
    }
    assert_eq!(
        (w.entry_state(&saver), lease_holder_of(&w, &shop_scope())),
        (S::Claimed, saver.to_string())
    );
    w.report(
        &saver,
        picket_core::outcome::Report::NoEffect {
            why: "the fence".into(),
        },
    );
    assert_eq!(lease_holder_of(&w, &shop_scope()), "human:container");
}

/// A steady stream of repair-priority requests delays a savings-priority request, but not forever.
#[test]
fn low_priority_waiter_does_not_starve() {
    let mut w = World::new();
    let mut held = (
        "r0".to_owned(),
        expect_granted(&mut w, "r0", &[repo_scope(1)], P::Repair)[&repo_scope(1)],
    );
    expect_queued(&mut w, "saver", &[repo_scope(1)], P::Savings);
    let begun = w.now;
    let mut n = 0;
    while lease_holder_of(&w, &repo_scope(1)) != "human:saver" {
        n += 1;
        assert!(
            w.now.since_ms(begun) <= demo_settings().starvation_ms + 4_000,
            "the low-priority request is still waiting after {} ms",
            w.now.since_ms(begun)
        );
        let next = format!("r{n}");
        expect_queued(&mut w, &next, &[repo_scope(1)], P::Repair);
        expect_queued(&mut w, "saver", &[repo_scope(1)], P::Savings);
        w.advance_ms(4_000);
        release_lease(&mut w, &held.0, &repo_scope(1), held.1);
        if lease_holder_of(&w, &repo_scope(1)) == format!("human:{next}") {
            held = (
                next.clone(),
                expect_granted(&mut w, &next, &[repo_scope(1)], P::Repair)[&repo_scope(1)],
            );
        }
    }
    assert!(
        w.now.since_ms(begun) >= demo_settings().starvation_ms,
        "higher priorities should go first until `starvation_ms` has passed"
    );
    expect_granted(&mut w, "saver", &[repo_scope(1)], P::Savings);
    // A lease that was granted after a long wait is not preempted at once.
    expect_queued(&mut w, "container", &[repo_scope(1)], P::Containment);
    assert_eq!(lease_on(&w, &repo_scope(1)).unwrap().preempt_at, None);
}

#[test]
fn undo_precedes_starved_waiters() {
    let mut w = World::new();
    let id = w.propose_and_apply(memory_limit_proposal(service("shop", 1)));
    expect_queued(&mut w, "saver", &[shop_scope()], P::Savings);
    for _ in 0..8 {
        w.advance_ms(9_000);
        expect_queued(&mut w, "saver", &[shop_scope()], P::Savings);
    }
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    assert_eq!(lease_holder_of(&w, &shop_scope()), child.to_string());
}

#[test]
fn queued_request_id_is_bound_to_its_scopes() {
    let mut w = World::new();
    expect_granted(&mut w, "a", &[repo_scope(1), repo_scope(2)], P::Repair);
    expect_queued(&mut w, "b", &[repo_scope(1)], P::Repair);
    assert_eq!(
        refusal_rules(request_lease(&mut w, "b", &[repo_scope(2)], P::Repair)),
        [L::Malformed]
    );
    assert_eq!(
        refusal_rules(request_lease(
            &mut w,
            "c",
            &[repo_scope(2), repo_scope(1)],
            P::Repair
        )),
        [L::Malformed],
        "a request with unsorted scopes should be refused"
    );
    let agent = Principal::Agent(picket_core::ids::AgentKind::Sre);
    let command = Command::QueueLease {
        scopes: vec![repo_scope(3)],
        ttl_ms: 5_000,
        priority: P::Repair,
    };
    assert_eq!(refusal_rules(w.send(&agent, command)), [L::NotAllowed]);
}
