//! Tests of external clients that queue for leases.

use super::*;
use crate::{Priorities, SettingsError};
use picket_core::coordination::{LeasePriority as P, LeaseView};
use picket_core::scope::{FencingToken, Scope};
use std::collections::BTreeMap;

const QUEUE_SLOT_TTL_MS: i64 = 10_000;

fn shop_scope() -> Scope {
    Scope::Namespace(CLUSTER.into(), "shop".into())
}

fn repo_scope(n: usize) -> Scope {
    Scope::External("git".into(), format!("repo-{n}"))
}

/// Returns the lease on a repository.
fn lease_on(w: &World, repo: usize) -> LeaseView {
    w.state.lease(&repo_scope(repo)).unwrap()
}

fn holder_of(w: &World, scope: &Scope) -> String {
    let lease = w.state.lease(scope);
    lease.map_or_else(|| "nobody".into(), |lease| lease.holder)
}

/// Returns who holds the first two repositories.
fn holders(w: &World) -> [String; 2] {
    [1, 2].map(|repo| holder_of(w, &repo_scope(repo)))
}

/// An external client. Its request id is its name, so asking twice repeats the same request.
struct Client {
    name: String,
    scopes: Vec<Scope>,
    priority: P,
}

/// Returns a client that wants the first repository with the priority of a repair.
fn client(name: &str) -> Client {
    Client {
        name: name.to_owned(),
        scopes: vec![repo_scope(1)],
        priority: P::Repair,
    }
}

impl Client {
    fn on(self, scopes: &[Scope]) -> Self {
        let scopes = scopes.to_vec();
        Self { scopes, ..self }
    }

    fn at(self, priority: P) -> Self {
        Self { priority, ..self }
    }

    fn ask(&self, w: &mut World) -> Reply {
        let command = queue_command(self.scopes.clone(), 30_000, self.priority);
        w.send_as(&person(&self.name), &self.name, command)
    }

    /// Returns the position in the queue.
    #[track_caller]
    fn expect_queued(&self, w: &mut World) -> u32 {
        let reply = self.ask(w);
        let Reply::Waiting {
            position,
            lapses_at,
        } = reply
        else {
            panic!("{}: {reply:?}", self.name)
        };
        assert_eq!(lapses_at, w.now.plus_ms(QUEUE_SLOT_TTL_MS));
        position
    }

    #[track_caller]
    fn expect_granted(&self, w: &mut World) -> Tokens {
        leased_tokens(self.ask(w))
    }

    /// Releases the lease through the last of its scopes.
    #[track_caller]
    fn release(&self, w: &mut World, tokens: &Tokens) {
        let (scope, token) = tokens.last_key_value().unwrap();
        w.expect_done(&person(&self.name), release_command(scope.clone(), *token));
    }
}

type Tokens = BTreeMap<Scope, FencingToken>;

#[test]
fn first_come_first_served_within_a_priority() {
    let mut w = World::new();
    let [a, b, c, d] = ["a", "b", "c", "d"].map(client);
    let mut last = a.expect_granted(&mut w);
    assert_eq!(
        [&b, &c, &d].map(|next| next.expect_queued(&mut w)),
        [0, 1, 2]
    );
    assert_eq!(
        c.expect_queued(&mut w),
        1,
        "repeating the request should keep its queue position"
    );
    assert_eq!(lease_on(&w, 1).waiting, ["human:b", "human:c", "human:d"]);
    a.release(&mut w, &last);
    for next in [b, c, d] {
        assert_eq!(lease_on(&w, 1).holder, format!("human:{}", next.name));
        let tokens = next.expect_granted(&mut w);
        assert!(tokens[&repo_scope(1)] > last[&repo_scope(1)], "(I2)");
        assert_eq!(
            next.expect_granted(&mut w),
            tokens,
            "repeating a granted request should return the same tokens"
        );
        assert_eq!(
            lease_on(&w, 1).expires_at,
            w.now.plus_ms(30_000),
            "the TTL should start when the client receives the lease"
        );
        last = tokens;
        next.release(&mut w, &last);
    }
    assert_eq!(holder_of(&w, &repo_scope(1)), "nobody");
}

#[test]
fn waiter_expires_unless_client_repeats_request() {
    let mut w = World::new();
    let first = client("a").expect_granted(&mut w);
    client("dead").expect_queued(&mut w);
    client("b").expect_queued(&mut w);
    w.advance_ms(QUEUE_SLOT_TTL_MS - 1);
    assert_eq!(client("b").expect_queued(&mut w), 1);
    w.advance_ms(1);
    assert_eq!(
        client("b").expect_queued(&mut w),
        0,
        "the queue slot of a client that stopped polling should have expired"
    );
    assert_eq!(
        client("dead").expect_queued(&mut w),
        1,
        "a client whose slot expired should rejoin at the back of the queue"
    );
    client("a").release(&mut w, &first);
    assert_eq!(holder_of(&w, &repo_scope(1)), "human:b");
}

#[test]
fn uncollected_lease_expires_with_queue_slot() {
    let mut w = World::new();
    let first = client("a").expect_granted(&mut w);
    client("dead").expect_queued(&mut w);
    w.advance_ms(4_000);
    client("b").expect_queued(&mut w);
    client("a").release(&mut w, &first);
    let offered = lease_on(&w, 1);
    assert_eq!(
        (offered.holder.as_str(), offered.expires_at),
        ("human:dead", w.now.plus_ms(QUEUE_SLOT_TTL_MS - 4_000))
    );
    w.advance_ms(QUEUE_SLOT_TTL_MS - 4_001);
    assert_eq!(holder_of(&w, &repo_scope(1)), "human:dead");
    w.advance_ms(1);
    assert_eq!(
        holder_of(&w, &repo_scope(1)),
        "human:b",
        "a lease that is never collected should expire with the queue slot, not its TTL"
    );
    client("b").expect_granted(&mut w);
    assert_eq!(
        client("dead").expect_queued(&mut w),
        0,
        "a client that missed its lease should be queued again"
    );
}

#[test]
fn waiters_keep_order_on_all_scopes() {
    let mut w = World::new();
    let both = client("both").on(&[repo_scope(1), repo_scope(2)]);
    let one = client("a").expect_granted(&mut w);
    assert_eq!(both.expect_queued(&mut w), 0);
    assert_eq!(
        client("late").on(&[repo_scope(2)]).expect_queued(&mut w),
        1,
        "a free scope should not be granted while an earlier waiter wants it"
    );
    let now = acquire_command(vec![repo_scope(2)], 5_000);
    w.expect_refused(&person("now"), now, L::TargetBusy);
    client("a").release(&mut w, &one);
    let tokens = both.expect_granted(&mut w);
    assert_eq!(tokens.len(), 2, "both scopes should be granted together");
    client("both").release(&mut w, &tokens);
    assert_eq!(
        holders(&w),
        ["nobody", "human:late"],
        "releasing the lease should free all its scopes"
    );
}

#[test]
fn a_lease_is_renewed_as_a_whole() {
    let mut w = World::new();
    let a = client("a").on(&[repo_scope(1), repo_scope(2)]);
    let tokens = a.expect_granted(&mut w);
    w.advance_ms(20_000);
    let renew = renew_command(repo_scope(2), tokens[&repo_scope(2)], 60_000);
    let Reply::Leased {
        tokens: same,
        expires_at,
        preempt_at,
    } = w.send(&person("a"), renew)
    else {
        panic!()
    };
    assert_eq!(
        (same, expires_at, preempt_at),
        (tokens.clone(), w.now.plus_ms(60_000), None)
    );
    let shorter = renew_command(repo_scope(1), tokens[&repo_scope(1)], 1_000);
    assert!(
        matches!(w.send(&person("a"), shorter), Reply::Leased { expires_at: e, .. } if e == expires_at),
        "a renewal with a shorter TTL should not shorten the lease"
    );
    w.advance_ms(59_999);
    assert_eq!(holders(&w), ["human:a", "human:a"]);
    w.advance_ms(1);
    assert_eq!(holders(&w), ["nobody", "nobody"]);
    let late = renew_command(repo_scope(2), tokens[&repo_scope(2)], 60_000);
    w.expect_refused(&person("a"), late, L::NotAllowed);
}

#[test]
fn higher_priority_preempts_lease_after_grace_period_and_gets_new_token() {
    let mut w = World::new();
    let container = client("container").at(P::Containment);
    let other_saver = client("other saver").at(P::Savings);
    let saver = client("saver").at(P::Savings).expect_granted(&mut w);
    other_saver.expect_queued(&mut w);
    assert_eq!(
        lease_on(&w, 1).preempt_at,
        None,
        "a waiter of the same priority should not preempt the holder"
    );
    assert_eq!(container.expect_queued(&mut w), 0);
    // The grace period is half the TTL, so a client that renews halfway through learns of the
    // preemption.
    let ends = w.now.plus_ms(15_000);
    assert_eq!(lease_on(&w, 1).preempt_at, Some(ends));
    let renew = renew_command(repo_scope(1), saver[&repo_scope(1)], 60_000);
    let Reply::Leased {
        expires_at,
        preempt_at,
        ..
    } = w.send(&person("saver"), renew)
    else {
        panic!()
    };
    assert_eq!((expires_at, preempt_at), (ends, Some(ends)));
    w.advance_ms(9_000);
    container.expect_queued(&mut w);
    other_saver.expect_queued(&mut w);
    w.advance_ms(5_999);
    assert_eq!(holder_of(&w, &repo_scope(1)), "human:saver");
    w.advance_ms(1);
    let token = container.expect_granted(&mut w)[&repo_scope(1)];
    assert!(token > saver[&repo_scope(1)]);
    w.expect_refused(
        &person("saver"),
        release_command(repo_scope(1), saver[&repo_scope(1)]),
        L::NotAllowed,
    );
}

#[test]
fn cancels_preemption_when_waiter_leaves() {
    let mut w = World::new();
    client("saver").at(P::Savings).expect_granted(&mut w);
    client("container").at(P::Containment).expect_queued(&mut w);
    w.advance_ms(QUEUE_SLOT_TTL_MS);
    assert_eq!(holder_of(&w, &repo_scope(1)), "human:saver");
    assert_eq!(lease_on(&w, 1).preempt_at, None);
}

#[test]
fn blocked_waiter_does_not_preempt_holders() {
    let mut w = World::new();
    let both = client("both").on(&[repo_scope(1), repo_scope(2)]);
    let container = client("container").on(&[repo_scope(2)]).at(P::Containment);
    client("saver").at(P::Savings).expect_granted(&mut w);
    container.expect_granted(&mut w);
    both.expect_queued(&mut w);
    assert_eq!(lease_on(&w, 1).preempt_at, None);
}

#[test]
fn agents_and_automation_share_one_queue() {
    let mut w = World::new();
    let container = client("container").on(&[shop_scope()]).at(P::Containment);
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    container.expect_queued(&mut w);
    w.advance_ms(4_999);
    assert_eq!(w.entry_state(&saver), S::Permitted, "notice");
    w.advance_ms(1);
    w.assert_state(&saver, S::Cancelled);
    assert_eq!(holder_of(&w, &shop_scope()), "human:container");
    w.advance_and_post_facts();
    container.expect_granted(&mut w);
    w.expect_position(quarantine_proposal(service("shop", 3)), 0);
    assert_eq!(
        w.state.lease(&shop_scope()).unwrap().preempt_at,
        None,
        "an agent should not preempt an external client of the same priority class"
    );
}

#[test]
fn containment_preempts_repair_at_any_severity() {
    let (mut w, repair) = World::permitted();
    let (contain, _) = w.propose(quarantine_proposal(service("shop", 3)));
    w.advance_ms(5_000);
    w.assert_state(&repair, S::Cancelled);
    w.advance_and_post_facts();
    assert_ne!(w.entry_state(&contain), S::Queued);
    // The `priorities` setting can put repair ahead of containment.
    let priorities = Priorities {
        containment: 3,
        repair: 2,
        savings: 1,
    };
    let mut w = World::with(|settings| settings.priorities = priorities);
    let repair = w.expect_permitted(more_memory(1));
    w.propose(quarantine_proposal(service("shop", 3)));
    w.advance_ms(5_000);
    w.assert_state(&repair, S::Permitted);
    let mut out_of_range = demo_settings();
    out_of_range.priorities = priorities;
    out_of_range.priorities.containment = 0;
    assert_eq!(
        out_of_range.validate(),
        Err(SettingsError::Class("priorities.containment"))
    );
}

#[test]
fn an_open_claim_is_never_preempted() {
    let mut w = World::new();
    let container = client("container").on(&[shop_scope()]).at(P::Containment);
    let saver = w.expect_permitted(resize_proposal(service("shop", 1)));
    container.expect_queued(&mut w);
    w.claim(&saver);
    assert_eq!(w.state.lease(&shop_scope()).unwrap().preempt_at, None);
    for _ in 0..4 {
        w.advance_ms(8_000);
        container.expect_queued(&mut w);
    }
    w.assert_state(&saver, S::Claimed);
    assert_eq!(holder_of(&w, &shop_scope()), saver.to_string());
    w.report(&saver, no_effect_report("the fence"));
    assert_eq!(holder_of(&w, &shop_scope()), "human:container");
}

/// A steady stream of repair-priority requests delays a savings-priority request, but not forever.
#[test]
fn low_priority_waiter_does_not_starve() {
    let mut w = World::new();
    let saver = client("saver").at(P::Savings);
    let mut holder = client("r0");
    let mut tokens = holder.expect_granted(&mut w);
    saver.expect_queued(&mut w);
    let begun = w.now;
    let mut n = 0;
    while holder_of(&w, &repo_scope(1)) != "human:saver" {
        n += 1;
        assert!(
            w.now.since_ms(begun) <= demo_settings().starvation_ms + 4_000,
            "the low-priority request is still waiting after {} ms",
            w.now.since_ms(begun)
        );
        let next = client(&format!("r{n}"));
        next.expect_queued(&mut w);
        saver.expect_queued(&mut w);
        w.advance_ms(4_000);
        holder.release(&mut w, &tokens);
        if lease_on(&w, 1).holder == format!("human:{}", next.name) {
            tokens = next.expect_granted(&mut w);
            holder = next;
        }
    }
    assert!(
        w.now.since_ms(begun) >= demo_settings().starvation_ms,
        "higher priorities should go first until `starvation_ms` has passed"
    );
    saver.expect_granted(&mut w);
    // A lease that was granted after a long wait is not preempted at once.
    client("container").at(P::Containment).expect_queued(&mut w);
    assert_eq!(lease_on(&w, 1).preempt_at, None);
}

#[test]
fn undo_precedes_starved_waiters() {
    let mut w = World::new();
    let saver = client("saver").on(&[shop_scope()]).at(P::Savings);
    let id = w.propose_and_apply(more_memory(1));
    saver.expect_queued(&mut w);
    for _ in 0..8 {
        w.advance_ms(9_000);
        saver.expect_queued(&mut w);
    }
    w.grade(&id, regressed_outcome());
    let child = w.entry(&id).child.unwrap();
    assert_eq!(holder_of(&w, &shop_scope()), child.to_string());
}

#[test]
fn queued_request_id_is_bound_to_its_scopes() {
    let mut w = World::new();
    let c = client("c").on(&[repo_scope(2), repo_scope(1)]);
    let a = client("a").on(&[repo_scope(1), repo_scope(2)]);
    a.expect_granted(&mut w);
    client("b").expect_queued(&mut w);
    assert_refusal(client("b").on(&[repo_scope(2)]).ask(&mut w), L::Malformed);
    assert_eq!(
        refusal_rules(c.ask(&mut w)),
        [L::Malformed],
        "a request with unsorted scopes should be refused"
    );
    let command = queue_command(vec![repo_scope(3)], 5_000, P::Repair);
    w.expect_refused(&SRE, command, L::NotAllowed);
}
