//! Clients for Argo CD and Flux, which apply a branch to its cluster.

mod argocd;
mod flux;
mod self_heal;
mod tracking_label;
mod watch;

pub use argocd::ArgoCd;
pub use flux::Flux;
use self_heal::SelfHealWatch;
pub(crate) use tracking_label::{names_application, tracking_label};
pub use watch::DeliveryWatch;

use crate::settings::{ControllerKind, ControllerSettings};
use picket_core::ports::PortResult;
use std::time::Duration;

/// The sync status that Argo CD or Flux reports for a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// The last applied commit, if the controller reports it.
    pub applied: Option<String>,
    /// True if the delivery failed or is suspended, and will not continue without intervention.
    pub has_failed: bool,
    /// The controller's status message.
    pub why: String,
    /// Objects that differ from the commit, as `Kind namespace/name`.
    pub out_of_sync: Vec<String>,
    /// True if the controller reverts changes made directly in the cluster.
    pub self_heals: bool,
    /// The controller's last operation, if it reverted such changes.
    pub last_revert: Option<Revert>,
}

/// An operation with which a controller reverted changes in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revert {
    /// The start time that the controller reports. It also identifies the operation.
    pub started_at: String,
    /// The objects, as `Kind namespace/name`.
    pub objects: Vec<String>,
}

/// Why Argo CD or Flux would not sync a commit now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// An operator has paused deliveries, for example with a sync window. The text says how.
    Planned(String),
    /// The controller would refuse a sync request, because another sync is running.
    Busy,
}

/// A delivery controller. Every call has a deadline.
pub trait DeliveryController: Send + Sync {
    /// Asks the controller to check the branch now. `at` must be new for each request; a
    /// repeated value has no effect.
    fn request_sync(&self, revision: &str, at: &str)
    -> impl Future<Output = PortResult<()>> + Send;
    fn delivery(&self) -> impl Future<Output = PortResult<Delivery>> + Send;
    fn hold(&self) -> impl Future<Output = PortResult<Option<Hold>>> + Send;
}

/// The configured delivery controller.
#[derive(Clone, Debug)]
pub enum Controller {
    ArgoCd(ArgoCd),
    Flux(Flux),
}

impl Controller {
    /// Creates a client from validated settings. Returns `None` if no controller is configured.
    ///
    /// # Errors
    /// Returns an error if the CA file or the address cannot be used.
    pub fn of(settings: &ControllerSettings, timeout: Duration) -> Result<Option<Self>, String> {
        Ok(match settings.kind {
            ControllerKind::None => None,
            ControllerKind::ArgoCd => Some(Self::ArgoCd(ArgoCd::new(settings, timeout)?)),
            ControllerKind::Flux => Some(Self::Flux(Flux::new(settings, timeout)?)),
        })
    }
}

impl DeliveryController for Controller {
    async fn request_sync(&self, revision: &str, at: &str) -> PortResult<()> {
        match self {
            Self::ArgoCd(argocd) => argocd.request_sync(revision, at).await,
            Self::Flux(flux) => flux.request_sync(revision, at).await,
        }
    }

    async fn hold(&self) -> PortResult<Option<Hold>> {
        match self {
            Self::ArgoCd(argocd) => argocd.hold().await,
            Self::Flux(flux) => flux.hold().await,
        }
    }

    async fn delivery(&self) -> PortResult<Delivery> {
        match self {
            Self::ArgoCd(argocd) => argocd.delivery().await,
            Self::Flux(flux) => flux.delivery().await,
        }
    }
}
