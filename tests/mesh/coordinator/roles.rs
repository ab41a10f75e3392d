//! Tests `picket role` and grants of Assist.

use crate::chart;
use crate::nodes::Nodes;
use picket_test_kit::Run as _;
use serde_json::json;

#[test]
fn narrows_a_certificate_and_asks_a_second_admin() {
    let nodes = Nodes::running(&[1], "operator,kim,lee");
    let kim = |line| nodes.as_person("kim", line);
    let lee = |line| nodes.as_person("lee", line);
    let mut narrow = nodes.picket("role grant viewer human:kim --namespaces shop");
    narrow.eventually_succeeds();
    kim("role whoami").prints("viewer for all clusters, namespace shop");
    kim("phase show").prints("observe");
    kim("resume").fails("needs the role operator");
    lee("role second-admin roles,phases").prints("grant a role or raise a phase");
    lee("phase grant east --why pilot").fails("cluster east is not known");
    lee("role grant approver group:ops").fails("picket role confirm req-0-1");

    let confirm = "role confirm req-0-1";
    lee(confirm).fails("another admin must confirm it");
    kim(confirm).fails("needs the role admin");
    let request = "human:lee asks to bind group:ops";
    nodes.picket(confirm).prints(request);
    nodes.picket("role revoke viewer human:kim").succeeds();
    kim("stop").fails("has no role");
    nodes.refuses("role revoke admin group:ops", "there is no binding");
    let roles = nodes.json("role ls");
    assert_eq!(
        roles["bindings"]["all"],
        json!([{"subject": "group:ops", "role": "approver", "scope": {}}])
    );
    assert_eq!(roles["certificates"]["lee"]["commands"], 4);
}

#[test]
#[ignore = "needs helm"]
fn applies_the_policy_and_bindings_from_helms_values_again_and_again() {
    let nodes = Nodes::one();
    let objects = chart::render(chart::EVERYTHING);
    for name in ["helm-policy.yaml", "helm-bindings.yaml"] {
        nodes.write(name, chart::config_file(&objects, name));
    }
    let mut grant = nodes.picket("role grant admin user:gone");
    grant.eventually_succeeds();
    let apply = || {
        nodes.picket("role set helm-bindings.yaml").succeeds();
        nodes.json("policy set --force helm-policy.yaml")
    };
    let first = apply();
    assert_eq!(first["limits"]["max_open_actions"], 3);
    assert_eq!(apply(), first);
    assert_eq!(
        nodes.json("role ls")["bindings"]["all"],
        json!([
            {"subject": "user:admin", "role": "admin", "scope": {}},
            {"subject": "group:sre", "role": "approver", "scope": {"clusters": ["eu-1"]}}
        ])
    );
}
