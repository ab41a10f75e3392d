//! Sends a diagnosis to Slack as a reply to the message in which Alertmanager or Grafana posted the
//! alert (Slack, "conversations.history").

use super::answerer::DiagnosisSender;
use super::finding::AlertDiagnosis;
use crate::dashboard_link::DashboardLinks;
use crate::slack::client::SlackClient;
use crate::slack::message;
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// Search this far before the start of the incident, because the alert's message may be older.
const ALERT_SEARCH_LOOKBACK_MS: i64 = 10 * 60_000;
const SEARCHED_MESSAGES_MAX: &str = "200";

/// Posts diagnoses as replies to alert messages in one Slack channel.
pub struct SlackThreadReplier {
    client: Arc<SlackClient>,
    channel: String,
    dashboard: DashboardLinks,
    /// Picket's own bot id. Its messages are skipped, because they contain names of alerts too.
    own: OnceCell<String>,
}

impl SlackThreadReplier {
    #[must_use]
    pub fn new(client: Arc<SlackClient>, channel: &str, dashboard: DashboardLinks) -> Self {
        Self {
            client,
            channel: channel.to_owned(),
            dashboard,
            own: OnceCell::new(),
        }
    }

    async fn own_bot_id(&self) -> PortResult<&str> {
        let ask = async || {
            Ok(
                self.client.call_read_method("auth.test", &[]).await?["bot_id"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned(),
            )
        };
        self.own.get_or_try_init(ask).await.map(String::as_str)
    }
}

impl DiagnosisSender for SlackThreadReplier {
    const TO: &'static str = "thread";

    async fn answer(&self, finding: &AlertDiagnosis) -> PortResult<()> {
        let own = self.own_bot_id().await?;
        let oldest = finding
            .incident
            .onset
            .plus_ms(-ALERT_SEARCH_LOOKBACK_MS)
            .to_string();
        let asked = [
            ("channel", self.channel.as_str()),
            ("oldest", oldest.as_str()),
            ("limit", SEARCHED_MESSAGES_MAX),
        ];
        let history = self
            .client
            .call_read_method("conversations.history", &asked)
            .await?;
        let messages = history["messages"]
            .as_array()
            .map(Vec::as_slice)
            .unwrap_or_default();
        let thread =
            find_alert_thread(messages, finding, own).ok_or_else(|| PortError::NotFound {
                what: format!(
                    "a message in {} that names {}",
                    self.channel,
                    finding.alert_names().join(", ")
                ),
            })?;
        let reply = message::plain_message(
            &finding.summary(),
            self.dashboard.incident_url(&finding.incident.id),
        );
        self.client
            .reply_in_thread(&self.channel, thread, &reply)
            .await
    }
}

/// Returns the thread of the newest message that names one of the alerts. Prefers messages that
/// also name the workload.
fn find_alert_thread<'a>(
    messages: &'a [Value],
    finding: &AlertDiagnosis,
    own: &str,
) -> Option<&'a str> {
    let names = finding.alert_names();
    let rank = |message: &'a Value| {
        if !own.is_empty() && message["bot_id"] == own {
            return None;
        }
        let mut text = String::new();
        collect_text(message, &mut text);
        let is_over = text.contains("RESOLVED") && !text.contains("FIRING");
        let thread = message["thread_ts"]
            .as_str()
            .or_else(|| message["ts"].as_str())?;
        (!is_over && names.iter().any(|name| has_word(&text, name)))
            .then(|| (has_word(&text, finding.workload()), thread))
    };
    messages
        .iter()
        .filter_map(rank)
        .max()
        .map(|(_, thread)| thread)
}

/// Collects all strings in a Slack message, because an alert's name may be in an attachment, a
/// field or a block.
fn collect_text(value: &Value, into: &mut String) {
    match value {
        Value::String(text) => {
            into.push_str(text);
            into.push('\n');
        }
        Value::Array(items) => items.iter().for_each(|item| collect_text(item, into)),
        Value::Object(fields) => fields.values().for_each(|field| collect_text(field, into)),
        _ => {}
    }
}

fn has_word(text: &str, word: &str) -> bool {
    let is_end = |c: Option<char>| c.is_none_or(|c| !c.is_alphanumeric());
    text.match_indices(word).any(|(at, _)| {
        is_end(text[..at].chars().next_back()) && is_end(text[at + word.len()..].chars().next())
    })
}
