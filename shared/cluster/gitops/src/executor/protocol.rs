//! The steps of the action protocol: prepare, push, prove and fence.

use super::*;

impl RemediationExecutor for GitOpsExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        self.prepare_task(self.task_from_owners(work, Vec::new()).await?)
            .await
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        let (work, at) = (claimed.work(), &before.object);
        let (location, reading) = self.decode_prepared_state(work, before)?;
        let location = &location;
        // The branch already has a higher fence (I3). Refuse here, because the git server does not
        // compare tokens and would accept the push.
        if before
            .token
            .is_some_and(|current| current > claimed.token())
        {
            return Err(refusal_error(at, "it has accepted a higher fencing token"));
        }
        let to_error = |why: String| refusal_error(at, &why);
        let scope = Scope::of(&work.action().service);
        let message = trailer::action_commit_message(
            work,
            claimed.entry(),
            &scope,
            claimed.token(),
            &reading.reason,
        )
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
                &reading.changes_at(now),
                &message,
                now,
            )
            .await?;
        for controller in self.controllers_for(&work.action().service, &reading) {
            trigger_sync(controller, &commit, now);
        }
        if location
            .forge
            .as_ref()
            .is_some_and(|forge| !forge.notices_merges())
        {
            let (location, work) = (location.clone(), work.clone());
            tokio::spawn(async move {
                if let Err(error) = request::abandon_pull_request(&location, &work).await {
                    tracing::warn!(%error, "the change was merged, but its pull request is still open");
                }
            });
        }
        Ok(reading.receipt(before, claimed.entry(), commit, [now, now]))
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        let (location, reading) = self.decode_prepared_state(work, before)?;
        let location = &location;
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
                proof::ClaimCommitStatus::Landed { commit, at } => {
                    return Ok(ActionEffectStatus::Effect(reading.receipt(
                        before,
                        entry,
                        commit,
                        [at, now],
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
        let branch = self.branch_of(service, "", "")?;
        self.fence_branch(&branch, &[(Scope::of(service), token)])
            .await
    }

    /// Pushes one commit to each branch of the entries. A branch that fails delays no other.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let mut wanted: BTreeMap<String, (&Branch, Vec<_>)> = BTreeMap::new();
        for (entry, branch) in &self.entries {
            let scope = |namespace: &String| {
                (
                    Scope::Namespace(entry.cluster.as_str().into(), namespace.clone()),
                    token,
                )
            };
            let (_, scopes) = wanted
                .entry(branch.mirror.display_name())
                .or_insert((branch, Vec::new()));
            scopes.extend(entry.namespaces.iter().map(scope));
        }
        let mut pushes = Vec::new();
        for (branch, scopes) in wanted.values() {
            pushes.push(self.fence_branch(branch, scopes));
        }
        futures::future::join_all(pushes)
            .await
            .into_iter()
            .collect::<PortResult<()>>()?;
        Ok(Vec::new())
    }

    /// Closes the action's pull request and deletes its branch.
    async fn abandon(&self, work: &Work) -> PortResult<()> {
        let own = self
            .entry_for(&work.action().service)
            .map(|(_, branch)| branch.clone());
        for branch in self.sources.branches() {
            if own.as_ref().is_some_and(|own| Arc::ptr_eq(own, &branch))
                || request::is_known(&branch, work).await
            {
                request::abandon_pull_request(&branch, work).await?;
            }
        }
        Ok(())
    }
}

/// Refuses to commit while Argo CD or Flux would not sync. The commit would reach the cluster
/// later, when the observer no longer checks the action's result.
pub(super) async fn ensure_sync_is_not_blocked(
    controller: ControllerClient,
    location: &Branch,
    at: &ObjectRef,
) -> PortResult<()> {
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
fn trigger_sync(controller: ControllerClient, commit: &str, now: Timestamp) {
    let (mark, commit) = (format!("{}/{commit}", now.0), commit.to_owned());
    tokio::spawn(async move {
        if let Err(error) = controller.request_sync(&commit, &mark).await {
            tracing::warn!(%error, %commit, "the change was pushed, but the sync request failed");
        }
    });
}

/// Turns a missing permission into a temporary error, so that the actuator retries `prove` or
/// `fence`. Giving up would leave open whether the write can still land.
pub(super) fn make_permission_error_retryable(error: PortError) -> PortError {
    match error {
        PortError::Refused { what, why, .. } => PortError::Unavailable { what, why },
        other => other,
    }
}

/// Fetches the commits that `prepare` read, if the local copy was lost since. A commit id fixes the
/// commit's content, so the write still depends only on data from before the claim [M3].
async fn ensure_commits_fetched(
    location: &Branch,
    before: &TargetSnapshot,
    reading: &Prepared,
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
