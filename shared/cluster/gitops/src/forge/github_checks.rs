//! Decides whether all checks of a pull request have passed (docs.github.com/rest: checks,
//! commits/statuses, actions/workflow-runs, branches, repos/rules).
//!
//! The list of check runs is not enough: a job with `needs` appears only after the jobs before it
//! have ended, and an external system may not have reported yet.

use super::github::{HEADERS, owner_and_name};
use super::{CheckStatus, NewPullRequest, PullRequest};
use crate::http::{JsonClient, array_at, text_at};
use picket_core::ports::{PortError, PortResult};
use serde_json::Value;

/// The page size for GitHub's lists. Picket reads only one page, and does not merge if a list is
/// longer.
const PER_PAGE: usize = 100;

pub(super) struct GitHubRepository<'a> {
    pub api: &'a JsonClient,
    pub project: &'a str,
}

impl GitHubRepository<'_> {
    pub(super) async fn fetch_check_status(
        &self,
        change: &NewPullRequest<'_>,
        request: &PullRequest,
    ) -> PortResult<CheckStatus> {
        let commit = change.commit;
        // Read the check suites before the check runs: once all suites have ended, the list of runs
        // is complete.
        let suites = match self
            .get_single_page(&["commits", commit, "check-suites"], &[])
            .await
        {
            Err(error) if error.is_missing_permission() => {
                return self
                    .fetch_check_status_without_checks_api(commit, request)
                    .await;
            }
            answer => answer?,
        };
        let runs = self
            .get_single_page(&["commits", commit, "check-runs"], &[])
            .await?;
        let mut reported = self.commit_statuses(commit).await?;
        reported.extend(
            array_at(&runs, "/check_runs")
                .iter()
                .map(run_name_and_outcome),
        );
        let suites = array_at(&suites, "/check_suites")
            .iter()
            .filter_map(suite_outcome);
        let checks = CheckStatus::combine(
            reported
                .iter()
                .map(|(_, check)| check.clone())
                .chain(suites),
        );
        if checks != CheckStatus::Passed {
            return Ok(checks);
        }
        let mut missing = self.required_checks(change.base).await?;
        missing.retain(|required| !reported.iter().any(|(name, _)| name == required));
        Ok(if missing.is_empty() {
            CheckStatus::Passed
        } else {
            CheckStatus::Pending(format!("required, but not started: {}", missing.join(", ")))
        })
    }

    /// Fine-grained tokens cannot read checks. They see workflow runs and statuses, and only the
    /// merge state tells them about required checks and the checks of other apps.
    async fn fetch_check_status_without_checks_api(
        &self,
        commit: &str,
        request: &PullRequest,
    ) -> PortResult<CheckStatus> {
        let workflows = match self
            .get_single_page(&["actions", "runs"], &[("head_sha", commit)])
            .await
        {
            Err(error) if error.is_missing_permission() => {
                return Err(self
                    .api
                    .refused_error("the token needs `checks: read` or `actions: read`"));
            }
            answer => answer?,
        };
        let mut reported = self.commit_statuses(commit).await?;
        reported.extend(
            array_at(&workflows, "/workflow_runs")
                .iter()
                .map(run_name_and_outcome),
        );
        let checks = CheckStatus::combine(reported.into_iter().map(|(_, check)| check));
        if checks != CheckStatus::Passed {
            return Ok(checks);
        }
        let pull = self
            .get(&["pulls", &request.number.to_string()], &[])
            .await?;
        Ok(match text_at(&pull, "/mergeable_state") {
            _ if text_at(&pull, "/head/sha") != commit => {
                CheckStatus::Pending("the pull request still points to another commit".to_owned())
            }
            "clean" | "has_hooks" => CheckStatus::Passed,
            state => CheckStatus::Pending(format!("its merge state is `{state}`")),
        })
    }

    async fn commit_statuses(&self, commit: &str) -> PortResult<Vec<(String, CheckStatus)>> {
        let combined = self
            .get_single_page(&["commits", commit, "status"], &[])
            .await?;
        let named = |status: &Value| {
            let name = text_at(status, "/context");
            let check = match text_at(status, "/state") {
                "success" => CheckStatus::Passed,
                "pending" => CheckStatus::Pending(name.to_owned()),
                state => CheckStatus::Failed(format!("{name}: {state}")),
            };
            (name.to_owned(), check)
        };
        Ok(array_at(&combined, "/statuses").iter().map(named).collect())
    }

    /// Returns the checks that branch protection and rulesets require.
    async fn required_checks(&self, branch: &str) -> PortResult<Vec<String>> {
        let protected = self.get(&["branches", branch], &[]).await?;
        let rules = match self
            .get_single_page(&["rules", "branches", branch], &[])
            .await
        {
            // Older servers and private repositories on the free plan have no rulesets.
            Err(PortError::NotFound { .. }) => Value::Null,
            Err(error) if error.is_missing_permission() => Value::Null,
            answer => answer?,
        };
        let by_rules = array_at(&rules, "")
            .iter()
            .flat_map(|rule| array_at(rule, "/parameters/required_status_checks"))
            .map(|check| &check["context"]);
        let by_protection = array_at(&protected, "/protection/required_status_checks/contexts");
        Ok(by_rules
            .chain(by_protection)
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect())
    }

    async fn get_single_page(&self, path: &[&str], query: &[(&str, &str)]) -> PortResult<Value> {
        let per_page = PER_PAGE.to_string();
        let list = self
            .get(path, &[query, &[("per_page", &per_page)]].concat())
            .await?;
        if list["total_count"].as_u64() > Some(PER_PAGE as u64)
            || array_at(&list, "").len() >= PER_PAGE
        {
            let why = format!(
                "{} has too many entries for a page of {PER_PAGE}",
                path.join("/")
            );
            return Err(self.api.refused_error(&why));
        }
        Ok(list)
    }

    async fn get(&self, path: &[&str], query: &[(&str, &str)]) -> PortResult<Value> {
        let (owner, name) = owner_and_name(self.project);
        let mut url = self
            .api
            .url_for(&[&["repos", owner, name], path].concat())?;
        url.query_pairs_mut().extend_pairs(query);
        self.api.get(url, &HEADERS).await
    }
}

fn run_name_and_outcome(run: &Value) -> (String, CheckStatus) {
    let name = text_at(run, "/name");
    (name.to_owned(), run_outcome(name, run))
}

fn run_outcome(name: &str, run: &Value) -> CheckStatus {
    match (text_at(run, "/status"), text_at(run, "/conclusion")) {
        ("completed", "success" | "neutral" | "skipped") => CheckStatus::Passed,
        ("completed", conclusion) => CheckStatus::Failed(format!("{name}: {conclusion}")),
        _ => CheckStatus::Pending(name.to_owned()),
    }
}

/// Returns the outcome of a check suite if it blocks the merge. Ignores unused suites: GitHub
/// creates one for every installed app, and it stays queued forever if the app runs no checks.
fn suite_outcome(suite: &Value) -> Option<CheckStatus> {
    let app = text_at(suite, "/app/slug");
    let is_used = app == "github-actions" || suite["latest_check_runs_count"].as_u64() > Some(0);
    Some(run_outcome(app, suite)).filter(|check| is_used && *check != CheckStatus::Passed)
}
