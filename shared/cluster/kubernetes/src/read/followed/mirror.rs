//! Stores the state of a cluster that the watches have reported.

use super::kinds_needed_for_service_facts;
use crate::KubernetesReader;
use crate::client::objects::Kind;
use crate::read::guard::{self, CriticalServices};
use crate::read::last_lines::remove_termination_messages;
use crate::read::namespace::NamespaceObjects;
use crate::read::reader::{ServiceState, text_at};
use crate::read::usage::PodInfo;
use picket_core::blind_spot::BlindSpot;
use picket_core::change::{NoRestore, Suspect};
use picket_core::ids::{ClusterName, EntryId, ServiceId};
use picket_core::time::{Clock, Timestamp};
use picket_core::workload_names::WorkloadNames;
use picket_inventory::suspects::{
    FailingWorkload, Restore, find_restores, find_suspects_with_hints,
};
use picket_inventory::{
    FindProblems, History, Inventory, InventoryUpdate, KindAccess, LiveInventory, NamespacedName,
    Problem, Serving,
};
use picket_sealing::Sealer;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The observer stops asking the metrics server once telemetry shows the usage.
const USAGE_FAILURE_AGE_MAX: Duration = Duration::from_secs(90);

/// Identifies a watch by its kind and namespace; `None` means all namespaces.
type WatchKey = (Kind, Option<String>);

/// Whether the watches are up to date, still starting, not allowed or disconnected.
pub(super) enum SyncState {
    Syncing,
    Followed,
    ListOnly,
    Lost(String),
}

/// The state of the cluster according to the watches.
#[derive(Default)]
pub(super) struct ClusterMirror {
    /// The number of watched namespaces; 0 means all.
    namespace_count: usize,
    hides_output: bool,
    namespaces: BTreeMap<String, NamespaceObjects>,
    /// The objects that show what the cluster depends on, by kind, namespace and name.
    guard_objects: BTreeMap<Kind, BTreeMap<NamespacedName, Value>>,
    access: BTreeMap<WatchKey, KindAccess>,
    /// The time up to which each watch is known to have reported every change.
    as_of: BTreeMap<WatchKey, Instant>,
    guards: Option<Arc<CriticalServices>>,
    /// The cached service states of each namespace whose objects have not changed since they were
    /// computed.
    services: BTreeMap<String, Vec<ServiceState>>,
    /// The objects from which problems and names are derived.
    view: LiveInventory,
    clock: Option<Clock>,
    pub problem_finders: Vec<FindProblems>,
    /// When and why the last read from the metrics server failed, if it did.
    pub usage_failure: Option<(Instant, String)>,
}

impl ClusterMirror {
    pub fn of(reader: &KubernetesReader) -> Self {
        Self {
            namespace_count: reader.allowed_namespaces().len(),
            hides_output: !reader.quotes_output,
            ..Self::default()
        }
    }

    pub fn continue_history(&mut self, history: History, clock: Option<Clock>) {
        (self.view.inventory.history, self.clock) = (history, clock);
    }

    pub const fn inventory(&self) -> &picket_inventory::Inventory {
        &self.view.inventory
    }

    pub const fn history(&self) -> &History {
        &self.view.inventory.history
    }

    pub fn apply_update(&mut self, update: InventoryUpdate) {
        if let Some(clock) = &self.clock {
            self.view.inventory.history.set_time(clock());
        }
        match update {
            InventoryUpdate::Put { kind, objects } => {
                for mut object in objects {
                    if self.hides_output && kind == Kind::Pod {
                        remove_termination_messages(&mut object);
                    }
                    self.view.inventory.put(kind, &object);
                    self.put(kind, object);
                }
                return;
            }
            InventoryUpdate::Removed { kind, ref key } => self.remove(kind, key),
            InventoryUpdate::EndOfList {
                kind,
                ref namespace,
                ref listed,
            } => {
                self.retain(kind, |known| {
                    namespace
                        .as_ref()
                        .is_some_and(|namespace| known.0 != *namespace)
                        || listed.contains(known)
                });
            }
            InventoryUpdate::Access {
                kind,
                ref namespace,
                ref access,
            } if kinds_needed_for_service_facts().any(|of_facts| of_facts == kind) => {
                if *access == KindAccess::Refused {
                    // Drop the objects that are no longer watched, because they would become stale.
                    self.retain(kind, |known| {
                        namespace.as_ref().is_some_and(|name| known.0 != *name)
                    });
                }
                if !matches!(access, KindAccess::Watched | KindAccess::Lost { .. }) {
                    self.as_of.remove(&(kind, namespace.clone()));
                }
                self.access
                    .insert((kind, namespace.clone()), access.clone());
            }
            InventoryUpdate::Current {
                kind,
                ref namespace,
                as_of,
            } if kinds_needed_for_service_facts().any(|of_facts| of_facts == kind) => {
                self.as_of.insert((kind, namespace.clone()), as_of);
            }
            // Problems can be found without the kinds that only the history needs.
            InventoryUpdate::Access {
                kind,
                ref namespace,
                ref access,
            } if !Inventory::KINDS.contains(&kind) => {
                let history = &mut self.view.inventory.history;
                return history.set_access(kind, namespace.as_deref(), access);
            }
            InventoryUpdate::Access { .. } | InventoryUpdate::Current { .. } => {}
        }
        self.view.apply_update(update);
    }

    fn put(&mut self, kind: Kind, mut object: Value) {
        let named = |pointer: &str| text_at(&object, pointer).unwrap_or_default().to_owned();
        let (namespace, name) = (named("/metadata/namespace"), named("/metadata/name"));
        if NamespaceObjects::KINDS.contains(&kind) {
            if self
                .namespaces
                .entry(namespace.clone())
                .or_default()
                .put(kind, object)
            {
                self.services.remove(&namespace);
            }
            return;
        }
        if !guard::DEPENDENCY_KINDS.contains(&kind) {
            return;
        }
        if let Value::Object(fields) = &mut object {
            fields.remove("status");
            fields.insert(
                "metadata".to_owned(),
                serde_json::json!({"namespace": namespace, "name": name}),
            );
        }
        let before = self
            .guard_objects
            .entry(kind)
            .or_default()
            .insert((namespace, name), object.clone());
        if before != Some(object) {
            self.guards = None;
        }
    }

    fn remove(&mut self, kind: Kind, key: &NamespacedName) {
        if self
            .guard_objects
            .get_mut(&kind)
            .is_some_and(|objects| objects.remove(key).is_some())
        {
            self.guards = None;
        }
        if self
            .namespaces
            .get_mut(&key.0)
            .is_some_and(|objects| objects.retain(kind, |name| name != key.1))
        {
            self.services.remove(&key.0);
        }
    }

    fn retain(&mut self, kind: Kind, is_wanted: impl Fn(&NamespacedName) -> bool) {
        if let Some(objects) = self.guard_objects.get_mut(&kind) {
            let before = objects.len();
            objects.retain(|key, _| is_wanted(key));
            if objects.len() < before {
                self.guards = None;
            }
        }
        for (namespace, objects) in &mut self.namespaces {
            if objects.retain(kind, |name| {
                is_wanted(&(namespace.clone(), name.to_owned()))
            }) {
                self.services.remove(namespace);
            }
        }
    }

    pub fn sync_state(&self) -> SyncState {
        let by_lists = |((kind, _), access): (&WatchKey, &KindAccess)| match access {
            KindAccess::Listed => true,
            // Fall back to list requests, which report the missing permission.
            KindAccess::Refused | KindAccess::NotServed => {
                NamespaceObjects::KINDS.contains(kind) && !NamespaceObjects::is_optional(*kind)
            }
            KindAccess::Watched | KindAccess::Lost { .. } => false,
        };
        if self.access.iter().any(by_lists) {
            return SyncState::ListOnly;
        }
        let lost = self.access.values().find_map(|access| match access {
            KindAccess::Lost { why } => Some(why.clone()),
            _ => None,
        });
        let expected: usize = kinds_needed_for_service_facts()
            .map(|kind| {
                if kind.is_namespaced() {
                    self.namespace_count.max(1)
                } else {
                    1
                }
            })
            .sum();
        match lost {
            Some(why) => SyncState::Lost(why),
            None if self.access.len() < expected => SyncState::Syncing,
            None => SyncState::Followed,
        }
    }

    /// Returns the age of the oldest watch data, during which changes may have gone unreported.
    pub fn staleness(&self) -> Duration {
        self.as_of
            .values()
            .min()
            .map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Returns the current problems. Returns `None` until the cluster was read completely, while
    /// it does not answer, and without finders.
    pub fn problems(&mut self, now: Timestamp) -> Option<Vec<Problem>> {
        self.view.inventory.history.set_time(now);
        let is_known = self
            .view
            .is_complete(&Inventory::KINDS, self.namespace_count)
            && self.view.connection_error().is_none()
            && !self.problem_finders.is_empty();
        is_known.then(|| self.view.inventory.problems(&self.problem_finders, now))
    }

    pub fn blind_spots(&self) -> Vec<BlindSpot> {
        let mut spots = Vec::from_iter(self.view.inventory.wiring_blind_spot());
        if let Some(why) = self.view.connection_error() {
            spots.push(BlindSpot::new(
                "cluster_api",
                format!("Broken workloads go unnoticed, because a watch fails: {why}."),
                "Check the API server and the observer's credentials.",
            ));
        }
        if let Some((at, why)) = &self.usage_failure
            && at.elapsed() < USAGE_FAILURE_AGE_MAX
        {
            spots.push(BlindSpot::new(
                "metrics_server",
                format!("The use of CPU and memory is not measured: {why}."),
                "Check the metrics server and the observer's role, or set `prometheus_url`.",
            ));
        }
        // Only a notice, because a role may leave kinds out on purpose.
        let forbidden = self.view.forbidden_kinds().into_iter();
        let forbidden: Vec<_> = forbidden.map(|kind| kind.plural().to_owned()).collect();
        if !forbidden.is_empty() {
            let what = format!("The observer may not read {}.", forbidden.join(", "));
            let fix = "If Picket should find their problems, let its role list and watch them.";
            spots.push(BlindSpot {
                is_notice: true,
                ..BlindSpot::new("forbidden_kinds", what, fix)
            });
        }
        spots
    }

    pub fn suspects(&self, failing: &FailingWorkload) -> Vec<Suspect> {
        find_suspects_with_hints(&self.view.inventory, failing)
    }

    pub fn seal_for(&mut self, sealer: Option<Sealer>) {
        self.view.inventory.history.seal_for(sealer);
    }

    pub fn follow_good_states(
        &mut self,
        workloads: &[(&ServiceId, Serving)],
        now: Timestamp,
    ) -> Vec<Result<Restore, NoRestore>> {
        self.view.inventory.note_serving(workloads, now);
        find_restores(&self.view.inventory, workloads)
    }

    /// Returns the names of the workloads, Services and nodes, or `None` until the cluster was read
    /// completely.
    pub fn workload_names(&self, cluster: &ClusterName) -> Option<Vec<WorkloadNames>> {
        self.view
            .is_complete(&Inventory::KINDS, self.namespace_count)
            .then(|| {
                let mut names = self.view.inventory.workload_names(cluster);
                names.extend(self.view.inventory.network_names(cluster));
                names
            })
    }

    pub fn pod_info(&self, cluster: &ClusterName, namespace: &str, name: &str) -> Option<PodInfo> {
        let (workload, memory_limits) = self
            .view
            .inventory
            .pod_workload_and_memory_limits(namespace, name)?;
        Some(PodInfo {
            workload: workload.to_service_id(cluster),
            memory_limits,
        })
    }

    /// Returns all services. For the namespaces in `direct`, uses those newer objects instead of
    /// the watched ones.
    pub fn services(
        &mut self,
        reader: &KubernetesReader,
        direct: &BTreeMap<String, NamespaceObjects>,
        reserved: &BTreeMap<EntryId, u32>,
    ) -> Vec<ServiceState> {
        self.namespaces.retain(|_, objects| !objects.is_empty());
        let guards = match &self.guards {
            Some(guards) => guards.clone(),
            None => {
                self.services.clear();
                let is_watched = |kind: Kind| {
                    self.access
                        .iter()
                        .filter(|((of, _), _)| *of == kind)
                        .all(|(_, access)| *access == KindAccess::Watched)
                };
                let lists = guard::DEPENDENCY_KINDS.map(|kind| {
                    let objects = self
                        .guard_objects
                        .get(&kind)
                        .into_iter()
                        .flat_map(BTreeMap::values)
                        .collect();
                    (kind, is_watched(kind).then_some(objects))
                });
                self.guards
                    .insert(Arc::new(CriticalServices::from_lists(&lists.into())))
                    .clone()
            }
        };
        let mut found: Vec<ServiceState> = direct
            .values()
            .flat_map(|namespace| reader.compute_service_states(namespace, &guards, reserved))
            .collect();
        // The states of a large cluster take megabytes, which a growing list would copy and double.
        found.reserve_exact(self.services.values().map(Vec::len).sum());
        for (name, namespace) in self
            .namespaces
            .iter()
            .filter(|(name, _)| !direct.contains_key(*name))
        {
            // Disruption budget reservations can be ignored here, because the namespaces of all
            // targets of actions are in `direct`.
            let known = self.services.entry(name.clone()).or_insert_with(|| {
                reader.compute_service_states(namespace, &guards, &BTreeMap::new())
            });
            found.extend(known.iter().cloned());
        }
        let mut drains: BTreeMap<_, _> = self
            .view
            .inventory
            .drains_by_workload()
            .into_iter()
            .map(|(workload, drain)| (workload.to_service_id(reader.cluster()), drain))
            .collect();
        for (service, _, readings) in &mut found {
            let known = &mut readings.circumstances.history;
            known.rollbacks = self.view.inventory.history.rollbacks(service, known);
            readings.circumstances.drain = drains.remove(service);
        }
        self.add_jobs_and_wiring(&mut found);
        found
    }

    pub fn add_jobs_and_wiring(&self, services: &mut [ServiceState]) {
        let all = services
            .iter_mut()
            .map(|(id, _, readings)| (&*id, readings));
        self.view.inventory.add_wiring(all);
        let jobs = self.view.inventory.release_jobs();
        for (service, _, readings) in services {
            let job = jobs.get(service.namespace.as_str());
            readings.circumstances.history.release_job = job.cloned();
        }
    }
}
