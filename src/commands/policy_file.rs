//! Reads a policy file and reports entries that would have no effect.
//!
//! The file takes durations and dates. They become numbers here, because the policy is replicated
//! state whose JSON must not change.

mod schedule;

use crate::yaml_file::{self, Mistake, Parsed};
use anyhow::Context as _;
use picket_adapters::clock::wall_clock;
use picket_core::action::RemediationKind;
use picket_core::config::Config;
use picket_core::freeze::{Freeze, FreezeTime};
use picket_core::ids::{AgentKind, ClusterName};
use picket_core::limits::LimitRules;
use picket_core::policy::{PhaseCap, Policy};
use picket_core::time::Timestamp;
use picket_rules::RuleSet;
use picket_state_machine::Settings;
use serde::Deserialize;
use serde_json::Value;
use serde_saphyr::Spanned;
use std::collections::BTreeMap;
use std::path::Path;

/// A [`Policy`] as people write it.
#[derive(Deserialize)]
struct WrittenPolicy {
    version: u64,
    limits: LimitRules,
    approval_severities: Vec<u8>,
    #[serde(default)]
    two_person_severities: Vec<u8>,
    caps: Vec<PhaseCap>,
    #[serde(default)]
    freezes: Vec<WrittenFreeze>,
    #[serde(default)]
    rules: BTreeMap<AgentKind, String>,
}

#[derive(Deserialize)]
struct WrittenFreeze {
    cluster: Option<ClusterName>,
    namespace: Option<String>,
    when: Spanned<schedule::WrittenSchedule>,
    #[serde(default)]
    except: Vec<RemediationKind>,
    why: String,
}

/// Reads a policy, and prints notes on what the user may not have meant. Rejects unknown keys,
/// empty cluster and namespace names, and values that can never take effect.
///
/// # Errors
/// Returns an error with the key, and with the line if it is known.
pub fn read(path: &Path) -> anyhow::Result<Policy> {
    let name = path.display();
    let text = picket_files::read_text(path).with_context(|| format!("{name}: cannot be read"))?;
    let (policy, notes) = parse(&text, wall_clock()).with_context(|| name.to_string())?;
    for note in notes {
        eprintln!("{name}: note: {note}");
    }
    Ok(policy)
}

fn parse(text: &str, now: Timestamp) -> anyhow::Result<(Policy, Vec<String>)> {
    let Parsed {
        value,
        mut mistakes,
        lines,
    } = yaml_file::parse::<WrittenPolicy>(text, |_| None);
    let value = value.map(|written| to_policy(written, &lines, &mut mistakes));
    let given = lines.clone();
    let mut policy = Parsed {
        value,
        mistakes,
        lines,
    }
    .into_value()?;
    let mut notes = complete_limits(&mut policy.limits, &given)?;
    notes.extend(
        policy
            .freezes
            .iter()
            .filter_map(|freeze| match freeze.when {
                FreezeTime::Between { until, .. } if until <= now => Some(format!(
                    "the freeze `{}` ended at {} and has no effect",
                    freeze.why,
                    until.to_rfc3339()
                )),
                _ => None,
            }),
    );
    for (agent, text) in &policy.rules {
        RuleSet::parse(text, policy.version).with_context(|| format!("the rules of {agent}"))?;
    }
    let Policy {
        limits,
        approval_severities,
        two_person_severities,
        caps,
        freezes,
        rules,
        ..
    } = policy.clone();
    Settings {
        limits,
        approval_severities,
        two_person_severities,
        caps,
        freezes,
        rules,
        ..Settings::default()
    }
    .validate()?;
    Ok((policy, notes))
}

/// Converts the schedules, and adds the mistakes that the types of the policy allow.
fn to_policy(
    written: WrittenPolicy,
    lines: &BTreeMap<String, usize>,
    mistakes: &mut Vec<Mistake>,
) -> Policy {
    let mut report = |path: String, why: String| {
        let (line, key) = (lines.get(&path).copied(), String::new());
        mistakes.push(Mistake { line, key, why });
    };
    let caps = written
        .caps
        .iter()
        .map(|cap| (&cap.cluster, &cap.namespace));
    let freezes = written
        .freezes
        .iter()
        .map(|freeze| (&freeze.cluster, &freeze.namespace));
    let selectors = (caps.enumerate().map(|cap| ("caps", cap)))
        .chain(freezes.enumerate().map(|freeze| ("freezes", freeze)));
    for (list, (index, (cluster, namespace))) in selectors {
        let cluster = cluster.as_ref().map(ClusterName::as_str);
        for (key, name) in [("cluster", cluster), ("namespace", namespace.as_deref())] {
            if name.is_some_and(|name| name.trim().is_empty()) {
                let why = format!(
                    "`{key}` in `{list}` is empty, which matches no {key}: name one, or leave the \
                     key out to mean all"
                );
                report(format!("{list}.{index}.{key}"), why);
            }
        }
    }
    for (key, share) in [
        ("min_confidence", written.limits.min_confidence),
        (
            "min_confidence_irreversible",
            written.limits.min_confidence_irreversible,
        ),
    ] {
        if !(0.0..=1.0).contains(&share) {
            report(
                format!("limits.{key}"),
                format!("`{key}` must be between 0 and 1: 85 % is 0.85"),
            );
        }
    }
    let freezes = written.freezes.into_iter().filter_map(|freeze| {
        let when = schedule::parse(&freeze.when).map_err(|found| mistakes.extend(found));
        Some(Freeze {
            cluster: freeze.cluster,
            namespace: freeze.namespace,
            when: when.ok()?,
            except: freeze.except,
            why: freeze.why,
        })
    });
    Policy {
        version: written.version,
        limits: written.limits,
        approval_severities: written.approval_severities,
        two_person_severities: written.two_person_severities,
        caps: written.caps,
        freezes: freezes.collect(),
        rules: written.rules,
    }
}

/// Gives each omitted limit the value of a new installation, and returns notes on the limits. The
/// defaults of [`LimitRules`] are for old logs, in which a missing limit was not enforced.
fn complete_limits(
    limits: &mut LimitRules,
    given: &BTreeMap<String, usize>,
) -> anyhow::Result<Vec<String>> {
    let mut complete = serde_json::to_value(&*limits)?;
    let defaults: BTreeMap<String, Value> =
        serde_json::from_value(serde_json::to_value(Config::default().limit_rules())?)?;
    let mut notes = Vec::new();
    for (key, default) in defaults {
        if !given.contains_key(&format!("limits.{key}")) {
            notes.push(format!("limits.{key} is missing, so it is {default}"));
            complete[&key] = default;
        } else if key.ends_with("_ms")
            && let Some(ms @ 1..1000) = complete[&key].as_i64()
        {
            notes.push(format!(
                "limits.{key} is less than a second; for seconds, write `{ms}s`"
            ));
        }
    }
    *limits = serde_json::from_value(complete)?;
    Ok(notes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-11-27, 22:00 UTC.
    const NOW: Timestamp = Timestamp(1_795_816_800_000);

    fn read_from_text(text: &str) -> anyhow::Result<Policy> {
        parse(text, NOW).map(|(policy, _)| policy)
    }

    fn sample_policy() -> Value {
        let policy = Policy {
            version: 3,
            limits: LimitRules::default(),
            approval_severities: vec![1, 2],
            two_person_severities: vec![],
            caps: vec![],
            freezes: vec![],
            rules: std::collections::BTreeMap::new(),
        };
        serde_json::to_value(policy).unwrap()
    }

    #[test]
    fn set_accepts_output_of_show() {
        let mut value = sample_policy();
        value["caps"] = serde_json::json!([{ "namespace": "pay", "at_most": "observe" }]);
        value["rules"] =
            serde_json::json!({ "sre": picket_built_in_agents::default_rules(AgentKind::Sre) });
        let policy = read_from_text(&value.to_string()).unwrap();
        assert_eq!(policy, serde_json::from_value(value).unwrap());
        assert_eq!((policy.version, policy.caps.len()), (3, 1));
        assert_eq!(policy.caps[0].namespace.as_deref(), Some("pay"));
    }

    #[test]
    fn rejects_unknown_key() {
        for (pointer, key) in [
            ("/caps/0", "caps.0.namespaces"),
            ("", "namespaces"),
            ("/limits", "limits.namespaces"),
        ] {
            let mut value = sample_policy();
            value["caps"] = serde_json::json!([{ "at_most": "observe" }]);
            value.pointer_mut(pointer).unwrap()["namespaces"] = "pay".into();
            let error = read_from_text(&value.to_string()).unwrap_err().to_string();
            assert!(error.contains(&format!("{key}: unknown key")), "{error}");
        }
    }

    #[test]
    fn rejects_invalid_policy() {
        let mut value = sample_policy();
        value["limits"]["max_fleet_restart_ratio"] = 0.9.into();
        assert!(
            format!("{:#}", read_from_text(&value.to_string()).unwrap_err())
                .contains("max_fleet_restart_ratio")
        );
        assert!(read_from_text("version: [").is_err() && read_from_text("version: 1").is_err());
    }

    const POLICY_YAML_PREFIX: &str = "version: 1
limits: { max_fleet_restart_ratio: 0.1, cooldown_ms: 300000, blast_radius: service_namespace, min_confidence: 0.85, min_confidence_irreversible: 0.9, evidence_ttl_ms: 120000, facts_ttl_ms: 10000, max_open_actions: 8 }
approval_severities: [1, 2]
caps: []
";

    #[test]
    fn rejects_ineffective_freeze_or_autonomy_limit_with_line() {
        let freeze = |namespace: &str, when: &str| {
            read_from_text(&format!(
                "{POLICY_YAML_PREFIX}freezes:\n  - why: release night\n    namespace: {namespace}\n    when: {{ {when} }}\n"
            ))
        };
        let weekly = "kind: weekly, days: [friday], from_minute: 1320, minutes: 480";
        assert_eq!(freeze("shop", weekly).unwrap().freezes.len(), 1);
        for (namespace, when, named) in [
            ("\"\"", weekly, "line 7: `namespace` in `freezes` is empty"),
            (
                "shop",
                "kind: weekly, days: [friday], from_minute: 1500, minutes: 480",
                "line 8: `from_minute` must be 0 to 1439",
            ),
            (
                "shop",
                "kind: weekly, days: [], from_minute: 0, minutes: 480",
                "line 8: `days` names no day",
            ),
        ] {
            let message = freeze(namespace, when).unwrap_err().to_string();
            assert!(message.contains(named), "{message}");
        }
        let local = freeze(
            "shop",
            "kind: weekly, days: [monday], timezone: Europe/Berlin, from: '22:00', minutes: 240",
        )
        .unwrap_err()
        .to_string();
        for named in [
            "line 8: `timezone`",
            "line 8: `from`",
            "from midnight in UTC",
        ] {
            assert!(local.contains(named), "{local}");
        }
        let capped = read_from_text(
            &POLICY_YAML_PREFIX.replace("caps: []", "caps: [{ namespace: '', at_most: observe }]"),
        )
        .unwrap_err()
        .to_string();
        assert!(capped.contains("line 4: `namespace` in `caps`"), "{capped}");
    }

    fn read_schedule(when: &str) -> anyhow::Result<(FreezeTime, Vec<String>)> {
        let text = format!("{POLICY_YAML_PREFIX}freezes:\n  - why: sale\n    when: {{ {when} }}\n");
        parse(&text, NOW).map(|(mut policy, notes)| (policy.freezes.remove(0).when, notes))
    }

    #[test]
    fn freeze_takes_dates_and_times_of_day() {
        let expected = FreezeTime::Between {
            from: Timestamp(1_893_456_000_000),
            until: Timestamp(1_893_628_800_000),
        };
        for (from, until) in [
            ("1893456000000", "1893628800000"),
            ("'2030-01-01T00:00:00Z'", "2030-01-03T01:00:00+01:00"),
            ("2030-01-01", "2030-01-02"),
        ] {
            let (when, _) =
                read_schedule(&format!("kind: between, from: {from}, until: {until}")).unwrap();
            assert_eq!(when, expected, "{from}");
        }
        let weekly = |times| {
            read_schedule(&format!("kind: weekly, days: [friday], {times}"))
                .unwrap()
                .0
        };
        assert_eq!(
            weekly("from_minute: 22:30, minutes: 8h"),
            weekly("from_minute: 1350, minutes: 480")
        );
        let (_, notes) =
            read_schedule("kind: between, from: 2020-01-01, until: 2020-01-02").unwrap();
        assert!(
            notes.concat().contains("ended at 2020-01-03T00:00:00Z"),
            "{notes:?}"
        );
    }

    #[test]
    fn rejects_freeze_that_would_protect_nothing() {
        for (when, named) in [
            (
                "between, from: 1893456000, until: 1893628800",
                "write \"2030-01-01T00:00:00Z\"",
            ),
            (
                "between, from: 1893456000000000, until: 1893628800000000",
                "`from` must be a date",
            ),
            (
                "between, from: 2030-01-05, until: 2030-01-02",
                "`until` must be after `from`",
            ),
            (
                "between, from: soon, until: 2030-01-02",
                "`from` must be a date",
            ),
            ("between, from: 2030-01-05", "`until` is missing"),
            (
                "weekly, days: [friday], from_minute: 0, minutes: 0",
                "`minutes` must be",
            ),
            (
                "weekly, days: [fri], from_minute: 0, minutes: 1",
                "`days` must be",
            ),
            ("daily", "`kind` must be"),
        ] {
            let message = read_schedule(&format!("kind: {when}"))
                .unwrap_err()
                .to_string();
            assert!(
                message.starts_with("line 7: ") && message.contains(named),
                "{message}"
            );
        }
    }

    #[test]
    fn limits_take_durations_and_are_never_zero_by_omission() {
        let with = |cooldown| POLICY_YAML_PREFIX.replace("300000", cooldown);
        let (policy, notes) = parse(&with("0h5m0s"), NOW).unwrap();
        assert_eq!(policy, read_from_text(POLICY_YAML_PREFIX).unwrap());
        assert_eq!(policy.limits.warmup_ms, 300_000);
        assert!(
            notes.concat().contains("limits.warmup_ms is missing"),
            "{notes:?}"
        );
        assert_eq!(
            read_from_text(&with("5m, warmup_ms: 0"))
                .unwrap()
                .limits
                .warmup_ms,
            0
        );
        for wrong in ["-1", "null", "5 min"] {
            let message = read_from_text(&with(wrong)).unwrap_err().to_string();
            assert!(
                message.starts_with("line 2: limits.cooldown_ms: ") && message.lines().count() == 1,
                "{message}"
            );
        }
    }

    #[test]
    fn reports_line_of_wrong_type() {
        let message = read_from_text(&format!("{POLICY_YAML_PREFIX}freezes: 7\n"))
            .unwrap_err()
            .to_string();
        assert!(message.contains("line 5"), "{message}");
    }
}
