//! The tables of the schema, and how a row is written to each.

use crate::sql::{Cell, parameter_list};

/// A table of the schema.
pub struct Table {
    pub name: &'static str,
    /// All columns, separated by commas. Those of the primary key are the first.
    pub columns: &'static str,
    /// Number of columns in the primary key.
    pub keys: usize,
    /// The SQL condition under which a new row (`excluded`) replaces a stored row (`known`) with
    /// the same key. With `None`, stored rows are never replaced.
    replaces: Option<&'static str>,
}

/// Rows for one table, with all of its columns.
pub type TableRows = (&'static Table, Vec<Vec<Cell>>);

impl Table {
    const fn new(name: &'static str, keys: usize, columns: &'static str) -> Self {
        Self {
            name,
            columns,
            keys,
            replaces: None,
        }
    }

    const fn replaced_if(self, condition: &'static str) -> Self {
        Self {
            replaces: Some(condition),
            ..self
        }
    }

    /// Defines a table of metric summaries. On a key conflict, the row with the higher count is
    /// kept, because an agent that restarts during an interval has seen only part of it.
    const fn for_metric_summaries(name: &'static str) -> Self {
        Self::new(name, 2, "at, series, count, sum, min, max, sketch")
            .replaced_if("excluded.count > known.count")
    }

    pub fn key_columns(&self) -> Vec<&'static str> {
        self.columns.split(", ").take(self.keys).collect()
    }

    /// Returns the statement that writes the rows of the query `source`.
    pub fn upsert_from_query_sql(&self, source: &str) -> String {
        let Self { name, columns, .. } = self;
        let action = self.replaces.map_or("NOTHING".to_owned(), |condition| {
            let others = columns.split(", ").skip(self.keys);
            let set: Vec<_> = others.map(|c| format!("{c} = excluded.{c}")).collect();
            format!("UPDATE SET {} WHERE {condition}", set.join(", "))
        });
        let key = self.key_columns().join(", ");
        format!("INSERT INTO {name} AS known ({columns}) {source} ON CONFLICT ({key}) DO {action}")
    }

    /// Returns the statement that writes one row from its parameters.
    pub fn upsert_row_sql(&self) -> String {
        let parameters = parameter_list(self.columns.split(", ").count());
        self.upsert_from_query_sql(&format!("VALUES ({parameters})"))
    }
}

/// A row is replaced only if its body has changed. This avoids needless disk writes after each
/// start, when the whole ledger and bus are read again.
pub const DECISIONS: Table = Table::new(
    "decisions",
    2,
    "id, made_at, changed_at, state, agent, incident, service, body",
)
.replaced_if("excluded.changed_at >= known.changed_at AND excluded.body <> known.body");
/// Stores the diagnosis that led to each decision. Later diagnoses that refer to the same decision
/// do not replace it.
pub const DECISION_INPUTS: Table =
    Table::new("decision_inputs", 2, "decision, incident, seen_at, body");
pub const INCIDENTS: Table = Table::new(
    "incidents",
    2,
    "id, opened_at, updated_at, status, agent, service, body",
)
.replaced_if("excluded.updated_at >= known.updated_at AND excluded.body <> known.body");
/// Lists an incident for each namespace in it other than that of its first workload.
pub const INCIDENT_TEAMS: Table = Table::new(
    "incident_teams",
    3,
    "opened_at, id, team, updated_at, status, agent, service",
)
.replaced_if("excluded.updated_at >= known.updated_at");
/// An agent that lost its findings reports them as new until it has read them from the store. That
/// must not erase the age and the acceptance of a finding that still exists.
pub const FINDINGS: Table = Table::new(
    "findings",
    1,
    "id, first_seen, updated_at, is_gone, agent, cluster, body",
)
.replaced_if(
    "excluded.updated_at >= known.updated_at AND excluded.body <> known.body
     AND (excluded.first_seen <= known.first_seen OR known.is_gone + excluded.is_gone > 0)",
);
pub const GRADES: Table = Table::new("grades", 2, "incident, at, correct, body");
/// The key uses the hash instead of the sequence number, because an actuator on a new disk numbers
/// its records from 1 again.
pub const AUDIT: Table = Table::new("audit", 2, "at, hash, cluster, seq, body");
pub const BASELINES: Table =
    Table::new("baselines", 2, "agent, service, at, body").replaced_if("excluded.at >= known.at");
pub const SERIES: Table = Table::new("series", 1, "id, service, name, used_until")
    .replaced_if("excluded.used_until > known.used_until");
pub const METRIC_SUMMARIES_1M: Table = Table::for_metric_summaries("measures_1m");
pub const METRIC_SUMMARIES_10M: Table = Table::for_metric_summaries("measures_10m");
pub const METRIC_SUMMARIES_60M: Table = Table::for_metric_summaries("measures_60m");
/// The ten-minute and hourly intervals that need another roll-up, with one row for each write that
/// changed them.
pub const STALE_INTERVALS: Table = Table::new("stale_steps", 3, "minutes, at, write_id");
pub const INCIDENT_CURVES: Table = Table::new(
    "incident_curves",
    2,
    "incident, opened_at, updated_at, body",
)
.replaced_if("excluded.body <> known.body");
/// The commands of users.
pub const ACTIVITY: Table = Table::new("activity", 2, "at, id, body");
pub const TRACK_RECORDS: Table = Table::new("track_records", 2, "agent, at, body");
pub const POD_EVIDENCE: Table = Table::new("pod_evidence", 2, "incident, entry, at, body")
    .replaced_if("excluded.at > known.at");
pub const POST_MORTEMS: Table = Table::new(
    "post_mortems",
    2,
    "incident, opened_at, at, agent, service, body",
)
.replaced_if("excluded.body <> known.body");
pub const INVESTIGATIONS: Table = Table::new(
    "investigations",
    2,
    "incident, started_at, model, is_concluded, services, body",
)
.replaced_if("excluded.is_concluded >= known.is_concluded AND excluded.body <> known.body");
pub const CONCLUSION_MARKS: Table =
    Table::new("conclusion_marks", 2, "incident, started_at, correct, body")
        .replaced_if("excluded.body <> known.body");
pub const DELIVERIES: Table = Table::new("deliveries", 2, "at, sender, body");
/// What the report and searches need of each incident, whose whole records would take seconds to
/// read. `worded_by` is the release that chose the `words`.
pub const INCIDENT_SUMMARIES: Table = Table::new(
    "incident_summaries",
    2,
    "opened_at, id, updated_at, body, worded_by, words",
)
.replaced_if(
    "excluded.updated_at >= known.updated_at
     AND (excluded.body, excluded.worded_by, excluded.words)
        <> (known.body, known.worded_by, known.words)",
);

/// All tables but the one of migrations. A test compares them with the schema.
pub const TABLES: [Table; 26] = [
    DECISIONS,
    DECISION_INPUTS,
    INCIDENTS,
    Table::new("passages", 2, "document, number, body"),
    Table::new("embeddings", 2, "document, number, dimension, embedding"),
    Table::new("document_words", 2, "word, document, count"),
    // Copied after the passages, embeddings and words, so that a search during a copy never indexes
    // an incomplete document.
    Table::new("documents", 1, "id, added_at, body"),
    GRADES,
    AUDIT,
    BASELINES,
    SERIES,
    METRIC_SUMMARIES_1M,
    METRIC_SUMMARIES_10M,
    METRIC_SUMMARIES_60M,
    STALE_INTERVALS,
    FINDINGS,
    INCIDENT_CURVES,
    ACTIVITY,
    TRACK_RECORDS,
    POD_EVIDENCE,
    POST_MORTEMS,
    INVESTIGATIONS,
    CONCLUSION_MARKS,
    DELIVERIES,
    INCIDENT_SUMMARIES,
    INCIDENT_TEAMS,
];
