use super::*;
use serde_json::json;

const START: Timestamp = Timestamp(1_767_600_000_000);

/// Returns an object that `manager` wrote, `second` seconds after the start.
fn object(name: &str, manager: &str, second: i64, mut content: Value) -> Value {
    let time = START.plus_ms(second * 1000).to_rfc3339();
    let fields = json!({"f:spec": {"f:replicas": {}}, "f:data": {}});
    content["metadata"] = json!({
        "namespace": "shop", "name": name, "uid": name,
        "managedFields": [{"manager": manager, "time": time, "fieldsV1": fields}],
    });
    content
}

fn settings(second: i64, data: Value) -> Value {
    object("settings", "helm", second, json!({"data": data}))
}

fn service(manager: &str, second: i64, port: u16) -> Value {
    let ports = json!([{"port": 80, "targetPort": port}]);
    object("api", manager, second, json!({"spec": {"ports": ports}}))
}

fn deployment(second: i64, replicas: u32, password: &str) -> Value {
    let env = json!([{"name": "DB", "value": password}]);
    let pod = json!({"containers": [{"name": "api", "env": env, "args": [password]}]});
    let spec = json!({"replicas": replicas, "template": {"spec": pod}});
    object("api", "helm", second, json!({"spec": spec}))
}

fn started_with(objects: &[(Kind, Value)]) -> History {
    let mut history = History::new([7; 32], ["shop".into()].into());
    for (kind, object) in objects {
        history.put(*kind, object);
    }
    let listed = objects.iter().filter_map(|(_, it)| key_of(it)).collect();
    for kind in History::KINDS {
        history.finish_list(kind, None, &listed);
    }
    history.set_time(START.plus_ms(600_000));
    history
}

fn lines(history: &History, namespace: &str) -> Vec<String> {
    let changes = history.changes_in(namespace).iter();
    changes.map(ToString::to_string).collect()
}

fn saved(history: &History) -> String {
    let mut bytes = Vec::new();
    history.save(&mut bytes).unwrap();
    String::from_utf8(bytes).unwrap()
}

#[test]
fn records_edits_deletions_and_creations_but_not_the_first_list() {
    let mut history = started_with(&[(Kind::Service, service("helm", 0, 8080))]);
    history.put(Kind::Service, &service("kubectl-edit", 5, 8081));
    let mut replacement = service("helm", 9, 8080);
    replacement["metadata"]["uid"] = json!("new");
    history.put(Kind::Service, &replacement);
    let expected = [
        "kubectl-edit changed Service api: targetPort 8080 → 8081",
        "someone deleted Service api",
        "helm created Service api",
    ];
    assert_eq!(lines(&history, "shop"), expected);
    let changes = history.changes_in("shop");
    assert_eq!(changes[0].at, START.plus_ms(5000));
    assert_eq!(changes[1].at, START.plus_ms(600_000));
    assert_eq!(history.state_of(&changes[0].object), None);
    assert!(history.state_of(&changes[2].object).is_some());
}

#[test]
fn no_kept_version_outlasts_its_namespace() {
    let namespace = json!({"metadata": {"name": "shop", "uid": "first"}});
    let account = object("default", "helm", 0, json!({}));
    for (kind, sign) in [
        (Kind::Namespace, namespace),
        (Kind::ServiceAccount, account),
    ] {
        let mut history = started_with(&[
            (Kind::Deployment, deployment(0, 2, "a")),
            (kind, sign.clone()),
        ]);
        if kind != Kind::Namespace {
            history.set_access(Kind::Namespace, None, &KindAccess::Refused);
        }
        assert!(history.keep(Kind::Deployment, "shop", "api").is_some());
        history.remove(kind, &key_of(&sign).unwrap());
        assert!(history.kept.by_id.is_empty());
        // A look comes before the workload's own deletion.
        assert!(history.keep(Kind::Deployment, "shop", "api").is_some());
        history.remove(Kind::Deployment, &("shop".to_owned(), "api".to_owned()));
        assert!(history.kept.by_id.is_empty());
    }
}

#[test]
fn ignores_status_defaults_and_routine_writes() {
    let target = json!({"spec": {"scaleTargetRef": {"kind": "Deployment", "name": "api"}}});
    let node = |taint| json!({"metadata": {"name": "n"}, "spec": {"taints": [{"key": taint}]}});
    let mut history = started_with(&[
        (Kind::Deployment, deployment(0, 2, "a")),
        (
            Kind::HorizontalPodAutoscaler,
            object("api", "helm", 0, target),
        ),
        (Kind::Node, node("node.kubernetes.io/not-ready")),
    ]);
    let mut routine = deployment(0, 2, "a");
    routine["status"] = json!({"replicas": 1});
    routine["spec"]["newDefault"] = json!(true);
    routine["metadata"]["annotations"] = json!({"picket.dev/fencing-token": "4"});
    history.put(Kind::Deployment, &routine);
    for (manager, replicas) in [("kube-controller-manager", 5), ("kubectl", 0)] {
        let fields = json!({"f:spec": {"f:replicas": {}}});
        let entry = json!({"manager": manager, "subresource": "scale", "fieldsV1": fields});
        routine["metadata"]["managedFields"] = json!([entry]);
        routine["spec"]["replicas"] = json!(replicas);
        history.put(Kind::Deployment, &routine);
    }
    assert_eq!(
        lines(&history, "shop"),
        ["kubectl changed Deployment api: replicas 5 → 0"]
    );
    history.put(Kind::Node, &node("node.kubernetes.io/unreachable"));
    assert!(history.changes_in("").is_empty());
    history.put(Kind::Node, &node("dedicated"));
    assert_eq!(
        history.changes_in("")[0].fields[0].path.to_string(),
        "spec.taints[key=dedicated]"
    );
}

#[test]
fn confidential_values_are_hashed_or_never_kept() {
    let map = |namespace: &str, second, word: &str| {
        let data = json!({"mode": format!("{namespace}-{second}"), "DB_PASSWORD": word, "app.yaml": format!("a: 1\npassword: {word}\n")});
        let mut map = settings(second, data);
        map["metadata"]["namespace"] = json!(namespace);
        map
    };
    let mut history = started_with(&[
        (Kind::Deployment, deployment(0, 1, "hunter1")),
        (Kind::ConfigMap, map("shop", 0, "hunter1")),
        (Kind::ConfigMap, map("closed", 0, "hunter1")),
    ]);
    let mut edited = deployment(1, 1, "hunter2");
    edited["metadata"]["annotations"] = json!({
        "kubectl.kubernetes.io/last-applied-configuration": "hunter2",
        "example.com/copy": edited["spec"].to_string(),
    });
    history.put(Kind::Deployment, &edited);
    history.put(Kind::ConfigMap, &map("shop", 2, "hunter2"));
    history.put(Kind::ConfigMap, &map("closed", 2, "hunter2"));
    let fields = history.changes_in("shop").iter().flat_map(|it| &it.fields);
    let is_exact = |it: &FieldChange| matches!(it.before, FieldValue::Json(_));
    let fields: Vec<_> = fields
        .map(|it| format!("{} {}", it.path, is_exact(it)))
        .collect();
    let expected = [
        "metadata.annotations.example.com/copy false",
        "spec.template.spec.containers[name=api].args false",
        "spec.template.spec.containers[name=api].env[name=DB].value false",
        "data.DB_PASSWORD false",
        "data.app.yaml false",
        "data.mode true",
    ];
    assert_eq!(fields, expected);
    assert_eq!(
        lines(&history, "closed"),
        ["helm changed ConfigMap settings"]
    );
    let all = saved(&history);
    assert!(!all.contains("hunter") && !all.contains("closed-"), "{all}");
}

#[test]
fn generated_values_of_a_config_map_are_hashed_also_in_an_older_history() {
    let map = |second, seed: &str| settings(second, json!({"seed": seed, "note": "plain-note"}));
    let mut history = started_with(&[(Kind::ConfigMap, map(0, "plain-old"))]);
    history.put(Kind::ConfigMap, &map(1, "plain-new"));
    let (old, new) = ("9f86d081884c7d659a2f", "q7Zk2LxV9wRb4TnY");
    let older = saved(&history)
        .replace("plain-old", old)
        .replace("plain-new", new);
    let mut history = History::restore(older.as_bytes(), ["shop".into()].into()).unwrap();
    history.put(Kind::ConfigMap, &map(1, new));
    assert_eq!(history.changes_in("shop").len(), 1);
    history.put(Kind::ConfigMap, &map(2, old));
    assert_eq!(history.changes_in("shop").len(), 2);
    let all = saved(&history);
    assert!(
        !all.contains(old) && !all.contains(new) && all.contains("plain-note"),
        "{all}"
    );
}

#[test]
fn restored_history_finds_what_changed_meanwhile() {
    let role = object("reader", "helm", 0, json!({"rules": []}));
    let mut history = started_with(&[
        (Kind::Service, service("helm", 0, 1)),
        (Kind::Deployment, deployment(0, 1, "a")),
        (Kind::ConfigMap, settings(0, json!({"mode": "fast"}))),
        (Kind::Role, role),
    ]);
    history.put(Kind::Service, &service("one", 1, 2));
    let text = saved(&history);
    assert!(History::restore(&text.as_bytes()[..text.len() - 5], [].into()).is_err());
    let mut history = History::restore(text.as_bytes(), [].into()).unwrap();
    assert!(!history.covers(Kind::Role, "shop") && !saved(&history).contains("fast"));
    history.set_time(START.plus_ms(900_000));
    history.put(Kind::Deployment, &deployment(0, 1, "a"));
    history.put(Kind::Service, &service("two", 700, 3));
    history.finish_list(Kind::Role, None, &BTreeSet::new());
    let expected = [
        "one changed Service api: targetPort 1 → 2",
        "someone deleted Role reader",
        "two changed Service api: targetPort 2 → 3",
    ];
    assert_eq!(lines(&history, "shop"), expected);
    assert!(history.covers(Kind::Role, "shop"));
    history.set_access(Kind::Role, None, &KindAccess::Refused);
    assert!(!history.covers(Kind::Role, "shop"));
}

#[test]
fn noise_does_not_displace_other_changes() {
    let map = |second: i64| settings(second, json!({"n": second.to_string()}));
    let mut history = started_with(&[(Kind::ConfigMap, map(0))]);
    history.put(Kind::ConfigMap, &map(1));
    for port in 2..100 {
        history.put(Kind::Service, &service("loop", port.into(), port));
    }
    assert_eq!(
        history.changes_in("shop").len(),
        log::CHANGES_PER_OBJECT_MAX + 1
    );
    for number in 0..40 {
        let rules = json!({"rules": "x".repeat(log::BYTES_MAX / 32)});
        let mut role = object(&number.to_string(), "ci", 200, rules);
        role["metadata"]["namespace"] = json!("ci");
        history.put(Kind::Role, &role);
    }
    assert!(history.changes_in("ci").len() < 32);
    history.set_time(START.plus_ms(6 * 86_400_000));
    assert_eq!(
        lines(&history, "shop")[0],
        "helm changed ConfigMap settings: data.n 0 → 1"
    );
    history.set_time(START.plus_ms(8 * 86_400_000));
    assert!(history.changes_in("shop").is_empty());
}

/// Fills the history with workloads like those of `picket bench observer`, each with a Service,
/// and changes them until the log is full.
#[test]
#[ignore = "measures the memory of the process, so it must run alone"]
fn memory_at_five_thousand_workloads() {
    let resident_mb = || {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let (_, rest) = status.split_once("VmRSS:").unwrap();
        let kb = rest.split_whitespace().next().unwrap();
        kb.parse::<u64>().unwrap() / 1000
    };
    let (before, mut history) = (resident_mb(), started_with(&[]));
    for round in 0..3 {
        for number in 0..5000 {
            let name = format!("service-{number}");
            let labels = json!({"app.kubernetes.io/name": name, "app.kubernetes.io/part-of": "shop", "tier": "web"});
            let variable = |n| json!({"name": format!("SERVICE_SETTING_{n}"), "value": "x"});
            let probe = json!({"httpGet": {"path": "/healthz", "port": 8080, "scheme": "HTTP"}, "periodSeconds": 10});
            let container = json!({
                "name": name, "image": format!("registry.example/{name}:{round}"),
                "env": (0..30).map(variable).collect::<Value>(), "readinessProbe": probe, "livenessProbe": probe,
                "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "256Mi"}},
            });
            let template =
                json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
            let workload =
                json!({"replicas": 4, "selector": {"matchLabels": labels}, "template": template});
            let service = json!({"selector": labels, "type": "ClusterIP", "ports": [{"name": "http", "port": 80, "targetPort": 8080}]});
            for (kind, spec) in [(Kind::Deployment, workload), (Kind::Service, service)] {
                let mut object = object(&name, "helm", round, json!({"spec": spec}));
                object["metadata"]["namespace"] = json!(format!("team-{}", number / 50));
                object["metadata"]["labels"] = labels.clone();
                history.put(kind, &object);
            }
        }
    }
    let used = resident_mb() - before;
    println!("the history takes {used} MB");
    // The rest of the observer takes about 380 of its 500 MB (docs/internals/benchmarks.md).
    assert!(used < 120);
}
