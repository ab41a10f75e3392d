//! Executes actions on Kubernetes (`RemediationExecutor`) and reads the cluster (`ClusterReader`).
//!
//! `plan` defines the effect of each action. A single `Executor` applies it through the port
//! `Objects`, which has two implementations: the API server (`ApiObjects`, with the `kube` crate)
//! and memory (`InMemoryObjects`). Both pass the same conformance suite.
//!
//! Architecture invariant: every write is one compare-and-set on the version read before the claim,
//! or on a later one that differs only in its status. The executor never repeats a write [M3, M4].

mod account;
mod api;
mod autoscalers;
mod certificate;
mod client;
mod containers;
mod delivered;
mod error;
mod executor;
mod fences;
mod follow;
mod followed;
mod footprint;
mod founding;
mod generation;
mod guard;
mod history;
mod in_memory;
mod inspection;
mod last_lines;
mod leftovers;
mod limit_ranges;
mod namespace;
mod objects;
mod ownership;
mod patch;
mod plan;
mod preconditions;
mod prober;
mod proxy;
mod quarantine;
mod quota;
mod reader;
mod revert;
mod revisions;
mod rollout;
mod secret_files;
mod service_proxy;
mod stamp;
mod stateful;
mod strategy;
mod usage;
mod workload;
mod writers;

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod live;
#[cfg(test)]
mod requests;
#[cfg(test)]
mod server_tests;

pub use account::ObserverAccount;
pub use api::{ApiObjects, ApiTransport, KubeClient};
pub use client::{ClientError, ClusterAccess, Kubeconfig, build_client, client_from_router};
pub use error::RequestError;
pub use executor::ObjectExecutor;
pub use follow::ClusterWatcher;
pub use followed::{ChangeSink, SharedHistory, WatchingReader};
pub use founding::claim_founding;
pub use generation::FENCED_GENERATIONS_ANNOTATION;
pub use in_memory::InMemoryObjects;
pub use inspection::{FenceEnforcement, PermissionReport};
pub use last_lines::LastLogLines;
pub use leftovers::{Leftover, Leftovers};
pub use objects::{Kind, VersionedStore, WriteMode};
pub use prober::Prober;
pub use reader::{KubernetesReader, ObjectReader};
pub use secret_files::{SecretFiles, StoredFiles};
pub use service_proxy::ServiceAddress;
pub use stamp::{ACTION_ID, FENCING_TOKEN, REPLICAS_BEFORE_ZERO, STAMPED_GENERATION};

/// Executes actions in a real cluster.
pub type KubernetesExecutor = ObjectExecutor<ApiObjects>;
