//! Pull requests and merge requests, and their checks.

mod commit_rules;
mod gitea;
mod github;
mod github_checks;
mod gitlab;

use crate::http::{JsonClient, TokenHeader, text_at};
use crate::settings::{ForgeKind, ForgeSettings};
use picket_core::ports::PortResult;
use serde_json::Value;
use std::time::Duration;

/// The status of a pull request's checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckStatus {
    /// All checks succeeded.
    Passed,
    /// Some checks are not finished; the text names them.
    Pending(String),
    /// At least one check failed; the text names them.
    Failed(String),
}

impl CheckStatus {
    /// Combines the results of individual checks. The result is `Passed` only if at least one has
    /// run.
    fn combine(checks: impl Iterator<Item = Self>) -> Self {
        let (mut has_passed, mut pending, mut failed) = (false, Vec::new(), Vec::new());
        for check in checks {
            match check {
                Self::Passed => has_passed = true,
                Self::Pending(name) => pending.push(name),
                Self::Failed(name) => failed.push(name),
            }
        }
        if !failed.is_empty() {
            Self::Failed(failed.join(", "))
        } else if !pending.is_empty() {
            Self::Pending(pending.join(", "))
        } else if has_passed {
            Self::Passed
        } else {
            Self::Pending("none has begun".to_owned())
        }
    }
}

/// A pull request on GitHub, or a merge request on GitLab.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PullRequest {
    pub number: u64,
    /// The URL of the pull request's web page.
    pub url: String,
}

/// The state of the pull requests for a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PullRequestState {
    Open(PullRequest),
    /// A user closed the pull request for exactly this commit without merging it.
    Rejected(PullRequest),
    /// The branch has no pull request.
    None,
}

/// What has become of a pull request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Open,
    Closed,
    Merged { by: String },
}

/// The content of a new pull request.
#[derive(Clone, Debug)]
pub(crate) struct NewPullRequest<'a> {
    /// The branch with the change.
    pub branch: &'a str,
    /// The head commit of `branch`.
    pub commit: &'a str,
    /// The branch to merge into.
    pub base: &'a str,
    /// The title, on a single line.
    pub title: &'a str,
    /// The description, in Markdown.
    pub body: &'a str,
}

/// A client for one project on a forge.
#[derive(Clone, Debug)]
pub(crate) struct ForgeClient {
    api: JsonClient,
    kind: ForgeKind,
    project: String,
    require_checks: bool,
}

impl ForgeClient {
    /// Creates a client from validated settings. Returns `None` if no forge is configured.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub(crate) fn from_settings(
        settings: &ForgeSettings,
        timeout: Duration,
    ) -> Result<Option<Self>, String> {
        let (what, credential) = match settings.kind {
            ForgeKind::None => return Ok(None),
            _ if settings.token_file.is_empty() => return Ok(None),
            ForgeKind::Gitea => ("Gitea", TokenHeader::Bearer),
            ForgeKind::GitHub => ("GitHub", TokenHeader::Bearer),
            ForgeKind::GitLab => ("GitLab", TokenHeader::PrivateToken),
        };
        let api = JsonClient::new(
            what,
            &settings.api_url,
            &settings.token_file,
            &settings.ca_file,
            credential,
            timeout,
        )?;
        Ok(Some(Self {
            api,
            kind: settings.kind,
            project: settings.project.clone(),
            require_checks: settings.require_checks,
        }))
    }

    /// Returns the open pull request for the branch, and opens one if there is none.
    ///
    /// # Errors
    /// `Refused` if a user closed the pull request for this commit.
    pub(crate) async fn find_or_open_pull_request(
        &self,
        new_request: &NewPullRequest<'_>,
    ) -> PortResult<PullRequest> {
        match self
            .pull_request_state(new_request.branch, new_request.base, new_request.commit)
            .await?
        {
            PullRequestState::Open(request) => Ok(request),
            PullRequestState::Rejected(request) => Err(self.api.refused_error(&format!(
                "the request {} was closed without merging",
                request.url
            ))),
            PullRequestState::None if self.kind == ForgeKind::GitLab => {
                gitlab::open_merge_request(&self.api, &self.project, new_request).await
            }
            PullRequestState::None => {
                github::open_pull_request(&self.api, &self.project, new_request).await
            }
        }
    }

    /// Returns the state of the pull requests for the branch.
    pub(crate) async fn pull_request_state(
        &self,
        branch: &str,
        base: &str,
        commit: &str,
    ) -> PortResult<PullRequestState> {
        match self.kind {
            ForgeKind::GitLab => {
                gitlab::merge_request_state(&self.api, &self.project, branch, base, commit).await
            }
            _ => github::pull_request_state(&self.api, &self.project, branch, base, commit).await,
        }
    }

    /// Returns the status of the commit's checks. If checks are not required, returns
    /// `Passed` without a call.
    pub(crate) async fn fetch_check_status(
        &self,
        change: &NewPullRequest<'_>,
        request: &PullRequest,
    ) -> PortResult<CheckStatus> {
        let (api, project) = (&self.api, self.project.as_str());
        match self.kind {
            _ if !self.require_checks => Ok(CheckStatus::Passed),
            ForgeKind::Gitea => gitea::commit_status(api, project, change.commit).await,
            ForgeKind::GitLab => {
                gitlab::pipeline_status(api, project, change.commit, request).await
            }
            _ => {
                github_checks::GitHubRepository { api, project }
                    .fetch_check_status(change, request)
                    .await
            }
        }
    }

    async fn get_in_project(&self, steps: &[&str]) -> PortResult<Value> {
        let (owner, name) = github::owner_and_name(&self.project);
        let project = match self.kind {
            ForgeKind::GitLab => vec!["projects", &self.project],
            _ => vec!["repos", owner, name],
        };
        self.api
            .get(self.api.url_for(&[&project, steps].concat())?, &[])
            .await
    }

    /// Checks that the token can read the project.
    pub(crate) async fn check_access(&self) -> PortResult<()> {
        self.get_in_project(&[]).await.map(drop)
    }

    pub(crate) async fn fate(&self, request: &PullRequest) -> PortResult<Fate> {
        let list = if self.kind == ForgeKind::GitLab {
            "merge_requests"
        } else {
            "pulls"
        };
        let found = self
            .get_in_project(&[list, &request.number.to_string()])
            .await?;
        let names = [
            "/merged_by/login",
            "/merge_user/username",
            "/merged_by/username",
        ];
        let by = names.iter().find_map(|at| found.pointer(at)?.as_str());
        Ok(match text_at(&found, "/state") {
            state if state == "merged" || found["merged"] == true => Fate::Merged {
                by: by.unwrap_or("someone").to_owned(),
            },
            "closed" => Fate::Closed,
            _ => Fate::Open,
        })
    }

    /// Returns false if a pull request stays open after its commit was pushed to the base branch.
    pub(crate) fn notices_merges(&self) -> bool {
        self.kind != ForgeKind::Gitea
    }

    /// Closes a pull request without merging it.
    pub(crate) async fn close_pull_request(&self, request: &PullRequest) -> PortResult<()> {
        match self.kind {
            ForgeKind::GitLab => {
                gitlab::close_merge_request(&self.api, &self.project, request).await
            }
            _ => github::close_pull_request(&self.api, &self.project, request).await,
        }
    }
}
