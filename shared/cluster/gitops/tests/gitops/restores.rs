//! Tests the preview and the route of a restore, and its one commit.

use crate::controllers::{allowing, automatic_application};
use crate::forges::MockForge;
use crate::layouts::with;
use crate::repository::{NOW, TestRepository, queued_entry};
use crate::routes::MockClusterExecutor;
use crate::server::{body, requests};
use picket_core::action::Remediation;
use picket_core::change::{ChangedObject, FieldPath, FieldValue, HASH_PREFIX, PathStep};
use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortResult, RemediationExecutor as _};
use picket_core::preview::{Preview, PreviewUpdate};
use picket_core::proposal::Work;
use picket_core::steps::{Edit, ObjectStep, Operation, SealedValue, Source};
use picket_executor_conformance::{ExecutorSteps as _, assert_refused, shop_action, undo_of};
use picket_gitops::{ForgeKind, GitOpsExecutor, Merger, RoutingExecutor};
use picket_sealing::ActuatorKey;
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::Arc;

/// Begins every hidden value.
const PLANTED: &str = "k7Qz";
const APP: &str = "spec.template.spec.containers.name=app";
const WORKLOAD: &str = "\
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
spec:
  template:
    spec:
      containers:
      - name: app
        image: web:1
        env:
        - name: DB
          value: k7Qzdb # the primary
        - name: LOG
          value: k7Qzgood
";
const SERVICE: &str = "\
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  ports:
  - port: 80
";
const CONFIG: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: web\ndata:\n  pool: big\n";
const LISTING: &str = "resources:\n- config.yaml\n- service.yaml\n- web.yaml\n";
const GOOD: [(&str, &str); 4] = [
    ("web/config.yaml", CONFIG),
    ("web/service.yaml", SERVICE),
    ("web/web.yaml", WORKLOAD),
    ("web/kustomization.yaml", LISTING),
];

fn key() -> ActuatorKey {
    ActuatorKey::new([1; 32])
}

fn path_of(text: &str) -> FieldPath {
    let step = |part: &str| match part.split_once('=') {
        Some((key, value)) => PathStep::Item {
            key: key.into(),
            value: value.into(),
        },
        None => PathStep::Key(part.into()),
    };
    FieldPath(text.split('.').map(step).collect())
}

fn shown(value: &Value) -> FieldValue {
    match value.to_string() {
        _ if value.is_null() => FieldValue::Absent,
        text if text.contains(PLANTED) => {
            FieldValue::Redacted(text.replace(PLANTED, HASH_PREFIX).replace('$', ""))
        }
        text => FieldValue::Json(text),
    }
}

/// The steps of a restore, and the cluster that it is for.
#[derive(Default)]
struct Restore {
    steps: Vec<ObjectStep>,
    objects: Vec<Value>,
    owners: Vec<Value>,
}

impl Restore {
    /// Each edit is a path, the present value and the earlier one. Without edits, it restarts.
    fn step(mut self, kind: &str, name: &str, edits: Value) -> Self {
        let object = ChangedObject {
            kind: kind.into(),
            namespace: "shop".into(),
            name: name.into(),
            uid: "u".into(),
        };
        let mut live = json!({"kind": kind, "metadata": {"namespace": "shop", "name": name}});
        let edit = |(path, from, to): (String, Value, Value)| {
            let path = path_of(&path.replace("APP", APP));
            path.set(&mut live, Some(from.clone()).filter(|from| !from.is_null()));
            let context = SealedValue::context(&object, &path);
            let sealed = matches!(shown(&to), FieldValue::Redacted(_)).then(|| SealedValue {
                path: path.clone(),
                ciphertext: key().seal(&context, to.to_string().as_bytes()),
            });
            let to = match shown(&to) {
                FieldValue::Absent => Source::Absent,
                value => Source::Earlier {
                    value,
                    sealed: sealed.into_iter().collect(),
                },
            };
            let from = shown(&from);
            Edit { path, from, to }
        };
        let edits: Vec<(String, Value, Value)> = serde_json::from_value(edits).unwrap();
        let edits: Vec<_> = edits.into_iter().map(edit).collect();
        self.steps.push(ObjectStep {
            operation: if edits.is_empty() {
                Operation::PatchAndRestart
            } else {
                Operation::Patch
            },
            object,
            edits,
            good_until: NOW,
        });
        self.objects.push(live);
        self
    }

    /// Lets an Application deploy these objects from a folder.
    fn deployed(mut self, repository: &TestRepository, folder: &str, objects: &[&str]) -> Self {
        let mut owner = automatic_application(repository);
        owner["metadata"]["name"] = json!(folder);
        owner["spec"]["source"]["path"] = json!(folder);
        let listed = objects.iter().map(|object| {
            let (kind, name) = object.split_once('/').unwrap();
            let labels = json!({"argocd.argoproj.io/instance": folder});
            for live in &mut self.objects {
                if live["kind"] == kind && live["metadata"]["name"] == name {
                    live["metadata"]["labels"] = labels.clone();
                }
            }
            json!({"kind": kind, "namespace": "shop", "name": name})
        });
        owner["status"]["resources"] = listed.collect();
        self.owners.push(owner);
        self
    }

    fn all_deployed(self, repository: &TestRepository) -> Self {
        let objects = ["ConfigMap/web", "Service/web", "Deployment/web"];
        self.deployed(repository, "web", &objects)
    }

    fn work(&self) -> Work {
        let steps = self.steps.clone();
        shop_action("web", Remediation::Change { steps })
    }

    fn routed(&self, git: GitOpsExecutor) -> RoutingExecutor<MockClusterExecutor> {
        let mut cluster = MockClusterExecutor::new(Ok(Value::Null));
        cluster.objects = self.objects.clone();
        cluster.owners = self.owners.clone();
        RoutingExecutor::new(cluster, git.with_key(key()))
    }

    fn executor(&self, repository: &TestRepository) -> RoutingExecutor<MockClusterExecutor> {
        self.routed(repository.executor_with(&allowing(&[repository.url()]), "state"))
    }

    async fn preview(&self, repository: &TestRepository) -> PortResult<Preview> {
        let entry = queued_entry(&self.work());
        self.executor(repository).preview(&entry, "").await
    }

    /// Commits the restore, and proves it with another executor, as after a crash.
    async fn commit(&self, repository: &TestRepository) -> Receipt {
        let (work, commits) = (self.work(), repository.commit_count(&[]));
        let preview = self.preview(repository).await.unwrap();
        let executor = self.executor(repository);
        let before = executor.prepare(&work).await.unwrap();
        assert!(before.fits(Some(&preview)) && preview.step_digests.is_empty());
        let receipt = executor.execute_first(&work, &before).await.unwrap();
        drop(executor);
        let proof = self.executor(repository).prove_first(&work, &before).await;
        assert_eq!(proof, Ok(ActionEffectStatus::Effect(receipt.clone())));
        assert_eq!(repository.commit_count(&[]), commits + 1);
        let sent = json!([preview, receipt, repository.commit_message("main")]).to_string();
        assert!(!sent.contains(PLANTED), "{sent}");
        receipt
    }

    /// Undoes the last commit, which must leave the files as they were before it.
    async fn undo(&self, repository: &TestRepository, receipt: &Receipt) {
        let undo = undo_of(&self.work(), receipt);
        let undone = self.executor(repository).apply("act-2", &undo, 8).await;
        assert_eq!(repository.git_bare(&["diff", "main~2", "main"]), "");
        assert!(!json!(undone).to_string().contains(PLANTED), "{undone:?}");
    }
}

fn pool() -> Restore {
    Restore::default().step("ConfigMap", "web", json!([["data.pool", "none", "big"]]))
}

/// Breaks all three objects with one commit.
fn break_all(repository: &TestRepository) -> Restore {
    let strategy = "spec:\n  strategy:\n    rollingUpdate:\n      maxUnavailable: 100%\n  template";
    let workload = WORKLOAD
        .replace(
            "        - name: DB\n          value: k7Qzdb # the primary\n",
            "",
        )
        .replace("good", "bad")
        .replace("spec:\n  template", strategy);
    let files: [(&str, &str); 3] = [
        ("web/config.yaml", &CONFIG.replace("big", "none")),
        (
            "web/service.yaml",
            &format!("{SERVICE}    targetPort: 81\n"),
        ),
        ("web/web.yaml", &workload),
    ];
    repository.commit("the fault", &files);
    let ports = |target: u32| json!([{"port": 80, "protocol": "TCP", "targetPort": target}]);
    let edits = json!([
        ["spec.strategy.rollingUpdate.maxUnavailable", "100%", "25%"],
        ["APP.env.name=DB", null, {"name": "DB", "value": "k7Qzdb"}],
        ["APP.env.name=LOG.value", "k7Qzbad", "k7Qzgood"],
    ]);
    pool()
        .step(
            "Service",
            "web",
            json!([["spec.ports", ports(81), ports(80)]]),
        )
        .step("Deployment", "web", edits)
        .all_deployed(repository)
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn several_objects_are_one_commit_and_so_is_their_undo() {
    let repository = with(&GOOD);
    let restore = break_all(&repository);
    let receipt = restore.commit(&repository).await;
    for (path, text) in GOOD {
        assert_eq!(repository.file(path), text);
    }
    let kinds: Vec<_> = receipt.steps.iter().map(|step| &step.object.kind).collect();
    assert_eq!(kinds, ["git/ConfigMap", "git/Service", "git/Deployment"]);
    // The observer must wait for the default, and not for the field to vanish.
    assert_eq!(receipt.steps[1].after["/spec/ports/0/targetPort"], 80);
    restore.undo(&repository, &receipt).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn undo_keeps_later_commits_unless_they_changed_its_fields() {
    let repository = with(&GOOD);
    let restore = break_all(&repository);
    let bad = repository.file("web/web.yaml");
    let undo = undo_of(&restore.work(), &restore.commit(&repository).await);
    repository.commit_file("web/web.yaml", &WORKLOAD.replace("good", "theirs"));
    let refusal = restore.executor(&repository).prepare(&undo).await;
    assert_refused(&refusal, "changed by another writer");
    repository.commit_file("web/web.yaml", &WORKLOAD.replace("web:1", "web:2"));
    restore.executor(&repository).apply("act-2", &undo, 8).await;
    assert_eq!(
        repository.file("web/web.yaml"),
        bad.replace("web:1", "web:2")
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_drift_and_values_that_a_commit_must_not_write() {
    let arguments = "args: [k7Qz$(DB)]\n        image:";
    let repository = with(&GOOD);
    let bad = WORKLOAD.replace("good", "bad");
    repository.commit_file("web/web.yaml", &WORKLOAD.replace("image:", arguments));
    repository.commit_file("web/web.yaml", &bad);
    let log = "APP.env.name=LOG.value";
    for (edit, words) in [
        (
            json!([log, "k7Qzbad", "k7Qznever"]),
            "never adds a hidden value",
        ),
        (json!([log, "k7Qzbyhand", "k7Qzbad"]), "sync the branch"),
        (json!(["APP.image", "web:2", "web:1"]), "sync the branch"),
        // Only the rendering shows what this hidden value is.
        (json!(["APP.args", null, ["k7Qz$(DB)"]]), "args"),
    ] {
        let restore = Restore::default().step("Deployment", "web", json!([edit]));
        let refusal = restore.all_deployed(&repository).preview(&repository).await;
        assert_refused(&refusal, words);
        assert!(!format!("{refusal:?}").contains(PLANTED), "{refusal:?}");
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_deleted_manifest_comes_back_from_the_history() {
    for is_listed in [true, false] {
        let repository = with(&GOOD[..3 + usize::from(is_listed)]);
        let creation = |port: u32| {
            let spec = json!({"type": "ClusterIP", "ports": [{"port": port, "targetPort": port}]});
            let mut restore = Restore::default()
                .step("Service", "web", json!([["spec", null, spec]]))
                .step("Deployment", "web", json!([]));
            restore.objects.remove(0);
            restore.steps.truncate(1);
            restore.steps[0].operation = Operation::Create;
            restore.steps[0].object.uid.clear();
            restore.deployed(&repository, "web", &["Deployment/web"])
        };
        assert_refused(&creation(80).preview(&repository).await, "sync the branch");
        std::fs::remove_file(repository.work_tree_path().join(GOOD[1].0)).unwrap();
        let listing = LISTING.replace("- service.yaml\n", "");
        let files = [(GOOD[3].0, listing.as_str())];
        repository.commit("the fault", &files[..usize::from(is_listed)]);
        assert_refused(
            &creation(81).preview(&repository).await,
            "no manifest of it",
        );

        let receipt = creation(80).commit(&repository).await;
        assert_eq!(repository.git_bare(&["diff", "main~2", "main"]), "");
        creation(80).undo(&repository, &receipt).await;
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_helm_value_may_change_several_workloads_if_each_has_a_step() {
    let template = WORKLOAD
        .replace("name: web", "name: {{ . }}")
        .replace("k7Qzgood", "'{{ $.Values.logTag }}'");
    let template = format!("{{{{ range list \"api\" \"web\" }}}}\n---\n{template}{{{{ end }}}}\n");
    let repository = with(&[
        (
            "web/Chart.yaml",
            "{apiVersion: v2, name: web, version: 1.0.0}",
        ),
        ("web/templates/all.yaml", &template),
        ("web/values.yaml", "logTag: k7Qzgood\n"),
    ]);
    repository.commit_file("web/values.yaml", "logTag: k7Qzbad\n");
    let restore = |names: &[&str]| {
        let edits = json!([["APP.env.name=LOG.value", "k7Qzbad", "k7Qzgood"]]);
        let add = |restore: Restore, name: &&str| restore.step("Deployment", name, edits.clone());
        let restore = names.iter().fold(Restore::default(), add);
        restore.deployed(&repository, "web", &["Deployment/api", "Deployment/web"])
    };
    let refusal = restore(&["web"]).preview(&repository).await;
    assert_refused(&refusal, "would also change Deployment shop/api");
    restore(&["api", "web"]).commit(&repository).await;
    assert_eq!(repository.file("web/values.yaml"), "logTag: k7Qzgood\n");
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn all_steps_go_into_one_branch_or_none_does() {
    let repository = with(&[("config/config.yaml", CONFIG), GOOD[2]]);
    repository.commit_file("config/config.yaml", &CONFIG.replace("big", "none"));
    repository.git_bare(&["branch", "other", "main"]);
    let with_workload = |edits: Value| pool().step("Deployment", "web", edits);
    let config = |restore: Restore| restore.deployed(&repository, "config", &["ConfigMap/web"]);
    let web = |restore: Restore| restore.deployed(&repository, "web", &["Deployment/web"]);
    let restart = || with_workload(json!([]));

    let image = with_workload(json!([["APP.image", "web:1", "web:0"]]));
    for mixed in [config(restart()), web(image)] {
        assert_refused(&mixed.preview(&repository).await, "never mixes");
    }
    let mut apart = web(config(restart()));
    apart.owners[0]["spec"]["source"]["targetRevision"] = json!("other");
    assert_refused(&apart.preview(&repository).await, "one commit cannot");

    // No sync reverts a restart, so the step stays direct when it runs alone.
    let direct = web(restart());
    let preview = direct.preview(&repository).await.unwrap();
    assert_eq!((preview.step_digests.len(), &*preview.note), (2, ""));
    let action = direct.work().action().parts().remove(1);
    let child = Work::Do { action };
    let before = direct.executor(&repository).prepare(&child).await.unwrap();
    assert_eq!(before.object.kind, "Deployment");

    let together = web(config(restart()));
    let receipt = together.commit(&repository).await;
    assert_eq!(repository.file("config/config.yaml"), CONFIG);
    assert!(repository.file("web/web.yaml").contains("restartedAt"));
    together.undo(&repository, &receipt).await;
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_pull_request_has_all_steps_and_names_no_hidden_value() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let repository = &forge.repository;
    repository.commit("the layout", &GOOD);
    let restore = break_all(repository);
    let mut settings = allowing(&[repository.url()]);
    settings.repositories[0].merged_by = Merger::Person;
    settings.repositories[0].forge = forge.settings().entries.remove(0).forge;
    let executor = restore.routed(repository.executor_with(&settings, "state"));
    let mut entry = queued_entry(&restore.work());
    let preview = executor.preview(&entry, "").await.unwrap();
    assert_eq!(preview.request.as_ref().unwrap().receipt.steps.len(), 3);
    let opened = requests(&forge.server, "POST", "/repos/team/deploy/pulls").await;
    let sent = json!([preview, body(&opened[0])]).to_string();
    assert!(!sent.contains(PLANTED), "{sent}");

    entry.preview = Some(Box::new(preview));
    let merged = json!({"state": "closed", "merged": true, "merged_by": {"login": "ann"}});
    forge.override_response("pulls/1", 200, merged);
    let update = executor.follow_request(&entry).await.unwrap();
    assert_matches!(update, Some(PreviewUpdate::Impossible { .. }));
    let requested = format!("picket/{}", &entry.digest.0[..16]);
    repository.git_bare(&["update-ref", "refs/heads/main", &requested]);
    let update = executor.follow_request(&entry).await.unwrap();
    assert_matches!(update, Some(PreviewUpdate::Merged { .. }));
}

#[tokio::test]
async fn a_cluster_without_git_previews_each_step_and_warns_of_helm() {
    let preview = async |restore: &Restore| {
        let executor = restore.routed(GitOpsExecutor::without_repositories(Arc::new(|| NOW)));
        let entry = queued_entry(&restore.work());
        executor.preview(&entry, "").await.unwrap()
    };
    let one = preview(&pool()).await;
    assert_eq!(one.digest, Some(pool().steps[0].digest()));
    assert!(one.step_digests.is_empty() && one.note.is_empty() && !one.needs_approval);

    let mut restore = pool().step("Deployment", "web", json!([]));
    restore.objects[0]["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "shop"});
    let both = preview(&restore).await;
    let digests: Vec<_> = restore.steps.iter().map(ObjectStep::digest).collect();
    assert_eq!(both.step_digests, digests);
    assert!(both.digest.is_some_and(|digest| !digests.contains(&digest)));
    assert!(
        both.diff
            .contains("+++ Deployment web\n-field: 2\n+field: 1\n")
    );
    assert!(both.note.contains("helm rollback shop"), "{}", both.note);
}
