//! Requests that are rejected before they reach the coordinator.

use super::*;
use crate::clicks::{post_interaction, signed};
use crate::entries::APPROVAL_TTL_MS;
use picket_chatops::slack::signature::sign;
use picket_core::action::Digest;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

/// Sends a handwritten request, with one more header and a possibly incomplete body.
async fn send_raw(buttons: &Buttons, header: &str, body: &str) -> u16 {
    let mut socket = tokio::net::TcpStream::connect(buttons.address)
        .await
        .unwrap();
    let request = format!("POST /slack/interactions HTTP/1.1\r\nhost: a\r\n{header}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut lines = BufReader::new(socket).lines();
    let line = tokio::time::timeout(WAIT_TIMEOUT, lines.next_line()).await;
    let line = line.unwrap().unwrap().unwrap();
    line.split(' ').nth(1).unwrap().parse().unwrap()
}

#[tokio::test]
async fn rejects_invalid_signatures() {
    let buttons = Buttons::new().await;
    let body = encode_as_form(&buttons.payload("U1KIM", APPROVE));
    let [now, good] = signed(&body, START_TIME);
    let [old, replayed] = signed(&body, START_TIME.plus_ms(-301_000));
    let [ahead, early] = signed(&body, START_TIME.plus_ms(301_000));
    let forged = sign(&Secret::new("another secret"), &now, body.as_bytes());
    let changed = body.replace("U1KIM", "U2LEE");
    for (body, timestamp, signature) in [
        (body.as_str(), now.as_str(), forged.as_str()),
        (&body, &old, &replayed),
        (&body, &ahead, &early),
        (&changed, &now, &good),
        (&body, "", &good),
        (&body, &now, ""),
        (&body, "now", &good),
        ("", &now, &good),
    ] {
        let status = post_interaction(buttons.address, body, timestamp, signature).await;
        assert_eq!(status, 401, "{timestamp} {signature}");
    }
    let only_length = format!("content-length: {}", body.len());
    assert_eq!(send_raw(&buttons, &only_length, &body).await, 401);
    assert!(buttons.ledger.commands().is_empty());
    assert_eq!(buttons.slack.count("/respond").await, 0);
}

#[tokio::test]
async fn rejects_malformed_or_oversized_body() {
    let buttons = Buttons::new().await;
    for body in ["", "payload=%7Bnot json", "payload={}", "no payload"] {
        let status = post_signed(buttons.address, body, START_TIME).await;
        assert_eq!(status, 400, "{body}");
    }
    let other_server = mock_channels().await;
    for (pointer, value) in [
        ("/response_url", json!(other_server.url("/steal"))),
        ("/team/id", json!("T2AB")),
    ] {
        let mut payload = buttons.payload("U1KIM", APPROVE);
        *payload.pointer_mut(pointer).unwrap() = value;
        assert_eq!(buttons.send(&payload).await, 400, "{pointer}");
    }
    // The size is either declared in advance or discovered while reading.
    assert_eq!(send_raw(&buttons, "content-length: 300000", "").await, 413);
    let full = "a".repeat(256 << 10);
    let chunks = format!("40000\r\n{full}\r\n10\r\n0123456789abcdef\r\n");
    let status = send_raw(&buttons, "transfer-encoding: chunked", &chunks).await;
    assert_eq!(status, 413);
    assert!(buttons.ledger.commands().is_empty());
}

#[tokio::test]
async fn rejects_altered_button_in_signed_request() {
    let buttons = Buttons::new().await;
    let value = buttons.value_of(APPROVE);
    for altered in [
        value.replace(&buttons.entry.digest.0, &Digest::of(b"another act").0),
        value.replace("\"stop\":4", "\"stop\":5"),
        buttons.value_of(DENY),
    ] {
        let payload = click_payload(&buttons.slack, "U1KIM", APPROVE, &altered);
        let response = click(buttons.address, &buttons.slack, &payload, START_TIME).await;
        assert_ephemeral(&response, "was altered");
    }
    assert!(buttons.ledger.commands().is_empty());
}

#[tokio::test]
async fn rejects_expired_button() {
    let buttons = Buttons::new().await;
    buttons.now.fetch_add(APPROVAL_TTL_MS, Ordering::SeqCst);
    let at_the_deadline = buttons.click("U1KIM", DENY).await;
    assert_eq!(at_the_deadline["replace_original"], true);
    buttons.now.fetch_add(1, Ordering::SeqCst);
    let late = buttons.click("U2LEE", APPROVE).await;
    assert_ephemeral(&late, "the request has expired");
    assert_eq!(buttons.ledger.commands().len(), 1);
}

#[tokio::test]
async fn rejects_non_approvers() {
    let buttons = Buttons::new().await;
    for (user, why) in [
        ("U9NOBODY", "not mapped to a person"),
        ("U3VIEW", "ann cannot approve or deny"),
        // An approver for whom the notifier has no client.
        ("U4NOCERT", "does not vouch for this person"),
    ] {
        assert_ephemeral(&buttons.click(user, APPROVE).await, why);
    }
    assert!(buttons.ledger.commands().is_empty());
    assert_eq!(buttons.state(), EntryState::AwaitingApproval);
}

#[tokio::test]
async fn rejects_requests_when_overloaded() {
    let buttons = Buttons::with(|_, limits| {
        limits.per_s = 0.001;
        limits.burst = 2.0;
    })
    .await;
    for expected in [401, 401, 429] {
        let status = post_interaction(buttons.address, "x", "1", "v0=").await;
        assert_eq!(status, expected);
    }

    let buttons = Buttons::with(|handler, _| handler.presses = ButtonClickLimiter::new(1)).await;
    buttons.ledger.set_commands_blocked(true);
    let first = buttons.payload("U1KIM", APPROVE);
    assert_eq!(buttons.send(&first).await, 200);
    assert_eq!(buttons.send(&buttons.payload("U2LEE", DENY)).await, 503);
    buttons.ledger.set_commands_blocked(false);
    buttons.response_to(&first).await;
}

#[tokio::test]
async fn times_out_incomplete_body() {
    let buttons = Buttons::with(|_, limits| limits.body_deadline = Duration::from_millis(50)).await;
    assert_eq!(send_raw(&buttons, "content-length: 100", "payl").await, 408);
}
