//! Clients for Argo CD and Flux, which apply a branch to its cluster.

mod argocd;
mod flux;
mod self_heal;
mod tracking_label;
mod watch;

pub use argocd::ArgoCdClient;
pub(crate) use argocd::has_auto_sync;
pub use flux::FluxClient;
use self_heal::SelfHealDetector;
pub(crate) use tracking_label::{label_matches_application, tracking_label};
pub use watch::SyncStatusPoller;

use crate::settings::{ControllerKind, ControllerSettings};
use picket_core::ports::PortResult;
use std::time::Duration;

/// The sync status that Argo CD or Flux reports for a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryStatus {
    /// The last applied commit, if the controller reports it.
    pub applied: Option<String>,
    /// True if the delivery failed or is suspended, and will not continue without intervention.
    pub has_failed: bool,
    /// True if the controller waits for something else, such as a dependency, and then goes on.
    pub is_waiting: bool,
    /// The controller's status message.
    pub why: String,
    /// Objects that differ from the commit, as `Kind namespace/name`.
    pub out_of_sync: Vec<String>,
    /// True if the controller reverts changes made directly in the cluster.
    pub self_heals: bool,
    /// The controller's last operation, if it reverted such changes.
    pub last_revert: Option<SelfHealOperation>,
}

/// An operation with which a controller reverted changes in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SelfHealOperation {
    /// The start time that the controller reports. It also identifies the operation.
    pub started_at: String,
    /// The objects, as `Kind namespace/name`.
    pub objects: Vec<String>,
}

/// Why Argo CD or Flux would not sync a commit now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SyncBlocker {
    /// An operator has paused deliveries, for example with a sync window. The text says how.
    Planned(String),
    /// The controller would refuse a sync request, because another sync is running.
    Busy,
}

/// A client of the GitOps controller (Argo CD or Flux) that deploys a branch. Every call has a
/// deadline.
pub trait DeliveryController: Send + Sync {
    /// Asks the controller to check the branch now. `at` must be new for each request; a
    /// repeated value has no effect.
    fn request_sync(&self, revision: &str, at: &str)
    -> impl Future<Output = PortResult<()>> + Send;
    fn delivery(&self) -> impl Future<Output = PortResult<DeliveryStatus>> + Send;
    fn hold(&self) -> impl Future<Output = PortResult<Option<SyncBlocker>>> + Send;
}

/// The configured delivery controller.
#[derive(Clone, Debug)]
pub enum ControllerClient {
    ArgoCd(ArgoCdClient),
    Flux(FluxClient),
}

impl ControllerClient {
    /// Creates a client from validated settings. Returns `None` if no controller is configured.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub fn from_settings(
        settings: &ControllerSettings,
        timeout: Duration,
    ) -> Result<Option<Self>, String> {
        Ok(match settings.kind {
            ControllerKind::None => None,
            ControllerKind::ArgoCd => Some(Self::ArgoCd(ArgoCdClient::new(settings, timeout)?)),
            ControllerKind::Flux => Some(Self::Flux(FluxClient::new(settings, timeout)?)),
        })
    }
}

impl DeliveryController for ControllerClient {
    async fn request_sync(&self, revision: &str, at: &str) -> PortResult<()> {
        match self {
            Self::ArgoCd(argocd) => argocd.request_sync(revision, at).await,
            Self::Flux(flux) => flux.request_sync(revision, at).await,
        }
    }

    async fn hold(&self) -> PortResult<Option<SyncBlocker>> {
        match self {
            Self::ArgoCd(argocd) => argocd.hold().await,
            Self::Flux(flux) => flux.hold().await,
        }
    }

    async fn delivery(&self) -> PortResult<DeliveryStatus> {
        match self {
            Self::ArgoCd(argocd) => argocd.delivery().await,
            Self::Flux(flux) => flux.delivery().await,
        }
    }
}
