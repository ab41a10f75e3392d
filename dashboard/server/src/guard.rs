//! Checks every request for two attacks that go through the user's browser: another site's page that
//! posts to this server (cross-site request forgery), and another site's host name that resolves to
//! this machine (DNS rebinding).

use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HOST, HeaderName, HeaderValue, ORIGIN, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use picket_core::config::LOCAL_DASHBOARD_HOST;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

/// A page of another origin can send this header only after a CORS preflight request, which this
/// server does not approve.
const CSRF_HEADER: HeaderName = HeaderName::from_static("x-picket");
const FETCH_SITE_HEADER: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The Content-Security-Policy: no inline scripts and nothing from other origins.
/// `wasm-unsafe-eval` only allows the page to compile its WebAssembly.
const PAGE_CSP: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; \
                      img-src 'self'; font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

/// The values of the `Host` header that are accepted.
#[derive(Clone, Debug)]
pub struct AllowedHosts(Arc<BTreeSet<String>>);

impl AllowedHosts {
    /// Accepts the loopback names with the listener's port, and the names from the configuration.
    #[must_use]
    pub fn new(listen: SocketAddr, more: &[String]) -> Self {
        let port = listen.port();
        let own = [LOCAL_DASHBOARD_HOST, "127.0.0.1", "localhost", "[::1]"]
            .into_iter()
            .map(|name| format!("{name}:{port}"));
        Self(Arc::new(
            own.chain([listen.to_string()])
                .chain(more.iter().cloned())
                .collect(),
        ))
    }
}

/// Rejects requests that do not come from the page, and adds security headers to every response.
pub async fn enforce_same_origin(
    State(hosts): State<AllowedHosts>,
    request: Request,
    next: Next,
) -> Response {
    let api = request.uri().path().starts_with("/api/");
    // The sign-in process takes plain forms, which cannot carry a header. It checks their origin.
    let is_sign_in = request
        .uri()
        .path()
        .starts_with(picket_sign_in::api::PREFIX);
    let method = if is_sign_in {
        Method::GET
    } else {
        request.method().clone()
    };
    let rejection = reason_to_reject(&hosts, &method, request.headers());
    if is_health_check(&request, rejection.is_some()) {
        return "The dashboard is up. Open it at its own address.\n".into_response();
    }
    let mut response = match rejection {
        Some((status, reason)) => {
            metrics::counter!("picket_dashboard_refused_requests_total", "status" => status.as_str().to_owned()).increment(1);
            (status, reason).into_response()
        }
        None => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, PAGE_CSP),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "no-referrer"),
    ] {
        headers
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    if api {
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
    response
}

/// A cloud's load balancer names the pod's address as the host, and asks for `/` by default.
fn is_health_check(request: &Request, is_rejected: bool) -> bool {
    let host = request
        .headers()
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let names_address = host.is_none_or(|host| {
        host.parse::<SocketAddr>().is_ok()
            || host
                .trim_matches(['[', ']'])
                .parse::<std::net::IpAddr>()
                .is_ok()
    });
    let path = request.uri().path();
    matches!(*request.method(), Method::GET | Method::HEAD)
        && (path == "/healthz" || (path == "/" && is_rejected && names_address))
}

fn reason_to_reject(
    hosts: &AllowedHosts,
    method: &Method,
    headers: &HeaderMap,
) -> Option<(StatusCode, &'static str)> {
    let text = |name: &HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let Some(host) = text(&HOST).filter(|host| hosts.0.contains(*host)) else {
        return Some((
            StatusCode::MISDIRECTED_REQUEST,
            "Unknown host name. Open the dashboard at its own address, or add this name to \
             mesh.dashboard_hosts.\n",
        ));
    };
    if matches!(*method, Method::GET | Method::HEAD) {
        return None;
    }
    let same_origin = text(&ORIGIN)
        .is_none_or(|origin| origin.split_once("://").is_some_and(|(_, of)| of == host));
    let same_site = text(&FETCH_SITE_HEADER).is_none_or(|site| site == "same-origin");
    if text(&CSRF_HEADER) != Some("1") || !same_origin || !same_site {
        return Some((
            StatusCode::FORBIDDEN,
            "Commands are accepted only from the dashboard's own page (header `x-picket: 1`, same \
             origin).\n",
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    type Header = (&'static str, &'static str);

    const OWN_HOST: Header = ("host", "localhost:8080");

    fn rejection_status(method: Method, headers: &[Header]) -> Option<StatusCode> {
        let hosts = AllowedHosts::new(([127, 0, 0, 1], 8080).into(), &[]);
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, HeaderValue::from_static(value));
        }
        reason_to_reject(&hosts, &method, &map).map(|(status, _)| status)
    }

    #[test]
    fn accepts_only_known_hosts() {
        let misdirected = Some(StatusCode::MISDIRECTED_REQUEST);
        assert_eq!(rejection_status(Method::GET, &[]), misdirected);
        for (host, expected) in [
            ("127.0.0.1:8080", None),
            ("picket.localhost:8080", None),
            ("evil.example:8080", misdirected),
        ] {
            let status = rejection_status(Method::GET, &[("host", host)]);
            assert_eq!(status, expected, "{host}");
        }
    }

    #[test]
    fn accepts_only_same_origin_posts() {
        let forbidden = Some(StatusCode::FORBIDDEN);
        assert_eq!(rejection_status(Method::POST, &[OWN_HOST]), forbidden);
        for (source, expected) in [
            (("origin", "http://localhost:8080"), None),
            (("sec-fetch-site", "same-origin"), None),
            (("origin", "http://evil.example"), forbidden),
            (("origin", "null"), forbidden),
            (("sec-fetch-site", "cross-site"), forbidden),
        ] {
            let status = rejection_status(Method::POST, &[OWN_HOST, ("x-picket", "1"), source]);
            assert_eq!(status, expected, "{source:?}");
        }
    }

    #[test]
    fn load_balancer_gets_an_answer_and_a_foreign_name_no_page() {
        for (host, path, is_answered) in [
            ("any.example", "/healthz", true),
            ("10.0.0.7:8080", "/", true),
            ("[fd00::7]", "/", true),
            ("10.0.0.7", "/api/snapshot", false),
            ("any.example", "/", false),
        ] {
            let request = Request::get(path)
                .header(HOST, host)
                .body(axum::body::Body::empty());
            assert_eq!(
                is_health_check(&request.unwrap(), true),
                is_answered,
                "{host}{path}"
            );
        }
    }
}
