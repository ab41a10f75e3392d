//! Runs a simulated cluster as a process. It follows the mesh's clock, which a demo can speed up,
//! sends telemetry, writes the ground truth file, and serves the Kubernetes API and a control API.

use crate::cluster::SimCluster;
use crate::faults::FaultPlan;
use crate::kubernetes_api::{self, ApiTokens};
use crate::otlp_out::{OtlpSender, SenderError};
use crate::parameters::SimParameters;
use crate::truth::TruthRecord;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::File;
use std::future::Future;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::net::TcpListener;

/// How often the simulated cluster is advanced to the current event time, in real time.
const STEP_INTERVAL: Duration = Duration::from_millis(200);
/// Time allowed for flushing telemetry at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

pub struct SimConfig {
    pub cluster: String,
    pub seed: u64,
    /// The clock that all processes of the run share. It returns event time, which can run faster
    /// than real time.
    pub clock: Clock,
    /// Event time at which the run starts.
    pub start: Timestamp,
    /// The gateway's OTLP/HTTP endpoint.
    pub gateway_http: String,
    /// This cluster's token at the gateway.
    pub token: String,
    /// Address of the Kubernetes API. Port 0 selects a free port.
    pub api_listen: SocketAddr,
    pub api_tokens: ApiTokens,
    /// Address of the control API for ground truth and pages. It is never given to Picket.
    pub control_listen: SocketAddr,
    /// The ground truth file. An existing file is overwritten.
    pub truth_path: PathBuf,
    /// The planned faults of the run. Those for other clusters are ignored.
    pub plans: Vec<FaultPlan>,
    pub parameters: SimParameters,
}

impl fmt::Debug for SimConfig {
    /// Omits the tokens.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimConfig")
            .field("cluster", &self.cluster)
            .field("seed", &self.seed)
            .field("start", &self.start)
            .finish_non_exhaustive()
    }
}

/// An error that prevents a simulation from starting or continuing.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error(
        "cannot listen on {address} for the {what}: {source}; choose another address or port 0"
    )]
    Listen {
        /// Name of the API.
        what: &'static str,
        address: SocketAddr,
        source: std::io::Error,
    },
    #[error("cannot write the ground truth to {path}: {source}")]
    Truth {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error(transparent)]
    Sender(#[from] SenderError),
    #[error("the {what} stopped: {source}")]
    Server {
        /// Name of the API.
        what: &'static str,
        source: std::io::Error,
    },
}

/// A simulation that is bound to its addresses and ready to run.
#[derive(Debug)]
pub struct Simulation {
    config: SimConfig,
    cluster: Arc<Mutex<SimCluster>>,
    api: TcpListener,
    control: TcpListener,
    truth: File,
}

/// Binds and runs until `shutdown` resolves.
pub async fn run(
    config: SimConfig,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), ProcessError> {
    Simulation::prepare(config).await?.run(shutdown).await
}

impl Simulation {
    /// Builds the cluster, binds the addresses and creates the ground truth file.
    pub async fn prepare(config: SimConfig) -> Result<Self, ProcessError> {
        // This fails harmlessly if a provider is already installed.
        picket_tls::install();
        let bind = |what, address| async move {
            TcpListener::bind(address)
                .await
                .map_err(|source| ProcessError::Listen {
                    what,
                    address,
                    source,
                })
        };
        let api = bind("Kubernetes API", config.api_listen).await?;
        let control = bind("control API", config.control_listen).await?;
        let truth = File::create(&config.truth_path).map_err(|source| ProcessError::Truth {
            path: config.truth_path.clone(),
            source,
        })?;
        let cluster = SimCluster::new(
            &config.cluster,
            config.seed,
            config.start,
            config.parameters.clone(),
        )
        .with_faults(&config.plans);
        Ok(Self {
            cluster: Arc::new(Mutex::new(cluster)),
            config,
            api,
            control,
            truth,
        })
    }

    pub fn control_address(&self) -> std::io::Result<SocketAddr> {
        self.control.local_addr()
    }

    /// The cluster, for tests and benchmarks in the same process.
    #[must_use]
    pub fn cluster(&self) -> Arc<Mutex<SimCluster>> {
        self.cluster.clone()
    }

    /// Runs until `shutdown` resolves.
    pub async fn run(self, shutdown: impl Future<Output = ()> + Send) -> Result<(), ProcessError> {
        let Self {
            config,
            cluster,
            api,
            control,
            mut truth,
        } = self;
        let sender = OtlpSender::new(&config.gateway_http, &config.token)?;
        let api_router = kubernetes_api::router(cluster.clone(), config.api_tokens.clone());
        let api_server = async move {
            axum::serve(api, api_router)
                .await
                .map_err(|source| ProcessError::Server {
                    what: "Kubernetes API",
                    source,
                })
        };
        let control_router = control_router(cluster.clone());
        let control_server = async move {
            axum::serve(control, control_router)
                .await
                .map_err(|source| ProcessError::Server {
                    what: "control API",
                    source,
                })
        };
        let path = config.truth_path.clone();
        let clock = config.clock.clone();
        let (stepping, sending) = (cluster.clone(), &sender);
        let steps = async move {
            let mut interval = tokio::time::interval(STEP_INTERVAL);
            interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            loop {
                interval.tick().await;
                step(&stepping, clock(), sending, &mut truth).map_err(|source| {
                    ProcessError::Truth {
                        path: path.clone(),
                        source,
                    }
                })?;
            }
        };
        let result = tokio::select! {
            () = shutdown => Ok(()),
            stopped = api_server => stopped,
            stopped = control_server => stopped,
            failed = steps => failed,
        };
        sender.close(FLUSH_TIMEOUT).await;
        result
    }
}

/// Catches up with the clock one telemetry interval at a time, so that a clock jump skips no
/// telemetry.
fn step(
    cluster: &Mutex<SimCluster>,
    to: Timestamp,
    sender: &OtlpSender,
    truth: &mut File,
) -> std::io::Result<()> {
    let mut changed = Vec::new();
    loop {
        let telemetry = {
            let mut cluster = lock(cluster);
            cluster.advance_until_telemetry_due(to);
            changed.extend(cluster.take_changed_truth_records());
            cluster
                .telemetry_is_due()
                .then(|| (cluster.export_telemetry(), cluster.telemetry_copies))
        };
        let Some((mut telemetry, copies)) = telemetry else {
            break;
        };
        sender.send(&telemetry);
        for _ in 1..copies {
            // The bus would drop an exact copy.
            telemetry.postpone_by_a_millisecond();
            sender.send(&telemetry);
        }
    }
    for record in changed {
        let mut line = serde_json::to_string(&record)?;
        line.push('\n');
        truth.write_all(line.as_bytes())?;
    }
    truth.flush()
}

/// Locks the cluster. Ignores mutex poisoning, because each step completes before the lock is
/// released.
fn lock(cluster: &Mutex<SimCluster>) -> MutexGuard<'_, SimCluster> {
    cluster.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A request to page the on-call operator.
#[derive(Debug, Deserialize, Serialize)]
pub struct PageRequest {
    /// A service name or `cluster/namespace/name`.
    pub service: String,
}

#[derive(Debug, Deserialize, Serialize)]
pub struct PageResponse {
    /// Number of faults that the operator will repair.
    pub faults: usize,
}

/// Serves the control API: `GET /truth`, `POST /page` and `GET /health`.
pub fn control_router(cluster: Arc<Mutex<SimCluster>>) -> Router {
    Router::new()
        .route("/health", get(|| async { StatusCode::OK }))
        .route(
            "/truth",
            get(|State(cluster): State<Arc<Mutex<SimCluster>>>| async move {
                Json::<Vec<TruthRecord>>(lock(&cluster).truth_records())
            }),
        )
        .route(
            "/page",
            post(
                |State(cluster): State<Arc<Mutex<SimCluster>>>, Json(page): Json<PageRequest>| async move {
                    Json(PageResponse {
                        faults: lock(&cluster).page_operator(&page.service),
                    })
                },
            ),
        )
        .with_state(cluster)
}

#[cfg(test)]
#[path = "process_tests.rs"]
mod tests;
