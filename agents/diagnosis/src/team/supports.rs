//! Infers the causes and remedies of a runbook from its text. An operator must confirm them before
//! they can support an action.

use crate::catalogue::Catalogue;
use picket_core::action::RemediationKind;
use picket_core::cause::Cause;
use std::cmp::Reverse;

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
pub fn most_mentioned_cause(catalogue: &Catalogue, text: &str) -> Option<Cause> {
    let text = text.to_lowercase();
    let count = |phrases: &[&str]| {
        phrases
            .iter()
            .map(|phrase| text.matches(phrase).count())
            .sum::<usize>()
    };
    catalogue
        .profiles()
        .map(|profile| (count(profile.phrases), profile))
        .filter(|(count, _)| *count > 0)
        .min_by_key(|(count, profile)| (Reverse(*count), profile.phrase_rank))
        .map(|(_, profile)| profile.cause)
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
