//! Implements [`ModelClient`] over HTTP.

use super::budget::Budget;
use super::call::{ModelEndpoint, failed};
use super::key::ApiKey;
use picket_core::action::Digest;
use picket_core::config::{ModelPrice, ReasonerProvider};
use picket_core::opinion::{ModelReply, ModelRequest, UnusableReason};
use picket_core::ports::ModelClient;
use picket_core::severity::Severity;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::Instant;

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

/// A model behind an HTTP API.
#[derive(Clone)]
pub struct HttpModel {
    endpoint: Arc<ModelEndpoint>,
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
            endpoint: Arc::new(ModelEndpoint::new(http, settings)),
        })
    }

    /// A task of its own settles the call's cost even if the caller stops waiting. This function is
    /// not async, so that the call is compiled in this crate only.
    fn start_call(&self, request: ModelRequest) -> JoinHandle<ModelReply> {
        let endpoint = self.endpoint.clone();
        tokio::spawn(async move {
            let (started_at, settings) = (Instant::now(), &endpoint.settings);
            let reply = endpoint
                .call(&request, started_at + settings.deadline)
                .await;
            record_call_outcome(&settings.model, &reply, started_at.elapsed());
            reply
        })
    }
}

impl ModelClient for HttpModel {
    fn model(&self) -> &str {
        &self.endpoint.settings.model
    }

    async fn ask(&self, _key: &Digest, request: ModelRequest) -> ModelReply {
        self.start_call(request).await.unwrap_or_else(|_| {
            let why = "the call was abandoned".to_owned();
            failed(UnusableReason::Unavailable { why })
        })
    }

    async fn has_budget(&self, severity: Severity) -> bool {
        self.endpoint.settings.budget.has_room(severity).await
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
