//! Puts the record of each delivered page on the bus, where it waits for the store. No page waits
//! for either.

use crate::setup::wiring::Wiring;
pub use picket_chatops::service::RecordDelivery;
use picket_core::pages::PageDelivery;
use picket_core::ports::Bus;
use picket_core::retry::Backoff;
use picket_core::time::{Clock, Timestamp};
use picket_core::topics;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinHandle;

/// While the bus is down, the oldest beyond this many give way, and the report says so.
const WAITING_MAX: usize = 4096;
const BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 2_000,
};

/// Without `mesh.page_url`, its pages only go to the log, which is no receiver.
pub fn of_page_url(wiring: &Wiring, bus: impl Bus + 'static) -> RecordDelivery {
    if wiring.config.mesh.page_url.is_empty() {
        return Arc::new(|_| {});
    }
    start(wiring.clock_fn(), bus).0
}

/// Starts a task, which ends once the function is dropped and all records are published.
pub fn start(clock: Clock, bus: impl Bus + 'static) -> (RecordDelivery, JoinHandle<()>) {
    let (queue, waiting) = broadcast::channel(WAITING_MAX);
    let backlog = Backlog {
        waiting,
        is_publishing: false,
    };
    let publishing = tokio::spawn(publish(bus, backlog));
    let sender = format!("{:016x}", rand::random::<u64>());
    let last = Mutex::new(None::<Timestamp>);
    let record: RecordDelivery = Arc::new(move |page| {
        let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
        let at = clock().max(last.unwrap_or_default().plus_ms(1));
        _ = queue.send(Arc::new(PageDelivery {
            sender: sender.clone(),
            at,
            previous_at: last.replace(at),
            page,
        }));
    });
    (record, publishing)
}

/// The records that the bus has yet to take.
struct Backlog {
    waiting: broadcast::Receiver<Arc<PageDelivery>>,
    is_publishing: bool,
}

/// The store notices a loss by the sender's next record, and a process that ends has none.
impl Drop for Backlog {
    fn drop(&mut self) {
        let lost = self.waiting.len() + usize::from(self.is_publishing);
        if lost > 0 {
            tracing::error!(
                lost,
                "exiting before the bus took the records of sent pages; `picket report` may not count them"
            );
        }
    }
}

async fn publish(bus: impl Bus, mut backlog: Backlog) {
    loop {
        let delivery = match backlog.waiting.recv().await {
            Ok(delivery) => delivery,
            Err(RecvError::Lagged(lost)) => {
                tracing::warn!(lost, "the bus took no records of pages; dropped the oldest");
                continue;
            }
            Err(RecvError::Closed) => return,
        };
        let key = format!("{}.{}", delivery.sender, delivery.at.0);
        let mut failures = 0_u32;
        backlog.is_publishing = true;
        while let Err(error) = topics::DELIVERY.at(&key).put(&bus, &*delivery).await {
            if failures == 0 {
                tracing::warn!(%error, "cannot record a page for the report; retrying");
            }
            failures = failures.saturating_add(1);
            tokio::time::sleep(BACKOFF.delay(failures, rand::random())).await;
        }
        backlog.is_publishing = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;
    use picket_core::pages::SentPage;

    #[tokio::test]
    async fn pages_of_one_moment_stay_apart_and_a_dropped_record_leaves_a_trace() {
        let bus = InMemoryBus::default();
        let (record, publishing) = start(Arc::new(|| Timestamp(1)), bus.clone());
        // The task cannot run before this test awaits something.
        for _ in 0..=WAITING_MAX {
            record(SentPage::default());
        }
        drop(record);
        publishing.await.unwrap();
        let all = Vec::from_iter(topics::DELIVERY.all().read(&bus).await.unwrap());
        assert_eq!(all.len(), WAITING_MAX);
        let first = all.iter().min_by_key(|delivery| delivery.at).unwrap();
        assert_eq!(first.previous_at, Some(Timestamp(1)));
    }

    #[test]
    fn exit_logs_how_many_records_the_bus_lacks() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_ansi(false);
        let subscriber = subscriber.with_writer(log.reopen().unwrap()).finish();
        tracing::subscriber::with_default(subscriber, || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            builder.build().unwrap().block_on(async {
                let (record, _) = start(Arc::new(|| Timestamp(1)), InMemoryBus::default());
                record(SentPage::default());
                tokio::task::yield_now().await;
                record(SentPage::default());
                record(SentPage::default());
            });
        });
        let text = std::fs::read_to_string(log.path()).unwrap();
        assert!(text.contains("lost=2"), "{text}");
    }
}
