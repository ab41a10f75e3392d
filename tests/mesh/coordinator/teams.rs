//! Tests the commands for single freezes, caps and mutes, as an admin and as two teams.

use crate::json::{items, text};
use crate::nodes::Nodes;
use picket_test_kit::{Run as _, assert_lacks};
use serde_json::json;

#[test]
fn each_team_ends_only_its_own_freezes_caps_and_mutes() {
    let nodes = Nodes::running(&[1], "operator,pay,shop,admin");
    let admin = |line: &str| nodes.as_person("admin", line);
    let pay = |line: &str| nodes.as_person("pay", line);
    let shop = |line: &str| nodes.as_person("shop", line);
    let freeze = "policy freeze --for 4h --why sale";
    let by_pattern = format!("{freeze} --namespace p*,bank");
    nodes.picket(&by_pattern).eventually_succeeds();
    for team in ["pay", "shop"] {
        let grant = format!("role grant operator human:{team} --namespaces {team}");
        admin(&grant).succeeds();
        let mut own_freeze = nodes.as_person(team, freeze);
        own_freeze.prints("it now matches no workload");
    }
    shop(&by_pattern).fails("is no operator");

    let part = pay("policy show").exits(0, "warning: freezes.0: no workload");
    assert!(part.stdout.contains("p*"), "{part}");
    assert_lacks(&part.stdout, &["bank"]);
    nodes.write("part.json", part.stdout);
    admin("policy set --force part.json").fails("a team's part");

    // Helm's hook keeps the admin's freeze, so the preview must too.
    let mut policy = nodes.picket("policy show").json();
    policy["freezes"] = json!([]);
    let values = json!({ "writes": { "enabled": true }, "policy": policy });
    nodes.write("values.json", values.to_string());
    admin("policy preview values.json --from-ledger").prints("no differences");
    admin("policy set values.json").fails("helm upgrade");

    let cap = pay("policy cap --at-most assist --json").json();
    let end_cap = format!("policy end {}", cap["id"]);
    shop(&end_cap).fails("no freeze or cap");
    pay("policy thaw").exits(0, "a freeze from the policy stays");
    admin("policy thaw").prints("freezes ended: 1");
    pay(&end_cap).prints("ended: at most assist");
    let left = nodes.picket("policy ls").prints("human:shop");
    assert_lacks(&left, &["pay", "bank"]);

    admin(&format!("{freeze} --namespace bank --json")).prints(r#""namespace": "bank""#);
    for listed in items(&nodes.json("policy ls")) {
        let id = text(&listed["id"]);
        nodes.picket("policy end").arg(id).succeeds();
    }
    admin("policy ls").prints("no freezes or caps");

    pay("incident mute --why move").exits(2, "required");
    let mute = "incident mute --namespace pay --why move --json";
    shop(mute).fails("is no operator");
    let mute = pay(mute).exits(0, "warning: no workload").json();
    let unmute = format!("incident unmute {}", mute["id"]);
    shop("incident mutes").prints("nothing is muted");
    shop(&unmute).fails("there is no mute");
    admin("incident mutes").prints("human:pay");
    pay(&unmute).prints("ended");
    admin("incident mutes").prints("nothing is muted");
    pay("restart pay/api --yes").fails("allow_requests");
}
