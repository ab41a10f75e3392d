//! A mock JSON server that records its requests.

use axum::Router;
use axum::body::{Bytes, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone, Debug)]
pub struct RecordedRequest {
    pub method: String,
    /// The path as sent, with escapes.
    pub path: String,
    pub query: String,
    pub headers: HeaderMap,
    pub body: Value,
}

impl RecordedRequest {
    pub fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| value.to_str().unwrap())
    }

    pub fn matches(&self, method: &str, path: &str) -> bool {
        self.method == method && self.path == path
    }
}

pub struct MockServer {
    pub url: String,
    asked: watch::Sender<Vec<RecordedRequest>>,
    task: tokio::task::JoinHandle<()>,
}

impl MockServer {
    /// Starts a server that answers with a status and JSON.
    pub async fn start(
        answer: impl Fn(&RecordedRequest) -> (u16, Value) + Send + Sync + 'static,
    ) -> Self {
        Self::start_async(move |asked| {
            let (status, value) = answer(&asked);
            std::future::ready(json_response(status, &value))
        })
        .await
    }

    /// Starts a server that can delay its responses and set headers.
    pub async fn start_async<F: Future<Output = Response> + Send + 'static>(
        answer: impl Fn(RecordedRequest) -> F + Send + Sync + 'static,
    ) -> Self {
        picket_tls::install();
        let (asked, answer) = (watch::Sender::new(Vec::new()), Arc::new(answer));
        let log = asked.clone();
        let handler = move |request: Request| {
            let (log, answer) = (log.clone(), answer.clone());
            async move {
                let (parts, body) = request.into_parts();
                let body: Bytes = to_bytes(body, 1 << 20).await.unwrap();
                let asked = RecordedRequest {
                    method: parts.method.to_string(),
                    path: parts.uri.path().to_owned(),
                    query: parts.uri.query().unwrap_or_default().to_owned(),
                    headers: parts.headers,
                    body: serde_json::from_slice(&body).unwrap_or_default(),
                };
                let response = answer(asked.clone()).await;
                log.send_modify(|log| log.push(asked));
                response
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let task = tokio::spawn(async move {
            axum::serve(listener, Router::new().fallback(handler))
                .await
                .unwrap()
        });
        Self { url, asked, task }
    }

    pub fn requests(&self, method: &str, path: &str) -> Vec<RecordedRequest> {
        self.asked
            .borrow()
            .iter()
            .filter(|asked| asked.matches(method, path))
            .cloned()
            .collect()
    }

    /// Waits until the server has answered such a request.
    pub async fn wait_until_answered(&self, is_wanted: impl Fn(&RecordedRequest) -> bool) {
        let mut log = self.asked.subscribe();
        let found = log.wait_for(|log| log.iter().any(&is_wanted));
        tokio::time::timeout(Duration::from_secs(20), found)
            .await
            .expect("the request arrives")
            .unwrap();
    }

    pub fn all_requests(&self) -> Vec<RecordedRequest> {
        self.asked.borrow().clone()
    }
}

pub fn json_response(status: u16, value: &Value) -> Response {
    let status = StatusCode::from_u16(status).unwrap();
    let location = [("location", "http://127.0.0.1:1/elsewhere")];
    if status.is_redirection() {
        return (status, location, String::new()).into_response();
    }
    (status, value.to_string()).into_response()
}

impl Drop for MockServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
