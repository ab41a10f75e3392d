//! Decides whether harm after an action allows an undo without a person. It does only if the earlier
//! state was seen to serve better.

use super::sample::HARMFUL_ERROR_RATIO_INCREASE;
use super::{HealthSample, ServiceHealth, WatchedAction};
use picket_core::anomaly::Symptom;
use picket_core::outcome::Outcome;

impl ServiceHealth {
    /// Returns whether the figures describe the present. Those of a service that is down or gets no
    /// requests stay as they last were.
    fn is_measured(&self) -> bool {
        self.error_ratio.is_some() && (self.reported.is_none() || self.is_reporting())
    }

    /// Returns whether a caller's figures count all of its requests, so that later ones can be
    /// compared with them.
    pub(super) fn is_witness(&self) -> bool {
        let loses_requests = [Symptom::ReplicasUnavailable, Symptom::CrashLoop];
        self.is_measured()
            && !self
                .active
                .iter()
                .any(|symptom| loses_requests.contains(symptom))
    }
}

impl WatchedAction {
    /// Returns whether the target's own figures show how it served without the action. A preventive
    /// action found no fault, so older figures still hold.
    pub(super) fn was_target_measured(&self, before: &HealthSample) -> bool {
        if self.is_preventive() {
            return before.target.error_ratio.is_some();
        }
        before.target.is_measured() && before.request_rate != Some(0.0)
    }

    /// Returns the grade of an action after which something is worse. The coordinator undoes a
    /// `Regressed` action, and pages for an `Inconclusive` one. Picket never reverts an undo.
    pub(super) fn harmful(&self, why: String) -> Outcome {
        if self.undo {
            return Outcome::Inconclusive { why };
        }
        match self.objection_to_undo() {
            Some(objection) => left_to_a_person(&why, &objection),
            None => Outcome::Regressed { why },
        }
    }

    /// Like `harmful`, if only the target's own requests show the harm.
    pub(super) fn harmful_without_comparison(&self, why: String) -> Outcome {
        if self.undo {
            return Outcome::Inconclusive { why };
        }
        let unmeasured = || "no requests were measured just before the action".to_owned();
        left_to_a_person(&why, &self.objection_to_undo().unwrap_or_else(unmeasured))
    }

    fn objection_to_undo(&self) -> Option<String> {
        let before = self.state_without_action();
        let did_pods_serve = match before.pods {
            Some((at, pods)) => super::serves_steadily(&pods, at),
            None => !self.were_pods_broken(),
        };
        if !did_pods_serve || self.was_other_down {
            return Some("the earlier pods were down or kept crashing".to_owned());
        }
        let failed = before.target.error_ratio;
        if failed.is_some_and(|share| share >= 1.0 - HARMFUL_ERROR_RATIO_INCREASE) {
            return Some("nearly all requests failed before the action too".to_owned());
        }
        // The undo of a preventive action brings no fault back. The observer looks for other causes
        // of its harm itself.
        let now = self.after.last().filter(|_| !self.is_preventive())?;
        let dependency = now.outages.dependency.as_ref()?;
        // The earlier pods kept running through the same outage.
        let is_own_doing = self.has_stopped_target() && before.outages.dependency.is_some();
        (!is_own_doing).then(|| format!("its dependency {dependency} is down"))
    }
}

pub fn left_to_a_person(harm: &str, objection: &str) -> Outcome {
    Outcome::Inconclusive {
        why: format!(
            "{harm}. The change stays, because {objection}; undo it if the earlier state was better"
        ),
    }
}
