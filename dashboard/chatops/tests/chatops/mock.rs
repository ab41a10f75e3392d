//! A mock server for Slack, Teams and PagerDuty. It records requests and
//! returns scripted responses.

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::IntoResponse;
use picket_chatops::http::RetryingHttpClient;
use picket_chatops::retry::RetryLimits;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Timeout for waits in tests. It is generous, because only a failing test reaches it.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A recorded request.
#[derive(Clone, Debug)]
pub struct RecordedRequest {
    pub path: String,
    pub bearer: Option<String>,
    pub content_type: String,
    pub body: Value,
    pub at: Instant,
}

/// A scripted response.
#[derive(Clone, Debug)]
pub struct ScriptedResponse {
    pub status: u16,
    pub header: Option<(&'static str, String)>,
    pub body: String,
}

#[derive(Clone)]
pub struct MockServer {
    pub address: SocketAddr,
    inner: Arc<MockState>,
}

#[derive(Default)]
struct MockState {
    sent: Mutex<Vec<RecordedRequest>>,
    scripted: Mutex<BTreeMap<String, VecDeque<ScriptedResponse>>>,
    down: Mutex<Vec<String>>,
    arrived: Notify,
}

impl MockServer {
    pub async fn start() -> Self {
        let inner = Arc::new(MockState::default());
        let router = Router::new().fallback(handle).with_state(inner.clone());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { address, inner }
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Scripts the next response at `path`.
    pub fn script_response(
        &self,
        path: &str,
        status: u16,
        header: Option<(&'static str, String)>,
        body: &str,
    ) {
        let answer = ScriptedResponse {
            status,
            header,
            body: body.to_owned(),
        };
        self.inner
            .scripted
            .lock()
            .unwrap()
            .entry(path.to_owned())
            .or_default()
            .push_back(answer);
    }

    /// Sets whether all requests to `path` are answered with 503.
    pub fn set_down(&self, path: &str, down: bool) {
        let mut all = self.inner.down.lock().unwrap();
        all.retain(|p| p != path);
        if down {
            all.push(path.to_owned());
        }
    }

    /// Returns the requests whose path starts with `path`.
    pub fn requests_to(&self, path: &str) -> Vec<RecordedRequest> {
        self.inner
            .sent
            .lock()
            .unwrap()
            .iter()
            .filter(|s| s.path.starts_with(path))
            .cloned()
            .collect()
    }

    /// Waits until there are `n` requests whose path starts with `path`.
    pub async fn wait_for_requests(&self, path: &str, n: usize) -> Vec<RecordedRequest> {
        let waited = tokio::time::timeout(WAIT_TIMEOUT, async {
            loop {
                let arrived = self.inner.arrived.notified();
                let sent = self.requests_to(path);
                if sent.len() >= n {
                    return sent;
                }
                arrived.await;
            }
        });
        waited
            .await
            .unwrap_or_else(|_| panic!("{path}: {n} wanted, {:?} came", self.requests_to(path)))
    }
}

async fn handle(
    State(inner): State<Arc<MockState>>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> impl IntoResponse {
    let text = |name: header::HeaderName| {
        headers
            .get(name)
            .and_then(|v| v.to_str().ok())
            .unwrap_or_default()
            .to_owned()
    };
    let path = uri.path().to_owned();
    let count = {
        let mut sent = inner.sent.lock().unwrap();
        sent.push(RecordedRequest {
            path: path.clone(),
            bearer: text(header::AUTHORIZATION)
                .strip_prefix("Bearer ")
                .map(str::to_owned),
            content_type: text(header::CONTENT_TYPE),
            body: serde_json::from_slice(&body).unwrap_or(Value::Null),
            at: Instant::now(),
        });
        sent.len()
    };
    inner.arrived.notify_waiters();
    let scripted = inner
        .scripted
        .lock()
        .unwrap()
        .get_mut(&path)
        .and_then(VecDeque::pop_front);
    let is_down = inner
        .down
        .lock()
        .unwrap()
        .iter()
        .any(|down| path.starts_with(down));
    let answer = match (scripted, is_down) {
        (Some(answer), _) => answer,
        (None, true) => ScriptedResponse {
            status: 503,
            header: None,
            body: "down".into(),
        },
        (None, false) => default_response(&path, count),
    };
    let mut headers = HeaderMap::new();
    if let Some((name, value)) = answer.header {
        headers.insert(name, value.parse().unwrap());
    }
    (
        StatusCode::from_u16(answer.status).unwrap(),
        headers,
        answer.body,
    )
}

fn default_response(path: &str, count: usize) -> ScriptedResponse {
    let (status, body) = match path {
        "/api/chat.postMessage" => (
            200,
            json!({ "ok": true, "channel": "C1AB", "ts": format!("1700000000.{count:06}") })
                .to_string(),
        ),
        "/api/chat.update" => (
            200,
            json!({ "ok": true, "channel": "C1AB", "ts": "1" }).to_string(),
        ),
        "/pagerduty" => (
            202,
            json!({ "status": "success", "message": "Event processed", "dedup_key": "k" })
                .to_string(),
        ),
        "/teams" => (202, String::new()),
        _ => (200, "ok".to_owned()),
    };
    ScriptedResponse {
        status,
        header: None,
        body,
    }
}

/// Creates a client with short pauses between attempts.
pub fn http_with_short_backoff() -> RetryingHttpClient {
    RetryingHttpClient::new(
        Duration::from_secs(5),
        RetryLimits {
            base_ms: 10,
            cap_ms: 40,
            attempts: 3,
        },
    )
    .unwrap()
}
