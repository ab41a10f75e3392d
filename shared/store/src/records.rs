//! Writes batches, and reads decisions and incidents.

use crate::backend::SqlBackend;
use crate::decision::{Decision, RecordBatch};
use crate::findings::finding_row;
use crate::measures;
use crate::paging::Conditions;
use crate::port::{DecisionQuery, IncidentQuery, StoredDecision};
use crate::report::{delivery_row, summary_row};
use crate::search::STORED_WORDS_SQL;
use crate::sql::{
    Cell, Statement, json_cell, parameter_list, parse_records, text_cell, variant_name,
};
use crate::tables::{self, TableRows};
use picket_core::access::Activity;
use picket_core::incident_record::IncidentRecord;
use picket_core::outcome::Adjudication;
use picket_core::pod_inspection::PodEvidence;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;

/// In a storm, an agent renews the record of an unchanged open incident less often, but within this
/// time.
const OPEN_RECORD_AGE_MAX_MS: i64 = 10 * 60_000;
const DIAGNOSIS_COLUMN: &str =
    "(SELECT i.body FROM decision_inputs i WHERE i.decision = d.id AND i.incident = d.incident)";
/// The status and the last change of the incident of the decision `d`, and its grade. If several
/// incidents have the same id, this selects the last one before the decision. The tolerance of one
/// hour allows for senders whose clocks are ahead.
const OUTCOME_COLUMNS: &str = "
        (SELECT n.status FROM incidents n
            WHERE n.id = d.incident AND n.opened_at < d.made_at + 3600000
            ORDER BY n.opened_at DESC LIMIT 1),
        (SELECT n.updated_at FROM incidents n
            WHERE n.id = d.incident AND n.opened_at < d.made_at + 3600000
            ORDER BY n.opened_at DESC LIMIT 1),
        (SELECT g.correct FROM grades g WHERE g.incident = d.incident AND g.at > d.made_at - 3600000
            ORDER BY g.at DESC LIMIT 1)";
/// The inner query applies the limit, so that PostgreSQL looks up incidents only for the rows of
/// one page.
const FROM_PAGE_OF_DECISIONS: &str = "
    FROM (
        SELECT id, made_at, incident, body FROM decisions
        WHERE made_at >= $1 AND (made_at, id) < ($2, $3)
            AND ($4 = '' OR state = $4) AND ($5 = '' OR agent = $5)
        ORDER BY made_at DESC, id DESC LIMIT $6
    ) d
    ORDER BY d.made_at DESC, d.id DESC";

pub fn batch_rows(batch: &RecordBatch) -> Vec<TableRows> {
    let RecordBatch {
        decisions,
        incidents,
        grades,
        measures,
        findings,
        activity,
        track_records,
        pod_evidence,
        investigations,
        deliveries,
    } = batch;
    let mut rows: Vec<TableRows> = vec![
        (
            &tables::DECISIONS,
            decisions.iter().map(decision_row).collect(),
        ),
        (
            &tables::DECISION_INPUTS,
            incidents.iter().filter_map(decision_inputs_row).collect(),
        ),
        (
            &tables::INCIDENTS,
            incidents.iter().map(incident_row).collect(),
        ),
        (
            &tables::INCIDENT_TEAMS,
            incidents.iter().flat_map(team_rows).collect(),
        ),
        (
            &tables::INCIDENT_SUMMARIES,
            incidents.iter().map(summary_row).collect(),
        ),
        (
            &tables::DELIVERIES,
            deliveries.iter().map(delivery_row).collect(),
        ),
        (&tables::GRADES, grades.iter().map(grade_row).collect()),
        (
            &tables::FINDINGS,
            findings.iter().map(finding_row).collect(),
        ),
        (
            &tables::ACTIVITY,
            activity.iter().map(activity_row).collect(),
        ),
        (
            &tables::TRACK_RECORDS,
            track_records.iter().map(|point| point.to_row()).collect(),
        ),
        (
            &tables::POD_EVIDENCE,
            pod_evidence.iter().map(evidence_row).collect(),
        ),
        (
            &tables::INVESTIGATIONS,
            investigations
                .iter()
                .flat_map(crate::investigations::rows)
                .collect(),
        ),
    ];
    rows.extend(measures::metric_summary_rows(measures));
    rows.retain(|(_, rows)| !rows.is_empty());
    rows
}

fn decision_row(decision: &Decision) -> Vec<Cell> {
    vec![
        text_cell(&decision.id),
        Cell::Number(decision.made_at.0),
        Cell::Number(decision.changed_at.0),
        variant_name(&decision.state),
        variant_name(&decision.agent),
        text_cell(&decision.incident),
        text_cell(&decision.proposal.action.service),
        json_cell(decision),
    ]
}

fn incident_row(record: &IncidentRecord) -> Vec<Cell> {
    let incident = &record.incident;
    vec![
        text_cell(&incident.id),
        Cell::Number(incident.opened_at.0),
        Cell::Number(incident.updated_at.0),
        variant_name(&incident.status),
        variant_name(&incident.agent),
        text_cell(&incident.service),
        json_cell(record),
    ]
}

fn team_rows(record: &IncidentRecord) -> impl Iterator<Item = Vec<Cell>> {
    let incident = &record.incident;
    record.references().into_iter().skip(1).map(|team| {
        vec![
            Cell::Number(incident.opened_at.0),
            text_cell(&incident.id),
            text_cell(&team.service.namespace),
            Cell::Number(incident.updated_at.0),
            variant_name(&incident.status),
            variant_name(&incident.agent),
            text_cell(&team.service),
        ]
    })
}

fn decision_inputs_row(record: &IncidentRecord) -> Option<Vec<Cell>> {
    let diagnosis = record.diagnosis.as_ref()?;
    Some(vec![
        text_cell(record.entry.as_ref()?),
        text_cell(&record.incident.id),
        Cell::Number(diagnosis.at.0),
        json_cell(diagnosis),
    ])
}

fn activity_row(command: &Activity) -> Vec<Cell> {
    vec![
        Cell::Number(command.at.0),
        text_cell(format!("{:020}", command.number)),
        json_cell(command),
    ]
}

fn evidence_row(evidence: &PodEvidence) -> Vec<Cell> {
    vec![
        text_cell(&evidence.incident),
        text_cell(&evidence.entry),
        Cell::Number(evidence.at.0),
        json_cell(evidence),
    ]
}

fn grade_row(grade: &Adjudication) -> Vec<Cell> {
    vec![
        text_cell(&grade.incident),
        Cell::Number(grade.at.0),
        Cell::Number(grade.correct.into()),
        json_cell(grade),
    ]
}

/// Returns the SQL parameters that select the page after `after`, in newest-first order.
fn page_parameters(since: Timestamp, after: Option<&(Timestamp, impl ToString)>) -> Vec<Cell> {
    let (before, id) = after.map_or((i64::MAX, String::new()), |(at, id)| (at.0, id.to_string()));
    vec![Cell::Number(since.0), Cell::Number(before), text_cell(id)]
}

pub async fn list_decisions(
    store: &impl SqlBackend,
    query: &DecisionQuery,
) -> PortResult<Vec<StoredDecision>> {
    let mut cells = page_parameters(query.since, query.after.as_ref());
    cells.extend([
        variant_name(&query.state),
        variant_name(&query.agent),
        Cell::Number(query.max.into()),
    ]);
    let sql =
        format!("SELECT d.body, {DIAGNOSIS_COLUMN}, {OUTCOME_COLUMNS} {FROM_PAGE_OF_DECISIONS}");
    let rows = store.rows(Statement::new(sql, cells)).await?;
    let read = |row: &Vec<Cell>| {
        Ok(StoredDecision {
            diagnosis: row[1].read_nullable(Cell::parse_json)?,
            ..with_outcome(row[0].parse_json()?, row)?
        })
    };
    rows.iter().map(read).collect()
}

/// Looks up what became of each decision's incident.
pub async fn add_outcomes(
    store: &impl SqlBackend,
    decisions: Vec<Decision>,
) -> PortResult<Vec<StoredDecision>> {
    if decisions.is_empty() {
        return Ok(Vec::new());
    }
    let ids: Vec<_> = decisions.iter().map(|one| text_cell(&one.id)).collect();
    let sql = format!(
        "SELECT d.id, d.made_at, {OUTCOME_COLUMNS} FROM decisions d WHERE d.id IN ({})",
        parameter_list(ids.len())
    );
    let rows = store.rows(Statement::new(sql, ids)).await?;
    let complete = |decision: Decision| {
        let key = [text_cell(&decision.id), Cell::Number(decision.made_at.0)];
        let row = rows.iter().find(|row| row.starts_with(&key))?;
        Some(with_outcome(decision, row))
    };
    decisions.into_iter().filter_map(complete).collect()
}

/// Reads [`OUTCOME_COLUMNS`], which begin at the third cell.
fn with_outcome(decision: Decision, row: &[Cell]) -> PortResult<StoredDecision> {
    let status = row[2].read_nullable(Cell::parse_variant)?;
    Ok(StoredDecision {
        decision,
        diagnosis: None,
        incident: status.zip(row[3].read_nullable(Cell::time)?),
        is_correct: row[4]
            .read_nullable(Cell::number)?
            .map(|correct| correct != 0),
    })
}

pub async fn list_incidents(
    store: &impl SqlBackend,
    query: &IncidentQuery,
) -> PortResult<Vec<IncidentRecord>> {
    let mut conditions = Conditions::default();
    // No index serves a condition that a parameter turns off.
    for (column, wanted) in [
        ("id", query.id.as_ref().map(ToString::to_string)),
        ("service", query.workload.as_ref().map(ToString::to_string)),
    ] {
        if let Some(wanted) = wanted {
            let wanted = conditions.parameter(wanted);
            conditions.add(&format!("{column} = {wanted}"));
        }
    }
    conditions.add_words(STORED_WORDS_SQL, &query.search);
    let after = query.after.as_ref();
    let (before, id) = after.map_or((i64::MAX, ""), |(at, id)| (at.0, id.as_str()));
    let rest = format!(
        "updated_at >= {} AND (updated_at >= {} OR status = 'open')
         AND (opened_at, id) < ({before}, {})
         ORDER BY opened_at DESC, id DESC LIMIT {}",
        query.since.0.saturating_sub(OPEN_RECORD_AGE_MAX_MS),
        query.since.0,
        conditions.parameter(id),
        query.max
    );
    let statement = conditions.select_bodies("incidents", &rest);
    parse_records(&store.rows(statement).await?)
}
