//! Sends notifications to Microsoft Teams.

use super::card::{render_entry_card, render_with_link};
use crate::bridge::decide::{Channel, MessageKind};
use crate::bridge::queue::{ChannelSender, MessageSubject};
use crate::dashboard_link::DashboardLinks;
use crate::http::{Http, parse_secure_url};
use crate::slack::client::PostRef;
use crate::summary::Summary;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Clock;
use reqwest::Url;

pub struct TeamsDelivery {
    http: Http,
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
        http: Http,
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
    fn channel(&self) -> Channel {
        Channel::Teams
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostRef>,
    ) -> PortResult<Option<PostRef>> {
        let what = "the Teams workflow";
        let body = match subject {
            MessageSubject::Entry(entry) => render_entry_card(
                &Summary::of(kind, entry, (self.clock)()),
                &entry.id,
                &self.dashboard,
            ),
            MessageSubject::Gone(id) => render_entry_card(&Summary::gone(id), id, &self.dashboard),
            MessageSubject::Part(update) => {
                render_with_link(&Summary::part(&update.state), self.dashboard.parts())
            }
            MessageSubject::Problem(update) => render_with_link(
                &Summary::problem(&update.problem),
                self.dashboard.incident(&update.problem.incident),
            ),
        };
        self.http
            .post(what, &self.webhook, None, &body, |reply| {
                reply.by_status(what)
            })
            .await?;
        Ok(None)
    }
}
