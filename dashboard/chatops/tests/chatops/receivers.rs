//! Tests that each team gets its own messages, and reads nothing about the others.

use super::answers::{incident_from_alert, publish};
use super::entries::{START_TIME, entry_awaiting_approval, subject_of, suspended_playbook};
use super::mock::{EDITS, POSTS};
use super::notifier::Setup;
use super::slack_shape::assert_says;
use picket_adapters::in_memory::InMemoryBus;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::pending::MessageSubject;
use picket_chatops::bridge::problems::ProblemUpdate;
use picket_chatops::routing::channel::ChannelOpener;
use picket_chatops::routing::confine::confine;
use picket_chatops::routing::routes::{Event, Routes};
use picket_chatops::routing::surroundings::Surroundings;
use picket_chatops::service::{AlertReplyContext, ChatOps};
use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::summary::MessageContent;
use picket_core::access::Bindings;
use picket_core::diagnosis::Verdict;
use picket_core::ids::{Principal, ServiceId};
use picket_core::incident_record::IncidentRecord;
use picket_core::ledger::EntryState;
use picket_core::pages::{PageContext, ProblemPage, Step, StepKind, Told};
use picket_core::readers::Sharing;
use picket_core::requested::ActionRequest;
use picket_core::selector::Selector;
use picket_core::severity::Severity;
use picket_core::steering::{Mute, MuteRequest, MutedPages, Steering};
use picket_core::words::PageLines;
use picket_test_kit::eventually;
use picket_test_kit::http::response;
use picket_test_kit::{assert_has, assert_lacks};
use serde_json::json;
use std::sync::Arc;

const ROUTES: &str = "routes: [{receiver: pay, namespaces: 'pay-*'}, {receiver: shop, clusters: [east], namespaces: [shop]}]";

fn parse(text: &str) -> ChatOpsSettings {
    serde_saphyr::from_str(text).unwrap()
}

fn service(text: &str) -> ServiceId {
    ServiceId::try_from(text.to_owned()).unwrap()
}

/// Returns settings in which `default`, `pay` and `shop` each have a webhook.
fn three_receivers(setup: &Setup) -> ChatOpsSettings {
    let url = setup.mock.url("");
    let receivers = ["default", "pay", "shop"]
        .map(|name| format!("{{name: {name}, webhook: {{url: '{url}/{name}'}}}}"));
    parse(&format!("receivers: [{}]\n{ROUTES}", receivers.join(", ")))
}

/// An incident in which `cart` and `ledger` fail, each with an error of its own.
fn shared_record(fault: &str) -> IncidentRecord {
    let (cart, ledger) = ("east/shop/cart", "east/pay-eu/ledger");
    let anomaly = |service: &str| {
        json!({
            "service": service, "symptom": "error_rate_high", "detector": "baseline", "series": "errors",
            "score": 9.0, "direction": "up", "value": 0.5, "expected": 0.0, "onset": START_TIME, "last_seen": START_TIME,
            "harm": {"urgency": "page", "goes_on": true, "bad": 50.0, "all": 100.0},
        })
    };
    let incident = json!({
        "id": "inc-3", "agent": "sre", "fingerprint": "f", "service": fault, "services": [fault, cart, ledger], "severity": 1,
        "opened_at": START_TIME, "onset": START_TIME, "updated_at": START_TIME, "status": "open",
        "anomalies": [anomaly(cart), anomaly(ledger)], "subgraph": [],
    });
    let details = json!({
        "is_filled": true, "is_masked": true, "quoted": [],
        "new_error": [ledger, "no such table"], "errors_of_sufferers": [[cart, "the basket is empty"]],
    });
    let diagnosis = json!({
        "incident": "inc-3", "at": START_TIME, "confidence": 0.0, "evidence": [], "ranking": [], "documents": [], "reasoner": "evidence",
        "verdict": {"verdict": "abstained", "why": {"reason": "unknown_cause"}},
        "sentence": "", "latency_ms": 1.0, "cost_usd": 0.0, "details": details,
    });
    let record = json!({"incident": incident, "diagnosis": diagnosis, "entry": "act-1", "needs_person_since": START_TIME});
    serde_json::from_value(record).unwrap()
}

fn knowing(record: IncidentRecord) -> Surroundings {
    let mut surroundings = Surroundings::default();
    surroundings.add(record);
    surroundings
}

pub fn problem(workload: &str) -> ProblemPage {
    ProblemPage {
        workload: service(workload),
        incident: "inc-3".into(),
        severity: Severity::One,
        summary: "It logs: no such table".into(),
        next_step: "kubectl -n pay-eu logs ledger".into(),
        since: START_TIME,
        over_at: None,
        sent_by_agent: false,
        has_recovered: false,
        is_about_action: false,
        context: PageContext {
            sources: Some([service(workload)].into()),
            ..PageContext::default()
        },
    }
}

#[test]
fn the_guide_routes_as_it_says() {
    let guide = include_str!("../../../../docs/guides/routes.md");
    let block = guide.split("```").nth(1).unwrap();
    let settings = parse(block.trim_start_matches("yaml"));
    assert_eq!(settings.find_problems("chatops"), []);
    let routes = Routes::of(&settings);
    assert_eq!(routes.gaps(), []);
    for (place, agent, severity, expected) in [
        ("prod-1/pay-eu/api", "sre", Severity::One, "pay pay-pager"),
        ("prod-1/pay-eu/api", "sre", Severity::Three, "pay"),
        ("test/pay-eu/api", "sre", Severity::One, "pay"),
        ("test/shop/api", "secops", Severity::Two, "security shop"),
        ("test/dev/api", "sre", Severity::One, "nobody"),
        ("test/batch/api", "sre", Severity::One, "default"),
        ("prod-1//", "sre", Severity::Two, "default"),
    ] {
        let event = Event {
            place: service(place),
            agent: agent.parse().ok(),
            severity,
        };
        assert_eq!(Vec::from_iter(routes.receivers(&event)).join(" "), expected);
    }
}

#[test]
fn mistakes_name_their_key() {
    let misspelt = "routes: [{receiver: default, namespce: shop}]";
    assert!(serde_saphyr::from_str::<ChatOpsSettings>(misspelt).is_err());
    for (text, key) in [
        ("routes: [{receiver: pay}]", "routes[0].receiver"),
        (
            "routes: [{receiver: default, namespaces: a/b}]",
            "routes[0]",
        ),
        ("receivers: [{name: a}, {name: a}]", "receivers[1].name"),
        (
            "receivers: [{name: a, slack: {channel: C1AB}}]",
            "receivers[0].slack.channel",
        ),
        (
            "webhook: {url: 'http://a.example', token_file: t}",
            "webhook.url",
        ),
    ] {
        let problems = parse(text).find_problems("chatops");
        let keys = Vec::from_iter(problems.into_iter().map(|one| one.key));
        assert_eq!(keys, [format!("chatops.{key}")]);
    }
}

#[test]
fn a_request_for_approval_keeps_its_cost_and_retells_only_the_teams_own_facts() {
    let routes = Routes::new(&parse(ROUTES).routes);
    let shared = knowing(shared_record("east/shop/cart"));
    for (receiver, surroundings, has, lacks) in [
        ("shop", &shared, "the basket is empty", "no such table"),
        (
            "shop",
            &Surroundings::default(),
            "has the reason",
            "no such table",
        ),
        ("default", &shared, "no such table", "the basket is empty"),
    ] {
        let mut entry = entry_awaiting_approval("act-1");
        entry.proposal.sentence = "ledger logs no such table. Cost: It erases files.".to_owned();
        let subject = confine(
            subject_of(entry),
            receiver,
            &routes,
            surroundings,
            START_TIME,
        );
        let sentence = &subject.entry().unwrap().proposal.sentence;
        assert_has(sentence, &[has, "Cost: It erases files."]);
        assert_lacks(sentence, &[lacks]);
    }
}

/// Returns the page about a fault as the receiver `shop` gets it.
fn page_for_shop(surroundings: &Surroundings, fault: &str, sharing: Sharing) -> String {
    let mut page = problem(fault);
    page.context.lines = Some(Box::new(PageLines::new("ledger fails", "no such table")));
    let step = Step {
        kind: StepKind::Send,
        key: 1,
        told: Told {
            cut_off_at: None,
            is_security: false,
            incident: page.incident.clone(),
            workload: page.workload.clone(),
            agent: None,
            is_observers: false,
            since: page.since,
            severity: page.severity,
            key: 1,
            oldest_open_key: 1,
            state: picket_core::pages::ToldState::Open,
        },
        page,
    };
    let subject = MessageSubject::Problem(Box::new(ProblemUpdate::new(step, None)));
    let mut settings = parse(ROUTES);
    settings.sharing = sharing;
    settings.webhook.url = picket_core::secret::Secret::new("https://hook.example");
    let subject = confine(
        subject,
        "shop",
        &Routes::of(&settings),
        surroundings,
        START_TIME,
    );
    format!(
        "{:?}",
        MessageContent::for_subject(MessageKind::Page, &subject, START_TIME)
    )
}

#[test]
fn a_team_that_suffers_learns_its_error_the_dependency_and_who_was_told() {
    let ledger = "east/pay-eu/ledger";
    let mut surroundings = knowing(shared_record(ledger));
    let page = page_for_shop(&surroundings, ledger, Sharing::OwnPart);
    let told = "Picket has paged the team of namespace pay-eu (pay)";
    assert_has(
        &page,
        &[
            "Sev-1 east/shop/cart",
            "the basket is empty",
            "lies in pay-eu/ledger",
            told,
        ],
    );
    assert_lacks(&page, &["no such table", "logs ledger"]);

    let page = page_for_shop(&surroundings, ledger, Sharing::Everything);
    assert_has(&page, &["no such table"]);

    surroundings.mutes = Some((mute("pay-eu"), START_TIME));
    let page = page_for_shop(&surroundings, ledger, Sharing::OwnPart);
    assert_has(&page, &["reaches nobody in the team of namespace pay-eu"]);
}

#[test]
fn a_team_learns_what_is_wrong_with_a_node_but_not_who_else_suffers() {
    let node = "east/_/Node/n-1";
    let mut record = shared_record(node);
    let fault = json!({
        "service": node, "symptom": "shared_fault", "detector": "direct", "series": "Node n-1 is full: ledger takes its CPU",
        "score": 9.0, "direction": "up", "value": 2.0, "expected": 0.0, "onset": START_TIME, "last_seen": START_TIME,
        "fault": {"present": "Node n-1 is full", "past": "", "detail": "ledger takes its CPU"},
    });
    record
        .incident
        .anomalies
        .push(serde_json::from_value(fault).unwrap());
    let page = page_for_shop(&knowing(record), node, Sharing::OwnPart);
    assert_has(
        &page,
        &[
            "Sev-1 east/shop/cart: Node n-1 is full",
            "the platform team (default)",
        ],
    );
    assert_lacks(&page, &["ledger", "pay-eu"]);
}

/// Mutes a namespace for a minute from `START_TIME`.
pub fn mute(namespace: &str) -> Steering {
    let request = MuteRequest {
        pages: MutedPages::Workloads(Selector {
            namespaces: vec![namespace.to_owned()],
            ..Selector::default()
        }),
        duration_ms: 60_000,
        why: "a move".to_owned(),
    };
    let admin = Bindings::default().access_of(&Principal::Human("kim".to_owned()));
    Steering {
        mutes: vec![Mute::new(&admin, &request, START_TIME).unwrap()],
        ..Steering::default()
    }
}

#[tokio::test]
async fn a_mute_closes_the_page_and_its_expiry_pages_again() {
    let setup = Setup::new().await;
    let mock = &setup.mock;
    setup.add_page(problem("east/shop/cart"));
    let _notifier = setup.start(&setup.all_channels()).await;
    let expiry = START_TIME.plus_ms(60_000);
    for (step, now, event, (slack, count), title) in [
        (1, None, "trigger", (POSTS, 1), "no such table"),
        (2, Some(START_TIME), "resolve", (EDITS, 1), "Muted for"),
        (3, Some(expiry), "trigger", (POSTS, 2), "no such table"),
    ] {
        setup.edit_surroundings(|all| all.mutes = now.map(|now| (mute("shop"), now)));
        let sent = mock.nth_body("/pagerduty", step).await;
        assert_eq!(sent["event_action"], event);
        assert_says(&mock.nth_body(slack, count).await, &[title]);
        assert_says(&mock.nth_body("/teams", step).await, &[title]);
    }
}

#[test]
fn a_team_reads_who_has_requested_an_action_and_why() {
    let mut entry = entry_awaiting_approval("act-1");
    let request = ActionRequest {
        action: entry.work.action().clone(),
        incident: None,
        why: "a stale cache".to_owned(),
    };
    (entry.proposal, entry.requested_by) =
        (request.to_proposal(START_TIME), Some("user:kim".to_owned()));
    let routes = Routes::new(&parse(ROUTES).routes);
    let subject = confine(
        subject_of(entry),
        "shop",
        &routes,
        &Surroundings::default(),
        START_TIME,
    );
    let shown = MessageContent::for_subject(MessageKind::Ask, &subject, START_TIME);
    assert_eq!(shown.footer, "act-1, requested by user:kim");
    assert!(shown.body.contains("a stale cache"), "{shown:?}");
    assert!(shown.facts.iter().all(|(label, _)| *label != "Evidence"));
}

#[tokio::test]
async fn two_teams_get_their_own_messages_and_a_stop_while_a_third_receiver_is_down() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let mut settings = three_receivers(&setup);
    settings.dashboard_url = "https://picket.example".into();
    mock.set_down("/default", true);
    setup.edit_surroundings(|all| *all = knowing(shared_record("east/pay-eu/ledger")));
    setup.add_page(problem("east/pay-eu/ledger"));
    setup.add_page(ProblemPage {
        incident: "inc-4".into(),
        ..problem("east/batch/report")
    });
    let (record, records) = std::sync::mpsc::channel();
    let add_records =
        |chat: ChatOps| chat.with_delivery_records(Arc::new(move |sent| _ = record.send(sent)));
    let notifier = setup.start_with(&settings, add_records).await;
    let nth = async |path: &str, n: usize| mock.nth_body(path, n).await;

    assert_eq!(nth("/default", 1).await["workload"], "report");
    let paged = nth("/pay", 1).await;
    assert_eq!(paged["text"], "It logs: no such table");
    assert_eq!(paged["link"], "https://picket.example/#/incident/inc-3");
    assert_eq!(nth("/shop", 1).await["workload"], "cart");

    ledger.put(entry_awaiting_approval("act-1"));
    assert_eq!(nth("/shop", 2).await["approvals"][0]["id"], "act-1");
    ledger.move_entry_to("act-1", EntryState::Denied);
    assert_eq!(nth("/shop", 3).await["resolution"]["state"], "denied");

    setup.edit_first_page(|page| page.over_at = Some(START_TIME));
    let ended = nth("/pay", 2).await;
    assert_eq!(ended["status"], "resolved");
    assert_eq!(ended["key"], paged["key"]);
    assert_eq!(nth("/shop", 4).await["resolution"]["state"], "ended");

    ledger.set_stop(true, 1);
    assert_eq!(nth("/pay", 3).await["kind"], "stop");
    assert_eq!(nth("/shop", 5).await["kind"], "stop");
    notifier.stop().await;
    // The answers to the announcements of the STOP may still be on their way.
    let records = records
        .try_iter()
        .filter(|sent| !sent.place.name.is_empty());
    let records =
        records.map(|it| format!("{} {} {}", it.receiver, it.place, it.is_approval_request));
    let mut records = Vec::from_iter(records);
    records.sort();
    let expected = [
        "pay east/pay-eu/ledger false",
        "shop east/shop/cart false",
        "shop east/shop/cart true",
    ];
    assert_eq!(records, expected);
    for (path, foreign) in [("/shop", "table batch report"), ("/pay", "shop cart batch")] {
        let all = format!("{:?}", mock.requests(path).await);
        assert!(!foreign.split(' ').any(|word| all.contains(word)), "{all}");
    }
}

#[tokio::test]
async fn an_alert_names_its_installation_and_ends_under_the_key_that_opened_it() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    // From a release without receivers, whose keys named no installation.
    let old = r#"{"entries":{"act-1":{"alarm":{"looks":false,"step":1},"noted":1}},"noted":1}"#;
    setup.write("told.json", old);
    ledger.put(entry_awaiting_approval("act-1"));
    ledger.put(entry_awaiting_approval("act-2"));
    let mut settings = setup.all_channels();
    settings.installation = "prod".to_owned();
    let notifier = setup.start(&settings).await;
    mock.wait_for("/pagerduty", 1).await;
    ledger.move_entry_to("act-1", EntryState::Indeterminate);
    eventually("both alerts are recorded", async || {
        setup.read("told.json").contains(r#""looks":true"#)
    })
    .await;
    notifier.stop().await;

    // As after a restore under a new CA.
    settings.installation = "restored".to_owned();
    ledger.move_entry_to("act-1", EntryState::Failed);
    ledger.move_entry_to("act-2", EntryState::Denied);
    ledger.put(entry_awaiting_approval("act-3"));
    let notifier = setup.start(&settings).await;
    let sent = mock.wait_for("/pagerduty", 5).await;
    let said = sent
        .iter()
        .map(|event| ["event_action", "dedup_key"].map(|key| event.body[key].clone()));
    let mut said: Vec<_> = said.collect();
    said[2..].sort_by_key(|[_, key]| key.to_string());
    assert_eq!(
        said,
        [
            ["trigger", "picket-prod-act-2"],
            ["trigger", "picket-act-1"],
            ["resolve", "picket-act-1"],
            ["resolve", "picket-prod-act-2"],
            ["trigger", "picket-restored-act-3"],
        ]
    );
    notifier.stop().await;
}

#[tokio::test]
async fn a_test_leaves_no_alert_open() {
    let setup = Setup::new().await;
    let mock = &setup.mock;
    let settings = setup.all_channels();
    let opener = ChannelOpener::new(&settings, setup.clocks()).unwrap();
    let receiver = settings.all_receivers().remove(0);
    opener
        .send_test(&receiver, NotificationChannel::PagerDuty)
        .await
        .unwrap();
    let sent = mock.requests("/pagerduty").await;
    assert_eq!(sent[0].body["event_action"], "trigger");
    assert_eq!(sent[1].body["event_action"], "resolve");
    assert_eq!(sent[0].body["dedup_key"], sent[1].body["dedup_key"]);
}

#[tokio::test]
async fn a_suspension_pages_its_team_without_an_incident_until_the_playbook_is_gone() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = three_receivers(&setup);
    ledger.lock().status.playbooks.records = vec![suspended_playbook()];
    let notifier = setup.start(&settings).await;
    let page = mock.nth_body("/shop", 1).await;
    assert_says(&page, &["picket playbook resume stalled east/shop/cart"]);
    ledger.lock().status.playbooks.records.clear();
    let end = mock.nth_body("/shop", 2).await;
    assert_eq!(end["status"], "resolved");
    assert_eq!(end["workload"], "cart");
    assert_eq!(end["key"], page["key"]);
    notifier.stop().await;
    assert_eq!(mock.count("/").await, mock.count("/shop").await);
}

#[tokio::test]
async fn an_answer_to_an_alert_says_nothing_about_another_team() {
    let setup = Setup::new().await;
    let mock = &setup.mock;
    let mut settings = setup.all_channels();
    let teams = parse(&format!(
        "{ROUTES}\nreceivers: [{{name: pay}}, {{name: shop}}]"
    ));
    (settings.routes, settings.receivers) = (teams.routes, teams.receivers);
    settings.answers.thread_in = "C9AB".into();
    settings.answers.grafana.url = mock.url("/grafana");
    settings.answers.grafana.token_file = settings.slack.bot_token_file.clone();
    let history = r#"{"ok":true,"messages":[{"ts":"1.0","text":"KubePodCrashLooping cart"}]}"#;
    mock.answer_once("/api/auth.test", response(200, r#"{"ok":true}"#))
        .await;
    mock.answer_once("/api/conversations.history", response(200, history))
        .await;

    let mut record = incident_from_alert("bad_deployment");
    let ledger = service("east/pay-eu/ledger");
    record.incident.anomalies[0].service = service("east/shop/cart");
    record.incident.service = ledger.clone();
    record.incident.services = vec![ledger.clone(), service("east/shop/cart")];
    if let Verdict::Cause { service, .. } = &mut record.diagnosis.as_mut().unwrap().verdict {
        *service = ledger;
    }
    record.incident.id = "inc-3".into();
    let bus = InMemoryBus::default();
    publish(&bus, &record).await;

    let context = AlertReplyContext {
        bus,
        service_of: Arc::new(|_, _| ServiceId::default()),
        signer_of: Arc::new(|_, _| Err(String::new())),
        pace: NotifierIntervals {
            settle: std::time::Duration::ZERO,
            ..NotifierIntervals::default()
        },
    };
    let add_replies = |chat: ChatOps| chat.with_alert_replies(context);
    let _notifier = setup.start_with(&settings, add_replies).await;
    // Grafana is searched before it is written to.
    for (path, n) in [(POSTS, 1), ("/grafana/api/annotations", 2)] {
        let text = mock.nth_body(path, n).await.to_string();
        let is_foreign = text.contains("ledger") || text.contains("pay-eu");
        assert!(text.contains("cart") && !is_foreign, "{text}");
    }
}
