//! Tests the verdicts on Kubescape's controls, with all of the agent's checks.

use picket_agent_runtime::{Check, CheckInputs, Found};
use picket_core::finding::FindingSeverity;
use picket_core::ids::AgentKind;
use picket_core::time::Timestamp;
use picket_inventory::ClusterObjects;
use picket_inventory::fields::array_at;
use picket_manifests::Manifests;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn failed_controls(objects: &ClusterObjects) -> BTreeSet<String> {
    let inputs = CheckInputs::new(None, objects, Timestamp::default());
    let checks = crate::profile()
        .checks
        .iter()
        .filter(|check| !check.controls.is_empty());
    let findings = checks.flat_map(|check| check.evaluate(AgentKind::SecOps, &inputs).unwrap());
    findings.flat_map(|finding| finding.controls).collect()
}

fn claimed_controls() -> BTreeSet<&'static str> {
    let checks = crate::profile().checks.iter();
    checks
        .flat_map(|check| check.controls)
        .copied()
        .filter(|id| id.starts_with("C-"))
        .collect()
}

fn data_file(name: &str) -> PathBuf {
    let data = std::env::var_os("PICKET_DATA").expect("PICKET_DATA is set");
    Path::new(&data).join("secops").join(name)
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn verdicts_agree_with_the_cases_of_kubescape() {
    let folder = tempfile::tempdir().unwrap();
    let mut tar = std::process::Command::new("tar");
    tar.arg("-xf")
        .arg(data_file("kubescape-dev.tar.xz"))
        .arg("-C")
        .arg(folder.path());
    assert!(tar.status().unwrap().success());
    let claimed = claimed_controls();
    let library = read_json(&data_file("kubescape-controls.json"));
    let (mut compared, mut wrong) = (Vec::new(), Vec::new());
    for control in array_at(&library, "/controls") {
        let id = control["controlID"].as_str().unwrap();
        let rules = array_at(control, "/rulesNames")
            .iter()
            .filter(|_| claimed.contains(id));
        let rules = rules.map(|rule| format!("kubescape/rules/{}/test", rule.as_str().unwrap()));
        for case in rules.flat_map(|rule| entries(&folder.path().join(rule))) {
            let mut manifests = Manifests::in_namespaces(&[]);
            for input in entries(&case)
                .filter(|path| !path.ends_with("expected.json") && !path.ends_with("data.json"))
            {
                manifests.read_path(&input).unwrap();
            }
            assert!(
                manifests.object_count > 0,
                "{case:?}: {:?}",
                manifests.skipped
            );
            let fails = !array_at(&read_json(&case.join("expected.json")), "").is_empty();
            if failed_controls(&manifests.objects).contains(id) != fails {
                wrong.push(format!(
                    "{id} must {} {case:?} {:?}",
                    if fails { "fail" } else { "pass" },
                    manifests.skipped
                ));
            }
            compared.push(id);
        }
    }
    let controls = BTreeSet::from_iter(&compared).len();
    println!(
        "{} verdicts on {controls} of {} controls",
        compared.len(),
        claimed.len()
    );
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(compared.len() >= 174);
}

#[test]
#[ignore = "needs PICKET_DATA"]
fn manual_lists_every_control_as_checked_or_not() {
    let manual = include_str!("../../../../docs/reference/controls.md");
    let (checked, unchecked) = manual
        .split_once("## Controls that Picket does not check")
        .unwrap();
    let cells = unchecked.lines().filter_map(|line| line.split('|').nth(2));
    let ranges: Vec<_> = (cells.flat_map(|cell| cell.split(',')).map(str::trim))
        .map(|item| item.split_once(" to ").unwrap_or((item, item)))
        .collect();
    let claimed = claimed_controls();
    let library = read_json(&data_file("kubescape-controls.json"));
    for control in array_at(&library, "/controls") {
        let id = control["controlID"].as_str().unwrap();
        let is_unchecked = ranges
            .iter()
            .any(|(first, last)| (*first..=*last).contains(&id));
        assert_eq!(
            (checked.contains(id), !is_unchecked),
            (claimed.contains(id), claimed.contains(id)),
            "{id}"
        );
    }
}

fn object(kind: &str, name: &str, mut fields: Value) -> Value {
    fields["kind"] = kind.into();
    fields["metadata"]["name"] = name.into();
    fields["metadata"]["namespace"] = "shop".into();
    fields
}

fn workload(mut pod: Value, mut container: Value) -> Value {
    container["name"] = "app".into();
    pod["containers"] = json!([container]);
    object(
        "Deployment",
        "api",
        json!({"spec": {"template": {"spec": pod}}}),
    )
}

fn role(group: &str, resource: &str, verb: &str) -> Value {
    let rule = json!({"apiGroups": [group], "resources": [resource], "verbs": [verb]});
    object("ClusterRole", "role", json!({"rules": [rule]}))
}

fn binding(kind: &str, role: &str, (subject_kind, subject): (&str, &str)) -> Value {
    let subjects = json!([{"kind": subject_kind, "name": subject}]);
    object(
        kind,
        "binding",
        json!({"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": subjects}),
    )
}

/// Kubescape's library has no public cases for these controls, or only failing ones.
#[test]
fn controls_fail_and_pass_as_they_are_described() {
    let pod = |spec| vec![workload(spec, json!({}))];
    let container = |fields| vec![workload(json!({}), fields)];
    let context = |fields: Value| container(json!({"securityContext": fields}));
    let bound_to = |group, role| vec![role, binding("RoleBinding", "role", ("Group", group))];

    let account = |mounts: Value| {
        object(
            "ServiceAccount",
            "default",
            json!({"automountServiceAccountToken": mounts}),
        )
    };
    let with = |mut objects: Vec<Value>, other| {
        objects.push(other);
        objects
    };
    let config = |key: &str| {
        vec![object(
            "ConfigMap",
            "app",
            json!({"data": {key: "hunter2"}}),
        )]
    };
    let limit = |name: &str| container(json!({"resources": {"limits": {name: "1"}}}));
    let range = |kind: &str| {
        object(
            "LimitRange",
            "all",
            json!({"spec": {"limits": [{"type": kind, "max": {"cpu": 1}}]}}),
        )
    };
    let seccomp = |kind: &str| pod(json!({"securityContext": {"seccompProfile": {"type": kind}}}));
    let rbac = "rbac.authorization.k8s.io";

    assert_control("C-0012", config("db.password"), config("db.user"));
    let group = |role| bound_to("system:authenticated", role);
    assert_control(
        "C-0265",
        group(role("", "secrets", "get")),
        group(role("", "pods", "get")),
    );
    assert_control("C-0270", limit("memory"), limit("cpu"));
    let within = |kind| with(limit("memory"), range(kind));
    assert_control("C-0270", within("Pod"), within("Container"));
    for control in ["C-0055", "C-0210"] {
        assert_control(control, seccomp("Unconfined"), seccomp("RuntimeDefault"));
    }
    let mounting = |is: bool| pod(json!({"automountServiceAccountToken": is}));
    assert_control("C-0034", pod(json!({})), mounting(false));
    let by_account = with(pod(json!({})), account(false.into()));
    assert_control("C-0034", vec![account(Value::Null)], by_account);
    assert_control(
        "C-0034",
        with(mounting(true), account(false.into())),
        vec![],
    );
    let sharing = |field: &str, is: bool| pod(json!({field: is}));
    assert_control(
        "C-0038",
        sharing("hostPID", true),
        sharing("hostNetwork", true),
    );
    assert_control(
        "C-0038",
        sharing("hostIPC", true),
        sharing("hostIPC", false),
    );

    for (control, failing, passing) in [
        (
            "C-0013",
            json!({"runAsNonRoot": true}),
            json!({"runAsUser": 1, "runAsGroup": 1}),
        ),
        (
            "C-0016",
            json!({}),
            json!({"allowPrivilegeEscalation": false}),
        ),
        ("C-0017", json!({}), json!({"readOnlyRootFilesystem": true})),
        (
            "C-0046",
            json!({"capabilities": {"add": ["SYS_ADMIN"]}}),
            json!({"capabilities": {"add": ["NET_BIND_SERVICE"]}}),
        ),
        (
            "C-0055",
            json!({}),
            json!({"capabilities": {"drop": ["ALL"]}}),
        ),
        (
            "C-0057",
            json!({"privileged": true}),
            json!({"privileged": false}),
        ),
    ] {
        assert_control(control, context(failing), context(passing));
    }

    // Each right is a group, a resource and a verb.
    let bound = |[group, resource, verb]: [&str; 3]| bound_to("staff", role(group, resource, verb));
    for (control, failing, passing) in [
        (
            "C-0002",
            ["", "pods/exec", "create"],
            ["", "pods", "create"],
        ),
        ("C-0002", ["*", "*/exec", "get"], ["apps", "*", "*"]),
        ("C-0015", ["", "secrets", "list"], ["", "secrets", "delete"]),
        ("C-0035", ["*", "*", "*"], ["*", "*", "get"]),
        ("C-0065", ["", "users", "impersonate"], ["", "users", "get"]),
        ("C-0191", [rbac, "roles", "bind"], [rbac, "roles", "get"]),
        (
            "C-0191",
            [rbac, "clusterroles", "escalate"],
            ["", "clusterroles", "escalate"],
        ),
        (
            "C-0282",
            ["", "serviceaccounts/token", "create"],
            ["", "serviceaccounts", "create"],
        ),
    ] {
        assert_control(control, bound(failing), bound(passing));
    }
}

#[track_caller]
fn assert_control(control: &str, failing: Vec<Value>, passing: Vec<Value>) {
    let fails = |objects: &[Value]| {
        failed_controls(&ClusterObjects::of_manifests(objects)).contains(control)
    };
    assert!(fails(&failing), "{control} must fail: {failing:?}");
    assert!(!fails(&passing), "{control} must pass: {passing:?}");
}

fn only(check: Check, objects: &[Value]) -> Found {
    let mut found = check.find_in(objects);
    assert_eq!(found.len(), 1, "{found:?}");
    found.remove(0)
}

#[test]
fn workload_holds_rights_through_groups_and_aggregated_and_built_in_roles() {
    let check = super::powerful_workload::CHECK;
    let api = workload(json!({}), json!({}));
    let edit = binding("RoleBinding", "edit", ("ServiceAccount", "default"));
    let found = only(check, &[api.clone(), edit.clone()]);
    assert_eq!(found.severity, FindingSeverity::Medium);
    assert!(found.evidence[1].contains("read all Secrets of shop"));

    let mut part = role("", "secrets", "get");
    part["metadata"]["labels"] = json!({"part-of": "all"});
    part["rules"][0]["resourceNames"] = json!(["tls"]);
    let selectors = json!({"clusterRoleSelectors": [{"matchLabels": {"part-of": "all"}}]});
    let all = object("ClusterRole", "all", json!({"aggregationRule": selectors}));
    let group = binding(
        "ClusterRoleBinding",
        "all",
        ("Group", "system:serviceaccounts:shop"),
    );
    let found = only(check, &[api, part, all, group]);
    assert!(
        found
            .summary
            .ends_with("may read the Secrets tls of the cluster")
    );

    let with_token = |token: Value| {
        let volumes =
            json!([{"name": "token", "projected": {"sources": [{"serviceAccountToken": token}]}}]);
        let pod = json!({"automountServiceAccountToken": false, "volumes": volumes});
        check
            .find_in(&[workload(pod, json!({})), edit.clone()])
            .len()
    };
    assert_eq!(with_token(json!({})), 1);
    assert_eq!(with_token(json!({"audience": "vault"})), 0);
}

fn findings(check: &str, manifests: &[Value]) -> Vec<picket_core::finding::Finding> {
    let objects = ClusterObjects::of_manifests(manifests);
    let inputs = CheckInputs::new(None, &objects, Timestamp::default());
    let check = crate::profile()
        .checks
        .iter()
        .find(|one| one.name == check)
        .unwrap();
    check.evaluate(AgentKind::SecOps, &inputs).unwrap()
}

#[test]
fn only_original_bindings_are_set_apart() {
    let is_system = |name: &str, (namespace, account): (&str, &str), rule: [&str; 3]| {
        let (mut role, mut binding) = (
            role(rule[0], rule[1], rule[2]),
            binding("ClusterRoleBinding", name, ("ServiceAccount", account)),
        );
        (role["metadata"]["name"], binding["metadata"]["name"]) = (name.into(), name.into());
        binding["subjects"][0]["namespace"] = namespace.into();
        findings("dangerous-binding", &[role, binding])[0].is_system
    };
    for (name, account, rule) in [
        (
            "system:controller:job-controller",
            ("kube-system", "job-controller"),
            ["", "pods", "create"],
        ),
        (
            "ops-tools-actuator",
            ("tools", "ops-actuator"),
            ["apps", "deployments", "patch"],
        ),
    ] {
        assert!(is_system(name, account, rule), "{name}");
        assert!(!is_system(name, account, ["", "secrets", "get"]), "{name}");
        assert!(!is_system(name, (account.0, "other"), rule), "{name}");
        assert!(!is_system(name, ("shop", account.1), rule), "{name}");
    }
    assert!(!is_system(
        "system:backup",
        ("kube-system", "backup"),
        ["*", "*", "*"]
    ));
}

/// Cases 43 and 46.
#[test]
fn a_right_is_one_finding_that_names_the_worst_and_takes_nothing_away() {
    let mut role = role("", "pods", "create");
    let named = json!({"apiGroups": [""], "resources": ["secrets"], "resourceNames": ["ca"], "verbs": ["get"]});
    role["rules"].as_array_mut().unwrap().push(named);
    let mut binding = binding("ClusterRoleBinding", "role", ("ServiceAccount", "default"));
    binding["subjects"][0]["namespace"] = "shop".into();
    let all = [role, binding, workload(json!({}), json!({}))];
    let [binding, workload, token] = ["dangerous-binding", "powerful-workload", "mounted-token"]
        .map(|check| findings(check, &all).remove(0));
    assert_eq!(binding.part_of.as_ref(), Some(&workload.subject));
    assert!(workload.summary.ends_with("may create pods in the cluster"));
    assert_eq!(
        [binding.patch, workload.patch, token.patch],
        [None, None, None]
    );
    assert!(findings("dangerous-binding", &all[..2])[0].needs_attention());
    assert!(findings("mounted-token", &all[2..])[0].patch.is_some());
}

#[test]
fn no_patch_takes_what_the_manifest_shows_to_be_needed() {
    let data = json!({"volumes": [{"name": "data", "hostPath": {"path": "/srv"}}]});
    let privileged = json!({"privileged": true});
    for (check, pod, container) in [
        ("host-path-volume", data.clone(), json!({})),
        (
            "privileged-container",
            json!({}),
            json!({"securityContext": privileged, "volumeMounts": [{"mountPropagation": "Bidirectional"}]}),
        ),
        (
            "privilege-escalation",
            json!({}),
            json!({"securityContext": privileged}),
        ),
        (
            "root-allowed",
            json!({"securityContext": {"runAsUser": 0}}),
            json!({}),
        ),
        (
            "root-group",
            data,
            json!({"volumeMounts": [{"name": "data"}]}),
        ),
        (
            "kept-capabilities",
            json!({}),
            json!({"ports": [{"containerPort": 80}]}),
        ),
        (
            "host-port",
            json!({"hostNetwork": true}),
            json!({"ports": [{"hostPort": 53}]}),
        ),
        (
            "literal-credential",
            json!({}),
            json!({"env": [{"name": "DB_PASSWORD", "value": "hunter2"}]}),
        ),
        (
            "literal-credential",
            json!({}),
            json!({"args": ["--password", "hunter2"]}),
        ),
    ] {
        let found = findings(check, &[workload(pod, container)]).remove(0);
        assert!(
            found.patch.is_none() && found.fix.is_some() && !found.paths.is_empty(),
            "{found:?}"
        );
        assert!(!format!("{found:?}").contains("hunter2"));
    }
}

#[test]
fn finds_images_without_a_fixed_tag_and_rights_over_traffic() {
    for (image, count) in [
        ("app", 1),
        ("host:5000/app", 1),
        ("app:latest", 1),
        ("app:1", 0),
        ("app:latest@sha256:0", 0),
    ] {
        let found = findings(
            "unpinned-image",
            &[workload(json!({}), json!({"image": image}))],
        );
        assert_eq!(found.len(), count, "{image}");
    }
    let bound = [
        role("networking.k8s.io", "ingresses", "update"),
        binding("ClusterRoleBinding", "role", ("User", "ana")),
    ];
    assert_eq!(
        findings("dangerous-binding", &bound)[0].severity,
        FindingSeverity::Medium
    );
}
