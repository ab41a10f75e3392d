//! Follows what the exporters of a database, a cache or a broker report, and what is usual for it.

use super::pod::sender_key;
use super::{POD_EXPIRY_MS, ServiceState};
use crate::detector::limits::Limit;
use crate::intake::cadence::ReportingInterval;
use crate::intake::measure::{StoreFact as F, read_store};
use picket_core::keys::key_of;
use picket_core::signal::{MetricPoint, Resource};
use picket_core::store_state::{StoreState, StoreTrouble as T};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// A report counts for at least this long, which must also suit a pod's first one.
const FRESH_MS: i64 = 75_000;
const LONG_LOCK_MS: i64 = 10_000;
/// After this long, a state is how the store is run.
const USUAL_AFTER_MS: i64 = 86_400_000;
const FAILOVER_SHOWN_MS: i64 = 3_600_000;
/// Servers refuse clients a little below their limits, to keep room for themselves.
const FULL_SHARE: f64 = 0.97;
const RESERVED_CONNECTIONS: f64 = 3.0;
/// A trouble is usual if this share of the earlier reports had it.
const USUAL_SHARE: f64 = 0.2;
/// An episode counts as at most this many reports, so that one long fault hides no second one.
const EPISODE_REPORTS_MAX: f64 = 3.0;
/// What remains of the earlier reports' weight with each good one.
const FADING: f64 = 0.999;

/// The newest report of one fact.
#[derive(Clone, Debug, Default)]
struct Level {
    at: Timestamp,
    /// By series, so that a repeated sample counts once.
    parts: BTreeMap<u64, f64>,
    sum_before: Option<f64>,
}

/// How often a pod has had one trouble.
#[derive(Copy, Clone, Debug, Default)]
struct Habit {
    good: f64,
    bad: f64,
    /// The start and the number of reports of the current episode.
    episode: Option<(Timestamp, f64)>,
}

impl Habit {
    fn record(&mut self, is_bad: Option<bool>, at: Timestamp) {
        if is_bad == Some(true) {
            self.episode.get_or_insert((at, 0.0)).1 += 1.0;
            return;
        }
        let ended = self.episode.take().map_or(0.0, |(_, reports)| reports);
        if is_bad.is_some() {
            self.bad = self.bad * FADING + ended.min(EPISODE_REPORTS_MAX);
            self.good = self.good * FADING + 1.0;
        }
    }

    fn unusual_since(&self) -> Option<Timestamp> {
        let (since, _) = self.episode?;
        (self.bad < USUAL_SHARE * (self.good + self.bad)).then_some(since)
    }
}

#[derive(Copy, Clone, Debug)]
enum Role {
    Writer { took_over_at: Option<Timestamp> },
    Reader { since: Timestamp },
}

/// What outlasts the pods.
#[derive(Copy, Clone, Debug, Default)]
struct Past {
    answered_at: Option<Timestamp>,
    /// When a pod last took writes, and its key.
    writer: Option<(Timestamp, u64)>,
}

/// One pod of the store.
#[derive(Clone, Debug, Default)]
struct Member {
    at: Timestamp,
    cadence: ReportingInterval,
    levels: BTreeMap<F, Level>,
    habits: BTreeMap<T, Habit>,
    role: Option<Role>,
}

impl Member {
    fn is_fresh(&self, report: Timestamp, now: Timestamp) -> bool {
        now.since_ms(report) <= self.cadence.timeout_ms(FRESH_MS)
    }

    fn level(&self, fact: F) -> Option<&Level> {
        self.levels.get(&fact).filter(|level| match fact {
            // Their series may vanish instead of becoming zero.
            F::Locks | F::IdleTransactionSeconds | F::Primary | F::Replica => level.at == self.at,
            _ => self.is_fresh(level.at, self.at),
        })
    }

    fn sum(&self, fact: F) -> Option<f64> {
        Some(self.level(fact)?.parts.values().sum())
    }

    fn has(&self, fact: F) -> Option<bool> {
        self.sum(fact).map(|sum| sum > 0.0)
    }

    fn takes_writes(&self) -> Option<bool> {
        self.has(F::Primary).or(self.has(F::Replica).map(|is| !is))
    }

    fn is_out_of_connections(&self) -> Option<bool> {
        let Some(used) = self.sum(F::Connections) else {
            return self.has(F::ConnectionAlarm);
        };
        let with_free = self.sum(F::FreeConnections).map(|free| used + free);
        let limit = self
            .sum(F::ConnectionLimit)
            .or(self.sum(F::RepeatedConnectionLimit))
            .or(with_free)?;
        Some(limit > 0.0 && used >= (FULL_SHARE * limit).min(limit - RESERVED_CONNECTIONS))
    }

    fn is_full(&self) -> Option<bool> {
        let memory = self.sum(F::Memory).zip(self.sum(F::MemoryLimit));
        let is_at_limit = memory.map(|(used, limit)| {
            limit > 0.0 && used >= FULL_SHARE * limit && self.has(F::NeverEvicts) == Some(true)
        });
        let before = self.level(F::RefusedWrites).and_then(|one| one.sum_before);
        let refuses = before.map(|before| self.sum(F::RefusedWrites) > Some(before));
        // Nothing is known before the counter's second report.
        if self.has(F::RefusedWrites) == Some(true) && refuses.is_none() {
            return is_at_limit.filter(|is| *is);
        }
        self.has(F::SpaceAlarm).max(is_at_limit).max(refuses)
    }

    /// Judges the newest report. Its samples come in any order, so only the next report shows that
    /// it is complete.
    fn close_report(&mut self, key: u64, past: &mut Past) {
        let (at, answers) = (self.at, self.has(F::Up) != Some(false));
        for (trouble, is_bad) in [
            (T::Unreachable, self.has(F::Up).map(|is_up| !is_up)),
            (T::Locked, self.has(F::Locks).or(Some(false))),
            (T::OutOfConnections, self.is_out_of_connections()),
            (T::Full, self.is_full()),
        ] {
            let is_bad = is_bad.filter(|_| answers || trouble == T::Unreachable);
            self.habits.entry(trouble).or_default().record(is_bad, at);
        }
        past.answered_at = past.answered_at.max(answers.then_some(at));
        let follows_other = past.writer.is_some_and(|(_, writer)| writer != key);
        self.role = match (self.takes_writes(), self.role) {
            (Some(true), None | Some(Role::Reader { .. })) => Some(Role::Writer {
                took_over_at: (self.role.is_some() && follows_other).then_some(at),
            }),
            (Some(false), None | Some(Role::Writer { .. })) => Some(Role::Reader { since: at }),
            (_, unchanged) => unchanged,
        };
        if self.takes_writes() == Some(true) {
            past.writer = past.writer.max(Some((at, key)));
        }
    }

    /// A transaction that was left open shows in one report that a lock is no short one.
    fn is_lock_long(&self, since: Timestamp) -> bool {
        let idle = self.level(F::IdleTransactionSeconds).into_iter();
        let mut ages_s = idle.flat_map(|level| level.parts.values());
        self.at.since_ms(since) >= LONG_LOCK_MS
            || ages_s.any(|age_s| age_s * 1_000.0 >= LONG_LOCK_MS as f64)
    }

    /// `wrote_at` is when the store last took writes, if none of its pods does now.
    fn role_trouble(&self, wrote_at: Option<Timestamp>) -> Option<(T, Timestamp)> {
        match self.takes_writes().and(self.role)? {
            Role::Writer { took_over_at } => took_over_at
                .filter(|at| self.at.since_ms(*at) < FAILOVER_SHOWN_MS)
                .map(|at| (T::FailedOver, at)),
            // An older replica says nothing about a primary whose exporter is silent.
            Role::Reader { since } => self
                .is_fresh(since, wrote_at?)
                .then_some((T::ReadOnly, since)),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct StoreWatch {
    members: BTreeMap<u64, Member>,
    past: Past,
}

impl StoreWatch {
    /// Returns the pod with its report at `at` begun, or `None` if there are too many pods.
    fn member(&mut self, key: u64, at: Timestamp, room: usize) -> Option<&mut Member> {
        if !self.members.contains_key(&key) {
            // A new pod is compared with those before it, so that a bad release is not usual.
            let newest = self.members.values().max_by_key(|one| one.at);
            let mut habits = newest.map(|one| one.habits.clone()).unwrap_or_default();
            habits.values_mut().for_each(|one| one.episode = None);
            self.members
                .retain(|_, one| at.since_ms(one.at) < POD_EXPIRY_MS);
            if self.members.len() >= room {
                return None;
            }
            self.members.insert(
                key,
                Member {
                    at,
                    habits,
                    ..Member::default()
                },
            );
        }
        let member = self.members.get_mut(&key)?;
        if at > member.at {
            member.close_report(key, &mut self.past);
            if !member.is_fresh(member.at, at) {
                member.levels.clear();
                member
                    .habits
                    .values_mut()
                    .for_each(|one| one.episode = None);
            }
            member.at = at;
        }
        member.cadence.record_report(at);
        Some(member)
    }
}

impl ServiceState {
    pub(super) fn observe_store(&mut self, point: &MetricPoint, resource: &Resource) {
        for (fact, value) in read_store(point) {
            let (key, at) = (key_of(sender_key(resource)), point.at);
            let Some(member) = self.store.member(key, at, self.series_max) else {
                self.reached.insert(Limit::Pods);
                return;
            };
            let level = member.levels.entry(fact).or_default();
            if at > level.at {
                let before = std::mem::take(&mut level.parts).into_values();
                (level.at, level.sum_before) = (at, before.reduce(|a, b| a + b));
            }
            if level.parts.len() >= self.series_max {
                self.reached.insert(Limit::Series);
            } else if at == level.at {
                let series = key_of((&point.name, point.attributes.packed()));
                level.parts.insert(series, value);
            }
        }
    }

    pub fn has_store_exporter(&self) -> bool {
        !self.store.members.is_empty()
    }

    /// Returns `None` if no exporter has described the service.
    pub(super) fn store_state(&self, now: Timestamp) -> Option<StoreState> {
        if !self.has_store_exporter() {
            return None;
        }
        // A copy, because more samples of the newest reports may follow.
        let StoreWatch {
            mut members,
            mut past,
        } = self.store.clone();
        let now = self.arrival.sender_time(now);
        members.retain(|key, member| {
            member.close_report(*key, &mut past);
            member.is_fresh(member.at, now)
        });
        let has_writer = members.values().any(|one| one.takes_writes() == Some(true));
        let wrote_at = past.writer.filter(|_| !has_writer).map(|(at, _)| at);
        let mut troubles = Vec::new();
        for member in members.values() {
            let unusual = (member.habits.iter())
                .filter_map(|(trouble, habit)| Some((*trouble, habit.unusual_since()?)))
                .filter(|(trouble, since)| *trouble != T::Locked || member.is_lock_long(*since))
                .chain(member.role_trouble(wrote_at))
                .filter(|(_, since)| now.since_ms(*since) < USUAL_AFTER_MS);
            troubles.extend(unusual.map(|(one, since)| (one, self.arrival.local_time(since))));
        }
        troubles.sort_unstable();
        troubles.dedup_by_key(|(trouble, _)| *trouble);
        Some(StoreState {
            answered_at: past.answered_at.map(|at| self.arrival.local_time(at)),
            troubles,
        })
    }
}
