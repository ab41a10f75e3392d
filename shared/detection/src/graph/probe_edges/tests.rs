use super::*;
use crate::DetectionSettings;
use crate::tests::emitter::service_id_for as id;
use FlowSide::{Client, Server};
use picket_core::signal::TcpStats;
use picket_core::workload_names::{NetworkNames, PodNames, ServiceAddresses, WorkloadNames};
use std::net::SocketAddr;

const WEB: &str = "10.1.0.1";

struct Cluster {
    detector: Detector,
    edges: ProbeEdges,
    graph: ServiceGraph,
    now: Timestamp,
}

impl Cluster {
    /// `web`, `cart` and `cart-next`, a node, and Services in front of none, one and both carts.
    fn new() -> Self {
        let mut cluster = Self {
            detector: Detector::new(DetectionSettings::default()),
            edges: ProbeEdges::default(),
            graph: ServiceGraph::default(),
            now: Timestamp(0),
        };
        cluster.run("web", &[WEB, "2001:db8::1"]);
        cluster.run("cart", &["10.1.0.2", "2001:db8::2"]);
        cluster.run("cart-next", &["10.1.0.3"]);
        cluster.serve(id("Service/basket"), "10.96.0.1", &["cart"]);
        cluster.serve(id("Service/carts"), "10.96.0.2", &["cart", "cart-next"]);
        cluster.serve(id("Service/legacy"), "10.96.0.3", &[]);
        let api_server = ServiceId::new("east", "default", "Service/kubernetes");
        cluster.serve(api_server, "10.96.0.4", &[]);
        cluster.detector.register_workload(WorkloadNames {
            workload: ServiceId::new("east", "_", "Node/a"),
            network: Some(NetworkNames::Node {
                ips: vec!["192.168.0.1".parse().unwrap()],
                pod_ranges: vec![("10.2.0.0".parse().unwrap(), 24)],
            }),
            ..WorkloadNames::default()
        });
        cluster.pass(3_600);
        cluster
    }

    fn pass(&mut self, seconds: i64) {
        self.now = self.now.plus_ms(seconds * 1000);
        self.detector.tick(self.now);
    }

    fn run(&mut self, workload: &str, ips: &[&str]) {
        let pod = PodNames {
            ips: ips.iter().map(|ip| (*ip).to_owned()).collect(),
            created: Some(self.now),
            ..PodNames::default()
        };
        self.detector.register_workload(WorkloadNames {
            workload: id(workload),
            pods: [(format!("{workload}-0"), pod)].into(),
            is_scraper: workload == "prometheus",
            ..WorkloadNames::default()
        });
    }

    /// A Service whose address ends in N also has the node port 3000N and the port 800N of a load
    /// balancer.
    fn serve(&mut self, workload: ServiceId, ip: &str, workloads: &[&str]) {
        let n = &ip[ip.len() - 1..];
        let addresses = ServiceAddresses {
            cluster_ips: vec![ip.parse().unwrap()],
            sockets: [format!("203.0.113.1:800{n}").parse().unwrap()].into(),
            node_ports: [format!("3000{n}").parse().unwrap()].into(),
            workloads: workloads.iter().map(|name| (*name).to_owned()).collect(),
            ..ServiceAddresses::default()
        };
        self.detector.register_workload(WorkloadNames {
            workload,
            network: Some(NetworkNames::Service(addresses)),
            ..WorkloadNames::default()
        });
    }

    fn report(&mut self, side: FlowSide, client: &str, server: &str, is_failure: bool) {
        let server: SocketAddr = server.parse().unwrap();
        let flow = NetworkFlow {
            peer: ServiceId::new("east", "", ""),
            at: self.now,
            addresses: Some(FlowAddresses {
                client: client.parse().unwrap(),
                server: server.ip(),
                port: server.port(),
                side,
            }),
            tcp: Some(TcpStats {
                opened: u64::from(!is_failure),
                failed: u64::from(is_failure),
                rtt_sum: 0.5,
                rtt_count: 2,
                ..TcpStats::default()
            }),
            ..NetworkFlow::default()
        };
        self.edges.observe(&flow, &self.detector);
    }

    fn read_names(&mut self) {
        self.edges.resolve(&mut self.graph, &self.detector);
    }

    fn calls(&mut self) -> String {
        self.read_names();
        self.read_names();
        let calls = self.graph.snapshot().calls.into_iter();
        let calls = calls.map(|call| format!("{}>{}", call.caller.name, call.callee.name));
        calls.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn resolves_each_kind_of_address() {
    for (side, client, server, is_failure, calls) in [
        (Client, WEB, "10.1.0.2:80", false, "web>cart"),
        (Client, "2001:db8::1", "[2001:db8::2]:80", false, "web>cart"),
        (Client, WEB, "10.96.0.1:80", false, "web>cart"),
        (Client, WEB, "10.96.0.1:81", true, "web>cart"),
        (Client, WEB, "192.168.0.1:30001", false, "web>cart"),
        (Client, WEB, "203.0.113.1:8001", false, "web>cart"),
        (Client, WEB, "10.96.0.3:80", true, "web>legacy"),
        (Client, WEB, "10.7.0.9:5432", false, "web>10.7.0.9"),
        (Client, WEB, "10.7.0.9:5432", true, ""),
        // A Service with two workloads.
        (Client, WEB, "10.96.0.2:80", false, ""),
        (Client, WEB, "203.0.113.1:8002", false, ""),
        (Server, WEB, "10.1.0.3:80", false, "web>cart-next"),
        // Unknown pods, an unknown Service and a node.
        (Client, WEB, "10.1.0.99:5432", false, ""),
        (Client, WEB, "10.2.0.99:80", false, ""),
        (Client, WEB, "[2001:db8::99]:80", false, ""),
        (Client, WEB, "10.96.7.7:80", false, ""),
        (Client, WEB, "192.168.0.1:10250", false, ""),
        // A masqueraded client and one on the internet.
        (Server, "192.168.0.1", "10.1.0.2:80", false, ""),
        (Server, "198.51.100.7", "10.1.0.2:80", false, ""),
        // A telemetry export, the API server and a scraper.
        (Client, WEB, "10.1.0.2:4317", false, ""),
        (Client, WEB, "10.96.0.4:443", false, ""),
        (Client, "10.1.0.9", "10.1.0.2:80", false, ""),
        (Server, "10.1.0.9", "10.1.0.2:80", false, ""),
        (Client, "10.1.0.9", "10.96.0.1:80", false, "prometheus>cart"),
    ] {
        let mut cluster = Cluster::new();
        cluster.run("prometheus", &["10.1.0.9"]);
        cluster.report(side, client, server, is_failure);
        assert_eq!(cluster.calls(), calls, "{side:?} {client} {server}");
    }
}

#[test]
fn counts_a_connection_that_both_sides_report_once() {
    let mut cluster = Cluster::new();
    cluster.report(Client, WEB, "10.96.0.1:6379", false);
    cluster.report(Client, WEB, "10.96.0.1:6379", true);
    cluster.report(Server, WEB, "10.1.0.2:6379", false);
    assert_eq!(cluster.calls(), "web>cart");
    let call = cluster.graph.snapshot().calls.remove(0);
    assert_eq!(call.sources, [(EdgeSource::Probe, cluster.now)].into());
    let figures = call.connections.unwrap();
    assert_eq!((figures.opened, figures.failed), (1, 1));
    assert_eq!(figures.rtt_ms, Some(250.0));
    assert_eq!(figures.database.as_deref(), Some("Redis"));
}

#[test]
fn waits_for_the_names_of_a_new_pod() {
    let mut cluster = Cluster::new();
    cluster.report(Client, "10.1.0.8", "10.96.0.1:80", false);
    cluster.read_names();
    cluster.run("new", &["10.1.0.8"]);
    assert_eq!(cluster.calls(), "new>cart");
}

#[test]
fn a_reused_address_belongs_to_its_holder_at_the_time() {
    let mut cluster = Cluster::new();
    cluster.report(Client, WEB, "10.1.0.2:80", false);
    cluster.pass(10);
    cluster.run("web", &[]);
    cluster.run("job", &[WEB]);
    // Either pod may have made this call.
    cluster.report(Client, WEB, "10.96.0.3:80", false);
    cluster.pass(60);
    cluster.report(Client, WEB, "10.1.0.3:80", false);
    assert_eq!(cluster.calls(), "job>cart-next web>cart");
}

#[test]
fn a_workload_without_pods_keeps_its_callers() {
    let mut cluster = Cluster::new();
    cluster.serve(id("Service/basket"), "10.96.0.1", &[]);
    cluster.report(Client, WEB, "10.96.0.1:80", true);
    assert_eq!(cluster.calls(), "web>cart");
}

#[test]
fn a_pod_that_is_not_watched_is_no_outside_host() {
    let mut cluster = Cluster::new();
    cluster.report(Client, WEB, "10.7.0.9:80", false);
    cluster.read_names();
    cluster.report(Server, WEB, "10.7.0.9:80", false);
    assert_eq!(cluster.calls(), "");
}

#[test]
fn outside_hosts_are_bounded_and_expire() {
    let mut cluster = Cluster::new();
    for host in 1..100 {
        cluster.report(Client, WEB, &format!("198.51.100.{host}:443"), false);
    }
    cluster.report(Client, WEB, "198.51.100.200:5432", false);
    let calls = cluster.calls();
    assert_eq!(calls.split(' ').count(), OUTSIDE_HOSTS_PER_CALLER_MAX + 2);
    assert!(calls.contains(">198.51.100.200") && calls.contains(OTHER_HOSTS));
    cluster.graph.forget_calls_before(cluster.now.plus_ms(1));
    assert!(!cluster.graph.services().any(ServiceId::is_outside_address));
}

#[test]
fn a_running_probe_is_a_source_without_any_call() {
    let mut cluster = Cluster::new();
    assert!(!cluster.graph.has_source());
    let heartbeat = NetworkFlow {
        at: cluster.now,
        is_heartbeat: true,
        ..NetworkFlow::default()
    };
    cluster.edges.observe(&heartbeat, &cluster.detector);
    assert_eq!(cluster.calls(), "");
    assert!(cluster.graph.has_source());
    cluster.graph.forget_calls_before(cluster.now.plus_ms(1));
    assert!(!cluster.graph.has_source());
}
