//! Tests that a page reaches a channel, or that the notifier reports why it cannot.

use super::bridge::settings_with_all_channels;
use super::entries::{START_TIME, entry_awaiting_approval, with_low_severity};
use super::mock::{MockServer, WAIT_TIMEOUT};
use super::receivers::problem;
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::problems::cap_page;
use picket_chatops::routing::gaps::PAGES_REACH_NOBODY;
use picket_chatops::routing::routes::Routes;
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_chatops::settings::ChatOpsSettings;
use picket_core::blind_spot::BlindSpot;
use picket_core::fleet::ClusterCap;
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::pages::{Need, ProblemPage};
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::phase::Phase;
use picket_core::playbook::{PlaybookRecord, Suspension, SuspensionReason};
use picket_core::ports::{HealthReporter, PortError, PortResult};
use picket_test_kit::{ScriptedCoordinator, eventually_within};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use tokio::task::JoinHandle;

#[derive(Default)]
struct Health {
    steps: Mutex<Vec<Result<(), String>>>,
    spots: Mutex<BTreeMap<&'static str, Vec<BlindSpot>>>,
}

impl HealthReporter for Health {
    fn record_step(&self, outcome: Result<(), &PortError>) {
        let outcome = outcome.map_err(ToString::to_string);
        self.steps.lock().unwrap().push(outcome);
    }

    fn set_blind_spots(&self, source: &'static str, spots: Vec<BlindSpot>) {
        self.spots.lock().unwrap().insert(source, spots);
    }
}

pub struct Notifier {
    ledger: ScriptedCoordinator,
    pages: Arc<Mutex<Vec<ProblemPage>>>,
    parts: Arc<Mutex<Vec<PartState>>>,
    health: Arc<Health>,
    task: JoinHandle<PortResult<()>>,
}

impl Notifier {
    pub async fn start(
        settings: &ChatOpsSettings,
        folder: &Path,
        ledger: &ScriptedCoordinator,
    ) -> Self {
        let clocks = ServiceClocks {
            run: Arc::new(|| START_TIME),
            wall: Arc::new(|| START_TIME),
        };
        let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
        let chat = ChatOps::start(settings, folder, approver, clocks).await;
        let pages = Arc::<Mutex<Vec<ProblemPage>>>::default();
        let parts = Arc::<Mutex<Vec<PartState>>>::default();
        let (shown_pages, shown_parts) = (pages.clone(), parts.clone());
        let health = Arc::<Health>::default();
        let chat = chat
            .unwrap()
            .with_reporter(health.clone())
            .with_component_health(
                Arc::new(move || shown_parts.lock().unwrap().clone()),
                std::time::Duration::ZERO,
            )
            .with_workload_problems(Arc::new(move || {
                let pages = shown_pages.lock().unwrap().clone().into_iter();
                pages.map(|page| Need::new(page, true)).collect()
            }));
        let notifier = Self {
            task: tokio::spawn(chat.run(ledger.clone(), std::future::pending())),
            ledger: ledger.clone(),
            pages,
            parts,
            health,
        };
        _ = notifier.next_step().await;
        notifier
    }

    /// Makes the notifier report its health anew.
    pub async fn next_step(&self) -> Result<(), String> {
        let before = self.health.steps.lock().unwrap().len();
        let mut ended = entry_awaiting_approval("act-0");
        ended.state = EntryState::Denied;
        self.ledger.put(ended);
        eventually_within(WAIT_TIMEOUT, "a step is reported", async || {
            self.health.steps.lock().unwrap().get(before).cloned()
        })
        .await
    }

    async fn wait_for_health(&self, works: bool) {
        eventually_within(WAIT_TIMEOUT, "the health changes", async || {
            self.next_step().await.is_ok() == works
        })
        .await;
    }

    pub fn blind_spots(&self) -> Vec<String> {
        let spots = self.health.spots.lock().unwrap();
        let all = spots.values().flatten();
        all.map(|spot| spot.kind.clone()).collect()
    }

    pub async fn stop(self) {
        self.task.abort();
        _ = self.task.await;
    }
}

pub fn parse(settings: Value) -> ChatOpsSettings {
    serde_json::from_value(settings).unwrap()
}

#[test]
fn a_gap_is_a_receiver_that_pages_can_reach_and_that_is_not_declared_empty() {
    let hook = |name: &str, url: &str| json!({"name": name, "webhook": {"url": url}});
    let (shop, unset) = (hook("shop", "http://a.example"), hook("shop", ""));
    let (default, silent) = (
        hook("default", "http://a.example"),
        json!({"name": "default"}),
    );
    let of_shop = json!([{"receiver": "shop", "namespaces": ["shop"]}]);
    let by_severity = json!([
        {"receiver": "shop", "severities": [1, 2]},
        {"receiver": "shop", "severities": [3, 4]},
    ]);
    for (receivers, routes, expected) in [
        (json!([shop, default]), &of_shop, vec![]),
        (json!([shop, silent]), &of_shop, vec![]),
        (json!([{"name": "shop"}, default]), &of_shop, vec![]),
        (json!([shop]), &by_severity, vec![]),
        (json!([unset, default]), &json!([]), vec![]),
        (json!([unset, default]), &of_shop, vec![("shop", true)]),
        (json!([unset, silent]), &of_shop, vec![("shop", false)]),
        (json!([unset]), &by_severity, vec![("shop", false)]),
        (json!([shop]), &of_shop, vec![("default", false)]),
        (json!([]), &json!([]), vec![("default", false)]),
    ] {
        let settings = parse(json!({"receivers": receivers, "routes": routes}));
        let gaps = Routes::of(&settings).gaps();
        let found = gaps.iter().map(|gap| (&*gap.receiver, gap.is_covered));
        assert_eq!(found.collect::<Vec<_>>(), expected, "{receivers} {routes}");
    }
}

#[tokio::test]
async fn default_gets_every_kind_of_page_of_a_receiver_without_a_channel() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let settings = parse(json!({
        "webhook": {"url": mock.url("/default")},
        "receivers": [{"name": "east", "webhook": {"url": ""}}, {"name": "nobody"}],
        "routes": [
            {"receiver": "nobody", "namespaces": ["dev"]},
            {"receiver": "east", "clusters": ["east"]},
        ],
    }));
    let ledger = ScriptedCoordinator::default();
    let notifier = Notifier::start(&settings, folder.path(), &ledger).await;
    let cap = ClusterCap {
        at_most: Phase::Assist,
        since: START_TIME,
        why: "harm".to_owned(),
        paging: true,
    };
    let discarded = ProblemPage {
        incident: "inc-1".into(),
        ..problem("east/dev/cart")
    };
    *notifier.pages.lock().unwrap() = vec![
        discarded,
        problem("east/shop/db"),
        cap_page(&"east".into(), Some(&cap), START_TIME),
    ];
    *notifier.parts.lock().unwrap() = vec![PartState {
        part: Part::Observer {
            cluster: "east".into(),
        },
        standing: PartHealth::Silent,
        succeeded_at: None,
        failure: None,
        instance: String::new(),
        version: String::new(),
        blind_spots: Vec::new(),
    }];
    ledger.lock().status.playbooks.records = vec![PlaybookRecord {
        playbook: "stalled".to_owned(),
        service: ServiceId::new("east", "shop", "cart"),
        suspension: Some(Suspension {
            since: START_TIME,
            why: SuspensionReason::Failures,
        }),
        ..PlaybookRecord::default()
    }];
    ledger.put(entry_awaiting_approval("act-1"));
    mock.wait_for_requests("/default", 5).await;
    ledger.set_stop(true, 1);
    let sent = mock.wait_for_requests("/default", 6).await;
    let mut kinds: Vec<_> = sent.iter().map(|sent| sent.body["kind"].as_str()).collect();
    kinds.sort();
    let expected = ["action", "cap", "component", "incident", "playbook", "stop"];
    assert_eq!(kinds, expected.map(Some));
    assert!(sent.iter().all(|sent| sent.body["namespace"] != "dev"));
    assert_eq!(notifier.next_step().await, Ok(()));
    assert_eq!(notifier.blind_spots(), ["receiver_without_channel"]);
}

#[tokio::test]
async fn starts_without_a_default_channel_and_reports_that_pages_reach_nobody() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let settings = parse(json!({
        "receivers": [{"name": "shop", "webhook": {"url": mock.url("/shop")}}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    let notifier = Notifier::start(&settings, folder.path(), &Default::default()).await;
    assert_eq!(notifier.blind_spots(), [PAGES_REACH_NOBODY]);
    *notifier.pages.lock().unwrap() = vec![problem("east/shop/cart")];
    mock.wait_for_requests("/shop", 1).await;
}

#[tokio::test]
async fn starts_without_secrets_and_pages_where_it_can() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let missing = folder.path().join("missing").display().to_string();
    let mut settings = settings_with_all_channels(folder.path(), &mock);
    let pagerduty = json!({"routing_key_file": missing, "url": mock.url("/shop")});
    let team = parse(json!({
        "receivers": [{"name": "shop", "pagerduty": pagerduty}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    (settings.receivers, settings.routes) = (team.receivers, team.routes);
    settings.slack.bot_token_file.clone_from(&missing);
    settings.slack.signing_secret_file = missing;
    let notifier = Notifier::start(&settings, folder.path(), &Default::default()).await;
    *notifier.pages.lock().unwrap() = vec![problem("east/shop/cart")];
    mock.wait_for_requests("/pagerduty", 1).await;
    assert!(notifier.next_step().await.unwrap_err().contains("missing"));
}

#[tokio::test]
async fn secret_that_pages_do_not_need_is_a_blind_spot_and_no_failure() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let mut settings = settings_with_all_channels(folder.path(), &mock);
    settings.slack.signing_secret_file = folder.path().join("missing").display().to_string();
    let notifier = Notifier::start(&settings, folder.path(), &Default::default()).await;
    assert_eq!(notifier.next_step().await, Ok(()));
    let spots = notifier.health.spots.lock().unwrap();
    assert!(spots["secrets"][0].what.contains("missing"));
}

#[tokio::test]
async fn a_request_that_pagerduty_does_not_take_goes_to_a_chat() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let mut settings = parse(json!({
        "webhook": {"url": mock.url("/default")},
        "receivers": [{"name": "shop"}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    settings.receivers[0].pagerduty = settings_with_all_channels(folder.path(), &mock).pagerduty;
    let ledger = ScriptedCoordinator::default();
    ledger.put(entry_awaiting_approval("act-1"));
    ledger.put(with_low_severity(entry_awaiting_approval("act-2")));
    let _notifier = Notifier::start(&settings, folder.path(), &ledger).await;
    let sent = mock.wait_for_requests("/default", 1).await;
    assert_eq!(sent[0].body["approvals"][0]["id"], "act-2");
}

#[tokio::test]
async fn a_refused_page_is_a_failure_while_the_channel_takes_others() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let settings = parse(json!({"webhook": {"url": mock.url("/hook")}}));
    let ledger = ScriptedCoordinator::default();
    let notifier = Notifier::start(&settings, folder.path(), &ledger).await;
    mock.script_response("/hook", 400, None, "too large");
    for id in ["act-1", "act-2", "act-3"] {
        ledger.put(entry_awaiting_approval(id));
    }
    mock.wait_for_requests("/hook", 3).await;
    assert!(
        notifier
            .next_step()
            .await
            .unwrap_err()
            .contains("too large")
    );
    ledger.move_entry_to("act-1", EntryState::Denied);
    notifier.wait_for_health(true).await;
}

#[tokio::test]
async fn a_channel_that_has_missed_a_page_counts_as_working_once_it_takes_a_check() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let settings = parse(json!({"webhook": {"url": mock.url("/hook")}}));
    let ledger = ScriptedCoordinator::default();
    let notifier = Notifier::start(&settings, folder.path(), &ledger).await;
    mock.script_response("/hook", 403, None, "");
    ledger.put(entry_awaiting_approval("act-1"));
    notifier.wait_for_health(false).await;
    ledger.move_entry_to("act-1", EntryState::Expired);
    notifier.wait_for_health(true).await;
    let [_, check] = &mock.requests_to("/hook")[..] else {
        panic!("{:?}", mock.requests_to("/hook"));
    };
    assert_eq!(
        [&check.body["kind"], &check.body["status"]],
        ["component", "resolved"]
    );
}
