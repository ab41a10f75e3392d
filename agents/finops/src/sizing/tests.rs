use super::*;
use picket_core::advice::WHOLE_POD;
use picket_core::time::HOUR_MS;
use picket_core::usage_history::{ContainerHistory, OomKill, UsageHour};
use serde_json::{Value, json};

pub(super) const MIB: f64 = 1_048_576.0;
const NOW: Timestamp = Timestamp(336 * HOUR_MS);

/// Returns the last `hours` of a container that always uses the same.
fn steady(hours: i64, cores: f32, mib: f64) -> ContainerHistory {
    let hour = |index: i64| UsageHour {
        start: Timestamp(index * HOUR_MS),
        pods: 2.0,
        cpu_mean_cores: cores.into(),
        memory_peak_bytes: mib * MIB,
    };
    ContainerHistory {
        hours: (336 - hours..336).map(hour).collect(),
        cpu_percentiles: vec![cores; 101],
        ..ContainerHistory::default()
    }
}

fn usual() -> ContainerHistory {
    steady(336, 0.2, 200.0)
}

fn container(name: &str) -> Value {
    json!({"name": name, "resources": {"requests": {"cpu": "1", "memory": "1Gi"}}})
}

fn object(kind: &str, spec: &Value) -> Value {
    json!({"kind": kind, "metadata": {"namespace": "shop", "name": "cart"}, "spec": spec})
}

pub(super) fn workload(kind: &str, pod: &Value) -> Value {
    let spec = json!({"replicas": 2, "template": {"spec": pod}});
    match kind {
        "CronJob" => object(kind, &json!({"jobTemplate": {"spec": spec}})),
        _ => object(kind, &spec),
    }
}

fn deployment(app: &Value) -> Value {
    workload("Deployment", &json!({"containers": [app]}))
}

pub(super) fn hpa(percent: u32) -> Value {
    let target = json!({"type": "Utilization", "averageUtilization": percent});
    let spec = json!({
        "scaleTargetRef": {"kind": "Deployment", "name": "cart"},
        "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
    });
    object("HorizontalPodAutoscaler", &spec)
}

/// Returns the workload `cart` of this kind, whose containers all have this history.
fn histories(
    kind: &str,
    containers: &[&str],
    history: &ContainerHistory,
) -> BTreeMap<ServiceId, WorkloadHistory> {
    let id = ServiceId::of_workload("east", "shop", kind, "cart");
    let containers = containers
        .iter()
        .map(|&name| (name.into(), history.clone()));
    let history = WorkloadHistory {
        workload: id.clone(),
        until: NOW,
        containers: containers.collect(),
    };
    [(id, history)].into()
}

/// Returns the advice for the first manifest, whose containers `app` and `proxy` have this history.
pub(super) fn advice_for(manifests: &[Value], history: &ContainerHistory) -> WorkloadAdvice {
    let kind = manifests[0]["kind"].as_str().unwrap();
    let histories = histories(kind, &["app", "proxy"], history);
    let objects = ClusterObjects::of_manifests(manifests);
    advise(&objects, &histories, |spec, _| spec.default, NOW).remove(0)
}

#[test]
fn every_pod_gets_advice_whatever_owns_it() {
    let pod = json!({"containers": [container("app")]});
    let owned = |kind: &str, name: &str| {
        let mut owned = object("Pod", &pod);
        owned["metadata"] = json!({"namespace": "shop", "name": name, "ownerReferences": [{"kind": kind, "name": "cart", "controller": true}]});
        owned
    };
    let pods = |kind| [owned(kind, "cart-0"), owned(kind, "cart-1")];
    for (kind, guess, owner) in [
        ("Rollout", "Deployment", Some(workload("Rollout", &pod))),
        ("Job", "Job", Some(workload("Job", &pod))),
        ("StrimziPodSet", "StrimziPodSet", None),
        ("Cluster", "StatefulSet", None),
    ] {
        let histories = histories(guess, &["app"], &usual());
        let mut other = workload("DaemonSet", &pod);
        (other["metadata"]["name"], other["status"]) =
            ("new".into(), json!({"desiredNumberScheduled": 6}));
        let own = pods(kind).into_iter().filter(|_| kind != "Rollout");
        let objects =
            ClusterObjects::of_manifests(&Vec::from_iter(own.chain(owner).chain([other])));
        let all = advise(&objects, &histories, |spec, _| spec.default, NOW);
        let advice = all
            .iter()
            .find(|one| one.workload == format!("shop/{kind}/cart"))
            .unwrap();
        assert!(
            advice.pods == 2.0 && advice.containers[0].cpu.advised.is_some(),
            "{advice:?}"
        );
        assert!(advice.obstacle.is_some() && crate::apply::patch_commands(advice).is_none());
        assert_eq!(Coverage::of(&all).advised(), [0.25, 0.25]);
    }
}

#[test]
fn the_usage_of_a_whole_pod_sizes_only_a_single_container() {
    let histories = histories("Deployment", &[WHOLE_POD], &usual());
    let advice_with = |containers: Value| {
        let manifest = workload("Deployment", &json!({"containers": containers}));
        let objects = ClusterObjects::of_manifests(&[manifest]);
        advise(&objects, &histories, |spec, _| spec.default, NOW).remove(0)
    };
    let single = advice_with(json!([container("app")]));
    assert_eq!(advised(&single, 0), (Some(0.2), Some(230.0)));
    let several = advice_with(json!([container("app"), container("proxy")]));
    assert_eq!(advised(&several, 0), (None, None));
    assert!(several.containers[0].cpu.why.contains("label `container`"));
}

/// Returns the advised cores and MiB of one container.
fn advised(advice: &WorkloadAdvice, index: usize) -> (Option<f64>, Option<f64>) {
    let one = &advice.containers[index];
    (one.cpu.advised, one.memory.advised.map(|bytes| bytes / MIB))
}

#[test]
fn sizes_containers_and_sidecars_of_every_kind() {
    let mut proxy = container("proxy");
    proxy["restartPolicy"] = json!("Always");
    let pod =
        json!({"initContainers": [container("setup"), proxy], "containers": [container("app")]});
    for kind in LASTING_KINDS.into_iter().take(4) {
        let advice = advice_for(&[workload(kind.as_str(), &pod)], &usual());
        let expected = (Some(0.2), Some(230.0));
        assert_eq!([advised(&advice, 0), advised(&advice, 1)], [expected; 2]);
        assert_eq!((advice.pods, advice.containers[0].days), (2.0, 14.0));
        assert_eq!(advice.obstacle.is_some(), kind == Kind::CronJob);
    }
}

#[test]
fn heap_oom_kill_and_start_are_floors() {
    let mut java = container("app");
    java["env"] = json!([{"name": "JAVA_TOOL_OPTIONS", "value": "-Xmx400m"}]);
    let advice = advice_for(&[deployment(&java)], &usual());
    assert_eq!(advised(&advice, 0), (Some(0.2), Some(500.0)));

    let mut limited = container("app");
    limited["resources"]["limits"] = json!({"memory": "1Gi"});
    let history = ContainerHistory {
        startup_cpu_cores: Some(0.7),
        oom_kill: Some(OomKill {
            at: NOW,
            limit_bytes: Some(1024.0 * MIB),
        }),
        ..usual()
    };
    let advice = advice_for(&[deployment(&limited)], &history);
    assert_eq!(advised(&advice, 0), (Some(0.7), Some(1280.0)));
    assert!(advice.obstacle.unwrap().contains("memory limit"));

    let readings = Readings {
        advice: Some(advice_for(&[deployment(&container("app"))], &usual())),
        heap_limit_bytes: Some(800.0 * MIB),
        ..Readings::default()
    };
    assert_eq!(advised(&advice_in(&readings).unwrap(), 0).1, Some(1000.0));
}

#[test]
fn scaling_starts_at_the_same_load() {
    for (used, request, percent) in [(0.75, 0.75, 80), (0.1, 0.6, 100), (2.0, 2.0, 30)] {
        let manifests = [deployment(&container("app")), hpa(60)];
        let advice = advice_for(&manifests, &steady(336, used, 200.0));
        let moved = (advised(&advice, 0).0, advice.targets[0].advised);
        assert_eq!(moved, (Some(request), percent));
        assert!(advice.obstacle.is_some());
    }
}

#[test]
fn only_a_vpa_that_changes_pods_withholds_the_advice() {
    for (mode, is_left) in [("Off", false), ("Initial", true)] {
        let target = json!({"kind": "Deployment", "name": "cart"});
        let spec = json!({"targetRef": target, "updatePolicy": {"updateMode": mode}});
        let vpa = object("VerticalPodAutoscaler", &spec);
        let advice = advice_for(&[deployment(&container("app")), vpa], &usual());
        assert_eq!(advised(&advice, 0) == (None, None), is_left);
    }
}

#[test]
fn a_pods_own_request_is_sized_instead_of_its_containers() {
    let pod = json!({
        "resources": {"requests": {"cpu": "2"}},
        "containers": [{"name": "app"}, {"name": "proxy"}],
    });
    let advice = advice_for(&[workload("Deployment", &pod)], &usual());
    assert_eq!(advice.containers[2].container, WHOLE_POD);
    assert_eq!(advised(&advice, 0), (None, Some(230.0)));
    assert_eq!(advised(&advice, 2), (Some(0.4), None));
    assert!((advice.freed().0 - 3.2).abs() < 1e-9);
}

#[test]
fn pods_show_resizes_and_injected_sidecars() {
    let set = workload("StatefulSet", &json!({"containers": [container("app")]}));
    let spec = json!({"containers": [container("app"), container("proxy")]});
    let mut pod = object("Pod", &spec);
    pod["metadata"]["ownerReferences"] =
        json!([{"kind": "StatefulSet", "name": "cart", "controller": true}]);
    pod["status"] =
        json!({"containerStatuses": [{"name": "app", "resources": {"requests": {"cpu": "3"}}}]});
    let advice = advice_for(&[set, pod], &usual());
    assert_eq!(advice.containers[0].cpu.now, Some(3.0));
    assert!(advice.containers[1].is_external);
    assert!(advice.obstacle.unwrap().contains("in a pod"));
}

#[test]
fn too_little_data_gives_no_advice_and_says_so() {
    let (mut with_gap, mut old) = (usual(), usual());
    with_gap.hours.drain(30..306);
    old.hours.truncate(200);
    for history in [steady(0, 0.2, 200.0), steady(72, 0.2, 200.0), with_gap, old] {
        let advice = advice_for(&[deployment(&container("app"))], &history);
        assert_eq!(advised(&advice, 0), (None, None));
        assert!(advice.containers[0].cpu.why.starts_with("too little data"));
    }
}

/// Case 58.
#[test]
fn a_target_moves_in_the_owner_of_the_autoscaler() {
    let trigger = "metadata.value of the cpu trigger of the ScaledObject resize";
    let other = "the autoscaler's cpu target in the Canary resize";
    for (kind, more_metrics, field, has_patch) in [
        ("ScaledObject", 0, trigger, true),
        ("ScaledObject", 1, trigger, false),
        ("Canary", 0, other, false),
    ] {
        let mut owned = hpa(50);
        owned["metadata"]["ownerReferences"] =
            json!([{"kind": kind, "name": "resize", "controller": true}]);
        let metrics = owned["spec"]["metrics"].as_array_mut().unwrap();
        metrics.resize(1 + more_metrics, json!({"type": "External"}));
        let advice = advice_for(&[deployment(&container("app")), owned], &usual());
        assert_eq!(
            advice.targets[0].to_string(),
            format!("{field} from 50 % to 100 %")
        );
        let changes_trigger = crate::apply::patch_commands(&advice).map(|commands| {
            commands.contains("patch scaledobject/resize")
                && commands.contains(r#"/spec/triggers/0/metadata/value","value":"100""#)
        });
        assert_eq!(changes_trigger, has_patch.then_some(true), "{kind}");
    }
}

fn millicores_and_mib(advice: &WorkloadAdvice) -> [f64; 2] {
    let app = &advice.containers[0];
    [
        app.cpu.advised.unwrap() * 1000.0,
        app.memory.advised.unwrap() / MIB,
    ]
    .map(f64::round)
}

#[test]
fn advice_stays_within_limit_ranges() {
    let mut app = container("app");
    app["resources"]["limits"] = json!({"memory": "2Gi"});
    let small = steady(336, 0.02, 200.0);
    for (entry, history, expected) in [
        (
            json!({"type": "Container", "min": {"cpu": "100m", "memory": "128Mi"}, "maxLimitRequestRatio": {"memory": "4"}}),
            &small,
            [100.0, 512.0],
        ),
        (
            json!({"type": "Container", "default": {"cpu": "2"}, "maxLimitRequestRatio": {"cpu": "5"}}),
            &small,
            [400.0, 230.0],
        ),
        (
            json!({"type": "Pod", "min": {"cpu": "300m"}}),
            &small,
            [300.0, 230.0],
        ),
        (
            json!({"type": "Container", "max": {"cpu": "2"}}),
            &steady(336, 3.0, 200.0),
            [2000.0, 230.0],
        ),
    ] {
        let range = object("LimitRange", &json!({"limits": [entry]}));
        let advice = advice_for(&[deployment(&app), range], history);
        assert_eq!(millicores_and_mib(&advice), expected, "{entry}");
        assert!(advice.containers[0].cpu.why.contains("LimitRange cart"));
    }
}

#[test]
fn a_quota_holds_back_a_raise_and_a_rollout() {
    let advice = |cores: f32, hard: &str, scopes: Value| {
        let mut quota = object(
            "ResourceQuota",
            &json!({"hard": {"requests.cpu": hard}, "scopes": scopes}),
        );
        quota["status"] = json!({"used": {"requests.cpu": "2"}});
        let advice = advice_for(
            &[deployment(&container("app")), quota],
            &steady(336, cores, 200.0),
        );
        (millicores_and_mib(&advice)[0], advice.obstacle.is_some())
    };
    assert_eq!(advice(2.0, "5", json!([])), (2000.0, false));
    assert_eq!(advice(2.0, "4", json!([])), (1000.0, true));
    assert_eq!(advice(2.0, "4", json!(["Terminating"])), (2000.0, false));
    assert_eq!(advice(0.5, "2.5", json!([])), (500.0, false));
    assert_eq!(advice(0.5, "2", json!([])), (500.0, true));
}

#[test]
fn autopilot_sets_floors_and_a_ratio() {
    let side = |cpu| json!({"containers": [{"name": "app", "requests": {"cpu": cpu}}]});
    for (written, raised, mib, expected) in [
        ("10m", "250m", 20.0, [250.0, 256.0]),
        ("1", "1", 2000.0, [346.0, 2300.0]),
    ] {
        let record = json!({"input": side(written), "output": side(raised)}).to_string();
        let mut cart = deployment(&container("app"));
        cart["metadata"]["annotations"] = json!({"autopilot.gke.io/resource-adjustment": record});
        assert_eq!(
            millicores_and_mib(&advice_for(&[cart], &steady(336, 0.02, mib))),
            expected
        );
    }
}

#[test]
fn a_step_lowers_only_what_the_autoscaler_certainly_ignores() {
    let histories = histories("Deployment", &["app"], &usual());
    let memory = "memory of app from 1Gi to 512Mi";
    let cpu = "CPU of app from 1 to 500m";
    for (metrics, expected) in [
        (json!([]), vec![memory]),
        (json!([{"resource": {"name": "memory"}}]), vec![cpu]),
        (
            json!([{"containerResource": {"name": "cpu", "container": "proxy"}}]),
            vec![cpu, memory],
        ),
        (
            json!([{"resource": {"name": "cpu"}}, {"external": {}}]),
            vec![],
        ),
    ] {
        let mut autoscaler = hpa(50);
        autoscaler["spec"]["metrics"] = metrics;
        let objects = ClusterObjects::of_manifests(&[deployment(&container("app")), autoscaler]);
        let prices = crate::price::Prices::default();
        let step = next_steps(&objects, &histories, |spec, _| spec.default, NOW, &prices).remove(0);
        let changes: Vec<_> = step.changes.iter().map(ToString::to_string).collect();
        assert_eq!(changes, expected);
        assert_eq!(step.obstacle.is_some(), expected.is_empty());
    }
}

#[test]
fn on_fargate_only_a_smaller_size_frees_anything() {
    let freed = |cpu: &str, memory: &str, history: &ContainerHistory| {
        let requests = json!({"cpu": cpu, "memory": memory});
        let app = json!({"name": "app", "resources": {"requests": requests}});
        let mut pod = object("Pod", &json!({"containers": [app]}));
        pod["metadata"]["annotations"] = json!({"CapacityProvisioned": "1vCPU 3GB"});
        pod["metadata"]["ownerReferences"] =
            json!([{"kind": "StatefulSet", "name": "cart", "controller": true}]);
        let set = workload("StatefulSet", &pod["spec"]);
        let advice = advice_for(&[set, pod], history);
        assert!(advice.obstacle.as_ref().unwrap().contains("Fargate"));
        let (cores, bytes) = advice.freed();
        [cores * 1000.0, bytes / MIB].map(|amount| (amount / advice.pods).round() as i64)
    };
    assert_eq!(freed("250m", "256Mi", &steady(336, 0.02, 50.0)), [0, 0]);
    assert_eq!(freed("1", "2Gi", &steady(336, 0.3, 50.0)), [500, 1280]);
    // Only a pod with a whole core can have 5 GiB.
    assert_eq!(freed("1", "4864Mi", &steady(336, 0.02, 4000.0)), [0, 0]);
}
