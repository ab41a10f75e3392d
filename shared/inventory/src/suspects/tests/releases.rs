//! Tests the parts of a Helm release.

use super::*;

fn of_release(mut object: Value) -> Value {
    object["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "api"});
    object
}

/// Returns a shop in which Helm has upgraded `api`, whose new pod crashes.
fn upgraded(image: &str, level: &str) -> Shop {
    let mut shop = Shop::new();
    let settings = json!({"data": {"level": level, "unread": "a"}});
    shop.put_as("helm", Kind::ConfigMap, "settings", of_release(settings));
    let mut api = of_release(deployment("api"));
    let template = &mut api["spec"]["template"];
    template["metadata"]["annotations"] = json!({"checksum/secret": "2"});
    template["spec"]["containers"][0]["image"] = image.into();
    shop.put_as("helm", Kind::Deployment, "api", api);
    shop.start_pod("api", json!({}));
    shop
}

#[test]
fn parts_of_a_release_are_no_rivals() {
    let suspects = upgraded("app:2", "high").of_problem(ProblemReason::CrashLoop);
    assert_eq!(
        only(suspects, Kind::Deployment).way_back,
        WayBack::OwnRemedy
    );
}

#[test]
fn only_helm_takes_back_a_secret_that_a_checksum_shows() {
    let shop = upgraded("app:1", "low");
    let suspect = only(shop.of_problem(ProblemReason::CrashLoop), Kind::Deployment);
    let expected = command("helm -n shop history api && helm -n shop rollback api");
    assert_eq!(suspect.way_back, expected);
}

#[test]
fn a_deployment_that_was_created_again_shows_what_differs() {
    let mut shop = Shop::new();
    shop.delete(Kind::Deployment, "api");
    shop.roll_out("/spec/containers/0/image", json!("app:2"), json!({}));
    let suspect = only(shop.of_problem(ProblemReason::CrashLoop), Kind::Deployment);
    assert!(
        suspect.change.to_string().contains("app:1 → app:2"),
        "{suspect:?}"
    );
}
