//! Shares the clusters over the bus while the coordinator does not answer. Each replica says which
//! clusters it watches, and takes those that nobody else does.

use super::{LeaseState, ReplicaLease};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::ports::{Bus, PortResult};
use picket_core::topic::Topic;
use picket_core::topics;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const PRESENCE: Topic<Presence> = topics::AGENTS.bind();
/// A replica may miss two of its announcements before the others take its clusters.
const ANNOUNCEMENTS_PER_TTL: f64 = 3.0;
/// Older announcements may name clusters that were removed. Watching one costs little.
const FLEETS_READ_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Presence {
    replica: String,
    clusters: BTreeSet<ClusterName>,
    /// Tells a process that starts without the coordinator about the joined clusters.
    fleet: BTreeSet<ClusterName>,
    /// True if the coordinator renews its lease.
    is_confirmed: bool,
}

#[derive(Default)]
pub(super) struct Peers {
    /// The other replicas, with the time at which each was last heard.
    heard: BTreeMap<String, (f64, Presence)>,
    revision: u64,
    announced: Option<(f64, Presence)>,
}

impl ReplicaLease {
    /// Call this about as often as [`Self::renew`]. The replicas of a process pass the same `kind`.
    ///
    /// # Errors
    /// Returns an error if the bus is unavailable.
    pub async fn meet_peers(&self, bus: &impl Bus, kind: AgentKind) -> PortResult<()> {
        let prefix = format!("replicas.{kind}.");
        let (is_alone, revision) = {
            let state = self.state();
            (state.unanswered_since.is_some(), state.peers.revision)
        };
        if is_alone {
            let asked_at = (self.stopwatch)();
            let mut values = bus.latest(&PRESENCE.at(&prefix).name, revision).await?;
            values.sort_by_key(|value| value.revision);
            let mut state = self.state();
            state.peers.revision = values.last().map_or(revision, |value| value.revision);
            let found = values.iter().map(|v| serde_json::from_slice(&v.value).ok());
            self.share_with(&mut state, found.flatten().collect(), asked_at);
        }
        let now = (self.stopwatch)();
        if let Some(presence) = self.due_presence(now) {
            let topic = PRESENCE.at(prefix + &self.replica);
            topic.put(bus, &presence).await?;
            self.state().peers.announced = Some((now, presence));
        }
        Ok(())
    }

    fn due_presence(&self, now: f64) -> Option<Presence> {
        let state = self.state();
        let own = state.share.clusters.difference(&state.released);
        let is_working = state.valid_until.is_none_or(|until| now < until);
        let presence = Presence {
            replica: self.replica.clone(),
            clusters: own.filter(|_| is_working).cloned().collect(),
            fleet: state.fleet().clone(),
            is_confirmed: state.unanswered_since.is_none(),
        };
        let is_known = state.peers.announced.as_ref().is_some_and(|(at, last)| {
            *last == presence && now - at < self.ttl_ms as f64 / ANNOUNCEMENTS_PER_TTL
        });
        (!is_known && !presence.fleet.is_empty()).then_some(presence)
    }

    /// `news` are in the order in which they were written.
    fn share_with(&self, state: &mut LeaseState, news: Vec<Presence>, now: f64) {
        let Some(since) = state.unanswered_since else {
            return;
        };
        let ttl_ms = self.ttl_ms as f64;
        let others = Vec::from_iter(news.into_iter().filter(|p| p.replica != self.replica));
        // The newest may come from a process that has just started, and knows only a part.
        for peer in others.iter().rev().take(FLEETS_READ_MAX) {
            state.expected.extend(peer.fleet.iter().cloned());
        }
        let fleet = state.fleet().clone();
        let heard = &mut state.peers.heard;
        for mut peer in others {
            // It may be left from a process that has ended, and must then displace nobody.
            let is_old = !heard.contains_key(&peer.replica);
            if is_old && state.valid_until.is_none_or(|until| now < until) {
                peer.clusters.retain(|c| !state.share.clusters.contains(c));
            }
            heard.insert(peer.replica.clone(), (now, peer));
        }
        heard.retain(|_, (at, _)| now - *at < ttl_ms);
        let peers = || heard.values().map(|(_, peer)| peer);
        let goes_first = |peer: &&Presence| peer.is_confirmed || peer.replica < self.replica;
        let own = &mut state.share.clusters;
        own.retain(|c| !peers().filter(goes_first).any(|p| p.clusters.contains(c)));
        if now - since < ttl_ms {
            return;
        }
        let is_unwatched = |c: &&ClusterName| !peers().any(|peer| peer.clusters.contains(*c));
        for cluster in fleet.iter().filter(is_unwatched) {
            state.has_adopted |= own.insert(cluster.clone()) | state.released.remove(cluster);
        }
        state.share.surplus = 0;
        state.valid_until = Some(self.end_of_trust(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::coordination::{Answer, Share};
    use picket_core::scope::FencingToken;
    use picket_test_kit::ScriptedCoordinator;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    struct Replicas {
        bus: InMemoryBus,
        second: Arc<AtomicU32>,
    }

    impl Replicas {
        /// Starts a replica whose coordinator grants it `cluster`.
        fn start(&self, name: &str, cluster: &'static str) -> (ReplicaLease, ScriptedCoordinator) {
            let second = self.second.clone();
            let stopwatch = move || f64::from(second.load(Ordering::SeqCst) * 1000);
            let coordinator = ScriptedCoordinator::answering(move |_, _| {
                let share = Share {
                    token: FencingToken(1),
                    clusters: [cluster.into()].into(),
                    surplus: 0,
                };
                Ok(Answer::Shared { share })
            });
            let lease = ReplicaLease::new(name.into(), 15_000, stopwatch);
            lease.expect_clusters(&[cluster.into()]);
            (lease, coordinator)
        }

        /// Runs them for 40 s, and returns the clusters about which each then writes.
        async fn run(&self, replicas: &[&(ReplicaLease, ScriptedCoordinator)]) -> Vec<String> {
            for _ in 0..20 {
                self.second.fetch_add(2, Ordering::SeqCst);
                for (lease, coordinator) in replicas {
                    _ = lease.renew(coordinator).await;
                    lease.meet_peers(&self.bus, AgentKind::Sre).await.unwrap();
                }
            }
            let clusters = replicas.iter().map(|(lease, _)| {
                let own = lease.begin_step(|_| ()).0;
                lease.check().unwrap();
                Vec::from_iter(own.iter().map(ClusterName::as_str)).join(" ")
            });
            clusters.collect()
        }
    }

    #[tokio::test]
    async fn each_cluster_has_one_replica_without_the_coordinator() {
        let all = Replicas {
            bus: InMemoryBus::default(),
            second: Arc::default(),
        };
        let (a, b) = (all.start("a", "east"), all.start("b", "west"));
        assert_eq!(all.run(&[&a, &b]).await, ["east", "west"]);
        (a.1.lock().is_down, b.1.lock().is_down) = (true, true);
        assert_eq!(all.run(&[&a, &b]).await, ["east", "west"]);
        assert_eq!(all.run(&[&b]).await, ["east west"], "a has died");

        let c = all.start("c", "east");
        c.1.lock().is_down = true;
        assert_eq!(all.run(&[&b, &c]).await, ["east west", ""]);
        assert_eq!(all.run(&[&c]).await, ["east west"], "b has died");

        let d = all.start("d", "west");
        assert_eq!(all.run(&[&c, &d]).await, ["east", "west"], "d has a lease");
        c.1.lock().is_down = false;
        c.0.renew(&c.1).await.unwrap();
        assert!(c.0.begin_step(|_| ()).1, "c must start over");
    }
}
