//! Tests that all nodes of a group use the same settings.

use crate::group::{Commands as _, TestCluster};
use picket_coordinator::serve;
use picket_core::ports::{Coordinator as _, PortError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_the_first_start_stay_in_force() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    client.acquire("r1", "a").await;
    group.stop(2).await;
    let mut config = group.node_config(2);
    config.settings.limits.max_fleet_restart_ratio = 0.25;
    group.nodes.insert(2, serve(config).await.unwrap());
    assert_eq!(group.status_on(2).await.leases.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_with_other_settings_is_kept_out() {
    let mut group = TestCluster::start().await;
    group.human_client(&[1, 2, 3]).acquire("r1", "a").await;
    group.stop(2).await;
    std::fs::remove_dir_all(group.data_dir(2)).unwrap();
    let mut config = group.node_config(2);
    config.settings.limits.max_fleet_restart_ratio = 0.25;
    group.nodes.insert(2, serve(config).await.unwrap());
    let alone = group.impatient_client(2, 3_000);
    let answer = alone.status().await;
    assert!(
        matches!(answer, Err(PortError::Unavailable { .. })),
        "{answer:?}"
    );
    group.human_client(&[1, 3]).acquire("r2", "b").await;
}
