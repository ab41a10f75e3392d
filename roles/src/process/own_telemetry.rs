//! Sends a role's own traces and metrics to `observability.otel_endpoint`.

use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_core::ids::EntryId;
use picket_otlp::export::{Exporter, FinishedSpan, OtlpRecorder};
use std::sync::OnceLock;
use std::time::Duration;

const EXPORT_INTERVAL: Duration = Duration::from_secs(5);

/// One instance per process, like the global metrics recorder and log subscriber.
static TELEMETRY: OnceLock<OwnTelemetry> = OnceLock::new();

pub struct OwnTelemetry {
    exporter: Exporter,
    /// Separates the traces of meshes that share a collector, because their entry ids overlap.
    mesh_id: String,
}

impl OwnTelemetry {
    /// Starts to collect spans. Returns `None` if no collector is configured.
    ///
    /// # Errors
    /// Returns an error if the collector's address is invalid.
    pub fn start(wiring: &Wiring, role: &str) -> anyhow::Result<Option<&'static Self>> {
        let Some(collector) = wiring.config.observability.collector() else {
            return Ok(None);
        };
        let exporter = Exporter::new(collector, &format!("picket-{role}"))
            .context("observability.otel_endpoint")?;
        // Ignore a missing CA certificate: the gateway runs without one, and it records no spans
        // that would need the mesh id.
        let ca = wiring.read_ca_pem().unwrap_or_default();
        let mesh_id = picket_coordinator::pki::cluster_id(&ca).unwrap_or_default();
        tracing::info!(collector, "sending traces and metrics of this process");
        Ok(Some(TELEMETRY.get_or_init(|| Self { exporter, mesh_id })))
    }

    #[must_use]
    pub fn recorder(&self) -> OtlpRecorder {
        self.exporter.recorder.clone()
    }

    /// Exports regularly while `role` runs, and once more when it has ended.
    pub async fn export_during<T>(&'static self, role: impl Future<Output = T>) -> T {
        let exports = tokio::spawn(self.export_regularly());
        let result = role.await;
        exports.abort();
        _ = exports.await;
        if let Err(error) = self.exporter.export().await {
            tracing::debug!(%error, "the last export failed");
        }
        result
    }

    /// Logs only the first of several consecutive failures.
    async fn export_regularly(&self) {
        let mut was_working = true;
        loop {
            tokio::time::sleep(EXPORT_INTERVAL).await;
            let exported = self.exporter.export().await;
            match (&exported, was_working) {
                (Err(error), true) => {
                    tracing::warn!(%error, "cannot send to observability.otel_endpoint; retrying");
                }
                (Ok(()), false) => tracing::info!("observability.otel_endpoint works again"),
                _ => {}
            }
            was_working = exported.is_ok();
        }
    }

    /// Returns the key of the trace that all roles use for this entry.
    #[must_use]
    pub fn trace_key(&self, entry: &EntryId) -> String {
        format!("{}/{entry}", self.mesh_id)
    }
}

/// Records the span that `describe` returns. Without a collector, `describe` is not called.
pub fn record_span(describe: impl FnOnce(&OwnTelemetry) -> Option<FinishedSpan>) {
    if let Some(telemetry) = TELEMETRY.get()
        && let Some(span) = describe(telemetry)
    {
        telemetry.exporter.spans.push(span);
    }
}
