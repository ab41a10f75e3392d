//! Tests that the alerts of a real Alertmanager open and close an incident, even if either side
//! restarts.

use crate::json::find;
use crate::scripted::http;
use crate::up_run::Workstation;
use picket::roles::gateway::webhook_token_file;
use picket_adapters::clock::wall_clock;
use picket_core::config::Mesh;
use picket_core::time::Timestamp;
use picket_test_kit::free_address;
use serde_json::{Value, json};

/// Returns a configuration with which Alertmanager sends all alerts to Picket's gateway.
fn alertmanager_config(mesh: &Mesh) -> Value {
    let webhook = json!({
        "url": format!("http://{}/alertmanager", mesh.otlp_http_listen),
        "send_resolved": true,
        "http_config": { "authorization": { "credentials_file": webhook_token_file(&mesh.clusters[0]) } },
    });
    json!({
        "route": { "receiver": "picket", "group_wait": "1s", "group_interval": "1s", "repeat_interval": "30m" },
        "receivers": [{ "name": "picket", "webhook_configs": [webhook] }],
    })
}

/// Returns the ids of the incidents with this status on the alert's workload.
fn cart_incident_ids(run: &Workstation, status: &str) -> Vec<String> {
    let records = run.incidents();
    let records = records.as_array().into_iter().flatten();
    records
        .map(|record| &record["incident"])
        .filter(|incident| incident["service"] == "lab/shop/cart" && incident["status"] == status)
        .map(|incident| incident["id"].as_str().unwrap().to_owned())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs nats-server, alertmanager, --thorough"]
async fn alert_incident_survives_restarts() {
    let run = Workstation::with_objects(Vec::new()).await;
    let mesh = run.up("").await.config.mesh;
    run.write("alertmanager.yml", alertmanager_config(&mesh).to_string());
    let address = free_address();
    // Without clustering, it opens no additional port.
    let options = "--config.file=alertmanager.yml --storage.path=alerts --cluster.listen-address=";
    let mut alertmanager = run.command("prometheus-alertmanager", options);
    alertmanager.arg(format!("--web.listen-address={address}"));
    let starts = wall_clock();
    let send_alert = async |ends: Timestamp| {
        let alerts = json!([{
            "labels": { "alertname": "HighErrorRate", "severity": "critical", "namespace": "shop", "deployment": "cart" },
            "annotations": { "summary": "a tenth of all orders fails" },
            "startsAt": starts.to_rfc3339(), "endsAt": ends.to_rfc3339(),
        }]);
        let url = format!("http://{address}/api/v2/alerts");
        let send = async || http().post(&url).json(&alerts).send().await;
        let answer = run.until("Alertmanager listens", send).await;
        answer.error_for_status().unwrap();
    };

    run.start("alertmanager", &mut alertmanager);
    send_alert(starts.plus_ms(600_000)).await;
    let open = async || Some(cart_incident_ids(&run, "open")).filter(|ids| !ids.is_empty());
    let first = run.until("the alert opens an incident", open).await;
    assert_eq!(first.len(), 1, "{first:?}");

    run.stop("alertmanager");
    run.start("alertmanager", &mut alertmanager);
    send_alert(starts.plus_ms(600_000)).await;
    run.kill("gateway");
    run.kill("agents");
    let updated_at = async || {
        let records = run.incidents();
        find(&records, "/incident/id", &first[0])?["incident"]["updated_at"].as_i64()
    };
    let before = run.until("the incident is listed", &updated_at).await;
    let is_updated = async || updated_at().await > Some(before);
    run.until("the new agent continues it", is_updated).await;
    assert_eq!(cart_incident_ids(&run, "open"), first);

    send_alert(wall_clock()).await;
    let is_over = async || cart_incident_ids(&run, "resolved").contains(&first[0]);
    run.until("the resolved alert ends it", is_over).await;
    let others = cart_incident_ids(&run, "open");
    assert!(others.is_empty(), "the alert has opened {others:?}");
}
