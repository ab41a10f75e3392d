//! Takes pages from the bus to the channels: those of the observer, and those of the agents.

use super::deliveries::RecordDelivery;
use crate::process::fail_fast::FailFast;
use crate::setup::wiring::CLOCK_VARIABLE;
use picket_adapters::clock::RunClock;
use picket_chatops::bridge::problems::ProblemsView;
use picket_chatops::routing::surroundings::Surroundings;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::Config;
use picket_core::pages::{Mutes, PageUrlSender, PublishedPages};
use picket_core::ports::{Bus, Coordinator, Notifier, PortError, PortResult};
use picket_core::steering::Steering;
use picket_core::time::{CLOCK_SKEW_MAX_MS, Timestamp};
use picket_core::topics;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Real time between two reads of the bus.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Real time between two reads of the mutes, while a page is open.
const MUTES_INTERVAL: Duration = Duration::from_secs(5);

/// The kind of blind spot with which a role reports that `mesh.page_url` lacks its pages.
pub const PAGER_FAILS: &str = "page_url_fails";

/// The kind of blind spot with which a role reports that it lacks the variable of `mesh.page_url`.
pub const PAGER_UNSET: &str = "page_url_unset";

/// Each process has variables of its own, so the others may still have the address.
#[must_use]
pub fn pager_unset(config: &Config) -> Option<BlindSpot> {
    config.mesh.is_page_url_unset.then(|| {
        BlindSpot::new(
            PAGER_UNSET,
            "The pages of this part do not reach mesh.page_url, because its variable is not set.",
            "Set the variable and restart this part, or remove the key.",
        )
    })
}

pub(super) fn pager_fails(error: &PortError) -> BlindSpot {
    BlindSpot::new(
        PAGER_FAILS,
        format!("Pages do not reach mesh.page_url: {error}."),
        "Check that address and its receiver. Picket keeps trying.",
    )
}

/// Sends pages to the pager until the future is dropped. It runs beside the steps of their author, so
/// that a slow pager holds up none of them. `report` gets the sender's blind spots when they change.
pub async fn forward_pages(
    mut sender: PageUrlSender,
    bus: impl Bus,
    pager: impl Notifier,
    record_delivery: RecordDelivery,
    coordinator: impl Coordinator + Clone + 'static,
    report: impl Fn(Vec<BlindSpot>),
) {
    let coordinator = FailFast::new(coordinator).with_deadline(POLL_INTERVAL);
    let (mut is_failing, mut mutes) = (false, KnownMutes::default());
    loop {
        let sent = async {
            sender.read(&bus).await?;
            let is_fresh = sender.has_open_page() && mutes.refresh(&coordinator).await;
            if !sender.is_due(mutes.current()) {
                return Ok(false);
            }
            if !is_fresh {
                mutes.read(&coordinator).await;
            }
            sender.send_next(&bus, &pager, mutes.current()).await
        };
        let sent: PortResult<bool> = sent.await;
        if let Some(page) = sender.take_sent() {
            record_delivery(page);
        }
        if sent.is_err() != std::mem::replace(&mut is_failing, sent.is_err()) {
            report(Vec::from_iter(sent.as_ref().err().map(|error| {
                tracing::warn!(%error, "failed to send a page; retrying");
                pager_fails(error)
            })));
        }
        if sent != Ok(true) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The mutes as the coordinator last gave them. They expire even while it does not answer.
#[derive(Default)]
struct KnownMutes {
    asked_at: Option<Instant>,
    /// With the coordinator's time, and the moment of its answer.
    known: Option<(Steering, Timestamp, Instant)>,
}

impl KnownMutes {
    /// Returns true if it has asked the coordinator.
    async fn refresh(&mut self, coordinator: &impl Coordinator) -> bool {
        let is_old = |at: Instant| at.elapsed() >= MUTES_INTERVAL;
        let is_due = self.asked_at.is_none_or(is_old);
        if is_due {
            self.read(coordinator).await;
        }
        is_due
    }

    async fn read(&mut self, coordinator: &impl Coordinator) {
        if let Ok(mut status) = coordinator.status().await {
            if let Ok(clock) = RunClock::from_env(CLOCK_VARIABLE) {
                backdate_mutes(&mut status.steering, status.now.since_ms(clock.now()));
            }
            self.known = Some((status.steering, status.now, Instant::now()));
        }
        self.asked_at = Some(Instant::now());
    }

    fn current(&self) -> Mutes<'_> {
        let (steering, then, read_at) = self.known.as_ref()?;
        Some((steering, then.plus_ms(read_at.elapsed().as_millis() as i64)))
    }
}

/// A mute ends when its incident worsens after its start. If the coordinator's time is `ahead_ms`
/// ahead of that of the pages, no worsening would look later.
fn backdate_mutes(steering: &mut Steering, ahead_ms: i64) {
    if ahead_ms > CLOCK_SKEW_MAX_MS {
        for mute in &mut steering.mutes {
            mute.since = mute.since.plus_ms(-ahead_ms);
        }
    }
}

/// Polls the bus for pages about all clusters, which the chat channels then post. Polling stops
/// when the returned view is dropped. The view keeps pages that the bus has deleted.
#[must_use]
pub fn watch_pages<B: Bus + 'static, C: Coordinator + Clone + 'static>(
    bus: B,
    coordinator: C,
    surroundings: watch::Sender<Surroundings>,
) -> ProblemsView {
    let (sender, receiver) = watch::channel(Vec::new());
    let coordinator = FailFast::new(coordinator).with_deadline(POLL_INTERVAL);
    tokio::spawn(async move {
        let (mut pages, mut revision) = (PublishedPages::default(), 0);
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut mutes = KnownMutes::default();
        while !sender.is_closed() {
            ticks.tick().await;
            // Errors are ignored here, because the dashboard reports a bus that does not answer.
            let is_read = read_pages(&bus, &mut pages, &mut revision, &surroundings)
                .await
                .is_ok();
            // The channels must know a mute before they get its page, or a model's conclusion.
            let is_investigated = surroundings.borrow().investigated().next().is_some();
            if pages.open().next().is_some() || is_investigated {
                mutes.refresh(&coordinator).await;
                let current = mutes.current().map(|(all, now)| (all.clone(), now));
                surroundings.send_modify(|all| all.mutes = current);
            }
            if is_read {
                sender.send_replace(pages.needs());
            }
        }
    });
    Arc::new(move || receiver.borrow().clone())
}

/// Tells the channels what models find, until they are closed. It runs apart from the pages, which
/// must not wait for it.
pub async fn watch_investigations<B: Bus>(bus: B, surroundings: watch::Sender<Surroundings>) {
    let mut revision = 0;
    while !surroundings.is_closed() {
        // Only the incidents tell which of the bus's investigations are over.
        let knows_incidents = !surroundings.borrow().incidents.is_empty();
        if knows_incidents
            && let Ok(found) = topics::INVESTIGATION
                .all()
                .read_new(&bus, &mut revision)
                .await
        {
            let found = Vec::from_iter(found);
            surroundings.send_modify(|all| {
                for investigation in found {
                    all.add_investigation(investigation);
                }
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// `revision` is the last one that was read of the incidents. `surroundings` gets each incident before
/// the channels get its page.
///
/// # Errors
/// Returns an error if the bus is unavailable.
pub async fn read_pages(
    bus: &impl Bus,
    pages: &mut PublishedPages,
    revision: &mut u64,
    surroundings: &watch::Sender<Surroundings>,
) -> PortResult<()> {
    pages.read(bus).await?;
    let records = Vec::from_iter(topics::INCIDENT.all().read_new(bus, revision).await?);
    pages.follow_incidents(&records);
    surroundings.send_modify(|all| {
        for record in records {
            all.add(record);
        }
        // An agent's page stands for the observer's, and each broken workload's team must hear of it.
        for page in pages.open() {
            if let Some(parties) = all.incidents.get_mut(&page.incident) {
                parties.add_affected(page.workload.clone());
            }
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::access::AccessScope;
    use picket_core::ids::{AgentKind, ServiceId};
    use picket_core::steering::{IncidentRef, Mute, MutedPages};

    #[test]
    fn worsening_ends_a_mute_although_the_coordinator_is_ahead() {
        let (ahead_ms, muted_at) = (3_600_000, Timestamp(100_000));
        let incident = IncidentRef {
            id: "inc-1".into(),
            service: ServiceId::new("east", "shop", "cart"),
            agent: AgentKind::Sre,
        };
        let since = muted_at.plus_ms(ahead_ms);
        let mut steering = Steering::default();
        steering.mutes.push(Mute {
            id: String::new(),
            pages: MutedPages::Incident(incident.clone()),
            scopes: [AccessScope::default()].into(),
            by: String::new(),
            why: String::new(),
            since,
            until: since.plus_ms(60_000),
            is_partial: false,
        });
        backdate_mutes(&mut steering, ahead_ms);
        for (worsened_ms, mutes) in [(-1_000, 1), (1_000, 0)] {
            let worsened_at = Some(muted_at.plus_ms(worsened_ms));
            let holding = steering.mutes_of(&incident, Timestamp(0), worsened_at, since);
            assert_eq!(holding.count(), mutes, "{worsened_ms}");
        }
    }
}
