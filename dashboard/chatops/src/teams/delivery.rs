//! The Microsoft Teams channel of the bridge.

use super::card::{card, render_with_link};
use crate::bridge::decide::{Channel, MessageKind};
use crate::bridge::queue::{Deliver, Subject};
use crate::dashboard_link::Dashboard;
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
    dashboard: Dashboard,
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
        dashboard: Dashboard,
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

impl Deliver for TeamsDelivery {
    fn channel(&self) -> Channel {
        Channel::Teams
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &Subject,
        _: u64,
        _: Option<&PostRef>,
    ) -> PortResult<Option<PostRef>> {
        let what = "the Teams workflow";
        let body = match subject {
            Subject::Entry(entry) => card(
                &Summary::of(kind, entry, (self.clock)()),
                &entry.id,
                &self.dashboard,
            ),
            Subject::Gone(id) => card(&Summary::gone(id), id, &self.dashboard),
            Subject::Part(update) => {
                render_with_link(&Summary::part(&update.state), self.dashboard.parts())
            }
            Subject::Problem(update) => render_with_link(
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
