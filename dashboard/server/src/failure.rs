//! The answer to a request that cannot be served.

use crate::wire::CommandResult;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use picket_core::ports::PortError;

/// The result of a route that returns JSON.
pub type Reply<T> = Result<Json<T>, Failure>;

#[derive(Clone, Debug)]
pub struct Failure {
    pub status: StatusCode,
    /// What happened, and what the user should do.
    pub message: String,
    pub confirm_at: Option<String>,
}

impl Failure {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
            confirm_at: None,
        }
    }

    pub fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Says the same whether the record is absent or hidden, so that nobody can probe for names.
    pub fn not_found(what: &str) -> Self {
        let message = format!("There is no such {what}, or your role does not cover it.");
        Self::new(StatusCode::NOT_FOUND, message)
    }
}

impl From<PortError> for Failure {
    fn from(error: PortError) -> Self {
        let (status, what_to_do) = match &error {
            PortError::Unavailable { .. } | PortError::Full { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, "It is safe to try again.")
            }
            PortError::Timeout { .. } => (
                StatusCode::GATEWAY_TIMEOUT,
                "The outcome is unknown. It is safe to try again.",
            ),
            PortError::Refused { .. } => (StatusCode::FORBIDDEN, "Pressing again will not help."),
            PortError::Conflict { .. } => (StatusCode::CONFLICT, "Review it again."),
            PortError::NotFound { .. } => (StatusCode::NOT_FOUND, "Reload the page."),
            PortError::Damaged { .. } => (
                StatusCode::INTERNAL_SERVER_ERROR,
                "Check the coordinator's log.",
            ),
        };
        Self::new(status, format!("{error}. {what_to_do}"))
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = CommandResult {
            done: false,
            message: self.message,
            confirm_at: self.confirm_at,
        };
        (self.status, Json(body)).into_response()
    }
}
