//! Tests a group that no admin looks after: lost data, SIGTERM, and a restore by options alone.

use crate::json::{item, items};
use crate::nodes::{Nodes, voters};
use picket_coordinator::pki;
use picket_core::ids::Principal;
use picket_core::membership::seat_of;
use picket_test_kit::{Run as _, assert_has, eventually_blocking};
use serde_json::{Value, json};

/// Waits for three voters that have caught up, and returns the members.
fn wait_for_group(nodes: &Nodes, is_wanted: impl Fn(&[u64]) -> bool) -> Value {
    eventually_blocking("three nodes vote", || {
        let view = nodes.picket("member ls --json").try_json()?;
        let members = items(&view["members"]);
        let is_current = |m: &Value| m["behind"].as_u64().is_some_and(|entries| entries < 3);
        let is_whole = members.len() == 3 && members.iter().all(is_current);
        let ids = voters(&view);
        (is_whole && ids.len() == 3 && view["is_joint"] == false && is_wanted(&ids)).then_some(view)
    })
}

fn start_group_with_a_lease() -> Nodes {
    let nodes = Nodes::running(&[1, 2, 3], "operator");
    wait_for_group(&nodes, |ids| ids == [1, 2, 3]);
    nodes.json("lease acquire ext:a/b --ttl 20m");
    nodes
}

fn assert_has_lease(nodes: &Nodes) {
    item(&nodes.json("lease ls"), "/scope", "ext:a/b");
}

#[test]
fn first_node_without_data_founds_nothing_and_returns_under_a_new_id() {
    let nodes = start_group_with_a_lease();
    (1..=3).for_each(|id| nodes.kill_node(id));
    std::fs::remove_dir_all(nodes.path("data/coordinator-1")).unwrap();
    nodes.start_node(1, "");
    nodes.start_node(2, "");
    // With its old id, node 1 would now form a majority with node 2.
    eventually_blocking("node 1 waits", || {
        nodes.read("node-1.log").contains("has no data and waits")
    });
    nodes.start_node(3, "");
    let view = wait_for_group(&nodes, |ids| !ids.contains(&1));
    // A membership takes effect before it is applied, and only then is the old id listed.
    eventually_blocking("the old id is removed", || {
        nodes.json("member ls")["removed"] == json!([1])
    });
    let healed = voters(&view);
    assert_eq!(seat_of(healed[2]), 1);

    // The leader passes its office on, and keeps its id through a restart.
    nodes.json(&format!("member transfer {}", healed[2]));
    wait_for_group(&nodes, |ids| ids == healed);
    assert!(nodes.stop("node-1").success());
    assert_has(&nodes.read("node-1.log"), &["transfer leadership"]);
    nodes.start_node(1, "");
    wait_for_group(&nodes, |ids| ids == healed);
    assert_has_lease(&nodes);
}

#[test]
fn restores_a_scheduled_backup_once_and_keeps_the_keys() {
    let nodes = start_group_with_a_lease();
    let keys = nodes.path("pki");
    if !keys.join("backup.key").exists() {
        pki::issue_certificates(&keys, &[Principal::Backup], &[]).unwrap();
    }
    std::fs::create_dir(nodes.path("backups")).unwrap();
    let mut backup = nodes.picket("backup --to backups --json");
    let taken = backup.eventually_succeeds().json();
    assert_eq!(taken["head"]["taken_by"], "backup");
    let key = pki::read_verifying_key(&keys).unwrap();

    let restart = || {
        for id in 1..=3 {
            nodes.kill_node(id);
            nodes.start_node(id, "--restore-from backups/latest.backup --restore-epoch 1");
        }
    };
    restart();
    let restored = voters(&wait_for_group(&nodes, |ids| ids.iter().all(|id| *id > 3)));
    let set_aside = nodes.path("data/coordinator-2.before-restore-1/vote");
    assert!(set_aside.exists());
    restart();
    wait_for_group(&nodes, |ids| ids == restored);
    assert_eq!(nodes.json("restore status")["restore_epoch"], 1);
    assert_has_lease(&nodes);
    assert_eq!(pki::read_verifying_key(&keys).unwrap(), key);
}
