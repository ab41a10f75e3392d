//! Tests that pull requests are opened once, and merged only when their checks have succeeded.

use crate::repository::CART_MANIFEST_PATH;
use crate::repository::{NOW, ScaleSteps as _, TestRepository, cart_manifest, scale_action};
use crate::routes::MockClusterExecutor;
use crate::server::{body, json_response, query, start_server};
use picket_core::action::Remediation;
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor as _, TargetSnapshot,
};
use picket_executor_conformance::{ExecutorSteps as _, assert_refused, cart_action, signed_claim};
use picket_gitops::{ForgeKind, ForgeSettings, GitOpsExecutor, GitOpsSettings, RoutingExecutor};
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};
use wiremock::matchers::{bearer_token, header, header_regex, method, path_regex};
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

/// The state of the mock forge.
#[derive(Default)]
struct MockProject {
    bare: PathBuf,
    /// Responses that replace the usual ones, by the end of their path.
    responses: BTreeMap<&'static str, ResponseTemplate>,
    requests: Vec<Value>,
    /// Check runs (GitHub) or pipelines (GitLab).
    checks: Vec<Value>,
}

/// A method, a pattern of the path below the project, and the answer.
type Endpoint = (
    &'static str,
    &'static str,
    fn(&mut MockProject, &Request) -> ResponseTemplate,
);

const GITHUB: [Endpoint; 8] = [
    ("GET", "pulls", |project, asked| {
        for part in ["state=all", "head=team%3Apicket%2F", "base=main"] {
            assert!(query(asked).contains(part), "{asked:?}");
        }
        json_response(200, &json!(project.requests))
    }),
    ("POST", "pulls", |project, asked| {
        let asked = body(asked);
        assert_eq!(asked["base"], "main");
        let number = project.requests.len() + 1;
        let head = json!({"ref": asked["head"], "sha": project.head_of(&asked["head"])});
        project.open(json!({"number": number, "html_url": format!("https://github.test/team/deploy/pull/{number}"),
            "state": "open", "merged_at": null, "head": head, "body": asked["body"], "title": asked["title"]}))
    }),
    ("PATCH", "pulls/1", |project, asked| {
        assert_eq!(body(asked), json!({"state": "closed"}));
        project.close()
    }),
    ("GET", "commits/.+/check-runs", |project, _| {
        let runs = json!({"total_count": project.checks.len(), "check_runs": project.checks});
        json_response(200, &runs)
    }),
    // An installed app that runs no checks.
    ("GET", "commits/.+/check-suites", |_, _| {
        let idle = json!({"app": {"slug": "x"}, "status": "queued", "latest_check_runs_count": 0});
        json_response(200, &json!({"total_count": 1, "check_suites": [idle]}))
    }),
    // GitHub reports "pending" as the combined state if there are no statuses.
    ("GET", "commits/.+/status", |_, _| {
        let none = json!({"state": "pending", "total_count": 0, "statuses": []});
        json_response(200, &none)
    }),
    ("GET", "branches/main", |_, _| {
        json_response(200, &json!({"protected": false}))
    }),
    ("GET", "rules/branches/main", |_, _| {
        json_response(403, &json!({"message": "Upgrade to GitHub Pro"}))
    }),
];

const GITLAB: [Endpoint; 5] = [
    ("GET", "merge_requests/.+", |project, _| {
        json_response(200, &json!(project.requests.last()))
    }),
    ("GET", "merge_requests", |project, asked| {
        for part in ["source_branch=picket%2F", "target_branch=main"] {
            assert!(query(asked).contains(part), "{asked:?}");
        }
        json_response(200, &json!(project.requests))
    }),
    ("POST", "merge_requests", |project, asked| {
        let asked = body(asked);
        assert_eq!(asked["target_branch"], "main");
        assert_eq!(asked["remove_source_branch"], true);
        let number = project.requests.len() + 1;
        let sha = project.head_of(&asked["source_branch"]);
        project.open(json!({"iid": number, "web_url": format!("https://gitlab.test/team/deploy/-/merge_requests/{number}"),
            "state": "opened", "source_branch": asked["source_branch"], "sha": sha, "title": asked["title"],
            "description": asked["description"]}))
    }),
    ("PUT", "merge_requests/1", |project, asked| {
        assert_eq!(body(asked), json!({"state_event": "close"}));
        project.close()
    }),
    ("GET", "pipelines", |project, asked| {
        assert!(query(asked).contains("sha="), "{asked:?}");
        json_response(200, &json!(project.checks))
    }),
];

impl MockProject {
    fn head_of(&self, branch: &Value) -> String {
        let mut git = Command::new("git");
        git.args(["rev-parse", "--verify", branch.as_str().unwrap()]);
        let output = git.current_dir(&self.bare).output().unwrap();
        assert!(output.status.success(), "the branch {branch} must exist");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn open(&mut self, request: Value) -> ResponseTemplate {
        self.requests.push(request.clone());
        json_response(201, &request)
    }

    fn close(&mut self) -> ResponseTemplate {
        self.requests[0]["state"] = "closed".into();
        json_response(200, &self.requests[0])
    }

    fn replaced_response(&self, asked: &Request) -> Option<ResponseTemplate> {
        let mut responses = self.responses.iter();
        let (_, response) = responses.find(|(end, _)| asked.url.path().ends_with(**end))?;
        Some(response.clone())
    }
}

pub struct MockForge {
    pub repository: TestRepository,
    pub server: MockServer,
    project: Arc<Mutex<MockProject>>,
    kind: ForgeKind,
}

impl MockForge {
    pub async fn new(kind: ForgeKind) -> Self {
        let repository = TestRepository::new();
        std::fs::write(repository.path().join("token"), "t0ken\n").unwrap();
        let project = Arc::new(Mutex::new(MockProject {
            bare: repository.bare_path(),
            ..MockProject::default()
        }));
        let shared = project.clone();
        let server = start_server(move |asked| {
            let replaced = shared.lock().unwrap().replaced_response(asked);
            replaced
                .unwrap_or_else(|| json_response(500, &json!({"message": "unexpected request"})))
        })
        .await;
        let endpoints: &[Endpoint] = if kind == ForgeKind::GitLab {
            &GITLAB
        } else {
            &GITHUB
        };
        for &(verb, path, answer) in endpoints {
            let given = Mock::given(method(verb));
            let given = if kind == ForgeKind::GitLab {
                given
                    .and(path_regex(format!(
                        "^/api/v4/projects/team%2Fdeploy/{path}$"
                    )))
                    .and(header("private-token", "t0ken"))
            } else {
                given
                    .and(path_regex(format!("^/repos/team/deploy/{path}$")))
                    .and(bearer_token("t0ken"))
                    .and(header("accept", "application/vnd.github+json"))
                    .and(header("x-github-api-version", "2022-11-28"))
                    .and(header_regex("user-agent", "."))
            };
            let shared = project.clone();
            let respond = move |asked: &Request| {
                let mut project = shared.lock().unwrap();
                let replaced = project.replaced_response(asked);
                replaced.unwrap_or_else(|| answer(&mut project, asked))
            };
            given.respond_with(respond).mount(&server).await;
        }
        Self {
            repository,
            server,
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
            api_url: format!("{}{version}", self.server.uri()),
            project: "team/deploy".into(),
            token_file: self.repository.path().join("token").display().to_string(),
            ..ForgeSettings::default()
        };
        settings
    }

    pub fn executor(&self) -> GitOpsExecutor {
        self.repository.executor_with(&self.settings(), "state")
    }

    /// Reports one check, in the words of GitLab.
    fn set_checks(&self, status: &str) {
        let check = match (self.kind, status) {
            (ForgeKind::GitLab, _) => json!({"id": 41, "status": status}),
            (_, "running") => json!({"name": "ci", "status": "in_progress", "conclusion": null}),
            (_, "failed") => json!({"name": "ci", "status": "completed", "conclusion": "failure"}),
            _ => json!({"name": "ci", "status": "completed", "conclusion": status}),
        };
        self.project.lock().unwrap().checks = vec![check];
    }

    pub fn pass_checks(&self) {
        self.set_checks("success");
    }

    pub async fn prepare_scale(&self) -> PortResult<TargetSnapshot> {
        self.executor().prepare_scale().await
    }

    /// Asserts that the scaling waits for a reason with these words.
    pub async fn assert_pending(&self, words: &str) {
        let head = self.repository.head();
        let error = self.prepare_scale().await.unwrap_err();
        assert_matches!(error, PortError::Unavailable { why, .. } if why.contains(words));
        assert_eq!(
            self.repository.head(),
            head,
            "opening a pull request must not move the deployed branch"
        );
    }

    pub fn override_response(&self, path_end: &'static str, status: u16, body: Value) {
        // Only a redirect makes use of the header.
        let response = json_response(status, &body).insert_header("location", "/elsewhere");
        let mut project = self.project.lock().unwrap();
        project.responses.insert(path_end, response);
    }

    fn pull_request_count(&self) -> usize {
        self.project.lock().unwrap().requests.len()
    }

    /// Returns the head of the branch that Picket has pushed for the scaling.
    pub fn requested_commit(&self) -> String {
        self.repository.git_bare(&["rev-parse", &request_branch()])
    }
}

fn request_branch() -> String {
    format!("picket/{}", &scale_action(5).digest().0[..16])
}

const FORGES: [ForgeKind; 2] = [ForgeKind::GitHub, ForgeKind::GitLab];

#[tokio::test]
#[ignore = "needs git, linux"]
async fn opens_pull_request_once_and_merges_after_checks() {
    for (kind, running) in FORGES.into_iter().zip(["ci", "pipeline 41: running"]) {
        let forge = MockForge::new(kind).await;
        forge.assert_pending("begun").await;
        forge.set_checks("running");
        forge.assert_pending(running).await;
        assert_eq!(forge.pull_request_count(), 1);
        let request = forge.project.lock().unwrap().requests[0].to_string();
        assert!(
            request.contains("scale east/shop/cart from 3 to 5 replicas")
                && request.contains(&scale_action(5).digest().0),
            "{request}"
        );
        let requested = forge.requested_commit();
        forge.pass_checks();
        // A change of another file does not invalidate the pull request.
        forge.repository.commit_file("README.md", "two carts\n");
        let head = forge.repository.head();
        let before = forge.prepare_scale().await.unwrap();
        assert_eq!(before.resource_version, head);
        let receipt = forge.executor().execute_scale(&before).await.unwrap();
        assert_eq!(
            forge
                .repository
                .git_bare(&["log", "-1", "--format=%P", "main"]),
            format!("{head} {requested}"),
            "the new head must be a merge commit of the pull request"
        );
        assert_eq!(forge.repository.cart(), cart_manifest(2, 5));
        assert_eq!(forge.repository.file("README.md"), "two carts\n");
        let proof = forge.executor().prove_scale(&before).await.unwrap();
        assert_eq!(proof, ActionEffectStatus::Effect(receipt));
        assert_eq!(forge.pull_request_count(), 1);
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn refuses_failed_checks_and_closed_pull_request() {
    for kind in FORGES {
        let forge = MockForge::new(kind).await;
        forge.set_checks("failed");
        let answer = forge.prepare_scale().await;
        assert_refused(&answer, "have failed");
        forge.pass_checks();
        forge.project.lock().unwrap().requests[0]["state"] = "closed".into();
        let answer = forge.prepare_scale().await;
        assert_refused(&answer, "was closed without merging");
        assert_eq!(forge.pull_request_count(), 1);
        assert_eq!(forge.repository.cart(), cart_manifest(2, 3));
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn rebuilds_pull_request_after_file_change() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.assert_pending("begun").await;
    let first = forge.requested_commit();
    forge.repository.commit_cart(&cart_manifest(3, 3));
    forge.assert_pending("begun").await;
    let second = forge.requested_commit();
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
    let repository = &forge.repository;
    let branch = request_branch();
    let clone = ["clone", "--quiet", "-b", &branch, "deploy.git", "other"];
    repository.git(repository.path(), &clone);
    let work_tree = repository.path().join("other");
    std::fs::write(work_tree.join("README.md"), "slipped in\n").unwrap();
    repository.git(&work_tree, &["commit", "--quiet", "-a", "-m", "slipped in"]);
    repository.git(&work_tree, &["push", "--quiet"]);
    forge.executor().apply("act-1", &scale_action(5), 7).await;
    assert_eq!(repository.file("README.md"), "a cart is a cart\n");
    assert_eq!(repository.cart(), cart_manifest(3, 5));
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn repeated_action_opens_new_pull_request() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.pass_checks();
    for (entry, token) in [("act-1", 7), ("act-2", 8)] {
        forge.executor().apply(entry, &scale_action(5), token).await;
        assert_eq!(forge.repository.cart(), cart_manifest(2, 5));
        let mut project = forge.project.lock().unwrap();
        let request = project.requests.last_mut().unwrap();
        (request["state"], request["merged_at"]) = ("closed".into(), "2023-11-14T22:13:20Z".into());
        drop(project);
        forge.repository.commit_cart(&cart_manifest(2, 3));
    }
    assert_eq!(forge.pull_request_count(), 2);
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn restart_keeps_timestamp_from_pull_request() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let restart = cart_action(Remediation::RolloutRestart);
    forge.pass_checks();
    let before = forge.executor().prepare(&restart).await.unwrap();
    let later = NOW.plus_ms(3_600_000);
    let claim = signed_claim("act-1", &restart, 7);
    let receipt = forge.executor().execute(&claim, &before, later).await;
    let cart = forge.repository.cart();
    assert!(cart.contains("kubectl.kubernetes.io/restartedAt: \"2023-11-14T22:13:20Z\""));
    let executor = forge.executor();
    let proof = executor.prove(claim.entry(), claim.token(), &restart, &before, later);
    assert_eq!(
        proof.await,
        Ok(ActionEffectStatus::Effect(receipt.unwrap()))
    );
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn abandon_closes_pull_request() {
    for kind in FORGES {
        let forge = MockForge::new(kind).await;
        forge.executor().abandon(&scale_action(5)).await.unwrap();
        forge.assert_pending("begun").await;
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
        forge.override_response("", status, json!({"message": "so it is"}));
        forge.prepare_scale().await.unwrap_err()
    };
    for status in [401, 403, 422, 302] {
        let error = answer(status).await;
        assert_matches!(error, PortError::Refused { .. }, "{status}");
    }
    for status in [429, 500, 503] {
        let error = answer(status).await;
        assert_matches!(error, PortError::Unavailable { .. }, "{status}");
    }
    let token = forge.repository.path().join("token");
    std::fs::write(&token, "").unwrap();
    assert_refused(&forge.prepare_scale().await, "contains no token");
    assert_eq!(forge.repository.cart(), cart_manifest(2, 3));
}
