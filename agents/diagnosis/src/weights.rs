//! The built-in reasoner's weights: for each cause, the conditions of a service ([`Sign`]s) that
//! count for or against it.
//!
//! Weights are natural log-odds in four grades. A row has the weight for a sign that is present and
//! for one that is absent. A sign without data adds nothing. The unknown cause has score 0, so a
//! cause needs a higher score to be named.

use crate::signs::DiagnosticSign;
use picket_core::anomaly::Symptom;
use picket_core::cause::Cause;

/// Log-odds for evidence that favours a cause by about 400 to 1 and almost never occurs without it.
pub const DECISIVE_WEIGHT: f64 = 6.0;
/// Log-odds for evidence that favours a cause by about 20 to 1.
pub const STRONG_WEIGHT: f64 = 3.0;
/// Log-odds for evidence that favours a cause by about 4.5 to 1.
pub const MODERATE_WEIGHT: f64 = 1.5;
/// Log-odds for evidence that favours a cause by about 1.6 to 1, which only breaks ties.
pub const WEAK_WEIGHT: f64 = 0.5;
/// Log-odds for evidence that does not change a cause's score.
pub const ZERO_WEIGHT: f64 = 0.0;

/// Log-odds of a cause on one service against the unknown cause, before any evidence.
pub const PRIOR_LOG_ODDS: f64 = -3.0;
/// Replaces [`PRIOR_LOG_ODDS`] for causes that are easily confused with problems outside the
/// catalogue, such as a network or node failure.
pub const CONFUSABLE_PRIOR_LOG_ODDS: f64 = -3.5;
/// The log-odds that a cause must exceed to be more probable than an unknown one.
pub const UNKNOWN_CAUSE_SCORE: f64 = 0.0;
/// Log-odds added to causes on the top-ranked service. Other services get a part of it, in
/// proportion to their ranking score.
pub const TOP_RANK_WEIGHT: f64 = 1.0;
/// Added for each symptom on the service that the cause does not explain.
pub const UNEXPLAINED_SYMPTOM_PENALTY: f64 = -1.0;
/// Added for each other service with symptoms that the cause does not explain.
pub const UNEXPLAINED_SERVICE_PENALTY: f64 = -1.0;
/// Lower bound for the total penalty for unexplained symptoms and services. Faults may overlap, so
/// the symptoms of another fault do not disprove a cause.
pub const UNEXPLAINED_PENALTY_CAP: f64 = -4.0;
/// Scores are divided by this before they become probabilities. The pieces of evidence are
/// correlated, so their sum would be overconfident.
pub const SOFTMAX_TEMPERATURE: f64 = 1.2;
/// Upper bound for the confidence of a diagnosis, because telemetry never proves a cause.
pub const CONFIDENCE_MAX: f64 = 0.99;
/// Replaces [`CONFIDENCE_MAX`] while required evidence is missing. The cause then leads only
/// because the others do not fit, and so may a cause outside the catalogue.
pub const UNCONFIRMED_CONFIDENCE_MAX: f64 = 0.75;

/// The log-odds that one condition of a service, such as a recent rollout, adds to a cause's score
/// when it holds and when it does not.
#[derive(Copy, Clone, Debug)]
pub struct DiagnosticSignWeights {
    pub sign: DiagnosticSign,
    /// Log-odds added if the condition holds.
    pub present: f64,
    /// Log-odds added if the condition does not hold.
    pub absent: f64,
}

const fn sign_weights(sign: DiagnosticSign, present: f64, absent: f64) -> DiagnosticSignWeights {
    DiagnosticSignWeights {
        sign,
        present,
        absent,
    }
}

const fn symptom_weights(symptom: Symptom, present: f64, absent: f64) -> DiagnosticSignWeights {
    DiagnosticSignWeights {
        sign: DiagnosticSign::Shows(symptom),
        present,
        absent,
    }
}

/// The prior, the evidence weights and the required evidence of one cause.
#[derive(Clone, Debug)]
pub struct CauseProfile {
    /// Log-odds before any evidence.
    pub prior: f64,
    pub rows: &'static [DiagnosticSignWeights],
    /// The required evidence: at least one condition of each group must hold, or the validator
    /// rejects the cause.
    pub key: &'static [&'static [DiagnosticSign]],
    /// Symptoms of the faulty service that this cause explains, in addition to
    /// [`EFFECTS_ON_SERVICE`].
    pub explains: &'static [Symptom],
    /// True if the cause is detected directly, like an expiring certificate. It then competes only
    /// with the unknown cause, and other symptoms do not count against it.
    pub standalone: bool,
}

use DiagnosticSign::{
    CalleeUnhealthy, CallersComplain, CallersSlow, CpuModest, CpuNearLimit, CpuThrottled, Degraded,
    FirstToShow, KnownPeer, MeasuresRequests, MemoryForecast, MemoryRampLong, MemoryRampShort,
    NoTraffic, OneNodeOnly, OwnResourceProblem, RequestsWait, RolloutJustBefore, RolloutRecent,
    ScaledToZero, SeriousFinding, Shows, SpreadUnrelated, TrafficAbove, TrafficSustained,
    WorkingSetAtLimit,
};
use Symptom as S;

/// Returns the prior, the evidence weights and the required evidence of a cause.
#[must_use]
pub const fn cause_profile(cause: Cause) -> &'static CauseProfile {
    match cause {
        Cause::MemoryLimitTooLow => &MEMORY_LIMIT_TOO_LOW,
        Cause::MemoryLeak => &MEMORY_LEAK,
        Cause::BadDeployment => &BAD_DEPLOYMENT,
        Cause::CrashLoop => &CRASH_LOOP,
        Cause::LoadSurge => &LOAD_SURGE,
        Cause::StuckProcess => &STUCK_PROCESS,
        Cause::DiskFilling => &DISK_FILLING,
        Cause::CertificateExpiring => &CERTIFICATE_EXPIRING,
        Cause::SlowDependency => &SLOW_DEPENDENCY,
        Cause::OverRequested => &OVER_REQUESTED,
        Cause::IdleService => &IDLE_SERVICE,
        Cause::ScaledToZero => &SCALED_TO_ZERO,
        Cause::SuspiciousWorkload => &SUSPICIOUS_WORKLOAD,
        Cause::Named(_) => panic!("only built-in causes have weights"),
    }
}

/// Returns true if the cause's remedy, a restart or more replicas, does little harm when the
/// diagnosis is wrong.
#[must_use]
pub const fn has_cheap_remedy(cause: Cause) -> bool {
    matches!(
        cause,
        Cause::StuckProcess | Cause::MemoryLeak | Cause::LoadSurge
    )
}

const MEMORY_LIMIT_TOO_LOW: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        // A limit counts as too low only if a container was OOM-killed.
        symptom_weights(S::OomKilled, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // The service reaches the limit soon after each start; a leak takes longer.
        sign_weights(MemoryRampShort, MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(MemoryRampLong, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(WorkingSetAtLimit, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        // A new revision or higher load can also need more memory.
        sign_weights(RolloutRecent, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(S::Restarts, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[&[Shows(S::OomKilled)]],
    explains: &[
        S::OomKilled,
        S::Restarts,
        S::CrashLoop,
        S::MemoryHigh,
        S::ReplicasUnavailable,
    ],
    standalone: false,
};

const MEMORY_LEAK: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(S::MemoryHigh, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // The growth must continue; memory that is high but constant is not a problem.
        sign_weights(MemoryForecast, STRONG_WEIGHT, -MODERATE_WEIGHT),
        // A long rise distinguishes a leak from a limit that is too low.
        sign_weights(MemoryRampLong, STRONG_WEIGHT, -MODERATE_WEIGHT),
        symptom_weights(S::OomKilled, WEAK_WEIGHT, ZERO_WEIGHT),
        // Caches and buffers grow with the load, which is not a leak.
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutJustBefore, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[&[Shows(S::MemoryHigh)], &[MemoryForecast, MemoryRampLong]],
    explains: &[
        S::OomKilled,
        S::Restarts,
        S::CrashLoop,
        S::MemoryHigh,
        S::ReplicasUnavailable,
        S::CpuHigh,
    ],
    standalone: false,
};

const BAD_DEPLOYMENT: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        // A bad deployment requires a rollout. A rollout that ran well for several minutes is only
        // weak evidence, because the other conditions here (failing requests, no other explanation)
        // also occur with causes outside the catalogue.
        sign_weights(RolloutRecent, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(RolloutJustBefore, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(Degraded, MODERATE_WEIGHT, -DECISIVE_WEIGHT),
        symptom_weights(S::ErrorRateHigh, MODERATE_WEIGHT, -WEAK_WEIGHT),
        symptom_weights(S::LatencyHigh, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(CallersComplain, WEAK_WEIGHT, ZERO_WEIGHT),
        // The release lowered the CPU limit, or needs more CPU.
        sign_weights(CpuThrottled, MODERATE_WEIGHT, ZERO_WEIGHT),
        // Pods of a bad deployment run; if they do not start, it is a crash loop.
        symptom_weights(S::CrashLoop, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(S::OomKilled, -MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(CalleeUnhealthy, -MODERATE_WEIGHT, WEAK_WEIGHT),
        // A new revision does not slow down services that never call it.
        sign_weights(SpreadUnrelated, -STRONG_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -MODERATE_WEIGHT),
    ],
    key: &[&[RolloutRecent], &[Degraded]],
    explains: &[
        S::CpuHigh,
        S::CpuLow,
        S::Restarts,
        S::ReplicasUnavailable,
        S::MemoryHigh,
        S::ConnectionsSaturated,
        S::DependencyErrorsHigh,
        S::DependencyLatencyHigh,
    ],
    standalone: false,
};

const CRASH_LOOP: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(S::CrashLoop, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // Without a rollout, something else broke, and a rollback would not repair it.
        sign_weights(RolloutRecent, STRONG_WEIGHT, -STRONG_WEIGHT),
        symptom_weights(S::ReplicasUnavailable, MODERATE_WEIGHT, -WEAK_WEIGHT),
        // OOM kills point to a memory problem instead.
        symptom_weights(S::OomKilled, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        symptom_weights(S::Restarts, WEAK_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(S::CrashLoop)], &[RolloutRecent]],
    explains: &[
        S::CrashLoop,
        S::Restarts,
        S::ReplicasUnavailable,
        S::CpuLow,
        S::CpuHigh,
    ],
    standalone: false,
};

const LOAD_SURGE: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        sign_weights(TrafficAbove, STRONG_WEIGHT, -DECISIVE_WEIGHT),
        // A surge that has just begun may soon be over.
        sign_weights(TrafficSustained, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        // Load that the replicas can handle is not a problem.
        sign_weights(CpuNearLimit, STRONG_WEIGHT, -STRONG_WEIGHT),
        sign_weights(Degraded, MODERATE_WEIGHT, -STRONG_WEIGHT),
        sign_weights(RolloutRecent, -MODERATE_WEIGHT, WEAK_WEIGHT),
    ],
    key: &[&[TrafficAbove], &[CpuNearLimit]],
    explains: &[
        S::TrafficHigh,
        S::CpuHigh,
        S::MemoryHigh,
        S::ConnectionsSaturated,
        S::DependencyLatencyHigh,
        S::DependencyErrorsHigh,
    ],
    standalone: false,
};

const STUCK_PROCESS: CauseProfile = CauseProfile {
    prior: CONFUSABLE_PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(S::LatencyHigh, MODERATE_WEIGHT, -MODERATE_WEIGHT),
        symptom_weights(S::ErrorRateHigh, WEAK_WEIGHT, ZERO_WEIGHT),
        // All connections are waiting while the CPU is idle.
        sign_weights(RequestsWait, STRONG_WEIGHT, -STRONG_WEIGHT),
        symptom_weights(S::CpuLow, MODERATE_WEIGHT, ZERO_WEIGHT),
        sign_weights(CpuModest, MODERATE_WEIGHT, -STRONG_WEIGHT),
        sign_weights(TrafficAbove, -STRONG_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutRecent, -STRONG_WEIGHT, WEAK_WEIGHT),
        // A slow callee also fills the connection pool.
        sign_weights(CalleeUnhealthy, -STRONG_WEIGHT, MODERATE_WEIGHT),
        symptom_weights(S::OomKilled, -STRONG_WEIGHT, ZERO_WEIGHT),
        symptom_weights(S::Restarts, -MODERATE_WEIGHT, ZERO_WEIGHT),
        // If several services are affected, the cause is a node or the network.
        sign_weights(SpreadUnrelated, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        // If only pods on one node are affected, the cause is the node.
        sign_weights(OneNodeOnly, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[
        &[Degraded],
        &[Shows(S::ConnectionsSaturated), Shows(S::CpuLow)],
    ],
    explains: &[S::ConnectionsSaturated, S::CpuLow],
    standalone: false,
};

const SLOW_DEPENDENCY: CauseProfile = CauseProfile {
    prior: CONFUSABLE_PRIOR_LOG_ODDS,
    rows: &[
        sign_weights(
            CallersSlow,
            STRONG_WEIGHT + MODERATE_WEIGHT + WEAK_WEIGHT,
            -DECISIVE_WEIGHT,
        ),
        // This cause applies only to services without request metrics. If a service's metrics
        // showed it to be fast, the network would be at fault. If they showed it to be slow, the
        // reason for that would still be unknown.
        sign_weights(
            MeasuresRequests,
            -DECISIVE_WEIGHT - STRONG_WEIGHT,
            ZERO_WEIGHT,
        ),
        // A problem of the service itself is a better explanation.
        sign_weights(OwnResourceProblem, -STRONG_WEIGHT, MODERATE_WEIGHT),
        sign_weights(CalleeUnhealthy, -STRONG_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -MODERATE_WEIGHT, WEAK_WEIGHT),
        sign_weights(RolloutRecent, -STRONG_WEIGHT, WEAK_WEIGHT),
        // Picket does not blame external services.
        sign_weights(KnownPeer, WEAK_WEIGHT, -DECISIVE_WEIGHT),
        sign_weights(SpreadUnrelated, -DECISIVE_WEIGHT, WEAK_WEIGHT),
        sign_weights(FirstToShow, WEAK_WEIGHT, -WEAK_WEIGHT),
    ],
    key: &[&[CallersSlow], &[KnownPeer]],
    explains: &[],
    standalone: false,
};

const DISK_FILLING: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[symptom_weights(
        S::DiskFilling,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(S::DiskFilling)]],
    explains: &[S::DiskFilling],
    standalone: true,
};

const CERTIFICATE_EXPIRING: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[symptom_weights(
        S::CertificateExpiring,
        DECISIVE_WEIGHT + STRONG_WEIGHT,
        -DECISIVE_WEIGHT,
    )],
    key: &[&[Shows(S::CertificateExpiring)]],
    explains: &[S::CertificateExpiring],
    standalone: true,
};

const OVER_REQUESTED: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(
            S::OverRequested,
            DECISIVE_WEIGHT + STRONG_WEIGHT,
            -DECISIVE_WEIGHT,
        ),
        // Do not reduce the resources of a service that has problems.
        sign_weights(Degraded, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(CpuNearLimit, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        symptom_weights(S::OomKilled, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        sign_weights(TrafficAbove, -STRONG_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(S::OverRequested)]],
    explains: &[S::OverRequested],
    standalone: true,
};

const IDLE_SERVICE: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(S::Idle, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // The service's current metrics must also show that it gets no requests.
        sign_weights(NoTraffic, STRONG_WEIGHT, -DECISIVE_WEIGHT - STRONG_WEIGHT),
        sign_weights(CallersComplain, -DECISIVE_WEIGHT, ZERO_WEIGHT),
        symptom_weights(S::CpuHigh, -STRONG_WEIGHT, ZERO_WEIGHT),
    ],
    key: &[&[Shows(S::Idle)]],
    explains: &[S::Idle, S::TrafficLow, S::CpuLow],
    standalone: true,
};

const SCALED_TO_ZERO: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        sign_weights(ScaledToZero, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // A service that nothing calls should stay at zero replicas.
        sign_weights(CallersComplain, STRONG_WEIGHT, -DECISIVE_WEIGHT),
    ],
    key: &[&[ScaledToZero], &[CallersComplain]],
    explains: &[S::Idle, S::TrafficLow, S::CpuLow, S::ReplicasUnavailable],
    standalone: false,
};

const SUSPICIOUS_WORKLOAD: CauseProfile = CauseProfile {
    prior: PRIOR_LOG_ODDS,
    rows: &[
        symptom_weights(S::SecurityFinding, DECISIVE_WEIGHT, -DECISIVE_WEIGHT),
        // Minor findings are not an intrusion.
        sign_weights(SeriousFinding, MODERATE_WEIGHT, -STRONG_WEIGHT),
    ],
    key: &[&[Shows(S::SecurityFinding)]],
    explains: &[S::SecurityFinding],
    standalone: true,
};

/// Symptoms that follow from any degradation of the service itself.
pub const EFFECTS_ON_SERVICE: [Symptom; 5] = [
    S::LatencyHigh,
    S::ErrorRateHigh,
    S::ErrorLogsHigh,
    S::TrafficLow,
    S::JointlyUnusual,
];

/// Symptoms that a degraded service causes in the services that call it, directly or indirectly.
pub const EFFECTS_ON_CALLERS: [Symptom; 10] = [
    S::LatencyHigh,
    S::ErrorRateHigh,
    S::DependencyLatencyHigh,
    S::DependencyErrorsHigh,
    S::ErrorLogsHigh,
    S::TrafficLow,
    S::ConnectionsSaturated,
    S::CpuLow,
    S::CpuHigh,
    S::JointlyUnusual,
];

/// Symptoms that a degraded service causes in its callees, because they get fewer calls.
pub const EFFECTS_ON_CALLEES: [Symptom; 3] = [S::TrafficLow, S::CpuLow, S::JointlyUnusual];

/// Additional symptoms that a load surge causes in the callees, because their load rises too.
pub const SURGE_EFFECTS_ON_CALLEES: [Symptom; 6] = [
    S::TrafficHigh,
    S::CpuHigh,
    S::LatencyHigh,
    S::ConnectionsSaturated,
    S::ErrorRateHigh,
    S::JointlyUnusual,
];
