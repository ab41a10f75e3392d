//! Tests that a page reaches a channel, or that the notifier reports why it cannot.

use super::entries::{START_TIME, entry_awaiting_approval, suspended_playbook, with_low_severity};
use super::notifier::{Setup, settings_from};
use super::receivers::problem;
use picket_chatops::bridge::problems::cap_page;
use picket_chatops::routing::gaps::PAGES_REACH_NOBODY;
use picket_chatops::routing::routes::Routes;
use picket_core::fleet::ClusterCap;
use picket_core::ledger::EntryState;
use picket_core::pages::ProblemPage;
use picket_core::parts::{Part, PartHealth, PartState};
use picket_core::phase::Phase;
use picket_test_kit::http::response;
use serde_json::json;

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
        let settings = settings_from(json!({"receivers": receivers, "routes": routes}));
        let gaps = Routes::of(&settings).gaps();
        let found = gaps.iter().map(|gap| (&*gap.receiver, gap.is_covered));
        assert_eq!(found.collect::<Vec<_>>(), expected, "{receivers} {routes}");
    }
}

#[tokio::test]
async fn default_gets_every_kind_of_page_of_a_receiver_without_a_channel() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = settings_from(json!({
        "webhook": {"url": mock.url("/default")},
        "receivers": [{"name": "east", "webhook": {"url": ""}}, {"name": "nobody"}],
        "routes": [
            {"receiver": "nobody", "namespaces": ["dev"]},
            {"receiver": "east", "clusters": ["east"]},
        ],
    }));
    let notifier = setup.start(&settings).await;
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
    *setup.pages.lock().unwrap() = vec![
        discarded,
        problem("east/shop/db"),
        cap_page(&"east".into(), Some(&cap), START_TIME),
    ];
    *setup.parts.lock().unwrap() = vec![PartState {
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
    ledger.lock().status.playbooks.records = vec![suspended_playbook()];
    ledger.put(entry_awaiting_approval("act-1"));
    mock.wait_for("/default", 5).await;
    ledger.set_stop(true, 1);
    let sent = mock.wait_for("/default", 6).await;
    let mut kinds: Vec<_> = sent.iter().map(|sent| sent.body["kind"].as_str()).collect();
    kinds.sort();
    let expected = ["action", "cap", "component", "incident", "playbook", "stop"];
    assert_eq!(kinds, expected.map(Some));
    assert!(sent.iter().all(|sent| sent.body["namespace"] != "dev"));
    assert_eq!(notifier.next_step().await, Ok(()));
    assert_eq!(notifier.blind_spot_kinds(), ["receiver_without_channel"]);
}

#[tokio::test]
async fn starts_without_a_default_channel_and_reports_that_pages_reach_nobody() {
    let setup = Setup::new().await;
    let mock = &setup.mock;
    let settings = settings_from(json!({
        "receivers": [{"name": "shop", "webhook": {"url": mock.url("/shop")}}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    let notifier = setup.start(&settings).await;
    assert_eq!(notifier.blind_spot_kinds(), [PAGES_REACH_NOBODY]);
    setup.add_page(problem("east/shop/cart"));
    mock.wait_for("/shop", 1).await;
}

#[tokio::test]
async fn starts_without_secrets_and_pages_where_it_can() {
    let setup = Setup::new().await;
    let mock = &setup.mock;
    let missing = setup.path("missing").display().to_string();
    let mut settings = setup.all_channels();
    let pagerduty = json!({"routing_key_file": missing, "url": mock.url("/shop")});
    let team = settings_from(json!({
        "receivers": [{"name": "shop", "pagerduty": pagerduty}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    (settings.receivers, settings.routes) = (team.receivers, team.routes);
    settings.slack.bot_token_file.clone_from(&missing);
    settings.slack.signing_secret_file = missing;
    let notifier = setup.start(&settings).await;
    setup.add_page(problem("east/shop/cart"));
    mock.wait_for("/pagerduty", 1).await;
    assert!(notifier.next_step().await.unwrap_err().contains("missing"));
}

#[tokio::test]
async fn secret_that_pages_do_not_need_is_a_blind_spot_and_no_failure() {
    let setup = Setup::new().await;
    let mut settings = setup.all_channels();
    settings.slack.signing_secret_file = setup.path("missing").display().to_string();
    let notifier = setup.start(&settings).await;
    assert_eq!(notifier.next_step().await, Ok(()));
    assert_eq!(notifier.blind_spot_kinds(), ["notifier_secret"]);
    assert!(notifier.blind_spots()[0].what.contains("missing"));
}

#[tokio::test]
async fn a_request_that_pagerduty_does_not_take_goes_to_a_chat() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let mut settings = settings_from(json!({
        "webhook": {"url": mock.url("/default")},
        "receivers": [{"name": "shop"}],
        "routes": [{"receiver": "shop", "namespaces": ["shop"]}],
    }));
    settings.receivers[0].pagerduty = setup.all_channels().pagerduty;
    ledger.put(entry_awaiting_approval("act-1"));
    ledger.put(with_low_severity(entry_awaiting_approval("act-2")));
    let _notifier = setup.start(&settings).await;
    let sent = mock.wait_for("/default", 1).await;
    assert_eq!(sent[0].body["approvals"][0]["id"], "act-2");
}

#[tokio::test]
async fn a_refused_page_is_a_failure_while_the_channel_takes_others() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = setup.only_webhook("/hook");
    let notifier = setup.start(&settings).await;
    mock.answer_once("/hook", response(400, "too large")).await;
    for id in ["act-1", "act-2", "act-3"] {
        ledger.put(entry_awaiting_approval(id));
    }
    mock.wait_for("/hook", 3).await;
    let error = notifier.next_step().await.unwrap_err();
    assert!(error.contains("too large"), "{error}");
    ledger.move_entry_to("act-1", EntryState::Denied);
    notifier.wait_until_healthy().await;
}

#[tokio::test]
async fn a_channel_that_has_missed_a_page_counts_as_working_once_it_takes_a_check() {
    let setup = Setup::new().await;
    let Setup { mock, ledger, .. } = &setup;
    let settings = setup.only_webhook("/hook");
    let notifier = setup.start(&settings).await;
    mock.answer_once("/hook", response(403, "")).await;
    ledger.put(entry_awaiting_approval("act-1"));
    notifier.wait_for_failure().await;
    ledger.move_entry_to("act-1", EntryState::Expired);
    notifier.wait_until_healthy().await;
    let sent = mock.requests("/hook").await;
    assert_eq!(sent.len(), 2, "{sent:?}");
    assert_eq!(sent[1].body["kind"], "component");
    assert_eq!(sent[1].body["status"], "resolved");
}
