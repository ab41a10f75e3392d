//! The dashboard's lists: pages of incidents, decisions and audit records that one caller may see.

mod events;
mod scan;

pub use events::{AuditEvent, list_events};
pub use scan::{CLUSTER_SQL, Conditions, NAMESPACE_SQL};

use crate::backend::SqlBackend;
use crate::decision::Decision;
use crate::port::StoredDecision;
use crate::restrict::restrict_incident;
use crate::search::STORED_WORDS_SQL;
use crate::sql::{Cell, Statement, parse_records, text_cell};
use crate::{ConfirmedPostMortem, incident_matches_search, records};
use picket_core::access::{Access, Target};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::PortResult;
use picket_core::readers::{Reader, Sharing};
use picket_core::time::Timestamp;
use scan::{Scan, Source};
use serde::{Deserialize, Serialize};

/// The time and the id of a record. A page continues with the records before it.
pub type PageKey = (Timestamp, String);

/// The filters and the page of a list. An empty text selects everything.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PageQuery {
    /// The list holds only what this caller may see.
    pub access: Access,
    pub cluster: String,
    pub namespace: String,
    pub agent: Option<AgentKind>,
    /// The state of a decision, the status of an incident, or the kind of an audit record.
    pub state: String,
    /// Selects the incidents of this workload.
    pub workload: Option<ServiceId>,
    /// Selects incidents that are at least this severe.
    pub severity: Option<u8>,
    /// Selects the diagnosed incidents and episodes that nobody has judged.
    pub unjudged: bool,
    /// Words that a record must mention.
    pub search: String,
    pub since: Timestamp,
    pub after: Option<PageKey>,
    pub max: u32,
}

impl PageQuery {
    /// Creates a query for the newest records.
    #[must_use]
    pub const fn new(access: Access, max: u32) -> Self {
        Self {
            access,
            cluster: String::new(),
            namespace: String::new(),
            agent: None,
            state: String::new(),
            workload: None,
            severity: None,
            unjudged: false,
            search: String::new(),
            since: Timestamp(0),
            after: None,
            max,
        }
    }

    /// Returns true if the target fits `cluster`, `namespace` and `agent`.
    #[must_use]
    pub fn fits(&self, target: &Target) -> bool {
        let is = |wanted: &str, name: Option<&str>| wanted.is_empty() || name == Some(wanted);
        is(
            &self.cluster,
            target.cluster.as_ref().map(|name| name.as_str()),
        ) && is(&self.namespace, target.namespace.as_deref())
            && self.agent.is_none_or(|agent| target.agent == Some(agent))
    }

    /// Returns true if the text has every word of `search`, in any case.
    #[must_use]
    pub fn is_mentioned_in(&self, text: &str) -> bool {
        let (text, search) = (text.to_lowercase(), self.search.to_lowercase());
        search.split_whitespace().all(|word| text.contains(word))
    }

    /// Applies all filters but `state` and the page. The search sees only what the caller sees.
    #[must_use]
    pub fn selects_incident(&self, record: &IncidentRecord) -> bool {
        let incident = &record.incident;
        let reader = Reader::of_caller(&self.access, incident.agent, Sharing::OwnPart);
        let is_selected = |workload: &ServiceId| {
            reader.reads(workload)
                && self.fits(&Target::service(workload).of_agent(incident.agent))
                && self.workload.as_ref().is_none_or(|only| only == workload)
        };
        let is_kind = if self.unjudged {
            record.diagnosis.is_some()
        } else {
            !incident.is_episode()
        };
        let matches = || {
            restrict_incident(record, &self.access, Sharing::OwnPart)
                .is_some_and(|shown| incident_matches_search(&shown, &self.search))
        };
        is_kind
            && record
                .references()
                .iter()
                .any(|team| is_selected(&team.service))
            && incident.opened_at >= self.since
            && self
                .severity
                .is_none_or(|least| incident.severity.number() <= least)
            && (self.search.is_empty() || matches())
    }
}

/// Records, newest first. One request reads a limited number of rows, so a short or empty page can
/// have a next one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordPage<T> {
    pub items: Vec<T>,
    pub next: Option<PageKey>,
}

/// An incident with the decision about its latest proposal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ListedIncident {
    pub record: IncidentRecord,
    pub decision: Option<Decision>,
}

pub async fn list_incidents(
    store: &impl SqlBackend,
    query: &PageQuery,
) -> PortResult<RecordPage<ListedIncident>> {
    let mut conditions = Conditions::on_workloads(query, "status");
    conditions.add(if query.unjudged {
        "NOT EXISTS (SELECT 1 FROM grades g
            WHERE g.incident = incidents.id AND g.at >= incidents.opened_at)"
    } else {
        "id NOT LIKE 'ep-%'"
    });
    let mut reads_bodies = query.severity.is_some();
    if query.access.sees(&Target::mesh()) {
        conditions.add_words(STORED_WORDS_SQL, &query.search);
    } else {
        // An incident has other words once the parts of other teams are left out.
        reads_bodies |= !query.search.is_empty();
    }
    let mut grants = query.access.grants.iter();
    let is_by_team = !query.namespace.is_empty()
        || query.workload.is_some()
        || grants.any(|grant| !grant.scope.namespaces.is_empty());
    let sources: &[Source] = if is_by_team {
        &[Source::INCIDENTS, Source::INCIDENT_TEAMS]
    } else {
        &[Source::INCIDENTS]
    };
    let mut scan = Scan::new(sources, conditions, query, reads_bodies);
    while let Some(rows) = scan.next_rows(store).await? {
        for row in rows {
            scan.offer(row, |body| {
                let record: IncidentRecord = body.parse_json()?;
                Ok(query.selects_incident(&record).then_some(record))
            })?;
        }
    }
    let RecordPage { items, next } = scan.finish();
    let entries = items.iter().filter_map(|record| record.entry.as_ref());
    let ids: Vec<_> = entries.map(text_cell).collect();
    let decisions = decisions_with_ids(store, ids).await?;
    let with_decision = |record: IncidentRecord| {
        let is_own = |decision: &&Decision| {
            Some(&decision.id) == record.entry.as_ref() && decision.incident == record.incident.id
        };
        let decision = decisions.iter().find(is_own).cloned();
        ListedIncident { record, decision }
    };
    let items = items.into_iter().map(with_decision).collect();
    Ok(RecordPage { items, next })
}

/// Returns the newest post-mortems as the caller sees them, as many as a page can hold.
pub async fn list_post_mortems(
    store: &impl SqlBackend,
    query: &PageQuery,
) -> PortResult<Vec<ConfirmedPostMortem>> {
    let query = PageQuery {
        state: String::new(),
        max: u32::MAX,
        ..query.clone()
    };
    let conditions = Conditions::on_workloads(&query, "");
    let mut scan = Scan::new(&[Source::POST_MORTEMS], conditions, &query, true);
    while let Some(rows) = scan.next_rows(store).await? {
        for row in rows {
            scan.offer(row, |body| {
                let one: ConfirmedPostMortem = body.parse_json()?;
                Ok(one.shown_to(&query.access))
            })?;
        }
    }
    Ok(scan.finish().items)
}

/// The search covers the id and the workload.
pub async fn list_decisions(
    store: &impl SqlBackend,
    query: &PageQuery,
) -> PortResult<RecordPage<Decision>> {
    let mut conditions = Conditions::on_workloads(query, "state");
    conditions.add_words("service || ' ' || id", &query.search);
    // The index by time lacks the workload, so a search reads the rows themselves.
    let reads_bodies = !query.search.is_empty();
    let mut scan = Scan::new(&[Source::DECISIONS], conditions, query, reads_bodies);
    while let Some(rows) = scan.next_rows(store).await? {
        for row in rows {
            scan.offer(row, |body| {
                let decision: Decision = body.parse_json()?;
                let text = format!("{} {}", decision.proposal.action.service, decision.id);
                let is_shown = query.access.sees(&decision.target());
                Ok((is_shown && query.is_mentioned_in(&text)).then_some(decision))
            })?;
        }
    }
    Ok(scan.finish())
}

/// Like [`list_decisions`], with what became of each incident but without the diagnoses.
pub async fn list_decisions_with_outcomes(
    store: &impl SqlBackend,
    query: &PageQuery,
) -> PortResult<RecordPage<StoredDecision>> {
    let RecordPage { items, next } = list_decisions(store, query).await?;
    let items = records::add_outcomes(store, items).await?;
    Ok(RecordPage { items, next })
}

/// Returns the decisions with these ids, newest first. A recreated coordinator reuses ids.
pub async fn decisions_with_ids(
    store: &impl SqlBackend,
    ids: Vec<Cell>,
) -> PortResult<Vec<Decision>> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let list = crate::sql::parameter_list(ids.len());
    let sql = format!("SELECT body FROM decisions WHERE id IN ({list}) ORDER BY made_at DESC");
    parse_records(&store.rows(Statement::new(sql, ids)).await?)
}
