//! Clients that write continuously and record which leases were acknowledged.

use crate::group::{Commands as _, TestCluster, human, token_of};
use picket_coordinator_client::CoordinatorClient;
use picket_core::ports::Coordinator as _;
use picket_core::scope::FencingToken;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// Once in this many cycles, a writer takes a lease that it never releases, so that the test can
/// detect data loss.
const CYCLES_PER_UNRELEASED_LEASE: u64 = 20;
/// Maximum number of unreleased leases per writer. The status lists only 1,000 leases.
const UNRELEASED_LEASES_PER_WRITER_MAX: usize = 100;

/// Writers that each acquire and release their own lease in a loop.
pub struct WriteLoad {
    stop: Arc<AtomicBool>,
    cycles: Arc<AtomicU64>,
    last: Arc<Mutex<Instant>>,
    longest_gap: Arc<Mutex<Duration>>,
    writers: JoinSet<BTreeMap<String, FencingToken>>,
}

impl WriteLoad {
    /// Starts the writers with `nodes` as their endpoints.
    pub fn start(group: &TestCluster, nodes: &[u64], writers: usize) -> Self {
        let mut load = Self {
            stop: Arc::default(),
            cycles: Arc::default(),
            last: Arc::new(Mutex::new(Instant::now())),
            longest_gap: Arc::default(),
            writers: JoinSet::new(),
        };
        for writer in 0..writers {
            let client = group.client(&human(), nodes);
            let (stop, cycles) = (load.stop.clone(), load.cycles.clone());
            let (last, gap) = (load.last.clone(), load.longest_gap.clone());
            load.writers.spawn(async move {
                let mut kept = BTreeMap::new();
                let mut before = None;
                for n in 0.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let name = format!("w{writer}");
                    let token = client.acquire(&format!("take-{writer}-{n}"), &name).await;
                    assert!(Some(token) > before, "{token} after {before:?} (I2)");
                    before = Some(token);
                    client
                        .release(&format!("give-{writer}-{n}"), &name, token)
                        .await;
                    if n % CYCLES_PER_UNRELEASED_LEASE == 0
                        && kept.len() < UNRELEASED_LEASES_PER_WRITER_MAX
                    {
                        let name = format!("kept-{writer}-{n}");
                        let token = client.hold(&name).await;
                        assert!(Some(token) > before, "{token} after {before:?} (I2)");
                        before = Some(token);
                        kept.insert(name, token);
                    }
                    let now = Instant::now();
                    let since = std::mem::replace(&mut *last.lock().unwrap(), now);
                    let mut longest = gap.lock().unwrap();
                    *longest = longest.max(now - since);
                    drop(longest);
                    cycles.fetch_add(1, Ordering::Relaxed);
                }
                kept
            });
        }
        load
    }

    /// Returns the number of completed cycles.
    pub fn completed_cycles(&self) -> u64 {
        self.cycles.load(Ordering::Relaxed)
    }

    /// Returns the longest time without a completed cycle since the previous call.
    pub fn take_longest_gap(&self) -> Duration {
        std::mem::take(&mut *self.longest_gap.lock().unwrap())
    }

    /// Waits until `more` further cycles have completed.
    pub async fn wait_for_cycles(&self, more: u64) {
        let until = self.completed_cycles() + more;
        picket_test_kit::eventually("the writers are answered", || async {
            (self.completed_cycles() >= until).then_some(())
        })
        .await;
    }

    /// Stops the writers and asserts that every unreleased lease still exists.
    pub async fn stop_and_verify_leases(mut self, client: &CoordinatorClient) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let mut promised = BTreeMap::new();
        while let Some(kept) = self.writers.join_next().await {
            promised.extend(kept.unwrap());
        }
        assert!(!promised.is_empty());
        let status = client.status().await.unwrap();
        for (name, token) in &promised {
            let held = token_of(&status, name);
            assert_eq!(
                held,
                Some(*token),
                "the acknowledged lease {name} should still exist"
            );
        }
        self.completed_cycles()
    }
}
