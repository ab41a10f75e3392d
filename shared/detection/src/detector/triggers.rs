//! Answers questions about alerts without a tick, which needs telemetry to arrive.

use super::Detector;
use picket_core::ids::ServiceId;
use picket_core::playbook::Playbooks;
use picket_core::time::Timestamp;
use picket_core::trigger::TriggerState;

impl Detector {
    /// Finds the workloads of the alerts that these playbooks name, now and at each tick.
    pub fn set_playbooks(&mut self, playbooks: &Playbooks) {
        self.alerts.set_playbooks(playbooks);
        self.alerts.place_awaited(&self.directory);
    }

    /// Returns the workload of each firing alert.
    pub fn alerting_workloads(&self) -> impl Iterator<Item = &ServiceId> {
        self.alerts.alerting_workloads()
    }

    /// An alert has ended only if its sender has said so.
    #[must_use]
    pub fn alert_state(&self, workload: &ServiceId, name: &str, now: Timestamp) -> TriggerState {
        self.alerts.state(workload, name, now)
    }

    /// Returns the name of the firing alert that a person most likely wants to end.
    #[must_use]
    pub fn leading_alert(&self, workload: &ServiceId) -> Option<&str> {
        self.alerts.leading(workload)
    }
}
