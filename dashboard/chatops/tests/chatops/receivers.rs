//! Tests that each team gets its own messages, and reads nothing about the others.

use super::bridge::{RunningService, settings_with_all_channels};
use super::entries::{START_TIME, entry_awaiting_approval};
use super::mock::MockServer;
use picket_adapters::in_memory::InMemoryBus;
use picket_chatops::answers::answerer::NotifierIntervals;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::decide::{MessageKind, NotificationChannel};
use picket_chatops::bridge::pending::MessageSubject;
use picket_chatops::bridge::problems::ProblemUpdate;
use picket_chatops::routing::channel::ChannelOpener;
use picket_chatops::routing::confine::confine;
use picket_chatops::routing::routes::{Event, Routes};
use picket_chatops::routing::surroundings::{FleetNames, Parties, Surroundings};
use picket_chatops::service::{AlertReplyContext, ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_chatops::summary::MessageContent;
use picket_core::access::Bindings;
use picket_core::diagnosis::Verdict;
use picket_core::ids::{Principal, ServiceId};
use picket_core::ledger::EntryState;
use picket_core::pages::{Need, PageContext, ProblemPage, Step, StepKind, Told};
use picket_core::playbook::{PlaybookRecord, Suspension, SuspensionReason};
use picket_core::ports::Bus as _;
use picket_core::requested::ActionRequest;
use picket_core::selector::Selector;
use picket_core::severity::Severity;
use picket_core::steering::{Mute, MuteRequest, MutedPages, Steering};
use picket_core::words::PageLines;
use picket_test_kit::{ScriptedCoordinator, eventually};
use std::sync::{Arc, Mutex};

const ROUTES: &str = "routes: [{receiver: pay, namespaces: 'pay-*'}, {receiver: shop, clusters: [east], namespaces: [shop]}]";

fn parse(text: &str) -> ChatOpsSettings {
    serde_saphyr::from_str(text).unwrap()
}

fn service(text: &str) -> ServiceId {
    ServiceId::try_from(text.to_owned()).unwrap()
}

fn clocks() -> ServiceClocks {
    ServiceClocks {
        run: Arc::new(|| START_TIME),
        wall: Arc::new(|| START_TIME),
    }
}

/// An incident of `cart` and `ledger`, with the fault in `fault`.
fn shared_incident(fault: &str) -> Surroundings {
    let both = ["east/shop/cart", "east/pay-eu/ledger"].map(service);
    let parties = Parties {
        affected: both.clone().into(),
        named: both.into(),
        retold: [service(fault)].into(),
        entries: ["act-1".into()].into(),
        has_recovered: true,
        ..Parties::default()
    };
    let all = "east/shop/db east/shop/report-ui east/batch/db east/batch/CronJob/report \
               east/batch/dns west/shop/Service/stock east/default/Service/kubernetes \
               east/picket/picket-agent east/_/Node/n-1";
    let mut names = FleetNames::default();
    names.add_all(all.split(' ').map(service));
    Surroundings {
        incidents: [("inc-3".into(), parties)].into(),
        names: Some(names),
        ..Surroundings::default()
    }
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
        context: PageContext::default(),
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
fn sentences_about_other_teams_are_left_out() {
    let routes = Routes::new(&parse(ROUTES).routes);
    let shown = |sentence: &str, receiver: &str, surroundings: &Surroundings| {
        let mut entry = entry_awaiting_approval("act-1");
        entry.proposal.sentence = format!("cart leaks. {sentence}");
        let subject = MessageSubject::Entry(Box::new(entry));
        let subject = confine(subject, receiver, &routes, surroundings);
        subject.entry().unwrap().proposal.sentence.clone()
    };
    let own_fault = shared_incident("east/shop/cart");
    for (sentence, is_shown) in [
        ("A batch of east/shop/cart fails.", true),
        ("Its db and report-ui-5d8 on n-1 have no DNS.", true),
        ("Kubernetes keeps the label picket.dev/tier.", true),
        ("It logs: Report refuses.", false),
        ("It logs: STOCK_URL is not set.", false),
        ("It waits for report-29-x2.", false),
        ("Ledger fails 38 % of its calls.", false),
        ("The pod ledger-5d8-x2 restarted.", false),
        ("It cannot reach db.batch.svc:5432.", false),
        ("It waits for the action on east/batch/report.", false),
        ("A lease is held in batch.", false),
        ("It made west/shop/cart worse.", false),
    ] {
        let text = shown(sentence, "shop", &own_fault);
        assert!(text.starts_with("cart leaks."), "{text}");
        assert_eq!(text.contains(sentence), is_shown, "{text}");
        assert_ne!(text.contains("left out"), is_shown, "{text}");
    }
    let text = shown("http://stock:80 is down.", "shop", &own_fault);
    assert!(text.contains("http://(hidden):80 is down."), "{text}");
    for unsafe_to_tell in [
        shared_incident("east/pay-eu/ledger"),
        Surroundings::default(),
    ] {
        assert!(!shown("", "shop", &unsafe_to_tell).contains("leaks"));
        assert!(shown("", "default", &unsafe_to_tell).contains("leaks"));
    }
}

#[test]
fn a_node_is_no_other_team() {
    let (routes, node) = (Routes::new(&parse(ROUTES).routes), "east/_/Node/n-1");
    let page = ProblemPage {
        summary: "Node n-1 is full. ledger slows.".into(),
        context: PageContext {
            lines: Some(Box::new(PageLines {
                also: vec!["east/pay-eu/ledger is hit by the same change".to_owned()],
                ..PageLines::new("Node n-1 is full", "A pod takes its CPU. ledger slows.")
            })),
            ..PageContext::default()
        },
        ..problem(node)
    };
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
    let mut namesakes = shared_incident(node);
    let parties = namesakes.incidents.values_mut().next().unwrap();
    parties.named.insert(service("east/pay-eu/cart"));
    parties.shared_fault = Some("Node n-1 is full".into());
    let bare = confine(subject.clone(), "shop", &routes, &namesakes);
    let bare = MessageContent::for_subject(MessageKind::Page, &bare, START_TIME);
    assert!(bare.body.starts_with("Node n-1 is full."), "{bare:?}");
    assert!(!format!("{bare:?}").contains("ledger"), "{bare:?}");

    let subject = confine(subject, "shop", &routes, &shared_incident(node));
    let shown = MessageContent::for_subject(MessageKind::Page, &subject, START_TIME);
    assert_eq!(shown.title, "Sev-1 east/shop/cart: Node n-1 is full");
    assert!(shown.body.starts_with("A pod takes its CPU."), "{shown:?}");
    assert!(!format!("{shown:?}").contains("ledger"), "{shown:?}");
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
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let (settings, ledger) = (
        settings_with_all_channels(folder.path(), &mock),
        ScriptedCoordinator::default(),
    );
    let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
    let chat = ChatOps::start(&settings, &folder.path().join("state"), approver, clocks())
        .await
        .unwrap();
    let surroundings = chat.surroundings();
    let chat = chat.with_workload_problems(Arc::new(|| {
        vec![Need::new(problem("east/shop/cart"), true)]
    }));
    let task = tokio::spawn(chat.run(ledger, std::future::pending()));
    let nth = async |path: &str, n: usize| mock.wait_for_requests(path, n).await.remove(n - 1).body;
    for (step, now, event, (method, count), title) in [
        (1, None, "trigger", ("postMessage", 1), "needs a person"),
        (2, Some(START_TIME), "resolve", ("update", 1), "Muted for"),
        (
            3,
            Some(START_TIME.plus_ms(60_000)),
            "trigger",
            ("postMessage", 2),
            "needs a person",
        ),
    ] {
        surroundings.send_modify(|all| all.mutes = now.map(|now| (mute("shop"), now)));
        assert_eq!(nth("/pagerduty", step).await["event_action"], event);
        let slack = format!("/api/chat.{method}");
        for body in [nth(slack.as_str(), count).await, nth("/teams", step).await] {
            assert!(body.to_string().contains(title), "{body}");
        }
    }
    task.abort();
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
    let (subject, routes) = (
        MessageSubject::Entry(Box::new(entry)),
        Routes::new(&parse(ROUTES).routes),
    );
    let subject = confine(subject, "shop", &routes, &Surroundings::default());
    let shown = MessageContent::for_subject(MessageKind::Ask, &subject, START_TIME);
    assert_eq!(shown.footer, "act-1, requested by user:kim");
    assert!(shown.body.contains("a stale cache"), "{shown:?}");
    assert!(shown.facts.iter().all(|(label, _)| *label != "Evidence"));
}

#[tokio::test]
async fn two_teams_get_their_own_messages_and_a_stop_while_a_third_receiver_is_down() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let url = mock.url("");
    let receivers = ["default", "pay", "shop"]
        .map(|name| format!("{{name: {name}, webhook: {{url: '{url}/{name}'}}}}"));
    let receivers = receivers.join(", ");
    let settings = parse(&format!(
        "dashboard_url: https://picket.example\nreceivers: [{receivers}]\n{ROUTES}"
    ));
    mock.set_down("/default", true);
    let ledger = ScriptedCoordinator::default();
    let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
    let chat = ChatOps::start(&settings, folder.path(), approver, clocks())
        .await
        .unwrap();
    chat.surroundings()
        .send_replace(shared_incident("east/pay-eu/ledger"));
    let page = Arc::new(Mutex::new(problem("east/pay-eu/ledger")));
    let shown = page.clone();
    let (record, records) = std::sync::mpsc::channel();
    let chat = chat.with_delivery_records(Arc::new(move |sent| _ = record.send(sent)));
    let chat = chat.with_workload_problems(Arc::new(move || {
        let other = ProblemPage {
            incident: "inc-4".into(),
            ..problem("east/batch/report")
        };
        let pages = [other, shown.lock().unwrap().clone()];
        pages.map(|page| Need::new(page, true)).into()
    }));
    let task = tokio::spawn(chat.run(ledger.clone(), std::future::pending()));
    let nth = async |path: &str, n: usize| mock.wait_for_requests(path, n).await.remove(n - 1).body;

    assert_eq!(nth("/default", 1).await["workload"], "report");
    let paged = nth("/pay", 1).await;
    assert_eq!(paged["text"], "It logs: no such table");
    assert_eq!(paged["link"], "https://picket.example/#/incident/inc-3");
    assert_eq!(nth("/shop", 1).await["workload"], "cart");

    ledger.put(entry_awaiting_approval("act-1"));
    assert_eq!(nth("/shop", 2).await["approvals"][0]["id"], "act-1");
    ledger.move_entry_to("act-1", EntryState::Denied);
    assert_eq!(nth("/shop", 3).await["resolution"]["state"], "denied");

    page.lock().unwrap().over_at = Some(START_TIME);
    let ended = nth("/pay", 2).await;
    assert_eq!(ended["status"], "resolved");
    assert_eq!(ended["key"], paged["key"]);
    assert_eq!(nth("/shop", 4).await["resolution"]["state"], "ended");

    ledger.set_stop(true, 1);
    assert_eq!(nth("/pay", 3).await["kind"], "stop");
    assert_eq!(nth("/shop", 5).await["kind"], "stop");
    task.abort();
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
    for (path, foreign) in [
        ("/shop", "pay-eu ledger table batch report"),
        ("/pay", "shop cart batch"),
    ] {
        let all = format!("{:?}", mock.requests_to(path));
        assert!(!foreign.split(' ').any(|word| all.contains(word)), "{all}");
    }
}

#[tokio::test]
async fn an_alert_names_its_installation_and_ends_under_the_key_that_opened_it() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    // From a release without receivers, whose keys named no installation.
    let old = r#"{"entries":{"act-1":{"alarm":{"looks":false,"step":1},"noted":1}},"noted":1}"#;
    let log = folder.path().join("state/told.json");
    std::fs::create_dir(log.parent().unwrap()).unwrap();
    std::fs::write(&log, old).unwrap();
    let ledger = ScriptedCoordinator::default();
    ledger.put(entry_awaiting_approval("act-1"));
    ledger.put(entry_awaiting_approval("act-2"));
    let mut settings = settings_with_all_channels(folder.path(), &mock);
    settings.installation = "prod".to_owned();
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    mock.wait_for_requests("/pagerduty", 1).await;
    ledger.move_entry_to("act-1", EntryState::Indeterminate);
    eventually("both alerts are recorded", async || {
        let text = std::fs::read_to_string(&log).unwrap();
        text.contains(r#""looks":true"#)
    })
    .await;
    run.stop().await;

    // As after a restore under a new CA.
    settings.installation = "restored".to_owned();
    ledger.move_entry_to("act-1", EntryState::Failed);
    ledger.move_entry_to("act-2", EntryState::Denied);
    ledger.put(entry_awaiting_approval("act-3"));
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    let sent = mock.wait_for_requests("/pagerduty", 5).await;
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
    run.stop().await;
}

#[tokio::test]
async fn a_test_leaves_no_alert_open() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let settings = settings_with_all_channels(folder.path(), &mock);
    let opener = ChannelOpener::new(&settings, clocks()).unwrap();
    let receiver = settings.all_receivers().remove(0);
    opener
        .send_test(&receiver, NotificationChannel::PagerDuty)
        .await
        .unwrap();
    let sent = mock.requests_to("/pagerduty");
    assert_eq!(sent[0].body["event_action"], "trigger");
    assert_eq!(sent[1].body["event_action"], "resolve");
    assert_eq!(sent[0].body["dedup_key"], sent[1].body["dedup_key"]);
}

#[tokio::test]
async fn a_suspension_pages_its_team_without_an_incident_until_the_playbook_is_gone() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let url = mock.url("");
    let receivers = ["default", "pay", "shop"]
        .map(|name| format!("{{name: {name}, webhook: {{url: '{url}/{name}'}}}}"));
    let settings = parse(&format!("receivers: [{}]\n{ROUTES}", receivers.join(", ")));
    let ledger = ScriptedCoordinator::default();
    ledger.lock().status.playbooks.records = vec![PlaybookRecord {
        playbook: "stalled".to_owned(),
        service: service("east/shop/cart"),
        suspension: Some(Suspension {
            since: START_TIME,
            why: SuspensionReason::Failures,
        }),
        ..PlaybookRecord::default()
    }];
    let run = RunningService::start(&settings, folder.path(), &ledger).await;
    let page = mock.wait_for_requests("/shop", 1).await.remove(0).body;
    assert!(
        page.to_string()
            .contains("picket playbook resume stalled east/shop/cart"),
        "{page}"
    );
    ledger.lock().status.playbooks.records.clear();
    let end = mock.wait_for_requests("/shop", 2).await.remove(1).body;
    assert_eq!(end["status"], "resolved");
    assert_eq!(end["workload"], "cart");
    assert_eq!(end["key"], page["key"]);
    run.stop().await;
    assert!(mock.requests_to("/pay").is_empty() && mock.requests_to("/default").is_empty());
}

#[tokio::test]
async fn an_answer_to_an_alert_says_nothing_about_another_team() {
    let (mock, folder) = (MockServer::start().await, tempfile::tempdir().unwrap());
    let mut settings = settings_with_all_channels(folder.path(), &mock);
    let teams = parse(&format!(
        "{ROUTES}\nreceivers: [{{name: pay}}, {{name: shop}}]"
    ));
    (settings.routes, settings.receivers) = (teams.routes, teams.receivers);
    settings.answers.thread_in = "C9AB".into();
    settings.answers.grafana.url = mock.url("/grafana");
    settings.answers.grafana.token_file = settings.slack.bot_token_file.clone();
    let history = r#"{"ok":true,"messages":[{"ts":"1.0","text":"KubePodCrashLooping cart"}]}"#;
    mock.script_response("/api/auth.test", 200, None, r#"{"ok":true}"#);
    mock.script_response("/api/conversations.history", 200, None, history);

    let mut record = super::answers::incident_from_alert("bad_deployment");
    let ledger = service("east/pay-eu/ledger");
    record.incident.anomalies[0].service = service("east/shop/cart");
    record.incident.service = ledger.clone();
    if let Verdict::Cause { service, .. } = &mut record.diagnosis.as_mut().unwrap().verdict {
        *service = ledger;
    }
    record.incident.id = "inc-3".into();
    let bus = InMemoryBus::default();
    let json = serde_json::to_vec(&record).unwrap();
    bus.put("incident.inc-3", json).await.unwrap();

    let person = ScriptedCoordinator::default().as_person("kim");
    let approver = ClientsByPerson::new([("kim".to_owned(), person)]);
    let state = folder.path().join("state");
    let chat = ChatOps::start(&settings, &state, approver, clocks());
    let chat = chat.await.unwrap();
    chat.surroundings()
        .send_replace(shared_incident("east/pay-eu/ledger"));
    let _running = chat.with_alert_replies(AlertReplyContext {
        bus,
        service_of: Arc::new(|_, _| ServiceId::default()),
        signer_of: Arc::new(|_, _| Err(String::new())),
        pace: NotifierIntervals {
            settle: std::time::Duration::ZERO,
            ..NotifierIntervals::default()
        },
    });
    // Grafana is searched before it is written to.
    for (path, count) in [
        ("/api/chat.postMessage", 1),
        ("/grafana/api/annotations", 2),
    ] {
        let sent = mock.wait_for_requests(path, count).await;
        let text = sent[count - 1].body.to_string();
        assert!(text.contains("cart"), "{text}");
        assert!(
            !text.contains("ledger") && !text.contains("pay-eu"),
            "{text}"
        );
    }
}
