//! Finds steady work that ends at an hour when it never does.

use super::hours::HourlyLows;
use super::{MEMORY_MS, Mean, SLACK_MS, Shortfall, Step, WARM_UP_MS, is_same_time_on_later_day};
use picket_core::time::{DAY_MS, HOUR_MS, MINUTE_MS, Timestamp};
use serde::{Deserialize, Serialize};

/// Work has ended at this share of its pace, and is back at the next.
const ENDED_SHARE: f64 = 0.05;
const RESUMED_SHARE: f64 = 0.25;
/// Less work per second may come from one user, who is free to leave. Half is enough at an hour
/// that earlier days have shown.
const PACE_MIN: f64 = 0.2;
/// Work is not steady if it pauses for more than this share of the time.
const IDLE_SHARE_MAX: f64 = 0.1;
/// Work is fading below this share of its last half hour.
const FADING_SHARE: f64 = 0.45;
/// A pause of this length, after which work returns, was a night or a weekend.
const NIGHT_MS: std::ops::Range<i64> = 2 * HOUR_MS..3 * DAY_MS;
const STOPS_MAX: usize = 32;

/// What is kept across restarts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StopHabits {
    lows: HourlyLows,
    /// When the reported stops began, newest first.
    stops: Vec<Timestamp>,
    /// The last three times that work leapt up, newest first, with its pace before.
    leaps: Vec<(Timestamp, f64)>,
    /// The most work that a harmless pause has lately lacked.
    pause: f64,
}

impl StopHabits {
    pub fn known_hours(&self) -> usize {
        self.lows.known_hours()
    }
}

#[derive(Copy, Clone, Debug, Default)]
struct RecentPace {
    at: Timestamp,
    fast: Mean<1>,
    /// `fast` without the last step, within which a stop may have begun.
    before: f64,
    slow: Mean<30>,
    idle: Mean<30>,
    /// Work and seconds that are too few yet for an hour's low.
    block: (f64, f64),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct StopWatch {
    pub habits: StopHabits,
    recent: RecentPace,
    /// The current pause, and for how many ms reports have shown it.
    pause: Option<(Shortfall, i64)>,
}

impl StopWatch {
    pub fn shortfall(&self) -> Option<&Shortfall> {
        let (found, _) = self.pause.as_ref()?;
        found.is_confirmed().then_some(found)
    }

    pub fn inherit(&mut self, found: Shortfall) {
        let ms = found.last_seen.since_ms(found.onset);
        self.pause = Some((found, ms));
    }

    /// Takes the end of the work as intended.
    pub fn accept(&mut self) {
        if let Some((found, _)) = self.pause.take().filter(|(one, _)| one.is_confirmed()) {
            self.remember(&found);
        }
        self.recent = RecentPace::default();
    }

    /// Returns true if work goes on at about its usual pace, or faster.
    pub fn keeps_pace(&self) -> bool {
        let RecentPace { fast, slow, .. } = self.recent;
        self.pause.is_none() && fast.value > (0.7 * slow.value).max(PACE_MIN / 2.0)
    }

    /// Ends a stop as soon as a part of a step has enough work.
    pub fn end_if_resumed(&mut self, part: Step) {
        let is_current = |found: &Shortfall| part.at >= found.last_seen;
        if self.shortfall().is_some_and(is_current)
            && self.is_resumed_by(part)
            && let Some((found, _)) = self.pause.take()
        {
            self.remember(&found);
        }
    }

    fn is_resumed_by(&self, step: Step) -> bool {
        self.pause.as_ref().is_some_and(|(found, _)| {
            // A stop at noon may be repaired at night.
            let usual = self.habits.lows.usual(step.at).unwrap_or(f64::MAX);
            let pace = (RESUMED_SHARE * usual).max(3.0 * found.value);
            step.done > (pace.min(RESUMED_SHARE * found.expected) * step.seconds()).max(1.0)
        })
    }

    /// If `is_sampled`, only silence counts, because fewer spans may mean that fewer are kept.
    pub fn observe(&mut self, step: Step, is_sampled: bool, sigma: f64) {
        if step.at.since_ms(self.recent.at) - step.ms > SLACK_MS {
            self.recent = RecentPace::default();
            self.pause.take_if(|(found, _)| !found.is_confirmed());
        }
        self.recent.at = step.at;
        let (rate, is_resumed) = (step.done / step.seconds(), self.is_resumed_by(step));
        let ended_share = if is_sampled { 0.0 } else { ENDED_SHARE };
        let begun = self.pause.take().or_else(|| {
            let pace = self.steady_pace(step.at)?;
            (rate <= ended_share * pace).then(|| (Shortfall::beginning_with(step, pace), 0))
        });
        let Some((mut found, ms)) = begun else {
            return self.learn(step);
        };
        if step.at <= found.last_seen {
            // After a restart, telemetry from before an inherited stop is read again.
            if step.at <= found.onset {
                self.learn(step);
            }
            self.pause = Some((found, ms));
            return;
        }
        let due = found.expected * step.seconds();
        let done = found.harm.all - found.harm.bad + step.done;
        // The margin allows for a stray request.
        let trickles = done > ended_share * (found.harm.all + due + 30.0);
        if found.is_confirmed() {
            if is_resumed || (is_sampled && step.done > 0.0) {
                return self.remember(&found);
            }
        } else if is_resumed || trickles {
            self.habits.pause = self.habits.pause.max(found.harm.bad);
            self.recent.idle.add(1.0, ms);
            return self.learn(step);
        }
        found.harm.all += due;
        found.harm.bad += due - step.done;
        found.value = found.expected * done / found.harm.all.max(1.0);
        (found.last_seen, found.harm.goes_on) = (step.at, true);
        if found.harm.bad > 2.0 * self.habits.pause && step.done <= ENDED_SHARE * due + 1.0 {
            found.escalate(ms + step.ms, sigma);
        }
        self.pause = Some((found, ms + step.ms));
    }

    /// Returns the work per second that can be relied on at this time, if any.
    fn steady_pace(&self, at: Timestamp) -> Option<f64> {
        let (recent, habits) = (&self.recent, &self.habits);
        let usual = habits.lows.usual(at);
        // What was switched on may be switched off, unless earlier days show that it stays.
        let is_bursty = (habits.leaps.get(2)).is_some_and(|(then, _)| at.since_ms(*then) < DAY_MS);
        let burst_ms = if usual.is_none() || is_bursty {
            DAY_MS
        } else {
            HOUR_MS
        };
        let level = (habits.leaps.iter())
            .filter(|(then, _)| at.since_ms(*then) < burst_ms)
            .fold(recent.slow.value, |level, (_, from)| level.min(*from));
        let pace = level.min(recent.before).min(usual.unwrap_or(f64::MAX));
        let is_steady = recent.slow.seen_ms >= WARM_UP_MS
            && recent.idle.value <= IDLE_SHARE_MAX
            && pace >= usual.map_or(PACE_MIN, |_| PACE_MIN / 2.0)
            && (recent.before >= FADING_SHARE * level || habits.lows.days_before(at, 7).is_some());
        is_steady.then_some(pace)
    }

    fn learn(&mut self, step: Step) {
        let (recent, habits) = (&mut self.recent, &mut self.habits);
        let rate = step.done / step.seconds();
        let is_apart = |(then, _): &(Timestamp, f64)| step.at.since_ms(*then) > 10 * MINUTE_MS;
        if step.done >= 10.0
            && rate > 8.0 * recent.before
            && recent.slow.seen_ms >= 3 * step.ms
            && habits.leaps.first().is_none_or(is_apart)
        {
            habits.leaps.insert(0, (step.at, recent.before));
            habits.leaps.truncate(3);
        }
        habits.pause *= (-step.ms as f64 / DAY_MS as f64).exp();
        recent.before = recent.fast.value;
        recent.fast.add(rate, step.ms);
        recent.slow.add(rate, step.ms);
        recent.idle.add(f64::from(step.done <= 0.0), step.ms);
        let (done, seconds) = (recent.block.0 + step.done, recent.block.1 + step.seconds());
        recent.block = (done, seconds);
        if seconds >= 270.0 || seconds * recent.slow.value >= 60.0 {
            habits.lows.record(step.at, done / seconds);
            recent.block = (0.0, 0.0);
        }
    }

    /// Learns from a stop that is over, but only if it looks like a habit.
    fn remember(&mut self, found: &Shortfall) {
        let (habits, onset) = (&mut self.habits, found.onset);
        habits
            .stops
            .retain(|then| onset.since_ms(*then) < MEMORY_MS);
        let ms = found.last_seen.since_ms(onset);
        let recurs = (habits.stops.iter()).any(|then| is_same_time_on_later_day(*then, onset));
        let is_first_night = habits.lows.usual(onset).is_none();
        let is_first_weekend = ms >= DAY_MS && habits.lows.days_before(onset, 7).is_none();
        if recurs || (NIGHT_MS.contains(&ms) && (is_first_night || is_first_weekend)) {
            for since_ms in (0..ms.min(NIGHT_MS.end)).step_by(SLACK_MS as usize) {
                habits.lows.record(onset.plus_ms(since_ms), found.value);
            }
        }
        habits.stops.insert(0, onset);
        habits.stops.truncate(STOPS_MAX);
    }
}
