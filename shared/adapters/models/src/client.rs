//! Implements [`ModelClient`] over HTTP. Each call runs as a separate task, and its reply is kept
//! until a newer call evicts it.

use super::budget::Budget;
use super::call::{ModelEndpoint, failed};
use super::key::ApiKey;
use picket_core::action::Digest;
use picket_core::config::{ModelPrice, ReasonerProvider};
use picket_core::opinion::{ModelReply, ModelRequest, UnusableReason};
use picket_core::ports::ModelClient;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// The maximum number of model calls, running or finished, that the client keeps. No new call
/// starts while this many are running.
const STORED_CALLS_MAX: usize = 64;
/// The timeout for connecting to the model server. It is part of the call's overall deadline.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub struct ModelSettings {
    /// Selects the API format.
    pub provider: ReasonerProvider,
    /// The base URL, including the API version and without a trailing slash.
    pub address: String,
    pub model: String,
    /// `None` if the server requires no key.
    pub key: Option<ApiKey>,
    /// The server's CA in PEM; `None` trusts the system's roots.
    pub ca_pem: Option<Vec<u8>>,
    /// True for the provider's own API, false for a compatible server.
    pub own: bool,
    /// The name of the output limit in OpenAI's format; empty to choose it by `own` and the model.
    pub token_limit_parameter: String,
    /// Empty unless an Anthropic key belongs to several workspaces.
    pub workspace_id: String,
    /// The reasoning effort; `None` leaves it to the server.
    pub effort: Option<String>,
    pub price: ModelPrice,
    pub budget: Budget,
    /// Removes secrets from the server's error messages.
    pub redact: fn(&str) -> String,
    /// The maximum duration of a call, including all retries.
    pub deadline: Duration,
    /// Returns a random number in 0..1 for the backoff.
    pub draw: fn() -> f64,
}

/// An error from creating the client.
#[derive(Debug, thiserror::Error)]
#[error("diagnostics.models: {why}")]
pub struct ModelError {
    why: String,
}

#[derive(Clone)]
struct StoredCall {
    started_at: Instant,
    reply: watch::Receiver<Option<ModelReply>>,
    cost_micro_usd: Arc<AtomicU64>,
}

/// A model behind an HTTP API. Clones share their calls.
#[derive(Clone)]
pub struct HttpModel {
    endpoint: Arc<ModelEndpoint>,
    deadline: Duration,
    calls: Arc<Mutex<BTreeMap<Digest, StoredCall>>>,
}

impl std::fmt::Debug for HttpModel {
    /// Omits the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpModel")
            .field("model", &self.endpoint.settings.model)
            .field("address", &self.endpoint.settings.address)
            .finish_non_exhaustive()
    }
}

impl HttpModel {
    /// Creates the client. It sends nothing until the first call.
    ///
    /// # Errors
    /// Returns an error if the address or the CA is invalid, or if the key would be sent
    /// unencrypted.
    pub fn new(settings: ModelSettings) -> Result<Self, ModelError> {
        let failed = |why: String| ModelError { why };
        let url = reqwest::Url::parse(&settings.address)
            .map_err(|e| failed(format!("{}: {e}", settings.address)))?;
        let is_local = picket_http::is_loopback(&url);
        if settings.key.is_some() && url.scheme() != "https" && !is_local {
            return Err(failed(format!(
                "{}: refusing to send the key unencrypted; use https",
                settings.address
            )));
        }
        let connect = CONNECT_TIMEOUT.min(settings.deadline / 3);
        let mut builder = picket_http::client_for(&url).connect_timeout(connect);
        if let Some(pem) = &settings.ca_pem {
            builder = builder.tls_certs_only(picket_http::ca_certificates(pem).map_err(failed)?);
        }
        let http = builder.build().map_err(|e| failed(e.to_string()))?;
        Ok(Self {
            deadline: settings.deadline,
            endpoint: Arc::new(ModelEndpoint { http, settings }),
            calls: Arc::default(),
        })
    }

    fn calls(&self) -> MutexGuard<'_, BTreeMap<Digest, StoredCall>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ModelClient for HttpModel {
    fn model(&self) -> &str {
        &self.endpoint.settings.model
    }

    fn begin(&self, key: &Digest, request: ModelRequest) {
        let mut calls = self.calls();
        if calls.contains_key(key) {
            return;
        }
        if calls.len() >= STORED_CALLS_MAX {
            let oldest = calls
                .iter()
                .filter(|(_, c)| c.reply.borrow().is_some())
                .min_by_key(|(_, c)| c.started_at)
                .map(|(k, _)| k.clone());
            // No stored call has finished, so none can be evicted. The new call does not start, and
            // `collect` reports it as unavailable.
            let Some(oldest) = oldest else { return };
            calls.remove(&oldest);
        }
        let (sender, reply) = watch::channel(None);
        let started_at = Instant::now();
        let cost = Arc::new(AtomicU64::new(0));
        let cost_micro_usd = cost.clone();
        calls.insert(
            key.clone(),
            StoredCall {
                started_at,
                reply,
                cost_micro_usd,
            },
        );
        let (endpoint, deadline) = (self.endpoint.clone(), started_at + self.deadline);
        tokio::spawn(async move {
            let reply = endpoint.call(&request, deadline, &cost).await;
            record_call_outcome(&endpoint.settings.model, &reply, started_at.elapsed());
            sender.send_replace(Some(reply));
        });
    }

    async fn collect(&self, key: &Digest, wait_ms: u64) -> Option<ModelReply> {
        let lost = |why: &str| {
            failed(UnusableReason::Unavailable {
                why: why.to_owned(),
            })
        };
        let Some(StoredCall {
            started_at,
            mut reply,
            cost_micro_usd,
        }) = self.calls().get(key).cloned()
        else {
            return Some(lost("too many calls are in flight"));
        };
        // The deadline applies even if the task is scheduled late.
        let left = (started_at + self.deadline).saturating_duration_since(Instant::now());
        let wait = left.min(Duration::from_millis(wait_ms));
        match timeout(wait, reply.wait_for(Option::is_some)).await {
            Ok(Ok(reply)) => reply.clone(),
            Ok(Err(_)) => Some(lost("the call was abandoned")),
            Err(_) if wait == left => Some(ModelReply {
                cost_micro_usd: cost_micro_usd.load(Ordering::Relaxed),
                ..failed(UnusableReason::TimedOut)
            }),
            Err(_) => None,
        }
    }
}

fn record_call_outcome(model: &str, reply: &ModelReply, took: Duration) {
    let outcome = reply
        .text
        .as_ref()
        .map_or_else(UnusableReason::as_str, |_| "answered");
    let model = model.to_owned();
    if let Err(why) = &reply.text {
        tracing::warn!(%model, %why, "model call failed");
    }
    metrics::counter!("picket_model_calls_total", "model" => model.clone(), "outcome" => outcome)
        .increment(1);
    metrics::histogram!("picket_model_call_seconds", "model" => model.clone())
        .record(took.as_secs_f64());
    metrics::counter!("picket_model_cost_micro_usd_total", "model" => model.clone())
        .increment(reply.cost_micro_usd);
    if let Some(usage) = reply.usage {
        metrics::counter!("picket_model_tokens_total", "model" => model.clone(), "direction" => "input").increment(usage.input_tokens);
        metrics::counter!("picket_model_tokens_total", "model" => model, "direction" => "output")
            .increment(usage.output_tokens);
    }
}
