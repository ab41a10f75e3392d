//! Runs the agents' investigations in the background.

use crate::roles::agent::tool_sources::BusSources;
use crate::setup::wiring::Wiring;
use picket_core::ports::ModelClient as _;
use picket_diagnosis::investigating::StartInvestigation;
use picket_investigation::{Investigator, Scope, Task, investigate};
use picket_models::HttpModel;
use picket_nats::JetStreamBus;
use std::sync::Arc;

/// Returns an investigator for each of the `models`, unless investigations are switched off.
pub(super) fn investigators(
    wiring: &Wiring,
    bus: &JetStreamBus,
    models: &[HttpModel],
) -> Vec<StartInvestigation> {
    let settings = &wiring.config.diagnostics;
    if !settings.investigation.enabled {
        return Vec::new();
    }
    let mut models = models.to_vec();
    // A model that agrees with itself is no second opinion.
    models.dedup_by(|second, first| second.model() == first.model());
    let starter = |model| -> StartInvestigation {
        let investigator = Investigator {
            model,
            limits: settings.investigation.clone(),
            output_tokens_max: settings.models.max_output_tokens,
        };
        let sources = BusSources::new(bus.clone(), wiring.clock_fn());
        let shared: Arc<(Investigator<HttpModel>, _)> = Arc::new((investigator, sources));
        Box::new(move |incident, causes, progress| {
            let (scope, task) = (
                Scope::of_incident(incident),
                Task::incident(incident, causes),
            );
            let shared = shared.clone();
            tokio::spawn(async move {
                let (investigator, sources) = &*shared;
                investigate(investigator, sources, &scope, &task, |now| {
                    progress.report(now)
                })
                .await;
            });
        })
    };
    models.into_iter().map(starter).collect()
}
