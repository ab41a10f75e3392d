//! Converts errors of the API server into port errors.

use picket_core::ports::{PortError, RefusalReason};
use picket_core::redact::Redacted;

/// Whether a call can change something.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    /// A read or a dry run.
    Read,
    /// A write. An unknown result becomes a [`PortError::Timeout`], because the write may have
    /// landed.
    Write,
}

/// The reason why a request did not succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No response arrived within the deadline.
    #[error("the request timed out")]
    TimedOut,
    /// There was no connection, so the request had no effect.
    #[error("no connection ({0})")]
    NotSent(String),
    /// The request was sent, and its result is unknown.
    #[error("{0}")]
    Unknown(String),
    /// The server returned an error.
    #[error("the API server returned {code}: {message}")]
    Status {
        /// The HTTP status code.
        code: u16,
        /// A webhook or a validation may quote the object, with its variables.
        message: Redacted,
    },
}

impl From<kube::Error> for RequestError {
    fn from(error: kube::Error) -> Self {
        match error {
            kube::Error::Api(status) => Self::Status {
                code: status.code,
                message: Redacted::new(&status.message),
            },
            error if was_sent(&error) => Self::Unknown(Redacted::new(&error.to_string()).into()),
            error => Self::NotSent(error.to_string()),
        }
    }
}

/// Converts an error for the caller. `what` describes the call.
pub(crate) fn port_error(what: &str, call: CallKind, error: RequestError) -> PortError {
    let timeout = || PortError::Timeout {
        what: what.to_owned(),
    };
    match (error, call) {
        (RequestError::Status { code, message }, call) => status_error(what, call, code, &message),
        (RequestError::NotSent(why), _) | (RequestError::Unknown(why), CallKind::Read) => {
            PortError::Unavailable {
                what: what.to_owned(),
                why,
            }
        }
        (RequestError::Unknown(_), CallKind::Write) | (RequestError::TimedOut, _) => timeout(),
    }
}

fn status_error(what: &str, call: CallKind, code: u16, message: &str) -> PortError {
    match code {
        404 => PortError::NotFound {
            what: what.to_owned(),
        },
        409 => PortError::Conflict {
            what: what.to_owned(),
        },
        // The server refused the request before it had any effect. The client renews an expired
        // token, so a retry may succeed.
        401 => PortError::Unavailable {
            what: what.to_owned(),
            why: format!("the API server refuses the token ({message})"),
        },
        429 => PortError::Unavailable {
            what: what.to_owned(),
            why: message.to_owned(),
        },
        // The API server also returns 500 and 504 if its store committed the write but did not
        // answer in time.
        500.. => match call {
            CallKind::Read => PortError::Unavailable {
                what: what.to_owned(),
                why: message.to_owned(),
            },
            CallKind::Write => PortError::Timeout {
                what: what.to_owned(),
            },
        },
        403 if is_from_authorizer(message) => PortError::missing_permission(what, message),
        _ => PortError::refused(what, message),
    }
}

/// The authorizer, admission policies and quotas all respond with 403 and the reason `Forbidden`.
/// Only the message distinguishes them.
fn is_from_authorizer(message: &str) -> bool {
    let after_user = || message.split_once("forbidden: ")?.1.strip_prefix("User \"");
    !message.starts_with("admission webhook")
        && after_user().is_some_and(|rest| rest.contains("\" cannot "))
}

/// Cuts the answer to a write down to who refused it, or for which field. Validations and webhooks
/// quote the object, and no pattern recognises every hidden value.
pub(crate) fn without_values(mut error: PortError) -> PortError {
    if let PortError::Unavailable { why, .. }
    | PortError::Refused {
        why,
        reason: RefusalReason::Rejected,
        ..
    } = &mut error
    {
        let head = why.split(": ").next().unwrap_or_default();
        let parts = if head.starts_with("admission webhook") {
            1
        } else if head.ends_with("\" is invalid")
            || head.ends_with("\" is forbidden")
            || head == "Internal error occurred"
        {
            2
        } else {
            0
        };
        let mut kept: Vec<_> = why.split(": ").take(parts).collect();
        kept.push("(the details are left out, because they may quote a hidden value)");
        *why = kept.join(": ");
    }
    error
}

/// Returns false only if there was no connection, because then the request had no effect.
fn was_sent(error: &kube::Error) -> bool {
    match error {
        kube::Error::Service(inner) => !inner
            .downcast_ref::<hyper_util::client::legacy::Error>()
            .is_some_and(|e| e.is_connect()),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn only_the_authorizer_reports_a_missing_permission() {
        let is_missing = |why: &str| {
            let message = format!("deployments.apps \"cart\" is forbidden: {why}");
            status_error("x", CallKind::Write, 403, &message).is_missing_permission()
        };
        assert!(is_missing(
            r#"User "actuator" cannot patch resource "deployments" in API group "apps""#
        ));
        assert!(!is_missing(
            "ValidatingAdmissionPolicy 'freeze' with binding 'freeze' denied request: you cannot \
             patch during the sale"
        ));
        assert!(!is_missing(
            "exceeded quota: team, requested: count/deployments.apps=1"
        ));
    }

    #[test]
    fn refusal_keeps_its_reason_and_not_the_values_that_it_quotes() {
        let reason = r#"admission webhook "policy.shop" denied the request: no owner in"#;
        let message = format!(r#"{reason} {{"env":[{{"name":"A","value":"hunter"}}]}}"#);
        let status = serde_json::json!({"status": "Failure", "code": 400, "message": message});
        let error = kube::Error::Api(serde_json::from_value(status).unwrap());
        assert_eq!(
            port_error("x", CallKind::Write, error.into()),
            PortError::refused("x", format!("{reason} {{<redacted>}}"))
        );
    }

    #[test]
    fn answer_to_a_step_names_only_who_refused_it() {
        for kept in [
            r#"admission webhook "policy.shop" denied the request: "#,
            r#"Deployment.apps "cart" is invalid: spec.template.spec.containers[0].args: "#,
            r#"services "cart" is forbidden: exceeded quota: "#,
            "",
        ] {
            for code in [400, 500] {
                let error = status_error("x", CallKind::Read, code, &format!("{kept}hunter: no"));
                let text = without_values(error).to_string();
                assert!(text.contains(kept) && !text.contains("hunter"), "{text}");
            }
        }
    }

    #[test]
    fn unknown_write_result_is_a_timeout() {
        let write = |code| status_error("x", CallKind::Write, code, "");
        for code in [500, 503, 504] {
            assert_matches!(write(code), PortError::Timeout { .. }, "{code}");
            let read = status_error("x", CallKind::Read, code, "");
            assert_matches!(read, PortError::Unavailable { .. }, "{code}");
        }
        assert_matches!(write(409), PortError::Conflict { .. });
        for code in [401, 429] {
            assert_matches!(write(code), PortError::Unavailable { .. }, "{code}");
        }
        for code in [400, 403, 422] {
            assert_matches!(write(code), PortError::Refused { .. }, "{code}");
        }
    }
}
