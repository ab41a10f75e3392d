//! Collects what the mesh published and did, and scores it against the ground truth.

use super::layout::DemoLayout;
use super::recorder::{IncidentRecorder, read_ground_truth};
use crate::adjudicator::AgentAutonomyReport;
use picket::setup::wiring::Wiring;
use picket_coordinator_client::CoordinatorClient;
use picket_core::invariants::Invariant;
use picket_core::ports::Coordinator as _;
use picket_loadtest::report::{self, Observations, Report};
use picket_loadtest::scenario::Scenario;
use picket_sqlite::SqliteAuditLog;

/// Maximum number of finished ledger entries to read. No demo run creates this many.
const ENTRIES_MAX: usize = 1000;

/// The report of a demo run.
#[derive(Clone, Debug, serde::Serialize)]
pub struct DemoReport {
    /// The seed. The same seed produces the same faults.
    pub seed: u64,
    pub scenario: String,
    /// The score against the ground truth.
    #[serde(flatten)]
    pub score: Report,
    /// The autonomy phase that each agent reached by promotion. Omitted if the demo set the phases
    /// at the start.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earned: Vec<AgentAutonomyReport>,
}

/// Creates the report at the end of a run.
///
/// # Errors
/// Returns an error if the coordinator or an audit log cannot be read.
pub async fn build_report(
    wiring: &Wiring,
    layout: &DemoLayout,
    operator: &CoordinatorClient,
    scenario: Scenario,
    seed: u64,
    mut recorder: IncidentRecorder,
) -> anyhow::Result<DemoReport> {
    let mut violations = operator.status().await?.violations;
    for cluster in layout.simulators.keys() {
        let file = wiring
            .ensure_data_dir("audit")?
            .join(picket::roles::actuator::audit_log_file_name(cluster));
        if file.exists() && SqliteAuditLog::open(file).await?.verify().await.is_err() {
            *violations.entry(Invariant::I8).or_default() += 1;
        }
    }
    let earned = if recorder.promotions_enabled() {
        recorder.autonomy_reports(seed).await?
    } else {
        Vec::new()
    };
    let history = recorder.into_history();
    let truth_files: Vec<_> = layout
        .simulators
        .keys()
        .map(|c| layout.ground_truth_file(c))
        .collect();
    let (truths, ledger) = (
        read_ground_truth(&truth_files),
        operator.entries(ENTRIES_MAX).await?,
    );
    // The trace is stored next to the logs. It helps to explain the score.
    std::fs::write(
        layout.dir.join("trace.txt"),
        history.format_trace(super::EVENT_START, &truths, &ledger),
    )?;
    let (incidents, diagnoses) = history.into_parts();
    let observations = Observations {
        incidents,
        diagnoses,
        ledger,
        violations,
    };
    Ok(DemoReport {
        seed,
        scenario: scenario.as_str().to_owned(),
        score: report::score_run(&truths, &observations),
        earned,
    })
}
