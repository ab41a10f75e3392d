//! Tests that one of several notifiers sends, that another takes over, and that pages go out while
//! the coordinator is down.

use crate::mesh_run::CLUSTER;
use crate::scripted::ScriptedServers;
use crate::signed_in_run::{SignedInRun, signed_in_config};
use picket_core::ids::ServiceId;
use picket_core::pages::ProblemPage;
use picket_core::severity::Severity;
use picket_test_kit::Run as _;

async fn wait_for_text(run: &SignedInRun, file: &str, text: &str) {
    let has_text = async || run.read(&format!("notifier/{file}")).contains(text);
    run.until(&format!("{file} has `{text}`"), has_text).await;
}

async fn start_notifier(run: &SignedInRun, process: &str, expected: &str) {
    run.start_apart("notifier", process);
    wait_for_text(run, &format!("{process}.log"), expected).await;
}

/// Publishes a page as an observer does, and waits until a notifier has sent and recorded it.
async fn page(run: &SignedInRun, workload: &str) {
    let page = ProblemPage {
        workload: ServiceId::new(CLUSTER, "shop", workload),
        incident: format!("inc-{workload}").into(),
        severity: Severity::One,
        summary: "No pod runs".into(),
        next_step: "Read its events".into(),
        since: run.wiring.clock.now(),
        over_at: None,
        sent_by_agent: false,
        has_recovered: false,
        is_about_action: false,
        context: Default::default(),
    };
    page.publish(&run.bus).await.unwrap();
    wait_for_text(run, "data/chatops/told-of-parts.json", workload).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server"]
async fn pages_survive_failover_and_loss_of_quorum() {
    let servers = ScriptedServers::start().await;
    let mut config = signed_in_config();
    // The dashboard gets this key too, and must send nothing.
    config.orchestration.chatops.slack_webhook = servers.slack_url();
    let run = SignedInRun::start(config).await;
    start_notifier(&run, "first", "is elected").await;
    start_notifier(&run, "second", "standing by").await;
    page(&run, "basket").await;
    let mut report = run.picket("report --namespace shop --csv");
    report.eventually_prints(&format!("workloads,{CLUSTER}/shop/basket,pages,1,"));
    report.eventually_prints("receivers,default/slack,pages,");

    run.kill("notifier/first");
    page(&run, "catalogue").await;
    wait_for_text(&run, "second.log", "is elected").await;
    run.picket("report --csv")
        .eventually_prints("A notifier was interrupted");

    start_notifier(&run, "third", "standing by").await;
    run.kill("coordinator");
    page(&run, "invoices").await;
    run.kill("notifier/second");
    page(&run, "shipping").await;

    let messages = servers.slack_messages().await;
    let count = |workload: &str| messages.iter().filter(|one| one.contains(workload)).count();
    assert_eq!(["basket", "catalogue"].map(count), [1, 1], "{messages:?}");
    // Without a quorum, a duplicate is allowed.
    assert!(
        count("invoices") >= 1 && count("shipping") >= 1,
        "{messages:?}"
    );
}
