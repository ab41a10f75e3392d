//! Handles the store queries that other processes send over the bus.

use super::StoreOwner;
use crate::question::{Answer, Question, truncate_to_page};
use crate::seen_before::find_earlier_incidents;
use crate::{
    Batch, DecisionQuery, IncidentQuery, RedactedAuditRecord, RunbookConfirmation, ShadowedAction,
    Store, TeamDocument, audit, baselines, incident_matches_search, measures, remedies_by_cause,
};
use picket_core::action::Digest;
use picket_core::ids::{AgentKind, EntryId, Principal};
use picket_core::ledger::EntryState;
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use picket_diagnosis::team::TeamPassage;

/// Maximum number of records per answer.
const RECORDS_PER_PAGE_MAX: u32 = 200;
/// Maximum number of services per page of baselines. It is lower than the limit for other records,
/// because baselines are large and compress poorly.
const BASELINES_PER_PAGE: u32 = 25;

impl<S: Store> StoreOwner<S> {
    /// Answers a query from another process.
    pub async fn answer(&self, question: &Question) -> Answer {
        self.try_answer(question)
            .await
            .unwrap_or_else(|error| Answer::Failed {
                why: error.to_string(),
            })
    }

    async fn try_answer(&self, question: &Question) -> PortResult<Answer> {
        let store = &self.store;
        Ok(match question {
            Question::Status => Answer::Status {
                status: Box::new(self.status().await),
            },
            Question::Prune => Answer::Pruned {
                pruned: self.prune().await?,
            },
            Question::ShadowedActs {
                since_ms,
                agent,
                after,
            } => {
                self.list_shadowed_acts(*since_ms, *agent, after.clone())
                    .await?
            }
            Question::Incidents {
                since_ms,
                id,
                after,
                search,
            } => {
                let query = IncidentQuery {
                    since: self.now_minus_ms(*since_ms),
                    id: id.clone(),
                    after: after.clone(),
                    max: RECORDS_PER_PAGE_MAX,
                };
                self.list_incidents(&query, search).await?
            }
            Question::SeenBefore { incident } => Answer::SeenBefore {
                seen: find_earlier_incidents(store, incident).await?,
            },
            Question::PutMeasures { measures } => {
                self.write(Batch::from_measures(measures.clone())?).await?;
                Answer::Accepted
            }
            Question::Series { service } => Answer::Series {
                names: measures::list_series(store, service).await?,
            },
            Question::Measures { query } => Answer::Measures {
                measures: measures::read_measures(store, query).await?,
            },
            // Baselines and audit records bypass the journal, because their senders keep them and
            // retry after an error.
            Question::PutBaselines { agent, services } => {
                baselines::put_baselines(store, *agent, services).await?;
                Answer::Accepted
            }
            Question::Baselines { agent, after } => {
                let all =
                    baselines::list_baselines(store, *agent, after.as_ref(), BASELINES_PER_PAGE)
                        .await?;
                let (services, next) =
                    truncate_to_page(all, BASELINES_PER_PAGE, |one| one.service.clone());
                Answer::Baselines { services, next }
            }
            Question::PutAudit { records } => self.put_audit(records.clone()).await?,
            Question::Audit { since_ms, after } => {
                self.list_audit_records(*since_ms, after.clone()).await?
            }
            Question::PutDocument { document, passages } => {
                self.put_document(document, passages).await?
            }
            Question::RemoveDocument { id } => Answer::Removed {
                was_there: store.remove_document(id).await?,
            },
            Question::ConfirmDocument {
                confirmation,
                signature,
            } => self.confirm_document(confirmation, signature).await?,
            Question::Documents { after } => {
                let all = store.documents(after, RECORDS_PER_PAGE_MAX).await?;
                let (documents, next) =
                    truncate_to_page(all, RECORDS_PER_PAGE_MAX, |document| document.id.clone());
                Answer::Documents { documents, next }
            }
            Question::Passages { query, embedding } => Answer::Passages {
                passages: store.find_passages(query, embedding.as_ref()).await?,
            },
        })
    }

    async fn list_shadowed_acts(
        &self,
        since_ms: i64,
        agent: Option<AgentKind>,
        after: Option<(Timestamp, EntryId)>,
    ) -> PortResult<Answer> {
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
        Ok(Answer::ShadowedActs { acts, next })
    }

    async fn list_incidents(&self, query: &IncidentQuery, search: &str) -> PortResult<Answer> {
        let (mut records, next) =
            truncate_to_page(self.store.incidents(query).await?, query.max, |record| {
                (record.incident.opened_at, record.incident.id.clone())
            });
        records.retain(|record| incident_matches_search(record, search));
        Ok(Answer::Incidents { records, next })
    }

    async fn put_audit(&self, mut records: Vec<RedactedAuditRecord>) -> PortResult<Answer> {
        // Drops records that are past their retention, because an actuator sends its whole log
        // again after each start.
        let oldest = self.now_minus_ms(self.retention.audit_ms);
        records.retain(|copy| copy.record.entry.at >= oldest);
        audit::put_records(&self.store, &records).await?;
        Ok(Answer::Accepted)
    }

    async fn list_audit_records(
        &self,
        since_ms: i64,
        after: Option<(Timestamp, Digest)>,
    ) -> PortResult<Answer> {
        let after = after.unwrap_or_else(|| (self.now_minus_ms(since_ms), Digest(String::new())));
        let all = audit::list_records(&self.store, &after, RECORDS_PER_PAGE_MAX).await?;
        let (records, next) = truncate_to_page(
            all,
            RECORDS_PER_PAGE_MAX,
            |RedactedAuditRecord { record, .. }| (record.entry.at, record.hash.clone()),
        );
        Ok(Answer::Audit { records, next })
    }

    /// Writes a runbook. A new version stays confirmed if it recommends the same remedies.
    async fn put_document(
        &self,
        document: &TeamDocument,
        passages: &[TeamPassage],
    ) -> PortResult<Answer> {
        let known = self.store.document(&document.id).await?;
        let supports = remedies_by_cause(passages);
        let confirmed_by = known
            .filter(|known| known.supports == supports)
            .and_then(|known| known.confirmed_by);
        let passages_count = passages.len() as u32;
        let document = TeamDocument {
            added_at: (self.clock)(),
            supports,
            confirmed_by,
            passages: passages_count,
            ..document.clone()
        };
        self.store.put_document(&document, passages).await?;
        Ok(Answer::Document { document })
    }

    /// Records a user's confirmation of a runbook's remedies. Every client of the bus can send this
    /// request, so only the signature identifies the user.
    async fn confirm_document(
        &self,
        confirmation: &RunbookConfirmation,
        signature: &str,
    ) -> PortResult<Answer> {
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
        let document = TeamDocument {
            confirmed_by: Some(person),
            ..known
        };
        self.store.update_document(&document).await?;
        Ok(Answer::Document { document })
    }
}
