//! Tests the way back for what an operator has changed.

use super::*;

fn roll_out(shop: &mut Shop, manager: &str, image: &str) {
    let mut api = deployment("api");
    api["metadata"]["ownerReferences"] = json!([{"apiVersion": "pay.example.com/v1",
        "kind": "Ledger", "name": "books", "controller": true}]);
    api["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
    shop.put_as(manager, Kind::Deployment, "api", api);
    shop.start_pod("api", json!({}));
}

fn suspect_after(writes: &[(&str, &str)]) -> Suspect {
    let mut shop = Shop::new();
    for (manager, image) in writes {
        roll_out(&mut shop, manager, image);
    }
    only(shop.of_problem(ProblemReason::CrashLoop), Kind::Deployment)
}

fn step_and_command(way_back: Option<WayBack>) -> (String, String) {
    match way_back {
        Some(WayBack::ThroughOwner { step, command }) => (step, command),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_way_back_leads_to_the_owner_even_after_it_has_overwritten_a_rollback() {
    let release = ("manager", "app:2");
    for writes in [&[release][..], &[release, ("kubectl", "app:1"), release]] {
        let suspect = suspect_after(writes);
        assert_eq!(suspect.repeated_by, None);
        let (_, command) = step_and_command(Some(suspect.way_back));
        assert_eq!(command, "kubectl -n shop edit ledger.pay.example.com books");
    }
}

#[test]
fn a_direct_edit_is_not_the_operators() {
    let suspect = suspect_after(&[("kubectl-set", "app:2")]);
    assert_eq!(suspect.way_back, WayBack::OwnRemedy);
}

#[test]
fn a_readable_owner_gets_a_patch_with_nothing_else_from_it() {
    let change = suspect_after(&[("manager", "app:2")]).change;
    let owner = json!({"spec": {"version": "2", "replicas": 2, "password": "hunter2"}});
    let (step, command) = step_and_command(way_through_operator(&change, Some(&owner)));
    assert_eq!(step, "In the Ledger books, set spec.version back to 1");
    assert_eq!(
        command,
        r#"kubectl -n shop patch ledger.pay.example.com books --type=json -p '[{"op":"test","path":"/spec/version","value":"2"},{"op":"replace","path":"/spec/version","value":"1"}]'"#
    );
}

#[test]
fn names_a_field_only_if_it_alone_has_the_new_value() {
    use picket_core::change::FieldPath;
    let mut change = suspect_after(&[("manager", "app:2")]).change;
    let image = (&["spec", "image"][..], ["db:v3.1.4-slim", "db:v3.1.5-slim"]);
    let limit = (&["spec", "limits", "memory"][..], ["1Gi", "64Mi"]);
    let amount = json!({"memory": "64Mi"});
    for ((keys, [before, after]), spec, expected) in [
        (
            image,
            json!({"version": "3.1.5"}),
            Some("spec.version back to 3.1.4"),
        ),
        (
            image,
            json!({"pools": [{"image": "db:v3.1.5-slim"}]}),
            Some("spec.pools.0.image back to db:v3.1.4-slim"),
        ),
        (
            image,
            json!({"shards": "5", "name": "db", "suffix": ""}),
            None,
        ),
        (
            image,
            json!({"version": "3.1.5", "backup": {"version": "3.1.5"}}),
            None,
        ),
        (
            limit,
            json!({"limits": amount, "requests": amount}),
            Some("spec.limits.memory back to 1Gi"),
        ),
        (limit, json!({"requests": amount}), None),
    ] {
        let [before, after] = [before, after].map(|text| FieldValue::Json(json!(text).to_string()));
        let path = FieldPath::of_keys(keys);
        change.fields = vec![FieldChange {
            path,
            before,
            after,
        }];
        let owner = json!({"spec": spec});
        let (step, _) = step_and_command(way_through_operator(&change, Some(&owner)));
        assert_eq!(
            step.split_once(", set ").map(|(_, what)| what),
            expected,
            "{owner}"
        );
    }
}
