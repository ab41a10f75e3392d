//! Tests that a broken workload is reported on every channel, and that the reports are closed
//! later.

use super::bridge::settings_with_all_channels;
use super::entries::START_TIME;
use super::mock::MockServer;
use super::slack_shape::{all_text, check_body};
use picket_chatops::approver::ClientsByPerson;
use picket_chatops::bridge::problems::WorkloadProblem;
use picket_chatops::service::{ChatOps, ServiceClocks};
use picket_core::ids::ServiceId;
use picket_core::severity::Severity;
use picket_test_kit::ScriptedCoordinator;
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;

#[tokio::test]
async fn reports_broken_workload_once_then_resolves() {
    let (folder, mock) = (tempfile::tempdir().unwrap(), MockServer::start().await);
    let problem = WorkloadProblem {
        workload: ServiceId::new("east", "shop", "cart"),
        incident: "api-7".into(),
        severity: Severity::One,
        summary: "Container cart ends with exit code 1: <!channel> no such table".into(),
        next_step: "Read its last lines".into(),
        since: START_TIME,
        is_over: false,
        has_recovered: false,
        is_about_action: false,
    };
    let clock: picket_core::time::Clock = Arc::new(|| START_TIME);
    let ledger = ScriptedCoordinator::default();
    let approver = ClientsByPerson::new([("kim".to_owned(), ledger.as_person("kim"))]);
    let clocks = ServiceClocks {
        run: clock.clone(),
        wall: clock,
    };
    let problems = Arc::new(Mutex::new(vec![problem.clone()]));
    let shown = problems.clone();
    let chat = ChatOps::start(
        &settings_with_all_channels(folder.path(), &mock),
        &folder.path().join("state"),
        approver,
        clocks,
    )
    .await
    .unwrap();
    let chat = chat.with_workload_problems(Arc::new(move || shown.lock().unwrap().clone()));
    let (end, ended) = oneshot::channel::<()>();
    let task = tokio::spawn(async move {
        chat.run(ledger, async move { drop(ended.await) })
            .await
            .unwrap()
    });

    let sent = mock
        .wait_for_requests("/api/chat.postMessage", 1)
        .await
        .remove(0);
    check_body(&sent.body);
    let text = all_text(&sent.body);
    assert!(
        text.contains("Sev-1: east/shop/cart is broken") && text.contains("no such table"),
        "{text}"
    );
    let raised = mock.wait_for_requests("/pagerduty", 1).await.remove(0).body;
    assert_eq!(
        (&raised["dedup_key"], &raised["payload"]["severity"]),
        (&"picket-problem-east/shop/cart".into(), &"critical".into())
    );
    mock.wait_for_requests("/teams", 1).await;

    let accepted = WorkloadProblem {
        is_over: true,
        ..problem.clone()
    };
    let title = picket_chatops::summary::MessageContent::for_workload_problem(&accepted).title;
    assert!(title.contains("not confirmed"), "{title}");
    *problems.lock().unwrap() = vec![WorkloadProblem {
        is_over: true,
        has_recovered: true,
        ..problem
    }];
    assert!(
        all_text(&mock.wait_for_requests("/api/chat.update", 1).await[0].body)
            .contains("works again")
    );
    assert_eq!(
        mock.wait_for_requests("/pagerduty", 2).await[1].body["event_action"],
        "resolve"
    );
    mock.wait_for_requests("/teams", 2).await;
    end.send(()).unwrap();
    task.await.unwrap();
    assert_eq!(mock.requests_to("/api/chat.postMessage").len(), 1);
}
