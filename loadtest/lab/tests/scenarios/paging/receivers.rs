//! Receivers that are slow or fail, and the notifier's parts that send to them.

use super::night::{Fault, ReceiverPlan, STEP_S};
use futures::FutureExt as _;
use picket::roles::notifier::pages::read_pages;
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::follow::LedgerFollower;
use picket_chatops::bridge::health::ChannelHealth;
use picket_chatops::bridge::problems::enqueue;
use picket_chatops::bridge::queue::{
    ChannelQueue, ChannelSender, MessageSubject, QUEUED_ENTRIES_MAX,
};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::bridge::worker::{ChannelWorker, RetryDelays};
use picket_chatops::routing::routes::Routes;
use picket_chatops::routing::surroundings::Surroundings;
use picket_chatops::slack::client::PostedMessageRef;
use picket_core::ids::ServiceId;
use picket_core::pages::{Mutes, Need, PublishedPages};
use picket_core::ports::{Bus, HealthReporter, Notifier, PortError, PortResult};
use picket_core::severity::Severity;
use picket_core::time::Clock;
use picket_lab::eval::mesh::MeshClient;
use serde_json::json;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub struct Heard {
    pub at: i64,
    pub workload: ServiceId,
    pub severity: Severity,
    /// False for a message about an action.
    pub is_page: bool,
}

#[derive(Clone)]
pub struct Receiver {
    pub plan: ReceiverPlan,
    now: Arc<AtomicI64>,
    heard: Arc<Mutex<Vec<Heard>>>,
}

impl Receiver {
    pub fn new(plan: ReceiverPlan, now: Arc<AtomicI64>) -> Self {
        let heard = Arc::default();
        Self { plan, now, heard }
    }

    /// Says what the routes of [`Channels::new`] mean.
    pub fn gets(&self, fault: &Fault) -> bool {
        match self.plan.name {
            "pay" => fault.workload.namespace == "pay",
            "pager" => fault.severity() >= Severity::Two,
            _ => true,
        }
    }

    pub fn heard(&self) -> Vec<Heard> {
        self.heard.lock().unwrap().clone()
    }

    pub fn heard_of(&self, fault: &Fault) -> impl Iterator<Item = Heard> {
        let is_about = |one: &Heard| {
            one.workload == fault.workload && (fault.begins..fault.ends).contains(&one.at)
        };
        self.heard().into_iter().filter(is_about)
    }

    pub const fn messages_per_step(&self) -> i64 {
        STEP_S * 1000 / self.plan.message_ms
    }

    fn take(&self, about: Option<(ServiceId, Severity)>, is_page: bool) -> PortResult<()> {
        let at = self.now.load(Ordering::Relaxed);
        let outage = self.plan.down.as_ref();
        if outage.is_some_and(|down| down.contains(&at)) {
            return Err(PortError::Unavailable {
                what: self.plan.name.to_owned(),
                why: "connection refused".to_owned(),
            });
        }
        let heard = about.map(|(workload, severity)| Heard {
            at,
            workload,
            severity,
            is_page,
        });
        self.heard.lock().unwrap().extend(heard);
        Ok(())
    }
}

impl Notifier for Receiver {
    async fn notify(&self, key: &str, text: &str) -> PortResult<()> {
        let workload = key
            .split('|')
            .nth(1)
            .and_then(|name| name.to_owned().try_into().ok());
        let number = text
            .strip_prefix("Sev-")
            .and_then(|rest| rest[..1].parse::<u8>().ok());
        self.take(
            workload.zip(number.and_then(|number| number.try_into().ok())),
            true,
        )
    }
}

impl ChannelSender for Receiver {
    fn channel(&self) -> NotificationChannel {
        match self.plan.name {
            "pager" => NotificationChannel::PagerDuty,
            _ => NotificationChannel::Webhook,
        }
    }

    async fn send(
        &self,
        kind: MessageKind,
        subject: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        let about = match subject {
            _ if !matches!(
                kind,
                MessageKind::Ask | MessageKind::Page | MessageKind::Raise
            ) =>
            {
                None
            }
            MessageSubject::Problem(update) => {
                Some((update.step.page.workload.clone(), update.step.page.severity))
            }
            MessageSubject::Entry(entry) => {
                Some((entry.work.action().service.clone(), entry.alert_severity()))
            }
            _ => None,
        };
        self.take(about, subject.entry().is_none()).map(|()| None)
    }
}

/// The notifier, with this test's steps in place of its timers.
pub struct Channels {
    pages: PublishedPages,
    revision: u64,
    surroundings: watch::Sender<Surroundings>,
    routes: Routes,
    ledger: LedgerFollower<MeshClient>,
    /// Each with the second until which it backs off.
    workers: Vec<(ChannelWorker<Receiver>, i64)>,
}

impl Channels {
    pub fn new(
        receivers: &[Receiver],
        coordinator: MeshClient,
        clock: &Clock,
        folder: &Path,
    ) -> Self {
        let routes = json!([
            {"receiver": "pay", "namespaces": ["pay"], "continue": true},
            {"receiver": "pager", "severities": [1, 2], "continue": true},
            {"receiver": "default"},
        ]);
        let routes = Routes::new(&serde_json::from_value::<Vec<_>>(routes).unwrap());
        Self::with_routes(routes, receivers, coordinator, clock, folder)
    }

    pub fn with_routes(
        routes: Routes,
        receivers: &[Receiver],
        coordinator: MeshClient,
        clock: &Clock,
        folder: &Path,
    ) -> Self {
        let [store, parts] = ["entries", "pages"]
            .map(|name| Arc::new(SentMessageLogFile::open(folder.join(name)).unwrap()));
        let worker = |receiver: &Receiver| ChannelWorker {
            deliver: receiver.clone(),
            queue: Arc::new(
                ChannelQueue::new(receiver.channel(), QUEUED_ENTRIES_MAX)
                    .of_receiver(receiver.plan.name),
            ),
            store: store.clone(),
            parts: parts.clone(),
            clock: clock.clone(),
            pauses: RetryDelays::default(),
        };
        let workers = Vec::from_iter(receivers.iter().map(|receiver| (worker(receiver), 0)));
        let queues = workers
            .iter()
            .map(|(worker, _)| worker.queue.clone())
            .collect();
        let ledger = LedgerFollower::new(coordinator, Arc::default(), store, queues, clock.clone());
        Self {
            pages: PublishedPages::default(),
            revision: 0,
            surroundings: watch::Sender::default(),
            ledger: ledger.with_routes(routes.clone()),
            routes,
            workers,
        }
    }

    pub async fn step(&mut self, bus: &impl Bus, mutes: Mutes<'_>, now: i64) {
        // It fails while the coordinator is lost.
        _ = self.ledger.step().await;
        read_pages(bus, &mut self.pages, &mut self.revision, &self.surroundings)
            .await
            .unwrap();
        self.surroundings
            .send_modify(|all| all.mutes = mutes.map(|(steering, now)| (steering.clone(), now)));
        let surroundings = self.surroundings.subscribe();
        self.send(self.pages.needs(), &surroundings, now).await;
    }

    /// Sends what `other` has read from the bus in this step, and reports the channels' health.
    pub async fn step_beside(&mut self, other: &Self, reporter: &dyn HealthReporter, now: i64) {
        let followed = self.ledger.step().await;
        let surroundings = other.surroundings.subscribe();
        self.send(other.pages.needs(), &surroundings, now).await;
        let health = ChannelHealth {
            queues: self.queues(),
            routes: self.routes.clone(),
            has_page_url: false,
            unopened: Vec::new(),
            unusable: Vec::new(),
        };
        health.report(&followed, reporter);
    }

    fn queues(&self) -> Vec<Arc<ChannelQueue>> {
        let workers = self.workers.iter();
        workers.map(|(worker, _)| worker.queue.clone()).collect()
    }

    async fn send(&mut self, needs: Vec<Need>, around: &watch::Receiver<Surroundings>, now: i64) {
        let sent = &self.workers[0].0.parts;
        enqueue(needs, &around.borrow(), &self.routes, sent, &self.queues());
        for (worker, paused_until) in self.workers.iter_mut().filter(|(_, until)| *until <= now) {
            for _ in 0..worker.deliver.messages_per_step() {
                let Some(item) = worker.queue.take().now_or_never() else {
                    break;
                };
                if worker.process(item).await.is_err() {
                    *paused_until = now + worker.pauses.down.cap_ms as i64 / 1000;
                    break;
                }
            }
        }
    }
}
