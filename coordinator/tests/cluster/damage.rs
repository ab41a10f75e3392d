//! Tests how a node handles a damaged log on disk.

use crate::group::{Commands as _, TEST_TIMEOUT, TestCluster, token_of};
use picket_coordinator::seat::Seat;
use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::PathBuf;
use tokio::net::TcpListener;

fn newest_segment(group: &TestCluster, id: u64) -> PathBuf {
    let files = fs::read_dir(group.data_dir(id))
        .unwrap()
        .map(|f| f.unwrap().path());
    files
        .filter(|p| p.extension().is_some_and(|e| e == "log"))
        .max()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_torn_write_is_cut_off_and_the_node_joins_again() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    let token = client.acquire("r1", "a").await;
    group.stop(2).await;
    let path = newest_segment(&group, 2);
    // Append an incomplete record.
    let head = fs::read(&path).unwrap()[..30].to_vec();
    OpenOptions::new()
        .append(true)
        .open(&path)
        .unwrap()
        .write_all(&head)
        .unwrap();
    group.restart(2).await.unwrap();
    let status = group.status_on(2).await;
    assert_eq!(token_of(&status, "a"), Some(token));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_in_the_middle_of_the_log_keeps_the_node_from_starting() {
    let mut group = TestCluster::start().await;
    let client = group.human_client(&[1, 2, 3]);
    for n in 0..5 {
        client.hold(&format!("scope-{n}")).await;
    }
    group.stop(3).await;
    let path = newest_segment(&group, 3);
    let mut bytes = fs::read(&path).unwrap();
    bytes[45] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let error = group.restart(3).await.unwrap_err().to_string();
    assert!(
        error.contains(&path.display().to_string()) && error.contains("at byte 0"),
        "{error}"
    );
    // The other two nodes keep serving. With an empty data directory, the node takes their
    // settings and a new id, because it has forgotten its votes.
    client.acquire("r9", "scope-9").await;
    fs::remove_dir_all(group.data_dir(3)).unwrap();
    let mut config = group.node_config(3);
    config.bootstrap = true;
    config.settings.queue_ttl_ms += 1;
    let listener = TcpListener::bind(&config.listen).await.unwrap();
    let healing = async {
        let mut seat = Seat::open(config, 0).await.unwrap();
        assert!(seat.wait_for_group(&listener).await.unwrap().is_none());
        let node = seat.serve_on(listener).await.unwrap();
        seat.ask_for_vote(&node).await.unwrap();
        node
    };
    let node = tokio::time::timeout(TEST_TIMEOUT, healing).await.unwrap();
    assert!(node.id() != 3 && node.is_voter());
    group.nodes.insert(3, node);
    assert_eq!(group.status_on(3).await.leases.len(), 6);
}
