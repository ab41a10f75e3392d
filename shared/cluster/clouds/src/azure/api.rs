//! Sends requests to the Azure Resource Manager.

use super::credentials::TokenCache;
use crate::clock::Clock;
use crate::error::{CallKind, transport_error};
use crate::http::HttpClients;
use crate::settings::CloudSettings;
use picket_core::ports::{PortError, PortResult};
use picket_http::Response;
use reqwest::Method;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A client for the Azure Resource Manager.
#[derive(Debug)]
pub(super) struct ResourceManagerClient {
    http: HttpClients,
    credentials: TokenCache,
    management: String,
    timeout: Duration,
}

/// A conditional write.
pub(super) struct ConditionalWrite<'a> {
    pub method: Method,
    pub if_match: &'a str,
    pub body: &'a Value,
}

impl ResourceManagerClient {
    pub(super) fn new(http: HttpClients, settings: &CloudSettings, clock: Arc<dyn Clock>) -> Self {
        let management = settings
            .azure
            .endpoints
            .management
            .trim_end_matches('/')
            .to_owned();
        let credentials = TokenCache::new(http.clone(), settings.azure.clone(), clock);
        Self {
            http,
            credentials,
            management,
            timeout: Duration::from_millis(settings.timeout_ms),
        }
    }

    /// Reads a resource. Returns the response whatever its status.
    pub(super) async fn get(
        &self,
        what: &str,
        path: &str,
        version: &str,
        until: Instant,
    ) -> PortResult<Response> {
        let request = self
            .http
            .request(Method::GET, &format!("{}{path}", self.management))
            .query(&[("api-version", version)]);
        self.send(what, CallKind::Read, request, until).await
    }

    /// Reads the state of an operation at the URL from a write's response.
    pub(super) async fn poll_operation(
        &self,
        what: &str,
        url: &str,
        until: Instant,
    ) -> PortResult<Response> {
        if !self.is_management_url(url) {
            return Err(PortError::refused(
                what,
                "the operation's status URL points to another host",
            ));
        }
        self.send(
            what,
            CallKind::Read,
            self.http.request(Method::GET, url),
            until,
        )
        .await
    }

    /// Sends a write. Returns the response whatever its status.
    pub(super) async fn write(
        &self,
        what: &str,
        path: &str,
        version: &str,
        write: ConditionalWrite<'_>,
        until: Instant,
    ) -> PortResult<Response> {
        let request = self
            .http
            .request(write.method, &format!("{}{path}", self.management))
            .query(&[("api-version", version)]);
        self.send(
            what,
            CallKind::Write,
            request.header("if-match", write.if_match).json(write.body),
            until,
        )
        .await
    }

    async fn send(
        &self,
        what: &str,
        call: CallKind,
        request: reqwest::RequestBuilder,
        until: Instant,
    ) -> PortResult<Response> {
        let token = self.credentials.get().await?;
        let limit = self
            .timeout
            .min(until.saturating_duration_since(Instant::now()));
        if limit.is_zero() {
            return Err(PortError::Timeout {
                what: format!("{what}: the deadline passed before the request was sent"),
            });
        }
        let response = self
            .http
            .send(request.bearer_auth(token.expose()), limit)
            .await
            .map_err(|e| transport_error(what, call, e))?;
        if response.status == 401 {
            self.credentials.discard(&token).await;
        }
        Ok(response)
    }

    /// Returns true if the URL belongs to the configured host. The token must
    /// not be sent to any other.
    fn is_management_url(&self, url: &str) -> bool {
        let parse = |text: &str| reqwest::Url::parse(text).ok();
        parse(url)
            .zip(parse(&self.management))
            .is_some_and(|(url, ours)| url.origin() == ours.origin() && url.username().is_empty())
    }
}
