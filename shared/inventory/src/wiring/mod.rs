//! Joins what pod templates name with the cluster's Services, into the [`Wiring`] of each workload.

mod hosts;
mod kept_data;
mod template;
#[cfg(test)]
mod tests;

pub use kept_data::data_in_template;
pub(crate) use kept_data::{has_database_port, is_declared_by_chart};
pub(crate) use template::{ConfigHosts, TemplateWiring, has_store_port};

use crate::record::{ConfigMap, ContainerState, Controller, Job, Record, Service};
use crate::{Inventory, Kind, NamespacedName, ProblemSubject, Selectors};
use hosts::ServiceKey;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::ChangeType;
use picket_core::ids::ServiceId;
use picket_core::ports::Readings;
use picket_core::wiring::{ClientJob, Wiring};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Metrics have shown by then that the old workload gets no more requests.
const ROUTE_MOVE_MEMORY_MS: i64 = 10 * 60_000;
/// The kinds from which [`Links`] are computed.
pub(crate) const KINDS: [Kind; 7] = [
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::Rollout,
    Kind::Job,
    Kind::Service,
    Kind::ConfigMap,
];
/// The limit of each list of names, because a workload's readings are one message on the bus.
const NAMES_MAX: usize = 64;
const JOBS_MAX: usize = 5;

/// The part of a workload's wiring that does not depend on its pods.
#[derive(Debug, Default)]
pub(crate) struct Links {
    wiring: Wiring,
    /// The Services of others that it names, also if they are deleted or select nothing.
    named: Vec<NamespacedName>,
    callees: Vec<ProblemSubject>,
    is_cut: bool,
}

pub(crate) fn subject_of(id: &ServiceId) -> ProblemSubject {
    ProblemSubject {
        namespace: id.namespace.clone(),
        kind: id.kind().unwrap_or(Kind::Deployment.as_str()).to_owned(),
        name: id.workload_name().to_owned(),
    }
}

impl Inventory {
    /// Sets the wiring of each workload. It stays unknown until the Services have been read.
    pub fn add_wiring<'a>(&self, all: impl Iterator<Item = (&'a ServiceId, &'a mut Readings)>) {
        if !self.has_read(Kind::Service) {
            return;
        }
        let mut pods: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut static_claims: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for ((namespace, _), pod) in &self.pods {
            if pod.deletion_deadline.is_none() && !pod.is_finished() {
                for name in &pod.claims {
                    if self
                        .claims
                        .get(&(namespace.clone(), name.clone()))
                        .is_some_and(|claim| claim.is_static)
                    {
                        static_claims
                            .entry(self.workload_of(namespace, pod))
                            .or_default()
                            .insert(name.clone());
                    }
                }
                let own = pods.entry(self.workload_of(namespace, pod)).or_default();
                own.push(pod);
            }
        }
        let mut sets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((namespace, name), set) in &self.replica_sets {
            if let Some(owner) = &set.owner {
                let key = ProblemSubject {
                    namespace: namespace.clone(),
                    kind: owner.kind.clone(),
                    name: owner.name.clone(),
                };
                sets.entry(key).or_default().push((name.as_str(), set));
            }
        }
        let moves = self.route_moves(self.history.now().plus_ms(-ROUTE_MOVE_MEMORY_MS));
        let served = moves.iter().filter(|moved| self.is_served_after(moved));
        let moved_at: BTreeMap<_, _> = served
            .flat_map(|moved| moved.left.iter().map(|workload| (workload, moved.at)))
            .collect();
        for (id, readings) in all {
            let workload = subject_of(id);
            let Some(links) = self.links().get(&workload) else {
                continue;
            };
            let main = readings.container.as_ref();
            let pods = pods.remove(&workload).unwrap_or_default();
            let mut data = links.wiring.data.clone().unwrap_or_default();
            let sets = sets.remove(&workload).unwrap_or_default();
            self.add_current_data(&mut data, &workload.namespace, &pods, &sets);
            let running_since = pods
                .iter()
                .flat_map(|pod| &pod.containers)
                .filter(|container| !container.is_init && !container.is_sidecar)
                .filter(|one| main.is_none_or(|name| *name == one.name))
                .filter_map(|one| match one.state {
                    ContainerState::Running { since } => since,
                    _ => None,
                })
                .min();
            let callees = links.callees.iter();
            readings.wiring = Some(Box::new(Wiring {
                hinted_callees: callees.map(|one| one.to_service_id(&id.cluster)).collect(),
                route_moved_at: moved_at.get(&workload).copied(),
                running_since,
                data: Some(data),
                static_claims: static_claims.remove(&workload).unwrap_or_default(),
                ..links.wiring.clone()
            }));
        }
    }

    /// Returns a notice if a workload has more names than its wiring holds.
    #[must_use]
    pub fn wiring_blind_spot(&self) -> Option<BlindSpot> {
        let (workload, _) = self.links().iter().find(|(_, links)| links.is_cut)?;
        let what = format!(
            "Picket takes only {NAMES_MAX} Services and dependencies of a workload from the \
             cluster's objects, and {workload} has more."
        );
        let fix = "Send its traces or turn on the probe, so that Picket sees its calls.";
        Some(BlindSpot {
            is_notice: true,
            ..BlindSpot::new("hints_limit", what, fix)
        })
    }

    /// Returns the workloads behind the Services that a workload names.
    #[must_use]
    pub fn hinted_callees(&self, workload: &ProblemSubject) -> &[ProblemSubject] {
        let links = self.links().get(workload);
        links.map_or(&[], |links| links.callees.as_slice())
    }

    /// Returns true if the variables or arguments of a workload name this Service, which need not
    /// exist.
    #[must_use]
    pub fn is_named_in_settings(&self, namespace: &str, service: &str) -> bool {
        let key = ServiceKey::new(namespace, service);
        let mut all = self
            .controllers()
            .into_iter()
            .flat_map(|(_, all)| all.values());
        all.any(|controller| controller.wiring.services.contains(&key))
    }

    /// Returns the Services that a workload names, each as `name.namespace`.
    pub(crate) fn hinted_hosts(&self, workload: &ServiceId) -> Vec<String> {
        let links = self.links().get(&subject_of(workload));
        let named = links.into_iter().flat_map(|links| &links.named);
        named
            .map(|(namespace, name)| format!("{name}.{namespace}"))
            .collect()
    }

    /// Returns true if `object` is stored already, and the same in all that the [`Linker`] reads.
    pub(crate) fn keeps_links(&self, kind: Kind, key: &NamespacedName, object: &Value) -> bool {
        match kind {
            Kind::Service => self.services.get(key) == Some(&Service::read(object)),
            Kind::ConfigMap => (self.config_maps.get(key))
                .is_some_and(|old| old.hosts == ConfigMap::read(object).hosts),
            Kind::Job => self.jobs.get(key).is_some_and(|old| {
                let new = Job {
                    active: old.active,
                    succeeded: old.succeeded,
                    failed: old.failed,
                    ..Job::read(object)
                };
                *old == new
            }),
            _ => {
                let table = self.controllers().into_iter().find(|one| one.0 == kind);
                table.and_then(|one| one.1.get(key)).is_some_and(|old| {
                    let new = Controller::read(object);
                    old.wiring == new.wiring && old.template_labels == new.template_labels
                })
            }
        }
    }

    fn links(&self) -> &BTreeMap<ProblemSubject, Links> {
        self.links.get_or_init(|| {
            let mut linker = Linker::new(self);
            linker.add_workloads();
            linker.add_callees();
            linker.add_jobs();
            linker.links
        })
    }
}

struct Linker<'a> {
    inventory: &'a Inventory,
    services: BTreeMap<ServiceKey, NamespacedName>,
    /// The workloads that each Service selects.
    behind: BTreeMap<&'a NamespacedName, Vec<ProblemSubject>>,
    links: BTreeMap<ProblemSubject, Links>,
}

impl<'a> Linker<'a> {
    fn new(inventory: &'a Inventory) -> Self {
        let deleted = (inventory.history.all_changes())
            .filter(|one| one.change_type == ChangeType::Deleted)
            .filter(|one| one.object.kind == Kind::Service.as_str())
            .map(|one| (one.object.namespace.clone(), one.object.name.clone()));
        let names = inventory.services.keys().cloned().chain(deleted);
        Self {
            inventory,
            services: names
                .map(|one| (ServiceKey::new(&one.0, &one.1), one))
                .collect(),
            behind: BTreeMap::new(),
            links: BTreeMap::new(),
        }
    }

    fn named_by(&self, namespace: &str, template: &TemplateWiring) -> BTreeSet<NamespacedName> {
        let mut keys = template.services.clone();
        if self
            .inventory
            .history
            .config_map_namespaces
            .contains(namespace)
        {
            for (name, import) in &template.imports {
                let map = self
                    .inventory
                    .config_maps
                    .get(&(namespace.to_owned(), name.clone()));
                keys.extend(map.into_iter().flat_map(|map| map.hosts.imported(import)));
            }
        }
        keys.iter()
            .filter_map(|key| self.services.get(key))
            .cloned()
            .collect()
    }

    fn add_workloads(&mut self) {
        let inventory = self.inventory;
        let selecting: Vec<_> = (inventory.services.iter())
            .filter(|(_, service)| !service.selector.is_empty())
            .map(|(key, service)| (key, service, json!(service.selector)))
            .collect();
        let selectors = Selectors::of_labels(
            (selecting.iter()).map(|(key, one, labels)| (key.0.as_str(), labels, (*key, *one))),
        );
        for (kind, controllers) in inventory.controllers() {
            for (key, controller) in controllers {
                let workload = ProblemSubject::new(kind.as_str(), key);
                let template = &controller.wiring;
                let own = selectors.matching(&key.0, &json!(controller.template_labels));
                let mut named = self.named_by(&key.0, template);
                for &&(service, _) in &own {
                    named.remove(service);
                    self.behind
                        .entry(service)
                        .or_default()
                        .push(workload.clone());
                }
                let has_store_port = own.iter().any(|(_, service)| service.has_store_port);
                let is_database = template.data.is_database
                    || own.iter().any(|(_, service)| service.has_database_port);
                let mut data = template.data.kept.clone();
                if !template.data.is_proxy {
                    data.is_volatile_store |= has_store_port && !template.has_lasting_volume;
                    data.may_migrate |= is_database;
                }
                let wiring = Wiring {
                    is_database,
                    is_proxy: template.data.is_proxy,
                    data: Some(data),
                    hosts: own
                        .iter()
                        .take(NAMES_MAX)
                        .map(|(key, _)| key.1.clone())
                        .collect(),
                    address_since: own.iter().map(|(_, service)| service.created).max(),
                    is_stateful: kind == Kind::StatefulSet
                        || template.runs_store
                        || template.has_lasting_volume
                        || has_store_port,
                    has_lasting_volume: template.has_lasting_volume,
                    scratch_volumes: template.scratch_volumes.clone(),
                    ..Wiring::default()
                };
                let links = Links {
                    wiring,
                    is_cut: own.len().max(named.len()) > NAMES_MAX,
                    named: named.into_iter().take(NAMES_MAX).collect(),
                    callees: Vec::new(),
                };
                self.links.insert(workload, links);
            }
        }
    }

    fn add_callees(&mut self) {
        let databases: BTreeSet<_> = self
            .links
            .iter()
            .filter(|(_, links)| links.wiring.is_database)
            .map(|(workload, _)| workload.clone())
            .collect();
        for links in self.links.values_mut() {
            let behind = links.named.iter().filter_map(|one| self.behind.get(one));
            let callees: BTreeSet<_> = behind.flatten().collect();
            if let Some(data) = &mut links.wiring.data {
                data.may_migrate |= callees.iter().any(|callee| databases.contains(*callee));
            }
            links.is_cut |= callees.len() > NAMES_MAX;
            links.callees = callees.into_iter().take(NAMES_MAX).cloned().collect();
        }
    }

    fn add_jobs(&mut self) {
        let inventory = self.inventory;
        let mut jobs: Vec<_> = (inventory.jobs.iter())
            .filter(|(_, job)| !job.suspended)
            .map(|(key, job)| (key, job, job.started.unwrap_or(job.created)))
            .collect();
        // Frequent short Jobs must not push out one that still runs.
        jobs.sort_by_key(|(_, job, started_at)| Reverse((job.is_unfinished(), *started_at)));
        for ((namespace, name), job, started_at) in jobs {
            let named = self.named_by(namespace, &job.wiring);
            let behind = named.iter().filter_map(|one| self.behind.get(one));
            let ended_at = job.completed.or(job.given_up.since).unwrap_or(started_at);
            for workload in BTreeSet::from_iter(behind.flatten()) {
                if let Some(links) = self.links.get_mut(workload)
                    && links.wiring.jobs.len() < JOBS_MAX
                {
                    links.wiring.jobs.push(ClientJob {
                        // The workload's team may have no role in the Job's namespace.
                        name: if *namespace == workload.namespace {
                            name.clone()
                        } else {
                            "of another namespace".to_owned()
                        },
                        started_at,
                        ended_at: (!job.is_unfinished()).then_some(ended_at),
                    });
                }
            }
        }
    }
}
