//! Routes each action to the Kubernetes executor or the GitOps executor.

use crate::delivery::{label_matches_application, tracking_label};
use crate::executor::GitOpsExecutor;
use crate::owners;
use crate::plan::{self, LiveTarget};
use crate::planner::{Task, parts_of};
use crate::render::Key;
use crate::settings::{Merger, Route};
use picket_core::action::{Remediation, RemediationKind};
use picket_core::claim::ClaimedAction;
use picket_core::ids::EntryId;
use picket_core::outcome::{ObjectRef, Receipt};
use picket_core::owner::ManagingTool;
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetInspector, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::{FencingToken, Scope};
use picket_core::time::Timestamp;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// How long a STOP waits for branches on which no push is open.
const IDLE_FENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Executes actions through the Kubernetes API or through git. `prepare` chooses the route, and its
/// result records the choice.
#[derive(Debug)]
pub struct RoutingExecutor<D> {
    pub(crate) direct: D,
    pub(crate) git: GitOpsExecutor,
}

/// The route of one action.
#[expect(clippy::large_enum_variant, reason = "few exist at a time")]
pub(crate) enum Way {
    /// One write, or one for each step of a restore.
    Direct(Vec<DirectWrite>),
    /// The text says why a direct write is not possible, if the action could have been one.
    Git(Task, Option<String>),
}

/// A write through the Kubernetes API that has passed its dry run.
pub(crate) struct DirectWrite {
    pub before: TargetSnapshot,
    /// The tool that manages the object.
    pub tool: Option<ManagingTool>,
    /// It is there if a delivery controller may revert the write.
    pub task: Option<Task>,
}

impl Way {
    const fn is_git(&self) -> bool {
        matches!(self, Self::Git(..))
    }
}

/// Returns true for a step that is there only so that pods read what another step has written.
fn only_restarts(part: &Work) -> bool {
    matches!(part.action().remediation.steps(), [step] if step.edits.is_empty() && step.replaces_pods())
}

/// Joins the routes of the parts. A sync and a direct write cannot be ordered, proved or undone
/// together, so they are never mixed.
fn join_ways(work: &Work, ways: Vec<Way>) -> PortResult<Way> {
    let (mut writes, mut tasks, mut obstacle) = (Vec::new(), Vec::new(), None);
    for way in ways {
        match way {
            Way::Direct(more) => writes.extend(more),
            Way::Git(task, why) => {
                tasks.push(task);
                obstacle = obstacle.or(why);
            }
        }
    }
    match (tasks.first(), writes.first()) {
        (None, _) => Ok(Way::Direct(writes)),
        (Some(_), None) => Ok(Way::Git(Task::of_parts(work, tasks), obstacle)),
        (Some(task), Some(write)) => {
            let ObjectRef { kind, name, .. } = &write.before.object;
            let in_git = plan::target_key(task.work.action());
            let why = format!(
                "{} {} needs a commit, but {kind} {name} a direct write, and Picket never mixes \
                 the two; restore them yourself",
                in_git.kind, in_git.name
            );
            let error = PortError::refused("the restore", why);
            Err(with_direct_obstacle(error, obstacle))
        }
    }
}

/// Adds why the other route is closed too.
pub(crate) fn with_direct_obstacle(error: PortError, obstacle: Option<String>) -> PortError {
    match (error, obstacle) {
        (PortError::Refused { what, why, .. }, Some(obstacle)) => PortError::refused(
            what,
            format!("{why} (a direct write is not possible either: {obstacle})"),
        ),
        (error, _) => error,
    }
}

impl<D: RemediationExecutor + TargetInspector> RoutingExecutor<D> {
    pub const fn new(direct: D, git: GitOpsExecutor) -> Self {
        Self { direct, git }
    }

    /// Returns the Kubernetes executor.
    pub const fn kubernetes_executor(&self) -> &D {
        &self.direct
    }

    /// Returns the GitOps executor.
    pub const fn gitops_executor(&self) -> &GitOpsExecutor {
        &self.git
    }

    /// Returns the route of the namespace's entry. A pod has no manifest, and its policy must be in
    /// force before the pod's labels change.
    fn configured_route(&self, work: &Work) -> Option<Route> {
        let action = work.action();
        let is_for_pod = matches!(
            action.remediation,
            Remediation::DenyTraffic { .. } | Remediation::QuarantinePod { .. }
        );
        Some(
            self.git
                .entry_for(&action.service)
                .filter(|_| !is_for_pod)?
                .0
                .route,
        )
    }

    pub(crate) async fn task(&self, work: &Work, live: LiveTarget) -> PortResult<Task> {
        self.git
            .task(work, live, self.direct.delivery_objects().await?)
            .await
    }

    /// Reads the target in the cluster. It is empty if the credentials do not allow that.
    async fn inspect(&self, work: &Work) -> PortResult<LiveTarget> {
        match self.direct.inspect(work).await {
            Err(error) if error.is_missing_permission() => Ok(LiveTarget::default()),
            answer => Ok(LiveTarget::from_snapshot(&answer?)),
        }
    }

    /// Finds the workload that an action is for, if git may deploy it.
    pub(crate) async fn read_anchor(&self, work: &Work) -> PortResult<LiveTarget> {
        let mut live = LiveTarget::default();
        if !self.git.entries.is_empty() || !self.git.settings.repositories.is_empty() {
            let key = plan::anchor_key(work.action());
            let mut workloads = self.direct.workloads().await?.into_iter();
            live.object = workloads.find(|workload| Key::of(workload, "") == key);
        }
        Ok(live)
    }

    /// Checks the action in the cluster on either route, because an autoscaler, a quota or a webhook
    /// can block the change wherever it comes from.
    pub(crate) async fn choose(&self, work: &Work) -> PortResult<Way> {
        let is_quarantine = work.action().kind() == RemediationKind::Quarantine;
        match work {
            // An undo uses the same route as its action.
            Work::Undo { receipt, .. } if is_in_git(&receipt.object) => {
                let objects = self.direct.delivery_objects().await?;
                let task = self.git.task_from_owners(work, objects).await?;
                return Ok(Way::Git(task, None));
            }
            Work::Undo { .. } => {
                return Ok(Way::Direct(vec![DirectWrite {
                    before: self.direct.prepare(work).await?,
                    tool: None,
                    task: None,
                }]));
            }
            // A dry run would mistake a policy that Picket deployed through git for another client's.
            Work::Do { .. } if is_quarantine && self.configured_route(work) == Some(Route::Git) => {
                return Ok(Way::Git(
                    self.task(work, self.inspect(work).await?).await?,
                    None,
                ));
            }
            Work::Do { .. } => {}
        }
        // The route of a direct step depends on no other step, so it is the same when the step runs.
        let (parts, mut ways, mut objects) = (parts_of(work), Vec::new(), None);
        for part in &parts {
            ways.push(self.route(part, only_restarts(part), &mut objects).await?);
        }
        // A restart belongs in the commit of what the pods are to read.
        if ways.iter().any(Way::is_git) {
            for (part, way) in parts.iter().zip(&mut ways) {
                if only_restarts(part) && !way.is_git() {
                    *way = self.route(part, false, &mut objects).await?;
                }
            }
        }
        join_ways(work, ways)
    }

    /// Chooses the route for one object. `objects` keeps those of Argo CD and Flux for the next.
    async fn route(
        &self,
        work: &Work,
        prefers_direct: bool,
        objects: &mut Option<Arc<[Value]>>,
    ) -> PortResult<Way> {
        let (route, action) = (self.configured_route(work), work.action());
        let (direct, kind) = (self.direct.prepare(work).await, action.kind());
        let live = match &direct {
            Err(error) if !error.is_missing_permission() => return Err(error.clone()),
            // The snapshot of a step is sealed.
            Ok(before) if action.remediation.steps().is_empty() => {
                LiveTarget::from_snapshot(before)
            }
            _ => self.inspect(work).await?,
        };
        let tool = live.object.as_ref().and_then(ManagingTool::detect);
        let write = |before, task| Way::Direct(vec![DirectWrite { before, tool, task }]);
        // A deleted object has no marks, so it goes the way of its workload.
        let live = if plan::is_creation(action) {
            self.read_anchor(work).await?
        } else {
            live
        };
        let object = live.object.clone().unwrap_or_default();
        let is_marked = ManagingTool::detect_gitops_controller(&object).is_some()
            || tracking_label(&object, &self.git.settings.controller).is_some();
        let prefers_direct = prefers_direct || kind == RemediationKind::RenewCertificate;
        // No sync reverts these, so only an entry sends them through git.
        let lasts =
            prefers_direct || kind.is_containment() || kind == RemediationKind::RolloutRestart;
        if route.is_none() && direct.is_ok() && (lasts || !is_marked) {
            return Ok(write(direct?, None));
        }
        let known = match objects {
            Some(known) => known.to_vec(),
            None => self.direct.delivery_objects().await?,
        };
        let mut task = self.git.task(work, live, known).await?;
        task.objects = objects.get_or_insert(task.objects).clone();
        let reverting = match route {
            Some(Route::Git) => return Ok(Way::Git(task, None)),
            Some(Route::Fallback) if prefers_direct => None,
            Some(Route::Fallback) => self.describe_deploying_tool(&task).await?,
            None if !self.has_access(&task) || kind.is_containment() => {
                return Ok(write(direct?, Some(task)));
            }
            None => return Ok(Way::Git(task, None)),
        };
        Ok(match (direct, reverting) {
            (Err(error), _) => Way::Git(task, Some(error.to_string())),
            (_, Some(tool)) => Way::Git(task, Some(format!("{tool} would revert a direct write"))),
            (Ok(before), None) => write(before, None),
        })
    }

    /// Returns true if Picket may use a git repository of the object's owner, or of that one's owner.
    /// A repository further up is not enough to render the object.
    pub(crate) fn has_access(&self, task: &Task) -> bool {
        let mut named = task
            .owners
            .iter()
            .rev()
            .take(2)
            .flat_map(|owner| owners::repositories(owner, &task.objects));
        named.any(|(url, _)| self.git.sources.allowed(url).is_some())
    }

    /// Describes what would revert a direct write in an entry's namespace.
    async fn describe_deploying_tool(&self, task: &Task) -> PortResult<Option<String>> {
        let (Some(object), Some((entry, branch))) = (&task.live.object, &task.entry) else {
            return Ok(None);
        };
        Ok(
            match (
                ManagingTool::detect_gitops_controller(object),
                tracking_label(object, &entry.controller),
            ) {
                (Some(controller), _) => Some(controller.to_string()),
                _ if task.helm_values().is_some() => Some("the next Helm upgrade".to_owned()),
                (_, Some(label))
                    if label_matches_application(label, &entry.controller)
                        || !task.owners.is_empty() =>
                {
                    Some(format!("Argo CD ({label})"))
                }
                // Helm and users set the same label, so also require a manifest in the repository.
                (_, Some(_)) => {
                    let is_defined = task.clone().run(&self.git.sources, |task, workspace| {
                        Ok(task.locate(workspace)?.is_ok())
                    });
                    is_defined
                        .await?
                        .then(|| format!("the next sync of {}", branch.mirror.display_name()))
                }
                (None, None) => None,
            },
        )
    }

    /// Fences the branches to which Picket may have pushed the action, and returns whether there are
    /// any.
    async fn fence_in_git(&self, work: &Work, token: FencingToken) -> PortResult<bool> {
        if self.configured_route(work).is_some() {
            return self.git.fence(work, token).await.map(|()| true);
        } else if self
            .git
            .settings
            .repositories
            .iter()
            .all(|one| one.merged_by == Merger::Person)
        {
            return Ok(false);
        }
        // All steps of a commit lie in one branch, so any of them leads to it.
        let mut branches = Vec::new();
        for part in parts_of(work) {
            if branches.is_empty() {
                let live = self.inspect(&part).await.unwrap_or_default();
                let task = self.task(&part, live).await?;
                branches = task.run(&self.git.sources, Task::branches).await?;
            }
        }
        for branch in &branches {
            self.git
                .fence_branch(branch, &[(Scope::of(&work.action().service), token)])
                .await?;
        }
        Ok(!branches.is_empty())
    }
}

/// Returns true if the object was read from git or written to git.
fn is_in_git(object: &ObjectRef) -> bool {
    object.to_cluster_object().is_some()
}

impl<D: RemediationExecutor + TargetInspector> RemediationExecutor for RoutingExecutor<D> {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        match self.choose(work).await? {
            Way::Direct(writes) => match <[_; 1]>::try_from(writes) {
                Ok([write]) => Ok(write.before),
                Err(_) => Err(PortError::refused(
                    "the restore",
                    "git no longer deploys its objects, so its preview does not apply",
                )),
            },
            Way::Git(task, obstacle) => (self.git.prepare_task(task).await)
                .map_err(|error| with_direct_obstacle(error, obstacle)),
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
        match work {
            Work::Undo { receipt, .. } if is_in_git(&receipt.object) => {
                self.fence_in_git(work, token).await.map(drop)
            }
            Work::Undo { .. } => self.direct.fence(work, token).await,
            Work::Do { .. } => match (
                self.direct.fence(work, token).await,
                self.fence_in_git(work, token).await?,
            ) {
                (Err(error), true) if error.is_missing_permission() => Ok(()),
                (done, _) => done,
            },
        }
    }

    async fn abandon(&self, work: &Work) -> PortResult<()> {
        self.git.abandon(work).await
    }

    async fn restore_fence(&self, token: FencingToken) -> PortResult<()> {
        self.direct.restore_fence(token).await
    }

    /// A branch that cannot be fenced does not count here: each push has a claim, and the actuator
    /// fences the open claims one by one.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let read_only = self.direct.fence_all(token).await?;
        match tokio::time::timeout(IDLE_FENCE_TIMEOUT, self.git.fence_all(token)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "a branch got no fence"),
            Err(_) => tracing::warn!("a branch got no fence, because its server is slow"),
        }
        Ok(read_only)
    }
}
