//! The Slack channel of the bridge.

use super::button::ButtonKey;
use super::client::{PostRef, SlackClient};
use super::message::{self, MessageContext};
use crate::bridge::decide::{Channel, MessageKind};
use crate::bridge::queue::{Deliver, Subject};
use crate::dashboard_link::Dashboard;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use std::sync::Arc;

pub struct SlackDelivery {
    pub client: Arc<SlackClient>,
    /// Signs buttons; `None` if no listener for button presses is configured.
    pub key: Option<ButtonKey>,
    pub dashboard: Dashboard,
    /// The run clock.
    pub clock: Clock,
}

impl Deliver for SlackDelivery {
    fn channel(&self) -> Channel {
        Channel::Slack
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &Subject,
        stop_epoch: u64,
        post: Option<&PostRef>,
    ) -> PortResult<Option<PostRef>> {
        let message = match subject {
            Subject::Entry(entry) => {
                let context = MessageContext {
                    key: self.key.as_ref(),
                    dashboard: &self.dashboard,
                    stop_epoch,
                    now: (self.clock)(),
                };
                message::message(kind, entry, context)
            }
            Subject::Gone(id) => message::gone(id, &self.dashboard),
            Subject::Part(update) => message::part(&update.state, &self.dashboard),
            Subject::Problem(update) => message::problem(&update.problem, &self.dashboard),
        };
        // Post questions and pages as new messages, because Slack notifies people only of those.
        // All other changes update the existing message.
        let Some(post) = post.filter(|_| !matches!(kind, MessageKind::Ask | MessageKind::Page))
        else {
            return self.client.post(&message).await;
        };
        match self.client.update(post, &message).await {
            Ok(()) => Ok(Some(post.clone())),
            Err(PortError::NotFound { .. }) => self.client.post(&message).await,
            Err(error) => Err(error),
        }
    }
}
