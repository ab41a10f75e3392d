//! The SQL statements for both databases, and the conversion of their parameters and rows.

use crate::decision::{Batch, Decision};
use crate::port::{DecisionQuery, IncidentQuery, Retention, StoredDecision};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A parameter of a statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    Text(String),
    Number(i64),
}

/// A statement with its parameters. SQLite numbers parameters in the order of their first
/// appearance, so `$1` must appear first.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    pub sql: &'static str,
    pub cells: Vec<Cell>,
}

/// The `WHERE` clause prevents an older state from replacing a newer one. It also avoids disk
/// writes that change nothing: after each start, the follower reads the ledger and the bus from the
/// beginning.
const PUT_DECISION: &str = "
    INSERT INTO decisions (id, made_at, changed_at, state, agent, incident, service, body) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)
    ON CONFLICT (id, made_at) DO UPDATE SET changed_at = excluded.changed_at, state = excluded.state, body = excluded.body
    WHERE excluded.changed_at >= decisions.changed_at AND excluded.body <> decisions.body";
const PUT_INCIDENT: &str = "
    INSERT INTO incidents (id, opened_at, updated_at, status, agent, service, body) VALUES ($1, $2, $3, $4, $5, $6, $7)
    ON CONFLICT (id, opened_at) DO UPDATE
        SET updated_at = excluded.updated_at, status = excluded.status, service = excluded.service, body = excluded.body
    WHERE excluded.updated_at >= incidents.updated_at AND excluded.body <> incidents.body";
/// Keeps only the first diagnosis that names the decision, because that one led to it. Later
/// diagnoses were made after the decision.
const PUT_INPUTS: &str = "
    INSERT INTO decision_inputs (decision, incident, seen_at, body) VALUES ($1, $2, $3, $4) ON CONFLICT (decision, incident) DO NOTHING";

/// The inner query applies the limit, so that PostgreSQL looks up incidents only for the rows of
/// one page. If several incidents have the same id, the query selects the last one before the
/// decision. The tolerance of one hour allows for senders whose clocks are ahead.
pub const DECISIONS: &str = "
    SELECT d.body,
        (SELECT i.body FROM decision_inputs i WHERE i.decision = d.id AND i.incident = d.incident),
        (SELECT n.status FROM incidents n WHERE n.id = d.incident AND n.opened_at < d.made_at + 3600000
            ORDER BY n.opened_at DESC LIMIT 1),
        (SELECT n.updated_at FROM incidents n WHERE n.id = d.incident AND n.opened_at < d.made_at + 3600000
            ORDER BY n.opened_at DESC LIMIT 1)
    FROM (
        SELECT id, made_at, incident, body FROM decisions
        WHERE made_at >= $1 AND (made_at, id) < ($2, $3) AND ($4 = '' OR state = $4) AND ($5 = '' OR agent = $5)
        ORDER BY made_at DESC, id DESC LIMIT $6
    ) d
    ORDER BY d.made_at DESC, d.id DESC";
pub const INCIDENTS: &str = "
    SELECT body FROM incidents WHERE updated_at >= $1 AND (opened_at, id) < ($2, $3) AND ($4 = '' OR id = $4)
    ORDER BY opened_at DESC, id DESC LIMIT $5";

/// Maximum number of rows that one `DELETE` statement removes. The limit keeps the statements
/// short, because writes wait for them.
pub const PRUNE_BATCH_SIZE: u64 = 5_000;
pub const PRUNE_DECISIONS: &str = "DELETE FROM decisions WHERE (id, made_at) IN (SELECT id, \
                                   made_at FROM decisions WHERE made_at < $1 LIMIT 5000)";
pub const PRUNE_INPUTS: &str = "
    DELETE FROM decision_inputs
    WHERE (decision, incident) IN (SELECT decision, incident FROM decision_inputs WHERE seen_at < $1 LIMIT 5000)";
pub const PRUNE_INCIDENTS: &str = "DELETE FROM incidents WHERE (id, opened_at) IN (SELECT id, \
                                   opened_at FROM incidents WHERE updated_at < $1 LIMIT 5000)";

pub const VERSION: &str = "SELECT COALESCE(MAX(version), 0) FROM versions";
pub const CREATED: &str = "SELECT MIN(at) FROM versions";
pub const COUNT_DECISIONS: &str = "SELECT COUNT(*), MIN(made_at), MAX(made_at) FROM decisions";
pub const COUNT_INCIDENTS: &str = "SELECT COUNT(*), MIN(opened_at), MAX(opened_at) FROM incidents";
pub const COUNT_DOCUMENTS: &str = "SELECT COUNT(*), MIN(added_at), MAX(added_at) FROM documents";

fn text(value: impl ToString) -> Cell {
    // PostgreSQL rejects the NUL character. Kubernetes names never contain it.
    Cell::Text(value.to_string().replace('\0', ""))
}

/// Returns the JSON name of a unit variant.
fn variant_name(value: &impl Serialize) -> Cell {
    text(
        serde_json::to_value(value)
            .ok()
            .and_then(|value| value.as_str().map(str::to_owned))
            .unwrap_or_default(),
    )
}

fn body(value: &impl Serialize) -> Cell {
    // The text contains no NUL character, because JSON escapes control characters.
    Cell::Text(serde_json::to_string(value).expect("records are plain data"))
}

/// Returns the statements that write a batch.
pub fn writes(batch: &Batch) -> Vec<Statement> {
    let decisions = batch.decisions.iter().map(put_decision);
    decisions
        .chain(batch.incidents.iter().flat_map(put_incident))
        .collect()
}

fn put_decision(d: &Decision) -> Statement {
    let service = &d.proposal.action.service;
    let cells = vec![
        text(&d.id),
        Cell::Number(d.made_at.0),
        Cell::Number(d.changed_at.0),
        variant_name(&d.state),
        variant_name(&d.agent),
        text(&d.incident),
        text(service),
        body(d),
    ];
    Statement {
        sql: PUT_DECISION,
        cells,
    }
}

fn put_incident(record: &IncidentRecord) -> Vec<Statement> {
    let incident = &record.incident;
    let cells = vec![
        text(&incident.id),
        Cell::Number(incident.opened_at.0),
        Cell::Number(incident.updated_at.0),
        variant_name(&incident.status),
        variant_name(&incident.agent),
        text(&incident.service),
        body(record),
    ];
    let inputs = record
        .entry
        .as_ref()
        .zip(record.diagnosis.as_ref())
        .map(|(entry, diagnosis)| Statement {
            sql: PUT_INPUTS,
            cells: vec![
                text(entry),
                text(&incident.id),
                Cell::Number(diagnosis.at.0),
                body(diagnosis),
            ],
        });
    inputs
        .into_iter()
        .chain([Statement {
            sql: PUT_INCIDENT,
            cells,
        }])
        .collect()
}

pub fn decisions(query: &DecisionQuery) -> Statement {
    let (before, id) = query
        .after
        .as_ref()
        .map_or((i64::MAX, ""), |(at, id)| (at.0, id.as_str()));
    let cells = vec![
        Cell::Number(query.since.0),
        Cell::Number(before),
        text(id),
        query.state.as_ref().map_or_else(|| text(""), variant_name),
        query.agent.as_ref().map_or_else(|| text(""), variant_name),
        Cell::Number(query.max.into()),
    ];
    Statement {
        sql: DECISIONS,
        cells,
    }
}

pub fn incidents(query: &IncidentQuery) -> Statement {
    let (before, id) = query
        .after
        .as_ref()
        .map_or((i64::MAX, ""), |(at, id)| (at.0, id.as_str()));
    let only = query.id.as_ref().map_or_else(|| text(""), text);
    let cells = vec![
        Cell::Number(query.since.0),
        Cell::Number(before),
        text(id),
        only,
        Cell::Number(query.max.into()),
    ];
    Statement {
        sql: INCIDENTS,
        cells,
    }
}

/// Returns the statement that removes old rows from each table, and the time in milliseconds before
/// which rows are removed.
pub fn prunes(retention: &Retention, now: Timestamp) -> [(&'static str, i64); 3] {
    let decisions = now.plus_ms(-retention.decisions_ms).0;
    [
        (PRUNE_DECISIONS, decisions),
        (PRUNE_INPUTS, decisions),
        (PRUNE_INCIDENTS, now.plus_ms(-retention.incidents_ms).0),
    ]
}

/// A row of [`DECISIONS`].
pub type DecisionRow = (String, Option<String>, Option<String>, Option<i64>);

pub fn stored_decision(
    (decision, diagnosis, status, changed_at): DecisionRow,
) -> PortResult<StoredDecision> {
    let status: Option<IncidentStatus> = status
        .map(|variant_name| read(&format!("\"{variant_name}\"")))
        .transpose()?;
    Ok(StoredDecision {
        decision: read(&decision)?,
        diagnosis: diagnosis.as_deref().map(read).transpose()?,
        incident: status.zip(changed_at.map(Timestamp)),
    })
}

/// Deserializes a stored record.
pub fn read<T: DeserializeOwned>(body: &str) -> PortResult<T> {
    serde_json::from_str(body).map_err(|error| PortError::Damaged {
        what: "a record of the store".to_owned(),
        why: error.to_string(),
    })
}
