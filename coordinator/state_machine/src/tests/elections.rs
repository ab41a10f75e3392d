//! Leases that elect one replica of a process.

use super::world::*;
use crate::{Reply, RestoreParams};
use picket_core::coordination::{Command, LeasePriority};
use picket_core::ids::{AgentKind, Principal};
use picket_core::limits::LimitRule as L;
use picket_core::scope::Scope;

fn acquire(scopes: Vec<Scope>) -> Command {
    Command::AcquireLease {
        scopes,
        ttl_ms: 60_000,
    }
}

fn stand(w: &mut World, who: &Principal) -> Reply {
    w.send(who, acquire(vec![Scope::election(who)]))
}

#[test]
fn one_replica_is_elected_until_its_lease_ends() {
    let mut w = World::new();
    let agent = Principal::Agent(AgentKind::Sre);
    assert!(matches!(stand(&mut w, &agent), Reply::Leased { .. }));
    assert_eq!(refusal_rules(stand(&mut w, &agent)), [L::TargetBusy]);
    w.expect_permitted(memory_limit_proposal(service("shop", 1)));
    let status = w.state.status();
    assert_eq!((status.leases.len(), status.leases_total), (1, 1));
    w.advance_ms(60_000);
    assert!(matches!(stand(&mut w, &agent), Reply::Leased { .. }));
}

#[test]
fn no_replica_preempts_the_elected_one() {
    let mut w = World::new();
    let scope = Scope::election(&Principal::Notifier);
    for priority in [LeasePriority::Savings, LeasePriority::Containment] {
        let queue = Command::QueueLease {
            scopes: vec![scope.clone()],
            ttl_ms: 60_000,
            priority,
        };
        w.send(&Principal::Notifier, queue);
    }
    let lease = w.state.lease(&scope).unwrap();
    assert_eq!((lease.waiting.len(), lease.preempt_at), (1, None));
}

#[test]
fn process_leases_its_own_election_and_nothing_else() {
    let mut w = World::new();
    let agent = Principal::Agent(AgentKind::Sre);
    let (shop, notifier) = (
        Scope::of(&service("shop", 1)),
        Scope::election(&Principal::Notifier),
    );
    for (who, scopes) in [
        (agent.clone(), vec![notifier.clone()]),
        (agent.clone(), vec![shop.clone(), Scope::election(&agent)]),
        (actuator(), vec![notifier.clone()]),
        (human(), vec![notifier]),
        (Principal::Notifier, vec![shop]),
    ] {
        let reply = w.send(&who, acquire(scopes));
        assert_eq!(refusal_rules(reply), [L::NotAllowed], "{who}");
    }
}

#[test]
fn election_works_during_a_restore() {
    let mut w = World::new();
    let params = RestoreParams {
        by: human(),
        restore_epoch: 1,
        at: w.now,
    };
    let restored = w.state.clone().restore(&params).unwrap();
    w.replace_state(restored);
    assert!(matches!(
        stand(&mut w, &Principal::Notifier),
        Reply::Leased { .. }
    ));
}
