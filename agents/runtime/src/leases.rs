//! The lease under which one replica works on its share of the clusters.
//!
//! Two things keep a replica that was paused from working beside its successor. The coordinator
//! refuses its commands, and by its own clock it stops writing incidents and sending pages.
//!
//! A replica that asks and gets no answer goes on, because a duplicate is better than silence.

mod peers;

use picket_core::action::Digest;
use picket_core::coordination::{
    Answer, Command, CoordinatorStatus, LedgerEntry, Share, ShareRequest, WatchPage,
};
use picket_core::ids::{ClusterName, RequestId};
use picket_core::limits::LimitRule;
use picket_core::ports::{
    Bus, Coordinator, Delivery, Notifier, PortError, PortResult, Subscription, TopicValue,
};
use picket_core::scope::FencingToken;
use picket_core::signal::SignalBatch;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const WHAT: &str = "the lease of this replica";
/// A replica stops writing this early, because the coordinator's clock may run faster.
const TRUSTED_SHARE_OF_TTL: f64 = 0.8;

/// Shared by the task that renews the lease, the agents' steps and their ports.
#[derive(Clone)]
pub struct ReplicaLease {
    replica: String,
    ttl_ms: i64,
    stopwatch: Arc<dyn Fn() -> f64 + Send + Sync>,
    state: Arc<Mutex<LeaseState>>,
}

#[derive(Default)]
struct LeaseState {
    all: BTreeSet<ClusterName>,
    /// Stands in for `all` until the coordinator has named the clusters.
    expected: BTreeSet<ClusterName>,
    round: u64,
    share: Share,
    /// `None` if the replica works without a lease.
    valid_until: Option<f64>,
    /// The coordinator has yet to confirm these.
    released: BTreeSet<ClusterName>,
    /// The token with which the current step began.
    working: FencingToken,
    has_dropped_write: bool,
    /// When the first of the renewals began that have failed in a row.
    unanswered_since: Option<f64>,
    /// True if the replica has taken a cluster without the coordinator.
    has_adopted: bool,
    peers: peers::Peers,
}

impl LeaseState {
    fn fleet(&self) -> &BTreeSet<ClusterName> {
        if self.all.is_empty() {
            &self.expected
        } else {
            &self.all
        }
    }
}

impl ReplicaLease {
    /// `stopwatch` counts the milliseconds of the coordinator's time, also while the process is paused.
    #[must_use]
    pub fn new(
        replica: String,
        ttl_ms: i64,
        stopwatch: impl Fn() -> f64 + Send + Sync + 'static,
    ) -> Self {
        Self {
            replica,
            ttl_ms,
            stopwatch: Arc::new(stopwatch),
            state: Arc::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, LeaseState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the clusters that all replicas share.
    pub fn set_fleet(&self, clusters: &[ClusterName]) {
        self.state().all = clusters.iter().cloned().collect();
    }

    /// Names clusters to watch if the coordinator does not answer. It gets no request for them before
    /// [`Self::set_fleet`], so that the agents know its policy before they report anything.
    pub fn expect_clusters(&self, clusters: &[ClusterName]) {
        self.state().expected.extend(clusters.iter().cloned());
    }

    /// Returns true if there are clusters, and other replicas have them all.
    #[must_use]
    pub fn is_standing_by(&self) -> bool {
        let state = self.state();
        state.share.clusters.is_empty() && !state.fleet().is_empty()
    }

    /// Renews the lease, and learns which clusters it covers.
    ///
    /// # Errors
    /// Returns `Refused` if the coordinator does not know the agent, or has just founded its group.
    pub async fn renew(&self, coordinator: &impl Coordinator) -> PortResult<()> {
        let asked_at = (self.stopwatch)();
        let asked = self.ask(coordinator, self.ttl_ms).await;
        if asked.as_ref().is_err_and(PortError::is_outage) {
            self.go_on_without_answer(asked_at);
        } else {
            self.state().unanswered_since = None;
        }
        let (released, answer) = asked?;
        let share = match answer {
            Answer::Shared { share } => share,
            Answer::Refused { ref violations }
                if let Some(one) = violations.iter().find(|v| v.rule == LimitRule::NotAllowed) =>
            {
                return Err(PortError::refused(WHAT, one.reason.clone()));
            }
            other => return Err(unavailable(format!("{other:?}"))),
        };
        let mut state = self.state();
        state.released.retain(|one| !released.contains(one));
        state.valid_until = Some(self.end_of_trust(asked_at));
        state.share = share;
        if std::mem::take(&mut state.has_adopted) {
            // The agents start over, because they took incidents over without their ledger entries.
            state.working = FencingToken::default();
        }
        Ok(())
    }

    fn end_of_trust(&self, asked_at: f64) -> f64 {
        asked_at + TRUSTED_SHARE_OF_TTL * self.ttl_ms as f64
    }

    /// A lease that ended in a pause is not extended, because a successor may be at work.
    fn go_on_without_answer(&self, asked_at: f64) {
        let mut state = self.state();
        state.unanswered_since.get_or_insert(asked_at);
        if state.valid_until.is_some_and(|until| asked_at < until) {
            state.valid_until = Some(self.end_of_trust(asked_at));
        }
    }

    /// Ends the lease, so that the other replicas need not wait for it to expire.
    pub async fn resign(&self, coordinator: &impl Coordinator) {
        _ = self.ask(coordinator, 0).await;
    }

    async fn ask(
        &self,
        coordinator: &impl Coordinator,
        ttl_ms: i64,
    ) -> PortResult<(BTreeSet<ClusterName>, Answer)> {
        let request = {
            let mut state = self.state();
            state.round += 1;
            Box::new(ShareRequest {
                replica: self.replica.clone(),
                round: state.round,
                clusters: state.all.clone(),
                released: state.released.clone(),
                ttl_ms,
            })
        };
        let id = format!("share-{}-{}", self.replica, request.round).into();
        let released = request.released.clone();
        let answer = coordinator.submit(id, Command::ShareClusters { request });
        Ok((released, answer.await?))
    }

    /// Works on all clusters without a lease.
    pub fn work_alone(&self) {
        let mut state = self.state();
        if std::mem::take(&mut state.has_adopted) {
            state.working = FencingToken::default();
        }
        state.valid_until = None;
        state.share = Share {
            token: FencingToken(1),
            clusters: state.all.clone(),
            surplus: 0,
        };
    }

    /// Makes the agents start over at their next step, as they do under a new lease.
    pub fn start_over(&self) {
        self.state().working = FencingToken::default();
    }

    /// Returns true once after a write was dropped, if writes are possible again.
    #[must_use]
    pub fn has_missed_writes(&self) -> bool {
        let mut state = self.state();
        self.is_valid(&state) && std::mem::take(&mut state.has_dropped_write)
    }

    /// Returns the clusters for the next step, and whether the lease is a new one. Releases the
    /// surplus, those with the lowest `rank` first.
    pub(crate) fn begin_step<R: Ord>(
        &self,
        rank: impl Fn(&ClusterName) -> R,
    ) -> (Vec<ClusterName>, bool) {
        let mut state = self.state();
        let mut own = Vec::from_iter(state.share.clusters.difference(&state.released).cloned());
        let fair = state
            .share
            .clusters
            .len()
            .saturating_sub(state.share.surplus);
        if own.len() > fair {
            own.sort_by_cached_key(rank);
            state.released.extend(own.drain(..own.len() - fair));
            own.sort();
        }
        let token = state.share.token;
        (own, std::mem::replace(&mut state.working, token) != token)
    }

    fn is_valid(&self, state: &LeaseState) -> bool {
        let is_ahead = |until| (self.stopwatch)() < until;
        state.working == state.share.token && state.valid_until.is_none_or(is_ahead)
    }

    fn check(&self) -> PortResult<()> {
        let mut state = self.state();
        if self.is_valid(&state) {
            return Ok(());
        }
        state.has_dropped_write = true;
        Err(unavailable("it was not renewed in time".to_owned()))
    }

    /// Returns the port for use under this lease.
    #[must_use]
    pub fn guard<P>(&self, port: P) -> Leased<P> {
        let lease = self.clone();
        Leased { port, lease }
    }
}

fn unavailable(why: String) -> PortError {
    let what = WHAT.to_owned();
    PortError::Unavailable { what, why }
}

/// A port that has no effect once the replica's lease has ended.
pub struct Leased<P> {
    port: P,
    lease: ReplicaLease,
}

impl<N: Notifier> Notifier for Leased<N> {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        self.lease.check()?;
        self.port.notify(key, text).await
    }
}

impl<C: Coordinator> Coordinator for Leased<C> {
    async fn submit(&self, id: RequestId, command: Command) -> PortResult<Answer> {
        let id = {
            let state = self.lease.state();
            if state.has_adopted {
                return Err(unavailable("the coordinator has not granted it".to_owned()));
            }
            let fenced = state.valid_until.map(|_| id.under_lease(state.working));
            fenced.unwrap_or(id)
        };
        self.port.submit(id, command).await
    }

    async fn status(&self) -> PortResult<CoordinatorStatus> {
        self.port.status().await
    }

    async fn entries(&self, settled_max: usize) -> PortResult<Vec<LedgerEntry>> {
        self.port.entries(settled_max).await
    }

    async fn watch(&self, revision: u64, wait_ms: u64) -> PortResult<WatchPage> {
        self.port.watch(revision, wait_ms).await
    }
}

impl<B: Bus> Bus for Leased<B> {
    async fn publish(&self, batch: &SignalBatch, dedupe: &Digest) -> PortResult<()> {
        self.port.publish(batch, dedupe).await
    }

    async fn pull(&self, from: &Subscription, max: usize, ms: u64) -> PortResult<Vec<Delivery>> {
        self.port.pull(from, max, ms).await
    }

    async fn acknowledge(&self, from: &Subscription, sequence: u64) -> PortResult<()> {
        self.port.acknowledge(from, sequence).await
    }

    async fn put(&self, topic: &str, value: Vec<u8>) -> PortResult<()> {
        self.lease.check()?;
        self.port.put(topic, value).await
    }

    async fn latest(&self, prefix: &str, since: u64) -> PortResult<Vec<TopicValue>> {
        self.port.latest(prefix, since).await
    }

    async fn get(&self, topic: &str, since: u64) -> PortResult<Option<TopicValue>> {
        self.port.get(topic, since).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;

    #[tokio::test]
    async fn releases_the_quiet_clusters_and_writes_only_under_the_lease_of_the_step() {
        let lease = ReplicaLease::new("one".into(), 15_000, || 10_000.0);
        let bus = lease.guard(InMemoryBus::default());
        let renewed = |token, valid_until| {
            let mut state = lease.state();
            state.valid_until = Some(valid_until);
            state.share = Share {
                token: FencingToken(token),
                clusters: ["busy".into(), "quiet".into()].into(),
                surplus: 1,
            };
        };
        let begin = || lease.begin_step(|name| name.as_str() == "busy");
        renewed(1, 12_000.0);
        assert_eq!(begin(), (vec!["busy".into()], true));
        assert_eq!(begin(), (vec!["busy".into()], false));
        bus.put("incident.1", Vec::new()).await.unwrap();

        for (token, valid_until) in [(1, 9_000.0), (2, 22_000.0)] {
            renewed(token, valid_until);
            bus.put("incident.2", Vec::new()).await.unwrap_err();
            assert!(!lease.has_missed_writes());
        }
        renewed(1, 22_000.0);
        assert!(lease.has_missed_writes() && !lease.has_missed_writes());
    }
}
