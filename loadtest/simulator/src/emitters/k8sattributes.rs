//! Adds the attributes of the `k8sattributes` processor to a resource. Existing values are never
//! replaced.

use super::BatchBuilder;
use super::measured::{ContainerMeasurements, PodMeasurements};
use super::points::string_attribute;
use crate::objects::image_tag;
use crate::store::{hash_text, mix_bits};
use opentelemetry_proto::tonic::common::v1::KeyValue;

impl BatchBuilder<'_> {
    /// Adds the attributes of a pod. `container` is the container that the signal names.
    pub(super) fn add_pod_attributes(
        &self,
        attributes: &mut Vec<KeyValue>,
        pod: &PodMeasurements<'_>,
        container: Option<&ContainerMeasurements<'_>>,
    ) {
        if !self.k8sattributes {
            return;
        }
        let mut add = |key: &str, value: &str| {
            if !attributes.iter().any(|known| known.key == key) {
                attributes.push(string_attribute(key, value));
            }
        };
        for (key, value) in [
            ("k8s.namespace.name", pod.namespace),
            ("k8s.pod.name", pod.name),
            ("k8s.pod.uid", pod.uid),
            ("k8s.pod.start_time", &pod.created_at.to_rfc3339()),
            ("k8s.node.name", pod.node),
            ("k8s.cluster.uid", &self.cluster_uid()),
            ("service.namespace", pod.namespace),
            ("service.name", pod.workload.1),
        ] {
            add(key, value);
        }
        match pod.workload.0 {
            "Deployment" => add("k8s.deployment.name", pod.workload.1),
            "StatefulSet" => add("k8s.statefulset.name", pod.workload.1),
            "DaemonSet" => add("k8s.daemonset.name", pod.workload.1),
            _ => add("k8s.cronjob.name", pod.workload.1),
        }
        match pod.set {
            Some(("ReplicaSet", name, uid)) => {
                add("k8s.replicaset.name", name);
                add("k8s.replicaset.uid", uid);
            }
            Some((_, name, _)) => add("k8s.job.name", name),
            None => {}
        }
        // Add the container's attributes only if the signal names it or the pod has no other.
        let only = if let [only] = pod.containers.as_slice() {
            Some(only)
        } else {
            None
        };
        if let Some(container) = container.or(only) {
            let (image, tag) = container
                .image
                .rsplit_once(':')
                .unwrap_or((container.image, "latest"));
            add("k8s.container.name", container.name);
            add("container.image.name", image);
            add("container.image.tag", tag);
            add(
                "service.instance.id",
                &format!("{}.{}.{}", pod.namespace, pod.name, container.name),
            );
            add("service.version", image_tag(container.image));
        }
    }

    /// Adds the attributes of an object that is not a pod.
    pub(super) fn add_namespace_attribute(&self, attributes: &mut Vec<KeyValue>, namespace: &str) {
        if self.k8sattributes && !namespace.is_empty() {
            attributes.push(string_attribute("service.namespace", namespace));
        }
    }

    fn cluster_uid(&self) -> String {
        derive_uuid(self.cluster.name.as_str())
    }
}

/// Derives a uuid from a text.
pub(super) fn derive_uuid(of: &str) -> String {
    let (a, b) = (hash_text(of), mix_bits(hash_text(of)));
    format!(
        "{:08x}-{:04x}-4{:03x}-8{:03x}-{:012x}",
        a >> 32,
        (a >> 16) & 0xffff,
        a & 0xfff,
        b >> 52,
        b & 0xffff_ffff_ffff
    )
}
