//! Opens a pull request for an action if a forge is configured, so that people can see the change
//! and checks run before the merge (PROTOCOL.md, "GitOps").

use crate::forge::{CheckStatus, ForgeClient, NewPullRequest, PullRequestState};
use crate::git::{ExpectedBranchState, NewCommit};
use crate::location::{ManifestLocation, PULL_REQUEST_BRANCH_PREFIX};
use crate::plan::{self, MergeablePullRequest, PlanInput};
use crate::reading::refusal_error;
use crate::trailer::describe_action_or_undo;
use picket_core::action::Remediation;
use picket_core::ports::{PortError, PortResult};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use serde_json::Value;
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

/// Opens a pull request for the action if there is none, and returns it once its checks have
/// passed.
///
/// # Errors
/// `Unavailable` while checks are pending, `Refused` if one failed or a user closed the request.
pub(crate) async fn ensure_checks_passed(
    location: &ManifestLocation,
    forge: &ForgeClient,
    work: &Work,
    head: &str,
    reading: &PlanInput,
    now: Timestamp,
) -> PortResult<MergeablePullRequest> {
    let name = pull_request_branch_name(work);
    let branch = format!("{PULL_REQUEST_BRANCH_PREFIX}{name}");
    let at = plan::target_object(work.action());
    let requested =
        match find_reusable_pull_request_branch(location, work, head, reading, &name).await? {
            Some(requested) => requested,
            None => push_pull_request_branch(location, work, head, reading, &name, now).await?,
        };
    let title = format!("picket: {}", describe_action_or_undo(work));
    let body = pull_request_description(work);
    let wanted = NewPullRequest {
        branch: &branch,
        commit: &requested.commit,
        base: &location.entry.branch,
        title: &title,
        body: &body,
    };
    let request = forge.find_or_open_pull_request(&wanted).await?;
    match forge.fetch_check_status(&wanted, &request).await? {
        CheckStatus::Passed => Ok(requested),
        CheckStatus::Failed(which) => Err(refusal_error(
            &at,
            &format!("checks of {} have failed: {which}", request.url),
        )),
        CheckStatus::Pending(which) => {
            let pending = PortError::Unavailable {
                what: format!("the merge of {}", request.url),
                why: format!("its checks have not passed yet: {which}"),
            };
            location.pending.record(work, now, pending.clone());
            Err(pending)
        }
    }
}

fn pull_request_description(work: &Work) -> String {
    let evidence = "Picket's ledger records the reason and the required approvals under the \
                    digest below. The merge commit names the ledger entry.";
    let how = "Picket merges this request when its checks pass and the ledger permits it. Close \
               it to reject this specific change.";
    format!(
        "{}.\n\n{evidence}\n\n{how}\n\nWork: `{}`\n",
        describe_action_or_undo(work),
        work.digest()
    )
}

/// Returns the existing pull request branch if it contains exactly this action's change, on top of
/// an ancestor of `head`.
async fn find_reusable_pull_request_branch(
    location: &ManifestLocation,
    work: &Work,
    head: &str,
    reading: &PlanInput,
    name: &str,
) -> PortResult<Option<MergeablePullRequest>> {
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
    let requested = MergeablePullRequest {
        restarted_at: restart_time_in_pull_request(location, work, reading, &commit).await?,
        commit,
    };
    let with = PlanInput {
        request: Some(requested.clone()),
        ..reading.clone()
    };
    let Ok(planned) = plan::plan_commit(work, &with, Timestamp(0)) else {
        return Ok(None);
    };
    Ok((mirror.create_tree(parent, &planned.changes).await? == made.tree).then_some(requested))
}

/// Returns the `restartedAt` time that an existing pull request sets.
async fn restart_time_in_pull_request(
    location: &ManifestLocation,
    work: &Work,
    reading: &PlanInput,
    commit: &str,
) -> PortResult<Option<String>> {
    let action = work.action();
    let (at, path) = match plan::restart_with(action).zip(reading.restarted.as_ref()) {
        Some((restart, file)) => (plan::target_object(&restart), &file.path),
        None if matches!(action.remediation, Remediation::RolloutRestart) => {
            (plan::target_object(action), &reading.path)
        }
        None => return Ok(None),
    };
    let file = location.mirror.read_file(commit, path).await?;
    let manifest = file.and_then(|file| reading.find_target_manifest(&file.text, &at).ok());
    let time = manifest.and_then(|m| {
        m.object
            .pointer(&plan::restarted_at_pointer())
            .and_then(Value::as_str)
            .map(ToOwned::to_owned)
    });
    Ok(time.filter(|time| time.parse::<jiff::Timestamp>().is_ok()))
}

/// Creates or replaces the pull request's branch, on top of the head commit that was read.
async fn push_pull_request_branch(
    location: &ManifestLocation,
    work: &Work,
    head: &str,
    reading: &PlanInput,
    name: &str,
    now: Timestamp,
) -> PortResult<MergeablePullRequest> {
    let (mirror, at) = (&location.mirror, plan::target_object(work.action()));
    let planned = plan::plan_commit(work, reading, now).map_err(|why| refusal_error(&at, &why))?;
    let message = format!("picket: {}\n", describe_action_or_undo(work));
    let new = NewCommit {
        base: head,
        merged: None,
        changes: &planned.changes,
        message: &message,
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
        restarted_at: restart_time_in_pull_request(location, work, reading, &commit).await?,
        commit,
    })
}

/// Closes the action's pull request if it is open, and deletes its branch.
pub(crate) async fn abandon_pull_request(
    location: &ManifestLocation,
    forge: &ForgeClient,
    work: &Work,
) -> PortResult<()> {
    let name = pull_request_branch_name(work);
    location.fetch_head().await?;
    let Some(commit) = location.mirror.pull_request_branch_head(&name).await? else {
        return Ok(());
    };
    if let PullRequestState::Open(request) = forge
        .pull_request_state(
            &format!("{PULL_REQUEST_BRANCH_PREFIX}{name}"),
            &location.entry.branch,
            &commit,
        )
        .await?
    {
        forge.close_pull_request(&request).await?;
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
