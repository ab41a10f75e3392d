//! Shows a workload's logs and requests, which the observer reads now.

use super::lookup::{describe_steps, with_notes};
use super::services::Services;
use super::{Call, activity};
use crate::{ToolError, ToolOutput};
use picket_core::lookup::{Findings, Steps, Subject};
use picket_core::redact::RedactedProse;
use picket_core::time::HOUR_MS;
use picket_inventory::activity::ActivityKind;

pub(super) async fn show(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_any_name(call).await?;
    let sent = activity::lines(call, &service, ActivityKind::Logs, call.period(HOUR_MS)?).await?;
    let found = if sent.is_empty() {
        call.look_up(&service, Subject::Logs).await?
    } else {
        call.look_up_too(&service, Subject::Logs).await
    };
    let heading = format!("Logs of {service} in the last hour, errors and the newest first.");
    let (heading, lines) = with_notes(&heading, found);
    let sent = sent.iter().map(|line| format!("sent as telemetry, {line}"));
    // The search sees only what is shown, so that it cannot confirm a hidden secret or name.
    let mask = services.mask_around(&service);
    let lines = lines.into_iter().chain(sent);
    let lines = lines.map(|line| String::from(RedactedProse::new(&mask.apply(&line))));
    let search = call.text("search").unwrap_or_default().to_lowercase();
    let lines = lines.filter(|line| {
        let line = line.to_lowercase();
        search.split_whitespace().all(|word| line.contains(word))
    });
    let if_empty = "No message fits. `requests` counts the lines of access logs.";
    Ok(ToolOutput::new(&mask.apply(&heading), lines, if_empty))
}

pub(super) async fn show_requests(call: &Call<'_>) -> Result<ToolOutput, ToolError> {
    let (services, service) = Services::with_named(call).await?;
    let steps = Steps::minutes_until(call.sources.now());
    let (counted, logged) = futures::join!(
        call.look_up_too(&service, Subject::Requests { steps }),
        call.look_up_too(&service, Subject::AccessLogs)
    );
    let found = Findings {
        notes: [counted.notes, logged.notes].concat(),
        courses: [counted.courses, logged.courses].concat(),
        lines: Vec::new(),
    };
    let heading = format!(
        "Requests of {service} by route and status, as metrics and then logs count them in {}; - \
         is a gap.",
        describe_steps(steps)
    );
    let ((heading, lines), mask) = (with_notes(&heading, found), services.mask_around(&service));
    let lines = lines.iter().map(|line| mask.apply(line));
    Ok(ToolOutput::new(
        &mask.apply(&heading),
        lines,
        super::NOTHING_RECORDED,
    ))
}
