//! Tests in a browser that savings and risks show whole lists, and act only on what they show.

use super::{run_script, start_with_clerk_and};
use crate::fake::{self, samples};
use picket_core::access::Role;
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ports::Bus as _;
use serde_json::json;
use std::time::Duration;

fn findings() -> Vec<FindingRecord> {
    let nodes = Vec::from_iter((1..=60).map(|number| format!("node-{number}"))).join(", ");
    let blockers =
        Vec::from_iter((1..=5).map(|number| format!("shop/Pod/bare-{number} has no controller")));
    let spare = json!({"check": "spare-nodes", "evidence": [format!("Now: {nodes}")]});
    let kept = json!({"check": "spare-nodes", "evidence": blockers, "part_of": "Cluster/east"});
    let saving = json!({
        "fix": "Lower it. The patch: kubectl patch web", "brief_fix": "Lower it", "command": "kubectl patch web",
        "check": "over-requested", "progress": {"currency": "EUR", "found": 70.0},
    });
    let mut all = vec![
        samples::finding("f-nodes", "finops", "Cluster/east", spare),
        samples::finding("f-kept", "finops", "Node/kept", kept),
        samples::finding("f-web", "finops", "shop/Deployment/web", saving),
    ];
    all.extend((0..60).map(|n| {
        let (id, subject) = (format!("f-{n}"), format!("shop/Deployment/app-{n}"));
        samples::finding(&id, "secops", &subject, json!({"check": "privileged"}))
    }));
    serde_json::from_value(all.into()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_see_whole_lists_and_dismiss_and_restore_a_saving() {
    let running = start_with_clerk_and("user:admin", Role::Admin).await;
    // Publishes the findings with their acceptances, as an agent does.
    let agent = async {
        let (mut records, prefix) = (findings(), FindingAcceptance::topic_prefix(&"east".into()));
        let mut beat = tokio::time::interval(Duration::from_millis(300));
        loop {
            for published in running.mesh.bus.latest(&prefix, 0).await.unwrap() {
                let acceptance: FindingAcceptance =
                    serde_json::from_slice(&published.value).unwrap();
                let id = &published.topic[prefix.len()..];
                let record = records
                    .iter_mut()
                    .find(|record| record.finding.id == id)
                    .unwrap();
                record.accepted = (fake::now() < acceptance.until).then_some(acceptance);
            }
            running.publish("finding.east.finops.0", &records).await;
            beat.tick().await;
        }
    };
    let script = run_script(&running, "savings.mjs", "savings", 0);
    tokio::select! {
        () = script => {}
        () = agent => {}
    }
    running.shut_down().await;
}
