//! Tests checks that appear late, tokens that cannot read checks, and rate limits.

use crate::forges::MockForge;
use crate::repository::{NOW, ScaleSteps as _};
use crate::routes::MockClusterExecutor;
use crate::server::{all_requests, json_response, start_server};
use picket_core::ports::PortError;
use picket_gitops::{ForgeKind, GitOpsExecutor, RoutingExecutor};
use serde_json::{Value, json};
use std::assert_matches;
use std::sync::{Arc, Mutex};
use std::time::Instant;

#[tokio::test]
#[ignore = "needs git, linux"]
async fn waits_for_jobs_that_are_not_listed_yet() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.pass_checks();
    let workflow = |status: &str, conclusion: Option<&str>| {
        let app = json!({"slug": "github-actions"});
        let suite = json!({"app": app, "status": status, "conclusion": conclusion});
        forge.override_response("/check-suites", 200, json!({"check_suites": [suite]}));
    };
    workflow("in_progress", None);
    forge.assert_pending("github-actions").await;
    workflow("completed", Some("startup_failure"));
    let error = forge.prepare_scale().await.unwrap_err();
    assert_matches!(error, PortError::Refused { .. });
    workflow("completed", Some("success"));
    forge.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn waits_for_required_checks_that_have_not_begun() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    forge.pass_checks();
    let branch = json!({"protection": {"required_status_checks": {"contexts": ["ci", "scan"]}}});
    forge.override_response("/deploy/branches/main", 200, branch);
    let rules = json!([{"parameters": {"required_status_checks": [{"context": "e2e"}]}}]);
    forge.override_response("/rules/branches/main", 200, rules);
    forge.assert_pending("not started: e2e, scan").await;
    let statuses = ["e2e", "scan"].map(|name| json!({"context": name, "state": "success"}));
    forge.override_response("/status", 200, json!({"statuses": statuses}));
    forge.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_fine_grained_token_uses_workflows_and_the_merge_state() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let forbidden = json!({"message": "Resource not accessible by personal access token"});
    for path in ["/check-suites", "/check-runs", "/actions/runs"] {
        forge.override_response(path, 403, forbidden.clone());
    }
    let error = forge.prepare_scale().await.unwrap_err();
    assert!(error.to_string().contains("`actions: read`"), "{error}");
    let commit = forge.requested_commit();
    let show = |run: &Value, state: &str| {
        forge.override_response("/actions/runs", 200, json!({"workflow_runs": [run]}));
        let pull = json!({"head": {"sha": commit}, "mergeable_state": state});
        forge.override_response("/pulls/1", 200, pull);
    };
    show(&json!({"name": "lint", "status": "queued"}), "clean");
    forge.assert_pending("lint").await;
    let passed = json!({"name": "lint", "status": "completed", "conclusion": "success"});
    for state in ["blocked", "unstable", "unknown"] {
        show(&passed, state);
        forge.assert_pending(state).await;
    }
    show(&passed, "clean");
    forge.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn waits_for_both_branch_and_merge_request_pipelines() {
    let forge = MockForge::new(ForgeKind::GitLab).await;
    let pipelines = |status: &str| {
        json!([
            {"id": 3, "ref": "refs/merge-requests/1/head", "status": "success"},
            {"id": 2, "ref": "picket/1", "status": status},
            {"id": 1, "ref": "picket/1", "status": "failed"},
        ])
    };
    forge.override_response("/pipelines", 200, pipelines("running"));
    forge.assert_pending("pipeline 2: running").await;
    forge.override_response("/pipelines", 200, pipelines("success"));
    forge.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn a_pipeline_for_merged_results_counts_if_it_has_tested_the_commit() {
    let forge = MockForge::new(ForgeKind::GitLab).await;
    forge.assert_pending("none has begun").await;
    let commit = forge.requested_commit();
    let show = |status: &str, parent: &str| {
        let pipeline =
            json!({"id": 7, "ref": "refs/merge-requests/1/merge", "sha": "abc", "status": status});
        forge.override_response("/merge_requests/1", 200, json!({"head_pipeline": pipeline}));
        forge.override_response("/commits/abc", 200, json!({"parent_ids": ["base", parent]}));
    };
    show("success", "replaced");
    forge.assert_pending("an earlier commit").await;
    show("running", &commit);
    forge.assert_pending("pipeline 7: running").await;
    show("success", &commit);
    forge.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn the_doctor_names_rules_that_would_refuse_the_first_commit() {
    use ForgeKind::{GitHub, GitLab};
    let (default, own) = ("picket@localhost", "picket@example.com");
    let for_reader = |rules: Value| json!({"data": {"project": {"pushRules": rules}}});
    let none = json!({});
    let members = json!({"member_check": true});
    let read_none = for_reader(Value::Null);
    let read_members = for_reader(json!({"memberCheck": true}));
    let read_signed = for_reader(json!({"rejectUnsignedCommits": true}));
    let signed = json!([{"type": "required_signatures"}]);
    for (kind, status, rules, email, words) in [
        (GitLab, 200, &members, default, Some(default)),
        (GitLab, 200, &members, own, None),
        (GitLab, 403, &none, default, Some("cannot be read")),
        (GitLab, 403, &read_none, default, None),
        (GitLab, 403, &read_members, default, Some("check who")),
        (GitLab, 403, &read_members, own, None),
        (GitLab, 403, &read_signed, own, Some("signing_key_file")),
        (GitLab, 404, &none, default, None),
        (GitHub, 200, &signed, own, Some("signing_key_file")),
    ] {
        let forge = MockForge::new(kind).await;
        forge.override_response("deploy", 200, json!({}));
        forge.override_response("/api/graphql", 200, rules.clone());
        for path in ["/push_rule", "/rules/branches/main"] {
            forge.override_response(path, status, rules.clone());
        }
        let mut settings = forge.settings();
        settings.author_email = email.into();
        let git = forge.repository.executor_with(&settings, "state");
        let executor = RoutingExecutor::new(MockClusterExecutor::new(Ok(Value::Null)), git);
        let survey = executor
            .survey(&"east".into(), Instant::now())
            .await
            .unwrap();
        match (words, &survey.objections[..]) {
            (Some(words), [(_, why)]) => assert!(why.contains(words), "{why}"),
            (None, []) => {}
            _ => panic!("{rules}: {survey:?}"),
        }
    }
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn polls_running_checks_every_ten_seconds() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let now = Arc::new(Mutex::new(NOW));
    let (time, state) = (now.clone(), forge.repository.path().join("state"));
    let clock = Arc::new(move || *time.lock().unwrap());
    let executor = GitOpsExecutor::open(&forge.settings(), &"east".into(), &state, clock).unwrap();
    let pending = executor.prepare_scale().await.unwrap_err();
    let requests = all_requests(&forge.server).await.len();
    forge.pass_checks();
    *now.lock().unwrap() = NOW.plus_ms(9_999);
    assert_eq!(executor.prepare_scale().await, Err(pending));
    assert_eq!(all_requests(&forge.server).await.len(), requests);
    *now.lock().unwrap() = NOW.plus_ms(10_000);
    executor.prepare_scale().await.unwrap();
}

#[tokio::test]
#[ignore = "needs git, linux"]
async fn sends_nothing_until_a_rate_limit_ends() {
    let forge = MockForge::new(ForgeKind::GitHub).await;
    let used_up = vec![
        ("x-ratelimit-remaining", "0"),
        ("x-ratelimit-reset", "1700000900"),
        ("date", "Tue, 14 Nov 2023 22:13:20 GMT"),
    ];
    for (status, headers, page, pause_s) in [
        (403, used_up, "", 900),
        (403, vec![("retry-after", "120")], "", 120),
        (403, vec![], "#about-secondary-rate-limits", 60),
        (429, vec![], "", 60),
        (429, vec![("retry-after", "0")], "", 0),
    ] {
        let response =
            json_response(status, &json!({"documentation_url": page})).append_headers(headers);
        let server = start_server(move |_| response.clone()).await;
        let mut settings = forge.settings();
        settings.entries[0].forge.api_url = server.uri();
        let executor = forge.repository.executor_with(&settings, "state");
        let first = executor.prepare_scale().await.unwrap_err().to_string();
        assert!(first.ends_with(&format!("another {pause_s} s")), "{first}");
        let second = executor.prepare_scale().await.unwrap_err();
        assert_matches!(second, PortError::Unavailable { .. });
        let sent = all_requests(&server).await.len();
        assert_eq!(sent, if pause_s == 0 { 2 } else { 1 });
    }
}
