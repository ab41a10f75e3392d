//! Counts telemetry that cannot be matched to a workload, for `/metrics`. Publishes the counts with
//! a suggested fix for `picket doctor` and the dashboard.

use picket_core::ids::ClusterName;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use picket_core::topic::Topic;
use picket_core::topics;
use picket_detection::UnattributedSignals;
use picket_nats::JetStreamBus;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const TOPICS: Topic<Vec<UnattributedSender>> = topics::UNATTRIBUTED.bind();
const PUBLISH_INTERVAL: Duration = Duration::from_secs(60);
/// A sender is considered fixed if it has sent no such telemetry for this long. Some senders report
/// only every five minutes.
const SENDER_EXPIRY_MS: i64 = 15 * 60_000;

/// Unattributed signals of one sender. The dashboard parses the same JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnattributedSender {
    pub cluster: ClusterName,
    pub sender: String,
    pub reason: String,
    pub fix: String,
    pub signals: u64,
}

/// Publishes on the bus how many signals an agent could not match to a workload. Its first call
/// replaces what an earlier process published.
#[derive(Default)]
pub struct UnattributedPublisher {
    published: BTreeMap<ClusterName, Vec<UnattributedSender>>,
    at: Option<Instant>,
}

impl UnattributedPublisher {
    /// Publishes the counts at most once a minute, and only if they have changed.
    ///
    /// # Errors
    /// Returns an error if the bus does not answer.
    pub async fn publish(
        &mut self,
        bus: &JetStreamBus,
        clusters: &[ClusterName],
        lost: impl Iterator<Item = (&ClusterName, UnattributedSignals)>,
        now: Timestamp,
    ) -> PortResult<()> {
        if self.at.is_some_and(|at| at.elapsed() < PUBLISH_INTERVAL) {
            return Ok(());
        }
        self.at = Some(Instant::now());
        let mut by_cluster = senders_by_cluster(lost, now);
        for cluster in clusters {
            let senders = by_cluster.remove(cluster).unwrap_or_default();
            if self.published.get(cluster) != Some(&senders) {
                TOPICS.of(cluster).put(bus, &senders).await?;
                self.published.insert(cluster.clone(), senders);
            }
        }
        Ok(())
    }
}

fn senders_by_cluster<'a>(
    lost: impl Iterator<Item = (&'a ClusterName, UnattributedSignals)>,
    now: Timestamp,
) -> BTreeMap<ClusterName, Vec<UnattributedSender>> {
    let mut clusters: BTreeMap<ClusterName, Vec<UnattributedSender>> = BTreeMap::new();
    for (
        cluster,
        UnattributedSignals {
            sender,
            reason,
            signals,
            last,
        },
    ) in lost
    {
        let labels = [
            ("cluster", cluster.to_string()),
            ("sender", sender.clone()),
            ("reason", reason.as_str().to_owned()),
        ];
        metrics::counter!("picket_unattributed_signals_total", &labels).absolute(signals);
        if let Some(fix) = reason.suggested_fix()
            && now.since_ms(last) < SENDER_EXPIRY_MS
        {
            let (reason, fix) = (reason.as_str().to_owned(), fix.to_owned());
            clusters
                .entry(cluster.clone())
                .or_default()
                .push(UnattributedSender {
                    cluster: cluster.clone(),
                    sender,
                    reason,
                    fix,
                    signals,
                });
        }
    }
    clusters
        .values_mut()
        .for_each(|senders| senders.sort_by_key(|sender| std::cmp::Reverse(sender.signals)));
    clusters
}

/// Reads the published counts of all clusters.
///
/// # Errors
/// Returns an error if the bus does not answer.
pub async fn read_published_senders(bus: &JetStreamBus) -> PortResult<Vec<UnattributedSender>> {
    Ok(TOPICS.all().read(bus).await?.flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_detection::UnattributedReason;

    fn listed_senders(all: Vec<UnattributedSignals>, now: Timestamp) -> Vec<UnattributedSender> {
        let east = ClusterName::from("east");
        senders_by_cluster(all.into_iter().map(|lost| (&east, lost)), now)
            .remove(&east)
            .unwrap_or_default()
    }

    fn unattributed_signals(
        sender: &str,
        reason: UnattributedReason,
        signals: u64,
    ) -> UnattributedSignals {
        UnattributedSignals {
            sender: sender.to_owned(),
            reason,
            signals,
            last: Timestamp(0),
        }
    }

    #[test]
    fn lists_unfixed_senders_except_nodes() {
        let all = || {
            vec![
                unattributed_signals("a", UnattributedReason::Nameless, 3),
                unattributed_signals("b", UnattributedReason::SharedName, 9),
                unattributed_signals("c", UnattributedReason::Node, 99),
            ]
        };
        let found = listed_senders(all(), Timestamp(SENDER_EXPIRY_MS - 1));
        assert_eq!(
            found
                .iter()
                .map(|sender| (sender.sender.as_str(), sender.signals))
                .collect::<Vec<_>>(),
            [("b", 9), ("a", 3)]
        );
        assert!(found.iter().all(|sender| !sender.fix.is_empty()));
        assert!(listed_senders(all(), Timestamp(SENDER_EXPIRY_MS)).is_empty());
    }

    #[test]
    fn dashboard_parses_published_counts() {
        let published = serde_json::to_value(listed_senders(
            vec![unattributed_signals("a", UnattributedReason::Nameless, 3)],
            Timestamp(0),
        ))
        .unwrap();
        let read: Vec<picket_dashboard_server::wire::Unattributed> =
            serde_json::from_value(published.clone()).unwrap();
        assert_eq!(serde_json::to_value(read).unwrap(), published);
    }
}
