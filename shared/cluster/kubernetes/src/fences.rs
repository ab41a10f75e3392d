//! Raises fences on single targets and on the namespaces in which actions may write
//! (docs/internals/protocol.md, "STOP").
//!
//! A fence on a target changes its version, so a write that depends on the earlier version can no
//! longer land. This needs no support from the server. A fence on a namespace stops writes that
//! this process does not know about. It needs the admission policy, which compares each write with
//! the fence.

use super::executor::{empty_object, resource_version};
use super::objects::{Kind, VersionedStore, WriteMode};
use super::{certificate, generation, plan, quarantine, stamp, workload};
use picket_core::action::{Action, Remediation};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::scope::FencingToken;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The maximum number of attempts to fence an object that changes at the same time.
pub(super) const FENCE_ATTEMPTS_MAX: usize = 10;
/// A placeholder object name for access reviews that ask about a whole namespace.
const ACCESS_REVIEW_NAME: &str = "any";

/// Raises the fence on the version that was read, and changes nothing else.
pub(super) async fn raise_fence_at_version<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    existing: Option<&Value>,
    fence: FencingToken,
) -> PortResult<()> {
    let mut annotations = json!({ stamp::FENCING_TOKEN: fence.to_string() });
    let Some(existing) = existing else {
        // The target does not exist. Create an inert policy with its name, so that a delayed
        // create fails.
        let mut inert = empty_object(at);
        inert["metadata"]["annotations"] = annotations;
        inert["spec"] = quarantine::lifted_spec(at);
        return objects
            .create(at, &inert, WriteMode::Commit)
            .await
            .map(drop);
    };
    if let Some(note) = generation::next_fenced_generations(at, existing) {
        annotations[generation::FENCED_GENERATIONS_ANNOTATION] = json!(note);
    }
    let patch = json!({"metadata": {"resourceVersion": resource_version(Some(existing)), "annotations": annotations}});
    objects.patch(at, &patch, WriteMode::Commit).await.map(drop)
}

/// Returns the fence of an action's namespace: the lowest token that a write in it may have.
pub(super) async fn namespace_fence<O: VersionedStore>(
    objects: &O,
    action: &Action,
) -> PortResult<FencingToken> {
    Ok(
        get_optional(objects, &Kind::namespace_ref(&action.service.namespace))
            .await?
            .as_ref()
            .and_then(stamp::fencing_token)
            .unwrap_or_default(),
    )
}

/// Raises the fence of an action's target to `token` or above, whatever the current version of the
/// target is.
pub(super) async fn fence_target<O: VersionedStore>(
    objects: &O,
    action: &Action,
    token: FencingToken,
) -> PortResult<()> {
    let at = plan::target_object(action);
    let fence = token.max(namespace_fence(objects, action).await?);
    if matches!(action.remediation, Remediation::RenewCertificate { .. }) {
        return fence_certificates(objects, &at, fence).await;
    }
    let revert = action.remediation.revert();
    if revert.is_some_and(|revert| revert.needs_restart) {
        let restarted = workload::ref_for_service(&action.service);
        raise_fence_until_confirmed(objects, &restarted, fence, false).await?;
    }
    let needs_optional_role =
        at.kind == Kind::Pod.as_str() || at.namespace.is_empty() || revert.is_some();
    let creates = quarantine::writes_policy(action);
    if at.namespace.is_empty() && !objects.serves(Kind::ClusterNetworkPolicy).await? {
        return Ok(());
    }
    match raise_fence_until_confirmed(objects, &at, fence, creates).await {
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

async fn fence_certificates<O: VersionedStore>(
    objects: &O,
    secret: &ObjectRef,
    fence: FencingToken,
) -> PortResult<()> {
    let any = Kind::Certificate.object_ref(&secret.namespace, ACCESS_REVIEW_NAME);
    let found = match certificate::list_for_secret(objects, secret).await {
        // Credentials that cannot write a Certificate have no write in progress.
        Err(error) if error.is_missing_permission() && !objects.may("patch", &any).await? => {
            return Ok(());
        }
        answer => answer?,
    };
    for (at, _) in found {
        raise_fence_until_confirmed(objects, &at, fence, false).await?;
    }
    Ok(())
}

/// Raises the fence of every namespace with a workload that Picket may change, and checks that
/// the server enforces it. `allowed_namespaces` contains the namespaces that the credentials may
/// read; empty for all. Returns the namespaces that were skipped because they are read-only.
pub(super) async fn fence_namespaces<O: VersionedStore>(
    objects: &O,
    allowed_namespaces: &[String],
    token: FencingToken,
) -> PortResult<Vec<String>> {
    let workloads = workload::list(objects, allowed_namespaces).await?;
    let touched = workloads
        .iter()
        .filter(|workload| plan::unmanaged_reason(workload).is_none());
    let mut namespaces: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for workload in touched {
        if let Some(namespace) = workload
            .pointer("/metadata/namespace")
            .and_then(Value::as_str)
        {
            namespaces.entry(namespace).or_default().push(workload);
        }
    }
    let (mut raised, mut read_only, mut missing) = (Vec::new(), Vec::new(), None);
    for (name, workloads) in &namespaces {
        match raise_fence_until_confirmed(objects, &Kind::namespace_ref(name), token, false).await {
            Ok(()) => raised.push((*name, workloads)),
            // Without write permissions in a namespace, no write can be in progress there, and no
            // fence is needed.
            Err(PortError::Refused { .. }) if !may_write_in(objects, name, workloads).await? => {
                tracing::warn!(
                    namespace = name,
                    "skipping the STOP fence: Picket has no write permission in this namespace"
                );
                read_only.push((*name).to_owned());
            }
            // A namespace that refuses its fence does not stop the others from getting theirs. The
            // error names the namespace, and the STOP stays unconfirmed until the fence is set.
            Err(error @ PortError::Refused { .. }) => missing = missing.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    for (name, workloads) in raised {
        verify_fence_is_enforced(objects, name, workloads, token).await?;
    }
    missing.map_or(Ok(read_only), Err)
}

/// Returns whether the credentials may write in a namespace. Permissions can be limited to named
/// objects, so each workload is checked too.
async fn may_write_in<O: VersionedStore>(
    objects: &O,
    namespace: &str,
    workloads: &[&Value],
) -> PortResult<bool> {
    for (verb, kind) in plan::WRITE_PERMISSIONS
        .into_iter()
        .chain([("patch", Kind::Pod), ("patch", Kind::ConfigMap)])
    {
        if objects
            .may(verb, &kind.object_ref(namespace, ACCESS_REVIEW_NAME))
            .await?
        {
            return Ok(true);
        }
    }
    for workload in workloads {
        if objects
            .may("patch", &workload::object_ref(workload))
            .await?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks with a dry run that the server refuses a token below the fence. The server reads the
/// fence from a cache and may accept lower tokens for a moment.
async fn verify_fence_is_enforced<O: VersionedStore>(
    objects: &O,
    namespace: &str,
    workloads: &[&Value],
    token: FencingToken,
) -> PortResult<()> {
    let lower = FencingToken(token.0.saturating_sub(1));
    // A workload with a higher token of its own would refuse the dry run for that reason. If all
    // workloads have one, each is already fenced.
    let Some(at) = workloads
        .iter()
        .find(|workload| stamp::fencing_token(workload).is_none_or(|existing| existing <= lower))
        .map(|workload| workload::object_ref(workload))
    else {
        return Ok(());
    };
    if is_token_refused(objects, &at, json!(lower.to_string())).await? {
        return Ok(());
    }
    if is_token_refused(objects, &at, Value::Null).await? {
        let what = format!("the fence of namespace {namespace}");
        return Err(PortError::Unavailable {
            what,
            why: format!("the API server still accepts the older fencing token {lower}"),
        });
    }
    // The server accepts a write without a token, so it enforces no tokens. Only the claim and the
    // actuator's own token check then protect against stale writes.
    tracing::warn!(
        namespace,
        "the API server enforces no fencing tokens: is deploy/kubernetes/admission.yaml installed?"
    );
    Ok(())
}

/// Returns whether the server refuses a write with this token. An object that no longer exists
/// counts as a refusal.
pub(super) async fn is_token_refused<O: VersionedStore>(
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

/// Repeats the write until a read shows the fence. A target that does not exist needs no fence
/// unless the action `creates` it.
async fn raise_fence_until_confirmed<O: VersionedStore>(
    objects: &O,
    at: &ObjectRef,
    fence: FencingToken,
    creates: bool,
) -> PortResult<()> {
    for attempt in 1..=FENCE_ATTEMPTS_MAX {
        let current = get_optional(objects, at).await?;
        if current.is_none() && !creates
            || current
                .as_ref()
                .and_then(stamp::fencing_token)
                .is_some_and(|existing| existing >= fence)
        {
            return Ok(());
        }
        match raise_fence_at_version(objects, at, current.as_ref(), fence).await {
            // The next iteration reads the object again to see whether the fence is set.
            Ok(()) | Err(PortError::NotFound { .. }) => {}
            Err(PortError::Conflict { .. }) => objects.pause(attempt).await,
            Err(error) => return Err(error),
        }
    }
    Err(contention_error(at))
}

pub(super) async fn get_optional<O: VersionedStore>(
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
pub(super) fn contention_error(at: &ObjectRef) -> PortError {
    PortError::Unavailable {
        what: format!("fence of {} {}/{}", at.kind, at.namespace, at.name),
        why: format!("object kept changing; gave up after {FENCE_ATTEMPTS_MAX} attempts"),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{InMemoryObjects, ObjectExecutor};
    use super::*;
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
        /// A namespace that a webhook protects from all changes.
        protected_namespace: Option<&'static str>,
        /// The only namespace whose objects may be listed.
        listable_namespace: Option<&'static str>,
    }

    impl MockApiServer {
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
            if !self.allows(at)
                || self
                    .protected_namespace
                    .is_some_and(|closed| *at == Kind::namespace_ref(closed))
            {
                return Err(PortError::refused(at.kind.clone(), "is forbidden"));
            }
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
            self.objects.create(at, object, mode).await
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
                    .is_none_or(|bound| bound == namespace))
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
            protected_namespace: None,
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
    async fn fences_other_namespaces_when_one_refuses() {
        let executor = ObjectExecutor::new(MockApiServer {
            protected_namespace: Some("closed"),
            ..executor_on_mock_server(0, true, None).into_objects()
        });
        let objects = &executor.objects().objects;
        objects
            .put(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "closed"}}));
        objects
            .put(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "node", "namespace": "closed"}, "spec": {}}));
        let answer = executor.fence_all(FencingToken(9)).await;
        assert!(
            matches!(&answer, Err(PortError::Refused { .. })),
            "{answer:?}"
        );
        assert_eq!(
            stamp::fencing_token(&objects.read(&Kind::namespace_ref("shop")).unwrap()),
            Some(FencingToken(9))
        );
    }

    #[tokio::test]
    async fn namespaced_actuator_confirms_stop() {
        let bound = || {
            ObjectExecutor::new(MockApiServer {
                listable_namespace: Some("shop"),
                ..executor_on_mock_server(0, true, None).into_objects()
            })
        };
        assert!(
            matches!(
                bound().fence_all(FencingToken(9)).await,
                Err(PortError::Refused { .. })
            ),
            "`fence_all` must be refused if the role cannot list all namespaces"
        );
        let executor = bound().limited_to_namespaces(vec!["shop".into()]);
        executor.fence_all(FencingToken(9)).await.unwrap();
        assert_eq!(
            stamp::fencing_token(
                &executor
                    .objects()
                    .objects
                    .read(&Kind::namespace_ref("shop"))
                    .unwrap()
            ),
            Some(FencingToken(9))
        );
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
                matches!(&answer, Err(PortError::Refused { what, .. }) if what == "Namespace"),
                "a role that can write {kind:?} must need a namespace fence: {answer:?}"
            );
        }
    }
}
