//! Computes the idle time of a service from the reports of its pods.

use super::{Pod, ServiceState};
use crate::methods::idleness::{GaplessReportPeriod, Idleness};
use crate::settings::DetectionSettings;
use picket_core::time::Timestamp;
use std::cmp::Reverse;

impl ServiceState {
    pub fn reset_idle_time(&mut self, at: Timestamp) {
        self.requests
            .record_interruption(self.arrival.sender_time(at));
    }

    /// Updates the idle time up to `now`, from the `replicas` pods that reported last. This ignores
    /// pods that were replaced or scaled down. If fewer pods report, the service counts as
    /// unmeasured.
    pub fn idleness(
        &mut self,
        replicas: u32,
        now: Timestamp,
        settings: &DetectionSettings,
    ) -> Idleness {
        let mut pods: Vec<GaplessReportPeriod> = self
            .pods
            .values()
            .filter_map(Pod::request_report_period)
            .collect();
        pods.sort_unstable_by_key(|reported| Reverse(reported.last_report_time()));
        let reported = pods.get(..replicas as usize).and_then(|pods| {
            pods.iter()
                .copied()
                .reduce(GaplessReportPeriod::intersection)
        });
        let now = self.arrival.sender_time(now);
        if let Some(reported) = reported {
            self.requests.add_idle_period(reported, now);
        }
        self.requests.idleness(
            settings.idle_window_ms,
            reported.is_some_and(|reported| reported.is_current(now)),
        )
    }
}
