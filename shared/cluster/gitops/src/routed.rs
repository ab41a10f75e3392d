//! Routes each action to the Kubernetes executor or the GitOps executor,
//! according to the configuration.

use crate::executor::GitOpsExecutor;
use crate::live::LiveTarget;
use crate::settings::{GitOpsSettings, Route};
use picket_core::action::Remediation;
use picket_core::claim::ClaimedAction;
use picket_core::ids::{ClusterName, EntryId};
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetInspector, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Whether each namespace of one cluster is changed through git always, or only as a fallback.
/// Namespaces without an entry use the Kubernetes API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceRoutes {
    by_namespace: BTreeMap<String, Route>,
}

impl NamespaceRoutes {
    /// Reads the routes of the cluster from the settings.
    #[must_use]
    pub fn from_settings(settings: &GitOpsSettings, cluster: &ClusterName) -> Self {
        let entries = settings
            .entries
            .iter()
            .filter(|entry| entry.cluster == cluster.as_str());
        let routes = entries.flat_map(|entry| {
            entry
                .namespaces
                .iter()
                .map(|namespace| (namespace.clone(), entry.route))
        });
        Self {
            by_namespace: routes.collect(),
        }
    }

    fn route_for_action(&self, work: &Work) -> Option<Route> {
        // A pod has no manifest, and its policy must be in force before the pod's labels change.
        if let Remediation::DenyTraffic { .. } | Remediation::QuarantinePod { .. } =
            work.action().remediation
        {
            return None;
        }
        self.by_namespace
            .get(&work.action().service.namespace)
            .copied()
    }
}

/// Executes actions through the Kubernetes API or through git. `prepare` chooses the route, and its
/// result records the choice.
#[derive(Debug)]
pub struct RoutingExecutor<D> {
    direct: D,
    git: GitOpsExecutor,
    routes: NamespaceRoutes,
}

impl<D: RemediationExecutor + TargetInspector> RoutingExecutor<D> {
    pub const fn new(direct: D, git: GitOpsExecutor, routes: NamespaceRoutes) -> Self {
        Self {
            direct,
            git,
            routes,
        }
    }

    /// Returns the Kubernetes executor.
    pub const fn kubernetes_executor(&self) -> &D {
        &self.direct
    }

    /// Returns the GitOps executor.
    pub const fn gitops_executor(&self) -> &GitOpsExecutor {
        &self.git
    }

    /// Prepares a commit after checking the action's preconditions in the cluster. An autoscaler, a
    /// quota or a webhook can block or revert the change whether it comes from git or not.
    async fn prepare_through_git(&self, work: &Work) -> PortResult<TargetSnapshot> {
        // Skip the dry run for a quarantine: it would mistake a NetworkPolicy that Picket deployed
        // through git for another client's.
        let before = if matches!(work.action().remediation, Remediation::Quarantine) {
            self.inspect(work).await?
        } else {
            match self.direct.prepare(work).await {
                Err(error) if error.is_missing_permission() => self.inspect(work).await?,
                answer => Some(answer?),
            }
        };
        let live = before
            .as_ref()
            .map(LiveTarget::from_snapshot)
            .unwrap_or_default();
        self.git.prepare_with_live_target(work, live).await
    }

    /// Reads the target in the cluster. Returns `None` if the credentials do not allow that.
    async fn inspect(&self, work: &Work) -> PortResult<Option<TargetSnapshot>> {
        match self.direct.inspect(work).await {
            Err(error) if error.is_missing_permission() => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Prepares a direct write to the Kubernetes API. Prepares a commit instead if permissions are
    /// missing or the tool that deploys the object would revert the write.
    async fn prepare_with_git_fallback(&self, work: &Work) -> PortResult<TargetSnapshot> {
        let (before, why) = match self.direct.prepare(work).await {
            Err(error) if error.is_missing_permission() => {
                (self.inspect(work).await?, error.to_string())
            }
            Err(error) => return Err(error),
            Ok(before) => match self
                .git
                .describe_deploying_tool(work, LiveTarget::from_snapshot(&before))
                .await?
            {
                Some(owner) => (Some(before), format!("{owner} would revert a direct write")),
                None => return Ok(before),
            },
        };
        let live = before
            .as_ref()
            .map(LiveTarget::from_snapshot)
            .unwrap_or_default();
        tracing::info!(%why, "routing the action through git");
        let in_git = self.git.prepare_with_live_target(work, live).await;
        in_git.map_err(|error| match error {
            PortError::Refused { what, why: no, .. } => PortError::refused(
                what,
                format!("{no} (a direct write is not possible either: {why})"),
            ),
            other => other,
        })
    }
}

/// Returns true if the object was read from git or written to git.
fn is_in_git(object: &ObjectRef) -> bool {
    object.to_cluster_object().is_some()
}

impl<D: RemediationExecutor + TargetInspector> RemediationExecutor for RoutingExecutor<D> {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        match (work, self.routes.route_for_action(work)) {
            // An undo uses the same route as its action.
            (Work::Undo { receipt, .. }, _) if is_in_git(&receipt.object) => {
                self.git.prepare(work).await
            }
            (Work::Undo { .. }, _) | (_, None) => self.direct.prepare(work).await,
            (Work::Do { .. }, Some(Route::Git)) => self.prepare_through_git(work).await,
            (Work::Do { .. }, Some(Route::Fallback)) => self.prepare_with_git_fallback(work).await,
        }
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        if is_in_git(&before.object) {
            self.git.execute(claimed, before, now).await
        } else {
            self.direct.execute(claimed, before, now).await
        }
    }

    async fn refresh(
        &self,
        work: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        if is_in_git(&before.object) {
            self.git.refresh(work, before, conflicts).await
        } else {
            self.direct.refresh(work, before, conflicts).await
        }
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        if is_in_git(&before.object) {
            self.git.prove(entry, token, work, before, now).await
        } else {
            self.direct.prove(entry, token, work, before, now).await
        }
    }

    /// The chosen route is not known here, so this fences every route that the action may have
    /// used. If the credentials do not allow direct writes, none can have landed.
    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        match (work, self.routes.route_for_action(work)) {
            (Work::Undo { receipt, .. }, _) if is_in_git(&receipt.object) => {
                self.git.fence(work, token).await
            }
            (Work::Undo { .. }, _) | (_, None) => self.direct.fence(work, token).await,
            (Work::Do { .. }, Some(_)) => {
                self.git.fence(work, token).await?;
                match self.direct.fence(work, token).await {
                    Err(error) if error.is_missing_permission() => Ok(()),
                    done => done,
                }
            }
        }
    }

    /// Cleans up in git if the namespace has a GitOps entry, because the chosen route is not known
    /// here. A direct write leaves nothing to clean up.
    async fn abandon(&self, work: &Work) -> PortResult<()> {
        match self.routes.route_for_action(work) {
            Some(_) => self.git.abandon(work).await,
            None => Ok(()),
        }
    }

    /// Raises the fences in both the cluster and git, because actions on either route may be in
    /// progress.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        self.git.fence_all(token).await?;
        self.direct.fence_all(token).await
    }
}
