use crate::tests::emitter::{request_counter, service_id_for as id};
use crate::{
    Acceptance, CorrelationSettings, Correlator, DetectionSettings, Detector, IncidentEvent,
};
use picket_core::facts::ClusterFacts;
use picket_core::graph::ServiceGraph;
use picket_core::ids::ServiceId;
use picket_core::incident::Incident;
use picket_core::pods::WorkloadPods;
use picket_core::ports::Readings;
use picket_core::signal::{FlowAddresses, FlowSide, NetworkFlow, Signal, TcpStats, Temporality};
use picket_core::time::Timestamp;
use picket_core::workload_names::{NetworkNames, PodNames, ServiceAddresses, WorkloadNames};
use std::net::SocketAddr;

const WEB: &str = "10.1.0.1";
const CART: &str = "10.1.0.2";
const SCRAPER: &str = "10.1.0.3";
/// The Service in front of `cart`.
const BASKET: &str = "10.96.0.1:80";

fn flow(client: &str, server: &str, (opened, open, failed): (u64, u64, u64)) -> NetworkFlow {
    let server: SocketAddr = server.parse().unwrap();
    NetworkFlow {
        peer: ServiceId::new("east", "", ""),
        addresses: Some(FlowAddresses {
            client: client.parse().unwrap(),
            server: server.ip(),
            port: server.port(),
            side: FlowSide::Client,
        }),
        tcp: Some(TcpStats {
            opened,
            open,
            failed,
            ..TcpStats::default()
        }),
        ..NetworkFlow::default()
    }
}

fn works(server: &str) -> NetworkFlow {
    flow(WEB, server, (5, 0, 0))
}

fn fails(server: &str) -> NetworkFlow {
    flow(WEB, server, (0, 0, 5))
}

fn heartbeat() -> NetworkFlow {
    NetworkFlow {
        is_heartbeat: true,
        ..NetworkFlow::default()
    }
}

struct Cluster {
    detector: Detector,
    correlator: Correlator,
    /// What the API shows about `cart`.
    cart: Readings,
    now: Timestamp,
}

impl Cluster {
    fn new() -> Self {
        let mut detector = Detector::new(DetectionSettings::default());
        for (name, ip) in [("web", WEB), ("cart", CART), ("prometheus", SCRAPER)] {
            let pod = PodNames {
                ips: vec![ip.to_owned()],
                ..PodNames::default()
            };
            detector.register_workload(WorkloadNames {
                workload: id(name),
                pods: [(format!("{name}-0"), pod)].into(),
                is_scraper: ip == SCRAPER,
                ..WorkloadNames::default()
            });
        }
        detector.register_workload(WorkloadNames {
            workload: id("Service/basket"),
            network: Some(NetworkNames::Service(ServiceAddresses {
                cluster_ips: vec!["10.96.0.1".parse().unwrap()],
                workloads: ["cart".to_owned()].into(),
                ..ServiceAddresses::default()
            })),
            ..WorkloadNames::default()
        });
        let now = Timestamp(1_700_000_000_000);
        // The second tick begins the first window.
        detector.tick(now.plus_ms(-5_000));
        detector.tick(now);
        Self {
            detector,
            correlator: Correlator::new(CorrelationSettings::default(), "east".into()),
            cart: Readings::default(),
            now,
        }
    }

    /// Reports these flows every ten seconds. Returns when an incident first opened or ended.
    fn run(&mut self, seconds: i64, flows: &[NetworkFlow]) -> Option<i64> {
        let mut changed_s = None;
        for second in (5..=seconds).step_by(5) {
            self.now = self.now.plus_ms(5_000);
            let now = self.now;
            for flow in flows.iter().filter(|_| second % 10 == 0) {
                let flow = NetworkFlow {
                    at: now,
                    ..flow.clone()
                };
                self.detector.observe(&Signal::Flow(flow));
            }
            let facts = ClusterFacts {
                seq: now.0 as u64,
                ..ClusterFacts::default()
            };
            let readings = |of: &ServiceId| (*of == id("cart")).then_some(&self.cart);
            self.detector.observe_workloads(&facts, readings, now);
            let anomalies = self.detector.tick(now);
            self.correlator.check_recoveries(&self.detector, now);
            let events =
                (self.correlator).ingest(&anomalies, &ServiceGraph::default(), None, now, now);
            if events
                .iter()
                .any(|event| !matches!(event, IncidentEvent::Updated(_)))
            {
                changed_s.get_or_insert(second);
            }
        }
        changed_s
    }

    fn with_outage() -> (Self, Incident) {
        let mut cluster = Self::new();
        cluster.run(10, &[works(BASKET)]);
        assert_eq!(cluster.run(40, &[fails(BASKET)]), Some(35));
        let incident = cluster.correlator.open_incidents().next().unwrap().clone();
        (cluster, incident)
    }

    /// Lets `cart` report no requests for five minutes beside these flows. Returns its idle minutes.
    fn idle_minutes(&mut self, flows: &[NetworkFlow]) -> i64 {
        let mut quiet_ms = 0;
        for _ in 0..5 {
            self.run(60, flows);
            let (cumulative, start) = (Temporality::Cumulative, Timestamp(1));
            let requests = request_counter("cart", "cart-0", self.now, 0.0, cumulative, start);
            self.detector.observe(&requests);
            quiet_ms = self.detector.idleness(&id("cart"), 1).unwrap().quiet_ms;
        }
        quiet_ms / 60_000
    }
}

#[test]
fn outage_opens_an_incident_on_the_callee_until_a_connection_succeeds() {
    let (mut cluster, incident) = Cluster::with_outage();
    assert_eq!(incident.service, id("cart"));
    assert_eq!(
        incident.anomalies[0].series,
        "20 of 20 connections from web to port 80 of cart failed in 40 s"
    );
    assert_eq!(cluster.run(600, &[flow(WEB, BASKET, (0, 1, 5))]), None);
    assert_eq!(cluster.run(600, &[]), None, "missing reports end nothing");
    assert_eq!(cluster.run(60, &[works(BASKET)]), Some(30));
    let reported = cluster.detector.last_connection_report(&id("web"));
    assert_eq!(reported, Some((cluster.now, 10_000)));
}

#[test]
fn outage_ends_when_the_caller_gives_up_or_a_person_accepts_it() {
    assert_eq!(Cluster::with_outage().0.run(600, &[heartbeat()]), Some(200));
    let (mut cluster, incident) = Cluster::with_outage();
    let acceptance = Acceptance::new(&incident, "ada".into(), "retired".into());
    cluster.detector.accept(&acceptance);
    cluster.run(600, &[fails(BASKET)]);
    assert_eq!(cluster.correlator.open_incidents().count(), 0);
}

#[test]
fn outage_outlasts_a_restart_and_its_service() {
    let (mut cluster, incident) = Cluster::with_outage();
    cluster.detector.register_workload(WorkloadNames {
        workload: id("Service/basket"),
        ..WorkloadNames::default()
    });
    assert_eq!(cluster.run(900, &[fails(BASKET)]), None);
    let failed = Signal::Flow(NetworkFlow {
        at: cluster.now,
        ..fails(BASKET)
    });
    let host = cluster.detector.caller_and_failed_host(&failed);
    assert_eq!(host, Some((id("web"), "basket.shop:80".into())));

    let mut restarted = Cluster::new();
    restarted.detector.inherit_anomaly(&incident.anomalies[0]);
    assert!(
        !restarted
            .detector
            .has_recovered(&incident.anomalies, restarted.now)
    );
    assert_eq!(restarted.run(60, &[fails(BASKET)]), Some(15));
}

#[test]
fn ordinary_failures_open_nothing() {
    let scan = (100..1_100).map(|port| fails(&format!("{CART}:{port}")));
    for (seconds, flows) in [
        (20, vec![flow(WEB, BASKET, (0, 0, 500))]),
        (600, vec![flow(WEB, BASKET, (1, 0, 50))]),
        (600, vec![fails("10.96.0.1:81")]),
        (600, vec![fails("10.1.0.2:4317")]),
        (600, vec![flow(SCRAPER, "10.1.0.2:9090", (0, 0, 5))]),
        (600, vec![flow(WEB, "10.1.0.2:8080", (0, 1, 5))]),
        (60, scan.collect()),
    ] {
        let mut cluster = Cluster::new();
        let to_pods = [works("10.1.0.2:4317"), works("10.1.0.2:8080")];
        cluster.run(10, &to_pods);
        cluster.run(
            10,
            &[works(BASKET), flow(SCRAPER, "10.1.0.2:9090", (1, 0, 0))],
        );
        assert_eq!(cluster.run(seconds, &flows), None, "{:?}", flows[0]);
        assert_eq!(cluster.run(600, &[heartbeat()]), None, "{:?}", flows[0]);
    }
}

#[test]
fn other_failures_are_described_for_incidents() {
    let mut cluster = Cluster::new();
    cluster.run(
        30,
        &[flow(WEB, BASKET, (3, 0, 1)), fails("203.0.113.7:443")],
    );
    let described = |of| cluster.detector.describe_failed_connections(&[id(of)]);
    let outside = "15 of 15 connections from web to port 443 of 203.0.113.7 failed in 30 s";
    let inside = "3 of 12 connections from web to port 80 of cart failed in 30 s";
    assert_eq!(described("web"), [outside, inside]);
    assert_eq!(described("cart"), [inside]);
}

#[test]
fn new_pods_and_outside_hosts_get_two_minutes() {
    for server in [BASKET, "203.0.113.7:443"] {
        let mut cluster = Cluster::new();
        cluster.cart.pods = Some(WorkloadPods {
            is_rolling_out: true,
            ..WorkloadPods::default()
        });
        cluster.run(10, &[flow(WEB, server, (0, 1, 0))]);
        assert_eq!(cluster.run(600, &[fails(server)]), Some(135), "{server}");
    }
}

#[test]
fn only_a_new_caller_wakes_what_picket_scaled_to_zero() {
    for (failed_before_s, expected) in [(0, Some(35)), (60, None)] {
        let mut cluster = Cluster::new();
        cluster.run(failed_before_s, &[fails(BASKET)]);
        cluster.cart.replicas_before_zero = Some(2);
        assert_eq!(cluster.run(300, &[fails(BASKET)]), expected);
    }
}

#[test]
fn connections_of_clients_disprove_idleness() {
    let opened = |client, server| flow(client, server, (1, 0, 0));
    let with_bytes = NetworkFlow {
        bytes: 80.0,
        ..flow(WEB, BASKET, (0, 1, 0))
    };
    let (metrics, unknown) = ("10.1.0.2:9090", "10.1.0.77");
    for (flows, minutes) in [
        (vec![opened(WEB, BASKET)], 0),
        (vec![with_bytes], 0),
        (vec![opened(unknown, metrics)], 0),
        (vec![opened(SCRAPER, BASKET)], 0),
        (vec![opened(WEB, "10.1.0.2:4317")], 0),
        (vec![flow(WEB, BASKET, (0, 1, 1))], 4),
        (vec![opened(CART, BASKET), opened(CART, "10.1.0.1:80")], 4),
        (vec![opened(SCRAPER, metrics), opened(unknown, metrics)], 4),
    ] {
        assert_eq!(Cluster::new().idle_minutes(&flows), minutes, "{flows:?}");
    }
    let mut unmeasured = Cluster::new();
    unmeasured.run(600, &[heartbeat()]);
    assert_eq!(unmeasured.detector.idleness(&id("cart"), 1), None);
}
