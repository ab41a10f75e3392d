//! Tests of waiting for news.

use crate::group::{Commands as _, TestCluster, east_actuator, http_client};
use crate::watch::post_facts_and_enable_autonomy;
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::ports::Coordinator as _;
use picket_test_kit::eventually;
use std::time::Duration;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_and_a_lost_quorum_end_the_wait_but_no_lease_or_other_cluster_does() {
    let mut group = TestCluster::start().await;
    post_facts_and_enable_autonomy(&group).await;
    let follower = group.wait_for_leader().await % 3 + 1;
    let actuator = east_actuator();
    let http = http_client(&group.pki_dir(), &actuator);
    let url = format!("https://{}/v1/news", group.addresses[&follower]);
    let news = async |query: &str| {
        let answer = http.get(format!("{url}{query}")).send().await.unwrap();
        answer.json::<u64>().await.ok()
    };
    let person = group.human_client(&[follower]);
    let other = group.client(&Principal::Actuator("west".into()), &[follower]);
    // On a busy machine, an election can be news, and a late tick can end a wait with an error.
    let mut attempt = 0;
    let before = eventually("a wait without news", async || {
        attempt += 1;
        let name = format!("attempt-{attempt}");
        // A linearizable read lets the follower catch up.
        person.status().await.unwrap();
        let before = news("").await?;
        person.acquire(&name, &name).await;
        other.register(&name).await;
        person.status().await.unwrap();
        let after = news(&format!("?seen={before}&wait_ms=600")).await?;
        (after == before).then_some(before)
    })
    .await;

    let long = format!("?seen={before}&wait_ms=30000");
    let (woken, stopped) = tokio::join!(
        tokio::time::timeout(Duration::from_secs(20), eventually("news", || news(&long))),
        person.submit("stop".into(), Command::Stop { keep_undos: false })
    );
    stopped.unwrap();
    assert!(woken.unwrap() > before);

    let client = group.client(&actuator, &[follower]);
    for id in (1..=3).filter(|id| *id != follower) {
        group.stop(id).await;
    }
    let ended = tokio::time::timeout(Duration::from_secs(20), client.wait_for_news()).await;
    let error = ended.unwrap().unwrap_err().to_string();
    assert!(error.contains("hears no leader"), "{error}");
}
