//! Tests the button that silences alerts, from the diagnosis to the Alertmanager: the service as it
//! runs in production, a mock of Slack and a real Alertmanager.

use super::answers::{AlertmanagerProcess, incident_from_alert, service_for_alert};
use super::mock::{MockServer, RecordedRequest, WAIT_TIMEOUT};
use super::slack_shape::{all_text, check_body, find_button_value};
use picket_adapters::clock::wall_clock;
use picket_adapters::in_memory::InMemoryBus;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::answers::settings::SilenceSettings;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::people::ChatRole;
use picket_chatops::retry::RetryLimits;
use picket_chatops::service::{AlertReplyContext, ChatOps, ServiceClocks};
use picket_chatops::settings::{ChatOpsSettings, PersonSettings};
use picket_chatops::slack::signature::sign;
use picket_core::ids::Principal;
use picket_core::ports::Bus as _;
use picket_core::secret::Secret;
use picket_test_kit::ScriptedCoordinator;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

const SIGNING_SECRET: &str = "8f742231b10e8888abcd99yyyzzz85a5";

/// Refuses all signatures, because this test confirms nothing on the command line.
fn reject_signature(_: &[u8], _: &str) -> Result<Principal, String> {
    Err("unknown signer".to_owned())
}

/// Clicks the button as Slack reports it, and returns what the person then sees.
async fn click_button(
    address: SocketAddr,
    slack: &MockServer,
    user: &str,
    value: &str,
    ts: &str,
) -> RecordedRequest {
    let payload = json!({
        "type": "block_actions", "api_app_id": "A1AB", "trigger_id": "1.2.3", "team": { "id": "T1AB", "domain": "ops" },
        "user": { "id": user, "username": "someone", "team_id": "T1AB" }, "channel": { "id": "C1AB", "name": "ops" },
        "response_url": slack.url(&format!("/respond/{ts}")),
        "actions": [{ "type": "button", "action_id": "picket_silence", "block_id": "b", "value": value, "action_ts": ts }],
    });
    let body = form_urlencoded::Serializer::new(String::new())
        .append_pair("payload", &payload.to_string())
        .finish()
        .into_bytes();
    let timestamp = (wall_clock().0 / 1000).to_string();
    let signature = sign(&Secret::new(SIGNING_SECRET), &timestamp, &body);
    let request = reqwest::Client::new().post(format!("http://{address}/slack/interactions"));
    let request = request
        .header("content-type", "application/x-www-form-urlencoded")
        .header("x-slack-request-timestamp", timestamp);
    let answer = request
        .header("x-slack-signature", signature)
        .timeout(WAIT_TIMEOUT)
        .body(body)
        .send()
        .await
        .unwrap();
    assert_eq!(answer.status().as_u16(), 200);
    slack
        .wait_for_requests(&format!("/respond/{ts}"), 1)
        .await
        .remove(0)
}

#[tokio::test]
#[ignore = "needs alertmanager"]
async fn button_silences_alerts() {
    picket_tls::install();
    let (server, slack, bus, folder) = (
        AlertmanagerProcess::start().await,
        MockServer::start().await,
        InMemoryBus::default(),
        tempfile::tempdir().unwrap(),
    );
    server.fire_alerts(&["cart-1", "search-1"]).await;
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let mut settings = ChatOpsSettings::default();
    settings.slack.bot_token_file = file("bot-token", "xoxb-1");
    settings.slack.signing_secret_file = file("signing-secret", SIGNING_SECRET);
    (settings.slack.channel, settings.slack.listen) = ("C1AB".into(), "127.0.0.1:0".into());
    (settings.slack.api_url, settings.slack.response_origin) = (slack.url("/api/"), slack.url(""));
    let person = |slack: &str, person: &str, role| PersonSettings {
        slack: slack.into(),
        person: person.into(),
        role,
    };
    settings.slack.people = vec![
        person("U1KIM", "kim", ChatRole::Approver),
        person("U3VIEW", "ann", ChatRole::Viewer),
    ];
    settings.answers.silences = vec![SilenceSettings {
        cluster: "main".into(),
        url: server.url(""),
        minutes: 30,
        ..SilenceSettings::default()
    }];

    let ledger = ScriptedCoordinator::default();
    let clocks = ServiceClocks {
        run: Arc::new(wall_clock),
        wall: Arc::new(wall_clock),
    };
    let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
    let chat = ChatOps::start(&settings, &folder.path().join("state"), approver, clocks)
        .await
        .unwrap();
    let address = chat.address().unwrap();
    let pace = NotifierIntervals {
        poll_interval: Duration::from_millis(10),
        settle: Duration::from_millis(20),
        failures: RetryLimits {
            base_ms: 10,
            cap_ms: 50,
            attempts: 100,
        },
    };
    let chat = chat.with_alert_replies(AlertReplyContext {
        bus: bus.clone(),
        service_of: Arc::new(service_for_alert),
        signer_of: Arc::new(reject_signature),
        pace,
    });
    let running = tokio::spawn(chat.run(ledger.clone(), std::future::pending()));

    bus.put(
        "incident.inc-1",
        serde_json::to_vec(&incident_from_alert("bad_deployment")).unwrap(),
    )
    .await
    .unwrap();
    let question = slack
        .wait_for_requests("/api/chat.postMessage", 1)
        .await
        .remove(0);
    check_body(&question.body);
    assert!(
        all_text(&question.body).contains("Silence 1 alert of main/shop/cart for 30 min"),
        "{question:?}"
    );
    let value = find_button_value(&question.body["blocks"], "picket_silence").unwrap();

    let refused = click_button(address, &slack, "U3VIEW", &value, "1760000000.000101").await;
    assert!(
        all_text(&refused.body).contains("ann cannot approve or deny"),
        "{refused:?}"
    );
    let forged = click_button(
        address,
        &slack,
        "U1KIM",
        &value.replace("inc-1", "inc-2"),
        "1760000000.000102",
    )
    .await;
    assert!(all_text(&forged.body).contains("was altered"), "{forged:?}");
    assert_eq!(server.get("/api/v2/silences").await.unwrap(), json!([]));

    let answer = click_button(address, &slack, "U1KIM", &value, "1760000000.000103").await;
    check_body(&answer.body);
    assert_eq!(
        (
            &answer.body["replace_original"],
            find_button_value(&answer.body["blocks"], "picket_silence")
        ),
        (&json!(true), None)
    );
    assert!(all_text(&answer.body).contains("chat:kim"), "{answer:?}");
    let silences = server.get("/api/v2/silences").await.unwrap();
    assert_eq!(
        (
            silences.as_array().unwrap().len(),
            &silences[0]["createdBy"]
        ),
        (1, &json!("chat:kim")),
        "{silences}"
    );
    let alerts = server.get("/api/v2/alerts").await.unwrap();
    let silenced = |alert: &Value| !alert["status"]["silencedBy"].as_array().unwrap().is_empty();
    let pods: Vec<_> = alerts
        .as_array()
        .unwrap()
        .iter()
        .filter(|alert| silenced(alert))
        .map(|alert| &alert["labels"]["pod"])
        .collect();
    assert_eq!(pods, ["cart-1"]);
    let late = click_button(address, &slack, "U1KIM", &value, "1760000000.000104").await;
    assert!(
        all_text(&late.body).contains("chat:kim has already confirmed this silence"),
        "{late:?}"
    );
    assert!(!running.is_finished());
    running.abort();
}
