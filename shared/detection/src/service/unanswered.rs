//! Counts the failures that only an ingress proxy sees of a workload that measures its own requests.

use super::ServiceState;
use crate::harm::Answer;
use crate::intake::counter::CounterIncrement;
use crate::intake::measure::{CallMetric, has_status};
use picket_core::signal::MetricPoint;
use picket_core::time::Timestamp;

/// A proxy gives these answers itself if it cannot reach a backend.
const GATEWAY_ERRORS: [&str; 3] = ["502", "503", "504"];
/// Traefik and nginx record this if the client has left before the answer.
const ABANDONED: [&str; 1] = ["499"];
/// Users also leave a page that loads well.
const ABANDONED_MIN: f64 = 3.0;
/// For this long after a backend has reported failures, those at its ingress may be the same ones.
const SAME_FAILURES_MS: i64 = 120_000;

/// When failed requests were last reported.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailureReports {
    /// By the metrics or spans of the workload, or of one that shares its Service.
    pub own_at: Option<Timestamp>,
    /// By a proxy: the newest report, and the one before.
    proxied_at: [Option<Timestamp>; 2],
    /// The newest report of a proxy.
    newest: ProxyReport,
}

/// The requests of one report so far. Its points come in the order of their status.
#[derive(Copy, Clone, Debug, Default)]
struct ProxyReport {
    at: Timestamp,
    answered: f64,
    abandoned: f64,
}

impl FailureReports {
    fn report_at(&mut self, at: Timestamp) -> &mut ProxyReport {
        if self.newest.at != at {
            self.newest = ProxyReport {
                at,
                ..ProxyReport::default()
            };
        }
        &mut self.newest
    }

    /// Notes a proxy's report of failures. Returns true if an earlier one had some too, so that the
    /// backend has had the time to report them.
    fn repeat_at_proxy(&mut self, at: Timestamp) -> bool {
        if Some(at) > self.proxied_at[0] {
            self.proxied_at = [Some(at), self.proxied_at[0]];
        }
        is_recent(self.proxied_at[1], at)
    }
}

fn is_recent(report: Option<Timestamp>, now: Timestamp) -> bool {
    report.is_some_and(|at| now.since_ms(at) <= SAME_FAILURES_MS)
}

impl ServiceState {
    /// `step` is what a proxy has counted since its last report.
    pub(super) fn count_unanswered(
        &mut self,
        point: &MetricPoint,
        calls: &CallMetric<'_>,
        step: &CounterIncrement,
    ) {
        let at = point.at;
        if step.count <= 0.0 {
            return;
        }
        let report = self.failures.report_at(at);
        let is_unanswered = if has_status(&point.attributes, &ABANDONED) {
            // Clients leave long polls all the time, but most other requests get their answer then.
            report.abandoned += step.count;
            report.abandoned >= ABANDONED_MIN && report.abandoned > report.answered
        } else {
            report.answered += step.count;
            calls.failed
                && (self.failures.repeat_at_proxy(at)
                    || has_status(&point.attributes, &GATEWAY_ERRORS))
                && !is_recent(self.failures.own_at, at)
        };
        if is_unanswered {
            self.served
                .add_increment(at, "", step, calls.to_ms, Answer::Failed);
        }
    }
}
