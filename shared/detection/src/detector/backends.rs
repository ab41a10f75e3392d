//! Counts a request that an ingress proxy has measured once, for the workloads that serve it.

use super::Detector;
use crate::attribution::directory::proxy_of;
use picket_core::ids::ServiceId;
use picket_core::request_metrics::{LISTENER_SOURCE_PREFIX, SOURCE_ATTRIBUTE};
use picket_core::signal::{Resource, Signal};
use std::collections::BTreeSet;

impl Detector {
    /// Returns the other workloads that serve the requests which a proxy counts for this one.
    #[must_use]
    pub fn siblings(&self, workload: &ServiceId) -> BTreeSet<ServiceId> {
        self.directory.siblings(workload)
    }

    /// Returns the names of the Services and HTTPRoutes whose requests count for a workload.
    #[must_use]
    pub fn backend_names(&self, workload: &ServiceId) -> BTreeSet<String> {
        self.directory.backend_names(workload)
    }

    /// Notes that a resource belongs to the service at `position`, if it is a proxy's backend.
    pub(super) fn note_backend(&mut self, resource: &Resource, position: usize, has_moved: bool) {
        let Some(proxy) = proxy_of(resource) else {
            return;
        };
        let proxy = self.directory.resolve(&proxy).ok();
        if self.forwarders.len() < self.settings.services_max {
            self.forwarders.extend(proxy);
        }
        // After a switch and back, its counters have grown by the requests of the other workload.
        if has_moved {
            self.services.state_at(position).forget_sender(resource);
        }
    }

    /// A listener counts the answers of all backends, whose failures are not the proxy's.
    pub(super) fn is_counted_for_backends(&self, position: usize, signal: &Signal) -> bool {
        let Signal::Metric(point) = signal else {
            return false;
        };
        self.forwarders.contains(self.services.id_at(position))
            && point
                .attributes
                .value(SOURCE_ATTRIBUTE)
                .is_some_and(|source| source.starts_with(LISTENER_SOURCE_PREFIX))
    }

    /// A failure that a sibling reports itself must not also count for the service at `position`.
    pub(super) fn note_failures_of_siblings(&mut self, position: usize) {
        let siblings = self.siblings(self.services.id_at(position));
        let states = siblings.iter().filter_map(|id| self.services.get(id));
        let newest = states.filter_map(|state| state.failures.own_at).max();
        let own = &mut self.services.state_at(position).failures.own_at;
        *own = newest.max(*own);
    }
}
