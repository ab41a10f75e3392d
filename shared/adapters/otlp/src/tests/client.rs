//! Sends requests to a gateway's HTTP port.

use crate::GatewayHandle;
use reqwest::header::HeaderMap;
use reqwest::{Body, Method};
use std::time::Duration;

pub const AUTH: (&str, &str) = ("authorization", "Bearer east-token");
pub const PROTOBUF: &str = "application/x-protobuf";
pub const JSON: &str = "application/json";

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    headers: HeaderMap,
    pub body: Vec<u8>,
    pub text: String,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        Some(self.headers.get(name)?.to_str().unwrap())
    }

    /// Returns the status and the first line of the text, which is what Prometheus logs.
    pub fn summary(&self) -> (u16, &str) {
        (self.status, self.text.lines().next().unwrap_or_default())
    }

    #[track_caller]
    pub fn assert_says(&self, status: u16, part: &str) {
        let (got, text) = (self.status, &self.text);
        assert!(
            got == status && text.contains(part),
            "{got} {text}, not {status} {part}"
        );
    }
}

/// Loads none of the system's certificates, which takes longer than most tests.
pub fn client() -> reqwest::ClientBuilder {
    let builder = reqwest::Client::builder().no_proxy().tls_certs_only([]);
    builder.timeout(Duration::from_secs(60))
}

pub async fn send(
    gateway: &GatewayHandle,
    method: Method,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Body>,
) -> Answer {
    let url = format!("http://{}{path}", gateway.http_addr);
    let mut request = client().build().unwrap().request(method, url).body(body);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    let body = response.bytes().await.unwrap().to_vec();
    Answer {
        status,
        headers,
        text: String::from_utf8_lossy(&body).into_owned(),
        body,
    }
}

pub async fn post_with(
    gateway: &GatewayHandle,
    path: &str,
    headers: &[(&str, &str)],
    body: impl Into<Body>,
) -> Answer {
    send(gateway, Method::POST, path, headers, body).await
}

/// Posts with the token of the cluster `east`.
pub async fn post(
    gateway: &GatewayHandle,
    path: &str,
    kind: &str,
    body: impl Into<Body>,
) -> Answer {
    post_with(gateway, path, &[AUTH, ("content-type", kind)], body).await
}

/// Returns a gRPC message with its compression flag and its length.
pub fn grpc_frame(flag: u8, message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[flag], &length[..], message].concat()
}

/// Prepares a call of a service such as `logs.v1.LogsService`, without a gRPC client.
pub fn grpc_export(
    client: &reqwest::Client,
    server: &str,
    service: &str,
) -> reqwest::RequestBuilder {
    client
        .post(format!(
            "{server}/opentelemetry.proto.collector.{service}/Export"
        ))
        .bearer_auth("east-token")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
}
