//! Answers a question without a model, by calling the tools that its words point to.

use crate::brief::call_all;
use crate::period::parse_age_ms;
use crate::tools::services::Services;
use crate::tools::{ARGUMENT_CHARS_MAX, CALL_TIMEOUT, Call};
use crate::{Scope, Sources, ToolError, ToolOutput};
use picket_core::ids::ServiceId;
use serde_json::{Value, json};

const SERVICES_MAX: usize = 2;
const DEFAULT_PERIOD: &str = "1d";

/// A call of a tool, with its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToolCall {
    pub tool: String,
    pub arguments: Value,
    pub result: Result<ToolOutput, ToolError>,
}

impl ToolCall {
    /// Returns true for the list of recent incidents to which no word of the question points.
    #[must_use]
    pub fn is_unasked(&self) -> bool {
        self.tool == "incidents" && self.arguments == json!({ "since": DEFAULT_PERIOD })
    }
}

/// Looks up the incidents and services that a question names, in the time that it names or else in
/// the last day, and searches the runbooks. Takes at most 20 seconds.
pub async fn search(sources: &dyn Sources, scope: &Scope, question: &str) -> Vec<ToolCall> {
    let question = format!("{question:.ARGUMENT_CHARS_MAX$}");
    let lower = question.to_lowercase();
    let words = lower.split(|c: char| !c.is_alphanumeric() && !"-_/".contains(c));
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    let since = period_in(&words).unwrap_or_else(|| DEFAULT_PERIOD.to_owned());
    let call = Call {
        sources,
        scope,
        arguments: &Value::Null,
    };
    // If the bus is down, the store can still answer.
    let services = tokio::time::timeout(CALL_TIMEOUT, services_in(&call, &words)).await;
    let services = services.ok().and_then(Result::ok).unwrap_or_default();
    let is_id = |word: &&&str| ["inc-", "api-"].iter().any(|start| word.starts_with(start));
    let id = words
        .iter()
        .filter(is_id)
        .find(|word| word.contains(char::is_numeric));
    let mut calls = Vec::from_iter(id.map(|id| ("incident", json!({ "id": id }))));
    if services.is_empty() {
        calls.push(("incidents", json!({ "since": since })));
    }
    for service in services {
        calls.push(("incidents", json!({ "search": service, "since": since })));
        for tool in ["changes", "measures", "log_patterns", "events"] {
            calls.push((tool, json!({ "service": service, "since": since })));
        }
    }
    calls.push(("runbooks", json!({ "query": question })));
    let mut calls = call_all(sources, scope, calls).await;
    // Most workloads send no logs as telemetry, so an empty list says nothing about their logs.
    let is_empty = |call: &ToolCall| call.result.as_ref().is_ok_and(|output| !output.has_found);
    calls.retain(|call| call.tool != "log_patterns" || !is_empty(call));
    calls
}

async fn services_in(call: &Call<'_>, words: &[&str]) -> Result<Vec<ServiceId>, ToolError> {
    let mut services = Services::of_graph(call).await?;
    services.add_workloads(call).await?;
    let mut found = Vec::new();
    for service in words.iter().flat_map(|word| services.named(word)) {
        if found.len() < SERVICES_MAX && !found.contains(&service) {
            found.push(service);
        }
    }
    Ok(found)
}

/// Returns the argument `since` for phrases such as "last night", "past week" and "3 hours".
fn period_in(words: &[&str]) -> Option<String> {
    (0..words.len()).find_map(|at| {
        let age = match words[at..] {
            ["last", "night", ..] | ["overnight", ..] => return Some("last night".to_owned()),
            [day @ ("today" | "yesterday"), ..] => return Some(day.to_owned()),
            [
                "last" | "past" | "this",
                unit @ ("hour" | "day" | "week"),
                ..,
            ] => format!("1{unit}"),
            [number, unit, ..] if number.parse::<u32>().is_ok() => format!("{number}{unit}"),
            _ => words[at].to_owned(),
        };
        parse_age_ms(&age).filter(|ms| *ms > 0).map(|_| age)
    })
}
