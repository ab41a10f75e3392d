//! What an observer makes of the records that a clock which was ahead has left on the bus.

use super::*;

const YEAR_MS: i64 = 365 * 86_400_000;

#[tokio::test]
async fn incident_and_first_scan_from_the_future_are_moved_to_the_present() {
    let mut observer = Fixture::default();
    let cart = [sample_problem("cart", false)];
    for later_ms in [YEAR_MS, YEAR_MS + PAGE_GRACE_MS] {
        observer.update(&cart, later_ms).await;
    }
    observer.restart();
    observer.update(&cart, 0).await;
    let mut records = topics::INCIDENT.all().read(&observer.bus).await.unwrap();
    assert_eq!(records.next().unwrap().incident.opened_at, NOW);

    // It begins while no observer runs, and is no older than the installation.
    let late = ClusterProblem {
        since: NOW.plus_ms(60_000),
        ..sample_problem("late", true)
    };
    let problems = [late];
    observer.restart();
    for later_ms in [60_000, 60_000 + PAGE_GRACE_MS] {
        observer.update(&problems, later_ms).await;
    }
    assert_eq!(observer.open_incidents().await, ["late needs a person"]);
}
