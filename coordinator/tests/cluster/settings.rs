//! Tests that all nodes of a group use the same settings.

use crate::group::{TestCluster, acquire_lease};
use picket_coordinator::serve;
use picket_core::ids::Principal;
use picket_core::ports::{Coordinator as _, PortError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_of_the_first_start_stay_in_force() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    acquire_lease(&client, "r1", "a").await.unwrap();
    group.stop(2).await;
    let mut config = group.node_config(2);
    config.settings.limits.max_fleet_restart_ratio = 0.25;
    group.nodes.insert(2, serve(config).await.unwrap());
    assert_eq!(
        group
            .human_client(&[2])
            .status()
            .await
            .unwrap()
            .leases
            .len(),
        1
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_with_other_settings_is_kept_out() {
    let mut group = TestCluster::start().await;
    acquire_lease(&group.human_client(&[1, 2, 3]), "r1", "a")
        .await
        .unwrap();
    group.stop(2).await;
    std::fs::remove_dir_all(group.data_dir(2)).unwrap();
    let mut config = group.node_config(2);
    config.settings.limits.max_fleet_restart_ratio = 0.25;
    group.nodes.insert(2, serve(config).await.unwrap());
    let alone = group.client_with(
        &group.pki_dir(),
        &Principal::Human("test".into()),
        &[2],
        3_000,
    );
    let answer = alone.status().await;
    assert!(
        matches!(answer, Err(PortError::Unavailable { .. })),
        "{answer:?}"
    );
    acquire_lease(&group.human_client(&[1, 3]), "r2", "b")
        .await
        .unwrap();
}
