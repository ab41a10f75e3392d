//! Finds the values of a policy that are invalid or would have no effect.

use super::{AgentLimits, AgentPromotion, AgentSection, Policy, SETTINGS_MAX};
use crate::config::Span;
use crate::freeze::{FreezeTime, UtcInterval};
use crate::ids::{AgentKind, ClusterName};
use crate::limits::{LimitRules, Message, Wording};
use crate::manifest::AgentManifest;
use crate::playbook::{PLAYBOOKS_MAX, Playbook};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Maximum size of a policy as JSON, without its comment and the name of its file.
pub const POLICY_BYTES_MAX: usize = 64 * 1024;
/// Maximum cooldown of an agent. The coordinator remembers each of its actions for that long.
const COOLDOWN_MS_MAX: i64 = 90 * 86_400_000;

/// Something that the user must correct before the policy can be saved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyProblem {
    /// The path of the value, such as `agents.finops.limits.cooldown_ms`, `freezes.2.when` or
    /// `rules.finops`. Empty for the policy as a whole.
    pub key: String,
    /// The place in the text of Cedar rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<TextPosition>,
    /// What is wrong and what to do. It can be shown without the key.
    pub why: String,
}

/// A part of a text. Lines and columns count from 1; columns and the length count characters.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextPosition {
    pub line: usize,
    pub column: usize,
    pub length: usize,
}

impl PolicyProblem {
    #[must_use]
    pub fn new(key: impl Into<String>, why: impl Into<String>) -> Self {
        Self {
            key: key.into(),
            position: None,
            why: why.into(),
        }
    }

    /// Creates a problem whose sentence begins with the key, as in "`namespace` in `caps` is empty".
    #[must_use]
    pub fn about(key: impl Into<String>, predicate: impl Into<String>) -> Self {
        let (key, predicate): (String, String) = (key.into(), predicate.into());
        let mut names: Vec<&str> = key.split('.').collect();
        names.retain(|name| name.parse::<usize>().is_err());
        let why = match names.split_last() {
            Some((name, section @ [_, ..])) => {
                format!("`{name}` in `{}` {predicate}", section.join("."))
            }
            _ => format!("`{key}` {predicate}"),
        };
        Self::new(key, why)
    }
}

impl fmt::Display for PolicyProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(TextPosition { line, column, .. }) = self.position {
            write!(f, "{}, line {line}, column {column}: ", self.key)?;
        }
        f.write_str(&self.why)
    }
}

impl Policy {
    /// Returns the size that [`POLICY_BYTES_MAX`] limits.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let content = Self {
            file: None,
            comment: String::new(),
            ..self.clone()
        };
        serde_json::to_vec(&content).map_or(usize::MAX, |json| json.len())
    }

    /// Returns the keys that the state machine refuses, among those from rule level 8 on.
    /// Changing these checks needs a new rule level.
    #[must_use]
    pub fn refused_keys(&self) -> Vec<(String, Message)> {
        let mut found = Vec::new();
        for (agent, section) in &self.agents {
            let own = check_section(section, &self.limits)
                .into_iter()
                .chain(check_playbooks(*agent, &section.playbooks));
            found.extend(own.map(|(key, why)| (format!("agents.{agent}.{key}"), why)));
        }
        let is_empty = |one: &UtcInterval| one.weeks == 0 || one.until <= one.from;
        for (index, freeze) in self.freezes.iter().enumerate() {
            if let FreezeTime::WeeklyInZone { intervals, .. } = &freeze.when
                && (intervals.is_empty() || intervals.iter().any(is_empty))
            {
                let why = Wording::Current.freeze_lacks_intervals();
                found.push((format!("freezes.{index}.when"), why));
            }
        }
        found
    }

    /// Returns what is invalid or would have no effect, apart from Cedar rules and
    /// [`Self::manifest_problems`].
    #[must_use]
    pub fn problems(&self) -> Vec<PolicyProblem> {
        let mut found = Vec::new();
        let mut report = |key: String, why: &str| found.push(PolicyProblem::about(key, why));
        for (key, share) in [
            ("min_confidence", self.limits.min_confidence),
            (
                "min_confidence_irreversible",
                self.limits.min_confidence_irreversible,
            ),
        ] {
            if !(0.0..=1.0).contains(&share) {
                report(
                    format!("limits.{key}"),
                    "must be between 0 and 1: 85 % is 0.85",
                );
            }
        }
        let mut check_place = |path: String,
                               cluster: Option<&ClusterName>,
                               namespace: Option<&str>| {
            let cluster = cluster.map(ClusterName::as_str);
            for (key, name) in [("cluster", cluster), ("namespace", namespace)] {
                if name.is_some_and(|name| name.trim().is_empty()) {
                    let why = format!(
                        "is empty, which matches no {key}: name one, or leave it out to mean all"
                    );
                    report(format!("{path}.{key}"), &why);
                }
            }
        };
        for (index, cap) in self.caps.iter().enumerate() {
            check_place(
                format!("caps.{index}"),
                cap.cluster.as_ref(),
                cap.namespace.as_deref(),
            );
        }
        for (index, one) in self.freezes.iter().enumerate() {
            check_place(
                format!("freezes.{index}"),
                one.cluster.as_ref(),
                one.namespace.as_deref(),
            );
        }
        for (agent, section) in &self.agents {
            for (index, set) in section.settings.0.iter().enumerate() {
                let path = format!("agents.{agent}.settings.{index}");
                check_place(path, set.cluster.as_ref(), set.namespace.as_deref());
            }
        }
        for (index, freeze) in self.freezes.iter().enumerate() {
            if let Some(why) = why_never_active(&freeze.when) {
                found.push(PolicyProblem::about(format!("freezes.{index}.when"), why));
            }
        }
        // The same mistakes in `cluster` and `namespace` are warnings, because stored policies have them.
        for (key, lists, _) in self.places() {
            for ((noun, ..), why) in lists.mistakes().into_iter().zip(lists.problems()) {
                found.push(PolicyProblem::new(format!("{key}.{noun}s"), why));
            }
        }
        for (key, why) in self.refused_keys() {
            if found.iter().all(|problem| problem.key != key) {
                found.push(PolicyProblem::about(key, why));
            }
        }
        let bytes = self.size_bytes();
        if bytes > POLICY_BYTES_MAX {
            let why = format!(
                "the policy has {bytes} bytes; the limit is {POLICY_BYTES_MAX}. Rules and freezes \
                 in a time zone take the most"
            );
            found.push(PolicyProblem::new("", why));
        }
        found
    }

    /// Returns the settings and remedies that the agents' manifests do not have. Skips an agent
    /// whose section is the same as in `in_force`, so that a changed manifest blocks no other edit.
    #[must_use]
    pub fn manifest_problems(
        &self,
        in_force: &Self,
        manifests: &[AgentManifest],
    ) -> Vec<PolicyProblem> {
        let mut found = Vec::new();
        for manifest in manifests {
            let section = self.agents.get(&manifest.name);
            if let Some(section) =
                section.filter(|_| section != in_force.agents.get(&manifest.name))
            {
                found.extend(check_against_manifest(manifest.name, section, manifest));
            }
        }
        found
    }
}

pub(super) fn why_never_active(when: &FreezeTime) -> Option<&'static str> {
    match when {
        FreezeTime::Between { from, until } => {
            (until <= from).then_some("must end after it starts")
        }
        FreezeTime::Weekly {
            days,
            from_minute,
            minutes,
        }
        | FreezeTime::WeeklyInZone {
            days,
            from_minute,
            minutes,
            ..
        } => (days.is_empty() || *from_minute >= 24 * 60 || *minutes == 0)
            .then_some("needs a day, a start between 00:00 and 23:59, and a duration above 0"),
    }
}

pub(super) fn check_limits(own: &AgentLimits, mesh: &LimitRules) -> Vec<(String, Message)> {
    let wording = Wording::Current;
    let mut found = Vec::new();
    let mut report = |key: &str, why: Message| found.push((key.to_owned(), why));
    for (key, value, bound) in [
        (
            "limits.min_confidence",
            own.min_confidence,
            mesh.min_confidence,
        ),
        (
            "limits.min_confidence_irreversible",
            own.min_confidence_irreversible,
            mesh.min_confidence_irreversible,
        ),
    ] {
        match value {
            Some(value) if !(0.0..=1.0).contains(&value) => {
                report(key, wording.policy_value_not_within(0, 1));
            }
            Some(value) if value < bound => report(key, wording.looser_than_mesh(value, bound)),
            _ => {}
        }
    }
    let (key, span) = ("limits.cooldown_ms", Span::from_ms);
    match own.cooldown_ms {
        Some(ms) if !(0..=COOLDOWN_MS_MAX).contains(&ms) => {
            report(
                key,
                wording.policy_value_not_within(0, span(COOLDOWN_MS_MAX)),
            );
        }
        Some(ms) if ms < mesh.cooldown_ms => {
            report(
                key,
                wording.looser_than_mesh(span(ms), span(mesh.cooldown_ms)),
            );
        }
        _ => {}
    }
    let (key, bound) = ("limits.max_actions_per_hour", mesh.max_actions_per_hour);
    match own.max_actions_per_hour {
        Some(0) => report(key, wording.policy_value_not_within(1, bound)),
        Some(count) if count > bound => report(key, wording.looser_than_mesh(count, bound)),
        _ => {}
    }
    if own.approval_severities.iter().any(|n| !(1..=4).contains(n)) {
        report(
            "limits.approval_severities",
            wording.policy_value_not_within(1, 4),
        );
    }
    found
}

fn check_section(section: &AgentSection, mesh: &LimitRules) -> Vec<(String, Message)> {
    let (mut found, wording) = (check_limits(&section.limits, mesh), Wording::Current);
    let mut report = |key: &str, why: Message| found.push((key.to_owned(), why));
    for (index, place) in section.places.iter().enumerate() {
        for (key, why) in check_limits(&place.limits, mesh) {
            report(&format!("places.{index}.{key}"), why);
        }
    }
    let (set, range) = (
        section.promotion.accuracy_threshold,
        AgentPromotion::THRESHOLDS,
    );
    if set.is_some_and(|value| !range.contains(&value)) {
        let why = wording.policy_value_not_within(range.start(), range.end());
        report("promotion.accuracy_threshold", why);
    }
    let (set, range) = (section.promotion.episodes_min, AgentPromotion::EPISODES);
    if set.is_some_and(|value| !range.contains(&value)) {
        let why = wording.policy_value_not_within(range.start(), range.end());
        report("promotion.episodes_min", why);
    }
    let values = &section.settings.0;
    if values.len() > SETTINGS_MAX {
        report(
            "settings",
            wording.policy_list_too_long(values.len(), SETTINGS_MAX),
        );
        return found;
    }
    for (index, set) in values.iter().enumerate() {
        let place = set.place();
        let mut earlier = values[..index].iter();
        if earlier.any(|other| other.name == set.name && other.place() == place) {
            report(
                &format!("settings.{index}"),
                wording.policy_setting_repeated(),
            );
        }
    }
    found
}

fn check_playbooks(agent: AgentKind, all: &[Playbook]) -> Vec<(String, Message)> {
    let wording = Wording::Current;
    if agent != AgentKind::Sre && !all.is_empty() {
        return vec![("playbooks".to_owned(), wording.playbooks_of_other_agent())];
    }
    if all.len() > PLAYBOOKS_MAX {
        let why = wording.policy_list_too_long(all.len(), PLAYBOOKS_MAX);
        return vec![("playbooks".to_owned(), why)];
    }
    let mut found = Vec::new();
    for (index, one) in all.iter().enumerate() {
        let is_repeated = all[..index].iter().any(|other| other.name == one.name);
        let repeated = is_repeated.then(|| ("name", wording.playbook_name_repeated()));
        for (key, why) in one.mistakes().into_iter().chain(repeated) {
            found.push((format!("playbooks.{index}.{key}"), why));
        }
    }
    found
}

fn check_against_manifest(
    agent: AgentKind,
    section: &AgentSection,
    manifest: &AgentManifest,
) -> Vec<PolicyProblem> {
    let mut found = Vec::new();
    let places = section.places.iter().enumerate();
    let places = places.map(|(index, one)| (format!("places.{index}.limits"), &one.limits));
    for (path, limits) in std::iter::once(("limits".to_owned(), &section.limits)).chain(places) {
        for kind in limits.remedies.iter().flatten() {
            if !manifest.remedies_under_policy().contains(kind) {
                let why = format!("lists {kind}, which the manifest of {agent} does not allow");
                found.push(PolicyProblem::about(
                    format!("agents.{agent}.{path}.remedies"),
                    why,
                ));
            }
        }
    }
    let specs = manifest.all_settings();
    let names: Vec<&str> = specs.iter().map(|spec| &*spec.name).collect();
    for (index, set) in section.settings.0.iter().enumerate() {
        let (key, why) = match specs.iter().find(|spec| spec.name == set.name) {
            Some(spec) if spec.allows(set.value) => continue,
            Some(spec) => (
                "value",
                format!("must be between {} and {}", spec.min, spec.max),
            ),
            None if names.is_empty() => ("name", format!("is unknown: {agent} has no settings")),
            None => (
                "name",
                format!(
                    "is unknown: the settings of {agent} are {}",
                    names.join(", ")
                ),
            ),
        };
        found.push(PolicyProblem::about(
            format!("agents.{agent}.settings.{index}.{key}"),
            why,
        ));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn keys_of_problems(section: Value) -> Vec<String> {
        let policy = Policy {
            agents: [(AgentKind::FinOps, serde_json::from_value(section).unwrap())].into(),
            ..Policy::default()
        };
        let manifests = [AgentManifest::built_in(AgentKind::FinOps).unwrap()];
        assert_eq!(policy.manifest_problems(&policy, &manifests), []);
        let mut found = policy.problems();
        found.extend(policy.manifest_problems(&Policy::default(), &manifests));
        found.into_iter().map(|problem| problem.key).collect()
    }

    #[test]
    fn agent_limits_can_only_be_stricter() {
        for (key, good, bad) in [
            ("min_confidence", json!(0.85), json!(0.84)),
            ("min_confidence", json!(1), json!(95)),
            ("min_confidence_irreversible", json!(0.9), json!(0.89)),
            ("cooldown_ms", json!(300_000), json!(299_999)),
            ("cooldown_ms", json!(86_400_000), json!(i64::MAX)),
            ("max_actions_per_hour", json!(60), json!(61)),
            ("max_actions_per_hour", json!(1), json!(0)),
            ("approval_severities", json!([4]), json!([5])),
            ("remedies", json!(["scale"]), json!(["quarantine"])),
        ] {
            let keys = |value: Value| keys_of_problems(json!({ "limits": { key: value } }));
            assert!(keys(good).is_empty(), "{key}");
            assert_eq!(keys(bad), [format!("agents.finops.limits.{key}")]);
        }
    }

    #[test]
    fn gate_can_be_lowered_only_so_far() {
        for (key, good, bad) in [
            ("accuracy_threshold", json!(0.85), json!(0.849)),
            ("accuracy_threshold", json!(0.999), json!(1)),
            ("episodes_min", json!(20), json!(19)),
        ] {
            let keys = |value: Value| keys_of_problems(json!({ "promotion": { key: value } }));
            assert!(keys(good).is_empty(), "{key}");
            assert_eq!(keys(bad), [format!("agents.finops.promotion.{key}")]);
        }
    }

    #[test]
    fn settings_must_be_declared_in_range_and_set_once() {
        let keys = keys_of_problems(json!({ "settings": [
            { "name": "headroom_factor", "value": 4 },
            { "name": "headroom_factor", "value": 5 },
            { "name": "headroom_factor", "namespace": " ", "value": 4 },
            { "name": "headroom_factor", "namespace": "pay", "value": 0 },
            { "name": "headroom", "value": 4 },
        ] }));
        assert_eq!(
            keys,
            ["2.namespace", "1", "3.value", "4.name"]
                .map(|key| format!("agents.finops.settings.{key}"))
        );
    }
}
