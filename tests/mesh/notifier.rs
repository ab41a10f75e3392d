//! Tests that one of several notifiers sends, that another takes over, and that pages go out while
//! the coordinator is down.

use crate::scripted::ScriptedServers;
use crate::signed_in_run::{CLUSTER, HUB, SignedInRun, signed_in_config};
use picket_core::ids::{Principal, ServiceId};
use picket_core::pages::ProblemPage;
use picket_core::severity::Severity;

const FOLDER: &str = "notifier";

async fn wait_for_text(run: &SignedInRun, file: &str, text: &str) {
    let path = run.path(FOLDER).join(file);
    run.wait_until(&format!("{file} has `{text}`"), async || {
        let found = std::fs::read_to_string(&path).ok()?;
        found.contains(text).then_some(())
    })
    .await;
}

async fn start_notifier(run: &mut SignedInRun, process: &str, expected: &str) {
    run.start_apart(&Principal::Notifier, process);
    wait_for_text(run, &format!("logs/{process}.log"), expected).await;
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
    let (servers, slack) = ScriptedServers::start().await;
    let mut config = signed_in_config();
    // The dashboard gets this key too, and must send nothing.
    config.orchestration.chatops.slack_webhook = format!("http://{slack}/slack");
    let mut run = SignedInRun::start(config).await;
    start_notifier(&mut run, "first", "is elected").await;
    start_notifier(&mut run, "second", "standing by").await;
    page(&run, "basket").await;
    run.wait_until("the report counts the page", async || {
        let arguments = ["report", "--namespace", "shop", "--csv"];
        let csv = String::from_utf8(run.command(HUB, &arguments).output().ok()?.stdout).ok()?;
        let counted = format!("workloads,{CLUSTER}/shop/basket,pages,1,");
        (csv.contains(&counted) && csv.contains("receivers,default/slack,pages,")).then_some(())
    })
    .await;

    run.sigkill(FOLDER, "first");
    page(&run, "catalogue").await;
    wait_for_text(&run, "logs/second.log", "is elected").await;
    run.wait_until("the report shows a gap", async || {
        let csv = run.command(HUB, &["report", "--csv"]).output().ok()?.stdout;
        let csv = String::from_utf8(csv).ok()?;
        csv.contains("A notifier was interrupted").then_some(())
    })
    .await;

    start_notifier(&mut run, "third", "standing by").await;
    run.sigkill(HUB, "coordinator");
    page(&run, "invoices").await;
    run.sigkill(FOLDER, "second");
    page(&run, "shipping").await;

    let messages = servers.lock_state().slack.clone();
    let count = |workload: &str| messages.iter().filter(|one| one.contains(workload)).count();
    assert_eq!(["basket", "catalogue"].map(count), [1, 1], "{messages:?}");
    // Without a quorum, a duplicate is allowed.
    assert!(
        count("invoices") >= 1 && count("shipping") >= 1,
        "{messages:?}"
    );
}
