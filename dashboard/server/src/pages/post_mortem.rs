//! Drafts an incident's post-mortem from its page, and stores the text that a user confirms.

use super::{incidents, lists};
use crate::caller::Caller;
use crate::commands::done;
use crate::failure::{Failure, Reply};
use crate::view::incident_target;
use crate::wire::CommandResult;
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use picket_core::access::{Permission, Target};
use picket_core::incident_record::IncidentRecord;
use picket_core::redact::RedactedProse;
use picket_core::time::Timestamp;
use picket_dashboard_api::incidents::{IncidentDetail, PostMortemRequest};
use picket_investigation::Scope;
use picket_store::{ConfirmedPostMortem, StoreClient as _, StoreRequest, format_utc, sees_service};
use std::collections::BTreeSet;
use tokio::sync::Mutex;

const TEXT_BYTES_MAX: usize = 32 * 1024;
/// The answer must fit into a notice.
const MASKED_LINES_SHOWN_MAX: usize = 5;
const MARKDOWN: &str = "text/markdown; charset=utf-8";
/// Of two texts that arrive together, the second must see the first.
static TURN: Mutex<()> = Mutex::const_new(());

/// Fails without the store, because a draft must not pass for the confirmed text.
async fn find(
    caller: &Caller,
    id: &str,
) -> Result<(IncidentRecord, Option<ConfirmedPostMortem>), Failure> {
    let (record, parts, notice) = incidents::find(caller, &caller.view(), id).await?;
    if !notice.is_empty() {
        return Err(Failure::unavailable(notice));
    }
    Ok((record, parts.post_mortem))
}

/// Narrows the caller to the incident's own team, which will read the confirmed text. A draft for
/// an admin would quote other teams' logs and changes. Without such a team, it hides nothing.
fn least_reader(mut caller: Caller, record: &IncidentRecord) -> Caller {
    let polled = caller.server.polled.borrow().clone();
    let has_teams = polled.roles.as_ref().is_none_or(|roles| {
        let mut bindings = roles.bindings.all.iter();
        bindings.any(|one| !one.scope.shows(&Target::mesh()))
    });
    if has_teams && record.owner().has_team() {
        let own = std::iter::once(record.owner());
        caller.access = Scope::of_namespaces(own, record.incident.agent)
            .access()
            .clone();
    }
    caller
}

pub async fn export(caller: Caller, Path(id): Path<String>) -> Result<Response, Failure> {
    let (record, confirmed) = find(&caller, &id).await?;
    let text = match confirmed.and_then(|one| one.shown_to(&caller.access)) {
        Some(confirmed) => confirmed.text,
        None => {
            let Json(detail) = incidents::show(least_reader(caller, &record), Path(id)).await?;
            draft(&detail)
        }
    };
    Ok(lists::download("post-mortem.md", MARKDOWN, text))
}

pub async fn confirm(
    caller: Caller,
    Path(id): Path<String>,
    Json(request): Json<PostMortemRequest>,
) -> Reply<CommandResult> {
    let _turn = TURN.lock().await;
    let (record, earlier) = find(&caller, &id).await?;
    caller.require(Permission::Judge, &incident_target(&record))?;
    if request.text.trim().is_empty() || request.text.len() > TEXT_BYTES_MAX {
        let message = format!("A post-mortem needs a text of at most {TEXT_BYTES_MAX} bytes.");
        return Err(Failure::bad_request(message));
    }
    let text = RedactedProse::document(&request.text);
    if let (Some(earlier), Some(seen_ms)) = (&earlier, request.replaces_ms)
        && earlier.at.0 != seen_ms
        && earlier.text != *text
    {
        let message = format!(
            "{} has confirmed another text since you began. Yours is kept as a draft. Read theirs \
             on the incident's page before you replace it.",
            earlier.by
        );
        return Err(Failure::new(StatusCode::CONFLICT, message));
    }
    let mut services = earlier.clone().map(|one| one.services).unwrap_or_default();
    // What a team writes about its callers and dependencies holds none of their data.
    let named = record.named_services().into_iter();
    services.extend(
        named
            .filter(|service| sees_service(&caller.access, service))
            .cloned(),
    );
    if let Some(earlier) = earlier
        && let Some(shown) = earlier.clone().shown_to(&caller.access)
        && shown.text != earlier.text
    {
        return Err(Failure::forbidden(
            "The confirmed post-mortem has lines about another team's workloads, which your text \
             would erase. Ask someone whose role covers them.",
        ));
    }
    let note = picket_core::access::UserNote::new(
        &caller.access.who,
        "confirm_post_mortem",
        &id,
        incident_target(&record),
        "",
    );
    let masked = describe_masks(&request.text, &text);
    let post_mortem = Box::new(ConfirmedPostMortem {
        service: record.owner().clone(),
        incident: record.incident.id,
        opened_at: record.incident.opened_at,
        agent: record.incident.agent,
        services,
        text: text.into(),
        by: caller.access.who.clone(),
        at: (caller.server.clock)(),
    });
    let request = StoreRequest::PutPostMortem { post_mortem };
    caller.ask(request).await?;
    crate::caller::record(&caller.server, note).await;
    Ok(done(&format!(
        "The post-mortem is confirmed. Questions now find it.{masked}"
    )))
}

/// Shows the author the lines in which something was masked, as they are stored.
fn describe_masks(written: &str, stored: &RedactedProse) -> String {
    let written: BTreeSet<&str> = written.lines().collect();
    let mut masked = (1..)
        .zip(stored.lines())
        .filter(|(_, line)| line.contains("[redacted") && !written.contains(line));
    let shown = masked.by_ref().take(MASKED_LINES_SHOWN_MAX);
    let mut parts: Vec<_> = shown
        .map(|(number, line)| format!("line {number}: “{line}”"))
        .collect();
    parts.extend(masked.map(|(number, _)| format!("line {number}")));
    if parts.is_empty() {
        return String::new();
    }
    format!(
        " Picket masked what looks like a secret or personal data in {}. If it was none, reword it and confirm again.",
        parts.join(", ")
    )
}

/// Keeps a recorded text on one line, and from becoming a link, an image or HTML.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for c in picket_core::visible::line(text).chars() {
        if "\\`*[]<>&#~".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

fn timeline(detail: &IncidentDetail) -> Vec<String> {
    let incident = &detail.incident;
    let mut events = vec![
        (incident.onset_ms, "The first symptom began.".to_owned()),
        (
            incident.opened_at_ms,
            "Picket opened the incident.".to_owned(),
        ),
    ];
    events.extend(detail.marks.iter().map(|m| (m.at_ms, m.words.clone())));
    events.extend(detail.steering.remarks.iter().map(|one| {
        let line = match one.text.as_str() {
            "" => one.words.clone(),
            text => format!("{}: {text}", one.words),
        };
        (one.at_ms, line)
    }));
    if !incident.open {
        events.push((incident.updated_at_ms, "The incident was over.".to_owned()));
    }
    events.sort_by_key(|(at, _)| *at);
    let line = |(at, what): (i64, String)| format!("{}: {what}", format_utc(Timestamp(at)));
    events.into_iter().map(line).collect()
}

fn draft(detail: &IncidentDetail) -> String {
    let incident = &detail.incident;
    let mut text = format!("# Post-mortem: {}\n", escape(&incident.service));
    let mut section = |heading: &str, mut lines: Vec<String>| {
        lines.retain(|line| !line.is_empty());
        lines.dedup();
        if !lines.is_empty() {
            text += &format!("\n## {heading}\n\n");
            text.extend(lines.iter().map(|line| format!("- {}\n", escape(line))));
        }
    };
    let summary = vec![
        format!("Incident {}, severity {}.", incident.id, incident.severity),
        incident.sentence.clone(),
        incident.decision.clone(),
        detail.seen_before.clone(),
    ];
    section("Summary", summary);
    let symptoms = incident.anomalies.iter();
    let symptoms = symptoms.map(|one| format!("{}: {} ({})", one.service, one.symptom, one.words));
    section("Impact", symptoms.collect());
    let mut events = timeline(detail);
    events.push(detail.steering.notice.clone());
    section("Timeline", events);
    if let Some(diagnosis) = &incident.diagnosis {
        let mut lines = vec![diagnosis.cause.as_ref().map_or_else(
            || "Picket found no cause.".to_owned(),
            |cause| format!("Picket's diagnosis: {cause} in {}.", diagnosis.service),
        )];
        if let Some(one) = &detail.judgement {
            let verdict = if one.correct { "right" } else { "wrong" };
            lines.push(format!("{} judged this {verdict}.", one.by));
            if !one.cause.is_empty() {
                lines.push(format!("The real cause: {}.", one.cause));
            }
        }
        lines.extend(diagnosis.evidence.iter().map(|one| {
            let side = if one.weight < 0.0 {
                "Against"
            } else {
                "Evidence"
            };
            format!("{side}: {}", one.text)
        }));
        section("Cause", lines);
    }
    section("Logs", incident.words.log_lines.clone());
    let hypothesis = detail
        .investigation
        .iter()
        .map(|one| one.conclusion.clone());
    section("A model's hypothesis, not verified", hypothesis.collect());
    let actions = detail.entries.iter().map(|one| {
        let line = format!("{}: {}. {}", one.title, one.state.words, one.outcome);
        line.trim_end().to_owned()
    });
    section("Actions", actions.collect());
    text + "\n## Lessons\n\n## Follow-up\n"
}
