//! What values, Argo CD, Flux, KEDA and operators make of a manifest.

use super::{checks, folder, manifests, records, scan};
use picket_test_kit::{Launcher, Run as _};
use serde_json::{Value, json};
use std::path::Path;

const PRODUCTION: &str = "environments/production/values.yaml";

/// Returns a folder with case 57 in `repo`. Its workload has the name of the release.
fn repository() -> Launcher {
    let case = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fixtures/cases/57-values-in-a-folder-of-their-own");
    let folder = folder();
    for file in picket_manifests::list_files(&case).unwrap() {
        let name = file.strip_prefix(&case).unwrap().to_str().unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        let text = text.replace("  name: web", "  name: {{ .Release.Name }}");
        folder.write(name, text);
    }
    let remote = "[remote \"origin\"]\nurl = git@git.example:shop/deploy.git";
    folder.write("repo/.git/config", remote);
    folder
}

/// Case 57.
#[test]
#[ignore = "needs helm"]
fn values_are_used_or_listed() {
    let folder = repository();
    let safe = "securityContext: {privileged: false}";
    folder.write("repo/charts/web/safe.yaml", safe);
    let gate = |arguments: &str| scan(&folder, &format!("{arguments} --fail-on high"));
    let values = format!("--values repo/{PRODUCTION}");
    gate("repo").fails("production/values.yaml: it looks like");
    gate("repo/charts").fails("safe.yaml: it looks like");
    gate(&format!("repo {values}")).fails("is met by 1 finding");
    gate(&format!("repo {values} --values repo/charts/web/safe.yaml")).succeeds();
    gate("repo/charts --values values.yaml").exits(0, "safe.yaml");
    gate("repo --values none.yaml").fails("none.yaml: cannot be read");
    gate(&format!("- {values}")).fails("--values needs a chart");
}

#[test]
fn values_without_a_chart_neither_fail_nor_pass_a_gate() {
    let folder = folder();
    folder.write("values.yaml", "image: app:2");
    let note = "values.yaml: it looks like";
    scan(&folder, ". --fail-on critical").exits(0, note);
    scan(&folder, "values.yaml --fail-on critical").fails(note);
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
    let foreign = argo("https://git.example/a/b", relative.clone());
    let outside = argo(url, json!({"valueFiles": ["/../values.yaml"]}));
    for (owner, is_privileged, gap) in [
        (argo(url, relative), true, ""),
        (argo(url, overridden), false, ""),
        (foreign, false, "has not rendered"),
        (outside, false, "not found in this repository"),
        (flux("ConfigMap"), false, ""),
        (flux("Secret"), true, "the Secret safe"),
    ] {
        let text = format!("{owner}\n---\n{safe}");
        folder.write("repo/apps/till.yaml", text);
        let mut scan = scan(&folder, "repo --standard baseline --namespace lab,shop");
        let report = scan.arg("--json").json();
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
    folder.write("a.json", objects.to_string());
    scan(&folder, "a.json --json").json()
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
