//! Handles the store queries that other processes send over the bus.

use super::StoreService;
use crate::findings::list_findings;
use crate::question::{StoreRequest, StoreResponse, truncate_to_page};
use crate::seen_before::find_earlier_incidents;
use crate::sql::text_cell;
use crate::{
    DecisionQuery, IncidentQuery, PageQuery, RecordBatch, RecordPage, RedactedAuditRecord,
    RunbookConfirmation, RunbookMetadata, ShadowedAction, Store, audit, baselines,
    incident_matches_search, incident_parts, investigations, measures, paging, post_mortems,
    remedies_by_cause, track_record,
};
use picket_core::action::Digest;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_knowledge::team::TeamPassage;

/// Maximum number of records per answer.
const RECORDS_PER_PAGE_MAX: u32 = 200;
/// Maximum number of services per page of baselines. It is lower than the limit for other records,
/// because baselines are large and compress poorly.
const BASELINES_PER_PAGE: u32 = 25;

impl<S: Store> StoreService<S> {
    /// Answers a query from another process.
    pub async fn answer(&self, question: &StoreRequest) -> StoreResponse {
        self.try_answer(question)
            .await
            .unwrap_or_else(|error| StoreResponse::Failed {
                why: error.to_string(),
            })
    }

    async fn try_answer(&self, question: &StoreRequest) -> PortResult<StoreResponse> {
        let store = &self.store;
        Ok(match question {
            StoreRequest::Status => StoreResponse::Status {
                status: Box::new(self.status().await),
            },
            StoreRequest::Prune => StoreResponse::Pruned {
                pruned: self.prune().await?,
            },
            StoreRequest::ShadowedActs {
                since_ms,
                agent,
                after,
            } => {
                self.list_shadowed_actions(*since_ms, *agent, after.clone())
                    .await?
            }
            StoreRequest::Incidents {
                since_ms,
                id,
                workload,
                after,
                search,
            } => {
                let query = IncidentQuery {
                    since: self.now_minus_ms(*since_ms),
                    id: id.clone(),
                    workload: workload.clone(),
                    search: search.clone(),
                    after: after.clone(),
                    max: RECORDS_PER_PAGE_MAX,
                };
                self.list_incidents(&query).await?
            }
            StoreRequest::SeenBefore { incident } => StoreResponse::SeenBefore {
                seen: find_earlier_incidents(store, incident).await?,
            },
            StoreRequest::PutMeasures { measures } => {
                self.write(RecordBatch::from_metric_summaries(measures.clone())?)
                    .await?;
                StoreResponse::Accepted
            }
            StoreRequest::Series { service } => StoreResponse::Series {
                names: measures::list_series(store, service).await?,
            },
            StoreRequest::Measures { query } => StoreResponse::Measures {
                measures: measures::read_metric_summaries(store, query).await?,
            },
            // Baselines and audit records bypass the journal, because their senders keep them and
            // retry after an error.
            StoreRequest::PutBaselines { agent, services } => {
                self.remove_future_baselines(*agent, services).await?;
                baselines::put_baselines(store, *agent, services).await?;
                StoreResponse::Accepted
            }
            StoreRequest::Baselines { agent, after } => {
                let all =
                    baselines::list_baselines(store, *agent, after.as_ref(), BASELINES_PER_PAGE)
                        .await?;
                let (services, next) =
                    truncate_to_page(all, BASELINES_PER_PAGE, |one| one.service.clone());
                StoreResponse::Baselines { services, next }
            }
            StoreRequest::PutAudit { records } => self.put_audit(records.clone()).await?,
            StoreRequest::Audit { since_ms, after } => {
                self.list_audit_records(*since_ms, after.clone()).await?
            }
            StoreRequest::PutDocument { document, passages } => {
                self.put_document(document, passages).await?
            }
            StoreRequest::RemoveDocument { id } => StoreResponse::Removed {
                was_there: store.remove_document(id).await?,
            },
            StoreRequest::ConfirmDocument {
                confirmation,
                signature,
            } => self.confirm_document(confirmation, signature).await?,
            StoreRequest::Documents { after } => {
                let all = store.documents(after, RECORDS_PER_PAGE_MAX).await?;
                let (documents, next) =
                    truncate_to_page(all, RECORDS_PER_PAGE_MAX, |document| document.id.clone());
                StoreResponse::Documents { documents, next }
            }
            StoreRequest::Passages { query, embedding } => StoreResponse::Passages {
                passages: store.find_passages(query, embedding.as_ref()).await?,
            },
            StoreRequest::DocumentTexts { id } => StoreResponse::DocumentTexts {
                texts: crate::documents::texts_to_embed(store, id).await?,
            },
            StoreRequest::PutEmbeddings {
                id,
                added_at,
                embeddings,
            } => {
                crate::documents::replace_embeddings(store, id, *added_at, embeddings).await?;
                StoreResponse::Accepted
            }
            StoreRequest::Findings { query } => {
                let all = list_findings(store, query, RECORDS_PER_PAGE_MAX).await?;
                let (records, next) =
                    truncate_to_page(all, RECORDS_PER_PAGE_MAX, |one| one.finding.id.clone());
                StoreResponse::Findings { records, next }
            }
            StoreRequest::PutCurves { curves } => {
                for recording in curves {
                    let now = (self.clock)();
                    incident_parts::put_curves(store, recording, now).await?;
                }
                StoreResponse::Accepted
            }
            StoreRequest::IncidentParts { id, opened_since } => {
                let parts = incident_parts::read_parts(store, id, *opened_since).await?;
                let parts = Box::new(parts);
                StoreResponse::IncidentParts { parts }
            }
            StoreRequest::PutPostMortem { post_mortem } => {
                post_mortems::put(store, post_mortem).await?;
                StoreResponse::Accepted
            }
            StoreRequest::PostMortems { query } => {
                let all = paging::list_post_mortems(store, query).await?;
                let found = post_mortems::best_matches(all, &query.search);
                StoreResponse::PostMortems { found }
            }
            StoreRequest::PutConclusionMark { mark } => {
                investigations::put_mark(store, mark).await?;
                StoreResponse::Accepted
            }
            StoreRequest::Conclusions { access } => StoreResponse::Conclusions {
                by_model: investigations::count(store, access).await?,
            },
            StoreRequest::Decision { id } => {
                let mut items = paging::decisions_with_ids(store, vec![text_cell(id)]).await?;
                items.truncate(1);
                let page = RecordPage { items, next: None };
                StoreResponse::DecisionPage { page }
            }
            StoreRequest::IncidentPage { query } => StoreResponse::IncidentPage {
                page: paging::list_incidents(store, query).await?,
            },
            StoreRequest::DecisionPage { query } => StoreResponse::DecisionPage {
                page: paging::list_decisions(store, query).await?,
            },
            StoreRequest::ShadowPage { query } => self.list_shadow_page(query).await?,
            StoreRequest::AuditPage { query } => StoreResponse::AuditPage {
                page: paging::list_events(store, query).await?,
            },
            StoreRequest::TrackRecord { agent, since } => {
                let now = (self.clock)();
                let points = track_record::list_points(store, *agent, *since, now).await?;
                StoreResponse::TrackRecord { points }
            }
            StoreRequest::Report { query } => {
                let (now, is_behind) = ((self.clock)(), self.is_behind());
                let report = crate::report::answer(store, query, &self.retention, now, is_behind);
                let report = Box::new(report.await?);
                StoreResponse::Report { report }
            }
        })
    }

    async fn list_shadow_page(&self, query: &PageQuery) -> PortResult<StoreResponse> {
        let query = PageQuery {
            state: "shadowed".to_owned(),
            ..query.clone()
        };
        let page = paging::list_decisions_with_outcomes(&self.store, &query).await?;
        let acts = page.items.into_iter().map(ShadowedAction::from_decision);
        Ok(StoreResponse::ShadowedActs {
            acts: acts.collect(),
            next: page.next.map(|(at, id)| (at, EntryId(id))),
        })
    }

    async fn list_shadowed_actions(
        &self,
        since_ms: i64,
        agent: Option<AgentKind>,
        after: Option<(Timestamp, EntryId)>,
    ) -> PortResult<StoreResponse> {
        let query = DecisionQuery {
            since: self.now_minus_ms(since_ms),
            state: Some(EntryState::Shadowed),
            agent,
            after,
            max: RECORDS_PER_PAGE_MAX,
        };
        let stored = self.store.decisions(&query).await?;
        let acts: Vec<_> = stored
            .into_iter()
            .map(ShadowedAction::from_decision)
            .collect();
        let (acts, next) =
            truncate_to_page(acts, RECORDS_PER_PAGE_MAX, |act| (act.at, act.id.clone()));
        Ok(StoreResponse::ShadowedActs { acts, next })
    }

    async fn list_incidents(&self, query: &IncidentQuery) -> PortResult<StoreResponse> {
        let (mut records, next) =
            truncate_to_page(self.store.incidents(query).await?, query.max, |record| {
                (record.incident.opened_at, record.incident.id.clone())
            });
        records.retain(|record| incident_matches_search(record, &query.search));
        Ok(StoreResponse::Incidents { records, next })
    }

    async fn put_audit(&self, mut records: Vec<RedactedAuditRecord>) -> PortResult<StoreResponse> {
        // Drops records that are past their retention, because an actuator sends its whole log
        // again after each start.
        let oldest = self.now_minus_ms(self.retention.audit_ms);
        records.retain(|copy| copy.record.entry.at >= oldest);
        audit::put_records(&self.store, &records).await?;
        Ok(StoreResponse::Accepted)
    }

    async fn list_audit_records(
        &self,
        since_ms: i64,
        after: Option<(Timestamp, Digest)>,
    ) -> PortResult<StoreResponse> {
        let after = after.unwrap_or_else(|| (self.now_minus_ms(since_ms), Digest(String::new())));
        let all = audit::list_records(&self.store, &after, RECORDS_PER_PAGE_MAX).await?;
        let (records, next) = truncate_to_page(
            all,
            RECORDS_PER_PAGE_MAX,
            |RedactedAuditRecord { record, .. }| (record.entry.at, record.hash.clone()),
        );
        Ok(StoreResponse::Audit { records, next })
    }

    /// Writes a runbook. A new version stays confirmed if it recommends the same remedies.
    async fn put_document(
        &self,
        document: &RunbookMetadata,
        passages: &[TeamPassage],
    ) -> PortResult<StoreResponse> {
        let known = self.store.document(&document.id).await?;
        let supports = remedies_by_cause(passages);
        let confirmed_by = known
            .filter(|known| known.supports == supports)
            .and_then(|known| known.confirmed_by);
        let passages_count = passages.len() as u32;
        let document = RunbookMetadata {
            added_at: (self.clock)(),
            supports,
            confirmed_by,
            passages: passages_count,
            embedding_model: crate::documents::model_of(passages),
            ..document.clone()
        };
        self.store.put_document(&document, passages).await?;
        Ok(StoreResponse::Document { document })
    }

    /// Records a user's confirmation of a runbook's remedies. Every client of the bus can send this
    /// request, so only the signature identifies the user.
    async fn confirm_document(
        &self,
        confirmation: &RunbookConfirmation,
        signature: &str,
    ) -> PortResult<StoreResponse> {
        let what = || format!("the document {}", confirmation.id);
        let refuse = |why: &str| Err(PortError::refused(what(), why));
        let person = match (self.verify_signature)(&confirmation.bytes_to_sign(), signature) {
            Ok(Principal::Human(name)) => name,
            Ok(other) => return refuse(&format!("{other} is not a person")),
            Err(why) => return refuse(&why),
        };
        let Some(known) = self.store.document(&confirmation.id).await? else {
            return Err(PortError::NotFound { what: what() });
        };
        if RunbookConfirmation::for_document(&known) != *confirmation {
            return refuse("it has changed in the meantime: read it again before you confirm it");
        }
        if known.supports.is_empty() {
            return refuse("it supports no action, so there is nothing to confirm");
        }
        let document = RunbookMetadata {
            confirmed_by: Some(person),
            ..known
        };
        self.store.update_document(&document).await?;
        Ok(StoreResponse::Document { document })
    }
}
