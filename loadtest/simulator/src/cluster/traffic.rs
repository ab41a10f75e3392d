//! Simulates load and queueing. Requests follow the call graph, and the latency and errors of
//! called services affect their callers.

use super::SimCluster;
use super::service::{DEFAULT_ERROR_MESSAGE, ServiceEffect, Traffic};
use crate::cluster::pod::PodFaultEffects;
use crate::topology::ApplicationKind;
use picket_core::time::Timestamp;
use rand::RngExt as _;
use std::collections::BTreeMap;

/// Timeout of a call, after which the caller counts it as failed.
const CALL_TIMEOUT_S: f64 = 2.0;
/// Size of a request and its response in network flows.
const BYTES_PER_CALL: f64 = 6_400.0;
/// Time to add a message to a queue, in seconds.
const ENQUEUE_LATENCY_S: f64 = 0.002;
/// The placeholder status code for a call that got no response.
pub(crate) const NO_RESPONSE_STATUS: u16 = 0;
/// Share of the connection pool that is used at normal load.
const USUAL_POOL_SHARE: f64 = 0.22;

/// Returns the factor by which queueing increases the latency. It rises steeply as the utilisation
/// approaches 1.
fn queueing_factor(utilisation: f64) -> f64 {
    let load = utilisation.clamp(0.0, 0.985);
    1.0 + 0.5 * load.powi(4) / (1.0 - load)
}

/// Returns the share of requests that an overloaded pod rejects.
fn rejected_share(utilisation: f64) -> f64 {
    let early = ((utilisation - 0.92) * 0.6).clamp(0.0, 0.05);
    if utilisation > 1.0 {
        (1.0 - 1.0 / utilisation).max(early)
    } else {
        early
    }
}

impl SimCluster {
    /// Computes the traffic of a healthy cluster without noise. The capacity and the normal values
    /// are derived from it.
    pub(super) fn compute_nominal_traffic(&mut self) {
        let mut rates: Vec<f64> = self.services.iter().map(|s| s.spec.ingress_rps).collect();
        for at in 0..self.services.len() {
            for call in self.services[at].spec.calls.clone() {
                if let Some(callee) = self.service_index(call.to) {
                    rates[callee] += rates[at] * call.per_request;
                }
            }
        }
        for at in (0..self.services.len()).rev() {
            let spec = self.services[at].spec.clone();
            let own = spec.base_latency_ms / 1000.0 * queueing_factor(spec.usual_utilisation);
            let called: f64 = spec
                .calls
                .iter()
                .filter_map(|call| {
                    Some(
                        call.per_request.min(1.0)
                            * self.services[self.service_index(call.to)?]
                                .nominal
                                .latency_s,
                    )
                })
                .sum();
            self.services[at].nominal = Traffic {
                rate: rates[at],
                latency_s: own + called,
                error_ratio: 0.001,
                utilisation: spec.usual_utilisation,
            };
        }
    }

    /// Simulates one second of load.
    pub(super) fn run_traffic(&mut self) {
        let rates = self.request_rates();
        for at in (0..self.services.len()).rev() {
            self.serve_requests(at, rates[at]);
        }
        for service in &mut self.services {
            service.link = std::mem::replace(&mut service.effect, ServiceEffect::NONE).calls;
            for pod in &mut service.pods {
                pod.effect = PodFaultEffects::NONE;
                pod.cpu_s += pod.cpu;
            }
        }
    }

    /// Returns the load at this time of day as a share of the mean.
    pub(crate) fn load_at(&self, at: Timestamp) -> f64 {
        let phase = at.since_ms(self.started_at) as f64 / 1000.0 / self.parameters.day_s;
        1.0 + self.parameters.daily_swing * (std::f64::consts::TAU * phase).sin()
    }

    /// Returns the requests per second that each service receives.
    fn request_rates(&mut self) -> Vec<f64> {
        let day = self.load_at(self.now);
        let noise = self.parameters.rate_noise;
        let mut rates = vec![0.0; self.services.len()];
        for at in 0..self.services.len() {
            let jitter: f64 = self.streams.traffic.random_range(-1.0..1.0);
            let service = &mut self.services[at];
            // Add an autoregressive drift to the white noise, because real load changes gradually.
            service.drift = 0.95 * service.drift + 0.3 * noise * jitter;
            let white: f64 = self.streams.traffic.random_range(-1.0..1.0);
            let effect = &service.effect;
            let ingress = service.spec.ingress_rps * day * effect.load_factor + effect.extra_rps;
            rates[at] += ingress * (1.0 + service.drift + noise * white).max(0.0);
            let alive = if service.is_cut_off() || service.ready_pod_count() == 0 {
                0.0
            } else {
                1.0
            };
            let rate = rates[at] * alive * (1.0 - 0.5 * service.traffic.error_ratio);
            for call in self.services[at].spec.calls.clone() {
                if let Some(callee) = self.service_index(call.to) {
                    rates[callee] += rate * call.per_request;
                }
            }
        }
        rates
    }

    fn serve_requests(&mut self, at: usize, rate: f64) {
        let capacity = self.services[at].pod_capacity_rps();
        let reports_unanswered = self.parameters.emitter.is_some();
        let mut unanswered = BTreeMap::new();
        let calls: Vec<(usize, f64, f64, f64, f64)> = self.services[at]
            .spec
            .calls
            .iter()
            .filter_map(|call| {
                let callee = self.service_index(call.to)?;
                let there = &self.services[callee].traffic;
                let (extra_s, lost) = self.services[at]
                    .effect
                    .calls
                    .get(&callee)
                    .copied()
                    .unwrap_or((0.0, 0.0));
                let cut = self.services[callee].is_cut_off()
                    || self.services[callee].ready_pod_count() == 0;
                let failed = if cut {
                    1.0
                } else {
                    1.0 - (1.0 - there.error_ratio) * (1.0 - lost)
                };
                let late = there.latency_s + extra_s;
                let failed = if late > CALL_TIMEOUT_S {
                    failed.max(0.5)
                } else {
                    failed
                };
                if self.services[callee].spec.program == ApplicationKind::Celery {
                    // A queue accepts every message immediately.
                    return Some((callee, call.per_request, 0.0, ENQUEUE_LATENCY_S, 0.0));
                }
                unanswered.insert(callee, if cut { 1.0 } else { failed - there.error_ratio });
                Some((
                    callee,
                    call.per_request,
                    call.passes_errors,
                    late.clamp(0.0005, CALL_TIMEOUT_S),
                    failed,
                ))
            })
            .collect();
        let noise = self.parameters.rate_noise;
        let (cut, ready) = (
            self.services[at].is_cut_off(),
            self.services[at].ready_pod_count(),
        );
        let rate = if cut { 0.0 } else { rate };
        let pod_rate = if ready == 0 { 0.0 } else { rate / ready as f64 };
        let utilisation = pod_rate / capacity;
        let (mut latency_sum, mut error_sum) = (0.0, 0.0);
        let service = &mut self.services[at];
        let nominal_pod_rate = (service.nominal.rate / f64::from(service.spec.replicas)).max(0.01);
        for pod in &mut service.pods {
            let wobble: f64 = self.streams.traffic.random_range(-1.0..1.0);
            let wobble2: f64 = self.streams.traffic.random_range(-1.0..1.0);
            let effect = pod.effect;
            pod.step_memory(&service.spec, wobble2);
            if !pod.is_ready() {
                pod.cpu = service.spec.full_load_cores
                    * if pod.waiting_reason().is_none() {
                        0.3
                    } else {
                        0.0
                    };
                pod.connections = 0.0;
                continue;
            }
            let squeezed = memory_pressure_slowdown(pod.memory_bytes / pod.memory_limit_bytes);
            let own = service.spec.base_latency_ms / 1000.0
                * queueing_factor(utilisation)
                * effect.latency_factor
                * squeezed
                * (1.0 + noise * wobble);
            let called: f64 = calls
                .iter()
                .map(|(_, per_request, _, late, _)| per_request.min(1.0) * late)
                .sum();
            let latency = own + called;
            let kept = calls.iter().fold(
                (1.0 - rejected_share(utilisation)) * (1.0 - effect.errors),
                |kept, (_, per_request, passes, _, failed)| {
                    kept * (1.0 - per_request.min(1.0) * passes * failed)
                },
            );
            let errors = (1.0 - kept).clamp(0.0, 1.0);
            let code = if effect.pool_exhausted || utilisation > 0.95 {
                503
            } else {
                500
            };
            pod.requests += pod_rate;
            pod.server
                .entry(200)
                .or_default()
                .observe(pod_rate * (1.0 - errors), latency);
            pod.server
                .entry(code)
                .or_default()
                .observe(pod_rate * errors, latency * 0.8);
            for (callee, per_request, _, late, failed) in &calls {
                let silent = if reports_unanswered {
                    unanswered.get(callee).copied().unwrap_or(0.0).min(*failed)
                } else {
                    0.0
                };
                pod.client
                    .entry((*callee, 200))
                    .or_default()
                    .observe(pod_rate * per_request * (1.0 - failed), *late);
                pod.client
                    .entry((*callee, 503))
                    .or_default()
                    .observe(pod_rate * per_request * (failed - silent), *late);
                if silent > 0.0 {
                    pod.client
                        .entry((*callee, NO_RESPONSE_STATUS))
                        .or_default()
                        .observe(pod_rate * per_request * silent, *late);
                }
                *service.flow_bytes.entry(*callee).or_default() += pod_rate
                    * per_request
                    * (1.0 - failed)
                    * BYTES_PER_CALL
                    * (1.0 + noise * wobble);
            }
            // Near the memory limit, garbage collection increases both CPU usage and latency.
            let load = (0.05 + 0.9 * utilisation.min(1.08)) * effect.cpu_factor * squeezed.sqrt();
            pod.cpu = service.spec.full_load_cores * load * (1.0 + noise * wobble2);
            let in_flight = USUAL_POOL_SHARE * (pod_rate * latency)
                / (nominal_pod_rate * service.nominal.latency_s);
            let share = if effect.pool_exhausted {
                1.0
            } else {
                in_flight.min(1.0)
            };
            pod.connections = (f64::from(service.spec.pool_max) * share).round();
            latency_sum += latency;
            error_sum += errors;
        }
        service.traffic = if ready == 0 || cut {
            Traffic {
                rate,
                latency_s: 0.0,
                error_ratio: if service.desired_replicas() == 0 {
                    0.0
                } else {
                    1.0
                },
                utilisation: 0.0,
            }
        } else {
            Traffic {
                rate,
                latency_s: latency_sum / ready as f64,
                error_ratio: error_sum / ready as f64,
                utilisation,
            }
        };
        service.failed_requests += service.traffic.rate * service.traffic.error_ratio;
        if utilisation > 0.95 && service.error_message == DEFAULT_ERROR_MESSAGE {
            service.error_message = "queue is full, request shed";
        }
    }
}

/// Returns the factor by which a nearly full heap slows down a process.
fn memory_pressure_slowdown(share_of_limit: f64) -> f64 {
    1.0 + 8.0 * (share_of_limit - 0.88).clamp(0.0, 0.12)
}
