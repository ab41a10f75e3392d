//! Counts patterns before and during a harm, and decides which are new.

use picket_core::log_patterns::LogPattern;
use picket_core::redact::Redacted;
use picket_core::time::Timestamp;
use picket_knowledge::logs::{Level, Message};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The periods: what is usual, the time in which a cause may precede its harm, and the harm.
const PAST: usize = 0;
const LEAD: usize = 1;
const HARM: usize = 2;
const PAST_MS: i64 = 60 * 60_000;
pub const LEAD_MS: i64 = 2 * 60_000;
/// Telemetry dates a harm a little late.
const ONSET_LAG_MS: i64 = 15_000;
const START_UP_MS: i64 = 30_000;
/// A sample of the past that is this long counts like the whole.
const LONG_SAMPLE_MS: i64 = 5 * 60_000;
/// A known pattern is new if it is this many times as frequent as it was.
const SURGE_FACTOR: f64 = 10.0;
/// Fewer messages may be chance.
const REPEATS_MIN: u32 = 5;
/// For errors, and again for other messages.
const PATTERNS_MAX: usize = 200;
/// Likewise. Masking takes most of the time.
const MASKED_PER_ANSWER_MAX: usize = 500;

#[derive(Debug, Default)]
struct Tally {
    is_error: bool,
    counts: [u32; 3],
    first_at: [Option<Timestamp>; 3],
    last_at: Timestamp,
}

/// The patterns of the containers of one name. Arrays of three have an entry for each period.
#[derive(Debug, Default)]
pub struct Tallies {
    pub starts: [Timestamp; 3],
    patterns: BTreeMap<Redacted, Tally>,
    read_ms: [i64; 3],
    skipped_ms: [i64; 3],
    messages: u64,
    /// Whether a limit has dropped other messages, and errors.
    has_dropped: [bool; 2],
}

impl Tallies {
    pub fn new(onset: Timestamp) -> Self {
        Self {
            starts: [LEAD_MS + PAST_MS, LEAD_MS, ONSET_LAG_MS].map(|ms| onset.plus_ms(-ms)),
            ..Self::default()
        }
    }

    fn add_span(&self, ms: [i64; 3], from: Timestamp, until: Timestamp) -> [i64; 3] {
        std::array::from_fn(|period| {
            let end = self
                .starts
                .get(period + 1)
                .map_or(until, |at| until.min(*at));
            ms[period] + end.since_ms(from.max(self.starts[period])).max(0)
        })
    }

    pub fn skip(&mut self, from: Timestamp, until: Timestamp) {
        self.skipped_ms = self.add_span(self.skipped_ms, from, until);
    }

    /// Counts all that a container, which began at `started`, has written in a span of time.
    pub fn count(
        &mut self,
        all: &[Message],
        started: Timestamp,
        from: Timestamp,
        until: Timestamp,
    ) {
        self.read_ms = self.add_span(self.read_ms, from, until);
        self.messages += all.len() as u64;
        let mut masked = [BTreeMap::new(), BTreeMap::new()];
        for Message { at, level, text } in all.iter().filter(|one| !one.text.is_empty()) {
            let is_error = *level == Level::Error
                || (*level == Level::Warning && at.since_ms(started) > START_UP_MS);
            // Every start writes these, and the past may have had no start.
            if !is_error && at.since_ms(started) <= START_UP_MS {
                continue;
            }
            let (masked, outline) = (&mut masked[usize::from(is_error)], outline(text));
            if masked.len() >= MASKED_PER_ANSWER_MAX && !masked.contains_key(&outline) {
                self.has_dropped[usize::from(is_error)] = true;
                continue;
            }
            let pattern = masked
                .entry(outline)
                .or_insert_with(|| Redacted::pattern(text));
            let tally = self.patterns.entry(pattern.clone()).or_default();
            let period = self
                .starts
                .iter()
                .rposition(|start| start <= at)
                .unwrap_or(PAST);
            tally.is_error |= is_error;
            tally.counts[period] = tally.counts[period].saturating_add(1);
            tally.first_at[period] = Some(tally.first_at[period].unwrap_or(*at).min(*at));
            tally.last_at = tally.last_at.max(*at);
        }
        let mut all = Vec::from_iter(std::mem::take(&mut self.patterns));
        // Among those that repeat, the recent ones stay, so that a new error always finds room.
        all.sort_by_key(|(_, one)| Reverse((one.counts.iter().any(|n| *n > 1), one.last_at)));
        let mut seen = [0, 0];
        for (text, tally) in all {
            let kind = usize::from(tally.is_error);
            seen[kind] += 1;
            if seen[kind] > PATTERNS_MAX {
                self.has_dropped[kind] = true;
            } else {
                self.patterns.insert(text, tally);
            }
        }
    }

    fn is_past_thin(&self) -> bool {
        self.skipped_ms[PAST] > 0 && self.read_ms[PAST] < LONG_SAMPLE_MS
    }

    pub fn is_partial(&self) -> bool {
        self.is_past_thin()
            || self.skipped_ms[LEAD] + self.skipped_ms[HARM] > 0
            || self.has_dropped.contains(&true)
    }

    pub fn new_patterns(&self) -> Vec<LogPattern> {
        let new = self.patterns.iter().filter_map(|(text, tally)| {
            let since = self.new_since(tally)?;
            Some(LogPattern {
                first_at: *tally.first_at[since..].iter().flatten().next()?,
                last_at: tally.last_at,
                count: tally.counts[since..]
                    .iter()
                    .copied()
                    .fold(0, u32::saturating_add),
                is_error: tally.is_error,
                text: text.clone(),
            })
        });
        new.collect()
    }

    /// Returns the period from which a pattern is new, or `None` if it may be habitual.
    fn new_since(&self, tally: &Tally) -> Option<usize> {
        let counts = tally.counts;
        if counts[PAST] == 0 && !self.is_past_thin() {
            let may_be_forgotten = self.has_dropped[usize::from(tally.is_error)];
            return (!may_be_forgotten || counts[HARM] >= REPEATS_MIN).then_some(LEAD);
        }
        let usual = if self.read_ms[PAST] > 0 { PAST } else { LEAD };
        // An error that fills a log without a past has broken a silence, or flooded the past out.
        let recent = u64::from(counts[LEAD]) + u64::from(counts[HARM]);
        if usual == LEAD && tally.is_error && 4 * recent >= self.messages {
            return Some(LEAD);
        }
        // A short sample may have missed a rare pattern.
        let usual_rate = f64::from(counts[usual]).max(0.3) / self.read_ms[usual].max(1) as f64;
        let surges = |period: usize| {
            f64::from(counts[period]) > SURGE_FACTOR * usual_rate * self.read_ms[period] as f64
        };
        let since = if counts[usual] == 0 || surges(LEAD) {
            LEAD
        } else {
            HARM
        };
        (counts[HARM] >= REPEATS_MIN && surges(HARM)).then_some(since)
    }
}

/// A cheap stand-in for the pattern: messages with the same outline are masked only once.
pub fn outline(message: &str) -> String {
    let words = message.split(|c: char| !c.is_alphanumeric()).map(|word| {
        let is_status = word.len() == 3 && word.starts_with(['4', '5']);
        let is_value = word.starts_with(|c: char| c.is_ascii_digit())
            || (word.len() > 3 && word.bytes().all(|byte| byte.is_ascii_hexdigit()))
            || word.bytes().filter(u8::is_ascii_digit).count() > 2;
        if is_value && !is_status { "0" } else { word }
    });
    words.collect()
}
