//! What the probe counts, and what it leaves out.

use crate::collect;
use crate::network::{Connection, Host, Node};
use std::net::TcpStream;
use std::time::Duration;

#[test]
#[ignore = "needs root, iproute2"]
fn counts_connections_failures_and_bytes_for_ipv4_and_ipv6() {
    let node = Node::new();
    let (a, b) = (node.pod(1), node.pod(2));
    let mut probe = node.probe(&[a.path(), b.path()]);
    // This listener sees IPv4 clients under mapped addresses.
    let listener = b.listen("[::]:80");
    for address in ["10.0.0.2:80", "[::ffff:10.0.0.2]:80", "[fd00::2]:80"] {
        a.connect(address, &listener).exchange(100, 5000).close();
    }
    for address in ["127.0.0.1:80", "[::1]:80"] {
        b.connect(address, &listener).exchange(1, 1).close();
    }
    a.run(|| {
        for refused in ["10.0.0.2:81", "[fd00::2]:81", "127.0.0.1:81"] {
            TcpStream::connect(refused).unwrap_err();
        }
        let silent = "10.0.0.9:80".parse().unwrap();
        TcpStream::connect_timeout(&silent, Duration::from_millis(10)).unwrap_err();
    });
    assert_eq!(
        collect(&mut probe),
        [
            "10.0.0.1 > 10.0.0.2:80 Client opened=2 request=200 response=10000",
            "10.0.0.1 > 10.0.0.2:80 Server opened=2 request=200 response=10000",
            "10.0.0.1 > 10.0.0.2:81 Client failed=1",
            "10.0.0.1 > 10.0.0.9:80 Client failed=1",
            "fd00::1 > [fd00::2]:80 Client opened=1 request=100 response=5000",
            "fd00::1 > [fd00::2]:80 Server opened=1 request=100 response=5000",
            "fd00::1 > [fd00::2]:81 Client failed=1",
        ]
    );
}

#[test]
#[ignore = "needs root, iproute2"]
fn reports_each_byte_of_a_long_connection_once() {
    let node = Node::new();
    let (a, b) = (node.pod(1), node.pod(2));
    let mut probe = node.probe(&[a.path()]);
    let mut connection = a.connect("10.0.0.2:80", &b.listen("10.0.0.2:80"));
    let mut expect = |totals: &str| {
        let flow = format!("10.0.0.1 > 10.0.0.2:80 Client {totals}");
        assert_eq!(collect(&mut probe), [flow]);
    };
    connection.exchange(10, 20);
    expect("opened=1 open=1 request=10 response=20");
    expect("open=1");
    connection.exchange(3, 4).close();
    expect("request=3 response=4");
    assert_eq!(collect(&mut probe), [""; 0]);
}

#[test]
#[ignore = "needs root, iproute2"]
fn counts_open_connections_in_every_report_of_a_node_that_takes_turns() {
    let node = Node::new();
    let mut pods = vec![node.pod(1), node.pod(2)];
    pods.resize_with(30, Host::new);
    let mut probe = node.probe(&Vec::from_iter(pods.iter().map(Host::path)));
    let listener = pods[1].listen("10.0.0.2:80");
    let mut open = Vec::from_iter((0..2).map(|_| pods[0].connect("10.0.0.2:80", &listener)));
    let mut counts = || {
        let flows = probe.collect().unwrap().flows;
        Vec::from_iter(flows.values().map(|totals| totals.open))
    };
    assert_eq!([counts(), counts()], [[2, 2]; 2]);
    // Each side misses its turn in one of these two reports, and has only the event to go by.
    for left in [1, 0] {
        open.pop().unwrap().close();
        assert_eq!(counts(), [left, left]);
    }
}

#[test]
#[ignore = "needs root, iproute2"]
fn finds_older_connections_with_their_direction_and_without_their_history() {
    let node = Node::new();
    let (a, b) = (node.pod(1), node.pod(2));
    // The port is higher than any client's, and its listener closes.
    let mut orphan = a.connect("[fd00::2]:65000", &b.listen("[::]:65000"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let without_backlog = b.run(|| {
        let _context = runtime.enter();
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("0.0.0.0:80".parse().unwrap()).unwrap();
        socket.listen(0).unwrap().into_std().unwrap()
    });
    without_backlog.set_nonblocking(false).unwrap();
    let mut idle = a.connect("10.0.0.2:80", &without_backlog);
    idle.exchange(1000, 1000);
    orphan.exchange(1000, 1000);
    let mut probe = node.probe(&[a.path(), b.path()]);
    orphan.exchange(1, 2).close();
    assert_eq!(
        collect(&mut probe),
        [
            "10.0.0.1 > 10.0.0.2:80 Client open=1",
            "10.0.0.1 > 10.0.0.2:80 Server open=1",
            "fd00::1 > [fd00::2]:65000 Client request=1 response=2",
            "fd00::1 > [fd00::2]:65000 Server request=1 response=2",
        ]
    );
}

#[test]
#[ignore = "needs root, iproute2"]
fn ignores_the_kubelet_but_not_a_pod_that_takes_its_name() {
    let node = Node::new();
    let (a, b) = (node.pod(1), node.pod(2));
    let listener = b.listen("[::]:80");
    let open = || Connection::open("10.0.0.2:80", &listener);
    let mut of_pod = node.probe(&[b.path()]);
    let mut of_clients = node.probe(&[node.0.path(), a.path()]);
    let _still_open = node.0.run_as("kubelet", || {
        TcpStream::connect("10.0.0.2:81").unwrap_err();
        open().exchange(7, 7).close();
        open()
    });
    node.0.run_as("kubelet2", open).close();
    a.run_as("kubelet", open).close();
    for (probe, side) in [(&mut of_pod, "Server"), (&mut of_clients, "Client")] {
        let flow = |client| format!("{client} > 10.0.0.2:80 {side} opened=1");
        assert_eq!(collect(probe), ["10.0.0.1", "10.0.0.100"].map(flow));
    }
}

#[test]
#[ignore = "needs root, iproute2"]
fn counts_what_a_full_table_drops() {
    let node = Node::new();
    let a = node.pod(1);
    let mut probe = node.probe(&[a.path()]);
    a.run(|| (1..=16_400).for_each(|port| _ = TcpStream::connect(("10.0.0.100", port))));
    let report = probe.collect().unwrap();
    assert_eq!((report.flows.len(), report.dropped), (16_384, 16));
    assert_eq!(collect(&mut probe), [""; 0]);
}
