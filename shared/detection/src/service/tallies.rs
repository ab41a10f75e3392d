//! Counts requests by pod and calls by callee, so that they can be compared.

use super::{OBJECTS_PER_SERVICE_MAX, POD_EXPIRY_MS};
use crate::attribution::directory::pod_template_hash;
use picket_core::clues::{PodRequests, RequestCounts};
use picket_core::signal::Resource;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// The number of pods that are compared. The service's totals count all.
const PODS_MAX: usize = 1_000;
/// The recent calls are those of the current period and of the one before.
const PERIOD_MS: i64 = 15_000;
/// How long the last spans, and the last report of a metric, describe the present.
const SPANS_VALID_MS: i64 = 30_000;
const METRICS_VALID_MS: i64 = 100_000;
/// This many requests show how a pod began.
const FIRST_REQUESTS: f64 = 15.0;
/// The same for a metric, whose next report may be about a much later time.
const FIRST_COUNTED_REQUESTS: f64 = 5.0;
/// The usual latency is the lowest mean of a period. It creeps up, to follow a lasting change.
const USUAL_GROWTH_PER_PERIOD: f64 = 1.002;

#[derive(Copy, Clone, Debug, Default)]
struct Periods {
    began: Timestamp,
    last_at: Timestamp,
    current: RequestCounts,
    before: RequestCounts,
}

impl Periods {
    /// Returns the calls of the period that has ended, if one has.
    fn add(&mut self, at: Timestamp, calls: RequestCounts, valid_ms: i64) -> Option<RequestCounts> {
        let has_ended = at.since_ms(self.began) >= PERIOD_MS;
        let ended = has_ended.then(|| std::mem::take(&mut self.current));
        if let Some(ended) = ended {
            let is_recent = at.since_ms(self.last_at) <= valid_ms;
            self.before = if is_recent { ended } else { Default::default() };
            self.began = at;
        }
        (self.current, self.last_at) = (self.current + calls, at.max(self.last_at));
        ended
    }

    fn recent(&self, now: Timestamp, valid_ms: i64) -> Option<RequestCounts> {
        (now.since_ms(self.last_at) <= valid_ms).then(|| self.current + self.before)
    }
}

/// The same calls as spans and as metrics show them.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct Tally {
    spans: Periods,
    metrics: Periods,
}

/// Some calls, as a span or a metric reports them.
#[derive(Copy, Clone, Debug)]
pub(super) struct Report {
    pub at: Timestamp,
    pub calls: RequestCounts,
    pub is_span: bool,
}

impl Tally {
    fn add(&mut self, report: Report) -> Option<RequestCounts> {
        match report.is_span {
            true => self.spans.add(report.at, report.calls, SPANS_VALID_MS),
            false => self.metrics.add(report.at, report.calls, METRICS_VALID_MS),
        }
    }

    /// Spans come sooner, so they count unless they are a small sample.
    fn recent(&self, now: Timestamp) -> RequestCounts {
        let counted = self
            .metrics
            .recent(now, METRICS_VALID_MS)
            .unwrap_or_default();
        let traced = self.spans.recent(now, SPANS_VALID_MS);
        let is_enough = |traced: &RequestCounts| traced.all >= (counted.all / 20.0).min(10.0);
        traced.filter(is_enough).unwrap_or(counted)
    }

    fn last_at(&self) -> Timestamp {
        self.spans.last_at.max(self.metrics.last_at)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tallies {
    /// Boxed, because a map reserves room for eleven entries.
    pods: BTreeMap<String, Box<(PodRequests, Tally)>>,
    callees: BTreeMap<String, Box<Tally>>,
    pub usual_ms: Option<f64>,
}

impl Tallies {
    /// Records requests only as a pod's first ones. Returns the pod's tally.
    pub fn add_first_report(&mut self, sender: &Resource, report: Report) -> Option<&mut Tally> {
        let name = sender.pod.as_ref()?;
        if !self.pods.contains_key(name) && self.pods.len() < PODS_MAX {
            let pod = PodRequests {
                node: sender.node.clone(),
                template: pod_template_hash(sender).map(str::to_owned),
                first_at: report.at,
                ..PodRequests::default()
            };
            (self.pods).insert(name.clone(), Box::new((pod, Tally::default())));
        }
        let (pod, tally) = self.pods.get_mut(name)?.as_mut();
        if !tally.recent(report.at).has_few_failures() {
            pod.failed_at = Some(report.at);
        }
        // One report has a point for each status, and all of them count.
        let enough = if report.is_span {
            FIRST_REQUESTS
        } else {
            FIRST_COUNTED_REQUESTS
        };
        if pod.first.all < enough || (!report.is_span && report.at == pod.first_at) {
            pod.first = pod.first + report.calls;
        }
        Some(tally)
    }

    pub fn add_served(&mut self, sender: &Resource, report: Report) {
        let tally = self.add_first_report(sender, report);
        if let Some(ended) = tally
            .and_then(|tally| tally.add(report))
            .filter(|c| c.all >= 5.0 && c.failed == 0.0 && c.total_ms > 0.0)
        {
            let usual = self
                .usual_ms
                .map_or(f64::MAX, |ms| ms * USUAL_GROWTH_PER_PERIOD);
            self.usual_ms = Some(usual.min(ended.mean_ms()));
        }
    }

    pub fn add_sent(&mut self, callee: &str, report: Report) {
        let room = super::requests::room_for(report.calls.failed > 0.0, OBJECTS_PER_SERVICE_MAX);
        if !self.callees.contains_key(callee) && self.callees.len() < room {
            self.callees.insert(callee.to_owned(), Box::default());
        }
        if let Some(tally) = self.callees.get_mut(callee) {
            tally.add(report);
        }
    }

    pub fn forget_old(&mut self, now: Timestamp) {
        let is_recent = |tally: &Tally| now.since_ms(tally.last_at()) < POD_EXPIRY_MS;
        // Pods that have ended make room for those of the next rollout.
        let kept_ms = if self.pods.len() < PODS_MAX {
            POD_EXPIRY_MS
        } else {
            METRICS_VALID_MS
        };
        self.pods
            .retain(|_, pod| now.since_ms(pod.1.last_at().max(pod.0.first_at)) < kept_ms);
        self.callees.retain(|_, tally| is_recent(tally));
    }

    pub fn pods(&self, now: Timestamp) -> impl Iterator<Item = PodRequests> {
        self.pods.iter().map(move |(name, pod)| PodRequests {
            name: name.clone(),
            recent: pod.1.recent(now),
            ..pod.0.clone()
        })
    }

    pub fn callees(&self, now: Timestamp) -> impl Iterator<Item = (&String, RequestCounts)> {
        (self.callees.iter()).map(move |(callee, tally)| (callee, tally.recent(now)))
    }
}
