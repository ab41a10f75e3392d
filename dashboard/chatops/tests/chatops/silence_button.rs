//! Tests the button that silences alerts, from the diagnosis to the Alertmanager: the service as it
//! runs in production, a mock of Slack and a real Alertmanager.

use super::answers::{
    AlertmanagerProcess, QUICK_PACE, incident_from_alert, publish, service_for_alert,
};
use super::clicks::{click, click_payload};
use super::mock::POSTS;
use super::notifier::{Setup, settings_from};
use super::slack_shape::{assert_says, check_body, find_button_value};
use picket_adapters::clock::wall_clock;
use picket_adapters::in_memory::InMemoryBus;
use picket_chatops::service::{AlertReplyContext, ChatOps};
use serde_json::json;
use std::sync::Arc;

const SILENCE: &str = "picket_silence";

#[tokio::test]
#[ignore = "needs alertmanager"]
async fn button_silences_alerts() {
    let server = AlertmanagerProcess::with_alerts().await;
    let mut setup = Setup::new().await;
    setup.clock = Arc::new(wall_clock);
    let (slack, bus) = (&setup.mock, InMemoryBus::default());
    let silences = json!([{ "cluster": "main", "url": server.url(""), "minutes": 30 }]);
    let mut settings = settings_from(json!({ "answers": { "silences": silences } }));
    settings.slack = setup.all_channels().slack;
    let context = AlertReplyContext {
        bus: bus.clone(),
        service_of: Arc::new(service_for_alert),
        signer_of: Arc::new(|_, _| Err("nothing is confirmed on the command line".to_owned())),
        pace: QUICK_PACE,
    };
    let add_replies = |chat: ChatOps| chat.with_alert_replies(context);
    let notifier = setup.start_with(&settings, add_replies).await;
    let address = notifier.address.unwrap();
    let press = async |user: &str, value: &str| {
        let payload = click_payload(slack, user, SILENCE, value);
        click(address, slack, &payload, wall_clock()).await
    };

    publish(&bus, &incident_from_alert("bad_deployment")).await;
    let question = slack.nth_body(POSTS, 1).await;
    check_body(&question);
    assert_says(&question, &["Silence 1 alert of main/shop/cart for 30 min"]);
    let value = find_button_value(&question["blocks"], SILENCE).unwrap();

    let refused = press("U3VIEW", &value).await;
    assert_says(&refused, &["ann cannot approve or deny"]);
    let forged = press("U1KIM", &value.replace("inc-1", "inc-2")).await;
    assert_says(&forged, &["was altered"]);
    assert_eq!(server.list("silences").await, json!([]));

    let answer = press("U1KIM", &value).await;
    check_body(&answer);
    assert_eq!(answer["replace_original"], true);
    assert_eq!(find_button_value(&answer["blocks"], SILENCE), None);
    assert_says(&answer, &["chat:kim"]);
    server.assert_only_cart_is_silenced("chat:kim").await;
    let late = press("U1KIM", &value).await;
    assert_says(&late, &["chat:kim has already confirmed this silence"]);
    notifier.stop().await;
}
