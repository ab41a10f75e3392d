//! Reviews an action that a person considers, and passes the request to the coordinator.

use super::{incidents, lists};
use crate::caller::Caller;
use crate::commands::{reason_or, saying, submit};
use crate::diff;
use crate::failure::{Failure, Reply};
use crate::mesh::{Mesh, with_timeout};
use crate::view::View;
use crate::wire::CommandResult;
use axum::Json;
use axum::http::StatusCode;
use picket_core::access::{Permission, Target};
use picket_core::action::{Action, Remediation, Reversibility};
use picket_core::action_query::{ActionAnswer, ActionQuery, ActionReview, WantedAction};
use picket_core::ids::AgentKind;
use picket_core::limits::Violation;
use picket_core::ports::{PortResult, TopicValue};
use picket_core::requested::{ActionRequest, RequestCheck};
use picket_core::topics;
use picket_core::words::ObjectDiff;
use picket_dashboard_api::steering as api;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// The agent answers in its next step, which a diagnosis can delay.
const ANSWER_TIME: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const CHECK_TIME: Duration = Duration::from_secs(10);
const NO_ANSWER: &str =
    "the SRE agent did not answer, so Picket cannot review this; try again, or run `picket doctor`";

/// A request as its review has returned it.
#[derive(Deserialize)]
pub struct ReviewedRequest {
    #[serde(flatten)]
    act: api::ActionRequest,
    /// The digest of the action that the person saw. A restore needs it.
    #[serde(default)]
    digest: String,
}

fn to_query(caller: &Caller, act: &api::ActionRequest) -> Result<ActionQuery, Failure> {
    let (to_revision, replicas) = (act.to_revision, act.replicas);
    Ok(ActionQuery {
        service: caller.service(&act.service)?,
        wanted: match act.kind.as_str() {
            "restart" => WantedAction::Restart,
            "rollback" => WantedAction::Rollback { to_revision },
            "restore" => WantedAction::Restore,
            "scale" if replicas > Some(0) => WantedAction::Scale { replicas },
            "scale" => {
                return Err(lists::unknown_value(
                    "replicas",
                    "a whole number of at least 1",
                ));
            }
            _ => {
                return Err(lists::unknown_value(
                    "kind",
                    "restart, rollback, scale or restore",
                ));
            }
        },
        incident: (!act.incident.is_empty()).then(|| act.incident.as_str().into()),
    })
}

/// The bus checks no role, and the coordinator knows no incidents.
async fn authorize(caller: &Caller, query: &ActionQuery) -> Result<(), Failure> {
    let target = Target::service(&query.service).of_agent(AgentKind::Sre);
    caller.require(Permission::RequestAction, &target)?;
    let view = caller.view();
    if let Some(id) = &query.incident
        && !view.polled.incidents.contains_key(id.as_str())
    {
        incidents::find(caller, &view, id.as_str()).await?;
    }
    Ok(())
}

async fn await_answer(mesh: &dyn Mesh, query: &ActionQuery) -> PortResult<TopicValue> {
    let (asked, answered) = (
        topics::ACTION_QUERY.at(query.key()).name,
        topics::ACTION_ANSWER.at(query.key()).name,
    );
    let earlier = mesh.latest(&answered, 0).await?.pop();
    let since = earlier.map_or(0, |value| value.revision);
    mesh.put(&asked, serde_json::to_vec(query).unwrap_or_default())
        .await?;
    loop {
        if let Some(value) = mesh.latest(&answered, since).await?.pop() {
            return Ok(value);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn hide_others(view: &View, review: ActionReview) -> ActionReview {
    let mut review = picket_investigation::hide_others(&view.access, review);
    review
        .incident
        .take_if(|id| !view.polled.incidents.contains_key(id.as_str()));
    review
}

/// Returns `None` if no SRE agent answers in time.
async fn ask_agent(caller: &Caller, query: &ActionQuery) -> Result<Option<ActionAnswer>, Failure> {
    authorize(caller, query).await?;
    let answer = await_answer(&*caller.server.mesh, query);
    let Ok(answer) = tokio::time::timeout(ANSWER_TIME, answer).await else {
        return Ok(None);
    };
    let answer = serde_json::from_slice::<ActionAnswer>(&answer?.value);
    Ok(Some(match answer {
        Ok(Ok(review)) if query.is_answered_by(&review.action) => {
            Ok(hide_others(&caller.view(), review))
        }
        Ok(Err(why)) => Err(why),
        _ => Err("the SRE agent's answer does not fit the request; check its log".to_owned()),
    }))
}

pub async fn relay_query(
    caller: Caller,
    Json(query): Json<ActionQuery>,
) -> Reply<Option<ActionAnswer>> {
    ask_agent(&caller, &query).await.map(Json)
}

fn describe(
    mut request: api::ActionRequest,
    review: ActionReview,
    check: &RequestCheck,
) -> api::ActionReview {
    let reasons = |all: &[Violation]| Vec::from_iter(all.iter().map(|one| one.reason.clone()));
    let changes = diff::describe_reviewed(&review);
    request.stop_epoch = check.stop_epoch;
    match review.action.remediation {
        Remediation::Rollback { to_revision } => request.to_revision = Some(to_revision),
        Remediation::Scale { from, .. } => request.from = Some(from),
        _ => {}
    }
    let mut objects = ObjectDiff::of_action(&review.action);
    objects.retain(|object| !object.effects.is_empty());
    let mut consequences: Vec<_> = objects.iter().map(ObjectDiff::heading).collect();
    consequences.extend(review.costs);
    consequences.extend(
        check
            .waits_for
            .iter()
            .map(|one| format!("It must wait: {}", one.reason)),
    );
    for (applies, text) in [
        (
            review.action.effects().undo == Reversibility::None,
            "This action cannot be undone",
        ),
        (
            check.needs_second_approver,
            "A second person must approve it",
        ),
        (
            check.needs_preview,
            "If git or Helm owns the workload, the change waits for an approval or a merge",
        ),
    ] {
        consequences.extend(applies.then(|| text.to_owned()));
    }
    api::ActionReview {
        request,
        diff: changes,
        refusals: reasons(&check.refusals),
        objections: [review.objections, reasons(&check.objections)].concat(),
        consequences,
    }
}

pub async fn review(caller: Caller, Json(mut act): Json<api::ActionRequest>) -> Reply<Value> {
    let query = to_query(&caller, &act)?;
    let answer = ask_agent(&caller, &query).await?;
    let found = match answer.unwrap_or_else(|| Err(NO_ANSWER.to_owned())) {
        Ok(found) => found,
        Err(why) => {
            return Ok(Json(json!(api::ActionReview {
                request: act,
                refusals: vec![why],
                ..api::ActionReview::default()
            })));
        }
    };
    // The store keeps an action only with the incident that it names.
    let incident = query.incident.or_else(|| found.incident.clone());
    act.incident = incident
        .as_ref()
        .map(ToString::to_string)
        .unwrap_or_default();
    let request = ActionRequest {
        action: found.action.clone(),
        incident,
        why: String::new(),
    };
    let check = caller
        .server
        .mesh
        .check_request(caller.token.clone(), request, false);
    let check = with_timeout("the coordinator", CHECK_TIME, check).await?;
    let digest = found.action.digest();
    let mut shown = json!(describe(act, found, &check));
    shown["request"]["digest"] = json!(digest);
    Ok(Json(shown))
}

/// Asks the agent for the steps again, and refuses them unless they are those that the person saw.
async fn reviewed_restore(
    caller: &Caller,
    query: &ActionQuery,
    digest: &str,
) -> Result<Remediation, Failure> {
    let conflict = |why: String| Failure::new(StatusCode::CONFLICT, why);
    let answer = ask_agent(caller, query).await?;
    let answer = answer.ok_or_else(|| Failure::unavailable(NO_ANSWER))?;
    let review = answer.map_err(|why| conflict(format!("Nothing was requested: {why}")))?;
    if review.action.digest().0 != digest {
        let why = "Nothing was requested, because the difference has changed. Review it again.";
        return Err(conflict(why.to_owned()));
    }
    Ok(review.action.remediation)
}

pub async fn send(caller: Caller, Json(sent): Json<ReviewedRequest>) -> Reply<CommandResult> {
    let ReviewedRequest { act, digest } = sent;
    let query = to_query(&caller, &act)?;
    authorize(&caller, &query).await?;
    let remediation = match query.wanted {
        WantedAction::Restart => Some(Remediation::RolloutRestart),
        WantedAction::Rollback { to_revision } => {
            to_revision.map(|to_revision| Remediation::Rollback { to_revision })
        }
        WantedAction::Scale { replicas } => replicas
            .zip(act.from)
            .map(|(replicas, from)| Remediation::Scale { replicas, from }),
        WantedAction::Restore if !digest.is_empty() => {
            Some(reviewed_restore(&caller, &query, &digest).await?)
        }
        _ => None,
    };
    let unreviewed = "A rollback needs `to_revision`, scaling `from`, and a restore `digest`. A review has them.";
    let request = ActionRequest {
        action: Action {
            service: query.service,
            remediation: remediation.ok_or_else(|| Failure::bad_request(unreviewed))?,
        },
        incident: query.incident,
        why: reason_or(&act.why, ""),
    };
    let command = request.into_command(act.stop_epoch);
    let reply = submit(&caller, "request-action", &act.request_id, command).await;
    reply.map(saying(
        "Picket starts the action. Its card shows the progress.",
    ))
}
