//! Recognises metrics of workloads, volumes, node disks, certificates and service level objectives.

use super::{Measure as M, MetricMapping, first_attribute};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let name = point.name.as_str();
    match name {
        "k8s.deployment.desired"
        | "k8s.statefulset.desired_pods"
        | "k8s.statefulset.pod.desired" => MetricMapping::without_object(M::ReplicasDesired),
        "k8s.daemonset.desired_scheduled_nodes" | "k8s.daemonset.node.desired_scheduled" => {
            MetricMapping::without_object(M::ReplicasDesired)
        }
        "k8s.deployment.available" | "k8s.statefulset.ready_pods" | "k8s.statefulset.pod.ready" => {
            MetricMapping::without_object(M::ReplicasAvailable)
        }
        "k8s.daemonset.ready_nodes" | "k8s.daemonset.node.ready" => {
            MetricMapping::without_object(M::ReplicasAvailable)
        }
        "k8s.volume.available" | "k8s.volume.capacity" => {
            let measure = if name == "k8s.volume.available" {
                M::VolumeFree
            } else {
                M::VolumeSize
            };
            // Volumes without a claim are secrets and configuration, which cannot fill up, or are
            // on the node's disk.
            Some(
                first_attribute(point, &["k8s.persistentvolumeclaim.name"])
                    .map_or(MetricMapping::Redundant, |claim| {
                        MetricMapping::Measure(measure, Some(claim))
                    }),
            )
        }
        "system.filesystem.available" | "system.filesystem.capacity" => {
            let measure = if name == "system.filesystem.available" {
                M::VolumeFree
            } else {
                M::VolumeSize
            };
            Some(MetricMapping::Measure(
                measure,
                Some(first_attribute(point, &["system.filesystem.mountpoint"])?),
            ))
        }
        super::BURN_RATE_METRIC => Some(MetricMapping::Measure(
            M::BurnRate,
            first_attribute(point, &["slo"]),
        )),
        "tlscheck.time_left" | "httpcheck.tls.cert_remaining" => {
            let certificate = first_attribute(
                point,
                &[
                    "k8s.secret.name",
                    "tlscheck.x509.cn",
                    "tlscheck.target",
                    "http.url",
                ],
            );
            Some(MetricMapping::Measure(
                M::CertificateLeft,
                Some(certificate?),
            ))
        }
        _ => {
            // Ignore the remaining controller metrics. The replica counts above show missing pods,
            // and the observer reads the state of autoscalers and Jobs.
            let others = [
                "k8s.deployment.",
                "k8s.replicaset.",
                "k8s.statefulset.",
                "k8s.daemonset.",
                "k8s.hpa.",
                "k8s.job.",
                "k8s.cronjob.",
            ];
            let others = others.iter().any(|beginning| name.starts_with(beginning))
                || name.starts_with("k8s.volume.");
            others.then_some(MetricMapping::Redundant)
        }
    }
}
