//! The account that writes general changes, the key that announces it, and the fence of its
//! creations (docs/reference/kubernetes-api.md, "Permission to restore").

use super::executor::{ObjectExecutor, empty_object};
use super::fences::{FENCE_ATTEMPTS_MAX, get_optional};
use super::stamp;
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::scope::FencingToken;
use picket_sealing::KEY_ANNOTATION;
use serde_json::{Value, json};

const CHANGER_PERMISSIONS: [(&str, Kind); 9] = [
    ("patch", Kind::Deployment),
    ("patch", Kind::StatefulSet),
    ("patch", Kind::DaemonSet),
    ("patch", Kind::Service),
    ("create", Kind::Service),
    ("delete", Kind::Service),
    ("patch", Kind::ConfigMap),
    ("create", Kind::ConfigMap),
    ("delete", Kind::ConfigMap),
];
pub(super) const HOW_TO_ENABLE: &str = "an admin must set `changer.enabled=true` in the chart, or apply deploy/kubernetes/changer.yaml";
/// Stands for an entry or an object in a request that changes nothing.
const PROBE_NAME: &str = "probe";

/// Returns the annotation of the cluster's fence with the lowest token that may create an object in
/// a namespace. The cluster's own minimum would also fail the actions in other namespaces.
pub(crate) fn creation_fence_annotation(namespace: &str) -> String {
    format!("creation-fence.picket.dev/{namespace}")
}

fn probe_annotations(token: FencingToken) -> Value {
    json!({stamp::ACTION_ID: PROBE_NAME, stamp::FENCING_TOKEN: token.to_string()})
}

impl<O: VersionedStore> ObjectExecutor<O> {
    /// The chart gives this account the same prefix as the fence.
    fn changer_account(&self) -> ObjectRef {
        let prefix = self.fence.name.strip_suffix("actuator-fence");
        let name = format!("{}changer", prefix.unwrap_or_default());
        Kind::ServiceAccount.object_ref(&self.fence.namespace, &name)
    }

    fn missing_account_error(&self) -> PortError {
        let ObjectRef {
            namespace, name, ..
        } = self.changer_account();
        let why =
            format!("the actuator may not use the account {namespace}/{name}; {HOW_TO_ENABLE}");
        PortError::missing_permission("a restore", why)
    }

    pub(super) fn changer(&self) -> PortResult<O> {
        let changer = self.objects().acting_as(&self.changer_account());
        changer.ok_or_else(|| self.missing_account_error())
    }

    /// Checks that the actuator may use the account, and that the admission policy binds it. For
    /// that, the account tries to patch itself: its role allows this, and only the policy forbids it.
    ///
    /// # Errors
    /// Returns a refusal that says what is missing, or that the server does not answer.
    pub async fn check_changes(&self) -> PortResult<()> {
        let account = self.changer_account();
        // Unlike a forbidden request, an access review alarms nobody who reads the audit log.
        if !self.objects().may("impersonate", &account).await? {
            return Err(self.missing_account_error());
        }
        let patch = json!({"metadata": {"annotations": probe_annotations(stamp::TOKEN_MAX)}});
        let changer = self.changer()?;
        match changer.patch(&account, &patch, WriteMode::DryRun).await {
            Ok(_) => Err(PortError::refused(
                "a restore",
                format!("no admission policy limits the account for it; {HOW_TO_ENABLE}"),
            )),
            Err(PortError::NotFound { .. }) => Err(self.missing_account_error()),
            Err(error) if error.is_missing_permission() => Err(self.missing_account_error()),
            Err(PortError::Refused { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Returns the permissions that the account lacks in a namespace, as `verb kind`.
    ///
    /// # Errors
    /// Returns an error if the actuator may not use the account, or the server does not answer.
    pub async fn missing_change_permissions(&self, namespace: &str) -> PortResult<Vec<String>> {
        let changer = self.changer()?;
        let mut missing = Vec::new();
        for (verb, kind) in CHANGER_PERMISSIONS {
            let any = kind.object_ref(namespace, PROBE_NAME);
            if !changer.may(verb, &any).await? {
                missing.push(format!("{verb} {}", kind.plural()));
            }
        }
        Ok(missing)
    }

    /// Puts the public key on the cluster's fence if [`Self::check_changes`] passes, and otherwise
    /// removes it. The observer offers restores only while it is there.
    ///
    /// # Errors
    /// Returns why the key is not published. If the server does not answer, the fence stays as it is.
    pub async fn publish_key(&self) -> PortResult<()> {
        let checked = match self.check_changes().await {
            Err(error) if !matches!(error, PortError::Refused { .. }) => return Err(error),
            checked => checked,
        };
        let key = self.key.as_ref().filter(|_| checked.is_ok());
        let public = key.map(|key| key.public().to_string());
        let written = self.annotate_fence(KEY_ANNOTATION, |_| public.clone());
        checked.and(written.await)
    }

    pub(super) async fn read_creation_fence(
        &self,
        namespace: &str,
    ) -> PortResult<Option<FencingToken>> {
        let fence = get_optional(self.objects(), &self.fence).await?;
        let key = creation_fence_annotation(namespace);
        Ok(fence.and_then(|fence| stamp::token_in(&fence, &key)))
    }

    /// Returns once no creation in the object's namespace with a token below `token` can land. A
    /// name is no fence, because it is free again after a deletion.
    pub(super) async fn fence_creations(
        &self,
        at: &ObjectRef,
        token: FencingToken,
    ) -> PortResult<()> {
        let namespace = Kind::namespace_ref(&at.namespace);
        if self.has_fenced(&namespace, token) {
            return Ok(());
        }
        let raise = |old: Option<&str>| {
            let old = old.and_then(|old| old.parse::<u64>().ok());
            Some(token.0.max(old.unwrap_or(0)).to_string())
        };
        self.annotate_fence(&creation_fence_annotation(&at.namespace), raise)
            .await?;
        let lower = FencingToken(token.0.saturating_sub(1));
        let mut probe = empty_object(at);
        probe["metadata"]["annotations"] = probe_annotations(lower);
        probe["metadata"]["annotations"][stamp::CREATED_BY] = json!(PROBE_NAME);
        if at.kind == Kind::Service.as_str() {
            probe["spec"] = json!({"ports": [{"port": 80}]});
        }
        let changer = self.changer()?;
        for attempt in 1..=FENCE_ATTEMPTS_MAX {
            match changer.create(at, &probe, WriteMode::DryRun).await {
                Err(PortError::Refused { .. } | PortError::NotFound { .. }) => {
                    changer.outlast_creations().await;
                    self.remember_fence(&namespace, token);
                    return Ok(());
                }
                // The server reads the fence from a cache, and checks the name only after admission.
                Ok(_) | Err(PortError::Conflict { .. }) => changer.pause(attempt).await,
                Err(error) => return Err(error),
            }
        }
        Err(PortError::Unavailable {
            what: format!("the fence of creations in namespace {}", at.namespace),
            why: format!(
                "the API server still accepts the older fencing token {lower}. If that lasts, \
                 {HOW_TO_ENABLE}"
            ),
        })
    }
}
