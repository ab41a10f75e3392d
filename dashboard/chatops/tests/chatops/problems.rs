//! Tests that a broken workload is reported on every channel, and that the reports are closed
//! later.

use super::bridge::settings_with_all_channels;
use super::entries::START_TIME;
use super::mock::MockServer;
use super::receivers::problem;
use super::slack_shape::{all_text, check_body};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_core::pages::{Need, ProblemPage};
use picket_core::secret::Secret;
use picket_core::severity::Severity;
use picket_test_kit::{ScriptedCoordinator, eventually};
use serde_json::json;
use std::path::Path;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

/// Runs the service until the returned function is awaited.
async fn start(
    folder: &Path,
    mock: &MockServer,
    page: &Arc<Mutex<ProblemPage>>,
) -> impl AsyncFnOnce() + use<> {
    let clock: picket_core::time::Clock = Arc::new(|| START_TIME);
    let ledger = ScriptedCoordinator::default();
    let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
    let clocks = ServiceClocks {
        run: clock.clone(),
        wall: clock,
    };
    let mut settings = settings_with_all_channels(folder, mock);
    settings.webhook.url = Secret::new(mock.url("/hook"));
    settings.installation = "prod".to_owned();
    let state = folder.join("state");
    let chat = ChatOps::start(&settings, &state, approver, clocks);
    let page = page.clone();
    let view = move || vec![Need::new(page.lock().unwrap().clone(), true)];
    let chat = chat.await.unwrap().with_workload_problems(Arc::new(view));
    let (end, ended) = oneshot::channel::<()>();
    let task = tokio::spawn(chat.run(ledger, async move { drop(ended.await) }));
    async move || {
        end.send(()).unwrap();
        task.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn reports_broken_workload_once_then_resolves() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let page = Arc::new(Mutex::new(ProblemPage {
        summary: "Container cart ends with exit code 1: <!channel> no such table".into(),
        ..problem("east/shop/cart")
    }));
    let stop = start(folder.path(), &mock, &page).await;

    let sent = mock
        .wait_for_requests("/api/chat.postMessage", 1)
        .await
        .remove(0);
    check_body(&sent.body);
    let text = all_text(&sent.body);
    assert!(
        text.contains("Sev-1 east/shop/cart: it needs a person")
            && text.contains("Why: Container cart")
            && text.contains("no such table")
            && text.contains("Do\nkubectl"),
        "{text}"
    );
    let raised = mock.wait_for_requests("/pagerduty", 1).await.remove(0).body;
    assert_eq!(
        (&raised["dedup_key"], &raised["payload"]["severity"]),
        (
            &"picket-prod-problem-east/shop/cart".into(),
            &"critical".into()
        )
    );
    mock.wait_for_requests("/teams", 1).await;

    let mut ended = page.lock().unwrap().clone();
    ended.over_at = Some(START_TIME);
    let title = picket_chatops::summary::MessageContent::for_workload_problem(&ended).title;
    assert!(title.contains("not confirmed"), "{title}");
    ended.has_recovered = true;
    *page.lock().unwrap() = ended;
    assert!(
        all_text(&mock.wait_for_requests("/api/chat.update", 1).await[0].body)
            .contains("works again")
    );
    assert_eq!(
        mock.wait_for_requests("/pagerduty", 2).await[1].body["event_action"],
        "resolve"
    );
    mock.wait_for_requests("/teams", 2).await;
    stop().await;
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 1);
}

#[tokio::test]
async fn a_page_is_raised_and_closed_on_every_channel() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let log = folder.path().join("state/told-of-parts.json");
    let page = Arc::new(Mutex::new(ProblemPage {
        severity: Severity::Three,
        ..problem("east/shop/cart")
    }));
    let stop = start(folder.path(), &mock, &page).await;
    let count = |text| std::fs::read_to_string(&log).unwrap().matches(text).count();
    eventually("the pages are sent", async || {
        (count(r#""severity":3"#) == 4).then_some(())
    })
    .await;

    let mut worse = page.lock().unwrap().clone();
    worse.severity = Severity::One;
    worse.summary = "No pod runs".into();
    *page.lock().unwrap() = worse;
    mock.wait_for_requests("/pagerduty", 3).await;
    let replaced = mock.wait_for_requests("/api/chat.update", 1).await;
    assert!(all_text(&replaced[0].body).contains("Now Sev-1"));
    page.lock().unwrap().over_at = Some(START_TIME);
    let said = async |path, count, keys: [&str; 2]| {
        let all = mock.wait_for_requests(path, count).await;
        Vec::from_iter(
            all.iter()
                .map(|sent| keys.map(|key| sent.body[key].clone())),
        )
    };
    let (old, new) = (
        "picket-prod-problem-east/shop/cart",
        "picket-prod-problem-east/shop/cart|2",
    );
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
    let raised = &mock.requests_to("/hook")[1].body;
    assert_eq!(
        (&raised["severity"], &raised["text"]),
        (&json!(1), &json!("No pod runs"))
    );
    let details = &raised["details"];
    assert!(
        details["Why"] == "No pod runs" && details["Do"].is_string(),
        "{details}"
    );
    stop().await;
}
