//! The error body of the HTTP API.

use super::json::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The body of every error response.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// HTTP status. It is preserved when a follower relays the leader's error.
    #[serde(skip)]
    pub status: u16,
    /// The call or object that the error is about.
    pub what: String,
    /// The cause of the error and how to fix it.
    pub why: String,
    /// How long to wait before retrying, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub retry_after_ms: Option<u64>,
}

impl Problem {
    fn new(status: StatusCode, what: &str, why: impl Into<String>) -> Self {
        Self {
            status: status.as_u16(),
            what: what.to_owned(),
            why: why.into(),
            retry_after_ms: None,
        }
    }

    /// 400: the request is invalid.
    pub fn bad_request(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, what, why)
    }

    /// 401: the credentials of the user for whom the caller acts are not valid.
    pub fn unauthenticated(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, what, why)
    }

    /// 403: the principal lacks permission.
    pub fn forbidden(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, what, why)
    }

    /// 422: the request is valid, but the node refuses to carry it out.
    pub fn refused(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, what, why)
    }

    /// 404: the object does not exist.
    pub fn not_found(what: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, what, "it does not exist")
    }

    /// 503: not possible now. The caller can retry, here or on another node.
    pub fn unavailable(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, what, why)
    }

    /// 504: the deadline passed. The command may still have been applied.
    pub fn timeout(what: &str) -> Self {
        Self::new(
            StatusCode::GATEWAY_TIMEOUT,
            what,
            "no answer within the deadline; retry with the same request id",
        )
    }

    /// 429: too many calls in progress.
    pub fn too_many_calls(what: &str) -> Self {
        Self {
            retry_after_ms: Some(100),
            ..Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                what,
                "too many calls are in progress on this node",
            )
        }
    }

    /// Returns true if this is a 503 error, which the caller can retry.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE.as_u16()
    }

    /// 500: a bug in this node.
    pub fn internal(what: &str, why: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, what, why)
    }

    /// Counts the error in the metrics. Called once, when it is sent to a client.
    pub(super) fn record_in_metrics(&self) {
        metrics::counter!("picket_coordinator_problems_total", "status" => self.status.to_string())
            .increment(1);
    }

    /// Encodes the error as the body of a frame: the HTTP status, then the JSON.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.status.to_le_bytes().to_vec();
        // Serialising this struct cannot fail.
        bytes.extend(serde_json::to_vec(self).unwrap_or_default());
        bytes
    }

    /// Decodes what [`Self::to_bytes`] wrote.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let read = bytes.split_first_chunk().and_then(|(status, json)| {
            let problem: Self = serde_json::from_slice(json).ok()?;
            Some(Self {
                status: u16::from_le_bytes(*status),
                ..problem
            })
        });
        read.unwrap_or_else(|| {
            Self::unavailable("another node", "its error response cannot be parsed")
        })
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        self.record_in_metrics();
        (status, Json(self)).into_response()
    }
}
