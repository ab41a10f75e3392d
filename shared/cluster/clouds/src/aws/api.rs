//! Sends signed requests to AWS, in the protocols JSON 1.1 (ECS) and Query (Auto Scaling).

use super::credentials::{AccessKeys, CredentialsCache};
use super::error::RequestFailure;
use super::sign::{SigningScope, UnsignedRequest, signature_headers};
use super::sources::CredentialsFetcher;
use crate::clock::Clock;
use crate::error::CloudError;
use crate::http::HttpClients;
use crate::settings::{AwsEndpoints, CloudSettings};
use picket_core::ports::PortError;
use picket_http::Response;
use reqwest::Method;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};

const ECS_TARGET_HEADER_PREFIX: &str = "AmazonEC2ContainerServiceV20141113";
const AUTOSCALING_VERSION: &str = "2011-01-01";

/// The signing time of a request and the deadline for its response.
#[derive(Copy, Clone, Debug)]
pub(super) struct RequestTiming {
    /// Seconds since the Unix epoch, on this machine's clock. All writes of an action
    /// are signed with the time at which the action began, however late they are sent,
    /// so AWS refuses delayed ones.
    pub signed_s: i64,
    /// The deadline for the response, on the monotonic clock.
    pub until: Instant,
}

/// A response from AWS with the time on its clock.
#[derive(Clone, Debug)]
pub(super) struct TimestampedReply<T> {
    /// The `Date` header, in seconds since the Unix epoch.
    pub server_time_s: i64,
    pub body: T,
}

/// A client for the AWS APIs.
#[derive(Debug)]
pub(super) struct AwsClient {
    http: HttpClients,
    credentials: CredentialsCache,
    endpoints: AwsEndpoints,
    timeout: Duration,
}

impl AwsClient {
    /// Creates a client.
    ///
    /// # Errors
    /// Returns an error if the environment lacks the credentials that the settings name.
    pub(super) fn new(
        http: HttpClients,
        settings: &CloudSettings,
        clock: Arc<dyn Clock>,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, CloudError> {
        let endpoints = settings.aws.endpoints.clone();
        let sources =
            CredentialsFetcher::new(http.clone(), &settings.aws.credentials, &endpoints, env)?;
        let timeout = Duration::from_millis(settings.timeout_ms);
        Ok(Self {
            http,
            credentials: CredentialsCache::new(sources, clock),
            endpoints,
            timeout,
        })
    }

    /// Calls an operation of ECS.
    pub(super) async fn call_ecs(
        &self,
        region: &str,
        operation: &str,
        body: &Value,
        timing: RequestTiming,
    ) -> Result<TimestampedReply<Value>, RequestFailure> {
        let url = endpoint_url(self.endpoints.ecs.as_deref(), "ecs", region);
        let headers = [
            ("content-type", "application/x-amz-json-1.1".to_owned()),
            (
                "x-amz-target",
                format!("{ECS_TARGET_HEADER_PREFIX}.{operation}"),
            ),
        ];
        let reply = self
            .send_with_credentials(
                &url,
                "ecs",
                region,
                &headers,
                body.to_string().into_bytes(),
                timing,
            )
            .await?;
        let body = serde_json::from_slice(&reply.body)
            .map_err(|e| unreadable_response_error(operation, &e))?;
        Ok(TimestampedReply {
            server_time_s: reply.server_time_s,
            body,
        })
    }

    /// Calls an action of Auto Scaling. The response is XML.
    pub(super) async fn call_autoscaling(
        &self,
        region: &str,
        action: &str,
        parameters: &[(&str, &str)],
        timing: RequestTiming,
    ) -> Result<TimestampedReply<String>, RequestFailure> {
        let url = endpoint_url(self.endpoints.autoscaling.as_deref(), "autoscaling", region);
        let all = [
            &[("Action", action), ("Version", AUTOSCALING_VERSION)],
            parameters,
        ]
        .concat();
        let headers = [(
            "content-type",
            "application/x-www-form-urlencoded; charset=utf-8".to_owned(),
        )];
        let reply = self
            .send_with_credentials(
                &url,
                "autoscaling",
                region,
                &headers,
                super::encode_form(&all).into_bytes(),
                timing,
            )
            .await?;
        let body =
            String::from_utf8(reply.body).map_err(|e| unreadable_response_error(action, &e))?;
        Ok(TimestampedReply {
            server_time_s: reply.server_time_s,
            body,
        })
    }

    async fn send_with_credentials(
        &self,
        url: &str,
        service: &str,
        region: &str,
        headers: &[(&'static str, String)],
        body: Vec<u8>,
        timing: RequestTiming,
    ) -> Result<TimestampedReply<Vec<u8>>, RequestFailure> {
        let keys = self
            .credentials
            .get()
            .await
            .map_err(RequestFailure::Local)?;
        let unsigned = UnsignedRequest {
            method: "POST",
            url,
            headers,
            body: &body,
        };
        let scope = SigningScope {
            region,
            service,
            at_s: timing.signed_s,
        };
        match self.sign_and_send(&unsigned, &scope, &keys, timing).await {
            // AWS rejected the credentials without carrying out the request, so even a write can be
            // sent again with new ones.
            Err(failure) if failure.has_invalid_keys() => {
                self.credentials.discard(&keys).await;
                let renewed = self
                    .credentials
                    .get()
                    .await
                    .map_err(RequestFailure::Local)?;
                if renewed == keys {
                    return Err(failure);
                }
                self.sign_and_send(&unsigned, &scope, &renewed, timing)
                    .await
            }
            answer => answer,
        }
    }

    async fn sign_and_send(
        &self,
        unsigned: &UnsignedRequest<'_>,
        scope: &SigningScope<'_>,
        keys: &AccessKeys,
        timing: RequestTiming,
    ) -> Result<TimestampedReply<Vec<u8>>, RequestFailure> {
        let service = scope.service;
        let signed = signature_headers(unsigned, scope, keys).map_err(|why| {
            RequestFailure::Local(PortError::refused(format!("signing for {service}"), why))
        })?;
        let limit = self
            .timeout
            .min(timing.until.saturating_duration_since(Instant::now()));
        if limit.is_zero() {
            return Err(RequestFailure::Local(PortError::Timeout {
                what: format!("{service}: the deadline passed before the request was sent"),
            }));
        }
        let mut request = self
            .http
            .request(Method::POST, unsigned.url)
            .body(unsigned.body.to_vec());
        for (name, value) in unsigned.headers {
            request = request.header(*name, value);
        }
        for (name, value) in signed {
            request = request.header(name, value);
        }
        let response = self
            .http
            .send(request, limit)
            .await
            .map_err(RequestFailure::TransportError)?;
        if !(200..300).contains(&response.status) {
            return Err(RequestFailure::from_response(&response));
        }
        let server_time_s = parse_date_header(&response)
            .ok_or_else(|| unreadable_response_error(service, &"it has no Date header"))?;
        Ok(TimestampedReply {
            server_time_s,
            body: response.body,
        })
    }
}

fn endpoint_url(set: Option<&str>, service: &str, region: &str) -> String {
    match set {
        Some(url) => url.replace("{region}", region),
        None => format!("https://{service}.{region}.amazonaws.com/"),
    }
}

fn parse_date_header(response: &Response) -> Option<i64> {
    let at = httpdate::parse_http_date(response.header("date")?).ok()?;
    i64::try_from(at.duration_since(std::time::UNIX_EPOCH).ok()?.as_secs()).ok()
}

/// Creates the error for a successful response that cannot be parsed. The caller does not learn the
/// outcome of its request.
fn unreadable_response_error(what: &str, why: &dyn std::fmt::Display) -> RequestFailure {
    RequestFailure::TransportError(crate::http::TransportError::Unknown(format!(
        "cannot parse the response to {what}: {why}"
    )))
}
