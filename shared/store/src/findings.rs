//! Stores findings. Each has one row, with its newest state.

use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, json_cell, parse_records, text_cell, variant_name};
use picket_core::finding_record::FindingRecord;
use picket_core::ports::PortResult;

const SELECT_FINDINGS: &str = "
    SELECT body FROM findings WHERE id > $1 AND ($2 = '' OR id = $2) AND is_gone <= $3
    ORDER BY id LIMIT $4";

/// Filters and page of a query for findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct FindingQuery {
    /// Selects only the finding with this id.
    pub id: Option<String>,
    pub with_gone: bool,
    /// The last id on the previous page.
    pub after: String,
}

pub fn finding_row(record: &FindingRecord) -> Vec<Cell> {
    vec![
        text_cell(&record.finding.id),
        Cell::Number(record.first_seen.0),
        Cell::Number(record.updated_at.0),
        Cell::Number(record.gone_at.is_some().into()),
        variant_name(&record.finding.agent),
        text_cell(&record.cluster),
        json_cell(record),
    ]
}

pub async fn list_findings(
    store: &impl SqlBackend,
    query: &FindingQuery,
    max: u32,
) -> PortResult<Vec<FindingRecord>> {
    let cells = [
        text_cell(&query.after),
        text_cell(query.id.as_deref().unwrap_or_default()),
        Cell::Number(query.with_gone.into()),
        Cell::Number(max.into()),
    ];
    parse_records(&store.rows(Statement::new(SELECT_FINDINGS, cells)).await?)
}
