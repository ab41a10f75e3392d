//! Tests the HTTP transport against an in-process server.

use crate::http::HttpTransport;
use crate::server::{Prometheus, Transport as _};
use axum::Router;
use axum::http::{HeaderMap, Uri};
use axum::routing::{MethodRouter, get, post};
use picket_core::config::Cluster;
use picket_core::ports::PortError;

fn new_transport(url: &str, token_file: &str) -> Result<HttpTransport, PortError> {
    picket_tls::install();
    HttpTransport::new(&Cluster {
        prometheus_url: url.to_owned(),
        prometheus_token_file: token_file.to_owned(),
        ..Cluster::default()
    })
}

/// Starts a server that echoes the path and the credentials or tenant of each request, and returns
/// its address.
async fn start_echo_server() -> String {
    let answer = async |uri: Uri, headers: HeaderMap| {
        let authorization = headers
            .get("authorization")
            .or(headers.get("x-scope-orgid"))
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
            .to_owned();
        format!("{uri} {authorization}")
    };
    start_server(get(answer)).await
}

async fn start_server(answer: MethodRouter) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { axum::serve(listener, Router::new().fallback(answer)).await });
    address
}

#[tokio::test]
async fn sends_credentials_and_path_prefix() {
    let address = start_echo_server().await;
    let ask = async |transport: HttpTransport| {
        let reply = transport
            .get("/api/v1/query", &[("query", "a + b{}".to_owned())])
            .await
            .unwrap();
        String::from_utf8(reply.body).unwrap()
    };
    let with_user = new_transport(
        &format!("http://mona:s%40fe@{address}/select/0/prometheus/"),
        "",
    )
    .unwrap();
    assert_eq!(
        ask(with_user).await,
        "/select/0/prometheus/api/v1/query?query=a+%2B+b%7B%7D Basic bW9uYTpzQGZl"
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    std::fs::write(&file, "abc\n").unwrap();
    let with_token = new_transport(&format!("http://{address}"), file.to_str().unwrap()).unwrap();
    assert_eq!(
        ask(with_token).await,
        "/api/v1/query?query=a+%2B+b%7B%7D Bearer abc"
    );
}

#[tokio::test]
async fn posts_a_long_query_unless_only_get_is_allowed() {
    let query = "a".repeat(9_000);
    let echo_form = post(async |uri: Uri, headers: HeaderMap, body: String| {
        assert_eq!(headers["content-type"], "application/x-www-form-urlencoded");
        assert!(headers.contains_key("authorization"));
        format!("{uri} {body}")
    });
    for (address, start) in [
        (start_server(echo_form).await, "/api/v1/query query="),
        (start_echo_server().await, "/api/v1/query?query="),
    ] {
        let transport = new_transport(&format!("http://mona:safe@{address}"), "").unwrap();
        let parameters = [("query", query.clone())];
        let reply = transport.get("/api/v1/query", &parameters).await.unwrap();
        assert!(
            reply.body.starts_with(format!("{start}{query}").as_bytes()),
            "{start}"
        );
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
    for (url, token_file, key) in [
        ("prometheus:9090", "", "prometheus_url"),
        ("http://", "", "prometheus_url"),
        (
            "http://mona:secret@prom:9090/graph?g0.expr=up",
            "",
            "prometheus_url",
        ),
        (
            "http://prom:9090",
            "/nowhere",
            "prometheus_url: refusing to send the token unencrypted",
        ),
        (
            "https://mona:secret@prom:9090",
            "/nowhere",
            "only one can be sent",
        ),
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
    let prometheus_url = format!("http://{}", start_echo_server().await);
    let with_header = |header: &str| {
        HttpTransport::new(&Cluster {
            prometheus_url: prometheus_url.clone(),
            prometheus_headers: vec![header.to_owned()],
            ..Cluster::default()
        })
    };
    let transport = with_header("X-Scope-OrgID: shop").unwrap();
    assert!(
        transport
            .get("/", &[])
            .await
            .unwrap()
            .body
            .ends_with(b" shop")
    );
    for wrong in ["shop", "Authorization: Bearer secret"] {
        let error = with_header(wrong).unwrap_err().to_string();
        assert!(
            error.contains("prometheus_headers") && !error.contains("secret"),
            "{error}"
        );
    }
}
