//! Publishes the names of a cluster's workloads. Each workload has a topic, which is written when
//! its names change.

use super::outbox::CONCURRENT_PUTS;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;
use std::collections::{BTreeMap, BTreeSet};

/// Unchanged values are republished, because the bus deletes them after a week.
const REPUBLISH_INTERVAL_MS: i64 = 5 * 86_400_000;

/// The time and value of the last publication for each workload.
#[derive(Debug, Default)]
pub(super) struct PublishedNames {
    written: BTreeMap<ServiceId, (Timestamp, WorkloadNames)>,
    has_read: bool,
}

impl PublishedNames {
    /// Makes the next update publish everything.
    pub fn forget_published(&mut self) {
        for (at, _) in self.written.values_mut() {
            *at = Timestamp(i64::MIN);
        }
    }

    /// Publishes and returns the added, changed and removed names. The first call returns all
    /// names.
    pub async fn update<B: Bus>(
        &mut self,
        bus: &B,
        cluster: &ClusterName,
        names: &[WorkloadNames],
        now: Timestamp,
    ) -> PortResult<Vec<WorkloadNames>> {
        let is_first = !self.has_read;
        if is_first {
            let left = topics::NAMES.of(cluster).read(bus).await?;
            self.written = left
                .filter(|names| !names.pods.is_empty() || names.network.is_some())
                .map(|names| (names.workload.clone(), (now, names)))
                .collect();
            self.has_read = true;
        }
        let is_changed = |names: &&WorkloadNames| {
            let known = self.written.get(&names.workload);
            known.is_none_or(|(at, known)| {
                now.since_ms(*at) >= REPUBLISH_INTERVAL_MS || known != *names
            })
        };
        let mut changed = Vec::from_iter(names.iter().filter(is_changed).cloned());
        let present = BTreeSet::from_iter(names.iter().map(|names| &names.workload));
        let gone = self.written.keys().filter(|id| !present.contains(id));
        let removals = Vec::from_iter(gone.map(|workload| WorkloadNames {
            workload: workload.clone(),
            ..WorkloadNames::default()
        }));
        changed.extend_from_slice(&removals);
        for together in changed.chunks(CONCURRENT_PUTS) {
            let puts = together
                .iter()
                .map(|names| topics::NAMES.of_service(&names.workload).put(bus, names));
            futures::future::try_join_all(puts).await?;
            for names in together {
                let id = &names.workload;
                if present.contains(id) {
                    self.written.insert(id.clone(), (now, names.clone()));
                } else {
                    self.written.remove(id);
                }
            }
        }
        if is_first {
            return Ok([names, removals.as_slice()].concat());
        }
        Ok(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::workload_names::PodNames;

    fn sample_workload_names(workload: &str, pod: &str) -> WorkloadNames {
        let workload = ServiceId::new("east", "shop", workload);
        WorkloadNames {
            workload,
            pods: [(pod.to_owned(), PodNames::default())].into(),
            ..WorkloadNames::default()
        }
    }

    #[tokio::test]
    async fn publishes_only_changes_across_restart() {
        let (bus, east, now) = (InMemoryBus::default(), "east".into(), Timestamp(1));
        let read = async |since| {
            bus.latest(&topics::workload_names_topic_prefix(&"east".into()), since)
                .await
                .unwrap()
        };
        let both =
            [("cart", "a"), ("pay", "b")].map(|(name, pod)| sample_workload_names(name, pod));
        let mut first = PublishedNames::default();
        first.update(&bus, &east, &both, now).await.unwrap();
        let written = read(0).await;
        assert_eq!(written.len(), 2);
        let newest = written.iter().map(|value| value.revision).max().unwrap();
        let mut second = PublishedNames::default();
        let news = second.update(&bus, &east, &both[..1], now).await.unwrap();
        let pods: Vec<_> = news.iter().map(|names| names.pods.len()).collect();
        assert_eq!(pods, [1, 0], "the first call returns all names");
        let news = second.update(&bus, &east, &both[..1], now).await.unwrap();
        assert!(news.is_empty());
        let changed = read(newest).await;
        let [gone] = changed.as_slice() else {
            panic!("{changed:?}")
        };
        let gone: WorkloadNames = serde_json::from_slice(&gone.value).unwrap();
        assert_eq!((gone.workload.name.as_str(), gone.pods.len()), ("pay", 0));
    }
}
