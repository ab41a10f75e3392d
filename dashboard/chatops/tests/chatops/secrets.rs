//! Tests that no secret appears in trace logs, even after failures, or in any `Debug` output.

use super::bridge::{
    BOT_TOKEN, ROUTING_KEY, RunningService, SIGNING_SECRET, settings_with_all_channels,
};
use super::entries::{START_TIME, entry_awaiting_approval};
use super::mock::MockServer;
use picket_chatops::slack::client::SlackTransport;
use picket_chatops::slack::signature::sign;
use picket_core::ledger::EntryState;
use picket_core::secret::Secret;
use picket_test_kit::ScriptedCoordinator;
use serde_json::json;
use std::io::Write;
use std::sync::{Arc, Mutex};
use tracing_subscriber::fmt::MakeWriter;

#[derive(Clone, Default)]
struct LogBuffer(Arc<Mutex<Vec<u8>>>);

impl Write for LogBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogBuffer {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}

#[tokio::test]
async fn logs_contain_no_secrets() {
    let written = LogBuffer::default();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_writer(written.clone())
        .finish();
    // With a single subscriber in the process, tracing disables a log statement for all threads if
    // another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    // The subscriber applies to this thread, which runs the whole test.
    let _guard = tracing::subscriber::set_default(subscriber);

    let (folder, mock, ledger) = (
        tempfile::tempdir().unwrap(),
        MockServer::start().await,
        ScriptedCoordinator::default(),
    );
    let mut settings = settings_with_all_channels(folder.path(), &mock);
    settings.teams.webhook = Secret::new(mock.url("/teams/workflow-secret"));
    mock.script_response("/teams/workflow-secret", 400, None, "bad card");
    mock.script_response(
        "/api/chat.postMessage",
        200,
        None,
        r#"{"ok":false,"error":"invalid_auth"}"#,
    );
    mock.script_response("/pagerduty", 500, None, "");
    tracing::info!(?settings, "as they are");
    ledger.put(entry_awaiting_approval("act-7"));
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    mock.wait_for_requests("/api/chat.postMessage", 1).await;
    mock.wait_for_requests("/teams", 1).await;
    mock.wait_for_requests("/pagerduty", 2).await;

    let payload = json!({
        "type": "block_actions", "user": { "id": "U1KIM" }, "response_url": mock.url("/respond/response-secret"),
        "actions": [{ "action_id": "picket_approve", "action_ts": "1760000000.000100", "value": "forged" }],
    });
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("payload", &payload.to_string())
        .finish();
    let timestamp = (START_TIME.0 / 1000).to_string();
    let good = sign(&Secret::new(SIGNING_SECRET), &timestamp, body.as_bytes());
    mock.script_response("/respond/response-secret", 404, None, "used up");
    for (signature, status) in [("v0=00", 401), (good.as_str(), 200)] {
        let url = format!("http://{}/slack/interactions", run.address.unwrap());
        let request = reqwest::Client::new()
            .post(url)
            .header("x-slack-request-timestamp", &timestamp);
        let answer = request
            .header("x-slack-signature", signature)
            .body(body.clone())
            .send()
            .await
            .unwrap();
        assert_eq!(answer.status().as_u16(), status);
    }
    mock.wait_for_requests("/respond", 1).await;
    ledger.move_entry_to("act-7", EntryState::Denied);
    mock.wait_for_requests("/pagerduty", 3).await;
    run.stop().await;

    let key = hex::encode(std::fs::read(folder.path().join("state/button.key")).unwrap());
    let log = String::from_utf8_lossy(&written.0.lock().unwrap()).into_owned();
    assert!(
        log.contains("rejected a Slack button click")
            && log.contains("invalid_auth")
            && log.contains("not signed by Slack"),
        "{log}"
    );
    for secret in [
        BOT_TOKEN,
        SIGNING_SECRET,
        ROUTING_KEY,
        "workflow-secret",
        "response-secret",
        &key,
        &good,
    ] {
        assert!(
            !log.contains(secret),
            "{secret} is in the log: {}",
            log.lines().find(|l| l.contains(secret)).unwrap_or_default()
        );
    }
}

#[test]
fn debug_output_contains_no_secrets() {
    let webhook =
        SlackTransport::webhook(&Secret::new("https://hooks.slack.com/services/secret")).unwrap();
    let bot =
        SlackTransport::bot(Secret::new("xoxb-secret"), "C1AB", "https://slack.com/api/").unwrap();
    for shown in [format!("{webhook:?}"), format!("{bot:?}")] {
        assert!(!shown.contains("secret"), "{shown}");
    }
}
