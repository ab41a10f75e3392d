//! Maps well-known alert rules, from kube-prometheus and other popular collections, to symptoms.

use picket_core::anomaly::Symptom;

/// Rule names without the prefix `Kube` or `Kubernetes`, which only some collections use.
const KNOWN_RULES: [(Symptom, &[&str]); 9] = [
    (
        Symptom::CrashLoop,
        &[
            "PodCrashLooping",
            "PodCrashLoopBackOff",
            "ContainerCrashLooping",
        ],
    ),
    (
        Symptom::ReplicasUnavailable,
        &[
            "PodNotReady",
            "PodNotHealthy",
            "PodDown",
            "ContainerWaiting",
            "DeploymentReplicasMismatch",
            "DeploymentRolloutStuck",
            "ReplicaSetReplicasMismatch",
            "StatefulSetReplicasMismatch",
            "StatefulSetUpdateNotRolledOut",
            "StatefulSetDown",
            "DaemonSetRolloutStuck",
            "DaemonSetNotScheduled",
            "DaemonSetMisScheduled",
            "TargetDown",
            "InstanceDown",
        ],
    ),
    (
        Symptom::OomKilled,
        &[
            "PodOOMKilled",
            "ContainerOOMKilled",
            "ContainerOomKiller",
            "OOMKilled",
        ],
    ),
    (
        Symptom::CpuHigh,
        &[
            "CPUThrottlingHigh",
            "ContainerHighCpuUtilization",
            "NodeCPUHighUsage",
            "HostHighCpuLoad",
        ],
    ),
    (
        Symptom::MemoryHigh,
        &[
            "ContainerHighMemoryUsage",
            "NodeMemoryHighUtilization",
            "HostOutOfMemory",
        ],
    ),
    (
        Symptom::DiskFilling,
        &[
            "PersistentVolumeFillingUp",
            "PersistentVolumeInodesFillingUp",
            "VolumeOutOfDiskSpace",
            "VolumeFullInFourDays",
            "NodeFilesystemSpaceFillingUp",
            "NodeFilesystemAlmostOutOfSpace",
            "NodeFilesystemFilesFillingUp",
            "NodeFilesystemAlmostOutOfFiles",
            "HostOutOfDiskSpace",
            "HostOutOfInodes",
        ],
    ),
    (
        Symptom::FailedScheduling,
        &["PodUnschedulable", "PodNotScheduled"],
    ),
    (
        Symptom::CertificateExpiring,
        &[
            "CertManagerCertExpirySoon",
            "CertificateExpiringSoon",
            "ClientCertificateExpiration",
            "BlackboxSslCertificateWillExpireSoon",
        ],
    ),
    (
        Symptom::NodeUnavailable,
        &[
            "NodeNotReady",
            "NodeUnreachable",
            "NodeReadinessFlapping",
            "NodeDown",
            "KubeletDown",
        ],
    ),
];

/// Rules that always fire, so that their absence reveals a broken alerting pipeline.
const HEARTBEAT_RULE_NAMES: [&str; 4] = ["Watchdog", "DeadMansSwitch", "Heartbeat", "AlwaysFiring"];

/// Returns the symptom of a rule, or [`Symptom::AlertFiring`] if the rule is unknown.
pub(super) fn symptom_of(name: &str, is_about_node: bool) -> Symptom {
    let bare = name
        .strip_prefix("Kubernetes")
        .or_else(|| name.strip_prefix("Kube"))
        .unwrap_or(name);
    let is_named =
        |known: &&str| known.eq_ignore_ascii_case(name) || known.eq_ignore_ascii_case(bare);
    let found = KNOWN_RULES
        .iter()
        .find(|(_, names)| names.iter().any(is_named))
        .map_or(Symptom::AlertFiring, |(symptom, _)| *symptom);
    match found {
        // A missing replica on a node means that the node's exporter does not answer.
        Symptom::ReplicasUnavailable if is_about_node => Symptom::NodeUnavailable,
        Symptom::NodeUnavailable if !is_about_node => Symptom::ReplicasUnavailable,
        found => found,
    }
}

pub(super) fn is_heartbeat(name: &str) -> bool {
    HEARTBEAT_RULE_NAMES
        .iter()
        .any(|known| known.eq_ignore_ascii_case(name))
        || name.to_ascii_lowercase().contains("deadman")
}

/// Returns the labels that may name the affected volume or certificate.
pub(super) const fn object_labels(symptom: Symptom) -> &'static [&'static str] {
    match symptom {
        Symptom::DiskFilling => &["persistentvolumeclaim", "mountpoint", "device"],
        Symptom::CertificateExpiring => &[
            "secret",
            "secret_name",
            "k8s_secret_name",
            "name",
            "instance",
        ],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equivalent_rule_names_map_to_the_same_symptom() {
        for (name, is_about_node, symptom) in [
            ("KubePodCrashLooping", false, Symptom::CrashLoop),
            ("KubernetesPodCrashLooping", false, Symptom::CrashLoop),
            (
                "KubeStatefulsetReplicasMismatch",
                false,
                Symptom::ReplicasUnavailable,
            ),
            ("CPUThrottlingHigh", false, Symptom::CpuHigh),
            ("KubePersistentVolumeFillingUp", false, Symptom::DiskFilling),
            ("NodeNotReady", true, Symptom::NodeUnavailable),
            ("KubeletDown", false, Symptom::ReplicasUnavailable),
            ("InstanceDown", true, Symptom::NodeUnavailable),
            ("TargetDown", false, Symptom::ReplicasUnavailable),
            ("HighErrorRate", false, Symptom::AlertFiring),
            ("", false, Symptom::AlertFiring),
        ] {
            assert_eq!(symptom_of(name, is_about_node), symptom, "{name}");
        }
        assert!(
            is_heartbeat("Watchdog")
                && is_heartbeat("PrometheusAlertmanagerE2eDeadManSwitch")
                && !is_heartbeat("WatchdogDown")
        );
    }
}
