//! Tests button clicks while the coordinator is slow, fails or refuses the decision.

use super::*;

#[tokio::test]
async fn slack_is_answered_before_a_slow_coordinator() {
    let fixture = ButtonServerFixture::new().await;
    fixture.ledger.set_commands_blocked(true);
    // The response arrives while the coordinator is blocked, so it does not
    // depend on the coordinator.
    assert_eq!(
        fixture
            .send_button_click(&fixture.payload("U1KIM", "picket_approve", "1760000000.000101"))
            .await,
        200
    );
    assert!(fixture.slack.requests_to("/respond").is_empty());
    assert_eq!(
        fixture.ledger.entry("act-7").state,
        EntryState::AwaitingApproval
    );
    fixture.ledger.set_commands_blocked(false);
    assert!(
        all_text(&fixture.wait_for_response("1760000000.000101").await.body).contains("Approved")
    );
}

#[tokio::test]
async fn reports_coordinator_timeout() {
    let fixture =
        ButtonServerFixture::with_limits(RequestLimits::default(), 64, Duration::from_millis(20))
            .await;
    fixture.ledger.set_commands_blocked(true);
    let sent = fixture
        .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
        .await;
    assert_ephemeral(&sent, "The outcome is unknown");
    let ids: std::collections::BTreeSet<_> = fixture
        .ledger
        .commands()
        .into_iter()
        .map(|(_, id, _)| id)
        .collect();
    assert_eq!(
        (fixture.ledger.commands().len(), ids.len()),
        (3, 1),
        "all three attempts should use the same request id"
    );
    // The next button click is accepted, because nothing was decided.
    fixture.ledger.set_commands_blocked(false);
    assert!(
        all_text(
            &fixture
                .click_and_wait("U1KIM", "picket_approve", "1760000000.000102")
                .await
                .body
        )
        .contains("chat:kim")
    );
}

#[tokio::test]
async fn retries_with_same_request_id() {
    let fixture = ButtonServerFixture::new().await;
    fixture.ledger.lock().failures_left = 2;
    let sent = fixture
        .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
        .await;
    assert_eq!(sent.body["replace_original"], true);
    let ids: std::collections::BTreeSet<_> = fixture
        .ledger
        .commands()
        .into_iter()
        .map(|(_, id, _)| id)
        .collect();
    assert_eq!((fixture.ledger.commands().len(), ids.len()), (3, 1));
}

#[tokio::test]
async fn reports_reason_for_refusal() {
    let fixture = ButtonServerFixture::new().await;
    fixture.ledger.set_stop(false, 5);
    assert_ephemeral(
        &fixture
            .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
            .await,
        "The coordinator refused: the consent is void",
    );
    // Nothing was decided, so a denial is still possible.
    assert!(
        all_text(
            &fixture
                .click_and_wait("U2LEE", "picket_deny", "1760000000.000102")
                .await
                .body
        )
        .contains("chat:lee")
    );
}
