//! The dashboard's server. It shows each caller what their roles allow from the coordinator, the bus
//! and the store, and passes their commands to the coordinator.
//!
//! Architecture invariant: it stores nothing and makes no decisions. With sign-in, it can send a
//! command only with the token of the user who asked for it.

mod assets;
mod base_path;
mod caller;
mod commands;
mod compression;
mod delta;
mod diff;
pub mod entry_view;
mod failure;
mod feed;
mod guard;
mod in_force;
mod incident_view;
mod inventory;
mod lateness;
mod link;
mod listen;
mod measures;
mod mesh;
mod outage;
mod own_objects;
mod pages;
mod patch_diff;
mod project;
mod routes;
mod streams;
mod view;
mod words;

pub use words::describe_way_back;

pub use link::LinkToken;
pub use mesh::{Call, Mesh};
pub use pages::ask::{ANSWER_TIME_MAX, QuestionModel, describe_investigation};
pub use pages::checklist::Receivers;
pub use pages::conclusions::{advice_on, describe_conclusion};
pub use picket_dashboard_api::wire;

use axum::Router;
use futures::future::BoxFuture;
use guard::AllowedHosts;
use inventory::Inventory;
use listen::{Audience, Poller};
use picket_core::ids::Principal;
use picket_core::knowledge::Document;
use picket_core::parts::ComponentHealthProvider;
use picket_core::phase::GateRule;
use picket_core::ports::HealthReporter;
use picket_core::readers::Sharing;
use picket_core::time::Clock;
use picket_sign_in::client::SignIn;
use project::{PolledState, ViewSettings};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use streams::{EVENT_STREAMS_MAX, Feeds};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore, watch};

/// The large topics of the bus are read once in this many polls.
const POLLS_PER_INVENTORY: u32 = 4;
/// Number of exports, previews and verifications that run at the same time.
const LONG_WORK_MAX: usize = 3;
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Configuration of the dashboard.
#[derive(Clone)]
pub struct DashboardConfig {
    /// The address to listen on; port 0 picks a free one. It must be a loopback
    /// address unless `hosts` is set.
    pub listen: SocketAddr,
    /// Further values that are accepted in the `Host` header, for example the `NAME:PORT` of a
    /// published container port.
    pub hosts: Vec<String>,
    /// The path of the dashboard's address, such as `/picket`; empty for the root.
    pub base_path: String,
    /// The sign-in process; `None` if everyone acts as `person`.
    pub sign_in: Option<Arc<dyn SignIn>>,
    /// What a caller needs without sign-in; `None` lets everybody in.
    pub link: Option<LinkToken>,
    /// The name in the certificate that sends commands without sign-in.
    pub person: String,
    /// True if a proxy lets only authenticated users through.
    pub proxy_authenticates: bool,
    /// The thresholds that an agent must meet to be promoted to the next autonomy phase.
    pub gate: GateRule,
    /// Pause between two polls of the coordinator and the bus, in real time.
    pub poll_ms: u64,
    /// Telemetry older than this is shown as late. The age is measured on the mesh's clock, which a
    /// demo may speed up.
    pub fresh_within_ms: i64,
    /// If the coordinator or the bus has not answered for this long (real time), the page says that
    /// its data are old. It must be longer than a leader election.
    pub old_after_ms: u64,
    /// Shows a banner that marks the clusters as a sandbox.
    pub sandbox: bool,
    /// True if all clusters are simulated. Only then may a model suggest without sign-in.
    pub is_simulated: bool,
    /// True under `picket up`, which has no Helm release and cannot write.
    pub is_from_up: bool,
    pub receivers: Receivers,
    pub sharing: Sharing,
    /// The built-in runbooks, which questions search.
    pub runbooks: Vec<Document>,
}

impl Default for DashboardConfig {
    fn default() -> Self {
        Self {
            listen: ([127, 0, 0, 1], 0).into(),
            hosts: Vec::new(),
            base_path: String::new(),
            sign_in: None,
            link: None,
            person: "operator".to_owned(),
            proxy_authenticates: false,
            gate: GateRule::default(),
            poll_ms: 1_000,
            fresh_within_ms: 60_000,
            old_after_ms: 10_000,
            sandbox: false,
            is_simulated: false,
            is_from_up: false,
            receivers: Receivers::default(),
            sharing: Sharing::default(),
            runbooks: Vec::new(),
        }
    }
}

impl DashboardConfig {
    /// Returns a warning if other machines may reach a dashboard without sign-in. A host name other
    /// than loopback means that something forwards to it.
    #[must_use]
    pub fn exposure_warning(&self) -> Option<String> {
        let is_local = |host: &String| picket_core::config::is_private(&format!("http://{host}"));
        let is_exposed = !self.listen.ip().is_loopback() || !self.hosts.iter().all(is_local);
        (is_exposed && self.sign_in.is_none() && !self.proxy_authenticates).then(|| {
            format!(
                "This dashboard has no sign-in: whoever has its link acts as human:{}. Set \
                 sign_in.enabled, or mesh.dashboard_proxy_authenticates if a proxy signs users in.",
                self.person
            )
        })
    }
}

/// An error that prevents the dashboard from starting or stops it.
#[derive(Debug, thiserror::Error)]
pub enum DashboardError {
    /// The address can be reached from other machines, but under no name that is accepted.
    #[error(
        "the dashboard has no sign-in, and other machines could reach it on {0}: listen on \
         127.0.0.1, turn sign-in on, or list the allowed host names"
    )]
    Exposed(SocketAddr),
    /// The server cannot bind the address.
    #[error(
        "cannot listen on {listen}: {source}; choose another address or stop the process that \
         uses it"
    )]
    Listen {
        /// The configured address.
        listen: SocketAddr,
        source: std::io::Error,
    },
    /// The server stopped with an error.
    #[error("the dashboard's server failed: {0}")]
    Server(#[from] std::io::Error),
}

/// What the routes and the polling loops share.
struct ServerState {
    mesh: Arc<dyn Mesh>,
    sign_in: Option<Arc<dyn SignIn>>,
    link: Option<LinkToken>,
    /// The caller of every request without sign-in.
    person: Principal,
    warning: Option<String>,
    settings: ViewSettings,
    sandbox: bool,
    is_simulated: bool,
    is_from_up: bool,
    receivers: Receivers,
    sharing: Sharing,
    clock: Clock,
    polled: watch::Sender<Arc<PolledState>>,
    inventory: watch::Sender<Arc<Inventory>>,
    /// Notified after a command, to start a poll at once.
    refresh: Notify,
    refresh_inventory: Notify,
    audience: Audience,
    /// Set at shutdown. Open streams must end then, or the shutdown would wait for them forever.
    closing: watch::Sender<bool>,
    feeds: Feeds,
    streams: Arc<Semaphore>,
    long_work: Arc<Semaphore>,
    model: Option<Arc<dyn QuestionModel>>,
    runbooks: Vec<Document>,
    model_questions: Semaphore,
    tool_reads: Semaphore,
}

/// A dashboard that has bound its address but does not serve requests yet.
pub struct Dashboard {
    listener: TcpListener,
    address: SocketAddr,
    config: DashboardConfig,
    parts: ComponentHealthProvider,
    reporter: Arc<dyn HealthReporter>,
    more_routes: Router,
    model: Option<Arc<dyn QuestionModel>>,
}

impl Dashboard {
    /// Binds the address.
    ///
    /// # Errors
    /// Returns an error if the address is not loopback and `hosts` is empty,
    /// or if it cannot be bound.
    pub async fn bind(config: DashboardConfig) -> Result<Self, DashboardError> {
        let listen = config.listen;
        if !listen.ip().is_loopback() && config.hosts.is_empty() {
            return Err(DashboardError::Exposed(listen));
        }
        let listener = picket_http::listen(&listen.to_string())
            .await
            .map_err(|source| DashboardError::Listen { listen, source })?;
        let address = listener.local_addr()?;
        Ok(Self {
            listener,
            address,
            config,
            parts: Arc::new(Vec::new),
            reporter: Arc::new(()),
            more_routes: Router::new(),
            model: None,
        })
    }

    /// Sets the source for the health of Picket's components, and the reporter for the dashboard's
    /// own health.
    #[must_use]
    pub fn with_component_health(
        self,
        parts: ComponentHealthProvider,
        reporter: Arc<dyn HealthReporter>,
    ) -> Self {
        Self {
            parts,
            reporter,
            ..self
        }
    }

    /// Adds routes that check their callers themselves. Host and origin are checked for them.
    #[must_use]
    pub fn with_routes(self, more_routes: Router) -> Self {
        Self {
            more_routes,
            ..self
        }
    }

    /// Sets the model that answers questions. Without one, a question is a search.
    #[must_use]
    pub fn with_model(self, model: Option<Arc<dyn QuestionModel>>) -> Self {
        Self { model, ..self }
    }

    /// Returns the address of the page.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests until `shutdown`. `clock` is the mesh's clock, which a demo may speed up.
    ///
    /// # Errors
    /// Returns an error if the server fails.
    pub async fn run(
        self,
        mesh: Arc<dyn Mesh>,
        clock: Clock,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), DashboardError> {
        self.serve_boxed(mesh, clock, Box::pin(shutdown)).await
    }

    /// A future is compiled in the crate that boxes or awaits it. This keeps the server here.
    fn serve_boxed(
        self,
        mesh: Arc<dyn Mesh>,
        clock: Clock,
        shutdown: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), DashboardError>> {
        Box::pin(self.serve(mesh, clock, shutdown))
    }

    async fn serve(
        self,
        mesh: Arc<dyn Mesh>,
        clock: Clock,
        shutdown: BoxFuture<'static, ()>,
    ) -> Result<(), DashboardError> {
        let config = self.config;
        let server = Arc::new(ServerState {
            mesh,
            warning: config.exposure_warning(),
            sign_in: config.sign_in,
            link: config.link,
            person: Principal::Human(config.person),
            settings: ViewSettings {
                gate: config.gate,
                fresh_within_ms: config.fresh_within_ms,
            },
            sandbox: config.sandbox,
            is_simulated: config.is_simulated,
            is_from_up: config.is_from_up,
            receivers: config.receivers,
            sharing: config.sharing,
            polled: watch::Sender::new(Arc::new(PolledState::before_first_answer())),
            inventory: watch::Sender::new(Arc::default()),
            refresh: Notify::new(),
            refresh_inventory: Notify::new(),
            audience: Audience::new(),
            closing: watch::Sender::new(false),
            feeds: Feeds::with_random_ids(),
            streams: Arc::new(Semaphore::new(EVENT_STREAMS_MAX)),
            long_work: Arc::new(Semaphore::new(LONG_WORK_MAX)),
            model: self.model,
            runbooks: config.runbooks,
            model_questions: Semaphore::new(pages::ask::MODEL_QUESTIONS_MAX),
            tool_reads: Semaphore::new(pages::ask::TOOL_READS_MAX),
            clock,
        });
        let hosts = AllowedHosts::new(self.address, &config.hosts);
        let router = routes::router(&server, self.more_routes, hosts);
        let router = base_path::serve_below(&config.base_path, router);
        let poller = Poller {
            server: server.clone(),
            parts: self.parts,
            reporter: self.reporter,
            old_after: Duration::from_millis(config.old_after_ms),
        };
        let closing = server.closing.clone();
        let serving = axum::serve(self.listener, router).with_graceful_shutdown(async move {
            shutdown.await;
            closing.send_replace(true);
        });
        let every = Duration::from_millis(config.poll_ms.max(50));
        tokio::select! {
            ended = serving => Ok(ended?),
            () = poller.run(every) => Ok(()),
            () = inventory::follow(&server, every * POLLS_PER_INVENTORY) => Ok(()),
            () = repeat_warning(server.warning.as_deref()) => Ok(()),
        }
    }
}

/// Never returns.
async fn repeat_warning(warning: Option<&str>) {
    loop {
        if let Some(warning) = warning {
            tracing::warn!("{warning}");
        }
        tokio::time::sleep(WARNING_INTERVAL).await;
    }
}
