//! Records what the demo's mesh publishes about incidents, and lets the judge compare it with the
//! ground truth of the simulators.

use super::layout::Layout;
use crate::history::History;
use crate::judge::{Earned, Judge};
use picket_adapters::nats::JetStreamBus;
use picket_coordinator_client::CoordinatorClient;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Bus as _, PortResult};
use picket_core::time::Timestamp;
use picket_loadtest::truth::{self, TruthRecord};
use std::path::PathBuf;

/// Collects all messages about incidents.
pub struct Witness {
    judge: Judge<CoordinatorClient>,
    truth_files: Vec<PathBuf>,
    revision: u64,
    history: History,
}

/// Returns the last state of every fault in these files. An incomplete last line is ignored.
pub fn read_truth(files: &[PathBuf]) -> Vec<TruthRecord> {
    let whole = |text: String| text.rfind('\n').map(|end| text[..=end].to_owned()).unwrap_or_default();
    let texts = files.iter().filter_map(|f| std::fs::read_to_string(f).ok()).map(whole);
    texts.filter_map(|t| truth::read(&t).ok()).flatten().collect()
}

impl Witness {
    /// Creates a witness. With `day_ms`, agents are promoted when they have earned it, and a day
    /// has this length.
    pub fn new(operator: CoordinatorClient, layout: &Layout, day_ms: Option<i64>) -> Self {
        let truth_files = layout.simulators.keys().map(|c| layout.truth_file(c)).collect();
        Self { judge: Judge::new(operator, day_ms), truth_files, revision: 0, history: History::default() }
    }

    /// Returns everything that was published about the incidents.
    pub fn into_history(self) -> History {
        self.history
    }

    /// Returns true if agents earn their phases in this run.
    pub const fn promotes(&self) -> bool {
        self.judge.promotes()
    }

    /// Returns what each agent has earned.
    ///
    /// # Errors
    /// Returns an error if the coordinator does not answer.
    pub async fn earned(&mut self, seed: u64) -> PortResult<Vec<Earned>> {
        self.judge.earned(seed, super::EVENT_START).await
    }

    /// Reads new messages, and lets the judge decide on the incidents that are due.
    ///
    /// # Errors
    /// Returns an error if the bus or the coordinator does not answer.
    pub async fn look(&mut self, bus: &JetStreamBus, now: Timestamp) -> PortResult<()> {
        for value in bus.latest(IncidentRecord::TOPIC_PREFIX, self.revision).await? {
            self.revision = self.revision.max(value.revision);
            if let Ok(record) = serde_json::from_slice::<IncidentRecord>(&value.value) {
                self.judge.hear(&record);
                self.history.take(record, now);
            }
        }
        if !self.judge.has_due(now) {
            return Ok(());
        }
        self.judge.sit(&read_truth(&self.truth_files), now).await
    }
}
