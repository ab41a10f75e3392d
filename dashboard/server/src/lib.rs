//! The dashboard's server. It sends the page data from the coordinator and the bus, and passes
//! commands from the page's buttons to the coordinator.
//!
//! It has no write credentials and makes no decisions. [`project`] computes what the page shows;
//! [`commands`] sends commands on behalf of a person.

mod assets;
pub mod commands;
pub mod delta;
pub mod entry_view;
pub mod feed;
pub mod guard;
pub mod incident_view;
pub mod listen;
pub mod outage;
pub mod project;
mod routes;

pub mod words;

pub use picket_dashboard_api::wire;

use feed::SnapshotFeed;
use guard::AllowedHosts;
use listen::SnapshotPoller;
use outage::LastResponse;
use picket_core::parts::ComponentHealthProvider;
use picket_core::phase::GateRule;
use picket_core::ports::{Bus, Coordinator, HealthReporter};
use picket_core::time::Clock;
use project::{PolledState, ViewSettings};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};

/// Configuration of the dashboard.
#[derive(Clone, Debug)]
pub struct DashboardConfig {
    /// The address to listen on; port 0 picks a free one. It must be a loopback
    /// address unless `hosts` is set.
    pub listen: SocketAddr,
    /// Further `NAME:PORT` values that are accepted in the `Host` header, for example of a
    /// published container port.
    pub hosts: Vec<String>,
    /// The user on whose behalf the buttons send commands, as the page shows it (`human:kim`).
    pub person: String,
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
}

impl Default for DashboardConfig {
    fn default() -> Self {
        Self {
            listen: ([127, 0, 0, 1], 0).into(),
            hosts: Vec::new(),
            person: "human:operator".to_owned(),
            gate: GateRule::default(),
            poll_ms: 500,
            fresh_within_ms: 60_000,
            old_after_ms: 10_000,
            sandbox: false,
        }
    }
}

/// An error that prevents the dashboard from starting or stops it.
#[derive(Debug, thiserror::Error)]
pub enum DashboardError {
    /// The address can be reached from other machines, but the page has no sign-in.
    #[error(
        "the dashboard has no sign-in, and other machines could reach it on {0}: listen on \
         127.0.0.1, or list the allowed host names"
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

/// A dashboard that has bound its address but does not serve requests yet.
pub struct Dashboard {
    listener: TcpListener,
    address: SocketAddr,
    config: DashboardConfig,
    parts: ComponentHealthProvider,
    reporter: Arc<dyn HealthReporter>,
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
        let listener = TcpListener::bind(listen)
            .await
            .map_err(|source| DashboardError::Listen { listen, source })?;
        let address = listener.local_addr()?;
        Ok(Self {
            listener,
            address,
            config,
            parts: Arc::new(Vec::new),
            reporter: Arc::new(()),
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

    /// Returns the address of the page.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests until `shutdown`. `reader` reads from the coordinator with the dashboard's
    /// own rights, `human` sends commands on behalf of the person, and `clock` is the mesh's clock,
    /// which a demo may speed up.
    ///
    /// # Errors
    /// Returns an error if the server fails.
    pub async fn run<C, H, B>(
        self,
        reader: Arc<C>,
        human: Arc<H>,
        bus: Arc<B>,
        clock: Clock,
        shutdown: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), DashboardError>
    where
        C: Coordinator + 'static,
        H: Coordinator + 'static,
        B: Bus + 'static,
    {
        let settings = ViewSettings {
            gate: self.config.gate,
            person: self.config.person,
            fresh_within_ms: self.config.fresh_within_ms,
        };
        let now = clock();
        let first = u64::try_from(now.0).unwrap_or(0);
        let polled = PolledState {
            coordinator: LastResponse::NEVER,
            ..PolledState::default()
        };
        let feed = Arc::new(SnapshotFeed::new(
            first,
            project::build_snapshot(&polled, &settings, now),
        ));
        let refresh = Arc::new(Notify::new());
        let hosts = AllowedHosts::new(self.address, &self.config.hosts);
        let (close, closing) = watch::channel(false);
        let buttons = commands::ButtonHandlers {
            human,
            feed: feed.clone(),
            refresh: refresh.clone(),
        };
        let router = routes::router(buttons, hosts, closing, self.config.sandbox);
        let old_after = Duration::from_millis(self.config.old_after_ms);
        let (parts, reporter) = (self.parts, self.reporter);
        let listener = SnapshotPoller {
            coordinator: reader,
            bus,
            clock,
            settings,
            feed,
            refresh,
            parts,
            reporter,
            old_after,
            sandbox: self.config.sandbox,
        };
        let server = axum::serve(self.listener, router).with_graceful_shutdown(async move {
            shutdown.await;
            // Close the event streams of open pages; otherwise the graceful
            // shutdown would never end.
            _ = close.send(true);
        });
        tokio::select! {
            ended = server => Ok(ended?),
            () = listener.run(Duration::from_millis(self.config.poll_ms.max(50))) => Ok(()),
        }
    }
}

/// Binds the address and serves until `shutdown`.
///
/// # Errors
/// Same as [`Dashboard::bind`] and [`Dashboard::run`].
pub async fn serve<C, H, B>(
    config: DashboardConfig,
    reader: Arc<C>,
    human: Arc<H>,
    bus: Arc<B>,
    clock: Clock,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Result<(), DashboardError>
where
    C: Coordinator + 'static,
    H: Coordinator + 'static,
    B: Bus + 'static,
{
    Dashboard::bind(config)
        .await?
        .run(reader, human, bus, clock, shutdown)
        .await
}
