//! Compares two policies: what differs, whose part it is, and whether more is allowed.

use super::{AgentLimits, AgentPolicy, PhaseCap, PlaceLimits, Policy};
use crate::action::RemediationKind;
use crate::config::Span;
use crate::freeze::Freeze;
use crate::ids::AgentKind;
use crate::limits::{BlastRadius, LimitRules};
use crate::phase::{GateRule, Phase};
use crate::selector::Selector;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A value that differs between two policies, as text for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// Such as `limits.cooldown_ms`, `caps`, `rules.sre` or `agents.sre.settings.NAME`.
    pub key: String,
    /// The agent that it concerns; `None` for all.
    pub agent: Option<AgentKind>,
    /// `None` if the value was added.
    pub before: Option<String>,
    /// `None` if the value was removed.
    pub after: Option<String>,
}

/// The texts of a policy by agent and key. Caps, freezes and settings have several for one key.
type Texts = BTreeMap<(Option<AgentKind>, String), BTreeSet<String>>;

impl Policy {
    /// Returns what changed since `before`. The version, the comment, the order of lists and the
    /// computed intervals of freezes do not count.
    #[must_use]
    pub fn differences_from(&self, before: &Self) -> Vec<Difference> {
        let (old, new, none) = (before.texts(), self.texts(), BTreeSet::new());
        let mut found = Vec::new();
        for place in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let (old, new) = (
                old.get(place).unwrap_or(&none),
                new.get(place).unwrap_or(&none),
            );
            let removed: Vec<_> = old.difference(new).collect();
            let added: Vec<_> = new.difference(old).collect();
            let difference = |before: Option<&String>, after: Option<&String>| Difference {
                key: place.1.clone(),
                agent: place.0,
                before: before.cloned(),
                after: after.cloned(),
            };
            if let (&[before], &[after]) = (&removed[..], &added[..]) {
                found.push(difference(Some(before), Some(after)));
            } else {
                found.extend(removed.iter().map(|&text| difference(Some(text), None)));
                found.extend(added.iter().map(|&text| difference(None, Some(text))));
            }
        }
        found
    }

    /// Returns the agents whose own part differs from `before`. Returns `None` if something changed
    /// that concerns all agents.
    #[must_use]
    pub fn agents_changed_from(&self, before: &Self) -> Option<BTreeSet<AgentKind>> {
        let named: BTreeSet<_> = self.agents().chain(before.agents()).collect();
        let shared = |policy: &Self| {
            let content = Self {
                version: 0,
                comment: String::new(),
                ..policy.clone()
            };
            named.iter().fold(content, |rest, agent| {
                rest.with_agent(*agent, AgentPolicy::default())
            })
        };
        let is_changed = |agent: &AgentKind| self.of_agent(*agent) != before.of_agent(*agent);
        (shared(self) == shared(before)).then(|| named.iter().copied().filter(is_changed).collect())
    }

    /// Returns false only if this policy is certain to allow nothing, from `now` on, that `before`
    /// does not allow. Changed settings and rewritten rules therefore count as looser. For a mesh
    /// with a configured `accuracy_threshold`, also ask [`Self::lowers_gate`].
    ///
    /// The state machine calls this, so changing it needs a new rule level.
    #[must_use]
    pub fn is_looser_than(&self, before: &Self, now: Timestamp) -> bool {
        let keeps_freeze = |old: &Freeze| {
            old.has_ended(now) || self.freezes.iter().any(|one| one.includes(old, now))
        };
        let named: BTreeSet<_> = self.agents().chain(before.agents()).collect();
        let (asks, two) = (&self.approval_severities, &self.two_person_severities);
        are_looser(&self.limits, &before.limits)
            || (before.approval_severities.iter()).any(|n| matches!(n, 3 | 4) && !asks.contains(n))
            || before
                .two_person_severities
                .iter()
                .any(|n| !two.contains(n))
            || (self.revert_without_approval && !before.revert_without_approval)
            || (self.allow_requests && !before.allow_requests)
            || (self.allow_suggestions && !before.allow_suggestions)
            || !before.caps.iter().all(|cap| self.has_cap_within(cap))
            || !before.freezes.iter().all(keeps_freeze)
            || self.lowers_gate(before, &GateRule::default())
            || named.iter().any(|agent| self.is_looser_for(*agent, before))
    }

    /// Returns true if adding `cap` would forbid nothing more.
    #[must_use]
    pub fn has_cap_within(&self, cap: &PhaseCap) -> bool {
        cap.at_most == Phase::Autonomous || self.caps.iter().any(|own| includes_cap(own, cap))
    }

    fn is_looser_for(&self, agent: AgentKind, before: &Self) -> bool {
        let (new, old) = (self.of_agent(agent), before.of_agent(agent));
        let loosens = |new: &AgentLimits, old: &AgentLimits| {
            let asks = |n: &u8| {
                *n <= 2
                    || self.approval_severities.contains(n)
                    || new.approval_severities.contains(n)
            };
            let is_new_remedy = |kind| new.allows(kind) && !old.allows(kind);
            are_looser(&new.within(&self.limits), &old.within(&before.limits))
                || !old.approval_severities.iter().all(asks)
                || RemediationKind::ALL.into_iter().any(is_new_remedy)
        };
        let keeps_place = |kept: &PlaceLimits| {
            new.places.iter().any(|one| {
                one.selector.includes(&kept.selector) && !loosens(&one.limits, &kept.limits)
            })
        };
        // Cedar's rules do not depend on each other, so appended rules that only forbid are stricter.
        let keeps_rules = old.rules.as_deref().is_none_or(|kept| {
            let appended = new.rules.as_deref().and_then(|all| all.strip_prefix(kept));
            appended.is_some_and(|text| !text.contains("permit"))
        });
        let (set, was_set) = (&new.settings.0, &old.settings.0);
        loosens(&new.limits, &old.limits)
            || !old.places.iter().all(keeps_place)
            || !keeps_rules
            || new.playbooks.iter().any(|one| !old.playbooks.contains(one))
            || set.len() != was_set.len()
            || !was_set.iter().all(|value| set.contains(value))
    }

    fn texts(&self) -> Texts {
        let mut texts = Texts::new();
        let mut add = |agent: Option<AgentKind>, key: String, text: String| {
            texts.entry((agent, key)).or_default().insert(text);
        };
        for (key, text) in fields_as_text(&self.limits) {
            add(None, format!("limits.{key}"), text);
        }
        for (key, severities) in [
            ("approval_severities", &self.approval_severities),
            ("two_person_severities", &self.two_person_severities),
        ] {
            let sorted: BTreeSet<_> = severities.iter().collect();
            add(None, key.into(), format!("{:?}", Vec::from_iter(sorted)));
        }
        if self.revert_without_approval {
            add(None, "revert_without_approval".into(), "true".into());
        }
        if self.allow_requests {
            add(None, "allow_requests".into(), "true".into());
        }
        if self.allow_suggestions {
            add(None, "allow_suggestions".into(), "true".into());
        }
        for cap in &self.caps {
            add(cap.agent, "caps".into(), cap.to_string());
        }
        for one in &self.freezes {
            add(one.agent, "freezes".into(), one.to_string());
        }
        for (agent, rules) in &self.rules {
            add(Some(*agent), format!("rules.{agent}"), rules.clone());
        }
        for (agent, section) in &self.agents {
            for (key, text) in fields_as_text(&section.limits) {
                add(Some(*agent), format!("agents.{agent}.limits.{key}"), text);
            }
            for one in &section.places {
                for (key, text) in fields_as_text(&one.limits) {
                    let text = format!("{text} in {}", one.selector);
                    add(Some(*agent), format!("agents.{agent}.limits.{key}"), text);
                }
            }
            for (key, text) in fields_as_text(&section.promotion) {
                add(
                    Some(*agent),
                    format!("agents.{agent}.promotion.{key}"),
                    text,
                );
            }
            for one in &section.playbooks {
                let key = format!("agents.{agent}.playbooks.{}", one.name);
                add(Some(*agent), key, one.to_string());
            }
            for set in &section.settings.0 {
                let place = place_text(None, &set.place());
                let key = format!("agents.{agent}.settings.{}", set.name);
                add(Some(*agent), key, format!("{}{place}", set.value));
            }
        }
        if let Some(file) = &self.file {
            add(None, "file".into(), file.clone());
        }
        texts
    }
}

pub(super) fn fields_as_text(section: &impl Serialize) -> Vec<(String, String)> {
    let Ok(Value::Object(fields)) = serde_json::to_value(section) else {
        return Vec::new();
    };
    let as_text = |(key, value): (String, Value)| {
        let text = match value.as_i64() {
            Some(ms) if key.ends_with("_ms") => Span::from_ms(ms).to_string(),
            _ => value.to_string().replace('"', "").replace(',', ", "),
        };
        (key, text)
    };
    fields.into_iter().map(as_text).collect()
}

fn place_text(agent: Option<AgentKind>, place: &Selector) -> String {
    let of = agent.map_or_else(String::new, |agent| format!(" of {agent}"));
    if place.is_everything() {
        of
    } else {
        format!("{of} in {place}")
    }
}

impl fmt::Display for PhaseCap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.map_or("all actions", RemediationKind::as_str);
        let place = place_text(self.agent, &self.place());
        write!(f, "at most {} for {kind}{place}", self.at_most)
    }
}

impl fmt::Display for Freeze {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = place_text(self.agent, &self.place());
        let kinds: Vec<_> = self.except.iter().map(|kind| kind.as_str()).collect();
        let except = if kinds.is_empty() { "" } else { ", except " };
        let kinds = kinds.join(", ");
        write!(f, "{}{place}{except}{kinds}: {}", self.when, self.why)
    }
}

fn includes_cap(cap: &PhaseCap, earlier: &PhaseCap) -> bool {
    cap.at_most <= earlier.at_most
        && (cap.agent.is_none() || cap.agent == earlier.agent)
        && (cap.kind.is_none() || cap.kind == earlier.kind)
        && cap.place().includes(&earlier.place())
}

fn are_looser(new: &LimitRules, old: &LimitRules) -> bool {
    // Lists every field, so that a new limit cannot be forgotten.
    let LimitRules {
        max_fleet_restart_ratio,
        cooldown_ms,
        blast_radius,
        min_confidence,
        min_confidence_irreversible,
        evidence_ttl_ms,
        facts_ttl_ms,
        max_open_actions,
        max_actions_per_hour,
        breaker_failures,
        warmup_ms,
    } = *new;
    let reach = |radius: BlastRadius| match radius {
        BlastRadius::Namespace => BlastRadius::ServiceNamespace,
        other => other,
    };
    max_fleet_restart_ratio > old.max_fleet_restart_ratio
        || cooldown_ms < old.cooldown_ms
        || reach(blast_radius) > reach(old.blast_radius)
        || min_confidence < old.min_confidence
        || min_confidence_irreversible < old.min_confidence_irreversible
        || evidence_ttl_ms > old.evidence_ttl_ms
        || facts_ttl_ms > old.facts_ttl_ms
        || max_open_actions > old.max_open_actions
        || max_actions_per_hour > old.max_actions_per_hour
        || breaker_failures > old.breaker_failures
        || warmup_ms < old.warmup_ms
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const NOW: Timestamp = Timestamp(1_795_816_800_000);

    fn policy_with(key: &str, value: Value) -> Policy {
        let mut policy = serde_json::to_value(Policy::default()).unwrap();
        match key.strip_prefix("limits.") {
            Some(key) => policy["limits"][key] = value,
            None => policy[key] = value,
        }
        serde_json::from_value(policy).unwrap()
    }

    #[test]
    fn looser_holds_in_one_direction() {
        let own = |limits: Value| json!({ "finops": { "limits": limits } });
        let gate = |key: &str, value: Value| json!({ "sre": { "promotion": { key: value } } });
        let freeze = |when: Value| json!([{ "when": when, "why": "sale" }]);
        let until = |ms: i64| freeze(json!({ "kind": "between", "from": 0, "until": NOW.0 + ms }));
        let weekly = |day: &str, minutes: u16| {
            freeze(json!({ "kind": "weekly", "days": [day], "from_minute": 0, "minutes": minutes }))
        };
        let capped = |names: Value| json!([{ "workloads": names, "at_most": "assist" }]);
        let place = |names: Value, count: u32| {
            let limits = json!({ "max_actions_per_hour": count });
            json!({ "sre": { "places": [{ "namespaces": names, "limits": limits }] } })
        };
        let all = "permit (principal, action, resource);";
        for (key, strict, loose) in [
            ("limits.max_fleet_restart_ratio", json!(0.1), json!(0.2)),
            ("limits.cooldown_ms", json!(2), json!(1)),
            ("limits.blast_radius", json!("namespace"), json!("cluster")),
            ("limits.min_confidence", json!(0.9), json!(0.8)),
            ("limits.min_confidence_irreversible", json!(0.9), json!(0.8)),
            ("limits.evidence_ttl_ms", json!(1), json!(2)),
            ("limits.facts_ttl_ms", json!(1), json!(2)),
            ("limits.max_open_actions", json!(1), json!(2)),
            ("limits.max_actions_per_hour", json!(1), json!(2)),
            ("limits.breaker_failures", json!(1), json!(2)),
            ("limits.warmup_ms", json!(2), json!(1)),
            ("approval_severities", json!([3]), json!([1, 2])),
            ("two_person_severities", json!([1]), json!([])),
            ("revert_without_approval", json!(false), json!(true)),
            ("allow_requests", json!(false), json!(true)),
            ("allow_suggestions", json!(false), json!(true)),
            (
                "caps",
                json!([{ "at_most": "assist" }]),
                json!([{ "namespace": "pay", "at_most": "assist" }]),
            ),
            ("caps", capped(json!([])), capped(json!(["a"]))),
            ("caps", capped(json!(["a", "b*"])), capped(json!(["a"]))),
            ("agents", place(json!("a"), 1), json!({})),
            ("agents", place(json!("a"), 1), place(json!("a"), 2)),
            ("agents", place(json!(["a", "b"]), 1), place(json!("a"), 1)),
            ("freezes", until(2), until(1)),
            ("freezes", weekly("sunday", 2880), weekly("monday", 60)),
            ("rules", json!({ "sre": all }), json!({})),
            (
                "rules",
                json!({ "sre": format!("{all} forbid (principal, action, resource);") }),
                json!({ "sre": all }),
            ),
            ("agents", own(json!({ "min_confidence": 0.9 })), json!({})),
            ("agents", json!({}), gate("accuracy_threshold", json!(0.9))),
            ("agents", gate("accuracy_threshold", json!(0.95)), json!({})),
            ("agents", json!({}), gate("episodes_min", json!(99))),
            ("agents", own(json!({ "cooldown_ms": 600_000 })), json!({})),
            (
                "agents",
                own(json!({ "max_actions_per_hour": 1 })),
                json!({}),
            ),
            (
                "agents",
                own(json!({ "approval_severities": [4] })),
                json!({}),
            ),
            (
                "agents",
                own(json!({ "remedies": [] })),
                own(json!({ "remedies": ["scale"] })),
            ),
        ] {
            let (strict, loose) = (policy_with(key, strict), policy_with(key, loose));
            assert!(loose.is_looser_than(&strict, NOW), "{loose:?}");
            assert!(!strict.is_looser_than(&loose, NOW), "{strict:?}");
            assert!(!strict.is_looser_than(&strict, NOW), "{strict:?}");
        }
        let ended = policy_with("freezes", until(0));
        assert!(!Policy::default().is_looser_than(&ended, NOW));
        let tuned = json!({ "sre": { "settings": [{ "name": "any", "value": 1 }] } });
        assert!(policy_with("agents", tuned).is_looser_than(&Policy::default(), NOW));
    }

    #[test]
    fn edit_of_one_agent_stays_in_its_part() {
        let before = policy_with("caps", json!([{ "at_most": "assist" }]));
        let own = json!({
            "limits": { "cooldown_ms": 3_600_000 },
            "caps": [{ "agent": "sre", "namespace": "pay", "at_most": "observe" }],
        });
        let own = serde_json::from_value(own).unwrap();
        let after = before.clone().with_agent(AgentKind::FinOps, own);
        assert_eq!(
            after.agents_changed_from(&before),
            Some([AgentKind::FinOps].into())
        );
        assert_eq!(after.agents_changed_from(&Policy::default()), None);
        let added = |key: &str, text: &str| Difference {
            key: key.into(),
            agent: Some(AgentKind::FinOps),
            before: None,
            after: Some(text.into()),
        };
        assert_eq!(
            after.differences_from(&before),
            [
                added("agents.finops.limits.cooldown_ms", "1h"),
                added(
                    "caps",
                    "at most observe for all actions of finops in namespace pay"
                ),
            ]
        );
    }
}
