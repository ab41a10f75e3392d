//! Executes actions as git commits (PROTOCOL.md: Act, Proof, Undo, GitOps).

use crate::delivery::{
    DeliveryController as _, SyncBlocker, SyncStatusPoller, label_matches_application,
    tracking_label,
};
use crate::git::Author;
use crate::live::LiveTarget;
use crate::location::{FENCE_ATTEMPTS_MAX, ManifestLocation};
use crate::plan::{self, ACTION_ID_POINTER, CommitPlan, PlanInput};
use crate::reading::refusal_error;
use crate::settings::{GitOpsEntry, GitOpsSettings, GitOpsSettingsProblem};
use crate::{proof, reading, request, trailer};
use picket_core::action::RemediationKind;
use picket_core::claim::ClaimedAction;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::owner::ManagingTool;
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Why an executor cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum GitOpsError {
    #[error("{0}")]
    Settings(GitOpsSettingsProblem),
    /// A file or directory cannot be used.
    #[error("{0}")]
    Unusable(String),
    /// Another process uses the state directory.
    #[error("{0}: in use by another process")]
    Locked(String),
}

/// Executes actions in the branches of one cluster's namespaces.
pub struct GitOpsExecutor {
    locations: Vec<ManifestLocation>,
    clock: Clock,
    /// Held for the executor's lifetime, because a second process in the same directory would
    /// remove this one's git locks.
    _lock: DirectoryLock,
}

/// The lock of the state directory.
struct DirectoryLock(std::fs::File);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that is just being started may have
        // inherited it, and would keep the lock.
        drop(self.0.unlock());
    }
}

impl fmt::Debug for GitOpsExecutor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GitOpsExecutor")
            .field("places", &self.locations)
            .finish_non_exhaustive()
    }
}

impl GitOpsExecutor {
    /// Creates an executor for one cluster. `state` must be a directory of its own. Its contents
    /// may be deleted between two actions.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid, a file cannot be used, or another
    /// process uses the directory.
    pub fn open(
        settings: &GitOpsSettings,
        cluster: &ClusterName,
        state: &Path,
        clock: Clock,
    ) -> Result<Self, GitOpsError> {
        if let Some(problem) = settings.problems().into_iter().next() {
            return Err(GitOpsError::Settings(problem));
        }
        let unusable =
            |e: std::io::Error| GitOpsError::Unusable(format!("{}: {e}", state.display()));
        std::fs::create_dir_all(state).map_err(unusable)?;
        let lock = std::fs::File::create(state.join("lock")).map_err(unusable)?;
        lock.try_lock()
            .map_err(|_| GitOpsError::Locked(state.display().to_string()))?;
        let file = |name: &str| Some(name.to_owned()).filter(|name| !name.is_empty());
        let author = Arc::new(Author {
            name: settings.author_name.clone(),
            email: settings.author_email.clone(),
            signing_key_file: file(&settings.signing_key_file),
            allowed_signers_file: file(&settings.allowed_signers_file),
        });
        let (git, http) = (
            Duration::from_secs(settings.git_timeout_s),
            Duration::from_secs(settings.http_timeout_s),
        );
        let entries = settings
            .entries
            .iter()
            .filter(|entry| entry.cluster == cluster.as_str());
        let location = |entry: &GitOpsEntry| {
            ManifestLocation::new(entry.clone(), author.clone(), state, git, http)
        };
        let locations = entries
            .map(location)
            .collect::<Result<_, _>>()
            .map_err(GitOpsError::Unusable)?;
        Ok(Self {
            locations,
            clock,
            _lock: DirectoryLock(lock),
        })
    }

    /// Returns true if an entry of the settings covers the service's namespace.
    #[must_use]
    pub fn covers_service(&self, service: &ServiceId) -> bool {
        self.find_location(service).is_some()
    }

    /// Returns a poller for the Argo CD and Flux controllers of the configured branches.
    #[must_use]
    pub fn sync_status_poller(&self) -> SyncStatusPoller {
        let delivered = self.locations.iter().filter_map(|location| {
            Some((location.mirror.display_name(), location.controller.clone()?))
        });
        SyncStatusPoller::new(delivered)
    }

    fn find_location(&self, service: &ServiceId) -> Option<&ManifestLocation> {
        let is_of = |location: &&ManifestLocation| {
            location.entry.cluster == service.cluster.as_str()
                && location.entry.namespaces.contains(&service.namespace)
        };
        self.locations.iter().find(is_of)
    }

    fn require_location(&self, service: &ServiceId) -> PortResult<&ManifestLocation> {
        self.find_location(service).ok_or_else(|| {
            PortError::refused(
                format!("a change of {service} in git"),
                format!(
                    "the GitOps settings have no entry for namespace {} in cluster {}",
                    service.namespace, service.cluster
                ),
            )
        })
    }

    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// Describes what would revert a direct write to the live object, such as Argo CD or the next
    /// Helm upgrade. Returns `None` if the object is not deployed from git.
    pub(crate) async fn describe_deploying_tool(
        &self,
        work: &Work,
        live: LiveTarget<'_>,
    ) -> PortResult<Option<String>> {
        let (action, Some(object)) = (work.action(), live.object) else {
            return Ok(None);
        };
        // A certificate renewal changes no field of a manifest, so no sync reverts it.
        if action.kind() == RemediationKind::RenewCertificate {
            return Ok(None);
        }
        if let Some(controller) = ManagingTool::detect_gitops_controller(object) {
            return Ok(Some(controller.to_string()));
        }
        let location = self.require_location(&action.service)?;
        if reading::helm_values(&location.entry, action).is_some() {
            return Ok(Some("the next Helm upgrade".to_owned()));
        }
        let Some(label) = tracking_label(object, &location.entry.controller) else {
            return Ok(None);
        };
        if label_matches_application(label, &location.entry.controller) {
            return Ok(Some(format!("Argo CD ({label})")));
        }
        // Helm and users set the same label, so also require a manifest in the repository.
        let _guard = location.mirror.lock().await;
        let at = plan::target_object(action);
        let key = plan::object_key(&at);
        let is_defined =
            reading::may_contain_manifest(location, &location.fetch_head().await?, key).await?;
        Ok(is_defined.then(|| format!("the next sync of {}", location.mirror.display_name())))
    }

    /// Prepares the commit for an action or undo, and checks it against `live`, the target's state
    /// in the cluster.
    pub(crate) async fn prepare_with_live_target(
        &self,
        work: &Work,
        live: LiveTarget<'_>,
    ) -> PortResult<TargetSnapshot> {
        let (action, at) = (work.action(), plan::target_object(work.action()));
        plan::ensure_supported(action).map_err(|why| refusal_error(&at, &why))?;
        if !crate::settings::is_valid_kubernetes_name(&at.name)
            || !crate::settings::is_valid_kubernetes_name(&at.namespace)
        {
            return Err(refusal_error(&at, "not a valid Kubernetes name"));
        }
        let location = self.require_location(&action.service)?;
        location.pending.ensure_recheck_due(work, self.now())?;
        ensure_sync_is_not_blocked(location, &at).await?;
        let _guard = location.mirror.lock().await;
        let head = location.fetch_head().await?;
        let token = location
            .read_fences(&head)
            .await?
            .get(&Scope::of(&action.service))
            .copied();
        let mut reading = reading::read_plan_input(location, work, &head, live).await?;
        plan::plan_commit(work, &reading, Timestamp(0)).map_err(|why| refusal_error(&at, &why))?;
        match &location.forge {
            Some(forge) => {
                reading.request = Some(
                    request::ensure_checks_passed(
                        location,
                        forge,
                        work,
                        &head,
                        &reading,
                        self.now(),
                    )
                    .await?,
                )
            }
            None => location.mirror.check_push_permission(&head).await?,
        }
        let content =
            serde_json::to_value(&reading).map_err(|e| refusal_error(&at, &e.to_string()))?;
        Ok(TargetSnapshot {
            object: at,
            resource_version: head,
            token,
            content,
        })
    }
}

impl RemediationExecutor for GitOpsExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.prepare_with_live_target(work, LiveTarget::default())
            .await
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let (work, at) = (claimed.work(), &before.object);
        let location = self.require_location(&work.action().service)?;
        let reading = decode_prepared_state(location, work, before)?;
        // The branch already has a higher fence (I3). Refuse here, because the git server does not
        // compare tokens and would accept the push.
        if before
            .token
            .is_some_and(|current| current > claimed.token())
        {
            return Err(refusal_error(at, "it has accepted a higher fencing token"));
        }
        let to_error = |why: String| refusal_error(at, &why);
        let planned = plan::plan_commit(work, &reading, now).map_err(to_error)?;
        let scope = Scope::of(&work.action().service);
        let message =
            trailer::action_commit_message(work, claimed.entry(), at, &scope, claimed.token())
                .map_err(to_error)?;
        let _guard = location.mirror.lock().await;
        ensure_commits_fetched(location, before, &reading).await?;
        let merged = reading
            .request
            .as_ref()
            .map(|request| request.commit.as_str());
        let commit = location
            .commit_and_push(
                &before.resource_version,
                merged,
                &planned.changes,
                &message,
                now,
            )
            .await?;
        trigger_sync(location, &commit, now);
        Ok(build_receipt(before, claimed.entry(), planned, commit, now))
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        let location = self.require_location(&work.action().service)?;
        let reading = decode_prepared_state(location, work, before)?;
        let _guard = location.mirror.lock().await;
        let claim = proof::ClaimToProve {
            entry,
            token,
            work,
            before,
            reading: &reading,
        };
        for _ in 0..FENCE_ATTEMPTS_MAX {
            let raised = match proof::find_claim_on_branch(location, &claim)
                .await
                .map_err(make_permission_error_retryable)?
            {
                proof::ClaimCommitStatus::Landed { commit, planned } => {
                    return Ok(ActionEffectStatus::Effect(build_receipt(
                        before, entry, planned, commit, now,
                    )));
                }
                proof::ClaimCommitStatus::CannotTell(why) => {
                    return Ok(ActionEffectStatus::Neither(why));
                }
                proof::ClaimCommitStatus::Superseded => return Ok(ActionEffectStatus::Absence),
                proof::ClaimCommitStatus::Unmoved => {
                    proof::raise_fence_above_claim(location, &claim, self.now()).await
                }
            };
            match raised {
                Ok(()) => return Ok(ActionEffectStatus::Absence),
                // The branch moved before the fence commit was pushed, so search it for the claim's
                // commit again.
                Err(PortError::Conflict { .. }) => {}
                Err(error) => return Err(make_permission_error_retryable(error)),
            }
        }
        Err(PortError::Unavailable {
            what: format!("the fence of {}", location.mirror.display_name()),
            why: format!("the branch kept moving; gave up after {FENCE_ATTEMPTS_MAX} attempts"),
        })
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        let service = &work.action().service;
        let location = self.require_location(service)?;
        let _guard = location.mirror.lock().await;
        location
            .raise_fences(&[(Scope::of(service), token)], self.now())
            .await
            .map_err(make_permission_error_retryable)
    }

    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        for location in &self.locations {
            let _guard = location.mirror.lock().await;
            let wanted: Vec<_> = location.scopes().map(|scope| (scope, token)).collect();
            location
                .raise_fences(&wanted, self.now())
                .await
                .map_err(make_permission_error_retryable)?;
        }
        Ok(Vec::new())
    }

    /// Closes the action's pull request and deletes its branch.
    async fn abandon(&self, work: &Work) -> PortResult<()> {
        let location = self.require_location(&work.action().service)?;
        let _guard = location.mirror.lock().await;
        match &location.forge {
            Some(forge) => request::abandon_pull_request(location, forge, work).await,
            None => Ok(()),
        }
    }
}

/// Refuses to commit while Argo CD or Flux would not sync. The commit would reach the cluster
/// later, when the observer no longer checks the action's result.
async fn ensure_sync_is_not_blocked(location: &ManifestLocation, at: &ObjectRef) -> PortResult<()> {
    let Some(controller) = &location.controller else {
        return Ok(());
    };
    match controller.hold().await {
        Ok(None) => Ok(()),
        Ok(Some(SyncBlocker::Planned(why))) => Err(refusal_error(at, &why)),
        Ok(Some(SyncBlocker::Busy)) => Err(PortError::Unavailable {
            what: format!("the delivery of {}", location.mirror.display_name()),
            why: "another sync is running".to_owned(),
        }),
        // Continue, because the controller syncs and respects its sync windows even while its API
        // is down.
        Err(error) => {
            tracing::warn!(%error, "cannot check whether deliveries are on hold");
            Ok(())
        }
    }
}

/// Asks Argo CD or Flux to sync, once and in the background. The action is complete once its commit
/// is on the branch, and the controller may answer after the action's deadline.
fn trigger_sync(location: &ManifestLocation, commit: &str, now: Timestamp) {
    let Some(controller) = location.controller.clone() else {
        return;
    };
    let (mark, commit) = (format!("{}/{commit}", now.0), commit.to_owned());
    tokio::spawn(async move {
        if let Err(error) = controller.request_sync(&commit, &mark).await {
            tracing::warn!(%error, %commit, "the change was pushed, but the sync request failed");
        }
    });
}

/// Turns a missing permission into a temporary error, so that the actuator retries `prove` or
/// `fence`. Giving up would leave open whether the write can still land.
fn make_permission_error_retryable(error: PortError) -> PortError {
    match error {
        PortError::Refused { what, why, .. } => PortError::Unavailable { what, why },
        other => other,
    }
}

/// Fetches the commits that `prepare` read, if the local copy was lost since. A commit id fixes the
/// commit's content, so the write still depends only on data from before the claim [M3].
async fn ensure_commits_fetched(
    location: &ManifestLocation,
    before: &TargetSnapshot,
    reading: &PlanInput,
) -> PortResult<()> {
    let commits = || {
        [
            Some(before.resource_version.as_str()),
            reading.request.as_ref().map(|r| r.commit.as_str()),
        ]
        .into_iter()
        .flatten()
    };
    for fetched in [false, true] {
        let mut all = true;
        for commit in commits() {
            all &= location.mirror.has_commit(commit).await?;
        }
        match (all, fetched) {
            (true, _) => return Ok(()),
            (false, false) => drop(location.fetch_head().await?),
            (false, true) => {}
        }
    }
    Err(PortError::Conflict {
        what: location.mirror.display_name(),
    })
}

fn build_receipt(
    before: &TargetSnapshot,
    entry: &EntryId,
    planned: CommitPlan,
    commit: String,
    now: Timestamp,
) -> Receipt {
    let CommitPlan {
        before: mut fields_before,
        after: mut fields_after,
        ..
    } = planned;
    fields_before.insert(ACTION_ID_POINTER.to_owned(), Value::Null);
    fields_after.insert(ACTION_ID_POINTER.to_owned(), json!(entry.as_str()));
    Receipt {
        object: before.object.clone(),
        before: fields_before,
        after: fields_after,
        resource_version_before: before.resource_version.clone(),
        resource_version_after: commit,
        applied_at: now,
    }
}

fn decode_prepared_state(
    location: &ManifestLocation,
    work: &Work,
    before: &TargetSnapshot,
) -> PortResult<PlanInput> {
    let at: &ObjectRef = &before.object;
    if *at != plan::target_object(work.action()) {
        return Err(refusal_error(
            at,
            "the prepared state belongs to another object",
        ));
    }
    let damaged = |why: String| PortError::Damaged {
        what: format!("the prepared state of {}/{}", at.namespace, at.name),
        why,
    };
    let reading: PlanInput =
        serde_json::from_value(before.content.clone()).map_err(|e| damaged(e.to_string()))?;
    if reading.branch != location.mirror.display_name() {
        return Err(damaged(format!(
            "it was read from {}, but the configured branch is now {}",
            reading.branch,
            location.mirror.display_name()
        )));
    }
    if !crate::git::is_object_id(&before.resource_version) {
        return Err(damaged("its version is not a commit id".to_owned()));
    }
    Ok(reading)
}
