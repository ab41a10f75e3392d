//! A client for GitHub's REST API, version 2022-11-28 (docs.github.com/rest: pulls).

use super::{NewPullRequest, PullRequest, PullRequestState};
use crate::http::{JsonClient, text_at};
use picket_core::ports::PortResult;
use reqwest::Method;
use serde_json::{Value, json};

pub(super) const HEADERS: [(&str, &str); 2] = [
    ("accept", "application/vnd.github+json"),
    ("x-github-api-version", "2022-11-28"),
];

pub(super) fn owner_and_name(project: &str) -> (&str, &str) {
    project.split_once('/').unwrap_or((project, ""))
}

pub(super) async fn pull_request_state(
    api: &JsonClient,
    project: &str,
    branch: &str,
    base: &str,
    commit: &str,
) -> PortResult<PullRequestState> {
    let (owner, name) = owner_and_name(project);
    let mut url = api.url_for(&["repos", owner, name, "pulls"])?;
    url.query_pairs_mut()
        .append_pair("state", "all")
        .append_pair("head", &format!("{owner}:{branch}"))
        .append_pair("base", base);
    let answer = api.get(url, &HEADERS).await?;
    // Filter by head branch here too, in case the server ignored the filter.
    let pulls: Vec<&Value> = answer
        .as_array()
        .into_iter()
        .flatten()
        .filter(|pull| text_at(pull, "/head/ref") == branch)
        .collect();
    if let Some(open) = pulls.iter().find(|pull| text_at(pull, "/state") == "open") {
        return parse_pull_request(api, open).map(PullRequestState::Open);
    }
    let closed = |pull: &&&Value| {
        text_at(pull, "/head/sha") == commit && pull.get("merged_at").is_none_or(Value::is_null)
    };
    pulls
        .iter()
        .find(closed)
        .map_or(Ok(PullRequestState::None), |pull| {
            parse_pull_request(api, pull).map(PullRequestState::Rejected)
        })
}

pub(super) async fn open_pull_request(
    api: &JsonClient,
    project: &str,
    new_request: &NewPullRequest<'_>,
) -> PortResult<PullRequest> {
    let (owner, name) = owner_and_name(project);
    let body = json!({
        "title": new_request.title,
        "head": new_request.branch,
        "base": new_request.base,
        "body": new_request.body,
    });
    let answer = api
        .send(
            Method::POST,
            api.url_for(&["repos", owner, name, "pulls"])?,
            &HEADERS,
            &body,
        )
        .await?;
    parse_pull_request(api, &answer)
}

pub(super) async fn close_pull_request(
    api: &JsonClient,
    project: &str,
    request: &PullRequest,
) -> PortResult<()> {
    let (owner, name) = owner_and_name(project);
    let url = api.url_for(&["repos", owner, name, "pulls", &request.number.to_string()])?;
    api.send(Method::PATCH, url, &HEADERS, &json!({"state": "closed"}))
        .await
        .map(drop)
}

fn parse_pull_request(api: &JsonClient, pull: &Value) -> PortResult<PullRequest> {
    let number = pull
        .get("number")
        .and_then(Value::as_u64)
        .ok_or_else(|| api.unavailable_error("the response has no pull request number"))?;
    Ok(PullRequest {
        number,
        url: text_at(pull, "/html_url").to_owned(),
    })
}
