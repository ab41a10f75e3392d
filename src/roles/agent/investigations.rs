//! Runs the agents' investigations in the background.

use super::suggestions::Switch;
use crate::roles::agent::tool_sources::BusSources;
use crate::setup::wiring::Wiring;
use picket_core::ports::ModelClient as _;
use picket_diagnosis::investigating::StartInvestigation;
use picket_investigation::{Investigator, Reach, Scope, Task, investigate};
use picket_models::HttpModel;

use std::sync::Arc;

/// Returns an investigator for each of the `models`, unless investigations are switched off.
pub(super) fn investigators(
    wiring: &Wiring,
    sources: &BusSources,
    models: &[HttpModel],
    switch: &Switch,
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
        let (sources, switch) = (sources.clone(), switch.clone());
        let shared: Arc<(Investigator<HttpModel>, _)> = Arc::new((investigator, sources));
        Box::new(move |incident, causes, progress| {
            let mut scope = Scope::of_incident(incident);
            let mut task = Task::incident(incident, causes);
            if switch.is_on() {
                (scope, task) = (scope.with_reach(Reach::Options), task.with_action());
            }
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
