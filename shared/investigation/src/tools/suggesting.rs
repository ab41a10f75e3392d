//! Lists the possible actions, sends a suggestion, and shows what has become of it.

use super::review::{ACTIONS, parse, review};
use super::services::Services;
use super::{Call, POLL_INTERVAL, workload};
use crate::{Brief, Ledger, Scope, Sources, ToolError, ToolOutput};
use picket_core::action_query::{ActionReview, WantedAction};
use picket_core::change::{WayBack, without_hashes};
use picket_core::coordination::{Answer, LedgerEntry};
use picket_core::ids::{EntryId, ServiceId};
use picket_core::investigation::{Conclusion, NamedAction};
use picket_core::ledger::EntryState;
use picket_core::limits::Violation;
use picket_core::model_text;
use picket_core::ports::PortError;
use picket_core::requested::ActionRequest;
use picket_core::suggested::{MODEL_REASON_CHARS_MAX, SuggestionRequest};
use picket_core::words::{ObjectDiff, describe_state};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const NO_TOKEN: &str =
    "suggestions need sign-in, and a token from `picket token create NAME --suggest`";
/// The actuator checks a suggestion within a second, unless it must render files in git.
const CHECK_TIME: Duration = Duration::from_secs(5);
const REASON_IS_ELSEWHERE: &str = "The incident's page has the model's conclusion.";

fn ledger<'a>(call: &Call<'a>) -> Result<&'a dyn Ledger, ToolError> {
    let ledger = call.sources.ledger();
    ledger.ok_or_else(|| ToolError::Refused(NO_TOKEN.to_owned()))
}

fn coordinator_error(error: &PortError) -> ToolError {
    tracing::warn!(%error, "a tool failed to call the coordinator");
    let why = "the coordinator did not answer, or a node of it belongs to an earlier release";
    ToolError::Unavailable(why.to_owned())
}

fn reasons(violations: &[Violation]) -> String {
    let all: Vec<_> = violations
        .iter()
        .map(|violation| violation.reason.as_str())
        .collect();
    all.join("; ")
}

fn to_request(review: &ActionReview, why: String) -> ActionRequest {
    ActionRequest {
        action: review.action.clone(),
        incident: review.incident.clone(),
        why,
    }
}

pub(super) async fn list_actions(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    // Picket's own model names an action even where it may not suggest one.
    let ledger = (!call.scope.is_blind()).then(|| ledger(call)).transpose()?;
    let (mut services, service) = Services::with_named(call).await?;
    if ledger.is_some() {
        // The coordinator's refusals can name any workload, so the mask needs them all.
        services.add_workloads(call).await?;
    }
    let known = workload::read(call, &service).await?;
    // A revert has no value that Picket would choose, so each gets a line of its own.
    let with_default = |name: &&str| Some(((*name).to_owned(), &service, parse(name, None).ok()?));
    let mut options: Vec<_> = ACTIONS.iter().filter_map(with_default).collect();
    for suspect in workload::visible_suspects(call, &known) {
        if let WayBack::Revert(revert) = &suspect.way_back {
            let (change, target) = (revert.number(), &suspect.workload);
            let name = format!("revert on {target} with the value {change}");
            options.push((name, target, WantedAction::Revert { change }));
        }
    }
    let examined = options.iter().map(async |(_, target, wanted)| {
        match examine(call, ledger, target, *wanted).await {
            Err(ToolError::Refused(why)) => Ok(Err(why)),
            other => other.map(Ok),
        }
    });
    let examined = futures::future::try_join_all(examined).await?;
    // Most actions replace the pods, so they share their costs.
    let (mut lines, mut costs) = (Vec::new(), BTreeMap::<String, Vec<&str>>::new());
    for ((name, ..), found) in options.iter().zip(examined) {
        let found = match found {
            Ok(found) => found,
            Err(why) => {
                lines.push(format!("{name}: not possible: {why}"));
                continue;
            }
        };
        let mut line = format!("{name}: possible: {}", found.action.sentence());
        if !found.objections.is_empty() {
            line = format!("{line}. Picket objects: {}", found.objections.join("; "));
        }
        lines.push(line);
        for cost in found.costs {
            costs.entry(cost).or_default().push(name);
        }
    }
    lines.extend(
        costs
            .iter()
            .map(|(cost, names)| format!("Cost of {}: {cost}", names.join(", "))),
    );
    let heading = format!(
        "Actions on {service}, with the values that Picket would choose. Possible does not mean useful."
    );
    // The coordinator hides nothing from the SRE agent.
    let mask = services.mask_all();
    Ok(ToolOutput::new(
        &heading,
        lines.iter().map(|line| mask.apply(line)),
        "There is none.",
    ))
}

async fn examine(
    call: &Call<'_>,
    ledger: Option<&dyn Ledger>,
    service: &ServiceId,
    wanted: WantedAction,
) -> Result<ActionReview, ToolError> {
    let found = review(call, service, wanted).await?;
    let Some(ledger) = ledger else {
        return Ok(found);
    };
    let check = ledger.check(to_request(&found, String::new())).await;
    let check = check.map_err(|error| coordinator_error(&error))?;
    if !check.refusals.is_empty() {
        return Err(ToolError::Refused(reasons(&check.refusals)));
    }
    Ok(found)
}

async fn review_named(call: &Call<'_>) -> Result<ActionReview, ToolError> {
    let wanted = parse(call.text("action").unwrap_or_default(), call.text("value"))?;
    let (_, service) = Services::with_named(call).await?;
    review(call, &service, wanted).await
}

async fn send(
    ledger: &dyn Ledger,
    found: ActionReview,
    reason: &str,
    model: &str,
) -> Result<EntryId, ToolError> {
    let suggestion = SuggestionRequest {
        request: to_request(&found, model_text::plain(reason, MODEL_REASON_CHARS_MAX)),
        objections: found.objections,
        costs: found.costs,
        model: model.to_owned(),
    };
    match ledger.submit(suggestion.into_command()).await {
        Ok(Answer::Decided { entry, .. }) => Ok(entry),
        Ok(Answer::Refused { violations }) => Err(ToolError::Refused(reasons(&violations))),
        Ok(other) => Err(coordinator_error(&PortError::refused(
            "suggest",
            format!("{other:?}"),
        ))),
        Err(error) => Err(coordinator_error(&error)),
    }
}

/// Waits for the actuator's check of a suggestion, and returns why it has ended, if it has.
async fn await_check(call: &Call<'_>, ledger: &dyn Ledger, id: &EntryId) -> Option<String> {
    loop {
        let entries = ledger.entries().await.ok()?;
        let mut entry = entries.into_iter().find(|entry| entry.id == *id)?;
        if !entry.awaits_preview() {
            call.scope.access().filter_entry(&mut entry);
            return entry.why_not_done();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn suggest(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (ledger, found) = (ledger(call)?, review_named(call).await?);
    let heading = format!("You have suggested to {}", found.action.sentence());
    let objections: Vec<_> = found
        .objections
        .iter()
        .map(|why| format!("Picket objects: {why}"))
        .collect();
    let id = send(
        ledger,
        found,
        call.text("reason").unwrap_or_default(),
        "assistant",
    )
    .await?;
    if let Ok(Some(why)) = tokio::time::timeout(CHECK_TIME, await_check(call, ledger, &id)).await {
        return Err(ToolError::Refused(why));
    }
    let next = format!(
        "Its id is {id}. Nothing changes until a person approves it, in Picket's dashboard or in chat. \
         The tool `suggestion` shows its progress."
    );
    Ok(ToolOutput::new(
        &heading,
        std::iter::once(next).chain(objections),
        "",
    ))
}

/// Has the SRE agent size and judge an action that Picket's own model names.
pub(crate) async fn review_of(
    sources: &dyn Sources,
    scope: &Scope,
    named: &NamedAction,
) -> Result<ActionReview, ToolError> {
    let (service, action, value) = (&named.service, &named.action, &named.value);
    let arguments = &json!({ "service": service, "action": action, "value": value });
    review_named(&Call {
        sources,
        scope,
        arguments,
    })
    .await
}

/// Asks people to approve the action of a conclusion, or says why not, as a clause. `services` are
/// those whose namespaces the model has read.
pub(crate) async fn suggest_named(
    sources: &dyn Sources,
    brief: &Brief,
    services: &[ServiceId],
    model: &str,
    conclusion: &Conclusion,
) -> Result<EntryId, String> {
    let (scope, arguments) = (&brief.scope(services), &Value::Null);
    let call = Call {
        sources,
        scope,
        arguments,
    };
    let known = Services::of_graph(&call).await;
    let known = known.map_err(|why| why.to_string())?;
    let sent = async {
        let named = conclusion.action.as_ref();
        let named = named.ok_or(ToolError::NotFound("action"))?;
        let mut found = review_of(sources, scope, named).await?;
        if brief.offer.is_some() || found.incident.is_none() {
            // The approval of one then ends the other.
            found.incident = Some(brief.incident.clone());
        }
        // All who see the workload see the reason, also those who may not read the conclusion.
        let reason = match services {
            [_] => &conclusion.text,
            _ => REASON_IS_ELSEWHERE,
        };
        send(ledger(&call)?, found, reason, model).await
    };
    let sent = sent.await;
    sent.map_err(|why| known.mask_all().apply(&why.to_string()))
}

pub(super) async fn show_result(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let entries = ledger(call)?
        .entries()
        .await
        .map_err(|error| coordinator_error(&error))?;
    let (id, access) = (call.text("id").unwrap_or_default(), call.scope.access());
    let is_named = |entry: &LedgerEntry| entry.id.as_str() == id && access.sees_entry(entry);
    let mut entry = entries
        .into_iter()
        .find(is_named)
        .ok_or(ToolError::NotFound("suggestion"))?;
    access.filter_entry(&mut entry);
    let action = entry.work.action();
    let state = match entry.state {
        EntryState::AwaitingApproval if entry.merged_request().is_some() => "merged",
        EntryState::AwaitingApproval if entry.pull_request().is_some() => "waits for a merge",
        state => describe_state(state),
    };
    let mut lines = vec![format!("State: {state}")];
    lines.extend(
        entry
            .outcome
            .iter()
            .map(|outcome| format!("Result: {}", outcome.describe())),
    );
    lines.extend(entry.why_not_done().map(|why| format!("Not done: {why}")));
    lines.extend(entry.why_waiting().map(|why| format!("It waits: {why}")));
    lines.extend(ObjectDiff::progress(&entry).map(|steps| format!("Steps: {steps}")));
    if let Some(preview) = &entry.preview {
        lines.extend(
            preview
                .note
                .lines()
                .chain(preview.diff.lines())
                .map(without_hashes),
        );
    }
    let mask = Services::of_graph(call).await?.mask_around(&action.service);
    let heading = format!("{}: {}", entry.id, action.sentence());
    Ok(ToolOutput::new(
        &heading,
        lines.iter().map(|line| mask.apply(line)),
        "",
    ))
}
