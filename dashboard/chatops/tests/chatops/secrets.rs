//! Tests that no secret appears in trace logs, even after failures, or in any `Debug` output.

use super::clicks::{
    APPROVE, SIGNING_SECRET, click_payload, encode_as_form, post_interaction, signed,
};
use super::entries::{START_TIME, entry_awaiting_approval};
use super::mock::{POSTS, slack_error};
use super::notifier::{BOT_TOKEN, ROUTING_KEY, Setup};
use picket_chatops::slack::client::SlackTransport;
use picket_core::ledger::EntryState;
use picket_core::secret::Secret;
use picket_test_kit::http::response;
use std::fs::File;

#[tokio::test]
async fn logs_contain_no_secrets() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(tracing::Level::TRACE)
        .with_writer(File::create(setup.path("log")).unwrap())
        .finish();
    // With a single subscriber in the process, tracing disables a log statement for all threads if
    // another test's thread reaches it first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    // The subscriber applies to this thread, which runs the whole test.
    let _guard = tracing::subscriber::set_default(subscriber);

    let mut settings = setup.all_channels();
    settings.teams.webhook = Secret::new(mock.url("/teams/workflow-secret"));
    for (path, failure) in [
        ("/teams/workflow-secret", response(400, "bad card")),
        (POSTS, slack_error("invalid_auth")),
        ("/pagerduty", response(500, "")),
        ("/respond/response-secret", response(404, "used up")),
    ] {
        mock.answer_once(path, failure).await;
    }
    tracing::info!(?settings, "as they are");
    ledger.put(entry_awaiting_approval("act-7"));
    let notifier = setup.start(&settings).await;
    for (path, count) in [(POSTS, 1), ("/teams", 1), ("/pagerduty", 2)] {
        mock.wait_for(path, count).await;
    }

    let mut payload = click_payload(mock, "U1KIM", APPROVE, "forged");
    payload["response_url"] = mock.url("/respond/response-secret").into();
    let (address, body) = (notifier.address.unwrap(), encode_as_form(&payload));
    let [timestamp, good] = signed(&body, START_TIME);
    for (signature, expected) in [("v0=00", 401), (good.as_str(), 200)] {
        let status = post_interaction(address, &body, &timestamp, signature).await;
        assert_eq!(status, expected);
    }
    mock.wait_for("/respond", 1).await;
    ledger.move_entry_to("act-7", EntryState::Denied);
    mock.wait_for("/pagerduty", 3).await;
    notifier.stop().await;

    let key = hex::encode(std::fs::read(setup.path("button.key")).unwrap());
    let log = setup.read("log");
    for logged in [
        "rejected a Slack button click",
        "invalid_auth",
        "not signed by Slack",
    ] {
        assert!(log.contains(logged), "{logged} is missing in {log}");
    }
    for secret in [
        BOT_TOKEN,
        SIGNING_SECRET,
        ROUTING_KEY,
        "workflow-secret",
        "response-secret",
        &key,
        &good,
    ] {
        let line = log.lines().find(|line| line.contains(secret));
        assert_eq!(line, None, "{secret} is in the log");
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
