//! Advances the simulated cluster and publishes its telemetry, sometimes late, twice or not at all.

use crate::site::SimClusterEnvironment;
use picket_coordinator_simulation::client::Client;
use picket_coordinator_simulation::{SimEvent, World, executor};
use picket_core::action::Digest;
use picket_core::ports::Bus as _;
use picket_core::signal::SignalBatch;
use picket_core::time::Timestamp;
use picket_loadtest::SimCluster;
use picket_otlp::{
    normalise_falco, normalise_logs, normalise_metrics, normalise_samples, normalise_traces,
};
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
        let due = due_batches(&mut site.cluster(), World::wall_time());
        for batch in due.unwrap_or_default() {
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

/// Advances the cluster towards `now`, and returns its telemetry as the gateway would publish it.
/// Returns `None` if none is due.
pub fn due_batches(cluster: &mut SimCluster, now: Timestamp) -> Option<Vec<SignalBatch>> {
    cluster.advance_until_telemetry_due(now);
    if !cluster.telemetry_is_due() {
        return None;
    }
    let telemetry = cluster.export_telemetry();
    let name = cluster.name();
    let mut batches = normalise_metrics(&telemetry.metrics, name, now).0;
    batches.extend(normalise_traces(&telemetry.traces, name, now).0);
    batches.extend(normalise_logs(&telemetry.logs, name, now).0);
    batches.extend(normalise_samples(telemetry.samples, name));
    for event in &telemetry.falco {
        let found = normalise_falco(event.to_string().as_bytes(), name, now);
        batches.extend(found.expect("the simulator writes valid events"));
    }
    Some(batches)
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
