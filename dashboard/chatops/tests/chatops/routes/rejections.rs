//! Requests that are rejected before they reach the coordinator.

use super::*;

#[tokio::test]
async fn rejects_invalid_signatures() {
    let fixture = ButtonServerFixture::new().await;
    let body = encode_as_form(&fixture.payload("U1KIM", "picket_approve", "1760000000.000100"));
    let (now, secret) = (fixture.timestamp(), Secret::new(SIGNING_SECRET));
    let good = sign(&secret, &now, &body);
    let forged = sign(&Secret::new("another secret"), &now, &body);
    let old = (START_TIME.0 / 1000 - 301).to_string();
    let replayed = sign(&secret, &old, &body);
    let ahead = (START_TIME.0 / 1000 + 301).to_string();
    let early = sign(&secret, &ahead, &body);
    let changed = encode_as_form(&fixture.payload("U2LEE", "picket_approve", "1760000000.000100"));
    for (body, timestamp, signature) in [
        (body.clone(), now.as_str(), forged.as_str()),
        (body.clone(), &old, &replayed),
        (body.clone(), &ahead, &early),
        (changed, &now, &good),
        (body.clone(), "", &good),
        (body.clone(), &now, ""),
        (body.clone(), "now", &good),
        (Vec::new(), &now, &good),
    ] {
        assert_eq!(
            fixture.send_interaction(body, timestamp, signature).await,
            401,
            "{timestamp} {signature}"
        );
    }
    let bare = fixture
        .http
        .post(format!("http://{}/slack/interactions", fixture.address))
        .body(body)
        .send()
        .await
        .unwrap();
    assert_eq!(bare.status().as_u16(), 401);
    assert!(
        fixture.ledger.commands().is_empty() && fixture.slack.requests_to("/respond").is_empty()
    );
}

#[tokio::test]
async fn rejects_malformed_or_oversized_body() {
    let fixture = ButtonServerFixture::new().await;
    let send = async |body: Vec<u8>| {
        let signature = sign(&Secret::new(SIGNING_SECRET), &fixture.timestamp(), &body);
        fixture
            .send_interaction(body, &fixture.timestamp(), &signature)
            .await
    };
    for body in [
        &b""[..],
        b"payload=%7Bnot json",
        b"payload={}",
        b"no payload",
    ] {
        assert_eq!(send(body.to_vec()).await, 400);
    }
    let mut elsewhere = fixture.payload("U1KIM", "picket_approve", "1760000000.000100");
    elsewhere["response_url"] = json!("https://evil.example/steal");
    assert_eq!(send(encode_as_form(&elsewhere)).await, 400);
    let mut foreign = fixture.payload("U1KIM", "picket_approve", "1760000000.000100");
    foreign["team"]["id"] = json!("T2AB");
    assert_eq!(send(encode_as_form(&foreign)).await, 400);
    // The size is either declared in advance or discovered while reading.
    assert_eq!(
        fixture
            .send_raw("content-length: 300000\r\n\r\n", &[])
            .await,
        413
    );
    let chunk = [
        b"40000\r\n".as_slice(),
        &vec![b'a'; 256 << 10],
        b"\r\n10\r\n0123456789abcdef\r\n",
    ]
    .concat();
    assert_eq!(
        fixture
            .send_raw("transfer-encoding: chunked\r\n\r\n", &chunk)
            .await,
        413
    );
    assert!(fixture.ledger.commands().is_empty());
}

#[tokio::test]
async fn rejects_altered_button_in_signed_request() {
    let fixture = ButtonServerFixture::new().await;
    let other = Digest::of(b"another act").0;
    for (ts, from, to) in [
        (
            "1760000000.000101",
            fixture.entry.digest.0.as_str(),
            other.as_str(),
        ),
        ("1760000000.000102", "\"stop\":4", "\"stop\":5"),
    ] {
        let mut payload = fixture.payload("U1KIM", "picket_approve", ts);
        payload["actions"][0]["value"] =
            json!(fixture.button_value("picket_approve").replace(from, to));
        assert_eq!(fixture.send_button_click(&payload).await, 200);
        assert_ephemeral(&fixture.wait_for_response(ts).await, "was altered");
    }
    // A "deny" value with the action id of "approve".
    let mut payload = fixture.payload("U1KIM", "picket_approve", "1760000000.000103");
    payload["actions"][0]["value"] = json!(fixture.button_value("picket_deny"));
    assert_eq!(fixture.send_button_click(&payload).await, 200);
    assert_ephemeral(
        &fixture.wait_for_response("1760000000.000103").await,
        "was altered",
    );
    assert!(fixture.ledger.commands().is_empty());
}

#[tokio::test]
async fn rejects_expired_button() {
    let fixture = ButtonServerFixture::new().await;
    fixture.now.fetch_add(APPROVAL_TTL_MS, Ordering::SeqCst);
    let last = fixture
        .click_and_wait("U1KIM", "picket_deny", "1760000000.000101")
        .await;
    assert_eq!(
        last.body["replace_original"], true,
        "a click exactly at the deadline should be accepted"
    );
    fixture.now.fetch_add(1, Ordering::SeqCst);
    let late = fixture
        .click_and_wait("U2LEE", "picket_approve", "1760000000.000102")
        .await;
    assert_ephemeral(&late, "the request has expired");
    assert_eq!(fixture.ledger.commands().len(), 1);
}

#[tokio::test]
async fn rejects_non_approvers() {
    let fixture = ButtonServerFixture::new().await;
    assert_ephemeral(
        &fixture
            .click_and_wait("U9NOBODY", "picket_approve", "1760000000.000101")
            .await,
        "not mapped to a person",
    );
    assert_ephemeral(
        &fixture
            .click_and_wait("U3VIEW", "picket_approve", "1760000000.000102")
            .await,
        "ann cannot approve or deny",
    );
    assert!(fixture.ledger.commands().is_empty());
    // An approver for whom the notifier has no client.
    assert_ephemeral(
        &fixture
            .click_and_wait("U4NOCERT", "picket_approve", "1760000000.000103")
            .await,
        "does not vouch for this person",
    );
    assert_eq!(
        fixture.ledger.entry("act-7").state,
        EntryState::AwaitingApproval
    );
}

#[tokio::test]
async fn rejects_requests_when_overloaded() {
    let bounds = RequestLimits {
        per_s: 0.001,
        burst: 2.0,
        ..RequestLimits::default()
    };
    let fixture = ButtonServerFixture::with_limits(bounds, 64, WAIT_TIMEOUT).await;
    let mut statuses = Vec::new();
    for _ in 0..3 {
        statuses.push(fixture.send_interaction(b"x".to_vec(), "1", "v0=").await);
    }
    assert_eq!(statuses, [401, 401, 429]);

    let fixture = ButtonServerFixture::with_limits(RequestLimits::default(), 1, WAIT_TIMEOUT).await;
    fixture.ledger.set_commands_blocked(true);
    assert_eq!(
        fixture
            .send_button_click(&fixture.payload("U1KIM", "picket_approve", "1760000000.000101"))
            .await,
        200
    );
    assert_eq!(
        fixture
            .send_button_click(&fixture.payload("U2LEE", "picket_deny", "1760000000.000102"))
            .await,
        503
    );
    fixture.ledger.set_commands_blocked(false);
    fixture.wait_for_response("1760000000.000101").await;
}

#[tokio::test]
async fn times_out_incomplete_body() {
    let bounds = RequestLimits {
        body_deadline: Duration::from_millis(50),
        ..RequestLimits::default()
    };
    let fixture = ButtonServerFixture::with_limits(bounds, 64, WAIT_TIMEOUT).await;
    assert_eq!(
        fixture
            .send_raw("content-length: 100\r\n\r\n", b"payl")
            .await,
        408
    );
}
