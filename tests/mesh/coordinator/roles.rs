//! Tests `picket role` and grants of Assist.

use super::{NodeProcesses, error_of, json_output_of, run_command};
use super::{stderr_text, stdout_of};
use crate::chart;
use crate::run::picket;
use picket_test_kit::eventually_blocking;

#[test]
fn narrows_a_certificate_and_asks_a_second_admin() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    let issued = picket()
        .args(["pki", "issue"])
        .arg(nodes.path("pki"))
        .args(["human:kim", "human:lee"])
        .output()
        .unwrap();
    assert!(issued.status.success(), "{}", stderr_text(&issued));
    nodes.start(&config, 1, &[]);
    let run_as = |name: &str, line: &str| {
        let out = picket()
            .env("PICKET_AS", name)
            .arg("--config")
            .arg(&config)
            .args(line.split(' '))
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&out.stdout);
        (
            out.status.success(),
            format!("{stdout}{}", stderr_text(&out)),
        )
    };
    let narrow = [
        "role",
        "grant",
        "viewer",
        "human:kim",
        "--namespaces",
        "shop",
    ];
    eventually_blocking("the group has raised its rule level", || {
        run_command(&config, &narrow).status.success().then_some(())
    });
    for (name, line, succeeds, printed) in [
        (
            "kim",
            "role whoami",
            true,
            "viewer for all clusters, namespace shop",
        ),
        ("kim", "phase show", true, "observe"),
        ("kim", "resume", false, "needs the role operator"),
        (
            "lee",
            "role second-admin roles,phases",
            true,
            "grant a role or raise a phase",
        ),
        (
            "lee",
            "phase grant east --why pilot",
            false,
            "cluster east is not known",
        ),
        (
            "lee",
            "role grant approver group:ops",
            false,
            "picket role confirm req-0-1",
        ),
        (
            "lee",
            "role confirm req-0-1",
            false,
            "another admin must confirm it",
        ),
        ("kim", "role confirm req-0-1", false, "needs the role admin"),
    ] {
        let (has_succeeded, text) = run_as(name, line);
        assert!(
            has_succeeded == succeeds && text.contains(printed),
            "{line}: {text}"
        );
    }
    let confirmed = stdout_of(&config, &["role", "confirm", "req-0-1"]);
    assert!(
        confirmed.contains("human:lee asks to bind group:ops"),
        "{confirmed}"
    );
    stdout_of(&config, &["role", "revoke", "viewer", "human:kim"]);
    assert!(run_as("kim", "stop").1.contains("has no role"));
    let error = error_of(&config, &["role", "revoke", "admin", "group:ops"]);
    assert!(error.contains("there is no binding"), "{error}");
    let roles = json_output_of(&config, &["role", "ls", "--json"]);
    assert_eq!(
        roles["bindings"]["all"],
        serde_json::json!([{"subject": "group:ops", "role": "approver", "scope": {}}])
    );
    assert_eq!(roles["certificates"]["lee"]["commands"], 4);
}

#[test]
#[ignore = "needs helm"]
fn applies_the_policy_and_bindings_from_helms_values_again_and_again() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    nodes.start(&config, 1, &[]);
    let objects = chart::render(chart::EVERYTHING);
    let [policy, bindings] = ["helm-policy.yaml", "helm-bindings.yaml"].map(|name| {
        std::fs::write(nodes.path(name), chart::config_file(&objects, name)).unwrap();
        nodes.path(name).display().to_string()
    });
    eventually_blocking("the group has raised its rule level", || {
        let granted = run_command(&config, &["role", "grant", "admin", "user:gone"]);
        granted.status.success().then_some(())
    });
    let apply = || {
        stdout_of(&config, &["role", "set", &bindings]);
        json_output_of(&config, &["policy", "set", "--force", "--json", &policy])
    };
    let first = apply();
    assert_eq!(first["limits"]["max_open_actions"], 3);
    assert_eq!(apply(), first);
    assert_eq!(
        json_output_of(&config, &["role", "ls", "--json"])["bindings"]["all"],
        serde_json::json!([
            {"subject": "user:admin", "role": "admin", "scope": {}},
            {"subject": "group:sre", "role": "approver", "scope": {"clusters": ["eu-1"]}}
        ])
    );
}
