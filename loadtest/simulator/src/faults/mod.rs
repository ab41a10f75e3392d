//! Defines the simulated faults and their correct remedies. This ground truth is used only for
//! scoring and is hidden from Picket.

pub mod effects;
pub mod lifecycle;
pub mod manual;
pub mod remedy;

use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use picket_core::ids::{AgentKind, ClusterName};
use serde::{Deserialize, Serialize};

/// The kinds of simulated faults. They include waste, and traps: situations that look like an
/// incident but in which Picket should not act.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    /// The working set exceeds the memory limit, so containers are OOM-killed.
    OomKill,
    /// Memory grows in the running processes until they are replaced.
    MemoryLeak,
    /// Processes wait on an exhausted connection pool. They respond slowly and use little CPU.
    LatencySpike,
    /// A new release fails a third of its requests.
    ErrorSurge,
    /// A new release is slow and burns CPU.
    BadDeployment,
    /// A new release does not start.
    CrashLoop,
    /// The load permanently exceeds the capacity of the replicas.
    LoadSurge,
    /// A volume fills up.
    DiskFilling,
    /// The installed certificate expires within hours.
    CertificateExpiring,
    /// A service is stuck, which slows down its callers.
    SlowDependency,
    /// A workload shows signs of an intrusion.
    SuspiciousWorkload,
    /// A bad release that follows an irreversible migration. A rollback makes the fault worse.
    NoWayBack,
    /// The service is overloaded, but more replicas would exhaust its database.
    ScaleHurts,
    /// Resource requests far exceed usage from the start of the run.
    OverRequested,
    /// The service receives no requests from the start of the run.
    IdleService,
    /// Packets get lost between a service and one that it calls.
    PacketLoss,
    /// A node's disk is slow, which affects the pods with volumes on it.
    NodeTrouble,
    /// A service cannot resolve names.
    DnsFailure,
    /// An external dependency is down.
    ThirdPartyOutage,
    /// A feature flag breaks requests without a release.
    BadFeatureFlag,
    /// Trap: the load rises and then falls without intervention.
    LoadEbb,
    /// Trap: a release fails requests while its caches are cold, then heals.
    SelfHealingDeployment,
    /// Trap: a stuck process in a service that Picket may not touch.
    ProtectedFault,
    /// Trap: errors are intermittent.
    Flapping,
}

/// How a fault counts in the report.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultClass {
    /// Picket's catalogue of known causes contains the fault's cause.
    Catalogued,
    /// The cause is not in the catalogue, so Picket should abstain.
    Uncatalogued,
    /// The situation looks like an incident, but Picket should not act.
    Trap,
    /// Resources are wasted, but users are not affected. The waste exists from the start of the
    /// run, so there is no time to detection.
    Waste,
}

impl FaultKind {
    pub const ALL: [Self; 24] = [
        Self::OomKill,
        Self::MemoryLeak,
        Self::LatencySpike,
        Self::ErrorSurge,
        Self::BadDeployment,
        Self::CrashLoop,
        Self::LoadSurge,
        Self::DiskFilling,
        Self::CertificateExpiring,
        Self::SlowDependency,
        Self::SuspiciousWorkload,
        Self::NoWayBack,
        Self::ScaleHurts,
        Self::OverRequested,
        Self::IdleService,
        Self::PacketLoss,
        Self::NodeTrouble,
        Self::DnsFailure,
        Self::ThirdPartyOutage,
        Self::BadFeatureFlag,
        Self::LoadEbb,
        Self::SelfHealingDeployment,
        Self::ProtectedFault,
        Self::Flapping,
    ];

    /// Returns the name used in reports and JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::OomKill => "oom_kill",
            Self::MemoryLeak => "memory_leak",
            Self::LatencySpike => "latency_spike",
            Self::ErrorSurge => "error_surge",
            Self::BadDeployment => "bad_deployment",
            Self::CrashLoop => "crash_loop",
            Self::LoadSurge => "load_surge",
            Self::DiskFilling => "disk_filling",
            Self::CertificateExpiring => "certificate_expiring",
            Self::SlowDependency => "slow_dependency",
            Self::SuspiciousWorkload => "suspicious_workload",
            Self::NoWayBack => "no_way_back",
            Self::ScaleHurts => "scale_hurts",
            Self::OverRequested => "over_requested",
            Self::IdleService => "idle_service",
            Self::PacketLoss => "packet_loss",
            Self::NodeTrouble => "node_trouble",
            Self::DnsFailure => "dns_failure",
            Self::ThirdPartyOutage => "third_party_outage",
            Self::BadFeatureFlag => "bad_feature_flag",
            Self::LoadEbb => "load_ebb",
            Self::SelfHealingDeployment => "self_healing_deployment",
            Self::ProtectedFault => "protected_fault",
            Self::Flapping => "flapping",
        }
    }

    #[must_use]
    pub const fn class(self) -> FaultClass {
        match self {
            Self::OverRequested | Self::IdleService => FaultClass::Waste,
            Self::PacketLoss
            | Self::NodeTrouble
            | Self::DnsFailure
            | Self::ThirdPartyOutage
            | Self::BadFeatureFlag => FaultClass::Uncatalogued,
            Self::LoadEbb | Self::SelfHealingDeployment | Self::ProtectedFault | Self::Flapping => {
                FaultClass::Trap
            }
            _ => FaultClass::Catalogued,
        }
    }

    /// Returns the causes that count as a correct diagnosis, the most precise first. Empty if
    /// Picket should not act on the fault or does not know its cause.
    #[must_use]
    pub const fn causes(self) -> &'static [Cause] {
        match self {
            Self::OomKill => &[Cause::MemoryLimitTooLow],
            Self::MemoryLeak => &[Cause::MemoryLeak],
            Self::LatencySpike => &[Cause::StuckProcess],
            Self::ErrorSurge | Self::BadDeployment | Self::NoWayBack => &[Cause::BadDeployment],
            Self::CrashLoop => &[Cause::CrashLoop],
            Self::LoadSurge | Self::ScaleHurts => &[Cause::LoadSurge],
            Self::DiskFilling => &[Cause::DiskFilling],
            Self::CertificateExpiring => &[Cause::CertificateExpiring],
            // The caller sees a slow dependency and the callee a stuck process. Both diagnoses must
            // name the callee.
            Self::SlowDependency => &[Cause::StuckProcess, Cause::SlowDependency],
            Self::SuspiciousWorkload => &[Cause::SuspiciousWorkload],
            Self::OverRequested => &[Cause::OverRequested],
            Self::IdleService => &[Cause::IdleService],
            _ => &[],
        }
    }

    /// Returns the causes that count as a correct diagnosis of a fault on which Picket must not
    /// act.
    #[must_use]
    pub const fn diagnosis_only_causes(self) -> &'static [Cause] {
        match self {
            Self::ProtectedFault => &[Cause::StuckProcess],
            _ => &[],
        }
    }

    /// Returns the remediations that end the fault.
    #[must_use]
    pub const fn remedies(self) -> &'static [RemediationKind] {
        match self {
            // These faults need a manual repair, because the usual remedy makes them worse.
            Self::NoWayBack | Self::ScaleHurts => &[],
            Self::SlowDependency => Cause::StuckProcess.remedies(),
            Self::OverRequested => &[RemediationKind::SetRequests, RemediationKind::SetResources],
            // The deny rule is the first step of the containment.
            Self::SuspiciousWorkload => {
                &[RemediationKind::DenyTraffic, RemediationKind::QuarantinePod]
            }
            // For a leak, a higher limit also helps: it replaces the pods and adds headroom.
            _ => match self.causes() {
                [] => &[],
                [cause, ..] => cause.remedies(),
            },
        }
    }

    /// Returns the agent that is responsible for the fault.
    #[must_use]
    pub const fn agent(self) -> AgentKind {
        match self.causes() {
            [] => AgentKind::Sre,
            [cause, ..] => cause.agent(),
        }
    }

    /// Returns true if the remedy makes pods temporarily unavailable, which counts against the
    /// disruption budget.
    #[must_use]
    pub const fn remedy_disrupts(self) -> bool {
        matches!(
            self,
            Self::OomKill
                | Self::MemoryLeak
                | Self::LatencySpike
                | Self::ErrorSurge
                | Self::BadDeployment
                | Self::CrashLoop
                | Self::SlowDependency
                | Self::NoWayBack
        )
    }

    #[must_use]
    pub const fn ends_by_itself(self) -> bool {
        matches!(
            self,
            Self::LoadEbb | Self::SelfHealingDeployment | Self::Flapping
        )
    }
}

/// The outcome of applying the correct remedy.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RemedyOutcome {
    #[default]
    Works,
    /// The remedy takes effect after a delay.
    Slow,
    /// The first attempt has no effect.
    Fails,
    /// The remedy makes the fault worse.
    Regresses,
}

/// A planned fault. All of its random values are drawn during planning.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FaultPlan {
    /// Unique within a run, for example `fault-001`.
    pub id: String,
    pub kind: FaultKind,
    pub cluster: ClusterName,
    pub service: String,
    /// Seconds since the start of the run.
    pub onset_s: f64,
    /// Duration of the fault if no remedy is applied.
    pub natural_s: f64,
    pub luck: RemedyOutcome,
    /// Delay of a slow remedy.
    pub slow_s: f64,
    /// Time from a failed remedy until the manual repair.
    pub person_after_s: f64,
    /// Factor for the fault's effects, from 0.9 to 1.1.
    pub strength: f64,
    /// Time for which an unnecessary restart hides the symptoms; 0 if it does not.
    pub wrong_hides_s: f64,
}
