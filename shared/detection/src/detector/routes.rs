//! Notices when the route to a backend leads nowhere. The proxy then answers 404 by itself, and the
//! backend's requests just end. They also end when users leave or a route moves, so both must show.

use super::Detector;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cluster_problem::UNREACHED_PODS_SERIES;
use picket_core::ids::ServiceId;
use picket_core::request_metrics::PROXY_ATTRIBUTES;
use picket_core::signal::{MetricPoint, MetricValue, Resource};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

const MEMORY_MS: i64 = 10 * 60_000;
/// The usual rates are those of this time before a backend's last request.
const USUAL_MS: i64 = 5 * 60_000;
/// The refusals must begin as the requests end. Later ones have another cause.
const SAME_TIME_MS: i64 = 3 * 60_000;
/// By chance, a steady stream lacks this many requests less than once in 100,000 times.
const MISSING_MIN: f64 = 12.0;
/// Some clients give up, and the last report of the backend has taken a part of the refusals.
const REFUSED_SHARE_MIN: f64 = 0.5;
const DIRECT_SCORE: f64 = 10.0;

/// The reports that have counted something, oldest first.
#[derive(Clone, Debug, Default)]
struct Counts(VecDeque<(Timestamp, f64)>);

impl Counts {
    fn add(&mut self, at: Timestamp, count: f64) {
        match self.0.back_mut() {
            Some((last, sum)) if *last >= at => *sum += count,
            _ if count > 0.0 => self.0.push_back((at, count)),
            _ => {}
        }
        while self
            .0
            .pop_front_if(|(then, _)| at.since_ms(*then) > MEMORY_MS)
            .is_some()
        {}
    }

    fn last_at(&self) -> Option<Timestamp> {
        self.0.back().map(|(at, _)| *at)
    }

    fn between(&self, from: Timestamp, until: Timestamp) -> f64 {
        let within = self.0.iter().filter(|(at, _)| from < *at && *at <= until);
        within.map(|(_, count)| count).sum()
    }
}

#[derive(Clone, Debug, Default)]
struct Backend {
    requests: Counts,
    lost_at: Option<Timestamp>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Proxy {
    /// The last report of each pod's counter.
    totals: BTreeMap<String, (Timestamp, f64)>,
    reported_at: Timestamp,
    not_found: Counts,
    backends: BTreeMap<ServiceId, Backend>,
}

impl Backend {
    /// Returns the time of its last request, if the proxy has refused the later ones.
    fn loss(&self, not_found: &Counts, now: Timestamp) -> Option<Timestamp> {
        let last = self.requests.last_at()?;
        let silent_ms = Some(now.since_ms(last)).filter(|ms| *ms <= SAME_TIME_MS)?;
        let (from, scale) = (last.plus_ms(-USUAL_MS), silent_ms as f64 / USUAL_MS as f64);
        let missing = self.requests.between(from, last) * scale;
        let refused = not_found.between(last, now) - not_found.between(from, last) * scale;
        (missing >= MISSING_MIN && refused >= REFUSED_SHARE_MIN * missing).then_some(last)
    }
}

impl Detector {
    pub(super) fn observe_not_found(&mut self, point: &MetricPoint) {
        let (Ok(id), MetricValue::Gauge { value }, Some(pod)) = (
            self.resolve_workload(&point.resource),
            &point.value,
            &point.resource.pod,
        ) else {
            return;
        };
        if !value.is_finite() || !self.is_registered_workload(&id) {
            return;
        }
        let proxy = self.proxies.entry(id).or_default();
        // What the first pods had counted before Picket looked is of unknown age.
        let start = if proxy.backends.is_empty() {
            *value
        } else {
            0.0
        };
        let (at, total) = proxy
            .totals
            .entry(pod.clone())
            .or_insert((Timestamp(0), start));
        if point.at > *at {
            let has_restarted = value < total;
            proxy.not_found.add(
                point.at,
                if has_restarted {
                    *value
                } else {
                    value - *total
                },
            );
            *at = point.at;
            *total = *value;
            proxy.reported_at = proxy.reported_at.max(point.at);
        }
    }

    /// `point` has counted `count` requests that a proxy has sent to the service at `position`.
    pub(super) fn observe_forwarded(&mut self, position: usize, point: &MetricPoint, count: f64) {
        let [namespace, pod] = PROXY_ATTRIBUTES.map(|key| point.resource.attributes.value(key));
        let id = self.services.id_at(position);
        let sender = Resource {
            service: ServiceId::new(id.cluster.clone(), namespace.unwrap_or_default(), ""),
            pod: pod.map(str::to_owned),
            ..Resource::default()
        };
        if let Ok(proxy) = self.directory.resolve(&sender)
            && let Some(proxy) = self.proxies.get_mut(&proxy)
        {
            let backend = proxy.backends.entry(id.clone()).or_default();
            backend.requests.add(point.at, count);
            backend.lost_at = None;
        }
    }

    /// Returns an anomaly for each backend without a route, and one for the proxy if it is at fault.
    pub(super) fn lost_routes(&mut self, now: Timestamp) -> Vec<Anomaly> {
        let services = &self.services;
        let pods = |id: &ServiceId| {
            services
                .get(id)?
                .listed_pods(now)
                .filter(|pods| pods.desired > 0)
        };
        let is_recent = |at: Timestamp| now.since_ms(at) <= MEMORY_MS;
        self.proxies.retain(|_, proxy| is_recent(proxy.reported_at));
        let mut found = Vec::new();
        for (proxy_id, proxy) in &mut self.proxies {
            proxy.totals.retain(|_, (at, _)| is_recent(*at));
            let goes_on = proxy.not_found.last_at().is_some_and(is_recent);
            proxy.backends.retain(|id, backend| {
                let is_listed = services.get(id).is_some_and(|state| !state.is_deleted());
                let loss = || {
                    pods(id)
                        .filter(|pods| pods.ready() > 0)
                        .and(backend.loss(&proxy.not_found, proxy.reported_at))
                };
                backend.lost_at = backend
                    .lost_at
                    .or_else(loss)
                    .filter(|_| goes_on && is_listed);
                backend.lost_at.is_some() || backend.requests.last_at().is_some_and(is_recent)
            });
            let all = proxy.backends.iter();
            let mut lost: Vec<_> = all
                .filter_map(|(id, backend)| Some((id, backend.lost_at?)))
                .collect();
            let Some(first) = lost.iter().map(|(_, at)| *at).min() else {
                continue;
            };
            let others = proxy
                .backends
                .values()
                .filter(|backend| backend.lost_at.is_none());
            let serves_others = others
                .filter_map(|backend| backend.requests.last_at())
                .any(|at| at >= proxy.reported_at);
            let replaced_at = pods(proxy_id).and_then(|pods| pods.newest_at);
            let is_replaced =
                replaced_at.is_some_and(|at| at.since_ms(first).abs() <= SAME_TIME_MS);
            let is_proxy_at_fault = !serves_others && (lost.len() > 1 || is_replaced);
            if is_proxy_at_fault {
                // Its last report may be from before its pods were replaced.
                let onset = replaced_at
                    .filter(|_| is_replaced)
                    .map_or(first, |at| at.max(first));
                lost.push((proxy_id, onset));
            }
            found.extend(lost.into_iter().filter_map(|(id, onset)| {
                Some(Anomaly {
                    service: id.clone(),
                    pod: None,
                    symptom: Symptom::ReplicasUnavailable,
                    detector: DetectorKind::Direct,
                    series: UNREACHED_PODS_SERIES.to_owned(),
                    score: DIRECT_SCORE,
                    direction: Direction::Down,
                    value: 0.0,
                    expected: f64::from(pods(id)?.desired),
                    onset,
                    last_seen: now,
                    peer: (is_proxy_at_fault && id != proxy_id).then(|| proxy_id.clone()),
                    object: None,
                    alert: None,
                    fault: None,
                    harm: None,
                })
            }));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a route is lost whose requests end after ten minutes. The proxy refuses
    /// `before` requests in each report until then, and `after` from then on.
    fn is_lost(requests: f64, before: f64, after: f64) -> bool {
        let (mut backend, mut not_found) = (Backend::default(), Counts::default());
        for report in 1..=22 {
            let at = Timestamp(report * 30_000);
            backend
                .requests
                .add(at, if report <= 20 { requests } else { 0.0 });
            not_found.add(at, if report <= 20 { before } else { after });
        }
        backend.loss(&not_found, Timestamp(22 * 30_000)).is_some()
    }

    #[test]
    fn a_route_is_lost_only_if_the_proxy_refuses_its_requests() {
        assert!(is_lost(30.0, 5.0, 35.0));
        assert!(
            !is_lost(30.0, 5.0, 5.0),
            "the users left, or the route moved"
        );
        assert!(!is_lost(30.0, 50.0, 50.0), "a scanner");
        assert!(!is_lost(2.0, 0.0, 2.0), "too few requests to tell");
    }
}
