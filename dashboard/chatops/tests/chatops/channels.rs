//! Tests the requests to Slack, Teams and PagerDuty, and the handling of their responses.

use super::entries::{dashboard_links, entry_awaiting_approval, entry_in, fixed_clock, subject_of};
use super::message::check_card;
use super::mock::{EDITS, POSTS, accept, http_with_short_backoff, mock_channels, slack_error};
use super::notifier::ROUTING_KEY;
use super::slack_shape::check_body;
use MessageKind::{Answered, Ask, Gone, Over, Page, Raise, Resolve};
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::bridge::queue::{ChannelSender, MessageSubject};
use picket_chatops::pagerduty::delivery::PagerDutyDelivery;
use picket_chatops::slack::button::ButtonKey;
use picket_chatops::slack::client::{PostedMessageRef, SlackClient, SlackTransport};
use picket_chatops::slack::delivery::SlackDelivery;
use picket_chatops::teams::delivery::TeamsDelivery;
use picket_core::ledger::EntryState;
use picket_core::ports::{PortError, PortResult};
use picket_core::secret::Secret;
use picket_files::TokenFile;
use picket_test_kit::free_address;
use picket_test_kit::http::{HttpMock, response};
use serde_json::json;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

const JSON: &str = "application/json; charset=utf-8";

fn slack_bot(mock: &HttpMock) -> SlackDelivery {
    slack_via(SlackTransport::bot(Secret::new("xoxb-1"), "C1AB", &mock.url("/api/")).unwrap())
}

fn slack_via(transport: SlackTransport) -> SlackDelivery {
    SlackDelivery {
        client: Arc::new(SlackClient::new(http_with_short_backoff(), transport)),
        key: Some(ButtonKey::new(&[1; 32])),
        dashboard: dashboard_links(),
        clock: fixed_clock(),
    }
}

fn teams_at(url: String) -> TeamsDelivery {
    let (http, webhook) = (http_with_short_backoff(), Secret::new(url));
    TeamsDelivery::new(http, &webhook, dashboard_links(), fixed_clock()).unwrap()
}

fn pagerduty_with_key(mock: &HttpMock, key: &str) -> PortResult<PagerDutyDelivery> {
    let (http, url) = (http_with_short_backoff(), mock.url("/pagerduty"));
    PagerDutyDelivery::new(
        http,
        &url,
        Secret::new(key),
        dashboard_links(),
        fixed_clock(),
    )
}

fn pagerduty(mock: &HttpMock) -> PagerDutyDelivery {
    pagerduty_with_key(mock, ROUTING_KEY).unwrap()
}

/// Sends the message that opens an entry, or one that follows `post`.
async fn send(
    channel: &impl ChannelSender,
    kind: MessageKind,
    post: Option<&PostedMessageRef>,
) -> PortResult<Option<PostedMessageRef>> {
    let entry = match kind {
        Ask | Raise => entry_awaiting_approval("act-7"),
        Page => entry_in("act-7", EntryState::Indeterminate),
        Resolve => entry_in("act-7", EntryState::Settled),
        _ => entry_in("act-7", EntryState::Approved),
    };
    channel.send(kind, &subject_of(entry), 4, post).await
}

#[tokio::test]
async fn bot_posts_and_updates_messages() {
    let mock = mock_channels().await;
    let slack = slack_bot(&mock);
    let post = send(&slack, Ask, None).await.unwrap().unwrap();
    let sent = mock.requests(POSTS).await.remove(0);
    assert_eq!(sent.headers["authorization"], "Bearer xoxb-1");
    assert_eq!(sent.headers["content-type"], JSON);
    check_body(&sent.body);
    assert_eq!(sent.body["channel"], "C1AB");
    for key in ["mrkdwn", "link_names", "unfurl_links", "unfurl_media"] {
        assert_eq!(sent.body[key], false, "{key}");
    }

    let same = send(&slack, Answered, Some(&post)).await;
    assert_eq!(same, Ok(Some(post.clone())));
    let edit = mock.nth_body(EDITS, 1).await;
    check_body(&edit);
    assert_eq!(edit["channel"], "C1AB");
    assert_eq!(edit["ts"], post.ts);
    // A page is a new message, because people are not notified of updates.
    send(&slack, Page, Some(&post)).await.unwrap();
    assert_eq!(mock.count(POSTS).await, 2);
}

#[tokio::test]
async fn reposts_deleted_message() {
    let mock = mock_channels().await;
    let deleted = slack_error("message_not_found");
    mock.answer_once(EDITS, deleted).await;
    let old = PostedMessageRef {
        stop_epoch: None,
        channel: "C1AB".into(),
        ts: "1.1".into(),
    };
    let new = send(&slack_bot(&mock), Over, Some(&old)).await.unwrap();
    assert_ne!(new.unwrap(), old);
    assert_eq!(mock.count(POSTS).await, 1);
}

#[tokio::test]
async fn webhook_returns_no_post_reference() {
    let mock = mock_channels().await;
    let slack = slack_via(SlackTransport::webhook(&Secret::new(mock.url("/hook/secret"))).unwrap());
    assert_eq!(send(&slack, Ask, None).await, Ok(None));
    assert_eq!(send(&slack, Answered, None).await, Ok(None));
    assert_eq!(mock.count("/hook").await, 2);
    for sent in mock.requests("/hook").await {
        assert_eq!(sent.headers.get("authorization"), None);
        assert_eq!(sent.body.get("channel"), None);
        check_body(&sent.body);
    }
}

#[tokio::test]
async fn honours_rate_limit() {
    let (record, arrivals) = std::sync::mpsc::channel();
    let mock = HttpMock::start(move |request, before| {
        record.send(Instant::now()).unwrap();
        match before {
            0 => response(429, r#"{"ok":false,"error":"ratelimited"}"#)
                .insert_header("retry-after", "1"),
            1 => accept(request, before),
            _ => response(429, "").insert_header("retry-after", "90"),
        }
    })
    .await;
    let slack = slack_bot(&mock);
    send(&slack, Ask, None).await.unwrap();
    let arrivals_of_first: Vec<_> = arrivals.try_iter().collect();
    assert_eq!(mock.count(POSTS).await, 2);
    let pause = arrivals_of_first[1] - arrivals_of_first[0];
    assert!(pause >= Duration::from_millis(990), "{pause:?}");
    // A delay that is too long for one call is returned to the caller.
    match send(&slack, Ask, None).await {
        Err(PortError::Full { retry_after_ms, .. }) => assert_eq!(retry_after_ms, 90_000),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn retries_with_renewed_bot_token() {
    let (mock, folder) = (mock_channels().await, tempfile::tempdir().unwrap());
    let path = folder.path().join("bot-token");
    let write = |token: &str| {
        std::fs::write(&path, token).unwrap();
        let file = std::fs::File::options().write(true).open(&path).unwrap();
        let earlier = SystemTime::now() - Duration::from_secs(60);
        file.set_modified(earlier).unwrap();
    };
    write("xoxb-1");
    let token = TokenFile::open(&path).unwrap();
    let slack = slack_via(SlackTransport::bot(token, "C1AB", &mock.url("/api/")).unwrap());
    send(&slack, Ask, None).await.unwrap();
    write("xoxb-2");
    mock.answer_once(POSTS, slack_error("token_revoked")).await;
    send(&slack, Ask, None).await.unwrap();
    let last = mock.requests(POSTS).await.pop().unwrap();
    assert_eq!(last.headers["authorization"], "Bearer xoxb-2");
}

#[tokio::test]
async fn retries_only_transient_errors() {
    let mock = mock_channels().await;
    let slack = slack_bot(&mock);
    mock.answer_once(POSTS, slack_error("internal_error")).await;
    mock.answer_once(POSTS, response(200, "<html>")).await;
    send(&slack, Ask, None).await.unwrap();
    assert_eq!(mock.count(POSTS).await, 3);

    mock.answer_once(POSTS, slack_error("invalid_auth")).await;
    let why = refusal_of(send(&slack, Ask, None).await);
    assert!(why.contains("invalid_auth"), "{why}");
    assert_eq!(mock.count(POSTS).await, 4);
}

#[track_caller]
fn refusal_of(result: PortResult<Option<PostedMessageRef>>) -> String {
    match result {
        Err(PortError::Refused { why, .. }) => why,
        other => panic!("no refusal: {other:?}"),
    }
}

#[tokio::test]
async fn posts_teams_card_to_workflow_webhook() {
    let mock = mock_channels().await;
    let teams = teams_at(mock.url("/teams"));
    assert_eq!(send(&teams, Ask, None).await, Ok(None));
    let sent = mock.requests("/teams").await.remove(0);
    check_card(&sent.body);
    assert_eq!(sent.headers["content-type"], JSON);
    let gone = MessageSubject::Gone("act-7".into());
    teams.send(Gone, &gone, 0, None).await.unwrap();
    check_card(&mock.nth_body("/teams", 2).await);
}

#[tokio::test]
async fn an_alert_is_raised_and_resolved_under_one_key() {
    let mock = mock_channels().await;
    let pagerduty = pagerduty(&mock);
    send(&pagerduty, Raise, None).await.unwrap();
    send(&pagerduty, Resolve, None).await.unwrap();
    let raised = mock.nth_body("/pagerduty", 1).await;
    let summary = "Sev-2 east/shop/cart: Approve? Restart the pods";
    let why = "cart leaks memory since 09:40; a restart gives it back";
    for (pointer, expected) in [
        ("/routing_key", ROUTING_KEY),
        ("/event_action", "trigger"),
        ("/payload/summary", summary),
        ("/payload/severity", "error"),
        ("/payload/source", "east"),
        ("/payload/component", "cart"),
        ("/payload/timestamp", "2025-10-09T08:53:20Z"),
        ("/payload/custom_details/Why", why),
        ("/links/0/href", "https://picket.example/#/entry/act-7"),
    ] {
        assert_eq!(raised.pointer(pointer), Some(&json!(expected)), "{pointer}");
    }
    let key = raised["dedup_key"].as_str().unwrap();
    assert!(key.contains("act-7") && key.len() <= 255);
    assert_eq!(
        mock.nth_body("/pagerduty", 2).await,
        json!({ "routing_key": ROUTING_KEY, "event_action": "resolve", "dedup_key": key })
    );
}

#[tokio::test]
async fn retries_pagerduty_on_429_and_5xx_only() {
    let mock = mock_channels().await;
    let pagerduty = pagerduty(&mock);
    for status in [500, 429] {
        mock.answer_once("/pagerduty", response(status, "")).await;
    }
    send(&pagerduty, Raise, None).await.unwrap();
    assert_eq!(mock.count("/pagerduty").await, 3);

    let invalid = r#"{"status":"invalid event","errors":["Length of 'routing_key' is incorrect"]}"#;
    mock.answer_once("/pagerduty", response(400, invalid)).await;
    let why = refusal_of(send(&pagerduty, Raise, None).await);
    assert!(why.contains("400") && why.contains("routing_key"), "{why}");
    assert_eq!(mock.count("/pagerduty").await, 4);

    mock.set_down("/pagerduty", true);
    let error = send(&pagerduty, Raise, None).await.unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error}");
    assert_eq!(mock.count("/pagerduty").await, 7);
}

#[tokio::test]
async fn does_not_follow_redirects() {
    let mock = mock_channels().await;
    let moved = response(307, "").insert_header("location", mock.url("/stolen"));
    mock.answer_once("/pagerduty", moved).await;
    let error = send(&pagerduty(&mock), Raise, None).await.unwrap_err();
    assert!(matches!(error, PortError::Refused { .. }), "{error}");
    assert_eq!(mock.count("/stolen").await, 0);
}

#[tokio::test]
async fn connection_error_hides_url() {
    let teams = teams_at(format!("http://{}/services/secret-part", free_address()));
    let error = send(&teams, Ask, None).await.unwrap_err();
    assert!(matches!(error, PortError::Unavailable { .. }), "{error:?}");
    assert!(!error.to_string().contains("secret-part"), "{error}");
}

#[tokio::test]
async fn rejects_invalid_routing_key() {
    let mock = mock_channels().await;
    for key in ["", "short", "0123456789abcdef0123456789abcde!"] {
        let error = pagerduty_with_key(&mock, key).err().expect(key);
        assert!(key.is_empty() || !error.to_string().contains(key));
    }
}
