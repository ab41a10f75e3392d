//! A bare test repository with manifests, and helpers to commit to it as another user.

use picket_core::action::Remediation;
use picket_core::coordination::LedgerEntry;
use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortResult, RemediationExecutor, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use picket_executor_conformance::{ExecutorSteps as _, assert_refused, cart_action, scale};
use picket_gitops::{GitOpsEntry, GitOpsExecutor, GitOpsSettings};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock};

pub const NOW: Timestamp = Timestamp(1_700_000_000_000);
pub const POLICY_PATH: &str = "clusters/east/shop/picket-quarantine-cart.yaml";
pub const VOLUME_PATH: &str = "clusters/east/shop/volume.yaml";
pub const CART_MANIFEST_PATH: &str = "clusters/east/shop/cart.yaml";

const VOLUME_YAML: &str = "\
# Where carts are kept.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-cart
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi # grows with the carts
";

/// Returns the manifest of the Deployment with this version of the image and
/// this number of replicas.
pub fn cart_manifest(version: u32, replicas: u32) -> String {
    format!(
        "\
# The cart. Owned by team-shop.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: cart
  namespace: shop
spec:
  replicas: {replicas} # see the capacity plan
  selector:
    matchLabels: {{app: cart}}
  template:
    metadata:
      labels:
        app: cart
    spec:
      containers:
      - name: proxy
        image: registry.local/proxy:1
      - name: cart
        # pinned
        image: registry.local/cart:v{version}
        resources:
          requests: {{cpu: 250m, memory: 512Mi}}
          limits:
            memory: \"512Mi\"
---
apiVersion: v1
kind: Service
metadata:
  name: cart
spec:
  ports: [{{port: 80}}]
"
    )
}

pub struct TestRepository {
    folder: tempfile::TempDir,
}

impl TestRepository {
    /// Creates a repository with two versions of the `cart` Deployment in its history, by copying a
    /// template that is built only once.
    pub fn new() -> Self {
        static TEMPLATE_REPOSITORY: LazyLock<TestRepository> =
            LazyLock::new(TestRepository::with_initial_commits);
        let made = Self {
            folder: tempfile::tempdir().unwrap(),
        };
        for part in ["deploy.git", "work"] {
            let mut copy = Command::new("cp");
            copy.arg("-r").arg(TEMPLATE_REPOSITORY.path().join(part));
            assert!(copy.arg(made.path()).status().unwrap().success());
        }
        made.git(
            &made.work_tree_path(),
            &["remote", "set-url", "origin", &made.url()],
        );
        made
    }

    fn with_initial_commits() -> Self {
        let made = Self {
            folder: tempfile::tempdir().unwrap(),
        };
        for (folder, command) in [
            ("", "init --quiet --bare --initial-branch=main deploy.git"),
            ("", "clone --quiet deploy.git work"),
            ("work", "checkout --quiet -b main"),
        ] {
            let args: Vec<_> = command.split(' ').collect();
            made.git(&made.path().join(folder), &args);
        }
        let kustomization = "# what is delivered\nresources:\n- cart.yaml\n- volume.yaml\n";
        made.commit(
            "the shop",
            &[
                ("README.md", "a cart is a cart\n"),
                (CART_MANIFEST_PATH, &cart_manifest(1, 3)),
                (VOLUME_PATH, VOLUME_YAML),
                ("clusters/east/shop/kustomization.yaml", kustomization),
            ],
        );
        made.commit("cart v2", &[(CART_MANIFEST_PATH, &cart_manifest(2, 3))]);
        made
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    pub fn bare_path(&self) -> PathBuf {
        self.folder.path().join("deploy.git")
    }

    pub fn work_tree_path(&self) -> PathBuf {
        self.folder.path().join("work")
    }

    pub fn url(&self) -> String {
        format!("file://{}", self.bare_path().display())
    }

    /// Runs git as a user other than Picket and returns its output.
    pub fn git(&self, folder: &Path, args: &[&str]) -> String {
        let output = self.try_git(folder, args);
        assert!(output.status.success(), "git {args:?}: {output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        text.trim_end().to_owned()
    }

    pub fn try_git(&self, folder: &Path, args: &[&str]) -> std::process::Output {
        let mut git = Command::new("git");
        git.current_dir(folder)
            .args(args)
            .env("GIT_CONFIG_GLOBAL", "/dev/null")
            .env("GIT_CONFIG_NOSYSTEM", "1");
        for role in ["AUTHOR", "COMMITTER"] {
            git.env(format!("GIT_{role}_NAME"), "Ann")
                .env(format!("GIT_{role}_EMAIL"), "ann@example.com");
        }
        git.output().unwrap()
    }

    /// Runs git in the bare repository.
    pub fn git_bare(&self, args: &[&str]) -> String {
        self.git(&self.bare_path(), args)
    }

    /// Commits and pushes files as a user other than Picket.
    pub fn commit(&self, message: &str, files: &[(&str, &str)]) {
        let work = self.work_tree_path();
        // Before the first commit there is nothing to pull.
        self.try_git(&work, &["pull", "--quiet", "--ff-only", "origin", "main"]);
        for (path, text) in files {
            std::fs::create_dir_all(work.join(path).parent().unwrap()).unwrap();
            std::fs::write(work.join(path), text).unwrap();
        }
        self.git(&work, &["add", "-A"]);
        self.git(
            &work,
            &["commit", "--quiet", "--allow-empty", "-m", message],
        );
        self.git(&work, &["push", "--quiet", "origin", "main"]);
    }

    pub fn commit_file(&self, path: &str, text: &str) {
        self.commit("by hand", &[(path, text)]);
    }

    pub fn commit_cart(&self, text: &str) {
        self.commit_file(CART_MANIFEST_PATH, text);
    }

    /// Applies a diff to the work tree with `git apply`.
    pub fn apply_patch(&self, options: &[&str], diff: &str) {
        let patch = self.path().join("patch");
        std::fs::write(&patch, diff).unwrap();
        let args = [&["apply"], options, &[patch.to_str().unwrap()]].concat();
        self.git(&self.work_tree_path(), &args);
    }

    /// Replaces the last commit of the branch with a force push.
    pub fn rewrite_last_commit(&self) {
        let work = self.work_tree_path();
        self.git(&work, &["pull", "--quiet", "--ff-only", "origin", "main"]);
        self.git(
            &work,
            &["commit", "--quiet", "--amend", "-m", "told otherwise"],
        );
        self.git(&work, &["push", "--quiet", "--force", "origin", "main"]);
    }

    pub fn head(&self) -> String {
        self.git_bare(&["rev-parse", "main"])
    }

    /// Returns a file on the branch.
    pub fn read_file(&self, path: &str) -> Option<String> {
        let output = self.try_git(&self.bare_path(), &["show", &format!("main:{path}")]);
        output
            .status
            .success()
            .then(|| String::from_utf8(output.stdout).unwrap())
    }

    /// Returns a file that must be on the branch.
    pub fn file(&self, path: &str) -> String {
        self.read_file(path).expect(path)
    }

    /// Returns the manifest of `cart` on the branch.
    pub fn cart(&self) -> String {
        self.file(CART_MANIFEST_PATH)
    }

    pub fn commit_message(&self, commit: &str) -> String {
        self.git_bare(&["log", "-1", "--format=%B", commit])
    }

    pub fn commit_count(&self, path: &[&str]) -> u64 {
        let command = ["rev-list", "--count", "--first-parent", "main", "--"];
        let count = self.git_bare(&[&command[..], path].concat());
        count.parse().unwrap()
    }

    pub fn settings(&self) -> GitOpsSettings {
        let entry = GitOpsEntry {
            cluster: "east".into(),
            namespaces: vec!["shop".into()],
            repository: self.url(),
            path: "clusters/east/shop".into(),
            ..GitOpsEntry::default()
        };
        GitOpsSettings {
            entries: vec![entry],
            ..GitOpsSettings::default()
        }
    }

    pub fn executor(&self) -> GitOpsExecutor {
        self.executor_with(&self.settings(), "state")
    }

    /// Carries out `work` with a new executor. The first claim is `act-1` with the token 7.
    pub async fn apply(&self, claim: u64, work: &Work) -> Receipt {
        let entry = format!("act-{claim}");
        self.executor().apply(&entry, work, claim + 6).await
    }

    pub async fn assert_refuses(&self, work: &Work, words: &str) {
        assert_refused(&self.executor().prepare(work).await, words);
    }

    pub fn executor_with(&self, settings: &GitOpsSettings, state: &str) -> GitOpsExecutor {
        let state = self.path().join(state);
        GitOpsExecutor::open(settings, &"east".into(), &state, Arc::new(|| NOW)).unwrap()
    }
}

pub fn scale_action(replicas: u32) -> Work {
    cart_action(scale(3, replicas))
}

/// The steps of the action that most tests use: `cart` gets 5 replicas, under the first claim.
pub trait ScaleSteps: RemediationExecutor + Sized {
    async fn prepare_scale(&self) -> PortResult<TargetSnapshot> {
        self.prepare(&scale_action(5)).await
    }

    async fn execute_scale(&self, before: &TargetSnapshot) -> PortResult<Receipt> {
        self.execute_first(&scale_action(5), before).await
    }

    async fn prove_scale(&self, before: &TargetSnapshot) -> PortResult<ActionEffectStatus> {
        self.prove_first(&scale_action(5), before).await
    }
}

impl<E: RemediationExecutor> ScaleSteps for E {}

/// Returns the fencing token that an executor reads for `cart`.
pub async fn current_token(executor: GitOpsExecutor) -> Option<u64> {
    let restart = cart_action(Remediation::RolloutRestart);
    let before = executor.prepare(&restart).await.unwrap();
    before.token.map(|token| token.0)
}

pub fn queued_entry(work: &Work) -> LedgerEntry {
    let proposal = json!({
        "id": "p-1", "agent": "sre", "incident": "inc-1", "cause": "bad_deployment", "severity": 2,
        "confidence": 1.0, "services_degraded": 1, "symptoms": [], "action": work.action(),
        "evidence_echo": 0, "replay": false, "sentence": "",
    });
    serde_json::from_value(json!({
        "id": "act-1", "state": "queued", "digest": work.digest(), "work": work, "proposal": proposal,
        "severity": 2, "cost_pods": 1, "violations": [], "tokens": {}, "paging": false, "history": [],
    }))
    .unwrap()
}
