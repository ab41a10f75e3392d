//! Estimates the reporting interval of a series or sender.

use picket_core::time::Timestamp;

/// Number of intervals without a report after which a sender counts as stopped.
const TIMEOUT_INTERVALS: f64 = 2.5;
/// Number of reporting intervals without a report after which the next one counts as late.
const OVERDUE_INTERVALS: f64 = 1.5;
/// The estimated interval grows if two long pauses occur within this many reports. A single long
/// pause is treated as an outage.
const LONG_PAUSE_REMEMBERED_FOR_REPORTS: u8 = 16;

/// The reporting interval of a series or sender. If several senders report in turn, it is the
/// longest pause between their reports.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReportingInterval {
    last: Option<Timestamp>,
    last_ms: i64,
    every_ms: i64,
    /// Length of the last unusually long pause, and the number of reports since.
    longer: Option<(i64, u8)>,
}

impl ReportingInterval {
    /// Records a report. Reports with the same timestamp count once.
    pub(crate) fn record_report(&mut self, at: Timestamp) {
        let Some(last) = self.last else {
            self.last = Some(at);
            return;
        };
        let spacing_ms = at.since_ms(last);
        if spacing_ms <= 0 {
            return;
        }
        (self.last, self.last_ms) = (Some(at), spacing_ms);
        let is_longer =
            self.every_ms > 0 && spacing_ms as f64 > OVERDUE_INTERVALS * self.every_ms as f64;
        match self.longer {
            Some((before_ms, _)) if is_longer => {
                (self.every_ms, self.longer) = (spacing_ms.min(before_ms), None)
            }
            None if is_longer => self.longer = Some((spacing_ms, 0)),
            longer => {
                self.every_ms = spacing_ms.max(self.every_ms - self.every_ms / 8);
                self.longer = longer
                    .map(|(ms, reports)| (ms, reports + 1))
                    .filter(|(_, reports)| *reports < LONG_PAUSE_REMEMBERED_FOR_REPORTS);
            }
        }
    }

    /// The time between the last two reports; 0 before there were two.
    pub(crate) const fn last_interval_ms(self) -> i64 {
        self.last_ms
    }

    /// The usual time between reports; 0 before there were two.
    pub(crate) const fn usual_interval_ms(self) -> i64 {
        self.every_ms
    }

    /// Returns the time without a report after which the sender counts as stopped, at least
    /// `least_ms`.
    pub(crate) fn timeout_ms(self, least_ms: i64) -> i64 {
        least_ms.max((self.every_ms as f64 * TIMEOUT_INTERVALS) as i64)
    }

    /// Returns the time after which the next report is late, at least `least_ms`.
    pub(crate) fn overdue_after_ms(self, least_ms: i64) -> i64 {
        least_ms.max((self.every_ms as f64 * OVERDUE_INTERVALS) as i64)
    }
}

/// Returns true if a series that was updated at `last` is due for its next point, allowing for 20 %
/// of jitter. This combines the staggered reports of many senders into one point.
pub(crate) fn is_due(last: Option<Timestamp>, now: Timestamp, every_ms: i64) -> bool {
    last.is_none_or(|last| now.since_ms(last) >= every_ms / 5 * 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timeout_s(times_s: &[i64]) -> i64 {
        let mut cadence = ReportingInterval::default();
        times_s
            .iter()
            .for_each(|s| cadence.record_report(Timestamp(s * 1_000)));
        cadence.timeout_ms(20_000) / 1_000
    }

    #[test]
    fn timeout_scales_with_interval() {
        assert_eq!(
            timeout_s(&[0]),
            20,
            "the minimum timeout must apply until the interval is known"
        );
        assert_eq!(
            timeout_s(&[0, 5, 10]),
            20,
            "the timeout must not fall below its minimum"
        );
        assert_eq!(timeout_s(&[0, 60, 120]), 150);
        assert_eq!(
            timeout_s(&[0, 60, 120, 900, 960]),
            150,
            "one long pause must not change the estimated interval"
        );
        assert_eq!(
            timeout_s(&[0, 60, 360, 660]),
            750,
            "two long pauses must increase the estimated interval"
        );
        assert_eq!(
            timeout_s(&[0, 60, 60, 1, 120]),
            150,
            "repeated and late reports change nothing"
        );
        assert_eq!(
            timeout_s(&[0, 1, 61, 62, 122, 123]),
            131,
            "with two alternating senders, the timeout must follow the longer pause"
        );
    }
}
