//! `picket gateway`: receives OTLP and webhooks, and publishes them on JetStream.

use crate::hub::link::ClusterBus;
use crate::process::parts;
use crate::setup::wiring::Wiring;
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_core::blind_spot::BlindSpot;
use picket_core::config::{Cluster, ProbeDepth};
use picket_core::ids::Principal;
use picket_core::parts::Part;
use picket_core::ports::{HealthReporter, PortError, PortResult, TelemetryIngestor};
use picket_core::signal::SignalBatch;
use picket_files::TokenFile;
use picket_otlp::{
    BusIngestor, GatewayConfig, Limit, Priority, RecentBlindSpots, RejectionCounters,
    ServerCertificate, TokenGrant, serve,
};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Maximum number of requests at the same time. Further clients are told to retry later.
const CONCURRENT_REQUESTS_MAX: usize = 64;
/// Real time between two checks whether telemetry arrives.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Real time between two checks how full the streams are.
const STREAM_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// A full stream stays a message short of its size, so it counts as full from this share on.
const FULL_SHARE: f64 = 0.98;
/// Suffix of the file with the token for recorded telemetry. It lies next to the file with the
/// cluster's ingest token.
pub const REPLAY_TOKEN_SUFFIX: &str = ".replay";
/// Suffix of the file with the token for alerts and security events, in the same place.
pub const WEBHOOK_TOKEN_SUFFIX: &str = ".webhook";

/// Returns the file with the token that sends and signs a cluster's alerts. An installation of
/// release 0.1.0 has no such file, and its senders of alerts hold the ingest token.
#[must_use]
pub fn webhook_token_file(cluster: &Cluster) -> String {
    let own = format!("{}{WEBHOOK_TOKEN_SUFFIX}", cluster.ingest_token_file);
    if Path::new(&own).exists() {
        own
    } else {
        cluster.ingest_token_file.clone()
    }
}

/// Options of `picket gateway`.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct GatewayOptions {
    /// PEM file with the TLS certificate chain. If set, both listeners require TLS. Create one with
    /// `picket pki gateway-tls`.
    #[arg(
        long,
        value_name = "FILE",
        env = "PICKET_GATEWAY_TLS_CERT",
        requires = "tls_key"
    )]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the TLS private key. The certificate and key are reloaded when they change.
    #[arg(
        long,
        value_name = "FILE",
        env = "PICKET_GATEWAY_TLS_KEY",
        requires = "tls_cert"
    )]
    pub tls_key: Option<PathBuf>,
}

impl GatewayOptions {
    fn load_certificate(&self) -> anyhow::Result<Option<Arc<ServerCertificate>>> {
        let files = self.tls_cert.as_ref().zip(self.tls_key.as_ref());
        let certificate = files
            .map(|(certificate, key)| ServerCertificate::open(certificate, key))
            .transpose();
        Ok(certificate
            .context("--tls-cert and --tls-key")?
            .map(Arc::new))
    }
}

/// Runs the gateway until it should exit.
///
/// # Errors
/// Returns an error if it cannot start.
pub fn run<'a>(wiring: &'a Wiring, options: &'a GatewayOptions) -> crate::Running<'a> {
    Box::pin(serve_role(wiring, options))
}

async fn serve_role(wiring: &Wiring, options: &GatewayOptions) -> anyhow::Result<()> {
    let mesh = &wiring.config.mesh;
    let mut token_files = Vec::new();
    for cluster in &mesh.clusters {
        let open = |file: &str, replay, may_alert| {
            let grant = TokenGrant {
                cluster: cluster.name.as_str().into(),
                replay,
                may_alert,
            };
            TokenFile::open(file).map(|token| (Arc::new(token), grant))
        };
        // The first match counts, so a token that is in both files may alert.
        let webhook = open(&webhook_token_file(cluster), false, true)?;
        let ingest = open(&cluster.ingest_token_file, false, false)?;
        if webhook.0.current() == ingest.0.current() {
            tracing::warn!(
                cluster = cluster.name,
                "every sender of telemetry can send alerts, so playbooks and quarantines wait for \
                 approval; give the senders of alerts a token of their own \
                 (docs/guides/alerts.md#the-webhook-token)"
            );
        }
        token_files.extend([webhook, ingest]);
        let replay_file = format!("{}{REPLAY_TOKEN_SUFFIX}", cluster.ingest_token_file);
        if Path::new(&replay_file).exists() {
            token_files.push(open(&replay_file, true, true)?);
        }
    }
    let listen = |key: &str, text: &str| {
        text.parse()
            .with_context(|| format!("mesh.{key}: `{text}` is not host:port"))
    };
    let config = GatewayConfig {
        grpc_listen: listen("otlp_grpc_listen", &mesh.otlp_grpc_listen)?,
        http_listen: listen("otlp_http_listen", &mesh.otlp_http_listen)?,
        tokens: BTreeMap::new(),
        token_files,
        body_max_bytes: usize::try_from(wiring.config.gateway.body_max_bytes)?,
        requests_max: CONCURRENT_REQUESTS_MAX,
        tls: options.load_certificate()?,
        clock: wiring.clock,
    };
    let bus = ClusterBus::start(wiring, &Principal::Gateway).await?;
    // Copies travel without TLS, which an operator who requires it for telemetry would not expect.
    let copies_listen = &wiring.config.hub.copies_listen;
    if !copies_listen.is_empty() && options.tls_cert.is_none() {
        bus.serve_copies(copies_listen).await?;
    }
    let part = match mesh
        .clusters
        .first()
        .filter(|_| wiring.config.hub.is_joined())
    {
        Some(own) => Part::ClusterGateway {
            cluster: own.name.as_str().into(),
        },
        None => Part::Gateway,
    };
    let reporter = parts::report_on(part, bus.clone());
    let batches_max = wiring.config.gateway.buffer_batches_max;
    // Readers of JSON may subscribe by namespace, and a link to a hub is faster with many batches.
    let merges = mesh.nats.telemetry_payload.is_binary() && !wiring.config.hub.is_joined();
    let buffer =
        BusIngestor::new(Arc::new(bus.clone()), batches_max).with_merged_namespaces(merges);
    let bus_spots = buffer.blind_spots.clone();
    let reported = Arc::new(ReportingIngestor {
        ingestor: LinkedIngestor { bus, buffer },
        reporter,
        requests: AtomicU64::new(0),
    });
    let gateway = serve(config, Arc::clone(&reported)).await?;
    if wiring.config.observability.ebpf_probe_depth == Some(ProbeDepth::NetworkFlow) {
        tracing::info!(
            "observability.ebpf_probe_depth starts no probe; run `picket flows` on each node \
             (flows.enabled in the chart), or send the flows of OBI or Beyla to this gateway"
        );
    }
    crate::process::metrics_endpoint::set_ready(true);
    tracing::info!(grpc = %gateway.grpc_addr, http = %gateway.http_addr, tls = options.tls_cert.is_some(), "gateway is up");
    let rejections = gateway.rejections();
    tokio::select! {
        () = super::shutdown_signal() => {}
        () = reported.report_health_while_idle(|| gateway.is_serving()) => {}
        () = reported.report_limits(&rejections, &bus_spots) => {}
        () = watch_streams(&reported.ingestor.bus, &bus_spots) => {}
    }
    gateway.shutdown().await;
    Ok(())
}

/// Notes full streams until the future is dropped. Other processes fill them too, and the stream of
/// topics drops values without telling any writer.
async fn watch_streams(bus: &ClusterBus, spots: &RecentBlindSpots) {
    loop {
        tokio::time::sleep(STREAM_CHECK_INTERVAL).await;
        if let ClusterBus::Nats(bus) = bus
            && let Ok([telemetry, topics]) = bus.used_shares().await
        {
            if telemetry >= FULL_SHARE {
                spots.note(Limit::BUS.refusing(Priority::Essential));
            }
            if topics >= FULL_SHARE {
                spots.note(BlindSpot::new(
                    "topics_full",
                    "The bus is full, and drops the oldest workloads, findings and incidents.",
                    "Raise mesh.nats.topics_max_bytes and the stream's size.",
                ));
            }
        }
    }
}

/// Fails at once while the link to the hub is down. Senders then get 503, and do not fill the
/// buffer. The health reports keep trying the link, and so notice its return.
struct LinkedIngestor {
    bus: ClusterBus,
    buffer: BusIngestor<ClusterBus>,
}

impl TelemetryIngestor for LinkedIngestor {
    async fn ingest(&self, batches: Vec<SignalBatch>) -> PortResult<()> {
        match self.bus.outage() {
            Some(error) => Err(error),
            None => self.buffer.ingest(batches).await,
        }
    }
}

/// Wraps an ingestor and reports the result of each request as the gateway's health. While no
/// telemetry arrives, it reports the gateway as healthy.
struct ReportingIngestor<I, R> {
    ingestor: I,
    reporter: R,
    requests: AtomicU64,
}

impl<I: TelemetryIngestor, R: HealthReporter> TelemetryIngestor for ReportingIngestor<I, R> {
    async fn ingest(&self, batches: Vec<SignalBatch>) -> PortResult<()> {
        let is_essential = Priority::of_all(&batches) == Priority::Essential;
        let published = self.ingestor.ingest(batches).await;
        // Logs and spans that give way are a blind spot, and no failure of the gateway.
        if is_essential || !matches!(published, Err(PortError::Full { .. })) {
            self.requests.fetch_add(1, Ordering::Relaxed);
            self.reporter.record_step(published.as_ref().copied());
        }
        published
    }
}

impl<I, R: HealthReporter> ReportingIngestor<I, R> {
    /// Calls [`Self::report_health`] every few seconds until the future is dropped.
    async fn report_health_while_idle(&self, is_serving: impl Fn() -> bool) {
        let mut before = 0;
        loop {
            tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
            before = self.report_health(before, is_serving());
        }
    }

    /// Reports the blind spots. Also reports metrics and webhooks beyond
    /// [`CONCURRENT_REQUESTS_MAX`] as failures, because they never reach the ingestor.
    async fn report_limits(&self, rejections: &RejectionCounters, bus_spots: &RecentBlindSpots) {
        let mut reported = 0;
        loop {
            tokio::time::sleep(IDLE_CHECK_INTERVAL).await;
            let mut spots = rejections.blind_spots.current(wall_clock());
            spots.extend(bus_spots.current(wall_clock()));
            self.reporter.set_blind_spots("gateway", spots);
            let excess = rejections.excess_essential_requests();
            if excess > reported {
                reported = excess;
                self.reporter.record_step(Err(&PortError::Full {
                    what: "the gateway".into(),
                    retry_after_ms: 2_000,
                }));
            }
        }
    }

    /// Reports success if the gateway is serving but idle. `before` is the request count at the
    /// last check; if it has changed, the new requests have reported their own results.
    fn report_health(&self, before: u64, is_serving: bool) -> u64 {
        let requests = self.requests.load(Ordering::Relaxed);
        if !is_serving {
            self.reporter.record_step(Err(&PortError::Unavailable {
                what: "a listener of the gateway".into(),
                why: "it has ended".into(),
            }));
        } else if requests == before {
            self.reporter.record_step(Ok(()));
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    #[derive(Default)]
    struct RecordingReporter(Mutex<Vec<bool>>);

    impl HealthReporter for RecordingReporter {
        fn record_step(&self, outcome: Result<(), &PortError>) {
            self.0.lock().unwrap().push(outcome.is_ok());
        }
    }

    /// A bus that accepts nothing.
    struct FullBus;

    impl TelemetryIngestor for FullBus {
        async fn ingest(&self, _: Vec<SignalBatch>) -> PortResult<()> {
            Err(PortError::Full {
                what: "the bus".into(),
                retry_after_ms: 1,
            })
        }
    }

    #[tokio::test]
    async fn idle_is_healthy_and_failed_publish_is_not() {
        let gateway = ReportingIngestor {
            ingestor: FullBus,
            reporter: RecordingReporter::default(),
            requests: AtomicU64::new(0),
        };
        let before = gateway.report_health(0, true);
        assert!(gateway.ingest(Vec::new()).await.is_err());
        let before = gateway.report_health(before, true);
        gateway.report_health(before, true);
        gateway.report_health(before, false);
        assert_eq!(
            *gateway.reporter.0.lock().unwrap(),
            [true, false, true, false]
        );
    }
}
