use super::*;
use serde_json::Value;

/// 2026-11-27, 22:00 UTC.
const NOW: Timestamp = Timestamp(1_795_816_800_000);

pub(super) fn read_from_text(text: &str) -> anyhow::Result<Policy> {
    parse(text, NOW).map(|file| file.policy)
}

fn sample_policy() -> Value {
    let policy = Policy {
        version: 3,
        ..Policy::default()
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
        ("/caps/0", "caps.0.namespcae"),
        ("", "namespcae"),
        ("/limits", "limits.namespcae"),
    ] {
        let mut value = sample_policy();
        value["caps"] = serde_json::json!([{ "at_most": "observe" }]);
        value.pointer_mut(pointer).unwrap()["namespcae"] = "pay".into();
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
    assert!(read_from_text("version: [").is_err());
}

pub(super) const POLICY_YAML_PREFIX: &str = "version: 1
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
    let capped = read_from_text(
        &POLICY_YAML_PREFIX.replace("caps: []", "caps: [{ namespace: '', at_most: observe }]"),
    )
    .unwrap_err()
    .to_string();
    assert!(capped.contains("line 4: `namespace` in `caps`"), "{capped}");
}

fn read_schedule(when: &str) -> anyhow::Result<(FreezeTime, Vec<String>)> {
    let text = format!("{POLICY_YAML_PREFIX}freezes:\n  - why: sale\n    when: {{ {when} }}\n");
    parse(&text, NOW).map(|mut file| (file.policy.freezes.remove(0).when, file.notes))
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
    let (_, notes) = read_schedule("kind: between, from: 2020-01-01, until: 2020-01-02").unwrap();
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
        (
            "weekly, days: [friday], from: '22:00', until: '6:00', timezone: Berlin",
            "`timezone` must be the name of a time zone",
        ),
        (
            "weekly, days: [friday], from: '22:00', from_minute: 0, minutes: 1",
            "`from` does not belong here",
        ),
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
    let policy = read_from_text(&with("0h5m0s")).unwrap();
    assert_eq!(policy, read_from_text(POLICY_YAML_PREFIX).unwrap());
    assert_eq!(policy.limits.warmup_ms, 300_000);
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
fn freeze_in_a_time_zone_gets_intervals_that_set_accepts_again() {
    let text = format!(
        "{POLICY_YAML_PREFIX}freezes:\n  - why: nights\n    agent: finops\n    when: {{ days: [Friday], from: 22:30, until: '06:00', timezone: Europe/Berlin }}\n"
    );
    let policy = read_from_text(&text).unwrap();
    let is_active = |minutes: i64| {
        policy.freezes[0]
            .when
            .is_active(NOW.plus_ms(minutes * 60_000))
    };
    assert_eq!(
        [-31, -30, 419, 420].map(is_active),
        [false, true, true, false]
    );
    let shown = serde_json::to_string(&policy).unwrap();
    assert_eq!(read_from_text(&shown).unwrap(), policy);
}

#[test]
fn durations_have_keys_without_a_unit() {
    let plain = POLICY_YAML_PREFIX
        .replace("cooldown_ms: 300000", "cooldown: 5m")
        .replace("evidence_ttl_ms: 120000", "evidence_ttl: 2m")
        .replace("facts_ttl_ms: 10000", "facts_ttl: 10s, warmup: 5m");
    assert_eq!(
        read_from_text(&plain).unwrap(),
        read_from_text(POLICY_YAML_PREFIX).unwrap()
    );
    for (wrong, named) in [
        ("cooldown: 300,", "line 2: limits.cooldown: "),
        ("cooldown: 5m, cooldown_ms: 1m,", "remove one"),
    ] {
        let message = read_from_text(&plain.replace("cooldown: 5m,", wrong))
            .unwrap_err()
            .to_string();
        assert!(
            message.contains(named) && message.lines().count() == 1,
            "{message}"
        );
    }
}

#[test]
fn section_of_an_agent_is_checked_line_by_line() {
    let with = |limit: &str| {
        read_from_text(&format!(
            "{POLICY_YAML_PREFIX}agents:\n  finops:\n    limits:\n      {limit}\n    settings:\n      - {{ name: headroom_factor, namespace: pay, value: 4 }}\n    promotion: {{ episodes_min: 20 }}\n"
        ))
    };
    let policy = with("cooldown: 1d").unwrap();
    assert_eq!(
        policy.limits_of(AgentKind::FinOps).cooldown_ms,
        Some(86_400_000)
    );
    let promotion = policy.of_agent(AgentKind::FinOps).promotion;
    assert_eq!(promotion.episodes_min, Some(20));
    assert_eq!(with("cooldown_ms: 24h").unwrap(), policy);
    let shown = serde_json::to_string(&policy).unwrap();
    assert_eq!(read_from_text(&shown).unwrap(), policy);
    for (limit, named) in [
        ("cooldown: 1m", "looser than the mesh's 5m"),
        ("min_confidence: 95", "must be between 0 and 1"),
        (
            "min_confidense: 0.95",
            "the nearest known key is `min_confidence`",
        ),
    ] {
        let message = with(limit).unwrap_err().to_string();
        assert!(
            message.starts_with("line 8: ") && message.contains(named),
            "{message}"
        );
    }
}

#[test]
fn helm_values_need_no_version_and_keep_their_lines() {
    let bare = POLICY_YAML_PREFIX.replace("version: 1", "");
    assert!(read_from_text(&bare).is_err());
    let indented = bare.trim_end().replace('\n', "\n  ");
    let values = format!("writes: {{ enabled: true }}\npolicy:{indented}\npageUrl: ''\n");
    let read = read_from_text;
    assert_eq!(read(&values).unwrap().limits.cooldown_ms, 300_000);
    for (cap, named) in [
        ("namespcae: a", "line 5: caps.0.namespcae: unknown key"),
        ("namespace: ''", "line 5: `namespace` in `caps`"),
    ] {
        let text = values.replace("[]", &format!("[{{ {cap}, at_most: assist }}]"));
        let message = read(&text).unwrap_err().to_string();
        assert!(message.contains(named), "{message}");
    }
    for text in ["policy: {}", "pageUrl: ''"] {
        let message = read(text).unwrap_err().to_string();
        assert!(message.contains("no policy"), "{message}");
    }
}

#[test]
fn reports_line_of_wrong_type() {
    let message = read_from_text(&format!("{POLICY_YAML_PREFIX}freezes: 7\n"))
        .unwrap_err()
        .to_string();
    assert!(message.contains("line 5"), "{message}");
}

#[test]
fn namespace_is_a_pattern_or_gets_a_warning() {
    let case = include_str!("../../../tests/fixtures/cases/60-namespaces-by-a-pattern/policy.yaml");
    let service = picket_core::ids::ServiceId::new("main", "shop", "recommendations");
    for (value, matches, warnings) in [
        ("sh*", true, 0),
        ("*", true, 0),
        ("Shop", true, 0),
        ("prod-*", false, 0),
        ("shop,payments", false, 2),
        ("shop/recommendations", false, 2),
    ] {
        let text = case.replace("sh*", value);
        let policy = read_from_text(&text).unwrap();
        assert_eq!(policy.caps[0].selects(&service), matches, "{value}");
        assert_eq!(policy.freezes[0].selects(&service), matches, "{value}");
        assert_eq!(policy.warnings().len(), warnings, "{value}");
        let listed = read_from_text(&text.replace("namespace:", "namespaces:"));
        assert_eq!(listed.is_ok(), warnings == 0, "{value}");
    }
}

#[test]
fn places_and_settings_take_selectors_that_set_accepts_again() {
    let text = format!(
        "{POLICY_YAML_PREFIX}agents:
  sre:
    places:
      - {{ cluster: east, namespaces: [pay-*, shop], limits: {{ cooldown: 1h }} }}
    settings:
      - {{ name: detection_sensitivity, workloads: reports, value: 0.5 }}
"
    );
    let policy = read_from_text(&text).unwrap();
    let own = policy.of_agent(AgentKind::Sre);
    assert_eq!(
        own.places[0].selector.to_string(),
        "namespaces pay-*, shop in cluster east"
    );
    assert_eq!(own.places[0].limits.cooldown_ms, Some(3_600_000));
    assert_eq!(own.settings.0[0].selector.workloads, ["reports"]);
    let shown = serde_json::to_string(&policy).unwrap();
    assert_eq!(read_from_text(&shown).unwrap(), policy);
    for key in ["workloads", "namespaces"] {
        let error = read_from_text(&text.replace(key, "service")).unwrap_err();
        assert!(error.to_string().contains("unknown key"), "{error}");
    }
}

#[test]
fn file_needs_only_its_version_and_what_differs() {
    let mut expected = read_from_text(POLICY_YAML_PREFIX).unwrap();
    assert_eq!(read_from_text("version: 1").unwrap(), expected);
    let agents = "agents: { sre: { limits: { cooldown: 1h } } }";
    let with_agent = read_from_text(&format!("version: 1\n{agents}")).unwrap();
    assert_eq!(
        (with_agent.agents.len(), &with_agent.limits),
        (1, &expected.limits)
    );
    expected.limits.min_confidence = 0.95;
    expected.limits.min_confidence_irreversible = 0.95;
    let limits = "version: 1, limits: { min_confidence: 0.95 }";
    for text in [format!("{{ {limits} }}"), format!("policy: {{ {limits} }}")] {
        assert_eq!(read_from_text(&text).unwrap(), expected);
    }
    for (text, named) in [
        ("", "no policy"),
        ("# nothing\n", "no policy"),
        ("apiVersion: v1\nkind: Pod", "no policy"),
        (agents, "the key `version`"),
        ("version: 3\nservices: {}", "unknown key"),
        (
            "policy:\n  caps: []\n\u{a0}\u{a0}limits: {}",
            "line 3: this line has a non-breaking",
        ),
        (
            "version: 1\nagents:\n  sre\u{a0}: {}",
            "line 3: this line has a non-breaking",
        ),
    ] {
        let message = read_from_text(text).unwrap_err().to_string();
        assert!(message.contains(named), "{text}: {message}");
    }
}

#[test]
fn missing_key_gets_the_stricter_of_its_value_and_its_default() {
    let in_force = read_from_text(
        "version: 1
limits: { cooldown: 1h, max_open_actions: 2, min_confidence: 0.5 }
allow_requests: true
caps: [{ at_most: observe }]
rules: { sre: 'permit(principal, action, resource);' }
agents:
  sre: { limits: { cooldown: 2h, remedies: [] }, promotion: { episodes_min: 500 } }
  finops: { settings: [{ name: headroom_factor, value: 4 }] }",
    )
    .unwrap();
    let apply = |text: &str| {
        let file = parse(&format!("version: 1\n{text}"), NOW).unwrap();
        file.keep_omitted(&in_force, NOW).unwrap()
    };
    let changed = |text: &str| {
        let differences = apply(text).0.differences_from(&in_force);
        let mut keys = Vec::from_iter(differences.into_iter().map(|found| found.key));
        keys.retain(|key| !["allow_requests", "limits.min_confidence"].contains(&key.as_str()));
        keys.join(" ")
    };
    let (policy, notes) = apply("limits: { cooldown: }\nagents:");
    assert!(!policy.is_looser_than(&in_force, NOW));
    assert!(!policy.allow_requests && policy.limits.min_confidence > 0.5);
    for note in [
        "`limits.cooldown` is missing, so it keeps",
        "`allow_requests` is missing, so it returns",
    ] {
        assert!(notes.concat().contains(note), "{notes:?}");
    }
    for (text, keys) in [
        ("limits: {}", ""),
        ("limits: { max_open_actions: 8 }", "limits.max_open_actions"),
        ("caps: []\nrules: {}", "caps rules.sre"),
        (
            "agents: { sre: { limits: { cooldown: 90m } } }",
            "agents.sre.limits.cooldown_ms",
        ),
        (
            "agents: { finops: {} }",
            "agents.finops.settings.headroom_factor",
        ),
        (
            "limits: { cooldown: 3h }",
            "limits.cooldown_ms agents.sre.limits.cooldown_ms",
        ),
    ] {
        assert_eq!(changed(text), keys, "{text}");
    }
}
