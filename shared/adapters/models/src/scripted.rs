//! A model server for tests. It records requests and responds according to a script. The tests of
//! the built-in agents include this file too.

use super::{ApiKey, Budget, HttpModel, ModelSettings};
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, Response, Uri};
use axum::routing::post;
use picket_adapters::in_memory::InMemoryBus;
use picket_core::config::{ModelPrice, Models, ReasonerProvider};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

/// A timeout that only a stalled test server reaches.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const CLAUDE_MODEL: &str = "claude-sonnet-5-6";

pub(super) fn model_settings(
    provider: ReasonerProvider,
    address: &str,
    model: &str,
    deadline: Duration,
) -> ModelSettings {
    let key = ApiKey::from_text("sk-planted-key");
    ModelSettings {
        provider,
        address: address.to_owned(),
        model: model.to_owned(),
        key,
        ca_pem: None,
        own: false,
        token_limit_parameter: String::new(),
        workspace_id: String::new(),
        effort: None,
        price: ModelPrice {
            input_usd_per_million: 3.0,
            output_usd_per_million: 15.0,
        },
        budget: Budget::new(InMemoryBus::default(), &Models::default(), || 0.0),
        redact: |text| text.replace("hunter2", "[redacted]"),
        deadline,
        draw: || 0.0,
    }
}

pub(super) fn claude_client(server: &ScriptedServer, deadline: Duration) -> HttpModel {
    HttpModel::new(model_settings(
        ReasonerProvider::Anthropic,
        &server.address,
        CLAUDE_MODEL,
        deadline,
    ))
    .unwrap()
}

pub(super) fn gpt_client(server: &ScriptedServer, deadline: Duration) -> HttpModel {
    HttpModel::new(model_settings(
        ReasonerProvider::Openai,
        &server.address,
        "gpt-4o",
        deadline,
    ))
    .unwrap()
}

#[derive(Clone, Debug)]
pub(super) struct RecordedRequest {
    pub path: String,
    pub headers: HeaderMap,
    pub body: Value,
}

pub(super) enum ScriptedResponse {
    /// Responds with this status, these headers and this body.
    Answer(u16, Vec<(&'static str, &'static str)>, String),
    /// Accepts the request and never responds.
    Stall,
}

pub(super) fn ok_response(body: &Value) -> ScriptedResponse {
    ScriptedResponse::Answer(200, Vec::new(), body.to_string())
}

type ResponseScript = dyn Fn(&RecordedRequest, usize) -> ScriptedResponse + Send + Sync;

#[derive(Clone)]
struct ServerState {
    seen: Arc<Mutex<Vec<RecordedRequest>>>,
    count: watch::Sender<usize>,
    script: Arc<ResponseScript>,
}

/// An in-process model server. It stops when the Tokio runtime shuts down.
pub(super) struct ScriptedServer {
    /// The base URL, including the API version.
    pub address: String,
    seen: Arc<Mutex<Vec<RecordedRequest>>>,
    count: watch::Receiver<usize>,
}

impl ScriptedServer {
    /// Starts the server. The script receives each request and the number of earlier requests.
    pub(super) async fn start(
        script: impl Fn(&RecordedRequest, usize) -> ScriptedResponse + Send + Sync + 'static,
    ) -> Self {
        picket_tls::install();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}/v1", listener.local_addr().unwrap());
        let state = ServerState {
            seen: Arc::default(),
            count: watch::Sender::new(0),
            script: Arc::new(script),
        };
        let (seen, count) = (state.seen.clone(), state.count.subscribe());
        let router = axum::Router::new()
            .route("/v1/messages", post(handle_request))
            .route("/v1/chat/completions", post(handle_request))
            .route("/v1/responses", post(handle_request))
            .with_state(state);
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self {
            address,
            seen,
            count,
        }
    }

    /// Waits until this many requests have arrived.
    pub(super) async fn wait_for_requests(&self, requests: usize) {
        self.count
            .clone()
            .wait_for(|count| *count >= requests)
            .await
            .expect("the server is running");
    }

    pub(super) fn recorded_requests(&self) -> Vec<RecordedRequest> {
        self.seen.lock().unwrap().clone()
    }
}

async fn handle_request(
    State(state): State<ServerState>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let seen = RecordedRequest {
        path: uri.path().to_owned(),
        headers,
        body: serde_json::from_slice(&body).unwrap_or(Value::Null),
    };
    let before = {
        let mut all = state.seen.lock().unwrap();
        all.push(seen.clone());
        state.count.send_replace(all.len());
        all.len() - 1
    };
    match (state.script)(&seen, before) {
        ScriptedResponse::Stall => std::future::pending().await,
        ScriptedResponse::Answer(status, headers, body) => {
            let response = headers
                .into_iter()
                .fold(Response::builder().status(status), |r, (name, value)| {
                    r.header(name, value)
                });
            response.body(Body::from(body)).unwrap()
        }
    }
}

/// Returns a response in Anthropic's format.
pub(super) fn anthropic_response(text: &str, stop_reason: &str) -> Value {
    json!({
        "type": "message",
        "content": [{ "type": "text", "text": text }],
        "stop_reason": stop_reason,
        "usage": { "input_tokens": 900, "cache_read_input_tokens": 100, "output_tokens": 50 },
    })
}

/// Returns a response in OpenAI's format.
pub(super) fn openai_response(text: &str, finish_reason: &str) -> Value {
    json!({
        "choices": [{ "message": { "role": "assistant", "content": text, "refusal": null }, "finish_reason": finish_reason }],
        "usage": { "prompt_tokens": 1000, "completion_tokens": 50, "total_tokens": 1050 },
    })
}
