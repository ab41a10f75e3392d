//! Has the observer read a workload's logs now.

use super::Call;
use super::services::Services;
use crate::{ToolError, ToolOutput};
use picket_core::log_patterns::{LogAnswer, LogQuery};
use picket_core::topics;

const NO_ANSWER: &str = "the logs are unavailable: the policy lacks `allow_suggestions: true`, or \
    the observer is down or belongs to an earlier release; try `log_patterns`";
const PARTIAL: &str = "A limit or a failed request left out some pods, lines or rarer patterns.";

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_named(call).await?;
    let asked = topics::LOG_QUERY.of_service(&service).name;
    let answered = topics::LOG_ANSWER.of_service(&service).name;
    let query = LogQuery {
        service: service.clone(),
        asked_at: call.sources.now(),
    };
    let answer: Option<LogAnswer> = call.query(&asked, &query, &answered).await?;
    let logs = answer.map_or_else(|| Err(NO_ANSWER.to_owned()), |answer| answer.logs);
    let logs = logs.map_err(ToolError::Unavailable)?;
    let mask = services.mask_around(&service);
    let lines = logs.patterns.iter().map(|pattern| {
        let (first, last) = (pattern.first_at.to_rfc3339(), pattern.last_at.to_rfc3339());
        let level = if pattern.is_error { "error" } else { "other" };
        let (count, text) = (pattern.count, mask.apply(&pattern.text));
        format!("{level}, {count} times, first seen {first}, last {last}: {text}")
    });
    let heading = format!(
        "Log patterns of {service} in the ten minutes before {}, errors first",
        logs.read_at.to_rfc3339()
    );
    let lines = lines.chain(logs.is_partial.then(|| PARTIAL.to_owned()));
    Ok(ToolOutput::new(
        &heading,
        lines,
        "Its running containers have logged nothing since they started up.",
    ))
}
