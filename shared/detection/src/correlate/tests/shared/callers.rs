//! Tests that a caller belongs to a workload that is down, if only its errors tie it to that.

use super::*;

const NO_SERVERS: &str = "panic: no reachable servers";
const API: &str = "east/team0/api";
const DB: &str = "east/team0/db";

impl Cluster {
    fn lose_store(&mut self, store: ServiceId, at_s: i64) {
        self.add(store.clone(), Symptom::ReplicasUnavailable, 0.0, at_s);
        self.around.lost_stores.insert(store.clone());
        self.around.lost_pods.insert(store, at_second(at_s));
    }

    fn rule_of(&self, workload: &ServiceId) -> &str {
        let open = self.fixture.open_incidents().into_iter();
        let mut decided = open.flat_map(|incident| &incident.decided);
        &decided.find(|d| d.workload == *workload).unwrap().rule
    }
}

/// No span shows that `api` calls the store, which goes down at second 100.
fn failing_at(onset_s: i64, store: ServiceId, error: &str) -> Cluster {
    let mut cluster = Cluster::new(true);
    cluster.lose_store(store, 100);
    cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 1.0, onset_s);
    cluster.fail_call(id(0, "api"), error, onset_s..=1_000);
    cluster
}

#[test]
fn error_without_a_host_ties_a_caller_to_a_store_of_its_namespace() {
    for (onset_s, team, error, roots) in [
        (105, 0, NO_SERVERS, &[DB][..]),
        (105, 0, "connect ECONNREFUSED <ip>:5432", &[DB]),
        (105, 0, "Error 111 connecting to cache:6379", &[API, DB]),
        (105, 0, "KeyError: 'price'", &[API, DB]),
        (105, 1, NO_SERVERS, &[API, "east/team1/db"]),
        (20, 0, NO_SERVERS, &[API, DB]),
        (450, 0, NO_SERVERS, &[API, DB]),
    ] {
        let mut cluster = failing_at(onset_s, id(team, "db"), error);
        assert_eq!(cluster.run(100..500), roots, "{onset_s} {team} {error}");
    }
}

#[test]
fn error_with_a_host_ties_a_caller_in_any_namespace() {
    let error = "lookup db-0.db.team1 on <ip>:53: no such host";
    let mut cluster = failing_at(105, id(1, "db"), error);
    let calls = cluster.around.failed_calls.get_mut(&id(0, "api")).unwrap();
    calls[0].callees = vec![id(1, "db")];
    assert_eq!(cluster.run(100..200), ["east/team1/db"]);
    let rule = cluster.rule_of(&id(0, "api"));
    assert_eq!(rule, "error_names_a_workload_that_is_down");
    let callee = cluster.fixture.correlator.unseen_callee(&id(0, "api"));
    assert_eq!(callee, Some(&id(1, "db")));
}

#[test]
fn caller_with_evidence_of_its_own_or_an_old_error_stays_apart() {
    let edits: [fn(&mut Cluster); 4] = [
        |c| c.around.releases = vec![(id(0, "api"), at_second(100))],
        |c| c.around.broken_by_change = [id(0, "api")].into(),
        |c| _ = c.add(id(0, "api"), Symptom::OomKilled, 1.0, 105),
        |c| c.fail_call(id(0, "api"), NO_SERVERS, 0..=1_000),
    ];
    for (number, edit) in edits.into_iter().enumerate() {
        let mut cluster = failing_at(105, id(0, "db"), NO_SERVERS);
        edit(&mut cluster);
        assert_eq!(cluster.run(100..200), [API, DB], "{number}");
    }
}

#[test]
fn callers_of_several_stores_open_no_incident_and_prefer_their_namesake() {
    let mut cluster = failing_at(105, id(0, "db"), NO_SERVERS);
    cluster.lose_store(id(0, "mongodb-geo"), 102);
    cluster.add(id(0, "geo"), Symptom::CrashLoop, 2.0, 110);
    cluster.fail_call(id(0, "geo"), NO_SERVERS, 110..=1_000);
    assert_eq!(cluster.run(100..200), [DB, "east/team0/mongodb-geo"]);
    let open = cluster.fixture.open_incidents();
    assert_eq!(open[0].services, [id(0, "db"), id(0, "api")]);
    assert_eq!(open[1].services, [id(0, "mongodb-geo"), id(0, "geo")]);
}

#[test]
fn caller_of_a_caller_joins_by_its_settings() {
    let mut cluster = failing_at(105, id(0, "db"), NO_SERVERS);
    cluster.add(id(1, "front"), Symptom::ErrorRateHigh, 1.0, 105);
    cluster.around.hinted_callees = [(id(1, "front"), [id(0, "api")].into())].into();
    assert_eq!(cluster.run(100..110), [DB]);
    let rule = cluster.rule_of(&id(1, "front"));
    assert_eq!(rule, "names_a_caller_of_one_that_is_down");
}

#[test]
fn caller_that_outlasts_the_outage_gets_its_own_incident() {
    let mut cluster = failing_at(105, id(0, "db"), NO_SERVERS);
    let returned = |cluster: &Cluster, second| {
        let correlator = &cluster.fixture.correlator;
        let callee = correlator.returned_callee(&id(0, "api"), at_second(second));
        callee.cloned()
    };
    assert_eq!(cluster.run(100..600), [DB]);
    cluster.anomalies.remove(0);
    cluster.around.lost_pods.clear();
    cluster.around.lost_stores.clear();
    assert_eq!(cluster.run(600..650), [DB]);
    assert_eq!(returned(&cluster, 650), None);
    assert_eq!(cluster.run(650..720), [API]);
    assert_eq!(returned(&cluster, 720), Some(id(0, "db")));
    assert_eq!(returned(&cluster, 2_000), None, "the error has ended");
}

#[test]
fn worker_joins_the_broker_that_it_names_in_another_namespace() {
    for (names_it, incidents) in [(true, 1), (false, 2)] {
        let mut cluster = Cluster::new(false);
        cluster.lose_store(id(1, "broker"), 100);
        cluster.add(id(0, "worker"), WORK_STOPPED, 0.0, 105).harm = Some(harm::confirmed());
        let hint = (id(0, "worker"), [id(1, "broker")].into());
        cluster.around.hinted_callees = names_it.then_some(hint).into_iter().collect();
        assert_eq!(cluster.run(100..200).len(), incidents);
    }
}
