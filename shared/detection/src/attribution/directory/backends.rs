//! Follows what an ingress proxy has measured to its workloads: from a route to its Services, and
//! from their endpoints to the workloads. That a workload has a Service's name says nothing.
//!
//! A proxy does not say which pod has answered. If several workloads share a backend, as a canary
//! does, its requests count for one of them, the *holder*, and the others are its *siblings*.

use super::{UnattributedReason, WorkloadDirectory};
use picket_core::ids::ServiceId;
use picket_core::request_metrics::{PROXY_ATTRIBUTES, RULE_ATTRIBUTE};
use picket_core::signal::Resource;
use picket_core::workload_names::{NetworkNames, RouteRule};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// At this number of workloads that have held a backend, all are forgotten.
const HOLDERS_MAX: usize = 50_000;
const DELETED_SERVICES_MAX: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Backend {
    Service(ServiceId),
    Rule(RouteRule),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Backends {
    /// The Services of each rule of an HTTPRoute.
    rules: BTreeMap<RouteRule, BTreeSet<ServiceId>>,
    /// The last workloads of deleted Services, whose requests go on, and fail.
    deleted: BTreeMap<ServiceId, BTreeSet<String>>,
    /// The backends that each workload has held, each with a number that is lower for earlier ones.
    held: BTreeMap<ServiceId, BTreeMap<Backend, u64>>,
    holds_so_far: u64,
    has_services: bool,
}

impl Backends {
    /// Takes the names of a Service or a node, before and after a change.
    pub fn update(
        &mut self,
        id: &ServiceId,
        before: Option<&NetworkNames>,
        after: Option<&NetworkNames>,
    ) {
        if let Some(NetworkNames::Service(before)) = before {
            for rule in &before.rules {
                if let Some(services) = self.rules.get_mut(rule) {
                    services.remove(id);
                    if services.is_empty() {
                        self.rules.remove(rule);
                    }
                }
            }
            if after.is_none() {
                if self.deleted.len() >= DELETED_SERVICES_MAX {
                    self.deleted.pop_first();
                }
                self.deleted.insert(id.clone(), before.workloads.clone());
            }
        }
        if let Some(NetworkNames::Service(after)) = after {
            self.has_services = true;
            for rule in &after.rules {
                let services = self.rules.entry(rule.clone()).or_default();
                services.insert(id.clone());
            }
        }
    }
}

/// Returns the proxy's pod, if the resource is a backend that an ingress proxy has measured.
pub(crate) fn proxy_of(backend: &Resource) -> Option<Resource> {
    let [namespace, pod] = PROXY_ATTRIBUTES.map(|key| backend.attributes.value(key));
    Some(Resource {
        service: ServiceId::new(backend.service.cluster.clone(), namespace?, ""),
        pod: pod.map(str::to_owned),
        ..Resource::default()
    })
}

impl WorkloadDirectory {
    /// Returns `None` for other resources, and without a view of the cluster's Services. Only the
    /// name is left then.
    fn backend_in(&self, resource: &Resource) -> Option<Backend> {
        let attribute = |key: &str| resource.attributes.value(key);
        attribute(PROXY_ATTRIBUTES[0]).filter(|_| self.backends.has_services)?;
        let id = &resource.service;
        Some(match attribute(RULE_ATTRIBUTE) {
            Some(index) => Backend::Rule(RouteRule {
                namespace: id.namespace.clone(),
                route: id.workload_name().to_owned(),
                index: index.parse().ok()?,
            }),
            None => Backend::Service(ServiceId::of_workload(
                id.cluster.clone(),
                &id.namespace,
                "Service",
                &id.name,
            )),
        })
    }

    pub(super) fn is_backend(&self, resource: &Resource) -> bool {
        self.backend_in(resource).is_some()
    }

    /// Returns the workload for which a backend's requests count, or `None` for other resources.
    pub(super) fn resolve_backend(
        &self,
        resource: &Resource,
    ) -> Option<Result<ServiceId, UnattributedReason>> {
        let holder = self.holder_of(&self.backend_in(resource)?);
        Some(holder.ok_or(UnattributedReason::UnknownBackend))
    }

    /// Like [`Self::resolve_backend`], but the holder stays when a sibling gets more pods. It has the
    /// history with which a release is compared.
    pub(super) fn hold_backend(
        &mut self,
        resource: &Resource,
    ) -> Option<Result<ServiceId, UnattributedReason>> {
        let backend = self.backend_in(resource)?;
        let Some(holder) = self.holder_of(&backend) else {
            return Some(Err(UnattributedReason::UnknownBackend));
        };
        let backends = &mut self.backends;
        if backends.held.len() >= HOLDERS_MAX {
            backends.held.clear();
        }
        backends.holds_so_far += 1;
        let held = backends.held.entry(holder.clone()).or_default();
        held.entry(backend).or_insert(backends.holds_so_far);
        Some(Ok(holder))
    }

    /// Returns the other workloads that serve the requests which a proxy counts for this one.
    pub(crate) fn siblings(&self, workload: &ServiceId) -> BTreeSet<ServiceId> {
        let held = self.backends.held.get(workload).into_iter();
        let mut siblings: BTreeSet<_> = held
            .flat_map(BTreeMap::keys)
            .filter(|backend| self.holder_of(backend).as_ref() == Some(workload))
            .flat_map(|backend| self.workloads_behind(backend))
            .collect();
        siblings.retain(|sibling| sibling != workload && self.contains(sibling));
        siblings
    }

    /// Returns the names by which the series of proxies refer to the backends of a workload.
    pub(crate) fn backend_names(&self, workload: &ServiceId) -> BTreeSet<String> {
        let held = self.backends.held.get(workload).into_iter();
        let name = |backend: &Backend| match backend {
            Backend::Service(id) => id.workload_name().to_owned(),
            Backend::Rule(rule) => format!("HTTPRoute/{}", rule.route),
        };
        held.flat_map(BTreeMap::keys).map(name).collect()
    }

    fn holder_of(&self, backend: &Backend) -> Option<ServiceId> {
        let rank = |workload: &ServiceId| {
            let held = self.backends.held.get(workload);
            let since = held.and_then(|held| held.get(backend)).copied();
            // A chart's hooks and tests often have the labels that its Service selects.
            let is_passing = matches!(workload.kind(), Some("Job" | "CronJob" | "Pod" | "Service"));
            let pods = self.names(workload).map_or(0, |names| names.pods.len());
            (is_passing, since.unwrap_or(u64::MAX), Reverse(pods))
        };
        self.workloads_behind(backend).into_iter().min_by_key(rank)
    }

    fn workloads_behind(&self, backend: &Backend) -> BTreeSet<ServiceId> {
        match backend {
            Backend::Service(id) => self.workloads_of_service(id),
            Backend::Rule(rule) => {
                let services = self.backends.rules.get(rule).into_iter().flatten();
                services
                    .flat_map(|id| self.workloads_of_service(id))
                    .collect()
            }
        }
    }

    /// A Service that has never had pods, such as one for an outside host, stands for itself.
    fn workloads_of_service(&self, id: &ServiceId) -> BTreeSet<ServiceId> {
        let current = match self.book.network_names(id) {
            Some(NetworkNames::Service(service)) => Some(&service.workloads),
            _ => None,
        };
        let mut known = current.into_iter().chain(self.backends.deleted.get(id));
        let workload = |name: &String| ServiceId::new(id.cluster.clone(), &id.namespace, name);
        match known.find(|names| !names.is_empty()) {
            Some(names) => names.iter().map(workload).collect(),
            None => current.map(|_| id.clone()).into_iter().collect(),
        }
    }
}
