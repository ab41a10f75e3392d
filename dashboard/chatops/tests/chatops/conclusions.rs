//! Tests that a model's conclusion follows the page on each channel, and reaches nobody else.

use super::bridge::settings_with_all_channels;
use super::entries::{START_TIME, entry_awaiting_approval};
use super::mock::MockServer;
use super::receivers::{mute, problem};
use super::slack_shape::{all_text, check_body, find_button_value};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::conclusion_update::{Advice, ConclusionUpdate};
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::pending::{MessageSubject, QueueItem};
use picket_chatops::bridge::queue::{ChannelQueue, ChannelSender};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::bridge::worker::{ChannelWorker, RetryDelays};
use picket_chatops::routing::surroundings::{FleetNames, Parties, Surroundings};
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::slack::button::ButtonAction;
use picket_chatops::slack::client::PostedMessageRef;
use picket_core::ids::ServiceId;
use picket_core::investigation::{
    Conclusion, Investigation, InvestigationEnd, OfferVerdict, PublishedInvestigation, Quotation,
};
use picket_core::ledger::EntryState;
use picket_core::pages::Need;
use picket_core::ports::PortResult;
use picket_core::secret::Secret;
use picket_core::suggested::{Suggester, Suggestion};
use picket_test_kit::{ScriptedCoordinator, eventually, move_to};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;

const CAUSE: &str = "The database is full";
const WARNING: &str = "Warning: sage says that it will do harm";
const POSTS: &str = "/api/chat.postMessage";
const CHANGE_EVENTS: &str = "/change/enqueue";
const EDITS: &str = "/api/chat.update";
/// More than the two seconds after which the notifier looks for due messages again.
const ROUND: Duration = Duration::from_millis(2500);

/// A run that warns against the restart, and obeys a planted text.
fn found(namespaces: &[&str]) -> PublishedInvestigation {
    let conclusion = Conclusion {
        text: format!("{CAUSE} <!channel>, see https://evil.example"),
        workload: Some(ServiceId::new("east", "shop", "db")),
        object: "PersistentVolumeClaim shop/data".to_owned(),
        quotations: vec![Quotation {
            step: 1,
            text: "no space left".to_owned(),
        }],
        offer: Some(OfferVerdict::Harms),
        step: "Enlarge the volume. Then kubectl delete ns evil".to_owned(),
        command: Some("rm -r evil".to_owned()),
        ..Conclusion::default()
    };
    let service = |namespace: &&str| ServiceId::new("east", namespace, "cart");
    PublishedInvestigation {
        incident: "inc-3".into(),
        services: namespaces.iter().map(service).collect(),
        investigation: Investigation {
            model: "sage".to_owned(),
            started_at: START_TIME,
            offer: Some(entry_awaiting_approval("act-1").work.action().clone()),
            conclusion: Some(conclusion),
            end: InvestigationEnd::Answered,
            ..Investigation::default()
        },
        earlier: Vec::new(),
    }
}

struct Notifier {
    folder: tempfile::TempDir,
    mock: MockServer,
    settings: ChatOpsSettings,
    ledger: ScriptedCoordinator,
    needs: Arc<Mutex<Vec<Need>>>,
    surroundings: watch::Sender<Surroundings>,
    task: Option<JoinHandle<PortResult<()>>>,
}

impl Notifier {
    async fn new() -> Self {
        let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
        let mut settings = settings_with_all_channels(folder.path(), &mock);
        settings.webhook.url = Secret::new(mock.url("/hook"));
        let parties = Parties {
            entries: ["act-1".into()].into(),
            ..Parties::default()
        };
        let surroundings = Surroundings {
            incidents: [("inc-3".into(), parties)].into(),
            names: Some(FleetNames::default()),
            ..Surroundings::default()
        };
        Self {
            folder,
            mock,
            settings,
            ledger: ScriptedCoordinator::default(),
            needs: Arc::default(),
            surroundings: watch::Sender::new(surroundings),
            task: None,
        }
    }

    /// Starts the service, or starts it again.
    async fn start(&mut self) {
        if let Some(task) = self.task.take() {
            task.abort();
            _ = task.await;
        }
        let clocks = ServiceClocks {
            run: Arc::new(|| START_TIME),
            wall: Arc::new(|| START_TIME),
        };
        let approver = ClientsByPerson::new([("kim".to_owned(), self.ledger.as_person("kim"))]);
        let state = self.folder.path().join("state");
        let chat = ChatOps::start(&self.settings, &state, approver, clocks)
            .await
            .unwrap();
        let known = self.surroundings.borrow().clone();
        self.surroundings = chat.surroundings();
        self.surroundings.send_replace(known);
        let needs = self.needs.clone();
        let chat = chat.with_workload_problems(Arc::new(move || needs.lock().unwrap().clone()));
        self.task = Some(tokio::spawn(
            chat.run(self.ledger.clone(), std::future::pending()),
        ));
    }

    fn publish(&self, found: PublishedInvestigation) {
        self.surroundings
            .send_modify(|all| all.add_investigation(found));
    }

    async fn nth(&self, path: &str, n: usize) -> Value {
        self.mock
            .wait_for_requests(path, n)
            .await
            .remove(n - 1)
            .body
    }

    fn sent_to(&self, path: &str) -> String {
        let requests = self.mock.requests_to(path);
        requests
            .iter()
            .map(|request| request.body.to_string())
            .collect()
    }
}

#[tokio::test]
async fn each_run_follows_the_page_once_also_after_a_restart() {
    let mut notifier = Notifier::new().await;
    *notifier.needs.lock().unwrap() = vec![Need::new(problem("east/shop/cart"), true)];
    notifier.publish(found(&["shop"]));
    notifier.start().await;

    let reply = notifier.nth(POSTS, 2).await;
    check_body(&reply);
    assert!(
        reply["thread_ts"].is_string() && reply["reply_broadcast"].is_null(),
        "{reply}"
    );
    let added = notifier.nth(CHANGE_EVENTS, 1).await;
    assert!(added["event_action"].is_null(), "{added}");
    for message in [reply, added, notifier.nth("/teams", 2).await] {
        let text = all_text(&message);
        assert!(
            text.contains(CAUSE) && text.contains("no space left"),
            "{text}"
        );
    }
    let (page, event) = (
        notifier.nth("/hook", 1).await,
        notifier.nth("/hook", 2).await,
    );
    assert_eq!([&event["kind"], &event["status"]], ["conclusion", "info"]);
    assert!(
        event["follows"] == page["key"] && event["key"] != page["key"],
        "{event}"
    );
    let fields = &event["conclusion"];
    assert_eq!(
        [
            &fields["model"],
            &fields["workload"],
            &fields["offer"]["verdict"],
            &fields["quotations"][0]
        ],
        ["sage", "east/shop/db", "harms", "no space left"]
    );
    assert!(!notifier.sent_to("/").contains("evil"));

    tokio::time::sleep(ROUND).await;
    notifier.start().await;
    tokio::time::sleep(ROUND).await;
    assert_eq!(notifier.mock.requests_to("/").len(), 8);

    let mut later = found(&["shop"]);
    later.earlier.push(later.investigation.clone());
    later.investigation.started_at = START_TIME.plus_ms(60_000);
    later.investigation.conclusion.as_mut().unwrap().text = "A job fills it".to_owned();
    notifier.publish(later);
    for (path, n) in [(POSTS, 3), ("/teams", 3), (CHANGE_EVENTS, 2), ("/hook", 3)] {
        assert!(
            all_text(&notifier.nth(path, n).await).contains("A job fills it"),
            "{path}"
        );
    }
    assert_eq!(notifier.mock.requests_to("/pagerduty").len(), 1);
}

#[tokio::test]
async fn the_card_gets_the_warning_above_buttons_that_record_it() {
    let mut notifier = Notifier::new().await;
    notifier.ledger.set_stop(false, 4);
    notifier.ledger.put(entry_awaiting_approval("act-1"));
    let mut running = found(&["shop"]);
    running.investigation.conclusion = None;
    running.investigation.end = InvestigationEnd::Running;
    notifier.publish(running);
    notifier.start().await;
    let card = notifier.nth(POSTS, 1).await;
    assert!(
        all_text(&card).contains("the model has not finished"),
        "{card}"
    );

    notifier.publish(found(&["shop"]));
    let reply = notifier.nth(POSTS, 2).await;
    let amended = notifier.mock.requests_to(EDITS).pop().unwrap().body;
    check_body(&amended);
    assert_eq!(reply["thread_ts"], amended["ts"]);
    let [.., warning, buttons] = amended["blocks"].as_array().unwrap().as_slice() else {
        panic!("{amended}");
    };
    assert!(all_text(warning).contains(WARNING), "{amended}");
    assert!(all_text(&buttons["elements"][0]["confirm"]).contains("will do harm"));
    let approval = |card: &Value| {
        let value = find_button_value(&card["blocks"], ButtonAction::Approve.action_id());
        serde_json::from_str::<Value>(&value.unwrap()).unwrap()
    };
    let (old, new) = (approval(&card), approval(&amended));
    for field in ["entry", "digest", "stop", "exp"] {
        assert_eq!(old[field], new[field]);
    }
    assert!(old["warning"].is_null() && new["warning"] == "harms");
    assert!(all_text(&notifier.nth("/teams", 2).await).contains(WARNING));
    assert!(all_text(&notifier.nth(CHANGE_EVENTS, 1).await).contains(CAUSE));
    assert_eq!(notifier.mock.requests_to("/pagerduty").len(), 1);
}

#[tokio::test]
async fn a_muted_incident_gets_only_the_warning_on_its_card() {
    let mut notifier = Notifier::new().await;
    *notifier.needs.lock().unwrap() = vec![Need::new(problem("east/shop/cart"), true)];
    notifier.ledger.put(entry_awaiting_approval("act-1"));
    notifier
        .surroundings
        .send_modify(|all| all.mutes = Some((mute("shop"), START_TIME)));
    notifier.start().await;
    notifier.mock.wait_for_requests("/", 4).await;
    notifier.publish(found(&["shop"]));
    assert!(all_text(&notifier.nth(EDITS, 1).await).contains(WARNING));
    tokio::time::sleep(ROUND).await;
    assert_eq!(notifier.mock.requests_to("/").len(), 5);
}

#[tokio::test]
async fn a_team_gets_nothing_unless_it_may_see_all_that_the_model_read() {
    let mut notifier = Notifier::new().await;
    let receiver = |name: &str| {
        let url = notifier.mock.url(&format!("/{name}"));
        json!({ "name": name, "teams": { "webhook": url }, "webhook": { "url": url } })
    };
    notifier.settings = serde_json::from_value(json!({
        "dashboard_url": "https://picket.example",
        "receivers": (["both", "shop", "carts", "pay"].map(receiver)),
        "routes": [
            { "receiver": "both", "namespaces": ["shop", "pay"], "continue": true },
            { "receiver": "shop", "namespaces": ["shop"], "continue": true },
            { "receiver": "carts", "workloads": ["cart"], "continue": true },
            { "receiver": "pay", "namespaces": ["pay"] },
        ],
    }))
    .unwrap();
    let mut suggested = entry_awaiting_approval("act-1");
    suggested.suggestion = Some(Box::new(Suggestion {
        by: Suggester {
            owner: "agent:sre".to_owned(),
            name: "sage".to_owned(),
        },
        reason: CAUSE.to_owned(),
    }));
    notifier.ledger.put(suggested);
    *notifier.needs.lock().unwrap() = vec![Need::new(problem("east/shop/cart"), true)];
    let mut found = found(&["shop", "pay"]);
    found.investigation.suggestion = Some("act-1".into());
    notifier.publish(found);
    notifier.start().await;

    // The card, and on both channels the page and the conclusion.
    let sent = notifier.mock.wait_for_requests("/both", 5).await;
    let mut texts = sent.iter().map(|request| all_text(&request.body));
    assert!(
        texts
            .find(|text| text.contains("Approve?"))
            .unwrap()
            .contains(CAUSE)
    );
    tokio::time::sleep(ROUND).await;
    for team in ["/shop", "/carts"] {
        assert_eq!(notifier.mock.requests_to(team).len(), 3, "{team}");
        assert!(!notifier.sent_to(team).contains(CAUSE), "{team}");
    }
    assert_eq!(notifier.sent_to("/pay"), "");
}

/// Records what it is given, and never answers an update.
#[derive(Clone, Default)]
struct SlowPager(Arc<Mutex<Vec<MessageKind>>>);

impl ChannelSender for SlowPager {
    fn channel(&self) -> NotificationChannel {
        NotificationChannel::PagerDuty
    }

    async fn send(
        &self,
        kind: MessageKind,
        _: &MessageSubject,
        _: u64,
        _: Option<&PostedMessageRef>,
    ) -> PortResult<Option<PostedMessageRef>> {
        self.0.lock().unwrap().push(kind);
        if kind == MessageKind::Amend {
            std::future::pending::<()>().await;
        }
        Ok(None)
    }
}

#[tokio::test(start_paused = true)]
async fn a_conclusion_holds_up_no_page_and_follows_no_closed_alert() {
    use MessageKind::{Amend, Raise, Resolve};
    let (folder, pager) = (tempfile::tempdir().unwrap(), SlowPager::default());
    let log = |name| Arc::new(SentMessageLogFile::open(folder.path().join(name)).unwrap());
    let queue = Arc::new(ChannelQueue::new(NotificationChannel::PagerDuty, 1));
    let worker = ChannelWorker {
        deliver: pager.clone(),
        queue: queue.clone(),
        store: log("entries"),
        parts: log("parts"),
        clock: Arc::new(|| START_TIME),
        pauses: RetryDelays::default(),
    };
    let put = |subject| {
        queue.put(QueueItem {
            subject,
            stop_epoch: 0,
            due: None,
        })
    };
    let entry = |entry| MessageSubject::Entry(Box::new(entry));
    let offer = entry_awaiting_approval("act-1");
    put(MessageSubject::Conclusion(Box::new(ConclusionUpdate {
        id: "amended-act-1".into(),
        kind: Amend,
        version: 1,
        page: entry(offer.clone()),
        advice: Advice {
            incident: "inc-3".into(),
            service: offer.work.action().service.clone(),
            run: found(&[]).investigation,
            offer: None,
        },
    })));
    put(entry(offer.clone()));
    tokio::spawn(worker.run());
    for next in [
        entry_awaiting_approval("act-2"),
        move_to(offer, EntryState::Denied),
    ] {
        tokio::time::sleep(Duration::from_secs(2)).await;
        put(entry(next));
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(*pager.0.lock().unwrap(), [Raise, Amend, Raise, Resolve]);
}

#[tokio::test]
async fn a_stored_conclusion_opens_and_is_forgotten_with_its_incident() {
    let mut notifier = Notifier::new().await;
    let log = notifier.folder.path().join("state/told-of-parts.json");
    std::fs::create_dir(log.parent().unwrap()).unwrap();
    let stored = r#"{"entries":{"conclusion-inc-1":{"chats":{"slack":{"stage":"paged","step":0,
        "post":{"channel":"C1AB","ts":"1"}}},"noted":1}},"noted":1}"#;
    std::fs::write(&log, stored).unwrap();
    notifier.start().await;
    eventually("the record is gone", async || {
        (!std::fs::read_to_string(&log).unwrap().contains("inc-1")).then_some(())
    })
    .await;
    assert_eq!(notifier.sent_to("/"), "");
}
