//! Requests from other processes to the process that owns the database, and its responses. The bus
//! carries both as JSON.

use crate::confirmation::RunbookConfirmation;
use crate::documents::RunbookMetadata;
use crate::owner::StoreServiceStatus;
use crate::shadow::ShadowedAction;
use crate::{
    AuditEvent, Baselines, ConclusionCounts, ConclusionMark, ConfirmedPostMortem, Decision,
    FindingQuery, IncidentOccurrence, IncidentParts, ListedIncident, MetricSummary,
    MetricSummaryQuery, PageQuery, PrunedCounts, RecordPage, RecurrenceSummary,
    RedactedAuditRecord, Report, ReportQuery, TrackRecordPoint,
};
use picket_core::access::Access;
use picket_core::action::Digest;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, DocumentId, EntryId, IncidentId, ServiceId};
use picket_core::incident_curves::IncidentCurves;
use picket_core::incident_record::IncidentRecord;
use picket_core::time::Timestamp;
use picket_knowledge::team::{FoundPassage, QuantisedVector, TeamPassage};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The bus subject on which the process that owns the database receives requests.
pub const QUERY_SUBJECT: &str = "picket.store";

/// Maximum size of an answer in bytes of JSON, unless a single record is larger. The limit can
/// exceed the 1 MiB that the bus accepts per message, because the bus compresses the answer.
const RESPONSE_BYTES_MAX: usize = 2 << 20;

/// A request to the process that owns the database. `since_ms` counts back from that process's
/// current time, because in a demo its clock differs from the caller's.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum StoreRequest {
    Status,
    /// Removes records that are past the configured retention. It has no parameters, so a bus
    /// client cannot remove newer records.
    Prune,
    /// Lists the actions that agents would have taken if they had not been in observe-only mode.
    ShadowedActs {
        since_ms: i64,
        agent: Option<AgentKind>,
        after: Option<(Timestamp, EntryId)>,
    },
    Incidents {
        since_ms: i64,
        id: Option<IncidentId>,
        workload: Option<ServiceId>,
        after: Option<(Timestamp, IncidentId)>,
        /// Words that an incident must mention. With this filter, a page can be empty even though
        /// more pages follow.
        #[serde(default)]
        search: String,
    },
    SeenBefore {
        incident: IncidentOccurrence,
    },
    /// Adds one-minute metric summaries.
    PutMeasures {
        measures: Vec<MetricSummary>,
    },
    /// Lists the names of a service's series.
    Series {
        service: ServiceId,
    },
    Measures {
        query: MetricSummaryQuery,
    },
    PutBaselines {
        agent: AgentKind,
        services: Vec<Baselines>,
    },
    Baselines {
        agent: AgentKind,
        after: Option<ServiceId>,
    },
    PutAudit {
        records: Vec<RedactedAuditRecord>,
    },
    /// Lists audit records, oldest first.
    Audit {
        since_ms: i64,
        after: Option<(Timestamp, Digest)>,
    },
    /// Adds or replaces a runbook. `document.added_at` and `document.confirmed_by` are ignored.
    PutDocument {
        document: RunbookMetadata,
        passages: Vec<TeamPassage>,
    },
    RemoveDocument {
        id: DocumentId,
    },
    /// Records that a user has confirmed the remedies that a runbook recommends.
    ConfirmDocument {
        confirmation: RunbookConfirmation,
        /// The user's signature of [`RunbookConfirmation::bytes_to_sign`].
        signature: String,
    },
    /// Lists the runbooks whose ids follow `after`.
    Documents {
        after: DocumentId,
    },
    /// Searches the runbooks for passages.
    Passages {
        query: String,
        embedding: Option<QuantisedVector>,
    },
    /// Reads the texts that a runbook's vectors are made of.
    DocumentTexts {
        id: DocumentId,
    },
    /// Replaces the vectors of a runbook, one for each text, if this version is still stored.
    PutEmbeddings {
        id: DocumentId,
        added_at: Timestamp,
        embeddings: Vec<QuantisedVector>,
    },
    /// Lists findings in the order of their ids.
    Findings {
        query: FindingQuery,
    },
    /// Adds recordings to the curves of their incidents.
    PutCurves {
        curves: Vec<IncidentCurves>,
    },
    /// Reads the latest incident with this id that was opened at `opened_since` or later.
    IncidentParts {
        id: IncidentId,
        opened_since: Timestamp,
    },
    /// Adds or replaces the post-mortem of an incident.
    PutPostMortem {
        post_mortem: Box<ConfirmedPostMortem>,
    },
    /// Searches the newest post-mortems that a caller sees for any of the words in `query.search`.
    PostMortems {
        query: PageQuery,
    },
    /// Adds or replaces the mark of a model's conclusion.
    PutConclusionMark {
        mark: ConclusionMark,
    },
    /// Counts the conclusions that a caller may read, and their marks.
    Conclusions {
        access: Access,
    },
    /// Reads the latest decision with this id. The answer is a page.
    Decision {
        id: EntryId,
    },
    /// Lists the incidents that a caller sees. They can still name other teams' workloads.
    IncidentPage {
        query: PageQuery,
    },
    DecisionPage {
        query: PageQuery,
    },
    /// Like `DecisionPage`, for the shadow report. The answer is `ShadowedActs` without evidence.
    ShadowPage {
        query: PageQuery,
    },
    /// Lists the commands of users and the records of actuators.
    AuditPage {
        query: PageQuery,
    },
    /// Reads an agent's accuracy over time, oldest first.
    TrackRecord {
        agent: AgentKind,
        since: Timestamp,
    },
    /// Counts the pages, incidents, repairs and findings of a period that a caller sees.
    Report {
        query: Box<ReportQuery>,
    },
}

/// A response from the process that owns the database. `next` is the value of `after` for the next
/// page, and `None` on the last page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum StoreResponse {
    Status {
        status: Box<StoreServiceStatus>,
    },
    Pruned {
        pruned: PrunedCounts,
    },
    ShadowedActs {
        acts: Vec<ShadowedAction>,
        next: Option<(Timestamp, EntryId)>,
    },
    Incidents {
        records: Vec<IncidentRecord>,
        next: Option<(Timestamp, IncidentId)>,
    },
    /// The records are durable. Sending them again changes nothing.
    Accepted,
    SeenBefore {
        seen: Option<RecurrenceSummary>,
    },
    Series {
        names: Vec<String>,
    },
    Measures {
        measures: Vec<MetricSummary>,
    },
    Baselines {
        services: Vec<Baselines>,
        next: Option<ServiceId>,
    },
    Audit {
        records: Vec<RedactedAuditRecord>,
        next: Option<(Timestamp, Digest)>,
    },
    /// The document as it is now stored.
    Document {
        document: RunbookMetadata,
    },
    Removed {
        was_there: bool,
    },
    Documents {
        documents: Vec<RunbookMetadata>,
        next: Option<DocumentId>,
    },
    Passages {
        passages: Vec<FoundPassage>,
    },
    DocumentTexts {
        texts: Vec<String>,
    },
    Findings {
        records: Vec<FindingRecord>,
        next: Option<String>,
    },
    IncidentParts {
        parts: Box<IncidentParts>,
    },
    /// The best matches, with only their matching lines.
    PostMortems {
        found: Vec<ConfirmedPostMortem>,
    },
    Conclusions {
        by_model: BTreeMap<String, ConclusionCounts>,
    },
    IncidentPage {
        page: RecordPage<ListedIncident>,
    },
    DecisionPage {
        page: RecordPage<Decision>,
    },
    AuditPage {
        page: RecordPage<AuditEvent>,
    },
    TrackRecord {
        points: Vec<TrackRecordPoint>,
    },
    Report {
        report: Box<Report>,
    },
    Failed {
        why: String,
    },
}

/// Limits the records to those that fit into one answer, but keeps at least one. Returns the key of
/// the last record if there may be more.
pub fn truncate_to_page<T: Serialize, P>(
    mut records: Vec<T>,
    asked: u32,
    place: impl Fn(&T) -> P,
) -> (Vec<T>, Option<P>) {
    let mut bytes = 0;
    let fits = |record: &T| {
        bytes += serde_json::to_vec(record).map_or(0, |text| text.len());
        bytes <= RESPONSE_BYTES_MAX
    };
    let fitting = records
        .iter()
        .map(fits)
        .take_while(|fits| *fits)
        .count()
        .max(1);
    let is_full = records.len() >= asked as usize || fitting < records.len();
    records.truncate(fitting);
    let next = records.last().filter(|_| is_full).map(place);
    (records, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_respects_size_limit() {
        let small = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(
            truncate_to_page(small.clone(), 3, String::clone),
            (small.clone(), None)
        );
        assert_eq!(
            truncate_to_page(small.clone(), 2, String::clone),
            (small, Some("b".to_owned()))
        );
        let large = vec!["x".repeat(RESPONSE_BYTES_MAX), "y".to_owned()];
        assert_eq!(
            truncate_to_page(large.clone(), 9, String::len),
            (large[..1].to_vec(), Some(RESPONSE_BYTES_MAX))
        );
        assert_eq!(
            truncate_to_page(Vec::<String>::new(), 9, String::len),
            (vec![], None)
        );
    }
}
