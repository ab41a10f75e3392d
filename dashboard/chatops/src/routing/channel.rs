//! Opens a receiver's channels, and sends on them only what the receiver may read.

use super::confine::{confine, drop_reason_of_own_model, parties_of};
use super::routes::{Event, Routes};
use super::settings::{DEFAULT_RECEIVER, Receiver, SlackDestination};
use super::surroundings::Surroundings;
use crate::bridge::conclusion_update::{Advice, ConclusionUpdate};
use crate::bridge::decide::{MessageKind, NotificationChannel};
use crate::bridge::notice::{Notice, NoticeKind};
use crate::bridge::queue::{ChannelSender, MessageSubject, SharedChange};
use crate::dashboard_link::DashboardLinks;
use crate::http::RetryingHttpClient;
use crate::pagerduty::delivery::PagerDutyDelivery;
use crate::retry::RetryLimits;
use crate::secret::read_secret;
use crate::settings::{ChatOpsSettings, SlackSettings};
use crate::slack::button::ButtonKey;
use crate::slack::client::{PostedMessageRef, SlackClient, SlackTransport};
use crate::slack::delivery::SlackDelivery;
use crate::teams::delivery::TeamsDelivery;
use crate::webhook::WebhookDelivery;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::investigation::InvestigationEnd;
use picket_core::pages::SentPage;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Clock;
use picket_files::TokenFile;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;

/// Deadline of one attempt to post a message.
const POST_DEADLINE: Duration = Duration::from_secs(5);
/// Backoff between the attempts to post one message.
const POST_BACKOFF: RetryLimits = RetryLimits {
    base_ms: 500,
    cap_ms: 4000,
    attempts: 4,
};
/// The ledger shows a proposal before the bus shows its incident. This allows two reads of the bus.
const WAIT_FOR_INCIDENT: Duration = Duration::from_secs(5);
/// After a wait in vain, messages do not wait for this long, so that a bus that is down does not
/// delay each of a backlog.
const PAUSE_OF_WAITS_MS: i64 = 30_000;

/// The two clocks that the service reads. They differ only if a demo speeds up time.
#[derive(Clone)]
pub struct ServiceClocks {
    /// The mesh's clock, which the coordinator's deadlines use.
    pub run: Clock,
    /// The wall clock, which Slack and PagerDuty use.
    pub wall: Clock,
}

/// Takes each page that a channel has accepted. It MUST return at once.
pub type RecordDelivery = Arc<dyn Fn(SentPage) + Send + Sync>;

/// What the channels of all receivers share.
pub struct ChannelOpener {
    slack: SlackSettings,
    installation: String,
    pub(crate) clocks: ServiceClocks,
    pub(crate) http: RetryingHttpClient,
    pub(crate) dashboard: DashboardLinks,
    pub(crate) routes: Routes,
    pub(crate) surroundings: watch::Sender<Surroundings>,
    pub(crate) button_key: Option<ButtonKey>,
    pub(crate) record_delivery: Arc<OnceLock<RecordDelivery>>,
}

impl ChannelOpener {
    /// # Errors
    /// Returns an error if the dashboard's address is invalid, or there can be no HTTP client.
    pub fn new(settings: &ChatOpsSettings, clocks: ServiceClocks) -> PortResult<Self> {
        Ok(Self {
            slack: settings.slack.clone(),
            installation: settings.installation.clone(),
            clocks,
            http: RetryingHttpClient::new(POST_DEADLINE, POST_BACKOFF)?,
            dashboard: DashboardLinks::new(&settings.dashboard_url)
                .map_err(|why| PortError::refused("chatops.dashboard_url", why))?,
            routes: Routes::of(settings),
            surroundings: watch::Sender::new(Surroundings::default()),
            button_key: None,
            record_delivery: Arc::default(),
        })
    }

    /// Returns the bot's client, unless the destination has only a webhook.
    pub(crate) fn slack_client(&self, to: &SlackDestination) -> PortResult<Arc<SlackClient>> {
        let transport = if to.channel.is_empty() && !to.webhook.is_empty() {
            SlackTransport::webhook(&to.webhook)?
        } else {
            let token = TokenFile::open(&self.slack.bot_token_file)
                .map_err(|e| PortError::refused("chatops.slack.bot_token_file", e.to_string()))?;
            SlackTransport::bot(token, &to.channel, &self.slack.api_url)?
        };
        Ok(Arc::new(SlackClient::new(self.http.clone(), transport)))
    }

    pub(crate) fn open(&self, to: &Receiver, channel: NotificationChannel) -> PortResult<Channel> {
        let (http, dashboard) = (self.http.clone(), self.dashboard.clone());
        let ServiceClocks { run, wall } = self.clocks.clone();
        let delivery = match channel {
            NotificationChannel::Slack => Delivery::Slack(Box::new(SlackDelivery {
                client: self.slack_client(&to.slack)?,
                key: self.button_key.clone(),
                dashboard,
                clock: run,
            })),
            NotificationChannel::Teams => {
                Delivery::Teams(TeamsDelivery::new(http, &to.teams.webhook, dashboard, run)?)
            }
            NotificationChannel::PagerDuty => {
                let key = read_secret(Path::new(&to.pagerduty.routing_key_file))?;
                let url = &to.pagerduty.url;
                let pager = PagerDutyDelivery::new(http, url, key, dashboard, wall)?;
                Delivery::PagerDuty(pager.of_installation(&self.installation))
            }
            NotificationChannel::Webhook => {
                let webhook = WebhookDelivery::new(http, &to.name, &to.webhook, dashboard, run)?;
                Delivery::Webhook(webhook)
            }
        };
        Ok(Channel {
            kind: channel,
            delivery,
            receiver: to.name.clone(),
            routes: self.routes.clone(),
            surroundings: self.surroundings.subscribe(),
            clocks: self.clocks.clone(),
            waits_again_at_ms: AtomicI64::new(0),
            record_delivery: self.record_delivery.clone(),
        })
    }

    /// Sends a test message. An alert that it opens is resolved at once.
    ///
    /// # Errors
    /// Returns an error if a secret cannot be read, or the channel does not accept the message.
    pub async fn send_test(&self, to: &Receiver, channel: NotificationChannel) -> PortResult<()> {
        let kinds: &[MessageKind] = match channel {
            NotificationChannel::Slack | NotificationChannel::Teams => &[MessageKind::Page],
            NotificationChannel::PagerDuty => &[MessageKind::Raise, MessageKind::Resolve],
            NotificationChannel::Webhook => &[MessageKind::Page, MessageKind::Over],
        };
        let test = MessageSubject::Notice(Box::new(Notice {
            id: format!("test-{:016x}", rand::random::<u64>()).into(),
            kind: NoticeKind::Test,
            event: None,
            title: format!("Picket: a test of the receiver {}", to.name),
            body: "Somebody ran `picket route --send-test`. There is nothing to do.".to_owned(),
            is_over: false,
        }));
        let channel = self.open(to, channel)?;
        for kind in kinds {
            channel.send(*kind, &test, 0, None).await?;
        }
        Ok(())
    }
}

enum Delivery {
    Slack(Box<SlackDelivery>),
    Teams(TeamsDelivery),
    PagerDuty(PagerDutyDelivery),
    Webhook(WebhookDelivery),
}

/// One channel of one receiver.
pub(crate) struct Channel {
    kind: NotificationChannel,
    delivery: Delivery,
    receiver: String,
    routes: Routes,
    surroundings: watch::Receiver<Surroundings>,
    clocks: ServiceClocks,
    waits_again_at_ms: AtomicI64,
    record_delivery: Arc<OnceLock<RecordDelivery>>,
}

impl Channel {
    async fn wait_for_incident(&self, subject: &MessageSubject) {
        let has_incident = match subject {
            MessageSubject::Problem(update) => !update.step.page.is_cap(),
            other => other
                .entry()
                .is_some_and(|one| !one.proposal.is_requested()),
        };
        let is_paused = (self.clocks.wall)().0 < self.waits_again_at_ms.load(Ordering::Relaxed);
        if !has_incident || is_paused || self.routes.shows_everything(&self.receiver) {
            return;
        }
        let mut surroundings = self.surroundings.clone();
        let known = surroundings.wait_for(|all| parties_of(subject, all).is_some());
        if tokio::time::timeout(WAIT_FOR_INCIDENT, known)
            .await
            .is_err()
        {
            let again_at = (self.clocks.wall)().plus_ms(PAUSE_OF_WAITS_MS);
            self.waits_again_at_ms.store(again_at.0, Ordering::Relaxed);
        }
    }

    /// Adds to a new card what the model has said so far. The card does not wait for more.
    fn with_advice(&self, entry: &LedgerEntry) -> Option<MessageSubject> {
        let (surroundings, incident) = (self.surroundings.borrow(), &entry.proposal.incident);
        let found = surroundings.investigation_for(incident, &self.receiver, &self.routes)?;
        let advice = Advice::for_card(found, entry)?;
        let is_card = match self.kind {
            NotificationChannel::Slack => true,
            // A note that the model has not finished would stay for ever.
            NotificationChannel::Teams => !matches!(
                advice.run.end,
                InvestigationEnd::Running | InvestigationEnd::Queued
            ),
            NotificationChannel::PagerDuty | NotificationChannel::Webhook => false,
        };
        is_card.then(|| {
            MessageSubject::Conclusion(Box::new(ConclusionUpdate {
                id: entry.id.clone(),
                kind: MessageKind::Ask,
                version: 0,
                page: MessageSubject::Entry(Box::new(entry.clone())),
                advice,
            }))
        })
    }

    fn prepare(&self, mut subject: MessageSubject) -> MessageSubject {
        let surroundings = self.surroundings.borrow();
        let page = match &mut subject {
            MessageSubject::Conclusion(update) => {
                if let MessageSubject::Entry(entry) = &mut update.page {
                    drop_reason_of_own_model(entry);
                }
                &mut update.page
            }
            other => other,
        };
        if let MessageSubject::Problem(update) = page {
            // The id becomes the key of an alert, and may name another team's workload.
            if self.receiver != DEFAULT_RECEIVER {
                let digest = Digest::of(format!("{}|{}", self.receiver, update.id).as_bytes());
                update.id = format!("problem-{digest}").into();
            }
            if update.step.key > 1 {
                update.id = format!("{}|{}", update.id, update.step.key).into();
            }
        }
        let now = (self.clocks.run)();
        confine(subject, &self.receiver, &self.routes, &surroundings, now)
    }

    /// Takes the subject as the receiver has read it, so that the page counts for that team.
    fn describe_delivery(&self, kind: MessageKind, subject: &MessageSubject) -> SentPage {
        let mut sent = SentPage {
            receiver: self.receiver.clone(),
            channel: self.kind.as_str().to_owned(),
            is_approval_request: kind == MessageKind::Ask,
            ..SentPage::default()
        };
        let event = match subject.page() {
            MessageSubject::Entry(entry) => {
                sent.incident = entry.proposal.named_incident().cloned();
                sent.entry = Some(entry.id.clone());
                Some(Event::of_entry(entry))
            }
            MessageSubject::Problem(update) => {
                let page = &update.step.page;
                sent.incident = (!page.is_cap()).then(|| page.incident.clone());
                Some(Event {
                    place: page.workload.clone(),
                    agent: update.agent(),
                    severity: page.severity,
                })
            }
            MessageSubject::Part(update) => Some(Event::of_component(update.state.part.cluster())),
            MessageSubject::Notice(notice) => notice.event.clone(),
            MessageSubject::Gone(_) | MessageSubject::Conclusion(_) => None,
        };
        if let Some(event) = event {
            sent.place = event.place;
            sent.agent = event.agent;
        }
        sent
    }
}

impl ChannelSender for Channel {
    fn channel(&self) -> NotificationChannel {
        self.kind
    }

    fn change_of(&self, entry: &LedgerEntry) -> Option<SharedChange> {
        self.surroundings.borrow().change_of(entry)
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        stop_epoch: u64,
        post: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        self.wait_for_incident(subject).await;
        let asked = subject.entry().filter(|_| kind == MessageKind::Ask);
        let card = asked.and_then(|entry| self.with_advice(entry));
        let subject = self.prepare(card.unwrap_or_else(|| subject.clone()));
        let post = match &self.delivery {
            Delivery::Slack(to) => to.send(kind, &subject, stop_epoch, post).await,
            Delivery::Teams(to) => to.send(kind, &subject, stop_epoch, post).await,
            Delivery::PagerDuty(to) => to.send(kind, &subject, stop_epoch, post).await,
            Delivery::Webhook(to) => to.post(kind, &subject).await.map(|()| None),
        }?;
        if let MessageKind::Ask | MessageKind::Page | MessageKind::Raise = kind
            && let Some(record) = self.record_delivery.get()
        {
            record(self.describe_delivery(kind, &subject));
        }
        Ok(post)
    }
}
