//! Tests button clicks over real HTTP: permissions, repeated clicks, and the
//! responses that people see.

mod acknowledge;
mod coordinator;
mod rejections;
mod warnings;

use super::entries::{APPROVAL_TTL_MS, START_TIME, entry_awaiting_approval};
use super::mock::{MockServer, RecordedRequest, WAIT_TIMEOUT, http_with_short_backoff};
use super::slack_shape::{all_text, check_body, find_button_value};
use picket_chatops::answers::silence::AlertSilencer;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::bridge::entry_cache::EntryCache;
use picket_chatops::dashboard_link::DashboardLinks;
use picket_chatops::people::{ChatRole, PeopleDirectory, PersonName, SlackUser};
use picket_chatops::retry::RetryLimits;
use picket_chatops::routing::surroundings::Surroundings;
use picket_chatops::slack::button::ButtonKey;
use picket_chatops::slack::client::{SlackClient, SlackTransport};
use picket_chatops::slack::interaction::AllowedSource;
use picket_chatops::slack::message::{MessageContext, entry_message};
use picket_chatops::slack::press::{ButtonClickHandler, ButtonClickLimiter};
use picket_chatops::slack::press_log::ButtonClickLog;
use picket_chatops::slack::response_url::ResponseOrigin;
use picket_chatops::slack::routes::{RequestLimits, router};
use picket_chatops::slack::signature::sign;
use picket_core::action::Digest;
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ids::EntryId;
use picket_core::ledger::EntryState;
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_test_kit::ScriptedCoordinator;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

const SIGNING_SECRET: &str = "8f742231b10e8888abcd99yyyzzz85a5";

fn empty_silences() -> Arc<AlertSilencer> {
    let clock: picket_core::time::Clock = Arc::new(|| START_TIME);
    Arc::new(
        AlertSilencer::open("/nonexistent/silences.json".into(), BTreeMap::new(), clock).unwrap(),
    )
}

/// A server for button clicks with a scripted ledger and a mock of Slack.
pub struct ButtonServerFixture {
    pub ledger: ScriptedCoordinator,
    pub slack: MockServer,
    pub entry: LedgerEntry,
    address: SocketAddr,
    now: Arc<AtomicI64>,
    entry_cache: Arc<EntryCache>,
    surroundings: watch::Sender<Surroundings>,
    blocks: Value,
    http: reqwest::Client,
}

impl ButtonServerFixture {
    async fn new() -> Self {
        Self::with_limits(RequestLimits::default(), 64, Duration::from_secs(20)).await
    }

    async fn with_limits(bounds: RequestLimits, presses: u32, approve_deadline: Duration) -> Self {
        let (ledger, slack, entry) = (
            ScriptedCoordinator::default(),
            MockServer::start().await,
            entry_awaiting_approval("act-7"),
        );
        ledger.set_stop(false, 4);
        ledger.put(entry.clone());
        let entry_cache = Arc::new(EntryCache::default());
        entry_cache.record(&entry);
        let now = Arc::new(AtomicI64::new(START_TIME.0));
        let clock: picket_core::time::Clock = {
            let now = now.clone();
            Arc::new(move || Timestamp(now.load(Ordering::SeqCst)))
        };
        let key = ButtonKey::new(&[9; 32]);
        let person = |id: &str, name: &str, role| {
            (
                SlackUser::new(id).unwrap(),
                PersonName::new(name).unwrap(),
                role,
            )
        };
        let client = SlackClient::new(
            http_with_short_backoff(),
            SlackTransport::webhook(&Secret::new(slack.url("/hook"))).unwrap(),
        );
        let surroundings = watch::Sender::new(Surroundings::default());
        let handler = ButtonClickHandler {
            surroundings: surroundings.subscribe(),
            signing: Secret::new(SIGNING_SECRET),
            key: key.clone(),
            directory: PeopleDirectory::new([
                person("U1KIM", "kim", ChatRole::Approver),
                person("U2LEE", "lee", ChatRole::Approver),
                person("U3VIEW", "ann", ChatRole::Viewer),
                person("U4NOCERT", "bob", ChatRole::Approver),
            ]),
            approver: ClientsByPerson::new(
                ["kim", "lee"].map(|name| (name.to_owned(), ledger.as_person(name))),
            ),
            client: Arc::new(client),
            entry_cache: entry_cache.clone(),
            expected: AllowedSource {
                team: Some("T1AB".into()),
                app: Some("A1AB".into()),
                origin: ResponseOrigin::new(&slack.url("")).unwrap(),
            },
            dashboard: DashboardLinks::new("https://picket.example").unwrap(),
            clock: clock.clone(),
            wall: clock,
            has_routes: false,
            approve_deadline,
            backoff: RetryLimits {
                base_ms: 5,
                cap_ms: 20,
                attempts: 3,
            },
            answered: ButtonClickLog::default().into(),
            presses: ButtonClickLimiter::new(presses),
            silences: empty_silences(),
        };
        let dashboard = DashboardLinks::default();
        let context = MessageContext {
            key: Some(&key),
            dashboard: &dashboard,
            stop_epoch: 4,
            now: START_TIME,
        };
        let blocks = json!(entry_message(MessageKind::Ask, &entry, context).blocks);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let service =
            router(Arc::new(handler), bounds).into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, service).await.unwrap() });
        Self {
            ledger,
            slack,
            entry,
            address,
            now,
            entry_cache,
            surroundings,
            blocks,
            http: reqwest::Client::new(),
        }
    }

    fn button_value(&self, action: &str) -> String {
        find_button_value(&self.blocks, action).unwrap()
    }

    fn payload(&self, user: &str, action: &str, ts: &str) -> Value {
        json!({
            "type": "block_actions", "api_app_id": "A1AB", "trigger_id": "1.2.3", "team": { "id": "T1AB", "domain": "ops" },
            "user": { "id": user, "username": "someone", "team_id": "T1AB" }, "channel": { "id": "C1AB", "name": "ops" },
            "response_url": self.slack.url(&format!("/respond/{ts}")),
            "actions": [{ "type": "button", "action_id": action, "block_id": "b", "value": self.button_value(action), "action_ts": ts }],
        })
    }

    fn timestamp(&self) -> String {
        (self.now.load(Ordering::SeqCst) / 1000).to_string()
    }

    async fn send_interaction(&self, body: Vec<u8>, timestamp: &str, signature: &str) -> u16 {
        let url = format!("http://{}/slack/interactions", self.address);
        let request = self
            .http
            .post(url)
            .header("content-type", "application/x-www-form-urlencoded");
        let request = request
            .header("x-slack-request-timestamp", timestamp)
            .header("x-slack-signature", signature);
        request
            .timeout(WAIT_TIMEOUT)
            .body(body)
            .send()
            .await
            .unwrap()
            .status()
            .as_u16()
    }

    /// Sends a handwritten request, with the rest of its headers and a possibly incomplete body.
    async fn send_raw(&self, head: &str, body: &[u8]) -> u16 {
        let mut socket = tokio::net::TcpStream::connect(self.address).await.unwrap();
        let request = [
            b"POST /slack/interactions HTTP/1.1\r\nhost: a\r\n",
            head.as_bytes(),
            body,
        ]
        .concat();
        socket.write_all(&request).await.unwrap();
        let mut answer = [0_u8; 64];
        let read = tokio::time::timeout(WAIT_TIMEOUT, socket.read(&mut answer))
            .await
            .unwrap()
            .unwrap();
        String::from_utf8_lossy(&answer[..read])
            .split(' ')
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    }

    async fn send_button_click(&self, payload: &Value) -> u16 {
        let (body, timestamp) = (encode_as_form(payload), self.timestamp());
        let signature = sign(&Secret::new(SIGNING_SECRET), &timestamp, &body);
        self.send_interaction(body, &timestamp, &signature).await
    }

    /// Clicks a button and waits for the response.
    async fn click_and_wait(&self, user: &str, action: &str, ts: &str) -> RecordedRequest {
        assert_eq!(
            self.send_button_click(&self.payload(user, action, ts))
                .await,
            200
        );
        self.wait_for_response(ts).await
    }

    async fn wait_for_response(&self, ts: &str) -> RecordedRequest {
        self.slack
            .wait_for_requests(&format!("/respond/{ts}"), 1)
            .await
            .remove(0)
    }
}

fn encode_as_form(payload: &Value) -> Vec<u8> {
    form_urlencoded::Serializer::new(String::new())
        .append_pair("payload", &payload.to_string())
        .finish()
        .into_bytes()
}

fn assert_ephemeral(sent: &RecordedRequest, needed: &str) {
    assert_eq!(
        (&sent.body["response_type"], &sent.body["replace_original"]),
        (&json!("ephemeral"), &json!(false)),
        "{sent:?}"
    );
    assert!(
        sent.body["text"].as_str().unwrap().contains(needed),
        "`{needed}` is not in {}",
        sent.body["text"]
    );
}

#[tokio::test]
async fn approves_as_mapped_person_and_removes_buttons() {
    let fixture = ButtonServerFixture::new().await;
    let sent = fixture
        .click_and_wait("U1KIM", "picket_approve", "1760000000.000100")
        .await;
    let commands = fixture.ledger.commands();
    let [(who, _, command)] = commands.as_slice() else {
        panic!("{commands:?}")
    };
    let approve = Command::Approve {
        entry: "act-7".into(),
        digest: fixture.entry.digest.clone(),
        stop_epoch: 4,
    };
    assert_eq!((who.as_str(), command), ("kim", &approve));
    assert_eq!(
        fixture.ledger.entry("act-7").approved_by.as_deref(),
        Some("human:kim")
    );
    assert_eq!(sent.body["replace_original"], true);
    check_body(&sent.body);
    assert_eq!(
        find_button_value(&sent.body["blocks"], "picket_approve"),
        None
    );
    let text = all_text(&sent.body);
    assert!(
        text.contains("Approved: restart east/shop/cart") && text.contains("chat:kim"),
        "{text}"
    );
}

#[tokio::test]
async fn denies_as_mapped_person() {
    let fixture = ButtonServerFixture::new().await;
    let sent = fixture
        .click_and_wait("U2LEE", "picket_deny", "1760000000.000100")
        .await;
    assert_eq!(fixture.ledger.entry("act-7").state, EntryState::Denied);
    assert!(
        matches!(&fixture.ledger.commands()[0], (who, _, Command::Deny { entry, why }) if who == "lee" && entry.as_str() == "act-7" && why.contains("Slack"))
    );
    assert!(
        all_text(&sent.body).contains("Denied by\nchat:lee"),
        "{sent:?}"
    );
}

#[tokio::test]
async fn second_click_names_first_approver() {
    let fixture = ButtonServerFixture::new().await;
    fixture
        .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
        .await;
    assert_ephemeral(
        &fixture
            .click_and_wait("U2LEE", "picket_deny", "1760000000.000102")
            .await,
        "Already decided by kim: approved",
    );
    assert_ephemeral(
        &fixture
            .click_and_wait("U1KIM", "picket_approve", "1760000000.000103")
            .await,
        "Already decided by kim: approved",
    );
    assert_eq!(fixture.ledger.commands().len(), 1);
    assert_eq!(fixture.ledger.entry("act-7").state, EntryState::Approved);
}

#[tokio::test]
async fn keeps_buttons_for_second_approver() {
    let fixture = ButtonServerFixture::new().await;
    fixture.ledger.lock().needs_two_approvers = true;
    assert_ephemeral(
        &fixture
            .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
            .await,
        "One more approval is needed",
    );
    assert_eq!(
        fixture.ledger.entry("act-7").state,
        EntryState::AwaitingApproval
    );
    fixture
        .click_and_wait("U2LEE", "picket_approve", "1760000000.000102")
        .await;
    let entry = fixture.ledger.entry("act-7");
    assert_eq!(
        (entry.state, entry.first_approved_by.as_deref()),
        (EntryState::Approved, Some("human:kim"))
    );
    assert_eq!(entry.approved_by.as_deref(), Some("human:lee"));
}

#[tokio::test]
async fn deduplicates_deliveries() {
    let fixture = ButtonServerFixture::new().await;
    let payload = fixture.payload("U1KIM", "picket_approve", "1760000000.000101");
    fixture.ledger.set_commands_blocked(true);
    for _ in 0..3 {
        assert_eq!(fixture.send_button_click(&payload).await, 200);
    }
    fixture.ledger.set_commands_blocked(false);
    fixture.wait_for_response("1760000000.000101").await;
    // After another click has been handled, the repeated deliveries must have been handled too.
    fixture
        .click_and_wait("U2LEE", "picket_approve", "1760000000.000102")
        .await;
    assert_eq!(fixture.ledger.commands().len(), 1);
    assert_eq!(
        fixture
            .slack
            .requests_to("/respond/1760000000.000101")
            .len(),
        1
    );
}

#[tokio::test]
async fn names_person_who_decided_elsewhere() {
    let fixture = ButtonServerFixture::new().await;
    fixture.ledger.put(LedgerEntry {
        approved_by: Some("human:max".into()),
        ..super::entries::move_to(fixture.entry.clone(), EntryState::Approved)
    });
    // The bridge does not know the new state yet, so the response contains
    // the coordinator's message.
    assert_ephemeral(
        &fixture
            .click_and_wait("U1KIM", "picket_approve", "1760000000.000101")
            .await,
        "act-7 is Approved, not AwaitingApproval",
    );
    fixture.entry_cache.record(&fixture.ledger.entry("act-7"));
    assert_ephemeral(
        &fixture
            .click_and_wait("U2LEE", "picket_deny", "1760000000.000102")
            .await,
        "Already decided by human:max: approved",
    );
}

#[tokio::test]
async fn handles_click_for_uncached_entry() {
    let fixture = ButtonServerFixture::new().await;
    let unknown = LedgerEntry {
        id: EntryId::from("act-8"),
        ..fixture.entry.clone()
    };
    fixture.ledger.put(unknown.clone());
    let (key, dashboard) = (ButtonKey::new(&[9; 32]), DashboardLinks::default());
    let blocks = json!(
        entry_message(
            MessageKind::Ask,
            &unknown,
            MessageContext {
                key: Some(&key),
                dashboard: &dashboard,
                stop_epoch: 4,
                now: START_TIME
            }
        )
        .blocks
    );
    let mut payload = fixture.payload("U1KIM", "picket_approve", "1760000000.000101");
    payload["actions"][0]["value"] = json!(find_button_value(&blocks, "picket_approve").unwrap());
    assert_eq!(fixture.send_button_click(&payload).await, 200);
    let sent = fixture.wait_for_response("1760000000.000101").await;
    check_body(&sent.body);
    assert!(all_text(&sent.body).contains("Approved: act-8"), "{sent:?}");
}

#[tokio::test]
async fn acknowledges_link_button_and_serves_health() {
    let fixture = ButtonServerFixture::new().await;
    let mut payload = fixture.payload("U3VIEW", "picket_approve", "1760000000.000101");
    payload["actions"][0]["action_id"] = json!("picket_open");
    assert_eq!(fixture.send_button_click(&payload).await, 200);
    let health = fixture
        .http
        .get(format!("http://{}/healthz", fixture.address))
        .send()
        .await
        .unwrap();
    assert_eq!(
        (
            health.status().as_u16(),
            health.text().await.unwrap().as_str()
        ),
        (200, "ok\n")
    );
    let got = fixture
        .http
        .get(format!("http://{}/slack/interactions", fixture.address))
        .send()
        .await
        .unwrap();
    assert_eq!(got.status().as_u16(), 405);
    assert!(fixture.ledger.commands().is_empty());
}
