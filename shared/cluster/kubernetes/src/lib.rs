//! Executes actions on Kubernetes (`RemediationExecutor`) and reads the cluster (`ClusterReader`).
//!
//! `plan` defines the effect of each action. A single `Executor` applies it through the port
//! `Objects`, which has two implementations: the API server (`ApiObjects`, with the `kube` crate)
//! and memory (`InMemoryObjects`). Both pass the same conformance suite.
//!
//! Architecture invariant: every write is one compare-and-set on the version read before the claim,
//! or on a later one that differs only in its status. The executor never repeats a write [M3, M4].

mod client;
mod read;
#[cfg(test)]
mod tests;
mod write;

pub use client::account::ObserverAccount;
pub use client::api::{ApiObjects, ApiTransport, KubeClient, is_selected};
pub use client::error::RequestError;
pub use client::founding::claim_founding;
pub use client::in_memory::InMemoryObjects;
pub use client::kubeconfig::Kubeconfig;
pub use client::objects::{Kind, VersionedStore, WriteMode};
pub use client::prober::Prober;
pub use client::secret_files::{SecretFiles, StoredFiles};
pub use client::service_proxy::ServiceAddress;
pub use client::{ClientError, ClusterAccess, build_client, client_from_router};
pub use read::follow::ClusterWatcher;
pub use read::followed::{ChangeSink, SharedHistory, WatchingReader};
pub use read::last_lines::LastLogLines;
pub use read::reader::{KubernetesReader, ObjectReader};
pub use write::executor::ObjectExecutor;
pub use write::generation::FENCED_GENERATIONS_ANNOTATION;
pub use write::inspection::{FenceEnforcement, PermissionReport};
pub use write::leftovers::{Leftover, Leftovers};
pub use write::stamp::{
    ACTION_ID, CREATED_BY, FENCING_TOKEN, REPLICAS_BEFORE_ZERO, STAMPED_GENERATION,
};

/// Executes actions in a real cluster.
pub type KubernetesExecutor = ObjectExecutor<ApiObjects>;
