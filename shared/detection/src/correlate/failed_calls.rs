//! Reads what an error says about a call that did not reach its other end.

use crate::service::classify_error;
use picket_core::clues::{ERROR_AGE_MAX_MS, ErrorKind};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;

/// What clients and drivers say if nothing takes their connection. All lists are in lower case.
const NO_CONNECTION: [&str; 24] = [
    "connection refused",
    "econnrefused",
    "connection reset",
    "econnreset",
    "reachable",
    "no route to host",
    "not connect",
    "can't connect",
    "failed to connect",
    "unable to connect",
    "error connecting",
    "connectionerror",
    "connectexception",
    "connect timeout",
    "connect timed out",
    "connection timed out",
    "timeout connecting",
    "dial tcp",
    "server selection",
    "serverselection",
    "communications link failure",
    "nobrokersavailable",
    "no healthy upstream",
    "no live upstreams",
];
const UNKNOWN_NAME: [&str; 7] = [
    "no such host",
    "notfound",
    "not found",
    "nxdomain",
    "not known",
    "does not resolve",
    "no address associated",
];
const NO_RESOLVER: [&str; 8] = [
    "temporary failure",
    "eai_again",
    "try again",
    "timeout",
    "timed out",
    "server misbehaving",
    "refused",
    "could not contact",
];
const BEFORE_HOST: [&str; 16] = [
    "lookup ",
    "enotfound ",
    "eai_again ",
    "unknownhostexception: ",
    "resolve host: ",
    "resolve ",
    "host name ",
    "server host ",
    "server at ",
    "server on ",
    "in upstream ",
    "bad address ",
    "getaddrinfo for ",
    "resolution failed for ",
    "host=",
    "http://",
];
/// nginx names the host first.
const AFTER_HOST: &str = " could not be resolved";
/// These words stand where other errors have a host.
const NO_HOSTS: &str = "address code dns errno error failed failure for host hostname line name net \
    of on port status temporary the timed timeout";
/// A line number follows such a file as a port follows a host.
const SOURCE_FILES: &str = "c cc cpp cs go java js kt php py rb rs scala ts";

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum CallFailure {
    NoConnection,
    /// The resolver says that the name does not exist.
    UnknownName,
    /// The resolver gives no answer.
    NoResolver,
    /// A lookup failed, and the error does not say how.
    Lookup,
}

/// An error in a workload's logs, spans or crash output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedCall {
    pub failure: CallFailure,
    /// `None` if the error has only an address, or not even that.
    pub host: Option<String>,
    /// The workloads behind the Service of that name.
    pub callees: Vec<ServiceId>,
    /// True if that Service has been there, with ready pods, since before the first error.
    pub should_resolve: bool,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
}

impl FailedCall {
    /// Returns `None` for any other error. The caller adds what the cluster says about the host.
    #[must_use]
    pub fn read(error: &str, first_at: Timestamp, last_at: Timestamp) -> Option<Self> {
        let text = error.to_ascii_lowercase();
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let failure = match classify_error(&text) {
            ErrorKind::Lookup if has(&UNKNOWN_NAME) => CallFailure::UnknownName,
            ErrorKind::Lookup if has(&NO_RESOLVER) => CallFailure::NoResolver,
            ErrorKind::Lookup => CallFailure::Lookup,
            // A server that refuses credentials is there.
            ErrorKind::Timeout | ErrorKind::Other if has(&NO_CONNECTION) => {
                CallFailure::NoConnection
            }
            _ => return None,
        };
        Some(Self {
            failure,
            host: host_in(&text).map(str::to_owned),
            callees: Vec::new(),
            should_resolve: false,
            first_at,
            last_at,
        })
    }

    #[must_use]
    pub fn is_lookup(&self) -> bool {
        self.failure != CallFailure::NoConnection
    }

    #[must_use]
    pub const fn is_current(&self, now: Timestamp) -> bool {
        now.since_ms(self.last_at) <= ERROR_AGE_MAX_MS
    }

    /// Returns false if it names another host.
    pub(super) fn may_go_to(&self, callee: &ServiceId) -> bool {
        self.host.is_none() || self.callees.contains(callee)
    }

    /// Returns the Services that the host may mean to a pod in the namespace `own`.
    #[must_use]
    pub fn services<'a>(&'a self, own: &'a str) -> Vec<NamedService<'a>> {
        let service = |namespace, name, is_one_pod| NamedService {
            namespace,
            name,
            is_one_pod,
        };
        let labels: Vec<_> = self.host.iter().flat_map(|host| host.split('.')).collect();
        match labels[..] {
            [name] => vec![service(own, name, false)],
            [name, namespace, "svc", ..] => vec![service(namespace, name, false)],
            [_, name, namespace, "svc", ..] | [_, name, namespace] => {
                vec![service(namespace, name, true)]
            }
            [first, second] => vec![service(second, first, false), service(own, second, true)],
            _ => Vec::new(),
        }
    }
}

#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct NamedService<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    /// True if the host is one pod behind it, whose name ends with that pod.
    pub is_one_pod: bool,
}

const fn is_in_host(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '.' | '-')
}

fn host_at_start(text: &str) -> &str {
    let text = text.trim_start_matches(['"', '\'', '\\', '[', '(']);
    text.split(|c| !is_in_host(c)).next().unwrap_or_default()
}

fn host_at_end(text: &str) -> &str {
    text.rsplit(|c| !is_in_host(c)).next().unwrap_or_default()
}

fn is_among(list: &str, word: &str) -> bool {
    list.split(' ').any(|entry| entry == word)
}

/// Takes a text in lower case.
fn host_in(text: &str) -> Option<&str> {
    let announced = BEFORE_HOST
        .iter()
        .filter_map(|words| Some(host_at_start(text.split_once(words)?.1)));
    let first = text
        .split_once(AFTER_HOST)
        .map(|(before, _)| host_at_end(before));
    let with_port = text.match_indices(':').filter_map(|(at, _)| {
        let port = host_at_start(&text[at + 1..]).trim_end_matches('.');
        let host = host_at_end(&text[..at]);
        let is_file = host
            .rsplit_once('.')
            .is_some_and(|(_, extension)| is_among(SOURCE_FILES, extension));
        (port.parse::<u16>().is_ok() && !is_file).then_some(host)
    });
    announced
        .chain(first)
        .chain(with_port)
        .map(|host| host.trim_end_matches('.'))
        .find(|host| {
            let is_name = host.starts_with(|c: char| c.is_ascii_alphabetic());
            (is_name && !is_among(NO_HOSTS, host)) || *host == "127.0.0.1"
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use CallFailure::{Lookup, NoConnection, NoResolver, UnknownName};

    #[test]
    fn reads_the_failure_and_the_host() {
        let no_connection = "- panic: no reachable servers
            - main.go:42: dial tcp 10.96.0.7:27017: connect: connection refused
            - Error: connect ECONNREFUSED <ip>:5432
            - could not connect to server (Background at: https://sqlalche.me/e/14)
            127.0.0.1 Error: connect ECONNREFUSED 127.0.0.1:5432
            db connection to server at \"db\" (<ip>), port 5432 failed: Connection refused
            db Can't connect to MySQL server on 'db' (111)
            redis.data redis.exceptions.ConnectionError: Error 111 connecting to redis.data:6379.
            api Get \"http://api/items\": dial tcp <ip>:80: i/o timeout";
        let no_resolver = "db dial tcp: lookup db on <ip>:53: read udp <ip>:53: i/o timeout
            db lookup db on 10.96.0.10:53: read udp 10.0.0.4:4711: read: connection refused
            - socket.gaierror: [Errno -3] Temporary failure in name resolution
            - lookup failed: temporary failure in name resolution
            redis Error -3 connecting to redis:6379. Try again.
            db Error: getaddrinfo EAI_AGAIN db
            db java.net.UnknownHostException: db: Temporary failure in name resolution
            api.shop.svc api.shop.svc could not be resolved (110: Operation timed out)";
        let unknown_name = "db dial tcp: lookup db on <ip>:53: no such host
            db could not translate host name \"db\" to address: Name does not resolve
            - socket.gaierror: [Errno -2] Name or service not known
            db Error: getaddrinfo ENOTFOUND db
            api host not found in upstream \"api:8080\"";
        let lookup = "db-0.db java.net.UnknownHostException: db-0.db
            api curl: (6) Could not resolve host: api
            api wget: bad address 'api:8080'";
        let read = |error| FailedCall::read(error, Timestamp(0), Timestamp(0));
        for (failure, lines) in [
            (NoConnection, no_connection),
            (NoResolver, no_resolver),
            (UnknownName, unknown_name),
            (Lookup, lookup),
        ] {
            for line in lines.lines() {
                let (host, error) = line.trim().split_once(' ').unwrap();
                let call = read(error).expect(error);
                let found = (call.failure, call.host.as_deref().unwrap_or("-"));
                assert_eq!(found, (failure, host), "{error}");
            }
        }
        for error in [
            "FATAL: too many connections",
            "statement timeout",
            "TemplateNotFound index.html",
            "NOT_ALLOWED - vhost not found",
            "kafka-3 connecting to the controller",
            "could not connect: password authentication failed",
        ] {
            assert_eq!(read(error), None, "{error}");
        }
    }
}
