//! Tests the command line as a user types it.

use crate::json::{item, items, text};
use crate::reference_run::REFERENCE_CONFIG;
use crate::scripted::ScriptedServers;
use picket_core::config::Config;
use picket_test_kit::{
    Launcher, Run as _, assert_has, assert_lacks, command, free_address, picket, program_path,
};
use serde_json::{Value, json};
use std::process::Command;

/// Returns a folder with this `picket.yaml`.
fn folder_with(config: impl ToString) -> Launcher {
    let folder = Launcher::default();
    folder.write("picket.yaml", config.to_string());
    folder
}

/// Returns the section `mesh` for a mesh that does not run.
pub fn stopped_mesh() -> Value {
    let nowhere = free_address();
    json!({ "pki_dir": "pki", "nats_url": format!("nats://{nowhere}"), "coordinators": { "1": nowhere } })
}

/// Returns a command that runs at the root of the repository.
fn in_repository(line: &str) -> Command {
    let mut command = picket(line);
    command.current_dir(env!("CARGO_MANIFEST_DIR"));
    command
}

#[test]
fn reference_configuration_is_valid() {
    in_repository("config validate tests/fixtures/sre-agent-config.yaml").succeeds();
}

#[test]
fn unset_variable_of_a_channel_is_reported_and_stops_no_other() {
    let channels = "slack:
  webhook: ${SLACK_URL}
  listen: 127.0.0.1:0
  signing_secret_file: secret
  people: [{ slack: U1A, person: kim, role: approver }]
webhook: { url: '${BASE_URL}/hook' }
pagerduty: { routing_key_file: key } # not ${IN_A_COMMENT}
";
    let folder = folder_with(format!(
        "mesh:
  pki_dir: pki
  nats_url: nats://{0}
  coordinators: {{ 1: '{0}' }}
  page_url: ${{PAGE_URL}}
orchestration: {{ chatops: {{ channels_file: channels.yaml }} }}
",
        free_address()
    ));
    folder.write("channels.yaml", channels);
    let validated = folder.picket("config validate").env_clear().exits(0, "");
    let doctor = folder.picket("doctor").env_clear().run();
    for printed in [validated.stderr, doctor.stdout] {
        let names = ["PAGE_URL", "mesh.page_url", "SLACK_URL", "BASE_URL"];
        assert_has(&printed, &names);
        assert_lacks(&printed, &["IN_A_COMMENT"]);
    }
}

#[test]
fn dashboard_does_not_start_if_no_notifier_runs_the_channels() {
    let webhook = format!("http://{}/hook", free_address());
    let folder = folder_with(json!({"orchestration": {"chatops": {"slack_webhook": webhook}}}));
    let mut init = folder.bare_picket("pki init pki --clusters east");
    init.succeeds();
    let advice = "add `notifier` to mesh.separate_roles";
    folder.picket("dashboard").fails(advice);
}

/// Changes the reference configuration, and returns the error and the number of the changed line.
fn error_after_replacing(right: &str, wrong: &str) -> (String, usize) {
    let place = REFERENCE_CONFIG.lines().position(|l| l.contains(right));
    let folder = folder_with(REFERENCE_CONFIG.replace(right, wrong));
    let validated = folder.bare_picket("config validate picket.yaml").fails("");
    (validated.stderr, place.expect(right) + 1)
}

#[test]
fn rejects_config_that_violates_invariant() {
    for (key, right, wrong) in [
        ("auto_rollback_on_degradation", "true", "false"),
        ("idempotency", "true", "false"),
        ("violation_limit", "0", "2"),
        ("approval_required_for_severity", "[1, 2]", "[1]"),
        ("max_fleet_restart_ratio", "0.10", "0.26"),
    ] {
        let [right, wrong] = [right, wrong].map(|value| format!("{key}: {value}"));
        let (error, line) = error_after_replacing(&right, &wrong);
        assert_has(&error, &[key, &format!(":{line}:")]);
    }
}

#[test]
fn unknown_key_reports_line_and_suggestion() {
    let (error, line) = error_after_replacing("idempotency", "idempotencey");
    let suggestion = "nearest known key is `idempotency`";
    assert_has(&error, &[&format!("line {line}"), suggestion]);
}

#[test]
fn bad_usage_exits_with_two_and_a_missing_file_with_one() {
    picket("frobnicate").exits(2, "");
    picket("--config /nonexistent.yaml gateway").fails("/nonexistent.yaml");
}

#[test]
fn searches_knowledge_base() {
    let found = picket("kb search --json --top 3 container killed for memory").json();
    let mut causes = items(&found).iter().filter_map(|hit| hit["cause"].as_str());
    assert!(causes.any(|cause| cause.starts_with("memory")), "{found:#}");
}

/// Checks that the binary accepts the commands in the compose file. Needs no container engine.
#[test]
fn compose_file_matches_binary() {
    in_repository("config validate deploy/picket.yaml").succeeds();
    let config: Config = serde_saphyr::from_str(include_str!("../../deploy/picket.yaml")).unwrap();
    let compose: Value = serde_saphyr::from_str(include_str!("../../deploy/compose.yaml")).unwrap();
    let (mut roles, mut hosts) = (Vec::new(), Vec::new());
    for (name, service) in compose["services"].as_object().unwrap() {
        if name.starts_with("nats") {
            continue;
        }
        let args: Vec<_> = items(&service["command"]).iter().map(text).collect();
        // If the arguments are valid, the command fails only because the configuration is missing.
        picket("")
            .env("PICKET_CONFIG", "/nonexistent.yaml")
            .args(&args)
            .fails("/nonexistent.yaml");
        match args[..] {
            ["coordinator", "--id", id] => {
                let address = &config.mesh.coordinators[&id.parse::<u64>().unwrap()];
                assert_eq!(address.split(':').next(), Some(name.as_str()), "node {id}");
                hosts.push(name.as_str());
            }
            [_, "--cluster", cluster] => assert!(
                config.mesh.clusters.iter().any(|c| c.name == cluster),
                "{name}"
            ),
            _ => {}
        }
        roles.push(args[0]);
    }
    roles.sort_unstable();
    assert_eq!(
        roles.join(" "),
        "actuator agent agent agent coordinator coordinator coordinator dashboard gateway notifier \
         observer recorder"
    );
    // The commands at the top of the compose file create all certificates that its roles need.
    let folder = Launcher::default();
    let mut init = folder.bare_picket("pki init pki --clusters main --hosts");
    init.arg(hosts.join(",")).succeeds();
    let names = "ca node-1 node-3 agent-finops observer-main actuator-main dashboard notifier \
                 recorder human-operator";
    for name in names.split(' ') {
        assert!(folder.path(&format!("pki/{name}.pem")).exists(), "{name}");
    }
}

#[test]
fn unknown_scenario_lists_valid_ones() {
    for line in ["demo --scenario chaos", "eval scenarios --scenario chaos"] {
        assert_has(&picket(line).exits(2, "chaos").stderr, &["earn"]);
    }
}

#[test]
fn lab_commands_have_help() {
    for line in ["demo --help", "help demo"] {
        assert_has(&picket(line).prints("Usage: picket demo"), &["--scenario"]);
    }
}

#[test]
fn freeze_refuses_values_that_can_match_no_name() {
    let freeze = |option, name| {
        let mut freeze = picket("--config /nonexistent policy freeze --for 4h --why release");
        freeze.args([option, name]);
        freeze
    };
    for option in ["--namespace", "--cluster", "--workload"] {
        for name in ["", "pay-?", "pay-[ab]", "shop;pay", "pay-.+", "a/b/c"] {
            freeze(option, name).exits(2, "nothing was frozen");
        }
    }
    freeze("--namespace", "Shop, pay-*").fails("/nonexistent");
    freeze("--workload", "StatefulSet/db").fails("/nonexistent");
    freeze("--cluster", "admin@gke_eu.1").fails("/nonexistent");
}

#[test]
fn missing_lab_binary_prints_install_hint() {
    let program = program_path("picket");
    let folder = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
    let alone = folder.path().join("picket");
    std::fs::hard_link(program, &alone).unwrap();
    command(alone, "sim mesh --seeds 1")
        .env("PATH", folder.path())
        .fails("`cargo install --path loadtest/lab` installs it");
}

#[test]
fn doctor_reports_failures_with_advice() {
    let folder = folder_with(json!({ "mesh": stopped_mesh() }));
    let report = folder.picket("doctor --json").fails("").json();
    assert_eq!(report["ok"], false);
    for (name, advice) in [
        ("certificates", "pki init"),
        ("coordinator 1", "coordinator --id 1"),
        ("bus", "nats-server"),
    ] {
        let check = item(&report["checks"], "/name", name);
        assert_eq!(check["status"], "failed", "{name}");
        assert_has(text(&check["advice"]), &[advice]);
    }
    let printed = folder.picket("doctor").run().stdout;
    assert_has(&printed, &["FAILED", "What to do:"]);
}

#[tokio::test]
async fn doctor_calls_each_model() {
    let servers = ScriptedServers::start().await;
    servers.retire_claude().await;
    let retired = ("claude-3-5-sonnet", "failed", "it serves claude-sonnet-4-5");
    let good = ("gpt-4o", "ok", "answered in");
    let small = ("small", "warning", "read only about 4146 of 6000 tokens");
    for (provider, models) in [("anthropic", [retired, good]), ("openai", [small, good])] {
        let diagnostics = json!({
            "llm_provider": provider,
            "model": models[0].0,
            "validation": { "second_opinion_model": models[1].0 },
            "models": servers.model_settings(),
        });
        let folder = folder_with(json!({ "diagnostics": diagnostics, "mesh": stopped_mesh() }));
        let report = folder.picket("doctor --json").run().json();
        for (model, status, found) in models {
            let check = item(&report["checks"], "/name", &format!("model {model}"));
            assert_eq!(check["status"], status, "{check:#}");
            assert_has(text(&check["found"]), &[found]);
        }
    }
}

/// Without `--config`, the command would ask the hub at which the developer is signed in.
fn check_policy_of(case: &str) -> Command {
    in_repository(&format!(
        "--config /nonexistent policy check tests/fixtures/cases/{case}"
    ))
}

#[test]
fn checks_freezes_as_people_write_them() {
    check_policy_of("08-freeze-for-an-empty-namespace/policy.yaml").fails("line 7: `namespace`");
    check_policy_of("09-freeze-in-local-time/policy.yaml").succeeds();
}

#[test]
fn reads_policies_and_rules_in_any_encoding() {
    check_policy_of("18-policy-saved-by-powershell/policy.json").prints("a policy with 0 caps");
    check_policy_of("20-rules-saved-with-a-mark/sre.cedar").prints("1 valid rules: may-act");
}

#[test]
fn replays_spreadsheet_export() {
    let file = "tests/fixtures/cases/15-measurements-from-a-spreadsheet/queue.csv";
    let found = in_repository("replay --json").arg(file).json();
    assert_eq!([&found["recordings"], &found["points"]], [1, 2], "{found}");
}

#[test]
fn command_line_page_is_up_to_date() {
    assert!(
        picket("reference").succeeds() == include_str!("../../docs/reference/cli.md"),
        "run `picket reference > docs/reference/cli.md`"
    );
}

#[test]
fn bash_completes_subcommands() {
    let script = r#"eval "$("$0" completion bash)"
        COMP_WORDS=(picket incident jud) COMP_CWORD=2
        _picket picket jud incident
        echo "${COMPREPLY[@]}""#;
    let mut bash = command("bash", "-c");
    bash.arg(script).arg(program_path("picket"));
    assert_eq!(bash.succeeds(), "judge\n");
}

#[test]
#[ignore = "needs nats-server"]
fn demo_leaves_a_folder_with_other_files_alone() {
    let folder = Launcher::default();
    folder.write("notes.txt", "important");
    picket("demo --seconds 60 --listen 127.0.0.1:0 --dir")
        .arg(folder.folder())
        .fails("choose an empty folder");
    assert_eq!(folder.read("notes.txt"), "important");
}
