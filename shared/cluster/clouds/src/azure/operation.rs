//! Follows long-running operations (public document: Azure Resource Manager, "Track
//! asynchronous Azure operations").

use super::api::ResourceManagerClient;
use super::error::port_error;
use crate::error::{CallKind, sanitize};
use picket_core::ports::{PortError, PortResult};
use picket_http::Response;
use serde_json::Value;
use std::time::{Duration, Instant};

const DEFAULT_POLL_INTERVAL_S: u64 = 1;
/// Minimum pause, even if Azure asks for a shorter one.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The state of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OperationStatus {
    Succeeded,
    /// The operation failed with this error message from Azure.
    Failed(String),
    /// Accepted, but not finished by the deadline.
    Running,
}

/// Polls an accepted operation until it has finished or the deadline is near.
/// Unreadable responses are ignored.
pub(super) async fn poll_operation(
    api: &ResourceManagerClient,
    what: &str,
    accepted: &Response,
    until: Instant,
) -> OperationStatus {
    let Some((url, has_status)) = polling_url(accepted) else {
        return OperationStatus::Succeeded;
    };
    let mut pause_s = accepted
        .retry_after()
        .map_or(DEFAULT_POLL_INTERVAL_S, |delay| delay.as_secs());
    loop {
        // Stop polling if the deadline leaves no time for another pause and request.
        let pause = Duration::from_secs(pause_s).max(POLL_INTERVAL_MIN);
        if Instant::now() + pause >= until {
            return OperationStatus::Running;
        }
        tokio::time::sleep(pause).await;
        let polled = match api.poll_operation(what, &url, until).await {
            Ok(response) => response,
            Err(PortError::Refused { why, .. }) => {
                tracing::warn!(what, why, "cannot poll the operation");
                return OperationStatus::Running;
            }
            Err(_) => continue,
        };
        pause_s = polled
            .retry_after()
            .map_or(DEFAULT_POLL_INTERVAL_S, |delay| delay.as_secs());
        match parse_operation_status(&polled, has_status) {
            Ok(OperationStatus::Running) | Err(_) => {}
            Ok(over) => return over,
        }
    }
}

/// Returns the URL to poll. `Azure-AsyncOperation` reports the state in the body, `Location`
/// only by the HTTP status.
fn polling_url(accepted: &Response) -> Option<(String, bool)> {
    let named = |name: &str| accepted.header(name).map(str::to_owned);
    match (named("azure-asyncoperation"), named("location")) {
        (Some(url), _) => Some((url, true)),
        (None, Some(url)) if accepted.status == 202 => Some((url, false)),
        (None, _) => None,
    }
}

fn parse_operation_status(polled: &Response, has_status: bool) -> PortResult<OperationStatus> {
    if !has_status {
        return match polled.status {
            202 => Ok(OperationStatus::Running),
            200 | 201 | 204 => Ok(OperationStatus::Succeeded),
            _ => Err(port_error("operation", CallKind::Read, polled)),
        };
    }
    if polled.status != 200 && polled.status != 202 {
        return Err(port_error("operation", CallKind::Read, polled));
    }
    let body: Value = serde_json::from_slice(&polled.body).unwrap_or_default();
    Ok(match body["status"].as_str() {
        Some("Succeeded") => OperationStatus::Succeeded,
        Some(ended @ ("Failed" | "Canceled")) => {
            let text = |name: &str| body["error"][name].as_str().unwrap_or_default();
            OperationStatus::Failed(sanitize(&format!(
                "{ended}: {}: {}",
                text("code"),
                text("message")
            )))
        }
        _ => OperationStatus::Running,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn response(status: u16, headers: &[(&'static str, &str)], body: &str) -> Response {
        let headers = headers
            .iter()
            .map(|(name, value)| {
                (
                    reqwest::header::HeaderName::from_static(name),
                    value.parse().unwrap(),
                )
            })
            .collect();
        Response {
            is_truncated: false,
            status,
            headers,
            body: body.as_bytes().to_vec(),
        }
    }

    #[test]
    fn supports_both_polling_headers() {
        use OperationStatus::{Failed, Running, Succeeded};
        let operation = ("azure-asyncoperation", "https://h/o");
        let location = ("location", "https://h/l");
        let both = polling_url(&response(201, &[operation, location], ""));
        assert_eq!(both, Some(("https://h/o".into(), true)));
        let only_location = polling_url(&response(202, &[location], ""));
        assert_eq!(only_location, Some(("https://h/l".into(), false)));
        assert_eq!(polling_url(&response(200, &[], "")), None);

        let at_location = |status| parse_operation_status(&response(status, &[], ""), false);
        assert_eq!(at_location(202), Ok(Running));
        assert_eq!(at_location(200), Ok(Succeeded));
        let polled = |status, body| parse_operation_status(&response(status, &[], body), true);
        assert_eq!(polled(200, r#"{"status":"InProgress"}"#), Ok(Running));
        assert_eq!(polled(200, r#"{"status":"Succeeded"}"#), Ok(Succeeded));
        let failed = r#"{"status":"Failed","error":{"code":"QuotaExceeded","message":"m"}}"#;
        assert_matches!(polled(200, failed), Ok(Failed(why)) if why.contains("QuotaExceeded"));
        assert!(polled(500, "").is_err());
    }
}
