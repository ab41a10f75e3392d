//! Tests that a safeguard is in force when its user believes so.

use crate::nodes::Nodes;
use picket_test_kit::{Run as _, assert_has, eventually_blocking};
use serde_json::json;

/// Returns what the command notes. Repeats it until the node has raised its rule level.
fn set_policy(nodes: &Nodes, text: &str) -> String {
    nodes.write("policy.yaml", format!("version: 0\n{text}"));
    let mut set = nodes.picket("policy set --force policy.yaml");
    set.eventually_succeeds().stderr
}

#[test]
fn policy_file_keeps_the_safeguards_that_it_omits() {
    let nodes = Nodes::one();
    set_policy(
        &nodes,
        "two_person_severities: [1]
freezes: [{ why: weekend, when: { days: [saturday], from: '00:00', until: 2d } }]
rules: { sre: 'permit(principal, action, resource);' }
agents: { sre: { limits: { max_actions_per_hour: 2 } } }",
    );
    let before = nodes.picket("policy show").json();
    let notes = set_policy(&nodes, "limits: { cooldown: 10m }");
    let after = nodes.picket("policy show").json();
    assert_eq!(after["limits"]["cooldown_ms"], 600_000);
    for key in ["two_person_severities", "freezes", "rules", "agents"] {
        assert_eq!(after[key], before[key], "{key}");
        assert_has(&notes, &[key]);
    }
}

#[test]
fn edited_configuration_applies_once_if_it_is_stricter() {
    let nodes = Nodes::one();
    set_policy(&nodes, "limits: { min_confidence: 0.6 }");
    let original = nodes.read(&nodes.config);
    let limits_after_restart = |severities: &[u8]| {
        let edits = format!(
            "safety: {{ policies: {{ cooldown_window_minutes: 30, max_fleet_restart_ratio: 0.2 }} }}
orchestration: {{ chatops: {{ two_persons_for_severity: {severities:?} }} }}"
        );
        nodes.write(&nodes.config, format!("{original}{edits}"));
        nodes.kill_node(1);
        nodes.start_node(1, "");
        eventually_blocking("the edit is in force", || {
            let mut policy = nodes.picket("policy show").try_json()?;
            (policy["two_person_severities"] == json!(severities)).then(|| policy["limits"].take())
        })
    };
    let limits = limits_after_restart(&[1]);
    assert_eq!(limits["cooldown_ms"], 1_800_000);
    assert_eq!(limits["max_fleet_restart_ratio"], 0.1, "a looser edit");
    assert_eq!(limits["min_confidence"], 0.6, "nobody edited this key");

    set_policy(&nodes, "limits: { cooldown: 10m }");
    assert_eq!(limits_after_restart(&[1, 2])["cooldown_ms"], 600_000);
}

#[test]
fn stop_refuses_a_local_mesh_that_nobody_named() {
    let nodes = Nodes::one();
    let config = nodes.read(&nodes.config);
    nodes.write("cache/picket/demo/current/picket.yaml", config);
    let mut stop = nodes.bare_picket("stop");
    stop.env_clear().env("HOME", nodes.folder());
    stop.env("XDG_CACHE_HOME", nodes.path("cache"));
    stop.fails("nothing was stopped");
    stop.args(["--config", &nodes.config]);
    stop.prints(&nodes.addresses[&1]);
}
