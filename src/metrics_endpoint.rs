//! Serves the metrics of a process at `/metrics` for Prometheus.

use anyhow::Context as _;
use axum::Router;
use axum::routing::get;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use std::net::SocketAddr;
use std::time::Duration;

/// How often recorded values are aggregated. Otherwise histograms would keep growing while no
/// server scrapes them.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Returns a recorder whose metrics are served until the process exits.
///
/// # Errors
/// Returns an error if the address cannot be used.
pub async fn serve(listen: SocketAddr) -> anyhow::Result<PrometheusRecorder> {
    let recorder = PrometheusBuilder::new().build_recorder();
    let handle = recorder.handle();
    let listener = tokio::net::TcpListener::bind(listen)
        .await
        .with_context(|| {
            format!("cannot serve metrics on {listen}; choose another --metrics-listen")
        })?;
    tracing::info!(address = %listener.local_addr()?, "metrics are served");
    let scraped = handle.clone();
    let router = Router::new().route("/metrics", get(async move || scraped.render()));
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
