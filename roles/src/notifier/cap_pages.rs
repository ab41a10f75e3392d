//! Pages when the agents lose their autonomy: by the cap of a cluster, or by a STOP. The pages come
//! from the coordinator's status and not from the bus, where a cluster could end them.

use super::deliveries::RecordDelivery;
use super::pages::pager_fails;
use picket_chatops::bridge::problems::{ProblemsView, cap_page};
use picket_chatops::bridge::stop::{announcement, last_ended_epoch};
use picket_core::coordination::StopView;
use picket_core::fleet::Fleet;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::pages::{Need, SentPage};
use picket_core::ports::{Coordinator, HealthReporter, Notifier, PortResult};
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
    let (sender, receiver) = watch::channel(Vec::<Need>::new());
    tokio::spawn(async move {
        let mut problems = BTreeMap::<ClusterName, Need>::new();
        while !sender.is_closed() {
            // Errors are ignored here, because chat reports a coordinator that does not answer.
            if let Ok(status) = coordinator.status().await {
                // A page may be open from an earlier process, or for a cluster that is gone.
                let known = problems.keys().chain(status.actuator_epochs.keys());
                problems = known
                    .chain(status.fleet.caps.keys())
                    .map(|one| {
                        let cap = status.fleet.caps.get(one);
                        (one.clone(), Need::new(cap_page(one, cap, status.now), true))
                    })
                    .collect();
                sender.send_replace(problems.values().cloned().collect());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    Arc::new(move || {
        let mut all = others();
        all.extend_from_slice(&receiver.borrow());
        all
    })
}

/// Sends each page to the pager until the future is dropped. Receivers treat the pages of several
/// processes as one, because they have the same key.
pub async fn forward(
    coordinator: impl Coordinator,
    pager: impl Notifier,
    record: RecordDelivery,
    reporter: &impl HealthReporter,
) {
    let (mut sent, mut stop_epoch) = (BTreeMap::new(), None);
    loop {
        if let Ok(status) = coordinator.status().await {
            let of_caps = send_unsent(&status.fleet, &mut sent, &pager, &record).await;
            let of_stop = send_stop(&status.stop, &mut stop_epoch, &pager, &record).await;
            let failure = of_caps.and(of_stop).err();
            if let Some(error) = &failure {
                tracing::warn!(%error, "failed to page about a capped cluster or a STOP; retrying");
            }
            reporter.set_blind_spots("cap_pages", failure.iter().map(pager_fails).collect());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `sent` is the last epoch that needs no page. The end of a STOP gets none, because the receiver
/// cannot tell a resolution from a page.
async fn send_stop(
    stop: &StopView,
    sent: &mut Option<u64>,
    pager: &impl Notifier,
    record: &RecordDelivery,
) -> PortResult<()> {
    let sent = sent.get_or_insert(last_ended_epoch(stop));
    if *sent != stop.epoch {
        let notice = announcement(stop);
        let state = match stop.set {
            true => notice.body.as_str(),
            false => "It has ended; `picket phase show` lists what the agents may do now.",
        };
        // Receivers may split a key at the bar, as those of incidents and caps have one.
        let key = format!("{}|mesh", notice.id);
        let text = format!("{}. {state}", notice.title);
        pager.notify(&key, &text).await?;
        record(SentPage::at_page_url(key, ServiceId::default()));
        *sent = stop.epoch;
    }
    Ok(())
}

/// `sent` holds the time of each cluster's last cap that was paged.
async fn send_unsent(
    fleet: &Fleet,
    sent: &mut BTreeMap<ClusterName, Timestamp>,
    pager: &impl Notifier,
    record: &RecordDelivery,
) -> PortResult<()> {
    for (cluster, cap) in &fleet.caps {
        if !cap.paging || sent.get(cluster) == Some(&cap.since) {
            continue;
        }
        let page = cap_page(cluster, Some(cap), cap.since);
        let key = format!("cap-{}|{cluster}", cap.since.0);
        pager.notify(&key, &page.text()).await?;
        record(SentPage::at_page_url(key, page.workload));
        sent.insert(cluster.clone(), cap.since);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notifier::pager::Pager;
    use crate::notifier::pages::PAGER_FAILS;
    use picket_core::blind_spot::BlindSpot;
    use picket_core::fleet::ClusterCap;
    use picket_core::phase::Phase;
    use picket_core::ports::PortError;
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
    async fn each_new_stop_pages_once_even_if_it_ends_between_two_reads() {
        let (pager, mut sent) = (RecordingPager::default(), None);
        let record: RecordDelivery = Arc::new(|sent| assert_eq!(sent.place, ServiceId::default()));
        for (set, epoch, count) in [(false, 3, 0), (true, 4, 1), (false, 4, 1), (false, 5, 2)] {
            let stop = StopView {
                set,
                epoch,
                ..StopView::default()
            };
            for _ in 0..2 {
                send_stop(&stop, &mut sent, &pager, &record).await.unwrap();
            }
            assert_eq!(pager.0.lock().unwrap().len(), count, "{set} {epoch}");
        }
    }

    struct Spots(watch::Sender<Vec<BlindSpot>>);

    impl HealthReporter for Spots {
        fn record_step(&self, _: Result<(), &PortError>) {}

        fn set_blind_spots(&self, _: &'static str, spots: Vec<BlindSpot>) {
            self.0.send_replace(spots);
        }
    }

    #[tokio::test]
    async fn stop_that_does_not_reach_the_pager_is_a_blind_spot() {
        let coordinator = picket_test_kit::ScriptedCoordinator::default();
        coordinator.set_stop(true, 1);
        let (sender, mut spots) = watch::channel(Vec::new());
        let (pager, reporter) = (Pager::new("no address"), Spots(sender));
        tokio::select! {
            () = forward(coordinator, pager, Arc::new(|_| {}), &reporter) => unreachable!(),
            _ = spots.changed() => assert_eq!(spots.borrow()[0].kind, PAGER_FAILS),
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
        let record: RecordDelivery = Arc::new(|sent| assert_eq!(sent.place.to_string(), "west//"));
        for _ in 0..2 {
            send_unsent(&fleet, &mut sent, &pager, &record)
                .await
                .unwrap();
        }
        let texts = pager.0.lock().unwrap();
        assert_eq!(texts.len(), 1);
        assert!(texts[0].starts_with(
            "Sev-2 cluster west: its agents are capped\nWhy:  Agents are capped at assist in west: act-1 made"
        ));
        assert!(texts[0].contains("picket cluster cap west"));
    }
}
