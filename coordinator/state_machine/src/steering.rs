//! Keeps acknowledgements, notes, mutes and the wishes for a new proposal. They exist from
//! [`crate::RuleLevel::STEERING`] on, and page settings from [`crate::RuleLevel::TUNING`] on.

use crate::reply::Reply;
use crate::state::State;
use crate::{bounds, denials};
use picket_core::access::Access;
use picket_core::coordination::Command;
use picket_core::ids::Principal;
use picket_core::limits::LimitRule;
use picket_core::steering::{
    IncidentRef, Mute, MuteRequest, Notes, PageSetting, Remark, SettingChange, SteeringStep,
};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Every status lists the mutes, and one user must not take the room of the others.
const MUTES_MAX: usize = 1024;
pub(crate) const MUTES_PER_USER_MAX: usize = 64;
/// The same holds for page settings. They outlast their authors, so they count by namespace.
const PAGE_SETTINGS_MAX: usize = 1024;
pub(crate) const PAGE_SETTINGS_PER_NAMESPACE_MAX: usize = 64;
/// Maximum length of each list of remarks. The audit keeps those that make room.
pub(crate) const REMARKS_MAX: usize = 1024;

impl State {
    /// Returns the notes that the caller may see.
    #[must_use]
    pub fn notes_for(&self, access: &Access) -> Notes {
        let mut notes = self.steering.notes.clone();
        notes.kept.retain(|one| access.sees(&one.incident.target()));
        notes
    }
}

pub(crate) fn steer(state: &mut State, who: &Principal, step: &SteeringStep) -> Reply {
    let at = state.now();
    let remark = |incident: &IncidentRef, text: &str| Remark {
        incident: incident.clone(),
        by: who.to_string(),
        at,
        text: text.to_owned(),
    };
    match step {
        SteeringStep::Acknowledge { incident } => {
            replace(
                &mut state.steering.view.acknowledgements,
                remark(incident, ""),
            );
        }
        SteeringStep::Note { incident, text } => {
            let notes = &mut state.steering.notes;
            let dropped = append(&mut notes.kept, remark(incident, text));
            notes.dropped_until = notes.dropped_until.max(dropped);
            state.steering.view.notes_version += 1;
        }
        SteeringStep::AskAgain { incident } => {
            denials::lift(state, who, incident);
            replace(&mut state.steering.view.asked_again, remark(incident, ""));
        }
        SteeringStep::Mute(request) => return mute(state, who, request),
        SteeringStep::Unmute { id } => return unmute(state, who, id),
        SteeringStep::JudgePage {
            incident,
            change: Some(SettingChange::Save(rule)),
            why,
            ..
        } => {
            let new = PageSetting::new(incident, rule, &who.to_string(), why, at);
            return save_page_setting(state, new);
        }
        SteeringStep::JudgePage {
            change: Some(SettingChange::End(id)),
            ..
        }
        | SteeringStep::EndPageSetting { id } => return end_page_setting(state, who, id),
        // Only the record of users' commands keeps it.
        SteeringStep::JudgePage { change: None, .. } => {}
    }
    Reply::Done
}

fn replace(all: &mut Vec<Remark>, new: Remark) {
    all.retain(|one| one.incident != new.incident);
    append(all, new);
}

/// In a full list, the user with the most remarks loses the oldest. Returns the time of that one.
fn append(all: &mut Vec<Remark>, new: Remark) -> Option<Timestamp> {
    all.push(new);
    if all.len() <= REMARKS_MAX {
        return None;
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for one in all.iter() {
        *counts.entry(one.by.as_str()).or_default() += 1;
    }
    let most = counts.values().max();
    let oldest = all
        .iter()
        .position(|one| counts.get(one.by.as_str()) == most)?;
    Some(all.remove(oldest).at)
}

fn mute(state: &mut State, who: &Principal, request: &MuteRequest) -> Reply {
    let new = match Mute::new(&state.access_of(who), request, state.now()) {
        Ok(new) => new,
        Err(violation) => {
            return Reply::Refused {
                violations: vec![violation],
            };
        }
    };
    let wording = state.wording();
    let all = &mut state.steering.view.mutes;
    let others = all.iter().filter(|one| one.id != new.id);
    let own = others.clone().filter(|one| one.by == new.by);
    if own.count() >= MUTES_PER_USER_MAX || others.count() >= MUTES_MAX {
        return bounds::capacity_refusal(wording.too_many_mutes(MUTES_PER_USER_MAX, MUTES_MAX));
    }
    all.retain(|one| one.id != new.id);
    all.push(new);
    Reply::Done
}

fn find_mute<'a>(state: &'a State, id: &str) -> Option<&'a Mute> {
    state.steering.view.mutes.iter().find(|one| one.id == id)
}

/// The refusal does not tell whether another team has a mute with this id.
fn unmute(state: &mut State, who: &Principal, id: &str) -> Reply {
    if !find_mute(state, id).is_some_and(|one| one.may_end(&state.access_of(who))) {
        return Reply::refused(LimitRule::Role, state.wording().not_own_mute(who, id));
    }
    state.steering.view.mutes.retain(|one| one.id != id);
    Reply::Done
}

/// Returns the mute that the command adds or ends.
pub(crate) fn mute_named_by(state: &State, who: &Principal, command: &Command) -> Option<Mute> {
    let Command::Steer { step } = command else {
        return None;
    };
    match &**step {
        SteeringStep::Mute(request) => Mute::new(&state.access_of(who), request, state.now()).ok(),
        SteeringStep::Unmute { id } => find_mute(state, id).cloned(),
        _ => None,
    }
}

fn save_page_setting(state: &mut State, new: PageSetting) -> Reply {
    let wording = state.wording();
    let all = &mut state.steering.view.page_settings;
    let others = all.iter().filter(|setting| setting.id != new.id);
    let place = &new.incident.service;
    let neighbours = others.clone().filter(|setting| {
        let other = &setting.incident.service;
        other.cluster == place.cluster && other.namespace == place.namespace
    });
    if neighbours.count() >= PAGE_SETTINGS_PER_NAMESPACE_MAX || others.count() >= PAGE_SETTINGS_MAX
    {
        return bounds::capacity_refusal(
            wording.too_many_page_settings(PAGE_SETTINGS_PER_NAMESPACE_MAX, PAGE_SETTINGS_MAX),
        );
    }
    all.retain(|setting| setting.id != new.id);
    all.push(new);
    Reply::Done
}

/// Returns the setting only if the user may end it, so that nothing tells of another team's.
pub(crate) fn own_page_setting<'a>(
    state: &'a State,
    who: &Principal,
    id: &str,
) -> Option<&'a PageSetting> {
    let mut all = state.steering.view.page_settings.iter();
    all.find(|setting| setting.id == id && setting.may_end(&state.access_of(who)))
}

fn end_page_setting(state: &mut State, who: &Principal, id: &str) -> Reply {
    if own_page_setting(state, who, id).is_none() {
        return Reply::refused(
            LimitRule::Role,
            state.wording().not_own_page_setting(who, id),
        );
    }
    let all = &mut state.steering.view.page_settings;
    all.retain(|setting| setting.id != id);
    Reply::Done
}

pub(crate) fn expire_mutes(state: &mut State) {
    let now = state.now();
    state.steering.view.mutes.retain(|one| one.until > now);
}

/// Keeps the status small. An agent must know that a person asked again for as long as a denial lasts.
pub(crate) fn prune(state: &mut State) {
    let oldest = state.now().plus_ms(-denials::RETENTION_MS);
    let view = &mut state.steering.view;
    view.acknowledgements.retain(|one| one.at > oldest);
    view.asked_again.retain(|one| one.at > oldest);
}
