//! Runs the whole service, with a scripted ledger and a mock server for all channels.

use super::clicks::SIGNING_SECRET;
use super::entries::{entry_awaiting_approval, fixed_clock};
use super::mock::mock_channels;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::NotificationChannel;
use picket_chatops::bridge::sent_log::{EntryMessages, SentMessageLogFile};
use picket_chatops::routing::surroundings::Surroundings;
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_core::blind_spot::BlindSpot;
use picket_core::ledger::EntryState;
use picket_core::pages::{Need, ProblemPage};
use picket_core::parts::PartState;
use picket_core::ports::{HealthReporter, PortError, PortResult};
use picket_core::time::Clock;
use picket_test_kit::http::HttpMock;
use picket_test_kit::{ScriptedCoordinator, eventually};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

pub const ROUTING_KEY: &str = "0123456789abcdef0123456789abcdef";
pub const BOT_TOKEN: &str = "xoxb-token-of-the-bot";

pub fn settings_from(settings: Value) -> ChatOpsSettings {
    serde_json::from_value(settings).unwrap()
}

/// All that a notifier reads and writes. It outlives a restart.
pub struct Setup {
    pub mock: HttpMock,
    pub ledger: ScriptedCoordinator,
    pub clock: Clock,
    pub pages: Arc<Mutex<Vec<ProblemPage>>>,
    pub parts: Arc<Mutex<Vec<PartState>>>,
    surroundings: Mutex<watch::Sender<Surroundings>>,
    folder: tempfile::TempDir,
}

impl Setup {
    pub async fn new() -> Self {
        Self {
            mock: mock_channels().await,
            ledger: ScriptedCoordinator::default(),
            clock: fixed_clock(),
            pages: Arc::default(),
            parts: Arc::default(),
            surroundings: Mutex::new(watch::Sender::new(Surroundings::default())),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns the path of a secret, or of a file of the notifier's state.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Returns the file's path.
    pub fn write(&self, name: &str, content: &str) -> String {
        std::fs::write(self.path(name), content).unwrap();
        self.path(name).display().to_string()
    }

    /// Returns settings with Slack and its buttons, Teams and PagerDuty.
    pub fn all_channels(&self) -> ChatOpsSettings {
        let url = |path| self.mock.url(path);
        settings_from(json!({
            "dashboard_url": "https://picket.example",
            "slack": {
                "bot_token_file": self.write("bot-token", BOT_TOKEN),
                "signing_secret_file": self.write("signing-secret", SIGNING_SECRET),
                "channel": "C1AB",
                "listen": "127.0.0.1:0",
                "api_url": url("/api/"),
                "response_origin": url(""),
                "people": [
                    { "slack": "U1KIM", "person": "kim", "role": "approver" },
                    { "slack": "U3VIEW", "person": "ann", "role": "viewer" },
                ],
            },
            "teams": { "webhook": url("/teams") },
            "pagerduty": {
                "routing_key_file": self.write("routing-key", ROUTING_KEY),
                "url": url("/pagerduty"),
            },
        }))
    }

    pub fn only_webhook(&self, path: &str) -> ChatOpsSettings {
        settings_from(json!({ "webhook": { "url": self.mock.url(path) } }))
    }

    pub fn add_page(&self, page: ProblemPage) {
        self.pages.lock().unwrap().push(page);
    }

    pub fn edit_first_page(&self, edit: impl FnOnce(&mut ProblemPage)) {
        edit(&mut self.pages.lock().unwrap()[0]);
    }

    pub fn edit_surroundings(&self, edit: impl FnOnce(&mut Surroundings)) {
        self.surroundings.lock().unwrap().send_modify(edit);
    }

    pub fn clocks(&self) -> ServiceClocks {
        ServiceClocks {
            run: self.clock.clone(),
            wall: self.clock.clone(),
        }
    }

    pub async fn start(&self, settings: &ChatOpsSettings) -> Notifier {
        self.start_with(settings, |chat| chat).await
    }

    /// Returns once the notifier has read the ledger. `extend` can add to the service.
    pub async fn start_with(
        &self,
        settings: &ChatOpsSettings,
        extend: impl FnOnce(ChatOps) -> ChatOps,
    ) -> Notifier {
        let approver = ClientsByPerson::new([("kim".to_owned(), self.ledger.as_person("kim"))]);
        let chat = ChatOps::start(settings, self.folder.path(), approver, self.clocks());
        let chat = chat.await.unwrap();
        {
            let mut surroundings = self.surroundings.lock().unwrap();
            chat.surroundings()
                .send_replace(surroundings.borrow().clone());
            *surroundings = chat.surroundings();
        }
        let (pages, parts) = (self.pages.clone(), self.parts.clone());
        let needs = move || {
            let pages = pages.lock().unwrap().clone().into_iter();
            pages.map(|page| Need::new(page, true)).collect::<Vec<_>>()
        };
        let parts = move || parts.lock().unwrap().clone();
        let health = Arc::<Health>::default();
        let chat = extend(chat)
            .with_reporter(health.clone())
            .with_component_health(Arc::new(parts), Duration::ZERO)
            .with_workload_problems(Arc::new(needs));
        let (end, ended) = oneshot::channel();
        let notifier = Notifier {
            address: chat.address(),
            task: tokio::spawn(chat.run(self.ledger.clone(), async move { _ = ended.await })),
            ledger: self.ledger.clone(),
            health,
            end,
        };
        _ = notifier.step(0).await;
        notifier
    }

    /// Waits until `file` lists Slack, Teams and PagerDuty for `id`. A message is recorded only
    /// after its response has arrived.
    pub async fn wait_until_recorded(&self, file: &str, id: &str) {
        let is_complete = |sent: &EntryMessages| {
            sent.last_message(NotificationChannel::Slack).is_some()
                && sent.last_message(NotificationChannel::Teams).is_some()
                && sent.alarm.is_some()
        };
        eventually("all messages are recorded", async || {
            SentMessageLogFile::open(self.path(file)).is_ok_and(|file| {
                file.read(|log| log.messages_for(&id.into()).is_some_and(is_complete))
            })
        })
        .await;
    }
}

#[derive(Default)]
struct Health {
    steps: Mutex<Vec<Result<(), String>>>,
    spots: Mutex<BTreeMap<&'static str, Vec<BlindSpot>>>,
}

impl HealthReporter for Health {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        let outcome = outcome.map_err(ToString::to_string);
        self.steps.lock().unwrap().push(outcome);
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        self.spots.lock().unwrap().insert(source, spots);
    }
}

/// The service runs until this is dropped.
#[must_use]
pub struct Notifier {
    /// Receives the clicks on buttons.
    pub address: Option<SocketAddr>,
    ledger: ScriptedCoordinator,
    health: Arc<Health>,
    end: oneshot::Sender<()>,
    task: JoinHandle<PortResult<()>>,
}

impl Notifier {
    async fn step(&self, index: usize) -> Result<(), String> {
        eventually("a step is reported", async || {
            self.health.steps.lock().unwrap().get(index).cloned()
        })
        .await
    }

    /// Makes the notifier report its health anew.
    pub async fn next_step(&self) -> Result<(), String> {
        let before = self.health.steps.lock().unwrap().len();
        let mut ended = entry_awaiting_approval("act-0");
        ended.state = EntryState::Denied;
        self.ledger.put(ended);
        self.step(before).await
    }

    pub async fn wait_until_healthy(&self) {
        eventually("a step succeeds", async || self.next_step().await).await;
    }

    /// Returns the error of the first step that fails.
    pub async fn wait_for_failure(&self) -> String {
        eventually("a step fails", async || self.next_step().await.err()).await
    }

    /// The same, while the ledger stays idle.
    pub async fn wait_for_unprompted_failure(&self) -> String {
        let last = async || self.health.steps.lock().unwrap().last()?.clone().err();
        eventually("a step fails", last).await
    }

    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let spots = self.health.spots.lock().unwrap();
        spots.values().flatten().cloned().collect()
    }

    pub fn blind_spot_kinds(&self) -> Vec<String> {
        let spots = self.blind_spots().into_iter();
        spots.map(|spot| spot.kind).collect()
    }

    /// Fails if the service has ended before.
    pub async fn stop(self) {
        self.end.send(()).unwrap();
        self.task.await.unwrap().unwrap();
    }
}
