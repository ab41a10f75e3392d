//! Finds the namespaces that someone has deleted. What fails in them on their way out is no fault.

use super::{History, identity, kept, version_key};
use crate::Kind;
use picket_core::change::ChangeType;
use picket_core::time::Timestamp;
use std::collections::BTreeSet;

/// Prometheus returns a series for five minutes after its end, and an alert takes as long again to
/// resolve.
const AFTERMATH_MS: i64 = 15 * 60_000;
/// Kubernetes keeps these objects in every namespace that is not being deleted.
const MARKERS: [(Kind, &str); 2] = [
    (Kind::ConfigMap, "kube-root-ca.crt"),
    (Kind::ServiceAccount, "default"),
];
/// If someone deletes only a marker, it is back within this time.
const MARKER_RETURNS_MS: i64 = 5_000;

impl History {
    /// Returns true if the deletion of this object is the only sign that its namespace goes.
    pub(super) fn marks_namespace(&self, kind: Kind, name: &str) -> bool {
        MARKERS.contains(&(kind, name)) && !self.covers(Kind::Namespace, "")
    }

    /// Forgets what a restore could bring back in a deleted namespace, because another team may get
    /// its name. Each kind has its own watch, so the deletions of some objects may arrive later.
    pub(super) fn forget_good_states(&mut self, namespace: &str) {
        let (states, by_id) = (&mut self.good.by_workload, &mut self.kept.by_id);
        states.retain(|workload, _| workload.namespace != namespace);
        by_id.retain(|_, it| it.object.namespace != namespace);
        for kind in kept::KINDS {
            for object in self.objects.in_namespace(kind, namespace) {
                if let Some(version) = self.versions.get_mut(&version_key(&identity(object))) {
                    version.is_left_over = true;
                }
            }
        }
    }

    /// Returns the namespaces that are being deleted, and those that have just gone. One that was
    /// created again is not among them.
    #[must_use]
    pub fn deleted_namespaces(&self, now: Timestamp) -> BTreeSet<String> {
        let just_gone = |kind: Kind, age_ms_min: i64| {
            let deletions = self.all_changes().filter(move |change| {
                change.change_type == ChangeType::Deleted
                    && (age_ms_min..AFTERMATH_MS).contains(&now.since_ms(change.at).max(0))
                    && change.object.kind == kind.as_str()
            });
            deletions
                .map(|change| &change.object)
                .filter(move |object| {
                    let current = self.objects.get(kind, &object.namespace, &object.name);
                    current.is_none()
                })
        };
        if self.covers(Kind::Namespace, "") {
            let all = self.objects.of_kind(Kind::Namespace);
            let terminating = all.filter(|namespace| namespace.has_ended());
            return terminating
                .map(|namespace| namespace.name.clone())
                .chain(just_gone(Kind::Namespace, 0).map(|object| object.name.clone()))
                .collect();
        }
        // A role for single namespaces cannot read Namespaces.
        let markers = MARKERS.into_iter().flat_map(|(kind, name)| {
            just_gone(kind, MARKER_RETURNS_MS).filter(move |object| object.name == name)
        });
        markers.map(|object| object.namespace.clone()).collect()
    }
}
