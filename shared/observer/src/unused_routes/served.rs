//! Some controllers report a Gateway as broken after a failed update, while its proxy goes on
//! serving the old configuration. Successful requests outweigh such a condition.

use picket_core::anomaly::Symptom;
use picket_core::cluster_problem::{ClusterProblem, Impact};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
use picket_detection::Detector;
use std::collections::BTreeMap;

/// Long enough to even out a few requests a second, and short enough for the deadline of an outage.
const RECENT_MS: i64 = 60_000;
/// Probes and callers inside the cluster reach a workload without the Gateway, so a few successes
/// prove nothing. Like an outage, it is down if half of its requests are lost.
const SUCCESS_SHARE_MIN: f64 = 0.5;
const REMARK: &str = "Requests to the workloads behind it still succeed, so it counts as serving";

/// The earlier request rate of each workload that has lost its requests behind such a Gateway. The
/// detector's history would soon hold only the outage, which would then look like the usual traffic.
#[derive(Debug, Default)]
pub(crate) struct LostTraffic(BTreeMap<ServiceId, f64>);

impl LostTraffic {
    /// Takes the workloads that still serve out of these problems. One without any left is a risk.
    pub fn spare_served(
        &mut self,
        problems: &mut [ClusterProblem],
        detector: &Detector,
        now: Timestamp,
    ) {
        let lost_before = std::mem::take(&mut self.0);
        for problem in problems {
            let is_condition = problem
                .facts
                .as_ref()
                .is_some_and(|facts| facts.is_gateway_condition);
            if !is_condition || problem.impact != Impact::Down || problem.affected.is_empty() {
                continue;
            }
            problem.affected.retain(|workload| {
                let traffic = Traffic::measure(detector, workload, now);
                let usual = lost_before.get(workload).copied().or(traffic.earlier_rate);
                let least = SUCCESS_SHARE_MIN * usual.unwrap_or(0.0);
                let is_served = traffic
                    .success_rate
                    .is_some_and(|rate| rate > 0.0 && rate >= least);
                if !is_served {
                    self.0.extend(usual.map(|rate| (workload.clone(), rate)));
                }
                !is_served
            });
            if problem.affected.is_empty() {
                super::lower_to_risk(problem, REMARK);
            }
        }
    }
}

/// In requests per second.
struct Traffic {
    earlier_rate: Option<f64>,
    /// `None` without a current report of its requests and their results.
    success_rate: Option<f64>,
}

impl Traffic {
    fn measure(detector: &Detector, workload: &ServiceId, now: Timestamp) -> Self {
        let all = detector.series_of(workload);
        let points_of = |symptom| {
            let series = all.iter().find(|series| series.symptom == symptom);
            series.map_or(&[][..], |series| &series.points)
        };
        let (rates, errors) = (
            points_of(Symptom::TrafficHigh),
            points_of(Symptom::ErrorRateHigh),
        );
        let newest = rates.last().map_or(now, |(at, _)| *at);
        let is_earlier = |(at, _): &(Timestamp, f64)| newest.since_ms(*at) >= RECENT_MS;
        let (earlier, recent) = rates.split_at(rates.partition_point(is_earlier));
        let error_ratio = mean(&errors[errors.partition_point(is_earlier)..]);
        let is_current = detector.readings(workload, now).request_rate.is_some();
        let measured = mean(recent).zip(error_ratio).filter(|_| is_current);
        Self {
            earlier_rate: mean(earlier),
            success_rate: measured.map(|(rate, errors)| rate * (1.0 - errors)),
        }
    }
}

fn mean(points: &[(Timestamp, f64)]) -> Option<f64> {
    let sum: f64 = points.iter().map(|(_, value)| value).sum();
    (!points.is_empty()).then(|| sum / points.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::super::tests::{broken_gateway, requests_of_cart};
    use super::*;
    use crate::samples::id;
    use picket_core::cluster_problem::ApiFacts;
    use picket_detection::DetectionSettings;

    struct Cart {
        detector: Detector,
        lost: LostTraffic,
        totals: [f64; 2],
        now: Timestamp,
    }

    impl Cart {
        /// Has served 300 requests twice a minute for ten minutes.
        fn new() -> Self {
            let mut cart = Self {
                detector: Detector::new(DetectionSettings::default()),
                lost: LostTraffic::default(),
                totals: [1.0; 2],
                now: Timestamp(1_800_000_000_000),
            };
            cart.serve(10, Some([300.0, 0.0]));
            cart
        }

        /// `requests` are the successful and the failed ones of each report.
        fn serve(&mut self, minutes: i64, requests: Option<[f64; 2]>) {
            for _ in 0..2 * minutes {
                for (index, count) in requests.into_iter().flatten().enumerate() {
                    self.totals[index] += count;
                    let status = Some(["200", "503"][index]);
                    self.detector
                        .observe(&requests_of_cart(self.now, status, self.totals[index]));
                }
                for _ in 0..6 {
                    self.now = self.now.plus_ms(5_000);
                    self.detector.tick(self.now);
                }
            }
        }

        fn judge(&mut self, affected: &[&str], is_gateway_condition: bool) -> ClusterProblem {
            let mut problems = broken_gateway(affected);
            problems[0].facts = Some(Box::new(ApiFacts {
                is_gateway_condition,
                ..ApiFacts::default()
            }));
            self.lost
                .spare_served(&mut problems, &self.detector, self.now);
            problems.remove(0)
        }
    }

    #[test]
    fn only_successful_requests_outweigh_a_condition() {
        for (requests, impact) in [
            (Some([250.0, 1.0]), Impact::AtRisk),
            (Some([0.0, 0.0]), Impact::Down),
            (Some([10.0, 0.0]), Impact::Down),
            (Some([10.0, 290.0]), Impact::Down),
            (None, Impact::Down),
        ] {
            let mut cart = Cart::new();
            cart.serve(2, requests);
            assert_eq!(cart.judge(&["cart"], true).impact, impact, "{requests:?}");
        }
    }

    #[test]
    fn requests_outweigh_neither_an_edit_nor_a_workload_without_metrics() {
        let mut cart = Cart::new();
        assert_eq!(cart.judge(&["cart"], false).impact, Impact::Down);
        let problem = cart.judge(&["cart", "unmeasured"], true);
        assert_eq!(
            (problem.impact, problem.affected),
            (Impact::Down, vec![id("unmeasured")])
        );
    }

    #[test]
    fn what_is_left_in_an_outage_never_becomes_the_usual_traffic() {
        let mut cart = Cart::new();
        for _ in 0..200 {
            cart.serve(1, Some([10.0, 0.0]));
            assert_eq!(cart.judge(&["cart"], true).impact, Impact::Down);
        }
        cart.serve(2, Some([300.0, 0.0]));
        assert_eq!(cart.judge(&["cart"], true).impact, Impact::AtRisk);
    }
}
