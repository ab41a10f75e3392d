//! Tests button clicks over real HTTP: permissions, repeated clicks, and the
//! responses that people see.

mod acknowledge;
mod coordinator;
mod rejections;
mod warnings;

use super::clicks::{
    APPROVE, DENY, SIGNING_SECRET, click, click_payload, encode_as_form, post_signed, response_path,
};
use super::entries::{
    START_TIME, dashboard_links, entry_awaiting_approval, entry_in, fixed_clock, manual_clock,
};
use super::message::{BUTTON_KEY, slack_body};
use super::mock::{
    SHORT_BACKOFF, WAIT_TIMEOUT, http_with_short_backoff, local_client, mock_channels,
};
use super::slack_shape::{assert_says, check_body, find_button_value};
use picket_chatops::answers::silence::AlertSilencer;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::MessageKind;
use picket_chatops::bridge::entry_cache::EntryCache;
use picket_chatops::people::{ChatRole, PeopleDirectory, PersonName, SlackUser};
use picket_chatops::routing::surroundings::Surroundings;
use picket_chatops::slack::client::{SlackClient, SlackTransport};
use picket_chatops::slack::interaction::AllowedSource;
use picket_chatops::slack::press::{ButtonClickHandler, ButtonClickLimiter};
use picket_chatops::slack::response_url::ResponseOrigin;
use picket_chatops::slack::routes::{RequestLimits, router};
use picket_core::coordination::{Command, LedgerEntry};
use picket_core::ledger::EntryState;
use picket_core::secret::Secret;
use picket_core::time::Timestamp;
use picket_test_kit::ScriptedCoordinator;
use picket_test_kit::http::HttpMock;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// A server for button clicks with a scripted ledger and a mock of Slack.
struct Buttons {
    ledger: ScriptedCoordinator,
    slack: HttpMock,
    entry: LedgerEntry,
    address: SocketAddr,
    now: Arc<AtomicI64>,
    entry_cache: Arc<EntryCache>,
    surroundings: watch::Sender<Surroundings>,
    /// The message whose buttons are clicked.
    message: Value,
}

impl Buttons {
    async fn new() -> Self {
        Self::with(|_, _| ()).await
    }

    async fn with(configure: impl FnOnce(&mut ButtonClickHandler, &mut RequestLimits)) -> Self {
        let (ledger, slack) = (ScriptedCoordinator::default(), mock_channels().await);
        let entry = entry_awaiting_approval("act-7");
        ledger.set_stop(false, 4);
        ledger.put(entry.clone());
        let entry_cache = Arc::new(EntryCache::default());
        entry_cache.record(&entry);
        let (clock, now) = manual_clock();
        let person = |id: &str, name: &str, role| {
            let user = SlackUser::new(id).unwrap();
            (user, PersonName::new(name).unwrap(), role)
        };
        let clients = ["kim", "lee"].map(|name| (name.to_owned(), ledger.as_person(name)));
        let webhook = SlackTransport::webhook(&Secret::new(slack.url("/hook"))).unwrap();
        let no_file = "/nonexistent/silences.json".into();
        let silences = AlertSilencer::open(no_file, Default::default(), fixed_clock());
        let surroundings = watch::Sender::new(Surroundings::default());
        let mut handler = ButtonClickHandler {
            surroundings: surroundings.subscribe(),
            signing: Secret::new(SIGNING_SECRET),
            key: BUTTON_KEY.clone(),
            directory: PeopleDirectory::new([
                person("U1KIM", "kim", ChatRole::Approver),
                person("U2LEE", "lee", ChatRole::Approver),
                person("U3VIEW", "ann", ChatRole::Viewer),
                person("U4NOCERT", "bob", ChatRole::Approver),
            ]),
            approver: ClientsByPerson::new(clients),
            client: Arc::new(SlackClient::new(http_with_short_backoff(), webhook)),
            entry_cache: entry_cache.clone(),
            expected: AllowedSource {
                team: Some("T1AB".into()),
                app: Some("A1AB".into()),
                origin: ResponseOrigin::new(&slack.url("")).unwrap(),
            },
            dashboard: dashboard_links(),
            clock: clock.clone(),
            wall: clock,
            has_routes: false,
            approve_deadline: WAIT_TIMEOUT,
            backoff: SHORT_BACKOFF,
            answered: Default::default(),
            presses: ButtonClickLimiter::new(64),
            silences: Arc::new(silences.unwrap()),
        };
        let mut limits = RequestLimits::default();
        configure(&mut handler, &mut limits);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = router(Arc::new(handler), limits);
        let service = router.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(axum::serve(listener, service).into_future());
        Self {
            message: slack_body(MessageKind::Ask, &entry),
            ledger,
            slack,
            entry,
            address,
            now,
            entry_cache,
            surroundings,
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::SeqCst))
    }

    fn state(&self) -> EntryState {
        self.ledger.entry("act-7").state
    }

    fn value_of(&self, action: &str) -> String {
        find_button_value(&self.message["blocks"], action).unwrap()
    }

    fn payload(&self, user: &str, action: &str) -> Value {
        click_payload(&self.slack, user, action, &self.value_of(action))
    }

    /// Returns the status, and does not wait for the response in Slack.
    async fn send(&self, payload: &Value) -> u16 {
        post_signed(self.address, &encode_as_form(payload), self.now()).await
    }

    async fn response_to(&self, payload: &Value) -> Value {
        self.slack.nth_body(&response_path(payload), 1).await
    }

    /// Clicks a button, and returns the response in Slack.
    async fn click(&self, user: &str, action: &str) -> Value {
        let payload = self.payload(user, action);
        click(self.address, &self.slack, &payload, self.now()).await
    }
}

#[track_caller]
fn assert_ephemeral(response: &Value, text: &str) {
    assert_eq!(response["response_type"], "ephemeral", "{response}");
    assert_eq!(response["replace_original"], false);
    assert_says(&response["text"], &[text]);
}

#[tokio::test]
async fn approves_as_mapped_person_and_removes_buttons() {
    let buttons = Buttons::new().await;
    let response = buttons.click("U1KIM", APPROVE).await;
    let commands = buttons.ledger.commands();
    let [(who, _, command)] = commands.as_slice() else {
        panic!("{commands:?}")
    };
    let approve = Command::Approve {
        entry: "act-7".into(),
        digest: buttons.entry.digest.clone(),
        stop_epoch: 4,
    };
    assert_eq!((who.as_str(), command), ("kim", &approve));
    let approved_by = buttons.ledger.entry("act-7").approved_by;
    assert_eq!(approved_by.unwrap(), "human:kim");
    assert_eq!(response["replace_original"], true);
    check_body(&response);
    assert_eq!(find_button_value(&response["blocks"], APPROVE), None);
    assert_says(&response, &["Approved: restart east/shop/cart", "chat:kim"]);
}

#[tokio::test]
async fn denies_as_mapped_person() {
    let buttons = Buttons::new().await;
    let response = buttons.click("U2LEE", DENY).await;
    assert_eq!(buttons.state(), EntryState::Denied);
    assert!(
        matches!(&buttons.ledger.commands()[0], (who, _, Command::Deny { entry, why }) if who == "lee" && entry.as_str() == "act-7" && why.contains("Slack"))
    );
    assert_says(&response, &["Denied by\nchat:lee"]);
}

#[tokio::test]
async fn second_click_names_first_approver() {
    let buttons = Buttons::new().await;
    buttons.click("U1KIM", APPROVE).await;
    for (user, action) in [("U2LEE", DENY), ("U1KIM", APPROVE)] {
        let response = buttons.click(user, action).await;
        assert_ephemeral(&response, "Already decided by kim: approved");
    }
    assert_eq!(buttons.ledger.commands().len(), 1);
    assert_eq!(buttons.state(), EntryState::Approved);
}

#[tokio::test]
async fn keeps_buttons_for_second_approver() {
    let buttons = Buttons::new().await;
    buttons.ledger.lock().needs_two_approvers = true;
    let response = buttons.click("U1KIM", APPROVE).await;
    assert_ephemeral(&response, "One more approval is needed");
    assert_eq!(buttons.state(), EntryState::AwaitingApproval);
    buttons.click("U2LEE", APPROVE).await;
    let entry = buttons.ledger.entry("act-7");
    assert_eq!(entry.state, EntryState::Approved);
    assert_eq!(entry.first_approved_by.unwrap(), "human:kim");
    assert_eq!(entry.approved_by.unwrap(), "human:lee");
}

#[tokio::test]
async fn deduplicates_deliveries() {
    let buttons = Buttons::new().await;
    let payload = buttons.payload("U1KIM", APPROVE);
    buttons.ledger.set_commands_blocked(true);
    for _ in 0..3 {
        assert_eq!(buttons.send(&payload).await, 200);
    }
    buttons.ledger.set_commands_blocked(false);
    buttons.response_to(&payload).await;
    // After another click has been handled, the repeated deliveries must have been handled too.
    buttons.click("U2LEE", APPROVE).await;
    assert_eq!(buttons.ledger.commands().len(), 1);
    assert_eq!(buttons.slack.count(&response_path(&payload)).await, 1);
}

#[tokio::test]
async fn names_person_who_decided_elsewhere() {
    let buttons = Buttons::new().await;
    let mut approved = entry_in("act-7", EntryState::Approved);
    approved.approved_by = Some("human:max".into());
    buttons.ledger.put(approved.clone());
    // The bridge does not know the new state yet, so the response contains
    // the coordinator's message.
    let response = buttons.click("U1KIM", APPROVE).await;
    assert_ephemeral(&response, "act-7 is Approved, not AwaitingApproval");
    buttons.entry_cache.record(&approved);
    let response = buttons.click("U2LEE", DENY).await;
    assert_ephemeral(&response, "Already decided by human:max: approved");
}

#[tokio::test]
async fn handles_click_for_uncached_entry() {
    let mut buttons = Buttons::new().await;
    let unknown = entry_awaiting_approval("act-8");
    buttons.message = slack_body(MessageKind::Ask, &unknown);
    buttons.ledger.put(unknown);
    let response = buttons.click("U1KIM", APPROVE).await;
    check_body(&response);
    assert_says(&response, &["Approved: act-8"]);
}

#[tokio::test]
async fn acknowledges_link_button_and_serves_health() {
    let buttons = Buttons::new().await;
    let mut payload = buttons.payload("U3VIEW", APPROVE);
    payload["actions"][0]["action_id"] = json!("picket_open");
    assert_eq!(buttons.send(&payload).await, 200);
    let get = async |path: &str| {
        let url = format!("http://{}{path}", buttons.address);
        local_client().get(url).send().await.unwrap()
    };
    let health = get("/healthz").await;
    assert_eq!(health.status(), 200);
    assert_eq!(health.text().await.unwrap(), "ok\n");
    assert_eq!(get("/slack/interactions").await.status(), 405);
    assert!(buttons.ledger.commands().is_empty());
}
