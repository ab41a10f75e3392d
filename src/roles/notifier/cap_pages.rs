//! Pages when a violation or a regression has capped a cluster. The pages come from the
//! coordinator's status and not from the bus, where the cluster itself could end them.

use picket_chatops::bridge::problems::{ProblemsView, WorkloadProblem};
use picket_core::fleet::Fleet;
use picket_core::ids::ClusterName;
use picket_core::ports::{Coordinator, Notifier, PortResult};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Real time between two reads of the status.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Returns `others`, and one problem for each cluster, which is over unless its cap pages. Polling
/// stops when the returned view is dropped.
#[must_use]
pub fn add_to<C: Coordinator + 'static>(others: ProblemsView, coordinator: C) -> ProblemsView {
    let (sender, receiver) = watch::channel(Vec::<WorkloadProblem>::new());
    tokio::spawn(async move {
        let mut problems = BTreeMap::<ClusterName, WorkloadProblem>::new();
        while !sender.is_closed() {
            // Errors are ignored here, because chat reports a coordinator that does not answer.
            if let Ok(status) = coordinator.status().await {
                // A page may be open from an earlier process, or for a cluster that is gone.
                let known = problems.keys().chain(status.actuator_epochs.keys());
                problems = known
                    .chain(status.fleet.caps.keys())
                    .map(|one| {
                        let cap = status.fleet.caps.get(one);
                        (one.clone(), WorkloadProblem::of_cap(one, cap))
                    })
                    .collect();
                sender.send_replace(problems.values().cloned().collect());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    Arc::new(move || {
        let mut all = others();
        // A page from the bus must not pass for that of a cap.
        all.retain(|problem| !problem.is_cap());
        all.extend_from_slice(&receiver.borrow());
        all
    })
}

/// Sends each page to the pager until the future is dropped. Receivers treat the pages of several
/// processes as one, because they have the same key.
pub async fn forward(coordinator: impl Coordinator, pager: impl Notifier) {
    let mut sent = BTreeMap::new();
    loop {
        if let Ok(status) = coordinator.status().await
            && let Err(error) = send_unsent(&status.fleet, &mut sent, &pager).await
        {
            tracing::warn!(%error, "failed to page about a capped cluster; retrying");
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `sent` holds the time of each cluster's last cap that was paged.
async fn send_unsent(
    fleet: &Fleet,
    sent: &mut BTreeMap<ClusterName, Timestamp>,
    pager: &impl Notifier,
) -> PortResult<()> {
    for (cluster, cap) in &fleet.caps {
        if !cap.paging || sent.get(cluster) == Some(&cap.since) {
            continue;
        }
        let page = WorkloadProblem::of_cap(cluster, Some(cap));
        let key = format!("cap-{}|{cluster}", cap.since.0);
        let text = format!("{} (Next: {})", page.summary, page.next_step);
        pager.notify(&key, &text).await?;
        sent.insert(cluster.clone(), cap.since);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::fleet::ClusterCap;
    use picket_core::phase::Phase;
    use std::sync::Mutex;

    #[derive(Default)]
    struct RecordingPager(Mutex<Vec<String>>);

    impl Notifier for RecordingPager {
        async fn notify(&self, _key: &str, text: &str) -> PortResult<()> {
            self.0.lock().unwrap().push(text.to_owned());
            Ok(())
        }
    }

    #[tokio::test]
    async fn only_a_paging_cap_is_sent_and_only_once() {
        let cap = |paging| ClusterCap {
            at_most: Phase::Assist,
            since: Timestamp(1),
            why: "act-1 made west/shop/cart worse".to_owned(),
            paging,
        };
        let fleet = Fleet {
            caps: [("east".into(), cap(false)), ("west".into(), cap(true))].into(),
            ..Fleet::default()
        };
        let (pager, mut sent) = (RecordingPager::default(), BTreeMap::new());
        for _ in 0..2 {
            send_unsent(&fleet, &mut sent, &pager).await.unwrap();
        }
        let texts = pager.0.lock().unwrap();
        assert_eq!(texts.len(), 1);
        assert!(texts[0].starts_with("Agents are capped at assist in west: act-1 made"));
        assert!(texts[0].contains("picket cluster cap west"));
    }
}
