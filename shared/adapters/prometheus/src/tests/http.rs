//! Tests the HTTP transport against an in-process server.

use crate::http::HttpTransport;
use crate::server::{Prometheus, Transport as _};
use picket_core::config::Cluster;
use picket_core::ports::PortError;
use wiremock::matchers::{body_string, header, header_exists, method, path};
use wiremock::{Mock, MockBuilder, MockServer, Request, ResponseTemplate};

fn new_transport(url: &str, token_file: &str) -> Result<HttpTransport, PortError> {
    picket_tls::install();
    HttpTransport::new(&Cluster {
        prometheus_url: url.to_owned(),
        prometheus_token_file: token_file.to_owned(),
        ..Cluster::default()
    })
}

/// Starts a server that answers only the requests which this mock matches.
async fn serve_only(expected: MockBuilder) -> MockServer {
    let server = MockServer::start().await;
    let mock = expected.respond_with(ResponseTemplate::new(200));
    mock.mount(&server).await;
    server
}

async fn assert_answered(transport: &HttpTransport, query: &str) {
    let parameters = [("query", query.to_owned())];
    let reply = transport.get("/api/v1/query", &parameters).await.unwrap();
    assert_eq!(reply.status, 200);
}

/// Matches a GET of exactly this path and query string.
fn get_of(expected_path: &str, query: &str) -> MockBuilder {
    let query = query.to_owned();
    Mock::given(method("GET"))
        .and(path(expected_path))
        .and(move |request: &Request| request.url.query() == Some(query.as_str()))
}

#[tokio::test]
async fn sends_credentials_and_path_prefix() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    std::fs::write(&file, "abc\n").unwrap();
    for (user, prefix, token_file, authorization) in [
        (
            "mona:s%40fe@",
            "/select/0/prometheus/",
            "",
            "Basic bW9uYTpzQGZl",
        ),
        ("", "", file.to_str().unwrap(), "Bearer abc"),
    ] {
        let path = format!("{}/api/v1/query", prefix.trim_end_matches('/'));
        let expected = get_of(&path, "query=a+%2B+b%7B%7D");
        let server = serve_only(expected.and(header("authorization", authorization))).await;
        let url = format!("http://{user}{}{prefix}", server.address());
        assert_answered(&new_transport(&url, token_file).unwrap(), "a + b{}").await;
    }
}

#[tokio::test]
async fn posts_a_long_query_unless_only_get_is_allowed() {
    let query = "a".repeat(9_000);
    let form = format!("query={query}");
    let post = Mock::given(method("POST"))
        .and(path("/api/v1/query"))
        .and(|request: &Request| request.url.query().is_none())
        .and(header("content-type", "application/x-www-form-urlencoded"))
        .and(header_exists("authorization"))
        .and(body_string(form.clone()));
    let only_get = serve_only(get_of("/api/v1/query", &form)).await;
    let refusal = Mock::given(method("POST")).respond_with(ResponseTemplate::new(405));
    refusal.mount(&only_get).await;
    for server in [serve_only(post).await, only_get] {
        let url = format!("http://mona:safe@{}", server.address());
        assert_answered(&new_transport(&url, "").unwrap(), &query).await;
    }
}

#[tokio::test]
async fn refused_connection_is_unavailable() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let error = Prometheus::new(new_transport(&format!("http://{address}"), "").unwrap())
        .newest_sample_age_s()
        .await
        .unwrap_err();
    assert!(
        matches!(&error, PortError::Unavailable { why, .. } if !why.contains("timestamp")),
        "{error}"
    );
}

#[test]
fn config_errors_name_the_setting_and_omit_the_password() {
    let of_a_page = "http://mona:secret@prom:9090/graph?g0.expr=up";
    let with_user = "https://mona:secret@prom:9090";
    let unencrypted = "prometheus_url: refusing to send the token unencrypted";
    for (url, token_file, key) in [
        ("prometheus:9090", "", "prometheus_url"),
        ("http://", "", "prometheus_url"),
        (of_a_page, "", "prometheus_url"),
        ("http://prom:9090", "/nowhere", unencrypted),
        (with_user, "/nowhere", "only one can be sent"),
        ("https://prom:9090", "/nowhere", "prometheus_token_file"),
    ] {
        let error = new_transport(url, token_file).unwrap_err().to_string();
        assert!(
            error.contains(key) && !error.contains("secret"),
            "{url}: {error}"
        );
    }
}

#[tokio::test]
async fn sends_the_configured_headers() {
    picket_tls::install();
    let server = serve_only(Mock::given(header("x-scope-orgid", "shop"))).await;
    let with_header = |header: &str| {
        HttpTransport::new(&Cluster {
            prometheus_url: server.uri(),
            prometheus_headers: vec![header.to_owned()],
            ..Cluster::default()
        })
    };
    assert_answered(&with_header("X-Scope-OrgID: shop").unwrap(), "up").await;
    for wrong in ["shop", "Authorization: Bearer secret"] {
        let error = with_header(wrong).unwrap_err().to_string();
        assert!(
            error.contains("prometheus_headers") && !error.contains("secret"),
            "{error}"
        );
    }
}
