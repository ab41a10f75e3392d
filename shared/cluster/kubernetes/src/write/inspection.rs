//! Checks the permissions of the actuator's credentials, and whether the server enforces fences.
//! Changes nothing: it uses access reviews and a dry run.

use super::executor::ObjectExecutor;
use super::fences;
use super::plan;
use crate::client::objects::{Kind, VersionedStore};
use crate::read::workload;
use futures::future::try_join_all;
use picket_core::ports::PortResult;

/// Whether the API server itself refuses writes without a fencing token.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum FenceEnforcement {
    /// The server refuses writes without a token.
    Enforced,
    /// The server accepts writes without a token, because the admission policies are missing or do
    /// not apply to these credentials.
    Missing,
    /// There is no object on which the credentials can try such a write.
    Unknown,
}

/// The differences between the credentials and the permissions in `deploy/kubernetes/rbac.yaml`, as
/// `verb kind`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PermissionReport {
    /// Permissions that actions need and the credentials lack.
    pub missing: Vec<String>,
    /// Permissions that no action needs and that could do harm.
    pub too_many: Vec<String>,
}

/// Permissions that actions need in addition to their writes.
const REQUIRED_PERMISSIONS: [(&str, Kind); 13] = [
    ("list", Kind::StatefulSet),
    ("list", Kind::DaemonSet),
    ("list", Kind::Rollout),
    ("list", Kind::ControllerRevision),
    ("list", Kind::Certificate),
    ("list", Kind::Deployment),
    ("list", Kind::ReplicaSet),
    ("list", Kind::HorizontalPodAutoscaler),
    ("list", Kind::ResourceQuota),
    ("list", Kind::LimitRange),
    ("list", Kind::Pod),
    ("list", Kind::VerticalPodAutoscaler),
    ("create", Kind::Event),
];
/// Permissions that no action needs.
const EXCESSIVE_PERMISSIONS: [(&str, Kind); 5] = [
    ("delete", Kind::Deployment),
    ("delete", Kind::Pod),
    ("delete", Kind::PersistentVolumeClaim),
    ("delete", Kind::Secret),
    ("delete", Kind::Namespace),
];
/// A placeholder namespace and object name for access reviews that ask about all objects.
const ACCESS_REVIEW_NAME: &str = "default";

impl<O: VersionedStore> ObjectExecutor<O> {
    /// Checks the permissions of the credentials in each of their namespaces.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn check_permissions(&self) -> PortResult<PermissionReport> {
        let mut rights = PermissionReport::default();
        for (verb, kind) in REQUIRED_PERMISSIONS
            .into_iter()
            .chain(plan::WRITE_PERMISSIONS)
        {
            if let Some(right) = self.describe_permission_if(verb, kind, false).await?
                && self.objects().serves(kind).await?
            {
                rights.missing.push(right);
            }
        }
        if !self.objects().may("patch", &self.fence).await? {
            let (name, namespace) = (&self.fence.name, &self.fence.namespace);
            rights
                .missing
                .push(format!("patch serviceaccounts/{name} in {namespace}"));
        }
        for (verb, kind) in EXCESSIVE_PERMISSIONS {
            rights
                .too_many
                .extend(self.describe_permission_if(verb, kind, true).await?);
        }
        Ok(rights)
    }

    /// Describes a permission and the namespaces in which its access review returns `allowed`.
    /// Returns `None` if there are no such namespaces.
    async fn describe_permission_if(
        &self,
        verb: &str,
        kind: Kind,
        allowed: bool,
    ) -> PortResult<Option<String>> {
        let right = format!("{verb} {}", kind.plural());
        let namespaces = self.allowed_namespaces();
        if namespaces.is_empty() {
            return Ok(
                (self.is_allowed(verb, kind, ACCESS_REVIEW_NAME).await? == allowed)
                    .then_some(right),
            );
        }
        let answers = try_join_all(
            namespaces
                .iter()
                .map(|name| self.is_allowed(verb, kind, name)),
        )
        .await?;
        let found: Vec<&str> = namespaces
            .iter()
            .zip(answers)
            .filter(|(_, answer)| *answer == allowed)
            .map(|(name, _)| name.as_str())
            .collect();
        Ok((!found.is_empty()).then(|| format!("{right} in {}", found.join(" and "))))
    }

    /// Checks whether the server accepts the credentials, whatever their permissions are.
    ///
    /// # Errors
    /// Returns an error if the server refuses them or does not answer.
    pub async fn check_credentials(&self) -> PortResult<()> {
        self.is_allowed("get", Kind::Deployment, ACCESS_REVIEW_NAME)
            .await
            .map(drop)
    }

    async fn is_allowed(&self, verb: &str, kind: Kind, namespace: &str) -> PortResult<bool> {
        let at = if kind == Kind::Namespace {
            Kind::namespace_ref(namespace)
        } else {
            kind.object_ref(namespace, ACCESS_REVIEW_NAME)
        };
        self.objects().may(verb, &at).await
    }

    /// Checks whether the API server enforces fences, by a dry run of a write without a fencing
    /// token.
    ///
    /// # Errors
    /// When the server does not answer.
    pub async fn check_fence_enforcement(&self) -> PortResult<FenceEnforcement> {
        let workloads = workload::list(self.objects(), self.allowed_namespaces()).await?;
        let Some(at) = workloads
            .iter()
            .find(|workload| plan::unmanaged_reason(workload).is_none())
            .map(workload::object_ref)
        else {
            return Ok(FenceEnforcement::Unknown);
        };
        if !self.objects().may("patch", &at).await? {
            return Ok(FenceEnforcement::Unknown);
        }
        let refused =
            fences::is_token_refused(self.objects(), &at, serde_json::Value::Null).await?;
        Ok(if refused {
            FenceEnforcement::Enforced
        } else {
            FenceEnforcement::Missing
        })
    }
}
