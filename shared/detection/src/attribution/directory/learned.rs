//! Learns the service names that programs report, from signals that also name the pod.

use super::index::NameLookup;
use super::{WorkloadDirectory, name_without_kind};
use picket_core::ids::ServiceId;
use picket_core::signal::Resource;
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

const NAMES_MAX: usize = 20_000;
/// Maximum number of workloads per name.
const WORKLOADS_PER_NAME_MAX: usize = 2_000;
/// A service name stops referring to a workload once another workload has used it this much more
/// recently.
const NAME_EXPIRY_MS: i64 = 3_600_000;

/// For each name, the workloads that used it and when they last did.
#[derive(Clone, Debug, Default)]
pub(super) struct LearnedNames {
    owners: BTreeMap<String, BTreeMap<ServiceId, Timestamp>>,
}

impl WorkloadDirectory {
    /// Learns the service name that a pod of `owner` reports.
    pub(crate) fn learn_name(&mut self, resource: &Resource, owner: &ServiceId, at: Timestamp) {
        let name = &resource.service.name;
        if !name.is_empty() && name_without_kind(owner) != name && !self.is_backend(resource) {
            self.learned.record(name, owner, at);
        }
    }

    /// Returns true if no learned name can change the workload of the resource.
    pub(crate) fn resolves_without_name(&self, resource: &Resource) -> bool {
        resource.service.name.is_empty()
            || self.is_backend(resource)
            || self.owning_workload(resource).is_some()
    }
}

impl LearnedNames {
    /// Records that a pod of `owner` reported the service name `name`.
    pub(super) fn record(&mut self, name: &str, owner: &ServiceId, at: Timestamp) {
        if !self.owners.contains_key(name) {
            if self.owners.len() >= NAMES_MAX {
                return;
            }
            self.owners.insert(name.to_owned(), BTreeMap::new());
        }
        let Some(owners) = self.owners.get_mut(name) else {
            return;
        };
        if let Some(last) = owners.get_mut(owner) {
            *last = at.max(*last);
        } else if owners.len() < WORKLOADS_PER_NAME_MAX {
            owners.insert(owner.clone(), at);
        }
    }

    pub(super) fn remove_workload(&mut self, owner: &ServiceId) {
        self.owners.retain(|_, owners| {
            owners.remove(owner);
            !owners.is_empty()
        });
    }

    /// Looks up a name in `namespace`, or in the whole cluster if `namespace` is empty.
    pub(super) fn find(&self, namespace: &str, name: &str) -> NameLookup<'_> {
        let owners = || {
            self.owners
                .get(name)
                .into_iter()
                .flatten()
                .filter(|(owner, _)| namespace.is_empty() || owner.namespace == namespace)
        };
        let Some(newest) = owners().map(|(_, last)| *last).max() else {
            return NameLookup::NotFound;
        };
        let mut using = owners()
            .filter(|(_, last)| newest.since_ms(**last) < NAME_EXPIRY_MS)
            .map(|(owner, _)| owner);
        match (using.next(), using.next()) {
            (Some(one), None) => NameLookup::Unique(one),
            _ => NameLookup::Ambiguous,
        }
    }
}
