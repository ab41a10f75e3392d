//! Tests that an unreachable node causes almost no load on the others.

use crate::group::{Commands as _, TestCluster, scope};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Number of replication failures that openraft logged, over all groups in this process.
static REPLICATION_FAILURES: AtomicU64 = AtomicU64::new(0);

struct ReplicationFailureCounter;

impl Subscriber for ReplicationFailureCounter {
    fn enabled(&self, of: &Metadata<'_>) -> bool {
        of.is_event()
            && *of.level() == Level::WARN
            && of.target().starts_with("openraft::replication")
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {
        REPLICATION_FAILURES.fetch_add(1, Ordering::Relaxed);
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// How long the test counts the leader's failed attempts to reach the stopped node.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(4);
/// Maximum rate of failed replication attempts. It allows for other tests that stop nodes at the
/// same time. Without back-off, there are tens of thousands per second.
const REPLICATION_ATTEMPTS_PER_SECOND_MAX: u64 = 100;

/// Time for the restarted node to catch up. The leader backs off for at most half a second; the
/// rest allows for a busy machine.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_backs_off_from_lost_follower_until_it_returns() {
    tracing::subscriber::set_global_default(ReplicationFailureCounter).unwrap();
    let mut group = TestCluster::start().await;
    let leader = group.wait_for_leader().await;
    let lost = (1..=3).find(|id| *id != leader).unwrap();
    let client = group.human_client(&[leader]);
    client.hold("before").await;
    group.stop(lost).await;

    let (began, before) = (Instant::now(), REPLICATION_FAILURES.load(Ordering::Relaxed));
    let mut taken = 0;
    while began.elapsed() < OBSERVATION_PERIOD {
        client.hold(&format!("scope-{taken}")).await;
        taken += 1;
    }
    let attempts = REPLICATION_FAILURES.load(Ordering::Relaxed) - before;
    assert!(
        attempts > 0,
        "the leader has not noticed that node {lost} is gone"
    );
    assert!(
        attempts < REPLICATION_ATTEMPTS_PER_SECOND_MAX * OBSERVATION_PERIOD.as_secs(),
        "{attempts} attempts to reach node {lost} in {OBSERVATION_PERIOD:?}"
    );

    let returned = Instant::now();
    group.restart(lost).await.unwrap();
    // A node answers reads only once it has everything that was committed before.
    let status = group.status_on(lost).await;
    assert_eq!(status.leases_total, taken + 1);
    assert!(status.leases.iter().any(|l| l.scope == scope("scope-0")));
    assert!(
        !picket_test_kit::checks_speed() || returned.elapsed() < CATCH_UP_TIMEOUT,
        "it took {:?} to catch up",
        returned.elapsed()
    );
}
