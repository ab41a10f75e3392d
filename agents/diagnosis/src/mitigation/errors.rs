//! Finds the most telling new error of each workload, and the runbook for its kind.

use super::scene::Scene;
use crate::retrieve::Retriever;
use picket_core::error_runbook::{End, ErrorRunbook};
use picket_core::harm::WORK_UNDONE;
use picket_core::ids::ServiceId;
use picket_core::log_patterns::LogPattern;
use picket_core::ports::PortResult;
use picket_core::time::Timestamp;
use std::sync::Arc;

/// An error belongs to the harm if it first appeared at most this long before it.
const NEW_ERROR_LEAD_MS: i64 = 120_000;
/// Metrics date a harm up to this much after its first errors.
const ONSET_LAG_MS: i64 = 15_000;
/// An error has ended after this silence, which is longer than the usual timeouts of calls.
const SILENCE_MS_MIN: i64 = 90_000;
/// A rare error has ended only after this many of its mean pauses.
const PAUSES_MAX: i64 = 3;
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

picket_core::regexes! {
    HOST = r"(?P<scheme>\b[a-z][a-z\d+]*://)?(?P<host>\b[\w-]+(?:\.[\w-]+)+)(?P<port>:\d{2,5}\b)?";
    FAILED_CALL = r"(?i)time(?:d ?)?out|deadline|refused|reset|unreachable|unavailable|resolv|lookup|dial|connect"
        r"|notfound|unknown ?host|eai_again|certificate|handshake|\btls\b|\bssl|\beof\b|too many|retries|fail"
        r"|\b[45]\d\d\b|i/o error";
    /// The words with which clients name whom they have called.
    BEFORE_CALLEE = r"(?i)(?:\b(?:get|head|post|put|patch|delete|lookup|resolve|reach|call(?:ing)?|fetch(?:ing)?"
        r"|dial tcp|enotfound|eai_again|for url|(?:resolve|unknown|to) host|(?:response|answer|reply) from"
        r"|(?:connect\w*|requests?|calls?) (?:to|for)|server (?:at|on)|(?:failed|getaddrinfo) for"
        r"|upstream|endpoint|url=|\w*pool\(host=)|\) for|unknownhostexception)"
        r#"[\s:=("'`]*$"#;
    AFTER_CALLEE = r#"(?i)^["')]*:? (?:time(?:d )?out|returned|responded|answered|refused|failed|is un(?:reach|avail)able)"#;
}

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
        let logged = logged.filter(|pattern| pattern.is_error && self.is_current(one, pattern));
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
        let sent = sent.filter(|pattern| self.is_current(one, pattern));
        let mut logged = Vec::from_iter(logged);
        super::chatter::drop_chatter(&mut logged, one, self.scene);
        let logged = logged.into_iter().take(LOOKUPS_MAX).cloned();
        logged
            .chain(sent.take(LOOKUPS_MAX))
            .chain(self.last_words(one))
            .collect()
    }

    /// Returns false for a message of a fault that has ended: it stopped before the harm began, or
    /// has not come again although the harm goes on.
    pub fn is_current(self, workload: &ServiceId, pattern: &LogPattern) -> bool {
        let scene = self.scene;
        let is_announcement = scene.requests(workload).is_none() && pattern.count < REPEATED_MIN;
        let mut anomalies = scene.incident.anomalies.iter();
        let is_work_undone =
            anomalies.any(|a| WORK_UNDONE.contains(&a.symptom) && !a.is_harmless_now());
        let has_stopped = scene.is_down(workload)
            || scene.is_stalled(workload)
            || (is_work_undone && scene.requests(workload).is_none());
        // Neither a change of state nor the error of a program that has stopped is written again.
        if is_announcement || has_stopped {
            return pattern.last_at >= self.since.plus_ms(-NEW_ERROR_LEAD_MS);
        }
        let logs = scene.clues(workload).and_then(|clues| clues.logs.as_ref());
        let read_at = logs.map_or(scene.context.now, |logs| logs.read_at);
        goes_on(pattern, self.since, read_at)
    }

    /// Returns the error with which the workload's containers end.
    fn last_words(self, workload: &ServiceId) -> Option<LogPattern> {
        let known = self
            .scene
            .readings(workload)
            .filter(|_| self.scene.crashes(workload))?;
        let pods = known.pods?.current;
        let crashed_at = pods.crashed_at?;
        // Kubernetes shows a crash for long after the container has recovered.
        if crashed_at < self.since.plus_ms(-NEW_ERROR_LEAD_MS) && !self.scene.is_down(workload) {
            return None;
        }
        Some(LogPattern {
            text: known.api.as_ref()?.last_words()?,
            is_error: true,
            count: pods.restarts + 1,
            first_at: self.since,
            last_at: crashed_at,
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

    /// Returns true if one of its errors names a Service of the callee.
    pub fn name(self, one: &ServiceId, callee: &ServiceId) -> bool {
        let Some(wiring) = self.scene.wiring(callee) else {
            return false;
        };
        self.patterns(one).iter().any(|pattern| {
            let words = pattern
                .text
                .split(|c: char| !c.is_alphanumeric() && !".-_/".contains(c));
            let hosts =
                words.filter_map(|word| word.strip_prefix("//").unwrap_or(word).split('/').next());
            // A link to `redis.io` does not name the Service `redis`.
            hosts
                .map(|host| host.trim_matches('.'))
                .filter(|host| !is_public(host, &callee.namespace))
                .filter_map(|host| host.split('.').next())
                .any(|name| wiring.hosts.contains(name))
        })
    }

    /// Calls to a third party often have no spans, and only the errors tell of them.
    pub fn outside_host(self, one: &ServiceId) -> Option<String> {
        self.patterns(one).iter().find_map(|pattern| {
            let mut hosts = failing_hosts(&pattern.text);
            let public = hosts.find(|host| is_public(host, &one.namespace));
            public.map(str::to_owned)
        })
    }
}

/// `read_at` is when the error was last looked for.
fn goes_on(error: &LogPattern, harm_since: Timestamp, read_at: Timestamp) -> bool {
    let pauses = i64::from(error.count.saturating_sub(1).max(1));
    let pause_ms = error.last_at.since_ms(error.first_at) / pauses;
    error.last_at >= harm_since.plus_ms(-ONSET_LAG_MS)
        && read_at.since_ms(error.last_at)
            <= SILENCE_MS_MIN.max(pause_ms.saturating_mul(PAUSES_MAX))
}

fn is_public(host: &str, namespace: &str) -> bool {
    host.rsplit_once('.').is_some_and(|(name, domain)| {
        PUBLIC_DOMAINS.contains(&domain) && (domain != namespace || name.contains('.'))
    })
}

/// Returns the hosts that an error names as the other end of a failed call. Errors also have links
/// to manuals, import paths, and the name under which the program itself was called.
fn failing_hosts(error: &str) -> impl Iterator<Item = &str> {
    let has_failed = FAILED_CALL.is_match(error);
    HOST.captures_iter(error).filter_map(move |found| {
        let (whole, host) = (found.get(0)?, found.name("host")?.as_str());
        let (before, after) = (&error[..whole.start()], &error[whole.end()..]);
        let is_url = found.name("scheme").is_some();
        let is_code = host.contains(char::is_uppercase) || (!is_url && after.starts_with('/'));
        let after_path = after.trim_start_matches(|c: char| is_url && !" \"'):".contains(c));
        let is_callee = BEFORE_CALLEE.is_match(before)
            || AFTER_CALLEE.is_match(after_path)
            || (!is_url && found.name("port").is_some() && !before.ends_with('"'));
        (has_failed && is_callee && !is_code).then_some(host)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_call_names_a_host() {
        for error in [
            "GET https://api.pay.com/v1: timeout",
            "https://api.pay.com/v1 returned 503",
            "Post \"https://api.pay.com\": context deadline exceeded",
            "dial tcp: lookup api.pay.com: no such host",
            "getaddrinfo ENOTFOUND api.pay.com",
            "java.net.UnknownHostException: api.pay.com",
            "HTTPSConnectionPool(host='api.pay.com', port=443): Read timed out",
            "cURL error 28: timed out (see https://curl.haxx.com) for https://api.pay.com",
            "Connect timeout on api.pay.com:443, refer to https://docs.lib.io",
        ] {
            assert_eq!(
                Vec::from_iter(failing_hosts(error)),
                ["api.pay.com"],
                "{error}"
            );
        }
        for error in [
            "A background save may fail, see https://github.com/jemalloc/jemalloc/issues/1328",
            "connection refused. Report this to https://bugs.shop.org",
            "Read the release notes at https://docs.mongodb.com before you connect",
            "failed to call code.gitea.io/gitea/modules/git: timeout",
            "upstream timed out, server: www.shop.com, host: \"www.shop.com:443\"",
            "requests to api.pay.com are deprecated",
        ] {
            assert_eq!(failing_hosts(error).next(), None, "{error}");
        }
    }

    #[test]
    fn an_error_has_ended_before_the_harm_or_after_a_long_silence() {
        let at = |second: i64| Timestamp(second * 1000);
        // The harm began at 600 s.
        for (first, last, count, now, is_current) in [
            (590, 795, 200, 800, true),
            (400, 560, 200, 610, false),
            (590, 650, 200, 800, false),
            (500, 700, 3, 900, true),
        ] {
            let error = LogPattern {
                first_at: at(first),
                last_at: at(last),
                count,
                ..LogPattern::default()
            };
            assert_eq!(goes_on(&error, at(600), at(now)), is_current, "{error:?}");
        }
    }
}
