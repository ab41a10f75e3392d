//! Tests the coordinator's commands with real nodes and a real CA.

mod healing;
mod roles;
mod safeguards;
mod teams;

use crate::run::{free_port, picket};
use picket_test_kit::eventually_blocking;
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Output, Stdio};

/// Coordinator nodes as processes, which end when this value is dropped.
struct NodeProcesses {
    folder: tempfile::TempDir,
    ports: BTreeMap<u64, u16>,
    running: BTreeMap<u64, Child>,
}

impl NodeProcesses {
    fn new() -> Self {
        let nodes = Self {
            folder: tempfile::tempdir().unwrap(),
            ports: BTreeMap::new(),
            running: BTreeMap::new(),
        };
        let made = picket()
            .args(["pki", "init", "--clusters", "east"])
            .arg(nodes.path("pki"))
            .output()
            .unwrap();
        assert!(made.status.success(), "{}", stderr_text(&made));
        nodes
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn address(&mut self, id: u64) -> String {
        format!(
            "127.0.0.1:{}",
            self.ports.entry(id).or_insert_with(free_port)
        )
    }

    /// Writes a configuration with these nodes.
    fn write_config(&mut self, ids: &[u64]) -> PathBuf {
        let list: Vec<_> = ids
            .iter()
            .map(|id| format!("{id}: \"{}\"", self.address(*id)))
            .collect();
        let names: Vec<_> = ids.iter().map(u64::to_string).collect();
        let file = self.path(&format!("picket-{}.yaml", names.join("-")));
        let (pki, data) = (self.path("pki"), self.path("data"));
        let text = format!(
            "mesh:\n  pki_dir: {}\n  data_dir: {}\n  coordinators: {{ {} }}\n",
            pki.display(),
            data.display(),
            list.join(", ")
        );
        std::fs::write(&file, text).unwrap();
        file
    }

    fn start(&mut self, config: &Path, id: u64, more: &[&str]) {
        let log = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(self.path(&format!("node-{id}.log")))
            .unwrap();
        let child = picket()
            .arg("--config")
            .arg(config)
            .args(["coordinator", "--id", &id.to_string()])
            .args(more)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        self.running.insert(id, child);
    }

    fn kill(&mut self, id: u64) {
        let mut child = self.running.remove(&id).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

impl Drop for NodeProcesses {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            // This fails only if the process has already ended.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            for id in self.ports.keys() {
                let log = std::fs::read_to_string(self.path(&format!("node-{id}.log")))
                    .unwrap_or_default();
                eprintln!("node {id}:\n{log}");
            }
        }
    }
}

fn stderr_text(out: &Output) -> String {
    String::from_utf8_lossy(&out.stderr).into_owned()
}

fn run_command(config: &Path, args: &[&str]) -> Output {
    picket()
        .arg("--config")
        .arg(config)
        .args(args)
        .output()
        .unwrap()
}

fn stdout_of(config: &Path, args: &[&str]) -> String {
    let out = run_command(config, args);
    assert!(out.status.success(), "{args:?}: {}", stderr_text(&out));
    String::from_utf8(out.stdout).unwrap()
}

fn json_output_of(config: &Path, args: &[&str]) -> Value {
    let printed = stdout_of(config, args);
    serde_json::from_str(&printed).unwrap_or_else(|e| panic!("{args:?}: {e}: {printed}"))
}

/// Returns the error message of a command that must fail.
fn error_of(config: &Path, args: &[&str]) -> String {
    let out = run_command(config, args);
    assert_eq!(
        out.status.code(),
        Some(1),
        "{args:?}: {}",
        String::from_utf8_lossy(&out.stdout)
    );
    let printed = stderr_text(&out);
    assert_eq!(
        printed
            .lines()
            .filter(|l| l.starts_with("picket: "))
            .count(),
        1,
        "the error should be one line: {printed}"
    );
    printed
}

fn voters(view: &Value) -> Vec<u64> {
    let members = view["members"].as_array().unwrap();
    members
        .iter()
        .filter(|m| m["role"] == "voter")
        .map(|m| m["id"].as_u64().unwrap())
        .collect()
}

fn fencing_token_of(held: &Value, scope: &str) -> u64 {
    held["tokens"][scope]
        .as_u64()
        .unwrap_or_else(|| panic!("no token of {scope} in {held}"))
}

#[test]
fn manages_backs_up_and_restores_group() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1, 2, 3]);
    for id in 1..=3 {
        nodes.start(&config, id, &[]);
    }
    let view = eventually_blocking("the nodes have a leader", || {
        let out = run_command(&config, &["member", "ls", "--json"]);
        let view: Value = serde_json::from_slice(&out.stdout).ok()?;
        view["leader"].as_u64().map(|_| view)
    });
    assert_eq!(voters(&view), [1, 2, 3]);

    // Acquire and use leases as an external script would.
    let held = json_output_of(
        &config,
        &[
            "lease",
            "acquire",
            "ext:repository/site",
            "ns:east/shop",
            "--ttl",
            "10m",
            "--json",
        ],
    );
    let first = fencing_token_of(&held, "ext:repository/site");
    assert!(error_of(&config, &["lease", "acquire", "ns:east/shop"]).contains("is held by"));
    assert!(
        error_of(
            &config,
            &["lease", "queue", "ns:east/shop", "--timeout", "1s"]
        )
        .contains("requests ahead")
    );
    json_output_of(
        &config,
        &[
            "lease",
            "renew",
            "ext:repository/site",
            "--token",
            &first.to_string(),
            "--ttl",
            "20m",
            "--json",
        ],
    );
    assert!(
        error_of(
            &config,
            &["lease", "release", "ns:east/shop", "--token", "0"]
        )
        .contains("does not hold")
    );
    json_output_of(
        &config,
        &[
            "lease",
            "release",
            "ext:repository/site",
            "--token",
            &first.to_string(),
            "--json",
        ],
    );
    let again = json_output_of(
        &config,
        &[
            "lease",
            "queue",
            "ns:east/shop",
            "--priority",
            "containment",
            "--ttl",
            "10m",
            "--timeout",
            "30s",
            "--json",
        ],
    );
    let second = fencing_token_of(&again, "ns:east/shop");
    assert!(second > first);

    // A policy can be shown, checked and set, but not overwritten if it has changed meanwhile.
    let shown = stdout_of(&config, &["policy", "show"]);
    let mut policy: Value = serde_json::from_str(&shown).unwrap();
    policy["caps"] = serde_json::json!([{ "namespace": "pay", "at_most": "observe" }]);
    let file = nodes.path("policy.json");
    std::fs::write(&file, policy.to_string()).unwrap();
    let file = file.to_str().unwrap();
    assert_eq!(
        json_output_of(&config, &["policy", "check", file, "--json"])["caps"][0]["at_most"],
        "observe"
    );
    let set = json_output_of(&config, &["policy", "set", file, "--json"]);
    assert_eq!(
        (
            set["version"].as_u64(),
            set["caps"][0]["namespace"].as_str()
        ),
        (Some(1), Some("pay"))
    );
    assert!(error_of(&config, &["policy", "set", file]).contains("does not follow"));

    std::fs::write(file, "{ version: 1, caps: [] }").unwrap();
    let set = json_output_of(&config, &["policy", "set", file, "--json"]);
    assert_eq!(set["caps"], serde_json::json!([]));

    // Resets an agent's track record, then tries to retire an unknown cluster.
    assert_eq!(
        json_output_of(
            &config,
            &[
                "phase",
                "restart",
                "sre",
                "--why",
                "another model",
                "--json"
            ]
        )["restarted"],
        "sre"
    );
    assert!(
        error_of(&config, &["cluster", "retire", "west", "--why", "sold"]).contains("not known")
    );

    // A new node gets a certificate of the same CA and replaces another node.
    let pki = nodes.path("pki");
    let issued = picket()
        .args(["pki", "issue"])
        .arg(&pki)
        .arg("node:4")
        .output()
        .unwrap();
    assert!(issued.status.success(), "{}", stderr_text(&issued));
    let issued = picket()
        .args(["pki", "issue"])
        .arg(&pki)
        .arg("node:4")
        .output()
        .unwrap();
    assert!(
        stderr_text(&issued).contains("exists already"),
        "{}",
        stderr_text(&issued)
    );
    let later = nodes.write_config(&[1, 2, 4]);
    nodes.start(&later, 4, &["--join"]);
    let at = nodes.address(4);
    assert!(error_of(&config, &["member", "promote", "4"]).contains("no member"));
    let view = json_output_of(&config, &["member", "replace", "3", "4", &at, "--json"]);
    assert_eq!(
        (voters(&view), view["removed"].clone()),
        (vec![1, 2, 4], serde_json::json!([3]))
    );
    nodes.kill(3);
    let at = nodes.address(3);
    assert!(error_of(&later, &["member", "add", "3", &at]).contains("never used twice"));
    let view = json_output_of(&later, &["member", "transfer", "4", "--json"]);
    assert_eq!(view["leader"], 4);
    let listed = stdout_of(&later, &["member", "ls"]);
    assert!(
        listed.contains("leader")
            && listed.contains("human:operator")
            && listed.contains("removed node ids (cannot be reused): 3"),
        "{listed}"
    );

    // After the backup, a lease is acquired that the backup does not contain;
    // then all nodes are killed.
    let backup = nodes.path("state.backup");
    let backup = backup.to_str().unwrap();
    let kept = json_output_of(&later, &["backup", backup, "--json"]);
    assert_eq!(kept["head"]["taken_by"], "human:operator");
    let third = fencing_token_of(
        &json_output_of(
            &later,
            &["lease", "acquire", "ext:repository/late", "--json"],
        ),
        "ext:repository/late",
    );
    for id in [1, 2, 4] {
        nodes.kill(id);
    }

    // The backup is restored to a single node with a new id.
    let restored = nodes.write_config(&[5]);
    let fresh = nodes.path("fresh");
    assert!(
        error_of(
            &later,
            &[
                "restore",
                backup,
                "--id",
                "1",
                "--data-dir",
                fresh.to_str().unwrap()
            ]
        )
        .contains("never used")
    );
    let issued = picket()
        .args(["pki", "issue"])
        .arg(&pki)
        .arg("node:5")
        .output()
        .unwrap();
    assert!(issued.status.success(), "{}", stderr_text(&issued));
    let key_before = std::fs::read_to_string(pki.join("permit-verify.pub")).unwrap();
    let damaged = nodes.path("damaged.backup");
    std::fs::write(&damaged, &std::fs::read(backup).unwrap()[..1000]).unwrap();
    let printed = error_of(
        &restored,
        &["restore", damaged.to_str().unwrap(), "--id", "5"],
    );
    assert!(
        printed.contains("damaged at byte") && printed.contains("use another backup"),
        "{printed}"
    );
    let foreign = error_of(&restored, &["restore", file, "--id", "5"]);
    assert!(foreign.contains("is not a backup"), "{foreign}");
    let founded = json_output_of(&restored, &["restore", backup, "--id", "5", "--json"]);
    assert_eq!(
        (
            founded["restore_epoch"].as_u64(),
            founded["is_permit_key_new"].as_bool()
        ),
        (Some(1), Some(true))
    );
    assert_ne!(
        std::fs::read_to_string(pki.join("permit-verify.pub")).unwrap(),
        key_before
    );
    assert!(error_of(&restored, &["restore", backup, "--id", "5"]).contains("not empty"));
    nodes.start(&restored, 5, &[]);
    let status = eventually_blocking("the restored node answers", || {
        let out = run_command(&restored, &["restore", "status", "--json"]);
        serde_json::from_slice::<Value>(&out.stdout).ok()
    });
    assert_eq!(status["restore_epoch"], 1);
    assert!(stdout_of(&restored, &["restore", "status"]).contains("restored by human:operator"));
    assert!(
        error_of(&restored, &["resume"]).contains("may last until"),
        "resume should be refused during the waiting time after a restore"
    );
    assert!(
        error_of(&restored, &["restore", "waive", "east", "--why", "lost"]).contains("not known"),
        "waiving should fail for a cluster whose actuator never registered"
    );
    assert!(
        error_of(&restored, &["lease", "acquire", "ext:repository/new"])
            .contains("restored from a backup")
    );
    assert_eq!(
        json_output_of(&restored, &["policy", "show"])["version"],
        2,
        "the policy is restored"
    );
    let leases = json_output_of(&restored, &["lease", "ls", "--json"]);
    let shop = leases
        .as_array()
        .unwrap()
        .iter()
        .find(|l| l["scope"] == "ns:east/shop")
        .expect("the lease in the backup should be restored");
    assert!(
        shop["token"].as_u64().unwrap() > third,
        "the restored token should exceed those issued after the backup (I2)"
    );
}

#[test]
fn registers_an_agent_and_refuses_misspelt_ones() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    nodes.start(&config, 1, &[]);
    let write = |name: &str, text: &str| {
        std::fs::write(nodes.path(name), text).unwrap();
        nodes.path(name).display().to_string()
    };
    let rules = "permit (principal, action, resource);";
    let manifest = format!(
        "name: cache\npriority: savings\ncauses: {{ stale: [rollout_restart] }}\nrules: {rules}\n"
    );
    let manifest = write("cache.yaml", &manifest);
    eventually_blocking("the agent is registered", || {
        let out = run_command(&config, &["agent", "register", &manifest]);
        out.status.success().then_some(())
    });
    let agents = json_output_of(&config, &["agent", "ls", "--json"]);
    assert_eq!(agents[3]["phase"], "observe");
    assert_eq!(
        agents[3]["manifest"]["causes"]["stale"][0],
        "rollout_restart"
    );
    assert!(error_of(&config, &["phase", "promote", "cache"]).contains("has not earned"));
    let shipped = stdout_of(&config, &["policy", "rules", "cache", "--shipped"]);
    assert_eq!(shipped, rules);
    stdout_of(
        &config,
        &["policy", "rules", "cache", &write("cache.cedar", rules)],
    );

    let policy = stdout_of(&config, &["policy", "show"]);
    stdout_of(&config, &["policy", "check", &write("right.json", &policy)]);
    let wrong = write("wrong.json", &policy.replace("\"cache\"", "\"cahce\""));
    for args in [
        &["policy", "check", &wrong][..],
        &["policy", "set", &wrong],
        &["policy", "rules", "cahce"],
        &["phase", "demote", "cahce", "--why", "a test"],
        &["shadow", "report", "--agent", "cahce"],
    ] {
        let error = error_of(&config, args);
        assert!(error.contains("unknown agent `cahce`"), "{error}");
    }
    let verdict = ["incident", "judge", "i", "--incorrect", "--cause", "stael"];
    let error = error_of(&config, &verdict);
    assert!(error.contains("unknown cause `stael`"), "{error}");
    assert!(error.contains("requests_too_low, stale"), "{error}");
}

#[test]
fn previews_lists_compares_and_restores_policies() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    nodes.start(&config, 1, &[]);
    let mut policy: Value = eventually_blocking("the policy is shown", || {
        serde_json::from_slice(&run_command(&config, &["policy", "show"]).stdout).ok()
    });
    let path = nodes.path("policy.json");
    let mut write = |setting: &str| {
        policy["agents"] = serde_json::json!({ "finops": {
            "limits": { "cooldown": "1d" },
            "settings": [{ "name": setting, "value": 4 }],
        } });
        std::fs::write(&path, policy.to_string()).unwrap();
    };
    let file = path.to_str().unwrap();
    write("headroom");
    for command in ["check", "set"] {
        assert!(error_of(&config, &["policy", command, file]).contains("headroom_factor"));
    }
    write("headroom_factor");
    let found = json_output_of(
        &config,
        &["policy", "preview", file, "--from-ledger", "--json"],
    );
    assert_eq!(
        found["preview"]["not_replayed"][0],
        "agents.finops.settings.headroom_factor"
    );
    eventually_blocking("the group accepts the limits of an agent", || {
        let out = run_command(&config, &["policy", "set", file, "--comment", "slower"]);
        out.status.success().then_some(())
    });
    assert_eq!(
        json_output_of(&config, &["policy", "show"])["file"],
        "policy.json"
    );
    let diff = stdout_of(&config, &["policy", "diff", "0"]);
    assert!(
        diff.contains("agents.finops.limits.cooldown_ms\n  + 1d"),
        "{diff}"
    );

    let restored = json_output_of(&config, &["policy", "restore", "0", "--json"]);
    assert_eq!(
        (restored["version"].as_u64(), restored.get("agents")),
        (Some(2), None)
    );
    let history = json_output_of(&config, &["policy", "history", "--json"]);
    assert_eq!(history[0]["policy"]["comment"], "restored version 0");
    assert_eq!(history[1]["policy"]["comment"], "slower");
    assert!(error_of(&config, &["policy", "restore", "7"]).contains("no version 7"));
}
