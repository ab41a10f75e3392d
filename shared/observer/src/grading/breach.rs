//! Finds a connection that a quarantined pod opened or accepted after its quarantine took effect.
//!
//! A report counts the connections since the previous one, so the first report after that moment may
//! still have earlier ones. Only the reports that follow it count.

use picket_core::pod_inspection::PodLocation;
use picket_core::signal::{FlowAddresses, FlowSide, NetworkFlow};
use picket_core::time::Timestamp;
use std::net::SocketAddr;

/// Allows for a plugin that blocks one direction after the other, and for the delivery of a report.
const MARGIN_MS: i64 = 5_000;

/// Names of the workloads at the ends of a flow.
#[derive(Clone, Debug, Default)]
pub struct FlowNames {
    pub client: Option<String>,
    pub server: Option<String>,
}

#[derive(Clone, Debug)]
pub struct BreachWatch {
    pub pod: PodLocation,
    /// When the quarantine was first seen to be in effect.
    pub since: Timestamp,
    /// The time of the first report after `since`, on the node's clock.
    first_report: Option<Timestamp>,
    /// Whether a report has arrived that covers only time after `since`.
    pub has_whole_report: bool,
    /// The first connection that should have been impossible, as a clause.
    pub breach: Option<String>,
}

impl BreachWatch {
    #[must_use]
    pub const fn new(pod: PodLocation, since: Timestamp) -> Self {
        Self {
            pod,
            since,
            first_report: None,
            has_whole_report: false,
            breach: None,
        }
    }

    /// Takes a flow that has arrived by `now`.
    pub fn observe(&mut self, flow: &NetworkFlow, now: Timestamp, names: impl Fn() -> FlowNames) {
        if (flow.resource.node.as_ref()).is_some_and(|node| *node != self.pod.node) {
            return;
        }
        let Some(first_report) = self.first_report else {
            // A report is older than its arrival, whatever the node's clock says.
            let is_after = flow.at.min(now).since_ms(self.since) >= MARGIN_MS;
            self.first_report = is_after.then_some(flow.at);
            return;
        };
        if flow.at <= first_report {
            return;
        }
        self.has_whole_report = true;
        if let (None, Some(ends), Some(tcp)) = (&self.breach, flow.addresses, flow.tcp)
            && tcp.opened > 0
        {
            self.breach = self.describe(ends, names);
        }
    }

    /// Returns `None` for the connections of other pods, and for those that no plugin blocks: of the
    /// pod with itself and with its node. A node has addresses that the API does not list, so a
    /// client must be a known workload.
    fn describe(&self, ends: FlowAddresses, names: impl Fn() -> FlowNames) -> Option<String> {
        let (own, other) = match ends.side {
            FlowSide::Client => (ends.client, ends.server),
            FlowSide::Server => (ends.server, ends.client),
        };
        let pod = &self.pod;
        let is_local = pod.addresses.contains(&other) || pod.node_addresses.contains(&other);
        if is_local || !pod.addresses.contains(&own) {
            return None;
        }
        let (port, socket) = (ends.port, SocketAddr::new(other, ends.port));
        Some(match (ends.side, names()) {
            (FlowSide::Server, FlowNames { client, .. }) => {
                format!(
                    "accepted a connection from {} ({other}) on port {port}",
                    client?
                )
            }
            (FlowSide::Client, FlowNames { server, .. }) => match server {
                Some(name) => format!("opened a connection to {name} ({socket})"),
                None => format!("opened a connection to {socket}"),
            },
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use FlowSide::{Client, Server};
    use picket_core::signal::{Resource, TcpStats};

    pub const POD: &str = "10.1.0.5";
    const NODE: &str = "192.168.0.1";
    const WEB: &str = "10.1.0.9";

    pub fn location() -> PodLocation {
        PodLocation {
            addresses: vec![POD.parse().unwrap()],
            node: "a".into(),
            node_addresses: vec![NODE.parse().unwrap()],
        }
    }

    /// Returns a report of the pod's node about one new connection.
    pub fn opened(at_s: i64, side: FlowSide, client: &str, server: &str) -> NetworkFlow {
        NetworkFlow {
            resource: Resource {
                node: Some("a".into()),
                ..Resource::default()
            },
            at: Timestamp(at_s * 1000),
            addresses: Some(FlowAddresses {
                client: client.parse().unwrap(),
                server: server.parse().unwrap(),
                port: 443,
                side,
            }),
            tcp: Some(TcpStats {
                opened: 1,
                ..TcpStats::default()
            }),
            ..NetworkFlow::default()
        }
    }

    /// Returns the first of the reports at 102, 112, … s that shows a breach of a quarantine from
    /// 100 s on, and the breach.
    fn first_breach(report: impl Fn(i64) -> NetworkFlow) -> Option<(i64, String)> {
        let mut watch = BreachWatch::new(location(), Timestamp(100_000));
        (102..300).step_by(10).find_map(|now_s| {
            let flow = report(now_s);
            let is_web = flow.addresses?.client.to_string() == WEB;
            let names = || FlowNames {
                client: is_web.then(|| "shop/web".to_owned()),
                server: None,
            };
            // A report has several flows.
            for _ in 0..2 {
                watch.observe(&flow, Timestamp(now_s * 1000), names);
            }
            Some((now_s, watch.breach.clone()?))
        })
    }

    #[test]
    fn first_report_that_lies_wholly_after_the_quarantine_counts() {
        let outgoing = "opened a connection to 203.0.113.7:443";
        for (skew_s, expected_s) in [(0, 122), (3_600, 122), (-60, 182)] {
            let found = first_breach(|s| opened(s + skew_s, Client, POD, "203.0.113.7"));
            assert_eq!(found, Some((expected_s, outgoing.into())), "{skew_s}");
        }
        let incoming = "accepted a connection from shop/web (10.1.0.9) on port 443";
        let found = first_breach(|s| opened(s, Server, WEB, POD));
        assert_eq!(found, Some((122, incoming.into())));
    }

    #[test]
    fn nothing_else_is_a_breach() {
        for (side, client, server) in [
            (Client, POD, NODE),
            (Client, POD, POD),
            (Server, NODE, POD),
            (Server, "10.1.0.1", POD),
            (Server, WEB, "10.1.0.6"),
            // A proxy beside the client may have completed the handshake.
            (Client, WEB, POD),
        ] {
            let found = first_breach(|s| opened(s, side, client, server));
            assert_eq!(found, None, "{client} {server}");
        }
        let old_or_failed = |s| NetworkFlow {
            bytes: 900.0,
            tcp: Some(TcpStats {
                open: 2,
                failed: 7,
                ..TcpStats::default()
            }),
            ..opened(s, Client, POD, WEB)
        };
        assert_eq!(first_breach(old_or_failed), None);
        let mut watch = BreachWatch::new(location(), Timestamp(0));
        for (node, at_s) in [("b", 10), ("a", 12)] {
            let mut flow = opened(at_s, Client, POD, WEB);
            flow.resource.node = Some(node.into());
            watch.observe(&flow, flow.at, FlowNames::default);
        }
        assert_eq!(watch.breach, None, "other nodes report at other times");
    }
}
