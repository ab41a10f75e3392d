//! Sends notifications to Microsoft Teams.

use super::card::{add_conclusion, render_with_link};
use crate::bridge::decide::{MessageKind, NotificationChannel};
use crate::bridge::queue::{ChannelSender, MessageSubject};
use crate::dashboard_link::DashboardLinks;
use crate::http::{RetryingHttpClient, parse_secure_url};
use crate::slack::client::PostedMessageRef;
use crate::summary::MessageContent;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Clock;
use reqwest::Url;

pub struct TeamsDelivery {
    http: RetryingHttpClient,
    webhook: Url,
    dashboard: DashboardLinks,
    clock: Clock,
}

impl TeamsDelivery {
    /// Creates the channel from the address of a Workflows webhook.
    ///
    /// # Errors
    /// `Refused` if the address is invalid.
    pub fn new(
        http: RetryingHttpClient,
        webhook: &Secret,
        dashboard: DashboardLinks,
        clock: Clock,
    ) -> PortResult<Self> {
        let webhook = parse_secure_url(webhook.expose())
            .map_err(|why| PortError::refused("teams.webhook", why))?;
        Ok(Self {
            http,
            webhook,
            dashboard,
            clock,
        })
    }
}

impl ChannelSender for TeamsDelivery {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::Teams
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        let what = "the Teams workflow";
        let content = MessageContent::for_subject(kind, subject, (self.clock)());
        let mut body = render_with_link(&content, self.dashboard.subject_url(subject));
        if let MessageSubject::Conclusion(update) = subject {
            add_conclusion(&mut body, &update.advice.words());
        }
        self.http
            .post(what, &self.webhook, None, &body, |reply| {
                reply.outcome_by_status(what)
            })
            .await?;
        Ok(None)
    }
}
