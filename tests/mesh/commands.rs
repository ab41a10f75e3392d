//! Tests the command line as a user types it.

use crate::run::{assert_fails, free_port, picket, run_successfully};
use picket_core::config::Config;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

fn reference_config_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/sre-agent-config.yaml")
}

fn run_config_validate(text: &str) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("picket.yaml");
    std::fs::write(&file, text).unwrap();
    picket()
        .args(["config", "validate"])
        .arg(&file)
        .output()
        .unwrap()
}

fn stderr_text(out: &Output) -> String {
    String::from_utf8_lossy(&out.stderr).into_owned()
}

#[test]
fn reference_configuration_is_valid() {
    let out = picket()
        .args(["config", "validate"])
        .arg(reference_config_path())
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", stderr_text(&out));
}

#[test]
fn unset_variable_of_a_channel_is_reported_and_stops_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let channels = "slack:
  webhook: ${SLACK_URL}
  listen: 127.0.0.1:0
  signing_secret_file: secret
  people: [{ slack: U1A, person: kim, role: approver }]
webhook: { url: '${BASE_URL}/hook' }
pagerduty: { routing_key_file: key } # not ${IN_A_COMMENT}
";
    let config = format!(
        "mesh:
  pki_dir: pki
  nats_url: nats://127.0.0.1:{0}
  coordinators: {{ 1: '127.0.0.1:{0}' }}
  page_url: ${{PAGE_URL}}
orchestration: {{ chatops: {{ channels_file: channels.yaml }} }}
",
        free_port()
    );
    std::fs::write(folder.path().join("channels.yaml"), channels).unwrap();
    std::fs::write(folder.path().join("picket.yaml"), config).unwrap();
    let run = |arguments: &[&str]| {
        let mut command = picket();
        command.current_dir(folder.path()).env_clear();
        command.args(["--config", "picket.yaml"]).args(arguments);
        command.output().unwrap()
    };
    let validated = run(&["config", "validate"]);
    assert!(validated.status.success(), "{}", stderr_text(&validated));
    let doctor = String::from_utf8(run(&["doctor"]).stdout).unwrap();
    for printed in [stderr_text(&validated), doctor] {
        for name in ["PAGE_URL", "mesh.page_url", "SLACK_URL", "BASE_URL"] {
            assert!(printed.contains(name), "{name}: {printed}");
        }
        assert!(!printed.contains("IN_A_COMMENT"), "{printed}");
    }
}

#[test]
fn dashboard_does_not_start_if_no_notifier_runs_the_channels() {
    let folder = tempfile::tempdir().unwrap();
    let init = ["pki", "init", "pki", "--clusters", "east"];
    run_successfully(picket().current_dir(&folder).args(init));
    let config = "orchestration: { chatops: { slack_webhook: 'http://127.0.0.1:9/hook' } }";
    std::fs::write(folder.path().join("picket.yaml"), config).unwrap();
    let dashboard = ["--config", "picket.yaml", "dashboard"];
    assert_fails(
        picket().current_dir(&folder).args(dashboard),
        "add `notifier` to mesh.separate_roles",
    );
}

#[test]
fn rejects_config_that_violates_invariant() {
    let text = std::fs::read_to_string(reference_config_path()).unwrap();
    for (right, wrong, key) in [
        (
            "auto_rollback_on_degradation: true",
            "auto_rollback_on_degradation: false",
            "auto_rollback_on_degradation",
        ),
        ("idempotency: true", "idempotency: false", "idempotency"),
        (
            "violation_limit: 0",
            "violation_limit: 2",
            "violation_limit",
        ),
        (
            "approval_required_for_severity: [1, 2]",
            "approval_required_for_severity: [1]",
            "approval_required_for_severity",
        ),
        (
            "max_fleet_restart_ratio: 0.10",
            "max_fleet_restart_ratio: 0.26",
            "max_fleet_restart_ratio",
        ),
    ] {
        assert!(text.contains(right));
        let out = run_config_validate(&text.replace(right, wrong));
        let printed = stderr_text(&out);
        assert_eq!(out.status.code(), Some(1), "{wrong}");
        let expected = text.lines().position(|l| l.contains(right)).unwrap() + 1;
        assert!(
            printed.contains(key) && printed.contains(&format!(":{expected}:")),
            "{wrong}: {printed}"
        );
    }
}

#[test]
fn unknown_key_reports_line_and_suggestion() {
    let text = std::fs::read_to_string(reference_config_path())
        .unwrap()
        .replace("idempotency", "idempotencey");
    let out = run_config_validate(&text);
    assert_eq!(out.status.code(), Some(1));
    let line = text
        .lines()
        .position(|l| l.contains("idempotencey"))
        .unwrap()
        + 1;
    assert!(
        stderr_text(&out).contains(&format!("line {line}"))
            && stderr_text(&out).contains("nearest known key is `idempotency`"),
        "{}",
        stderr_text(&out)
    );
}

#[test]
fn bad_usage_exits_with_two_and_a_missing_file_with_one() {
    assert_eq!(
        picket().arg("frobnicate").output().unwrap().status.code(),
        Some(2)
    );
    let out = picket()
        .args(["--config", "/nonexistent.yaml", "gateway"])
        .output()
        .unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(
        stderr_text(&out).contains("/nonexistent.yaml"),
        "{}",
        stderr_text(&out)
    );
}

#[test]
fn searches_knowledge_base() {
    let out = picket()
        .args([
            "kb",
            "search",
            "--json",
            "--top",
            "3",
            "container",
            "killed",
            "for",
            "memory",
        ])
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", stderr_text(&out));
    let found: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    let causes: Vec<_> = found
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|p| p["cause"].as_str())
        .collect();
    assert!(causes.iter().any(|c| c.starts_with("memory")), "{found:#}");
}

/// Checks that the binary accepts the commands in the compose file. Needs no container engine.
#[test]
fn compose_file_matches_binary() {
    let deploy = Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy");
    let out = picket()
        .args(["config", "validate"])
        .arg(deploy.join("picket.yaml"))
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", stderr_text(&out));
    let config: Config =
        serde_saphyr::from_str(&std::fs::read_to_string(deploy.join("picket.yaml")).unwrap())
            .unwrap();
    let compose: serde_json::Value =
        serde_saphyr::from_str(&std::fs::read_to_string(deploy.join("compose.yaml")).unwrap())
            .unwrap();
    let mut roles = BTreeMap::new();
    for (name, service) in compose["services"]
        .as_object()
        .unwrap()
        .iter()
        .filter(|(name, _)| !name.starts_with("nats"))
    {
        let args: Vec<_> = service["command"]
            .as_array()
            .unwrap()
            .iter()
            .map(|a| a.as_str().unwrap())
            .collect();
        // If the arguments are valid, the command fails only because the configuration is missing.
        let out = picket()
            .env("PICKET_CONFIG", "/nonexistent.yaml")
            .args(&args)
            .output()
            .unwrap();
        assert!(
            out.status.code() == Some(1) && stderr_text(&out).contains("/nonexistent.yaml"),
            "{name}: {}",
            stderr_text(&out)
        );
        match args[..] {
            ["coordinator", "--id", id] => {
                let address = &config.mesh.coordinators[&id.parse::<u64>().unwrap()];
                assert_eq!(
                    address.split(':').next(),
                    Some(name.as_str()),
                    "node {id} is reached by its container's name"
                );
            }
            [_, "--cluster", cluster] => assert!(
                config.mesh.clusters.iter().any(|c| c.name == cluster),
                "{name}"
            ),
            _ => {}
        }
        *roles.entry(args[0].to_owned()).or_insert(0) += 1;
    }
    let expected = [
        ("actuator", 1),
        ("agent", 3),
        ("coordinator", 3),
        ("dashboard", 1),
        ("gateway", 1),
        ("notifier", 1),
        ("observer", 1),
        ("recorder", 1),
    ];
    assert_eq!(
        roles,
        expected
            .map(|(role, count)| (role.to_owned(), count))
            .into()
    );
    // The commands at the top of the compose file create all certificates that its roles need.
    let pki = tempfile::tempdir().unwrap();
    let dir = pki.path().join("pki");
    let hosts: Vec<_> = config
        .mesh
        .coordinators
        .values()
        .map(|a| a.split(':').next().unwrap())
        .collect();
    let out = picket()
        .args(["pki", "init"])
        .arg(&dir)
        .args(["--clusters", "main", "--hosts", &hosts.join(",")])
        .output()
        .unwrap();
    assert!(out.status.success(), "{}", stderr_text(&out));
    for name in [
        "ca",
        "node-1",
        "node-3",
        "agent-finops",
        "observer-main",
        "actuator-main",
        "dashboard",
        "notifier",
        "recorder",
        "human-operator",
    ] {
        assert!(dir.join(format!("{name}.pem")).exists(), "{name}.pem");
    }
}

#[test]
fn unknown_scenario_lists_valid_ones() {
    for command in [&["demo"][..], &["eval", "scenarios"]] {
        let out = picket()
            .args(command)
            .args(["--scenario", "chaos"])
            .output()
            .unwrap();
        assert_eq!(out.status.code(), Some(2));
        assert!(
            stderr_text(&out).contains("chaos") && stderr_text(&out).contains("earn"),
            "{}",
            stderr_text(&out)
        );
    }
}

#[test]
fn lab_commands_have_help() {
    for args in [["demo", "--help"], ["help", "demo"]] {
        let out = picket().args(args).output().unwrap();
        let printed = String::from_utf8_lossy(&out.stdout);
        assert!(
            printed.contains("Usage: picket demo") && printed.contains("--scenario"),
            "{args:?}: {printed}{}",
            stderr_text(&out)
        );
    }
}

#[test]
fn freeze_refuses_values_that_can_match_no_name() {
    let freeze = |option, name| {
        let words = "--config /nonexistent policy freeze --for 4h --why release".split(' ');
        picket().args(words).args([option, name]).output().unwrap()
    };
    for option in ["--namespace", "--cluster", "--workload"] {
        for name in ["", "pay-?", "pay-[ab]", "shop;pay", "pay-.+", "a/b/c"] {
            let out = freeze(option, name);
            assert_eq!(out.status.code(), Some(2), "{option} {name}");
            assert!(stderr_text(&out).contains("nothing was frozen"), "{name}");
        }
    }
    for (option, name) in [
        ("--namespace", "Shop, pay-*"),
        ("--workload", "StatefulSet/db"),
        ("--cluster", "admin@gke_eu.1"),
    ] {
        let said = stderr_text(&freeze(option, name));
        assert!(said.contains("/nonexistent"), "{said}");
    }
}

#[test]
fn missing_lab_binary_prints_install_hint() {
    let program = PathBuf::from(picket().get_program());
    let folder = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    let alone = folder.path().join("picket");
    std::fs::hard_link(program, &alone).unwrap();
    let out = Command::new(alone)
        .env("PATH", folder.path())
        .args(["sim", "mesh", "--seeds", "1"])
        .output()
        .unwrap();
    assert_eq!(out.status.code(), Some(1));
    assert!(
        stderr_text(&out).contains("`cargo install --path loadtest/lab` installs it"),
        "{}",
        stderr_text(&out)
    );
}

#[test]
fn doctor_reports_failures_with_advice() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("picket.yaml");
    let nowhere = free_port();
    let text = format!(
        "mesh:\n  pki_dir: {pki}\n  nats_url: nats://127.0.0.1:{nowhere}\n  coordinators: {{1: \"127.0.0.1:{nowhere}\"}}\n",
        pki = folder.path().join("pki").display()
    );
    std::fs::write(&file, text).unwrap();
    let out = picket()
        .arg("--config")
        .arg(&file)
        .args(["doctor", "--json"])
        .output()
        .unwrap();
    assert_eq!(out.status.code(), Some(1), "{}", stderr_text(&out));
    let report: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
    assert_eq!(report["ok"], false);
    for (name, advice) in [
        ("certificates", "pki init"),
        ("coordinator 1", "coordinator --id 1"),
        ("bus", "nats-server"),
    ] {
        let check = report["checks"]
            .as_array()
            .unwrap()
            .iter()
            .find(|check| check["name"] == name)
            .expect(name);
        assert!(
            check["status"] == "failed" && check["advice"].as_str().unwrap().contains(advice),
            "{check:#}"
        );
    }
    let out = picket()
        .arg("--config")
        .arg(&file)
        .arg("doctor")
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&out.stdout).into_owned();
    assert!(
        printed.contains("FAILED") && printed.contains("What to do:"),
        "{printed}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_calls_each_model() {
    let (servers, address) = crate::scripted::ScriptedServers::start().await;
    servers.lock_state().is_claude_retired = true;
    let retired = ("claude-3-5-sonnet", "failed", "it serves claude-sonnet-4-5");
    let good = ("gpt-4o", "ok", "answered in");
    let small = ("small", "warning", "read only about 4146 of 6000 tokens");
    for (provider, models) in [("anthropic", [retired, good]), ("openai", [small, good])] {
        let folder = tempfile::tempdir().unwrap();
        let (file, nowhere) = (folder.path().join("picket.yaml"), free_port());
        let server = serde_json::json!({ "base_url": format!("http://{address}/v1") });
        let config = serde_json::json!({
            "diagnostics": {
                "llm_provider": provider,
                "model": models[0].0,
                "validation": { "second_opinion_model": models[1].0 },
                "models": { "anthropic": server, "openai": server },
            },
            "mesh": {
                "pki_dir": folder.path().join("pki"),
                "nats_url": format!("nats://127.0.0.1:{nowhere}"),
                "coordinators": { "1": format!("127.0.0.1:{nowhere}") },
            },
        });
        std::fs::write(&file, config.to_string()).unwrap();
        let out = picket()
            .arg("--config")
            .arg(&file)
            .args(["doctor", "--json"])
            .output()
            .unwrap();
        let report: serde_json::Value = serde_json::from_slice(&out.stdout).unwrap();
        for (model, status, found) in models {
            let mut checks = report["checks"].as_array().unwrap().iter();
            let check = checks
                .find(|check| check["name"] == format!("model {model}"))
                .expect(model);
            assert!(
                check["status"] == status && check["found"].as_str().unwrap().contains(found),
                "{check:#}"
            );
        }
    }
}

/// Without `--config`, the command would ask the hub at which the developer is signed in.
const CHECK_OFFLINE: [&str; 4] = ["--config", "/nonexistent", "policy", "check"];

fn run_on_test_case(args: &[&str], case: &str) -> Output {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/cases/{case}"));
    assert!(file.exists(), "{}", file.display());
    picket().args(args).arg(file).output().unwrap()
}

#[test]
fn checks_freezes_as_people_write_them() {
    let out = run_on_test_case(
        &CHECK_OFFLINE,
        "08-freeze-for-an-empty-namespace/policy.yaml",
    );
    assert_eq!(out.status.code(), Some(1));
    assert!(
        stderr_text(&out).contains("line 7: `namespace`"),
        "{}",
        stderr_text(&out)
    );
    let out = run_on_test_case(&CHECK_OFFLINE, "09-freeze-in-local-time/policy.yaml");
    assert!(out.status.success(), "{}", stderr_text(&out));
}

#[test]
fn reads_policies_and_rules_in_any_encoding() {
    for (case, shown) in [
        (
            "18-policy-saved-by-powershell/policy.json",
            "a policy with 0 caps",
        ),
        (
            "20-rules-saved-with-a-mark/sre.cedar",
            "1 valid rules: may-act",
        ),
    ] {
        let out = run_on_test_case(&CHECK_OFFLINE, case);
        assert!(
            String::from_utf8_lossy(&out.stdout).contains(shown),
            "{case}: {}",
            stderr_text(&out)
        );
    }
}

#[test]
fn replays_spreadsheet_export() {
    let out = run_on_test_case(
        &["replay", "--json"],
        "15-measurements-from-a-spreadsheet/queue.csv",
    );
    let found: serde_json::Value =
        serde_json::from_slice(&out.stdout).unwrap_or_else(|_| panic!("{}", stderr_text(&out)));
    assert_eq!(
        (&found["recordings"], &found["points"]),
        (&1.into(), &2.into()),
        "{found}"
    );
}

#[test]
fn command_line_page_is_up_to_date() {
    let generated = picket().arg("reference").output().unwrap().stdout;
    let page =
        std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/cli.md")).unwrap();
    assert!(
        generated == page,
        "run `picket reference > docs/reference/cli.md`"
    );
}

#[test]
fn bash_completes_subcommands() {
    let script = r#"eval "$("$0" completion bash)"
        COMP_WORDS=(picket incident jud) COMP_CWORD=2
        _picket picket jud incident
        echo "${COMPREPLY[@]}""#;
    let output = std::process::Command::new("bash")
        .args(["-c", script])
        .arg(picket().get_program())
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "judge\n");
}

#[test]
#[ignore = "needs nats-server"]
fn demo_leaves_a_folder_with_other_files_alone() {
    let folder = tempfile::tempdir().unwrap();
    let notes = folder.path().join("notes.txt");
    std::fs::write(&notes, "important").unwrap();
    let output = picket()
        .args([
            "demo",
            "--seconds",
            "60",
            "--listen",
            "127.0.0.1:0",
            "--dir",
        ])
        .arg(folder.path())
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(message.contains("choose an empty folder"), "{message}");
    assert!(notes.exists());
}
