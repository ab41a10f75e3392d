//! Counts the gateway's rejections by reason.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

/// The reason for rejecting a request or, in the case of `Invalid`, a single signal.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RejectionReason {
    /// No token, or an unknown one.
    Unauthenticated,
    /// The body cannot be decoded.
    Malformed,
    /// The body exceeds the limit, before or after decompression.
    TooLarge,
    /// The content type is not supported.
    UnsupportedType,
    /// A content encoding other than gzip and zstd.
    UnsupportedEncoding,
    /// Too many requests or batches are in flight.
    Full,
    /// The bus is unavailable.
    Unavailable,
    /// The request timed out.
    TooSlow,
    /// The bus returned a permanent error.
    Refused,
    /// A single signal is invalid.
    Invalid,
}

impl RejectionReason {
    const ALL: [Self; 10] = [
        Self::Unauthenticated,
        Self::Malformed,
        Self::TooLarge,
        Self::UnsupportedType,
        Self::UnsupportedEncoding,
        Self::Full,
        Self::Unavailable,
        Self::TooSlow,
        Self::Refused,
        Self::Invalid,
    ];

    /// Returns the value of the `reason` label in the rejection metric.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unauthenticated => "unauthenticated",
            Self::Malformed => "malformed",
            Self::TooLarge => "too_large",
            Self::UnsupportedType => "unsupported_type",
            Self::UnsupportedEncoding => "unsupported_encoding",
            Self::Full => "full",
            Self::Unavailable => "unavailable",
            Self::TooSlow => "too_slow",
            Self::Refused => "refused",
            Self::Invalid => "invalid",
        }
    }
}

/// The counters of one gateway. `picket_gateway_rejected_total{reason}` has the totals of all
/// gateways.
#[derive(Debug, Default)]
pub struct RejectionCounters {
    counts: [AtomicU64; RejectionReason::ALL.len()],
    accepted_batches: AtomicU64,
}

impl RejectionCounters {
    pub(super) fn count_rejected(&self, reason: RejectionReason, number: u64) {
        if number > 0 {
            self.counts[reason as usize].fetch_add(number, Ordering::Relaxed);
            metrics::counter!("picket_gateway_rejected_total", "reason" => reason.as_str())
                .increment(number);
        }
    }

    pub(super) fn count_accepted(&self, batches: u64) {
        self.accepted_batches.fetch_add(batches, Ordering::Relaxed);
        metrics::counter!("picket_gateway_batches_total").increment(batches);
    }

    /// Returns the number of rejections for `reason`.
    #[must_use]
    pub fn count_for(&self, reason: RejectionReason) -> u64 {
        self.counts[reason as usize].load(Ordering::Relaxed)
    }

    /// Returns the number of published batches.
    #[must_use]
    pub fn accepted_batches(&self) -> u64 {
        self.accepted_batches.load(Ordering::Relaxed)
    }

    /// Returns the non-zero counters by label.
    #[must_use]
    pub fn snapshot(&self) -> BTreeMap<&'static str, u64> {
        RejectionReason::ALL
            .into_iter()
            .map(|reason| (reason.as_str(), self.count_for(reason)))
            .filter(|(_, count)| *count > 0)
            .collect()
    }
}
