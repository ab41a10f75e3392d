//! Gives the dashboard the model that answers questions.

use futures::future::BoxFuture;
use picket_core::config::{Config, Span};
use picket_core::investigation::Investigation;
use picket_dashboard_server::{ANSWER_TIME_MAX, QuestionModel};
use picket_investigation::{Investigator, Scope, Sources, Task, investigate};
use picket_models::HttpModel;
use picket_nats::JetStreamBus;
use std::sync::Arc;

struct ConfiguredModel(Investigator<HttpModel>);

impl QuestionModel for ConfiguredModel {
    fn answer<'a>(
        &'a self,
        sources: &'a dyn Sources,
        scope: &'a Scope,
        question: &'a str,
    ) -> BoxFuture<'a, Investigation> {
        let task = Task::question(format!("question-{:016x}", rand::random::<u64>()), question);
        Box::pin(async move { investigate(&self.0, sources, scope, &task, |_, _| ()).await })
    }
}

/// A key that only the agents can read must not keep the dashboard from starting.
pub(super) fn model(config: &Config, bus: &JetStreamBus) -> Option<Arc<dyn QuestionModel>> {
    let mut limits = config.diagnostics.investigation.clone();
    if !limits.enabled {
        return None;
    }
    limits.deadline = limits
        .deadline
        .min(Span::from_ms(ANSWER_TIME_MAX.as_millis() as i64));
    let models = crate::setup::models::build_models(config, bus, |name| std::env::var(name).ok())
        .inspect_err(|error| tracing::warn!("questions get only a search: {error:#}"));
    Some(Arc::new(ConfiguredModel(Investigator {
        model: models.ok()?.into_iter().next()?,
        limits,
        output_tokens_max: config.diagnostics.models.max_output_tokens,
    })))
}
