//! What checks ask about workloads: their pods' specification, containers and labels, and their
//! owners.

use crate::fields::{array_at, str_at, timestamp_at};
use crate::{ClusterObjects, Kind, Object, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Kind {
    /// The kinds that [`ClusterObjects::workloads`] reads.
    pub const WORKLOADS: [Self; 9] = [
        Self::Deployment,
        Self::StatefulSet,
        Self::DaemonSet,
        Self::Rollout,
        Self::CronJob,
        Self::Job,
        Self::ReplicaSet,
        Self::ReplicationController,
        Self::Pod,
    ];

    /// Returns the kinds of workloads that create objects of this kind from their template.
    pub(crate) const fn creators(self) -> &'static [Self] {
        match self {
            Self::Pod => &[
                Self::ReplicaSet,
                Self::ReplicationController,
                Self::StatefulSet,
                Self::DaemonSet,
                Self::Job,
            ],
            Self::ReplicaSet => &[Self::Deployment, Self::Rollout],
            Self::Job => &[Self::CronJob],
            _ => &[],
        }
    }
}

/// When a container runs.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum ContainerRole {
    /// It ends before the regular containers start.
    Init,
    /// An init container that keeps running beside the regular ones.
    Sidecar,
    Regular,
    /// Someone added it to a running pod, usually with `kubectl debug`.
    Ephemeral,
}

/// A container in the specification of a pod.
#[derive(Copy, Clone, Debug)]
pub struct ContainerSpec<'a> {
    pub name: &'a str,
    pub role: ContainerRole,
    pub fields: &'a Value,
}

impl std::fmt::Display for ContainerSpec<'_> {
    /// Writes the start of a sentence, such as `Init container setup`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role = match self.role {
            ContainerRole::Init => "Init container",
            ContainerRole::Sidecar => "Sidecar container",
            ContainerRole::Regular => "Container",
            ContainerRole::Ephemeral => "Ephemeral container",
        };
        write!(f, "{role} {}", self.name)
    }
}

impl Object {
    /// Returns the pod itself, or the template of a workload's pods.
    #[must_use]
    pub fn pod(&self) -> &Value {
        match self.kind {
            Kind::Pod => &self.fields,
            Kind::CronJob => &self.fields["spec"]["jobTemplate"]["spec"]["template"],
            _ => &self.fields["spec"]["template"],
        }
    }

    /// Returns the `spec` of a pod or of a workload's pods; `null` for other objects.
    #[must_use]
    pub fn pod_spec(&self) -> &Value {
        &self.pod()["spec"]
    }

    /// Returns the labels of a pod or of a workload's pods.
    pub fn pod_labels(&self) -> impl Iterator<Item = (&String, &Value)> {
        let labels = self.pod()["metadata"]["labels"].as_object();
        labels.into_iter().flatten()
    }

    /// Returns the containers of all roles.
    pub fn containers(&self) -> impl Iterator<Item = ContainerSpec<'_>> {
        [
            ("/initContainers", ContainerRole::Init),
            ("/containers", ContainerRole::Regular),
            ("/ephemeralContainers", ContainerRole::Ephemeral),
        ]
        .into_iter()
        .flat_map(|(list, role)| {
            array_at(self.pod_spec(), list).iter().map(move |fields| {
                let is_sidecar = role == ContainerRole::Init && fields["restartPolicy"] == "Always";
                ContainerSpec {
                    name: str_at(fields, "/name").unwrap_or_default(),
                    role: if is_sidecar {
                        ContainerRole::Sidecar
                    } else {
                        role
                    },
                    fields,
                }
            })
        })
    }

    /// Returns true if the object is being deleted, or is a pod that has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        let phase = str_at(&self.fields, "/status/phase");
        str_at(&self.fields, "/metadata/deletionTimestamp").is_some()
            || (self.kind == Kind::Pod && matches!(phase, Some("Succeeded" | "Failed")))
    }
}

impl ClusterObjects {
    /// Returns the workloads that no other workload owns, so that each pod counts once. A pod
    /// counts itself if its owner is missing or of another kind.
    pub fn workloads(&self) -> impl Iterator<Item = &Object> {
        let select = || {
            let all = Kind::WORKLOADS.into_iter();
            all.flat_map(|kind| self.shared_of_kind(kind))
                .filter(|object| self.owner_of(object).is_none() && !object.has_ended())
                .cloned()
                .collect()
        };
        let selected = self.selections.workloads.get_or_init(select);
        selected.iter().map(Arc::as_ref)
    }

    /// Returns the pods that have not ended, and have a container which their template lacks.
    pub fn pods_with_added_containers(&self) -> impl Iterator<Item = &Object> {
        let has_added = |pod: &Object| {
            let template = self.template_of(self.workload_of(pod));
            pod.containers()
                .any(|own| template.containers().all(|other| other.name != own.name))
        };
        let select = || {
            self.shared_of_kind(Kind::Pod)
                .filter(|pod| has_added(pod.as_ref()) && !pod.has_ended())
                .cloned()
                .collect()
        };
        let selected = &self.selections.pods_with_added_containers;
        selected.get_or_init(select).iter().map(Arc::as_ref)
    }

    /// Returns the workload at the top of an object's owners, or the object itself.
    #[must_use]
    pub fn workload_of<'a>(&'a self, object: &'a Object) -> &'a Object {
        self.owner_of(object)
            .map_or(object, |owner| self.workload_of(owner))
    }

    /// Returns the newest pod of each workload. It shows what admission adds to the template, as
    /// Kyverno or a VerticalPodAutoscaler do.
    #[must_use]
    pub fn newest_pods(&self) -> BTreeMap<ProblemSubject, &Object> {
        let mut pods: Vec<&Object> = self.of_kind(Kind::Pod).collect();
        pods.sort_by_cached_key(|pod| timestamp_at(&pod.fields, "/metadata/creationTimestamp"));
        let mut newest = BTreeMap::new();
        for pod in pods {
            newest.insert(self.workload_of(pod).subject(), pod);
        }
        newest
    }

    /// Returns the object that has a workload's pod template. A Rollout can use another
    /// workload's.
    #[must_use]
    pub fn template_of<'a>(&'a self, workload: &'a Object) -> &'a Object {
        let other = &workload.fields["spec"]["workloadRef"];
        let kind = str_at(other, "/kind").and_then(Kind::from_name);
        kind.zip(str_at(other, "/name"))
            .and_then(|(kind, name)| self.get(kind, &workload.namespace, name))
            .unwrap_or(workload)
    }

    fn owner_of(&self, object: &Object) -> Option<&Object> {
        let owners = array_at(&object.fields, "/metadata/ownerReferences");
        let owner = owners.iter().find(|owner| owner["controller"] == true);
        // Manifests that people write often leave out the mark.
        let owner = owner.or(owners.first())?;
        let mut creators = object.kind.creators().iter();
        let kind = creators.find(|kind| owner["kind"] == kind.as_str())?;
        self.get(*kind, &object.namespace, str_at(owner, "/name")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn workloads_follow_each_change() {
        let object = |kind, fields| Object {
            kind,
            namespace: "shop".into(),
            name: "web".into(),
            fields,
        };
        let kinds = |objects: &ClusterObjects| -> Vec<Kind> {
            objects.workloads().map(|workload| workload.kind).collect()
        };
        let mut objects = ClusterObjects::default();
        let metadata = json!({"ownerReferences": [{"kind": "Job", "name": "web"}]});
        objects.put(object(Kind::Pod, json!({"metadata": metadata})));
        assert_eq!(kinds(&objects), [Kind::Pod]);
        objects.put(object(Kind::Job, json!({})));
        assert_eq!(kinds(&objects), [Kind::Job]);
        objects.remove(Kind::Job, &("shop".into(), "web".into()));
        assert_eq!(kinds(&objects), [Kind::Pod]);
    }
}
