mod alerts;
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
use std::collections::BTreeMap;
use std::sync::Arc;

pub const CLOCK_START: Timestamp = Timestamp(1_700_000_000_000);

/// Starts a gateway on free ports. It accepts one token for live telemetry and one for replayed
/// telemetry.
pub async fn start_gateway<I: TelemetryIngestor + 'static>(
    ingestor: I,
    body_max_bytes: usize,
) -> GatewayHandle {
    picket_tls::install();
    let grant = |cluster: &str, replay| TokenGrant {
        cluster: cluster.into(),
        replay,
        may_alert: true,
    };
    let tokens = BTreeMap::from([
        ("east-token".to_owned(), grant("east", false)),
        ("replay-token".to_owned(), grant("recorded", true)),
    ]);
    let config = GatewayConfig {
        body_max_bytes,
        ..GatewayConfig::local(tokens, RunClock::new(CLOCK_START, 1.0))
    };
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

/// Answers every batch with the same error.
pub struct FailingIngestor(pub PortError);

impl TelemetryIngestor for FailingIngestor {
    async fn ingest(&self, _: Vec<SignalBatch>) -> PortResult<()> {
        Err(self.0.clone())
    }
}
