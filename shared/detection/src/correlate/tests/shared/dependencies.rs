//! Tests that a caller belongs to the incident of a dependency that went down before it failed.

use super::*;
use picket_core::decided::Question;

const DB: &str = "east/team1/db";
const API: &str = "east/team0/api";

/// The settings of `api` name a database in another namespace, which loses its pods at second 100.
fn without_database(is_traced: bool) -> Cluster {
    let mut cluster = Cluster::new(is_traced);
    cluster.around.hinted_callees = [(id(0, "api"), [id(1, "db")].into())].into();
    cluster.around.lost_pods = [(id(1, "db"), at_second(100))].into();
    cluster.add(id(1, "db"), Symptom::ReplicasUnavailable, 0.0, 100);
    cluster
}

fn release(cluster: &mut Cluster, at_s: i64) {
    cluster.around.releases = vec![(id(0, "api"), at_second(at_s))];
    let change = rollout(id(0, "api"), at_s);
    (cluster.fixture.correlator).record_rollouts(&[change], at_second(at_s));
}

#[test]
fn caller_with_a_recent_release_belongs_to_its_dependency() {
    for is_traced in [true, false] {
        let mut cluster = without_database(is_traced);
        release(&mut cluster, 60);
        cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 1.0, 105);
        assert_eq!(cluster.run(100..400), [DB]);
        let decided = cluster.fixture.open_incidents()[0].decided.iter();
        assert_eq!(
            Vec::from_iter(decided.map(|one| (one.question, one.rule.as_str()))),
            [
                (Question::Blame, "no_callee_causes_its_symptom"),
                (Question::Belongs, "dependency_went_down_first")
            ]
        );
    }
}

#[test]
fn caller_that_crashes_gets_time_to_start_once_its_dependency_is_back() {
    for (has_started, later) in [(true, DB), (false, API)] {
        let mut cluster = without_database(true);
        cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 0.3, 40);
        cluster.add(id(0, "api"), Symptom::CrashLoop, 2.0, 130);
        cluster.run(100..130);
        (cluster.around.lost_pods).insert(id(0, "api"), at_second(130));
        assert_eq!(cluster.run(130..600), [DB]);
        (cluster.around.lost_pods).retain(|one, _| !has_started && one.name == "api");
        cluster.anomalies.drain(..2);
        assert_eq!(cluster.run(600..770), [DB]);
        assert_eq!(cluster.run(770..830), [later]);
    }
}

#[test]
fn release_that_never_starts_is_a_victim_only_if_the_dependency_was_down_already() {
    for (at_s, roots) in [(160, &[DB][..]), (100, &[API, DB])] {
        let mut cluster = without_database(true);
        release(&mut cluster, at_s);
        cluster.around.failed_releases = [(id(0, "api"), at_second(at_s))].into();
        cluster.around.broken_by_change = [id(0, "api")].into();
        cluster.add(id(0, "api"), Symptom::CrashLoop, 2.0, at_s + 10);
        assert_eq!(cluster.run(100..250), roots);
    }
}

#[test]
fn caller_that_failed_before_its_dependency_went_down_joins_only_if_that_had_a_fault_by_then() {
    for (is_full, roots) in [(true, &[DB, DB][..]), (false, &[API, DB])] {
        let mut cluster = without_database(true);
        cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 0.6, 40);
        if is_full {
            cluster.add(id(1, "db"), Symptom::DiskFilling, 1.0, 30);
        }
        assert_eq!(cluster.run(100..200), roots);
    }
}

#[test]
fn caller_that_crashed_first_keeps_its_incident() {
    let mut cluster = without_database(true);
    let lost_pods = std::mem::take(&mut cluster.around.lost_pods);
    cluster.add(id(0, "api"), Symptom::CrashLoop, 2.0, 0);
    cluster.run(0..100);
    cluster.around.lost_pods = lost_pods;
    // The cluster's API dates only the last crash.
    cluster.anomalies[1].onset = at_second(100);
    assert_eq!(cluster.run(100..200), [API, DB]);
}

#[test]
fn dependency_that_has_long_been_down_explains_only_a_caller_that_cannot_connect() {
    for (cannot_connect, roots) in [(true, &[DB][..]), (false, &[API, DB])] {
        let mut cluster = without_database(true);
        (cluster.around.cannot_connect).extend(cannot_connect.then(|| id(0, "api")));
        cluster.add(id(0, "api"), Symptom::CrashLoop, 2.0, 900);
        assert_eq!(cluster.run(100..950), roots);
    }
}

#[test]
fn workloads_that_name_each_other_have_one_root() {
    let mut cluster = without_database(false);
    (cluster.around.hinted_callees).insert(id(1, "db"), [id(0, "api")].into());
    (cluster.around.lost_pods).insert(id(0, "api"), at_second(100));
    cluster.add(id(0, "api"), Symptom::ReplicasUnavailable, 0.0, 100);
    assert_eq!(cluster.run(100..200).len(), 1);
}

#[test]
fn workloads_whose_pods_one_write_broke_have_the_incident_of_the_first() {
    let mut cluster = Cluster::new(false);
    for (team, write, at_s) in [(0, "settings", 10), (1, "settings", 0), (2, "quota", 0)] {
        let api = id(team, "api");
        cluster.add(api.clone(), Symptom::CrashLoop, 2.0, at_s);
        cluster.around.broken_by_change.insert(api.clone());
        let write = (write.to_owned(), at_second(0));
        cluster.around.suspected_writes.insert(api, write);
    }
    assert_eq!(cluster.run(0..60), ["east/team1/api", "east/team2/api"]);
}

#[test]
fn incident_from_before_a_write_takes_in_nothing_that_the_write_breaks() {
    // The first crash may be over by then, while its incident is still open.
    for still_crashes in [true, false] {
        let mut cluster = Cluster::new(false);
        cluster.add(id(0, "api"), Symptom::OomKilled, 1.0, 0);
        cluster.add(id(0, "api"), Symptom::Restarts, 1.0, 0);
        cluster.run(0..90);
        cluster.anomalies.retain(|_| still_crashes);
        cluster.run(90..100);
        for workload in [id(0, "api"), id(1, "db"), id(2, "db")] {
            cluster.add(workload.clone(), Symptom::ReplicasUnavailable, 0.0, 100);
            let around = &mut cluster.around;
            around.lost_pods.insert(workload.clone(), at_second(100));
            around.broken_by_change.insert(workload.clone());
            let cordon = ("node".to_owned(), at_second(95));
            around.suspected_writes.insert(workload, cordon);
        }
        assert_eq!(cluster.run(100..200), [API, DB]);
        assert_eq!(cluster.fixture.open_incidents()[0].services, [id(0, "api")]);
    }
}
