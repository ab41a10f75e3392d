//! Executes actions as git commits (docs/internals/protocol.md: Proof, Undo, Other targets).

mod protocol;
mod remote;

use crate::branch::{Branch, FENCE_ATTEMPTS_MAX};
use crate::delivery::{
    ArgoCdClient, ControllerClient, DeliveryController as _, SyncBlocker, SyncStatusPoller,
};
use crate::plan::{self, LiveTarget};
use crate::planner::{Planned, Task, parts_of, refusal_error};
use crate::prepared::Prepared;
use crate::render::Key;
use crate::request::{self, Request};
use crate::settings::is_valid_kubernetes_name;
use crate::settings::{
    ControllerKind, ControllerSettings, GitOpsEntry, GitOpsSettings, GitOpsSettingsProblem, Merger,
};
use crate::sources::{Sources, lock, not_allowed};
use crate::{owners, proof, trailer};
use picket_core::action::Digest;
use picket_core::claim::ClaimedAction;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Clock;
use picket_core::time::Timestamp;
use picket_sealing::ActuatorKey;
use protocol::{ensure_sync_is_not_blocked, make_permission_error_retryable};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};

/// Maximum number of previewed actions whose reason is kept for their commit.
const REASONS_MAX: usize = 256;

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
    pub(crate) entries: Vec<(GitOpsEntry, Arc<Branch>)>,
    pub(crate) settings: GitOpsSettings,
    pub(crate) sources: Arc<Sources>,
    reasons: Mutex<BTreeMap<Digest, String>>,
    clock: Clock,
    key: Option<ActuatorKey>,
    /// Held for the executor's lifetime, because a second process in the same directory would
    /// remove this one's git locks.
    _lock: Option<DirectoryLock>,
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
            .field("sources", &self.sources)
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
        // A process that was killed leaves its files behind.
        drop(std::fs::remove_dir_all(state.join("renderings")));
        let sources = Arc::new(Sources::new(
            settings,
            &state.canonicalize().map_err(unusable)?,
        ));
        let mut entries = Vec::new();
        for entry in settings
            .entries
            .iter()
            .filter(|entry| entry.cluster == cluster.as_str())
        {
            ControllerClient::from_settings(&entry.controller, sources.timeouts[1])
                .map_err(GitOpsError::Unusable)?;
            let branch = sources.branch(entry.to_repository(), &entry.branch);
            entries.push((
                entry.clone(),
                branch.map_err(|e| GitOpsError::Unusable(e.to_string()))?,
            ));
        }
        Ok(Self {
            entries,
            settings: settings.clone(),
            sources,
            reasons: Mutex::default(),
            clock,
            key: None,
            _lock: Some(DirectoryLock(lock)),
        })
    }

    /// Creates an executor that may contact nothing, for a cluster without GitOps settings.
    #[must_use]
    pub fn without_repositories(clock: Clock) -> Self {
        let settings = GitOpsSettings::default();
        Self {
            entries: Vec::new(),
            sources: Arc::new(Sources::new(&settings, &std::env::temp_dir())),
            settings,
            reasons: Mutex::default(),
            clock,
            key: None,
            _lock: None,
        }
    }

    /// Lets the executor open the hidden values of a restore, and key the digest of its diff.
    #[must_use]
    pub fn with_key(mut self, key: ActuatorKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Returns a poller for the Argo CD and Flux controllers of the entries.
    #[must_use]
    pub fn sync_status_poller(&self) -> SyncStatusPoller {
        let delivered = self.entries.iter().filter_map(|(entry, branch)| {
            Some((
                branch.mirror.display_name(),
                self.client(&entry.controller)?,
            ))
        });
        SyncStatusPoller::new(delivered)
    }

    pub(crate) fn entry_for(&self, service: &ServiceId) -> Option<&(GitOpsEntry, Arc<Branch>)> {
        let covers = |entry: &GitOpsEntry| {
            entry.cluster == service.cluster.as_str()
                && entry.namespaces.contains(&service.namespace)
        };
        self.entries.iter().find(|(entry, _)| covers(entry))
    }

    pub(crate) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    pub(crate) fn client(&self, settings: &ControllerSettings) -> Option<ControllerClient> {
        let client = ControllerClient::from_settings(settings, self.sources.timeouts[1]);
        client
            .inspect_err(|why| tracing::warn!(%why, "cannot reach the delivery controller"))
            .ok()?
    }

    fn controller_settings(&self, service: &ServiceId) -> &ControllerSettings {
        self.entry_for(service)
            .map_or(&self.settings.controller, |(entry, _)| &entry.controller)
    }

    /// Returns the clients for the owners that a commit waits for.
    fn controllers_for(&self, service: &ServiceId, prepared: &Prepared) -> Vec<ControllerClient> {
        let client = |(namespace, application): (String, String)| {
            self.client(&ControllerSettings {
                namespace,
                application,
                ..self.controller_settings(service).clone()
            })
        };
        prepared.syncs.iter().cloned().filter_map(client).collect()
    }

    async fn applications(&self, settings: &ControllerSettings) -> PortResult<Vec<Value>> {
        let client = ArgoCdClient::new(settings, self.sources.timeouts[1]);
        client
            .map_err(|why| PortError::refused("Argo CD", why))?
            .applications()
            .await
    }

    /// Finds the owners of the action's object among `objects`, or else through the API of Argo CD.
    pub(crate) async fn task(
        &self,
        work: &Work,
        live: LiveTarget,
        mut objects: Vec<Value>,
    ) -> PortResult<Task> {
        let (action, at) = (work.action(), plan::first_manifest(work.action()));
        if !is_valid_kubernetes_name(&at.name) || !is_valid_kubernetes_name(&at.namespace) {
            return Err(refusal_error(&at, "not a valid Kubernetes name"));
        }
        let (entry, key) = (
            self.entry_for(&action.service).cloned(),
            plan::anchor_key(action),
        );
        let (controller, object) = (
            self.controller_settings(&action.service),
            live.object.as_ref(),
        );
        let is_argo_cd = controller.kind == ControllerKind::ArgoCd;
        if is_argo_cd && !controller.destination.is_empty() {
            objects.retain(|one| !crate::render::is_owner(one));
            objects.extend(self.remote_applications(controller, &key, object).await?);
        }
        let mut owners = owners::find(&objects, &key, object, &controller.destination)
            .map_err(|why| refusal_error(&at, &why))?;
        if owners.is_empty() && is_argo_cd && entry.is_some() {
            let claimed =
                owners::claimed_application(object).filter(|name| *name != controller.application);
            let mut named = Vec::new();
            for application in [controller.application.clone()].into_iter().chain(claimed) {
                // Argo CD deploys a commit even while its API is down.
                match self
                    .applications(&ControllerSettings {
                        application,
                        ..controller.clone()
                    })
                    .await
                {
                    Ok(found) => named.extend(found),
                    Err(error) => tracing::warn!(%error, "cannot read the Application"),
                }
            }
            // The entry's own Application shows what Argo CD calls this cluster.
            let own = named
                .first()
                .filter(|one| one["metadata"]["name"] == *controller.application);
            let is_here = |one: &Value| {
                own.is_some_and(|own| {
                    ["server", "name"].iter().all(|field| {
                        own["spec"]["destination"][field] == one["spec"]["destination"][field]
                    })
                })
            };
            owners.extend(
                named
                    .iter()
                    .find(|one| is_here(one) && owners::lists(one, &key, None))
                    .cloned(),
            );
        }
        Ok(Task {
            work: work.clone(),
            live,
            objects: objects.into(),
            owners,
            entry,
            can_sync: is_argo_cd,
            key: self.key.clone(),
            parts: Vec::new(),
        })
    }

    /// Returns the task of all steps of an action or undo, without their state in the cluster.
    pub(crate) async fn task_from_owners(
        &self,
        work: &Work,
        objects: Vec<Value>,
    ) -> PortResult<Task> {
        let mut parts: Vec<Task> = Vec::new();
        for part in parts_of(work) {
            let mut task = self
                .task(&part, LiveTarget::default(), objects.clone())
                .await?;
            if let Some(first) = parts.first() {
                task.objects = first.objects.clone();
            }
            parts.push(task);
        }
        Ok(Task::of_parts(work, parts))
    }

    /// Keeps the cause of an action for its commit.
    pub(crate) fn remember_reason(&self, work: &Work, reason: String) {
        let mut reasons = lock(&self.reasons);
        if reasons.len() >= REASONS_MAX {
            reasons.pop_first();
        }
        reasons.insert(work.digest(), reason);
    }

    /// Finds the edit, and checks that the controller would deploy it now.
    pub(crate) async fn plan(&self, task: Task) -> PortResult<(Planned, Prepared)> {
        let (work, has_entry) = (task.work.clone(), task.entry.is_some());
        let (service, at) = (&work.action().service, plan::first_manifest(work.action()));
        let planned = task.run(&self.sources, Task::plan).await?;
        let (
            Planned {
                plan,
                branch,
                readers,
                ..
            },
            controller,
        ) = (&planned, self.controller_settings(service));
        let sync = |reader: &Option<Key>| match (
            controller.kind,
            reader.as_ref().map(|key| (key.kind.as_str(), key)),
        ) {
            (ControllerKind::ArgoCd, Some(("Application", key)))
            | (ControllerKind::Flux, Some(("Kustomization", key))) => {
                Some((key.namespace.clone(), key.name.clone()))
            }
            (ControllerKind::Flux, _) if has_entry => {
                Some((controller.namespace.clone(), controller.application.clone()))
            }
            _ => None,
        };
        let reason = lock(&self.reasons).get(&work.digest()).cloned();
        let prepared = Prepared {
            branch: branch.mirror.display_name(),
            repository: branch.repository.url.clone(),
            branch_name: branch.name.clone(),
            changes: plan.changes.clone(),
            before: plan.before.clone(),
            after: plan.after.clone(),
            steps: plan.steps.clone(),
            reason: reason
                .iter()
                .chain(&plan.notes)
                .cloned()
                .collect::<Vec<_>>()
                .join(" "),
            request: None,
            syncs: readers.iter().filter_map(sync).collect(),
            diff_digest: Some(plan.digest.clone()),
            needs_approval: plan.needs_approval && matches!(work, Work::Do { .. }),
        };
        if branch.repository.merged_by == Merger::Picket {
            for controller in self.controllers_for(service, &prepared) {
                ensure_sync_is_not_blocked(controller, branch, &at).await?;
            }
        }
        Ok((planned, prepared))
    }

    /// Prepares the commit for an action or undo.
    pub(crate) async fn prepare_task(&self, task: Task) -> PortResult<TargetSnapshot> {
        let (work, now) = (&task.work.clone(), self.now());
        let at = plan::first_manifest(work.action());
        self.sources
            .branches()
            .iter()
            .try_for_each(|branch| branch.pending.ensure_recheck_due(work, now))?;
        let (Planned { branch, head, .. }, mut prepared) = self.plan(task).await?;
        if branch.repository.merged_by == Merger::Person {
            return Err(refusal_error(
                &at,
                "only a person may merge into its branch",
            ));
        }
        let _guard = branch.mirror.lock().await;
        let token = branch
            .read_fences(&head)
            .await?
            .get(&Scope::of(&work.action().service))
            .copied();
        match &branch.forge {
            Some(forge) => {
                let request = Request {
                    location: &branch,
                    forge,
                    work,
                    head: &head,
                    prepared: &prepared,
                    now,
                };
                prepared.request = Some(request.ensure_checks_passed().await?);
            }
            None => branch.mirror.check_push_permission(&head).await?,
        }
        let content =
            serde_json::to_value(&prepared).map_err(|e| refusal_error(&at, &e.to_string()))?;
        Ok(TargetSnapshot {
            object: at,
            resource_version: head,
            token,
            content,
        })
    }

    /// Returns the branch of an earlier plan, if the settings still allow it.
    pub(crate) fn branch_of(
        &self,
        service: &ServiceId,
        repository: &str,
        name: &str,
    ) -> PortResult<Arc<Branch>> {
        match (self.entry_for(service), self.sources.allowed(repository)) {
            (Some((_, branch)), _) => Ok(branch.clone()),
            (None, Some(repository)) => self.sources.branch(repository, name),
            (None, None) => Err(not_allowed(repository)),
        }
    }

    pub(crate) async fn fence_branch(
        &self,
        branch: &Branch,
        wanted: &[(Scope, FencingToken)],
    ) -> PortResult<()> {
        let _guard = branch.mirror.lock().await;
        branch
            .raise_fences(wanted, self.now())
            .await
            .map_err(make_permission_error_retryable)
    }

    fn decode_prepared_state(
        &self,
        work: &Work,
        before: &TargetSnapshot,
    ) -> PortResult<(Arc<Branch>, Prepared)> {
        let at = &before.object;
        if *at != plan::first_manifest(work.action()) {
            return Err(refusal_error(
                at,
                "the prepared state belongs to another object",
            ));
        }
        let damaged = |why: String| PortError::Damaged {
            what: format!("the prepared state of {}/{}", at.namespace, at.name),
            why,
        };
        let prepared: Prepared =
            serde_json::from_value(before.content.clone()).map_err(|e| damaged(e.to_string()))?;
        let branch = self.branch_of(
            &work.action().service,
            &prepared.repository,
            &prepared.branch_name,
        )?;
        let (read, now) = (&prepared.branch, branch.mirror.display_name());
        if *read != now {
            return Err(damaged(format!(
                "it was read from {read}, but the configured branch is now {now}"
            )));
        }
        if !crate::git::is_object_id(&before.resource_version) {
            return Err(damaged("its version is not a commit id".to_owned()));
        }
        Ok((branch, prepared))
    }
}
