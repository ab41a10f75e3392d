//! The objects of a cluster as checks see them.

use crate::add_ons::AddOnObjects;
use crate::fields::pods_or_percent;
use crate::{Kind, NamespacedName, ProblemSubject};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// An object with only the fields that checks may read, at their paths in the Kubernetes API.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    pub kind: Kind,
    /// Empty for cluster-scoped objects.
    pub namespace: String,
    pub name: String,
    pub fields: Value,
}

impl Object {
    #[must_use]
    pub fn subject(&self) -> ProblemSubject {
        ProblemSubject {
            namespace: self.namespace.clone(),
            kind: self.kind.as_str().to_owned(),
            name: self.name.clone(),
        }
    }

    /// Returns true for a PodDisruptionBudget that allows no eviction when it covers `total` pods,
    /// and all of them are ready.
    #[must_use]
    pub fn allows_no_eviction(&self, total: u64) -> bool {
        let pods = |field: &str| pods_or_percent(&self.fields["spec"][field], total).map(f64::ceil);
        match pods("maxUnavailable") {
            Some(unavailable) => unavailable < 1.0,
            None => pods("minAvailable").is_some_and(|available| available >= total as f64),
        }
    }
}

/// The objects of one cluster or of a set of manifests. A kind is unknown until it is marked as
/// read, which is different from having no objects.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterObjects {
    /// By kind, namespace and name.
    objects: BTreeMap<Kind, BTreeMap<String, BTreeMap<String, Arc<Object>>>>,
    pub(crate) selections: Selections,
    /// Whether all objects of a kind are present, or the reason why not.
    coverage: BTreeMap<Kind, Result<(), String>>,
    /// False if only some namespaces were read, or if that is unknown.
    pub has_all_namespaces: bool,
    /// Set if the objects were read from manifests, which anyone may have written.
    pub of_manifests: Option<AddOnObjects>,
}

/// The objects that many checks ask for. They are searched once after each change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selections {
    pub workloads: OnceLock<Vec<Arc<Object>>>,
    pub pods_with_added_containers: OnceLock<Vec<Arc<Object>>>,
}

impl PartialEq for Selections {
    /// They follow from the objects.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl ClusterObjects {
    pub fn put(&mut self, object: Object) {
        self.selections = Selections::default();
        let of_kind = self.objects.entry(object.kind).or_default();
        let by_name = of_kind.entry(object.namespace.clone()).or_default();
        by_name.insert(object.name.clone(), Arc::new(object));
    }

    pub fn remove(&mut self, kind: Kind, (namespace, name): &NamespacedName) {
        self.selections = Selections::default();
        if let Some(of_kind) = self.objects.get_mut(&kind)
            && let Some(by_name) = of_kind.get_mut(namespace)
        {
            by_name.remove(name);
            if by_name.is_empty() {
                of_kind.remove(namespace);
            }
        }
    }

    /// Records that all objects of a kind are present, or why they are not.
    pub fn set_coverage(&mut self, kind: Kind, coverage: Result<(), String>) {
        self.coverage.insert(kind, coverage);
    }

    /// Returns why objects of this kind may be missing; `None` if all are present.
    #[must_use]
    pub fn why_unknown(&self, kind: Kind) -> Option<String> {
        match self.coverage.get(&kind) {
            Some(coverage) => coverage.clone().err(),
            None => Some(format!("{} have not been read", kind.plural())),
        }
    }

    #[must_use]
    pub fn get(&self, kind: Kind, namespace: &str, name: &str) -> Option<&Object> {
        Some(self.objects.get(&kind)?.get(namespace)?.get(name)?.as_ref())
    }

    /// Returns the objects of a kind, ordered by namespace and name.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        self.shared_of_kind(kind).map(Arc::as_ref)
    }

    pub(crate) fn shared_of_kind(&self, kind: Kind) -> impl Iterator<Item = &Arc<Object>> {
        let of_kind = self.objects.get(&kind).into_iter();
        of_kind
            .flat_map(BTreeMap::values)
            .flat_map(BTreeMap::values)
    }

    /// Returns the objects of a kind in one namespace.
    pub fn in_namespace<'a>(
        &'a self,
        kind: Kind,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a Object> {
        let of_kind = self.objects.get(&kind).into_iter();
        of_kind
            .filter_map(move |by_namespace| by_namespace.get(namespace))
            .flat_map(BTreeMap::values)
            .map(Arc::as_ref)
    }
}
