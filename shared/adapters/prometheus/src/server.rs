//! Instant and range queries over any transport.

use super::answer::{SERIES_MAX, Series, series_from_reply};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// The server's name in error messages.
pub(super) const SERVER_NAME: &str = "Prometheus";
/// Parameters that a query can do without. Google's service refuses a request that has one.
const OPTIONAL_PARAMETERS: [&str; 3] = ["limit", "lookback_delta", "latency_offset"];

/// An HTTP response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
}

/// Sends requests to a server, directly or through a proxy such as the service proxy of the
/// Kubernetes API server.
pub trait Transport: Send + Sync {
    /// Sends a GET request for `path`, such as `/api/v1/query`, relative to the server's base URL.
    /// Long parameters MAY go as a form in a POST request instead.
    /// Implementations MUST enforce a deadline and a limit on the body size. Any HTTP status is a
    /// reply; a failed connection is an error.
    fn get(
        &self,
        path: &str,
        parameters: &[(&str, String)],
    ) -> impl Future<Output = PortResult<Reply>> + Send;
}

impl<T: Transport> Transport for Arc<T> {
    async fn get(&self, path: &str, parameters: &[(&str, String)]) -> PortResult<Reply> {
        T::get(self, path, parameters).await
    }
}

/// The times at which a query is evaluated.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct QueryRange {
    pub first: Timestamp,
    /// The last evaluation time, inclusive.
    pub last: Timestamp,
    pub step_ms: i64,
}

impl QueryRange {
    /// Returns the multiples of the step after `from` and up to `until`.
    pub(super) const fn between(from: Timestamp, until: Timestamp, step_ms: i64) -> Self {
        Self {
            first: Timestamp((from.0.div_euclid(step_ms) + 1) * step_ms),
            last: Timestamp(until.0.div_euclid(step_ms) * step_ms),
            step_ms,
        }
    }

    pub(super) const fn at(self, time: Timestamp) -> Self {
        Self {
            first: time,
            last: time,
            ..self
        }
    }

    pub(super) const fn steps(self) -> i64 {
        (self.last.0 - self.first.0) / self.step_ms + 1
    }
}

/// A client of the query API.
#[derive(Debug)]
pub struct Prometheus<T> {
    transport: T,
    refuses_optional_parameters: AtomicBool,
    /// Whether an answer that lacks the data of a store is an error.
    pub(super) needs_whole_answers: bool,
}

impl<T: Transport> Prometheus<T> {
    #[must_use]
    pub const fn new(transport: T) -> Self {
        Self {
            transport,
            refuses_optional_parameters: AtomicBool::new(false),
            needs_whole_answers: false,
        }
    }

    /// Evaluates `query` at one time, by default the server's current time.
    ///
    /// # Errors
    /// Returns `Unavailable` or `Timeout` if the server is down, busy or slow, and `Refused` if a
    /// retry would not help.
    pub async fn query_instant(
        &self,
        query: &str,
        at: Option<Timestamp>,
    ) -> PortResult<Vec<Series>> {
        let mut parameters = vec![("query", query.to_owned())];
        parameters.extend(at.map(|at| ("time", at.to_string())));
        self.send_query("/api/v1/query", parameters).await
    }

    /// Evaluates `query` at each step of `range`.
    ///
    /// # Errors
    /// Same as [`Self::query_instant`].
    pub async fn query_range(&self, query: &str, range: QueryRange) -> PortResult<Vec<Series>> {
        let QueryRange {
            first,
            last,
            step_ms,
        } = range;
        let parameters = vec![
            ("query", query.to_owned()),
            ("start", first.to_string()),
            ("end", last.to_string()),
            ("step", Timestamp(step_ms).to_string()),
            // Limits the lookback, because the previous step has already returned older samples.
            // Servers that ignore this parameter repeat a sample for five minutes.
            ("lookback_delta", Timestamp(step_ms * 3 / 2).to_string()),
        ];
        self.send_query("/api/v1/query_range", parameters).await
    }

    /// Seconds since the newest sample of any target; `None` when no target has had one in the last
    /// minutes.
    ///
    /// # Errors
    /// Same as [`Self::query_instant`].
    pub async fn newest_sample_age_s(&self) -> PortResult<Option<f64>> {
        let answer = self
            .query_instant("time() - max(timestamp(up))", None)
            .await?;
        Ok(answer
            .first()
            .and_then(|series| series.points.first())
            .map(|(_, age_s)| *age_s))
    }

    /// Sends a request, and repeats it without the optional parameters if the server refuses it.
    async fn send(&self, path: &str, mut parameters: Vec<(&str, String)>) -> PortResult<Reply> {
        if !self.refuses_optional_parameters.load(Ordering::Relaxed) {
            let reply = self.transport.get(path, &parameters).await?;
            if reply.status != 400 {
                return Ok(reply);
            }
        }
        parameters.retain(|(name, _)| !OPTIONAL_PARAMETERS.contains(name));
        let reply = self.transport.get(path, &parameters).await?;
        if reply.status == 200 {
            self.refuses_optional_parameters
                .store(true, Ordering::Relaxed);
        }
        Ok(reply)
    }

    async fn send_query(
        &self,
        path: &str,
        mut parameters: Vec<(&str, String)>,
    ) -> PortResult<Vec<Series>> {
        // Requests one series more than the maximum, so that a truncated result can be detected.
        parameters.push(("limit", (SERIES_MAX + 1).to_string()));
        // Without this, VictoriaMetrics holds back the points of the last 30 seconds.
        parameters.push(("latency_offset", "1s".to_owned()));
        let begun = Instant::now();
        let answer = self
            .send(path, parameters)
            .await
            .and_then(|reply| series_from_reply(&reply, self.needs_whole_answers));
        let outcome = match &answer {
            Ok(_) => "answered",
            Err(PortError::Timeout { .. }) => "timed_out",
            Err(PortError::Refused { .. }) => "refused",
            Err(_) => "unavailable",
        };
        metrics::counter!("picket_prometheus_queries_total", "outcome" => outcome).increment(1);
        metrics::histogram!("picket_prometheus_query_seconds")
            .record(begun.elapsed().as_secs_f64());
        answer
    }
}
