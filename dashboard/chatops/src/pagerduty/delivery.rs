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
use serde_json::Value;

/// Raises and resolves PagerDuty alerts.
pub struct PagerDutyDelivery {
    http: RetryingHttpClient,
    url: Url,
    installation: String,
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
            installation: String::new(),
            routing_key,
            dashboard,
            clock,
        })
    }

    /// Names the installation in the keys of new alerts. PagerDuty merges the alerts of one
    /// integration that have the same key, and several installations may share an integration.
    #[must_use]
    pub fn of_installation(self, installation: &str) -> Self {
        let installation = installation.to_owned();
        Self {
            installation,
            ..self
        }
    }

    /// Returns `…/v2/change/enqueue` for `…/v2/enqueue`.
    fn change_url(&self) -> Url {
        let mut url = self.url.clone();
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().pop().extend(["change", "enqueue"]);
        }
        url
    }

    async fn post(&self, url: &Url, body: &Value) -> PortResult<()> {
        let what = "PagerDuty";
        self.http
            .post(what, url, None, body, |reply| reply.outcome_by_status(what))
            .await
            .map(drop)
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
        open: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        let (key, dashboard, now) = (&self.routing_key, &self.dashboard, (self.clock)());
        let mut body = match (kind, subject) {
            // The alert's own event would open a new alert if a person has resolved the first.
            (_, MessageSubject::Conclusion(update)) => {
                let body = event::conclusion_event(key, &update.advice, dashboard, now);
                return self.post(&self.change_url(), &body).await.map(|()| None);
            }
            (MessageKind::Raise, MessageSubject::Entry(entry)) => {
                event::entry_trigger_event(key, entry, dashboard, now)
            }
            (MessageKind::Raise, MessageSubject::Part(update)) => {
                event::component_trigger_event(key, update, dashboard, now)
            }
            (MessageKind::Raise, MessageSubject::Problem(update)) => {
                event::problem_trigger_event(key, update, dashboard, now)
            }
            (MessageKind::Raise, MessageSubject::Notice(notice)) => {
                event::notice_trigger_event(key, notice, dashboard.subject_url(subject), now)
            }
            _ => event::resolve_event(key),
        };
        // An open alert keeps the key with which it began.
        let installation = open.map_or(&self.installation, |alert| &alert.channel);
        let id = match installation.as_str() {
            "" => subject.id().clone(),
            name => format!("{name}-{}", subject.id()).into(),
        };
        body["dedup_key"] = event::dedup_key(&id).into();
        self.post(&self.url, &body).await?;
        Ok(Some(PostedMessageRef {
            channel: installation.clone(),
            ..PostedMessageRef::default()
        }))
    }
}
