//! Tests that a shared incident explains only what is alike, and a guess only for a while.

use super::*;
use crate::correlate::tests::harm::confirmed;
use picket_core::harm::Harm;

/// Nine teams are slow on a node of two cores, of which one pod takes `cores`.
pub(super) fn slow_node(is_traced: bool, cores: f64, ms: f64, onset_s: i64) -> Cluster {
    let mut cluster = Cluster::new(is_traced);
    let pod = PodUsage {
        cores,
        ..PodUsage::default()
    };
    let mut load = NodeLoad {
        pods: vec![(id(11, "batch"), pod)],
        monitored: 24,
        ..NodeLoad::default()
    };
    load.state.millicores = 2_000;
    cluster.around.nodes.insert("one".into(), load);
    (0..9).for_each(|team| cluster.slow(team, ms, onset_s));
    cluster
}

#[test]
fn slight_delays_show_a_busy_node_but_open_nothing() {
    let mut cluster = slow_node(true, 0.1, 80.0, 0);
    for anomaly in &mut cluster.anomalies {
        anomaly.harm = Some(Harm::default());
    }
    assert!(cluster.run(0..100).is_empty());
    cluster
        .add(id(9, "api"), Symptom::LatencyHigh, 300.0, 100)
        .harm = Some(confirmed());
    assert_eq!(cluster.run(100..120), ["east/_/Node/one"]);
    assert_eq!(cluster.fixture.open_incidents()[0].onset, at_second(100));
    cluster.anomalies.pop();
    assert!(cluster.run(120..160).is_empty());
}

#[test]
fn slightly_slow_neighbour_does_not_explain_an_outage() {
    let mut cluster = Cluster::new(false);
    cluster
        .add(id(0, "api"), Symptom::LatencyHigh, 40.0, 0)
        .harm = Some(Harm::default());
    cluster
        .add(id(0, "front"), Symptom::ErrorRateHigh, 1.0, 0)
        .harm = Some(confirmed());
    assert_eq!(cluster.run(0..60), ["east/team0/front"]);
}

#[test]
fn victim_of_a_starved_node_gets_its_own_incident_when_all_requests_time_out() {
    for (is_traced, cores) in [(true, 0.1), (true, 1.8), (false, 0.1), (false, 1.8)] {
        let mut cluster = slow_node(is_traced, cores, 2_000.0, 0);
        assert_eq!(cluster.run(0..60), ["east/_/Node/one"]);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 1.0, 60);
        assert_eq!(cluster.run(60..200), ["east/_/Node/one", "east/team8/api"]);
        assert_eq!(cluster.fixture.open_incidents()[1].opened_at, at_second(60));
    }
}

#[test]
fn growing_queues_on_a_starved_node_open_no_further_incident() {
    for (is_traced, cores) in [(true, 0.1), (true, 1.8), (false, 0.1), (false, 1.8)] {
        let mut cluster = slow_node(is_traced, cores, 2_000.0, 0);
        cluster.slow(9, 60_000.0, 0);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 0.7, 90);
        assert_eq!(cluster.run(0..300), ["east/_/Node/one"]);
    }
}

#[test]
fn timeouts_that_build_up_on_a_starved_node_are_a_fault_only_if_they_stay_total() {
    for (is_traced, cores) in [(true, 0.1), (true, 1.8), (false, 0.1), (false, 1.8)] {
        let mut cluster = slow_node(is_traced, cores, 2_000.0, 0);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 0.0, 30);
        for (share, seconds) in [
            (0.7, 0..90),
            (1.0, 90..120),
            (0.9, 120..150),
            (1.0, 150..200),
        ] {
            cluster.anomalies.last_mut().unwrap().value = share;
            assert_eq!(cluster.run(seconds), ["east/_/Node/one"]);
        }
        assert_eq!(cluster.run(200..220), ["east/_/Node/one", "east/team8/api"]);
    }
}

#[test]
fn service_with_errors_keeps_its_incident_when_its_node_gets_busy() {
    for cores in [0.1, 1.8] {
        let mut cluster = slow_node(true, cores, 2_000.0, 30);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 0.3, 0);
        assert_eq!(cluster.run(0..200), ["east/_/Node/one", "east/team8/api"]);
        assert_eq!(cluster.fixture.open_incidents()[0].opened_at, at_second(0));
    }
}

#[test]
fn release_that_is_as_slow_as_its_neighbours_opens_no_incident() {
    let mut cluster = slow_node(true, 0.1, 900.0, 0);
    cluster.around.releases = vec![(id(8, "api"), at_second(0))];
    assert_eq!(cluster.run(0..600), ["east/_/Node/one"]);
    let correlator = &cluster.fixture.correlator;
    let holding_back = |s| correlator.shared_incidents(at_second(s)).count();
    assert_eq!([200, 300].map(holding_back), [1, 0]);
}

#[test]
fn few_of_many_services_that_fail_quickly_keep_their_incidents() {
    for is_traced in [true, false] {
        let mut cluster = Cluster::new(is_traced);
        let all = (0..200).map(|team| id(team, "api")).collect();
        cluster.fixture.correlator.set_monitored_services(all);
        for team in 0..10 {
            cluster.add(id(team, "api"), Symptom::ErrorRateHigh, 1.0, 0);
        }
        assert_eq!(cluster.run(0..90).len(), 10);
    }
}

#[test]
fn guess_lets_failing_victims_go_within_five_minutes_unless_they_are_many() {
    for (teams, incidents) in [(3, 3), (12, 1)] {
        let mut cluster = Cluster::new(true);
        (0..teams).for_each(|team| cluster.lose_calls(team, 0));
        assert_eq!(cluster.run(0..240), ["east/_/Cluster/east"]);
        assert_eq!(cluster.run(240..300).len(), incidents);
    }
}

#[test]
fn crash_loops_and_hangs_that_begin_at_once_keep_their_incidents() {
    for (is_traced, hangs, teams) in
        (0..8).map(|bits| (bits & 1 > 0, bits & 2 > 0, [1, 7][bits / 4]))
    {
        // The node has no other trouble, a crowd of slow workloads, or too little CPU.
        for (cores, delay_ms) in [(0.1, None), (0.1, Some(900.0)), (1.8, Some(900.0))] {
            let mut cluster = slow_node(is_traced, cores, delay_ms.unwrap_or(0.0), 0);
            cluster.anomalies.retain(|_| delay_ms.is_some());
            for number in 0..7 {
                let service = id(20 + number % teams, &format!("app{number}"));
                let clues = cluster.around.clues[&id(0, "api")].clone();
                cluster.around.clues.insert(service.clone(), clues);
                if hangs {
                    cluster.add(service.clone(), Symptom::LatencyHigh, 2_400.0, 0);
                    cluster.add(service, Symptom::ErrorRateHigh, 1.0, 0);
                } else {
                    cluster.add(service.clone(), Symptom::Restarts, 1.0, 0);
                    cluster.add(service.clone(), Symptom::CrashLoop, 2.0, 30);
                    cluster.around.lost_pods.insert(service, at_second(0));
                }
            }
            // The evidence comes after the first symptoms.
            cluster.run(0..30);
            let apps = cluster
                .around
                .clues
                .keys()
                .filter(|service| hangs && service.name.starts_with("app"));
            cluster.around.stalled = apps.map(|app| (app.clone(), at_second(0))).collect();
            cluster.run(30..45);
            let open = cluster.fixture.open_incidents().into_iter();
            let own = open.filter(|incident| {
                incident.service.name.starts_with("app") && incident.services.len() == 1
            });
            assert_eq!(
                own.count(),
                7,
                "{is_traced} {hangs} {teams} {cores} {delay_ms:?}"
            );
        }
    }
}

#[test]
fn workloads_that_crash_because_of_a_neighbour_share_its_incident() {
    let mut cluster = Cluster::new(false);
    for name in ["front", "api", "db"] {
        cluster.add(id(0, name), Symptom::CrashLoop, 2.0, 0);
        cluster.around.lost_pods.insert(id(0, name), at_second(0));
    }
    cluster.around.may_be_victims = [id(0, "front"), id(0, "api")].into();
    assert_eq!(cluster.run(0..60), ["east/team0/db"]);
}
