//! The store's client: one typed method for each request whose answer holds something.

use crate::{
    AuditEvent, Baselines, ConclusionCounts, ConfirmedPostMortem, Decision, FindingQuery,
    IncidentOccurrence, IncidentParts, ListedIncident, MetricSummary, MetricSummaryQuery,
    PageQuery, PrunedCounts, RecordPage, RecurrenceSummary, RedactedAuditRecord, Report,
    ReportQuery, RunbookConfirmation, RunbookMetadata, ShadowedAction, StoreRequest, StoreResponse,
    StoreServiceStatus, TrackRecordPoint,
};
use picket_core::access::Access;
use picket_core::action::Digest;
use picket_core::finding_record::FindingRecord;
use picket_core::ids::{AgentKind, DocumentId, EntryId, IncidentId, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::time::Timestamp;
use picket_knowledge::team::{FoundPassage, QuantisedVector};
use std::collections::BTreeMap;

/// Some records, and the value of `after` for the next page if there is one.
type Page<T, K> = (Vec<T>, Option<K>);

macro_rules! methods {
    ($($name:ident($($field:ident: $type:ty),*) -> $output:ty:
        $request:ident => $response:ident $fields:tt => $value:expr;)+) => {$(
        #[doc = concat!("Sends [`StoreRequest::", stringify!($request), "`].")]
        fn $name(&self, $($field: $type),*)
        -> impl Future<Output = Result<$output, Self::Error>> + Send {
            async move {
                match self.ask(StoreRequest::$request { $($field),* }).await? {
                    StoreResponse::$response $fields => Ok($value),
                    _ => Err(Self::unexpected_response()),
                }
            }
        }
    )+};
}

/// A way to the store. An implementation supplies the transport and its own kind of error.
pub trait StoreClient: Sync {
    type Error;

    /// Sends a request. It MUST turn [`StoreResponse::Failed`] into an error.
    fn ask(
        &self,
        request: StoreRequest,
    ) -> impl Future<Output = Result<StoreResponse, Self::Error>> + Send;

    /// Returns the error for a response that does not fit the request.
    fn unexpected_response() -> Self::Error;

    // method(fields of the request) -> result: request => response => result
    methods! {
        status() -> StoreServiceStatus: Status => Status { status } => *status;
        prune() -> PrunedCounts: Prune => Pruned { pruned } => pruned;
        shadowed_acts(since_ms: i64, agent: Option<AgentKind>, after: Option<(Timestamp, EntryId)>)
            -> Page<ShadowedAction, (Timestamp, EntryId)>:
            ShadowedActs => ShadowedActs { acts, next } => (acts, next);
        incidents(
            since_ms: i64,
            id: Option<IncidentId>,
            workload: Option<ServiceId>,
            after: Option<(Timestamp, IncidentId)>,
            search: String
        ) -> Page<IncidentRecord, (Timestamp, IncidentId)>:
            Incidents => Incidents { records, next } => (records, next);
        seen_before(incident: IncidentOccurrence) -> Option<RecurrenceSummary>:
            SeenBefore => SeenBefore { seen } => seen;
        series(service: ServiceId) -> Vec<String>: Series => Series { names } => names;
        measures(query: MetricSummaryQuery) -> Vec<MetricSummary>:
            Measures => Measures { measures } => measures;
        baselines(agent: AgentKind, after: Option<ServiceId>) -> Page<Baselines, ServiceId>:
            Baselines => Baselines { services, next } => (services, next);
        audit(since_ms: i64, after: Option<(Timestamp, Digest)>)
            -> Page<RedactedAuditRecord, (Timestamp, Digest)>:
            Audit => Audit { records, next } => (records, next);
        confirm_document(confirmation: RunbookConfirmation, signature: String) -> RunbookMetadata:
            ConfirmDocument => Document { document } => document;
        documents(after: DocumentId) -> Page<RunbookMetadata, DocumentId>:
            Documents => Documents { documents, next } => (documents, next);
        passages(query: String, embedding: Option<QuantisedVector>) -> Vec<FoundPassage>:
            Passages => Passages { passages } => passages;
        document_texts(id: DocumentId) -> Vec<String>:
            DocumentTexts => DocumentTexts { texts } => texts;
        findings(query: FindingQuery) -> Page<FindingRecord, String>:
            Findings => Findings { records, next } => (records, next);
        incident_parts(id: IncidentId, opened_since: Timestamp) -> IncidentParts:
            IncidentParts => IncidentParts { parts } => *parts;
        post_mortems(query: PageQuery) -> Vec<ConfirmedPostMortem>:
            PostMortems => PostMortems { found } => found;
        conclusions(access: Access) -> BTreeMap<String, ConclusionCounts>:
            Conclusions => Conclusions { by_model } => by_model;
        decision(id: EntryId) -> RecordPage<Decision>: Decision => DecisionPage { page } => page;
        incident_page(query: PageQuery) -> RecordPage<ListedIncident>:
            IncidentPage => IncidentPage { page } => page;
        decision_page(query: PageQuery) -> RecordPage<Decision>:
            DecisionPage => DecisionPage { page } => page;
        shadow_page(query: PageQuery) -> RecordPage<ShadowedAction>:
            ShadowPage => ShadowedActs { acts, next }
            => RecordPage { items: acts, next: next.map(|(at, id)| (at, id.0)) };
        audit_page(query: PageQuery) -> RecordPage<AuditEvent>:
            AuditPage => AuditPage { page } => page;
        track_record(agent: AgentKind, since: Timestamp) -> Vec<TrackRecordPoint>:
            TrackRecord => TrackRecord { points } => points;
        report(query: Box<ReportQuery>) -> Report: Report => Report { report } => *report;
    }
}

/// Returns the records of all pages: `read_all_pages(|after| store.audit(since_ms, after))`.
///
/// # Errors
/// Returns the first error of `read`.
pub async fn read_all_pages<T, K, E, F: Future<Output = Result<Page<T, K>, E>>>(
    read: impl Fn(Option<K>) -> F,
) -> Result<Vec<T>, E> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let (records, next) = read(after).await?;
        all.extend(records);
        if next.is_none() {
            return Ok(all);
        }
        after = next;
    }
}
