//! Counts the gateway's rejections by reason.

use super::batches::Rejected;
use super::limits::{Limit, RecentBlindSpots};
use super::priority::Priority;
use picket_core::blind_spot::BlindSpot;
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

    /// Describes the limit behind the reason, unless it is bad input or has several causes.
    fn blind_spot(self) -> Option<BlindSpot> {
        match self {
            Self::TooLarge => Some(BlindSpot::new(
                "request_too_large",
                "Telemetry is lost, because requests exceed the gateway's size limit.",
                "Send smaller batches, or raise gateway.body_max_bytes.",
            )),
            Self::TooSlow => Some(BlindSpot::new(
                "request_too_slow",
                "Telemetry is refused, because requests to the gateway take too long.",
                "Send smaller batches, or add gateways (gateway.replicas in the chart).",
            )),
            Self::Refused => Some(BlindSpot::new(
                "batch_refused",
                "Telemetry is lost, because the bus or the hub rejects it for good.",
                "Read the reason in the sender's log; NATS needs a max_payload of at least 1 MB.",
            )),
            _ => None,
        }
    }
}

/// The counters of one gateway. `picket_gateway_rejected_total{reason}` has the totals of all
/// gateways.
#[derive(Debug, Default)]
pub struct RejectionCounters {
    counts: [AtomicU64; RejectionReason::ALL.len()],
    accepted_batches: AtomicU64,
    excess_essential_requests: AtomicU64,
    pub blind_spots: RecentBlindSpots,
}

impl RejectionCounters {
    pub(super) fn count_rejected(&self, reason: RejectionReason, number: u64) {
        if number > 0 {
            self.counts[reason as usize].fetch_add(number, Ordering::Relaxed);
            metrics::counter!("picket_gateway_rejected_total", "reason" => reason.as_str())
                .increment(number);
            if let Some(spot) = reason.blind_spot() {
                self.blind_spots.note(spot);
            }
        }
    }

    pub(super) fn count_invalid(&self, rejected: &Rejected) {
        self.count_rejected(RejectionReason::Invalid, rejected.count);
        let reasons = &rejected.reasons;
        if reasons.contains_key("too_many_buckets") || reasons.contains_key("too_large") {
            self.blind_spots.note(BlindSpot::new(
                "signal_too_large",
                "Signals are dropped, because they have more than 256 buckets or about 500 kB.",
                "Give them fewer buckets or attributes; no setting raises these limits.",
            ));
        }
    }

    pub(super) fn note_alert_with_ingest_token(&self) {
        self.blind_spots.note(BlindSpot::new(
            "alert_with_ingest_token",
            "Alerts or security events are refused, because their sender has only the ingest token.",
            "Give that sender the webhook token (docs/guides/alerts.md).",
        ));
    }

    pub(super) fn count_excess_request(&self, priority: Priority) {
        self.blind_spots.note(Limit::REQUESTS.refusing(priority));
        if priority == Priority::Essential {
            self.excess_essential_requests
                .fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns how often metrics or a webhook met the limit of concurrent requests.
    #[must_use]
    pub fn excess_essential_requests(&self) -> u64 {
        self.excess_essential_requests.load(Ordering::Relaxed)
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
