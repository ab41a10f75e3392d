//! A client for GitLab's REST API v4 (docs.gitlab.com/api: merge_requests, pipelines, commits).

use super::{CheckStatus, NewPullRequest, PullRequest, PullRequestState};
use crate::http::{JsonClient, array_at, text_at};
use picket_core::ports::PortResult;
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub(super) async fn merge_request_state(
    api: &JsonClient,
    project: &str,
    branch: &str,
    base: &str,
    commit: &str,
) -> PortResult<PullRequestState> {
    let mut url = api.url_for(&["projects", project, "merge_requests"])?;
    url.query_pairs_mut()
        .append_pair("state", "all")
        .append_pair("source_branch", branch)
        .append_pair("target_branch", base);
    let answer = api.get(url, &[]).await?;
    let merges: Vec<&Value> = answer
        .as_array()
        .into_iter()
        .flatten()
        .filter(|merge| text_at(merge, "/source_branch") == branch)
        .collect();
    if let Some(open) = merges
        .iter()
        .find(|merge| matches!(text_at(merge, "/state"), "opened" | "locked"))
    {
        return parse_merge_request(api, open).map(PullRequestState::Open);
    }
    let closed =
        |merge: &&&Value| text_at(merge, "/state") == "closed" && text_at(merge, "/sha") == commit;
    merges
        .iter()
        .find(closed)
        .map_or(Ok(PullRequestState::None), |merge| {
            parse_merge_request(api, merge).map(PullRequestState::Rejected)
        })
}

pub(super) async fn open_merge_request(
    api: &JsonClient,
    project: &str,
    new_request: &NewPullRequest<'_>,
) -> PortResult<PullRequest> {
    let body = json!({
        "source_branch": new_request.branch,
        "target_branch": new_request.base,
        "title": new_request.title,
        "description": new_request.body,
        "remove_source_branch": true,
    });
    let answer = api
        .send(
            Method::POST,
            api.url_for(&["projects", project, "merge_requests"])?,
            &[],
            &body,
        )
        .await?;
    parse_merge_request(api, &answer)
}

pub(super) async fn close_merge_request(
    api: &JsonClient,
    project: &str,
    request: &PullRequest,
) -> PortResult<()> {
    let url = api.url_for(&[
        "projects",
        project,
        "merge_requests",
        &request.number.to_string(),
    ])?;
    api.send(Method::PUT, url, &[], &json!({"state_event": "close"}))
        .await
        .map(drop)
}

/// Combines the newest pipeline of each ref: a commit can have one for its branch and one for its
/// merge request.
pub(super) async fn pipeline_status(
    api: &JsonClient,
    project: &str,
    commit: &str,
    request: &PullRequest,
) -> PortResult<CheckStatus> {
    let mut url = api.url_for(&["projects", project, "pipelines"])?;
    url.query_pairs_mut()
        .append_pair("sha", commit)
        .append_pair("order_by", "id")
        .append_pair("sort", "desc")
        .append_pair("per_page", "100");
    let answer = api.get(url, &[]).await?;
    let mut seen = BTreeSet::new();
    let newest = array_at(&answer, "")
        .iter()
        .filter(|pipeline| seen.insert(text_at(pipeline, "/ref")));
    let mut outcomes: Vec<_> = newest.map(pipeline_outcome).collect();
    outcomes.extend(merged_result_status(api, project, commit, request).await?);
    Ok(CheckStatus::combine(outcomes.into_iter()))
}

/// A pipeline for merged results runs on a merge commit of GitLab's, so only the request shows it.
async fn merged_result_status(
    api: &JsonClient,
    project: &str,
    commit: &str,
    request: &PullRequest,
) -> PortResult<Option<CheckStatus>> {
    let number = request.number.to_string();
    let url = api.url_for(&["projects", project, "merge_requests", &number])?;
    let merge = api.get(url, &[]).await?;
    let pipeline = &merge["head_pipeline"];
    if text_at(pipeline, "/ref") != format!("refs/merge-requests/{number}/merge") {
        return Ok(None);
    }
    let tested = text_at(pipeline, "/sha");
    let url = api.url_for(&["projects", project, "repository", "commits", tested])?;
    let tested = api.get(url, &[]).await?;
    // After a push, the request keeps its old pipeline until the next one exists.
    Ok(Some(
        if array_at(&tested, "/parent_ids").contains(&json!(commit)) {
            pipeline_outcome(pipeline)
        } else {
            CheckStatus::Pending(format!(
                "pipeline {} has tested an earlier commit",
                pipeline["id"]
            ))
        },
    ))
}

fn pipeline_outcome(pipeline: &Value) -> CheckStatus {
    let (id, status) = (
        pipeline.get("id").cloned().unwrap_or_default(),
        text_at(pipeline, "/status"),
    );
    let summary = format!("pipeline {id}: {status}");
    match status {
        "success" => CheckStatus::Passed,
        // A skipped or cancelled pipeline counts as failed, because it has not tested the commit.
        "failed" | "canceled" | "canceling" | "skipped" => CheckStatus::Failed(summary),
        _ => CheckStatus::Pending(summary),
    }
}

fn parse_merge_request(api: &JsonClient, merge: &Value) -> PortResult<PullRequest> {
    let number = merge
        .get("iid")
        .and_then(Value::as_u64)
        .ok_or_else(|| api.unavailable_error("the response has no merge request number"))?;
    Ok(PullRequest {
        number,
        url: text_at(merge, "/web_url").to_owned(),
    })
}
