//! Converts between an agent's part of the policy and the page's form.

use super::agents::parse_phase;
use crate::wire::Change;
use picket_core::action::RemediationKind;
use picket_core::freeze::{Freeze, Weekday};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::policy::{
    AgentLimits, AgentPolicy, AgentPromotion, PhaseCap, Policy, PolicyProblem, SettingValue,
    SettingValues,
};
use picket_dashboard_api::policy::{self as api, PolicyForm, Problem};
use picket_rules::WrittenFreezeTime;

fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

fn named(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}

pub fn to_form(own: AgentPolicy) -> PolicyForm {
    let cap = |cap: PhaseCap| api::Cap {
        remedy: text(cap.kind),
        cluster: text(cap.cluster),
        namespace: text(cap.namespace),
        at_most: cap.at_most.to_string(),
    };
    let freeze = |freeze: Freeze| {
        let when = WrittenFreezeTime::of(&freeze.when);
        api::Freeze {
            cluster: text(freeze.cluster),
            namespace: text(freeze.namespace),
            days: when
                .days
                .iter()
                .map(|day| format!("{day:?}").to_lowercase())
                .collect(),
            from: when.from,
            until: when.until,
            time_zone: when.timezone,
            except: freeze.except.iter().map(ToString::to_string).collect(),
            why: freeze.why,
        }
    };
    let setting = |set: SettingValue| api::SettingValue {
        name: set.name,
        cluster: text(set.cluster),
        namespace: text(set.namespace),
        value: set.value.to_string(),
    };
    let limits = own.limits;
    PolicyForm {
        limits: api::Limits {
            min_confidence: limits.min_confidence,
            min_confidence_irreversible: limits.min_confidence_irreversible,
            cooldown_ms: limits.cooldown_ms,
            max_actions_per_hour: limits.max_actions_per_hour,
            accuracy_threshold: own.promotion.accuracy_threshold,
            episodes_min: own.promotion.episodes_min,
            approval_severities: limits.approval_severities.into_iter().collect(),
            remedies: limits
                .remedies
                .map(|all| all.iter().map(ToString::to_string).collect()),
        },
        caps: own.caps.into_iter().map(cap).collect(),
        freezes: own.freezes.into_iter().map(freeze).collect(),
        rules: own.rules.unwrap_or_default(),
        settings: own.settings.0.into_iter().map(setting).collect(),
    }
}

fn read_remedy(name: &str) -> Result<RemediationKind, String> {
    let found = RemediationKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == name);
    found.ok_or_else(|| format!("`{name:.64}` is no repair"))
}

fn read_cap(cap: &api::Cap) -> Result<PhaseCap, String> {
    Ok(PhaseCap {
        agent: None,
        kind: named(&cap.remedy)
            .map(|name| read_remedy(&name))
            .transpose()?,
        cluster: named(&cap.cluster).map(ClusterName),
        namespace: named(&cap.namespace),
        selector: Default::default(),
        at_most: parse_phase(&cap.at_most)
            .ok_or("the phase must be observe, assist or autonomous")?,
    })
}

fn read_freeze(freeze: &api::Freeze) -> Result<Freeze, String> {
    let day = |name: &String| Weekday::named(name).ok_or_else(|| format!("`{name:.64}` is no day"));
    let when = WrittenFreezeTime {
        days: freeze.days.iter().map(day).collect::<Result<_, _>>()?,
        from: freeze.from.clone(),
        until: freeze.until.clone(),
        timezone: freeze.time_zone.clone(),
    };
    Ok(Freeze {
        agent: None,
        cluster: named(&freeze.cluster).map(ClusterName),
        namespace: named(&freeze.namespace),
        selector: Default::default(),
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
    Ok(SettingValue {
        name: set.name.clone(),
        cluster: named(&set.cluster).map(ClusterName),
        namespace: named(&set.namespace),
        selector: Default::default(),
        value: value.ok_or_else(|| format!("{:.64} must be a number", set.name))?,
    })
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

/// Returns what can be read of the form, and what is wrong with the rest.
pub fn from_form(form: &PolicyForm) -> (AgentPolicy, Vec<Problem>) {
    let (limits, mut problems) = (&form.limits, Vec::new());
    let remedies = limits.remedies.as_deref().map(|names| {
        read_rows(
            "remedies",
            names,
            |name: &String| read_remedy(name),
            &mut problems,
        )
    });
    let own = AgentPolicy {
        limits: AgentLimits {
            min_confidence: limits.min_confidence,
            min_confidence_irreversible: limits.min_confidence_irreversible,
            cooldown_ms: limits.cooldown_ms,
            max_actions_per_hour: limits.max_actions_per_hour,
            approval_severities: limits.approval_severities.iter().copied().collect(),
            remedies: remedies.map(|kinds| kinds.into_iter().collect()),
        },
        places: Vec::new(),
        promotion: AgentPromotion {
            accuracy_threshold: limits.accuracy_threshold,
            episodes_min: limits.episodes_min,
        },
        settings: SettingValues(read_rows(
            "settings",
            &form.settings,
            read_setting,
            &mut problems,
        )),
        caps: read_rows("caps", &form.caps, read_cap, &mut problems),
        freezes: read_rows("freezes", &form.freezes, read_freeze, &mut problems),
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
        ["agents", _, field] | [field, ..] => (field, None),
        [] => ("", None),
    }
}

pub fn to_problem(problem: PolicyProblem) -> Problem {
    Problem {
        field: field_of(&problem.key).0.to_owned(),
        line: problem.position.map(|position| position.line as u32),
        message: problem.why,
    }
}

/// Returns a key of the policy in words, such as `cooldown` for `agents.sre.limits.cooldown_ms`.
pub fn name_of(key: &str) -> String {
    let (field, setting) = field_of(key);
    setting
        .unwrap_or(field)
        .trim_end_matches("_ms")
        .replace('_', " ")
}

/// Returns what changed from `old` to `new`. With an agent, the parts of others are left out.
pub fn describe_differences(old: &Policy, new: &Policy, agent: Option<AgentKind>) -> Vec<Change> {
    let mut changes = Vec::new();
    for difference in new.differences_from(old) {
        let name = name_of(&difference.key);
        let field = match (difference.agent, agent) {
            (None, _) => format!("{name} of all agents"),
            (Some(own), None) => format!("{name} of {own}"),
            (Some(own), Some(agent)) if own == agent => name,
            _ => continue,
        };
        let [before, after] = [difference.before, difference.after]
            .map(|text| text.unwrap_or_else(|| "not set".to_owned()));
        changes.push(Change {
            field,
            before,
            after,
        });
    }
    changes
}
