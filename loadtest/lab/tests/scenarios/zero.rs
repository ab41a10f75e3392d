use crate::world::{finish, start, was_asked};
use picket_core::cause::Cause;
use picket_core::coordination::LedgerEntry;
use picket_core::ids::AgentKind;
use picket_core::ledger::EntryState;
use picket_kubernetes::{
    FENCING_TOKEN, Kind, REPLICAS_BEFORE_ZERO, VersionedStore as _, WriteMode,
};
use picket_lab::eval::world::RunSpec;
use picket_loadtest::scenario::Scenario;
use serde_json::{Value, json};

/// Length of each half of the test, in event time. Picket learns the usual load in the first half,
/// and the service recovers in the second.
const HALF_RUN_DURATION_S: i64 = 300;

/// The service was scaled to zero by Picket as if it were idle, but other services call it.
#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn scales_up_from_zero_when_called() {
    let annotations = json!({ FENCING_TOKEN: "1", REPLICAS_BEFORE_ZERO: "3" });
    assert!(!was_asked(&scale_to_zero_and_recover(annotations).await));
}

#[tokio::test]
#[ignore = "needs the model, --thorough"]
async fn asks_before_it_undoes_a_scale_to_zero_by_hand() {
    let annotations = json!({ FENCING_TOKEN: "1" });
    assert!(was_asked(&scale_to_zero_and_recover(annotations).await));
}

/// Scales a service that others call to zero, and returns the entry that brings it back.
async fn scale_to_zero_and_recover(annotations: Value) -> LedgerEntry {
    let mut world = start(&RunSpec::new(Scenario::OneOom, 3, 2 * HALF_RUN_DURATION_S)).await;
    world.run(HALF_RUN_DURATION_S).await.unwrap();
    let api = world.clusters.values().next().unwrap().actuator_api();
    let at = Kind::Deployment.object_ref("logistics", "tracking");
    let to_zero = json!({"metadata": { "annotations": annotations }, "spec": {"replicas": 0}});
    api.patch(&at, &to_zero, WriteMode::Commit).await.unwrap();
    world.run(HALF_RUN_DURATION_S).await.unwrap();
    let deployment = api.get(&at).await.unwrap();
    assert_eq!(deployment["spec"]["replicas"], 3, "{deployment}");
    let (_, seen, _) = finish(world).await;
    // The exporter gets no requests, and other services request far more resources than they use.
    // Ten minutes of measurements are not enough to propose savings.
    let savings: Vec<_> = seen
        .ledger
        .iter()
        .filter(|e| e.proposal.agent == AgentKind::FinOps)
        .collect();
    assert!(savings.is_empty(), "{savings:?}");
    let back: Vec<_> = seen
        .ledger
        .iter()
        .filter(|e| e.proposal.cause == Cause::ScaledToZero)
        .collect();
    assert!(
        matches!(&back[..], [entry] if entry.state == EntryState::Settled && entry.work.action().service.name == "tracking"),
        "{back:?}"
    );
    back[0].clone()
}
