//! Converts between an agent's part of the policy and the page's form.

use super::agents::parse_phase;
use super::places::{to_keys, to_place, to_selector};
use super::playbook_form::{read_playbook, write_playbook};
use crate::wire::Change;
use picket_core::action::RemediationKind;
use picket_core::freeze::{Freeze, Weekday};
use picket_core::ids::AgentKind;
use picket_core::playbook::Playbook;
use picket_core::policy::{
    AgentLimits, AgentPolicy, AgentPromotion, Difference, PhaseCap, PlaceLimits, Policy,
    PolicyProblem, SettingValue, SettingValues,
};
use picket_dashboard_api::incidents::Choice;
use picket_dashboard_api::playbooks::PlaybookRow;
use picket_dashboard_api::policy::{self as api, PolicyForm, Problem};
use picket_rules::WrittenFreezeTime;

const PLAYBOOKS_KEY: &str = "agents.sre.playbooks.";

fn named(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}

pub fn to_choice(kind: RemediationKind) -> Choice {
    Choice {
        id: kind.to_string(),
        words: match kind {
            RemediationKind::Change => "restore".to_owned(),
            _ => kind.as_str().replace('_', " "),
        },
    }
}

fn write_cap(cap: &PhaseCap) -> api::Cap {
    api::Cap {
        remedy: cap.kind.map(|kind| kind.to_string()).unwrap_or_default(),
        place: to_place(&cap.place()),
        at_most: cap.at_most.to_string(),
    }
}

fn write_freeze(freeze: &Freeze) -> api::Freeze {
    let when = WrittenFreezeTime::of(&freeze.when);
    api::Freeze {
        place: to_place(&freeze.place()),
        days: when
            .days
            .iter()
            .map(|day| format!("{day:?}").to_lowercase())
            .collect(),
        from: when.from,
        until: when.until,
        time_zone: when.timezone,
        except: freeze.except.iter().map(ToString::to_string).collect(),
        why: freeze.why.clone(),
    }
}

fn write_setting(set: &SettingValue) -> api::SettingValue {
    api::SettingValue {
        name: set.name.clone(),
        place: to_place(&set.place()),
        value: set.value.to_string(),
        is_exception: false,
    }
}

fn write_limits(limits: AgentLimits) -> api::Limits {
    api::Limits {
        min_confidence: limits.min_confidence,
        min_confidence_irreversible: limits.min_confidence_irreversible,
        cooldown_ms: limits.cooldown_ms,
        max_actions_per_hour: limits.max_actions_per_hour,
        approval_severities: limits.approval_severities.into_iter().collect(),
        remedies: limits
            .remedies
            .map(|all| all.iter().map(ToString::to_string).collect()),
        ..api::Limits::default()
    }
}

pub fn to_form(own: AgentPolicy) -> PolicyForm {
    let place = |one: PlaceLimits| api::PlaceLimits {
        place: to_place(&one.selector),
        limits: write_limits(one.limits),
    };
    PolicyForm {
        limits: api::Limits {
            accuracy_threshold: own.promotion.accuracy_threshold,
            episodes_min: own.promotion.episodes_min,
            ..write_limits(own.limits)
        },
        caps: own.caps.iter().map(write_cap).collect(),
        freezes: own.freezes.iter().map(write_freeze).collect(),
        rules: own.rules.unwrap_or_default(),
        settings: own.settings.0.iter().map(write_setting).collect(),
        places: own.places.into_iter().map(place).collect(),
        playbooks: Some(own.playbooks.iter().map(write_playbook).collect()),
        restores: None,
    }
}

pub fn read_remedy(name: &str) -> Result<RemediationKind, String> {
    let found = RemediationKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == name);
    found.ok_or_else(|| format!("`{name:.64}` is no repair"))
}

pub fn read_cap(cap: &api::Cap) -> Result<PhaseCap, String> {
    let (cluster, namespace, selector) = to_keys(&cap.place);
    Ok(PhaseCap {
        agent: None,
        kind: named(&cap.remedy)
            .map(|name| read_remedy(&name))
            .transpose()?,
        cluster,
        namespace,
        selector,
        at_most: parse_phase(&cap.at_most)
            .ok_or("the phase must be observe, assist or autonomous")?,
    })
}

pub fn read_freeze(freeze: &api::Freeze) -> Result<Freeze, String> {
    let day = |name: &String| Weekday::named(name).ok_or_else(|| format!("`{name:.64}` is no day"));
    let when = WrittenFreezeTime {
        days: freeze.days.iter().map(day).collect::<Result<_, _>>()?,
        from: freeze.from.clone(),
        until: freeze.until.clone(),
        timezone: freeze.time_zone.clone(),
    };
    let (cluster, namespace, selector) = to_keys(&freeze.place);
    Ok(Freeze {
        agent: None,
        cluster,
        namespace,
        selector,
        when: when.read().map_err(|problem| problem.to_string())?,
        except: freeze
            .except
            .iter()
            .map(|name| read_remedy(name))
            .collect::<Result<_, _>>()?,
        why: freeze.why.clone(),
    })
}

fn read_setting(set: &api::SettingValue) -> Result<SettingValue, String> {
    let value = set
        .value
        .trim()
        .parse::<f64>()
        .ok()
        .filter(|value| value.is_finite());
    let (cluster, namespace, selector) = to_keys(&set.place);
    Ok(SettingValue {
        name: set.name.clone(),
        cluster,
        namespace,
        selector,
        value: value.ok_or_else(|| format!("{:.64} must be a number", set.name))?,
    })
}

fn read_limits(limits: &api::Limits) -> Result<AgentLimits, String> {
    let remedies = match &limits.remedies {
        Some(names) => Some(
            names
                .iter()
                .map(|name| read_remedy(name))
                .collect::<Result<_, _>>()?,
        ),
        None => None,
    };
    Ok(AgentLimits {
        min_confidence: limits.min_confidence,
        min_confidence_irreversible: limits.min_confidence_irreversible,
        cooldown_ms: limits.cooldown_ms,
        max_actions_per_hour: limits.max_actions_per_hour,
        approval_severities: limits.approval_severities.iter().copied().collect(),
        remedies,
    })
}

fn read_place(row: &api::PlaceLimits) -> Result<PlaceLimits, String> {
    if row.limits.accuracy_threshold.is_some() || row.limits.episodes_min.is_some() {
        return Err("the requirements for a promotion cannot differ by place".to_owned());
    }
    Ok(PlaceLimits {
        selector: to_selector(&row.place),
        limits: read_limits(&row.limits)?,
    })
}

/// Returns the saved entry for a row that nobody has edited. A place has several spellings, and
/// another one would count as a change.
fn unchanged<T: PartialEq, U: Clone>(row: &T, saved: &[U], write: fn(&U) -> T) -> Option<U> {
    saved.iter().find(|one| write(one) == *row).cloned()
}

/// Reads the rows of a list, and adds a problem for each that is wrong.
fn read_rows<T, U>(
    field: &str,
    rows: &[T],
    read: impl Fn(&T) -> Result<U, String>,
    problems: &mut Vec<Problem>,
) -> Vec<U> {
    let mut values = Vec::new();
    for (row, number) in rows.iter().zip(1_usize..) {
        match read(row) {
            Ok(value) => values.push(value),
            Err(why) => problems.push(Problem {
                field: field.to_owned(),
                line: None,
                message: format!("Row {number}: {why}"),
            }),
        }
    }
    values
}

/// Returns `None` if a row is unreadable, because later problems would name the wrong rows.
fn read_playbooks(
    form: &PolicyForm,
    saved: &[Playbook],
    problems: &mut Vec<Problem>,
) -> Option<Vec<Playbook>> {
    let rows = form.playbooks.as_deref()?;
    // Another spelling has another digest, which would end the standing approvals.
    let read = |row: &PlaybookRow| {
        unchanged(row, saved, write_playbook).map_or_else(|| read_playbook(row), Ok)
    };
    let all = read_rows("playbooks", rows, read, problems);
    (all.len() == rows.len()).then_some(all)
}

/// Returns what can be read of the form, and what is wrong with the rest.
pub fn from_form(form: &PolicyForm, saved: &AgentPolicy) -> (AgentPolicy, Vec<Problem>) {
    let (limits, mut problems) = (&form.limits, Vec::new());
    let cap =
        |row: &api::Cap| unchanged(row, &saved.caps, write_cap).map_or_else(|| read_cap(row), Ok);
    let freeze = |row: &api::Freeze| {
        unchanged(row, &saved.freezes, write_freeze).map_or_else(|| read_freeze(row), Ok)
    };
    let setting = |row: &api::SettingValue| {
        unchanged(row, &saved.settings.0, write_setting).map_or_else(|| read_setting(row), Ok)
    };
    let own = AgentPolicy {
        limits: read_limits(limits).unwrap_or_else(|message| {
            problems.push(Problem {
                field: "remedies".to_owned(),
                line: None,
                message,
            });
            AgentLimits::default()
        }),
        playbooks: read_playbooks(form, &saved.playbooks, &mut problems)
            .unwrap_or_else(|| saved.playbooks.clone()),
        places: read_rows("places", &form.places, read_place, &mut problems),
        promotion: AgentPromotion {
            accuracy_threshold: limits.accuracy_threshold,
            episodes_min: limits.episodes_min,
        },
        settings: SettingValues(read_rows(
            "settings",
            &form.settings,
            setting,
            &mut problems,
        )),
        caps: read_rows("caps", &form.caps, cap, &mut problems),
        freezes: read_rows("freezes", &form.freezes, freeze, &mut problems),
        // An empty text of rules would forbid everything.
        rules: Some(form.rules.clone()).filter(|rules| !rules.trim().is_empty()),
    };
    (own, problems)
}

/// Returns the field of the form that a key of the policy names, and the rest of the key.
fn field_of(key: &str) -> (&str, Option<&str>) {
    let parts: Vec<_> = key.split('.').collect();
    match parts[..] {
        ["agents", _, "limits" | "promotion", limit, ..] | ["limits", limit, ..] => (limit, None),
        ["agents", _, "settings", name, ..] => ("settings", Some(name)),
        ["agents", _, field, ..] | [field, ..] => (field, None),
        [] => ("", None),
    }
}

pub fn to_problem(problem: PolicyProblem) -> Problem {
    let rest = problem.key.strip_prefix(PLAYBOOKS_KEY);
    let index = rest.and_then(|rest| rest.split('.').next()?.parse::<usize>().ok());
    Problem {
        field: field_of(&problem.key).0.to_owned(),
        line: problem.position.map(|position| position.line as u32),
        message: match index {
            Some(index) => format!("Row {}: {}", index + 1, problem.why),
            None => problem.why,
        },
    }
}

/// Returns a key of the policy in words, such as `cooldown` for `agents.sre.limits.cooldown_ms`.
pub fn name_of(key: &str) -> String {
    if let Some(name) = key.strip_prefix(PLAYBOOKS_KEY) {
        return format!("playbook {name}");
    }
    let (field, setting) = field_of(key);
    setting
        .unwrap_or(field)
        .trim_end_matches("_ms")
        .replace('_', " ")
}

/// Returns what changed from `old` to `new`. With an agent, the parts of others are left out.
pub fn describe_differences(old: &Policy, new: &Policy, agent: Option<AgentKind>) -> Vec<Change> {
    let all = new.differences_from(old).into_iter();
    all.filter(|found| agent.is_none() || found.agent.is_none() || found.agent == agent)
        .map(|found| to_change(found, agent))
        .collect()
}

/// Names whose setting it is, unless it belongs to `agent`.
pub fn to_change(difference: Difference, agent: Option<AgentKind>) -> Change {
    let name = name_of(&difference.key);
    let field = match difference.agent {
        None => format!("{name} of all agents"),
        own if own == agent => name,
        Some(other) => format!("{name} of {other}"),
    };
    let [before, after] = [difference.before, difference.after]
        .map(|text| text.unwrap_or_else(|| "not set".to_owned()));
    Change {
        field,
        before,
        after,
    }
}

#[cfg(test)]
#[path = "policy_form_tests.rs"]
mod tests;
