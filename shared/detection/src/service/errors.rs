//! Remembers the error messages of a service's spans and logs, one for each pattern.

use picket_core::clues::{ErrorKind, SeenError};
use picket_core::keys::key_of;
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;

const PATTERNS_MAX: usize = 16;
const TEXT_CHARS_MAX: usize = 400;
/// After such a pause, an error counts as new again.
const PAUSE_MS: i64 = 10 * 60_000;

/// What the resolvers of glibc, musl, Go, Java, Node.js, .NET, gRPC and nginx say, in lower case.
const LOOKUP_PHRASES: [&str; 26] = [
    "name resolution",
    "name or service not known",
    "could not translate host name",
    "gaierror",
    "getaddrinfo",
    "no such host",
    "server misbehaving",
    "dial tcp: lookup ",
    "unknownhostexception",
    "eai_again",
    "nameresolution",
    "dns resolution failed",
    "failed to resolve",
    "could not be resolved",
    "could not resolve host",
    "name does not resolve",
    "host not found in upstream",
    "host not found (",
    "no address associated with hostname",
    "failed to lookup address",
    "bad address '",
    "error -3 connecting to",
    " enotfound ",
    "nxdomain",
    "unresolvedaddress",
    "unknown mysql server host",
];
/// What HTTP and gRPC clients, PostgreSQL, MySQL, Redis, MongoDB and RabbitMQ say.
const AUTHENTICATION_PHRASES: [&str; 11] = [
    "authentication failed",
    "authenticationerror",
    "failed authentication",
    "unauthorized",
    "unauthenticated",
    "403 forbidden",
    "access denied for user",
    "access_refused",
    "wrongpass",
    "invalid username-password",
    "invalid password",
];

pub(crate) fn classify_error(text: &str) -> ErrorKind {
    let text = text.to_ascii_lowercase();
    let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
    match () {
        () if has(&LOOKUP_PHRASES) => ErrorKind::Lookup,
        // Go names the resolver and its port.
        () if text.contains("lookup ") && text.contains(":53: ") => ErrorKind::Lookup,
        () if has(&AUTHENTICATION_PHRASES) => ErrorKind::Authentication,
        () if has(&["timeout", "timed out", "timedout", "deadline"]) => ErrorKind::Timeout,
        () => ErrorKind::Other,
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct ErrorPatterns(Vec<(u64, SeenError)>);

impl ErrorPatterns {
    pub fn record(&mut self, text: &str, at: Timestamp) {
        let text = &text[..text.floor_char_boundary(TEXT_CHARS_MAX)];
        let words = text.split(|c: char| !c.is_alphanumeric());
        let pattern = (words.filter(|word| !word.contains(char::is_numeric)))
            .fold(0, |hash, word| key_of((hash, word)));
        if let Some((_, known)) = self.0.iter_mut().find(|(other, _)| *other == pattern) {
            if at.since_ms(known.last_at) > PAUSE_MS {
                known.first_at = at;
            }
            known.last_at = known.last_at.max(at);
            return;
        }
        if self.0.len() >= PATTERNS_MAX {
            self.0.sort_by_key(|(_, error)| error.last_at);
            self.0.remove(0);
        }
        let error = SeenError {
            kind: classify_error(text),
            text: Redacted::new(&text.replace(char::is_control, " ")),
            first_at: at,
            last_at: at,
        };
        self.0.push((pattern, error));
    }

    pub fn all(&self) -> impl Iterator<Item = &SeenError> {
        self.0.iter().map(|(_, error)| error)
    }
}
