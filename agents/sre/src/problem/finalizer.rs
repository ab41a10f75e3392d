//! Deleted objects that a finalizer keeps. For pods, see `pod`.

use super::relations::{Fault, RISK_GRACE_MS, Relations};
use super::service::IndirectSymptom;
use super::{Impact, ProblemReason};
use picket_core::time::{Timestamp, format_duration_ms};
use picket_inventory::fields::timestamp_at;
use picket_inventory::record::pending_finalizers;
use picket_inventory::{History, Kind, Object};

/// The finalizers of Kubernetes and of clouds wait for pods to end or for a load balancer to go.
const CLEANUP_GRACE_MS: i64 = 10 * 60_000;
const CLEANUP_FINALIZERS: [&str; 4] = [
    "kubernetes.io/",
    "k8s.aws/",
    "gke.io/",
    "foregroundDeletion",
];

pub fn find_stuck_objects(relations: &Relations<'_>) -> Vec<IndirectSymptom> {
    let objects = History::KINDS
        .into_iter()
        .flat_map(|kind| relations.objects.of_kind(kind));
    objects
        .filter_map(|object| symptom(object, relations.now))
        .collect()
}

fn symptom(object: &Object, now: Timestamp) -> Option<IndirectSymptom> {
    let deleted = timestamp_at(&object.fields, "/metadata/deletionTimestamp")?;
    let (subject, names) = (object.subject(), pending_finalizers(&object.fields));
    let is_cleanup = |name: &String| CLEANUP_FINALIZERS.iter().any(|part| name.contains(part));
    let grace_ms = if names.iter().all(is_cleanup) {
        CLEANUP_GRACE_MS
    } else {
        RISK_GRACE_MS
    };
    if now.since_ms(deleted) < grace_ms {
        return None;
    }
    let keeps = match names.as_slice() {
        [] if subject.kind == Kind::Namespace.as_str() => {
            "spec.finalizers keeps it until it is empty".to_owned()
        }
        [] => return None,
        names => format!("metadata.finalizers still has {}", names.join(", ")),
    };
    let what = format!(
        "{} {} was deleted more than {} ago, but {keeps}",
        subject.kind,
        subject.name,
        format_duration_ms(grace_ms)
    );
    let advice = "Find out what the finalizer waits for, and whether its controller runs";
    let fault = Fault::new(
        subject.clone(),
        ProblemReason::StuckOnFinalizer,
        what,
        advice,
    );
    Some(fault.of(subject, Impact::AtRisk, deleted))
}
