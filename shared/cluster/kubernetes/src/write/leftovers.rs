//! Finds what Picket's actions have left in a cluster, and reverts it with a user's credentials.

use super::executor::{refusal_error, resource_version};
use super::{generation, ownership, plan, quarantine, stamp};
use crate::client::api::{ApiObjects, FIELD_MANAGER};
use crate::client::error::CallKind;
use crate::client::objects::{Kind, VersionedStore as _, WriteMode};
use crate::read::reader::{count_at, text_at};
use picket_core::outcome::ObjectRef;
use picket_core::ports::{PortError, PortResult};
use picket_core::quarantine::{LABEL, REMOVED_LABELS_ANNOTATION, WORKLOAD_ANNOTATION};
use serde::Serialize;
use serde_json::{Value, json};

/// The kinds that Picket writes, and the revisions to which controllers copy its annotations.
/// Revisions follow their workloads, because a controller would copy the annotations again.
/// Pods precede the policies, so that none is ever without both its own rules and Picket's.
const KINDS: [Kind; 16] = [
    Kind::Pod,
    Kind::ClusterNetworkPolicy,
    Kind::NetworkPolicy,
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Rollout,
    Kind::HorizontalPodAutoscaler,
    Kind::PersistentVolumeClaim,
    Kind::Certificate,
    Kind::Service,
    Kind::Ingress,
    Kind::ConfigMap,
    Kind::Namespace,
    Kind::ReplicaSet,
    Kind::ControllerRevision,
];
const ANNOTATIONS: [&str; 9] = [
    REMOVED_LABELS_ANNOTATION,
    WORKLOAD_ANNOTATION,
    stamp::ACTION_ID,
    stamp::CREATED_BY,
    stamp::FENCING_TOKEN,
    stamp::STAMPED_GENERATION,
    stamp::REPLICAS_BEFORE_ZERO,
    generation::FENCED_GENERATIONS_ANNOTATION,
    plan::RENEW_REQUESTED_ANNOTATION,
];
/// The labels of the chart's actuator, encoded for a query.
const ACTUATOR_SELECTOR: &str =
    "app.kubernetes.io%2Fpart-of%3Dpicket,app.kubernetes.io%2Fcomponent%3Dactuator";
/// The maximum number of attempts on an object whose status changes at the same time.
const ATTEMPTS_MAX: usize = 6;

/// What Picket has left of an object.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "left", rename_all = "snake_case")]
pub enum Leftover {
    /// A pod that was taken out of its workload.
    QuarantinedPod,
    /// A policy that denies the traffic of a workload or of its quarantined pods.
    Quarantine,
    /// Such a policy after it was lifted. It selects no pod.
    LiftedQuarantine,
    /// A policy that Picket has committed to a repository.
    QuarantineInGit,
    /// A workload that Picket has scaled to zero, and that had this many replicas.
    ScaledToZero { replicas: u32 },
    /// Nothing but annotations.
    Annotations,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Leftovers {
    /// In the order in which they are to be reverted.
    pub found: Vec<(ObjectRef, Leftover)>,
    /// The lists that the credentials do not allow.
    pub unread: Vec<PortError>,
}

fn is_annotated(object: &Value) -> bool {
    ANNOTATIONS
        .iter()
        .any(|key| stamp::annotation_value(object, key).is_some())
}

/// Returns the earlier replicas of a workload, unless another client has set zero since.
fn replicas_to_restore(workload: &Value) -> Option<u32> {
    let entries = workload["metadata"]["managedFields"].as_array();
    let is_set_by_other = entries.into_iter().flatten().any(|entry| {
        entry["manager"] != FIELD_MANAGER && entry.pointer("/fieldsV1/f:spec/f:replicas").is_some()
    });
    stamp::annotation_value(workload, stamp::REPLICAS_BEFORE_ZERO)
        .filter(|_| count_at(workload, "/spec/replicas") == Some(0) && !is_set_by_other)?
        .parse()
        .ok()
}

fn classify(kind: Kind, object: &Value) -> Option<Leftover> {
    let name = text_at(object, "/metadata/name")?;
    let is_quarantine = matches!(kind, Kind::NetworkPolicy | Kind::ClusterNetworkPolicy)
        && name.starts_with("picket-quarantine");
    if !is_annotated(object) {
        let is_committed = object["metadata"]["labels"]["app.kubernetes.io/managed-by"] == "picket";
        return (is_quarantine && is_committed).then_some(Leftover::QuarantineInGit);
    }
    let is_lifted = quarantine::is_lifted(&object["spec"]);
    Some(match (kind, replicas_to_restore(object)) {
        _ if is_quarantine && is_lifted => Leftover::LiftedQuarantine,
        _ if is_quarantine => Leftover::Quarantine,
        (Kind::Pod, _) if object["metadata"]["labels"][LABEL].is_string() => {
            Leftover::QuarantinedPod
        }
        (Kind::Deployment | Kind::StatefulSet | Kind::Rollout, Some(replicas)) => {
            Leftover::ScaledToZero { replicas }
        }
        _ => Leftover::Annotations,
    })
}

impl ApiObjects {
    /// Searches these namespaces, or all if the list is empty.
    ///
    /// # Errors
    /// Returns an error if the server does not answer, or a namespace does not exist.
    pub async fn find_leftovers(&self, namespaces: &[String]) -> PortResult<Leftovers> {
        let mut scopes: Vec<_> = namespaces.iter().map(|name| Some(name.as_str())).collect();
        scopes.sort_unstable();
        scopes.dedup();
        if scopes.is_empty() {
            scopes.push(None);
        }
        let mut leftovers = Leftovers::default();
        for kind in KINDS {
            if !self.serves(kind).await? {
                continue;
            }
            for &scope in &scopes {
                let listed = match scope {
                    Some(name) if kind == Kind::Namespace => {
                        let namespace = self.get(&Kind::namespace_ref(name)).await;
                        namespace.map(|one| vec![one])
                    }
                    Some(name) if kind == Kind::ClusterNetworkPolicy => {
                        let prefix = format!("picket-quarantine.{name}.");
                        self.list(kind, None).await.map(|mut all| {
                            all.retain(|one| {
                                text_at(one, "/metadata/name")
                                    .is_some_and(|own| own.starts_with(&prefix))
                            });
                            all
                        })
                    }
                    _ => self.list(kind, scope).await,
                };
                match listed {
                    Ok(objects) => leftovers.found.extend(objects.iter().filter_map(|object| {
                        let field = |pointer| text_at(object, pointer).unwrap_or_default();
                        let (namespace, name) =
                            (field("/metadata/namespace"), field("/metadata/name"));
                        Some((kind.object_ref(namespace, name), classify(kind, object)?))
                    })),
                    Err(error) if error.is_missing_permission() => leftovers.unread.push(error),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(leftovers)
    }

    /// Returns `NAMESPACE/NAME` of a pod of the chart's actuator, if the credentials can see one.
    ///
    /// # Errors
    /// Returns an error if the server does not answer.
    pub async fn find_actuator_pod(&self) -> PortResult<Option<String>> {
        let path = format!("/api/v1/pods?labelSelector={ACTUATOR_SELECTOR}");
        let what = "list of pods".to_owned();
        let listed = self.call(
            what,
            CallKind::Read,
            "GET",
            path,
            "application/json",
            Vec::new(),
        );
        let pods = match listed.await {
            Err(error) if error.is_missing_permission() => return Ok(None),
            answer => answer?,
        };
        let field = |name: &str| text_at(&pods, &format!("/items/0/metadata/{name}"));
        let pod = field("namespace").zip(field("name"));
        Ok(pod.map(|(namespace, name)| format!("{namespace}/{name}")))
    }

    /// Reverts what a search has found.
    ///
    /// # Errors
    /// Returns an error if the server refuses, or the object needs another change by now.
    pub async fn revert_leftover(&self, at: &ObjectRef, leftover: Leftover) -> PortResult<()> {
        let mut attempt = 1;
        loop {
            match self.try_to_revert(at, leftover).await {
                Err(PortError::Conflict { .. }) if attempt < ATTEMPTS_MAX => {
                    self.pause(attempt).await;
                }
                Err(PortError::NotFound { .. }) => return Ok(()),
                result => return result,
            }
            attempt += 1;
        }
    }

    async fn try_to_revert(&self, at: &ObjectRef, leftover: Leftover) -> PortResult<()> {
        let object = self.get(at).await?;
        match Kind::from_name(&at.kind).and_then(|kind| classify(kind, &object)) {
            None => return Ok(()),
            Some(current) if current == leftover => {}
            Some(_) => return Err(refusal_error(at, "it has changed since it was listed")),
        }
        let version = resource_version(Some(&object));
        let mut patch = json!({"metadata": {"resourceVersion": version}});
        match leftover {
            Leftover::Quarantine | Leftover::LiftedQuarantine => {
                return self.delete_policy(at, &version).await;
            }
            Leftover::QuarantineInGit => {
                let why = format!("it comes from git; delete {}.yaml there", at.name);
                return Err(refusal_error(at, &why));
            }
            Leftover::ScaledToZero { replicas } => patch["spec"] = json!({"replicas": replicas}),
            Leftover::QuarantinedPod => {
                let record = stamp::annotation_value(&object, REMOVED_LABELS_ANNOTATION);
                let mut labels = record
                    .and_then(|text| serde_json::from_str(text).ok())
                    .filter(Value::is_object)
                    .ok_or_else(|| refusal_error(at, "its record of removed labels is damaged"))?;
                labels[LABEL] = Value::Null;
                patch["metadata"]["labels"] = labels;
            }
            Leftover::Annotations => {}
        }
        for key in ANNOTATIONS {
            patch["metadata"]["annotations"][key] = Value::Null;
        }
        let written = self.patch(at, &patch, WriteMode::Commit).await?;
        if is_annotated(&ownership::release_field_ownership(self, at, written).await) {
            return Err(refusal_error(
                at,
                "an admission policy keeps the annotations",
            ));
        }
        Ok(())
    }

    async fn delete_policy(&self, at: &ObjectRef, version: &str) -> PortResult<()> {
        let collection = self.collection_of(at).await?;
        let options = json!({"preconditions": {"resourceVersion": version}});
        self.call(
            format!("deletion of {} {}/{}", at.kind, at.namespace, at.name),
            CallKind::Write,
            "DELETE",
            format!("{collection}/{}", at.name),
            "application/json",
            options.to_string().into_bytes(),
        )
        .await
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restores_only_the_zero_that_picket_set() {
        let left = |kind, replicas: u32, manager: &str| {
            let owner = json!({"manager": manager, "fieldsV1": {"f:spec": {"f:replicas": {}}}});
            let metadata = json!({"name": "cart", "managedFields": [owner],
                "annotations": { stamp::REPLICAS_BEFORE_ZERO: "3" }});
            classify(
                kind,
                &json!({"metadata": metadata, "spec": {"replicas": replicas}}),
            )
        };
        assert_eq!(
            left(Kind::Deployment, 0, FIELD_MANAGER),
            Some(Leftover::ScaledToZero { replicas: 3 })
        );
        for other in [
            left(Kind::Deployment, 0, "kubectl"),
            left(Kind::Deployment, 2, FIELD_MANAGER),
            left(Kind::ReplicaSet, 0, FIELD_MANAGER),
        ] {
            assert_eq!(other, Some(Leftover::Annotations));
        }
    }
}
