//! What values, Argo CD, Flux, KEDA and operators make of a manifest.

use super::{checks, folder, manifests, records, scan, scan_json, write};
use serde_json::{Value, json};
use std::path::Path;

const PRODUCTION: &str = "environments/production/values.yaml";

/// Returns a folder with case 57 in `repo`. Its workload has the name of the release.
fn repository() -> tempfile::TempDir {
    let case = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/cases/57-values-in-a-folder-of-their-own");
    let folder = folder();
    for file in picket_manifests::list_files(&case).unwrap() {
        let name = file.strip_prefix(&case).unwrap().to_str().unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        let text = text.replace("  name: web", "  name: {{ .Release.Name }}");
        write(folder.path(), &[(name, text.as_str())]);
    }
    let remote = "[remote \"origin\"]\nurl = git@git.example:shop/deploy.git";
    write(folder.path(), &[("repo/.git/config", remote)]);
    folder
}

/// Case 57.
#[test]
#[ignore = "needs helm"]
fn values_are_used_or_listed() {
    let folder = repository();
    let safe = "securityContext: {privileged: false}";
    write(folder.path(), &[("repo/charts/web/safe.yaml", safe)]);
    for (arguments, expected, message) in [
        ("repo", 1, "production/values.yaml: it looks like"),
        ("repo/charts", 1, "safe.yaml: it looks like"),
        ("repo --values FILE", 1, "is met by 1 finding"),
        (
            "repo --values FILE --values repo/charts/web/safe.yaml",
            0,
            "",
        ),
        ("repo/charts --values values.yaml", 0, "safe.yaml"),
        ("repo --values none.yaml", 1, "none.yaml: cannot be read"),
        ("- --values FILE", 1, "--values needs a chart"),
    ] {
        let arguments = arguments.replace("FILE", &format!("repo/{PRODUCTION}"));
        let (status, _, errors) = scan(folder.path(), &format!("{arguments} --fail-on high"));
        assert!(
            status == expected && errors.contains(message),
            "{arguments}: {status} {errors}"
        );
    }
}

#[test]
fn values_without_a_chart_neither_fail_nor_pass_a_gate() {
    let folder = folder();
    write(folder.path(), &[("values.yaml", "image: app:2")]);
    for (path, expected) in [(".", 0), ("values.yaml", 1)] {
        let (status, _, errors) = scan(folder.path(), &format!("{path} --fail-on critical"));
        assert!(
            status == expected && errors.contains("values.yaml: it looks like"),
            "{path}: {status} {errors}"
        );
    }
}

#[test]
#[ignore = "needs helm"]
fn a_local_chart_is_scanned_as_its_owner_installs_it() {
    let (folder, url) = (repository(), "https://git.example/shop/deploy");
    let argo = |url: &str, helm: Value| {
        let sources = json!([{"repoURL": url, "path": "charts/web", "helm": helm}, {"repoURL": url, "ref": "own"}]);
        json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "till", "namespace": "argocd"},
            "spec": {"destination": {"namespace": "shop"}, "sources": sources}})
    };
    let flux = |kind: &str| {
        let chart = json!({"chart": "./charts/web", "sourceRef": {"kind": "GitRepository", "name": "own"},
            "valuesFiles": ["charts/web/values.yaml", PRODUCTION]});
        json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": {"name": "till", "namespace": "shop"},
            "spec": {"chart": {"spec": chart}, "valuesFrom": [{"kind": kind, "name": "safe"}]}})
    };
    let safe = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "safe"},
        "data": {"values.yaml": "securityContext: {privileged: false}"}});
    let relative = json!({"valueFiles": [format!("../../{PRODUCTION}")]});
    let overridden = json!({"valueFiles": ["$own/environments/production/*.yaml"],
        "parameters": [{"name": "securityContext.privileged", "value": "false"}]});
    for (owner, is_privileged, gap) in [
        (argo(url, relative.clone()), true, ""),
        (argo(url, overridden), false, ""),
        (
            argo("https://git.example/a/b", relative),
            false,
            "has not rendered",
        ),
        (
            argo(url, json!({"valueFiles": ["/../values.yaml"]})),
            false,
            "not found in this repository",
        ),
        (flux("ConfigMap"), false, ""),
        (flux("Secret"), true, "the Secret safe"),
    ] {
        let text = format!("{owner}\n---\n{safe}");
        write(folder.path(), &[("repo/apps/till.yaml", text.as_str())]);
        let report = scan_json(
            folder.path(),
            "repo --standard baseline --json --namespace lab,shop",
        );
        assert_eq!(
            report["findings"][0]["subject"].as_str(),
            is_privileged.then_some("shop/Deployment/till"),
            "{owner}: {report}"
        );
        let why = report["skipped"][0]["why"].as_str().unwrap_or_default();
        assert!(
            why.contains(gap) && why.is_empty() == gap.is_empty() && report["workloads"] == 1,
            "{owner}: {report}"
        );
    }
}

fn scan_objects(objects: &Value) -> Value {
    let folder = folder();
    std::fs::write(folder.path().join("a.json"), objects.to_string()).unwrap();
    scan_json(folder.path(), "a.json --json")
}

#[test]
fn a_scaled_object_counts_as_an_autoscaler() {
    let advice = "Set spec.minReplicaCount of the ScaledObject web to 2 or more";
    for (minimum, expected) in [(0, Some(advice)), (2, None)] {
        let [workload, service] = manifests();
        let scaled = json!({"apiVersion": "keda.sh/v1alpha1", "kind": "ScaledObject", "metadata": workload["metadata"],
            "spec": {"scaleTargetRef": {"name": "web"}, "minReplicaCount": minimum}});
        let all = records(&scan_objects(&json!([workload, service, scaled])));
        let found = all.iter().find(|one| one["check"] == "single-replica");
        assert_eq!(found.and_then(|one| one["fix"].as_str()), expected);
    }
}

#[test]
fn the_fix_for_the_workload_of_an_operator_names_its_owner() {
    let [mut workload, _] = manifests();
    workload["metadata"]["ownerReferences"] =
        json!([{"kind": "Grafana", "name": "main", "controller": true}]);
    let found = records(&scan_objects(&workload)).remove(0);
    let fix = found["fix"].as_str().unwrap();
    assert!(
        fix.contains("in the Grafana main") && found["patch"].is_null(),
        "{found}"
    );
}

#[test]
fn resources_that_a_webhook_adds_are_not_missing() {
    let [mut workload, _] = manifests();
    workload["kind"] = json!("StatefulSet");
    let owners = json!([{"kind": "StatefulSet", "name": "web", "controller": true}]);
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "lab", "name": "web-0", "ownerReferences": owners},
        "spec": {"containers": [{"name": "app", "resources": {"limits": {"cpu": 1, "memory": "1Gi"}}}]}});
    for (objects, is_missing) in [(json!([workload]), true), (json!([workload, pod]), false)] {
        let report = scan_objects(&objects);
        for check in ["missing-requests", "missing-limits"] {
            assert_eq!(
                checks(&report["findings"]).contains(&check),
                is_missing,
                "{check}"
            );
        }
    }
}
