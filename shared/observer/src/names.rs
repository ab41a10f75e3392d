//! Publishes the names of a cluster's workloads. Each workload has a topic, which is written when
//! its names change.

use super::outbox::CONCURRENT_PUTS;
use super::to_json_bytes;
use picket_core::action::Digest;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::ports::{Bus, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_core::workload_names::WorkloadNames;
use std::collections::BTreeMap;

/// Unchanged values are republished, because the bus deletes them after a week.
const REPUBLISH_INTERVAL_MS: i64 = 5 * 86_400_000;

/// The time and digest of the last publication for each workload.
#[derive(Debug, Default)]
pub(super) struct PublishedNames {
    written: BTreeMap<ServiceId, (Timestamp, Digest)>,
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
            let left = bus
                .latest(&topics::workload_names_topic_prefix(cluster), 0)
                .await?;
            let known = left.iter().filter_map(|value| {
                let names = serde_json::from_slice::<WorkloadNames>(&value.value)
                    .ok()
                    .filter(|names| !names.pods.is_empty() || names.network.is_some())?;
                Some((names.workload, (now, Digest::of(&value.value))))
            });
            self.written = known.collect();
            self.has_read = true;
        }
        let mut current: BTreeMap<&ServiceId, Vec<u8>> = names
            .iter()
            .map(|names| (&names.workload, to_json_bytes(names)))
            .collect();
        current.retain(|workload, value| {
            let known = self.written.get(*workload);
            known.is_none_or(|(at, digest)| {
                now.since_ms(*at) >= REPUBLISH_INTERVAL_MS || *digest != Digest::of(value)
            })
        });
        let mut changed: Vec<(ServiceId, Option<Vec<u8>>)> = current
            .into_iter()
            .map(|(workload, value)| (workload.clone(), Some(value)))
            .collect();
        let there: std::collections::BTreeSet<&ServiceId> =
            names.iter().map(|names| &names.workload).collect();
        changed.extend(
            self.written
                .keys()
                .filter(|workload| !there.contains(workload))
                .map(|workload| (workload.clone(), None)),
        );
        let is_changed: std::collections::BTreeSet<&ServiceId> =
            changed.iter().map(|(workload, _)| workload).collect();
        let mut news: Vec<WorkloadNames> = names
            .iter()
            .filter(|names| is_first || is_changed.contains(&names.workload))
            .cloned()
            .collect();
        let gone = changed.iter().filter(|(_, value)| value.is_none());
        news.extend(gone.map(|(workload, _)| WorkloadNames {
            workload: workload.clone(),
            ..WorkloadNames::default()
        }));
        for together in changed.chunks(CONCURRENT_PUTS) {
            let puts = together.iter().map(|(workload, value)| async move {
                let gone = || {
                    to_json_bytes(&WorkloadNames {
                        workload: workload.clone(),
                        ..WorkloadNames::default()
                    })
                };
                bus.put(
                    &topics::NAMES.of_service(workload).name,
                    value.clone().unwrap_or_else(gone),
                )
                .await
            });
            futures::future::try_join_all(puts).await?;
            for (workload, value) in together {
                match value {
                    Some(value) => drop(
                        self.written
                            .insert(workload.clone(), (now, Digest::of(value))),
                    ),
                    None => drop(self.written.remove(workload)),
                }
            }
        }
        Ok(news)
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
        let mut first = PublishedNames::default();
        first
            .update(
                &bus,
                &east,
                &[
                    sample_workload_names("cart", "a"),
                    sample_workload_names("pay", "b"),
                ],
                now,
            )
            .await
            .unwrap();
        let written = read(0).await;
        assert_eq!(written.len(), 2);
        let newest = written.iter().map(|value| value.revision).max().unwrap();
        let mut second = PublishedNames::default();
        let news = second
            .update(&bus, &east, &[sample_workload_names("cart", "a")], now)
            .await
            .unwrap();
        assert_eq!(
            news.iter()
                .map(|names| names.pods.len())
                .collect::<Vec<_>>(),
            [1, 0],
            "the first call returns all names"
        );
        assert!(
            second
                .update(&bus, &east, &[sample_workload_names("cart", "a")], now)
                .await
                .unwrap()
                .is_empty()
        );
        let changed = read(newest).await;
        let [gone] = changed.as_slice() else {
            panic!("{changed:?}")
        };
        let gone: WorkloadNames = serde_json::from_slice(&gone.value).unwrap();
        assert_eq!((gone.workload.name.as_str(), gone.pods.len()), ("pay", 0));
    }
}
