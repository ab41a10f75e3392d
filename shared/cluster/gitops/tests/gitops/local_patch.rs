//! Tests one patch for several workloads, with the real `git`, `kustomize` and `helm`.

use crate::layouts::{CHART, change, with};
use crate::repository::TestRepository;
use picket_executor_conformance::cpu_request;
use picket_gitops::{LocalChange, LocalPatch};
use serde_json::{Value, json};
use std::process::Command;

fn manifest(name: &str, cpu: &str) -> String {
    format!(
        "apiVersion: apps/v1
kind: Deployment
metadata:
  name: {name}
spec:
  template:
    spec:
      containers:
      - name: app
        image: web
        resources:
          requests:
            cpu: {cpu}
            memory: 1Gi
        env: [{{name: DB_PASSWORD, value: hunter2}}]
---
"
    )
}

fn halve(repository: &TestRepository, path: &str, name: &str) -> LocalChange {
    let workload = format!("Deployment/{name}");
    change(repository, path, &workload, cpu_request("app", 800, 400))
}

fn live(namespace: &str, name: &str, image: &str) -> Value {
    let app = json!({"name": "app", "image": image, "resources": {"requests": {"cpu": "800m"}}});
    json!({"kind": "Deployment", "metadata": {"namespace": namespace, "name": name},
        "spec": {"template": {"spec": {"containers": [app]}}}})
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn each_layout_renders_the_new_requests_and_nothing_else() {
    let all = ["api", "web", "last"]
        .map(|name| manifest(name, "800m"))
        .concat();
    let template = ["api", "web", "last"]
        .map(|name| manifest(name, &format!("{{{{ .Values.{name}.cpu }}}}")))
        .concat();
    let repository = with(&[
        ("plain/all.yaml", &all),
        ("base/all.yaml", &all),
        ("base/kustomization.yaml", "resources: [all.yaml]\n"),
        ("prod/kustomization.yaml", "resources: [../base]\n"),
        ("dev/kustomization.yaml", "resources: [../base]\n"),
        CHART[0],
        (
            "chart/values.yaml",
            "api: {cpu: 800m}\nweb: {cpu: 800m}\nlast: {cpu: 800m}\n",
        ),
        ("chart/prod.yaml", "api:\n  cpu: 800m"),
        ("chart/templates/all.yaml", &template),
    ]);
    let folder = repository.work_tree_path();
    let render = |command: &str| {
        let output = Command::new("sh")
            .args(["-c", command])
            .current_dir(&folder)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    for (path, command) in [
        ("plain", "cat plain/all.yaml"),
        (
            "prod",
            "for folder in prod dev; do ${PICKET_KUSTOMIZE:-kustomize} build $folder; done",
        ),
        (
            "chart prod.yaml",
            "for file in prod values; do ${PICKET_HELM:-helm} template web chart -f chart/$file.yaml; done",
        ),
    ] {
        let before = render(command);
        let changes = ["api", "other", "web", "last"].map(|name| halve(&repository, path, name));
        let patch = LocalPatch::find(changes.into(), Vec::new(), 2)
            .await
            .unwrap();
        let edited: Vec<_> = patch.outcomes.iter().map(Result::is_ok).collect();
        assert_eq!(edited, [true, false, true], "{patch:?}");
        assert_eq!(render(command), before);
        repository.apply_patch(&[], &patch.diff);
        let after = render(command);
        assert_eq!(after.matches("cpu: 400m").count(), 2, "{after}");
        assert_eq!(after.replace("cpu: 400m", "cpu: 800m"), before);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn files_that_may_serve_another_workload_get_no_edit() {
    let autoscaler = "kind: HorizontalPodAutoscaler\nmetadata: {name: web}\nspec: {scaleTargetRef: {name: web}}\n";
    let repository = with(&[
        ("plain/web.yaml", &manifest("web", "800m")),
        ("scaled/web.yaml", &(manifest("web", "800m") + autoscaler)),
        CHART[0],
        ("chart/values.yaml", "cpu: 800m\n"),
        (
            "chart/templates/web.yaml",
            &manifest("{{ .Release.Name }}", "{{ .Values.cpu }}"),
        ),
    ]);
    let with_own = |other| vec![live("prod", "web", "web:2"), other];
    let in_dev = with_own(live("dev", "web", "web"));
    let other_image = vec![live("prod", "web", "redis")];
    let copied = with_own(live("prod", "copy", "web"));
    for (path, live, refusal) in [
        ("plain", in_dev, "those of dev/web"),
        ("scaled", vec![live("prod", "web", "web:2")], "may measure"),
        ("chart", other_image, "renders no workload"),
        ("chart", copied, "those of prod/copy"),
        ("chart", with_own(live("prod", "cache", "redis")), "edited"),
    ] {
        let mut patch = LocalPatch::find(vec![halve(&repository, path, "web")], live, 1)
            .await
            .unwrap();
        let why = patch.outcomes.remove(0).err().unwrap_or("edited".into());
        assert!(why.contains(refusal), "{path}: {why}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn values_that_other_workloads_read_too_get_a_patch_in_each_step() {
    let all = ["api", "web", "busy"].map(|name| manifest(name, "100m"));
    let for_all = "resources: [all.yaml]
patches:
- target: {kind: Deployment}
  patch: |-
    - op: replace
      path: /spec/template/spec/containers/0/resources/requests/cpu
      value: 800m
";
    let repository = with(&[
        ("prod/all.yaml", &all.concat()),
        ("prod/kustomization.yaml", for_all),
    ]);
    let folder = repository.work_tree_path();
    for (from, to, added_patches) in [(800, 400, 2), (400, 200, 0)] {
        let mut changes = ["api", "web"].map(|name| halve(&repository, "prod", name));
        for change in &mut changes {
            change.remediation = cpu_request("app", from, to);
        }
        let patch = LocalPatch::find(changes.into(), Vec::new(), 2)
            .await
            .unwrap();
        let added = patch
            .diff
            .lines()
            .filter(|line| line.starts_with('+') && line.contains("target:"));
        assert_eq!(added.count(), added_patches, "{patch:?}");
        repository.apply_patch(&[], &patch.diff);
        let program = std::env::var("PICKET_KUSTOMIZE").unwrap_or("kustomize".into());
        let built = Command::new(program)
            .arg("build")
            .arg(folder.join("prod"))
            .output();
        let built = String::from_utf8(built.unwrap().stdout).unwrap();
        let count = |millicores| built.matches(&format!("cpu: {millicores}m")).count();
        assert_eq!([count(to), count(800)], [2, 1], "{built}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn files_that_cannot_be_parsed_or_patched_are_named() {
    let web = manifest("web", "800m");
    let repository = with(&[
        ("broken/web.yaml", &web),
        ("broken/api.yaml", "kind: Deployment\nspec: [\n"),
        ("mac/web.yaml", &web.replace('\n', "\r")),
        ("missing/kustomization.yaml", "resources: [web.yaml]\n"),
        ("windows/web.yaml", &web.replace('\n', "\r\n")),
        (
            "windows/template.yaml",
            "{{ if .other }}\na: b\n{{ end }}\n",
        ),
    ]);
    let find = |path| LocalPatch::find(vec![halve(&repository, path, "web")], Vec::new(), 1);
    for (path, error) in [
        ("broken", "cannot parse broken/api.yaml"),
        ("mac", "mac/web.yaml has lines that end in CR"),
        ("missing", "web.yaml"),
    ] {
        let why = find(path).await.unwrap_err();
        assert!(why.contains(error), "{why}");
    }
    repository.apply_patch(&[], &find("windows").await.unwrap().diff);
}
