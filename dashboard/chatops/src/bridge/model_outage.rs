//! Sends one message when incidents stop getting a model's conclusions, and one when they get them
//! again. Pages and repairs do not need the model, so PagerDuty hears nothing.

use super::decide::NotificationChannel;
use super::notice::{Notice, NoticeKind};
use super::pending::MessageSubject;
use super::queue::ChannelQueue;
use super::sent_log::SentMessageLogFile;
use crate::routing::routes::{Event, Routes};
use picket_core::blind_spot::{BlindSpot, MODEL_BUDGET, MODEL_FAILS};
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::severity::Severity;
use picket_core::time::Timestamp;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Whether the model fails, and since when that has been so.
#[derive(Default)]
pub(super) struct ModelOutage(Option<(bool, Instant)>);

impl ModelOutage {
    /// Returns the notice for a state that has lasted for `grace_period`, so that a model that
    /// comes and goes causes no stream of messages.
    pub(super) fn follow(&mut self, parts: &[PartState], grace_period: Duration) -> Option<Notice> {
        let mut spots = parts.iter().flat_map(|state| &state.blind_spots);
        let spot = spots.find(|spot| [MODEL_FAILS, MODEL_BUDGET].contains(&spot.kind.as_str()));
        // An agent that reports nothing does not show that the model works.
        let is_unknown = parts.is_empty()
            || parts.iter().any(|state| {
                matches!(state.part, Part::Agent { .. }) && state.standing != PartHealth::Working
            });
        if spot.is_none() && is_unknown {
            self.0 = None;
            return None;
        }
        self.0.take_if(|(fails, _)| *fails != spot.is_some());
        let (_, since) = self.0.get_or_insert((spot.is_some(), Instant::now()));
        (since.elapsed() >= grace_period).then(|| notice(spot))
    }
}

fn notice(spot: Option<&BlindSpot>) -> Notice {
    let (title, body) = match spot {
        Some(spot) => (
            "Picket: incidents go without a model's investigation",
            format!("{} {}", spot.what, spot.fix),
        ),
        None => (
            "Picket: the model investigates incidents again",
            String::new(),
        ),
    };
    Notice {
        id: "model-outage".into(),
        kind: NoticeKind::Model,
        event: Some(Event {
            severity: Severity::Three,
            ..Event::of_component(None)
        }),
        title: title.to_owned(),
        body,
        is_over: spot.is_none(),
    }
}

/// Offers the notice to the receivers that hear of Picket's own parts.
pub(super) fn announce(
    notice: Notice,
    store: &SentMessageLogFile,
    queues: &[Arc<ChannelQueue>],
    routes: &Routes,
) {
    let receivers = routes.chat_receivers(&Event::of_component(None));
    let subject = MessageSubject::Notice(Box::new(notice));
    for queue in queues {
        if queue.channel() != NotificationChannel::PagerDuty {
            let is_routed = receivers.contains(queue.receiver());
            queue.offer(&subject, is_routed, store, Timestamp::default(), 0);
        }
    }
}
