//! Sends a notification when a Picket component stops reporting or fails, or when a workload
//! breaks, and another when it recovers.

use super::conclusions::ConclusionNotifier;
use super::decide::{MessageKind, NotificationChannel, OutgoingMessage};
use super::model_outage::{self, ModelOutage};
use super::pending::MessageSubject;
use super::problems::{self, ProblemsView};
use super::queue::ChannelQueue;
use super::sent_log::{SentMessageLog, SentMessageLogFile};
use crate::routing::routes::{Event, Routes};
use crate::routing::surroundings::Surroundings;
use picket_core::ids::EntryId;
use picket_core::parts::{ComponentHealthProvider, Part, PartHealth, PartState};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How often the components and the workloads are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// A component's health, with the key under which notifications about it are recorded.
#[derive(Clone, Debug, PartialEq)]
pub struct ComponentHealthUpdate {
    /// The key in the sent log, for example `part-observer-east`.
    pub id: EntryId,
    /// The component's health. Its timestamps use the mesh's clock, which a demo may speed up.
    pub state: PartState,
}

impl From<PartState> for ComponentHealthUpdate {
    fn from(state: PartState) -> Self {
        Self {
            id: format!("part-{}", state.part).into(),
            state,
        }
    }
}

/// Returns the messages that are still needed for a component: one when it has a problem, and
/// one when it works again.
#[must_use]
pub fn due_component_messages(
    previous: &SentMessageLog,
    update: &ComponentHealthUpdate,
) -> Vec<OutgoingMessage> {
    let is_broken = match update.state.standing {
        standing if standing.is_unhealthy() => Some(true),
        PartHealth::Working => Some(false),
        _ => None,
    };
    due_health_messages(previous, &update.id, is_broken)
}

/// Returns the messages that are still needed for a component or a notice. `is_broken` is `None` if
/// its health is unknown.
#[must_use]
pub fn due_health_messages(
    previous: &SentMessageLog,
    id: &EntryId,
    is_broken: Option<bool>,
) -> Vec<OutgoingMessage> {
    let is_notified = |channel: NotificationChannel| previous.is_open(id, channel);
    let kind_for = |channel: NotificationChannel| match (channel, is_notified(channel), is_broken) {
        (NotificationChannel::PagerDuty, false, Some(true)) => Some(MessageKind::Raise),
        (NotificationChannel::PagerDuty, true, Some(false)) => Some(MessageKind::Resolve),
        (_, false, Some(true)) => Some(MessageKind::Page),
        (_, true, Some(false)) => Some(MessageKind::Over),
        _ => None,
    };
    let out = |channel: NotificationChannel| {
        kind_for(channel).map(|kind| OutgoingMessage {
            channel,
            kind,
            entry: id.clone(),
            step: 0,
        })
    };
    NotificationChannel::ALL
        .into_iter()
        .filter_map(out)
        .collect()
}

/// Checks the components and the workloads, and queues the necessary messages.
pub struct HealthNotifier {
    /// Returns the current state of the components.
    pub parts: ComponentHealthProvider,
    /// How long a problem of a component must last before it is reported, so that a restart causes
    /// no message.
    pub grace_period: Duration,
    /// Returns the workload problems to report.
    pub problems: ProblemsView,
    /// The log of messages sent about components and workloads. Ledger entries have a separate log.
    pub store: Arc<SentMessageLogFile>,
    pub queues: Vec<Arc<ChannelQueue>>,
    pub routes: Routes,
    pub surroundings: watch::Receiver<Surroundings>,
    pub conclusions: ConclusionNotifier,
}

impl HealthNotifier {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let mut in_trouble_since: BTreeMap<Part, Instant> = BTreeMap::new();
        let mut model = ModelOutage::default();
        let mut ticker = tokio::time::interval(POLL_INTERVAL);
        ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            for state in (self.parts)() {
                if !state.standing.is_unhealthy() {
                    in_trouble_since.remove(&state.part);
                } else if in_trouble_since
                    .entry(state.part.clone())
                    .or_insert_with(Instant::now)
                    .elapsed()
                    < self.grace_period
                {
                    continue;
                }
                let receivers = self
                    .routes
                    .receivers(&Event::of_component(state.part.cluster()));
                let subject = MessageSubject::Part(Box::new(state.into()));
                for queue in &self.queues {
                    let is_routed = receivers.contains(queue.receiver());
                    // Health messages have no deadline, so any timestamp gives the same result.
                    queue.offer(&subject, is_routed, &self.store, Timestamp::default(), 0);
                }
            }
            if let Some(notice) = model.follow(&(self.parts)(), self.grace_period) {
                model_outage::announce(notice, &self.store, &self.queues, &self.routes);
            }
            let (needs, surroundings) = ((self.problems)(), self.surroundings.borrow());
            problems::enqueue(
                needs.clone(),
                &surroundings,
                &self.routes,
                &self.store,
                &self.queues,
            );
            for queue in &self.queues {
                self.conclusions.enqueue(&needs, &surroundings, queue);
            }
        }
    }
}
