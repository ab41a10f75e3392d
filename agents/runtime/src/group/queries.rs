//! Lets the SRE agent answer people's queries about actions.

use super::AgentGroup;
use picket_core::action_query::ActionQuery;
use picket_core::ids::AgentKind;
use picket_core::ports::{Bus, Coordinator, DiagnosticEngine, PortResult, SafetyPolicyEngine};
use picket_core::time::Timestamp;
use picket_core::topics;

/// The others wait for the next step, so that queries cannot hold up detection.
const QUERIES_PER_STEP_MAX: usize = 32;

impl<B: Bus, C: Coordinator, D: DiagnosticEngine, P: SafetyPolicyEngine> AgentGroup<B, C, D, P> {
    pub(super) async fn answer_queries(&mut self, now: Timestamp) -> PortResult<()> {
        let Some(agent) = self
            .agents
            .iter()
            .find(|one| one.profile.kind == AgentKind::Sre)
        else {
            return Ok(());
        };
        let bus = &agent.ports.bus;
        let mut values = bus
            .latest(topics::ACTION_QUERY.prefix, self.query_revision)
            .await?;
        values.sort_by_key(|value| value.revision);
        for value in values.into_iter().take(QUERIES_PER_STEP_MAX) {
            if let Ok(query) = serde_json::from_slice::<ActionQuery>(&value.value)
                // Another replica answers for the other clusters.
                && let Some(view) = self.clusters.get(&query.service.cluster)
                // A new process reads all earlier queries.
                && query.answer(bus, value.revision).await?.is_none()
            {
                let answer = agent.answer_query(&query, view, now);
                topics::ACTION_ANSWER
                    .at(query.key())
                    .put(bus, &answer)
                    .await?;
            }
            self.query_revision = value.revision;
        }
        Ok(())
    }
}
