//! Decides whether a quarantined pod is isolated. An API server accepts a NetworkPolicy even if
//! nothing enforces it, so only a connection that worked before and fails now counts.

use super::BreachWatch;
use picket_core::outcome::{Containment, Outcome};
use picket_core::pod_inspection::{PodInspection, Probe};
use picket_core::ports::{PortError, PortResult};
use picket_core::time::Timestamp;

/// One silent probe may be a lost packet.
const SILENT_PROBES_MIN: u32 = 2;
/// How long a network plugin may take to enforce the policy.
const ENFORCEMENT_MS_MAX: i64 = 30_000;
/// With the usual probe, a pod that stops listening loses its readiness within 30 s.
const READINESS_LAG_MS: i64 = 45_000;
/// How long the grade waits for a report of the pod's connections. Its node may have no probe.
const REPORT_WAIT_MS_MAX: i64 = 40_000;

#[derive(Clone, Debug, Default)]
pub struct IsolationCheck {
    /// The last inspection before the pod got the quarantine label.
    pub before: Option<PodInspection>,
    /// Set while the pod is silent, if the cluster has reports of connections.
    pub watch: Option<BreachWatch>,
    silent_in_a_row: u32,
    rejected_since: Option<Timestamp>,
}

impl IsolationCheck {
    /// Takes an inspection from `elapsed_ms` after the quarantine. Returns `None` if another one is
    /// needed. `has_flows` says whether the cluster has reports of connections.
    pub fn grade(
        &mut self,
        now: &PortResult<PodInspection>,
        at: Timestamp,
        elapsed_ms: i64,
        has_flows: bool,
    ) -> Option<Outcome> {
        let silent_in_a_row = std::mem::take(&mut self.silent_in_a_row) + 1;
        let not_verified = |why: &str| Some(Containment::NotVerified.because(why));
        let for_now = |why: &str| not_verified(why).filter(|_| elapsed_ms >= ENFORCEMENT_MS_MAX);
        let now = match now {
            Ok(now) => now,
            Err(error @ PortError::NotFound { .. }) => return not_verified(&error.to_string()),
            Err(error) => return for_now(&error.to_string()),
        };
        if let Some(why) = self.obstacle(now) {
            return not_verified(why);
        }
        if let Some(breach) = self.watch.as_ref().and_then(|one| one.breach.as_ref()) {
            return not_verified(&format!(
                "the quarantine has failed: the pod {breach} after it took effect. Check the \
                 network plugin's rules, or delete the pod"
            ));
        }
        // The plugin may not enforce the policy yet, and the probe's own connection is no breach.
        // Some plugins, such as kube-router, reject packets instead of dropping them.
        let is_rejected = now.probe == Probe::Failed && now.answers_kubelet;
        self.rejected_since = self.rejected_since.or(Some(at)).filter(|_| is_rejected);
        if now.probe != Probe::Silent && !is_rejected {
            self.watch = None;
        } else if has_flows && self.watch.is_none() {
            self.watch = Some(BreachWatch::new(now.location.clone(), at));
        }
        let awaits_report = self.watch.as_ref().is_some_and(|watch| {
            !watch.has_whole_report && at.since_ms(watch.since) < REPORT_WAIT_MS_MAX
        });
        match now.probe {
            Probe::Silent if silent_in_a_row >= SILENT_PROBES_MIN && !awaits_report => {
                Some(Containment::Isolated.because(
                    "a probe connected to the pod before and gets no answer now, and no \
                     NetworkPolicy admits its traffic. Open connections may survive",
                ))
            }
            Probe::Silent => {
                self.silent_in_a_row = silent_in_a_row;
                None
            }
            Probe::Connected => for_now(
                "the probe still connects to the pod. Check that the network plugin enforces \
                 NetworkPolicies, and that the observer runs on another node",
            ),
            Probe::Failed if let Some(since) = self.rejected_since => {
                (at.since_ms(since) >= READINESS_LAG_MS && !awaits_report).then(|| {
                    Containment::Isolated.because(
                        "a probe connected to the pod before and is refused now, although the pod \
                         still answers its readiness probe. Open connections may survive",
                    )
                })
            }
            Probe::Failed => for_now(
                "the probe is refused, which it also would be if the pod had only stopped listening",
            ),
            Probe::Unknown => for_now("the pod could not be probed"),
        }
    }

    /// Returns why no further probe can show that the pod is isolated.
    fn obstacle<'a>(&self, now: &'a PodInspection) -> Option<&'a str> {
        if !now.is_quarantined {
            return Some("the pod does not have the quarantine label");
        }
        if let Some(gap) = &now.policy_gap {
            return Some(gap);
        }
        let Some(before) = &self.before else {
            return Some("the observer did not see the pod before its quarantine");
        };
        match before.probe {
            _ if !now.is_running || now.identity != before.identity => {
                Some("the pod has stopped since it was probed")
            }
            Probe::Connected => None,
            Probe::Unknown => Some("the pod has no address and declared TCP port to probe"),
            Probe::Silent | Probe::Failed => {
                Some("the probe could not connect to the pod before its quarantine either")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Probe::{Connected, Failed, Silent, Unknown};

    /// Returns the second and the reason of the grade. The probes repeat, three seconds apart.
    fn grade(
        before: Option<Probe>,
        after: &[Probe],
        change: fn(&mut PodInspection),
    ) -> (i64, String) {
        let pod = |probe, is_quarantined| PodInspection {
            is_running: true,
            is_quarantined,
            probe,
            ..PodInspection::default()
        };
        let mut check = IsolationCheck {
            before: before.map(|probe| pod(probe, false)),
            ..IsolationCheck::default()
        };
        let mut probes = (0..100).step_by(3).zip(after.iter().cycle());
        let first = probes.find_map(|(at_s, probe)| {
            let mut now = pod(*probe, true);
            change(&mut now);
            let grade = check.grade(&Ok(now), Timestamp(at_s * 1000), at_s * 1000, false)?;
            Some((at_s, grade.describe()))
        });
        first.expect("the quarantine must get a grade")
    }

    #[test]
    fn pod_is_isolated_once_a_probe_that_connected_stays_silent() {
        let (at_s, why) = grade(Some(Connected), &[Connected, Silent, Silent], |_| {});
        assert!(at_s == 6 && why.starts_with("isolated: "), "{at_s} {why}");
    }

    #[test]
    fn refusal_counts_once_the_pod_has_stayed_ready() {
        let (at_s, why) = grade(Some(Connected), &[Failed], |pod| pod.answers_kubelet = true);
        assert!(at_s == 45 && why.starts_with("isolated: "), "{at_s} {why}");
    }

    #[test]
    fn grade_waits_for_the_connections_after_the_policy_is_enforced() {
        use crate::grading::FlowNames;
        use crate::grading::breach::tests::{POD, location, opened};
        use picket_core::signal::FlowSide;
        // The policy is enforced from 12 s on, and the node reports every nine seconds.
        let grade = |connects_until_s: i64, has_probe: bool| {
            let pod = |probe| PodInspection {
                location: location(),
                is_running: true,
                is_quarantined: true,
                probe,
                ..PodInspection::default()
            };
            let mut check = IsolationCheck {
                before: Some(pod(Connected)),
                ..IsolationCheck::default()
            };
            let first = (0..100).step_by(3).find_map(|at_s| {
                let mut flow = opened(at_s, FlowSide::Client, POD, "203.0.113.7");
                flow.tcp.take_if(|_| at_s - 9 >= connects_until_s);
                if let Some(watch) = check.watch.as_mut().filter(|_| has_probe && at_s % 9 == 0) {
                    watch.observe(&flow, flow.at, FlowNames::default);
                }
                let now = Ok(pod(if at_s < 12 { Connected } else { Silent }));
                let grade = check.grade(&now, flow.at, at_s * 1000, true)?;
                Some((at_s, grade.describe()))
            });
            first.expect("the quarantine must get a grade")
        };
        let failed = "not verified: the quarantine has failed: the pod opened a connection to \
                      203.0.113.7:443";
        for ((at_s, why), expected_s, expected) in [
            (grade(12, true), 27, "isolated: "),
            (grade(99, true), 27, failed),
            (grade(99, false), 54, "isolated: "),
        ] {
            assert!(
                at_s == expected_s && why.starts_with(expected),
                "{at_s} {why}"
            );
        }
    }

    #[test]
    fn nothing_less_is_verified() {
        let silent = |change| grade(Some(Connected), &[Silent], change);
        let probed = |before, after: &[Probe]| grade(before, after, |_| {});
        for ((at_s, why), expected_s, expected) in [
            (probed(Some(Connected), &[Connected]), 30, "still connects"),
            (probed(Some(Connected), &[Connected, Silent]), 30, "still"),
            (probed(Some(Connected), &[Failed]), 30, "refused"),
            (probed(Some(Silent), &[Silent]), 0, "either"),
            (probed(Some(Unknown), &[Silent]), 0, "TCP port"),
            (probed(None, &[Silent]), 0, "did not see"),
            (silent(|pod| pod.is_running = false), 0, "stopped"),
            (silent(|pod| pod.identity.0.push('2')), 0, "stopped"),
            (silent(|pod| pod.is_quarantined = false), 0, "label"),
            (silent(|pod| pod.policy_gap = Some("dns".into())), 0, "dns"),
        ] {
            let is_expected = why.starts_with("not verified: ") && why.contains(expected);
            assert!(is_expected && at_s == expected_s, "{at_s} {why}");
        }
    }
}
