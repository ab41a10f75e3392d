mod alerts;
mod client;
mod falco;
mod flood;
mod flows;
mod grpc;
mod http;
mod normalise;
mod redaction;
mod remote_write;
mod remote_write_2;
mod requests;
mod tls;
mod unpacking;
mod webhooks;

use super::{BusIngestor, GatewayConfig, GatewayHandle, TokenGrant, serve};
use picket_adapters::clock::RunClock;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::ports::{Bus, PortError, PortResult, Subscription, TelemetryIngestor};
use picket_core::signal::{Signal, SignalBatch};
use picket_core::time::Timestamp;
use std::sync::Arc;

pub const CLOCK_START: Timestamp = Timestamp(1_700_000_000_000);

pub fn east_grant() -> TokenGrant {
    TokenGrant {
        cluster: "east".into(),
        replay: false,
        may_alert: true,
    }
}

/// Returns the settings of a gateway on free ports that takes `token` for the cluster `east`.
pub fn config_with(token: &str) -> GatewayConfig {
    let tokens = [(token.to_owned(), east_grant())].into();
    GatewayConfig::local(tokens, RunClock::new(CLOCK_START, 1.0))
}

pub async fn serve_on_bus(config: GatewayConfig) -> (GatewayHandle, Arc<InMemoryBus>) {
    picket_tls::install();
    let bus = Arc::new(InMemoryBus::default());
    let ingestor = Arc::new(BusIngestor::new(Arc::clone(&bus), 64));
    (serve(config, ingestor).await.unwrap(), bus)
}

/// Starts a gateway on free ports. It accepts one token for live telemetry and one for replayed
/// telemetry.
pub async fn start_gateway<I: TelemetryIngestor + 'static>(
    ingestor: I,
    body_max_bytes: usize,
) -> GatewayHandle {
    picket_tls::install();
    let mut config = config_with("east-token");
    config.body_max_bytes = body_max_bytes;
    let replay = TokenGrant {
        cluster: "recorded".into(),
        replay: true,
        may_alert: true,
    };
    config.tokens.insert("replay-token".to_owned(), replay);
    serve(config, Arc::new(ingestor)).await.unwrap()
}

pub async fn start_gateway_on_bus() -> (GatewayHandle, Arc<InMemoryBus>) {
    let bus = Arc::new(InMemoryBus::default());
    (
        start_gateway(BusIngestor::new(Arc::clone(&bus), 64), 1 << 20).await,
        bus,
    )
}

pub async fn published_batches(bus: &InMemoryBus, filter: &str) -> Vec<SignalBatch> {
    let from = Subscription {
        durable: filter.to_owned(),
        filter: filter.to_owned(),
    };
    bus.pull(&from, 1_000, 0)
        .await
        .unwrap()
        .into_iter()
        .map(|delivery| Arc::unwrap_or_clone(delivery.batch().unwrap()))
        .collect()
}

pub async fn published_signals(bus: &InMemoryBus, filter: &str) -> Vec<Signal> {
    published_batches(bus, filter)
        .await
        .into_iter()
        .flat_map(|batch| batch.signals)
        .collect()
}

pub fn compress_zstd(bytes: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
}

pub fn compress_snappy(bytes: &[u8]) -> Vec<u8> {
    snap::raw::Encoder::new().compress_vec(bytes).unwrap()
}

/// Starts a gateway whose bus asks for a retry after 2.5 seconds.
pub async fn start_gateway_on_full_bus() -> GatewayHandle {
    let full = PortError::Full {
        what: "the bus".into(),
        retry_after_ms: 2_500,
    };
    start_gateway(FailingIngestor(full), 1 << 20).await
}

/// Answers every batch with the same error.
pub struct FailingIngestor(pub PortError);

impl TelemetryIngestor for FailingIngestor {
    async fn ingest(&self, _: Vec<SignalBatch>) -> PortResult<()> {
        Err(self.0.clone())
    }
}
