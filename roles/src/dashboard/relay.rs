//! The dashboard's routes for the command line. They pass a signed-in user's calls on to the
//! coordinator, and read the records that the user may see.

use super::acceptance::{parse_reason, publish_acceptance};
use crate::hub::link::HubDescription;
use crate::store::records::{RecordQuery, Records, read_from_mesh};
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use picket_coordinator_client::{CoordinatorClient, OnBehalfOf};
use picket_core::access::{Access, Permission, Target};
use picket_core::coordination::{self, Answer, Command};
use picket_core::ids::IncidentId;
use picket_core::incident_record::IncidentRecord;
use picket_core::ports::{Coordinator as _, PortError};
use picket_core::readers::Sharing;
use picket_core::secret::Secret;
use picket_nats::JetStreamBus;
use picket_sign_in::client::{SessionError, SignIn};
use picket_store::{incident_matches_search, restrict_incident, shown_investigation};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The coordinator's `/v1/` and the paths below follow this.
pub const PREFIX: &str = "/api/cli";
/// Takes a [`RecordQuery`] and returns [`Records`].
pub const RECORDS: &str = "/records";
/// Takes an [`IncidentAcceptance`].
pub const ACCEPT_INCIDENT: &str = "/accept-incident";
/// Returns a [`HubDescription`].
pub const HUB: &str = "/hub";

const SUBMIT: &str = "/v1/submit";
const HIDDEN_TEXT: &str = "(outside the scope of your role)";
/// The coordinator's limit for a command.
const BODY_BYTES_MAX: usize = 1 << 20;
const CALLS_AT_ONCE: usize = 64;
/// Each can hold months of incidents in memory.
const RECORD_READS_AT_ONCE: usize = 2;
/// Shorter than the command line waits.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize, Deserialize)]
pub struct IncidentAcceptance {
    pub id: IncidentId,
    pub why: String,
}

struct Relay {
    sign_in: Arc<dyn SignIn>,
    coordinator: CoordinatorClient,
    bus: JetStreamBus,
    sharing: Sharing,
    calls: Semaphore,
    record_reads: Semaphore,
}

/// An error in the form of the coordinator's API, which its client understands.
struct Problem(StatusCode, String);

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let body = serde_json::json!({ "why": self.1 });
        (self.0, Json(body)).into_response()
    }
}

impl From<PortError> for Problem {
    fn from(error: PortError) -> Self {
        let (is_forbidden, text) = (error.is_missing_permission(), error.to_string());
        match error {
            PortError::Refused { why, .. } if is_forbidden => Self(StatusCode::FORBIDDEN, why),
            PortError::Refused { why, .. } => Self(StatusCode::UNPROCESSABLE_ENTITY, why),
            PortError::NotFound { .. } => Self(StatusCode::NOT_FOUND, text),
            PortError::Conflict { .. } => Self(StatusCode::CONFLICT, text),
            PortError::Full { .. } => Self(StatusCode::TOO_MANY_REQUESTS, text),
            PortError::Timeout { .. } => Self(StatusCode::GATEWAY_TIMEOUT, text),
            PortError::Unavailable { .. } | PortError::Damaged { .. } => {
                Self(StatusCode::SERVICE_UNAVAILABLE, text)
            }
        }
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Self {
        Self(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}"))
    }
}

impl From<SessionError> for Problem {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::SignedOut(why) => Self(
                StatusCode::UNAUTHORIZED,
                format!("{why} (`picket login URL`)"),
            ),
            error => Self(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    }
}

/// Builds the routes. `coordinator` has the dashboard's certificate.
pub fn router(
    sign_in: Arc<dyn SignIn>,
    coordinator: CoordinatorClient,
    bus: JetStreamBus,
    hub: HubDescription,
    sharing: Sharing,
) -> Router {
    let relay = Arc::new(Relay {
        sign_in,
        coordinator,
        bus,
        sharing,
        calls: Semaphore::new(CALLS_AT_ONCE),
        record_reads: Semaphore::new(RECORD_READS_AT_ONCE),
    });
    Router::new()
        .route(&format!("{PREFIX}{SUBMIT}"), post(submit))
        .route(&format!("{PREFIX}/v1/{{*name}}"), get(read))
        .route(&format!("{PREFIX}{RECORDS}"), post(read_records))
        .route(&format!("{PREFIX}{ACCEPT_INCIDENT}"), post(accept_incident))
        .route(
            &format!("{PREFIX}{HUB}"),
            get(move || std::future::ready(Json(hub.clone()))),
        )
        .route_layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .route_layer(from_fn_with_state(relay.clone(), act_as_user))
        .with_state(relay)
}

/// Gives each handler a coordinator client with the user's token.
async fn act_as_user(
    State(relay): State<Arc<Relay>>,
    mut request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let headers = request.headers().clone();
    let session = relay.sign_in.session(&headers).await?;
    // The coordinator refuses the commands of such a token itself, except for a suggestion. That must
    // come from the tool, which adds Picket's objections.
    let path = request.uri().path().strip_prefix(PREFIX);
    let is_harmless = request.method() == Method::GET
        || path == Some(RECORDS)
        || (path == Some(SUBMIT) && !session.may_suggest);
    if session.is_read_only && !is_harmless {
        let why = "this token is read-only".to_owned();
        return Err(Problem(StatusCode::FORBIDDEN, why));
    }
    let Ok(_slot) = relay.calls.try_acquire() else {
        let why = "too many commands are in progress at this dashboard";
        return Err(Problem(StatusCode::TOO_MANY_REQUESTS, why.to_owned()));
    };
    let user = relay.coordinator.on_behalf_of(OnBehalfOf::Token {
        token: Secret::new(session.token),
        confirmation: None,
    });
    request.extensions_mut().insert(user);
    let answer = tokio::time::timeout(CALL_TIMEOUT, next.run(request)).await;
    answer.map_err(|_| {
        let what = "the mesh".to_owned();
        Problem::from(PortError::Timeout { what })
    })
}

async fn submit(
    Extension(user): Extension<CoordinatorClient>,
    body: Bytes,
) -> Result<Json<Answer>, Problem> {
    let request: coordination::Request = serde_json::from_slice(&body)
        .map_err(|error| Problem(StatusCode::BAD_REQUEST, error.to_string()))?;
    // The coordinator knows no incidents, and would believe the sender about whose incident it is.
    if matches!(request.command, Command::Adjudicate { .. }) {
        let why = "judge a diagnosis with `picket incident judge`";
        return Err(Problem(StatusCode::FORBIDDEN, why.to_owned()));
    }
    Ok(Json(
        user.submit(request.request_id, request.command).await?,
    ))
}

async fn read(
    Extension(user): Extension<CoordinatorClient>,
    Path(name): Path<String>,
    Query(query): Query<Vec<(String, String)>>,
) -> Result<Response, Problem> {
    if name == "backup" {
        let why = "a backup needs a certificate";
        return Err(Problem(StatusCode::FORBIDDEN, why.to_owned()));
    }
    let query: Vec<_> = query
        .iter()
        .map(|(key, value)| (key.as_str(), value.clone()))
        .collect();
    let json = user.read_json(&name, &query).await?;
    Ok(([(CONTENT_TYPE, "application/json")], json).into_response())
}

async fn read_records(
    State(relay): State<Arc<Relay>>,
    Extension(user): Extension<CoordinatorClient>,
    Json(mut query): Json<RecordQuery>,
) -> Result<Json<Records>, Problem> {
    let access = user.access().await?;
    if let RecordQuery::Decisions { query } = &mut query {
        // A decision's reasons can name any workload.
        if !access.sees(&Target::mesh()) {
            let why = "this needs a role for all clusters and namespaces";
            return Err(Problem(StatusCode::FORBIDDEN, why.to_owned()));
        }
        query.access = access.clone();
    }
    if let RecordQuery::Report { query } = &mut query {
        query.access = access.clone();
    }
    let words = match &query {
        RecordQuery::StoredIncidents { search, .. } => search.clone(),
        _ => String::new(),
    };
    let _turn = relay.record_reads.acquire().await;
    let mut records = read_from_mesh(&relay.bus, query).await?;
    keep_visible(&mut records, &access, relay.sharing);
    // A match in a hidden part of an incident would show what that part says.
    let incidents = &mut records.incidents;
    incidents.retain(|record| incident_matches_search(record, &words));
    Ok(Json(records))
}

async fn accept_incident(
    State(relay): State<Arc<Relay>>,
    Extension(user): Extension<CoordinatorClient>,
    Json(request): Json<IncidentAcceptance>,
) -> Result<Json<()>, Problem> {
    let why = parse_reason(&request.why).map_err(|why| Problem(StatusCode::BAD_REQUEST, why))?;
    let access = user.access().await?;
    let id = Some(request.id.clone());
    let records = read_from_mesh(&relay.bus, RecordQuery::Incidents { id }).await?;
    let found = records
        .incidents
        .iter()
        .map(|record| &record.incident)
        .find(|incident| {
            let mut services = incident.services.iter().chain([&incident.service]);
            incident.id == request.id
                && services.all(|service| {
                    let target = Target::service(service).of_agent(incident.agent);
                    access.may(Permission::Acknowledge, &target)
                })
        });
    let Some(incident) = found else {
        let why = "accepting needs the role of operator for all workloads of the incident";
        if access.role().is_some() {
            let mut note = picket_core::access::UserNote::new(
                &access.who,
                "accept_incident",
                request.id.as_str(),
                Target::mesh(),
                "",
            );
            note.is_refused = true;
            crate::dashboard::note::record(&relay.coordinator, note).await;
        }
        return Err(Problem(StatusCode::FORBIDDEN, why.to_owned()));
    };
    publish_acceptance(
        &relay.bus,
        &relay.coordinator,
        incident,
        access.who.clone(),
        why,
    )
    .await?;
    Ok(Json(()))
}

/// Removes what belongs to other teams.
fn keep_visible(records: &mut Records, access: &Access, sharing: Sharing) {
    if access.sees_everything() {
        return;
    }
    let spots = std::mem::take(&mut records.blind_spots).into_iter();
    records.blind_spots = spots.filter_map(|spot| spot.shown_to(access)).collect();
    let incidents = std::mem::take(&mut records.incidents);
    let readable = |found| {
        let mut incidents = incidents.iter();
        incidents.find_map(|record| shown_investigation(access, sharing, record, found).cloned())
    };
    records.investigations = records.investigations.iter().filter_map(readable).collect();
    let restrict = |record: &IncidentRecord| restrict_incident(record, access, sharing);
    records.incidents = incidents.iter().filter_map(restrict).collect();
    records
        .findings
        .retain(|record| access.sees(&record.target()));
    records
        .coverage
        .retain(|one| access.sees_cluster(&one.cluster) && access.sees_agent(one.agent));
    for one in &mut records.coverage {
        if !access.sees(&Target::cluster(&one.cluster).of_agent(one.agent)) {
            one.unknown
                .values_mut()
                .for_each(|why| *why = HIDDEN_TEXT.to_owned());
            one.left_out = 0;
        }
    }
    records
        .shadowed
        .retain(|act| access.sees(&Target::service(&act.service).of_agent(act.agent)));
    for act in &mut records.shadowed {
        // Without the incident, the bare names of other teams' workloads cannot be recognised.
        if !access.sees(&Target::mesh()) {
            (act.why, act.evidence) = (HIDDEN_TEXT.to_owned(), None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::ids::ServiceId;
    use picket_core::investigation::{Investigation, PublishedInvestigation};
    use picket_investigation::Scope;

    #[test]
    fn a_team_gets_a_conclusion_only_if_it_sees_all_that_the_model_read() {
        let stored = include_str!("../../../tests/fixtures/stored/incident.json");
        let record: IncidentRecord = serde_json::from_str(stored).unwrap();
        let (own, other) = (
            &record.incident.service,
            ServiceId::new("far", "bank", "db"),
        );
        let team = Scope::of_namespaces(std::iter::once(own), record.incident.agent);
        for (read, is_shown) in [(own, true), (&other, false)] {
            let found = PublishedInvestigation {
                incident: record.incident.id.clone(),
                services: vec![own.clone(), read.clone()],
                investigation: Investigation {
                    started_at: record.incident.opened_at,
                    ..Investigation::default()
                },
                earlier: Vec::new(),
                of_owner: None,
            };
            let mut records = Records {
                incidents: vec![record.clone()],
                investigations: vec![found],
                ..Records::default()
            };
            keep_visible(&mut records, team.access(), Sharing::OwnPart);
            assert_eq!(records.investigations.len(), usize::from(is_shown));
        }
    }
}
