//! Error types, and the conversion of failed requests into port errors.

use crate::http::TransportError;
use picket_core::ports::PortError;

/// Why an executor cannot be created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}: {why}")]
pub struct CloudError {
    /// The invalid setting or component.
    pub what: String,
    pub why: String,
}

impl CloudError {
    pub(crate) fn new(what: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            why: why.into(),
        }
    }
}

/// Whether a request can change something.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallKind {
    Read,
    /// If the outcome is unknown, the error is a [`PortError::Timeout`], because
    /// the write may have landed.
    Write,
}

/// Converts the error of a request that got no response into a port error.
pub(crate) fn transport_error(what: &str, call: CallKind, error: TransportError) -> PortError {
    match (error, call) {
        (TransportError::NotSent(why), _) | (TransportError::Unknown(why), CallKind::Read) => {
            PortError::Unavailable {
                what: what.to_owned(),
                why,
            }
        }
        (TransportError::Unknown(_), CallKind::Write) | (TransportError::TimedOut, _) => {
            PortError::Timeout {
                what: what.to_owned(),
            }
        }
    }
}

/// Converts a server error. After a write, the outcome is unknown.
pub(crate) fn server_error(what: &str, call: CallKind, why: String) -> PortError {
    match call {
        CallKind::Read => PortError::Unavailable {
            what: what.to_owned(),
            why,
        },
        CallKind::Write => PortError::Timeout {
            what: what.to_owned(),
        },
    }
}

/// Truncates a server's message for logs and removes control characters.
pub(crate) fn sanitize(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn unknown_write_outcome_is_timeout() {
        use PortError::{Timeout, Unavailable};
        let read = |error| transport_error("x", CallKind::Read, error);
        let write = |error| transport_error("x", CallKind::Write, error);
        let unknown = || TransportError::Unknown("reset".into());
        assert_matches!(write(unknown()), Timeout { .. });
        assert_matches!(read(unknown()), Unavailable { .. });
        let not_sent = TransportError::NotSent("refused".into());
        assert_matches!(write(not_sent), Unavailable { .. });
        assert_matches!(read(TransportError::TimedOut), Timeout { .. });
        let failed = server_error("x", CallKind::Write, "500".into());
        assert_matches!(failed, Timeout { .. });
    }

    #[test]
    fn sanitizes_server_messages() {
        assert_eq!(sanitize("a\u{1b}[31m\nb"), "a[31mb");
        assert_eq!(sanitize(&"x".repeat(1000)).len(), 300);
    }
}
