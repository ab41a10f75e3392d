//! Notices when the route to a backend leads nowhere. The proxy then answers 404 by itself, and the
//! backend's requests just end. They also end when users leave or a route moves, so both must show.

use super::Detector;
use crate::attribution::directory::proxy_of;
use picket_core::anomaly::{Anomaly, DetectorKind, Direction, Symptom};
use picket_core::cluster_problem::UNREACHED_PODS_SERIES;
use picket_core::ids::ServiceId;
use picket_core::signal::{MetricPoint, MetricValue};
use picket_core::time::Timestamp;
use std::collections::{BTreeMap, VecDeque};

const MEMORY_MS: i64 = 10 * 60_000;
/// The usual rates are those of this time before a backend's last request.
const USUAL_MS: i64 = 5 * 60_000;
/// The refusals must begin as the requests end. Later ones have another cause.
const SAME_TIME_MS: i64 = 3 * 60_000;
/// A backend's last request is reported within this time of a move, even with one scrape a minute.
const LAST_REPORT_MS: i64 = 90_000;
/// By chance, a steady stream lacks this many requests less than once in 100,000 times.
const MISSING_MIN: f64 = 12.0;
/// Some clients give up, and the last report of the backend has taken a part of the refusals.
const REFUSED_SHARE_MIN: f64 = 0.5;
/// A backend has taken over the requests of another if it has gained between this share of them and
/// its inverse. The gain must also be this share of its own usual requests, which vary by chance.
const TAKEN_SHARE_MIN: f64 = 0.5;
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

    /// Returns the count that the usual rate before `last` predicts from then until `now`.
    fn expected(&self, last: Timestamp, now: Timestamp) -> f64 {
        let first = self.0.front().map_or(last, |(at, _)| *at);
        let from = first.max(last.plus_ms(-USUAL_MS));
        self.between(from, last) * now.since_ms(last) as f64 / last.since_ms(from).max(1) as f64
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
    /// Returns true if its requests ended with a move that the cluster's API shows. Unlike
    /// [`Proxy::has_moved`], this need not wait for the other backend's reports.
    fn has_ended_at(&self, moved_at: Option<Timestamp>) -> bool {
        let times = self.requests.last_at().zip(moved_at);
        times.is_some_and(|(last, at)| last.since_ms(at).abs() <= LAST_REPORT_MS)
    }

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

impl Proxy {
    /// Returns true if a backend's requests now go to another one of its namespace. The proxy counts
    /// its refusals for all routes together, so those of another route look like this one's.
    fn has_moved(&self, id: &ServiceId, backend: &Backend) -> bool {
        let now = self.reported_at;
        let last = backend.requests.last_at();
        let Some(last) = last.filter(|last| (1..=SAME_TIME_MS).contains(&now.since_ms(*last)))
        else {
            return false;
        };
        let missing = backend.requests.expected(last, now);
        let mut others = self.backends.iter();
        others.any(|(other, heir)| {
            let usual = heir.requests.expected(last, now);
            let gained = heir.requests.between(last, now) - usual;
            other.namespace == id.namespace
                && gained > TAKEN_SHARE_MIN * missing.max(usual)
                && gained <= missing / TAKEN_SHARE_MIN
        })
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
        let id = self.services.id_at(position);
        if let Some(sender) = proxy_of(&point.resource)
            && let Ok(proxy) = self.directory.resolve(&sender)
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
            let all = proxy.backends.iter();
            let moved = all.filter(|(id, backend)| proxy.has_moved(id, backend));
            let moved: Vec<_> = moved.map(|(id, _)| id.clone()).collect();
            proxy.backends.retain(|id, _| !moved.contains(id));
            proxy.backends.retain(|id, backend| {
                let is_wanted = services.get(id).is_some_and(|state| {
                    !state.is_deleted() && !backend.has_ended_at(state.route_moved_at())
                });
                let loss = || {
                    pods(id)
                        .filter(|pods| pods.ready() > 0)
                        .and(backend.loss(&proxy.not_found, proxy.reported_at))
                };
                backend.lost_at = backend
                    .lost_at
                    .or_else(loss)
                    .filter(|_| goes_on && is_wanted);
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
    use picket_core::pods::WorkloadPods;
    use picket_core::ports::Readings;
    use picket_core::wiring::Wiring;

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

    /// Returns whether a backend's 30 requests in each report have moved to a neighbour, which has
    /// `before` requests from the report `first` on, and `after` once the backend has none.
    fn has_moved(first: i64, before: f64, after: f64) -> bool {
        let [old, new] = ["old", "new"].map(|name| ServiceId::new("east", "shop", name));
        let mut proxy = Proxy::default();
        for report in first..=22 {
            proxy.reported_at = Timestamp(report * 30_000);
            let counts = if report <= 20 {
                [30.0, before]
            } else {
                [0.0, after]
            };
            for (id, count) in [&old, &new].into_iter().zip(counts) {
                let backend = proxy.backends.entry(id.clone()).or_default();
                backend.requests.add(proxy.reported_at, count);
            }
        }
        proxy.has_moved(&old, &proxy.backends[&old])
    }

    #[test]
    fn a_route_has_moved_if_a_neighbour_gains_its_requests() {
        assert!(has_moved(1, 0.0, 30.0) && has_moved(1, 20.0, 50.0));
        assert!(!has_moved(1, 30.0, 30.0) && !has_moved(17, 30.0, 30.0));
        assert!(!has_moved(1, 900.0, 930.0), "chance");
    }

    #[test]
    fn a_route_is_not_lost_if_the_api_shows_that_it_moved_as_its_requests_ended() {
        let [id, proxy_id] = ["old", "proxy"].map(|name| ServiceId::new("east", "shop", name));
        let now = Timestamp(22 * 30_000);
        for (moved_s, is_lost) in [(None, true), (Some(590), false), (Some(300), true)] {
            let mut proxy = Proxy {
                reported_at: now,
                ..Proxy::default()
            };
            let backend = proxy.backends.entry(id.clone()).or_default();
            for report in 1..=20 {
                backend.requests.add(Timestamp(report * 30_000), 30.0);
            }
            proxy.not_found.add(now, 300.0);
            let mut pods = WorkloadPods::default();
            (pods.desired, pods.current.ready) = (1, 1);
            let wiring = Wiring {
                route_moved_at: moved_s.map(|seconds: i64| Timestamp(seconds * 1000)),
                ..Wiring::default()
            };
            let readings = Readings {
                pods: Some(pods),
                wiring: Some(Box::new(wiring)),
                ..Readings::default()
            };
            let mut detector = Detector::new(crate::DetectionSettings::default());
            let position = detector.find_or_add_service(&id, now).unwrap();
            let state = detector.services.state_at(position);
            state.observe_workload(Some(&readings), now);
            detector.proxies.insert(proxy_id.clone(), proxy);
            assert_eq!(
                !detector.lost_routes(now).is_empty(),
                is_lost,
                "{moved_s:?}"
            );
        }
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
