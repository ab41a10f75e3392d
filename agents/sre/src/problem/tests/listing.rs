use super::cluster::{NOW, TestCluster, pod_status, running_pod_status, terminated_state};
use picket_inventory::ProblemTracker;
use serde_json::json;

#[test]
fn marks_preexisting_problems() {
    let crashing = |name: &str| {
        pod_status(
            name,
            false,
            4,
            &json!({"waiting": {"reason": "CrashLoopBackOff"}}),
            &terminated_state(1, "Error", 20),
        )
    };
    let mut cluster = TestCluster::new();
    cluster.add_deployment("old", &[crashing("old")]);
    cluster.add_deployment("new", &[running_pod_status("new")]);
    let mut listing = ProblemTracker::default();
    listing.update(cluster.problems(), NOW);
    cluster.add_deployment("new", &[crashing("new")]);
    listing.update(cluster.problems(), NOW.plus_ms(10_000));
    let before: Vec<_> = listing
        .current_problems()
        .iter()
        .map(|listed| {
            (
                listed.problem.workload.name.clone(),
                listed.was_there_before,
            )
        })
        .collect();
    assert_eq!(
        before,
        [("new".to_owned(), false), ("old".to_owned(), true)]
    );
    // A crash-looping container looks healthy for a moment after each restart.
    cluster.add_deployment("new", &[running_pod_status("new")]);
    listing.update(cluster.problems(), NOW.plus_ms(20_000));
    assert_eq!(listing.current_problems().len(), 2);
    listing.update(cluster.problems(), NOW.plus_ms(80_000));
    assert_eq!(listing.current_problems().len(), 1);
    // A problem also ends after the clock has gone back.
    for earlier_ms in [3_600_000, 3_540_000] {
        listing.update(Vec::new(), NOW.plus_ms(-earlier_ms));
    }
    assert!(listing.current_problems().is_empty());
}
