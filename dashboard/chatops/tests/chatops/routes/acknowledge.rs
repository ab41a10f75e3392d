//! Tests the button on a page.

use super::*;
use crate::receivers::problem;
use picket_chatops::slack::message::page_message;
use picket_core::ids::AgentKind;
use picket_core::steering::{IncidentRef, SteeringStep};

#[tokio::test]
async fn approvers_acknowledge_and_take_over() {
    let (mut fixture, page) = (ButtonServerFixture::new().await, problem("east/shop/cart"));
    let (key, dashboard) = (ButtonKey::new(&[9; 32]), DashboardLinks::default());
    let context = MessageContext {
        key: Some(&key),
        dashboard: &dashboard,
        stop_epoch: 0,
        now: START_TIME,
    };
    let message = page_message(&page, AgentKind::SecOps, context);
    check_body(&message.to_post_body(None));
    fixture.blocks = json!(message.blocks);
    for (user, ts, readers, text) in [
        ("U3VIEW", "1760000000.1", "ephemeral", "Nothing was done"),
        (
            "U1KIM",
            "1760000000.2",
            "in_channel",
            "kim has acknowledged",
        ),
        (
            "U2LEE",
            "1760000000.3",
            "in_channel",
            "lee has acknowledged",
        ),
    ] {
        let sent = fixture.click_and_wait(user, "picket_acknowledge", ts).await;
        assert_eq!(sent.body["response_type"], readers, "{sent:?}");
        assert!(sent.body.to_string().contains(text), "{sent:?}");
    }
    let incident = IncidentRef {
        id: page.incident,
        service: page.workload,
        agent: AgentKind::SecOps,
    };
    let sent = fixture
        .ledger
        .commands()
        .into_iter()
        .map(|(.., command)| command);
    assert_eq!(
        Vec::from_iter(sent),
        vec![Command::from(SteeringStep::Acknowledge { incident }); 2]
    );
}
