//! Guards detection against a sender whose clock jumps ahead. A series ignores points that are older
//! than its newest, so one point from the future would stop it until that time has come.

use picket_core::ids::ServiceId;
use picket_core::signal::Signal;
use picket_core::time::{CLOCK_SKEW_MAX_MS, Timestamp};
use std::collections::BTreeMap;

/// A slow step reads signals that were sent after it began, so this is more than clocks may differ.
const AHEAD_MAX_MS: i64 = 2 * CLOCK_SKEW_MAX_MS;
/// A sender that stays ahead for this long has a fast clock, for which the detector allows.
const STEADY_AFTER_MS: i64 = 180_000;
const SENDERS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct FutureSignals {
    /// `None` for recorded telemetry, which has no present.
    now: Option<Timestamp>,
    /// When each sender was first and last ahead.
    senders: BTreeMap<ServiceId, (Timestamp, Timestamp)>,
}

impl FutureSignals {
    pub fn set_time(&mut self, now: Timestamp) {
        self.now = Some(now);
        self.senders
            .retain(|_, (_, last)| now.since_ms(*last) < 2 * STEADY_AFTER_MS);
    }

    /// Returns the present time if `at` lies far beyond it.
    pub fn present_if_ahead(&self, at: Timestamp) -> Option<Timestamp> {
        self.now.filter(|now| at.since_ms(*now) > AHEAD_MAX_MS)
    }

    /// Records a signal from the future, and returns true if its sender has long sent such signals.
    pub fn is_steadily_ahead(&mut self, signal: &Signal, now: Timestamp) -> bool {
        let sender = &signal.resource().service;
        if let Some((first, last)) = self.senders.get_mut(sender) {
            *last = now;
            return now.since_ms(*first) >= STEADY_AFTER_MS;
        }
        if self.senders.len() < SENDERS_MAX {
            self.senders.insert(sender.clone(), (now, now));
        }
        false
    }
}
