//! Lists the faults that are visible with each monitoring setup. The list is based on the telemetry
//! that is sent, not on what Picket detects.

use super::MonitoringSetup;
use crate::faults::FaultKind;

/// The data in which a fault is visible.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
enum FaultVisibility {
    /// The state of the service's pods in the Kubernetes API, and container metrics.
    Pods,
    /// The free space of a volume, which only the kubelet's own metrics contain. A full volume also
    /// makes requests fail.
    Volumes,
    /// Only requests: their duration, failures or number, and log lines about them.
    Requests,
    /// The fault is not visible in any data that is sent by default.
    Nothing,
}

const fn visibility(kind: FaultKind) -> FaultVisibility {
    use FaultKind as F;
    match kind {
        // The containers are killed or exit, and are restarted. A memory leak ends with an OOM
        // kill.
        F::OomKill | F::MemoryLeak | F::CrashLoop => FaultVisibility::Pods,
        F::DiskFilling => FaultVisibility::Volumes,
        F::LatencySpike
        | F::ErrorSurge
        | F::BadDeployment
        | F::LoadSurge
        | F::SlowDependency
        | F::NoWayBack
        | F::ScaleHurts
        | F::PacketLoss
        | F::NodeTrouble
        | F::DnsFailure
        | F::ThirdPartyOutage
        | F::BadFeatureFlag
        | F::LoadEbb
        | F::SelfHealingDeployment
        | F::ProtectedFault
        | F::Flapping => FaultVisibility::Requests,
        // These faults need `tlscheck`, Falco, or several days of metrics.
        F::CertificateExpiring | F::SuspiciousWorkload | F::OverRequested | F::IdleService => {
            FaultVisibility::Nothing
        }
    }
}

impl MonitoringSetup {
    /// Returns true if this kind of fault is visible in this setup's telemetry or in the cluster's
    /// API.
    #[must_use]
    pub const fn reveals_fault(self, kind: FaultKind) -> bool {
        match visibility(kind) {
            FaultVisibility::Pods => true,
            FaultVisibility::Volumes => !matches!(self, Self::ApiOnly),
            FaultVisibility::Requests => !matches!(self, Self::Exporters | Self::ApiOnly),
            FaultVisibility::Nothing => false,
        }
    }
}
