//! What a team's page settings look at in an incident, and what they make of its page.

use super::{Effort, Quiet, Situation, Stake, why_quiet};
use crate::alert::Level;
use crate::anomaly::{Anomaly, Symptom};
use crate::ids::ServiceId;
use crate::steering::{IncidentRef, PageSetting, PageTiming};
use crate::time::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// A kind of trouble that a person would want to hear of, or not.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sign {
    Symptom(Symptom),
    Alert(String),
    /// A warning and a critical alert often share a name.
    CriticalAlert(String),
    SecurityRule(String),
    /// The reason of a problem in the cluster's API that matches no symptom.
    Problem(String),
}

impl Sign {
    #[must_use]
    pub fn of(anomaly: &Anomaly) -> Self {
        match (anomaly.alert_name(), &anomaly.object) {
            (Some(name), _) if anomaly.alert_level() == Some(Level::Critical) => {
                Self::CriticalAlert(name.to_owned())
            }
            (Some(name), _) => Self::Alert(name.to_owned()),
            (None, Some(rule)) if anomaly.symptom == Symptom::SecurityFinding => {
                Self::SecurityRule(rule.clone())
            }
            (None, _) => anomaly.symptom.into(),
        }
    }

    #[must_use]
    pub const fn is_security(&self) -> bool {
        matches!(
            self,
            Self::SecurityRule(_) | Self::Symptom(Symptom::SecurityFinding)
        )
    }

    #[must_use]
    pub fn list(signs: &BTreeSet<Self>) -> String {
        Vec::from_iter(signs.iter().map(ToString::to_string)).join(" and ")
    }
}

/// One fault shows as any of several symptoms, depending on who measures it and when.
impl From<Symptom> for Sign {
    fn from(symptom: Symptom) -> Self {
        Self::Symptom(match symptom {
            Symptom::OomKilled | Symptom::Restarts => Symptom::CrashLoop,
            Symptom::DependencyLatencyHigh => Symptom::LatencyHigh,
            Symptom::DependencyErrorsHigh => Symptom::ErrorRateHigh,
            other => other,
        })
    }
}

impl fmt::Display for Sign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Symptom(Symptom::CrashLoop) => f.write_str("crashes"),
            Self::Symptom(Symptom::LatencyHigh) => f.write_str("slow requests"),
            Self::Symptom(Symptom::ErrorRateHigh) => f.write_str("failed requests"),
            Self::Symptom(Symptom::ReplicasUnavailable) => f.write_str("unavailable pods"),
            Self::Symptom(other) => {
                write!(f, "the symptom \"{}\"", other.to_string().replace('_', " "))
            }
            Self::Alert(name) => write!(f, "the alert {name}"),
            Self::CriticalAlert(name) => write!(f, "the critical alert {name}"),
            Self::SecurityRule(name) => write!(f, "the security rule \"{name}\""),
            Self::Problem(reason) => write!(f, "the problem {reason}"),
        }
    }
}

/// The worst that an incident has been so far. Its record keeps this after the end, for previews.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trouble {
    /// Whatever is down counts as an outage here.
    pub stake: Stake,
    /// Only those in the namespace of the incident's workload.
    pub signs: BTreeSet<Sign>,
    /// When the incident last opened.
    pub since: Timestamp,
    /// True if it concerns another namespace too. One team's settings must not change another's pages.
    pub is_shared: bool,
    /// A workload of each namespace that it has concerned. Their pages link to the incident.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub teams: Vec<ServiceId>,
    /// True if a person had to decide, or to hear of an action that went wrong.
    pub has_asked: bool,
    /// True if it would have paged without settings.
    pub is_due: bool,
    /// True if it has paged, or would have without mutes.
    pub has_paged: bool,
}

impl Trouble {
    #[must_use]
    pub const fn new(stake: Stake, signs: BTreeSet<Sign>, since: Timestamp) -> Self {
        Self {
            stake,
            signs,
            since,
            is_shared: false,
            teams: Vec::new(),
            has_asked: false,
            is_due: false,
            has_paged: false,
        }
    }

    /// Adds what is known of the same trouble from before.
    #[must_use]
    pub fn following(mut self, earlier: Option<&Self>) -> Self {
        if let Some(earlier) = earlier {
            // The signs of a mere deviation are not what pages later.
            if earlier.stake > Stake::NoHarm {
                if self.stake <= Stake::NoHarm {
                    self.signs.clear();
                }
                self.signs.extend(earlier.signs.iter().cloned());
            }
            self.stake = self.stake.max(earlier.stake);
            self.since = earlier.since;
            self.is_shared |= earlier.is_shared;
            let known = |new: &ServiceId| {
                earlier
                    .teams
                    .iter()
                    .any(|old| old.namespace == new.namespace)
            };
            self.teams.retain(|workload| !known(workload));
            self.teams.splice(..0, earlier.teams.iter().cloned());
            self.has_asked |= earlier.has_asked;
            self.is_due |= earlier.is_due;
            self.has_paged |= earlier.has_paged;
        }
        // A pod that crashes is unavailable for a part of the time.
        if self.signs.contains(&Sign::Symptom(Symptom::CrashLoop)) {
            self.signs
                .remove(&Sign::Symptom(Symptom::ReplicasUnavailable));
        }
        self
    }

    /// Returns the setting that decides. Of those that match, the newest says whether to page at once,
    /// and the longest wait since then counts. `settings` are oldest first.
    pub(super) fn setting<'a>(
        &self,
        incident: &IncidentRef,
        settings: &'a [PageSetting],
    ) -> Option<&'a PageSetting> {
        let matches = |setting: &&PageSetting| {
            let rule = &setting.rule;
            setting.is_for(incident)
                && !self.is_shared
                && !self.signs.is_disjoint(&rule.signs)
                && match rule.pages {
                    PageTiming::AtOnce => self.stake >= rule.stake,
                    PageTiming::AfterMs(_) | PageTiming::Never => {
                        self.stake <= rule.stake.min(Stake::Harm)
                            && !self.has_asked
                            && self.signs.is_subset(&rule.signs)
                    }
                }
        };
        let newest_first = settings.iter().rev().filter(matches);
        let newest = newest_first.clone().next()?;
        let holding = newest_first.take_while(|setting| setting.rule.pages != PageTiming::AtOnce);
        let longest = holding.max_by_key(|setting| self.held_until(setting));
        longest.or(Some(newest))
    }

    pub(super) fn held_until(&self, setting: &PageSetting) -> Timestamp {
        match setting.rule.pages {
            PageTiming::AtOnce => self.since,
            PageTiming::AfterMs(ms) => self.since.plus_ms(ms),
            PageTiming::Never => Timestamp(i64::MAX),
        }
    }

    /// Returns the answer of [`why_quiet`] as the team's settings change it, and notes both.
    pub fn why_quiet(
        &mut self,
        incident: &IncidentRef,
        situation: &Situation,
        settings: &[PageSetting],
        now: Timestamp,
    ) -> Option<Quiet> {
        let pages = |quiet: Option<&Quiet>| !quiet.is_some_and(Quiet::holds_for_all_receivers);
        let usual = why_quiet(situation, now);
        let is_due = pages(usual.as_ref());
        self.has_asked |= is_due && situation.effort == Effort::Asking;
        let own = settings.iter().filter(|setting| setting.is_for(incident));
        let in_force = PageSetting::in_force(own, now);
        let quiet = match self.setting(incident, &in_force) {
            Some(setting) if setting.rule.pages == PageTiming::AtOnce => match situation.effort {
                _ if is_due => usual,
                // The page should name the cause.
                Effort::FirstLook { until } if now < until => Some(Quiet::TooEarly { until }),
                _ => None,
            },
            Some(setting) if is_due && now < self.held_until(setting) => {
                let waits = setting.rule.pages != PageTiming::Never;
                let wait_ends_at = waits.then(|| self.held_until(setting));
                Some(Quiet::Tuned {
                    setting: setting.id.clone(),
                    until: wait_ends_at.into_iter().chain(setting.until()).min(),
                    is_security: self.signs.iter().any(Sign::is_security),
                })
            }
            _ => usual,
        };
        self.is_due |= is_due;
        self.has_paged |= pages(quiet.as_ref()) && !matches!(quiet, Some(Quiet::Tuned { .. }));
        quiet
    }
}
