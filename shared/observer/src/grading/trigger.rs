//! Grades an action by whether its trigger has ended.

use super::WatchedAction;
use super::rollout::Rollout;
use super::sample::are_pods_well;
use picket_core::ids::ServiceId;
use picket_core::outcome::Outcome;
use picket_core::playbook::Trigger;
use picket_core::time::Timestamp;
use picket_core::trigger::TriggerState;

/// An alert must stay away this long, because its metrics pause while pods are replaced.
const QUIET_MS: i64 = 60_000;
/// The alert of a pod ends with that pod, and its rule needs time to fire for the new one.
const QUIET_AFTER_POD_MS: i64 = 5 * 60_000;

#[derive(Clone, Debug, PartialEq)]
pub struct WatchedTrigger {
    pub trigger: Trigger,
    /// What the trigger is about. For a request, this need not be the action's target.
    pub service: ServiceId,
    pub state: TriggerState,
    /// When the observer first saw this state.
    pub changed_at: Timestamp,
}

impl WatchedAction {
    /// Returns true if a person asked for the action, and no measurement shows what it should end.
    pub fn is_unmeasured_request(&self) -> bool {
        self.is_request_without_fault()
            || (self.is_requested && self.symptoms.is_empty() && self.sufferers.is_none())
    }

    /// `measured` is the grade by health alone.
    pub(super) fn grade_by_trigger(
        &self,
        watched: &WatchedTrigger,
        measured: Option<Outcome>,
        now: Timestamp,
        window_ms: i64,
    ) -> Option<Outcome> {
        let (trigger, rollout) = (&watched.trigger, self.rollout());
        let is_alert = matches!(trigger, Trigger::Alert { .. });
        let is_settled_by_health = match &measured {
            Some(Outcome::Regressed { .. }) => true,
            Some(Outcome::Recovered { .. }) => false,
            _ => {
                !is_alert
                    || matches!(rollout, Rollout::InProgress { .. })
                    || self.grade_harm(window_ms).is_some()
            }
        };
        if is_settled_by_health {
            return measured;
        }
        let is_over = now.since_ms(self.applied_at) >= window_ms;
        let unclear = |why: String| is_over.then_some(Outcome::Inconclusive { why });
        match watched.state {
            TriggerState::Holds { .. } => is_over.then(|| Outcome::NoEffect {
                why: format!("{trigger} has not ended after {} s", window_ms / 1000),
            }),
            TriggerState::Unknown => unclear(format!(
                "Picket cannot tell whether {trigger} has ended; check that alerts and telemetry still arrive"
            )),
            TriggerState::Ended { .. } if !is_alert => measured,
            TriggerState::Ended { .. } if !self.is_target_alive(rollout) => unclear(format!(
                "{trigger} has ended, but perhaps only because the pods are not ready or report nothing"
            )),
            TriggerState::Ended { is_of_pod } => {
                let is_replaced = is_of_pod && self.replaces_pods();
                let needed_ms = if is_replaced && !is_over {
                    QUIET_AFTER_POD_MS
                } else {
                    QUIET_MS
                };
                let quiet_ms = now.since_ms(watched.changed_at.max(self.effective_at(rollout)));
                (quiet_ms >= needed_ms.min(window_ms / 2)).then(|| Outcome::Recovered {
                    why: format!("{trigger} has ended"),
                })
            }
        }
    }

    fn is_target_alive(&self, rollout: Rollout) -> bool {
        self.after.last().is_some_and(|last| {
            last.pods.is_some_and(|(_, pods)| pods.ready() > 0)
                && are_pods_well(rollout, last)
                && (self.before.is_blind || !last.is_blind)
        })
    }
}
