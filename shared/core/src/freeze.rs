//! Periods in which Picket changes nothing: release nights, maintenance windows, holidays.

use crate::action::{Action, RemediationKind};
use crate::ids::ClusterName;
use crate::limits::{LimitRule, Violation, Wording};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: i64 = 24 * 60;

/// A period in which Picket makes no changes. Undos are exempt, because they restore the previous
/// state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Freeze {
    /// `None` matches all clusters.
    #[serde(default)]
    pub cluster: Option<ClusterName>,
    /// `None` matches all namespaces.
    #[serde(default)]
    pub namespace: Option<String>,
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
        }
    }
}

/// Returns the minutes since Monday, 00:00 UTC. The first day of the Unix epoch was a Thursday.
fn minute_of_week(now: Timestamp) -> i64 {
    (now.0.div_euclid(MINUTE_MS) + 3 * DAY_MINUTES).rem_euclid(7 * DAY_MINUTES)
}

impl Freeze {
    /// Returns true if the freeze forbids this action.
    #[must_use]
    pub fn covers(&self, action: &Action, now: Timestamp) -> bool {
        self.cluster
            .as_ref()
            .is_none_or(|c| *c == action.service.cluster)
            && self
                .namespace
                .as_ref()
                .is_none_or(|n| *n == action.service.namespace)
            && !self.except.contains(&action.kind())
            && self.when.is_active(now)
    }
}

/// Returns the violation for the first freeze that forbids the action.
#[must_use]
pub fn check_freezes(freezes: &[Freeze], action: &Action, now: Timestamp) -> Option<Violation> {
    let freeze = freezes.iter().find(|freeze| freeze.covers(action, now))?;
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
            cluster: None,
            namespace: None,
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
        let said = check_freezes(std::slice::from_ref(&all), &restart, FRIDAY_EVENING).unwrap();
        assert_eq!(
            (said.rule, said.reason.as_str()),
            (LimitRule::ChangeFreeze, "changes are frozen: release night")
        );
        assert!(
            check_freezes(
                std::slice::from_ref(&all),
                &restart,
                FRIDAY_EVENING.plus_ms(1000)
            )
            .is_none()
        );
        for other in [
            Freeze {
                cluster: Some("west".into()),
                ..all.clone()
            },
            Freeze {
                namespace: Some("pay".into()),
                ..all.clone()
            },
            Freeze {
                except: vec![RemediationKind::RolloutRestart],
                ..all.clone()
            },
        ] {
            assert!(!other.covers(&restart, FRIDAY_EVENING), "{other:?}");
        }
        let shop = Freeze {
            namespace: Some("shop".into()),
            except: vec![RemediationKind::Quarantine],
            ..all
        };
        assert!(
            shop.covers(&restart, FRIDAY_EVENING)
                && !shop.covers(&action_for(Remediation::Quarantine), FRIDAY_EVENING)
        );
    }
}
