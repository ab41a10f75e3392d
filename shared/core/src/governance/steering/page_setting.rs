//! Settings with which a team decides what pages for one of its workloads. The coordinator keeps them
//! beside the policy, and no decision about an action reads them. The state machine stores their ids
//! and sentences, so changing those needs a new rule level.

use super::{IncidentRef, MUTE_DAYS_MAX};
use crate::access::{Access, Permission};
use crate::action::Digest;
use crate::config::Span;
use crate::ids::ServiceId;
use crate::pages::{Sign, Stake};
use crate::time::{DAY_MS, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// The kind of the audit record that marks a page as not needed. Its subject is the incident's id.
pub const PAGE_NOT_NEEDED: &str = "page_not_needed";

#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PageTiming {
    AtOnce,
    /// Not before the trouble has lasted this long.
    AfterMs(i64),
    Never,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageRule {
    pub signs: BTreeSet<Sign>,
    /// The least stake that pages at once, or else the greatest that is held back.
    pub stake: Stake,
    pub pages: PageTiming,
}

impl PageRule {
    /// Returns false if it would match nothing, or hold back an outage.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let may_hold = self.stake < Stake::Outage;
        !self.signs.is_empty()
            && match self.pages {
                PageTiming::AtOnce => true,
                PageTiming::AfterMs(ms) => may_hold && (1000..=DAY_MS).contains(&ms),
                PageTiming::Never => may_hold,
            }
    }

    #[must_use]
    pub fn holds_back_security_events(&self) -> bool {
        self.pages != PageTiming::AtOnce && self.signs.iter().any(Sign::is_security)
    }

    #[must_use]
    pub fn sentence(&self, workload: &ServiceId) -> String {
        let what = format!("{} of {workload}", Sign::list(&self.signs));
        let graver = match self.stake {
            Stake::Harm | Stake::Outage => "an outage",
            _ => "urgent harm",
        };
        match self.pages {
            PageTiming::AtOnce => {
                let condition = match self.stake {
                    Stake::Information | Stake::NoHarm => "even if there is no harm",
                    Stake::SlightHarm | Stake::Fault => "unless there is no harm or fault",
                    Stake::Harm => "if there is urgent harm",
                    Stake::Outage => "if there is an outage",
                };
                format!("Page at once for {what}, {condition}")
            }
            PageTiming::AfterMs(ms) => {
                let span = Span::from_ms(ms.max(0));
                format!("Wait {span} before paging for {what}, unless there is {graver}")
            }
            PageTiming::Never => format!("Do not page for {what}, unless there is {graver}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SettingChange {
    /// Replaces the workload's setting with the same signs and stake.
    Save(PageRule),
    /// Takes back the setting with this id.
    End(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PageSetting {
    pub id: String,
    /// The incident that led to it. It applies to all incidents of that workload and agent.
    pub incident: IncidentRef,
    pub rule: PageRule,
    pub by: String,
    pub why: String,
    pub since: Timestamp,
}

impl PageSetting {
    #[must_use]
    pub fn new(
        incident: &IncidentRef,
        rule: &PageRule,
        by: &str,
        why: &str,
        now: Timestamp,
    ) -> Self {
        let key = (&incident.service, incident.agent, &rule.signs, rule.stake);
        let digest = Digest::of(&serde_json::to_vec(&key).unwrap_or_default());
        Self {
            id: format!("pages-{:.16}", digest.0),
            incident: incident.clone(),
            rule: rule.clone(),
            by: by.to_owned(),
            why: why.to_owned(),
            since: now,
        }
    }

    /// Returns when it expires, if it does. An intruder sets off the same rules as the harmless
    /// activity that someone once judged, so such a setting lasts no longer than a mute.
    #[must_use]
    pub fn until(&self) -> Option<Timestamp> {
        let expires = self.rule.holds_back_security_events();
        expires.then(|| self.since.plus_ms(MUTE_DAYS_MAX * DAY_MS))
    }

    /// Returns the settings that have not expired.
    #[must_use]
    pub fn in_force<'a>(settings: impl IntoIterator<Item = &'a Self>, now: Timestamp) -> Vec<Self> {
        let lasts = |setting: &&Self| setting.until().is_none_or(|until| now < until);
        settings.into_iter().filter(lasts).cloned().collect()
    }

    /// Returns its sentence with its expiry.
    #[must_use]
    pub fn title(&self, now: Timestamp) -> String {
        match self.until() {
            Some(until) if now < until => format!("{self} (until {})", until.to_rfc3339()),
            Some(until) => format!("{self} (expired at {})", until.to_rfc3339()),
            None => self.to_string(),
        }
    }

    #[must_use]
    pub fn is_for(&self, incident: &IncidentRef) -> bool {
        self.incident.service == incident.service && self.incident.agent == incident.agent
    }

    #[must_use]
    pub fn may_end(&self, access: &Access) -> bool {
        access.may(Permission::Acknowledge, &self.incident.target())
    }
}

impl fmt::Display for PageSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.rule.sentence(&self.incident.service))
    }
}
