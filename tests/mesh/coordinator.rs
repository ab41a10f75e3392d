//! Tests the coordinator's commands with real nodes and a real CA.

mod healing;
mod roles;
mod safeguards;
mod teams;

use crate::json::item;
use crate::nodes::{Nodes, voters};
use picket_test_kit::{Run as _, assert_has, eventually_blocking};
use serde_json::{Value, json};

fn fencing_token_of(held: &Value, scope: &str) -> u64 {
    held["tokens"][scope]
        .as_u64()
        .unwrap_or_else(|| panic!("no token of {scope} in {held}"))
}

#[test]
fn manages_backs_up_and_restores_group() {
    let mut nodes = Nodes::running(&[1, 2, 3], "operator");
    let view = eventually_blocking("the nodes have a leader", || {
        let view = nodes.picket("member ls --json").try_json();
        view.filter(|view| view["leader"].is_u64())
    });
    assert_eq!(voters(&view), [1, 2, 3]);
    scripts_hold_leases(&nodes);
    a_changed_policy_is_not_overwritten(&nodes);
    let restarted = nodes.json("phase restart sre --why 'another model'");
    assert_eq!(restarted["restarted"], "sre");
    nodes.refuses("cluster retire west --why sold", "not known");
    a_new_node_replaces_another(&mut nodes);

    let kept = nodes.json("backup state.backup");
    assert_eq!(kept["head"]["taken_by"], "human:operator");
    let after_backup = nodes.json("lease acquire ext:repository/late");
    for id in [1, 2, 4] {
        nodes.kill_node(id);
    }
    restore_to_a_node_with_a_new_id(&mut nodes);
    the_restored_node_waits(&nodes);
    let leases = nodes.json("lease ls");
    let restored = item(&leases, "/scope", "ns:east/shop")["token"].as_u64();
    assert!(
        restored.unwrap() > fencing_token_of(&after_backup, "ext:repository/late"),
        "the restored token should exceed those issued after the backup (I2)"
    );
}

fn scripts_hold_leases(nodes: &Nodes) {
    let site = "ext:repository/site";
    let held = nodes.json(&format!("lease acquire {site} ns:east/shop --ttl 10m"));
    let first = fencing_token_of(&held, site);
    nodes.refuses("lease acquire ns:east/shop", "is held by");
    nodes.refuses("lease queue ns:east/shop --timeout 1s", "requests ahead");
    nodes.json(&format!("lease renew {site} --token {first} --ttl 20m"));
    nodes.refuses("lease release ns:east/shop --token 0", "does not hold");
    nodes.json(&format!("lease release {site} --token {first}"));
    let held =
        nodes.json("lease queue ns:east/shop --priority containment --ttl 10m --timeout 30s");
    assert!(fencing_token_of(&held, "ns:east/shop") > first);
}

fn a_changed_policy_is_not_overwritten(nodes: &Nodes) {
    let mut policy = nodes.picket("policy show").json();
    policy["caps"] = json!([{ "namespace": "pay", "at_most": "observe" }]);
    nodes.write("policy.json", policy.to_string());
    let checked = nodes.json("policy check policy.json");
    assert_eq!(checked["caps"][0]["at_most"], "observe");
    let set = nodes.json("policy set policy.json");
    assert_eq!(set["version"], 1);
    assert_eq!(set["caps"][0]["namespace"], "pay");
    nodes.refuses("policy set policy.json", "does not follow");

    nodes.write("policy.json", "{ version: 1, caps: [] }");
    assert_eq!(nodes.json("policy set policy.json")["caps"], json!([]));
}

fn a_new_node_replaces_another(nodes: &mut Nodes) {
    let mut issue = nodes.bare_picket("pki issue pki node:4");
    issue.succeeds();
    issue.fails("exists already");
    nodes.configure(&[1, 2, 4]);
    nodes.start_node(4, "--join");
    nodes.configure(&[1, 2, 3]);
    nodes.refuses("member promote 4", "no member");
    let view = nodes.json(&format!("member replace 3 4 {}", nodes.addresses[&4]));
    assert_eq!(voters(&view), [1, 2, 4]);
    assert_eq!(view["removed"], json!([3]));
    nodes.kill_node(3);

    nodes.configure(&[1, 2, 4]);
    let add_again = format!("member add 3 {}", nodes.addresses[&3]);
    nodes.refuses(&add_again, "never used twice");
    assert_eq!(nodes.json("member transfer 4")["leader"], 4);
    let removed = "removed node ids (cannot be reused): 3";
    let listed = nodes.picket("member ls").succeeds();
    assert_has(&listed, &["leader", "human:operator", removed]);
}

fn restore_to_a_node_with_a_new_id(nodes: &mut Nodes) {
    nodes.refuses("restore state.backup --id 1 --data-dir fresh", "never used");
    nodes.configure(&[5]);
    nodes.bare_picket("pki issue pki node:5").succeeds();
    let key_before = nodes.read("pki/permit-verify.pub");
    let backup = std::fs::read(nodes.path("state.backup")).unwrap();
    nodes.write("damaged.backup", &backup[..1000]);
    let error = nodes.refuses("restore damaged.backup --id 5", "damaged at byte");
    assert_has(&error, &["use another backup"]);
    nodes.refuses("restore policy.json --id 5", "is not a backup");

    let founded = nodes.json("restore state.backup --id 5");
    assert_eq!(founded["restore_epoch"], 1);
    assert_eq!(founded["is_permit_key_new"], true);
    assert_ne!(nodes.read("pki/permit-verify.pub"), key_before);
    nodes.refuses("restore state.backup --id 5", "not empty");
    nodes.start_node(5, "");
}

fn the_restored_node_waits(nodes: &Nodes) {
    let status = nodes.picket("restore status --json").eventually_succeeds();
    assert_eq!(status.json()["restore_epoch"], 1);
    let by = "restored by human:operator";
    nodes.picket("restore status").prints(by);
    nodes.refuses("resume", "may last until");
    // The actuator of this cluster never registered.
    nodes.refuses("restore waive east --why lost", "not known");
    nodes.refuses("lease acquire ext:repository/new", "restored from a backup");
    assert_eq!(nodes.picket("policy show").json()["version"], 2);
}

#[test]
fn registers_an_agent_and_refuses_misspelt_ones() {
    let nodes = Nodes::one();
    let rules = "permit (principal, action, resource);";
    let manifest = "name: cache\npriority: savings\ncauses: { stale: [rollout_restart] }";
    nodes.write("cache.yaml", format!("{manifest}\nrules: {rules}\n"));
    let mut register = nodes.picket("agent register cache.yaml");
    register.eventually_succeeds();
    let agent = &nodes.json("agent ls")[3];
    assert_eq!(agent["phase"], "observe");
    assert_eq!(agent["manifest"]["causes"]["stale"][0], "rollout_restart");
    nodes.refuses("phase promote cache", "has not earned");
    let shipped = nodes.picket("policy rules cache --shipped").succeeds();
    assert_eq!(shipped, rules);
    nodes.write("cache.cedar", rules);
    nodes.picket("policy rules cache cache.cedar").succeeds();

    let policy = nodes.picket("policy show").succeeds();
    nodes.write("right.json", &policy);
    nodes.picket("policy check right.json").succeeds();
    nodes.write("wrong.json", policy.replace("\"cache\"", "\"cahce\""));
    for line in [
        "policy check wrong.json",
        "policy set wrong.json",
        "policy rules cahce",
        "phase demote cahce --why 'a test'",
        "shadow report --agent cahce",
    ] {
        nodes.refuses(line, "unknown agent `cahce`");
    }
    let verdict = "incident judge i --incorrect --cause stael";
    let error = nodes.refuses(verdict, "unknown cause `stael`");
    assert_has(&error, &["requests_too_low, stale"]);
}

#[test]
fn previews_lists_compares_and_restores_policies() {
    let nodes = Nodes::one();
    let mut policy = nodes.picket("policy show").json();
    let mut write = |setting: &str| {
        policy["agents"] = json!({ "finops": {
            "limits": { "cooldown": "1d" },
            "settings": [{ "name": setting, "value": 4 }],
        } });
        nodes.write("policy.json", policy.to_string());
    };
    write("headroom");
    nodes.refuses("policy check policy.json", "headroom_factor");
    nodes.refuses("policy set policy.json", "headroom_factor");
    write("headroom_factor");
    assert_eq!(
        nodes.json("policy preview policy.json --from-ledger")["preview"]["not_replayed"][0],
        "agents.finops.settings.headroom_factor"
    );
    let mut set = nodes.picket("policy set policy.json --comment slower");
    set.eventually_succeeds();
    assert_eq!(nodes.picket("policy show").json()["file"], "policy.json");
    let change = "agents.finops.limits.cooldown_ms\n  + 1d";
    nodes.picket("policy diff 0").prints(change);

    let restored = nodes.json("policy restore 0");
    assert_eq!(restored["version"], 2);
    assert_eq!(restored.get("agents"), None);
    let history = nodes.json("policy history");
    assert_eq!(history[0]["policy"]["comment"], "restored version 0");
    assert_eq!(history[1]["policy"]["comment"], "slower");
    nodes.refuses("policy restore 7", "no version 7");
}
