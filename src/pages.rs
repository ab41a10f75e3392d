//! Pages people about workload problems that the observer finds through the Kubernetes API.

use picket_chatops::bridge::problems::{ProblemsView, WorkloadProblem};
use picket_core::ids::ClusterName;
use picket_core::pages::ProblemPage;
use picket_core::ports::{Bus, Notifier, PortResult};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Real time between two reads of the bus.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Sends the pages about one cluster to the pager until the future is dropped. It runs beside the
/// observer, so that a pager that is down does not delay the observer's reports.
pub async fn forward_pages<B: Bus>(bus: B, cluster: ClusterName, pager: impl Notifier) {
    let mut ticks = tokio::time::interval(POLL_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut is_failing = false;
    loop {
        ticks.tick().await;
        let sent = send_unsent_pages(&bus, &cluster, &pager).await;
        if let Err(error) = &sent
            && !is_failing
        {
            tracing::warn!(%error, "failed to send a page; retrying");
        }
        is_failing = sent.is_err();
    }
}

/// Sends the pages that are not yet marked as sent.
async fn send_unsent_pages<B: Bus, N: Notifier>(
    bus: &B,
    cluster: &ClusterName,
    pager: &N,
) -> PortResult<()> {
    for page in ProblemPage::list_unsent(bus, cluster).await? {
        pager
            .notify(&page.deduplication_key(), &page.text())
            .await?;
        page.mark_sent(bus).await?;
    }
    Ok(())
}

/// Polls the bus for pages about all clusters, which the chat channels then post. Polling stops
/// when the returned view is dropped. The view keeps pages that the bus has deleted.
#[must_use]
pub fn watch_pages<B: Bus + 'static>(bus: B) -> ProblemsView {
    let (sender, receiver) = watch::channel(Vec::new());
    tokio::spawn(async move {
        let (mut revision, mut pages) = (0, BTreeMap::new());
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while !sender.is_closed() {
            ticks.tick().await;
            // Errors are ignored here, because the dashboard reports a bus that does not answer.
            for update in bus
                .latest(ProblemPage::TOPIC_PREFIX, revision)
                .await
                .unwrap_or_default()
            {
                revision = revision.max(update.revision);
                if let Ok(page) = serde_json::from_slice::<ProblemPage>(&update.value) {
                    pages.insert(update.topic, page_to_problem(page));
                }
            }
            sender.send_replace(pages.values().cloned().collect());
        }
    });
    Arc::new(move || receiver.borrow().clone())
}

fn page_to_problem(page: ProblemPage) -> WorkloadProblem {
    let ProblemPage {
        workload,
        incident,
        severity,
        summary,
        next_step,
        since,
        over_at,
        ..
    } = page;
    WorkloadProblem {
        workload,
        incident,
        severity,
        summary,
        next_step,
        since,
        is_over: over_at.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::ids::ServiceId;
    use picket_core::ports::PortError;
    use picket_core::severity::Severity;
    use picket_core::time::Timestamp;
    use std::sync::Mutex;

    /// A pager that is down until `is_up` is set.
    #[derive(Default)]
    struct RecordingPager {
        is_up: bool,
        sent: Mutex<Vec<(String, String)>>,
    }

    impl Notifier for RecordingPager {
        async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
            if !self.is_up {
                return Err(PortError::Timeout {
                    what: "the pager".into(),
                });
            }
            self.sent
                .lock()
                .unwrap()
                .push((key.to_owned(), text.to_owned()));
            Ok(())
        }
    }

    #[tokio::test]
    async fn each_page_is_sent_once_even_if_the_pager_was_down() {
        let (bus, cluster) = (InMemoryBus::default(), ClusterName::from("east"));
        let page = |name: &str| ProblemPage {
            workload: ServiceId::new("east", "shop", name),
            incident: "api-1".into(),
            severity: Severity::One,
            summary: "No pod runs".into(),
            next_step: "look".into(),
            since: Timestamp(1),
            over_at: None,
            sent_by_agent: false,
        };
        let over = ProblemPage {
            over_at: Some(Timestamp(2)),
            ..page("over")
        };
        let known = ProblemPage {
            sent_by_agent: true,
            ..page("known")
        };
        for page in [page("cart"), over, known] {
            page.publish(&bus).await.unwrap();
        }
        let mut pager = RecordingPager::default();
        assert!(send_unsent_pages(&bus, &cluster, &pager).await.is_err());
        pager.is_up = true;
        for _ in 0..2 {
            send_unsent_pages(&bus, &cluster, &pager).await.unwrap();
        }
        let expected = (
            "api-1|east/shop/cart".to_owned(),
            "Sev-1 east/shop/cart: No pod runs (Next: look)".to_owned(),
        );
        assert_eq!(*pager.sent.lock().unwrap(), [expected]);
    }
}
