//! Twelve namespaces on one node, in each of which `front` calls `api`.

mod alike;
mod busy;
mod callers;
mod dependencies;
mod lookups;
mod untraced;

use super::*;
use crate::{FailedCall, NodeLoad, PodUsage, Surroundings};
use picket_core::clues::{Clues, ErrorKind, PodRequests, RequestCounts, SeenError};
use picket_core::harm::WORK_STOPPED;
use picket_core::workload_names::NodeState;
use std::ops::RangeInclusive;
use std::sync::Arc;

fn id(team: usize, name: &str) -> ServiceId {
    ServiceId::new("east", &format!("team{team}"), name)
}

struct Cluster {
    fixture: CorrelatorFixture,
    around: Surroundings,
    anomalies: Vec<Anomaly>,
}

impl Cluster {
    fn new(is_traced: bool) -> Self {
        let mut fixture = CorrelatorFixture::new();
        let mut around = Surroundings::default();
        fixture.graph = ServiceGraph::default();
        for team in 0..12 {
            let (front, api) = (id(team, "front"), id(team, "api"));
            if is_traced {
                fixture.graph.observe_call(&front, &api, Timestamp(0), 1);
            }
            for (service, usual_ms) in [(front, 30.0), (api, 20.0)] {
                let clues = Clues {
                    nodes: ["one".to_owned()].into(),
                    pods: vec![PodRequests::default()],
                    callees_unknown: !is_traced,
                    usual_ms: Some(usual_ms),
                    ..Clues::default()
                };
                around.clues.insert(service, clues);
            }
        }
        let monitored = around.clues.keys().cloned().collect();
        fixture.correlator.set_monitored_services(monitored);
        Self {
            fixture,
            around,
            anomalies: Vec::new(),
        }
    }

    fn add(
        &mut self,
        service: ServiceId,
        symptom: Symptom,
        value: f64,
        onset_s: i64,
    ) -> &mut Anomaly {
        self.anomalies.push(Anomaly {
            service,
            value,
            ..anomaly("", symptom, onset_s)
        });
        self.anomalies.last_mut().unwrap()
    }

    fn clues(&mut self, team: usize, name: &str) -> &mut Clues {
        self.around.clues.get_mut(&id(team, name)).unwrap()
    }

    /// Lets a workload log an error at this second.
    fn log_error(&mut self, team: usize, name: &str, kind: ErrorKind, text: &str, at_s: i64) {
        self.clues(team, name).errors = vec![SeenError {
            kind,
            text: text.into(),
            first_at: at_second(at_s),
            last_at: at_second(at_s),
        }];
    }

    /// Lets a workload repeat an error during these seconds.
    fn fail_call(&mut self, caller: ServiceId, error: &str, seconds: RangeInclusive<i64>) {
        let call = FailedCall::read(
            error,
            at_second(*seconds.start()),
            at_second(*seconds.end()),
        );
        let calls = call.into_iter().collect();
        self.around.failed_calls.insert(caller, calls);
    }

    fn slow(&mut self, team: usize, ms: f64, onset_s: i64) {
        for name in ["front", "api"] {
            self.add(id(team, name), Symptom::LatencyHigh, ms, onset_s);
        }
    }

    fn lose_calls(&mut self, team: usize, onset_s: i64) {
        let front = id(team, "front");
        self.add(front.clone(), Symptom::ErrorRateHigh, 1.0, onset_s);
        let calls = self.add(front, Symptom::DependencyErrorsHigh, 1.0, onset_s);
        calls.peer = Some(id(team, "api"));
    }

    /// The DNS goes down at this second, and the first three teams lose their calls.
    fn stall_dns(&mut self, at_s: i64) {
        self.around.dns = Some(id(9, "coredns"));
        self.around.dns_outage = Some((at_second(at_s), at_second(at_s + 90)));
        (0..3).for_each(|team| self.lose_calls(team, at_s));
    }

    /// Returns the roots of the open incidents after these seconds.
    fn run(&mut self, seconds: std::ops::Range<i64>) -> Vec<String> {
        (self.fixture.correlator).set_surroundings(Arc::new(self.around.clone()));
        for second in seconds.step_by(5) {
            let begun = self
                .anomalies
                .iter()
                .filter(|a| a.onset <= at_second(second));
            (self.fixture).ingest_as_seen_at(second, &begun.cloned().collect::<Vec<_>>());
        }
        let open = self.fixture.open_incidents();
        let mut roots: Vec<_> = open.iter().map(|one| one.service.to_string()).collect();
        roots.sort();
        roots
    }

    fn shared_fault(&self) -> &str {
        let mut open = self.fixture.open_incidents().into_iter();
        &open.find_map(Incident::shared_fault).unwrap().series
    }
}

#[test]
fn failed_lookups_join_earlier_incidents_under_the_dns() {
    let mut cluster = Cluster::new(true);
    cluster.around.dns = Some(ServiceId::new("east", "kube-system", "coredns"));
    cluster.lose_calls(0, 0);
    cluster.lose_calls(1, 20);
    assert_eq!(cluster.run(0..40).len(), 2);
    for team in [0, 1] {
        cluster.fail_call(id(team, "front"), "getaddrinfo EAI_AGAIN", 40..=40);
    }
    cluster.lose_calls(2, 45);
    let dns = ["east/kube-system/coredns"];
    assert_eq!(cluster.run(40..60), dns);
    assert!(cluster.shared_fault().contains("DNS"));
    assert_eq!(cluster.run(60..270), dns, "victims get time to recover");
    assert_eq!(
        cluster.run(270..330).len(),
        3,
        "and then count by themselves"
    );
}

#[test]
fn callee_that_was_a_little_slow_before_joins_the_dns_with_its_caller() {
    let mut cluster = Cluster::new(true);
    cluster.add(id(0, "api"), Symptom::LatencyHigh, 90.0, 0);
    assert_eq!(cluster.run(0..300), ["east/team0/api"]);
    cluster.stall_dns(300);
    assert_eq!(cluster.run(300..350), ["east/team9/coredns"]);
    cluster.anomalies[0].value = 700.0;
    let calls = cluster.add(id(0, "api"), Symptom::DependencyLatencyHigh, 70.0, 350);
    calls.peer = Some(id(0, "db"));
    assert_eq!(cluster.run(350..390), ["east/team9/coredns"]);
}

#[test]
fn callee_with_an_older_fault_is_not_blamed_for_calls_that_the_dns_loses() {
    let mut cluster = Cluster::new(true);
    cluster.add(id(0, "api"), Symptom::LatencyHigh, 900.0, 0);
    cluster.run(0..300);
    cluster.stall_dns(300);
    let both = ["east/team0/api", "east/team9/coredns"];
    assert_eq!(cluster.run(300..350), both);
    assert_eq!(cluster.fixture.open_incidents()[0].services, [id(0, "api")]);
}

#[test]
fn stopped_work_joins_the_current_fault_rather_than_one_that_was_over() {
    let mut cluster = Cluster::new(true);
    cluster.fixture.correlator.set_reporting_interval(60_000);
    cluster.add(id(0, "api"), Symptom::ErrorRateHigh, 1.0, 0);
    cluster.run(0..40);
    cluster.anomalies.clear();
    cluster.stall_dns(100);
    cluster.run(100..150);
    cluster.add(id(0, "api"), WORK_STOPPED, 0.0, 100).harm = Some(harm::confirmed());
    let both = ["east/team0/api", "east/team9/coredns"];
    assert_eq!(cluster.run(150..180), both);
    for incident in cluster.fixture.open_incidents() {
        let has_it = incident.anomalies.iter().any(|a| a.symptom == WORK_STOPPED);
        assert_eq!(has_it, incident.service == id(9, "coredns"));
    }
}

#[test]
fn repaired_change_does_not_explain_harm_that_begins_later() {
    let mut cluster = Cluster::new(true);
    cluster.add(id(0, "front"), Symptom::LatencyHigh, 90.0, 0);
    cluster.around.broken_by_change = [id(0, "front")].into();
    cluster.run(0..60);
    cluster.around.broken_by_change.clear();
    assert_eq!(cluster.run(60..300), ["east/team0/front"]);
    cluster.stall_dns(300);
    assert_eq!(cluster.run(300..350), ["east/team9/coredns"]);
}

#[test]
fn dependency_that_dies_after_the_dns_has_recovered_gets_its_own_incident() {
    let mut cluster = Cluster::new(true);
    cluster.fixture.correlator.set_reporting_interval(60_000);
    cluster.around.dns = Some(id(9, "coredns"));
    (0..3).for_each(|team| cluster.lose_calls(team, 0));
    for team in [3, 4] {
        let calls = cluster.add(id(team, "api"), Symptom::DependencyErrorsHigh, 1.0, 0);
        calls.peer = Some(id(8, "db"));
    }
    cluster.around.dns_outage = Some((at_second(0), at_second(55)));
    assert_eq!(cluster.run(0..60), ["east/team9/coredns"]);
    cluster.around.lost_pods = [(id(8, "db"), at_second(100))].into();
    let both = ["east/team8/db", "east/team9/coredns"];
    assert_eq!(cluster.run(100..130), both);
}

#[test]
fn node_names_the_pod_that_takes_its_cpu_and_leaves_own_faults_apart() {
    let mut cluster = Cluster::new(true);
    let hog = PodUsage {
        pod: "batch-1".into(),
        cores: 1.2,
        ..PodUsage::default()
    };
    let load = NodeLoad {
        state: NodeState {
            millicores: 2_000,
            trouble: None,
        },
        pods: vec![(id(11, "batch"), hog)],
        monitored: 24,
    };
    cluster.around.nodes.insert("one".into(), load);
    cluster.slow(0, 400.0, 0);
    cluster.slow(1, 300.0, 200);
    // Of two releases, one does no worse than its neighbours.
    cluster.slow(2, 400.0, 210);
    cluster.add(id(3, "api"), Symptom::ErrorRateHigh, 0.4, 210);
    cluster.around.releases = [2, 3].map(|team| (id(team, "api"), at_second(190))).into();
    assert_eq!(cluster.run(0..240), ["east/_/Node/one", "east/team3/api"]);
    assert!(
        cluster
            .shared_fault()
            .contains("short of CPU, and pod team11/batch-1")
    );
}

#[test]
fn node_whose_pods_do_badly_takes_no_workload_that_fails_everywhere() {
    let mut cluster = Cluster::new(true);
    let pod = |node: &str, ms: f64| PodRequests {
        node: Some(node.into()),
        recent: RequestCounts {
            all: 30.0,
            failed: 0.0,
            total_ms: 30.0 * ms,
        },
        ..PodRequests::default()
    };
    for (team, elsewhere_ms, onset_s) in [(0, 20.0, 0), (1, 20.0, 0), (2, 900.0, 60)] {
        let clues = cluster.clues(team, "api");
        clues.pods = vec![pod("one", 900.0), pod("two", elsewhere_ms)];
        clues.nodes.insert("two".into());
        cluster.slow(team, 900.0, onset_s);
    }
    assert_eq!(cluster.run(0..120), ["east/_/Node/one", "east/team2/api"]);
}

#[test]
fn failures_without_a_name_are_one_incident_only_if_they_are_no_coincidence() {
    let roots = |teams: usize, apart_s: i64| {
        let mut cluster = Cluster::new(true);
        (0..teams).for_each(|team| cluster.slow(team, 900.0, team as i64 * apart_s));
        cluster.run(0..300)
    };
    assert_eq!(roots(3, 5), ["east/_/Cluster/east"], "a few at once");
    assert_eq!(roots(6, 40), ["east/_/Cluster/east"], "half of the cluster");
    assert_eq!(roots(4, 40).len(), 4);
    assert_eq!(roots(2, 0).len(), 2);
}

#[test]
fn crowd_that_slows_a_little_hides_no_real_fault() {
    let mut cluster = Cluster::new(true);
    (0..8).for_each(|team| cluster.slow(team, 60.0, 0));
    cluster.slow(8, 1_500.0, 10);
    assert_eq!(
        cluster.run(0..60),
        ["east/_/Cluster/east", "east/team8/api"]
    );
}

#[test]
fn busy_node_does_not_hide_a_dependency_that_hangs() {
    for cores in [0.1, 1.8] {
        let mut cluster = alike::slow_node(true, cores, 260.0, 0);
        assert_eq!(cluster.run(0..60), ["east/_/Node/one"]);
        let own = (cluster.anomalies.iter_mut()).filter(|a| a.service.namespace == "team8");
        own.for_each(|a| a.value = 2_000.0);
        cluster.add(id(8, "api"), Symptom::ErrorRateHigh, 1.0, 60);
        assert_eq!(cluster.run(60..90), ["east/_/Node/one", "east/team8/api"]);
    }
}

#[test]
fn victim_of_a_slow_cluster_gets_its_own_incident_when_it_fails() {
    let mut cluster = Cluster::new(true);
    (0..8).for_each(|team| cluster.slow(team, 60.0, 0));
    assert_eq!(cluster.run(0..60), ["east/_/Cluster/east"]);
    cluster.add(id(2, "api"), Symptom::ErrorRateHigh, 1.0, 60);
    assert_eq!(
        cluster.run(60..90),
        ["east/_/Cluster/east", "east/team2/api"]
    );
}

#[test]
fn victims_of_a_starved_node_stay_when_their_requests_and_probes_time_out() {
    for is_traced in [true, false] {
        let mut cluster = Cluster::new(is_traced);
        let load = NodeLoad {
            monitored: 24,
            ..NodeLoad::default()
        };
        cluster.around.nodes.insert("one".into(), load);
        (0..9).for_each(|team| cluster.slow(team, 900.0, 0));
        cluster.slow(9, 9_000.0, 10);
        cluster.add(id(9, "api"), Symptom::ErrorRateHigh, 0.3, 20);
        cluster.add(id(10, "api"), Symptom::ReplicasUnavailable, 0.0, 25);
        cluster.around.lost_pods = [(id(10, "api"), at_second(25))].into();
        assert_eq!(cluster.run(0..60), ["east/_/Node/one"]);
        // Most recover, but not yet those that were hit hardest.
        cluster.around.lost_pods.clear();
        let recovering = (cluster.anomalies.iter_mut()).filter(|a| a.value == 900.0);
        recovering.for_each(|a| a.value = 60.0);
        assert_eq!(cluster.run(60..150), ["east/_/Node/one"]);
    }
}

#[test]
fn shared_cause_does_not_take_over_the_incident_of_a_victim() {
    let mut cluster = Cluster::new(true);
    cluster.slow(0, 900.0, 0);
    cluster.run(0..60);
    let victim = cluster.fixture.open_incidents()[0].id.clone();
    (1..8).for_each(|team| cluster.slow(team, 900.0, 60));
    assert_eq!(cluster.run(60..65), ["east/_/Cluster/east"]);
    assert_ne!(cluster.fixture.open_incidents()[0].id, victim);
}

#[test]
fn simultaneous_failures_with_different_errors_stay_apart() {
    let incidents = |texts: [&str; 3]| {
        let mut cluster = Cluster::new(true);
        for (team, text) in texts.into_iter().enumerate() {
            cluster.add(id(team, "api"), Symptom::ErrorRateHigh, 1.0, 0);
            cluster.log_error(team, "api", ErrorKind::Other, text, 0);
        }
        cluster.run(0..50).len()
    };
    assert_eq!(incidents(["KeyError", "disk full", "bad index"]), 3);
    assert_eq!(incidents(["db 1 gone", "db 2 gone", "db 3 gone"]), 1);
}

#[test]
fn failures_that_changes_explain_share_no_cause_even_after_their_repair() {
    let mut cluster = Cluster::new(true);
    (0..4).for_each(|team| cluster.lose_calls(team, 0));
    cluster.run(0..10);
    cluster.around.broken_by_change = (0..4).map(|team| id(team, "front")).collect();
    cluster.run(10..40);
    cluster.around.broken_by_change.clear();
    assert_eq!(cluster.run(40..90).len(), 4);
}

#[test]
fn without_calls_a_namespace_has_one_incident_that_begins_at_the_likely_callee() {
    let root = |edit: fn(&mut Cluster)| {
        let mut cluster = Cluster::new(false);
        cluster.add(id(0, "front"), Symptom::LatencyHigh, 1_500.0, 0);
        edit(&mut cluster);
        cluster.run(0..60)
    };
    let slow_api = |c: &mut Cluster| _ = c.add(id(0, "api"), Symptom::LatencyHigh, 1_500.0, 20);
    assert_eq!(root(slow_api), ["east/team0/api"]);
    let zero = |c: &mut Cluster| _ = c.around.lost_pods.insert(id(0, "db"), at_second(-10));
    assert_eq!(root(zero), ["east/team0/db"]);
    let hung = |c: &mut Cluster| _ = c.around.stalled.insert(id(0, "db"), at_second(10));
    assert_eq!(root(hung), ["east/team0/db"]);
    let old = |c: &mut Cluster| _ = c.around.lost_pods.insert(id(0, "db"), at_second(-900));
    assert_eq!(root(old), ["east/team0/front"]);
}

#[test]
fn without_calls_a_workload_that_lost_its_pods_explains_other_namespaces() {
    let mut cluster = Cluster::new(false);
    cluster.around.dns = Some(id(8, "coredns"));
    cluster.around.dns_outage = Some((at_second(0), at_second(30)));
    for team in 0..3 {
        cluster.add(id(team, "api"), Symptom::ErrorRateHigh, 1.0, 20);
    }
    assert_eq!(cluster.run(0..120), ["east/team8/coredns"]);
    // One victim of the DNS goes on failing, two recover, and one more begins.
    cluster.around.dns_outage = None;
    cluster.anomalies.truncate(1);
    cluster.around.lost_pods.insert(id(9, "db"), at_second(120));
    cluster.add(id(3, "api"), Symptom::ErrorRateHigh, 1.0, 140);
    assert_eq!(cluster.run(120..600), ["east/team9/db"]);
}

#[test]
fn without_calls_a_workload_that_goes_down_takes_no_older_victims_of_a_guess() {
    let mut cluster = Cluster::new(false);
    for team in 0..3 {
        cluster.add(id(team, "api"), Symptom::ErrorRateHigh, 1.0, 0);
    }
    assert_eq!(cluster.run(0..60), ["east/_/Cluster/east"]);
    cluster.anomalies.truncate(2);
    cluster.run(60..150);
    cluster.add(id(9, "api"), Symptom::ReplicasUnavailable, 0.0, 150);
    cluster.around.lost_pods = [(id(9, "api"), at_second(150))].into();
    let apart = ["east/_/Cluster/east", "east/team9/api"];
    assert_eq!(cluster.run(150..200), apart);
    let down = cluster.fixture.open_incidents()[1];
    assert_eq!(down.services, [id(9, "api")]);
}
