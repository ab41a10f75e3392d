//! Gets and words what Picket thinks of an action before a person requests it.

use crate::commands::role::on_one_line;
use crate::roles::store::records::RecordSource;
use crate::setup::wiring::Wiring;
use anyhow::{Context as _, anyhow, ensure};
use picket_core::action_query::{ActionAnswer, ActionQuery, ActionReview};
use picket_core::requested::RequestCheck;
use picket_core::words::ObjectDiff;
use picket_dashboard_api::routes;
use picket_nats::JetStreamBus;
use std::time::{Duration, Instant};

/// An idle agent rests for five seconds between two steps.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub async fn ask_agent(wiring: &Wiring, query: &ActionQuery) -> anyhow::Result<ActionReview> {
    let answer: Option<ActionAnswer> = match RecordSource::connect(wiring).await? {
        RecordSource::Bus(bus) => ask_over_bus(&bus, query).await?,
        RecordSource::Dashboard(login) => login.post(routes::QUERY_ACTION.path, query).await?,
    };
    let answer = answer.context(
        "nothing was requested: no SRE agent has reviewed the action; `picket doctor` shows \
         whether one runs, and it must have this release",
    )?;
    let review = answer.map_err(|why| anyhow!("nothing was requested: {}", on_one_line(&why)))?;
    ensure!(
        query.is_answered_by(&review.action),
        "nothing was requested: the agent answered about another action; check who writes to the bus"
    );
    Ok(review)
}

async fn ask_over_bus(
    bus: &JetStreamBus,
    query: &ActionQuery,
) -> anyhow::Result<Option<ActionAnswer>> {
    let (sent, began) = (query.send(bus).await?, Instant::now());
    loop {
        let answer = query.answer(bus, sent).await?;
        if answer.is_some() || began.elapsed() >= ANSWER_TIMEOUT {
            return Ok(answer);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the lines that the person reads before the question.
pub fn describe(review: &ActionReview, check: &RequestCheck) -> Vec<String> {
    let mut lines = vec![review.action.sentence()];
    lines.extend(ObjectDiff::lines(&ObjectDiff::of_action(&review.action)));
    for one in &review.changes {
        for (sign, value) in [('-', &one.before), ('+', &one.after)] {
            lines.extend(
                value
                    .parsed()
                    .map(|value| format!("{sign} {}: {value}", one.path)),
            );
        }
    }
    lines.extend(review.costs.iter().map(|cost| format!("cost: {cost}")));
    let of_limits = check.objections.iter().map(|one| one.reason.as_str());
    let objections = Vec::from_iter(
        review
            .objections
            .iter()
            .map(String::as_str)
            .chain(of_limits),
    );
    lines.extend(objections.iter().map(|why| format!("objection: {why}")));
    if !check.refusals.is_empty() {
        return lines;
    }
    lines.extend(
        check
            .waits_for
            .iter()
            .map(|one| format!("waits: {}", one.reason.as_str())),
    );
    let remarks = [
        (objections.is_empty(), "Picket has no objection."),
        (
            !objections.is_empty(),
            "Your request counts as an approval, and overrides these objections.",
        ),
        (
            check.needs_second_approver,
            "A second person must approve it.",
        ),
        (
            check.needs_preview,
            "If the change goes through git, a person must then approve or merge its lines.",
        ),
    ];
    lines.extend(
        remarks
            .iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, text)| String::from(*text)),
    );
    lines
}
