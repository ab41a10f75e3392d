//! Stores an agent's accuracy whenever it changes. The coordinator keeps only the present figures.

use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, json_cell, parse_records, text_cell};
use picket_core::coordination::PhaseView;
use picket_core::ids::AgentKind;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Reads one point for each of at most 200 equal parts of the time range.
const SELECT_POINTS: &str = "
    SELECT body FROM track_records WHERE agent = $1 AND at IN (
        SELECT MAX(at) FROM track_records WHERE agent = $1 AND at >= $2 GROUP BY at / $3
    ) ORDER BY at";
const POINTS_MAX: i64 = 200;

/// The coordinator's figures for an agent at one time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TrackRecordPoint {
    pub agent: AgentKind,
    pub at: Timestamp,
    pub episodes: u32,
    pub accuracy: f64,
    pub low: f64,
    pub high: f64,
}

impl TrackRecordPoint {
    /// Returns `None` if no diagnosis of the agent was judged.
    #[must_use]
    pub fn from_phase(agent: AgentKind, view: &PhaseView, at: Timestamp) -> Option<Self> {
        Some(Self {
            agent,
            at,
            episodes: view.state.episodes,
            accuracy: view.gate.accuracy?,
            low: view.gate.accuracy_low,
            high: view.gate.accuracy_high,
        })
    }

    pub(crate) fn to_row(&self) -> Vec<Cell> {
        vec![
            text_cell(self.agent),
            Cell::Number(self.at.0),
            json_cell(self),
        ]
    }
}

pub async fn list_points(
    store: &impl SqlBackend,
    agent: AgentKind,
    since: Timestamp,
    now: Timestamp,
) -> PortResult<Vec<TrackRecordPoint>> {
    let step_ms = (now.since_ms(since) / POINTS_MAX).max(1);
    let cells = [
        text_cell(agent),
        Cell::Number(since.0),
        Cell::Number(step_ms),
    ];
    parse_records(&store.rows(Statement::new(SELECT_POINTS, cells)).await?)
}
