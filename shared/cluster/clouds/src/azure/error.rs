//! Converts errors of the Azure Resource Manager into port errors.

use crate::error::{CallKind, sanitize, server_error};
use picket_core::ports::PortError;
use picket_http::Response;
use serde_json::Value;

/// How long to wait if the response does not say, in seconds.
const DEFAULT_RETRY_AFTER_S: u64 = 5;

/// Converts an error response.
pub(super) fn port_error(what: &str, call: CallKind, response: &Response) -> PortError {
    let (code, message) = parse_code_and_message(&response.body);
    let (what, why) = (
        what.to_owned(),
        format!("{code}: {message} (HTTP {})", response.status),
    );
    match response.status {
        // The client has discarded the token, so the next attempt uses a new one.
        401 if code == "ExpiredAuthenticationToken" => PortError::Unavailable { what, why },
        404 | 410 => PortError::NotFound { what },
        412 => PortError::Conflict { what },
        // 409 means that another operation is in progress, or that the resource is locked.
        409 if code.contains("Lock") => PortError::refused(what, why),
        409 => PortError::Unavailable { what, why },
        429 => PortError::Full {
            what,
            retry_after_ms: response
                .retry_after()
                .map_or(DEFAULT_RETRY_AFTER_S, |delay| delay.as_secs())
                * 1000,
        },
        500.. => server_error(&what, call, why),
        _ => PortError::refused(what, why),
    }
}

fn parse_code_and_message(body: &[u8]) -> (String, String) {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    // Compute wraps the error in `error`; AKS does not always.
    let error = body.get("error").unwrap_or(&body);
    let text = |name: &str| sanitize(error.get(name).and_then(Value::as_str).unwrap_or_default());
    (text("code"), text("message"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn port_error_for(status: u16, body: &str, retry_after: Option<&str>) -> PortError {
        let mut headers = reqwest::header::HeaderMap::new();
        if let Some(after) = retry_after {
            headers.insert("retry-after", after.parse().unwrap());
        }
        port_error(
            "x",
            CallKind::Write,
            &Response {
                is_truncated: false,
                status,
                headers,
                body: body.as_bytes().to_vec(),
            },
        )
    }

    #[test]
    fn maps_statuses_to_errors() {
        use PortError::{Conflict, Full, NotFound, Refused, Timeout, Unavailable};
        let coded = |status, code: &str| {
            let body = format!(r#"{{"error":{{"code":"{code}"}}}}"#);
            port_error_for(status, &body, None)
        };
        assert_matches!(coded(401, "ExpiredAuthenticationToken"), Unavailable { .. });
        assert_matches!(coded(409, "OperationNotAllowed"), Unavailable { .. });
        assert_matches!(coded(409, "ScopeLocked"), Refused { .. });
        assert_matches!(port_error_for(412, "", None), Conflict { .. });
        assert_matches!(port_error_for(404, "", None), NotFound { .. });
        assert_matches!(port_error_for(500, "", None), Timeout { .. });
        for (header, retry_after_ms) in [("7", 7000), ("soon", 5000)] {
            let error = port_error_for(429, "", Some(header));
            let what = "x".into();
            assert_eq!(
                error,
                Full {
                    what,
                    retry_after_ms
                }
            );
        }
        let error = port_error_for(403, r#"{"code":"AuthorizationFailed"}"#, None);
        assert_matches!(error, Refused { why, .. } if why.contains("AuthorizationFailed"));
    }
}
