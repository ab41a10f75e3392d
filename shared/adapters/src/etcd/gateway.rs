//! A client for etcd's v3 JSON API. Each call tries the members in turn until one responds.

use crate::outer_lock::Access;
use picket_core::ports::PortError;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// An error from creating the client.
#[derive(Debug, thiserror::Error)]
#[error("orchestration.distributed_locks.etcd: {why}")]
pub struct EtcdError {
    why: String,
}

/// The gRPC status codes that the lock handles.
pub(super) mod code {
    pub(in crate::etcd) const DEADLINE_EXCEEDED: i64 = 4;
    pub(in crate::etcd) const NOT_FOUND: i64 = 5;
    pub(in crate::etcd) const RESOURCE_EXHAUSTED: i64 = 8;
    pub(in crate::etcd) const FAILED_PRECONDITION: i64 = 9;
    pub(in crate::etcd) const UNAVAILABLE: i64 = 14;
    pub(in crate::etcd) const UNAUTHENTICATED: i64 = 16;
}

#[derive(Debug)]
pub(super) enum CallError {
    /// A member returned an error with a gRPC status code.
    Status { code: i64, message: String },
    /// No member returned a usable response.
    NoResponse(String),
}

impl CallError {
    pub(super) fn port_error(self, etcd: &str) -> PortError {
        match self {
            Self::NoResponse(why) => PortError::Unavailable { what: etcd.to_owned(), why },
            Self::Status { code, message } if is_transient(code) => PortError::Unavailable { what: etcd.to_owned(), why: message },
            Self::Status { code, message } => PortError::refused(etcd, format!("{message} (code {code})")),
        }
    }
}

/// Returns whether a retry may succeed, on another member or later.
fn is_transient(code: i64) -> bool {
    matches!(code, code::DEADLINE_EXCEEDED | code::RESOURCE_EXHAUSTED | code::UNAVAILABLE)
}

pub(super) struct Gateway {
    http: reqwest::Client,
    endpoints: Vec<String>,
    /// The index of the member that responded last. The next call tries it first.
    preferred: AtomicUsize,
    account: Option<(String, String)>,
    token: Mutex<Option<String>>,
    attempt_timeout: Duration,
}

/// The maximum size of a response. Responses to the lock's requests are much smaller.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

impl Gateway {
    pub(super) fn new(endpoints: &[String], access: &Access, timeout: Duration) -> Result<Self, EtcdError> {
        let failed = |why: String| EtcdError { why };
        if endpoints.is_empty() {
            return Err(failed("at least one endpoint is required".to_owned()));
        }
        let mut builder = reqwest::Client::builder().no_proxy().http1_only().redirect(reqwest::redirect::Policy::none());
        if let Some(pem) = &access.ca_pem {
            let roots = reqwest::Certificate::from_pem_bundle(pem).map_err(|e| failed(format!("the CA cannot be read: {e}")))?;
            if roots.is_empty() {
                return Err(failed("the CA file contains no certificate".to_owned()));
            }
            builder = builder.tls_certs_only(roots);
        }
        if let Some((certificate, key)) = &access.identity_pem {
            let pem = [certificate.as_slice(), b"\n", key].concat();
            builder = builder.identity(reqwest::Identity::from_pem(&pem).map_err(|e| failed(format!("invalid client certificate: {e}")))?);
        }
        let http = builder.build().map_err(|e| failed(e.to_string()))?;
        // The timeout is divided among the members, so that one that hangs leaves time for the others.
        let members = u32::try_from(endpoints.len()).unwrap_or(u32::MAX);
        Ok(Self {
            http,
            endpoints: endpoints.iter().map(|url| url.trim_end_matches('/').to_owned()).collect(),
            preferred: AtomicUsize::new(0),
            account: access.account.clone(),
            token: Mutex::default(),
            attempt_timeout: timeout / members,
        })
    }

    /// Describes the cluster for error messages.
    pub(super) fn name(&self) -> String {
        format!("etcd at {}", self.endpoints.join(", "))
    }

    /// Calls a member, and tries the next one after a transient error or no response. The call must be idempotent.
    pub(super) async fn call(&self, path: &str, body: &Value) -> Result<Value, CallError> {
        let first = self.preferred.load(Ordering::Relaxed);
        let mut last = CallError::NoResponse("no endpoint".to_owned());
        for index in (0..self.endpoints.len()).map(|n| (first + n) % self.endpoints.len()) {
            match self.call_member(&self.endpoints[index], path, body).await {
                Err(failed @ CallError::NoResponse(_)) => last = failed,
                Err(CallError::Status { code, message }) if is_transient(code) => last = CallError::Status { code, message },
                answer => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return answer;
                }
            }
        }
        Err(last)
    }

    /// Calls one member, and authenticates first if necessary.
    async fn call_member(&self, endpoint: &str, path: &str, body: &Value) -> Result<Value, CallError> {
        let Some((name, password)) = &self.account else {
            return self.post(endpoint, path, body, None).await;
        };
        if let Some(token) = self.token(None) {
            match self.post(endpoint, path, body, Some(&token)).await {
                // Tokens expire after a few minutes and whenever accounts change.
                Err(CallError::Status { code, message }) if code == code::UNAUTHENTICATED || message.contains("auth store is old") => {}
                answer => return answer,
            }
        }
        let credentials = json!({ "name": name, "password": password });
        let answer = self.post(endpoint, "/v3/auth/authenticate", &credentials, None).await?;
        let token = answer["token"].as_str().unwrap_or_default().to_owned();
        self.token(Some(token.clone()));
        self.post(endpoint, path, body, Some(&token)).await
    }

    /// Stores `new` if it is `Some`, and returns the current token.
    fn token(&self, new: Option<String>) -> Option<String> {
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        if new.is_some() {
            *token = new;
        }
        token.clone()
    }

    async fn post(&self, endpoint: &str, path: &str, body: &Value, token: Option<&str>) -> Result<Value, CallError> {
        let silent = |error: reqwest::Error| CallError::NoResponse(format!("{endpoint}: {}", root_cause(&error)));
        let mut request = self.http.post(format!("{endpoint}{path}")).json(body).timeout(self.attempt_timeout);
        if let Some(token) = token {
            request = request.header(reqwest::header::AUTHORIZATION, token);
        }
        let mut response = request.send().await.map_err(silent)?;
        let status = response.status();
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(silent)? {
            if bytes.len() + chunk.len() > RESPONSE_BYTES_MAX {
                return Err(CallError::NoResponse(format!("{endpoint}: the response to {path} is longer than {RESPONSE_BYTES_MAX} bytes")));
            }
            bytes.extend_from_slice(&chunk);
        }
        let unreadable = || CallError::NoResponse(format!("{endpoint}: status {status} and no JSON; is this etcd 3.4 or later?"));
        let answer: Value = serde_json::from_slice(&bytes).map_err(|_| unreadable())?;
        // Streaming calls nest their error under `error`.
        let fault = [&answer, &answer["error"]].into_iter().find(|fault| !fault["code"].is_null() || !fault["grpc_code"].is_null());
        match fault {
            Some(fault) => {
                let code = fault["code"].as_i64().or_else(|| fault["grpc_code"].as_i64()).unwrap_or_default();
                Err(CallError::Status { code, message: fault["message"].as_str().unwrap_or("no reason given").to_owned() })
            }
            None if status.is_success() => Ok(answer),
            None => Err(unreadable()),
        }
    }
}

/// Returns the innermost cause. The outer errors only add the location, which the caller knows.
fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
