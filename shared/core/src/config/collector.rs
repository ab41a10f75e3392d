//! Checks the address of the collector that receives Picket's own telemetry.

use super::{ConfigProblem, Mesh, Observability};
use std::net::{IpAddr, SocketAddr};

impl Observability {
    /// Returns the collector's `host:port`, if one is configured.
    #[must_use]
    pub fn collector(&self) -> Option<&str> {
        let text = self.otel_endpoint.as_str();
        let address = text.strip_prefix("http://").unwrap_or(text);
        (!text.is_empty()).then(|| address.trim_end_matches('/'))
    }

    pub(super) fn collector_problem(&self, mesh: &Mesh) -> Option<ConfigProblem> {
        let listeners = [&mesh.otlp_grpc_listen, &mesh.otlp_http_listen];
        let mut listeners = listeners.into_iter().filter_map(|text| text.parse().ok());
        let why = match parse_host_port(self.collector()?) {
            None => "must be the host:port of a collector that accepts OTLP/gRPC without TLS",
            Some((host, port))
                if listeners.any(|listener| points_to_listener(host, port, listener)) =>
            {
                "is Picket's own gateway; name another collector, or remove the key"
            }
            Some(_) => return None,
        };
        Some(ConfigProblem::new("observability.otel_endpoint", why))
    }
}

fn parse_host_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port > 0)?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_name = !host.is_empty() && host.chars().all(is_allowed);
    let is_valid = is_name || address.parse::<SocketAddr>().is_ok();
    is_valid.then(|| (host.trim_matches(['[', ']']), port))
}

/// Returns true if `host:port` refers to `listener`. Does not resolve DNS names.
fn points_to_listener(host: &str, port: u16, listener: SocketAddr) -> bool {
    let is_local = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
    let ip = host.parse::<IpAddr>().ok();
    let names_this_machine = host.eq_ignore_ascii_case("localhost") || ip.is_some_and(is_local);
    port == listener.port()
        && (ip == Some(listener.ip()) || (names_this_machine && is_local(listener.ip())))
}
