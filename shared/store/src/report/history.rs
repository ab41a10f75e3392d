//! Reads the records of a period, for all teams.

use crate::backend::SqlBackend;
use crate::migrations::SELECT_START_OF_DELIVERIES;
use crate::search::{STORED_WORDS_SQL, WORDED_BY, distinct_words};
use crate::sql::{Cell, Statement, damaged_store_error, json_cell, text_cell};
use crate::tables::INCIDENT_SUMMARIES;
use picket_core::access::Activity;
use picket_core::action::Action;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, EntryId, IncidentId, ServiceId};
use picket_core::incident::IncidentStatus;
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::outcome::Outcome;
use picket_core::pages::PageDelivery;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Keeps each statement short, because other queries wait for it.
const ROWS_PER_STATEMENT: usize = 1_000;
/// The states of an action that has changed a cluster, or may have.
const APPLIED_STATES: &str = "'observing', 'inconclusive', 'undoing', 'indeterminate', 'undo_failed', 'settled', 'rolled_back'";

#[derive(Serialize, Deserialize)]
pub struct IncidentSummary {
    pub id: IncidentId,
    pub agent: AgentKind,
    pub service: ServiceId,
    pub opened_at: Timestamp,
    pub is_open: bool,
    pub is_episode: bool,
    pub merged_into: Option<IncidentId>,
    /// From the first symptom until Picket saw the workload work again.
    pub recovery_ms: Option<i64>,
}

/// The fields of a [`crate::Decision`] that the report needs.
#[derive(Deserialize)]
pub struct AppliedAction {
    pub id: EntryId,
    pub made_at: Timestamp,
    pub agent: AgentKind,
    pub state: EntryState,
    pub undoes: Option<EntryId>,
    pub proposal: Proposed,
    pub outcome: Option<Outcome>,
}

#[derive(Deserialize)]
pub struct Proposed {
    pub action: Action,
    pub monthly_saving_usd: Option<f64>,
}

/// The lists with a time are oldest first.
pub struct History {
    pub incidents: Vec<IncidentSummary>,
    /// Also those after the period, which can show the loss of one in it.
    pub deliveries: Vec<PageDelivery>,
    pub commands: Vec<Activity>,
    pub actions: Vec<AppliedAction>,
    pub findings: Vec<FindingRecord>,
    pub known_since: Timestamp,
    /// Set if the store is older than its records of pages.
    pub pages_known_since: Option<Timestamp>,
    pub is_behind: bool,
}

pub fn summary_row(record: &IncidentRecord) -> Vec<Cell> {
    let incident = &record.incident;
    let is_open = incident.status == IncidentStatus::Open;
    let summary = IncidentSummary {
        id: incident.id.clone(),
        agent: incident.agent,
        service: record.owner().clone(),
        opened_at: incident.opened_at,
        is_open,
        is_episode: incident.is_episode(),
        merged_into: incident.merged_into.clone(),
        recovery_ms: (record.has_recovered && !is_open).then(|| incident.lasted_ms()),
    };
    vec![
        Cell::Number(incident.opened_at.0),
        text_cell(&incident.id),
        Cell::Number(incident.updated_at.0),
        json_cell(&summary),
        text_cell(WORDED_BY),
        text_cell(distinct_words(record)),
    ]
}

pub fn delivery_row(delivery: &PageDelivery) -> Vec<Cell> {
    vec![
        Cell::Number(delivery.at.0),
        text_cell(&delivery.sender),
        json_cell(delivery),
    ]
}

/// Reads a table in steps, in the order of the columns `key`, for which it needs an index.
struct Cursor {
    sql: String,
    /// `None` at the end.
    after: Option<Vec<Cell>>,
}

impl Cursor {
    fn new(table: &str, key: &str, condition: &str, after: Vec<Cell>) -> Self {
        let parameters = crate::sql::parameter_list(after.len());
        Self {
            sql: format!(
                "SELECT body, {key} FROM {table} WHERE ({key}) > ({parameters}) AND ({condition})
                 ORDER BY {key} LIMIT {ROWS_PER_STATEMENT}"
            ),
            after: Some(after),
        }
    }

    async fn next<T: DeserializeOwned>(
        &mut self,
        store: &impl SqlBackend,
    ) -> PortResult<Option<Vec<T>>> {
        let Some(after) = self.after.take() else {
            return Ok(None);
        };
        let rows = store.rows(Statement::new(self.sql.clone(), after)).await?;
        self.after = rows
            .get(ROWS_PER_STATEMENT - 1)
            .map(|row| row[1..].to_vec());
        crate::sql::parse_records(&rows).map(Some)
    }

    async fn all<T: DeserializeOwned>(mut self, store: &impl SqlBackend) -> PortResult<Vec<T>> {
        let mut all = Vec::new();
        while let Some(records) = self.next::<T>(store).await? {
            all.extend(records);
        }
        Ok(all)
    }
}

/// Writes the summaries of the incidents that an earlier release has stored.
pub async fn summarise_older(store: &impl SqlBackend, opened_since: Timestamp) -> PortResult<()> {
    let lacks_summary = format!("{STORED_WORDS_SQL} IS NULL");
    let start = vec![Cell::Number(opened_since.0), text_cell("")];
    let mut older = Cursor::new("incidents", "opened_at, id", &lacks_summary, start);
    while let Some(records) = older.next::<IncidentRecord>(store).await? {
        if !records.is_empty() {
            let rows = records.iter().map(summary_row).collect();
            store.put(vec![(&INCIDENT_SUMMARIES, rows)]).await?;
        }
    }
    Ok(())
}

pub async fn read(
    store: &impl SqlBackend,
    period: &RangeInclusive<Timestamp>,
) -> PortResult<History> {
    let (from, until) = (period.start().0, period.end().0);
    let by_time = |table: &str, key: &str, condition: &str| {
        Cursor::new(
            table,
            key,
            condition,
            vec![Cell::Number(from), text_cell("")],
        )
    };
    let is_opened = format!("opened_at <= {until}");

    summarise_older(store, *period.start()).await?;

    // `|| ''` keeps SQLite from the index by state, which is in another order.
    let is_applied = format!("made_at <= {until} AND state || '' IN ({APPLIED_STATES})");
    let has_changed = format!(
        "first_seen >= {from} OR (updated_at + 0 >= {from} AND (is_gone = 1 OR agent = 'finops'))"
    );
    let incidents = by_time("incident_summaries", "opened_at, id", &is_opened);
    let deliveries = by_time("deliveries", "at, sender", "1 = 1");
    let commands = by_time("activity", "at, id", &format!("at <= {until}"));
    let actions = by_time("decisions", "made_at, id", &is_applied);
    let findings = Cursor::new("findings", "id", &has_changed, vec![text_cell("")]);
    let (known_since, pages_known_since) = read_starts(store).await?;
    Ok(History {
        incidents: incidents.all(store).await?,
        deliveries: deliveries.all(store).await?,
        commands: commands.all(store).await?,
        actions: actions.all(store).await?,
        findings: findings.all(store).await?,
        known_since,
        pages_known_since,
        is_behind: false,
    })
}

/// A store that is a copy has records from before its creation.
async fn read_starts(store: &impl SqlBackend) -> PortResult<(Timestamp, Option<Timestamp>)> {
    let sql = format!(
        "SELECT (SELECT MIN(at) FROM versions), (SELECT MIN(opened_at) FROM incidents),
            ({SELECT_START_OF_DELIVERIES}), (SELECT MIN(at) FROM deliveries)"
    );
    let row = store.rows(Statement::new(sql, [])).await?.pop();
    let row = row.ok_or_else(|| damaged_store_error("a query for times returned no row"))?;
    let earlier = |made: &Cell, oldest: &Cell| -> PortResult<Timestamp> {
        let made = made.time()?;
        let oldest = oldest.read_nullable(Cell::time)?;
        Ok(oldest.map_or(made, |oldest| oldest.min(made)))
    };
    let (all, pages) = (earlier(&row[0], &row[1])?, earlier(&row[2], &row[3])?);
    Ok((all, (pages > all).then_some(pages)))
}
