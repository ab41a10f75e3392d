//! Tests that pull requests are opened once, and merged only when their checks have succeeded.

use crate::repository::{
    CART_MANIFEST_PATH, NOW, TestRepository, cart_action, cart_manifest, scale_action,
};
use crate::routes::MockClusterExecutor;
use crate::server::{MockServer, RecordedRequest};
use picket_core::action::Remediation;
use picket_core::ports::{ActionEffectStatus, PortError, RemediationExecutor as _};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_executor_conformance::{ExecutorSteps as _, signed_claim};
use picket_gitops::{ForgeKind, ForgeSettings, GitOpsExecutor, GitOpsSettings, RoutingExecutor};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};

/// The state of the mock forge.
#[derive(Default)]
struct MockProject {
    /// Responses that replace the usual ones, by the end of their path.
    responses: BTreeMap<&'static str, (u16, Value)>,
    requests: Vec<Value>,
    /// Check runs (GitHub) or the status of the pipeline (GitLab).
    checks: Value,
    /// If set, every request is answered with this status.
    broken: Option<u16>,
}

pub struct MockForge {
    pub repository: TestRepository,
    pub server: MockServer,
    project: Arc<Mutex<MockProject>>,
    kind: ForgeKind,
}

fn head_of(bare: &PathBuf, branch: &str) -> String {
    let output = Command::new("git")
        .current_dir(bare)
        .args(["rev-parse", "--verify", branch])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "the pull request's branch must exist: {branch}"
    );
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn handle_github_request(
    project: &mut MockProject,
    asked: &RecordedRequest,
    bare: &PathBuf,
) -> (u16, Value) {
    assert_eq!(asked.header("authorization"), "Bearer t0ken");
    assert_eq!(asked.header("accept"), "application/vnd.github+json");
    assert_eq!(asked.header("x-github-api-version"), "2022-11-28");
    assert!(
        !asked.header("user-agent").is_empty(),
        "GitHub requires a User-Agent header"
    );
    if asked.matches("GET", "/repos/team/deploy/pulls") {
        assert!(
            asked.query.contains("state=all")
                && asked.query.contains("head=team%3Apicket%2F")
                && asked.query.contains("base=main")
        );
        return (200, json!(project.requests));
    }
    if asked.matches("POST", "/repos/team/deploy/pulls") {
        let branch = asked.body["head"].as_str().unwrap();
        assert_eq!(asked.body["base"], "main");
        let number = project.requests.len() + 1;
        let made = json!({"number": number, "html_url": format!("https://github.test/team/deploy/pull/{number}"), "state": "open", "merged_at": null,
            "head": {"ref": branch, "sha": head_of(bare, branch)}, "body": asked.body["body"], "title": asked.body["title"]});
        project.requests.push(made.clone());
        return (201, made);
    }
    if asked.method == "PATCH" && asked.path.starts_with("/repos/team/deploy/pulls/") {
        assert_eq!(asked.body, json!({"state": "closed"}));
        project.requests[0]["state"] = "closed".into();
        return (200, project.requests[0].clone());
    }
    if asked.path.ends_with("/check-runs") {
        return (
            200,
            json!({"total_count": project.checks.as_array().map_or(0, Vec::len), "check_runs": project.checks}),
        );
    }
    if asked.path.ends_with("/check-suites") {
        // An installed app that runs no checks.
        let idle = json!({"app": {"slug": "x"}, "status": "queued", "latest_check_runs_count": 0});
        return (200, json!({"total_count": 1, "check_suites": [idle]}));
    }
    if asked.matches("GET", "/repos/team/deploy/branches/main") {
        return (200, json!({"protected": false}));
    }
    if asked.matches("GET", "/repos/team/deploy/rules/branches/main") {
        return (403, json!({"message": "Upgrade to GitHub Pro"}));
    }
    // GitHub reports "pending" as the combined state if there are no statuses.
    assert!(
        asked.path.starts_with("/repos/team/deploy/commits/") && asked.path.ends_with("/status"),
        "{asked:?}"
    );
    (
        200,
        json!({"state": "pending", "total_count": 0, "statuses": []}),
    )
}

fn handle_gitlab_request(
    project: &mut MockProject,
    asked: &RecordedRequest,
    bare: &PathBuf,
) -> (u16, Value) {
    assert_eq!(asked.header("private-token"), "t0ken");
    let requests = "/api/v4/projects/team%2Fdeploy/merge_requests";
    if asked.method == "GET" && asked.path.starts_with(&format!("{requests}/")) {
        return (200, json!(project.requests.last()));
    }
    if asked.matches("GET", requests) {
        assert!(
            asked.query.contains("source_branch=picket%2F")
                && asked.query.contains("target_branch=main")
        );
        return (200, json!(project.requests));
    }
    if asked.matches("POST", requests) {
        let branch = asked.body["source_branch"].as_str().unwrap();
        assert_eq!(
            (
                &asked.body["target_branch"],
                &asked.body["remove_source_branch"]
            ),
            (&json!("main"), &json!(true))
        );
        let number = project.requests.len() + 1;
        let made = json!({"iid": number, "web_url": format!("https://gitlab.test/team/deploy/-/merge_requests/{number}"), "state": "opened",
            "source_branch": branch, "sha": head_of(bare, branch), "title": asked.body["title"], "description": asked.body["description"]});
        project.requests.push(made.clone());
        return (201, made);
    }
    if asked.method == "PUT" {
        assert_eq!(
            (asked.path.as_str(), &asked.body),
            (
                format!("{requests}/1").as_str(),
                &json!({"state_event": "close"})
            )
        );
        project.requests[0]["state"] = "closed".into();
        return (200, project.requests[0].clone());
    }
    assert!(
        asked.matches("GET", "/api/v4/projects/team%2Fdeploy/pipelines")
            && asked.query.contains("sha="),
        "{asked:?}"
    );
    (
        200,
        if project.checks.is_null() {
            json!([])
        } else {
            json!([{"id": 41, "status": project.checks}])
        },
    )
}

impl MockForge {
    pub async fn new(kind: ForgeKind) -> Self {
        let (repository, project) = (
            TestRepository::new(),
            Arc::new(Mutex::new(MockProject::default())),
        );
        let (bare, shared) = (repository.bare_path(), project.clone());
        let server = MockServer::start(move |asked| {
            let mut project = shared.lock().unwrap();
            if let Some(status) = project.broken {
                return (status, json!({"message": "so it is"}));
            }
            if let Some((_, response)) = project
                .responses
                .iter()
                .find(|(end, _)| asked.path.ends_with(**end))
            {
                return response.clone();
            }
            if kind == ForgeKind::GitLab {
                handle_gitlab_request(&mut project, asked, &bare)
            } else {
                handle_github_request(&mut project, asked, &bare)
            }
        });
        std::fs::write(repository.path().join("token"), "t0ken\n").unwrap();
        Self {
            server: server.await,
            repository,
            project,
            kind,
        }
    }

    pub fn settings(&self) -> GitOpsSettings {
        let mut settings = self.repository.settings();
        let version = if self.kind == ForgeKind::GitLab {
            "/api/v4"
        } else {
            ""
        };
        settings.entries[0].forge = ForgeSettings {
            kind: self.kind,
            api_url: format!("{}{version}", self.server.url),
            project: "team/deploy".into(),
            token_file: self.repository.path().join("token").display().to_string(),
            ..ForgeSettings::default()
        };
        settings
    }

    pub fn executor(&self) -> GitOpsExecutor {
        self.repository.executor_with(&self.settings(), "state")
    }

    fn set_checks(&self, github: Value, gitlab: &str) {
        self.project.lock().unwrap().checks = if self.kind == ForgeKind::GitLab {
            json!(gitlab)
        } else {
            json!([github])
        };
    }

    pub fn pass_checks(&self) {
        self.set_checks(
            json!({"name": "ci", "status": "completed", "conclusion": "success"}),
            "success",
        );
    }

    pub async fn assert_pending(&self, work: &Work, words: &str) {
        let head = self.repository.head();
        match self.executor().prepare(work).await {
            Err(PortError::Unavailable { why, .. }) => assert!(why.contains(words), "{why}"),
            other => panic!("{other:?}"),
        }
        assert_eq!(
            self.repository.head(),
            head,
            "opening a pull request must not move the deployed branch"
        );
    }

    pub fn override_response(&self, path_end: &'static str, status: u16, body: Value) {
        self.project
            .lock()
            .unwrap()
            .responses
            .insert(path_end, (status, body));
    }

    fn pull_request_count(&self) -> usize {
        self.project.lock().unwrap().requests.len()
    }

    pub fn request_branch_name(&self, work: &Work) -> String {
        format!("picket/{}", &work.digest().0[..16])
    }
}

const FORGES: [ForgeKind; 2] = [ForgeKind::GitHub, ForgeKind::GitLab];

#[tokio::test]
#[ignore = "needs git, linux"]
async fn opens_pull_request_once_and_merges_after_checks() {
    for kind in FORGES {
        let forge = MockForge::new(kind).await;
        forge.assert_pending(&scale_action(5), "begun").await;
        forge.set_checks(
            json!({"name": "ci", "status": "in_progress", "conclusion": null}),
            "running",
        );
        forge
            .assert_pending(
                &scale_action(5),
                if kind == ForgeKind::GitLab {
                    "pipeline 41: running"
                } else {
                    "ci"
                },
            )
            .await;
        assert_eq!(forge.pull_request_count(), 1);
        let request = forge.project.lock().unwrap().requests[0].to_string();
        assert!(
            request.contains("scale east/shop/cart from 3 to 5 replicas")
                && request.contains(&scale_action(5).digest().0),
            "{request}"
        );
        let branch = forge.request_branch_name(&scale_action(5));
        let requested = forge.repository.git_bare(&["rev-parse", &branch]);
        forge.pass_checks();
        // A change of another file does not invalidate the pull request.
        forge
            .repository
            .commit("by hand", &[("README.md", "two carts\n")]);
        let head = forge.repository.head();
        let before = forge.executor().prepare(&scale_action(5)).await.unwrap();
        assert_eq!(before.resource_version, head);
        let receipt = forge
            .executor()
            .execute_first(&scale_action(5), &before)
            .await
            .unwrap();
        assert_eq!(
            forge
                .repository
                .git_bare(&["log", "-1", "--format=%P", "main"]),
            format!("{head} {requested}"),
            "the new head must be a merge commit of the pull request"
        );
        assert_eq!(
            forge.repository.read_file(CART_MANIFEST_PATH).unwrap(),
            cart_manifest(2, 5)
        );
        assert_eq!(
            forge.repository.read_file("README.md").unwrap(),
            "two carts\n"
        );
        let proof = forge
            .executor()
            .prove_first(&scale_action(5), &before)
            .await
            .unwrap();
        assert_eq!(proof, ActionEffectStatus::Effect(receipt));
        assert_eq!(forge.pull_request_count(), 1);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_failed_checks_and_closed_pull_request() {
    for kind in FORGES {
        let forge = MockForge::new(kind).await;
        forge.set_checks(
            json!({"name": "ci", "status": "completed", "conclusion": "failure"}),
            "failed",
        );
        let answer = forge.executor().prepare(&scale_action(5)).await;
        assert!(
            matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("have failed")),
            "{answer:?}"
        );
        forge.pass_checks();
        forge.project.lock().unwrap().requests[0]["state"] = "closed".into();
        let answer = forge.executor().prepare(&scale_action(5)).await;
        assert!(
            matches!(&answer, Err(PortError::Refused { why, .. }) if why.contains("was closed without merging")),
            "{answer:?}"
        );
        assert_eq!(forge.pull_request_count(), 1);
        assert_eq!(
            forge.repository.read_file(CART_MANIFEST_PATH).unwrap(),
            cart_manifest(2, 3)
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rebuilds_pull_request_after_file_change() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.assert_pending(&scale_action(5), "begun").await;
    let first = forge
        .repository
        .git_bare(&["rev-parse", &forge.request_branch_name(&scale_action(5))]);
    forge
        .repository
        .commit("v3", &[(CART_MANIFEST_PATH, &cart_manifest(3, 3))]);
    forge.assert_pending(&scale_action(5), "begun").await;
    let second = forge
        .repository
        .git_bare(&["rev-parse", &forge.request_branch_name(&scale_action(5))]);
    assert_ne!(first, second);
    assert_eq!(
        forge
            .repository
            .git_bare(&["show", &format!("{second}:{CART_MANIFEST_PATH}")]),
        cart_manifest(3, 5).trim_end()
    );
    assert_eq!(
        forge.pull_request_count(),
        1,
        "the existing pull request must be reused after its branch is rebuilt"
    );
    // Commits that others add to the request's branch must not be merged.
    forge.pass_checks();
    let work_tree = forge.repository.path().join("other");
    forge.repository.git(
        forge.repository.path(),
        &[
            "clone",
            "--quiet",
            "--branch",
            &forge.request_branch_name(&scale_action(5)),
            "deploy.git",
            "other",
        ],
    );
    std::fs::write(work_tree.join("README.md"), "slipped in\n").unwrap();
    forge
        .repository
        .git(&work_tree, &["commit", "--quiet", "-a", "-m", "slipped in"]);
    forge.repository.git(&work_tree, &["push", "--quiet"]);
    forge.executor().apply("act-1", &scale_action(5), 7).await;
    assert_eq!(
        (
            forge.repository.read_file("README.md").unwrap(),
            forge.repository.read_file(CART_MANIFEST_PATH).unwrap()
        ),
        ("a cart is a cart\n".into(), cart_manifest(3, 5))
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn repeated_action_opens_new_pull_request() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.pass_checks();
    for (entry, token) in [("act-1", 7), ("act-2", 8)] {
        let before = forge.executor().prepare(&scale_action(5)).await.unwrap();
        forge
            .executor()
            .execute(&signed_claim(entry, &scale_action(5), token), &before, NOW)
            .await
            .unwrap();
        assert_eq!(
            forge.repository.read_file(CART_MANIFEST_PATH).unwrap(),
            cart_manifest(2, 5)
        );
        let mut project = forge.project.lock().unwrap();
        let request = project.requests.last_mut().unwrap();
        (request["state"], request["merged_at"]) = ("closed".into(), "2023-11-14T22:13:20Z".into());
        drop(project);
        forge.repository.commit(
            "back by hand",
            &[(CART_MANIFEST_PATH, &cart_manifest(2, 3))],
        );
    }
    assert_eq!(forge.pull_request_count(), 2);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn restart_keeps_timestamp_from_pull_request() {
    let (forge, restart) = (
        MockForge::new(ForgeKind::GitHub).await,
        cart_action(Remediation::RolloutRestart),
    );
    forge.pass_checks();
    let before = forge.executor().prepare(&restart).await.unwrap();
    let later = NOW.plus_ms(3_600_000);
    let receipt = forge
        .executor()
        .execute(&signed_claim("act-1", &restart, 7), &before, later)
        .await
        .unwrap();
    assert!(
        forge
            .repository
            .read_file(CART_MANIFEST_PATH)
            .unwrap()
            .contains("kubectl.kubernetes.io/restartedAt: \"2023-11-14T22:13:20Z\"")
    );
    let proof = forge
        .executor()
        .prove(&"act-1".into(), FencingToken(7), &restart, &before, later)
        .await
        .unwrap();
    assert_eq!(proof, ActionEffectStatus::Effect(receipt));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn abandon_closes_pull_request() {
    for kind in FORGES {
        let forge = MockForge::new(kind).await;
        forge.executor().abandon(&scale_action(5)).await.unwrap();
        forge.assert_pending(&scale_action(5), "begun").await;
        let routed =
            RoutingExecutor::new(MockClusterExecutor::new(Ok(json!({}))), forge.executor());
        for _ in 0..2 {
            routed.abandon(&scale_action(5)).await.unwrap();
        }
        assert_eq!(forge.project.lock().unwrap().requests[0]["state"], "closed");
        assert_eq!(
            forge.repository.git_bare(&["branch", "--list", "picket/*"]),
            ""
        );
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn maps_forge_errors() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let answer = async |status: u16| {
        forge.project.lock().unwrap().broken = Some(status);
        forge
            .executor()
            .prepare(&scale_action(5))
            .await
            .unwrap_err()
    };
    for status in [401, 403, 422, 302] {
        assert!(
            matches!(answer(status).await, PortError::Refused { .. }),
            "{status}"
        );
    }
    for status in [429, 500, 503] {
        assert!(
            matches!(answer(status).await, PortError::Unavailable { .. }),
            "{status}"
        );
    }
    let token = forge.repository.path().join("token");
    std::fs::write(&token, "").unwrap();
    let error = answer(200).await;
    assert!(
        matches!(&error, PortError::Refused { why, .. } if why.contains("contains no token")),
        "{error:?}"
    );
    assert_eq!(
        forge.repository.read_file(CART_MANIFEST_PATH).unwrap(),
        cart_manifest(2, 3)
    );
}
