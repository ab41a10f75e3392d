//! Infers the causes and remedies of a runbook from its text. An operator must confirm them before
//! they can support an action.

use picket_core::action::RemediationKind;
use picket_core::cause::Cause;

/// Phrases that name a cause, in lower case. The order decides between causes that are named
/// equally often.
const CAUSE_PHRASES: &[(Cause, &[&str])] = &[
    (
        Cause::MemoryLeak,
        &["memory leak", "leaks memory", "leaking memory"],
    ),
    (
        Cause::MemoryLimitTooLow,
        &[
            "oomkill",
            "oom kill",
            "oom-kill",
            "out of memory",
            "memory limit",
        ],
    ),
    (
        Cause::CertificateExpiring,
        &[
            "certificate expir",
            "certificate will expire",
            "expired certificate",
            "expiring certificate",
            "certificate is about to expire",
        ],
    ),
    (
        Cause::DiskFilling,
        &[
            "disk full",
            "disk is full",
            "disk space",
            "fillingup",
            "filling up",
            "no space left",
            "volume is full",
            "nearfull",
        ],
    ),
    (
        Cause::CrashLoop,
        &[
            "crashloop",
            "crash loop",
            "crash-loop",
            "crashlooping",
            "keeps crashing",
        ],
    ),
    (
        Cause::BadDeployment,
        &[
            "bad deployment",
            "bad release",
            "faulty release",
            "after a deployment",
            "after a release",
            "recent deployment",
        ],
    ),
    (
        Cause::StuckProcess,
        &[
            "deadlock",
            "hangs",
            "is stuck",
            "not responding",
            "unresponsive",
        ],
    ),
    (
        Cause::LoadSurge,
        &[
            "traffic spike",
            "load surge",
            "high load",
            "overloaded",
            "more traffic",
            "maxedout",
        ],
    ),
    (
        Cause::SlowDependency,
        &[
            "slow dependency",
            "slow upstream",
            "upstream is slow",
            "dependency is slow",
        ],
    ),
    (
        Cause::OverRequested,
        &[
            "over-requested",
            "overprovisioned",
            "over-provisioned",
            "rightsiz",
        ],
    ),
    (
        Cause::IdleService,
        &[
            "idle service",
            "idle workload",
            "no longer used",
            "unused service",
        ],
    ),
    (
        Cause::ScaledToZero,
        &["scaled to zero", "zero replicas", "0 replicas"],
    ),
    (
        Cause::SuspiciousWorkload,
        &[
            "cryptomin",
            "crypto min",
            "compromised",
            "malware",
            "intrusion",
        ],
    ),
];

/// Lower-case phrases that indicate that a runbook recommends each remedy.
const REMEDY_PHRASES: &[(RemediationKind, &[&str])] = &[
    (
        RemediationKind::RolloutRestart,
        &[
            "rollout restart",
            "restart the",
            "delete pod",
            "delete the pod",
            "restart pod",
        ],
    ),
    (
        RemediationKind::Rollback,
        &[
            "rollout undo",
            "roll back",
            "rollback",
            "helm rollback",
            "previous version",
            "previous release",
        ],
    ),
    (
        RemediationKind::Scale,
        &[
            "kubectl scale",
            "oc scale",
            "scale up",
            "scale out",
            "scale the",
            "add replicas",
            "more replicas",
        ],
    ),
    (
        RemediationKind::SetMemoryLimit,
        &[
            "increase the memory limit",
            "raise the memory limit",
            "increase memory limit",
            "higher memory limit",
            "more memory",
        ],
    ),
    (
        RemediationKind::SetResources,
        &[
            "adjust the requests",
            "lower the requests",
            "reduce the requests",
            "set resources",
        ],
    ),
    (
        RemediationKind::ExpandVolume,
        &[
            "expand the volume",
            "resize the volume",
            "increase the volume",
            "expand the pvc",
            "resize the pvc",
            "increase the size of the p",
            "volume expansion",
        ],
    ),
    (
        RemediationKind::RenewCertificate,
        &[
            "renew the certificate",
            "renew certificate",
            "certificate renewal",
            "rotate the certificate",
        ],
    ),
    (
        RemediationKind::Quarantine,
        &[
            "networkpolicy",
            "network policy",
            "quarantine",
            "isolate the",
        ],
    ),
    (
        RemediationKind::SetReplicaBounds,
        &["maxreplicas", "max replicas", "maximum number of replicas"],
    ),
];

/// Returns the cause that a text names most often.
pub fn most_mentioned_cause(text: &str) -> Option<Cause> {
    let text = text.to_lowercase();
    let count = |phrases: &[&str]| {
        phrases
            .iter()
            .map(|phrase| text.matches(phrase).count())
            .sum::<usize>()
    };
    let named = CAUSE_PHRASES
        .iter()
        .map(|(cause, phrases)| (count(phrases), *cause))
        .filter(|(count, _)| *count > 0);
    // On a tie, keep the first cause; `max_by_key` would return the last.
    named
        .reduce(|best, next| if next.0 > best.0 { next } else { best })
        .map(|(_, cause)| cause)
}

/// Returns the remedies that a text describes.
pub fn mentioned_remedies(text: &str) -> Vec<RemediationKind> {
    let text = text.to_lowercase();
    REMEDY_PHRASES
        .iter()
        .filter(|(_, phrases)| phrases.iter().any(|phrase| text.contains(phrase)))
        .map(|(kind, _)| *kind)
        .collect()
}
