//! The GitOps executor, which commits changes to a git repository instead of writing to the
//! Kubernetes API (docs/guides/gitops.md).
//!
//! The merge is the effect. The branch's head is used as the object's version, a push from exactly
//! that head is the compare-and-set, and trailers in commit messages are the stamp and the fence.

mod advice;
mod branch;
mod delivery;
mod executor;
mod forge;
mod git;
mod http;
mod local;
mod local_patch;
mod owners;
mod plan;
mod planner;
mod pointer;
mod prepared;
mod previewer;
mod proof;
mod rate_limit;
mod render;
mod request;
mod routed;
mod settings;
mod sources;
mod suggested;
mod survey;
mod trailer;
mod versions;
mod yaml;

pub use delivery::{
    ArgoCdClient, ControllerClient, DeliveryController, DeliveryStatus, FluxClient,
    SelfHealOperation, SyncBlocker, SyncStatusPoller,
};
pub use executor::{GitOpsError, GitOpsExecutor};
pub use local::{LocalChange, LocalDiff};
pub use local_patch::LocalPatch;
pub use previewer::Previewer;
pub use render::{FolderRenderer, Renderable};
pub use routed::RoutingExecutor;
pub use settings::{
    ControllerKind, ControllerSettings, ForgeKind, ForgeSettings, GitOpsEntry, GitOpsSettings,
    GitOpsSettingsProblem, HelmContainer, HelmValues, Merger, Repository, Route,
};
pub use survey::Survey;
