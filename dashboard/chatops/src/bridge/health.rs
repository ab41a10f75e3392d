//! Reports whether the channels can take a page. The heartbeat rests on this report.

use super::changes::ChangeLog;
use super::follow::LedgerFollower;
use super::notice::Notice;
use super::queue::ChannelQueue;
use crate::retry::RetryLimits;
use crate::routing::routes::Routes;
use crate::routing::settings::DEFAULT_RECEIVER;
use picket_core::blind_spot::BlindSpot;
use picket_core::ports::{Coordinator, HealthReporter, PortError, PortResult};
use std::sync::Arc;
use std::time::Duration;

/// Pauses after failed attempts to follow the ledger. Longer ones would count as silence.
const LEDGER_POLL_BACKOFF: RetryLimits = RetryLimits {
    base_ms: 500,
    cap_ms: 5_000,
    attempts: u32::MAX,
};

/// All that can keep a page from its receiver.
pub struct ChannelHealth {
    pub queues: Vec<Arc<ChannelQueue>>,
    pub routes: Routes,
    pub has_page_url: bool,
    /// Why channels could not be opened.
    pub unopened: Vec<PortError>,
    /// Why buttons, silences or annotations do not work.
    pub unusable: Vec<PortError>,
}

impl ChannelHealth {
    /// Reports one step of the ledger's follower. It counts as failed while any channel fails.
    pub fn report(&self, followed: &PortResult<()>, reporter: &dyn HealthReporter) {
        let mut failures = self.unopened.clone();
        for queue in &self.queues {
            let Some(error) = queue.failure() else {
                continue;
            };
            failures.push(name_receiver(queue.receiver(), error));
            // Only a message can show that the channel is back, and its next page may be weeks away.
            if queue.is_idle() {
                queue.put(Notice::channel_check());
            }
        }
        let gaps = self.routes.gaps();
        let gaps = gaps.iter().map(|gap| gap.blind_spot(self.has_page_url));
        reporter.set_blind_spots("receivers", gaps.collect());
        let unusable = self.unusable.iter().map(|error| {
            BlindSpot::new(
                "notifier_secret",
                format!("Pages go on, but buttons, silences or annotations do not work: {error}."),
                "Give the notifier that file. It needs no restart.",
            )
        });
        reporter.set_blind_spots("secrets", unusable.collect());
        // Pages do not need the coordinator.
        let outage = followed.as_ref().err().filter(|error| error.is_outage());
        let spot = outage.map(BlindSpot::without_coordinator);
        reporter.set_blind_spots("ledger", Vec::from_iter(spot));
        let refusal = followed.as_ref().err().filter(|_| outage.is_none());
        reporter.record_step(refusal.or(failures.first()).map_or(Ok(()), Err));
    }
}

/// Follows the ledger and reports each step, until it is dropped.
pub(crate) async fn follow_ledger<C: Coordinator>(
    mut follower: LedgerFollower<C>,
    health: &ChannelHealth,
    changes: &ChangeLog,
    reporter: &dyn HealthReporter,
) {
    for gap in health.routes.gaps() {
        let BlindSpot { what, fix, .. } = gap.blind_spot(health.has_page_url);
        tracing::warn!(receiver = gap.receiver, "{what} {fix}");
    }
    let mut failures = 0_u32;
    loop {
        let followed = follower.step().await;
        reporter.set_blind_spots("changes", changes.blind_spots());
        health.report(&followed, reporter);
        let Err(error) = followed else {
            failures = 0;
            continue;
        };
        failures = failures.saturating_add(1);
        metrics::counter!("picket_chatops_rounds_failed_total").increment(1);
        tracing::warn!(%error, failures, "cannot follow the ledger; retrying from the same revision");
        let wait_ms = LEDGER_POLL_BACKOFF
            .wait_ms(failures, None, rand::random())
            .unwrap_or(LEDGER_POLL_BACKOFF.cap_ms);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
}

pub(crate) fn name_receiver(receiver: &str, error: PortError) -> PortError {
    match receiver {
        DEFAULT_RECEIVER => error,
        _ => PortError::Unavailable {
            what: format!("the receiver {receiver}"),
            why: error.to_string(),
        },
    }
}
