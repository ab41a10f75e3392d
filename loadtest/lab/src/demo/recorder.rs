//! Records the incidents that the demo's mesh publishes, and passes them to the adjudicator with
//! the simulators' ground truth.

use super::layout::DemoLayout;
use crate::adjudicator::{Adjudicator, AgentAutonomyReport};
use crate::history::IncidentHistory;
use picket_coordinator_client::CoordinatorClient;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, PortResult};
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_loadtest::truth::{self, TruthRecord};
use picket_nats::JetStreamBus;
use std::path::PathBuf;

/// Collects all messages about incidents.
pub struct IncidentRecorder {
    adjudicator: Adjudicator<CoordinatorClient>,
    truth_files: Vec<PathBuf>,
    revision: u64,
    history: IncidentHistory,
}

/// Returns the last state of every fault in these files. An incomplete last line is ignored.
pub fn read_ground_truth(files: &[PathBuf]) -> Vec<TruthRecord> {
    let whole = |text: String| {
        text.rfind('\n')
            .map(|end| text[..=end].to_owned())
            .unwrap_or_default()
    };
    let texts = files
        .iter()
        .filter_map(|f| std::fs::read_to_string(f).ok())
        .map(whole);
    texts
        .filter_map(|t| truth::parse_records(&t).ok())
        .flatten()
        .collect()
}

impl IncidentRecorder {
    /// Creates a recorder. If `day_ms` is set, it is the length of a day, and agents are promoted
    /// when they qualify.
    pub fn new(operator: CoordinatorClient, layout: &DemoLayout, day_ms: Option<i64>) -> Self {
        let truth_files = layout
            .simulators
            .keys()
            .map(|c| layout.ground_truth_file(c))
            .collect();
        Self {
            adjudicator: Adjudicator::new(operator, day_ms),
            truth_files,
            revision: 0,
            history: IncidentHistory::default(),
        }
    }

    /// Returns everything that was published about the incidents.
    pub fn into_history(self) -> IncidentHistory {
        self.history
    }

    pub const fn promotions_enabled(&self) -> bool {
        self.adjudicator.promotions_enabled()
    }

    /// Returns each agent's autonomy phase, accuracy and promotions.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub async fn autonomy_reports(&mut self, seed: u64) -> PortResult<Vec<AgentAutonomyReport>> {
        self.adjudicator
            .autonomy_reports(seed, super::EVENT_START)
            .await
    }

    /// Reads new messages and adjudicates the incidents that are due.
    ///
    /// # Errors
    /// Returns an error if the bus or the coordinator does not answer.
    pub async fn poll(&mut self, bus: &JetStreamBus, now: Timestamp) -> PortResult<()> {
        for value in bus
            .latest(IncidentRecord::TOPIC_PREFIX, self.revision)
            .await?
        {
            self.revision = self.revision.max(value.revision);
            // The ground truth does not know what other agents look for, and would call them wrong.
            if let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value)
                && record.incident.agent.is_built_in()
            {
                self.adjudicator.record_incident(&record);
                self.history.add(record, now);
            }
        }
        if !self.adjudicator.has_incident_to_judge(now) {
            return Ok(());
        }
        let truths = read_ground_truth(&self.truth_files);
        // The dashboard shows a judgement only if it is on the bus. A user's earlier one stays.
        for mut grade in self.adjudicator.run(&truths, now).await? {
            let topic = topics::GRADE.at(&grade.incident);
            if topic.get_new(bus, &mut 0).await?.is_none() {
                "the simulated engineer".clone_into(&mut grade.by);
                topics::GRADE.at(&grade.incident).put(bus, &grade).await?;
            }
        }
        Ok(())
    }
}
