//! Tests that a safeguard is in force when its user believes so.

use super::{NodeProcesses, json_output_of, run_command, stderr_text};
use crate::run::{assert_fails, picket, run_successfully};
use picket_test_kit::eventually_blocking;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

fn wait_for_policy(config: &Path, is_expected: impl Fn(&Value) -> bool) -> Value {
    eventually_blocking("the expected policy is in force", || {
        let shown = run_command(config, &["policy", "show"]).stdout;
        serde_json::from_slice(&shown).ok().filter(&is_expected)
    })
}

fn start_node() -> (NodeProcesses, PathBuf) {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    nodes.start(&config, 1, &[]);
    wait_for_policy(&config, |_| true);
    (nodes, config)
}

/// Returns what the command notes. Repeats it until the node has raised its rule level.
fn set_policy(config: &Path, text: &str) -> String {
    let file = config.with_file_name("policy.yaml");
    std::fs::write(&file, format!("version: 0\n{text}")).unwrap();
    eventually_blocking("the policy is set", || {
        let arguments = ["policy", "set", "--force", file.to_str().unwrap()];
        let output = run_command(config, &arguments);
        output.status.success().then(|| stderr_text(&output))
    })
}

#[test]
fn policy_file_keeps_the_safeguards_that_it_omits() {
    let (_nodes, config) = start_node();
    set_policy(
        &config,
        "two_person_severities: [1]
freezes: [{ why: weekend, when: { days: [saturday], from: '00:00', until: 2d } }]
rules: { sre: 'permit(principal, action, resource);' }
agents: { sre: { limits: { max_actions_per_hour: 2 } } }",
    );
    let before = json_output_of(&config, &["policy", "show"]);
    let notes = set_policy(&config, "limits: { cooldown: 10m }");
    let after = json_output_of(&config, &["policy", "show"]);
    assert_eq!(after["limits"]["cooldown_ms"], 600_000);
    for key in ["two_person_severities", "freezes", "rules", "agents"] {
        assert_eq!(after[key], before[key], "{key}");
        assert!(notes.contains(key), "{notes}");
    }
}

#[test]
fn edited_configuration_applies_once_if_it_is_stricter() {
    let (mut nodes, config) = start_node();
    set_policy(&config, "limits: { min_confidence: 0.6 }");
    let original = std::fs::read_to_string(&config).unwrap();
    let mut restart_with = |policies: &str, severities: &str| {
        let edits = format!(
            "safety: {{ policies: {{ {policies} }} }}
orchestration: {{ chatops: {{ two_persons_for_severity: {severities} }} }}"
        );
        std::fs::write(&config, format!("{original}{edits}")).unwrap();
        nodes.kill(1);
        nodes.start(&config, 1, &[]);
    };
    let policies = "cooldown_window_minutes: 30, max_fleet_restart_ratio: 0.2";
    restart_with(policies, "[1]");
    let policy = wait_for_policy(&config, |policy| {
        policy["two_person_severities"] == json!([1])
    });
    let limits = &policy["limits"];
    assert_eq!(limits["cooldown_ms"], 1_800_000);
    assert_eq!(limits["max_fleet_restart_ratio"], 0.1, "a looser edit");
    assert_eq!(limits["min_confidence"], 0.6, "nobody edited this key");

    set_policy(&config, "limits: { cooldown: 10m }");
    restart_with(policies, "[1, 2]");
    let policy = wait_for_policy(&config, |policy| {
        policy["two_person_severities"] == json!([1, 2])
    });
    assert_eq!(policy["limits"]["cooldown_ms"], 600_000);
}

#[test]
fn stop_refuses_a_local_mesh_that_nobody_named() {
    let (nodes, config) = start_node();
    let current = nodes.path("cache/picket/demo/current");
    std::fs::create_dir_all(&current).unwrap();
    std::fs::copy(&config, current.join("picket.yaml")).unwrap();
    let stop = || {
        let mut command = picket();
        command.arg("stop").env_clear().env("HOME", nodes.path(""));
        command.env("XDG_CACHE_HOME", nodes.path("cache"));
        command
    };
    assert_fails(&mut stop(), "nothing was stopped");
    let printed = run_successfully(stop().arg("--config").arg(&config));
    let address = format!("127.0.0.1:{}", nodes.ports[&1]);
    assert!(printed.contains(&address), "{printed}");
}
