//! Tests that a busy node is one incident, from which only clearly worse workloads stand apart.

use super::alike::slow_node;
use super::*;

const NODE: &str = "east/_/Node/one";
/// The cores of the busiest pod. Only the second shows what the node lacks.
const LOADS: [f64; 2] = [0.1, 1.8];

fn set_latency(cluster: &mut Cluster, team: usize, usual_ms: f64, ms: f64) {
    let namespace = id(team, "").namespace;
    for anomaly in &mut cluster.anomalies {
        if anomaly.service.namespace == namespace {
            (anomaly.expected, anomaly.value) = (usual_ms, ms);
        }
    }
}

fn set_mean(cluster: &mut Cluster, team: usize, ms: f64) {
    for name in ["front", "api"] {
        cluster.clues(team, name).pods[0].recent = RequestCounts {
            all: 40.0,
            failed: 0.0,
            total_ms: 40.0 * ms,
        };
    }
}

#[test]
fn victims_stay_with_their_node_however_long_it_is_busy() {
    for cores in LOADS {
        let mut cluster = slow_node(false, cores, 300.0, 0);
        set_latency(&mut cluster, 8, 0.0, 1_200.0);
        cluster.add(id(7, "api"), Symptom::CpuHigh, 0.5, 0);
        assert_eq!(cluster.run(0..900), [NODE]);
    }
}

#[test]
fn heavy_program_that_slows_in_proportion_is_a_victim() {
    for (usual_ms, roots) in [(400.0, &[NODE][..]), (20.0, &[NODE, "east/team8/api"])] {
        for cores in LOADS {
            let mut cluster = slow_node(true, cores, 0.0, 0);
            (0..8).for_each(|team| set_latency(&mut cluster, team, 20.0, 100.0));
            set_latency(&mut cluster, 8, usual_ms, 2_000.0);
            assert_eq!(cluster.run(0..120), roots);
        }
    }
}

#[test]
fn high_percentile_does_not_set_a_victim_apart_while_its_mean_is_low() {
    for (mean_ms, roots) in [(600.0, &[NODE][..]), (3_000.0, &[NODE, "east/team8/api"])] {
        for cores in LOADS {
            let mut cluster = slow_node(false, cores, 200.0, 0);
            set_latency(&mut cluster, 8, 0.0, 4_000.0);
            set_mean(&mut cluster, 8, mean_ms);
            assert_eq!(cluster.run(0..120), roots);
        }
    }
}

#[test]
fn most_requests_fail_by_themselves_if_their_mean_is_too_low_for_timeouts() {
    for (mean_ms, roots) in [(600.0, &[NODE, "east/team8/api"][..]), (3_000.0, &[NODE])] {
        let mut cluster = slow_node(true, 1.8, 2_000.0, 0);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 0.7, 60);
        set_mean(&mut cluster, 8, mean_ms);
        assert_eq!(cluster.run(0..90), roots);
    }
}

#[test]
fn victim_leaves_only_if_it_stays_far_slower_and_still_counts_as_affected() {
    for cores in LOADS {
        let mut cluster = slow_node(true, cores, 100.0, 0);
        cluster.run(0..60);
        set_latency(&mut cluster, 8, 0.0, 4_000.0);
        assert_eq!(cluster.run(60..110), [NODE]);
        assert_eq!(cluster.run(110..130), [NODE, "east/team8/api"]);
        let node = cluster.fixture.open_incidents()[0];
        assert!(!node.services.contains(&id(8, "api")));
        assert_eq!(node.shared_fault().unwrap().value, 18.0);
    }
}

#[test]
fn victim_that_stays_down_gets_its_own_incident_unless_several_do() {
    for (down, roots) in [(8..9, &[NODE, "east/team8/api"][..]), (6..9, &[NODE])] {
        for cores in LOADS {
            let mut cluster = slow_node(true, cores, 900.0, 0);
            cluster.run(0..60);
            for api in down.clone().map(|team| id(team, "api")) {
                cluster.add(api.clone(), Symptom::ReplicasUnavailable, 0.0, 60);
                cluster.around.lost_pods.insert(api, at_second(60));
            }
            assert_eq!(cluster.run(60..120), [NODE]);
            assert_eq!(cluster.run(120..200), roots);
        }
    }
}
