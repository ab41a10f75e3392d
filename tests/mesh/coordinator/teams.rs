//! Tests the commands for single freezes, caps and mutes, as an admin and as two teams.

use super::{NodeProcesses, json_output_of, run_command, stderr_text, stdout_of};
use crate::run::picket;
use picket_test_kit::eventually_blocking;
use serde_json::{Value, json};

#[test]
fn each_team_ends_only_its_own_freezes_caps_and_mutes() {
    let mut nodes = NodeProcesses::new();
    let config = nodes.write_config(&[1]);
    let issued = picket()
        .args(["pki", "issue"])
        .arg(nodes.path("pki"))
        .args(["human:pay", "human:shop", "human:admin"])
        .output()
        .unwrap();
    assert!(issued.status.success(), "{}", stderr_text(&issued));
    nodes.start(&config, 1, &[]);
    let run = |name: &str, line: &str, succeeds: bool, printed: &str| {
        let out = picket()
            .env("PICKET_AS", name)
            .current_dir(nodes.folder.path())
            .arg("--config")
            .arg(&config)
            .args(line.split(' '))
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&out.stdout).into_owned();
        let text = format!("{stdout}{}", stderr_text(&out));
        let is_expected = out.status.success() == succeeds && text.contains(printed);
        assert!(is_expected, "{name}: {line}: {text}");
        stdout
    };
    let freeze = "policy freeze --for 4h --why sale";
    let by_pattern = format!("{freeze} --namespace p*,bank");
    eventually_blocking("the group accepts patterns", || {
        let out = run_command(&config, &Vec::from_iter(by_pattern.split(' ')));
        out.status.success().then_some(())
    });
    for team in ["pay", "shop"] {
        let grant = format!("role grant operator human:{team} --namespaces {team}");
        run("admin", &grant, true, "");
        run(team, freeze, true, "it now matches no workload");
    }
    run("shop", &by_pattern, false, "is no operator");

    let part = run(
        "pay",
        "policy show",
        true,
        "warning: freezes.0: no workload",
    );
    assert!(part.contains("p*") && !part.contains("bank"), "{part}");
    std::fs::write(nodes.path("part.json"), part).unwrap();
    run(
        "admin",
        "policy set --force part.json",
        false,
        "a team's part",
    );

    // Helm's hook keeps the admin's freeze, so the preview must too.
    let mut policy = json_output_of(&config, &["policy", "show"]);
    policy["freezes"] = json!([]);
    let values = json!({ "writes": { "enabled": true }, "policy": policy });
    std::fs::write(nodes.path("values.json"), values.to_string()).unwrap();
    let preview = "policy preview values.json --from-ledger";
    run("admin", preview, true, "no differences");
    run("admin", "policy set values.json", false, "helm upgrade");

    let cap = run("pay", "policy cap --at-most assist --json", true, "");
    let cap: Value = serde_json::from_str(&cap).unwrap();
    let end_cap = format!("policy end {}", cap["id"].as_str().unwrap());
    run("shop", &end_cap, false, "no freeze or cap");
    run("pay", "policy thaw", true, "a freeze from the policy stays");
    run("admin", "policy thaw", true, "freezes ended: 1");
    run("pay", &end_cap, true, "ended: at most assist");
    let left = stdout_of(&config, &["policy", "ls"]);
    let is_right = left.contains("human:shop") && !left.contains("pay") && !left.contains("bank");
    assert!(is_right, "{left}");

    let exact = format!("{freeze} --namespace bank --json");
    run("admin", &exact, true, r#""namespace": "bank""#);
    let listed = json_output_of(&config, &["policy", "ls", "--json"]);
    for one in listed.as_array().unwrap() {
        stdout_of(&config, &["policy", "end", one["id"].as_str().unwrap()]);
    }
    run("admin", "policy ls", true, "no freezes or caps");

    run("pay", "incident mute --why move", false, "required");
    let mute = "incident mute --namespace pay --why move --json";
    run("shop", mute, false, "is no operator");
    let mute: Value =
        serde_json::from_str(&run("pay", mute, true, "warning: no workload")).unwrap();
    let unmute = format!("incident unmute {}", mute["id"].as_str().unwrap());
    run("shop", "incident mutes", true, "nothing is muted");
    run("shop", &unmute, false, "there is no mute");
    run("admin", "incident mutes", true, "human:pay");
    run("pay", &unmute, true, "ended");
    run("admin", "incident mutes", true, "nothing is muted");
    run("pay", "restart pay/api --yes", false, "allow_requests");
}
