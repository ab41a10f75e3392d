//! Proposes the smallest change of a workload's page settings that gives an incident the outcome
//! which a person wanted, and shows what it would have done to the workload's other incidents.

use super::{Sign, Stake, Trouble};
use crate::ids::IncidentId;
use crate::incident::{Incident, IncidentStatus};
use crate::incident_record::IncidentRecord;
use crate::steering::{
    IncidentRef, MUTE_DAYS_MAX, PageRule, PageSetting, PageTiming, SettingChange,
};
use crate::time::Timestamp;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The waits that are proposed. A page that comes later than the last is of little use.
const WAITS_MIN: [i64; 5] = [5, 10, 15, 30, 60];

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Tuning {
    /// `None` if no setting can help, or none is needed.
    pub change: Option<SettingChange>,
    /// The change, or why there is none.
    pub sentence: String,
    /// The workload's incidents, newest first. Empty without a change.
    pub incidents: Vec<Replayed>,
    /// How many more have records that do not tell why they paged.
    pub unknown: usize,
}

/// What a change would have done to an incident.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Replayed {
    pub id: IncidentId,
    pub opened_at: Timestamp,
    pub has_paged: bool,
    pub would_page: bool,
    pub sentence: String,
}

impl Tuning {
    /// How far back the callers read the `history`.
    pub const HISTORY_MS: i64 = 30 * 86_400_000;
    /// What to say if [`Self::propose`] returns nothing.
    pub const IMPOSSIBLE: &'static str =
        "This record does not tell why it paged or not. Use a newer incident of the workload.";

    /// `is_needed` says whether the person wants a page for `record`. Returns `None` if that record
    /// does not tell why it paged. `settings` are those in force. `history` may hold other workloads,
    /// and later versions go last.
    #[must_use]
    pub fn propose(
        record: &IncidentRecord,
        is_needed: bool,
        settings: &[PageSetting],
        history: &[IncidentRecord],
    ) -> Option<Self> {
        let (incident, trouble) = (&record.incident, judged(record)?);
        let named = IncidentRef::from(incident);
        let change = match smallest_change(incident, trouble, is_needed, settings) {
            Ok(change) => change,
            Err(why) => {
                return Some(Self {
                    change: None,
                    sentence: why.to_owned(),
                    incidents: Vec::new(),
                    unknown: 0,
                });
            }
        };
        let sentence = match &change {
            SettingChange::Save(rule) if rule.holds_back_security_events() => format!(
                "{}. This expires after {MUTE_DAYS_MAX} days, and receivers whose route has `agents: [secops]` still get such pages.",
                rule.sentence(&incident.service)
            ),
            SettingChange::Save(rule) => format!("{}.", rule.sentence(&incident.service)),
            SettingChange::End(id) => {
                let ended = settings.iter().find(|setting| setting.id == *id)?;
                format!("Take back the setting \"{ended}\".")
            }
        };
        let own = history.iter().chain([record]).filter(|other| {
            let other = &other.incident;
            (&other.service, other.agent) == (&incident.service, incident.agent)
                && other.merged_into.is_none()
                && !other.is_episode()
        });
        let key = |other: &Incident| (Reverse(other.opened_at), other.id.clone());
        let own = BTreeMap::from_iter(own.map(|other| (key(&other.incident), other)));
        let after = changed(settings, &named, &change);
        let incidents = Vec::from_iter(own.values().filter_map(|other| replay(other, &after)));
        Some(Self {
            change: Some(change),
            sentence,
            unknown: own.len() - incidents.len(),
            incidents,
        })
    }

    /// Returns true if people can say of this incident that they wanted its page, or did not.
    #[must_use]
    pub fn is_possible(record: &IncidentRecord) -> bool {
        judged(record).is_some()
    }

    /// Returns the preview in figures, or nothing without a change.
    #[must_use]
    pub fn summary(&self) -> String {
        if self.change.is_none() {
            return String::new();
        }
        let count =
            |is_counted: fn(&&Replayed) -> bool| self.incidents.iter().filter(is_counted).count();
        let unknown = match self.unknown {
            0 => String::new(),
            number => format!(" Picket cannot tell for {number} more, whose records are too old."),
        };
        format!(
            "Of this workload's incidents in the last {} days ({}), {} paged, and {} would have.{unknown}",
            Self::HISTORY_MS / 86_400_000,
            self.incidents.len(),
            count(|incident| incident.has_paged),
            count(|incident| incident.would_page),
        )
    }
}

/// An incident that was merged goes on as another, whose workload's settings count.
fn judged(record: &IncidentRecord) -> Option<&Trouble> {
    let trouble = record.trouble.as_ref();
    trouble.filter(|_| record.incident.merged_into.is_none())
}

fn smallest_change(
    incident: &Incident,
    trouble: &Trouble,
    is_needed: bool,
    settings: &[PageSetting],
) -> Result<SettingChange, &'static str> {
    let named = IncidentRef::from(incident);
    let mut trouble = trouble.clone();
    if !is_needed && !trouble.is_due && !trouble.has_paged {
        // The observer pages for a fault in the cluster's API that an agent takes for harmless.
        trouble.is_due = true;
        trouble.stake = trouble.stake.max(Stake::Fault);
    }
    let deciding = trouble.setting(&named, settings);
    let pages_at_once = deciding.is_some_and(|setting| setting.rule.pages == PageTiming::AtOnce);
    let pages = would_page(incident, &trouble, settings);
    let obstacles = [
        (
            !is_needed && trouble.stake == Stake::Outage,
            "This was an outage, and no setting holds back the page of an outage.",
        ),
        (
            trouble.is_shared,
            "This incident also concerns another namespace, so no setting changes its pages.",
        ),
        (
            !is_needed && trouble.has_asked,
            "This page was about an action of Picket, and no setting holds back such a page.",
        ),
        (
            trouble.signs.is_empty(),
            "This incident shows no symptom that a setting could name.",
        ),
        (
            !is_needed && !pages,
            "With today's settings, such an incident does not page.",
        ),
        (
            is_needed && pages_at_once,
            "With today's settings, such an incident pages at once.",
        ),
    ];
    if let Some((_, why)) = obstacles.into_iter().find(|(holds, _)| *holds) {
        return Err(why);
    }
    let rule = |stake, pages| {
        let signs = trouble.signs.clone();
        SettingChange::Save(PageRule {
            signs,
            stake,
            pages,
        })
    };
    let ending = deciding.filter(|_| pages != is_needed);
    let mut changes = Vec::from_iter(ending.map(|setting| SettingChange::End(setting.id.clone())));
    let last = if is_needed {
        // An incident without harm moves between the two least stakes.
        let is_calm = trouble.stake <= Stake::NoHarm;
        let least = if is_calm {
            Stake::Information
        } else {
            trouble.stake
        };
        rule(least, PageTiming::AtOnce)
    } else {
        changes.extend(WAITS_MIN.map(|min| rule(trouble.stake, PageTiming::AfterMs(min * 60_000))));
        rule(trouble.stake, PageTiming::Never)
    };
    let suffices = |change: &SettingChange| {
        would_page(incident, &trouble, &changed(settings, &named, change)) == is_needed
    };
    Ok(changes.into_iter().find(suffices).unwrap_or(last))
}

fn changed(
    settings: &[PageSetting],
    named: &IncidentRef,
    change: &SettingChange,
) -> Vec<PageSetting> {
    let (id, new) = match change {
        SettingChange::Save(rule) => {
            let new = PageSetting::new(named, rule, "", "", Timestamp::default());
            (new.id.clone(), Some(new))
        }
        SettingChange::End(id) => (id.clone(), None),
    };
    let own = settings.iter().filter(|setting| setting.is_for(named));
    let kept = own.filter(|setting| setting.id != id);
    kept.cloned().chain(new).collect()
}

/// An open incident may outlast any wait.
fn would_page(incident: &Incident, trouble: &Trouble, settings: &[PageSetting]) -> bool {
    match trouble.setting(&IncidentRef::from(incident), settings) {
        None => trouble.is_due,
        Some(setting) => match setting.rule.pages {
            PageTiming::AtOnce => true,
            PageTiming::AfterMs(_) => {
                let is_open = incident.status == IncidentStatus::Open;
                trouble.is_due && (is_open || incident.updated_at > trouble.held_until(setting))
            }
            PageTiming::Never => false,
        },
    }
}

fn replay(record: &IncidentRecord, settings: &[PageSetting]) -> Option<Replayed> {
    let (incident, trouble) = (&record.incident, record.trouble.as_ref()?);
    let would_page = would_page(incident, trouble, settings);
    let outcome = match (trouble.has_paged, would_page) {
        (true, true) => "paged, and still would",
        (true, false) => "paged, and would not",
        (false, true) => "did not page, and would",
        (false, false) => "did not page, and still would not",
    };
    let what = match trouble.stake {
        Stake::Outage => "an outage".to_owned(),
        _ if trouble.signs.is_empty() => "no symptom of its own".to_owned(),
        _ => Sign::list(&trouble.signs),
    };
    Some(Replayed {
        id: incident.id.clone(),
        opened_at: incident.opened_at,
        has_paged: trouble.has_paged,
        would_page,
        sentence: format!("{} ({what}) {outcome}", incident.id),
    })
}

#[cfg(test)]
mod tests;
