//! Tests the parts of a Helm release.

use super::*;

fn of_release(mut object: Value) -> Value {
    object["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "api",
        "meta.helm.sh/release-namespace": "shop"});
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

fn step_and_command(shop: &Shop) -> (String, String) {
    match only(shop.of_problem(ProblemReason::CrashLoop), Kind::Deployment).way_back {
        WayBack::ThroughOwner { step, command } => (step, command),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_helm_takes_back_a_secret_that_a_checksum_shows() {
    let (step, command) = step_and_command(&upgraded("app:1", "low"));
    assert_eq!(command, "helm -n shop rollback api REVISION");
    let how = "In `helm -n shop history api`, REVISION is the last good one before the upgrade at \
               about 08:00:10 UTC";
    assert!(step.ends_with(how), "{step}");
}

#[test]
fn the_revision_is_neither_a_failed_one_nor_the_suspect() {
    let mut shop = upgraded("app:1", "low");
    // The fourth is the suspect, and the fifth a second attempt.
    let (long_ago, just_before, later) = (-60 * MINUTE, -3000, 1000);
    let now = shop.now;
    for (version, status, age_ms) in [
        ("1", "superseded", long_ago),
        ("2", "superseded", long_ago),
        ("3", "failed", long_ago),
        ("4", "superseded", just_before),
        ("5", "deployed", later),
    ] {
        let labels = json!({"owner": "helm", "name": "api", "version": version, "status": status});
        let created = now.plus_ms(age_ms).to_rfc3339();
        let record = json!({"metadata": {"labels": labels, "creationTimestamp": created}});
        let name = format!("sh.helm.release.v1.api.v{version}");
        shop.put_as("helm", Kind::ConfigMap, &name, record);
    }
    assert_eq!(step_and_command(&shop).1, "helm -n shop rollback api 2");
}

#[test]
fn the_command_names_the_namespace_of_the_release_whichever_program_runs_helm() {
    let mut shop = Shop::new();
    let mut api = of_release(deployment("api"));
    api["metadata"]["annotations"]["meta.helm.sh/release-namespace"] = "releases".into();
    api["spec"]["template"]["metadata"]["annotations"] = json!({"checksum/secret": "2"});
    let terraform = "terraform-provider-helm_v3.0.2_x5";
    shop.put_as(terraform, Kind::Deployment, "api", api);
    shop.start_pod("api", json!({}));
    let (_, command) = step_and_command(&shop);
    assert_eq!(command, "helm -n releases rollback api REVISION");
}

#[test]
fn one_sync_of_argo_cd_is_one_suspect() {
    let count = |application_of_settings: &str| {
        let tracked = |application: &str, mut object: Value| {
            let id = format!("{application}:/Kind:shop/name");
            object["metadata"]["annotations"] = json!({"argocd.argoproj.io/tracking-id": id});
            object
        };
        let (mut shop, mut api) = (Shop::new(), tracked("api", deployment("api")));
        let settings = json!({"data": {"level": "high", "unread": "a"}});
        let settings = tracked(application_of_settings, settings);
        shop.put_as("argocd-controller", Kind::ConfigMap, "settings", settings);
        api["spec"]["template"]["spec"]["containers"][0]["image"] = "app:2".into();
        shop.put_as("argocd-controller", Kind::Deployment, "api", api);
        shop.start_pod("api", json!({}));
        shop.of_problem(ProblemReason::CrashLoop).len()
    };
    assert_eq!([count("api"), count("other")], [1, 2]);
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
