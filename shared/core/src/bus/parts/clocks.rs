//! Notices components whose clocks differ, and keeps their health right when a clock jumps.

use super::{HealthTracker, Part, PartReport};
use crate::blind_spot::BlindSpot;
use crate::time::{CLOCK_SKEW_MAX_MS, Timestamp, format_duration_ms};

/// The kind of blind spot of a component whose clock differs from the listener's.
pub const CLOCKS_DIFFER: &str = "clocks_differ";

impl PartReport {
    /// Compares the report's time with the listener's. It has arrived between `polled_at` and `now`.
    pub(super) fn clock_skew(&self, polled_at: Timestamp, now: Timestamp) -> Option<BlindSpot> {
        let skew_ms = self.at.since_ms(now).max(polled_at.since_ms(self.at));
        // These judge by their clock whether telemetry or a request for approval is current.
        let compares_times = matches!(
            self.part,
            Part::Gateway
                | Part::ClusterGateway { .. }
                | Part::Observer { .. }
                | Part::Agent { .. }
                | Part::Chat
        );
        (compares_times && skew_ms > CLOCK_SKEW_MAX_MS).then(|| {
            BlindSpot::new(
                CLOCKS_DIFFER,
                format!(
                    "The clock of {} differs by {} from that of another part, so Picket may take current data for old and miss incidents.",
                    self.part,
                    format_duration_ms(skew_ms)
                ),
                "Synchronise the clocks of Picket's nodes, for example with NTP.",
            )
        })
    }
}

impl HealthTracker {
    /// Call this when the listener's clock has jumped by `ms`, so that the jump counts neither as
    /// silence nor as work.
    pub fn follow_clock_jump(&mut self, ms: i64) {
        self.listening_since = self.listening_since.plus_ms(ms);
        self.bus_answered_at = self.bus_answered_at.map(|at| at.plus_ms(ms));
        for report in self.latest.values_mut() {
            report.shift_times(ms);
        }
        for replicas in self.blind_spots.values_mut() {
            replicas.shift_times(ms);
        }
    }
}
