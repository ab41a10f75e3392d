//! The executors of one cluster's actuator: the cluster's API, git for namespaces that are changed
//! by commits, and cloud APIs for services outside the cluster.

use super::sealing_key;
use crate::setup::side_files;
use crate::setup::wiring::{Wiring, build_patient_executor};
use picket_clouds::CloudExecutor;
use picket_core::claim::ClaimedAction;
use picket_core::config::Cluster;
use picket_core::ids::{ClusterName, EntryId};
use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortResult, RemediationExecutor, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use picket_gitops::{GitOpsExecutor, RoutingExecutor};
use picket_kubernetes::KubernetesExecutor;
use std::sync::Arc;

/// All executors for one cluster. The target of an action decides which one is used.
pub struct ClusterExecutor {
    /// The previews use these two as well.
    pub cluster: Arc<RoutingExecutor<KubernetesExecutor>>,
    pub clouds: Option<CloudExecutor>,
    /// The time that one write may take.
    pub write_timeout_ms: i64,
}

/// Runs `$call` on the executor that is responsible for the target of the action or undo `$work`.
macro_rules! dispatch {
    ($cluster_executor:expr, $work:expr, $executor:ident => $call:expr) => {
        match (&$cluster_executor.clouds, &$cluster_executor.cluster) {
            (Some($executor), _) if $executor.has_target_for($work) => $call,
            (_, $executor) => $call,
        }
    };
}

impl ClusterExecutor {
    /// Creates the executors from the configuration and the files that it refers to.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if an executor cannot be created.
    pub fn new(wiring: &Wiring, cluster: &Cluster) -> anyhow::Result<Self> {
        let name = ClusterName::from(cluster.name.as_str());
        let key = sealing_key::read_or_create(&super::journal_folder(wiring, &cluster.name)?)?;
        let direct = build_patient_executor(
            cluster,
            wiring.config.timing.write_timeout.ms().unsigned_abs(),
        )?
        .with_key(key.clone());
        let settings = side_files::read_gitops_settings(&wiring.config, cluster)?;
        let push_ms = settings
            .as_ref()
            .map_or(0, |one| one.write_timeout_ms() as i64);
        let git = match &settings {
            Some(settings) => GitOpsExecutor::open(
                settings,
                &name,
                &wiring.ensure_data_dir(&format!("git-{name}"))?,
                wiring.clock_fn(),
            )?,
            None => GitOpsExecutor::without_repositories(wiring.clock_fn()),
        };
        let clouds = side_files::read_cloud_settings(&wiring.config, cluster)?
            .map(|settings| CloudExecutor::new(&name, &settings))
            .transpose()?;
        Ok(Self {
            cluster: Arc::new(RoutingExecutor::new(direct, git.with_key(key))),
            clouds,
            write_timeout_ms: wiring.config.timing.write_timeout.ms().max(push_ms),
        })
    }
}

impl RemediationExecutor for ClusterExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        dispatch!(self, work, executor => executor.prepare(work).await)
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        dispatch!(self, claimed.work(), executor => executor.execute(claimed, before, now).await)
    }

    async fn refresh(
        &self,
        work: &Work,
        before: &TargetSnapshot,
        conflicts: usize,
    ) -> PortResult<Option<TargetSnapshot>> {
        dispatch!(self, work, executor => executor.refresh(work, before, conflicts).await)
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        dispatch!(self, work, executor => executor.prove(entry, token, work, before, now).await)
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        dispatch!(self, work, executor => executor.fence(work, token).await)
    }

    async fn abandon(&self, work: &Work) -> PortResult<()> {
        dispatch!(self, work, executor => executor.abandon(work).await)
    }

    async fn restore_fence(&self, token: FencingToken) -> PortResult<()> {
        self.cluster.restore_fence(token).await
    }

    /// Makes all executors reject writes with an older fencing token. The token is raised in the
    /// cluster even if a cloud API fails.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let in_clouds = async {
            match &self.clouds {
                Some(clouds) => clouds.fence_all(token).await,
                None => Ok(Vec::new()),
            }
        };
        let (in_clouds, read_only) = tokio::join!(in_clouds, self.cluster.fence_all(token));
        in_clouds.and(read_only)
    }
}
