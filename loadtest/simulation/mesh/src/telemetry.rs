//! Advances the simulated cluster and publishes its telemetry, sometimes late, twice or not at all.

use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::{SimEvent, World, executor};
use picket_core::action::Digest;
use picket_core::ports::Bus as _;
use picket_core::signal::SignalBatch;
use picket_otlp::{normalise_falco, normalise_logs, normalise_metrics, normalise_traces};
use rand::RngExt as _;
use std::sync::Arc;

const PUBLISH_INTERVAL_MS: u64 = 1_000;

pub async fn run(mut client: Client, site: Arc<SimClusterEnvironment>) {
    let world = client.world().clone();
    let mut late: Vec<(u64, SignalBatch)> = Vec::new();
    let mut published = 0_u64;
    while !world.callers_must_finish() {
        executor::sleep_ms(PUBLISH_INTERVAL_MS).await;
        let mut arrived = Vec::new();
        for batch in next_batches(&site) {
            let fate = if world.history().healed_ms.is_some() {
                99
            } else {
                client.rng.random_range(0..100)
            };
            match fate {
                0..2 => world.history().count_event(SimEvent::TelemetryLost),
                2..5 => {
                    world.history().count_event(SimEvent::TelemetryLate);
                    late.push((
                        executor::elapsed_ms() + client.rng.random_range(2_000..30_000),
                        batch,
                    ));
                }
                5..8 => {
                    world.history().count_event(SimEvent::TelemetryDoubled);
                    // Published with a new key, so the bus does not remove the duplicate. This
                    // happens when a second exporter sends the same points.
                    arrived.extend([batch.clone(), batch]);
                }
                _ => arrived.push(batch),
            }
        }
        late.retain(|(due_ms, batch)| {
            let waits = *due_ms > executor::elapsed_ms();
            if !waits {
                arrived.push(batch.clone());
            }
            waits
        });
        for batch in arrived {
            published += 1;
            publish(&world, &site, &batch, published).await;
        }
    }
}

fn next_batches(site: &SimClusterEnvironment) -> Vec<SignalBatch> {
    let (name, now) = (&site.name, World::wall_time());
    let telemetry = {
        let mut cluster = site.cluster();
        cluster.advance_until_telemetry_due(now);
        if !cluster.telemetry_is_due() {
            return Vec::new();
        }
        cluster.export_telemetry()
    };
    let mut batches = normalise_metrics(&telemetry.metrics, name, now).0;
    batches.extend(normalise_traces(&telemetry.traces, name, now).0);
    batches.extend(normalise_logs(&telemetry.logs, name, now).0);
    for event in &telemetry.falco {
        batches.extend(
            serde_json::to_vec(event)
                .ok()
                .and_then(|bytes| normalise_falco(&bytes, name, now).ok())
                .unwrap_or_default(),
        );
    }
    batches
}

async fn publish(world: &World, site: &SimClusterEnvironment, batch: &SignalBatch, number: u64) {
    if let Err(error) = site
        .bus
        .publish(batch, &Digest::of(&number.to_be_bytes()))
        .await
    {
        world.trace(format_args!("failed to publish a batch: {error}"));
    }
}
