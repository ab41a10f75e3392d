//! Serves the metrics of a process at `/metrics` for Prometheus, and its probes for the kubelet.

use anyhow::Context as _;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How often recorded values are aggregated. Otherwise histograms would keep growing while no
/// server scrapes them.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

static IS_READY: AtomicBool = AtomicBool::new(false);

/// Sets the answer of `/readyz`. A role is ready once it could work or take over. That must not
/// depend on other roles, or one failure would take every pod out of its Service.
pub fn set_ready(is_ready: bool) {
    IS_READY.store(is_ready, Ordering::Relaxed);
}

fn readiness() -> (StatusCode, &'static str) {
    if IS_READY.load(Ordering::Relaxed) {
        (StatusCode::OK, "ready\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready; see the log\n")
    }
}

/// Returns a recorder whose metrics are served until the process exits.
///
/// # Errors
/// Returns an error if the address cannot be used.
pub async fn serve(listen: SocketAddr) -> anyhow::Result<PrometheusRecorder> {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    let listener = picket_http::listen(&listen.to_string())
        .await
        .with_context(|| {
            format!("cannot serve metrics on {listen}; choose another --metrics-listen")
        })?;
    tracing::info!(address = %listener.local_addr()?, "metrics are served");
    let scraped = handle.clone();
    let router = Router::new()
        .route("/metrics", get(async move || scraped.render()))
        .route("/healthz", get(async || "alive\n"))
        .route("/readyz", get(async || readiness()));
    tokio::spawn(async move {
        let mut beats = tokio::time::interval(UPKEEP_INTERVAL);
        let server = axum::serve(listener, router).into_future();
        tokio::pin!(server);
        loop {
            tokio::select! {
                ended = &mut server => {
                    tracing::error!(?ended, "metrics are no longer served");
                    return;
                }
                _ = beats.tick() => handle.run_upkeep(),
            }
        }
    });
    Ok(recorder)
}
