//! A broken route is no outage if metrics show that it had no requests. Without metrics it is one.

mod served;

pub(crate) use served::LostTraffic;

use super::Observer;
use picket_core::anomaly::Symptom;
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use picket_inventory::ProblemReason;

/// A shorter measurement may lie between two requests.
const MEASURED_MS_MIN: i64 = 10 * 60_000;
/// Two scrapes at the longest usual interval. Requests may hide in a longer gap.
const GAP_MS_MAX: i64 = 2 * 60_000;
const REMARK: &str = "Metrics show no requests before it broke, so it counts as unused";

impl<B, C, R> Observer<B, C, R> {
    /// Lowers the problems of unused routes, and of Gateways that still serve, to risks.
    pub(super) fn spare_routes(
        &mut self,
        found: Option<Vec<ClusterProblem>>,
        now: Timestamp,
    ) -> Option<Vec<ClusterProblem>> {
        let (mut found, lost) = (found?, &mut self.problems.lost_traffic);
        lost.spare_served(&mut found, &self.detector, now);
        // The problem of a route may stand for one of the pods too.
        let has_its_pods = |workload: &ServiceId| {
            let pods = self.published.readings(workload).and_then(|own| own.pods);
            pods.is_some_and(|pods| pods.lacking() == 0)
        };
        let known = self.listed_problems.as_deref().unwrap_or_default();
        Some(spare_unused(found, known, &self.detector, has_its_pods))
    }
}

/// `known` is the result of the last scan. It counts, because the detector forgets what came before
/// a fault.
fn spare_unused(
    mut problems: Vec<ClusterProblem>,
    known: &[ClusterProblem],
    detector: &Detector,
    has_its_pods: impl Fn(&ServiceId) -> bool,
) -> Vec<ClusterProblem> {
    let is_of_route = |problem: &&mut ClusterProblem| {
        let mut reasons = ProblemReason::OF_ROUTES.iter();
        problem.impact == Impact::Down && reasons.any(|reason| reason.as_str() == problem.reason)
    };
    for problem in problems.iter_mut().filter(is_of_route) {
        let was_unused = known.iter().any(|old| {
            (&old.workload, &old.affected, old.since, old.impact)
                == (
                    &problem.workload,
                    &problem.affected,
                    problem.since,
                    Impact::AtRisk,
                )
        });
        let own = Some(&problem.workload).filter(|own| own.kind() != Some("Gateway"));
        let is_unused = own.into_iter().chain(&problem.affected).all(|workload| {
            has_its_pods(workload)
                && (was_unused || had_no_requests(detector, workload, problem.since))
        });
        if is_unused {
            lower_to_risk(problem, REMARK);
        }
    }
    problems.sort_by_key(|problem| problem.impact);
    problems
}

fn lower_to_risk(problem: &mut ClusterProblem, remark: &str) {
    problem.impact = Impact::AtRisk;
    problem.evidence.push(remark.to_owned());
    if let Some(facts) = &mut problem.facts {
        facts.remarks.push(remark.to_owned());
    }
}

fn had_no_requests(detector: &Detector, workload: &ServiceId, until: Timestamp) -> bool {
    let mut rates = detector.series_of(workload);
    rates.retain(|series| series.symptom == Symptom::TrafficHigh);
    let points = rates.iter().flat_map(|series| &series.points);
    let mut times: Vec<_> = points.clone().map(|(at, _)| *at).collect();
    times.retain(|at| *at < until);
    times.push(until);
    times.sort_unstable();
    points.clone().all(|(_, rate)| *rate <= 0.0)
        && until.since_ms(times[0]) >= MEASURED_MS_MIN
        && times
            .windows(2)
            .all(|pair| pair[1].since_ms(pair[0]) <= GAP_MS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{self, id};
    use picket_core::signal::{MetricPoint, MetricValue, Resource, Signal, Temporality};
    use picket_detection::DetectionSettings;

    const BROKE_AT: Timestamp = Timestamp(1_800_000_000_000);

    /// The total of the requests that `cart` has served.
    pub(super) fn requests_of_cart(at: Timestamp, status: Option<&str>, total: f64) -> Signal {
        let status = status.map(|code| ("http.response.status_code".to_owned(), code.to_owned()));
        Signal::Metric(MetricPoint {
            resource: Resource {
                service: id("cart"),
                pod: Some("cart-0".into()),
                ..Resource::default()
            },
            name: "http.server.request.duration".to_owned(),
            unit: "s".to_owned(),
            attributes: status.into_iter().collect(),
            at,
            value: MetricValue::Sum {
                value: total,
                monotonic: true,
                temporality: Temporality::Cumulative,
                start: Timestamp(1),
            },
        })
    }

    /// Returns a detector to which `cart` has reported this many requests twice a minute.
    fn measured(minutes: i64, requests: f64) -> Detector {
        let mut detector = Detector::new(DetectionSettings::default());
        for report in 0..=2 * minutes {
            let at = BROKE_AT.plus_ms((report - 2 * minutes) * 30_000);
            detector.observe(&requests_of_cart(at, None, 7.0 + requests * report as f64));
            for tick in 0..6 {
                detector.tick(at.plus_ms(tick * 5_000));
            }
        }
        detector
    }

    pub(super) fn broken_gateway(affected: &[&str]) -> Vec<ClusterProblem> {
        let reason = ProblemReason::GatewayNotServing.to_string();
        vec![ClusterProblem {
            affected: affected.iter().map(|name| id(name)).collect(),
            ..samples::problem(id("Gateway/public"), &reason, BROKE_AT)
        }]
    }

    #[test]
    fn a_route_is_unused_only_if_metrics_show_it() {
        let judge = |affected: &[&str], known: &[ClusterProblem], detector: &Detector| {
            spare_unused(broken_gateway(affected), known, detector, |_| true)
        };
        let (idle, blind) = (measured(15, 0.0), measured(0, 0.0));
        let unused = judge(&["cart"], &[], &idle);
        assert_eq!(unused[0].impact, Impact::AtRisk);
        assert_eq!(judge(&["cart"], &unused, &blind), unused);
        for used in [
            judge(&["cart"], &[], &measured(15, 1.0)),
            judge(&["cart"], &[], &measured(3, 0.0)),
            judge(&["cart"], &[], &blind),
            judge(&["cart", "unmeasured"], &unused, &idle),
            spare_unused(broken_gateway(&["cart"]), &unused, &idle, |_| false),
        ] {
            assert_eq!(used[0].impact, Impact::Down);
        }
    }
}
