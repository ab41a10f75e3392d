//! The executor for all cloud targets of a cluster. It passes each action to its target.

use crate::clock::{Clock, SystemClock};
use crate::error::CloudError;
use crate::http::HttpClients;
use crate::object::object_ref;
use crate::settings::{CloudSettings, CloudTarget};
use futures::StreamExt as _;
use picket_core::claim::ClaimedAction;
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::outcome::Receipt;
use picket_core::ports::{
    ActionEffectStatus, PortError, PortResult, RemediationExecutor, TargetSnapshot,
};
use picket_core::proposal::Work;
use picket_core::scope::FencingToken;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Executes actions on the services of one cluster that run directly on a cloud platform.
#[derive(Clone)]
pub struct CloudExecutor {
    backends: Arc<BTreeMap<ServiceId, Backend>>,
    parallel: usize,
}

#[derive(Clone)]
pub(crate) enum Backend {
    #[cfg(feature = "aws")]
    Aws(crate::aws::AwsTarget),
    #[cfg(feature = "azure")]
    Azure(crate::azure::AzureTarget),
}

impl std::fmt::Debug for CloudExecutor {
    /// Leaves out the targets, which hold credentials.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CloudExecutor")
            .field("services", &self.backends.keys())
            .finish_non_exhaustive()
    }
}

impl CloudExecutor {
    /// Creates an executor for the services of `cluster` in the settings. A TLS provider must be
    /// installed in the process. No request is sent yet.
    ///
    /// # Errors
    /// Returns a [`CloudError`] if a setting is invalid, its credentials are missing, or this build
    /// does not support a target's cloud.
    pub fn new(cluster: &ClusterName, settings: &CloudSettings) -> Result<Self, CloudError> {
        Self::with_clock(cluster, settings, Arc::new(SystemClock))
    }

    /// Same as [`Self::new`], with a given clock for signatures and expiry times.
    ///
    /// # Errors
    /// Same as [`Self::new`].
    pub fn with_clock(
        cluster: &ClusterName,
        settings: &CloudSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, CloudError> {
        settings.validate()?;
        let clients = CloudClients::new(settings, &clock)?;
        let mut backends = BTreeMap::new();
        for (service, target) in &settings.targets {
            let (namespace, name) = service.split_once('/').unwrap_or_default();
            let backend = clients.backend_for(target).ok_or_else(|| {
                CloudError::new(
                    format!("clouds.targets.{service}"),
                    format!("this build does not support {}", object_ref(target).kind),
                )
            })?;
            backends.insert(ServiceId::new(cluster.clone(), namespace, name), backend);
        }
        Ok(Self {
            backends: Arc::new(backends),
            parallel: settings.parallel,
        })
    }

    /// Returns every service with its target.
    pub(crate) fn backends(&self) -> Vec<(ServiceId, Backend)> {
        self.backends
            .iter()
            .map(|(service, backend)| (service.clone(), backend.clone()))
            .collect()
    }

    /// Returns the maximum number of cloud resources to read or fence concurrently.
    pub(crate) const fn max_parallel_targets(&self) -> usize {
        self.parallel
    }

    /// Returns true if the settings map the action's service to a cloud resource.
    #[must_use]
    pub fn has_target_for(&self, work: &Work) -> bool {
        self.backends.contains_key(&work.action().service)
    }

    fn backend(&self, work: &Work) -> PortResult<&Backend> {
        let service = &work.action().service;
        self.backends.get(service).ok_or_else(|| {
            PortError::refused(
                service.to_string(),
                "no cloud target is configured for it (clouds.targets)",
            )
        })
    }
}

/// The clients for the clouds that the targets need.
struct CloudClients {
    #[cfg(feature = "aws")]
    aws: Option<crate::aws::AwsConnection>,
    #[cfg(feature = "azure")]
    azure: Option<crate::azure::AzureConnection>,
}

impl CloudClients {
    fn new(settings: &CloudSettings, clock: &Arc<dyn Clock>) -> Result<Self, CloudError> {
        let http = HttpClients::new(settings.needs_remote_host())?;
        #[cfg(feature = "aws")]
        let needs_aws = settings
            .targets
            .values()
            .any(|t| matches!(t, CloudTarget::Ecs { .. } | CloudTarget::Asg { .. }));
        #[cfg(feature = "azure")]
        let needs_azure = settings
            .targets
            .values()
            .any(|t| matches!(t, CloudTarget::AksPool { .. } | CloudTarget::Vmss { .. }));
        Ok(Self {
            #[cfg(feature = "aws")]
            aws: needs_aws
                .then(|| crate::aws::AwsConnection::new(http.clone(), settings, clock.clone()))
                .transpose()?,
            #[cfg(feature = "azure")]
            azure: needs_azure
                .then(|| crate::azure::AzureConnection::new(http.clone(), settings, clock.clone())),
        })
    }

    /// Returns `None` if this build does not support the target's cloud.
    fn backend_for(&self, target: &CloudTarget) -> Option<Backend> {
        #[cfg(feature = "aws")]
        if let Some(backend) = self.aws.as_ref().and_then(|aws| aws.target(target)) {
            return Some(Backend::Aws(backend));
        }
        #[cfg(feature = "azure")]
        if let Some(backend) = self.azure.as_ref().and_then(|azure| azure.target(target)) {
            return Some(Backend::Azure(backend));
        }
        None
    }
}

macro_rules! dispatch {
    ($backend:expr, $target:ident => $call:expr) => {
        match $backend {
            #[cfg(feature = "aws")]
            Backend::Aws($target) => $call,
            #[cfg(feature = "azure")]
            Backend::Azure($target) => $call,
        }
    };
}

impl Backend {
    /// Returns the state of the resource, or `None` if it does not exist.
    pub(crate) async fn snapshot(&self) -> PortResult<Option<crate::snapshot::ResourceSnapshot>> {
        dispatch!(self, target => target.snapshot().await)
    }

    async fn fence(&self, token: FencingToken) -> PortResult<()> {
        dispatch!(self, target => target.fence(token).await)
    }
}

impl RemediationExecutor for CloudExecutor {
    async fn prepare(&self, work: &Work) -> PortResult<TargetSnapshot> {
        dispatch!(self.backend(work)?, target => target.prepare(work).await)
    }

    async fn execute(
        &self,
        claimed: &ClaimedAction,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<Receipt> {
        dispatch!(self.backend(claimed.work())?, target => target.execute(claimed, before, now).await)
    }

    async fn prove(
        &self,
        entry: &EntryId,
        token: FencingToken,
        work: &Work,
        before: &TargetSnapshot,
        now: Timestamp,
    ) -> PortResult<ActionEffectStatus> {
        dispatch!(self.backend(work)?, target => target.prove(entry, token, work, before, now).await)
    }

    async fn fence(&self, work: &Work, token: FencingToken) -> PortResult<()> {
        self.backend(work)?.fence(token).await
    }

    /// Tries every target even if some fail, and returns the first error.
    async fn fence_all(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let backends: Vec<Backend> = self.backends.values().cloned().collect();
        let fences = futures::stream::iter(backends)
            .map(|backend| async move { backend.fence(token).await });
        let ends: Vec<PortResult<()>> = fences.buffer_unordered(self.parallel).collect().await;
        ends.into_iter().collect::<PortResult<()>>()?;
        Ok(Vec::new())
    }
}
