//! Tests that `--fail-on` passes only what the scan has checked.

use super::{folder, manifests, scan};
use crate::json::text;
use picket_test_kit::{Run as _, assert_has};
use serde_json::{Value, json};

/// Returns the exit status and the report of SecOps about these objects.
fn gate(objects: &[Value], arguments: &str) -> (i32, Value) {
    let folder = folder();
    folder.write("a.json", json!(objects).to_string());
    let outcome = scan(&folder, &format!("a.json --json {arguments}")).run();
    (outcome.code.unwrap(), outcome.json())
}

fn findings<'a>(report: &'a Value, check: &str) -> Vec<&'a Value> {
    let all = report["findings"].as_array().unwrap().iter();
    all.filter(|finding| finding["check"] == check).collect()
}

fn object(version: &str, kind: &str, spec: &Value) -> Value {
    json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": "lab", "name": "a"}, "spec": spec})
}

fn with_privileged(privileged: Value) -> Value {
    let [mut workload, _] = manifests();
    workload["spec"]["template"]["spec"]["containers"][0]["securityContext"]["privileged"] =
        privileged;
    workload
}

fn namespace() -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "lab"}})
}

pub(super) fn excepted_for(days: i64) -> Value {
    let expiry = picket_adapters::clock::wall_clock().plus_ms(days * 86_400_000);
    let [mut workload, _] = manifests();
    workload["metadata"]["annotations"] = json!({"picket.dev/skip-checks": "C-0057",
        "picket.dev/skip-reason": "a driver", "picket.dev/skip-expiry": expiry.to_rfc3339()});
    workload
}

#[test]
fn a_manifest_cannot_claim_to_be_a_system_component() {
    for namespace in ["kube-system", "gmp-system"] {
        let [mut workload, _] = manifests();
        workload["kind"] = json!("DaemonSet");
        workload["metadata"]["namespace"] = json!(namespace);
        for arguments in ["--fail-on high", "--fail-on high --standard baseline"] {
            assert_eq!(gate(&[workload.clone()], arguments).0, 1, "{arguments}");
        }
    }
}

#[test]
fn an_exception_lasts_a_year_at_most() {
    assert_eq!(gate(&[excepted_for(365)], "--fail-on high").0, 0);
    let (status, report) = gate(&[excepted_for(400)], "--fail-on high");
    assert_eq!(status, 1);
    assert!(report.to_string().contains("a year"), "{report}");
}

#[test]
fn a_standard_knows_no_exceptions() {
    let arguments = "--standard baseline --fail-on low";
    assert_eq!(gate(&[excepted_for(30)], arguments).0, 1);
}

#[test]
fn without_a_kev_list_the_scanner_s_severity_counts() {
    let mut scanned = object(
        "aquasecurity.github.io/v1alpha1",
        "VulnerabilityReport",
        &json!({}),
    );
    scanned["report"] = json!({"artifact": {"repository": "app", "tag": "2"},
        "vulnerabilities": [{"vulnerabilityID": "CVE-2021-44228", "severity": "CRITICAL"}]});
    let (status, report) = gate(
        &[with_privileged(json!(false)), scanned],
        "--fail-on critical",
    );
    assert_eq!(status, 1);
    let summary = &findings(&report, "vulnerable-image")[0]["summary"];
    assert!(summary.as_str().unwrap().contains("KEV"), "{summary}");
}

#[test]
fn a_route_is_an_entrance() {
    let gateway = "gateway.networking.k8s.io/v1";
    let backends = json!([{"name": "web", "port": 80}]);
    let under =
        |parent: Value| json!({"parentRefs": [parent], "rules": [{"backendRefs": backends}]});
    let through = |gateways: Value| json!({"gateways": gateways, "http": [{"route": [{"destination": {"host": "web.lab.svc.cluster.local"}}]}]});
    let public = json!({"name": "public"});
    let of_mesh = json!({"kind": "Service", "name": "web"});
    let services = json!({"routes": [{"services": backends}]});
    let (openshift, istio) = ("route.openshift.io/v1", "networking.istio.io/v1");
    let traefik = "traefik.io/v1alpha1";
    for (version, kind, spec, is_entrance) in [
        (gateway, "HTTPRoute", under(public.clone()), true),
        (gateway, "GRPCRoute", under(public), true),
        (gateway, "HTTPRoute", under(of_mesh), false),
        (openshift, "Route", json!({"to": {"name": "web"}}), true),
        (traefik, "IngressRoute", services.clone(), true),
        ("projectcontour.io/v1", "HTTPProxy", services, true),
        (istio, "VirtualService", through(json!(["public"])), true),
        (istio, "VirtualService", through(json!(["mesh"])), false),
    ] {
        let [workload, service] = manifests();
        let (_, report) = gate(&[workload, service, object(version, kind, &spec)], "--all");
        let paths = findings(&report, "attack-path");
        let path = json!(format!("internet → {kind} a → web → controls its node"));
        assert_eq!(
            paths.first().map(|path| &path["summary"]),
            is_entrance.then_some(&path),
            "{spec}"
        );
    }
}

#[test]
fn a_binding_to_an_absent_role_is_not_checked() {
    let binding = |role: &str| {
        [
            json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "a"},
            "roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": "ana"}]}),
        ]
    };
    let (status, report) = gate(&binding("operator"), "--fail-on high");
    assert_eq!(status, 1);
    let why = report["skipped"][0]["why"].as_str().unwrap();
    assert!(why.contains("ClusterRole operator"), "{why}");
    for (role, arguments) in [
        ("view", "--fail-on high"),
        ("operator", "--fail-on high --allow-unchecked"),
        ("operator", "--fail-on high --agent sre"),
        ("operator", "--fail-on high --standard baseline"),
    ] {
        assert_eq!(gate(&binding(role), arguments).0, 0, "{role} {arguments}");
    }
}

#[test]
fn a_variable_is_not_checked_by_its_default() {
    let [_, mut service] = manifests();
    service["spec"]["type"] = json!("${TYPE:=ClusterIP}");
    for (object, field) in [
        (with_privileged(json!("${P:=false}")), "privileged"),
        (service, "spec.type"),
    ] {
        let (status, report) = gate(&[object], "--fail-on high");
        assert_eq!(status, 1, "{field}");
        assert_has(text(&report["skipped"][0]["why"]), &[field]);
    }
}

#[test]
fn a_policy_that_allows_everything_is_no_policy() {
    let policy = |name: &str, incoming: Value, outgoing: Value| {
        let spec = json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"], "ingress": incoming, "egress": outgoing});
        let mut policy = object("networking.k8s.io/v1", "NetworkPolicy", &spec);
        policy["metadata"]["name"] = json!(name);
        policy
    };
    let allow = policy("allow", json!([{}]), json!([{}]));
    let deny = policy("deny", json!([]), json!([]));
    let any_namespace = json!([{"from": [{"namespaceSelector": {}}]}]);
    let everywhere = json!([{"ipBlock": {"cidr": "0.0.0.0/0"}}]);
    let https = json!([{"ports": [{"port": 443}]}]);
    let cilium = json!({"endpointSelector": {}, "ingress": [{"fromEntities": ["all"]}], "egress": [{"toEntities": ["all"]}]});
    let cilium = object("cilium.io/v2", "CiliumNetworkPolicy", &cilium);
    let wide = policy("a", any_namespace, json!([{"to": everywhere}]));
    for (policies, severity) in [
        (vec![allow.clone()], Some("medium")),
        (vec![allow, deny.clone()], Some("medium")),
        (vec![wide], Some("medium")),
        (vec![cilium], Some("medium")),
        (vec![policy("a", https.clone(), json!([{}]))], Some("low")),
        (vec![policy("a", https.clone(), https), deny], None),
    ] {
        let objects = [vec![namespace(), with_privileged(json!(false))], policies].concat();
        let (_, report) = gate(&objects, "--agent secops");
        let open = findings(&report, "unrestricted-traffic");
        let found = open
            .first()
            .and_then(|finding| finding["severity"].as_str());
        assert_eq!(found, severity, "{:?}", &objects[2..]);
        let is_open = !findings(&report, "open-namespace").is_empty();
        assert_eq!(is_open, severity == Some("medium"), "{:?}", &objects[2..]);
    }
}

#[test]
fn a_calico_policy_in_the_input_is_named_and_passes_no_gate() {
    let calico = |kind| object("projectcalico.org/v3", kind, &json!({"selector": "all()"}));
    let mut elsewhere = calico("NetworkPolicy");
    elsewhere["metadata"]["namespace"] = json!("other");
    for (policy, applies) in [
        (calico("NetworkPolicy"), true),
        (calico("GlobalNetworkPolicy"), true),
        (elsewhere, false),
    ] {
        let objects = [namespace(), with_privileged(json!(false)), policy];
        let (status, report) = gate(&objects, "--agent secops --fail-on medium");
        let counts = [
            "unread-network-policy",
            "unrestricted-traffic",
            "open-namespace",
        ]
        .map(|check| findings(&report, check).len());
        assert_eq!(
            (status, counts),
            (1, if applies { [2, 0, 0] } else { [0, 1, 1] })
        );
    }
}
