//! Tracks alerts that always fire. Their arrival shows that alerts from Prometheus reach Picket.

use picket_core::time::Timestamp;

/// Heartbeat alerts that arrive closer together than this are duplicates from replicated Prometheus
/// servers.
const HEARTBEAT_INTERVAL_MIN_MS: i64 = 30_000;
/// Number of missed heartbeats that are tolerated.
const MISSED_HEARTBEATS_MAX: i64 = 3;
/// Minimum time after which a heartbeat alert counts as missing. It allows for a restart of the
/// sender.
const TIMEOUT_MIN_MS: i64 = 5 * 60_000;
/// Timeout while the interval is unknown. Alertmanager is often configured to repeat alerts every
/// twelve hours.
const INITIAL_TIMEOUT_MS: i64 = 26 * 3_600_000;
/// A heartbeat that is missing for this long is assumed to have been removed on purpose.
const EXPIRY_MS: i64 = 48 * 3_600_000;

#[derive(Clone, Debug)]
pub(super) struct Heartbeat {
    last: Timestamp,
    /// Usual time between two heartbeats.
    gap_ms: Option<i64>,
    /// When the sender resolved the alert.
    ended: Option<Timestamp>,
}

impl Heartbeat {
    pub(super) const fn new(at: Timestamp) -> Self {
        Self {
            last: at,
            gap_ms: None,
            ended: None,
        }
    }

    pub(super) fn record_arrival(&mut self, at: Timestamp) {
        let gap_ms = at.since_ms(self.last);
        if gap_ms >= HEARTBEAT_INTERVAL_MIN_MS {
            // Limit the change, so that one outage does not become the usual interval.
            self.gap_ms = Some(
                self.gap_ms
                    .map_or(gap_ms, |usual| gap_ms.clamp(usual / 2, usual * 2)),
            );
        }
        (self.last, self.ended) = (self.last.max(at), None);
    }

    pub(super) fn mark_resolved(&mut self, at: Timestamp) {
        self.ended = Some(self.ended.unwrap_or(at));
    }

    pub(super) fn missing_since(&self, now: Timestamp) -> Option<Timestamp> {
        let timeout_ms = self.gap_ms.map_or(INITIAL_TIMEOUT_MS, |gap| {
            (MISSED_HEARTBEATS_MAX * gap).max(TIMEOUT_MIN_MS)
        });
        self.ended
            .or_else(|| (now.since_ms(self.last) > timeout_ms).then_some(self.last))
    }

    pub(super) const fn last_arrival(&self) -> Timestamp {
        self.last
    }

    pub(super) const fn is_expired(&self, now: Timestamp) -> bool {
        now.since_ms(self.last) > EXPIRY_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_timeout_follows_its_usual_interval() {
        let minutes = |m: i64| Timestamp(m * 60_000);
        let mut heartbeat = Heartbeat::new(minutes(0));
        assert_eq!(
            heartbeat.missing_since(minutes(600)),
            None,
            "a heartbeat with an unknown interval must not count as missing after ten hours"
        );
        for m in [5, 10, 15] {
            heartbeat.record_arrival(minutes(m));
            heartbeat.record_arrival(minutes(m).plus_ms(2_000));
        }
        assert_eq!(heartbeat.missing_since(minutes(29)), None);
        assert_eq!(
            heartbeat.missing_since(minutes(31)),
            Some(minutes(15).plus_ms(2_000))
        );
        heartbeat.record_arrival(minutes(600));
        assert_eq!(
            heartbeat.missing_since(minutes(601)),
            None,
            "a heartbeat that arrives again must no longer count as missing"
        );
        assert!(
            heartbeat.missing_since(minutes(640)).is_some(),
            "one long outage must not become the usual heartbeat interval"
        );
        heartbeat.record_arrival(minutes(641));
        heartbeat.mark_resolved(minutes(642));
        assert_eq!(heartbeat.missing_since(minutes(642)), Some(minutes(642)));
    }
}
