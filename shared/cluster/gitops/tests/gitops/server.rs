//! Starts mock servers and reads the requests that they have received.

use serde_json::Value;
use wiremock::matchers::any;
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

/// Starts a server that answers every request with this function, unless a mock with a higher
/// priority matches.
pub async fn start_server(
    answer: impl Fn(&Request) -> ResponseTemplate + Send + Sync + 'static,
) -> MockServer {
    picket_tls::install();
    // A pooled server could get the late requests of another test.
    let server = MockServer::builder().start().await;
    let fallback = Mock::given(any()).respond_with(answer);
    server.register(fallback.with_priority(u8::MAX)).await;
    server
}

pub fn json_response(status: u16, value: &Value) -> ResponseTemplate {
    ResponseTemplate::new(status).set_body_json(value)
}

pub async fn all_requests(server: &MockServer) -> Vec<Request> {
    server.received_requests().await.unwrap()
}

pub async fn requests(server: &MockServer, method: &str, path: &str) -> Vec<Request> {
    let mut all = all_requests(server).await;
    all.retain(|asked| asked.method == method && asked.url.path() == path);
    all
}

pub fn query(asked: &Request) -> &str {
    asked.url.query().unwrap_or_default()
}

pub fn body(asked: &Request) -> Value {
    asked.body_json().unwrap()
}
