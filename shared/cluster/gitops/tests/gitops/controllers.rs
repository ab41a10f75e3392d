//! Tests that Picket renders what Argo CD and Flux would.

use crate::layouts::{
    CHART, ROLLBACK, SCALE, WEB, application, apply, assert_no_edit, change, chart_archive,
    chart_manifest, limit, repair, with, with_case,
};
use crate::repository::{TestRepository, scale_action};
use crate::routes::MockClusterExecutor;
use crate::server::{all_requests, json_response, query, requests, start_server};
use picket_core::ports::{RemediationExecutor as _, TargetSnapshot};
use picket_core::proposal::Work;
use picket_executor_conformance::shop_action;
use picket_gitops::{
    ControllerKind, ControllerSettings, GitOpsSettings, Merger, Repository, RoutingExecutor,
};
use serde_json::{Value, json};
use wiremock::MockServer;

const UPDATER_CASE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../tests/fixtures/cases/59-tag-written-by-image-updater/repo"
);

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_rollback_takes_back_the_tag_that_image_updater_wrote() {
    let read = |path: &str| std::fs::read_to_string(format!("{UPDATER_CASE}/{path}")).unwrap();
    let (values, tags) = (
        "charts/cart/values.yaml",
        "charts/cart/.argocd-source-cart.yaml",
    );
    let files = [
        "apps/cart.yaml",
        "charts/cart/Chart.yaml",
        "charts/cart/templates/deployment.yaml",
        values,
        tags,
    ];
    let repository = with_case(UPDATER_CASE, &files);
    repository.commit_file(values, &read(values).replace("256Mi", "512Mi"));
    repository.commit_file(tags, &read(tags).replace("1.7.0", "1.8.0"));
    let mut rollback = change(&repository, "charts/cart", "cart", ROLLBACK);
    rollback.namespace = "shop".into();
    let found = rollback.clone().preview().await.unwrap();
    assert_eq!(found.files, [tags]);
    assert!(found.diff.contains("+    value: 1.7.0"), "{found:?}");
    assert!(found.notes[1].contains("Image Updater"), "{found:?}");

    repository.commit("the Application moves away", &[("apps/cart.yaml", "")]);
    assert_eq!(rollback.clone().preview().await.unwrap().diff, found.diff);
    repository.commit_file("charts/cart/.argocd-source-other.yaml", &read(tags));
    assert_no_edit(rollback, tags).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn an_owner_replaces_the_image_and_prefix_of_its_overlay() {
    let owner = |tag: &str| {
        application(&format!(
            "repoURL: https://git.test/a\npath: app\nkustomize:\n  namePrefix: b-\n  images: ['web=mirror/web:{tag}']"
        ))
    };
    let overlay =
        "namePrefix: a-\nresources: [web.yaml]\nimages: [{name: web, newName: mirror/web}]\n";
    let repository = with(&[
        ("app/web.yaml", WEB),
        ("app/kustomization.yaml", overlay),
        ("apps/shop.yaml", &owner("a")),
    ]);
    repository.commit("release", &[("apps/shop.yaml", &owner("b"))]);
    assert_eq!(
        repair(&repository, "app", "b-web", ROLLBACK).await,
        ["apps/shop.yaml", "images: ['web=mirror/web:a']"]
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_rollback_keeps_a_setting_of_the_owner_beside_the_release() {
    let (file, setting) = (
        "apps/shop.yaml",
        "  syncPolicy: {automated: {prune: false}}\n",
    );
    let owner =
        |more: &str| application(&format!("repoURL: https://git.test/a\npath: chart{more}"));
    for before in ["", "\nhelm:\n  valuesObject:\n    tag: 2"] {
        let repository = with(&CHART);
        repository.commit("owner", &[(file, &owner(before))]);
        let released = owner("\nhelm:\n  valuesObject:\n    tag: 3") + setting;
        repository.commit("release", &[(file, &released)]);
        repair(&repository, "apps", "shop-web", ROLLBACK).await;
        assert_eq!(repository.file(file), owner(before) + setting);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn value_files_have_patterns_and_variables() {
    let owner = application(
        "repoURL: https://git.test/a\npath: chart\nhelm:\n  valueFiles: ['../$ARGOCD_APP_NAME/**/*.yaml']",
    );
    let repository = with(&CHART);
    let values = "web: {replicaCount: 2}\n";
    repository.commit(
        "values",
        &[
            ("apps/shop.yaml", &owner),
            ("shop/z.yaml", values),
            ("shop/a/a.yaml", values),
        ],
    );
    assert_eq!(
        repair(&repository, "apps", "shop-web", SCALE).await,
        ["shop/a/a.yaml", "web: {replicaCount: 3}"]
    );
}

/// Returns a repository whose chart needs an API, and derives a variable from its limit.
fn with_demanding_chart() -> TestRepository {
    let template = r#"{{ if not (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{ fail "deploy monitoring.coreos.com/v1 first" }}
{{ end }}
kind: Deployment
metadata: {name: cart}
spec:
  template:
    spec:
      containers:
      - name: app
        env: [{name: GOMEMLIMIT, value: {{ .Values.memory }}B }]
        resources: {limits: {memory: {{ .Values.memory }} } }
"#;
    with(&[
        CHART[0],
        ("chart/values.yaml", "memory: 128Mi\n"),
        ("chart/templates/web.yaml", template),
    ])
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_preview_assumes_a_demanded_api_and_names_a_derived_variable() {
    let repository = with_demanding_chart();
    let found = change(&repository, "chart", "cart", limit(256))
        .preview()
        .await
        .unwrap();
    assert!(found.diff.contains("+memory: 256Mi"), "{found:?}");
    assert!(found.notes[0].contains("GOMEMLIMIT"), "{found:?}");
}

pub fn allowing(urls: &[String]) -> GitOpsSettings {
    let allowed = urls.iter().map(|url| Repository {
        url: url.clone(),
        merged_by: Merger::Picket,
        ..Repository::default()
    });
    GitOpsSettings {
        repositories: allowed.collect(),
        ..GitOpsSettings::default()
    }
}

pub fn automatic_application(repository: &TestRepository) -> Value {
    let mut owner = crate::delivery::application(repository);
    owner["spec"]["syncPolicy"] = json!({"automated": {}});
    owner
}

async fn prepare(
    repository: &TestRepository,
    settings: &GitOpsSettings,
    objects: Vec<Value>,
    work: &Work,
) -> Result<TargetSnapshot, String> {
    let tracked = json!({"metadata": {"labels": {"argocd.argoproj.io/instance": "shop"}}});
    let mut cluster = MockClusterExecutor::new(Ok(tracked));
    cluster.owners = objects;
    let routed = RoutingExecutor::new(cluster, repository.executor_with(settings, "state"));
    routed
        .prepare(work)
        .await
        .map_err(|error| error.to_string())
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_chart_gets_the_version_and_the_apis_of_the_cluster() {
    let repository = with_demanding_chart();
    let head = "{apiVersion: v2, name: web, version: 1.0.0, kubeVersion: 1.29.x}";
    repository.commit("one version", &[("chart/Chart.yaml", head)]);
    let mut owner = automatic_application(&repository);
    owner["spec"]["source"]["path"] = json!("chart");
    let settings = allowing(&[repository.url()]);
    let work = shop_action("cart", limit(256));
    let prepare_with = async |api: &str| {
        let cluster =
            json!({"kind": "Capabilities", "kubeVersion": "v1.29.3-eks-1", "apiVersions": [api]});
        prepare(&repository, &settings, vec![owner.clone(), cluster], &work).await
    };
    let why = prepare_with("v1").await.unwrap_err();
    assert!(why.contains("deploy monitoring"), "{why}");
    let before = prepare_with("monitoring.coreos.com/v1").await.unwrap();
    assert_eq!(before.content["needs_approval"], true);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_remote_argo_cd_sends_only_the_status_of_the_owner() {
    let repository = TestRepository::new();
    let mut owner = automatic_application(&repository);
    owner["spec"]["destination"]["server"] = json!("https://east.test");
    let server = start_server(move |asked| {
if asked.url.path() != "/api/v1/applications" {
return json_response(200, &owner);
}
let other = json!({"metadata": {"name": "other"}, "spec": {"destination": owner["spec"]["destination"]}});
let own = json!({"metadata": owner["metadata"], "spec": owner["spec"]});
json_response(200, &json!({"items": [other, own]}))
})
.await;
    let token_file = repository.path().join("token");
    std::fs::write(&token_file, "t0ken").unwrap();
    let mut settings = allowing(&[repository.url()]);
    settings.controller = ControllerSettings {
        kind: ControllerKind::ArgoCd,
        url: server.uri(),
        token_file: token_file.display().to_string(),
        destination: "east, https://east.test/".into(),
        ..ControllerSettings::default()
    };
    let before = prepare(&repository, &settings, Vec::new(), &scale_action(5))
        .await
        .unwrap();
    assert_eq!(before.object.kind, "git/Deployment");
    for asked in all_requests(&server).await {
        assert!(
            asked.url.path().contains("/shop") || query(&asked).starts_with("fields="),
            "{asked:?}"
        );
    }
}

async fn start_registry() -> MockServer {
    let next = "</v2/charts/web/tags/list?last=1>; rel=\"next\"";
    start_server(
        move |asked| match asked.url.path().rsplit_once('/').unwrap() {
            (_, "list") if query(asked).is_empty() => {
                json_response(200, &json!({"tags": ["1.0.0"]})).insert_header("link", next)
            }
            (_, "list") => json_response(200, &json!({"tags": ["1.1.0", "2.0.0"]})),
            ("/v2/charts/web/manifests", tag) => chart_manifest(tag),
            (_, "2.0.0") => chart_archive("2.0.0"),
            _ => chart_archive("1.0.0"),
        },
    )
    .await
}

/// Returns an object of Flux that is named `shop`.
fn flux(kind: &str, spec: &Value) -> Value {
    let group = match kind {
        "Kustomization" => "kustomize.toolkit",
        "HelmRelease" => "helm.toolkit",
        "ArtifactGenerator" => "source.extensions",
        _ => "source.toolkit",
    };
    let metadata = json!({"name": "shop", "namespace": "shop"});
    json!({"apiVersion": format!("{group}.fluxcd.io/v1"), "kind": kind, "metadata": metadata, "spec": spec})
}

/// Returns the Kustomization that deploys the folder of the cluster `prod`.
fn bootstrap() -> Value {
    let spec =
        json!({"sourceRef": {"kind": "GitRepository", "name": "shop"}, "path": "fleet/prod"});
    let mut root = flux("Kustomization", &spec);
    root["metadata"]["name"] = json!("flux-system");
    root
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn the_values_files_of_flux_replace_the_defaults_of_the_chart() {
    let chart = json!({"chart": "chart", "valuesFiles": ["own.yaml"], "sourceRef": {"kind": "GitRepository", "name": "shop"}});
    let release = flux("HelmRelease", &json!({"chart": {"spec": chart}})).to_string();
    let repository = with(&CHART);
    repository.commit(
        "values",
        &[
            ("apps/shop.yaml", release.as_str()),
            ("own.yaml", CHART[1].1),
            ("chart/values.yaml", "web: {replicaCount: 3}\n"),
        ],
    );
    let mut edit = change(&repository, "apps", "shop-web", SCALE);
    edit.namespace = "shop".into();
    assert_eq!(edit.preview().await.unwrap().files, ["own.yaml"]);
}

/// Commits two clusters that deploy the same release from an artifact, and returns their objects.
fn commit_fleet(repository: &TestRepository, registry: &MockServer) -> Vec<Value> {
    let url = format!("{}/charts/web", registry.uri().replace("http", "oci"));
    let named = |kind: &str| json!({"kind": kind, "name": "shop"});
    let copy = json!({"from": "@git/shared/**", "to": "@artifact/"});
    let generator = json!({"sources": [{"alias": "git", "kind": "GitRepository", "name": "shop"}],
        "artifacts": [{"name": "shop", "copy": [copy]}]});
    let chart = json!({"url": url, "ref": {"semver": "1.x"}});
    let apps = json!({"sourceRef": named("ExternalArtifact"), "path": "./apps"});
    let git = json!({"url": repository.url(), "ref": {"branch": "main"}});
    let objects = vec![
        flux("OCIRepository", &chart),
        flux("HelmRelease", &json!({"chartRef": named("OCIRepository")})),
        flux("Kustomization", &apps),
        flux("ArtifactGenerator", &generator),
        flux("GitRepository", &git),
    ];
    let text = |some: &[Value]| {
        some.iter()
            .fold(String::new(), |text, one| format!("{text}---\n{one}\n"))
    };
    let (shared, own) = (text(&objects[..2]), text(&objects[2..]));
    repository.commit(
        "a fleet",
        &[
            ("shared/apps/all.yaml", &shared),
            ("fleet/dev/all.yaml", &own),
            ("fleet/prod/all.yaml", &own),
        ],
    );
    objects
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_release_that_clusters_share_gets_a_patch_in_one_kustomization() {
    let repository = TestRepository::new();
    let registry = start_registry().await;
    commit_fleet(&repository, &registry);
    let mut edit = change(&repository, "fleet/prod", "shop-web", SCALE);
    edit.namespace = "shop".into();
    edit.allowed_sources.push(registry.uri());
    let found = edit.clone().preview().await.unwrap();
    assert_eq!(found.files, ["fleet/prod/all.yaml"]);
    assert!(found.diff.contains("replicaCount: 3"), "{found:?}");
    let fetched = requests(&registry, "GET", "/v2/charts/web/manifests/1.1.0").await;
    assert_eq!(fetched.len(), 1);

    repository.commit_file("fleet/prod/sync.yaml", &bootstrap().to_string());
    let listed = "resources: [all.yaml, sync.yaml]";
    repository.commit_file("fleet/prod/kustomization.yaml", listed);
    assert_eq!(edit.clone().preview().await.unwrap().diff, found.diff);
    edit.path = "shared/apps".into();
    assert_no_edit(edit, "fleet/dev/all.yaml").await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_tag_in_shared_values_is_overridden_in_the_values_of_one_environment() {
    let owner = |name: &str| {
        let source = format!(
            "repoURL: https://git.test/a\npath: chart\nhelm:\n  valueFiles: [../all.yaml, ../{name}.yaml]"
        );
        application(&source)
    };
    let repository = with(&CHART);
    repository.commit(
        "two environments",
        &[
            ("apps/dev/shop.yaml", owner("dev").as_str()),
            ("apps/prod/shop.yaml", &owner("prod")),
            ("all.yaml", "tag: v2\n"),
            ("dev.yaml", "key: dev\n"),
            ("prod.yaml", "key: prod\n"),
        ],
    );
    repository.commit("release", &[("all.yaml", "tag: v3\n")]);
    let rollback = change(&repository, "apps/prod", "shop-web", ROLLBACK);
    assert_eq!(apply(&repository, rollback).await, ["prod.yaml", "tag: v2"]);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_chart_that_clusters_share_is_rolled_back_in_one_and_keeps_its_values() {
    let registry = start_registry().await;
    let url = format!("{}/charts", registry.uri().replace("http", "oci"));
    for kind in ["HelmRepository", "OCIRepository"] {
        let repository = TestRepository::new();
        commit_fleet(&repository, &registry);
        for (version, key) in [("1.0.0", "first"), ("2.0.0", "second")] {
            let named = json!({"kind": kind, "name": "shop"});
            let (source, mut release) = match kind {
                "OCIRepository" => (
                    json!({"url": format!("{url}/web"), "ref": {"tag": version}}),
                    json!({"chartRef": named}),
                ),
                _ => (
                    json!({"url": url, "type": "oci"}),
                    json!({"chart": {"spec": {"chart": "web", "version": version, "sourceRef": named}}}),
                ),
            };
            release["values"]["key"] = json!(key);
            let source = flux(kind, &source);
            let release = flux("HelmRelease", &release);
            let text = format!("---\n{source}\n---\n{release}\n");
            repository.commit("release", &[("shared/apps/all.yaml", &text)]);
        }
        let mut rollback = change(&repository, "fleet/prod", "shop-web", ROLLBACK);
        rollback.namespace = "shop".into();
        rollback.allowed_sources.push(registry.uri());
        let found = rollback.preview().await.unwrap();
        assert_eq!(found.files, ["fleet/prod/all.yaml"], "{kind}");
        let (edit, _) = found.diff.split_once("rendered").unwrap();
        assert!(edit.contains("1.0.0") && !edit.contains("key"), "{edit}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_rollback_leaves_a_chart_alone_that_another_release_takes_from_the_same_source() {
    let registry = start_registry().await;
    let url = format!("{}/charts/web", registry.uri().replace("http", "oci"));
    let spec = json!({"chartRef": {"kind": "OCIRepository", "name": "shop"}});
    let release = flux("HelmRelease", &spec);
    let mut other = release.clone();
    other["metadata"]["name"] = json!("pay");
    let repository = with(&[("pay/release.yaml", &other.to_string())]);
    for tag in ["1.0.0", "2.0.0"] {
        let spec = json!({"url": url, "ref": {"tag": tag}});
        let source = flux("OCIRepository", &spec);
        let text = format!("---\n{source}\n---\n{release}\n");
        repository.commit("release", &[("apps/shop.yaml", &text)]);
    }
    let mut rollback = change(&repository, "apps", "shop-web", ROLLBACK);
    rollback.namespace = "shop".into();
    rollback.allowed_sources.push(registry.uri());
    // The values of the release can still name the earlier image.
    let found = rollback.preview().await.unwrap();
    assert!(!found.diff.contains("1.0.0"), "{}", found.diff);
    assert!(found.notes[0].contains("sets the values"), "{found:?}");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_mesh_renders_the_deployed_chart_and_sees_the_other_cluster() {
    let repository = TestRepository::new();
    let registry = start_registry().await;
    let mut objects = commit_fleet(&repository, &registry);
    let listing = |id: &str| json!({"inventory": {"entries": [{"id": id}]}});
    objects[0]["status"] = json!({"artifact": {"revision": "1.0.0@sha256:ab"}});
    objects[1]["status"] = listing("shop_shop-web_apps_StatefulSet");
    objects[2]["status"] = listing("shop_shop_helm.toolkit.fluxcd.io_HelmRelease");
    let mut root = bootstrap();
    root["status"] = listing("shop_shop_kustomize.toolkit.fluxcd.io_Kustomization");
    objects.push(root);
    let settings = allowing(&[repository.url(), registry.uri().replace("http", "oci")]);
    let work = shop_action("StatefulSet/shop-web", limit(256));
    let before = prepare(&repository, &settings, objects, &work)
        .await
        .unwrap();
    assert_eq!(before.content["changes"][0]["path"], "fleet/prod/all.yaml");
    assert_eq!(
        all_requests(&registry).await[0].url.path(),
        "/v2/charts/web/manifests/sha256:ab"
    );
}
