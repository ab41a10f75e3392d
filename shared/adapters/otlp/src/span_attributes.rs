//! Chooses the attributes of a span that Picket reads. The others hold queries, headers and
//! payloads, in which no pattern finds every secret, so they stay in the cluster.

use super::attributes::VALUE_BYTES_MAX;
use super::redaction::{redact_value, text_to_redact};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use picket_core::redact::LabelKind;
use picket_core::route;
use picket_core::signal::SpanKind;
use std::collections::BTreeMap;

/// Returns the attributes that detection reads, with their values redacted.
pub(super) fn kept_attributes(sent: &[KeyValue], kind: SpanKind) -> BTreeMap<String, String> {
    let is_call = matches!(kind, SpanKind::Client | SpanKind::Producer);
    let keep = |pair: &KeyValue| {
        let key = pair.key.as_str();
        let text = || text_to_redact(pair.value.as_ref(), VALUE_BYTES_MAX);
        let name = |value: &str| redact_value(LabelKind::Name, key, value);
        let free_text = |value: &str| redact_value(LabelKind::Text, key, value);
        let value = match key {
            // The callee. In the span of a server, the peer is a user.
            "server.address"
            | "server.port"
            | "net.peer.name"
            | "net.peer.ip"
            | "net.peer.port"
            | "network.peer.address"
            | "network.peer.port"
            | "http.host"
                if is_call =>
            {
                name(&text())
            }
            "url.full" | "http.url" if is_call => name(&origin_of(&text())?),
            "peer.service" | "service.peer.name" => redact_value(LabelKind::Title, key, &text()),
            // The route, and whether it is that of a probe.
            "url.full" | "http.url" | "url.path" | "http.target" | "uri" if !is_call => {
                let mut text = text();
                // Folding would cut a password in a URL apart. Other texts are folded first, because
                // their ids would miss the cache.
                if text.contains('@') {
                    text = free_text(&text).into();
                }
                free_text(&route::fold(text.split(['?', '#']).next()?))
            }
            "http.route"
            | "url.template"
            | "rpc.service"
            | "rpc.method"
            | "grpc.service"
            | "grpc.method"
            | "celery.task_name"
            | "task"
            | "messaging.destination.template"
            | "messaging.destination.name"
            | "messaging.destination" => name(&text()),
            "user_agent.original" | "http.user_agent" => free_text(text().split(' ').next()?),
            // The kind of call, and its result.
            "http.request.method"
            | "http.method"
            | "db.system"
            | "db.system.name"
            | "messaging.system"
            | "http.response.status_code"
            | "http.status_code"
            | "http_response_status_code"
            | "http_status_code"
            | "status_code"
            | "status"
            | "code"
            | "rpc.grpc.status_code"
            | "rpc.response.status_code"
            | "rpc_grpc_status_code"
            | "rpc_response_status_code"
            | "grpc.status_code"
            | "grpc.status"
            | "error.type"
            | "status.code"
            | "failed"
            | "otel.status_description" => free_text(&text()),
            _ => return None,
        };
        Some((key.to_owned(), value))
    };
    sent.iter().filter_map(keep).collect()
}

/// Returns the scheme, host and port of a URL.
fn origin_of(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let mut host = authority.rsplit('@').next()?;
    let port = host
        .rsplit(']')
        .next()?
        .split_once(':')
        .map(|(_, port)| port);
    // A password with a slash ends the authority early, and then stands in place of the port.
    if port.is_some_and(|port| port.parse::<u16>().is_err()) {
        host = path.rsplit_once('@')?.1.split(['/', '?', '#']).next()?;
    }
    Some(format!("{scheme}://{host}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_keeps_only_its_origin() {
        for (url, origin) in [
            (
                "https://api.example/hook/abc?k=1",
                Some("https://api.example"),
            ),
            ("http://kim:pw@stock:8080#x", Some("http://stock:8080")),
            ("http://[fd00::1]:80/a@b", Some("http://[fd00::1]:80")),
            (
                "postgres://app:hun/t@er@db:5432/shop",
                Some("postgres://db:5432"),
            ),
            ("/items", None),
        ] {
            assert_eq!(origin_of(url).as_deref(), origin, "{url}");
        }
    }
}
