//! Attributes signals to workloads. Senders identify the same program in many ways, and the
//! directory resolves all of them.

mod addresses;
mod backends;
mod index;
mod learned;
mod owners;
mod subject;
#[cfg(test)]
mod tests;
mod unattributed;

pub(crate) use addresses::FORMER_HOLDER_AGE_MS_MAX;
pub use addresses::{EndKind, FlowEnd};
pub(crate) use backends::proxy_of;
pub(crate) use owners::{pod_template_hash, replica_set_template_hash};
pub(crate) use subject::{OTHER_OBJECT_KIND_ATTRIBUTE, described_resource, is_non_workload_object};
pub(crate) use unattributed::{UnattributedCounter, sender_name};
pub use unattributed::{UnattributedReason, UnattributedSignals};

use addresses::AddressBook;
use backends::Backends;
use index::{NameLookup, WorkloadNameIndex};
use learned::LearnedNames;
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::signal::Resource;
use picket_core::time::Timestamp;
use picket_core::workload_names::{NodeState, WorkloadNames};
use std::collections::BTreeMap;

const WORKLOADS_MAX: usize = 50_000;
/// Maximum number of pods per workload. Further pods are recognised by the pattern of their names.
const PODS_MAX: usize = 10_000;

/// The workloads of one cluster, indexed by all of their identifiers.
#[derive(Clone, Debug, Default)]
pub struct WorkloadDirectory {
    known: BTreeMap<ServiceId, WorkloadNames>,
    uids: WorkloadNameIndex,
    pods: WorkloadNameIndex,
    addresses: WorkloadNameIndex,
    containers: WorkloadNameIndex,
    /// Workloads' own names, without their kind.
    names: WorkloadNameIndex,
    aliases: WorkloadNameIndex,
    learned: LearnedNames,
    book: AddressBook,
    backends: Backends,
    nodes: BTreeMap<String, NodeState>,
}

impl WorkloadDirectory {
    /// Replaces the names of a workload. A workload without pods and aliases is removed.
    pub fn update(&mut self, mut names: WorkloadNames) {
        let workload = names.workload.clone();
        let before = self.book.network_names(&workload);
        self.backends
            .update(&workload, before, names.network.as_ref());
        self.book.update_network(&workload, names.network.take());
        if workload.kind() == Some("Node") {
            let name = workload.workload_name();
            self.nodes.remove(name);
            let state = names
                .node
                .take()
                .filter(|_| self.nodes.len() < WORKLOADS_MAX);
            self.nodes
                .extend(state.map(|state| (name.to_owned(), state)));
        }
        if let Some(before) = self.known.remove(&workload) {
            self.book.release_pods(&before);
            self.update_indexes(&before, WorkloadNameIndex::remove);
        }
        if names.pods.is_empty() && names.aliases.is_empty() && names.outdated_jobs.is_empty() {
            self.learned.remove_workload(&workload);
            return;
        }
        if self.known.len() >= WORKLOADS_MAX {
            return;
        }
        while names.pods.len() > PODS_MAX {
            names.pods.pop_last();
        }
        self.update_indexes(&names, WorkloadNameIndex::insert);
        self.book.add_pods(&names);
        self.known.insert(workload, names);
    }

    /// Sets the time until which the addresses that the next updates release were in use.
    pub(crate) fn set_time(&mut self, now: Timestamp) {
        self.book.set_time(now);
    }

    pub(crate) const fn address_book(&self) -> &AddressBook {
        &self.book
    }

    pub(crate) fn names(&self, workload: &ServiceId) -> Option<&WorkloadNames> {
        self.known.get(workload)
    }

    pub(crate) fn workloads(&self) -> impl Iterator<Item = &ServiceId> {
        self.known.keys()
    }

    pub(crate) fn in_namespace_of(&self, one: &ServiceId) -> impl Iterator<Item = &WorkloadNames> {
        let later = self
            .known
            .range(ServiceId::new(one.cluster.clone(), &one.namespace, "")..);
        let within = later.take_while(|(other, _)| other.namespace == one.namespace);
        within.map(|(_, names)| names)
    }

    pub(crate) const fn nodes(&self) -> &BTreeMap<String, NodeState> {
        &self.nodes
    }

    pub(crate) fn is_scraper(&self, workload: &ServiceId) -> bool {
        self.known.get(workload).is_some_and(|one| one.is_scraper)
    }

    fn update_indexes(
        &mut self,
        names: &WorkloadNames,
        change: fn(&mut WorkloadNameIndex, &str, &ServiceId),
    ) {
        let workload = &names.workload;
        change(&mut self.names, name_without_kind(workload), workload);
        names
            .aliases
            .iter()
            .for_each(|alias| change(&mut self.aliases, alias, workload));
        for (name, pod) in &names.pods {
            change(&mut self.pods, name, workload);
            change(&mut self.uids, &pod.uid, workload);
            pod.ips
                .iter()
                .for_each(|ip| change(&mut self.addresses, ip, workload));
            pod.containers
                .iter()
                .for_each(|id| change(&mut self.containers, id, workload));
        }
    }

    /// Returns true if no workload is known, because the observer has not reported yet or does not
    /// watch Kubernetes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    pub(crate) fn contains(&self, workload: &ServiceId) -> bool {
        self.known.contains_key(workload)
    }

    /// Returns the workload of a resource. Pod identifiers take precedence over the reported
    /// service name.
    ///
    /// # Errors
    /// Returns the reason if no workload can be identified.
    pub fn resolve(&self, resource: &Resource) -> Result<ServiceId, UnattributedReason> {
        if let Some(found) = self.resolve_backend(resource) {
            return found;
        }
        self.owning_workload(resource)
            .map_or_else(|| self.resolve_by_name(resource), Ok)
    }

    /// Like [`Self::resolve`], but also learns the pod's service name, so that later signals
    /// without a pod can be attributed.
    pub(crate) fn resolve_and_learn_name(
        &mut self,
        resource: &Resource,
        at: Timestamp,
    ) -> Result<ServiceId, UnattributedReason> {
        if let Some(found) = self.hold_backend(resource) {
            return found;
        }
        let Some(owner) = self.owning_workload(resource) else {
            return self.resolve_by_name(resource);
        };
        self.learn_name(resource, &owner, at);
        Ok(owner)
    }

    fn resolve_by_name(&self, resource: &Resource) -> Result<ServiceId, UnattributedReason> {
        let named = &resource.service;
        if !named.name.is_empty() {
            return match self.find_by_name(named) {
                NameLookup::Unique(workload) => Ok(workload.clone()),
                NameLookup::Ambiguous => Err(UnattributedReason::SharedName),
                NameLookup::NotFound => Ok(self
                    .known_deployment_config(named)
                    .unwrap_or_else(|| named.clone())),
            };
        }
        match &resource.pod {
            Some(pod) if self.is_empty() => Ok(owners::workload_from_pod_name(
                &named.cluster,
                &named.namespace,
                pod,
            )),
            Some(_) => Err(UnattributedReason::UnknownPod),
            None if resource.node.is_some() => Err(UnattributedReason::Node),
            None => Err(UnattributedReason::Nameless),
        }
    }

    /// Finds the workload from the pod or its owner, ignoring the service name.
    fn owning_workload(&self, resource: &Resource) -> Option<ServiceId> {
        if let Some(workload) = self.workload_of_pod(resource) {
            // Attribute a pod without an owner reference to the owner in its telemetry, unless the
            // directory knows that owner as a separate workload.
            let named = (workload.kind() == Some("Pod")).then(|| {
                owners::workload_from_attributes(resource).filter(|owner| !self.contains(owner))
            });
            return Some(named.flatten().unwrap_or_else(|| workload.clone()));
        }
        let (cluster, namespace) = (
            &resource.service.cluster,
            resource.service.namespace.as_str(),
        );
        if let Some(owner) = owners::workload_from_attributes(resource) {
            // The ReplicaSet or Job may itself be owned by a controller of another kind.
            let above = (!self.known.contains_key(&owner))
                .then(|| {
                    self.names
                        .find_in_namespace(namespace, name_without_kind(&owner))
                        .unique_match()
                })
                .flatten();
            return Some(above.cloned().unwrap_or(owner));
        }
        // The observer has not reported this pod yet.
        let guessed = owners::workload_from_pod_name(
            cluster,
            namespace,
            resource.pod.as_ref().filter(|_| !self.is_empty())?,
        );
        if self.known.contains_key(&guessed) {
            Some(guessed)
        } else {
            self.names
                .find_in_namespace(namespace, name_without_kind(&guessed))
                .unique_match()
                .cloned()
                .or_else(|| self.known_deployment_config(&guessed))
        }
    }

    fn known_deployment_config(&self, guessed: &ServiceId) -> Option<ServiceId> {
        owners::as_deployment_config(guessed).filter(|config| self.contains(config))
    }

    fn workload_of_pod(&self, resource: &Resource) -> Option<&ServiceId> {
        if self.is_empty() {
            return None;
        }
        let attribute = |key: &str| resource.attributes.value(key);
        let uid =
            attribute("k8s.pod.uid").and_then(|uid| self.uids.find_in_cluster(uid).unique_match());
        let pod = || {
            self.pods
                .find(&resource.service.namespace, resource.pod.as_deref()?)
                .unique_match()
        };
        let container = || {
            self.containers
                .find_in_cluster(strip_runtime_prefix(attribute("container.id")?))
                .unique_match()
        };
        // Node.js reports the pod name as the host name.
        let host = || {
            self.pods
                .find_in_cluster(attribute("host.name").filter(|_| resource.pod.is_none())?)
                .unique_match()
        };
        uid.or_else(pod)
            .or_else(|| self.workload_of_address(resource))
            .or_else(container)
            .or_else(host)
    }

    /// Finds the workload from the pod's IP address or the scrape target.
    fn workload_of_address(&self, resource: &Resource) -> Option<&ServiceId> {
        ["k8s.pod.ip", "server.address", "net.host.name"]
            .iter()
            .filter_map(|key| resource.attributes.value(key))
            .find_map(|address| self.addresses.find_in_cluster(address).unique_match())
    }

    /// Looks up the name of a program or Service. Workload names take precedence over aliases.
    fn find_by_name(&self, named: &ServiceId) -> NameLookup<'_> {
        if let Some((exact, _)) = self.known.get_key_value(named) {
            return NameLookup::Unique(exact);
        }
        let name = named.name.as_str();
        let of = |namespace: &str| {
            self.names
                .find(namespace, name)
                .or(|| self.aliases.find(namespace, name))
                .or(|| self.learned.find(namespace, name))
        };
        // A program may report a namespace that does not exist in the cluster. Search all
        // namespaces then.
        let made_up = !self.is_empty() && !self.has_namespace(&named.cluster, &named.namespace);
        of(&named.namespace).or(|| {
            if made_up {
                of("")
            } else {
                NameLookup::NotFound
            }
        })
    }

    fn has_namespace(&self, cluster: &ClusterName, namespace: &str) -> bool {
        let first = ServiceId {
            cluster: cluster.clone(),
            namespace: namespace.to_owned(),
            name: String::new(),
        };
        self.known
            .range(first..)
            .next()
            .is_some_and(|(id, _)| id.namespace == namespace && &id.cluster == cluster)
    }

    /// Returns the workload that `caller` reaches at `host`, which is a pod address or a DNS name.
    /// A name without a namespace is looked up in the caller's namespace.
    #[must_use]
    pub fn resolve_callee(&self, caller: &ServiceId, host: &str) -> Option<&ServiceId> {
        if let Some(pod) = self.addresses.find_in_cluster(host).unique_match() {
            return Some(pod);
        }
        let find = |namespace: &str, name: &str| {
            let known =
                namespace == caller.namespace || self.has_namespace(&caller.cluster, namespace);
            known
                .then(|| {
                    self.find_by_name(&ServiceId::new(caller.cluster.clone(), namespace, name))
                        .unique_match()
                })
                .flatten()
        };
        let mut labels = host.split('.');
        let name = labels.next().filter(|name| !name.is_empty())?;
        match (labels.next(), labels.next(), labels.next()) {
            (None, ..) => find(&caller.namespace, name),
            (Some(namespace), None | Some("svc"), _) => find(namespace, name),
            // A pod of a StatefulSet, behind its Service.
            (Some(service), Some(namespace), None | Some("svc")) => find(namespace, service),
            _ => None,
        }
    }
}

/// A workload's name without its kind.
fn name_without_kind(workload: &ServiceId) -> &str {
    workload
        .name
        .split_once('/')
        .map_or(workload.name.as_str(), |(_, name)| name)
}

fn strip_runtime_prefix(id: &str) -> &str {
    id.rsplit_once("://").map_or(id, |(_, id)| id)
}
