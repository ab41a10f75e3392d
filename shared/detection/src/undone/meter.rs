//! Combines the reports of all senders into steps. Time without reports belongs to no step.

use super::Step;
use picket_core::time::{HOUR_MS, Timestamp};
use std::collections::BTreeMap;

const STEP_MIN_MS: i64 = 30_000;
/// Allows for reports every five minutes.
const GAP_MAX_MS: i64 = 400_000;
/// Allows for the default interval of an SDK.
const SIGN_OF_LIFE_GAP_MS: i64 = 70_000;

#[derive(Copy, Clone, Debug, Default)]
struct Sender {
    last: Option<Timestamp>,
    every_ms: i64,
    /// Its work in this step, if it has reported.
    done: Option<f64>,
    done_before: f64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct WorkMeter {
    senders: BTreeMap<u64, Sender>,
    newest: Timestamp,
    covered_ms: i64,
    every_ms: i64,
    /// The number of points at `newest`, and the same at the end of the last step.
    points: usize,
    points_before: usize,
}

impl WorkMeter {
    /// Records that a sender has handled `done` since its last report.
    pub fn report(&mut self, sender: u64, at: Timestamp, done: f64) {
        let sender = self.senders.entry(sender).or_default();
        *sender.done.get_or_insert(0.0) += done;
        let gap_ms = sender.last.map_or(0, |last| at.since_ms(last));
        sender.last = sender.last.max(Some(at));
        if (1..=GAP_MAX_MS).contains(&gap_ms) {
            sender.every_ms = gap_ms;
            self.every_ms = self.every_ms.max(gap_ms);
            if at > self.newest {
                self.covered_ms += gap_ms.min(at.since_ms(self.newest));
                (self.newest, self.points) = (at, 0);
            }
        }
        self.points += usize::from(at == self.newest);
    }

    /// Records that the sender would have reported work. Unlike a counter, this says nothing about
    /// a gap before it.
    pub fn sign_of_life(&mut self, sender: u64, at: Timestamp) {
        if let Some(known) = self.senders.get_mut(&sender)
            && let Some(gap_ms) = known.last.map(|last| at.since_ms(last))
            && gap_ms > SIGN_OF_LIFE_GAP_MS.max(known.every_ms * 3 / 2)
        {
            (known.last, known.every_ms) = (None, gap_ms.min(GAP_MAX_MS));
        }
        self.report(sender, at, 0.0);
    }

    pub fn has_room(&self, sender: u64, senders_max: usize) -> bool {
        self.senders.len() < senders_max || self.senders.contains_key(&sender)
    }

    /// Returns the work since the last step.
    pub fn pending(&self) -> f64 {
        self.senders.values().filter_map(|one| one.done).sum()
    }

    /// Ends a step if one is due. Also returns whether it can be trusted, which it cannot if those
    /// who did the work are silent and may still be among the `ready` pods.
    pub fn close(&mut self, now: Timestamp, ready: Option<f64>) -> Option<(Step, bool)> {
        if self.newest.since_ms(now) > GAP_MAX_MS {
            *self = Self::default();
        }
        let is_recent = |last: Timestamp| now.since_ms(last).abs() < HOUR_MS;
        self.senders
            .retain(|_, one| one.last.is_some_and(is_recent));
        // The rest of a report may be on its way, so one that looks short waits for one call.
        if self.covered_ms < self.every_ms.max(STEP_MIN_MS) * 9 / 10
            || self.points < std::mem::take(&mut self.points_before)
        {
            return None;
        }
        let step = Step {
            at: self.newest,
            ms: std::mem::take(&mut self.covered_ms),
            done: self.pending(),
        };
        (self.every_ms, self.points_before) = (0, self.points);
        let (mut reporting, mut heard, mut unheard) = (0.0, 0.0, 0.0);
        for one in self.senders.values() {
            match one.done {
                Some(_) => (reporting, heard) = (reporting + 1.0, heard + one.done_before),
                None => unheard += one.done_before,
            }
        }
        let is_whole = unheard <= f64::max(heard, 10.0 * step.done)
            || ready.is_some_and(|ready| reporting >= ready);
        for one in self.senders.values_mut() {
            let done = one.done.take().unwrap_or(0.0);
            if is_whole {
                one.done_before = done;
            }
        }
        Some((step, is_whole))
    }
}
