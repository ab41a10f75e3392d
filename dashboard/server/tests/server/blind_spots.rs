//! What the pages say about data that Picket lacks.

use crate::fake;
use crate::fake::teams::publish_team;
use picket_core::blind_spot::BlindSpot;
use picket_core::finding_record::CheckCoverage;
use picket_core::ids::AgentKind;
use picket_core::parts::{Part, PartHealth};
use picket_core::ports::Readings;
use picket_core::telemetry_coverage::TelemetryCoverage;
use serde_json::{Value, json};

#[tokio::test]
async fn overview_lists_the_blind_spots_of_its_cluster_without_notices() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let spot = BlindSpot::new("some_limit", "Lost.", "Raise it.").in_cluster(&"east".into());
    let notice = BlindSpot {
        is_notice: true,
        ..BlindSpot::new("notice", "", "")
    };
    let kind = AgentKind::Sre;
    running.report_part(Part::Agent { kind }, PartHealth::Working);
    running.mesh.parts.lock().unwrap()[0].blind_spots = vec![spot, notice];
    let overview: Value = kim.wait_for("/api/overview", "some_limit").await.json();
    let spot =
        json!({"cluster": "east", "kind": "some_limit", "what": "Lost.", "fix": "Raise it."});
    assert_eq!(overview["blind_spots"], json!([spot]));
    let of_west: Value = kim.read("/api/overview?cluster=west").await;
    assert_eq!(of_west["blind_spots"], json!([]));
    running.shut_down().await;
}

#[tokio::test]
async fn zero_is_measured_only_while_the_agents_work_and_their_checks_have_results() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    // Each row differs from the one before, and from west, where nothing is measured.
    for (unchecked, silent, saving, risks) in [
        (None, None, true, true),
        (Some(AgentKind::SecOps), None, true, false),
        (Some(AgentKind::FinOps), None, false, true),
        (None, Some(AgentKind::Sre), true, false),
        (None, Some(AgentKind::FinOps), false, true),
    ] {
        if let Some(kind) = silent {
            running.report_part(Part::Agent { kind }, PartHealth::Silent);
        }
        for agent in [AgentKind::Sre, AgentKind::FinOps, AgentKind::SecOps] {
            let unknown = (unchecked == Some(agent)).then(|| ("check".to_owned(), String::new()));
            let checks = CheckCoverage {
                cluster: "east".into(),
                agent,
                unknown: unknown.into_iter().collect(),
                left_out: 0,
            };
            running.publish(&checks.topic(), &checks).await;
        }
        let wanted =
            format!(r#""is_saving_measured":{saving},"risks_high":0,"are_risks_measured":{risks}"#);
        kim.wait_for("/api/clusters", &wanted).await;
    }
    running.shut_down().await;
}

#[tokio::test]
async fn workload_is_measured_only_by_a_recent_report() {
    let running = fake::start_dashboard().await;
    let kim = running.visitor();
    let record = publish_team(&running, 1, "shop", "cart").await;
    let service = record.incident.service;
    for (age_ms, count) in [(0, 1), (240_000, 0)] {
        let readings = Readings {
            request_rate: Some(1.0),
            ..Readings::default()
        };
        let measured = std::iter::once((&service, readings));
        let at = fake::now().plus_ms(-age_ms);
        let report = TelemetryCoverage::new(&service.cluster, measured, at);
        running.publish(&report.topic(), &report).await;
        let wanted =
            format!(r#""workloads":1,"workloads_degraded":0,"workloads_measured":{count}"#);
        kim.wait_for("/api/clusters", &wanted).await;
    }
    running.shut_down().await;
}
