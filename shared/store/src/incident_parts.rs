//! Stores the curves of incidents, and reads everything that belongs to one incident.

use crate::backend::SqlBackend;
use crate::decision::Decision;
use crate::documents;
use crate::investigations::{ConclusionMark, investigation_of};
use crate::post_mortems::ConfirmedPostMortem;
use crate::redacted::redacted;
use crate::sql::{Cell, KEY_BYTES_MAX, Statement, json_cell, parse_records, text_cell};
use crate::tables::INCIDENT_CURVES;
use picket_core::ids::IncidentId;
use picket_core::incident_curves::{CitedPassage, IncidentCurves, select_cited};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::outcome::Adjudication;
use picket_core::pod_inspection::PodEvidence;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const SELECT_INCIDENT: &str =
    "SELECT body FROM incidents WHERE id = $1 AND opened_at >= $2 ORDER BY opened_at DESC LIMIT 1";
const SELECT_CURVES: &str =
    "SELECT body FROM incident_curves WHERE incident = $1 AND opened_at = $2";
const SELECT_DECISIONS: &str = "
    SELECT body FROM decisions WHERE incident = $1 AND changed_at >= $2
    ORDER BY changed_at DESC LIMIT 50";
const SELECT_GRADE: &str =
    "SELECT body FROM grades WHERE incident = $1 AND at >= $2 ORDER BY at DESC LIMIT 1";
const SELECT_POD_EVIDENCE: &str =
    "SELECT body FROM pod_evidence WHERE incident = $1 AND at >= $2 ORDER BY at DESC LIMIT 5";
const SELECT_POST_MORTEM: &str =
    "SELECT body FROM post_mortems WHERE incident = $1 AND opened_at = $2";
const SELECT_INVESTIGATION: &str = "
    SELECT body FROM investigations WHERE incident = $1 AND started_at >= $2
    ORDER BY started_at DESC LIMIT 1";
const SELECT_CONCLUSION_MARKS: &str =
    "SELECT body FROM conclusion_marks WHERE incident = $1 AND started_at >= $2";
/// The coordinator's clock may be this far behind that of telemetry.
const CLOCK_SKEW_MS: i64 = 3_600_000;
const TEAM_DOCUMENTS_MAX: usize = 3;

/// What the store has about the latest incident with an id.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct IncidentParts {
    pub record: Option<IncidentRecord>,
    /// Empty if no agent recorded any.
    pub curves: IncidentCurves,
    /// Newest first.
    pub decisions: Vec<Decision>,
    pub grade: Option<Adjudication>,
    /// Newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pod_evidence: Vec<PodEvidence>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub post_mortem: Option<ConfirmedPostMortem>,
    /// Show it only through [`crate::shown_investigation`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub investigation: Option<PublishedInvestigation>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conclusion_marks: Vec<ConclusionMark>,
}

async fn select<T: DeserializeOwned>(
    store: &impl SqlBackend,
    sql: &'static str,
    id: &IncidentId,
    at: Timestamp,
) -> PortResult<Vec<T>> {
    let statement = Statement::new(sql, [text_cell(id), Cell::Number(at.0)]);
    parse_records(&store.rows(statement).await?)
}

/// Adds a recording to the stored curves of its incident.
pub async fn put_curves(
    store: &impl SqlBackend,
    recording: &IncidentCurves,
    now: Timestamp,
) -> PortResult<()> {
    let (id, opened_at) = (&recording.incident, recording.opened_at);
    let fits = id.as_str().len() <= KEY_BYTES_MAX;
    let Some(recording) = redacted(recording).filter(|_| fits) else {
        return Ok(());
    };
    let mut stored: Vec<IncidentCurves> = select(store, SELECT_CURVES, id, opened_at).await?;
    let mut curves = stored.pop().unwrap_or_default();
    curves.add_recording(recording);
    let row = vec![
        text_cell(id),
        Cell::Number(opened_at.0),
        Cell::Number(now.0),
        json_cell(&curves),
    ];
    store.put(vec![(&INCIDENT_CURVES, vec![row])]).await
}

/// Ignores incidents with the same id that were opened before `opened_since`.
pub async fn read_parts(
    store: &impl SqlBackend,
    id: &IncidentId,
    opened_since: Timestamp,
) -> PortResult<IncidentParts> {
    let record: Option<IncidentRecord> = select(store, SELECT_INCIDENT, id, opened_since)
        .await?
        .pop();
    let opened_at = record
        .as_ref()
        .map_or(opened_since, |record| record.incident.opened_at);
    let curves: Option<IncidentCurves> = select(store, SELECT_CURVES, id, opened_at).await?.pop();
    let mut curves = curves.unwrap_or_default();
    if let Some(diagnosis) = record.as_ref().and_then(|record| record.diagnosis.as_ref()) {
        for id in diagnosis.documents.iter().take(TEAM_DOCUMENTS_MAX) {
            let Some(document) = documents::get_document(store, id).await? else {
                continue;
            };
            let mut passages = Vec::new();
            for (_, passage, _) in documents::load_passages(store, id.as_str()).await? {
                passages.push(CitedPassage {
                    document: id.clone(),
                    title: document.title.clone(),
                    heading: passage.heading,
                    text: passage.text,
                });
            }
            curves.passages.extend(select_cited(diagnosis, passages));
        }
    }
    let since = opened_at.plus_ms(-CLOCK_SKEW_MS);
    let decisions = select(store, SELECT_DECISIONS, id, since).await?;
    let pod_evidence = select(store, SELECT_POD_EVIDENCE, id, since).await?;
    let grade = select(store, SELECT_GRADE, id, opened_at).await?.pop();
    let post_mortem = select(store, SELECT_POST_MORTEM, id, opened_at)
        .await?
        .pop();
    let mut investigation = select(store, SELECT_INVESTIGATION, id, opened_at)
        .await?
        .pop();
    if let Some(record) = &record {
        investigation = investigation_of(record, investigation);
    }
    let conclusion_marks = select(store, SELECT_CONCLUSION_MARKS, id, opened_at).await?;
    Ok(IncidentParts {
        record,
        curves,
        decisions,
        grade,
        pod_evidence,
        post_mortem,
        investigation,
        conclusion_marks,
    })
}
