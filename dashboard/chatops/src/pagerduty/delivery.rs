//! Opens and closes alerts in PagerDuty.

use super::event;
use crate::bridge::decide::{MessageKind, NotificationChannel};
use crate::bridge::queue::{ChannelSender, MessageSubject};
use crate::dashboard_link::DashboardLinks;
use crate::http::{RetryingHttpClient, parse_secure_url};
use crate::slack::client::PostedMessageRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_core::time::Clock;
use reqwest::Url;

/// Raises and resolves PagerDuty alerts.
pub struct PagerDutyDelivery {
    http: RetryingHttpClient,
    url: Url,
    routing_key: Secret,
    dashboard: DashboardLinks,
    clock: Clock,
}

impl PagerDutyDelivery {
    /// Creates the channel from an integration key and the address for events. `clock` must be the
    /// wall clock, because PagerDuty sorts alerts by time.
    ///
    /// # Errors
    /// `Refused` if the key does not consist of 32 letters and digits, or if
    /// the address is invalid.
    pub fn new(
        http: RetryingHttpClient,
        url: &str,
        routing_key: Secret,
        dashboard: DashboardLinks,
        clock: Clock,
    ) -> PortResult<Self> {
        let refused = |what: &str, why: String| PortError::refused(what, why);
        let url = parse_secure_url(url).map_err(|why| refused("pagerduty.url", why))?;
        let key = routing_key.expose();
        if key.len() != 32 || !key.bytes().all(|b| b.is_ascii_alphanumeric()) {
            let why = "it is not the integration key of an Events API v2 integration (32 letters \
                       and digits)"
                .to_owned();
            return Err(refused("pagerduty.routing_key_file", why));
        }
        Ok(Self {
            http,
            url,
            routing_key,
            dashboard,
            clock,
        })
    }
}

impl ChannelSender for PagerDutyDelivery {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::PagerDuty
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        let what = "PagerDuty";
        // The Events API has no other update than the alert's own event again.
        let is_update = kind == MessageKind::Amend;
        let kind = if is_update { MessageKind::Raise } else { kind };
        let mut body = match (kind, subject.page()) {
            (MessageKind::Raise, MessageSubject::Entry(entry)) => event::entry_trigger_event(
                &self.routing_key,
                entry,
                &self.dashboard,
                (self.clock)(),
            ),
            (MessageKind::Raise, MessageSubject::Part(update)) => event::component_trigger_event(
                &self.routing_key,
                update,
                &self.dashboard,
                (self.clock)(),
            ),
            (MessageKind::Raise, MessageSubject::Problem(update)) => event::problem_trigger_event(
                &self.routing_key,
                update,
                &self.dashboard,
                (self.clock)(),
            ),
            // The receiver may no longer read the page, so there is no event to repeat.
            (MessageKind::Raise, MessageSubject::Notice(_)) if is_update => return Ok(None),
            (MessageKind::Raise, MessageSubject::Notice(notice)) => event::notice_trigger_event(
                &self.routing_key,
                notice,
                self.dashboard.subject_url(subject),
                (self.clock)(),
            ),
            (_, subject) => event::resolve_event(&self.routing_key, subject.id()),
        };
        if let MessageSubject::Conclusion(update) = subject {
            body["payload"]["custom_details"]["Conclusion"] = update.advice.words().text().into();
        }
        self.http
            .post(what, &self.url, None, &body, |reply| {
                reply.outcome_by_status(what)
            })
            .await?;
        Ok(None)
    }
}
