//! Tests that a model's conclusion follows the page on each channel, and reaches nobody else.

use super::entries::{START_TIME, entry_awaiting_approval, fixed_clock, subject_of};
use super::mock::{EDITS, POSTS};
use super::notifier::{Setup, settings_from};
use super::receivers::{mute, problem};
use super::slack_shape::{all_text, assert_says, check_body, find_button_value};
use picket_chatops::bridge::conclusion_update::{Advice, ConclusionUpdate};
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::pending::{MessageSubject, QueueItem};
use picket_chatops::bridge::queue::{ChannelQueue, ChannelSender};
use picket_chatops::bridge::sent_log::SentMessageLogFile;
use picket_chatops::bridge::worker::{ChannelWorker, RetryDelays};
use picket_chatops::routing::surroundings::Parties;
use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::slack::button::ButtonAction;
use picket_chatops::slack::client::PostedMessageRef;
use picket_core::ids::ServiceId;
use picket_core::investigation::{
    Conclusion, Investigation, InvestigationEnd, OfferVerdict, PublishedInvestigation, Quotation,
};
use picket_core::ledger::EntryState;
use picket_core::ports::PortResult;
use picket_core::secret::Secret;
use picket_core::suggested::{Suggester, Suggestion};
use picket_test_kit::http::HttpMock;
use picket_test_kit::{eventually, move_to};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const CAUSE: &str = "The database is full";
const WARNING: &str = "Warning: sage says that it will do harm";
const CHANGE_EVENTS: &str = "/change/enqueue";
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
        of_owner: None,
    }
}

/// Returns settings with every kind of channel, and a set-up that knows the incident.
async fn setup() -> (Setup, ChatOpsSettings) {
    let setup = Setup::new().await;
    let mut settings = setup.all_channels();
    settings.webhook.url = Secret::new(setup.mock.url("/hook"));
    let parties = Parties {
        entries: ["act-1".into()].into(),
        ..Parties::default()
    };
    setup.edit_surroundings(|all| {
        all.incidents = [("inc-3".into(), parties)].into();
    });
    (setup, settings)
}

fn publish(setup: &Setup, found: PublishedInvestigation) {
    setup.edit_surroundings(|all| all.add_investigation(found));
}

async fn sent_to(mock: &HttpMock, path: &str) -> String {
    let requests = mock.requests(path).await.into_iter();
    requests.map(|request| request.body.to_string()).collect()
}

#[tokio::test]
async fn each_run_follows_the_page_once_also_after_a_restart() {
    let (setup, settings) = setup().await;
    let mock = &setup.mock;
    setup.add_page(problem("east/shop/cart"));
    publish(&setup, found(&["shop"]));
    let notifier = setup.start(&settings).await;

    let reply = mock.nth_body(POSTS, 2).await;
    check_body(&reply);
    assert!(
        reply["thread_ts"].is_string() && reply["reply_broadcast"].is_null(),
        "{reply}"
    );
    let added = mock.nth_body(CHANGE_EVENTS, 1).await;
    assert!(added["event_action"].is_null(), "{added}");
    for message in [reply, added, mock.nth_body("/teams", 2).await] {
        assert_says(&message, &[CAUSE, "no space left"]);
    }
    let page = mock.nth_body("/hook", 1).await;
    let event = mock.nth_body("/hook", 2).await;
    assert_eq!([&event["kind"], &event["status"]], ["conclusion", "info"]);
    assert_eq!(event["follows"], page["key"]);
    assert_ne!(event["key"], page["key"]);
    let fields = &event["conclusion"];
    assert_eq!(fields["model"], "sage");
    assert_eq!(fields["workload"], "east/shop/db");
    assert_eq!(fields["offer"]["verdict"], "harms");
    assert_eq!(fields["quotations"][0], "no space left");
    assert!(!sent_to(mock, "/").await.contains("evil"));

    tokio::time::sleep(ROUND).await;
    notifier.stop().await;
    let _notifier = setup.start(&settings).await;
    tokio::time::sleep(ROUND).await;
    assert_eq!(mock.count("/").await, 8);

    let mut later = found(&["shop"]);
    later.earlier.push(later.investigation.clone());
    later.investigation.started_at = START_TIME.plus_ms(60_000);
    later.investigation.conclusion.as_mut().unwrap().text = "A job fills it".to_owned();
    publish(&setup, later);
    for (path, n) in [(POSTS, 3), ("/teams", 3), (CHANGE_EVENTS, 2), ("/hook", 3)] {
        assert_says(&mock.nth_body(path, n).await, &["A job fills it"]);
    }
    assert_eq!(mock.count("/pagerduty").await, 1);
}

#[tokio::test]
async fn the_card_gets_the_warning_above_buttons_that_record_it() {
    let (setup, settings) = setup().await;
    let mock = &setup.mock;
    setup.ledger.set_stop(false, 4);
    setup.ledger.put(entry_awaiting_approval("act-1"));
    let mut running = found(&["shop"]);
    running.investigation.conclusion = None;
    running.investigation.end = InvestigationEnd::Running;
    publish(&setup, running);
    let _notifier = setup.start(&settings).await;
    let card = mock.nth_body(POSTS, 1).await;
    assert_says(&card, &["the model has not finished"]);

    publish(&setup, found(&["shop"]));
    let reply = mock.nth_body(POSTS, 2).await;
    let amended = mock.requests(EDITS).await.pop().unwrap().body;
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
    assert!(all_text(&mock.nth_body("/teams", 2).await).contains(WARNING));
    assert!(all_text(&mock.nth_body(CHANGE_EVENTS, 1).await).contains(CAUSE));
    assert_eq!(mock.count("/pagerduty").await, 1);
}

#[tokio::test]
async fn a_muted_incident_gets_only_the_warning_on_its_card() {
    let (setup, settings) = setup().await;
    let mock = &setup.mock;
    setup.add_page(problem("east/shop/cart"));
    setup.ledger.put(entry_awaiting_approval("act-1"));
    setup.edit_surroundings(|all| all.mutes = Some((mute("shop"), START_TIME)));
    let _notifier = setup.start(&settings).await;
    mock.wait_for("/", 4).await;
    publish(&setup, found(&["shop"]));
    assert!(all_text(&mock.nth_body(EDITS, 1).await).contains(WARNING));
    tokio::time::sleep(ROUND).await;
    assert_eq!(mock.count("/").await, 5);
}

#[tokio::test]
async fn a_team_gets_nothing_unless_it_may_see_all_that_the_model_read() {
    let (setup, _) = setup().await;
    let mock = &setup.mock;
    let receiver = |name: &str| {
        let url = mock.url(&format!("/{name}"));
        json!({ "name": name, "teams": { "webhook": url }, "webhook": { "url": url } })
    };
    let settings = settings_from(json!({
        "dashboard_url": "https://picket.example",
        "receivers": (["both", "shop", "carts", "pay"].map(receiver)),
        "routes": [
            { "receiver": "both", "namespaces": ["shop", "pay"], "continue": true },
            { "receiver": "shop", "namespaces": ["shop"], "continue": true },
            { "receiver": "carts", "workloads": ["cart"], "continue": true },
            { "receiver": "pay", "namespaces": ["pay"] },
        ],
    }));
    let mut suggested = entry_awaiting_approval("act-1");
    suggested.suggestion = Some(Box::new(Suggestion {
        by: Suggester {
            owner: "agent:sre".to_owned(),
            name: "sage".to_owned(),
        },
        reason: CAUSE.to_owned(),
    }));
    setup.ledger.put(suggested);
    setup.add_page(problem("east/shop/cart"));
    let mut found = found(&["shop", "pay"]);
    found.investigation.suggestion = Some("act-1".into());
    publish(&setup, found);
    let _notifier = setup.start(&settings).await;

    // The card, and on both channels the page and the conclusion.
    let sent = mock.wait_for("/both", 5).await;
    let is_card = |body: &&Value| all_text(body).contains("Approve?");
    let card = sent.iter().map(|request| &request.body).find(is_card);
    assert_says(card.unwrap(), &[CAUSE]);
    tokio::time::sleep(ROUND).await;
    for team in ["/shop", "/carts"] {
        assert_eq!(mock.count(team).await, 3, "{team}");
        assert!(!sent_to(mock, team).await.contains(CAUSE), "{team}");
    }
    assert_eq!(sent_to(mock, "/pay").await, "");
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
        clock: fixed_clock(),
        pauses: RetryDelays::default(),
    };
    let put = |subject| {
        queue.put(QueueItem {
            subject,
            stop_epoch: 0,
            due: None,
        })
    };
    let offer = entry_awaiting_approval("act-1");
    put(MessageSubject::Conclusion(Box::new(ConclusionUpdate {
        id: "amended-act-1".into(),
        kind: Amend,
        version: 1,
        page: subject_of(offer.clone()),
        advice: Advice {
            incident: "inc-3".into(),
            service: offer.work.action().service.clone(),
            run: found(&[]).investigation,
            offer: None,
        },
    })));
    put(subject_of(offer.clone()));
    tokio::spawn(worker.run());
    for next in [
        entry_awaiting_approval("act-2"),
        move_to(offer, EntryState::Denied),
    ] {
        tokio::time::sleep(Duration::from_secs(2)).await;
        put(subject_of(next));
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(*pager.0.lock().unwrap(), [Raise, Amend, Raise, Resolve]);
}

#[tokio::test]
async fn a_stored_conclusion_opens_and_is_forgotten_with_its_incident() {
    let (setup, settings) = setup().await;
    let mock = &setup.mock;
    let stored = r#"{"entries":{"conclusion-inc-1":{"chats":{"slack":{"stage":"paged","step":0,
        "post":{"channel":"C1AB","ts":"1"}}},"noted":1}},"noted":1}"#;
    setup.write("told-of-parts.json", stored);
    let _notifier = setup.start(&settings).await;
    eventually("the record is gone", async || {
        !setup.read("told-of-parts.json").contains("inc-1")
    })
    .await;
    assert_eq!(sent_to(mock, "/").await, "");
}
