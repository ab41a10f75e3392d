//! The latest value of a gauge and its reporting interval.

use crate::intake::cadence::ReportingInterval;
use picket_core::time::Timestamp;

/// The latest value of a gauge. It is valid until the gauge times out.
#[derive(Copy, Clone, Debug, Default)]
pub(super) struct LatestGaugeValue {
    last: Option<(Timestamp, f64)>,
    cadence: ReportingInterval,
}

impl LatestGaugeValue {
    /// Stores a value. Returns false and changes nothing if it is not newer than the last one.
    pub(super) fn set(&mut self, at: Timestamp, value: f64) -> bool {
        if self.last.is_some_and(|(last, _)| at <= last) {
            return false;
        }
        self.last = Some((at, value));
        self.cadence.record_report(at);
        true
    }

    /// The last value, however old, with its time.
    pub(super) const fn last(&self) -> Option<(Timestamp, f64)> {
        self.last
    }

    /// The last value, however old.
    pub(super) fn value(&self) -> Option<f64> {
        self.last.map(|(_, value)| value)
    }

    /// Returns the value unless it is stale.
    pub(super) fn value_if_fresh(&self, now: Timestamp, stale_ms: i64) -> Option<f64> {
        self.last
            .filter(|(at, _)| now.since_ms(*at) <= self.cadence.timeout_ms(stale_ms))
            .map(|(_, value)| value)
    }

    pub(super) const fn reporting_interval(&self) -> ReportingInterval {
        self.cadence
    }
}

/// A usage as a share of its limit.
#[derive(Copy, Clone, Debug, PartialEq)]
pub(super) struct UsageShare {
    pub value: f64,
    /// When the usage was measured.
    pub read: Timestamp,
    /// Time between two reports of the usage.
    pub every_ms: i64,
}

impl UsageShare {
    /// Divides `part` by `whole`. Limits rarely change, so `whole` may be of any age.
    pub(super) fn from_usage_and_limit(
        part: &LatestGaugeValue,
        whole: Option<f64>,
        now: Timestamp,
        stale_ms: i64,
    ) -> Option<Self> {
        let (value, whole) = (
            part.value_if_fresh(now, stale_ms)?,
            whole.filter(|whole| *whole > 0.0)?,
        );
        Some(Self {
            value: value / whole,
            read: part.last()?.0,
            every_ms: part.reporting_interval().last_interval_ms(),
        })
    }

    /// Combines two usage shares, keeping the higher value and the newer measurement time.
    pub(super) fn merge_keeping_highest(self, other: Self) -> Self {
        Self {
            value: self.value.max(other.value),
            ..self.merge_timing(other)
        }
    }

    /// Combines two usage shares, keeping the newer measurement time and the shorter reporting
    /// interval.
    pub(super) fn merge_timing(self, other: Self) -> Self {
        Self {
            value: self.value,
            read: self.read.max(other.read),
            every_ms: self.every_ms.min(other.every_ms),
        }
    }
}
