//! Tests how far a shared cause reaches where only timing links it to its victims.

use super::*;
use crate::correlate::tests::harm::confirmed;

fn time_out(cluster: &mut Cluster, service: ServiceId, onset_s: i64) {
    cluster.add(service.clone(), Symptom::LatencyHigh, 2_400.0, onset_s);
    cluster.add(service, Symptom::ErrorRateHigh, 1.0, onset_s);
}

#[test]
fn failures_of_one_namespace_count_once_against_a_workload_that_is_down() {
    let mut cluster = Cluster::new(false);
    cluster.around.lost_pods = [(id(9, "db"), at_second(20))].into();
    time_out(&mut cluster, id(0, "front"), 0);
    time_out(&mut cluster, id(1, "api"), 0);
    // This is too late to explain its caller.
    time_out(&mut cluster, id(0, "api"), 40);
    let apart = ["east/team0/api", "east/team0/front", "east/team1/api"];
    assert_eq!(cluster.run(0..70), apart);
    time_out(&mut cluster, id(2, "api"), 70);
    assert_eq!(cluster.run(70..100), ["east/team9/db"]);
}

#[test]
fn a_failure_whose_own_dependency_hangs_is_no_victim_of_a_stranger() {
    for known_from_s in [0, 60] {
        let mut cluster = Cluster::new(false);
        cluster.around.lost_pods = [(id(9, "db"), at_second(0))].into();
        (0..3).for_each(|team| time_out(&mut cluster, id(team, "api"), 0));
        let (api, store) = (id(0, "api"), id(0, "store"));
        cluster
            .fixture
            .graph
            .observe_call(&api, &store, Timestamp(0), 1);
        cluster.around.clues.get_mut(&api).unwrap().callees_unknown = false;
        cluster.run(0..known_from_s);
        cluster.around.stalled.insert(store, at_second(0));
        let roots = cluster.run(known_from_s..120);
        assert!(
            roots.iter().any(|root| root.starts_with("east/team0/")),
            "{roots:?}"
        );
    }
}

#[test]
fn workload_that_is_down_does_not_explain_what_fails_minutes_later() {
    let mut cluster = Cluster::new(false);
    cluster.around.lost_pods = [(id(9, "db"), at_second(0))].into();
    (0..3).for_each(|team| time_out(&mut cluster, id(team, "api"), 0));
    assert_eq!(cluster.run(0..120), ["east/team9/db"]);
    time_out(&mut cluster, id(4, "api"), 120);
    assert_eq!(cluster.run(120..150), ["east/team4/api", "east/team9/db"]);
}

#[test]
fn work_that_stops_while_the_dns_is_down_joins_it_before_any_caller_fails() {
    for (is_down, incidents) in [(true, 1), (false, 2)] {
        let mut cluster = Cluster::new(false);
        cluster.around.dns = Some(id(9, "coredns"));
        cluster.around.dns_outage = is_down.then_some((at_second(20), at_second(60)));
        cluster.add(id(9, "coredns"), Symptom::ReplicasUnavailable, 1.0, 20);
        cluster.add(id(0, "api"), WORK_STOPPED, 0.0, 0).harm = Some(confirmed());
        assert_eq!(cluster.run(0..60).len(), incidents);
    }
}

#[test]
fn neighbour_that_fails_a_minute_later_joins_only_with_a_sign_of_a_call() {
    let incidents = |edit: fn(&mut Cluster)| {
        let mut cluster = Cluster::new(false);
        cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 1.0, 0);
        cluster.add(id(0, "front"), Symptom::ErrorRateHigh, 1.0, 60);
        edit(&mut cluster);
        cluster.run(0..100).len()
    };
    assert_eq!(incidents(|_| {}), 2);
    let signs: [fn(&mut Cluster); 3] = [
        |c| c.around.hinted_callees = [(id(0, "front"), [id(0, "api")].into())].into(),
        |c| c.fail_call(id(0, "front"), "connection reset by peer", 60..=100),
        |c| _ = c.add(id(0, "front"), Symptom::LatencyHigh, 2_400.0, 60),
    ];
    assert_eq!(signs.map(incidents), [1; 3]);
}
