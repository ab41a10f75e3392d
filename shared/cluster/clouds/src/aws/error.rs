//! Converts errors of AWS into port errors.

use super::xml;
use crate::error::{CallKind, sanitize, server_error, transport_error};
use crate::http::TransportError;
use picket_core::ports::PortError;
use picket_http::Response;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RequestFailure {
    /// There was no response.
    TransportError(TransportError),
    /// The error occurred in this process. Nothing was sent, or the request was a read.
    Local(PortError),
    /// AWS returned an error.
    Service {
        status: u16,
        code: String,
        message: String,
    },
}

/// Error codes for throttling.
const THROTTLING_CODES: [&str; 7] = [
    "Throttling",
    "ThrottlingException",
    "ThrottledException",
    "TooManyRequestsException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "LimitExceededException",
];
/// Error codes for a conflict with another operation in progress.
const CONFLICT_CODES: [&str; 3] = [
    "ScalingActivityInProgress",
    "InstanceRefreshInProgress",
    "UpdateInProgressException",
];
/// Auto Scaling rejects a request with this code and HTTP 500 while another update is pending.
const UPDATE_PENDING_CODE: &str = "ResourceContention";
/// Error codes for keys that have expired or were deleted.
const INVALID_KEY_CODES: [&str; 4] = [
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidClientTokenId",
    "UnrecognizedClientException",
];
const NOT_FOUND_CODES: [&str; 4] = [
    "ServiceNotFoundException",
    "ClusterNotFoundException",
    "ServiceNotActiveException",
    "ResourceNotFoundException",
];
const EXPIRED_CODES: [&str; 3] = ["ExpiredToken", "ExpiredTokenException", "RequestExpired"];

/// How long to wait after throttling, in milliseconds.
const THROTTLING_BACKOFF_MS: u64 = 2000;

impl RequestFailure {
    /// Parses an error response.
    pub(super) fn from_response(response: &Response) -> Self {
        let body = String::from_utf8_lossy(&response.body);
        let (code, message) = parse_json_error(&body)
            .or_else(|| parse_xml_error(&body))
            .unwrap_or_default();
        let code = response
            .header("x-amzn-errortype")
            .map_or(code, |header| header.to_owned());
        // The code may look like `com.amazonaws.ecs#ServiceNotFoundException:http://…`.
        let code = code
            .rsplit('#')
            .next()
            .unwrap_or_default()
            .split(':')
            .next()
            .unwrap_or_default()
            .to_owned();
        Self::Service {
            status: response.status,
            code: sanitize(&code),
            message: sanitize(&message),
        }
    }

    /// Returns true if the request is certain to have changed nothing: it was not
    /// sent, or AWS refused it.
    pub(super) fn changed_nothing(&self) -> bool {
        match self {
            Self::TransportError(TransportError::NotSent(_)) | Self::Local(_) => true,
            Self::TransportError(_) => false,
            Self::Service { status, code, .. } => {
                (400..500).contains(status) || code == UPDATE_PENDING_CODE
            }
        }
    }

    /// Returns true if AWS rejected the access keys as expired or deleted, so that a retry with new
    /// credentials may succeed.
    pub(super) fn has_invalid_keys(&self) -> bool {
        matches!(self, Self::Service { code, .. } if INVALID_KEY_CODES.contains(&code.as_str()))
    }

    pub(super) fn into_port_error(self, what: &str, call: CallKind) -> PortError {
        let (status, code, message) = match self {
            Self::TransportError(error) => return transport_error(what, call, error),
            Self::Local(error) => return error,
            Self::Service {
                status,
                code,
                message,
            } => (status, code, message),
        };
        let (what, code) = (what.to_owned(), code.as_str());
        let why = format!("{code}: {message} (HTTP {status})");
        if code == UPDATE_PENDING_CODE {
            PortError::Unavailable { what, why }
        } else if status >= 500 {
            server_error(&what, call, why)
        } else if THROTTLING_CODES.contains(&code) || status == 429 {
            PortError::Full {
                what,
                retry_after_ms: THROTTLING_BACKOFF_MS,
            }
        } else if CONFLICT_CODES.contains(&code) {
            PortError::Conflict { what }
        } else if NOT_FOUND_CODES.contains(&code)
            || code == "ValidationError" && message.contains("not found")
        {
            PortError::NotFound { what }
        } else if EXPIRED_CODES.contains(&code) {
            PortError::Unavailable { what, why }
        } else {
            PortError::refused(what, why)
        }
    }
}

fn parse_json_error(body: &str) -> Option<(String, String)> {
    let body: serde_json::Value = serde_json::from_str(body).ok()?;
    let text = |name: &str| {
        body.get(name)
            .and_then(serde_json::Value::as_str)
            .map(str::to_owned)
    };
    Some((
        text("__type")?,
        text("message")
            .or_else(|| text("Message"))
            .unwrap_or_default(),
    ))
}

fn parse_xml_error(body: &str) -> Option<(String, String)> {
    let document = xml::parse_document(body).ok()?;
    let error = xml::find_descendant(&document, "Error")?;
    Some((
        xml::child_text(error, "Code")?.to_owned(),
        xml::child_text(error, "Message")
            .unwrap_or_default()
            .to_owned(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn response(status: u16, body: &str) -> Response {
        Response {
            is_truncated: false,
            status,
            headers: reqwest::header::HeaderMap::new(),
            body: body.as_bytes().to_vec(),
        }
    }

    fn write_error(status: u16, body: &str) -> PortError {
        RequestFailure::from_response(&response(status, body)).into_port_error("x", CallKind::Write)
    }

    #[test]
    fn parses_json_and_xml_errors() {
        use PortError::{Conflict, Full, NotFound, Refused, Timeout, Unavailable};
        let json = |status, code: &str| {
            let body = format!(r#"{{"__type":"com.amazonaws.ecs#{code}","message":"m"}}"#);
            write_error(status, &body)
        };
        let xml = |status, code: &str| {
            let error = format!("<Error><Code>{code}</Code><Message>m</Message></Error>");
            let body = format!("<ErrorResponse xmlns='a'>{error}</ErrorResponse>");
            write_error(status, &body)
        };
        assert_matches!(json(400, "ThrottlingException"), Full { .. });
        assert_matches!(xml(400, "Throttling"), Full { .. });
        assert_matches!(json(400, "AccessDeniedException"), Refused { .. });
        assert_matches!(xml(403, "AccessDenied"), Refused { .. });
        assert_matches!(json(400, "ServiceNotFoundException"), NotFound { .. });
        assert_matches!(xml(400, "InstanceRefreshInProgress"), Conflict { .. });
        assert_matches!(json(403, "ExpiredTokenException"), Unavailable { .. });
        assert_matches!(json(500, "ServerException"), Timeout { .. });
        assert_matches!(write_error(503, "<html>"), Timeout { .. });
        assert_matches!(write_error(400, "nonsense"), Refused { .. });
    }

    #[test]
    fn only_rejected_or_unsent_requests_have_no_effect() {
        assert!(RequestFailure::from_response(&response(400, "{}")).changed_nothing());
        assert!(!RequestFailure::from_response(&response(500, "{}")).changed_nothing());
        assert!(!RequestFailure::TransportError(TransportError::TimedOut).changed_nothing());
        assert!(
            RequestFailure::TransportError(TransportError::NotSent("x".into())).changed_nothing()
        );
    }
}
