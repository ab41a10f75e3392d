//! Tests a group that no admin looks after: lost data, SIGTERM, and a restore by options alone.

use super::{NodeProcesses, json_output_of, run_command, voters};
use picket_coordinator::pki;
use picket_core::ids::Principal;
use picket_core::membership::seat_of;
use picket_test_kit::eventually_blocking;
use serde_json::Value;
use std::path::Path;

/// Waits for three voters that have caught up, and returns the members.
fn wait_for_group(config: &Path, is_wanted: impl Fn(&[u64]) -> bool) -> Value {
    eventually_blocking("three nodes vote", || {
        let out = run_command(config, &["member", "ls", "--json"]);
        let view: Value = serde_json::from_slice(&out.stdout).ok()?;
        let members = view["members"].as_array()?;
        let is_current = |m: &Value| m["behind"].as_u64().is_some_and(|entries| entries < 3);
        let is_whole = members.len() == 3 && members.iter().all(is_current);
        let ids = voters(&view);
        (is_whole && ids.len() == 3 && view["is_joint"] == false && is_wanted(&ids)).then_some(view)
    })
}

fn start_group() -> (NodeProcesses, std::path::PathBuf) {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1, 2, 3]);
    (1..=3).for_each(|id| nodes.start(&config, id, &[]));
    wait_for_group(&config, |ids| ids == [1, 2, 3]);
    json_output_of(
        &config,
        &["lease", "acquire", "ext:a/b", "--ttl", "20m", "--json"],
    );
    (nodes, config)
}

fn has_lease(config: &Path) -> bool {
    let leases = json_output_of(config, &["lease", "ls", "--json"]);
    leases
        .as_array()
        .unwrap()
        .iter()
        .any(|lease| lease["scope"] == "ext:a/b")
}

fn log_of(nodes: &NodeProcesses, id: u64) -> String {
    std::fs::read_to_string(nodes.path(&format!("node-{id}.log"))).unwrap()
}

#[test]
fn first_node_without_data_founds_nothing_and_returns_under_a_new_id() {
    let (mut nodes, config) = start_group();
    (1..=3).for_each(|id| nodes.kill(id));
    std::fs::remove_dir_all(nodes.path("data/coordinator-1")).unwrap();
    nodes.start(&config, 1, &[]);
    nodes.start(&config, 2, &[]);
    // With its old id, node 1 would now form a majority with node 2.
    eventually_blocking("node 1 waits", || {
        log_of(&nodes, 1)
            .contains("has no data and waits")
            .then_some(())
    });
    nodes.start(&config, 3, &[]);
    let view = wait_for_group(&config, |ids| !ids.contains(&1));
    assert_eq!(view["removed"], serde_json::json!([1]));
    let healed = voters(&view);
    assert_eq!(seat_of(healed[2]), 1);

    // The leader passes its office on, and keeps its id through a restart.
    json_output_of(
        &config,
        &["member", "transfer", &healed[2].to_string(), "--json"],
    );
    wait_for_group(&config, |ids| ids == healed);
    let mut leader = nodes.running.remove(&1).unwrap();
    let pid = nix::unistd::Pid::from_raw(i32::try_from(leader.id()).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
    assert!(leader.wait().unwrap().success());
    assert!(log_of(&nodes, 1).contains("transfer leadership"));
    nodes.start(&config, 1, &[]);
    wait_for_group(&config, |ids| ids == healed);
    assert!(has_lease(&config));
}

#[test]
fn restores_a_scheduled_backup_once_and_keeps_the_keys() {
    let (mut nodes, config) = start_group();
    let (keys, series) = (nodes.path("pki"), nodes.path("backups"));
    if !keys.join("backup.key").exists() {
        pki::issue_certificates(&keys, &[Principal::Backup], &[]).unwrap();
    }
    std::fs::create_dir(&series).unwrap();
    let taken: Value = eventually_blocking("the backup is recorded", || {
        let args = ["backup", "--to", series.to_str().unwrap(), "--json"];
        serde_json::from_slice(&run_command(&config, &args).stdout).ok()
    });
    assert_eq!(taken["head"]["taken_by"], "backup");
    let key = pki::read_verifying_key(&keys).unwrap();

    let latest = series.join("latest.backup");
    let order = [
        "--restore-from",
        latest.to_str().unwrap(),
        "--restore-epoch",
        "1",
    ];
    let restart = |nodes: &mut NodeProcesses| {
        for id in 1..=3 {
            nodes.kill(id);
            nodes.start(&config, id, &order);
        }
    };
    restart(&mut nodes);
    let restored = voters(&wait_for_group(&config, |ids| ids.iter().all(|id| *id > 3)));
    assert!(
        nodes
            .path("data/coordinator-2.before-restore-1/vote")
            .exists()
    );
    restart(&mut nodes);
    wait_for_group(&config, |ids| ids == restored);
    let status = json_output_of(&config, &["restore", "status", "--json"]);
    assert_eq!(status["restore_epoch"], 1);
    assert!(has_lease(&config));
    assert_eq!(pki::read_verifying_key(&keys).unwrap(), key);
}
