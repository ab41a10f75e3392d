//! Decides whether a quarantined pod is isolated. An API server accepts a NetworkPolicy even if
//! nothing enforces it, so only a connection that worked before and fails now counts.

use picket_core::outcome::{Containment, Outcome};
use picket_core::pod_inspection::{PodInspection, Probe};
use picket_core::ports::{PortError, PortResult};

/// One silent probe may be a lost packet.
const SILENT_PROBES_MIN: u32 = 2;
/// How long a network plugin may take to enforce the policy.
const ENFORCEMENT_MS_MAX: i64 = 30_000;

#[derive(Clone, Debug, Default)]
pub struct IsolationCheck {
    /// The last inspection before the pod got the quarantine label.
    pub before: Option<PodInspection>,
    silent_in_a_row: u32,
}

impl IsolationCheck {
    /// Takes an inspection from `elapsed_ms` after the quarantine. Returns `None` if another one is
    /// needed.
    pub fn grade(&mut self, now: &PortResult<PodInspection>, elapsed_ms: i64) -> Option<Outcome> {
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
        match now.probe {
            Probe::Silent if silent_in_a_row >= SILENT_PROBES_MIN => {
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
            silent_in_a_row: 0,
        };
        let mut probes = (0..100).step_by(3).zip(after.iter().cycle());
        let first = probes.find_map(|(at_s, probe)| {
            let mut now = pod(*probe, true);
            change(&mut now);
            Some((at_s, check.grade(&Ok(now), at_s * 1000)?.describe()))
        });
        first.expect("the quarantine must get a grade")
    }

    #[test]
    fn pod_is_isolated_once_a_probe_that_connected_stays_silent() {
        let (at_s, why) = grade(Some(Connected), &[Connected, Silent, Silent], |_| {});
        assert!(at_s == 6 && why.starts_with("isolated: "), "{at_s} {why}");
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
