//! Runs the investigations of the configured model beside the agents.

#[cfg(test)]
mod tests;

use super::tool_sources::BusSources;
use crate::setup::search_models::build_compressor;
use crate::setup::wiring::Wiring;
use picket_core::ids::{AgentKind, ClusterName, Principal};
use picket_core::ports::HealthReporter;
use picket_diagnosis::Retriever;
use picket_investigation::Investigations;
use picket_models::HttpModel;
use picket_nats::JetStreamBus;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Time between two steps, on the mesh's clock.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) type Desk = Investigations<HttpModel, JetStreamBus>;

/// What the agents' loop has last learned.
#[derive(Clone, Default)]
pub(super) struct Duty {
    /// The clusters of this replica.
    pub clusters: Vec<ClusterName>,
    /// The policy's `allow_suggestions`.
    pub may_suggest: bool,
}

/// A replay gets none, because the tools read live data.
pub(super) fn models(
    wiring: &Wiring,
    bus: &JetStreamBus,
    replay: bool,
) -> anyhow::Result<Vec<HttpModel>> {
    if replay {
        return Ok(Vec::new());
    }
    crate::setup::models::build_models(&wiring.config, bus, |name| std::env::var(name).ok())
}

pub(super) fn desk(
    wiring: &Wiring,
    kinds: &[AgentKind],
    models: Vec<HttpModel>,
    bus: &JetStreamBus,
    retriever: Arc<Retriever>,
) -> anyhow::Result<Desk> {
    let mut sources = BusSources::new(bus.clone(), wiring.clock_fn());
    if kinds.contains(&AgentKind::Sre) {
        let coordinator = wiring.coordinator_client(&Principal::Agent(AgentKind::Sre))?;
        sources = sources.with_coordinator(coordinator);
    }
    let config = &wiring.config;
    let compressor = (!models.is_empty()).then(|| build_compressor(&config.diagnostics.rag));
    Ok(picket_assembly::investigations(
        config,
        kinds,
        models,
        bus.clone(),
        Arc::new(sources),
        retriever,
        compressor.transpose()?.flatten(),
    ))
}

/// Returns at once if there is no model, and otherwise never.
pub(super) async fn run(
    mut desk: Desk,
    duty: watch::Receiver<Duty>,
    speed: f64,
    reporter: Arc<impl HealthReporter>,
) {
    while desk.has_model() {
        tokio::time::sleep(INTERVAL.div_f64(speed)).await;
        let duty = duty.borrow().clone();
        if let Err(error) = desk.step(&duty.clusters, duty.may_suggest).await {
            tracing::warn!(%error, "failed to follow the incidents for the model; retrying");
        }
        reporter.set_blind_spots("models", desk.blind_spots());
    }
}
