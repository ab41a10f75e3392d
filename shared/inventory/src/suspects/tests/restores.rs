//! Tests the last good state, and the steps back to it.

use super::*;
use crate::Serving;
use picket_core::change::NoRestore;
use picket_core::steps::{ObjectStep, SealedValue, Source};
use picket_sealing::{ActuatorKey, Sealer};

const ARGS: &str = "Patch Deployment api: containers[name=app].args";
const IMAGE: &str = "Patch Deployment api: containers[name=app].image";
const LEVEL: &str = "Patch ConfigMap settings: data.level";
const RESTART: &str = "PatchAndRestart Deployment api: ";

fn key(number: u8) -> ActuatorKey {
    ActuatorKey::new([number; 32])
}

/// The good version of `api`. Every hidden value of these tests begins with `hunter`.
fn api() -> Value {
    let mut api = deployment("api");
    api["spec"]["strategy"] = json!({"type": "RollingUpdate"});
    container(&mut api)["args"] = json!(["--token", "hunter-args"]);
    let variables = container(&mut api)["env"].as_array_mut().unwrap();
    variables.insert(0, json!({"name": "HOST", "value": "hunter-host"}));
    variables.push(json!({"name": "URL", "value": "hunter://$(HOST)"}));
    api
}

fn container(workload: &mut Value) -> &mut Value {
    &mut workload["spec"]["template"]["spec"]["containers"][0]
}

fn api_with(field: &str, value: Value) -> Value {
    let mut api = api();
    container(&mut api)[field] = value;
    api
}

fn settings(level: &str, password: &str) -> Value {
    json!({"data": {"level": level, "password": password}})
}

impl Shop {
    /// Returns a shop whose `api` has served well for this long. The key comes after the objects.
    fn served(minutes: i64) -> Self {
        let mut shop = Self::new();
        shop.put(Kind::ConfigMap, "settings", settings("low", "hunter-map"));
        shop.put(Kind::Deployment, "api", api());
        shop.start_pod("api", ready());
        shop.wait(120);
        shop.serve(minutes, Serving::Well);
        shop.seal_for(1);
        shop
    }

    fn seal_for(&mut self, number: u8) {
        let sealer = Sealer::new(key(number).public(), [9; 32]);
        self.inventory.history.seal_for(Some(sealer));
    }

    fn serve(&mut self, minutes: i64, serving: Serving) {
        for _ in 0..=minutes {
            self.inventory.history.set_time(self.now);
            self.inventory
                .note_serving(&[(&id("api"), serving)], self.now);
            self.wait(1);
        }
    }

    fn apply_again(&mut self, api: Value) {
        self.delete(Kind::Deployment, "api");
        self.put(Kind::Deployment, "api", api);
    }

    fn crash(&mut self) -> Vec<Suspect> {
        self.start_pod("api", json!({}));
        self.of_problem(ProblemReason::CrashLoop)
    }

    fn whole(&self) -> Result<Vec<ObjectStep>, NoRestore> {
        let found = find_restores(&self.inventory, &[(&id("api"), Serving::Well)]).remove(0);
        found.map(|restore| restore.steps)
    }

    fn saved(&self) -> String {
        let mut bytes = Vec::new();
        self.inventory.history.save(&mut bytes).unwrap();
        String::from_utf8(bytes).unwrap()
    }
}

fn lines(steps: &[ObjectStep]) -> Vec<String> {
    let line = |step: &ObjectStep| {
        let paths: Vec<_> = step.edits.iter().map(|it| it.path.to_string()).collect();
        let paths = paths.join(", ").replace("spec.template.spec.", "");
        let (kind, name) = (&step.object.kind, &step.object.name);
        format!("{:?} {kind} {name}: {paths}", step.operation)
    };
    steps.iter().map(line).collect()
}

/// Returns the sealed values as the actuator with this key reads them.
fn opened(steps: &[ObjectStep], number: u8) -> Vec<String> {
    let mut found = Vec::new();
    for step in steps {
        for edit in &step.edits {
            if let Source::Earlier { sealed, .. } = &edit.to {
                for part in sealed {
                    let context = SealedValue::context(&step.object, &part.path);
                    let bytes = key(number).open(&context, &part.ciphertext).unwrap();
                    found.push(String::from_utf8(bytes).unwrap());
                }
            }
        }
    }
    found
}

type Fault = fn(&mut Shop) -> Vec<Suspect>;

#[test]
fn suspects_get_a_restore_unless_a_plain_action_does_the_same() {
    let cases: [(Fault, bool, &[&str]); 12] = [
        (
            |shop| {
                shop.put(Kind::Deployment, "api", api_with("image", json!("app:2")));
                shop.crash()
            },
            false,
            &[IMAGE],
        ),
        (
            |shop| {
                shop.put(Kind::ConfigMap, "settings", settings("high", "hunter-map"));
                shop.crash()
            },
            false,
            &[LEVEL, RESTART],
        ),
        (
            |shop| {
                shop.apply_again(api_with("args", json!(["hunter-bad"])));
                shop.crash()
            },
            true,
            &[ARGS],
        ),
        (
            |shop| {
                let mut api = api_with("image", json!("app:2"));
                api["spec"]["minReadySeconds"] = 600.into();
                shop.put(Kind::Deployment, "api", api);
                shop.crash()
            },
            true,
            &["Patch Deployment api: spec.minReadySeconds, containers[name=app].image"],
        ),
        (
            |shop| {
                let mut api = api();
                api["spec"]["strategy"]["type"] = "Recreate".into();
                shop.put(Kind::Deployment, "api", api);
                shop.crash()
            },
            true,
            &["Patch Deployment api: spec.strategy.type"],
        ),
        (
            |shop| {
                for level in ["high", "higher"] {
                    shop.wait(1);
                    shop.put(Kind::ConfigMap, "settings", settings(level, "hunter-map"));
                }
                shop.crash()
            },
            true,
            &[LEVEL, RESTART],
        ),
        (
            |shop| {
                let hidden = settings("hunter7Zk2LxV9wRb4TnY", "hunter-new");
                shop.put(Kind::ConfigMap, "settings", hidden);
                shop.crash()
            },
            true,
            &[
                "Patch ConfigMap settings: data.level, data.password",
                RESTART,
            ],
        ),
        (
            |shop| {
                shop.delete(Kind::ConfigMap, "settings");
                shop.crash()
            },
            true,
            &["Create ConfigMap settings: data", RESTART],
        ),
        (
            |shop| {
                shop.delete(Kind::Service, "api");
                shop.of_failing_calls()
            },
            true,
            &["Create Service api: spec"],
        ),
        (
            |shop| {
                shop.put(Kind::ConfigMap, "settings", settings("high", "hunter-map"));
                shop.put_as("kubectl-patch", Kind::Service, "api", service(json!(81)));
                shop.put(Kind::Deployment, "api", api_with("image", json!("app:2")));
                shop.crash()
            },
            true,
            &[
                LEVEL,
                "Patch Service api: spec.ports[name=http].targetPort",
                IMAGE,
            ],
        ),
        // The variable must get its place back, because a later one uses it.
        (
            |shop| {
                let mut api = api();
                container(&mut api)["env"].as_array_mut().unwrap().remove(0);
                shop.apply_again(api);
                shop.crash()
            },
            true,
            &["Patch Deployment api: containers[name=app].env"],
        ),
        // The same mistake after a restore.
        (
            |shop| {
                shop.apply_again(api_with("args", json!(["hunter-bad"])));
                shop.put_as("picket", Kind::Deployment, "api", api());
                shop.wait(20);
                shop.apply_again(api_with("args", json!(["hunter-bad"])));
                shop.crash()
            },
            true,
            &[ARGS],
        ),
    ];
    for (fault, is_restore, expected) in cases {
        let mut shop = Shop::served(10);
        let suspects = fault(&mut shop);
        assert!(!suspects.is_empty(), "{expected:?}");
        for suspect in &suspects {
            assert_eq!(lines(suspect.restore_steps()), expected, "{suspect:#?}");
            assert!(suspect.way_back.is_action());
            assert_eq!(
                matches!(suspect.way_back, WayBack::Restore(_)),
                is_restore,
                "{expected:?}"
            );
        }
        assert_eq!(shop.whole().unwrap(), suspects[0].restore_steps());
        let published = json!([suspects, shop.whole().unwrap()]);
        let all = format!("{published} {} {:?}", shop.saved(), shop.inventory.history);
        assert!(!all.contains("hunter"), "{expected:?}: {all}");
    }
}

#[test]
fn a_setting_is_no_rival_of_a_later_release() {
    for can_restore in [false, true] {
        let (mut shop, mut api) = (Shop::served(10), api());
        if !can_restore {
            shop.inventory.history.seal_for(None);
        }
        api["spec"]["minReadySeconds"] = 5.into();
        shop.put(Kind::Deployment, "api", api.clone());
        assert_eq!(shop.crash().len(), usize::from(can_restore));
        shop.wait(2);
        let variables = container(&mut api)["env"].as_array_mut().unwrap();
        variables.push(json!({"name": "MODE", "value": "fast"}));
        shop.put(Kind::Deployment, "api", api);
        let release = only(shop.crash(), Kind::Deployment);
        assert!(release.why.contains("new template"), "{release:#?}");
        assert!(release.way_back.is_action(), "{release:#?}");
    }
}

#[test]
fn an_old_deletion_of_an_optional_config_map_is_no_rival_of_a_release() {
    for can_restore in [false, true] {
        let mut shop = Shop::served(10);
        if !can_restore {
            shop.inventory.history.seal_for(None);
        }
        shop.delete(Kind::ConfigMap, "settings");
        shop.wait(24 * 60);
        assert_eq!(shop.crash().len(), usize::from(can_restore));
        shop.put(Kind::Deployment, "api", api_with("image", json!("app:2")));
        let release = only(shop.crash(), Kind::Deployment);
        assert!(release.way_back.is_action(), "{release:#?}");
    }
}

#[test]
fn fields_of_others_stay() {
    let mut shop = Shop::served(10);
    let target = json!({"spec": {"scaleTargetRef": {"kind": "Deployment", "name": "api"}}});
    shop.put(Kind::HorizontalPodAutoscaler, "api", target);
    let mut earlier = api();
    earlier["spec"]["progressDeadlineSeconds"] = 900.into();
    shop.put(Kind::Deployment, "api", earlier.clone());
    shop.wait(1);
    // The autoscaler, a webhook and Picket have a part in the broken version.
    let mut broken = earlier;
    broken["spec"]["replicas"] = 3.into();
    container(&mut broken)["args"] = json!(["wrong"]);
    container(&mut broken)["resources"] = json!({"requests": {"cpu": "1"}});
    let containers = &mut broken["spec"]["template"]["spec"]["containers"];
    containers
        .as_array_mut()
        .unwrap()
        .push(json!({"name": "proxy"}));
    let pod = json!({"f:containers": {"k:{\"name\":\"app\"}": {}}});
    let owned = json!({"f:spec": {"f:template": {"f:metadata": {}, "f:spec": pod}}});
    let write = |shop: &mut Shop, manager: &str, object: &Value| {
        shop.wait(1);
        let entry = json!({"manager": manager, "time": shop.now.to_rfc3339(), "fieldsV1": owned});
        let mut object = object.clone();
        object["metadata"] =
            json!({"namespace": "shop", "name": "api", "uid": "api", "managedFields": [entry]});
        shop.inventory.history.set_time(shop.now);
        shop.inventory.put(Kind::Deployment, &object);
    };
    shop.delete(Kind::Deployment, "api");
    write(&mut shop, "kubectl-create", &broken);
    container(&mut broken)["resources"]["requests"]["cpu"] = "2".into();
    write(&mut shop, "picket", &broken);
    assert_eq!(lines(shop.crash()[0].restore_steps()), [ARGS]);
    let whole = ["Patch Deployment api: spec.progressDeadlineSeconds, containers[name=app].args"];
    assert_eq!(lines(&shop.whole().unwrap()), whole);
}

#[test]
fn nothing_is_offered_against_a_decision_or_beyond_the_bounds() {
    let cases: [Fault; 6] = [
        |shop| {
            shop.delete(Kind::Service, "api");
            shop.delete(Kind::Deployment, "front");
            shop.of_problem(ProblemReason::ServiceDeleted)
        },
        |shop| {
            let mut tracked = service(json!(8080));
            let id = json!({"argocd.argoproj.io/tracking-id": "shop:/Service:shop/api"});
            tracked["metadata"] = json!({"annotations": id});
            shop.put(Kind::Service, "api", tracked);
            shop.delete(Kind::Service, "api");
            shop.of_failing_calls()
        },
        |shop| {
            let mut api = api_with("args", json!(["wrong"]));
            api["metadata"] = json!({"labels": {"picket.dev/managed": "false"}});
            shop.apply_again(api);
            shop.crash()
        },
        |shop| {
            let mut api = api_with("securityContext", json!({"runAsNonRoot": true}));
            container(&mut api)["image"] = "app:2".into();
            shop.apply_again(api);
            shop.crash()
        },
        |shop| {
            for (manager, level) in [("sync", "high"), ("picket", "low"), ("sync", "high")] {
                let settings = settings(level, "hunter-map");
                shop.put_as(manager, Kind::ConfigMap, "settings", settings);
            }
            shop.crash()
        },
        |shop| {
            shop.inventory.history.seal_for(None);
            shop.apply_again(api_with("args", json!(["wrong"])));
            shop.crash()
        },
    ];
    for (number, fault) in cases.into_iter().enumerate() {
        let suspects = fault(&mut Shop::served(10));
        assert_eq!(suspects[0].restore_steps(), [], "{number}");
    }
}

#[test]
fn a_restore_and_its_undo_are_no_suspects() {
    let mut shop = Shop::served(10);
    let starved = api_with("resources", json!({"limits": {"cpu": "1m"}}));
    shop.apply_again(starved.clone());
    shop.put_as("picket", Kind::Deployment, "api", api());
    assert_eq!(shop.crash(), []);
    assert_eq!(shop.whole(), Err(NoRestore::AlreadyThere));
    shop.put_as("picket", Kind::Deployment, "api", starved);
    let suspect = only(shop.crash(), Kind::Deployment);
    assert_eq!(suspect.change.manager.as_deref(), Some("kubectl-edit"));
    assert_eq!(suspect.restore_steps(), []);
    assert!(shop.whole().is_ok(), "a person may ask again");

    let mut shop = Shop::served(10);
    shop.delete(Kind::Service, "api");
    // The undo stamps the Service before it deletes it.
    for _ in 0..2 {
        shop.put_as("picket", Kind::Service, "api", service(json!(8080)));
    }
    shop.delete(Kind::Service, "api");
    assert_eq!(shop.of_failing_calls(), []);
}

#[test]
fn the_state_that_served_longest_counts_until_one_has_proven_itself() {
    use Serving::{Harmed, Unsettled, Well};
    type Phases<'a> = &'a [(i64, Serving)];
    let cases: [(i64, Phases<'_>, Option<&str>); 7] = [
        (10, &[(10, Well)], Some("app:2")),
        (10, &[(9, Well)], Some("app:1")),
        (10, &[(6, Well), (30, Unsettled), (6, Well)], Some("app:2")),
        (
            10,
            &[(6, Well), (0, Harmed), (6, Well), (60, Harmed)],
            Some("app:1"),
        ),
        (2, &[(4, Well)], Some("app:2")),
        (2, &[(1, Well), (60, Harmed)], Some("app:1")),
        (0, &[(1, Well), (60, Harmed)], None),
    ];
    for (first_minutes, phases, expected) in cases {
        let mut shop = Shop::served(first_minutes);
        shop.put(Kind::Deployment, "api", api_with("image", json!("app:2")));
        for &(minutes, serving) in phases {
            shop.serve(minutes, serving);
        }
        shop.put(Kind::Deployment, "api", api_with("image", json!("app:3")));
        shop.serve(0, Unsettled);
        let image = shop
            .whole()
            .map(|steps| steps[0].edits[0].to.shown().parsed());
        let expected = expected.map(|image| Some(json!(image)));
        assert_eq!(image, expected.ok_or(NoRestore::NoGoodState), "{phases:?}");
    }
}

#[test]
fn pods_that_start_get_the_content_with_which_pods_have_started() {
    let mut shop = Shop::served(10);
    shop.put(Kind::ConfigMap, "settings", settings("wrong", "hunter-map"));
    shop.serve(24 * 60, Serving::Well);
    assert_eq!(shop.whole(), Err(NoRestore::AlreadyThere));
    shop.put(Kind::ConfigMap, "settings", settings("worse", "hunter-map"));
    let level = |steps: &[ObjectStep]| (steps[0].edits[0].to.shown().parsed(), steps.len());
    assert_eq!(level(&shop.whole().unwrap()), (Some(json!("wrong")), 1));
    let suspect = shop.crash().remove(0);
    assert_eq!(level(suspect.restore_steps()), (Some(json!("low")), 2));
    assert_eq!(suspect.also_changes, [id("front")]);
    shop.wait(8 * 24 * 60);
    shop.inventory.history.set_time(shop.now);
    assert!(shop.whole().is_err(), "it is too old");
}

#[test]
fn hidden_values_outlast_a_restart_but_only_current_ones_a_new_key() {
    let broken = || api_with("args", json!(["hunter-bad"]));
    let earlier = [r#"["--token","hunter-args"]"#];
    let restart = |shop: &mut Shop| {
        let saved = History::restore(shop.saved().as_bytes(), ["shop".into()].into());
        shop.inventory.history = saved.unwrap();
    };
    let mut shop = Shop::served(10);
    restart(&mut shop);
    shop.apply_again(broken());
    shop.seal_for(1);
    let steps = shop.whole().unwrap();
    assert_eq!(opened(&steps, 1), earlier);
    restart(&mut shop);
    shop.seal_for(1);
    shop.put(Kind::Deployment, "api", broken());
    shop.serve(5, Serving::Harmed);
    assert_eq!(shop.whole(), Ok(steps));
    shop.seal_for(2);
    assert!(matches!(shop.whole(), Err(NoRestore::Refused(_))));

    shop.put(Kind::Deployment, "api", api());
    shop.seal_for(3);
    shop.put(Kind::Deployment, "api", broken());
    assert_eq!(opened(&shop.whole().unwrap(), 3), earlier);
}

#[test]
fn versions_that_have_left_the_cluster_are_bounded() {
    let mut shop = Shop::served(0);
    let names: Vec<_> = (0..20).map(|number| format!("large-{number}")).collect();
    for name in &names {
        let mut large = deployment(name);
        container(&mut large)["workingDir"] = "x".repeat(1 << 20).into();
        shop.put(Kind::Deployment, name, large);
        for _ in 0..2 {
            shop.wait(1);
            shop.inventory
                .note_serving(&[(&id(name), Serving::Well)], shop.now);
        }
        shop.delete(Kind::Deployment, name);
    }
    shop.serve(1, Serving::Well);
    let is_kept = |name: &String| {
        let versions = shop
            .inventory
            .history
            .good_versions(&crate::wiring::subject_of(&id(name)));
        versions.iter().any(|(_, kept)| kept.object.name == *name)
    };
    assert_eq!(names.iter().position(is_kept), Some(5));
    assert!(names[5..].iter().all(is_kept));
}
