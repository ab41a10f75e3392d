//! Raises the fences of single targets and of the cluster (docs/internals/protocol.md, "STOP").
//!
//! A fence on a target changes its version, so a write that depends on the earlier version can no
//! longer land. This needs no support from the server. The cluster's fence stops writes that this
//! process does not know about. It needs the admission policy, which compares each write with it.

use super::executor::{ObjectExecutor, empty_object, resource_version};
use super::{certificate, generation, plan, quarantine, stamp};
use crate::client::objects::{Kind, VersionedStore, WriteMode};
use crate::read::workload;
use picket_core::action::{Action, Remediation};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::scope::FencingToken;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::PoisonError;

/// The maximum number of attempts to fence an object that changes at the same time.
pub(crate) const FENCE_ATTEMPTS_MAX: usize = 10;
/// A placeholder object name for access reviews that ask about a whole namespace.
const ACCESS_REVIEW_NAME: &str = "any";
/// Forgetting a fence costs one more write.
const REMEMBERED_FENCES_MAX: usize = 1024;

/// Returns where the shipped manifests expect the cluster's fence.
pub(crate) fn default_fence_ref() -> ObjectRef {
    Kind::ServiceAccount.object_ref("picket", "actuator-fence")
}

/// The content of the cluster's fence. Unlike a target's annotations, RBAC protects it.
#[derive(Copy, Clone, Debug, Default)]
pub(crate) struct ClusterFence {
    /// No write may have a lower token.
    pub floor: FencingToken,
    /// Picket has written no higher token.
    highest: FencingToken,
}

impl ClusterFence {
    pub(crate) fn of(object: Option<&Value>) -> Self {
        let read = |key| object.and_then(|object| stamp::token_in(object, key));
        Self {
            floor: read(stamp::FENCING_TOKEN).unwrap_or_default(),
            highest: read(stamp::HIGHEST_TOKEN).unwrap_or_default(),
        }
    }

    /// Returns a target's token, unless Picket cannot have written it.
    pub(crate) fn token_of(self, target: Option<&Value>) -> Option<FencingToken> {
        let token = target.and_then(stamp::fencing_token);
        token.filter(|token| *token <= self.highest)
    }
}

/// Returns true if the roles are those of a release without the cluster's fence.
fn is_without_fence(error: &PortError) -> bool {
    error.is_missing_permission() || matches!(error, PortError::NotFound { .. })
}

impl<O: VersionedStore> ObjectExecutor<O> {
    pub(crate) async fn read_cluster_fence(&self) -> PortResult<ClusterFence> {
        match get_optional(self.objects(), &self.fence).await {
            Err(error) if is_without_fence(&error) => Ok(ClusterFence {
                highest: FencingToken(u64::MAX),
                ..ClusterFence::default()
            }),
            found => Ok(ClusterFence::of(found?.as_ref())),
        }
    }

    /// Creates the fence if necessary. No manifest holds it, so no upgrade or sync resets it.
    pub(crate) async fn raise_cluster_fence(
        &self,
        floor: FencingToken,
        highest: FencingToken,
    ) -> PortResult<ClusterFence> {
        let (objects, at) = (self.objects(), &self.fence);
        for attempt in 1..=FENCE_ATTEMPTS_MAX {
            let current = get_optional(objects, at).await?;
            let mut fence = ClusterFence::of(current.as_ref());
            if fence.floor >= floor && fence.highest >= highest {
                return Ok(fence);
            }
            (fence.floor, fence.highest) = (fence.floor.max(floor), fence.highest.max(highest));
            let annotations = json!({
                stamp::FENCING_TOKEN: fence.floor.to_string(),
                stamp::HIGHEST_TOKEN: fence.highest.to_string(),
            });
            match self.write_fence(current.as_ref(), annotations).await {
                Err(PortError::Conflict { .. }) => objects.pause(attempt).await,
                written => return written.map(|_| fence),
            }
        }
        Err(contention_error(at))
    }

    /// Sets another annotation of the cluster's fence to what `next` makes of its value.
    pub(super) async fn annotate_fence(
        &self,
        key: &str,
        next: impl Fn(Option<&str>) -> Option<String> + Send + Sync,
    ) -> PortResult<()> {
        for attempt in 1..=FENCE_ATTEMPTS_MAX {
            let current = get_optional(self.objects(), &self.fence).await?;
            let current = current.as_ref();
            let old = current.and_then(|fence| stamp::annotation_value(fence, key));
            let new = next(old);
            if new.as_deref() == old {
                return Ok(());
            }
            let floor = ClusterFence::of(current).floor.to_string();
            let annotations = json!({stamp::FENCING_TOKEN: floor, key: new});
            match self.write_fence(current, annotations).await {
                Err(PortError::Conflict { .. }) => self.objects().pause(attempt).await,
                written => return written.map(drop),
            }
        }
        Err(contention_error(&self.fence))
    }

    async fn write_fence(&self, current: Option<&Value>, annotations: Value) -> PortResult<Value> {
        let (objects, at) = (self.objects(), &self.fence);
        if current.is_some() {
            let version = resource_version(current);
            let patch =
                json!({"metadata": {"resourceVersion": version, "annotations": annotations}});
            return objects.patch(at, &patch, WriteMode::Commit).await;
        }
        let mut new = empty_object(at);
        new["metadata"]["annotations"] = annotations;
        new["metadata"]["labels"] = json!({"app.kubernetes.io/part-of": "picket"});
        new["automountServiceAccountToken"] = json!(false);
        objects.create(at, &new, WriteMode::Commit).await
    }

    /// Makes the server honour `token` where it finds it on a target.
    pub(crate) async fn vouch_for(&self, token: FencingToken) -> PortResult<ClusterFence> {
        match self.raise_cluster_fence(FencingToken(0), token).await {
            Err(error) if is_without_fence(&error) => self.read_cluster_fence().await,
            raised => raised,
        }
    }

    /// Raises the fence on the version that was read, and changes nothing else.
    pub(crate) async fn raise_fence_at_version(
        &self,
        at: &ObjectRef,
        existing: Option<&Value>,
        token: FencingToken,
    ) -> PortResult<()> {
        let cluster = self.vouch_for(token).await?;
        let own = cluster.token_of(existing).unwrap_or_default();
        let mut text = token.max(cluster.floor).max(own).to_string();
        let Some(existing) = existing else {
            // The target does not exist. Create an inert policy with its name, so that a delayed
            // create fails.
            let mut inert = empty_object(at);
            inert["metadata"]["annotations"] = json!({ stamp::FENCING_TOKEN: text });
            inert["spec"] = quarantine::lifted_spec(at);
            let created = self.objects().create(at, &inert, WriteMode::Commit);
            return created.await.map(drop);
        };
        // Someone may have put this very token there. A write that changes nothing would leave the
        // version as it is, and fence nothing.
        if stamp::annotation_value(existing, stamp::FENCING_TOKEN) == Some(&text) {
            text.insert(0, '0');
        }
        let mut annotations = json!({ stamp::FENCING_TOKEN: text });
        if let Some(note) = generation::next_fenced_generations(at, existing) {
            annotations[generation::FENCED_GENERATIONS_ANNOTATION] = json!(note);
        }
        let patch = json!({"metadata": {"resourceVersion": resource_version(Some(existing)), "annotations": annotations}});
        let written = self.objects().patch(at, &patch, WriteMode::Commit);
        written.await.map(drop)
    }

    /// Raises the fence of an action's target to `token` or above, whatever the current version of
    /// the target is.
    pub(crate) async fn fence_target(
        &self,
        action: &Action,
        token: FencingToken,
    ) -> PortResult<()> {
        let (objects, at) = (self.objects(), plan::target_object(action));
        if matches!(action.remediation, Remediation::RenewCertificate { .. }) {
            return self.fence_certificates(&at, token).await;
        }
        let revert = action.remediation.revert();
        if revert.is_some_and(|revert| revert.needs_restart) {
            let restarted = workload::ref_for_service(&action.service);
            self.fence_object(&restarted, token, false).await?;
        }
        let needs_optional_role =
            matches!(Kind::from_name(&at.kind), Some(Kind::Pod | Kind::ConfigMap))
                || at.namespace.is_empty()
                || revert.is_some();
        let creates = quarantine::writes_policy(action);
        if at.namespace.is_empty() && !objects.serves(Kind::ClusterNetworkPolicy).await? {
            return Ok(());
        }
        match self.fence_object(&at, token, creates).await {
            // Credentials without that role have no write in progress.
            Err(error)
                if needs_optional_role
                    && error.is_missing_permission()
                    && !objects.may("patch", &at).await? =>
            {
                Ok(())
            }
            answer => answer,
        }
    }

    async fn fence_certificates(&self, secret: &ObjectRef, token: FencingToken) -> PortResult<()> {
        let objects = self.objects();
        let any = Kind::Certificate.object_ref(&secret.namespace, ACCESS_REVIEW_NAME);
        let found = match certificate::list_for_secret(objects, secret).await {
            // Credentials that cannot write a Certificate have no write in progress.
            Err(error) if error.is_missing_permission() && !objects.may("patch", &any).await? => {
                return Ok(());
            }
            answer => answer?,
        };
        for (at, _) in found {
            self.fence_object(&at, token, false).await?;
        }
        Ok(())
    }

    /// Only a write of this process counts as a fence, because anybody can set the annotation. A
    /// target that does not exist needs no fence unless the action `creates` it.
    async fn fence_object(
        &self,
        at: &ObjectRef,
        token: FencingToken,
        creates: bool,
    ) -> PortResult<()> {
        if self.has_fenced(at, token) {
            return Ok(());
        }
        for attempt in 1..=FENCE_ATTEMPTS_MAX {
            let current = get_optional(self.objects(), at).await?;
            if current.is_none() && !creates {
                return Ok(());
            }
            match self
                .raise_fence_at_version(at, current.as_ref(), token)
                .await
            {
                Ok(()) => {
                    self.remember_fence(at, token);
                    return Ok(());
                }
                Err(PortError::NotFound { .. }) => {}
                Err(PortError::Conflict { .. }) => self.objects().pause(attempt).await,
                Err(error) => return Err(error),
            }
        }
        Err(contention_error(at))
    }

    pub(super) fn has_fenced(&self, at: &ObjectRef, token: FencingToken) -> bool {
        let written = self.fenced.lock().unwrap_or_else(PoisonError::into_inner);
        written.get(at).is_some_and(|own| *own >= token)
    }

    pub(super) fn remember_fence(&self, at: &ObjectRef, token: FencingToken) {
        let mut written = self.fenced.lock().unwrap_or_else(PoisonError::into_inner);
        if written.len() >= REMEMBERED_FENCES_MAX {
            written.clear();
        }
        written.insert(at.clone(), token);
    }

    /// Raises the cluster's fence, and checks that the server enforces it. Credentials that may
    /// write nowhere need no fence; it then returns the namespaces with workloads.
    pub(crate) async fn fence_cluster(&self, token: FencingToken) -> PortResult<Vec<String>> {
        let (objects, at) = (self.objects(), &self.fence);
        let what = || format!("the fence (ServiceAccount {}/{})", at.namespace, at.name);
        if let Err(error) = self.raise_cluster_fence(token, token).await {
            if !is_without_fence(&error) {
                return Err(error);
            }
            let why = format!(
                "{error}; apply the current deploy/kubernetes/rbac.yaml and admission.yaml"
            );
            let read_only = self.namespaces_if_all_read_only().await?;
            return read_only.ok_or_else(|| PortError::refused(what(), why));
        }
        // The server reads the fence from a cache, and may accept lower tokens for a moment.
        let lower = token.0.saturating_sub(1);
        if token.0 == 0 || is_token_refused(objects, at, json!(lower.to_string())).await? {
            return Ok(Vec::new());
        }
        if is_token_refused(objects, at, Value::Null).await? {
            return Err(PortError::Unavailable {
                what: what(),
                why: format!("the API server still accepts the older fencing token {lower}"),
            });
        }
        // Only the claim and the versions of the targets then protect against stale writes.
        tracing::warn!(
            "the API server enforces no fencing tokens: is deploy/kubernetes/admission.yaml installed?"
        );
        Ok(Vec::new())
    }

    /// Permissions can be limited to named objects, so each workload is checked too.
    async fn namespaces_if_all_read_only(&self) -> PortResult<Option<Vec<String>>> {
        let workloads = workload::list(self.objects(), self.allowed_namespaces()).await?;
        let mut asked: Vec<_> = workloads
            .iter()
            .map(|one| ("patch", workload::object_ref(one)))
            .collect();
        let namespaces: BTreeSet<_> = asked.iter().map(|(_, at)| at.namespace.clone()).collect();
        for namespace in &namespaces {
            let optional = [("patch", Kind::Pod), ("patch", Kind::ConfigMap)];
            for (verb, kind) in plan::WRITE_PERMISSIONS.into_iter().chain(optional) {
                asked.push((verb, kind.object_ref(namespace, ACCESS_REVIEW_NAME)));
            }
        }
        for (verb, at) in asked {
            if self.objects().may(verb, &at).await? {
                return Ok(None);
            }
        }
        Ok(Some(Vec::from_iter(namespaces)))
    }
}

/// Returns whether the server refuses a write with this token. An object that no longer exists
/// counts as a refusal.
pub(crate) async fn is_token_refused<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    token: Value,
) -> PortResult<bool> {
    let patch = json!({"metadata": {"annotations": { stamp::FENCING_TOKEN: token }}});
    match objects.patch(at, &patch, WriteMode::DryRun).await {
        Ok(_) => Ok(false),
        Err(PortError::Refused { .. } | PortError::NotFound { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

pub(crate) async fn get_optional<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
) -> PortResult<Option<Value>> {
    match objects.get(at).await {
        Ok(object) => Ok(Some(object)),
        Err(PortError::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the error for an object that changes too often to be fenced now.
pub(crate) fn contention_error(at: &ObjectRef) -> PortError {
    PortError::Unavailable {
        what: format!("fence of {} {}/{}", at.kind, at.namespace, at.name),
        why: format!("object kept changing; gave up after {FENCE_ATTEMPTS_MAX} attempts"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InMemoryObjects, ObjectExecutor};
    use picket_core::ports::RemediationExecutor as _;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// A server whose policies see changed namespace annotations late, or that has no policies.
    struct MockApiServer {
        objects: InMemoryObjects,
        /// The number of dry runs that the server accepts before the policies see the current
        /// annotations.
        stale_dry_runs: AtomicUsize,
        policies: bool,
        /// The only kind, and optionally the only name, that the credentials may write.
        only: Option<(Kind, Option<&'static str>)>,
        /// The only namespace whose objects may be listed.
        listable_namespace: Option<&'static str>,
    }

    impl MockApiServer {
        fn authorize(&self, at: &ObjectRef) -> PortResult<()> {
            let forbidden = || PortError::missing_permission(&at.kind, "is forbidden");
            self.allows(at).then_some(()).ok_or_else(forbidden)
        }

        fn allows(&self, at: &ObjectRef) -> bool {
            self.only.is_none_or(|(kind, name)| {
                kind.as_str() == at.kind && name.is_none_or(|name| name == at.name)
            })
        }
    }

    impl VersionedStore for MockApiServer {
        async fn get(&self, at: &ObjectRef) -> PortResult<Value> {
            self.objects.get(at).await
        }
        async fn list(&self, kind: Kind, namespace: Option<&str>) -> PortResult<Vec<Value>> {
            if self.listable_namespace.is_some() && namespace != self.listable_namespace {
                return Err(PortError::refused(kind.plural(), "is forbidden"));
            }
            self.objects.list(kind, namespace).await
        }
        async fn patch(&self, at: &ObjectRef, patch: &Value, mode: WriteMode) -> PortResult<Value> {
            self.authorize(at)?;
            let has_token = !patch["metadata"]["annotations"][stamp::FENCING_TOKEN].is_null();
            let is_stale = mode == WriteMode::DryRun
                && has_token
                && self.stale_dry_runs.load(Ordering::Relaxed) > 0;
            if is_stale {
                self.stale_dry_runs.fetch_sub(1, Ordering::Relaxed);
            }
            if mode == WriteMode::DryRun && (is_stale || !self.policies) {
                Ok(Value::Null)
            } else {
                self.objects.patch(at, patch, mode).await
            }
        }
        async fn patch_status(
            &self,
            at: &ObjectRef,
            patch: &Value,
            mode: WriteMode,
        ) -> PortResult<Value> {
            self.objects.patch_status(at, patch, mode).await
        }
        async fn create(
            &self,
            at: &ObjectRef,
            object: &Value,
            mode: WriteMode,
        ) -> PortResult<Value> {
            self.authorize(at)?;
            self.objects.create(at, object, mode).await
        }
        async fn delete(&self, at: &ObjectRef, uid: &str, version: &str) -> PortResult<()> {
            self.objects.delete(at, uid, version).await
        }
        async fn serves(&self, kind: Kind) -> PortResult<bool> {
            self.objects.serves(kind).await
        }
        async fn may(&self, _verb: &str, at: &ObjectRef) -> PortResult<bool> {
            let namespace = if at.namespace.is_empty() {
                &at.name
            } else {
                &at.namespace
            };
            Ok(self.allows(at)
                && self
                    .listable_namespace
                    .is_none_or(|bound| bound == namespace || *at == default_fence_ref()))
        }
    }

    fn executor_on_mock_server(
        stale_dry_runs: usize,
        policies: bool,
        only: Option<(Kind, Option<&'static str>)>,
    ) -> ObjectExecutor<MockApiServer> {
        let objects = InMemoryObjects::default();
        objects.put(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}));
        objects.put(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cart", "namespace": "shop"}, "spec": {}}));
        ObjectExecutor::new(MockApiServer {
            objects,
            stale_dry_runs: stale_dry_runs.into(),
            policies,
            only,
            listable_namespace: None,
        })
    }

    #[tokio::test]
    async fn confirms_fence_only_once_enforced() {
        let server = executor_on_mock_server(2, true, None);
        for _ in 0..2 {
            let answer = server.fence_all(FencingToken(9)).await;
            assert!(
                matches!(&answer, Err(PortError::Unavailable { why, .. }) if why.contains("token 8")),
                "{answer:?}"
            );
        }
        server.fence_all(FencingToken(9)).await.unwrap();
    }

    #[tokio::test]
    async fn missing_policies_do_not_block_stop() {
        executor_on_mock_server(0, false, None)
            .fence_all(FencingToken(9))
            .await
            .unwrap();
    }

    #[tokio::test]
    async fn namespaced_actuator_is_inspected_in_its_namespaces() {
        let executor = ObjectExecutor::new(MockApiServer {
            listable_namespace: Some("shop"),
            ..executor_on_mock_server(0, true, None).into_objects()
        })
        .limited_to_namespaces(vec!["shop".into()]);
        assert_eq!(executor.check_permissions().await.unwrap().missing, [""; 0]);
        assert_eq!(
            executor.check_fence_enforcement().await,
            Ok(crate::FenceEnforcement::Enforced)
        );
        let rights = executor
            .limited_to_namespaces(vec!["shop".into(), "pay".into()])
            .check_permissions()
            .await
            .unwrap();
        assert!(
            rights
                .missing
                .contains(&"patch deployments in pay".to_owned()),
            "{rights:?}"
        );
    }

    #[tokio::test]
    async fn needs_no_fence_without_write_permission() {
        let rights = |kind, name| executor_on_mock_server(0, true, Some((kind, name)));
        for (kind, name) in [(Kind::Secret, None), (Kind::Deployment, Some("pay"))] {
            let read_only = rights(kind, name).fence_all(FencingToken(9)).await;
            assert_eq!(read_only.unwrap(), ["shop"]);
        }
        for (kind, name) in [(Kind::Certificate, None), (Kind::Deployment, Some("cart"))] {
            let answer = rights(kind, name).fence_all(FencingToken(9)).await;
            assert!(
                matches!(&answer, Err(PortError::Refused { what, .. }) if what.contains("fence")),
                "a role that can write {kind:?} must need the fence: {answer:?}"
            );
        }
    }
}
