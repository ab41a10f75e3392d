//! Checks the permissions of the actuator's credentials, and whether the server enforces fences.
//! Changes nothing: it uses access reviews and a dry run.

use super::executor::Executor;
use super::fences;
use super::objects::{Kind, Objects};
use super::plan;
use picket_core::ports::PortResult;

/// Whether the API server itself refuses writes without a fencing token.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Enforcement {
    /// The server refuses them.
    Enforced,
    /// The server accepts them, because the admission policies are missing or do not apply to these
    /// credentials.
    Missing,
    /// No object exists on which the credentials can try it.
    Unknown,
}

/// The differences between the credentials and the permissions in `deploy/kubernetes/rbac.yaml`, as
/// `verb kind`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// Permissions that actions need and the credentials lack.
    pub missing: Vec<String>,
    /// Permissions that no action needs and that could do harm.
    pub too_many: Vec<String>,
}

/// Permissions that actions need in addition to their writes.
const NEEDED: [(&str, Kind); 9] = [
    ("list", Kind::Deployment),
    ("list", Kind::ReplicaSet),
    ("list", Kind::HorizontalPodAutoscaler),
    ("list", Kind::ResourceQuota),
    ("list", Kind::LimitRange),
    ("list", Kind::Pod),
    ("list", Kind::VerticalPodAutoscaler),
    ("create", Kind::Event),
    ("patch", Kind::Namespace),
];
/// Permissions that no action needs.
const UNNEEDED: [(&str, Kind); 5] = [
    ("delete", Kind::Deployment),
    ("delete", Kind::Pod),
    ("delete", Kind::PersistentVolumeClaim),
    ("delete", Kind::Secret),
    ("delete", Kind::Namespace),
];
/// A namespace and name for access reviews of permissions on all objects.
const ANY: &str = "default";

impl<O: Objects> Executor<O> {
    /// Checks the permissions of the credentials with one access review each.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn rights(&self) -> PortResult<Rights> {
        let mut rights = Rights::default();
        for (verb, kind) in NEEDED.into_iter().chain(plan::WRITES) {
            if !self.may(verb, kind).await? && self.objects().serves(kind).await? {
                rights.missing.push(format!("{verb} {}", kind.plural()));
            }
        }
        for (verb, kind) in UNNEEDED {
            if self.may(verb, kind).await? {
                rights.too_many.push(format!("{verb} {}", kind.plural()));
            }
        }
        Ok(rights)
    }

    /// Checks whether the server accepts the credentials, whatever their permissions are.
    ///
    /// # Errors
    /// Returns an error if the server refuses them or does not answer.
    pub async fn check_credentials(&self) -> PortResult<()> {
        self.may("get", Kind::Deployment).await.map(drop)
    }

    async fn may(&self, verb: &str, kind: Kind) -> PortResult<bool> {
        let at = if kind == Kind::Namespace {
            Kind::namespace(ANY)
        } else {
            kind.named(ANY, ANY)
        };
        self.objects().may(verb, &at).await
    }

    /// Tries a write without a token as a dry run.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn enforcement(&self) -> PortResult<Enforcement> {
        let deployments = self.objects().list(Kind::Deployment, None).await?;
        let Some(deployment) = deployments
            .iter()
            .find(|deployment| plan::unmanaged_reason(deployment).is_none())
        else {
            return Ok(Enforcement::Unknown);
        };
        let text = |pointer: &str| {
            deployment
                .pointer(pointer)
                .and_then(serde_json::Value::as_str)
                .unwrap_or_default()
        };
        let at = Kind::Deployment.named(text("/metadata/namespace"), text("/metadata/name"));
        if !self.objects().may("patch", &at).await? {
            return Ok(Enforcement::Unknown);
        }
        let refused = fences::is_refused(self.objects(), &at, serde_json::Value::Null).await?;
        Ok(if refused {
            Enforcement::Enforced
        } else {
            Enforcement::Missing
        })
    }
}
