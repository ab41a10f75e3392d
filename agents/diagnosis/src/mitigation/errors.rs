//! Finds the most telling new error of each workload, and the runbook for its kind.

use super::scene::Scene;
use crate::retrieve::Retriever;
use picket_core::error_runbook::{End, ErrorRunbook};
use picket_core::ids::ServiceId;
use picket_core::log_patterns::LogPattern;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use std::sync::Arc;

/// An error belongs to the harm if it first appeared at most this long before it.
const NEW_ERROR_LEAD_MS: i64 = 120_000;
/// This many patterns of the logs are looked up, and as many from telemetry.
const LOOKUPS_MAX: usize = 4;
const REPEATED_MIN: u32 = 3;
/// As they name themselves in their errors, in lower case. A server's own log says "HTTP" too.
const HTTP_CLIENTS: [&str; 10] = [
    "curl",
    "guzzle",
    "axios",
    "fetch failed",
    "httpconnectionpool",
    "httpsconnectionpool",
    "httpx",
    "httpclient",
    "okhttp",
    "faraday",
];
const PUBLIC_DOMAINS: [&str; 9] = [
    "com", "net", "org", "io", "ai", "co", "dev", "cloud", "example",
];

#[derive(Clone)]
pub(super) struct NewError {
    pub witness: ServiceId,
    pub pattern: LogPattern,
    pub runbook: Option<Arc<ErrorRunbook>>,
}

/// Without a retriever, it knows no error, so that no program's text has a say.
#[derive(Copy, Clone)]
pub(super) struct Errors<'a> {
    pub scene: Scene<'a>,
    pub since: Timestamp,
    pub retriever: Option<&'a Retriever>,
}

impl NewError {
    pub const fn is_repeated(&self) -> bool {
        self.pattern.count >= REPEATED_MIN
    }

    /// Returns its runbook, if that says more than that a call failed.
    pub fn kind(&self) -> Option<&ErrorRunbook> {
        self.runbook.as_deref().filter(|known| !known.is_vague)
    }

    /// Returns true if it says only that a call failed, and names an HTTP client.
    pub fn is_of_http_call(&self) -> bool {
        let text = self.pattern.text.to_lowercase();
        let is_call = |known: &ErrorRunbook| known.is_vague && known.end == End::Dependency;
        self.runbook.as_deref().is_some_and(is_call)
            && HTTP_CLIENTS.iter().any(|name| text.contains(name))
    }

    pub fn weight(&self) -> (bool, bool, bool) {
        let is_telling = self.kind().is_some();
        (is_telling, self.is_repeated(), self.runbook.is_some())
    }
}

impl Errors<'_> {
    fn patterns(self, one: &ServiceId) -> Vec<LogPattern> {
        let Some(clues) = self.retriever.and(self.scene.clues(one)) else {
            return Vec::new();
        };
        let from = self.since.plus_ms(-NEW_ERROR_LEAD_MS);
        let logged = clues.logs.iter().flat_map(|logs| &logs.patterns);
        let logged = logged.filter(|one| one.is_error && one.last_at >= from);
        let sent = clues.current_errors(self.scene.context.now);
        let sent = sent.filter(|e| e.first_at >= from).map(|error| LogPattern {
            text: error.text.clone(),
            is_error: true,
            // Telemetry does not count them.
            count: if error.last_at > error.first_at {
                REPEATED_MIN
            } else {
                1
            },
            first_at: error.first_at,
            last_at: error.last_at,
        });
        let logged = logged.take(LOOKUPS_MAX).cloned();
        logged
            .chain(sent.take(LOOKUPS_MAX))
            .chain(self.last_words(one))
            .collect()
    }

    /// Returns the error with which the workload's containers end.
    fn last_words(self, workload: &ServiceId) -> Option<LogPattern> {
        let known = self
            .scene
            .readings(workload)
            .filter(|_| self.scene.crashes(workload))?;
        let pods = known.pods?.current;
        Some(LogPattern {
            text: known.api.as_ref()?.last_words()?,
            is_error: true,
            count: pods.restarts + 1,
            first_at: self.since,
            last_at: pods.crashed_at?,
        })
    }

    pub fn repeat_in(self, one: &ServiceId) -> bool {
        self.patterns(one).iter().any(|p| p.count >= REPEATED_MIN)
    }

    pub fn most_telling(self, workload: &ServiceId) -> PortResult<Option<NewError>> {
        Ok(self
            .looked_up(workload)?
            .into_iter()
            .rev()
            .max_by_key(NewError::weight))
    }

    pub fn looked_up(self, one: &ServiceId) -> PortResult<Vec<NewError>> {
        let mut found = Vec::new();
        for pattern in self.patterns(one) {
            let runbook = self.retriever.map(|all| all.explain_error(&pattern.text));
            found.push(NewError {
                runbook: runbook.transpose()?.flatten(),
                witness: one.clone(),
                pattern,
            });
        }
        // A store announces a change of its state once, and a worker's last error is why it stopped.
        // Among served requests, single errors are noise.
        let is_quiet = self.scene.requests(one).is_none();
        found.retain(|error| error.is_repeated() || (is_quiet && error.kind().is_some()));
        Ok(found)
    }

    /// Returns the words of its errors that could be hosts, each with whether it is that of a URL.
    fn hosts(self, one: &ServiceId) -> Vec<(String, bool)> {
        let mut hosts = Vec::new();
        for LogPattern { text, .. } in self.patterns(one) {
            for word in text.split(|c: char| !c.is_alphanumeric() && !".-_/".contains(c)) {
                let in_url = word.strip_prefix("//");
                let host = in_url.unwrap_or(word).split('/').next().unwrap_or_default();
                hosts.push((host.trim_matches('.').to_owned(), in_url.is_some()));
            }
        }
        hosts
    }

    pub fn name(self, one: &ServiceId, callee: &ServiceId) -> bool {
        let services = self.scene.wiring(callee).map(|wiring| &wiring.hosts);
        self.hosts(one).iter().any(|(host, _)| {
            let name = host.split('.').next().unwrap_or_default();
            !name.is_empty() && services.is_some_and(|all| all.contains(name))
        })
    }

    /// Calls to a third party often have no spans, and only the errors tell of them.
    pub fn outside_host(self, one: &ServiceId) -> Option<String> {
        let found = self.hosts(one).into_iter().find(|(host, is_in_url)| {
            let (name, domain) = host.rsplit_once('.').unwrap_or_default();
            // With two labels, it is more often a module of Go, and with capitals a class of Java.
            (name.contains('.') || (*is_in_url && domain != one.namespace))
                && !name.contains(char::is_uppercase)
                && PUBLIC_DOMAINS.contains(&domain)
        });
        found.map(|(host, _)| host)
    }
}
