use super::cluster::*;
use picket_inventory::ProblemTracker;

#[test]
fn marks_preexisting_problems() {
    let mut cluster = TestCluster::new();
    cluster.add_deployment("old", &[crashing_pod_status("old")]);
    cluster.add_deployment("new", &[running_pod_status("new")]);
    let mut listing = ProblemTracker::default();
    listing.update(cluster.problems(), NOW);
    cluster.add_deployment("new", &[crashing_pod_status("new")]);
    listing.update(cluster.problems(), NOW.plus_ms(10_000));
    let listed = listing.current_problems();
    let before: Vec<_> = listed
        .iter()
        .map(|listed| (&*listed.problem.workload.name, listed.was_there_before))
        .collect();
    assert_eq!(before, [("new", false), ("old", true)]);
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

#[test]
fn problem_ends_at_once_with_its_namespace() {
    let mut cluster = TestCluster::new();
    cluster.add_deployment("api", &[crashing_pod_status("api")]);
    let own = cluster.problems()[0].workload.namespace.clone();
    let mut listing = ProblemTracker::default();
    listing.update(cluster.problems(), NOW);
    for (deleted, left) in [("other".to_owned(), 1), (own, 0)] {
        listing.end_in(&[deleted].into());
        assert_eq!(listing.current_problems().len(), left);
    }
}
