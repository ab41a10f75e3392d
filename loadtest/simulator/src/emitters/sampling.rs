//! Samples requests as pairs of client and server spans for each call between services.

use super::points::unix_nanos;
use crate::cluster::SimCluster;
use crate::cluster::histogram::LOG_LATENCY_STD_DEV;
use crate::topology::ApplicationKind;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use std::collections::BTreeMap;

/// Maximum depth of calls in a trace. The topology is not deeper.
const CALL_DEPTH_MAX: usize = 6;

/// Services with at most this many requests per second keep the SDK's default and trace them all.
const UNSAMPLED_RPS_MAX: f64 = 15.0;

/// Spans by the index of the service and of its pod.
pub(super) type SpansByPod = BTreeMap<(usize, usize), Vec<SampledSpan>>;

/// A span before it is converted to the format of an SDK.
pub(super) struct SampledSpan {
    pub trace_id: Vec<u8>,
    pub span_id: Vec<u8>,
    pub parent_span_id: Vec<u8>,
    pub start_ns: u64,
    pub end_ns: u64,
    pub failed: bool,
    /// For a call: the index of the called service, and whether it responded. `None` for a received
    /// request.
    pub called: Option<(usize, bool)>,
}

struct TracedRequest<'a> {
    trace: &'a [u8],
    parent: Vec<u8>,
    start_ns: u64,
    depth: usize,
}

impl SimCluster {
    /// Traces a sample of the requests since `since` through all services.
    pub(super) fn sample_traces(&mut self, since: Timestamp, traces_max: usize) -> SpansByPod {
        let mut sampled = SpansByPod::new();
        let entries: Vec<usize> = (0..self.services.len())
            .filter(|at| {
                self.services[*at].spec.ingress_rps > 0.0 && self.services[*at].traffic.rate > 0.0
            })
            .filter(|at| self.services[*at].spec.program != ApplicationKind::Silent)
            .collect();
        let total: f64 = entries
            .iter()
            .map(|at| self.services[*at].traffic.rate)
            .sum();
        for turn in 0..traces_max.min(entries.len() * 4) {
            // Pick the entry service round-robin on even turns, and at random, weighted by load, on
            // odd turns.
            let at = if turn % 2 == 0 {
                entries[(turn / 2 + (self.now.0 / 5000).unsigned_abs() as usize) % entries.len()]
            } else {
                self.pick_weighted_by_rate(&entries, total)
            };
            self.start_trace(at, since, &mut sampled);
        }
        sampled
    }

    /// Adds the other requests since `since` of the small services that only users call.
    pub(super) fn trace_small_services(&mut self, since: Timestamp, sampled: &mut SpansByPod) {
        for at in 0..self.services.len() {
            let service = &self.services[at];
            let ingress_rps = service.spec.ingress_rps;
            if ingress_rps > UNSAMPLED_RPS_MAX || service.nominal.rate > ingress_rps {
                continue;
            }
            let requests = service.traffic.rate * self.now.since_ms(since) as f64 / 1000.0;
            let spans = sampled
                .range((at, 0)..(at + 1, 0))
                .flat_map(|(_, spans)| spans);
            let traced = spans.filter(|span| span.called.is_none()).count();
            for _ in traced..requests.round() as usize {
                self.start_trace(at, since, sampled);
            }
        }
    }

    fn start_trace(&mut self, at: usize, since: Timestamp, sampled: &mut SpansByPod) {
        let trace: Vec<u8> = (0..16)
            .map(|_| self.streams.telemetry.random::<u8>())
            .collect();
        let span_ms = self.now.since_ms(since).max(1);
        let start = since.plus_ms(self.streams.telemetry.random_range(0..span_ms));
        let request = TracedRequest {
            trace: &trace,
            parent: Vec::new(),
            start_ns: unix_nanos(start),
            depth: 0,
        };
        self.trace_request(at, &request, sampled);
    }

    fn pick_weighted_by_rate(&mut self, entries: &[usize], total: f64) -> usize {
        let mut left = self.streams.telemetry.random_range(0.0..1.0) * total;
        for at in entries {
            left -= self.services[*at].traffic.rate;
            if left <= 0.0 {
                return *at;
            }
        }
        entries[entries.len() - 1]
    }

    /// Draws a latency around the mean. The noise of its logarithm is a sum of uniform numbers,
    /// which is close to a normal distribution.
    fn draw_latency_s(&mut self, mean_s: f64) -> f64 {
        let normal: f64 = (0..6)
            .map(|_| self.streams.telemetry.random_range(-0.5..0.5))
            .sum::<f64>()
            * std::f64::consts::SQRT_2;
        mean_s.max(0.0002)
            * (LOG_LATENCY_STD_DEV * normal - LOG_LATENCY_STD_DEV * LOG_LATENCY_STD_DEV / 2.0).exp()
    }

    /// Traces one request through a service. Returns its duration in nanoseconds and whether it
    /// failed.
    fn trace_request(
        &mut self,
        at: usize,
        request: &TracedRequest<'_>,
        sampled: &mut SpansByPod,
    ) -> Option<(u64, bool)> {
        let ready: Vec<usize> = (0..self.services[at].pods.len())
            .filter(|p| self.services[at].pods[*p].is_ready())
            .collect();
        if ready.is_empty() || self.services[at].is_cut_off() || request.depth > CALL_DEPTH_MAX {
            return None;
        }
        let pod = ready[self.streams.telemetry.random_range(0..ready.len())];
        let span_id: Vec<u8> = (0..8)
            .map(|_| self.streams.telemetry.random::<u8>())
            .collect();
        let calls = self.services[at].spec.calls.clone();
        let called_s: f64 = calls
            .iter()
            .filter_map(|call| {
                Some(
                    call.per_request.min(1.0)
                        * self.services[self.service_index(call.to)?]
                            .traffic
                            .latency_s,
                )
            })
            .sum();
        let own_s = (self.services[at].traffic.latency_s - called_s)
            .max(0.1 * self.services[at].spec.base_latency_ms / 1000.0);
        let own_ns = (self.draw_latency_s(own_s) * 1e9) as u64;
        let error_ratio = self.services[at].traffic.error_ratio;
        let failed = self.streams.telemetry.random_range(0.0..1.0) < error_ratio;
        let mut cursor = request.start_ns + own_ns / 2;
        for call in calls {
            let Some(callee) = self.service_index(call.to) else {
                continue;
            };
            if self.streams.telemetry.random_range(0.0..1.0) >= call.per_request {
                continue;
            }
            let client_id: Vec<u8> = (0..8)
                .map(|_| self.streams.telemetry.random::<u8>())
                .collect();
            let (late_s, lost) = self.services[at]
                .link
                .get(&callee)
                .copied()
                .unwrap_or((0.0, 0.0));
            let wire_ns = 400_000 + (late_s * 1e9) as u64;
            let lost = self.streams.telemetry.random_range(0.0..1.0) < lost;
            let inner = TracedRequest {
                trace: request.trace,
                parent: client_id.clone(),
                start_ns: cursor + wire_ns / 2,
                depth: request.depth + 1,
            };
            let answer = if lost {
                None
            } else {
                self.trace_request(callee, &inner, sampled)
            };
            let (took_ns, call_failed) = answer
                .map_or((wire_ns.max(50_000_000), true), |(ns, failed)| {
                    (ns + wire_ns, failed)
                });
            let client = SampledSpan {
                trace_id: request.trace.to_vec(),
                span_id: client_id,
                parent_span_id: span_id.clone(),
                start_ns: cursor,
                end_ns: cursor + took_ns,
                failed: call_failed,
                called: Some((callee, answer.is_some())),
            };
            sampled.entry((at, pod)).or_default().push(client);
            cursor += took_ns;
        }
        let end_ns = cursor + own_ns - own_ns / 2;
        let server = SampledSpan {
            trace_id: request.trace.to_vec(),
            span_id,
            parent_span_id: request.parent.clone(),
            start_ns: request.start_ns,
            end_ns,
            failed,
            called: None,
        };
        sampled.entry((at, pod)).or_default().push(server);
        Some((end_ns - request.start_ns, failed))
    }
}
