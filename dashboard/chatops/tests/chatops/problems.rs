//! Tests that a broken workload is reported on every channel, and that the reports are closed
//! later.

use super::entries::START_TIME;
use super::mock::{EDITS, POSTS};
use super::notifier::{Notifier, Setup};
use super::receivers::problem;
use super::slack_shape::{assert_says, check_body};
use picket_chatops::summary::MessageContent;
use picket_core::pages::ProblemPage;
use picket_core::secret::Secret;
use picket_core::severity::Severity;
use picket_test_kit::eventually;

async fn start(page: ProblemPage) -> (Setup, Notifier) {
    let setup = Setup::new().await;
    setup.add_page(page);
    let mut settings = setup.all_channels();
    settings.webhook.url = Secret::new(setup.mock.url("/hook"));
    settings.installation = "prod".to_owned();
    let notifier = setup.start(&settings).await;
    (setup, notifier)
}

#[tokio::test]
async fn reports_broken_workload_once_then_resolves() {
    let mut page = problem("east/shop/cart");
    page.summary = "Container cart ends with exit code 1: <!channel> no such table".into();
    let (setup, notifier) = start(page.clone()).await;
    let mock = &setup.mock;

    let sent = mock.nth_body(POSTS, 1).await;
    check_body(&sent);
    let title = "Sev-1 east/shop/cart: Container cart ends with exit code 1";
    assert_says(
        &sent,
        &[title, "Why: Container cart", "no such table", "Do\nkubectl"],
    );
    let raised = mock.nth_body("/pagerduty", 1).await;
    assert_eq!(raised["dedup_key"], "picket-prod-problem-east/shop/cart");
    assert_eq!(raised["payload"]["severity"], "critical");
    mock.wait_for("/teams", 1).await;

    page.over_at = Some(START_TIME);
    let end = MessageContent::for_workload_problem(&page);
    assert!(
        end.title.ends_with("no longer pages") && end.body.contains("without a check"),
        "{end:?}"
    );
    page.has_recovered = true;
    setup.edit_first_page(|shown| *shown = page);
    assert_says(&mock.nth_body(EDITS, 1).await, &["works again"]);
    let resolved = mock.nth_body("/pagerduty", 2).await;
    assert_eq!(resolved["event_action"], "resolve");
    mock.wait_for("/teams", 2).await;
    notifier.stop().await;
    assert_eq!(mock.count(POSTS).await, 1);
}

#[tokio::test]
async fn a_page_is_raised_and_closed_on_every_channel() {
    let mut page = problem("east/shop/cart");
    page.severity = Severity::Three;
    let (setup, notifier) = start(page).await;
    let mock = &setup.mock;
    eventually("the pages are sent", async || {
        let log = setup.read("told-of-parts.json");
        log.matches(r#""severity":3"#).count() == 4
    })
    .await;

    setup.edit_first_page(|page| {
        page.severity = Severity::One;
        page.summary = "No pod runs: its node is gone".into();
    });
    mock.wait_for("/pagerduty", 3).await;
    assert_says(&mock.nth_body(EDITS, 1).await, &["Now Sev-1"]);
    setup.edit_first_page(|page| page.over_at = Some(START_TIME));
    let said = async |path, count, keys: [&str; 2]| {
        let all = mock.wait_for(path, count).await;
        let fields = all
            .iter()
            .map(|sent| keys.map(|key| sent.body[key].clone()));
        fields.collect::<Vec<_>>()
    };
    let old = "picket-prod-problem-east/shop/cart";
    let new = "picket-prod-problem-east/shop/cart|2";
    assert_eq!(
        said("/pagerduty", 4, ["event_action", "dedup_key"]).await,
        [
            ["trigger", old],
            ["trigger", new],
            ["resolve", old],
            ["resolve", new]
        ]
    );
    let key = "picket-problem-east/shop/cart";
    assert_eq!(
        said("/hook", 3, ["status", "key"]).await,
        [["firing", key], ["firing", key], ["resolved", key]]
    );
    let raised = mock.nth_body("/hook", 2).await;
    assert_eq!(raised["severity"], 1);
    assert_eq!(raised["text"], "No pod runs: its node is gone");
    assert_eq!(raised["details"]["Why"], "No pod runs: its node is gone");
    assert!(raised["details"]["Do"].is_string(), "{raised}");
    notifier.stop().await;
}

#[test]
fn only_a_web_address_stays_a_link() {
    for (runbook, is_kept) in [
        ("https://wiki.example/cart", true),
        ("ftp://wiki.example", false),
    ] {
        let mut page = problem("east/shop/cart");
        let mut lines = page.lines();
        lines.runbook = runbook.to_owned();
        page.context.lines = Some(Box::new(lines));
        let facts = MessageContent::for_workload_problem(&page).facts;
        assert_eq!(
            facts.contains(&("Runbook", runbook.to_owned())),
            is_kept,
            "{facts:?}"
        );
    }
}
