//! Builds messages with Block Kit, within Slack's limits (Slack, "Block Kit", "Formatting text").
//!
//! Text from outside is placed in `plain_text` objects, which Slack does not parse as markup, with
//! `&<>` escaped and without emoji codes. The only `mrkdwn` text comes from Picket itself.

use super::button::{ApprovalRequest, ButtonAction, ButtonKey};
use super::interaction::{OPEN_ACTION_ID, VerifiedButtonClick};
use crate::answers::silence::SilenceProposal;
use crate::bridge::conclusion_update::Advice;
use crate::bridge::decide::MessageKind;
use crate::dashboard_link::DashboardLinks;
use crate::summary::MessageContent;
use crate::text::{escape_and_truncate, sanitize_line};
use crate::words;
use picket_core::action::Digest;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::{AgentKind, EntryId};
use picket_core::investigation::OfferVerdict;
use picket_core::pages::ProblemPage;
use picket_core::steering::IncidentRef;
use picket_core::time::Timestamp;
use picket_core::words::ConclusionWords;
use serde_json::{Value, json};

/// Slack's limits in UTF-16 units.
const HEADER_LENGTH_MAX: usize = 150;
const SECTION_LENGTH_MAX: usize = 3000;
const FIELD_LENGTH_MAX: usize = 2000;
const CONTEXT_LENGTH_MAX: usize = 2000;
/// Maximum number of fields in a section.
const FIELDS_PER_SECTION_MAX: usize = 10;
/// Maximum length of the notification text. Slack truncates it at 4000.
const NOTIFICATION_LENGTH_MAX: usize = 1000;
/// Lifetime of an approval request if the coordinator gives no deadline. Equal to the default of
/// `approval_ttl`.
const DEFAULT_APPROVAL_TTL_MS: i64 = 15 * 60_000;
/// As long as the bus keeps an incident.
const ACKNOWLEDGE_TTL_MS: i64 = 7 * 86_400_000;

/// A message to post.
#[derive(Clone, Debug, PartialEq)]
pub struct SlackMessage {
    /// The text for notifications, which do not show blocks.
    pub text: String,
    pub blocks: Vec<Value>,
}

/// The inputs for building a Slack message, other than the ledger entry.
#[derive(Copy, Clone, Debug)]
pub struct MessageContext<'a> {
    /// Signs buttons. With `None`, the message has no buttons, because no listener is configured.
    pub key: Option<&'a ButtonKey>,
    pub dashboard: &'a DashboardLinks,
    /// The number of emergency stops so far. It is signed into the buttons, so that a later stop
    /// invalidates them.
    pub stop_epoch: u64,
    /// The current time on the mesh's clock, which a demo may speed up.
    pub now: Timestamp,
}

/// Builds a message of the given kind about an entry. Only approval requests have buttons to
/// approve and deny.
#[must_use]
pub fn entry_message(
    kind: MessageKind,
    entry: &LedgerEntry,
    context: MessageContext<'_>,
) -> SlackMessage {
    let summary = MessageContent::for_entry(kind, entry, context.now);
    let buttons = match (kind, context.key) {
        (MessageKind::Ask, Some(key)) => decision_buttons(key, entry, context, None),
        _ => Vec::new(),
    };
    render_entry_summary(&summary, &entry.id, buttons, context.dashboard)
}

/// Builds an approval request with a model's words. Its buttons record the warning that it shows.
#[must_use]
pub fn advised_request(
    entry: &LedgerEntry,
    advice: &Advice,
    context: MessageContext<'_>,
) -> SlackMessage {
    let summary = MessageContent::for_entry(MessageKind::Ask, entry, context.now);
    let words = advice.words();
    let verdict = advice.run.verdict_on(entry.work.action());
    let warning = verdict.filter(|_| words.warning.is_some());
    let buttons = context.key.map_or_else(Vec::new, |key| {
        decision_buttons(key, entry, context, warning.map(|(_, verdict)| verdict))
    });
    render_entry_summary(&summary, &entry.id, buttons, context.dashboard).with_conclusion(&words)
}

/// Builds the page about an incident of `agent`, with a button that acknowledges it.
#[must_use]
pub fn page_message(
    problem: &ProblemPage,
    agent: AgentKind,
    context: MessageContext<'_>,
) -> SlackMessage {
    let incident = IncidentRef {
        id: problem.incident.clone(),
        service: problem.workload.clone(),
        agent,
    };
    let question = ApprovalRequest {
        entry: json!(incident).to_string().into(),
        digest: Digest(String::new()),
        stop_epoch: 0,
        expires: context.now.plus_ms(ACKNOWLEDGE_TTL_MS),
        warning: None,
    };
    let (verb, text) = (
        ButtonAction::Acknowledge,
        plain_text_object("Acknowledge", 75),
    );
    let value = context.key.and_then(|key| key.sign(verb, &question));
    let button = value.map(|value| {
        json!({ "type": "button", "action_id": verb.action_id(), "text": text, "value": value })
    });
    render_with_link(
        &MessageContent::for_workload_problem(problem),
        Vec::from_iter(button),
        context.dashboard.incident_url(&problem.incident),
    )
}

/// Builds a message without decision buttons, such as a reply in an alert's thread.
#[must_use]
pub fn plain_message(summary: &MessageContent, link: Option<String>) -> SlackMessage {
    render_with_link(summary, Vec::new(), link)
}

/// Builds the message that proposes a silence. If it cannot have a button, it shows the CLI command
/// that confirms the silence.
#[must_use]
pub fn silence_proposal_message(
    proposal: &SilenceProposal,
    why: &str,
    button: Option<(&ButtonKey, &ApprovalRequest)>,
    link: Option<String>,
) -> SlackMessage {
    let alerts = proposal.alerts.len();
    let lasts = words::format_duration(i64::from(proposal.minutes) * 60_000);
    let summary = MessageContent {
        title: sanitize_line(
            &format!(
                "Silence {alerts} alert{} of {} for {lasts}?",
                if alerts == 1 { "" } else { "s" },
                proposal.service
            ),
            HEADER_LENGTH_MAX,
        ),
        body: sanitize_line(why, SECTION_LENGTH_MAX),
        facts: proposal
            .alert_lines()
            .into_iter()
            .map(|alert| ("Alert", alert))
            .take(FIELDS_PER_SECTION_MAX)
            .collect(),
        until: None,
        footer: format!(
            "To list and silence all of them from a terminal: `picket incident silence {}`",
            sanitize_line(proposal.incident.as_str(), 120)
        ),
    };
    let button = button.and_then(|(key, question)| {
        let value = key.sign(ButtonAction::Silence, question)?;
        Some(json!({ "type": "button", "action_id": ButtonAction::Silence.action_id(), "text": plain_text_object(&format!("Silence for {lasts}"), 75), "value": value }))
    });
    render_with_link(&summary, button.into_iter().collect(), link)
}

/// Builds the message that replaces a proposed silence that was confirmed.
#[must_use]
pub fn silence_confirmed_message(
    proposal: &SilenceProposal,
    by: &str,
    link: Option<String>,
) -> SlackMessage {
    let lasts = words::format_duration(i64::from(proposal.minutes) * 60_000);
    let title = sanitize_line(
        &format!("Silenced for {lasts}: {}", proposal.service),
        HEADER_LENGTH_MAX,
    );
    let facts = vec![
        ("By", by.to_owned()),
        ("Alerts", proposal.alerts.len().to_string()),
    ];
    let footer = sanitize_line(
        &format!("incident {}", proposal.incident),
        CONTEXT_LENGTH_MAX,
    );
    render_with_link(
        &MessageContent {
            title,
            body: String::new(),
            facts,
            until: None,
            footer,
        },
        Vec::new(),
        link,
    )
}

/// Builds the message for a decision on an entry that is not in the cache.
#[must_use]
pub fn decided_by_message(
    verb: ButtonAction,
    by: &str,
    id: &EntryId,
    dashboard: &DashboardLinks,
) -> SlackMessage {
    let did = match verb {
        ButtonAction::Approve => "Approved",
        ButtonAction::Deny => "Denied",
        ButtonAction::Silence => "Silenced",
        ButtonAction::Acknowledge => "Acknowledged",
    };
    let title = sanitize_line(&format!("{did}: {id}"), HEADER_LENGTH_MAX);
    let facts = vec![("By", by.to_owned())];
    render_entry_summary(
        &MessageContent {
            title,
            facts,
            body: String::new(),
            ..MessageContent::for_removed_entry(id)
        },
        id,
        Vec::new(),
        dashboard,
    )
}

fn render_entry_summary(
    summary: &MessageContent,
    id: &EntryId,
    buttons: Vec<Value>,
    dashboard: &DashboardLinks,
) -> SlackMessage {
    render_with_link(summary, buttons, dashboard.entry_url(id))
}

fn render_with_link(
    summary: &MessageContent,
    mut buttons: Vec<Value>,
    link: Option<String>,
) -> SlackMessage {
    let mut blocks = vec![
        json!({ "type": "header", "text": plain_text_object(&summary.title, HEADER_LENGTH_MAX) }),
    ];
    if !summary.body.is_empty() {
        blocks.push(
            json!({ "type": "section", "text": plain_text_object(&summary.labelled_body(), SECTION_LENGTH_MAX) }),
        );
    }
    let facts = summary.facts.iter();
    let (lists, facts): (Vec<_>, Vec<_>) = facts.partition(|(_, value)| value.contains('\n'));
    let fields: Vec<_> = facts
        .into_iter()
        .take(FIELDS_PER_SECTION_MAX)
        .map(|(label, value)| plain_text_object(&format!("{label}\n{value}"), FIELD_LENGTH_MAX))
        .collect();
    if !fields.is_empty() {
        blocks.push(json!({ "type": "section", "fields": fields }));
    }
    // A field has only half the width of a message.
    for (label, lines) in lists {
        let text = plain_text_object(&format!("{label}\n{lines}"), SECTION_LENGTH_MAX);
        blocks.push(json!({ "type": "section", "text": text }));
    }
    let mut context = vec![plain_text_object(&summary.footer, CONTEXT_LENGTH_MAX)];
    if let Some(until) = summary.until {
        context.push(json!({ "type": "mrkdwn", "verbatim": true, "text": format_local_time("Answer until ", until) }));
    }
    blocks.push(json!({ "type": "context", "elements": context }));
    buttons.extend(
        link.map(|url| json!({ "type": "button", "action_id": OPEN_ACTION_ID, "text": plain_text_object("Open the dashboard", 75), "url": url })),
    );
    if !buttons.is_empty() {
        blocks.push(json!({ "type": "actions", "elements": buttons }));
    }
    SlackMessage {
        text: escape_slack_markup(&summary.title, NOTIFICATION_LENGTH_MAX),
        blocks,
    }
}

fn decision_buttons(
    key: &ButtonKey,
    entry: &LedgerEntry,
    context: MessageContext<'_>,
    warning: Option<OfferVerdict>,
) -> Vec<Value> {
    let question = ApprovalRequest {
        entry: entry.id.clone(),
        digest: entry.digest.clone(),
        stop_epoch: context.stop_epoch,
        expires: entry
            .deadline
            .unwrap_or(context.now.plus_ms(DEFAULT_APPROVAL_TTL_MS)),
        warning,
    };
    let button = |verb: ButtonAction, text: &str, style: &str| {
        let value = key.sign(verb, &question)?;
        Some(
            json!({ "type": "button", "action_id": verb.action_id(), "text": plain_text_object(text, 75), "style": style, "value": value }),
        )
    };
    let Some(mut approve) = button(ButtonAction::Approve, "Approve", "primary") else {
        return Vec::new();
    };
    // Ask for confirmation, because it is easy to click a button on a phone by accident.
    approve["confirm"] = json!({
        "title": plain_text_object("Approve this action?", 100),
        "text": plain_text_object(&crate::summary::describe_action(entry), 300),
        "confirm": plain_text_object("Approve", 30),
        "deny": plain_text_object("Not yet", 30),
    });
    [Some(approve), button(ButtonAction::Deny, "Deny", "danger")]
        .into_iter()
        .flatten()
        .collect()
}

/// Builds a text object that Slack does not parse as markup.
fn plain_text_object(text: &str, max: usize) -> Value {
    json!({ "type": "plain_text", "emoji": false, "text": escape_slack_markup(text, max) })
}

/// Escapes the characters that start Slack's control sequences.
fn escape_slack_markup(text: &str, max: usize) -> String {
    escape_and_truncate(text, max, |c| match c {
        '&' => Some("&amp;"),
        '<' => Some("&lt;"),
        '>' => Some("&gt;"),
        _ => None,
    })
}

/// Formats a time so that Slack shows it in the reader's time zone. Slack requires a
/// positive number of seconds.
fn format_local_time(before: &str, at: Timestamp) -> String {
    let utc = at.time_of_day();
    match at.0.div_euclid(1000) {
        s @ 1..=4_102_444_800 => format!("{before}<!date^{s}^{{time_secs}}|{utc}>"),
        _ => format!("{before}{utc}"),
    }
}

impl SlackMessage {
    /// Adds a model's words above the buttons. A warning is also in the question that Approve asks.
    #[must_use]
    pub fn with_conclusion(mut self, words: &ConclusionWords) -> Self {
        let mut buttons = self.blocks.pop_if(|block| block["type"] == "actions");
        let section = |text: String| json!({ "type": "section", "text": plain_text_object(&text, SECTION_LENGTH_MAX) });
        let lines = words.lines.iter();
        self.blocks
            .extend(lines.map(|(label, text)| section(format!("{label}: {text}"))));
        let note = plain_text_object(&words.note, CONTEXT_LENGTH_MAX);
        self.blocks
            .push(json!({ "type": "context", "elements": [note] }));
        if let Some(warning) = &words.warning {
            self.blocks.push(section(format!("⚠ Warning: {warning}")));
            let confirm = buttons.as_mut();
            if let Some(text) = confirm.and_then(|row| row.pointer_mut("/elements/0/confirm/text"))
            {
                *text = plain_text_object(warning, 300);
            }
        }
        self.blocks.extend(buttons);
        self
    }
}

/// The request bodies for Slack's three APIs.
impl SlackMessage {
    /// Builds the body for an incoming webhook or, with a channel, for `chat.postMessage`. It
    /// disables links, previews and mentions.
    #[must_use]
    pub fn to_post_body(&self, channel: Option<&str>) -> Value {
        let mut body = json!({
            "text": self.text, "blocks": self.blocks, "mrkdwn": false, "parse": "none", "link_names": false,
            "unfurl_links": false, "unfurl_media": false,
        });
        if let Some(channel) = channel {
            body["channel"] = channel.into();
        }
        body
    }

    /// Builds the body for `chat.update`.
    #[must_use]
    pub fn to_update_body(&self, channel: &str, ts: &str) -> Value {
        json!({ "channel": channel, "ts": ts, "text": self.text, "blocks": self.blocks, "parse": "none", "link_names": false })
    }

    /// Builds the body for a `response_url`. It replaces the message whose button was clicked.
    #[must_use]
    pub fn to_replacement_body(&self) -> Value {
        json!({ "replace_original": true, "text": self.text, "blocks": self.blocks, "parse": "none", "link_names": false })
    }
}

/// Builds the body for a `response_url` with a text that only the person who
/// clicked the button can see.
#[must_use]
pub fn ephemeral_response_body(text: &str) -> Value {
    let text = escape_slack_markup(
        &crate::text::sanitize_line(text, NOTIFICATION_LENGTH_MAX),
        NOTIFICATION_LENGTH_MAX,
    );
    let block = json!({ "type": "section", "text": { "type": "plain_text", "emoji": false, "text": text } });
    json!({ "response_type": "ephemeral", "replace_original": false, "text": text, "blocks": [block], "mrkdwn": false, "parse": "none" })
}

/// Builds the body that shows a warning to a person who has approved without seeing it, and asks
/// them again. The new button expires with the old one, and the same STOP voids it.
#[must_use]
pub fn warned_response_body(
    press: &VerifiedButtonClick,
    entry: &LedgerEntry,
    verdict: OfferVerdict,
    key: &ButtonKey,
) -> Value {
    let mut body = ephemeral_response_body(&format!(
        "⚠ Warning: {} Not approved yet: {}",
        verdict.sentence(),
        crate::summary::describe_action(entry)
    ));
    let question = ApprovalRequest {
        entry: press.entry.clone(),
        digest: press.digest.clone(),
        stop_epoch: press.stop_epoch,
        expires: press.expires,
        warning: Some(verdict),
    };
    let verb = ButtonAction::Approve;
    if let Some(value) = key.sign(verb, &question)
        && let Some(blocks) = body["blocks"].as_array_mut()
    {
        let text = plain_text_object("Approve anyway", 75);
        let button = json!({ "type": "button", "action_id": verb.action_id(), "text": text, "style": "danger", "value": value });
        blocks.push(json!({ "type": "actions", "elements": [button] }));
    }
    body
}

/// Builds the body that tells the whole channel. The page keeps its button, so that another person
/// can take over.
#[must_use]
pub fn acknowledged_response_body(by: &str, incident: &IncidentRef) -> Value {
    let text = format!(
        "{by} has acknowledged incident {} of {}.",
        incident.id, incident.service
    );
    let mut body = ephemeral_response_body(&text);
    body["response_type"] = "in_channel".into();
    body
}
