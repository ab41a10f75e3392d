//! Tests that `LeaseGuard` renews its lease and reports a loss in time.

use crate::group::{TEST_TIMEOUT, TestCluster, scope};
use crate::proxy::StallingProxy;
use picket_coordinator_client::{ClientConfig, CoordinatorClient, LeaseGuard, LeaseOptions, Loss};
use picket_core::coordination::{Command, LeasePriority};
use picket_core::ids::Principal;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::scope::FencingToken;
use picket_test_kit::eventually_within;
use std::sync::atomic::Ordering;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Advances the coordinator's clock in real time.
fn start_ticking(group: &TestCluster) {
    let (clock, begun, first) = (
        group.clock.clone(),
        Instant::now(),
        group.clock.load(Ordering::Relaxed),
    );
    tokio::spawn(async move {
        loop {
            clock.store(
                first + begun.elapsed().as_millis() as i64,
                Ordering::Relaxed,
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
}

pub fn human_client_config(group: &TestCluster, endpoints: Vec<String>) -> ClientConfig {
    let read = |name: String| std::fs::read_to_string(group.pki_dir().join(name)).unwrap();
    let stem = Principal::Human("test".into()).file_stem();
    ClientConfig {
        endpoints,
        ca_pem: read("ca.pem".to_owned()),
        cert_pem: read(format!("{stem}.pem")),
        key_pem: read(format!("{stem}.key")),
        request_timeout_ms: 30_000,
    }
}

fn lease_options(ttl_ms: i64) -> LeaseOptions {
    LeaseOptions {
        ttl_ms,
        ..LeaseOptions::new(vec![scope("a"), scope("b")])
    }
}

fn first_fencing_token(guard: &LeaseGuard) -> FencingToken {
    guard.tokens()[&scope("a")]
}

/// Retries until it acquires the scopes. Returns the guard and the time of the grant.
async fn acquire_with_retries(client: CoordinatorClient) -> (LeaseGuard, Instant) {
    let guard = eventually_within(TEST_TIMEOUT, "the scopes are free", async move || {
        match LeaseGuard::acquire(&client, lease_options(60_000)).await {
            Ok(guard) => Some(guard),
            Err(PortError::Refused { .. }) => None,
            Err(error) => panic!("{error}"),
        }
    })
    .await;
    (guard, Instant::now())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn guard_renews_across_failover_and_releases_on_drop() {
    let mut group = TestCluster::start().await;
    start_ticking(&group);
    let client = group.human_client(&[1, 2, 3]);
    let guard = LeaseGuard::acquire(&client, lease_options(4_000))
        .await
        .unwrap();
    let begun = Instant::now();
    eventually_within(TEST_TIMEOUT, "it was renewed beyond its TTL", || async {
        assert!(guard.is_held(), "{:?}", guard.lost().await);
        (begun.elapsed() > Duration::from_millis(4_500)).then_some(())
    })
    .await;
    guard.release().await.unwrap();
    let guard = LeaseGuard::acquire(&client, lease_options(40_000))
        .await
        .unwrap();
    let dead = group.wait_for_leader().await;
    group.stop(dead).await;
    let promised = Instant::now() + guard.remaining();
    eventually_within(
        TEST_TIMEOUT,
        "it was renewed by the next leader",
        || async {
            (Instant::now() + guard.remaining() > promised + Duration::from_millis(100))
                .then_some(())
        },
    )
    .await;
    let held = client.status().await.unwrap();
    assert_eq!(
        held.leases
            .iter()
            .filter(|l| l.token == guard.tokens()[&l.scope])
            .count(),
        2
    );
    drop(guard);
    eventually_within(
        TEST_TIMEOUT,
        "a dropped guard releases its lease",
        || async {
            client
                .status()
                .await
                .unwrap()
                .leases
                .is_empty()
                .then_some(())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_holder_stops_before_the_lease_expires() {
    let group = TestCluster::start().await;
    start_ticking(&group);
    let mut proxies = Vec::new();
    for address in group.addresses.values() {
        proxies.push(StallingProxy::start_for_node(address).await);
    }
    let through = CoordinatorClient::connect(human_client_config(
        &group,
        proxies.iter().map(|w| w.address.clone()).collect(),
    ))
    .unwrap();
    let guard = LeaseGuard::acquire(&through, lease_options(5_000))
        .await
        .unwrap();
    let work = guard.cancellation();
    let contender = tokio::spawn(acquire_with_retries(group.human_client(&[1, 2, 3])));
    proxies.iter().for_each(StallingProxy::stall);
    let lost = tokio::time::timeout(TEST_TIMEOUT, guard.lost())
        .await
        .expect("the guard detects the loss");
    let stopped = Instant::now();
    assert_eq!(lost, Loss::Unconfirmed);
    assert!(!guard.is_held() && work.is_cancelled());
    let (next, granted) = contender.await.unwrap();
    assert!(
        stopped < granted,
        "the next holder got the lease {:?} before the previous holder stopped",
        stopped - granted
    );
    assert!(
        first_fencing_token(&next) > first_fencing_token(&guard),
        "I2"
    );
    // The delayed requests arrive now and must have no effect.
    proxies.iter().for_each(StallingProxy::unstall);
    guard.release().await.unwrap();
    let held = group.human_client(&[1, 2, 3]).status().await.unwrap();
    assert_eq!(
        held.leases.iter().map(|l| l.token).max(),
        next.tokens().values().max().copied()
    );
    assert!(next.is_held());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn paused_holder_sees_lost_lease_immediately() {
    let group = TestCluster::start().await;
    start_ticking(&group);
    let client_config = human_client_config(&group, group.addresses.values().cloned().collect());
    let (held, is_held) = tokio::sync::oneshot::channel();
    let (resume, paused) = mpsc::channel::<()>();
    // The holder has its own single-threaded runtime, so blocking it below also stops its renewals.
    let holder = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        runtime.block_on(async {
            let client = CoordinatorClient::connect(client_config).unwrap();
            let guard = LeaseGuard::acquire(&client, lease_options(5_000))
                .await
                .unwrap();
            held.send((first_fencing_token(&guard), guard.is_held()))
                .unwrap();
            paused.recv().unwrap();
            guard.is_held()
        })
    });
    let (first, held) = is_held.await.unwrap();
    assert!(held);
    let (next, _) = acquire_with_retries(group.human_client(&[1, 2, 3])).await;
    resume.send(()).unwrap();
    assert!(
        !holder.join().unwrap(),
        "the holder still relied on a lease that had passed to another client"
    );
    assert!(first_fencing_token(&next) > first, "I2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preempted_lease_holder_stops_within_the_grace_period() {
    let group = TestCluster::start().await;
    start_ticking(&group);
    let client = group.human_client(&[1, 2, 3]);
    let guard = LeaseGuard::queue(&client, lease_options(10_000), LeasePriority::Savings)
        .await
        .unwrap();
    assert_eq!(guard.preempt_at(), None);
    let preemptor = tokio::spawn({
        let client = client.clone();
        async move {
            LeaseGuard::queue(&client, lease_options(60_000), LeasePriority::Containment)
                .await
                .map(|g| (g, Instant::now()))
        }
    });
    let notice = tokio::time::timeout(TEST_TIMEOUT, guard.noticed())
        .await
        .expect("waiting for the preemption notice should not time out")
        .expect("the holder should get a preemption notice before it loses the lease");
    assert!(guard.is_held() && notice > Instant::now());
    let lost = tokio::time::timeout(TEST_TIMEOUT, guard.lost())
        .await
        .expect("the lease should be lost after the grace period");
    let stopped = Instant::now();
    assert_eq!(lost, Loss::Preempted);
    let (next, granted) = preemptor.await.unwrap().unwrap();
    assert!(stopped < granted && first_fencing_token(&next) > first_fencing_token(&guard));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_lease_is_lost_at_the_next_renewal() {
    let group = TestCluster::start().await;
    start_ticking(&group);
    let client = group.human_client(&[1, 2, 3]);
    let guard = LeaseGuard::acquire(&client, lease_options(6_000))
        .await
        .unwrap();
    let release = Command::ReleaseLease {
        scope: scope("b"),
        token: guard.tokens()[&scope("b")],
    };
    client
        .submit("behind its back".into(), release)
        .await
        .unwrap();
    let lost = tokio::time::timeout(TEST_TIMEOUT, guard.lost())
        .await
        .expect("the guard detects the loss");
    assert!(matches!(lost, Loss::Refused(_)), "{lost:?}");
    let too_short = LeaseGuard::acquire(&client, lease_options(1_000)).await;
    assert!(
        matches!(too_short, Err(PortError::Refused { .. })),
        "the TTL is too short to rely on"
    );
}
