//! Opens a pull request for an action if a forge is configured, so that people can see the change
//! and checks run before the merge (docs/internals/protocol.md, "Other targets").

use crate::branch::{Branch, PULL_REQUEST_BRANCH_PREFIX};
use crate::forge::{CheckStatus, ForgeClient, NewPullRequest, PullRequest, PullRequestState};
use crate::git::{ExpectedBranchState, NewCommit};
use crate::plan;
use crate::planner::refusal_error;
use crate::prepared::{MergeablePullRequest, Prepared};
use crate::trailer::{self, describe_action_or_undo};
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// Number of hex digits of the action's digest in the name of its pull request branch.
const BRANCH_DIGEST_DIGITS: usize = 16;

/// Minimum interval between two polls of running checks. The actuator retries several times a
/// second, which would use up GitHub's 5,000 requests an hour within minutes.
const CHECKS_POLL_INTERVAL_MS: i64 = 10_000;

/// The pull requests whose checks were running within the last [`CHECKS_POLL_INTERVAL_MS`], by
/// branch name.
#[derive(Debug, Default)]
pub(crate) struct PendingChecks(Mutex<BTreeMap<String, (Timestamp, PortError)>>);

impl PendingChecks {
    /// Returns the cached error if the checks of the action's pull request were pending less than
    /// [`CHECKS_POLL_INTERVAL_MS`] ago.
    pub(crate) fn ensure_recheck_due(&self, work: &Work, now: Timestamp) -> PortResult<()> {
        let mut pending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pending.retain(|_, (at, _)| *at <= now && now < at.plus_ms(CHECKS_POLL_INTERVAL_MS));
        pending
            .get(&pull_request_branch_name(work))
            .map_or(Ok(()), |(_, answer)| Err(answer.clone()))
    }

    fn record(&self, work: &Work, now: Timestamp, answer: PortError) {
        let mut pending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pending.insert(pull_request_branch_name(work), (now, answer));
    }
}

/// Returns the name of the action's pull request branch, without the `picket/` prefix.
fn pull_request_branch_name(work: &Work) -> String {
    work.digest().0.chars().take(BRANCH_DIGEST_DIGITS).collect()
}

/// An action's change, to be put into a pull request.
pub(crate) struct Request<'a> {
    pub location: &'a Branch,
    pub forge: &'a ForgeClient,
    pub work: &'a Work,
    pub head: &'a str,
    pub prepared: &'a Prepared,
    pub now: Timestamp,
}

impl Request<'_> {
    /// Opens the pull request if there is none. With `checks`, it also reads them.
    ///
    /// # Errors
    /// `Refused` if a user closed the request.
    pub(crate) async fn open(
        &self,
        body: &str,
        checks: bool,
    ) -> PortResult<(MergeablePullRequest, PullRequest, CheckStatus)> {
        let name = pull_request_branch_name(self.work);
        let requested = match find_reusable_pull_request_branch(self, &name).await? {
            Some(requested) => requested,
            None => push_pull_request_branch(self, &name).await?,
        };
        let wanted = NewPullRequest {
            branch: &format!("{PULL_REQUEST_BRANCH_PREFIX}{name}"),
            commit: &requested.commit,
            base: &self.location.name,
            title: &format!("picket: {}", describe_action_or_undo(self.work)),
            body,
        };
        let request = self.forge.find_or_open_pull_request(&wanted).await?;
        let status = match checks {
            true => self.forge.fetch_check_status(&wanted, &request).await?,
            false => CheckStatus::Passed,
        };
        Ok((requested, request, status))
    }

    /// Returns the pull request that Picket merges itself, once its checks have passed.
    ///
    /// # Errors
    /// `Unavailable` while checks are pending, `Refused` if one failed or a user closed the request.
    pub(crate) async fn ensure_checks_passed(&self) -> PortResult<MergeablePullRequest> {
        let body = format!(
            "{}.\n\n{}\n\nPicket merges this request when its checks pass and the ledger permits it. \
             Close it to reject this specific change.\n\nWork: `{}`\n",
            describe_action_or_undo(self.work),
            self.prepared.reason,
            self.work.digest()
        );
        match self.open(&body, true).await? {
            (requested, _, CheckStatus::Passed) => Ok(requested),
            (_, request, CheckStatus::Failed(which)) => Err(refusal_error(
                &plan::first_manifest(self.work.action()),
                &format!("checks of {} have failed: {which}", request.url),
            )),
            (_, request, CheckStatus::Pending(which)) => {
                let pending = PortError::Unavailable {
                    what: format!("the merge of {}", request.url),
                    why: format!("its checks have not passed yet: {which}"),
                };
                self.location
                    .pending
                    .record(self.work, self.now, pending.clone());
                Err(pending)
            }
        }
    }
}

/// Returns the existing pull request branch if it contains exactly this action's change, on top of
/// an ancestor of the head.
async fn find_reusable_pull_request_branch(
    request: &Request<'_>,
    name: &str,
) -> PortResult<Option<MergeablePullRequest>> {
    let Request {
        location,
        head,
        prepared,
        ..
    } = *request;
    let mirror = &location.mirror;
    let Some(commit) = mirror.pull_request_branch_head(name).await? else {
        return Ok(None);
    };
    // The branch was already merged, so this action repeats an earlier one and needs a new pull
    // request.
    if mirror.is_ancestor(&commit, head).await? {
        return Ok(None);
    }
    let made = mirror
        .read_commit(&commit, location.allowed_signers())
        .await?;
    let [parent] = made.parents.as_slice() else {
        return Ok(None);
    };
    if !location.is_picket_commit(&made) || !mirror.is_ancestor(parent, head).await? {
        return Ok(None);
    }
    let at = Timestamp(made.at_s.saturating_mul(1000));
    let is_same = mirror.create_tree(parent, &prepared.changes_at(at)).await? == made.tree;
    Ok(is_same.then(|| MergeablePullRequest {
        commit,
        restarted_at: plan::rfc3339(at).ok(),
    }))
}

/// Creates or replaces the pull request's branch, on top of the head commit that was read.
async fn push_pull_request_branch(
    request: &Request<'_>,
    name: &str,
) -> PortResult<MergeablePullRequest> {
    let Request {
        location,
        work,
        head,
        prepared,
        now,
        ..
    } = *request;
    let mirror = &location.mirror;
    let new = NewCommit {
        base: head,
        merged: None,
        changes: &prepared.changes_at(now),
        message: &trailer::summary(work, &prepared.reason),
        at: now,
    };
    let commit = mirror.create_commit(&new, &location.author).await?;
    let old = mirror.pull_request_branch_head(name).await?;
    let lease = old
        .as_deref()
        .map_or(ExpectedBranchState::Absent, ExpectedBranchState::At);
    match mirror
        .push(
            &format!("refs/heads/{PULL_REQUEST_BRANCH_PREFIX}{name}"),
            Some(&commit),
            lease,
        )
        .await
    {
        Ok(()) => {}
        Err(PortError::Timeout { what }) => {
            // The outcome is unknown. A dry run shows whether the server refuses the credentials.
            mirror.check_push_permission(head).await?;
            let why = "it was interrupted; the next attempt reads the branch again".to_owned();
            return Err(PortError::Unavailable { what, why });
        }
        Err(PortError::Conflict { what }) => {
            return Err(PortError::Unavailable {
                what,
                why: "the request's branch has moved; the next attempt reads it again".to_owned(),
            });
        }
        Err(error) => return Err(error),
    }
    Ok(MergeablePullRequest {
        restarted_at: plan::rfc3339(now).ok(),
        commit,
    })
}

/// Returns true if the last fetch showed a branch for the action's pull request.
pub(crate) async fn is_known(location: &Branch, work: &Work) -> bool {
    let head = location
        .mirror
        .pull_request_branch_head(&pull_request_branch_name(work))
        .await;
    location.repository.merged_by == crate::settings::Merger::Picket && matches!(head, Ok(Some(_)))
}

/// Closes the action's pull request if it is open, and deletes its branch. The branch of a request
/// that a person closed stays, because it records which change was rejected.
pub(crate) async fn abandon_pull_request(location: &Branch, work: &Work) -> PortResult<()> {
    let Some(forge) = &location.forge else {
        return Ok(());
    };
    let _guard = location.mirror.lock().await;
    let name = pull_request_branch_name(work);
    location.fetch_head().await?;
    let Some(commit) = location.mirror.pull_request_branch_head(&name).await? else {
        return Ok(());
    };
    match forge
        .pull_request_state(
            &format!("{PULL_REQUEST_BRANCH_PREFIX}{name}"),
            &location.name,
            &commit,
        )
        .await?
    {
        PullRequestState::Open(request) => forge.close_pull_request(&request).await?,
        PullRequestState::Rejected(_) => return Ok(()),
        PullRequestState::None => {}
    }
    location
        .mirror
        .push(
            &format!("refs/heads/{PULL_REQUEST_BRANCH_PREFIX}{name}"),
            None,
            ExpectedBranchState::At(&commit),
        )
        .await
}
