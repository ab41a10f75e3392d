//! Converts transport errors and error responses into `PortError`.

use picket_coordinator_transport::connection::CallFailure;
use picket_core::ports::PortError;
use serde::Deserialize;

/// The body of an error response.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct ErrorResponseBody {
    #[serde(default)]
    what: String,
    #[serde(default)]
    why: String,
    #[serde(default)]
    retry_after_ms: Option<u64>,
}

/// The result of one failed attempt to call a coordinator node, and whether to retry.
#[derive(Debug)]
pub(crate) struct FailedAttempt {
    /// The error to return if no later attempt succeeds.
    pub error: PortError,
    /// True if another attempt may succeed.
    pub retry: bool,
    /// True if the coordinator may have carried out the request.
    pub maybe_done: bool,
}

impl FailedAttempt {
    /// Classifies an HTTP error response by its status and body.
    pub(crate) fn from_status(status: u16, body: &[u8], call: &str) -> Self {
        let problem: ErrorResponseBody = serde_json::from_slice(body).unwrap_or_default();
        let what = if problem.what.is_empty() {
            call.to_owned()
        } else {
            problem.what
        };
        let why = if problem.why.is_empty() {
            format!("status {status}")
        } else {
            problem.why
        };
        let permanent = |error| Self {
            error,
            retry: false,
            maybe_done: false,
        };
        match status {
            401 => permanent(PortError::missing_permission(what, why)),
            404 => permanent(PortError::NotFound { what }),
            409 => permanent(PortError::Conflict { what }),
            429 => Self {
                error: PortError::Full {
                    what,
                    retry_after_ms: problem.retry_after_ms.unwrap_or(100),
                },
                retry: true,
                maybe_done: false,
            },
            400..=499 => permanent(PortError::refused(what, why)),
            504 => Self {
                error: PortError::Timeout { what },
                retry: true,
                maybe_done: true,
            },
            _ => Self {
                error: PortError::Unavailable { what, why },
                retry: true,
                maybe_done: true,
            },
        }
    }

    /// Classifies an HTTP request that got no response.
    pub(crate) fn from_http_error(error: &reqwest::Error, call: &str, endpoint: &str) -> Self {
        if let Some(why) = certificate_rejection_reason(error) {
            return Self::from_rejected_certificate(&why, call, endpoint);
        }
        if error.is_timeout() && !error.is_connect() {
            return Self {
                error: PortError::Timeout {
                    what: call.to_owned(),
                },
                retry: true,
                maybe_done: true,
            };
        }
        if error.is_connect() {
            Self::from_unreachable_node(&root_cause(error), endpoint)
        } else {
            Self::from_lost_connection(&root_cause(error), endpoint)
        }
    }

    /// Classifies a failure to open the connection for commands.
    pub(crate) fn from_dial_error(error: &std::io::Error, call: &str, endpoint: &str) -> Self {
        match certificate_rejection_reason(error) {
            Some(why) => Self::from_rejected_certificate(&why, call, endpoint),
            None => Self::from_unreachable_node(&error.to_string(), endpoint),
        }
    }

    /// Classifies a command whose connection failed or timed out before the answer arrived.
    pub(crate) fn from_call_failure(lost: CallFailure, call: &str, endpoint: &str) -> Self {
        match lost {
            CallFailure::NotSent(why) => Self::from_unreachable_node(&why, endpoint),
            CallFailure::Timeout(_) => Self {
                error: PortError::Timeout {
                    what: call.to_owned(),
                },
                retry: true,
                maybe_done: true,
            },
            CallFailure::Ended(why) => match find_certificate_alert(&why) {
                Some(why) => Self::from_rejected_certificate(&why, call, endpoint),
                None => Self::from_lost_connection(&why, endpoint),
            },
        }
    }

    /// Builds the failure for a TLS handshake in which one side rejected the other's certificate.
    /// It is not retried.
    fn from_rejected_certificate(tls: &str, call: &str, endpoint: &str) -> Self {
        let why = format!(
            "{endpoint} and this certificate do not trust each other ({tls}); check that both \
             come from the same `picket` CA"
        );
        Self {
            error: PortError::refused(call, why),
            retry: false,
            maybe_done: false,
        }
    }

    fn from_unreachable_node(why: &str, endpoint: &str) -> Self {
        let why = format!("{endpoint} cannot be reached: {why}");
        Self {
            error: PortError::Unavailable {
                what: "the coordinator".to_owned(),
                why,
            },
            retry: true,
            maybe_done: false,
        }
    }

    fn from_lost_connection(why: &str, endpoint: &str) -> Self {
        let why = format!("the connection to {endpoint} was lost: {why}");
        Self {
            error: PortError::Unavailable {
                what: "the coordinator".to_owned(),
                why,
            },
            retry: true,
            maybe_done: true,
        }
    }
}

fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

/// Returns the reason if one side rejected the other's certificate.
fn certificate_rejection_reason(error: &(dyn std::error::Error + 'static)) -> Option<String> {
    let mut cause = Some(error);
    while let Some(now) = cause {
        let tls = now.downcast_ref::<rustls::Error>().or_else(|| {
            let io = now.downcast_ref::<std::io::Error>()?;
            io.get_ref()?.downcast_ref::<rustls::Error>()
        });
        match tls {
            Some(e @ rustls::Error::InvalidCertificate(_)) => return Some(e.to_string()),
            Some(rustls::Error::AlertReceived(alert)) if CERTIFICATE_ALERTS.contains(alert) => {
                return Some(format!("alert {alert:?}"));
            }
            _ => {}
        }
        if now.is::<std::io::Error>()
            && let Some(alert) = find_certificate_alert(&now.to_string())
        {
            return Some(alert);
        }
        cause = now.source();
    }
    None
}

/// Recognises a certificate alert by its text. If the other side rejects the certificate only after
/// the handshake, the error type is lost and only the text remains.
fn find_certificate_alert(text: &str) -> Option<String> {
    let alert = CERTIFICATE_ALERTS
        .iter()
        .find(|alert| rustls::Error::AlertReceived(**alert).to_string() == text)?;
    Some(format!("alert {alert:?}"))
}

const CERTIFICATE_ALERTS: [rustls::AlertDescription; 10] = {
    use rustls::AlertDescription as A;
    [
        A::UnknownCA,
        A::CertificateRequired,
        A::BadCertificate,
        A::CertificateUnknown,
        A::CertificateExpired,
        A::CertificateRevoked,
        A::UnsupportedCertificate,
        A::AccessDenied,
        A::NoCertificate,
        A::DecryptError,
    ]
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_decides_retry_and_whether_outcome_is_unknown() {
        let of = |status| {
            FailedAttempt::from_status(status, br#"{"what":"submit","why":"because"}"#, "call")
        };
        for (status, retry, maybe_done) in [
            (400, false, false),
            (403, false, false),
            (404, false, false),
            (409, false, false),
            (413, false, false),
        ] {
            let attempt = of(status);
            assert_eq!(
                (attempt.retry, attempt.maybe_done),
                (retry, maybe_done),
                "{status}"
            );
        }
        assert!(matches!(of(404).error, PortError::NotFound { .. }));
        assert!(matches!(of(409).error, PortError::Conflict { .. }));
        assert_eq!(of(403).error, PortError::refused("submit", "because"));
        let full = of(429);
        assert!(
            full.retry
                && !full.maybe_done
                && matches!(
                    full.error,
                    PortError::Full {
                        retry_after_ms: 100,
                        ..
                    }
                )
        );
        for status in [500, 502, 503, 504] {
            assert!(of(status).retry && of(status).maybe_done, "{status}");
        }
        // A response from a proxy, not from a coordinator.
        assert_eq!(
            FailedAttempt::from_status(502, b"<html>", "submit r1").error,
            PortError::Unavailable {
                what: "submit r1".into(),
                why: "status 502".into()
            }
        );
    }
}
