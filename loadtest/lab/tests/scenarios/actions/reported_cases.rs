//! Replays problems that users reported for other systems.

use super::mesh::TestMesh;
use picket_core::action::{Action, Remediation};
use picket_core::ids::ServiceId;
use picket_core::ledger::EntryState;
use picket_core::phase::Phase;
use picket_core::ports::{PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_test_kit::assert_has;
use serde_json::{Deserializer, Value, json};

const JAVA_HEAP_CASE: &str = "10-java-heap-cut-below-its-maximum";

fn read_case_documents(case: &str, file: &str) -> Vec<Value> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures");
    let path = format!("{folder}/cases/{case}/{file}");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let values = Deserializer::from_str(&text).into_iter();
    values.map(Result::unwrap).collect()
}

/// Returns a mesh with the case's objects, and the case's Deployment.
async fn start_case(case: &str, phase: Phase) -> (TestMesh, Value) {
    let list = read_case_documents(case, "objects.json").remove(0);
    let objects = list["items"].as_array().unwrap();
    (TestMesh::start(phase, objects).await, objects[0].clone())
}

async fn replay_oom_kills(case: &str, phase: Phase) -> (TestMesh, Value) {
    let (mut mesh, deployment) = start_case(case, phase).await;
    for request in read_case_documents(case, "killed.jsonl") {
        mesh.send_telemetry(&request).await;
    }
    mesh.advance_without_telemetry(15).await;
    (mesh, deployment)
}

fn read_periodic_otlp_request(case: &str) -> Value {
    read_case_documents(case, "every-5-seconds.json").remove(0)
}

#[tokio::test]
async fn minutes_of_low_usage_are_not_waste() {
    let (mut mesh, _) = start_case(JAVA_HEAP_CASE, Phase::Autonomous).await;
    mesh.send_telemetry_for(&read_periodic_otlp_request(JAVA_HEAP_CASE), 360)
        .await;
    assert_eq!(mesh.incidents().await, []);
    assert_eq!(mesh.ledger().await, []);
}

#[tokio::test]
async fn rightsizing_leaves_room_for_the_java_heap_and_yields_to_an_incident() {
    let (mut mesh, deployment) = start_case(JAVA_HEAP_CASE, Phase::Assist).await;
    let mut request = read_periodic_otlp_request(JAVA_HEAP_CASE);
    mesh.step_s = 120;
    mesh.send_telemetry_for(&request, 23 * 3600 - 600).await;
    // Longer steps would leave the cluster's state too old for an action.
    mesh.step_s = 5;
    for _ in 0..3 * 720 {
        if !mesh.ledger().await.is_empty() {
            break;
        }
        mesh.send_telemetry(&request).await;
    }
    let remedy = mesh.first_entry().await.proposal.action.remediation;
    let new: Vec<_> = remedy.request_changes().iter().map(|one| one.to).collect();
    assert_eq!(new, [500, 1280 << 20], "{remedy:?}");

    let duration = "/resourceMetrics/0/scopeMetrics/0/metrics/5/histogram/dataPoints/0";
    request.pointer_mut(duration).unwrap()["attributes"] =
        json!([{"key": "http.response.status_code", "value": {"intValue": "500"}}]);
    mesh.send_telemetry_for(&request, 60).await;
    let incidents = mesh.incidents().await;
    assert_eq!(incidents.len(), 2, "{incidents:?}");
    mesh.approve_first_entry().await;
    mesh.send_telemetry_for(&request, 15).await;
    let entry = mesh.first_entry().await;
    assert_eq!(entry.state, EntryState::Cancelled);
    assert_has(&entry.why_not_done().unwrap(), &["open incident"]);
    assert_eq!(mesh.read_object(&deployment)["spec"], deployment["spec"]);
}

#[tokio::test]
async fn limit_of_half_a_byte_is_reported_as_a_typo() {
    let (mesh, _) = replay_oom_kills("12-limit-of-half-a-byte", Phase::Autonomous).await;
    assert_has(&mesh.diagnosis().await.sentence, &["typo: 500M or 500Mi"]);
    assert_eq!(mesh.ledger().await, []);

    let action = Action {
        service: ServiceId::new("east", "units", "mailer"),
        remediation: Remediation::SetMemoryLimit {
            container: "mailer".into(),
            limit_bytes: 0,
        },
    };
    let answer = mesh.executor().prepare(&Work::Do { action }).await;
    let Err(PortError::Refused { why, .. }) = answer else {
        panic!("{answer:?}");
    };
    assert_has(&why, &["0 bytes"]);
}

#[tokio::test]
async fn limit_that_a_webhook_rewrites_is_not_raised() {
    let (mesh, _) = replay_oom_kills("13-limit-rewritten-by-a-webhook", Phase::Autonomous).await;
    let diagnosis = mesh.diagnosis().await;
    let difference = "limit of 16 MiB but the workload specifies 256 MiB";
    assert_has(&diagnosis.sentence, &[difference]);
    assert_has(&format!("{:?}", diagnosis.evidence), &["15 of 16 MiB"]);
    assert_eq!(mesh.ledger().await, []);
}

#[tokio::test]
async fn refusal_names_the_autoscaler_that_manages_the_memory_limit() {
    let case = "14-limit-that-an-autoscaler-sets";
    let (mut mesh, deployment) = replay_oom_kills(case, Phase::Assist).await;
    mesh.approve_first_entry().await;
    mesh.advance_without_telemetry(10).await;
    let entry = mesh.first_entry().await;
    assert_eq!(entry.state, EntryState::Cancelled);
    assert_has(
        &entry.why_not_done().unwrap(),
        &["VerticalPodAutoscaler web"],
    );
    assert_eq!(mesh.read_object(&deployment)["spec"], deployment["spec"]);
}

#[tokio::test]
async fn rollout_whose_pods_never_start_gets_a_rollback_with_a_warning() {
    let case = "19-rollout-that-takes-every-pod";
    let (mut mesh, _) = start_case(case, Phase::Autonomous).await;
    mesh.send_telemetry_for(&read_periodic_otlp_request(case), 60)
        .await;
    let entry = mesh.first_entry().await;
    assert_eq!(entry.state, EntryState::AwaitingApproval, "{entry:?}");
    let proposal = entry.proposal;
    assert_eq!(proposal.cause.as_str(), "bad_deployment");
    let rollback = Remediation::Rollback { to_revision: 3 };
    assert_eq!(proposal.action.remediation, rollback);
    assert_has(&proposal.sentence, &["revision 4", "all its pods at once"]);
}
