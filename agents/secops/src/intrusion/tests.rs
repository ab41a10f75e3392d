use super::*;
use crate::Exploits;
use picket_agent_runtime::Supplied;
use picket_core::finding::Finding;
use picket_core::time::Timestamp;
use picket_inventory::ClusterObjects;
use serde_json::{Value, json};

const KEV: &str = r#"{"vulnerabilities": [{"cveID": "CVE-2021-44228"}]}"#;
const EPSS: &str = "#model_version:v2025\ncve,epss,percentile\nCVE-2,0.42,0.97\nCVE-3,0.001,0.2\n";

fn object(kind: &str, namespace: &str, name: &str, mut fields: Value) -> Value {
    fields["kind"] = kind.into();
    fields["metadata"] = json!({"namespace": namespace, "name": name});
    fields
}

fn deployment(namespace: &str, name: &str, is_privileged: bool) -> Value {
    let container = json!({"name": "app", "image": format!("{name}:1"), "securityContext": {"privileged": is_privileged},
        "ports": [{"name": "http", "containerPort": 8080}]});
    let pod = json!({"metadata": {"labels": {"app": name}}, "spec": {"serviceAccountName": name, "containers": [container]}});
    object(
        "Deployment",
        namespace,
        name,
        json!({"spec": {"template": pod}}),
    )
}

fn service(namespace: &str, name: &str, kind: &str) -> Value {
    let spec = json!({"type": kind, "selector": {"app": name}, "ports": [{"port": 80, "targetPort": "http"}]});
    object("Service", namespace, name, json!({"spec": spec}))
}

fn ingress(namespace: &str, service: &str) -> Value {
    let rule = json!({"http": {"paths": [{"backend": {"service": {"name": service}}}]}});
    object(
        "Ingress",
        namespace,
        namespace,
        json!({"spec": {"rules": [rule]}}),
    )
}

fn role(name: &str, resource: &str, verb: &str) -> Value {
    let rule = json!({"apiGroups": [""], "resources": [resource], "verbs": [verb]});
    object("ClusterRole", "", name, json!({"rules": [rule]}))
}

/// Binds a role in the namespace `place`, or everywhere if that is empty.
fn binding(place: &str, role: &str, namespace: &str, account: &str) -> Value {
    let kind = if place.is_empty() {
        "ClusterRoleBinding"
    } else {
        "RoleBinding"
    };
    let subject = json!({"kind": "ServiceAccount", "namespace": namespace, "name": account});
    object(
        kind,
        place,
        account,
        json!({"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [subject]}),
    )
}

fn report(image: &str, id: &str) -> Value {
    let found = json!({"vulnerabilityID": id, "severity": "CRITICAL", "resource": "lib"});
    let artifact = json!({"repository": image, "tag": "1"});
    object(
        "VulnerabilityReport",
        "shop",
        image,
        json!({"report": {"artifact": artifact, "vulnerabilities": [found]}}),
    )
}

fn policy(namespace: &str, spec: Value) -> Value {
    object("NetworkPolicy", namespace, "policy", json!({"spec": spec}))
}

/// Runs these checks as a scan does, and sorts the findings.
fn scan(checks: &[Check], manifests: &[Value]) -> Vec<Finding> {
    let mut exploits = Exploits::default();
    exploits.read_kev(KEV).unwrap();
    exploits.read_epss(EPSS).unwrap();
    let (objects, mut supplied) = (ClusterObjects::of_manifests(manifests), Supplied::default());
    supplied.insert(exploits);
    let mut inputs = CheckInputs::new(None, &objects, Timestamp::default());
    inputs.supplied = &supplied;
    let profile = crate::profile();
    let results = checks
        .iter()
        .map(|check| check.evaluate(profile.kind, &inputs));
    let mut findings: Vec<_> = results.flat_map(Result::unwrap).collect();
    let weights = (profile.weigh)(&inputs);
    findings
        .iter_mut()
        .for_each(|finding| finding.weigh(&weights));
    findings.sort_by_key(Finding::order);
    findings
}

fn path_texts(manifests: &[Value]) -> Vec<String> {
    let paths = scan(&[ATTACK_PATH, EXPLOITABLE_PATH], manifests);
    paths.into_iter().map(|path| path.summary).collect()
}

/// Workloads that each have some links of a path, but never all.
fn background() -> Vec<Value> {
    let mut all = vec![role("background", "secrets", "list")];
    for number in 0..200 {
        let (namespace, name) = (format!("team-{}", number % 20), format!("app-{number}"));
        all.push(deployment(&namespace, &name, number % 4 == 0));
        match number % 4 {
            1 => all.extend([
                service(&namespace, &name, "LoadBalancer"),
                report(&name, "CVE-3"),
            ]),
            2 => all.push(report(&name, "CVE-2021-44228")),
            3 => all.push(binding("", "background", &namespace, &name)),
            _ => {}
        }
    }
    all
}

#[test]
fn five_planted_paths_lead_a_thousand_findings_and_each_needs_all_its_links() {
    let planted = [
        (
            "internet → Ingress shop → api (CVE-2021-44228, in KEV) → ledger → may read all Secrets of payments",
            "ledger",
            vec![
                ingress("shop", "api"),
                service("shop", "api", "ClusterIP"),
                report("api", "CVE-2021-44228"),
                service("payments", "ledger", "ClusterIP"),
                role("reader", "secrets", "get"),
                binding("payments", "reader", "payments", "ledger"),
                deployment("shop", "api", false),
                deployment("payments", "ledger", false),
            ],
        ),
        (
            "internet → LoadBalancer vpn → vpn → controls its node",
            "vpn",
            vec![
                service("edge", "vpn", "LoadBalancer"),
                deployment("edge", "vpn", true),
            ],
        ),
        (
            "internet → Ingress ci → runner → may do anything in the cluster",
            "runner",
            vec![
                ingress("ci", "runner"),
                service("ci", "runner", "ClusterIP"),
                binding("", "cluster-admin", "ci", "runner"),
                deployment("ci", "runner", false),
            ],
        ),
        (
            "private network → NodePort console → console → may run commands in pods in the cluster",
            "console",
            vec![
                service("ops", "console", "NodePort"),
                role("shell", "pods/exec", "create"),
                binding("", "shell", "ops", "console"),
                deployment("ops", "console", false),
            ],
        ),
        (
            "internet → LoadBalancer notebook → notebook → may create pods in data",
            "notebook",
            vec![
                service("data", "notebook", "LoadBalancer"),
                role("spawner", "pods", "create"),
                binding("data", "spawner", "data", "notebook"),
                deployment("data", "notebook", false),
            ],
        ),
    ];
    // The exploitable workload may call only one other, or it would be a second way to the rest.
    let peer =
        json!({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "payments"}}});
    let mut all = background();
    all.push(policy(
        "shop",
        json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": [{"to": [peer]}]}),
    ));
    all.extend(planted.iter().flat_map(|(.., links)| links.clone()));
    let findings = scan(crate::profile().checks, &all);
    assert!(findings.len() >= 1000, "{}", findings.len());
    let top: Vec<_> = findings[..10]
        .iter()
        .map(|one| one.summary.as_str())
        .collect();
    for (text, last, links) in &planted {
        assert!(top.contains(text), "{text} is not in {top:#?}");
        for link in links {
            let mut rest = Vec::from_iter(all.iter().filter(|one| *one != link).cloned());
            if link["kind"] == "Deployment" && *last == "vpn" {
                rest.push(deployment("edge", "vpn", false));
            }
            let left = path_texts(&rest);
            let is_left = |text: &str| left.iter().any(|one| one == text);
            assert!(
                !left.iter().any(|one| one.contains(last)),
                "without {link}: {left:#?}"
            );
            assert_eq!(planted.iter().filter(|(text, ..)| is_left(text)).count(), 4);
        }
    }
}

#[test]
fn a_path_ranks_by_what_is_known_about_the_way_in() {
    let path_with = |id: Option<&str>| {
        let mut all = vec![
            ingress("shop", "api"),
            service("shop", "api", "ClusterIP"),
            deployment("shop", "api", false),
            role("reader", "secrets", "get"),
            binding("payments", "reader", "shop", "api"),
        ];
        all.extend(id.map(|id| report("api", id)));
        let [path] = &scan(&[ATTACK_PATH, EXPLOITABLE_PATH], &all)[..] else {
            panic!("not one path with {id:?}")
        };
        path.clone()
    };
    let paths = [Some("CVE-2021-44228"), Some("CVE-2"), Some("CVE-3"), None].map(path_with);
    assert_eq!(
        paths.each_ref().map(|path| path.chain[2].as_str()),
        [
            "api (CVE-2021-44228, in KEV)",
            "api (CVE-2, EPSS 42%)",
            "api (CVE-3, critical)",
            "api"
        ]
    );
    assert!(paths.is_sorted_by(|a, b| a.rank > b.rank));
    assert!(paths[3].evidence[0].contains("unknown"));
}

#[test]
fn network_policies_and_a_missing_token_break_a_path() {
    let base = [
        service("shop", "api", "LoadBalancer"),
        deployment("shop", "api", false),
        report("api", "CVE-2"),
        service("payments", "ledger", "ClusterIP"),
        deployment("payments", "ledger", false),
        binding("", "cluster-admin", "payments", "ledger"),
    ];
    let paths_with = |added: Value| path_texts(&[&base[..], &[added]].concat()).len();
    let admit = |namespace, rule: Value| {
        paths_with(policy(
            namespace,
            json!({"podSelector": {}, "ingress": [rule]}),
        ))
    };
    let api = json!({"matchLabels": {"app": "api"}});
    for (rule, path_count) in [
        (json!({}), 2),
        (json!({"from": [{"podSelector": api}]}), 1),
        (
            json!({"from": [{"podSelector": api, "namespaceSelector": {}}]}),
            2,
        ),
        (json!({"ports": [{"port": 80}]}), 1),
        (json!({"ports": [{"port": 8000, "endPort": 9000}]}), 2),
    ] {
        assert_eq!(admit("payments", rule.clone()), path_count, "{rule}");
    }
    assert_eq!(
        admit("shop", json!({"from": [{"namespaceSelector": {}}]})),
        0
    );
    let anyone = json!({"from": [{"ipBlock": {"cidr": "0.0.0.0/0"}}], "ports": [{"port": "http"}]});
    assert_eq!(admit("shop", anyone), 2);
    let no_egress = json!({"podSelector": {}, "policyTypes": ["Egress"]});
    assert_eq!(paths_with(policy("shop", no_egress)), 1);
    let other_pods = json!({"podSelector": {"matchLabels": {"app": "other"}}});
    assert_eq!(paths_with(policy("shop", other_pods)), 2);
    let no_token = json!({"automountServiceAccountToken": false});
    let account = object("ServiceAccount", "payments", "ledger", no_token);
    assert_eq!(paths_with(account), 1);
}

#[test]
fn the_same_finding_matters_more_on_an_exposed_workload() {
    let mut all =
        Vec::from(["hidden", "internal", "public"].map(|name| deployment("shop", name, false)));
    let mut internal = service("shop", "internal", "LoadBalancer");
    internal["metadata"]["annotations"] =
        json!({"networking.gke.io/load-balancer-type": "Internal"});
    all.extend([
        internal,
        service("shop", "public", "LoadBalancer"),
        report("other", "CVE-3"),
    ]);
    let findings = scan(&[crate::reported::UNSCANNED_IMAGE], &all);
    let names: Vec<_> = findings
        .iter()
        .filter_map(|one| one.subject.rsplit('/').next())
        .collect();
    assert_eq!(names, ["public", "internal", "hidden"]);
}

#[test]
fn a_path_is_news_only_soon_after_a_rollout() {
    let is_news = |created: &str| {
        let mut pod = object("Pod", "edge", "vpn-0", json!({}));
        pod["metadata"]["creationTimestamp"] = created.into();
        pod["metadata"]["ownerReferences"] =
            json!([{"kind": "StatefulSet", "name": "vpn", "controller": true}]);
        let mut workload = deployment("edge", "vpn", true);
        workload["kind"] = "StatefulSet".into();
        ATTACK_PATH.find_in(&[pod, workload, service("edge", "vpn", "LoadBalancer")])[0].is_news
    };
    assert!(is_news("1969-12-31T23:00:00Z") && !is_news("1969-12-31T21:00:00Z"));
}
