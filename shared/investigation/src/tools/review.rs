//! Turns an action in a model's words into one with Picket's values and objections.

use super::Call;
use crate::{Scope, ToolError};
use picket_core::access::Access;
use picket_core::action_query::{ActionAnswer, ActionQuery, ActionReview, WantedAction};
use picket_core::ids::{AgentKind, ServiceId};
use picket_core::requests::Requested;
use picket_core::{quantity, topics};
use picket_store::{NameMask, sees_service};

/// The names by which a model chooses an action.
pub(crate) const ACTIONS: [&str; 6] = [
    "restart",
    "rollback",
    "revert",
    "add_replicas",
    "raise_memory_limit",
    "raise_cpu_request",
];
const NO_ANSWER: &str = "the SRE agent did not answer, or belongs to an earlier release";
const HIDDEN_OBJECTION: &str =
    "the state of another team's workload speaks against it; an admin can see why";

pub(super) fn parse(action: &str, value: Option<&str>) -> Result<WantedAction, ToolError> {
    let bad = |why: &str| ToolError::BadArguments(why.to_owned());
    let whole = || {
        value
            .map(str::parse::<u32>)
            .transpose()
            .map_err(|_| bad("`value` must be a whole number"))
    };
    let amount = |unit: Requested| {
        let parsed = value.map(|text| {
            quantity::parse(text)
                .filter(|units| *units > 0.0)
                .ok_or_else(|| bad("`value` must be a quantity such as 1Gi or 500m"))
        });
        parsed
            .transpose()
            .map(|units| units.map(|units| unit.amount(units)))
    };
    Ok(match action {
        "restart" => WantedAction::Restart,
        "rollback" => WantedAction::Rollback {
            to_revision: whole()?.map(i64::from),
        },
        "revert" => WantedAction::Revert {
            change: whole()?
                .ok_or_else(|| bad("a revert needs the `value` that `actions` shows"))?,
        },
        "add_replicas" => WantedAction::Scale { replicas: whole()? },
        "raise_memory_limit" => WantedAction::MemoryLimit {
            bytes: amount(Requested::Memory)?,
        },
        "raise_cpu_request" => WantedAction::CpuRequest {
            millicores: amount(Requested::Cpu)?,
        },
        _ => {
            return Err(bad(&format!(
                "`action` must be one of {}",
                ACTIONS.join(", ")
            )));
        }
    })
}

/// Has the SRE agent size and judge the action. The agent also chooses the incident.
pub(super) async fn review(
    call: &Call<'_>,
    service: &ServiceId,
    wanted: WantedAction,
) -> Result<ActionReview, ToolError> {
    let query = ActionQuery {
        service: service.clone(),
        wanted,
        incident: None,
    };
    let asked = topics::ACTION_QUERY.at(query.key()).name;
    let answered = topics::ACTION_ANSWER.at(query.key()).name;
    match call
        .query::<ActionAnswer>(&asked, &query, &answered)
        .await?
    {
        Some(Ok(review)) if query.is_answered_by(&review.action) => {
            // The workload's approvers may see less than the model's owner.
            let own = Scope::of_namespaces(std::iter::once(service), AgentKind::Sre);
            Ok(hide_others(own.access(), review))
        }
        Some(Err(why)) => Err(ToolError::Refused(why)),
        _ => Err(ToolError::Unavailable(NO_ANSWER.to_owned())),
    }
}

/// Removes from a review what the reader may not know of other teams' workloads.
#[must_use]
pub fn hide_others(access: &Access, mut review: ActionReview) -> ActionReview {
    let mask = NameMask::new(
        access,
        review.parties.iter().chain([&review.action.service]),
    );
    for objection in &mut review.objections {
        // It can also name that workload's Jobs and hosts.
        if mask.apply(objection) != *objection {
            HIDDEN_OBJECTION.clone_into(objection);
        }
    }
    review.objections.dedup();
    for cost in &mut review.costs {
        *cost = mask.apply(cost);
    }
    review.parties.retain(|party| sees_service(access, party));
    review
}
