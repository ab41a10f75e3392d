//! Finds the service of each signal. A sender repeats its resource in every signal, so the result
//! is remembered.

use super::Detector;
use crate::attribution::directory::{UnattributedReason, is_non_workload_object, sender_name};
use crate::detector::limits::Limit;
use crate::intake::measure::BURN_RATE_METRIC;
use crate::service::ServiceState;
use crate::service::security::is_intrusion;
use picket_core::ids::ServiceId;
use picket_core::keys::{KeyMap, key_of};
use picket_core::signal::{Resource, Signal};
use picket_core::time::Timestamp;
use std::collections::btree_map::Entry;

/// At this number of remembered resources, all are forgotten.
const RESOURCES_MAX: usize = 200_000;

/// The services of the resources that were seen since workloads or services last changed.
#[derive(Clone, Debug, Default)]
pub(super) struct Attributions {
    by_resource: KeyMap<Attribution>,
    /// Counts the changes. Attributions from an earlier generation are invalid.
    generation: u64,
    /// The resource of the previous signal, with its time if it was a metric.
    previous: Option<(u64, Option<Timestamp>)>,
}

#[derive(Copy, Clone, Debug)]
struct Attribution {
    generation: u64,
    /// The position of the service in the detector's table.
    position: usize,
    /// False if the service was found by its name alone. The signal of any other resource may teach
    /// the directory another meaning of that name.
    is_lasting: bool,
}

impl Attributions {
    pub const fn invalidate(&mut self) {
        self.generation += 1;
    }

    pub const fn forget_previous_signal(&mut self) {
        self.previous = None;
    }

    fn get(&self, key: u64) -> Option<Attribution> {
        let known = *self.by_resource.get(key)?;
        let holds = known.is_lasting || self.previous.is_some_and(|(last, _)| last == key);
        (holds && known.generation == self.generation).then_some(known)
    }
}

fn resource_key(resource: &Resource) -> u64 {
    let (service, attributes) = (&resource.service, resource.attributes.packed());
    let names = [&resource.pod, &resource.node, &resource.version];
    key_of((service, names, attributes))
}

impl Detector {
    /// The workload that a resource belongs to.
    ///
    /// # Errors
    /// Returns the reason if no workload can be identified.
    pub fn resolve_workload(&self, resource: &Resource) -> Result<ServiceId, UnattributedReason> {
        match self.attributions.get(resource_key(resource)) {
            Some(known) => Ok(self.services.id_at(known.position).clone()),
            None => self.directory.resolve(resource),
        }
    }

    /// Returns the position of a signal's service and records that it reports. Returns `None` if
    /// the signal belongs to no workload, or if there are too many services.
    pub(super) fn attribute(&mut self, signal: &Signal, resource: &Resource) -> Option<usize> {
        let (key, at) = (resource_key(resource), signal.at());
        let is_metric = matches!(signal, Signal::Metric(_));
        self.attributions.by_resource.seek(key);
        let known = self.attributions.get(key);
        let previous = self.attributions.previous.take();
        let found = known.or_else(|| self.look_up(key, signal, resource))?;
        self.attributions.previous = Some((key, is_metric.then_some(at)));
        // Senders report many metrics at once, and the first tells all about their resource.
        if !is_metric || previous != self.attributions.previous {
            if is_metric {
                self.sources.record_report(signal.resource());
            }
            if found.is_lasting {
                let owner = self.services.id_at(found.position);
                self.directory.learn_name(resource, owner, at);
            }
            let state = self.services.state_at(found.position);
            state.observe_resource(resource, at, is_metric, &mut self.changes);
        }
        Some(found.position)
    }

    /// Returns the position for an intrusion outside all known workloads, such as on a host or in a
    /// pod that has just started. It must page all the same.
    pub(super) fn place_stray_intrusion(&mut self, signal: &Signal) -> Option<usize> {
        if !matches!(signal, Signal::Event(event) if is_intrusion(event)) {
            return None;
        }
        let (resource, at) = (signal.resource(), signal.at());
        let (cluster, namespace) = (&resource.service.cluster, &resource.service.namespace);
        let place = match (&resource.pod, &resource.node) {
            (Some(pod), _) => ServiceId::of_workload(cluster.clone(), namespace, "Pod", pod),
            (None, node) => {
                let name = node.as_deref().unwrap_or("unknown");
                ServiceId::of_workload(cluster.clone(), "", "Node", name)
            }
        };
        let position = self.find_or_add_service(&place, at)?;
        let state = self.services.state_at(position);
        state.observe_resource(resource, at, false, &mut self.changes);
        Some(position)
    }

    fn look_up(&mut self, key: u64, signal: &Signal, resource: &Resource) -> Option<Attribution> {
        let at = signal.at();
        let is_other = is_non_workload_object(resource);
        let service = match self.directory.resolve_and_learn_name(resource, at) {
            Ok(service)
                if is_other
                    && !self.is_registered_workload(&service)
                    && !self.has_seen(&service) =>
            {
                Err(UnattributedReason::Nameless)
            }
            found => found,
        };
        let position = match service {
            Ok(service) => self.find_or_add_service(&service, at)?,
            // Metrics of other Kubernetes objects often belong to no workload, so do not count them
            // as unattributed.
            Err(_) if is_other && let Signal::Metric(point) = signal => {
                if point.name == BURN_RATE_METRIC {
                    self.limits.record(
                        Limit::Objectives,
                        self.closed.unwrap_or(at),
                        &resource.service.name,
                    );
                }
                return None;
            }
            Err(reason) => {
                let sender = sender_name(signal, resource);
                self.lost.count_signal(sender, reason, at);
                return None;
            }
        };
        let found = Attribution {
            generation: self.attributions.generation,
            position,
            is_lasting: self.directory.resolves_without_name(resource),
        };
        let before = self.attributions.by_resource.get(key);
        let has_moved = before.is_some_and(|before| before.position != position);
        self.note_backend(resource, position, has_moved);
        let remembered = &mut self.attributions.by_resource;
        if remembered.len() >= RESOURCES_MAX {
            remembered.clear();
        }
        remembered.insert(key, found);
        Some(found)
    }

    pub(super) fn forget_ended_services(&mut self, now: Timestamp) {
        let ended = self.services.remove_if(|state| state.has_ended(now));
        self.forget(ended);
    }

    /// Forgets the rest about services that have left the table.
    fn forget(&mut self, services: Vec<ServiceId>) {
        for id in services {
            self.attributions.by_resource.clear();
            self.stored.remove(&id);
            self.forwarders.remove(&id);
            self.scraped_ports.retain(|(service, _)| *service != id);
            if let Entry::Occupied(mut known) = self.namespaces.entry((id.cluster, id.name)) {
                known.get_mut().remove(&id.namespace);
                if known.get().is_empty() {
                    known.remove();
                }
            }
        }
    }

    /// Returns the position of a service, or `None` if there is no room for it.
    pub(super) fn find_or_add_service(&mut self, id: &ServiceId, at: Timestamp) -> Option<usize> {
        if let Some(position) = self.services.position(id) {
            return Some(position);
        }
        if self.services.len() >= self.settings.services_max {
            let silent = self.services.evict_silent(at);
            if silent.is_empty() {
                self.limits
                    .record(Limit::Services, self.closed.unwrap_or(at), id);
                return None;
            }
            self.forget(silent);
        }
        self.attributions.invalidate();
        self.namespaces
            .entry((id.cluster.clone(), id.name.clone()))
            .or_default()
            .insert(id.namespace.clone());
        let state = ServiceState::new(id.clone(), &self.settings);
        Some(self.services.insert(id.clone(), state))
    }
}
