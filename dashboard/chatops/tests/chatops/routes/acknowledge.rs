//! Tests the button on a page.

use super::*;
use crate::message::context_with;
use crate::receivers::problem;
use picket_chatops::slack::message::page_message;
use picket_core::ids::AgentKind;
use picket_core::steering::{IncidentRef, SteeringStep};

#[tokio::test]
async fn approvers_acknowledge_and_take_over() {
    let (mut buttons, page) = (Buttons::new().await, problem("east/shop/cart"));
    let dashboard = Default::default();
    let mut context = context_with(&dashboard);
    context.stop_epoch = 0;
    buttons.message = page_message(&page, AgentKind::SecOps, context).to_post_body(None);
    check_body(&buttons.message);
    for (user, readers, text) in [
        ("U3VIEW", "ephemeral", "Nothing was done"),
        ("U1KIM", "in_channel", "kim has acknowledged"),
        ("U2LEE", "in_channel", "lee has acknowledged"),
    ] {
        let response = buttons.click(user, "picket_acknowledge").await;
        assert_eq!(response["response_type"], readers, "{response}");
        assert_says(&response, &[text]);
    }
    let incident = IncidentRef {
        id: page.incident,
        service: page.workload,
        agent: AgentKind::SecOps,
    };
    let commands = buttons.ledger.commands().into_iter();
    let sent: Vec<_> = commands.map(|(.., command)| command).collect();
    let acknowledge = Command::from(SteeringStep::Acknowledge { incident });
    assert_eq!(sent, vec![acknowledge; 2]);
}
