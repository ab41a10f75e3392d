//! Creates and runs the configured channels, the ledger follower, and the server for button
//! clicks.

use crate::answers::alertmanager::AlertmanagerClient;
use crate::answers::answer_log::AlertReplyLog;
use crate::answers::answerer::{DiagnosisNotifier, NotifierIntervals};
use crate::answers::confined::Confined;
use crate::answers::grafana::GrafanaAnnotations;
use crate::answers::settings::AnswerSettings;
use crate::answers::silence::{
    AlertServiceLookup, AlertSilencer, SilencePermission, SilenceProposer,
};
use crate::answers::silence_requests::{SignatureVerifier, SilenceRequestListener};
use crate::answers::thread::SlackThreadReplier;
use crate::approver::ClientsByPerson;
use crate::bridge::changes::{CHANGES_FILE, ChangeLog};
use crate::bridge::conclusions::ConclusionNotifier;
use crate::bridge::decide::NotificationChannel;
use crate::bridge::entry_cache::EntryCache;
use crate::bridge::follow::LedgerFollower;
use crate::bridge::health::{ChannelHealth, follow_ledger, name_receiver};
use crate::bridge::parts::HealthNotifier;
use crate::bridge::problems::ProblemsView;
use crate::bridge::queue::{ChannelQueue, ChannelSender, QUEUED_ENTRIES_MAX};
use crate::bridge::sent_log::{SentMessageLogFile, is_disk_full};
use crate::bridge::stop::announce_stops_and_suspensions;
use crate::bridge::worker::{ChannelWorker, RetryDelays};
use crate::dashboard_link::DashboardLinks;
use crate::http::RetryingHttpClient;
use crate::routing::channel::ChannelOpener;
pub use crate::routing::channel::{RecordDelivery, ServiceClocks};
use crate::routing::routes::Routes;
use crate::routing::settings::{DEFAULT_RECEIVER, SlackDestination};
use crate::routing::surroundings::Surroundings;
use crate::secret::read_secret;
use crate::settings::ChatOpsSettings;
use crate::slack::button::ButtonKey;
use crate::slack::client::SlackClient;
use crate::slack::interaction::AllowedSource;
use crate::slack::press::{
    APPROVE_BACKOFF, APPROVE_DEADLINE, ButtonClickHandler, ButtonClickLimiter,
};
use crate::slack::press_log::ButtonClickLog;
use crate::slack::response_url::ResponseOrigin;
use crate::slack::routes::{self, RequestLimits};
use futures::future::BoxFuture;
use picket_core::ids::ClusterName;
use picket_core::parts::ComponentHealthProvider;
use picket_core::ports::{Bus, Coordinator, HealthReporter, PortError, PortResult};
use picket_core::time::Clock;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Maximum number of button clicks in progress.
const CONCURRENT_CLICKS_MAX: u32 = 64;
/// How long a shutdown waits for button clicks in progress.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// The files that record the messages about ledger entries, and those about components and
/// workloads.
pub const SENT_LOG_FILES: [&str; 2] = ["told.json", "told-of-parts.json"];

/// The chat and paging service, ready to run.
pub struct ChatOps {
    store: Arc<SentMessageLogFile>,
    parts_store: Arc<SentMessageLogFile>,
    changes: Arc<ChangeLog>,
    /// Why channels could not be opened.
    unopened: Vec<PortError>,
    /// Why buttons, silences or annotations do not work. Pages need none of them.
    unusable: Vec<PortError>,
    has_page_url: bool,
    entry_cache: Arc<EntryCache>,
    queues: Vec<Arc<ChannelQueue>>,
    workers: JoinSet<()>,
    clock: Clock,
    server: Option<ButtonServer>,
    parts: ComponentHealthProvider,
    grace_period: Duration,
    problems: ProblemsView,
    reporter: Arc<dyn HealthReporter>,
    answers: AlertReplyClients,
    routes: Routes,
    surroundings: watch::Sender<Surroundings>,
    record_delivery: Arc<OnceLock<RecordDelivery>>,
}

/// The clients and stored state for sending diagnoses in reply to alerts.
struct AlertReplyClients {
    answer_log: Arc<AlertReplyLog>,
    grafana: Option<GrafanaAnnotations>,
    /// With the receiver whose channel it writes to.
    thread: Option<(SlackThreadReplier, Option<String>)>,
    silences: Arc<AlertSilencer>,
    has_silences: bool,
    slack: Option<(Arc<SlackClient>, Option<ButtonKey>)>,
    dashboard: DashboardLinks,
    wall: Clock,
}

impl AlertReplyClients {
    fn open(
        settings: &AnswerSettings,
        folder: &Path,
        http: &RetryingHttpClient,
        dashboard: &DashboardLinks,
        wall: &Clock,
        unopened: &mut Vec<PortError>,
    ) -> PortResult<Self> {
        let mut servers = BTreeMap::new();
        for one in &settings.silences {
            let client = opened(AlertmanagerClient::new(http.clone(), one), unopened);
            servers.extend(client.map(|client| (ClusterName::from(one.cluster.as_str()), client)));
        }
        let grafana = (!settings.grafana.url.is_empty())
            .then(|| GrafanaAnnotations::new(http.clone(), &settings.grafana))
            .and_then(|grafana| opened(grafana, unopened));
        Ok(Self {
            answer_log: Arc::new(AlertReplyLog::open(folder.join("answered.json"))?),
            grafana,
            thread: None,
            has_silences: !servers.is_empty(),
            silences: Arc::new(AlertSilencer::open(
                folder.join("silences.json"),
                servers,
                wall.clone(),
            )?),
            slack: None,
            dashboard: dashboard.clone(),
            wall: wall.clone(),
        })
    }
}

/// What the caller must provide so that the service can reply to alerts.
pub struct AlertReplyContext<B> {
    /// The bus from which incidents are read.
    pub bus: B,
    /// Maps an alert to the affected service.
    pub service_of: AlertServiceLookup,
    /// Verifies a silence confirmation from the command line and returns its signer.
    pub signer_of: SignatureVerifier,
    pub pace: NotifierIntervals,
}

struct ButtonServer {
    listener: TcpListener,
    handler: Arc<ButtonClickHandler>,
}

impl ChatOps {
    /// Reads the secrets, opens `folder`, binds the listener for button clicks, and starts the
    /// channels. `folder` stores the record of sent messages, which is read only now, and the key
    /// for buttons. Needs a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid, the folder cannot be read, or the address cannot
    /// be bound. It names the key or file. A secret that cannot be read only stops what needs it.
    pub fn start<'a>(
        settings: &'a ChatOpsSettings,
        folder: &'a Path,
        approver: ClientsByPerson,
        clocks: ServiceClocks,
    ) -> BoxFuture<'a, PortResult<Self>> {
        // Boxed, so that the channels are compiled in this crate and not in each that starts them.
        Box::pin(Self::open(settings, folder, approver, clocks))
    }

    async fn open(
        settings: &ChatOpsSettings,
        folder: &Path,
        approver: ClientsByPerson,
        clocks: ServiceClocks,
    ) -> PortResult<Self> {
        if let Some(problem) = settings.find_problems("chatops").into_iter().next() {
            return Err(PortError::refused(problem.key, problem.why));
        }
        create_folder(folder)?;
        let mut opener = ChannelOpener::new(settings, clocks.clone())?;
        if !settings.slack.listen.is_empty() {
            let key = ButtonKey::read_or_create(&folder.join("button.key"), &rand::random())?;
            opener.button_key = Some(key);
        }
        let [of_entries, of_parts] = SENT_LOG_FILES.map(|name| folder.join(name));
        let (receivers, mut unusable) = (settings.all_receivers(), Vec::new());
        let mut chat = Self {
            store: Arc::new(SentMessageLogFile::open(of_entries)?),
            parts_store: Arc::new(SentMessageLogFile::open(of_parts)?),
            entry_cache: Arc::default(),
            queues: Vec::new(),
            workers: JoinSet::new(),
            clock: clocks.run.clone(),
            server: None,
            parts: Arc::new(Vec::new),
            grace_period: Duration::ZERO,
            problems: Arc::new(Vec::new),
            reporter: Arc::new(()),
            answers: AlertReplyClients::open(
                &settings.answers,
                folder,
                &opener.http,
                &opener.dashboard,
                &clocks.wall,
                &mut unusable,
            )?,
            unopened: Vec::new(),
            unusable,
            changes: Arc::new(ChangeLog::open(folder.join(CHANGES_FILE), &receivers)),
            has_page_url: false,
            routes: opener.routes.clone(),
            surroundings: opener.surroundings.clone(),
            record_delivery: opener.record_delivery.clone(),
        };
        for receiver in &receivers {
            let (name, mut channels) = (receiver.name.as_str(), Vec::new());
            for kind in receiver.channels() {
                let channel = opener.open(receiver, kind);
                let channel = channel.map_err(|error| name_receiver(name, error));
                let Some(channel) = opened(channel, &mut chat.unopened) else {
                    continue;
                };
                chat.add_channel(name, channel);
                channels.push(kind);
                if kind != NotificationChannel::PagerDuty {
                    let (changes, own) = (chat.changes.clone(), opener.open(receiver, kind)?);
                    chat.workers.spawn(changes.announce(name.to_owned(), own));
                }
            }
            if name == DEFAULT_RECEIVER && channels.contains(&NotificationChannel::Slack) {
                let client = opener.slack_client(&receiver.slack)?;
                chat.answers.slack = Some((client, opener.button_key.clone()));
            }
            chat.routes.set_channels(receiver, &channels);
        }
        chat.listen_for_buttons(settings, &opener, approver).await?;
        let (channel, bot) = (&settings.answers.thread_in, SlackDestination::default());
        if !channel.is_empty()
            && let Some(client) = opened(opener.slack_client(&bot), &mut chat.unopened)
        {
            let replier = SlackThreadReplier::new(client, channel, opener.dashboard.clone());
            let mut owners = receivers.iter().filter(|to| to.slack.channel == *channel);
            // A channel that several receivers share is read by all their teams.
            let owner = owners.next().filter(|_| owners.next().is_none());
            chat.answers.thread = Some((replier, owner.map(|to| to.name.clone())));
        }
        for store in [&chat.store, &chat.parts_store] {
            if let Err(error) = store.update_and_save(|log| log.retain_receivers(&receivers)) {
                tracing::error!(%error, "cannot record sent messages; sending them anyway");
            }
        }
        Ok(chat)
    }

    /// Returns the records of sent messages, in the order of [`SENT_LOG_FILES`].
    #[must_use]
    pub fn sent_logs(&self) -> [Arc<SentMessageLogFile>; 2] {
        [self.store.clone(), self.parts_store.clone()]
    }

    /// Returns what the caller must keep current. Without it, a team's messages have no details.
    #[must_use]
    pub fn surroundings(&self) -> watch::Sender<Surroundings> {
        self.surroundings.clone()
    }

    /// Returns false if a channel could not be opened.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.unopened.is_empty() && self.unusable.is_empty()
    }

    /// Says whether `mesh.page_url` gets the pages that reach no channel.
    #[must_use]
    pub fn with_page_url(mut self, has_page_url: bool) -> Self {
        self.has_page_url = has_page_url;
        self
    }

    /// Also reports components of the mesh that have had a problem for `grace_period`.
    #[must_use]
    pub fn with_component_health(
        self,
        parts: ComponentHealthProvider,
        grace_period: Duration,
    ) -> Self {
        Self {
            parts,
            grace_period,
            ..self
        }
    }

    /// Also sends notifications when the workload problems in `problems` start and end.
    #[must_use]
    pub fn with_workload_problems(self, problems: ProblemsView) -> Self {
        Self { problems, ..self }
    }

    #[must_use]
    pub fn with_delivery_records(self, record: RecordDelivery) -> Self {
        _ = self.record_delivery.set(record);
        self
    }

    /// Starts the tasks that reply to alerts with diagnoses, as configured. Needs a Tokio runtime.
    #[must_use]
    pub fn with_alert_replies<B: Bus + Clone + 'static>(
        mut self,
        with: AlertReplyContext<B>,
    ) -> Self {
        let AlertReplyContext {
            bus,
            service_of,
            signer_of,
            pace,
        } = with;
        let AlertReplyClients {
            answer_log,
            grafana,
            thread,
            silences,
            has_silences,
            slack,
            dashboard,
            wall,
        } = &mut self.answers;
        if let Some(grafana) = grafana.take() {
            let grafana = Confined {
                sender: grafana,
                receiver: None,
                routes: self.routes.clone(),
            };
            self.workers.spawn(
                DiagnosisNotifier::new(bus.clone(), grafana, answer_log.clone(), pace).run(),
            );
        }
        if let Some((sender, receiver)) = thread.take() {
            let thread = Confined {
                sender,
                receiver,
                routes: self.routes.clone(),
            };
            self.workers
                .spawn(DiagnosisNotifier::new(bus.clone(), thread, answer_log.clone(), pace).run());
        }
        if *has_silences {
            let (silences, clock) = (silences.clone(), self.clock.clone());
            let requests = SilenceRequestListener {
                bus: bus.clone(),
                silences: silences.clone(),
                wall: wall.clone(),
                signer_of,
            };
            let proposals = SilenceProposer {
                bus: bus.clone(),
                silences,
                service_of,
                slack: slack.take(),
                dashboard: dashboard.clone(),
                clock,
            };
            self.workers.spawn(requests.run());
            self.workers
                .spawn(DiagnosisNotifier::new(bus, proposals, answer_log.clone(), pace).run());
        }
        self
    }

    /// Lets only those users silence alerts whom `permission` accepts.
    #[must_use]
    pub fn with_silence_permission(self, permission: SilencePermission) -> Self {
        self.answers.silences.require(permission);
        self
    }

    /// Sets the reporter that receives the result of each ledger poll, as this service's health.
    #[must_use]
    pub fn with_reporter(self, reporter: Arc<dyn HealthReporter>) -> Self {
        Self { reporter, ..self }
    }

    async fn listen_for_buttons(
        &mut self,
        settings: &ChatOpsSettings,
        opener: &ChannelOpener,
        approver: ClientsByPerson,
    ) -> PortResult<()> {
        let (slack, clocks) = (&settings.slack, &opener.clocks);
        // A response to a click goes to the click's own address, so any client can send it.
        let receivers = settings.all_receivers();
        let in_slack = receivers
            .iter()
            .find(|one| one.channels().contains(&NotificationChannel::Slack));
        let signing_file = Path::new(&slack.signing_secret_file);
        if let (Some(key), Some(receiver)) = (&opener.button_key, in_slack)
            && let Some(signing) = opened(read_secret(signing_file), &mut self.unusable)
            && let Some(client) = opened(opener.slack_client(&receiver.slack), &mut self.unusable)
        {
            let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
            let origin = ResponseOrigin::new(&slack.response_origin)
                .map_err(|why| PortError::refused("chatops.slack.response_origin", why))?;
            let handler = ButtonClickHandler {
                signing,
                key: key.clone(),
                directory: slack.people_directory(),
                approver,
                client,
                entry_cache: self.entry_cache.clone(),
                surroundings: self.surroundings.subscribe(),
                expected: AllowedSource {
                    team: some(&slack.team),
                    app: some(&slack.app),
                    origin,
                },
                dashboard: opener.dashboard.clone(),
                clock: clocks.run.clone(),
                wall: clocks.wall.clone(),
                approve_deadline: APPROVE_DEADLINE,
                backoff: APPROVE_BACKOFF,
                answered: Mutex::new(ButtonClickLog::default()),
                presses: ButtonClickLimiter::new(CONCURRENT_CLICKS_MAX),
                silences: self.answers.silences.clone(),
                has_routes: !self.routes.is_empty(),
            };
            let unavailable = |e: std::io::Error| PortError::Unavailable {
                what: format!("chatops.slack.listen {}", slack.listen),
                why: e.to_string(),
            };
            let listener = picket_http::listen(&slack.listen)
                .await
                .map_err(unavailable)?;
            self.server = Some(ButtonServer {
                listener,
                handler: Arc::new(handler),
            });
        }
        Ok(())
    }

    fn add_channel<D: ChannelSender>(&mut self, receiver: &str, deliver: D) {
        let queue = ChannelQueue::new(deliver.channel(), QUEUED_ENTRIES_MAX);
        let queue = Arc::new(queue.of_receiver(receiver));
        self.queues.push(queue.clone());
        let (store, parts) = (self.store.clone(), self.parts_store.clone());
        let worker = ChannelWorker {
            deliver,
            queue,
            store,
            parts,
            clock: self.clock.clone(),
            pauses: RetryDelays::default(),
        };
        self.workers.spawn(worker.run());
    }

    /// Returns the address that receives button clicks, if configured.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        self.server
            .as_ref()
            .and_then(|server| server.listener.local_addr().ok())
    }

    /// Follows the ledger and handles button clicks until `shutdown`. `coordinator` must be
    /// allowed to read the ledger. Waits for button clicks in progress before it returns.
    ///
    /// # Errors
    /// Returns an error if the listener fails or a channel's worker ends.
    pub async fn run<C: Coordinator>(
        self,
        coordinator: C,
        shutdown: impl Future<Output = ()> + Send,
    ) -> PortResult<()> {
        let Self {
            store,
            parts_store,
            changes,
            unopened,
            unusable,
            has_page_url,
            entry_cache,
            queues,
            mut workers,
            clock,
            server,
            parts,
            grace_period,
            problems,
            reporter,
            routes,
            surroundings,
            ..
        } = self;
        let notifier = HealthNotifier {
            parts,
            grace_period,
            problems,
            store: parts_store.clone(),
            routes: routes.clone(),
            surroundings: surroundings.subscribe(),
            queues: queues.clone(),
            conclusions: ConclusionNotifier {
                entry_cache: entry_cache.clone(),
                of_entries: store.clone(),
                of_workloads: parts_store.clone(),
                routes: routes.clone(),
                clock: clock.clone(),
            },
        };
        let presses = server.as_ref().map(|server| server.handler.clone());
        let served = serve_buttons(server);
        let follower = LedgerFollower::new(coordinator, entry_cache, store, queues.clone(), clock);
        let coordinator = follower.coordinator();
        let health = ChannelHealth {
            queues: queues.clone(),
            routes: routes.clone(),
            has_page_url,
            unopened,
            unusable,
        };
        let follower = follower
            .with_routes(routes.clone())
            .with_changes(changes.clone());
        let followed = follow_ledger(follower, &health, &changes, &*reporter);
        let broken = |what: &str, why: String| PortError::Unavailable {
            what: what.to_owned(),
            why,
        };
        let ended = tokio::select! {
            () = shutdown => Ok(()),
            () = followed => Ok(()),
            () = announce_stops_and_suspensions(&*coordinator, &parts_store, &queues, &routes) => Ok(()),
            () = notifier.run() => Ok(()),
            served = served => Err(broken("the listener for Slack buttons", served.err().map_or_else(|| "it ended".into(), |e| e.to_string()))),
            dead = wait_for_worker_exit(&mut workers) => Err(broken("a channel", dead)),
        };
        if let Some(handler) = presses {
            handler.presses.wait_idle(SHUTDOWN_TIMEOUT).await;
        }
        ended
    }
}

/// Ends only if the listener fails. Boxed, so that the server is compiled in this crate.
fn serve_buttons(server: Option<ButtonServer>) -> BoxFuture<'static, std::io::Result<()>> {
    let Some(ButtonServer { listener, handler }) = server else {
        return Box::pin(std::future::pending());
    };
    let router = routes::router(handler, RequestLimits::default());
    let service = router.into_make_service_with_connect_info::<SocketAddr>();
    Box::pin(axum::serve(listener, service).into_future())
}

/// Creates the folder for the service's state. A full disk is no error, because it must stop no page.
///
/// # Errors
/// Returns an error that names the folder.
pub fn create_folder(folder: &Path) -> PortResult<()> {
    match std::fs::create_dir_all(folder) {
        Err(error) if !is_disk_full(&error) => Err(PortError::Unavailable {
            what: folder.display().to_string(),
            why: error.to_string(),
        }),
        _ => Ok(()),
    }
}

/// Notes a failure to open something, so that it keeps nothing else from starting.
fn opened<T>(result: PortResult<T>, unopened: &mut Vec<PortError>) -> Option<T> {
    let note = |error: PortError| {
        tracing::error!(%error, "cannot open a channel; starting without it");
        unopened.push(error);
    };
    result.map_err(note).ok()
}

/// Waits until a worker ends, which should never happen.
async fn wait_for_worker_exit(workers: &mut JoinSet<()>) -> String {
    match workers.join_next().await {
        None => std::future::pending().await,
        Some(Ok(())) => "its worker ended".to_owned(),
        Some(Err(error)) => error.to_string(),
    }
}
