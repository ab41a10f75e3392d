//! Leases that elect one replica of a process.

use super::*;
use picket_core::coordination::{LeasePriority, Share, ShareRequest};
use picket_core::scope::Scope;

fn stand(w: &mut World, who: &Principal) -> Reply {
    w.send(who, acquire_command(vec![Scope::election(who)], 60_000))
}

#[test]
fn one_replica_is_elected_until_its_lease_ends() {
    let mut w = World::new();
    assert!(matches!(stand(&mut w, &SRE), Reply::Leased { .. }));
    assert_refusal(stand(&mut w, &SRE), L::TargetBusy);
    w.expect_permitted(more_memory(1));
    let status = w.state.status();
    assert_eq!((status.leases.len(), status.leases_total), (1, 1));
    w.advance_ms(60_000);
    assert!(matches!(stand(&mut w, &SRE), Reply::Leased { .. }));
}

#[test]
fn no_replica_preempts_the_elected_one() {
    let mut w = World::new();
    let scope = Scope::election(&Principal::Notifier);
    for priority in [LeasePriority::Savings, LeasePriority::Containment] {
        let queue = queue_command(vec![scope.clone()], 60_000, priority);
        w.send(&Principal::Notifier, queue);
    }
    let lease = w.state.lease(&scope).unwrap();
    assert_eq!((lease.waiting.len(), lease.preempt_at), (1, None));
}

#[test]
fn process_leases_its_own_election_and_nothing_else() {
    let mut w = World::new();
    let shop = Scope::of(&service("shop", 1));
    let notifier = Scope::election(&Principal::Notifier);
    for (who, scopes) in [
        (SRE, vec![notifier.clone()]),
        (SRE, vec![shop.clone(), Scope::election(&SRE)]),
        (actuator(), vec![notifier.clone()]),
        (human(), vec![notifier]),
        (Principal::Notifier, vec![shop]),
    ] {
        w.expect_refused(&who, acquire_command(scopes, 60_000), L::NotAllowed);
    }
}

#[test]
fn election_works_during_a_restore() {
    let mut w = World::new();
    w.restore();
    assert!(matches!(
        stand(&mut w, &Principal::Notifier),
        Reply::Leased { .. }
    ));
}

fn share(w: &mut World, replica: &str, released: &[&str]) -> Share {
    let request = Box::new(ShareRequest {
        replica: replica.to_owned(),
        round: 0,
        clusters: ["a", "b", "c", "d"].map(Into::into).into(),
        released: released.iter().map(|&name| name.into()).collect(),
        ttl_ms: 15_000,
    });
    match w.send(&SRE, Command::ShareClusters { request }) {
        Reply::Shared { share } => share,
        other => panic!("{other:?}"),
    }
}

fn names(share: &Share) -> String {
    share.clusters.iter().map(|name| name.as_str()).collect()
}

#[test]
fn a_cluster_moves_only_when_its_replica_releases_it_or_is_lost() {
    let mut w = World::new();
    w.send(&human(), STOP);
    let first = share(&mut w, "one", &[]);
    assert_eq!((names(&first).as_str(), first.surplus), ("abcd", 0));
    w.advance_ms(20_000);
    assert_eq!(share(&mut w, "one", &[]), first, "it is the only replica");

    assert_eq!(names(&share(&mut w, "two", &[])), "");
    assert_eq!(share(&mut w, "one", &[]).surplus, 2);
    assert_eq!(names(&share(&mut w, "one", &["a", "c"])), "bd");
    w.advance_ms(10_000);
    assert_eq!(names(&share(&mut w, "two", &[])), "ac");
    w.advance_ms(10_000);
    assert_eq!(names(&share(&mut w, "two", &[])), "abcd");

    let stale = picket_core::ids::RequestId::from("late").under_lease(first.token);
    assert!(crate::sharing::check_lease(&w.state, &stale).is_err());
    let again = share(&mut w, "one", &[]);
    assert!(again.clusters.is_empty() && again.token > first.token);
}

#[test]
fn replicas_of_two_releases_never_work_at_once() {
    let mut w = World::new();
    assert!(matches!(stand(&mut w, &SRE), Reply::Leased { .. }));
    assert_eq!(names(&share(&mut w, "new", &[])), "");
    w.advance_ms(60_000);
    assert_eq!(names(&share(&mut w, "new", &[])), "abcd");
    assert_refusal(stand(&mut w, &SRE), L::TargetBusy);
    w.advance_ms(15_000);
    assert!(matches!(stand(&mut w, &SRE), Reply::Leased { .. }));
    assert_eq!(names(&share(&mut w, "new", &[])), "");
}
