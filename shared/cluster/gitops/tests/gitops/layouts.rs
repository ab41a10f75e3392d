//! Tests the edits in the layouts of ordinary repositories, with the real `kustomize` and `helm`.

use crate::repository::TestRepository;
use crate::server::{all_requests, json_response, start_server};
use picket_core::action::Remediation;
use picket_executor_conformance::{memory_limit, scale};
use picket_gitops::LocalChange;
use serde_json::json;
use wiremock::ResponseTemplate;

pub const WEB: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  template:
    spec:
      containers:
      - {name: proxy, image: 'proxy:1', resources: {limits: {memory: 128Mi}}}
      - name: app
        image: web
        resources:
          limits:
            memory: 128Mi # measured
";
const TEMPLATE: &str = "\
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-web
  labels: {app.kubernetes.io/version: '{{ .Values.tag }}'}
spec:
  replicas: {{ .Values.web.replicaCount | default 1 }}
  template:
    metadata:
      annotations: {roll: {{ randAlpha 9 }}, checksum/values: {{ toJson .Values | sha256sum }} }
    spec:
      containers:
      - name: app
        image: web:{{ .Values.tag }}
        resources: {{ .Values.web.resources | default .Values.preset | toJson }}
---
kind: Secret
metadata: {name: web}
stringData: {key: {{ .Values.key }} }
---
kind: Job
metadata: {name: job}
spec: {resources: {{ toJson .Values.preset }}, version: {{ .Chart.Version }} }
";
pub const CHART: [(&str, &str); 3] = [
    (
        "chart/Chart.yaml",
        "{apiVersion: v2, name: web, version: 1.0.0}",
    ),
    (
        "chart/values.yaml",
        "tag: 1\nkey: none\nweb: {}\npreset: {limits: {cpu: 1, memory: 128Mi}}\n",
    ),
    ("chart/templates/web.yaml", TEMPLATE),
];
pub const ROLLBACK: Remediation = Remediation::Rollback { to_revision: 0 };
pub const SCALE: Remediation = scale(0, 3);

pub fn limit(mebibytes: u64) -> Remediation {
    memory_limit("app", mebibytes)
}

pub fn with(files: &[(&str, &str)]) -> TestRepository {
    let repository = TestRepository::new();
    repository.commit("the layout", files);
    repository
}

/// Returns a repository with these files of a case that a user has reported.
pub fn with_case(folder: &str, paths: &[&str]) -> TestRepository {
    let read = |path: &&str| std::fs::read_to_string(format!("{folder}/{path}")).unwrap();
    let texts: Vec<_> = paths.iter().map(read).collect();
    let files = paths.iter().copied().zip(texts.iter().map(String::as_str));
    with(&files.collect::<Vec<_>>())
}

pub fn change(
    repository: &TestRepository,
    path: &str,
    name: &str,
    remediation: Remediation,
) -> LocalChange {
    let mut paths = path.split(' ').map(Into::into);
    LocalChange {
        repository: repository.work_tree_path(),
        path: paths.next().unwrap(),
        value_files: paths.collect(),
        allowed_sources: Vec::new(),
        namespace: "prod".into(),
        name: name.into(),
        remediation,
    }
}

/// Commits the edit, and returns its files and changed lines.
pub async fn apply(repository: &TestRepository, change: LocalChange) -> Vec<String> {
    let found = change.preview().await.unwrap();
    repository.apply_patch(&["--unidiff-zero"], &found.diff);
    repository.commit("the repair", &[]);
    let mut result = found.files;
    for line in found.diff.lines() {
        if line.starts_with('+') && !line.starts_with("+++") {
            result.push(line[1..].trim().to_owned());
        }
    }
    result
}

/// Commits the edit for a workload in the namespace `prod`, as [`apply`] does.
pub async fn repair(
    repository: &TestRepository,
    path: &str,
    name: &str,
    remediation: Remediation,
) -> Vec<String> {
    apply(repository, change(repository, path, name, remediation)).await
}

pub async fn assert_no_edit(change: LocalChange, words: &str) {
    let why = change.preview().await.unwrap_err();
    assert!(why.contains(words), "{why}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn the_limit_of_the_pod_rises_with_that_of_a_container_or_instead_of_it() {
    let with_pod_limit = |manifest: &str| {
        let own = "      resources:\n        limits:\n          memory: 256Mi\n      containers:";
        manifest.replace("      containers:", own)
    };
    let (without_own_limit, _) = WEB.split_once("        resources:\n").unwrap();
    for (manifest, expected) in [
        (WEB, &["memory: 512Mi", "memory: 384Mi # measured"][..]),
        (without_own_limit, &["memory: 384Mi"]),
    ] {
        let repository = with(&[("prod/web.yaml", &with_pod_limit(manifest))]);
        let lines = repair(&repository, "prod", "web", limit(384)).await;
        assert_eq!(lines[1..], *expected);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_shared_base_gets_a_patch_in_the_overlay() {
    let (file, overlay) = (
        "prod/kustomization.yaml",
        "namePrefix: a-\nresources: [../base]\n",
    );
    let repository = with(&[
        ("base/web.yaml", WEB),
        ("base/kustomization.yaml", "resources: [web.yaml]\n"),
        (file, overlay),
    ]);
    let edit = |remediation| repair(&repository, "prod", "a-web", remediation);
    let in_base = edit(limit(192)).await;
    assert_eq!(in_base, ["base/web.yaml", "memory: 192Mi # measured"]);
    repository.commit_file("dev/kustomization.yaml", overlay);
    assert_eq!(edit(limit(256)).await[..2], [file, "patches:"]);
    assert_eq!(edit(limit(512)).await, [file, "value: 512Mi"]);
    assert_eq!(edit(SCALE).await.last().unwrap(), "replicas: 3");
    let shared = change(&repository, "base", "web", limit(256));
    assert_no_edit(shared, "would also change dev").await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_kustomization_that_does_not_list_the_workload_is_no_obstacle() {
    let repository = with(&[
        ("apps/web/web.yaml", WEB),
        (
            "apps/kustomization.yaml",
            "namespace: argocd\nresources: []\n",
        ),
    ]);
    assert_eq!(
        repair(&repository, "apps", "web", SCALE).await,
        ["apps/web/web.yaml", "replicas: 3"]
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_rollback_leaves_the_other_workloads_of_its_commit_alone() {
    let overlay = |tag| {
        format!(
            "resources: [web.yaml, pay.yaml]\nimages:\n- {{name: web, newTag: {tag}}}\n- {{name: pay, newTag: {tag}}}\n"
        )
    };
    let repository = with(&[
        ("app/web.yaml", WEB),
        ("app/pay.yaml", &WEB.replace("web", "pay")),
        ("app/kustomization.yaml", &overlay("a")),
    ]);
    repository.commit("release", &[("app/kustomization.yaml", &overlay("b"))]);
    let rollback = change(&repository, "app", "web", ROLLBACK);
    assert!(rollback.clone().preview().await.unwrap().notes[0].contains(&repository.head()[..8]));
    assert_eq!(
        apply(&repository, rollback.clone()).await,
        ["app/kustomization.yaml", "- {name: web, newTag: a}"]
    );
    repository.commit_file("app/pay.yaml", &WEB.replace("name: web", "name: pay"));
    repository.commit("release", &[("app/kustomization.yaml", &overlay("c"))]);
    assert_no_edit(rollback, "would also change Deployment prod/pay").await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_rollback_deletes_only_its_patch_or_says_that_it_overrides_it() {
    let (file, plain) = ("base/kustomization.yaml", "resources: [web.yaml]\n");
    let patch = |path: &str, value: &str| {
        format!(
            "- target: {{kind: Deployment}}\n  patch: |\n    - {{op: add, path: {path}, value: {value}}}\n"
        )
    };
    let image = patch("/spec/template/spec/containers/1/image", "bad");
    let released = format!("{plain}patches:\n{image}");
    let overlay = "resources: [../base]\n";
    let repository = with(&[
        ("base/web.yaml", WEB),
        (file, plain),
        ("prod/kustomization.yaml", overlay),
    ]);
    let rollback = change(&repository, "prod", "web", ROLLBACK);
    let scaled = released.clone() + &patch("/spec/replicas", "3");
    let only_scaled = scaled.replace(&image, "");
    for (now, expected) in [(&released, plain), (&scaled, only_scaled.as_str())] {
        repository.commit("release", &[(file, now.as_str())]);
        assert_eq!(apply(&repository, rollback.clone()).await, [file]);
        assert_eq!(repository.file(file), expected);
    }
    repository.commit(
        "a shared release",
        &[(file, scaled.as_str()), ("dev/kustomization.yaml", overlay)],
    );
    let found = rollback.preview().await.unwrap();
    assert_eq!(found.files, ["prod/kustomization.yaml"]);
    assert!(found.notes[0].starts_with("This sets"), "{found:?}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_chart_gets_the_key_that_reaches_only_the_field() {
    let (file, path) = ("chart/values-prod.yaml", "chart values-prod.yaml");
    let repository = with(&[&CHART[..], &[(file, "tag: 1\nkey: hunter22\n")]].concat());
    repository.commit("release", &[(file, "tag: 2\nkey: hunter22\n")]);
    let rollback = change(&repository, path, "shop-web", ROLLBACK);
    assert!(!rollback.preview().await.unwrap().diff.contains("hunter22"));
    let edit = |remediation| repair(&repository, path, "shop-web", remediation);
    assert_eq!(edit(ROLLBACK).await, [file, "tag: 1"]);
    let shared = change(&repository, "chart", "shop-web", limit(256));
    assert_no_edit(shared, "would also change").await;
    let keeps_preset = ["web:", "resources:", "limits:", "cpu: 1", "memory: 256Mi"];
    assert_eq!(edit(limit(256)).await[1..], keeps_preset);
    assert_eq!(edit(SCALE).await[1..], ["replicaCount: 3"]);
}

pub fn application(source: &str) -> String {
    let head = "apiVersion: argoproj.io/v1alpha1\nkind: Application\nmetadata: {name: shop}";
    format!(
        "{head}\nspec:\n  destination: {{namespace: prod}}\n  source:\n    {}\n",
        source.replace('\n', "\n    ")
    )
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn values_in_an_application_are_edited_there() {
    let owner = application(
        "repoURL: https://git.test/a\npath: chart\nhelm:\n  values: |\n    tag: &tag 2",
    );
    let repository = with(&[&CHART[..], &[("apps/shop.yaml", &owner)]].concat());
    let edited = repair(&repository, "apps", "shop-web", SCALE).await;
    assert_eq!(edited, ["apps/shop.yaml", "web:", "replicaCount: 3"]);
}

/// Returns the manifest of a chart in an OCI registry, with the tag as the digest of its archive.
pub fn chart_manifest(tag: &str) -> ResponseTemplate {
    let layer = json!({"mediaType": "tar+gzip", "digest": tag});
    json_response(200, &json!({"layers": [layer]}))
}

pub fn chart_archive(version: &str) -> ResponseTemplate {
    let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(
        Vec::new(),
        Default::default(),
    ));
    for (path, text) in CHART {
        let text = text
            .replace("1.0.0", version)
            .replace("tag: 1", &format!("tag: {}", &version[..1]));
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o644);
        tar.append_data(&mut header, path, text.as_bytes()).unwrap();
    }
    let archive = tar.into_inner().unwrap().finish().unwrap();
    ResponseTemplate::new(200).set_body_bytes(archive)
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn an_older_chart_shows_its_whole_difference_and_comes_only_from_an_allowed_source() {
    let server = start_server(|asked| {
        let listed =
            ["1.0.0", "2.0.0"].map(|one| json!({"version": one, "urls": [format!("files/{one}")]}));
        let challenge = "Bearer realm=\"/token\",service=\"test\"";
        let has_token = asked
            .headers
            .get("authorization")
            .is_some_and(|token| token == "Bearer t");
        match asked.url.path().rsplit_once('/').unwrap() {
            (_, "index.yaml") => json_response(200, &json!({"entries": {"web": listed}})),
            (_, "token") => json_response(200, &json!({"token": "t"})),
            ("/v2/charts/web/manifests", tag) if has_token => chart_manifest(tag),
            ("/v2/charts/web/manifests", _) => {
                ResponseTemplate::new(401).insert_header("www-authenticate", challenge)
            }
            (_, version) => chart_archive(version),
        }
    })
    .await;
    let source = format!("{}/charts", server.uri());
    for url in [source.clone(), source.replace("http://", "")] {
        let owner = |version| {
            application(&format!(
                "repoURL: {url}\nchart: web\ntargetRevision: {version}"
            ))
        };
        let repository = with(&[("apps/shop.yaml", &owner("1.0.0"))]);
        repository.commit("upgrade", &[("apps/shop.yaml", &owner("2.0.0"))]);
        let mut rollback = change(&repository, "apps", "shop-web", ROLLBACK);
        let asked = all_requests(&server).await.len();
        assert_no_edit(rollback.clone(), "is not among").await;
        assert_eq!(all_requests(&server).await.len(), asked);
        rollback.allowed_sources.push(source.clone());
        let diff = rollback.preview().await.unwrap().diff;
        assert!(
            diff.contains("+    targetRevision: 1.0.0") && diff.contains("rendered Job prod/job"),
            "{diff}"
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_base_comes_from_an_allowed_repository_but_not_from_this_machine() {
    let remote = with(&[
        ("base/web.yaml", WEB),
        ("base/kustomization.yaml", "resources: [web.yaml]\n"),
    ]);
    let by_url = format!("resources: ['{}//base?ref=main']\n", remote.url());
    let folder = remote.work_tree_path();
    let by_path = format!("resources: [{}/base/web.yaml]\n", folder.display());
    let repository = with(&[
        ("remote/kustomization.yaml", &by_url),
        ("local/kustomization.yaml", &by_path),
    ]);
    let local = change(&repository, "local", "web", SCALE);
    assert_no_edit(local, "permission denied").await;
    let mut edit = change(&repository, "remote", "web", SCALE);
    assert_no_edit(edit.clone(), "is not among").await;
    edit.allowed_sources.push(remote.url());
    assert_eq!(
        apply(&repository, edit).await[0],
        "remote/kustomization.yaml"
    );
}
