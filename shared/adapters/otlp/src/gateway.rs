//! Starts and stops the servers of the gateway.

use super::accept::RequestIntake;
use super::rejections::RejectionCounters;
use super::tls::{ServerCertificate, TlsListener};
use super::{grpc, http};
use axum::serve::Listener;
use picket_adapters::clock::RunClock;
use picket_core::ids::ClusterName;
use picket_core::ports::TelemetryIngestor;
use picket_files::TokenFile;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// Maximum time for running requests to finish when the gateway stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The cluster and the kind of telemetry that a token is valid for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenGrant {
    /// The cluster that the telemetry comes from.
    pub cluster: ClusterName,
    /// True if the sender replays recorded telemetry. The gateway publishes it under `replay.>`,
    /// and it forces Observe mode, in which no action runs.
    pub replay: bool,
    /// True if the sender may send alerts and security events, which page people and start playbooks.
    pub may_alert: bool,
}

/// Configuration of the gateway.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// Address for OTLP/gRPC. Port 0 selects a free port.
    pub grpc_listen: SocketAddr,
    /// Address for OTLP/HTTP and webhooks. Port 0 selects a free port.
    pub http_listen: SocketAddr,
    /// Tokens of senders.
    pub tokens: BTreeMap<String, TokenGrant>,
    /// Files that contain senders' tokens. The gateway picks up changes while it runs.
    pub token_files: Vec<(Arc<TokenFile>, TokenGrant)>,
    /// Maximum size of a body in bytes, before and after decompression.
    pub body_max_bytes: usize,
    /// Maximum number of concurrent requests. One that unpacks to a multiple of `body_max_bytes`
    /// counts as that many. The gateway asks further senders to retry later.
    pub requests_max: usize,
    /// If a certificate is set, both addresses accept only TLS connections.
    pub tls: Option<Arc<ServerCertificate>>,
    /// Clock for the event time of signals without a timestamp.
    pub clock: RunClock,
}

impl GatewayConfig {
    /// Returns a configuration that listens on free ports of 127.0.0.1, with default limits.
    #[must_use]
    pub fn local(tokens: BTreeMap<String, TokenGrant>, clock: RunClock) -> Self {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let (token_files, body_max_bytes) = (Vec::new(), 4 << 20);
        Self {
            grpc_listen: listen,
            http_listen: listen,
            tokens,
            token_files,
            body_max_bytes,
            requests_max: 64,
            tls: None,
            clock,
        }
    }
}

/// The reason why the gateway cannot start.
#[derive(Debug, thiserror::Error)]
pub enum GatewayError {
    #[error(
        "the gateway cannot listen on {address}: {error}; is another gateway or collector running \
         there?"
    )]
    Listen {
        address: SocketAddr,
        error: std::io::Error,
    },
    /// The TLS configuration is invalid.
    #[error("the gateway cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
}

/// A running gateway. The gateway stops when the handle is dropped.
#[derive(Debug)]
pub struct GatewayHandle {
    /// Address of the OTLP/gRPC server.
    pub grpc_addr: SocketAddr,
    /// Address of the server for OTLP/HTTP and webhooks.
    pub http_addr: SocketAddr,
    rejections: Arc<RejectionCounters>,
    stop: watch::Sender<bool>,
    servers: Vec<JoinHandle<std::io::Result<()>>>,
}

impl GatewayHandle {
    /// Returns the number of rejections by reason.
    #[must_use]
    pub fn rejection_counts(&self) -> BTreeMap<&'static str, u64> {
        self.rejections.snapshot()
    }

    /// Returns the gateway's rejection counters, which keep updating while it runs.
    #[must_use]
    pub fn rejections(&self) -> Arc<RejectionCounters> {
        Arc::clone(&self.rejections)
    }

    /// Returns true if all servers are running.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.servers.iter().all(|server| !server.is_finished())
    }

    /// Stops accepting requests, and waits for running requests to finish. Aborts them after a
    /// timeout.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        for mut server in self.servers.drain(..) {
            if tokio::time::timeout(DRAIN_TIMEOUT, &mut server)
                .await
                .is_err()
            {
                server.abort();
            }
        }
    }
}

/// Starts the servers.
///
/// # Errors
/// Returns an error if the gateway cannot listen on an address, or if the TLS configuration is
/// invalid.
pub async fn serve<I: TelemetryIngestor + 'static>(
    config: GatewayConfig,
    ingestor: Arc<I>,
) -> Result<GatewayHandle, GatewayError> {
    let intake = Arc::new(RequestIntake::new(&config, ingestor));
    let rejections = Arc::clone(&intake.rejections);
    let (stop, _) = watch::channel(false);
    let (grpc_listener, grpc_addr) = listen(config.grpc_listen).await?;
    let (http_listener, http_addr) = listen(config.http_listen).await?;
    let (grpc, http) = (grpc::router(Arc::clone(&intake)), http::router(intake));
    let servers = match &config.tls {
        None => vec![
            spawn_server(grpc_listener, grpc, stop.subscribe()),
            spawn_server(http_listener, http, stop.subscribe()),
        ],
        Some(certificate) => {
            let tls = |listener| TlsListener::new(listener, Arc::clone(certificate));
            vec![
                spawn_server(tls(grpc_listener)?, grpc, stop.subscribe()),
                spawn_server(tls(http_listener)?, http, stop.subscribe()),
            ]
        }
    };
    Ok(GatewayHandle {
        grpc_addr,
        http_addr,
        rejections,
        stop,
        servers,
    })
}

async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), GatewayError> {
    let failed = |error| GatewayError::Listen { address, error };
    let listener = picket_http::listen(&address.to_string())
        .await
        .map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    Ok((listener, bound))
}

fn spawn_server<L>(
    listener: L,
    router: axum::Router,
    mut stop: watch::Receiver<bool>,
) -> JoinHandle<std::io::Result<()>>
where
    L: Listener<Addr = SocketAddr>,
{
    tokio::spawn(async move {
        // An error means that the handle was dropped, which also stops the server.
        let stopped = async move { drop(stop.wait_for(|stop| *stop).await) };
        axum::serve(listener, router)
            .with_graceful_shutdown(stopped)
            .await
    })
}
