//! Identifies the callee of a call by service name or host.

use picket_core::signal::{MetricPoint, SharedAttributes};

/// Standard OTLP ports. Calls to them are ignored, because SDKs measure their own telemetry exports
/// as calls.
const OTLP_PORTS: [&str; 2] = ["4317", "4318"];
/// Pairs of host and port attributes, in order of preference.
const HOST_ATTRIBUTES: [(&str, &str); 4] = [
    ("server.address", "server.port"),
    ("net.peer.name", "net.peer.port"),
    ("network.peer.address", "network.peer.port"),
    ("net.peer.ip", "net.peer.port"),
];

/// The other side of a call.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Peer<'a> {
    /// A service name that is configured in the sender.
    Service(&'a str),
    /// A host and its port, which may be empty.
    Host(&'a str, &'a str),
}

impl<'a> Peer<'a> {
    /// The peer that a client's attributes name.
    pub(super) fn from_attributes(attributes: &'a SharedAttributes) -> Option<Self> {
        let get = |key: &str| attributes.value(key).filter(|text| !text.is_empty());
        if let Some(service) = get("peer.service").or_else(|| get("service.peer.name")) {
            return Some(Self::Service(service));
        }
        let by_url = || {
            get("url.full")
                .or_else(|| get("http.url"))
                .and_then(host_of_url)
        };
        let by_host = || {
            HOST_ATTRIBUTES.iter().find_map(|(host, port)| {
                Some(Self::Host(get(host)?, get(port).unwrap_or_default()))
            })
        };
        by_host()
            .or_else(by_url)
            .or_else(|| get("http.host").map(split_port))
    }

    /// Returns the callee's name, or `None` for local calls and telemetry exports.
    #[must_use]
    pub fn callee_name(self) -> Option<&'a str> {
        match self {
            Self::Service(name) => Some(name),
            Self::Host(host, port) => {
                (!is_local_host(host) && !OTLP_PORTS.contains(&port)).then_some(host)
            }
        }
    }
}

/// Returns the target host of a certificate probe, or `None` if it checks a local file.
pub(crate) fn probed_host(point: &MetricPoint) -> Option<&str> {
    let peer = match point.name.as_str() {
        "tlscheck.time_left" => split_port(point.resource.attributes.value("tlscheck.target")?),
        "httpcheck.tls.cert_remaining" => host_of_url(point.attributes.value("http.url")?)?,
        _ => return None,
    };
    peer.callee_name()
}

fn is_local_host(host: &str) -> bool {
    host == "localhost"
        || host == "::1"
        || host.starts_with("127.")
        || host.starts_with('/')
        || host == "0.0.0.0"
}

fn host_of_url(url: &str) -> Option<Peer<'_>> {
    let (_, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let host = authority
        .rsplit_once('@')
        .map_or(authority, |(_, host)| host);
    (!host.is_empty()).then(|| split_port(host))
}

fn split_port(authority: &str) -> Peer<'_> {
    if let Some((host, port)) = authority
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
    {
        return Peer::Host(host, port.trim_start_matches(':'));
    }
    match authority.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') => Peer::Host(host, port),
        _ => Peer::Host(authority, ""),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_host_in_any_attribute() {
        for (key, value, peer, callee) in [
            (
                "peer.service",
                "stock",
                Peer::Service("stock"),
                Some("stock"),
            ),
            (
                "server.address",
                "stock.shop",
                Peer::Host("stock.shop", ""),
                Some("stock.shop"),
            ),
            (
                "http.url",
                "http://user:secret@stock:8080/items?x=1",
                Peer::Host("stock", "8080"),
                Some("stock"),
            ),
            (
                "url.full",
                "https://api.example.com/v1",
                Peer::Host("api.example.com", ""),
                Some("api.example.com"),
            ),
            (
                "url.full",
                "http://[fd00::17]:80/",
                Peer::Host("fd00::17", "80"),
                Some("fd00::17"),
            ),
            (
                "http.host",
                "127.0.0.1:8101",
                Peer::Host("127.0.0.1", "8101"),
                None,
            ),
            (
                "http.url",
                "http://otel-collector:4318/v1/traces",
                Peer::Host("otel-collector", "4318"),
                None,
            ),
        ] {
            let attributes = SharedAttributes::from([(key.to_owned(), value.to_owned())]);
            let found = Peer::from_attributes(&attributes).unwrap();
            assert_eq!((found, found.callee_name()), (peer, callee), "{value}");
        }
        assert_eq!(
            Peer::from_attributes(&SharedAttributes::from([(
                "http.url".to_owned(),
                "not a url".to_owned()
            )])),
            None
        );
    }
}
