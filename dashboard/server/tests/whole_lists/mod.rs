//! Tests in a browser that savings and risks show whole lists, and act only on what they show.

use crate::fake::{self, scenes};
use picket_core::access::{AccessChange, Role};
use picket_core::finding_record::{FindingAcceptance, FindingRecord};
use picket_core::ports::Bus as _;
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::time::Duration;

fn finding(id: &str, agent: &str, check: &str, subject: &str, more: Value) -> FindingRecord {
    let mut record = json!({
        "id": id, "agent": agent, "check": check, "controls": [], "subject": subject, "severity": "low",
        "summary": format!("About {subject}"), "cluster": "east", "first_seen": 0, "updated_at": 0,
    });
    record
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    serde_json::from_value(record).unwrap()
}

fn findings() -> Vec<FindingRecord> {
    let nodes = Vec::from_iter((1..=60).map(|number| format!("node-{number}"))).join(", ");
    let blockers =
        Vec::from_iter((1..=5).map(|number| format!("shop/Pod/bare-{number} has no controller")));
    let saving = json!({
        "fix": "Lower it. The patch: kubectl patch web", "brief_fix": "Lower it", "command": "kubectl patch web",
        "progress": {"currency": "EUR", "found": 70.0},
    });
    let mut all = vec![
        finding(
            "f-nodes",
            "finops",
            "spare-nodes",
            "Cluster/east",
            json!({"evidence": [format!("Now: {nodes}")]}),
        ),
        finding(
            "f-kept",
            "finops",
            "spare-nodes",
            "Node/kept",
            json!({"evidence": blockers, "part_of": "Cluster/east"}),
        ),
        finding(
            "f-web",
            "finops",
            "over-requested",
            "shop/Deployment/web",
            saving,
        ),
    ];
    all.extend((0..60).map(|number| {
        let subject = format!("shop/Deployment/app-{number}");
        finding(
            &format!("f-{number}"),
            "secops",
            "privileged",
            &subject,
            json!({}),
        )
    }));
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs chromium, node"]
async fn two_people_see_whole_lists_and_dismiss_and_restore_a_saving() {
    let running = fake::start_dashboard_with_sign_in().await;
    for binding in [
        scenes::binding("user:admin", Role::Admin, &[]),
        scenes::binding("user:clerk", Role::Operator, &["shop"]),
    ] {
        scenes::change_access(&running, AccessChange::GrantRole { binding }).await;
    }
    // Publishes the findings with their acceptances, as an agent does.
    let agent = async {
        let (mut records, prefix) = (findings(), FindingAcceptance::topic_prefix(&"east".into()));
        let mut beat = tokio::time::interval(Duration::from_millis(300));
        loop {
            for published in running.bus.latest(&prefix, 0).await.unwrap() {
                let acceptance: FindingAcceptance =
                    serde_json::from_slice(&published.value).unwrap();
                let id = &published.topic[prefix.len()..];
                let record = records
                    .iter_mut()
                    .find(|record| record.finding.id == id)
                    .unwrap();
                record.accepted = (fake::now() < acceptance.until).then_some(acceptance);
            }
            let page = serde_json::to_vec(&records).unwrap();
            running
                .bus
                .put("finding.east.finops.0", page)
                .await
                .unwrap();
            beat.tick().await;
        }
    };
    let script = crate::run_script(
        "savings.mjs",
        &running,
        OsStr::new("savings"),
        ("PICKET_WORKLOADS", "0"),
    );
    tokio::select! {
        () = script => {}
        () = agent => {}
    }
    running.shut_down().await;
}
