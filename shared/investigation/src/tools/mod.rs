//! Checks the arguments of a call and runs its tool.

mod activity;
pub(crate) mod incidents;
mod logs;
mod lookup;
mod measures;
mod objects;
pub(crate) mod review;
mod runbooks;
pub(crate) mod services;
pub(crate) mod suggesting;
#[cfg(test)]
mod tests;
mod workload;

use crate::period::Period;
use crate::{Reach, Scope, Sources, Tool, ToolError, ToolOutput};
use picket_core::ports::{PortError, TopicValue};
use picket_inventory::activity::ActivityKind;
use picket_store::{StoreClient, StoreRequest, StoreResponse};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The observer and the agent answer in their next step, which other work can delay.
const ANSWER_TIME: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(crate) const ARGUMENT_CHARS_MAX: usize = 500;
const NOTHING_RECORDED: &str = "Nothing is recorded, which does not show that nothing happened.";

/// Runs one of the scope's tools within ten seconds, or 25 if it may ask the observer or the agent.
///
/// # Errors
/// Returns an error for an unknown tool or wrong arguments, and if a source cannot be read.
pub async fn call_tool(
    sources: &dyn Sources,
    scope: &Scope,
    name: &str,
    arguments: &Value,
) -> Result<ToolOutput, ToolError> {
    let tool = scope.reach.callable_tools().find(|tool| tool.name == name);
    check_arguments(tool.ok_or(ToolError::UnknownTool)?, arguments)?;
    let call = Call {
        sources,
        scope,
        arguments,
    };
    let run = async {
        match name {
            "measures" => measures::show(&call).await,
            "log_patterns" => activity::show(&call, ActivityKind::Logs).await,
            "events" => activity::show(&call, ActivityKind::Events).await,
            "changes" => activity::show(&call, ActivityKind::Changes).await,
            "graph" => services::show_graph(&call).await,
            "objects" => objects::show(&call).await,
            "runbooks" => runbooks::search(&call).await,
            "incidents" => incidents::list(&call).await,
            "incident" => incidents::show(&call).await,
            "workload" => workload::show(&call).await,
            "release" => workload::show_release(&call).await,
            "logs" => logs::show(&call).await,
            "requests" => logs::show_requests(&call).await,
            "actions" => suggesting::list_actions(&call).await,
            "suggest" => suggesting::suggest(&call).await,
            "suggestion" => suggesting::show_result(&call).await,
            _ => Err(ToolError::UnknownTool),
        }
    };
    let asks = scope.reach >= Reach::Present;
    let time = CALL_TIMEOUT + if asks { ANSWER_TIME } else { Duration::ZERO };
    let result = tokio::time::timeout(time, Box::pin(run)).await;
    result.unwrap_or_else(|_| Err(ToolError::Unavailable("the tool took too long".to_owned())))
}

/// Null and an empty text count as absent, because models send them for what they leave out.
fn check_arguments(tool: &Tool, arguments: &Value) -> Result<(), ToolError> {
    let names = Vec::from_iter(tool.required.iter().chain(tool.optional).map(|one| one.0));
    let is_short = |text: &str| text.chars().count() <= ARGUMENT_CHARS_MAX;
    let fits = |(name, value): (&String, &Value)| {
        names.contains(&name.as_str()) && (value.is_null() || value.as_str().is_some_and(is_short))
    };
    if !arguments.is_null()
        && !arguments
            .as_object()
            .is_some_and(|all| all.iter().all(fits))
    {
        return Err(ToolError::BadArguments(format!(
            "{} takes an object with texts of at most {ARGUMENT_CHARS_MAX} characters: {}",
            tool.name,
            names.join(", ")
        )));
    }
    match tool
        .required
        .iter()
        .find(|(name, _)| text_of(arguments, name).is_none())
    {
        Some((name, _)) => Err(ToolError::BadArguments(format!("`{name}` is missing"))),
        None => Ok(()),
    }
}

fn text_of<'a>(arguments: &'a Value, name: &str) -> Option<&'a str> {
    let text = arguments.get(name)?.as_str()?.trim();
    (!text.is_empty()).then_some(text)
}

/// What every tool works with.
pub(crate) struct Call<'a> {
    pub sources: &'a dyn Sources,
    pub scope: &'a Scope,
    pub arguments: &'a Value,
}

impl Call<'_> {
    fn text(&self, name: &str) -> Option<&str> {
        text_of(self.arguments, name)
    }

    fn period(&self, default_ms: i64) -> Result<Period, ToolError> {
        let (since, until) = (self.text("since"), self.text("until"));
        Period::parse(since, until, default_ms, self.sources.now())
    }

    async fn read_bytes(&self, prefix: &str) -> Result<Vec<TopicValue>, ToolError> {
        let values = self.sources.latest(prefix).await;
        values.map_err(|error| ToolError::unreadable("the bus", &error))
    }

    /// Skips values that another release has written in a different form.
    async fn read<T: DeserializeOwned>(&self, prefix: &str) -> Result<Vec<T>, ToolError> {
        let values = self.read_bytes(prefix).await?.into_iter();
        Ok(values
            .filter_map(|one| serde_json::from_slice(&one.value).ok())
            .collect())
    }

    async fn get_bytes(&self, topic: &str, since: u64) -> Result<Option<TopicValue>, ToolError> {
        let value = self.sources.get(topic, since).await;
        value.map_err(|error| ToolError::unreadable("the bus", &error))
    }

    /// Like [`Self::read`], for one topic.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        topic: &str,
    ) -> Result<Option<T>, ToolError> {
        let value = self.get_bytes(topic, 0).await?;
        Ok(value.and_then(|one| serde_json::from_slice(&one.value).ok()))
    }

    /// Publishes a query, and returns the next value of the topic `answered`, or `None` after
    /// [`ANSWER_TIME`].
    async fn query<T: DeserializeOwned>(
        &self,
        asked: &str,
        query: &(impl serde::Serialize + Sync),
        answered: &str,
    ) -> Result<Option<T>, ToolError> {
        let earlier = self.get_bytes(answered, 0).await?;
        let since = earlier.map_or(0, |value| value.revision);
        let sent = self
            .sources
            .put(asked, serde_json::to_vec(query).unwrap_or_default());
        sent.await
            .map_err(|error| ToolError::unreadable("the bus", &error))?;
        let deadline = Instant::now() + ANSWER_TIME;
        while Instant::now() < deadline {
            if let Some(answer) = self.get_bytes(answered, since).await? {
                return Ok(serde_json::from_slice(&answer.value).ok());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }
}

impl StoreClient for Call<'_> {
    type Error = ToolError;

    async fn ask(&self, request: StoreRequest) -> Result<StoreResponse, ToolError> {
        match self.sources.ask_store(request).await {
            Ok(StoreResponse::Failed { why }) => Err(PortError::refused("the store", why)),
            response => response,
        }
        .map_err(|error| ToolError::unreadable("the store", &error))
    }

    fn unexpected_response() -> ToolError {
        let error = PortError::refused("the store", "unexpected response");
        ToolError::unreadable("the store", &error)
    }
}

/// Returns the name that a unit variant has in JSON.
fn variant_name(value: &impl serde::Serialize) -> String {
    let json = serde_json::to_value(value).unwrap_or_default();
    json.as_str().unwrap_or_default().to_owned()
}

/// Keeps three digits, or all before the point.
fn short_number(value: f64) -> String {
    let decimals = (2.0 - value.abs().log10().floor()).clamp(0.0, 6.0) as usize;
    let text = format!("{value:.decimals$}");
    text.parse::<f64>()
        .map_or(text, |rounded| rounded.to_string())
}
