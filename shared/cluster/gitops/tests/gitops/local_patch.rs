//! Tests one patch for several workloads, with the real `git`, `kustomize` and `helm`.

use crate::layouts::{change, with};
use crate::repository::TestRepository;
use picket_core::action::Remediation;
use picket_core::requests::{RequestChange, Requested};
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
    let changes = vec![RequestChange {
        container: "app".into(),
        resource: Requested::Cpu,
        from: 800,
        to: 400,
    }];
    change(
        repository,
        path,
        &format!("Deployment/{name}"),
        Remediation::SetRequests { changes },
    )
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
        (
            "chart/Chart.yaml",
            "{apiVersion: v2, name: web, version: 1.0.0}",
        ),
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
        assert!(
            patch
                .outcomes
                .iter()
                .map(Result::is_ok)
                .eq([true, false, true]),
            "{patch:?}"
        );
        assert_eq!(render(command), before);
        let file = repository.path().join("patch");
        std::fs::write(&file, &patch.diff).unwrap();
        repository.git(&folder, &["apply", file.to_str().unwrap()]);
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
        (
            "chart/Chart.yaml",
            "{apiVersion: v2, name: web, version: 1.0.0}",
        ),
        ("chart/values.yaml", "cpu: 800m\n"),
        (
            "chart/templates/web.yaml",
            &manifest("{{ .Release.Name }}", "{{ .Values.cpu }}"),
        ),
    ]);
    let own = live("prod", "web", "web:2");
    for (path, live, refusal) in [
        (
            "plain",
            vec![own.clone(), live("dev", "web", "web")],
            "those of dev/web",
        ),
        ("scaled", vec![own.clone()], "may measure"),
        (
            "chart",
            vec![live("prod", "web", "redis")],
            "renders no workload",
        ),
        (
            "chart",
            vec![own.clone(), live("prod", "copy", "web")],
            "those of prod/copy",
        ),
        (
            "chart",
            vec![own.clone(), live("prod", "cache", "redis")],
            "edited",
        ),
    ] {
        let mut patch = LocalPatch::find(vec![halve(&repository, path, "web")], live, 1)
            .await
            .unwrap();
        let why = patch.outcomes.remove(0).err().unwrap_or("edited".into());
        assert!(why.contains(refusal), "{path}: {why}");
    }
}
