//! Periods in which Picket changes nothing: release nights, maintenance windows, holidays.

mod interval;

pub use interval::UtcInterval;

use crate::action::{Action, RemediationKind};
use crate::config::Span;
use crate::ids::{AgentKind, ClusterName};
use crate::limits::{LimitRule, Violation, Wording};
use crate::selector::Selector;
use crate::time::{MINUTE_MS, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

const DAY_MINUTES: i64 = 24 * 60;

/// A period in which Picket makes no changes. Undos are exempt, because they restore the previous
/// state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Freeze {
    /// `None` matches all agents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<AgentKind>,
    /// `None` matches all clusters.
    #[serde(default)]
    pub cluster: Option<ClusterName>,
    /// `None` matches all namespaces.
    #[serde(default)]
    pub namespace: Option<String>,
    /// Lists of places. `cluster` and `namespace` each count as one more value.
    #[serde(flatten)]
    pub selector: Selector,
    pub when: FreezeTime,
    /// Kinds of actions that remain allowed, such as a quarantine.
    #[serde(default)]
    pub except: Vec<RemediationKind>,
    /// The reason, shown when an action is refused.
    pub why: String,
}

/// The schedule of a freeze, on the coordinator's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum FreezeTime {
    /// A single period.
    Between {
        /// Start of the freeze, inclusive.
        from: Timestamp,
        /// End of the freeze, exclusive.
        until: Timestamp,
    },
    /// A period that repeats every week.
    Weekly {
        /// Days on which it starts (UTC).
        days: Vec<Weekday>,
        /// Start as a minute of the day, 0 to 1439 (UTC).
        from_minute: u16,
        /// Duration, at most a week. It may extend past midnight.
        minutes: u16,
    },
    /// A period that repeats every week on the clocks of a time zone.
    WeeklyInZone {
        /// An IANA name, such as `Europe/Berlin`.
        timezone: String,
        /// Days on which it starts.
        days: Vec<Weekday>,
        /// Start as a minute of the day, 0 to 1439.
        from_minute: u16,
        /// How far the zone's clocks advance until it ends, at most a week.
        minutes: u16,
        /// The same schedule in UTC, which alone decides. Whoever saves the policy computes it.
        #[serde(default)]
        intervals: Vec<UtcInterval>,
    },
}

/// A day of the week.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Weekday {
    /// ISO 8601 day 1.
    Monday,
    /// ISO 8601 day 2.
    Tuesday,
    /// ISO 8601 day 3.
    Wednesday,
    /// ISO 8601 day 4.
    Thursday,
    /// ISO 8601 day 5.
    Friday,
    /// ISO 8601 day 6.
    Saturday,
    /// ISO 8601 day 7.
    Sunday,
}

impl Weekday {
    /// Returns the day with this English name, in any case.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        use Weekday::{Friday, Monday, Saturday, Sunday, Thursday, Tuesday, Wednesday};
        [
            Monday, Tuesday, Wednesday, Thursday, Friday, Saturday, Sunday,
        ]
        .into_iter()
        .find(|day| name.eq_ignore_ascii_case(&format!("{day:?}")))
    }
}

impl FreezeTime {
    /// Returns true if the freeze is in force at `now`.
    #[must_use]
    pub fn is_active(&self, now: Timestamp) -> bool {
        match self {
            Self::Between { from, until } => (*from..*until).contains(&now),
            Self::Weekly {
                days,
                from_minute,
                minutes,
            } => days.iter().any(|day| {
                let week = 7 * DAY_MINUTES;
                let begins = *day as i64 * DAY_MINUTES + i64::from(*from_minute);
                (minute_of_week(now) - begins).rem_euclid(week) < i64::from(*minutes).min(week)
            }),
            Self::WeeklyInZone { intervals, .. } => interval::is_active(intervals, now),
        }
    }

    /// Returns until when a freeze in a time zone follows that zone's clocks. After that it covers
    /// the hours of both summer and winter.
    #[must_use]
    pub fn exact_until(&self) -> Option<Timestamp> {
        match self {
            Self::WeeklyInZone { intervals, .. } => interval::exact_until(intervals),
            Self::Between { .. } | Self::Weekly { .. } => None,
        }
    }

    /// Returns true if this schedule is certain to be active whenever `earlier` is, from `now` on.
    fn includes(&self, earlier: &Self, now: Timestamp) -> bool {
        match (self, earlier) {
            (Self::Between { from, until }, Self::Between { from: a, until: b }) => {
                *from <= now.max(*a) && until >= b
            }
            (
                Self::Weekly {
                    days,
                    from_minute,
                    minutes,
                },
                Self::Weekly {
                    days: old_days,
                    from_minute: old_from,
                    minutes: old_minutes,
                },
            ) => old_days.iter().all(|old| {
                days.iter().any(|day| {
                    let later = (*old as i64 - *day as i64) * DAY_MINUTES + i64::from(*old_from)
                        - i64::from(*from_minute);
                    later.rem_euclid(7 * DAY_MINUTES) + i64::from(*old_minutes)
                        <= i64::from(*minutes)
                })
            }),
            (Self::WeeklyInZone { intervals, .. }, Self::WeeklyInZone { intervals: old, .. }) => {
                intervals == old || interval::include(intervals, old, now)
            }
            _ => false,
        }
    }
}

impl fmt::Display for FreezeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (zone, days, from_minute, minutes) = match self {
            Self::Between { from, until } => {
                return write!(f, "from {} until {}", from.to_rfc3339(), until.to_rfc3339());
            }
            Self::Weekly {
                days,
                from_minute,
                minutes,
            } => ("UTC", days, from_minute, minutes),
            Self::WeeklyInZone {
                timezone,
                days,
                from_minute,
                minutes,
                ..
            } => (timezone.as_str(), days, from_minute, minutes),
        };
        let days: Vec<_> = days.iter().map(|day| format!("{day:?}")).collect();
        write!(
            f,
            "every {} from {:02}:{:02} {zone} for {}",
            days.join(", "),
            from_minute / 60,
            from_minute % 60,
            Span::from_ms(i64::from(*minutes) * MINUTE_MS)
        )
    }
}

/// Returns the minutes since Monday, 00:00 UTC. The first day of the Unix epoch was a Thursday.
fn minute_of_week(now: Timestamp) -> i64 {
    (now.0.div_euclid(MINUTE_MS) + 3 * DAY_MINUTES).rem_euclid(7 * DAY_MINUTES)
}

impl Freeze {
    /// Returns true if the freeze forbids this action of this agent.
    #[must_use]
    pub fn covers(&self, agent: AgentKind, action: &Action, now: Timestamp) -> bool {
        self.agent.is_none_or(|a| a == agent)
            && action
                .workloads()
                .iter()
                .any(|service| self.selects(service))
            && !action.is_permitted_by(|kind| self.except.contains(&kind))
            && self.when.is_active(now)
    }

    /// Returns true if the freeze will never be active again.
    #[must_use]
    pub fn has_ended(&self, now: Timestamp) -> bool {
        matches!(self.when, FreezeTime::Between { until, .. } if until <= now)
    }

    /// Returns true if the freeze is certain to forbid all that `earlier` forbids from `now` on.
    pub(crate) fn includes(&self, earlier: &Self, now: Timestamp) -> bool {
        (self.agent.is_none() || self.agent == earlier.agent)
            && self.place().includes(&earlier.place())
            && self.except.iter().all(|kind| earlier.except.contains(kind))
            && self.when.includes(&earlier.when, now)
    }
}

/// Returns the violation for the first freeze that forbids the action.
#[must_use]
pub fn check_freezes<'a>(
    freezes: impl IntoIterator<Item = &'a Freeze>,
    agent: AgentKind,
    action: &Action,
    now: Timestamp,
) -> Option<Violation> {
    let freeze = freezes
        .into_iter()
        .find(|freeze| freeze.covers(agent, action, now))?;
    Some(Violation::new(
        LimitRule::ChangeFreeze,
        None,
        Wording::Current.frozen(&freeze.why),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Remediation;
    use crate::ids::ServiceId;

    /// Friday, 2026-11-27, 22:00 UTC.
    const FRIDAY_EVENING: Timestamp = Timestamp(1_795_816_800_000);

    fn freeze_during(when: FreezeTime) -> Freeze {
        Freeze {
            agent: None,
            cluster: None,
            namespace: None,
            selector: Default::default(),
            when,
            except: vec![],
            why: "release night".into(),
        }
    }

    fn action_for(remediation: Remediation) -> Action {
        Action {
            service: ServiceId::new("east", "shop", "cart"),
            remediation,
        }
    }

    #[test]
    fn a_week_begins_on_monday_and_windows_run_past_midnight() {
        let weekly = |days: &[Weekday], from_minute, minutes| FreezeTime::Weekly {
            days: days.to_vec(),
            from_minute,
            minutes,
        };
        let after = |minutes: i64| FRIDAY_EVENING.plus_ms(minutes * MINUTE_MS);
        let night = weekly(&[Weekday::Friday], 22 * 60, 8 * 60);
        assert!(
            !night.is_active(after(-1))
                && night.is_active(after(0))
                && night.is_active(after(479))
                && !night.is_active(after(480))
        );
        let sunday = weekly(&[Weekday::Sunday], 23 * 60, 120);
        assert!(
            sunday.is_active(after(2 * 24 * 60 + 60)) && sunday.is_active(after(2 * 24 * 60 + 179)),
            "a freeze that starts on Sunday must continue into Monday"
        );
        assert!(!weekly(&[], 0, 1440).is_active(FRIDAY_EVENING));
        assert!(
            weekly(&[Weekday::Saturday], 0, u16::MAX).is_active(FRIDAY_EVENING),
            "a weekly freeze that lasts a week or longer must always be active"
        );
    }

    #[test]
    fn freeze_covers_only_matching_actions() {
        let when = FreezeTime::Between {
            from: FRIDAY_EVENING,
            until: FRIDAY_EVENING.plus_ms(1000),
        };
        let restart = action_for(Remediation::RolloutRestart);
        let all = freeze_during(when);
        let check = |at| check_freezes(std::slice::from_ref(&all), AgentKind::Sre, &restart, at);
        let said = check(FRIDAY_EVENING).unwrap();
        assert_eq!(said.rule, LimitRule::ChangeFreeze);
        assert_eq!(said.reason, "changes are frozen: release night");
        assert!(check(FRIDAY_EVENING.plus_ms(1000)).is_none());
        let covers = |freeze: &Freeze, action: &Action| {
            freeze.covers(AgentKind::Sre, action, FRIDAY_EVENING)
        };
        let narrowings: [fn(&mut Freeze); 4] = [
            |freeze| freeze.agent = Some(AgentKind::FinOps),
            |freeze| freeze.cluster = Some("west".into()),
            |freeze| freeze.namespace = Some("pay".into()),
            |freeze| freeze.except = vec![RemediationKind::RolloutRestart],
        ];
        for narrow in narrowings {
            let mut other = all.clone();
            narrow(&mut other);
            assert!(!covers(&other, &restart), "{other:?}");
        }
        let shop = Freeze {
            namespace: Some("shop".into()),
            except: vec![RemediationKind::Quarantine],
            ..all.clone()
        };
        assert!(covers(&shop, &restart));
        assert!(!covers(&shop, &action_for(Remediation::Quarantine)));
    }
}
