//! Sends notifications to Slack.

use super::button::ButtonKey;
use super::client::{PostedMessageRef, SlackClient};
use super::message::{self, MessageContext};
use crate::bridge::decide::{MessageKind, NotificationChannel};
use crate::bridge::queue::{ChannelSender, MessageSubject};
use crate::dashboard_link::DashboardLinks;
use crate::summary::MessageContent;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use std::sync::Arc;

pub struct SlackDelivery {
    pub client: Arc<SlackClient>,
    /// Signs buttons; `None` if no listener for button clicks is configured.
    pub key: Option<ButtonKey>,
    pub dashboard: DashboardLinks,
    /// The mesh's clock, which a demo may speed up. Approval deadlines use it.
    pub clock: Clock,
}

impl ChannelSender for SlackDelivery {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::Slack
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        stop_epoch: u64,
        post: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        // An amended card keeps the epoch of its buttons, so a STOP since then still voids them.
        let signed = post.and_then(|post| post.stop_epoch);
        let stop_epoch = signed
            .filter(|_| kind == MessageKind::Amend)
            .unwrap_or(stop_epoch);
        let context = MessageContext {
            key: self.key.as_ref(),
            dashboard: &self.dashboard,
            stop_epoch,
            now: (self.clock)(),
        };
        let plain = || {
            let content = MessageContent::for_subject(kind, subject, context.now);
            message::plain_message(&content, self.dashboard.subject_url(subject))
        };
        let message = match subject {
            MessageSubject::Entry(entry) => message::entry_message(kind, entry, context),
            MessageSubject::Conclusion(update) => match (kind, update.page.entry()) {
                (MessageKind::Ask | MessageKind::Amend, Some(entry)) => {
                    message::advised_request(entry, &update.advice, context)
                }
                _ => plain().with_conclusion(&update.advice.words()),
            },
            MessageSubject::Problem(update)
                if let (MessageKind::Page, Some(agent)) = (kind, update.agent()) =>
            {
                let page = &update.step.page;
                let new = message::page_message(page, agent, context);
                let posted = self.client.post(&new).await?;
                // The earlier page would otherwise stay open for ever.
                if let Some(post) = post {
                    let content = MessageContent::for_raised_problem(page);
                    let old = message::plain_message(&content, self.dashboard.subject_url(subject));
                    if let Err(error) = self.client.update(post, &old).await {
                        tracing::warn!(%error, "cannot mark an earlier page in Slack as replaced");
                    }
                }
                return Ok(posted);
            }
            _ => plain(),
        };
        match (kind, post) {
            // Requests for approval and pages are new messages, because Slack notifies of no edit.
            (MessageKind::Ask, _) => {
                let (posted, stop_epoch) = (self.client.post(&message).await?, Some(stop_epoch));
                Ok(posted.map(|post| PostedMessageRef { stop_epoch, ..post }))
            }
            (MessageKind::Amend, None) => Ok(None),
            (MessageKind::Page, _) | (_, None) => self.client.post(&message).await,
            (MessageKind::Conclusion, Some(page)) => {
                let replied = self
                    .client
                    .reply_in_thread(&page.channel, &page.ts, &message);
                replied.await.map(|()| None)
            }
            (MessageKind::Amend, Some(card)) => {
                self.client.update(card, &message).await.map(|()| None)
            }
            (_, Some(post)) => match self.client.update(post, &message).await {
                Ok(()) => Ok(Some(post.clone())),
                Err(PortError::NotFound { .. }) => self.client.post(&message).await,
                Err(error) => Err(error),
            },
        }
    }
}
