//! Records calls from metrics and from spans.

use super::calls::CallAggregator;
use super::pod::{CallCounter, RequestRate, sender_key};
use super::tallies::Report;
use super::{OBJECTS_PER_SERVICE_MAX, POD_EXPIRY_MS, SeriesKey, ServiceState};
use crate::detector::limits::Limit;
use crate::harm::Answer;
use crate::intake::counter::{CounterIncrement, has_buckets, total_of, without_buckets};
use crate::intake::exporters::TAKEOVERS_ATTRIBUTE;
use crate::intake::measure::{self, CallMetricSource, CallSide, SpanCall, refusal, span_call};
use crate::settings::DetectionSettings;
use picket_core::clues::RequestCounts;
use picket_core::keys::key_of;
use picket_core::request_metrics::SOURCE_ATTRIBUTE;
use picket_core::route::{is_probe, route_of};
use picket_core::signal::{MetricPoint, Resource, Span, SpanKind};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Call metrics appear with the first call. A service that sends only spans for this long is
/// assumed to have none.
const CALL_METRICS_WAIT_MS: i64 = 60_000;
/// A new counter is assumed to have been zero at the previous report of the same metric, if that
/// report is recent. A report always counts as recent for at least this long.
const PREVIOUS_REPORT_VALIDITY_MIN_MS: i64 = 30_000;
/// A pod has room for this many times as many counters as keep their buckets.
const COUNTERS_PER_HISTOGRAM: usize = 10;
/// A service with many callees forgets one that it has not called for this long.
const CALLEE_EXPIRY_MS: i64 = 3_600_000;

/// The status of a connection that became a WebSocket. It is counted when it closes, so its duration
/// is no latency.
const UPGRADED: [&str; 1] = ["101"];

/// An outage brings new series, so those of failures have as much room again.
pub(super) const fn room_for(is_failure: bool, limit: usize) -> usize {
    if is_failure { 2 * limit } else { limit }
}

/// Calls derived from spans.
#[derive(Clone, Debug, Default)]
pub(super) struct TracedCalls {
    since: Option<Timestamp>,
    pub served: CallAggregator,
    pub sent: BTreeMap<String, CallAggregator>,
}

impl TracedCalls {
    pub(super) const fn has_spans(&self) -> bool {
        self.since.is_some()
    }

    /// Returns true once the service has sent spans for long enough to conclude that it has no call
    /// metrics.
    pub(super) fn is_metrics_wait_over(&self, now: Timestamp) -> bool {
        self.since
            .is_some_and(|since| now.since_ms(since) >= CALL_METRICS_WAIT_MS)
    }
}

impl ServiceState {
    pub(super) fn observe_calls(
        &mut self,
        point: &MetricPoint,
        resource: &Resource,
        calls: &measure::CallMetric<'_>,
        settings: &DetectionSettings,
    ) {
        let (at, is_served) = (point.at, calls.side == CallSide::Served);
        let has_spans = self.traced.served.newest_span > Timestamp::default();
        let key = counter_key(point, resource);
        let to = match calls.peer.and_then(measure::Peer::callee_name) {
            None if !is_served => return,
            None => Some(&mut self.served),
            Some(peer) => calls_to(
                &mut self.sent,
                peer,
                room_for(calls.failed, self.series_max),
            ),
        };
        let Some(to) = to else {
            self.reached.insert(Limit::Series);
            return;
        };
        let is_ingress = calls.source == CallMetricSource::Ingress;
        let mut counted = to.accept_source(calls.source, at);
        if is_ingress && has_spans {
            to.forget_source(calls.source);
            counted = false;
        }
        if counted && has_buckets(&point.value) {
            to.buckets_at = Some(at);
        }
        // A dropped point may have contained requests, so reset the idle time.
        let Some(pod) = self.record_pod_report(resource, at) else {
            if is_served {
                self.requests.record_interruption(at);
            }
            return;
        };
        if !counted && !is_ingress {
            pod.counters.entry(key).and_modify(|one| one.rate = None);
            return;
        }
        let room = room_for(calls.failed, COUNTERS_PER_HISTOGRAM * settings.series_max);
        if pod.counters.len() >= room && !pod.counters.contains_key(&key) {
            self.reached.insert(Limit::Counters);
            if is_served {
                self.requests.record_interruption(at);
            }
            return;
        }
        let process = resource
            .attributes
            .value("service.instance.id")
            .unwrap_or_default();
        let scraped = point.attributes.value(SOURCE_ATTRIBUTE).unwrap_or_default();
        let takeovers = point.attributes.value(TAKEOVERS_ATTRIBUTE);
        let (cadence, last, before) = pod
            .reported
            .entry(key_of((&point.name, process, scraped, takeovers)))
            .or_insert((Default::default(), at, None));
        cadence.record_report(at);
        if at > *last {
            (*last, *before) = (at, Some(*last));
        }
        let sibling = before.filter(|before| {
            at.since_ms(*before) <= cadence.timeout_ms(PREVIOUS_REPORT_VALIDITY_MIN_MS)
        });
        let every_ms = cadence.usual_interval_ms();
        let keeps_buckets = pod.counters.len() < settings.series_max;
        let counter = pod.counters.entry(key).or_insert_with(|| CallCounter {
            // Requests can pass by a shared proxy, so it cannot show that a workload is idle.
            served: is_served && calls.source != CallMetricSource::Waypoint && !is_ingress,
            keeps_buckets,
            ..CallCounter::default()
        });
        counter.last_seen = at;
        let reduced = (!counter.keeps_buckets)
            .then(|| without_buckets(&point.value))
            .flatten();
        let value = reduced.as_ref().unwrap_or(&point.value);
        let (step, growth) = counter.processes.advance(at, value, sibling);
        let forwarded = step
            .as_ref()
            .filter(|_| is_ingress)
            .map_or(0.0, |step| step.count);
        if !counted {
            counter.rate = None;
            self.forwarded += forwarded;
            if let Some(step) = &step {
                self.count_unanswered(point, calls, step);
            }
            return;
        }
        let step = step.map(|step| {
            if !measure::has_status(&point.attributes, &UPGRADED) {
                return step;
            }
            CounterIncrement {
                count: step.count,
                dt_ms: step.dt_ms,
                ..CounterIncrement::default()
            }
        });
        // A probe is no work, but its report shows that the service has had no other request.
        let is_work = !is_served || !is_probe(&point.attributes);
        let served = step.as_ref().filter(|_| is_served).map(|step| step.count);
        let step = step.map(|step| match is_work {
            true => step,
            false => CounterIncrement {
                dt_ms: step.dt_ms,
                ..CounterIncrement::default()
            },
        });
        if let Some(step) = step.as_ref().filter(|_| is_served) {
            let rate = RequestRate {
                at,
                per_s: step.count / (step.dt_ms as f64 / 1_000.0),
                every_ms: step.dt_ms,
            };
            counter.rate = Some(rate);
            self.pending_rate_interval_ms = Some(
                self.pending_rate_interval_ms
                    .map_or(step.dt_ms, |every_ms| every_ms.min(step.dt_ms)),
            );
        }
        self.forwarded += forwarded;
        if let Some(count) = served {
            self.count_work((point, resource), calls.source, count, is_work);
        }
        self.reached.extend(reduced.map(|_| Limit::Buckets));
        if is_served {
            self.requests_every_ms = Some(every_ms)
                .filter(|every_ms| *every_ms > 0)
                .or(self.requests_every_ms);
            self.requests.record_counter_growth(growth, at);
        }
        let Some(step) = step else {
            // A new pod's first report shows how it began.
            if let Some(first) =
                total_of(at, &point.value).filter(|_| is_served && is_work && !is_ingress)
            {
                let total_ms = first.duration * calls.to_ms;
                let failed = calls.failed || refusal(&point.attributes).is_some();
                let report = metric_report(at, first.count, total_ms, failed);
                self.tallies.add_first_report(resource, report);
            }
            return;
        };
        if calls.source.is_less_accurate_than_spans() && self.traced.since.is_some() {
            return;
        }
        if is_served && calls.failed && step.count > 0.0 && !is_ingress {
            self.failures.own_at = Some(at);
        }
        let callee = calls.peer.and_then(measure::Peer::callee_name);
        let to = match callee {
            None => &mut self.served,
            Some(peer) => match self.sent.get_mut(peer) {
                Some(sent) => sent,
                None => return,
            },
        };
        let refused = (step.count > 0.0 && !calls.failed).then(|| refusal(&point.attributes));
        let refused = refused.flatten();
        let has_route = is_served && step.observed() > 0.0;
        let route = has_route.then(|| route_of(&point.attributes)).flatten();
        to.add_increment(
            at,
            &route.unwrap_or_default(),
            &step,
            calls.to_ms,
            Answer::of(calls.failed, refused.is_some()),
        );
        to.refused += refused.map_or(0.0, |_| step.count);
        let refused = refused.filter(|_| to.is_refusing);
        let total_ms = step.duration * calls.to_ms;
        let report = metric_report(at, step.count, total_ms, calls.failed || refused.is_some());
        // A proxy does not say which pod has answered.
        let all_pods = is_ingress.then(|| Resource {
            pod: Some(String::new()),
            ..Resource::default()
        });
        self.tally(
            all_pods.as_ref().unwrap_or(resource),
            callee,
            report,
            refused,
        );
    }

    /// Forgets a sender's counters, so that its next report begins them anew.
    pub fn forget_sender(&mut self, resource: &Resource) {
        self.pods.remove(sender_key(resource));
    }

    /// Counts calls for comparisons. `error` describes their failure.
    fn tally(
        &mut self,
        sender: &Resource,
        callee: Option<&str>,
        report: Report,
        error: Option<&str>,
    ) {
        match callee {
            None => self.tallies.add_served(sender, report),
            Some(callee) => self.tallies.add_sent(callee, report),
        }
        if let Some(error) = error {
            self.errors.record(error, report.at);
        }
    }

    /// Makes room where names come and go, such as addresses and paths with ids.
    pub(super) fn forget_silent_calls(&mut self, now: Timestamp) {
        let oldest = self.arrival.sender_time(now).plus_ms(-POD_EXPIRY_MS);
        for pod in self.pods.values_mut() {
            if pod.counters.len() >= self.series_max {
                pod.counters.retain(|_, one| one.last_seen >= oldest);
            }
        }
        if self.sent.len().max(self.traced.sent.len())
            < OBJECTS_PER_SERVICE_MAX.min(self.series_max)
        {
            return;
        }
        let is_silent = |_: &String, calls: &mut CallAggregator| {
            calls.is_silent_since(now.plus_ms(-CALLEE_EXPIRY_MS))
        };
        let silent =
            (self.sent.extract_if(.., is_silent)).chain(self.traced.sent.extract_if(.., is_silent));
        for peer in Vec::from_iter(silent.map(|(peer, _)| peer)) {
            if !self.sent.contains_key(&peer) && !self.traced.sent.contains_key(&peer) {
                for key in [SeriesKey::PeerLatency(&peer), SeriesKey::PeerErrors(&peer)] {
                    self.series.remove(&*key.name());
                    self.span_series.remove(&*key.name());
                }
            }
        }
    }

    /// Records a span. It may show a request that metrics do not count, as with gRPC and queues. No
    /// pause is recorded, because spans are sampled.
    pub fn observe_span(&mut self, span: &Span) {
        self.count_traced_work(span);
        if matches!(span.kind, SpanKind::Server | SpanKind::Consumer) {
            self.requests.record_interruption(span.end);
        }
        let Some(SpanCall {
            side,
            peer,
            failed,
            ms,
            ..
        }) = span_call(span)
        else {
            return;
        };
        self.traced.since.get_or_insert(span.end);
        if (side == CallSide::Served && is_probe(&span.attributes))
            || measure::has_status(&span.attributes, &UPGRADED)
        {
            return;
        }
        if failed && side == CallSide::Served {
            self.failures.own_at = Some(span.end);
        }
        if failed && side == CallSide::Served && has_successful_http_status(span) {
            self.served.add_failure_hidden_from_http();
        }
        let callee = peer.and_then(measure::Peer::callee_name);
        let calls = match (side, callee) {
            (CallSide::Served, _) => Some(&mut self.traced.served),
            (CallSide::Sent, None) => return,
            (CallSide::Sent, Some(peer)) => calls_to(
                &mut self.traced.sent,
                peer,
                room_for(failed, self.series_max),
            ),
        };
        let Some(calls) = calls else {
            self.reached.insert(Limit::Series);
            return;
        };
        calls.newest_span = calls.newest_span.max(span.end);
        let refused = refusal(&span.attributes).filter(|_| !failed);
        let has_route = side == CallSide::Served;
        let route = has_route.then(|| route_of(&span.attributes)).flatten();
        calls.add_single_call(
            span.end,
            &route.unwrap_or_default(),
            ms,
            Answer::of(failed, refused.is_some()),
        );
        calls.refused += refused.map_or(0.0, |_| 1.0);
        let refused = refused.filter(|_| calls.is_refusing);
        let report = Report {
            is_span: true,
            ..metric_report(span.end, 1.0, ms, failed || refused.is_some())
        };
        let message = failed
            .then(|| span.attributes.value(Span::ERROR_ATTRIBUTE))
            .flatten();
        self.tally(&span.resource, callee, report, message.or(refused));
        if let Some(message) = message.filter(|_| side == CallSide::Served) {
            self.count_failed_connection(message, span.start, report);
        }
    }

    /// Many database clients trace queries but no connections, so their calls just stop when the
    /// server does. A request that names the callee in its error then stands for the call.
    fn count_failed_connection(&mut self, error: &str, began: Timestamp, request: Report) {
        let is_named = |callee: &str| {
            let is_of_host = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
            error.contains("onnect") && error.split(|c| !is_of_host(c)).any(|word| word == callee)
        };
        let mut sent = self.traced.sent.iter_mut();
        let silent = sent.find(|(callee, calls)| calls.newest_span < began && is_named(callee));
        if let Some((callee, calls)) = silent {
            calls.add_single_call(request.at, "", request.calls.total_ms, Answer::Failed);
            self.tallies.add_sent(callee, request);
        }
    }

    /// Returns the sum of the latest request rates of all pods that still report, per second.
    pub(super) fn request_rate(&self, now: Timestamp, settings: &DetectionSettings) -> Option<f64> {
        let (stale_ms, stamped) = (settings.stale_after_ms(), self.arrival.sender_time(now));
        let is_fresh =
            |rate: &&RequestRate| stamped.since_ms(rate.at) <= stale_ms.max(rate.every_ms * 5 / 2);
        self.live_pods(settings)
            .flat_map(|pod| pod.counters.values().flat_map(|one| &one.rate))
            .filter(is_fresh)
            .map(|rate| rate.per_s)
            .reduce(|a, b| a + b)
    }
}

fn calls_to<'a>(
    all: &'a mut BTreeMap<String, CallAggregator>,
    peer: &str,
    room: usize,
) -> Option<&'a mut CallAggregator> {
    if !all.contains_key(peer) && all.len() < room {
        all.insert(peer.to_owned(), CallAggregator::default());
    }
    all.get_mut(peer)
}

fn metric_report(at: Timestamp, all: f64, total_ms: f64, failed: bool) -> Report {
    let failed = if failed { all } else { 0.0 };
    Report {
        at,
        calls: RequestCounts {
            all,
            failed,
            total_ms,
        },
        is_span: false,
    }
}

fn has_successful_http_status(span: &Span) -> bool {
    ["http.response.status_code", "http.status_code"]
        .into_iter()
        .filter_map(|key| span.attributes.value(key))
        .any(|code| code.starts_with('2'))
}

/// Identifies a counter within a pod by metric, attributes and process.
fn counter_key(point: &MetricPoint, resource: &Resource) -> u64 {
    let process = resource
        .attributes
        .value("service.instance.id")
        .filter(|id| *id != sender_key(resource));
    key_of((&point.name, point.attributes.packed(), process))
}
