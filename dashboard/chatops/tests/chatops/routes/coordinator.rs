//! Tests button clicks while the coordinator is slow, fails or refuses the decision.

use super::*;

#[track_caller]
fn assert_three_attempts_with_one_id(buttons: &Buttons) {
    let commands = buttons.ledger.commands();
    let ids: Vec<_> = commands.iter().map(|(_, id, _)| id).collect();
    assert_eq!(ids, [ids[0]; 3]);
}

#[tokio::test]
async fn slack_is_answered_before_a_slow_coordinator() {
    let buttons = Buttons::new().await;
    buttons.ledger.set_commands_blocked(true);
    let payload = buttons.payload("U1KIM", APPROVE);
    assert_eq!(buttons.send(&payload).await, 200);
    assert_eq!(buttons.slack.count("/respond").await, 0);
    assert_eq!(buttons.state(), EntryState::AwaitingApproval);
    buttons.ledger.set_commands_blocked(false);
    assert_says(&buttons.response_to(&payload).await, &["Approved"]);
}

#[tokio::test]
async fn reports_coordinator_timeout() {
    let deadline = Duration::from_millis(20);
    let buttons = Buttons::with(|handler, _| handler.approve_deadline = deadline).await;
    buttons.ledger.set_commands_blocked(true);
    let response = buttons.click("U1KIM", APPROVE).await;
    assert_ephemeral(&response, "The outcome is unknown");
    assert_three_attempts_with_one_id(&buttons);
    // The next button click is accepted, because nothing was decided.
    buttons.ledger.set_commands_blocked(false);
    assert_says(&buttons.click("U1KIM", APPROVE).await, &["chat:kim"]);
}

#[tokio::test]
async fn retries_with_same_request_id() {
    let buttons = Buttons::new().await;
    buttons.ledger.lock().failures_left = 2;
    let response = buttons.click("U1KIM", APPROVE).await;
    assert_eq!(response["replace_original"], true);
    assert_three_attempts_with_one_id(&buttons);
}

#[tokio::test]
async fn reports_reason_for_refusal() {
    let buttons = Buttons::new().await;
    buttons.ledger.set_stop(false, 5);
    let response = buttons.click("U1KIM", APPROVE).await;
    assert_ephemeral(&response, "The coordinator refused: the consent is void");
    // Nothing was decided, so a denial is still possible.
    assert_says(&buttons.click("U2LEE", DENY).await, &["chat:lee"]);
}
