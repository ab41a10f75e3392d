//! The closed catalogue of causes. Any other cause is unknown, and then Picket abstains (I12).

use crate::action::RemediationKind;
use crate::ids::AgentKind;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The causes that Picket can diagnose.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// The working set outgrew a limit that was set too low.
    MemoryLimitTooLow,
    /// Memory use grows independently of load and is never released.
    MemoryLeak,
    /// A new revision made errors or latency worse.
    BadDeployment,
    /// A new revision does not start (crash loop).
    CrashLoop,
    /// Sustained load exceeds the capacity of the replicas.
    LoadSurge,
    /// A process is stuck (deadlock, exhausted pool) while load is as usual.
    StuckProcess,
    /// A volume is filling up.
    DiskFilling,
    /// A certificate expires soon.
    CertificateExpiring,
    /// A dependency is slow or failing, so the fault is in another service.
    SlowDependency,
    /// Resource requests far exceed usage.
    OverRequested,
    /// The service receives no requests.
    IdleService,
    /// The service was scaled to zero, and other services call it.
    ScaledToZero,
    /// A workload shows signs of an intrusion.
    SuspiciousWorkload,
}

impl Cause {
    pub const ALL: [Self; 13] = [
        Self::MemoryLimitTooLow,
        Self::MemoryLeak,
        Self::BadDeployment,
        Self::CrashLoop,
        Self::LoadSurge,
        Self::StuckProcess,
        Self::DiskFilling,
        Self::CertificateExpiring,
        Self::SlowDependency,
        Self::OverRequested,
        Self::IdleService,
        Self::ScaledToZero,
        Self::SuspiciousWorkload,
    ];

    /// Returns the name used in JSON, in the front matter of runbooks and on the dashboard.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::MemoryLimitTooLow => "memory_limit_too_low",
            Self::MemoryLeak => "memory_leak",
            Self::BadDeployment => "bad_deployment",
            Self::CrashLoop => "crash_loop",
            Self::LoadSurge => "load_surge",
            Self::StuckProcess => "stuck_process",
            Self::DiskFilling => "disk_filling",
            Self::CertificateExpiring => "certificate_expiring",
            Self::SlowDependency => "slow_dependency",
            Self::OverRequested => "over_requested",
            Self::IdleService => "idle_service",
            Self::ScaledToZero => "scaled_to_zero",
            Self::SuspiciousWorkload => "suspicious_workload",
        }
    }

    /// Returns the possible remedies, preferred ones first. Empty if no action on this service can
    /// fix the cause.
    #[must_use]
    pub const fn remedies(self) -> &'static [RemediationKind] {
        use RemediationKind as R;
        match self {
            Self::MemoryLimitTooLow => &[R::SetMemoryLimit],
            Self::MemoryLeak => &[R::RolloutRestart, R::SetMemoryLimit],
            Self::BadDeployment | Self::CrashLoop => &[R::Rollback],
            Self::LoadSurge => &[R::Scale, R::SetReplicaBounds],
            Self::StuckProcess => &[R::RolloutRestart],
            Self::DiskFilling => &[R::ExpandVolume],
            Self::CertificateExpiring => &[R::RenewCertificate],
            Self::SlowDependency => &[],
            Self::OverRequested => &[R::SetResources],
            Self::IdleService | Self::ScaledToZero => &[R::Scale],
            Self::SuspiciousWorkload => &[R::Quarantine],
        }
    }

    /// Returns the agent that is responsible for this cause.
    #[must_use]
    pub const fn agent(self) -> AgentKind {
        match self {
            Self::OverRequested | Self::IdleService => AgentKind::FinOps,
            Self::SuspiciousWorkload | Self::CertificateExpiring => AgentKind::SecOps,
            _ => AgentKind::Sre,
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
