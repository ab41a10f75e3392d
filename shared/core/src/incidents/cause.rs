//! Causes. Without approval, an agent may act only on those that its manifest lists (I12).

use crate::action::RemediationKind;
use crate::ids::AgentKind;
use crate::name::open_names;

open_names! {
    /// The cause of an incident or a finding.
    Cause, "a cause" {
        /// The working set outgrew a limit that was set too low.
        MemoryLimitTooLow = "memory_limit_too_low",
        /// Memory use grows independently of load and is never released.
        MemoryLeak = "memory_leak",
        /// A new revision made errors or latency worse.
        BadDeployment = "bad_deployment",
        /// A new revision does not start (crash loop).
        CrashLoop = "crash_loop",
        /// Sustained load exceeds the capacity of the replicas.
        LoadSurge = "load_surge",
        /// A process is stuck (deadlock, exhausted pool) while load is as usual.
        StuckProcess = "stuck_process",
        /// A volume is filling up.
        DiskFilling = "disk_filling",
        /// A certificate expires soon.
        CertificateExpiring = "certificate_expiring",
        /// A dependency is slow or failing, so the fault is in another service.
        SlowDependency = "slow_dependency",
        /// Resource requests far exceed usage.
        OverRequested = "over_requested",
        /// The service receives no requests.
        IdleService = "idle_service",
        /// The service was scaled to zero, and other services call it.
        ScaledToZero = "scaled_to_zero",
        /// A workload shows signs of an intrusion.
        SuspiciousWorkload = "suspicious_workload",
    }
}

impl Cause {
    /// Returns the remedies of a built-in cause, preferred ones first. Empty if no action on this
    /// service can fix it. Old logs are applied with this table, so it never changes.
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
            Self::SlowDependency | Self::Named(_) => &[],
            Self::OverRequested => &[R::SetResources],
            Self::IdleService | Self::ScaledToZero => &[R::Scale],
            Self::SuspiciousWorkload => &[R::Quarantine],
        }
    }

    /// Returns the agent that is responsible for a built-in cause. Only the manifests say whose
    /// another cause is.
    #[must_use]
    pub const fn agent(self) -> AgentKind {
        match self {
            Self::OverRequested | Self::IdleService => AgentKind::FinOps,
            Self::SuspiciousWorkload | Self::CertificateExpiring => AgentKind::SecOps,
            _ => AgentKind::Sre,
        }
    }
}
