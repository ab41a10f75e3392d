//! Tests the command line as a user types it.

use crate::run::{free_port, picket};
use picket_core::config::Config;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

fn reference() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/sre-agent-config.yaml")
}

fn validate(text: &str) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("picket.yaml");
    std::fs::write(&file, text).unwrap();
    picket().args(["config", "validate"]).arg(&file).output().unwrap()
}

fn error(out: &Output) -> String {
    String::from_utf8_lossy(&out.stderr).into_owned()
}

#[test]
fn the_reference_configuration_loads_as_it_stands() {
    let out = picket().args(["config", "validate"]).arg(reference()).output().unwrap();
    assert!(out.status.success(), "{}", error(&out));
}

#[test]
fn what_contradicts_an_invariant_is_refused_with_line_and_reason() {
    let text = std::fs::read_to_string(reference()).unwrap();
    for (right, wrong, key) in [
        ("auto_rollback_on_degradation: true", "auto_rollback_on_degradation: false", "auto_rollback_on_degradation"),
        ("idempotency: true", "idempotency: false", "idempotency"),
        ("violation_limit: 0", "violation_limit: 2", "violation_limit"),
        ("approval_required_for_severity: [1, 2]", "approval_required_for_severity: [1]", "approval_required_for_severity"),
        ("max_fleet_restart_ratio: 0.10", "max_fleet_restart_ratio: 0.26", "max_fleet_restart_ratio"),
    ] {
        assert!(text.contains(right));
        let out = validate(&text.replace(right, wrong));
        let said = error(&out);
        assert_eq!(out.status.code(), Some(1), "{wrong}");
        let expected = text.lines().position(|l| l.contains(right)).unwrap() + 1;
        assert!(said.contains(key) && said.contains(&format!(":{expected}:")), "{wrong}: {said}");
    }
}

#[test]
fn an_unknown_key_is_named_with_its_line_and_the_nearest_known_one() {
    let text = std::fs::read_to_string(reference()).unwrap().replace("idempotency", "idempotencey");
    let out = validate(&text);
    assert_eq!(out.status.code(), Some(1));
    let line = text.lines().position(|l| l.contains("idempotencey")).unwrap() + 1;
    assert!(error(&out).contains(&format!("line {line}")) && error(&out).contains("nearest known key is `idempotency`"), "{}", error(&out));
}

#[test]
fn bad_usage_exits_with_two_and_a_missing_file_with_one() {
    assert_eq!(picket().arg("frobnicate").output().unwrap().status.code(), Some(2));
    let out = picket().args(["--config", "/nonexistent.yaml", "gateway"]).output().unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(error(&out).contains("/nonexistent.yaml"), "{}", error(&out));
}

#[test]
fn the_knowledge_base_is_searched() {
    let out = picket().args(["kb", "search", "--json", "--top", "3", "container", "killed", "for", "memory"]).output().unwrap();
    assert!(out.status.success(), "{}", error(&out));
    let found: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    let causes: Vec<_> = found.as_array().unwrap().iter().filter_map(|p| p["cause"].as_str()).collect();
    assert!(causes.iter().any(|c| c.starts_with("memory")), "{found:#}");
}

/// Checks without a container engine that the compose file and the binary fit together.
#[test]
fn the_compose_file_runs_roles_that_picket_knows_on_a_configuration_that_loads() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy");
    let out = picket().args(["config", "validate"]).arg(deploy.join("picket.yaml")).output().unwrap();
    assert!(out.status.success(), "{}", error(&out));
    let config: Config = serde_saphyr::from_str(&std::fs::read_to_string(deploy.join("picket.yaml")).unwrap()).unwrap();
    let compose: serde_json::Value = serde_saphyr::from_str(&std::fs::read_to_string(deploy.join("compose.yaml")).unwrap()).unwrap();
    let mut roles = BTreeMap::new();
    for (name, service) in compose["services"].as_object().unwrap().iter().filter(|(name, _)| *name != "nats") {
        let args: Vec<_> = service["command"].as_array().unwrap().iter().map(|a| a.as_str().unwrap()).collect();
        // If the arguments are valid, the command fails only because the configuration is missing.
        let out = picket().env("PICKET_CONFIG", "/nonexistent.yaml").args(&args).output().unwrap();
        assert!(out.status.code() == Some(1) && error(&out).contains("/nonexistent.yaml"), "{name}: {}", error(&out));
        match args[..] {
            ["coordinator", "--id", id] => {
                let address = &config.mesh.coordinators[&id.parse::<u64>().unwrap()];
                assert_eq!(address.split(':').next(), Some(name.as_str()), "node {id} is reached by its container's name");
            }
            [_, "--cluster", cluster] => assert!(config.mesh.clusters.iter().any(|c| c.name == cluster), "{name}"),
            _ => {}
        }
        *roles.entry(args[0].to_owned()).or_insert(0) += 1;
    }
    let expected = [("actuator", 1), ("agent", 3), ("coordinator", 3), ("dashboard", 1), ("gateway", 1), ("observer", 1)];
    assert_eq!(roles, expected.map(|(role, count)| (role.to_owned(), count)).into());
    // The commands at the top of the compose file create all certificates that its roles need.
    let pki = tempfile::tempdir().unwrap();
    let dir = pki.path().join("pki");
    let hosts: Vec<_> = config.mesh.coordinators.values().map(|a| a.split(':').next().unwrap()).collect();
    let out = picket().args(["pki", "init"]).arg(&dir).args(["--clusters", "main", "--hosts", &hosts.join(",")]).output().unwrap();
    assert!(out.status.success(), "{}", error(&out));
    for name in ["ca", "node-1", "node-3", "agent-finops", "observer-main", "actuator-main", "dashboard", "human-operator"] {
        assert!(dir.join(format!("{name}.pem")).exists(), "{name}.pem");
    }
}

#[test]
fn a_scenario_that_does_not_exist_is_bad_usage_and_the_message_names_those_that_do() {
    for command in [&["demo"][..], &["eval", "scenarios"]] {
        let out = picket().args(command).args(["--scenario", "chaos"]).output().unwrap();
        assert_eq!(out.status.code(), Some(2));
        assert!(error(&out).contains("chaos") && error(&out).contains("earn"), "{}", error(&out));
    }
}

#[test]
fn commands_of_the_lab_are_listed_and_explain_their_options() {
    let listed = picket().arg("--help").output().unwrap();
    let listed = String::from_utf8_lossy(&listed.stdout);
    for command in ["demo", "eval", "bench", "sim"] {
        assert!(listed.contains(&format!("\n  {command} ")), "{command}: {listed}");
    }
    for args in [["demo", "--help"], ["help", "demo"]] {
        let out = picket().args(args).output().unwrap();
        let said = String::from_utf8_lossy(&out.stdout);
        assert!(said.contains("Usage: picket demo") && said.contains("--scenario"), "{args:?}: {said}{}", error(&out));
    }
}

#[test]
fn without_the_program_of_the_lab_its_commands_say_how_to_get_it() {
    let program = PathBuf::from(picket().get_program());
    let folder = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    let alone = folder.path().join("picket");
    std::fs::hard_link(program, &alone).unwrap();
    let out = Command::new(alone).env("PATH", folder.path()).args(["sim", "mesh", "--seeds", "1"]).output().unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(error(&out).contains("`cargo install --path loadtest/lab` installs it"), "{}", error(&out));
}

#[test]
fn the_doctor_names_what_does_not_answer_and_what_to_do() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("picket.yaml");
    let nowhere = free_port();
    let text = format!(
        "mesh:\n  pki_dir: {pki}\n  nats_url: nats://127.0.0.1:{nowhere}\n  coordinators: {{1: \"127.0.0.1:{nowhere}\"}}\n",
        pki = folder.path().join("pki").display()
    );
    std::fs::write(&file, text).unwrap();
    let out = picket().arg("--config").arg(&file).args(["doctor", "--json"]).output().unwrap();
    assert_eq!(out.status.code(), Some(1), "{}", error(&out));
    let report: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    assert_eq!(report["ok"], false);
    for (name, advice) in [("certificates", "pki init"), ("coordinator 1", "coordinator --id 1"), ("bus", "nats-server")] {
        let check = report["checks"].as_array().unwrap().iter().find(|check| check["name"] == name).expect(name);
        assert!(check["status"] == "failed" && check["advice"].as_str().unwrap().contains(advice), "{check:#}");
    }
    let out = picket().arg("--config").arg(&file).arg("doctor").output().unwrap();
    let said = String::from_utf8_lossy(&out.stdout).into_owned();
    assert!(said.contains("FAILED") && said.contains("What to do:"), "{said}");
}

#[test]
fn output_that_is_not_read_to_its_end_is_no_error() {
    let mut child = picket().arg("openapi").stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    drop(child.stdout.take());
    let out = child.wait_with_output().unwrap();
    assert_eq!(error(&out), "");
}

/// Runs a command on a test case in the folder that `PICKET_DATA` names. The case's `note.txt` describes the correct result.
fn on_case(args: &[&str], case: &str) -> Output {
    let folder = std::env::var_os("PICKET_DATA").expect("PICKET_DATA names the folder of the data");
    let file = PathBuf::from(folder).join("cases").join(case);
    assert!(file.exists(), "{}", file.display());
    picket().args(args).arg(file).output().unwrap()
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn a_freeze_that_would_hold_nowhere_or_in_local_time_is_refused_with_its_line() {
    for (case, named) in [
        ("08-freeze-for-an-empty-namespace/policy.yaml", &["line 7: `namespace`"][..]),
        ("09-freeze-in-local-time/policy.yaml", &["line 7: `timezone`", "line 7: `from`", "in UTC"]),
    ] {
        let out = on_case(&["policy", "check"], case);
        assert_eq!(out.status.code(), Some(1));
        assert!(named.iter().all(|named| error(&out).contains(named)), "{case}: {}", error(&out));
    }
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn policies_and_rules_are_read_however_an_editor_saved_them() {
    for (case, shown) in [
        ("18-policy-saved-by-powershell/policy.json", "a policy with 0 caps"),
        ("20-rules-saved-with-a-mark/sre.cedar", "1 rules that fit: may-act"),
    ] {
        let out = on_case(&["policy", "check"], case);
        assert!(String::from_utf8_lossy(&out.stdout).contains(shown), "{case}: {}", error(&out));
    }
}

#[test]
#[cfg_attr(not(picket_data), ignore = "PICKET_DATA is not set")]
fn a_table_of_a_spreadsheet_is_played() {
    let _alone = crate::run::alone();
    let out = on_case(&["replay", "--json"], "15-measurements-from-a-spreadsheet/queue.csv");
    let found: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap_or_else(|_| panic!("{}", error(&out)));
    assert_eq!((&found["recordings"], &found["points"]), (&1.into(), &2.into()), "{found}");
}
