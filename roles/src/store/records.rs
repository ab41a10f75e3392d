//! Reads incidents, findings and decisions for a command: from the bus and the store, or
//! through the dashboard after `picket login`.

use crate::dashboard::relay;
use crate::setup::session::Login;
use crate::setup::wiring::Wiring;
use crate::store::client::{BusStore, read_stored_findings};
use picket_core::blind_spot::BlindSpot;
use picket_core::finding_record::{CheckCoverage, FindingRecord, read_findings};
use picket_core::ids::{AgentKind, IncidentId, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::investigation::PublishedInvestigation;
use picket_core::time::Timestamp;
use picket_core::topics;
use picket_nats::JetStreamBus;
use picket_store::{
    Decision, FindingQuery, PageQuery, RecordPage, Report, ReportQuery, ShadowedAction,
    StoreClient as _, investigation_of, read_all_pages,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "ask", rename_all = "snake_case")]
pub enum RecordQuery {
    /// The incidents on the bus, or only the one with this id.
    Incidents {
        id: Option<IncidentId>,
    },
    /// The stored incidents that changed in the last `since_ms` milliseconds.
    StoredIncidents {
        since_ms: i64,
        id: Option<IncidentId>,
        workload: Option<ServiceId>,
        search: String,
    },
    /// These incidents, with their investigations.
    Investigations {
        incidents: BTreeSet<IncidentId>,
        /// Asks the store for what the bus does not have.
        with_stored: bool,
    },
    /// The findings on the bus, from the topics that start with `prefix`.
    Findings {
        prefix: String,
    },
    /// The stored findings, with those that are gone.
    StoredFindings {
        id: Option<String>,
    },
    Coverage,
    /// What Picket cannot see, without the notices.
    BlindSpots,
    Shadow {
        since_ms: i64,
        agent: Option<AgentKind>,
    },
    /// One page of the stored decisions. The dashboard replaces the query's access.
    Decisions {
        query: Box<PageQuery>,
    },
    /// The dashboard replaces the query's access here too.
    Report {
        query: Box<ReportQuery>,
    },
}

/// The answer to a [`RecordQuery`]. What was not asked for is empty.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Records {
    pub incidents: Vec<IncidentRecord>,
    pub investigations: Vec<PublishedInvestigation>,
    pub findings: Vec<FindingRecord>,
    pub coverage: Vec<CheckCoverage>,
    pub blind_spots: Vec<BlindSpot>,
    pub decisions: Option<RecordPage<Decision>>,
    pub report: Option<Report>,
    pub shadowed: Vec<ShadowedAction>,
    /// With `shadowed`: the store's time, and when it was created.
    pub now: Timestamp,
    pub known_since: Option<Timestamp>,
}

pub enum RecordSource {
    Bus(Box<JetStreamBus>),
    Dashboard(&'static Login),
}

impl RecordSource {
    /// Uses the active login, or else connects to the bus.
    ///
    /// # Errors
    /// Returns an error if the bus does not answer.
    pub async fn connect(wiring: &Wiring) -> anyhow::Result<Self> {
        Ok(match Login::active() {
            Some(login) => Self::Dashboard(login),
            None => Self::Bus(Box::new(wiring.connect_bus().await?)),
        })
    }

    /// Answers a query.
    ///
    /// # Errors
    /// Returns an error if the bus, the store or the dashboard does not answer.
    pub async fn read(&self, query: RecordQuery) -> anyhow::Result<Records> {
        match self {
            Self::Bus(bus) => read_from_mesh(bus, query).await,
            Self::Dashboard(login) => {
                let path = format!("{}{}", relay::PREFIX, relay::RECORDS);
                login.post(&path, &query).await
            }
        }
    }
}

pub async fn read_from_mesh(bus: &JetStreamBus, query: RecordQuery) -> anyhow::Result<Records> {
    let (mut all, store) = (Records::default(), BusStore(bus));
    match query {
        RecordQuery::Incidents { id: None } => {
            all.incidents = topics::INCIDENT.all().read(bus).await?.collect();
        }
        RecordQuery::Incidents { id: Some(id) } => {
            let topic = topics::INCIDENT.at(id);
            // A mistyped id may be no topic at all.
            if topics::validate(&topic.name).is_ok() {
                all.incidents.extend(topic.get_new(bus, &mut 0).await?);
            }
        }
        RecordQuery::StoredIncidents {
            since_ms,
            id,
            workload,
            search,
        } => {
            let page = |after| {
                let (id, workload) = (id.clone(), workload.clone());
                store.incidents(since_ms, id, workload, after, search.clone())
            };
            all.incidents = read_all_pages(page).await?;
        }
        RecordQuery::Investigations {
            incidents,
            with_stored,
        } => {
            for id in incidents {
                let mut record = topics::INCIDENT.at(&id).get_new(bus, &mut 0).await?;
                let mut found = topics::INVESTIGATION.at(&id).get_new(bus, &mut 0).await?;
                if with_stored && (record.is_none() || found.is_none()) {
                    // Without a store, only what is on the bus is found.
                    let parts = store.incident_parts(id, Timestamp::default()).await;
                    let parts = parts.unwrap_or_default();
                    record = record.or(parts.record);
                    found = found.or(parts.investigation);
                }
                if let Some(record) = record {
                    all.investigations.extend(investigation_of(&record, found));
                    all.incidents.push(record);
                }
            }
        }
        RecordQuery::Findings { prefix } => {
            anyhow::ensure!(
                prefix.starts_with(FindingRecord::TOPIC_PREFIX),
                "these are not the topics of findings"
            );
            all.findings = read_findings(bus, &prefix).await?;
        }
        RecordQuery::StoredFindings { id } => {
            let query = FindingQuery {
                id,
                with_gone: true,
                ..FindingQuery::default()
            };
            all.findings = read_stored_findings(bus, query).await?;
        }
        RecordQuery::Decisions { query } => {
            all.decisions = Some(store.decision_page(*query).await?)
        }
        RecordQuery::Report { query } => all.report = Some(store.report(query).await?),
        RecordQuery::BlindSpots => {
            all.blind_spots = crate::process::parts::read_blind_spots(bus).await?;
            all.blind_spots.retain(|spot| !spot.is_notice);
        }
        RecordQuery::Coverage => {
            all.coverage = topics::FINDING_COVERAGE.all().read(bus).await?.collect();
        }
        RecordQuery::Shadow { since_ms, agent } => {
            all.shadowed =
                read_all_pages(|after| store.shadowed_acts(since_ms, agent, after)).await?;
            let status = store.status().await?;
            all.now = status.now;
            all.known_since = status.store.and_then(|store| store.since);
        }
    }
    Ok(all)
}
