//! Identifies the client and the server of a network flow.

use crate::attribution::directory::{EndKind, FORMER_HOLDER_AGE_MS_MAX, FlowEnd};
use crate::detector::Detector;
use picket_core::ids::ServiceId;
use picket_core::signal::{FlowSide, NetworkFlow, Resource};
use std::net::SocketAddr;

/// How long before its report a flow's traffic may have passed: the probe's interval, and the time
/// by which the directory's clock can be behind.
const REPORT_SPAN_MS: i64 = 30_000;
const OTLP_PORTS: [u16; 2] = [4317, 4318];

/// The ends of a flow. An end is `None` if it is a node, a client outside the cluster, a Service
/// with several workloads, or an address of the cluster whose holder is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlowEnds {
    pub client: Option<FlowEnd>,
    pub server: Option<FlowEnd>,
}

/// Returns true if the flow shows an established connection.
pub(crate) fn has_connected(flow: &NetworkFlow) -> bool {
    let tcp = flow.tcp.unwrap_or_default();
    tcp.opened > 0 || tcp.open > 0 || flow.bytes > 0.0 || tcp.response_bytes > 0.0
}

impl Detector {
    /// Resolves the addresses of the probe's flow, or the names of OBI's.
    #[must_use]
    pub fn flow_ends(&self, flow: &NetworkFlow) -> FlowEnds {
        let Some(addresses) = flow.addresses else {
            return FlowEnds {
                client: self.named_end(&flow.resource.service),
                server: self.named_end(&flow.peer),
            };
        };
        let book = self.directory().address_book();
        let recently = flow.at.plus_ms(-REPORT_SPAN_MS)..=flow.at;
        let to = SocketAddr::new(addresses.server, addresses.port);
        let is_client_side = addresses.side == FlowSide::Client;
        let find = |period| {
            let service = || book.behind_service(to, period).filter(|_| is_client_side);
            book.pod(to.ip(), period).or_else(service)
        };
        // Clients keep trying an address for a while after its holder is gone.
        let earlier = flow.at.plus_ms(-FORMER_HOLDER_AGE_MS_MAX)..=flow.at;
        let former = || find(&earlier).filter(|_| !has_connected(flow));
        let outside = || {
            (is_client_side && book.is_outside(to)).then(|| FlowEnd {
                service: ServiceId::new(flow.peer.cluster.clone(), "", &to.ip().to_string()),
                kind: EndKind::Outside,
                pod: None,
                via: None,
            })
        };
        FlowEnds {
            client: book.pod(addresses.client, &recently),
            server: find(&recently).or_else(former).or_else(outside),
        }
    }

    fn named_end(&self, named: &ServiceId) -> Option<FlowEnd> {
        let resource = Resource {
            service: named.clone(),
            ..Resource::default()
        };
        let service = self.resolve_workload(&resource).ok()?;
        let kind = if service.namespace.is_empty() {
            EndKind::Outside
        } else {
            EndKind::Workload
        };
        Some(FlowEnd {
            service,
            kind,
            pod: None,
            via: None,
        })
    }

    /// Returns false for connections that do not make the client depend on the server's work:
    /// telemetry exports and scrapes. Those to the API server are left out too. No action changes
    /// it, and it would make neighbours of all operators.
    #[must_use]
    pub fn is_call(&self, flow: &NetworkFlow, ends: &FlowEnds) -> bool {
        let is_export = flow
            .addresses
            .is_some_and(|to| OTLP_PORTS.contains(&to.port));
        let server = ends.server.as_ref();
        let is_to_api_server = server.is_some_and(|server| {
            server.service.namespace == "default" && server.via.as_deref() == Some("kubernetes")
        });
        !(is_export || is_to_api_server || self.is_scrape(ends))
    }

    /// A scraper connects to each pod. What it needs itself, it reaches through a Service.
    pub(crate) fn is_scrape(&self, ends: &FlowEnds) -> bool {
        let FlowEnds {
            client: Some(client),
            server: Some(server),
        } = ends
        else {
            return false;
        };
        server.pod.is_some() && self.directory().is_scraper(&client.service)
    }
}
