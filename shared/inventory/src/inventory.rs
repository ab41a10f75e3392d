//! Stores the objects that were read from one cluster.

use crate::fields::str_at;
use crate::record::{
    Autoscaler, Certificate, ConfigMap, Controller, CronJob, EndpointSlice, Event, IssuanceStep,
    Job, Node, Pod, Quota, Record, ReplicaSet, Service, VolumeClaim,
};
use crate::wiring::{self, Links};
use crate::{History, Kind, PastRuns, ProblemSubject};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

/// Namespace and name. The namespace is empty for cluster-scoped objects.
pub type NamespacedName = (String, String);

/// The records of one kind.
pub type Objects<T> = BTreeMap<NamespacedName, T>;

/// Everything that was read from a cluster. A kind that was not read is unknown, which is different
/// from having no objects.
#[derive(Debug, Default)]
pub struct Inventory {
    pub pods: Objects<Pod>,
    pub replica_sets: Objects<ReplicaSet>,
    pub deployments: Objects<Controller>,
    pub stateful_sets: Objects<Controller>,
    pub daemon_sets: Objects<Controller>,
    pub rollouts: Objects<Controller>,
    pub jobs: Objects<Job>,
    pub cron_jobs: Objects<CronJob>,
    /// By CronJob.
    pub past_runs: Objects<PastRuns>,
    pub nodes: Objects<Node>,
    pub services: Objects<Service>,
    pub slices: Objects<EndpointSlice>,
    pub claims: Objects<VolumeClaim>,
    pub autoscalers: Objects<Autoscaler>,
    pub quotas: Objects<Quota>,
    pub certificates: Objects<Certificate>,
    pub certificate_requests: Objects<IssuanceStep>,
    pub orders: Objects<IssuanceStep>,
    pub challenges: Objects<IssuanceStep>,
    pub events: Objects<Event>,
    pub config_maps: Objects<ConfigMap>,
    pub history: History,
    /// Computed on demand, and dropped when an object that it depends on changes.
    pub(crate) links: OnceLock<BTreeMap<ProblemSubject, Links>>,
    read: BTreeSet<Kind>,
}

/// The operations that are the same for records of every kind.
trait RecordTable {
    fn put(&mut self, key: NamespacedName, object: &Value);
    fn remove(&mut self, key: &NamespacedName);
    fn keep(&mut self, wanted: &dyn Fn(&NamespacedName) -> bool);
}

impl<T: Record> RecordTable for Objects<T> {
    fn put(&mut self, key: NamespacedName, object: &Value) {
        if T::is_kept(object) {
            self.insert(key, T::read(object));
        }
    }

    fn remove(&mut self, key: &NamespacedName) {
        Self::remove(self, key);
    }

    fn keep(&mut self, wanted: &dyn Fn(&NamespacedName) -> bool) {
        self.retain(|key, _| wanted(key));
    }
}

/// Returns the key from an object's own metadata; `None` if it has no name.
#[must_use]
pub fn key_of(object: &Value) -> Option<NamespacedName> {
    Some((
        str_at(object, "/metadata/namespace")
            .unwrap_or_default()
            .to_owned(),
        str_at(object, "/metadata/name")?.to_owned(),
    ))
}

impl Inventory {
    /// The kinds that the inventory stores, ordered by how much they reveal about workloads and
    /// their problems.
    pub const KINDS: [Kind; 20] = [
        Kind::Pod,
        Kind::Deployment,
        Kind::ReplicaSet,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Job,
        Kind::CronJob,
        Kind::Event,
        Kind::Node,
        Kind::Service,
        Kind::EndpointSlice,
        Kind::PersistentVolumeClaim,
        Kind::HorizontalPodAutoscaler,
        Kind::ResourceQuota,
        Kind::Certificate,
        Kind::CertificateRequest,
        Kind::Order,
        Kind::Challenge,
        Kind::Rollout,
        Kind::ConfigMap,
    ];

    /// Returns [`Self::KINDS`], followed by the kinds that only the history stores.
    #[must_use]
    pub fn watched_kinds() -> Vec<Kind> {
        let others = History::KINDS.into_iter();
        let others = others.filter(|kind| !Self::KINDS.contains(kind));
        Self::KINDS.into_iter().chain(others).collect()
    }

    fn table_for_kind(&mut self, kind: Kind) -> Option<&mut dyn RecordTable> {
        if wiring::KINDS.contains(&kind) {
            self.links.take();
        }
        Some(match kind {
            Kind::Pod => &mut self.pods,
            Kind::ReplicaSet => &mut self.replica_sets,
            Kind::Deployment => &mut self.deployments,
            Kind::StatefulSet => &mut self.stateful_sets,
            Kind::DaemonSet => &mut self.daemon_sets,
            Kind::Rollout => &mut self.rollouts,
            Kind::Job => &mut self.jobs,
            Kind::CronJob => &mut self.cron_jobs,
            Kind::Node => &mut self.nodes,
            Kind::Service => &mut self.services,
            Kind::EndpointSlice => &mut self.slices,
            Kind::PersistentVolumeClaim => &mut self.claims,
            Kind::HorizontalPodAutoscaler => &mut self.autoscalers,
            Kind::ResourceQuota => &mut self.quotas,
            Kind::Certificate => &mut self.certificates,
            Kind::CertificateRequest => &mut self.certificate_requests,
            Kind::Order => &mut self.orders,
            Kind::Challenge => &mut self.challenges,
            Kind::Event => &mut self.events,
            Kind::ConfigMap => &mut self.config_maps,
            _ => return None,
        })
    }

    /// Stores an object that is new or has changed. Kinds that are not in
    /// [`Self::watched_kinds`] are ignored.
    pub fn put(&mut self, kind: Kind, object: &Value) {
        self.history.put(kind, object);
        let Some(key) = key_of(object) else {
            return;
        };
        // Most updates change only a status, and linking reads every workload.
        let is_kept = self.links.get().is_some() && self.keeps_links(kind, &key, object);
        let kept = is_kept.then(|| std::mem::take(&mut self.links));
        if let Some(table) = self.table_for_kind(kind) {
            table.put(key.clone(), object);
        }
        if kind == Kind::Job {
            self.remember_run(&key);
        }
        if let Some(links) = kept {
            self.links = links;
        }
    }

    /// Removes an object that was deleted.
    pub fn remove(&mut self, kind: Kind, key: &NamespacedName) {
        self.history.remove(kind, key);
        match kind {
            Kind::Job => self.remember_run(key),
            Kind::CronJob => drop(self.past_runs.remove(key)),
            _ => {}
        }
        if let Some(table) = self.table_for_kind(kind) {
            table.remove(key);
        }
    }

    /// Records that all objects of a kind have been listed, in one namespace or in all, and removes
    /// the stored objects that were not in the list.
    pub fn finish_list(
        &mut self,
        kind: Kind,
        namespace: Option<&str>,
        listed: &BTreeSet<NamespacedName>,
    ) {
        if let Some(table) = self.table_for_kind(kind) {
            table.keep(&|key| {
                namespace.is_some_and(|namespace| key.0 != namespace) || listed.contains(key)
            });
        }
        self.past_runs
            .retain(|key, _| self.cron_jobs.contains_key(key));
        self.history.finish_list(kind, namespace, listed);
        self.read.insert(kind);
    }

    /// Returns true if a list of this kind was ever read completely.
    #[must_use]
    pub fn has_read(&self, kind: Kind) -> bool {
        self.read.contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(namespace: &str, name: &str) -> Value {
        json!({"metadata": {"namespace": namespace, "name": name}})
    }

    #[test]
    fn relist_removes_missing_objects_of_its_namespace() {
        let mut inventory = Inventory::default();
        assert!(!inventory.has_read(Kind::Pod));
        for (namespace, name) in [("a", "one"), ("a", "two"), ("b", "one")] {
            inventory.put(Kind::Pod, &pod(namespace, name));
        }
        let key = |namespace: &str, name: &str| (namespace.to_owned(), name.to_owned());
        inventory.finish_list(Kind::Pod, Some("a"), &[key("a", "two")].into());
        let left: Vec<_> = inventory.pods.keys().cloned().collect();
        assert_eq!(left, [key("a", "two"), key("b", "one")]);
        assert!(inventory.has_read(Kind::Pod));
        inventory.finish_list(Kind::Pod, None, &BTreeSet::new());
        assert!(inventory.pods.is_empty());
    }

    #[test]
    fn every_kind_of_the_inventory_has_a_table() {
        let mut inventory = Inventory::default();
        assert!(
            Inventory::KINDS
                .into_iter()
                .all(|kind| inventory.table_for_kind(kind).is_some())
        );
        inventory.put(Kind::Secret, &pod("a", "one"));
        inventory.put(Kind::Pod, &json!({"metadata": null}));
        assert!(inventory.pods.is_empty());
    }
}
