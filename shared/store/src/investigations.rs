//! What models concluded about incidents, who may read it, and what people thought of it.

use crate::backend::SqlBackend;
use crate::sql::{Cell, Statement, json_cell, text_cell};
use crate::tables::CONCLUSION_MARKS;
use picket_core::access::{Access, sees_service};
use picket_core::ids::{IncidentId, ServiceId};
use picket_core::incident::Incident;
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::{Investigation, PublishedInvestigation};
use picket_core::ports::PortResult;
use picket_core::readers::{Reader, Sharing};
use picket_core::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const COUNT_CONCLUSIONS: &str = "
    SELECT i.model, i.services, COUNT(*),
        COUNT(CASE WHEN m.correct = 1 THEN 1 END), COUNT(CASE WHEN m.correct = 0 THEN 1 END)
    FROM investigations i
    LEFT JOIN conclusion_marks m ON m.incident = i.incident AND m.started_at = i.started_at
    WHERE i.is_concluded = 1 GROUP BY i.model, i.services";

/// A person's verdict on the conclusion of one run. No decision depends on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConclusionMark {
    pub incident: IncidentId,
    /// Identifies the run.
    pub started_at: Timestamp,
    pub correct: bool,
    pub by: String,
    pub at: Timestamp,
}

/// How many conclusions a model has reached, and how people marked them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConclusionCounts {
    pub all: i64,
    pub right: i64,
    pub wrong: i64,
}

/// An id is used again when a workload has the same problem again.
fn is_about(published: &PublishedInvestigation, incident: &Incident) -> bool {
    published.incident == incident.id && published.investigation.started_at >= incident.opened_at
}

fn sees_all(access: &Access, services: &[ServiceId]) -> bool {
    !services.is_empty() && services.iter().all(|service| sees_service(access, service))
}

/// Returns `published` if it is about this incident, or else what an earlier release wrote into
/// the record.
#[must_use]
pub fn investigation_of(
    record: &IncidentRecord,
    published: Option<PublishedInvestigation>,
) -> Option<PublishedInvestigation> {
    let incident = &record.incident;
    let published = published.filter(|published| is_about(published, incident));
    published.or_else(|| {
        let mut investigation = Investigation::clone(record.investigation.as_ref()?);
        investigation.started_at = investigation.started_at.max(incident.opened_at);
        let services = [&incident.service].into_iter().chain(&incident.services);
        Some(PublishedInvestigation {
            incident: incident.id.clone(),
            services: services.cloned().collect(),
            investigation,
            earlier: Vec::new(),
            of_owner: None,
        })
    })
}

/// Returns the version of an investigation that the caller may read, if it is about this incident.
#[must_use]
pub fn shown_investigation<'a>(
    access: &Access,
    sharing: Sharing,
    record: &IncidentRecord,
    published: &'a PublishedInvestigation,
) -> Option<&'a PublishedInvestigation> {
    let reader = Reader::of_caller(access, record.incident.agent, sharing);
    record.workload_of(&reader)?;
    // If the fault lies in a node, the model has read the platform's objects.
    let reads = |read: &[ServiceId]| {
        sharing == Sharing::Everything || (reader.reads(&read[0]) && reader.reads_all(read))
    };
    let shown = published.readable(reads);
    shown.filter(|_| is_about(published, &record.incident))
}

/// Returns a row for each run, so that each is counted. Only the newest row is read, and it has
/// the earlier runs too.
pub fn rows(published: &PublishedInvestigation) -> Vec<Vec<Cell>> {
    let row = |body: &PublishedInvestigation| {
        let run = &body.investigation;
        vec![
            text_cell(&body.incident),
            Cell::Number(run.started_at.0),
            text_cell(&run.model),
            Cell::Number(run.conclusion.is_some().into()),
            json_cell(&body.services),
            json_cell(body),
        ]
    };
    let earlier = published.earlier.iter().map(|run| {
        row(&PublishedInvestigation {
            incident: published.incident.clone(),
            services: published.services.clone(),
            investigation: run.clone(),
            earlier: Vec::new(),
            of_owner: None,
        })
    });
    earlier.chain([row(published)]).collect()
}

/// Stores a mark in place of an earlier one of the same run.
pub async fn put_mark(store: &impl SqlBackend, mark: &ConclusionMark) -> PortResult<()> {
    let row = vec![
        text_cell(&mark.incident),
        Cell::Number(mark.started_at.0),
        Cell::Number(mark.correct.into()),
        json_cell(mark),
    ];
    store.put(vec![(&CONCLUSION_MARKS, vec![row])]).await
}

/// Counts the conclusions that a caller may read, by the model's name.
pub async fn count(
    store: &impl SqlBackend,
    access: &Access,
) -> PortResult<BTreeMap<String, ConclusionCounts>> {
    let mut models = BTreeMap::<_, ConclusionCounts>::new();
    for row in store.rows(Statement::new(COUNT_CONCLUSIONS, [])).await? {
        if sees_all(access, &row[1].parse_json::<Vec<_>>()?) {
            let counts = models.entry(row[0].text()?.to_owned()).or_default();
            counts.all += row[2].number()?;
            counts.right += row[3].number()?;
            counts.wrong += row[4].number()?;
        }
    }
    Ok(models)
}

/// Removes the runs and marks whose incident is gone. Those since `before` stay, because their
/// incident may not have been stored yet.
pub async fn prune(store: &impl SqlBackend, before: Timestamp) -> PortResult<u64> {
    let statements = ["investigations", "conclusion_marks"].map(|table| {
        let sql = format!(
            "DELETE FROM {table} WHERE started_at < $1 AND NOT EXISTS (
                SELECT 1 FROM incidents n
                WHERE n.id = {table}.incident AND n.opened_at <= {table}.started_at
            )"
        );
        Statement::new(sql, [Cell::Number(before.0)])
    });
    store.run(statements.into()).await
}
