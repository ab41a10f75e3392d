//! Reverts of objects that several workloads use.

use super::*;

fn break_settings(shop: &mut Shop) -> Suspect {
    shop.settings("high", "a");
    shop.start_pod("api", json!({}));
    only(shop.of_problem(ProblemReason::CrashLoop), Kind::ConfigMap)
}

#[test]
fn revert_names_the_other_users_of_its_object() {
    let others = |suspect: Suspect| serde_json::to_value(suspect).unwrap()["also_changes"].clone();
    assert_eq!(
        others(break_settings(&mut Shop::new())),
        json!([id("front")])
    );

    let (mut shop, mut canary) = (Shop::new(), deployment("canary"));
    canary["spec"]["template"]["metadata"]["labels"]["app"] = "api".into();
    shop.put(Kind::Deployment, "canary", canary);
    // With the right port, this would be a harmless switch from blue to green.
    let mut typo = deployment("typo");
    typo["spec"]["template"]["spec"]["containers"][0]["ports"] = json!([]);
    shop.put(Kind::Deployment, "typo", typo);
    shop.wait(60);
    let mut wrong = service(json!(8080));
    wrong["spec"]["selector"]["app"] = "typo".into();
    shop.put(Kind::Service, "api", wrong);
    let suspect = only(shop.of_problem(ProblemReason::NoEndpoints), Kind::Service);
    assert_eq!(others(suspect), json!([id("canary"), id("typo")]));
}

#[test]
fn object_of_an_unmanaged_workload_is_left_to_a_person() {
    let (mut shop, mut front) = (Shop::new(), deployment("front"));
    front["metadata"] = json!({"labels": {"picket.dev/managed": "false"}});
    shop.put(Kind::Deployment, "front", front);
    let way_back = break_settings(&mut shop).way_back;
    assert!(matches!(way_back, WayBack::Command(_)), "{way_back:?}");
}
