//! Reads a policy file and reports entries that would have no effect.

use crate::config_file::line_of_key;
use anyhow::{Context as _, bail};
use picket_core::policy::Policy;
use picket_rules::RuleSet;
use picket_state_machine::Settings;
use serde::Deserialize;
use serde_json::Value;
use serde_saphyr::Spanned;
use std::collections::BTreeMap;
use std::path::Path;

/// Reads a policy. Rejects unknown keys, empty cluster and namespace names, and values that can
/// never take effect.
///
/// # Errors
/// Returns an error with the key, and with the line if it is known.
pub fn read(path: &Path) -> anyhow::Result<Policy> {
    let name = path.display();
    let text = picket_files::read_text(path).with_context(|| format!("{name}: cannot be read"))?;
    let value: Value = serde_saphyr::from_str(&text).map_err(|error| {
        anyhow::anyhow!("{name}: neither YAML nor JSON: {}", first_line(&error))
    })?;
    if let Some(problem) = find_selector_problem(&text) {
        bail!("{name}: {problem}");
    }
    let policy: Policy = serde_json::from_value(value.clone()).map_err(|error| {
        // `serde_saphyr` reports the line of the error; `serde_json` does not.
        let why = serde_saphyr::from_str::<Policy>(&text)
            .err()
            .map_or_else(|| error.to_string(), |error| first_line(&error));
        anyhow::anyhow!("{name}: not a policy (`picket policy show` prints one): {why}")
    })?;
    if let Some(key) = find_unknown_key(&value, &serde_json::to_value(&policy)?) {
        let line = line_of_key(&text, &key)
            .map(|line| format!("line {line}: "))
            .unwrap_or_default();
        bail!("{name}: {line}`{key}` is not a policy key; remove it or correct its name");
    }
    for (agent, text) in &policy.rules {
        RuleSet::parse(text, policy.version)
            .with_context(|| format!("{name}: the rules of {agent}"))?;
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
    .validate()
    .with_context(|| name.to_string())?;
    Ok(policy)
}

/// Returns the first line of the parser's message. The other lines quote the file.
fn first_line(error: &serde_saphyr::Error) -> String {
    let text = error.to_string();
    text.lines()
        .next()
        .unwrap_or_default()
        .trim_start_matches("error: ")
        .to_owned()
}

type SpannedYamlMap = BTreeMap<String, Spanned<Value>>;

/// The parts of a policy that select clusters and namespaces, with their line numbers.
#[derive(Deserialize)]
struct PolicySelectors {
    #[serde(default)]
    caps: Vec<SpannedYamlMap>,
    #[serde(default)]
    freezes: Vec<SpannedYamlMap>,
}

#[derive(Deserialize)]
struct FreezeSchedules {
    #[serde(default)]
    freezes: Vec<FreezeSchedule>,
}

#[derive(Deserialize)]
struct FreezeSchedule {
    when: SpannedYamlMap,
}

/// Describes the first empty cluster or namespace name, or invalid freeze schedule. Deserialising
/// `Policy` accepts these mistakes or rejects them with an unclear error. Also returns `None` if
/// the text is not a policy, which `read` reports.
fn find_selector_problem(text: &str) -> Option<String> {
    let placed: PolicySelectors = serde_saphyr::from_str(text).ok()?;
    let lists = [("caps", &placed.caps), ("freezes", &placed.freezes)];
    let empty = lists
        .into_iter()
        .flat_map(|(list, all)| all.iter().map(move |keys| (list, keys)))
        .find_map(|(list, keys)| {
            let is_empty = |key: &&str| {
                keys.get(*key).is_some_and(|value| {
                    value
                        .value
                        .as_str()
                        .is_some_and(|text| text.trim().is_empty())
                })
            };
            let key = ["cluster", "namespace"].into_iter().find(is_empty)?;
            let line = keys[key].referenced.line();
            Some(format!(
                "line {line}: `{key}` in `{list}` is empty, which matches no {key}: name one, or \
                 leave the key out to mean all"
            ))
        });
    empty.or_else(|| {
        let timed: FreezeSchedules = serde_saphyr::from_str(text).ok()?;
        timed
            .freezes
            .iter()
            .find_map(|freeze| find_schedule_problem(&freeze.when))
    })
}

const MINUTES_PER_DAY: i64 = 24 * 60;

fn find_schedule_problem(when: &SpannedYamlMap) -> Option<String> {
    let (known, takes): (&[&str], _) = match when.get("kind")?.value.as_str()? {
        "weekly" => (
            &["kind", "days", "from_minute", "minutes"],
            "a weekly freeze takes `days`, `from_minute` and `minutes`, and counts `from_minute` \
             from midnight in UTC (22:00 is 1320): convert hours of another time zone",
        ),
        "between" => (
            &["kind", "from", "until"],
            "a freeze between two times takes `from` and `until`, in milliseconds since 1970 (UTC)",
        ),
        _ => return None,
    };
    let unknown: Vec<_> = when
        .iter()
        .filter(|(key, _)| !known.contains(&key.as_str()))
        .collect();
    if !unknown.is_empty() {
        let named: Vec<_> = unknown
            .iter()
            .map(|(key, value)| format!("line {}: `{key}`", value.referenced.line()))
            .collect();
        return Some(format!("unknown keys: {}; {takes}", named.join(", ")));
    }
    let from = when.get("from_minute")?;
    let is_outside = from
        .value
        .as_i64()
        .is_some_and(|minute| !(0..MINUTES_PER_DAY).contains(&minute));
    if is_outside {
        return Some(format!(
            "line {}: `from_minute` must be 0 to 1439, a minute of the day in UTC",
            from.referenced.line()
        ));
    }
    let days = when.get("days")?;
    let is_never = days.value.as_array().is_some_and(Vec::is_empty);
    is_never.then(|| {
        format!(
            "line {}: `days` names no day, so the freeze would never apply",
            days.referenced.line()
        )
    })
}

/// Returns the first key that the policy does not have. An ignored misspelt key would be dangerous:
/// an entry in `caps` that loses its condition limits all actions.
fn find_unknown_key(given: &Value, understood: &Value) -> Option<String> {
    let within = |key: String, rest: Option<String>| rest.map(|rest| format!("{key}.{rest}"));
    match (given, understood) {
        (Value::Object(given), Value::Object(understood)) => {
            given
                .iter()
                .find_map(|(key, value)| match understood.get(key) {
                    None => Some(key.clone()),
                    Some(known) => within(key.clone(), find_unknown_key(value, known)),
                })
        }
        (Value::Array(given), Value::Array(understood)) => given
            .iter()
            .zip(understood)
            .enumerate()
            .find_map(|(i, (value, known))| within(i.to_string(), find_unknown_key(value, known))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::limits::LimitRules;

    fn read_from_text(text: &str) -> anyhow::Result<Policy> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("policy.yaml");
        std::fs::write(&file, text).unwrap();
        read(&file)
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
        let policy = read_from_text(&value.to_string()).unwrap();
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
            assert!(error.contains(&format!("`{key}`")), "{error}");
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

    #[test]
    fn reports_line_of_wrong_type() {
        let message = read_from_text(&format!("{POLICY_YAML_PREFIX}freezes: 7\n"))
            .unwrap_err()
            .to_string();
        assert!(message.contains("line 5"), "{message}");
    }
}
