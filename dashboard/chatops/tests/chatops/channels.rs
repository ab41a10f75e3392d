//! Tests the requests to Slack, Teams and PagerDuty, and the handling of their responses.

use super::entries::{START_TIME, entry_awaiting_approval, move_to};
use super::message::check_card;
use super::mock::{MockServer, http_with_short_backoff};
use super::slack_shape::check_body;
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::bridge::queue::{ChannelSender as _, MessageSubject};
use picket_chatops::dashboard_link::DashboardLinks;
use picket_chatops::http::RetryingHttpClient;
use picket_chatops::pagerduty::delivery::PagerDutyDelivery;
use picket_chatops::retry::RetryLimits;
use picket_chatops::slack::button::ButtonKey;
use picket_chatops::slack::client::{PostedMessageRef, SlackClient, SlackTransport};
use picket_chatops::slack::delivery::SlackDelivery;
use picket_chatops::teams::delivery::TeamsDelivery;
use picket_core::coordination::LedgerEntry;
use picket_core::ledger::EntryState;
use picket_core::ports::PortError;
use picket_core::secret::Secret;
use picket_files::TokenFile;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

const ROUTING_KEY: &str = "0123456789abcdef0123456789abcdef";

fn fixed_clock() -> picket_core::time::Clock {
    Arc::new(|| START_TIME)
}

fn dashboard_links() -> DashboardLinks {
    DashboardLinks::new("https://picket.example").unwrap()
}

fn slack_bot_delivery(mock: &MockServer) -> SlackDelivery {
    let transport = SlackTransport::bot(Secret::new("xoxb-1"), "C1AB", &mock.url("/api/")).unwrap();
    slack_delivery(transport)
}

fn slack_delivery(transport: SlackTransport) -> SlackDelivery {
    let client = Arc::new(SlackClient::new(http_with_short_backoff(), transport));
    SlackDelivery {
        client,
        key: Some(ButtonKey::new(&[1; 32])),
        dashboard: dashboard_links(),
        clock: fixed_clock(),
    }
}

fn teams_delivery(mock: &MockServer) -> TeamsDelivery {
    TeamsDelivery::new(
        http_with_short_backoff(),
        &Secret::new(mock.url("/teams")),
        dashboard_links(),
        fixed_clock(),
    )
    .unwrap()
}

fn pagerduty_delivery(mock: &MockServer) -> PagerDutyDelivery {
    PagerDutyDelivery::new(
        http_with_short_backoff(),
        &mock.url("/pagerduty"),
        Secret::new(ROUTING_KEY),
        dashboard_links(),
        fixed_clock(),
    )
    .unwrap()
}

fn entry_subject(entry: LedgerEntry) -> MessageSubject {
    MessageSubject::Entry(Box::new(entry))
}

fn subject_awaiting_approval() -> MessageSubject {
    entry_subject(entry_awaiting_approval("act-7"))
}

fn subject_after_approval() -> MessageSubject {
    entry_subject(move_to(
        entry_awaiting_approval("act-7"),
        EntryState::Approved,
    ))
}

#[tokio::test]
async fn bot_posts_and_updates_messages() {
    let mock = MockServer::start().await;
    let slack = slack_bot_delivery(&mock);
    let post = slack
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap()
        .unwrap();
    let sent = mock.requests_to("/api/chat.postMessage").remove(0);
    assert_eq!(
        (sent.bearer.as_deref(), sent.content_type.as_str()),
        (Some("xoxb-1"), "application/json; charset=utf-8")
    );
    check_body(&sent.body);
    let quiet =
        ["mrkdwn", "link_names", "unfurl_links", "unfurl_media"].map(|key| sent.body[key].clone());
    assert_eq!(
        (quiet, &sent.body["channel"]),
        (
            [json!(false), json!(false), json!(false), json!(false)],
            &json!("C1AB")
        )
    );

    assert_eq!(
        slack
            .send(
                MessageKind::Answered,
                &subject_after_approval(),
                4,
                Some(&post)
            )
            .await,
        Ok(Some(post.clone()))
    );
    let sent = mock.requests_to("/api/chat.update").remove(0);
    check_body(&sent.body);
    assert_eq!(
        (&sent.body["channel"], &sent.body["ts"]),
        (&json!("C1AB"), &json!(post.ts))
    );
    // A page is a new message, because people are not notified of updates.
    slack
        .send(
            MessageKind::Page,
            &entry_subject(move_to(
                entry_awaiting_approval("act-7"),
                EntryState::Indeterminate,
            )),
            4,
            Some(&post),
        )
        .await
        .unwrap();
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 2);
}

#[tokio::test]
async fn reposts_deleted_message() {
    let mock = MockServer::start().await;
    mock.script_response(
        "/api/chat.update",
        200,
        None,
        r#"{"ok":false,"error":"message_not_found"}"#,
    );
    let old = PostedMessageRef {
        stop_epoch: None,
        channel: "C1AB".into(),
        ts: "1.1".into(),
    };
    let new = slack_bot_delivery(&mock)
        .send(MessageKind::Over, &subject_after_approval(), 4, Some(&old))
        .await
        .unwrap()
        .unwrap();
    assert_ne!(new, old);
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 1);
}

#[tokio::test]
async fn webhook_returns_no_post_reference() {
    let mock = MockServer::start().await;
    let slack =
        slack_delivery(SlackTransport::webhook(&Secret::new(mock.url("/hook/secret"))).unwrap());
    assert_eq!(
        slack
            .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
            .await,
        Ok(None)
    );
    assert_eq!(
        slack
            .send(MessageKind::Answered, &subject_after_approval(), 4, None)
            .await,
        Ok(None)
    );
    let sent = mock.requests_to("/hook");
    assert_eq!(
        (
            sent.len(),
            sent[0].bearer.as_deref(),
            sent[0].body.get("channel")
        ),
        (2, None, None)
    );
    sent.iter().for_each(|s| check_body(&s.body));
}

#[tokio::test]
async fn honours_rate_limit() {
    let mock = MockServer::start().await;
    mock.script_response(
        "/api/chat.postMessage",
        429,
        Some(("retry-after", "1".into())),
        r#"{"ok":false,"error":"ratelimited"}"#,
    );
    slack_bot_delivery(&mock)
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    let sent = mock.requests_to("/api/chat.postMessage");
    assert_eq!(sent.len(), 2);
    assert!(
        sent[1].at - sent[0].at >= Duration::from_millis(990),
        "{:?}",
        sent[1].at - sent[0].at
    );
    // A delay that is too long for one call is returned to the caller.
    mock.script_response(
        "/api/chat.postMessage",
        429,
        Some(("retry-after", "90".into())),
        "",
    );
    let error = slack_bot_delivery(&mock)
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(
        matches!(
            error,
            PortError::Full {
                retry_after_ms: 90_000,
                ..
            }
        ),
        "{error}"
    );
}

#[tokio::test]
async fn retries_with_renewed_bot_token() {
    let (mock, folder) = (MockServer::start().await, tempfile::tempdir().unwrap());
    let path = folder.path().join("bot-token");
    let write = |token: &str| {
        std::fs::write(&path, token).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(std::time::SystemTime::now() - Duration::from_secs(60))
            .unwrap();
    };
    write("xoxb-1");
    let slack = slack_delivery(
        SlackTransport::bot(TokenFile::open(&path).unwrap(), "C1AB", &mock.url("/api/")).unwrap(),
    );
    slack
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    write("xoxb-2");
    mock.script_response(
        "/api/chat.postMessage",
        200,
        None,
        r#"{"ok":false,"error":"token_revoked"}"#,
    );
    slack
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    let last = mock.requests_to("/api/chat.postMessage").pop().unwrap();
    assert_eq!(last.bearer.as_deref(), Some("xoxb-2"));
}

#[tokio::test]
async fn retries_only_transient_errors() {
    let mock = MockServer::start().await;
    for body in [r#"{"ok":false,"error":"internal_error"}"#, "<html>"] {
        mock.script_response("/api/chat.postMessage", 200, None, body);
    }
    slack_bot_delivery(&mock)
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 3);

    mock.script_response(
        "/api/chat.postMessage",
        200,
        None,
        r#"{"ok":false,"error":"invalid_auth"}"#,
    );
    let error = slack_bot_delivery(&mock)
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, PortError::Refused { why, .. } if why.contains("invalid_auth")),
        "{error}"
    );
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 4);
}

#[tokio::test]
async fn posts_teams_card_to_workflow_webhook() {
    let mock = MockServer::start().await;
    assert_eq!(
        teams_delivery(&mock)
            .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
            .await,
        Ok(None)
    );
    let sent = mock.requests_to("/teams").remove(0);
    check_card(&sent.body);
    assert_eq!(sent.content_type, "application/json; charset=utf-8");
    teams_delivery(&mock)
        .send(
            MessageKind::Gone,
            &MessageSubject::Gone("act-7".into()),
            0,
            None,
        )
        .await
        .unwrap();
    check_card(&mock.requests_to("/teams")[1].body);
}

#[tokio::test]
async fn an_alert_is_raised_and_resolved_under_one_key() {
    let mock = MockServer::start().await;
    let pagerduty = pagerduty_delivery(&mock);
    pagerduty
        .send(MessageKind::Raise, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    pagerduty
        .send(
            MessageKind::Resolve,
            &entry_subject(move_to(
                entry_awaiting_approval("act-7"),
                EntryState::Settled,
            )),
            4,
            None,
        )
        .await
        .unwrap();
    let sent = mock.requests_to("/pagerduty");
    let (raised, resolved) = (&sent[0].body, &sent[1].body);
    assert_eq!(
        (&raised["routing_key"], &raised["event_action"]),
        (&json!(ROUTING_KEY), &json!("trigger"))
    );
    let payload = &raised["payload"];
    let summary = payload["summary"].as_str().unwrap();
    assert_eq!(summary, "Sev-2 east/shop/cart: Approve? Restart the pods");
    assert_eq!(
        (
            &payload["severity"],
            &payload["source"],
            &payload["component"]
        ),
        (&json!("error"), &json!("east"), &json!("cart"))
    );
    assert_eq!(payload["timestamp"], "2025-10-09T08:53:20Z");
    assert_eq!(
        payload["custom_details"]["Why"],
        "cart leaks memory since 09:40; a restart gives it back"
    );
    assert_eq!(
        raised["links"][0]["href"],
        "https://picket.example/#/entry/act-7"
    );
    let key = raised["dedup_key"].as_str().unwrap();
    assert!(key.contains("act-7") && key.len() <= 255);
    assert_eq!(
        *resolved,
        json!({ "routing_key": ROUTING_KEY, "event_action": "resolve", "dedup_key": key })
    );
}

#[tokio::test]
async fn retries_pagerduty_on_429_and_5xx_only() {
    let mock = MockServer::start().await;
    for status in [500, 429] {
        mock.script_response("/pagerduty", status, None, "");
    }
    pagerduty_delivery(&mock)
        .send(MessageKind::Raise, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap();
    assert_eq!(mock.requests_to("/pagerduty").len(), 3);
    mock.script_response(
        "/pagerduty",
        400,
        None,
        r#"{"status":"invalid event","errors":["Length of 'routing_key' is incorrect"]}"#,
    );
    let error = pagerduty_delivery(&mock)
        .send(MessageKind::Raise, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, PortError::Refused { why, .. } if why.contains("400") && why.contains("routing_key")),
        "{error}"
    );
    assert_eq!(mock.requests_to("/pagerduty").len(), 4);
    for down in 0..3 {
        mock.script_response("/pagerduty", 503, None, &format!("down {down}"));
    }
    let error = pagerduty_delivery(&mock)
        .send(MessageKind::Raise, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
    assert_eq!(mock.requests_to("/pagerduty").len(), 7);
}

#[tokio::test]
async fn does_not_follow_redirects() {
    let mock = MockServer::start().await;
    mock.script_response(
        "/pagerduty",
        307,
        Some(("location", mock.url("/stolen"))),
        "",
    );
    let error = pagerduty_delivery(&mock)
        .send(MessageKind::Raise, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(matches!(error, PortError::Refused { .. }), "{error}");
    assert!(mock.requests_to("/stolen").is_empty());
}

#[tokio::test]
async fn connection_error_hides_url() {
    // A free port, so nothing is listening on it.
    let port = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap()
        .port();
    let http = RetryingHttpClient::new(
        Duration::from_secs(5),
        RetryLimits {
            base_ms: 1,
            cap_ms: 1,
            attempts: 2,
        },
    )
    .unwrap();
    let webhook = Secret::new(format!("http://127.0.0.1:{port}/services/secret-part"));
    let teams = TeamsDelivery::new(http, &webhook, dashboard_links(), fixed_clock()).unwrap();
    let error = teams
        .send(MessageKind::Ask, &subject_awaiting_approval(), 4, None)
        .await
        .unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error:?}");
    assert!(!error.to_string().contains("secret-part"), "{error}");
}

#[test]
fn rejects_invalid_routing_key() {
    for key in ["", "short", "0123456789abcdef0123456789abcde!"] {
        let made = PagerDutyDelivery::new(
            http_with_short_backoff(),
            "https://events.pagerduty.com/v2/enqueue",
            Secret::new(key),
            dashboard_links(),
            fixed_clock(),
        );
        let Err(error) = made else {
            panic!("`{key}` was taken")
        };
        assert!(key.is_empty() || !error.to_string().contains(key));
    }
}
