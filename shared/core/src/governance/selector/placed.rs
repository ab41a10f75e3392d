//! Freezes, caps and settings have the keys `cluster` and `namespace` beside their selector. Each
//! counts as one more value of its list, and is stored as it was written.

use super::{HIDDEN, Selector, is_listed, names_workload};
use crate::access::AccessScope;
use crate::freeze::Freeze;
use crate::ids::{ClusterName, ServiceId};
use crate::pattern::matches;
use crate::policy::{PhaseCap, SettingValue};

fn is_named(one: Option<&str>, others: &[String], name: &str) -> bool {
    match one {
        Some(one) => matches(one, name) || others.iter().any(|value| matches(value, name)),
        None => is_listed(others, name),
    }
}

macro_rules! placed {
    ($($entry:ty),*) => {$(
        impl $entry {
            /// Returns where it applies: its selector, with `cluster` and `namespace` added.
            #[must_use]
            pub fn place(&self) -> Selector {
                let mut place = self.selector.clone();
                place.clusters.extend(self.cluster.iter().map(ToString::to_string));
                place.namespaces.extend(self.namespace.clone());
                place
            }

            /// Returns true if its place matches the workload.
            #[must_use]
            pub fn selects(&self, service: &ServiceId) -> bool {
                let (cluster, lists) = (self.cluster.as_ref().map(ClusterName::as_str), &self.selector);
                is_named(cluster, &lists.clusters, service.cluster.as_str())
                    && is_named(self.namespace.as_deref(), &lists.namespaces, &service.namespace)
                    && lists.has_workload(service)
            }

            /// Compares `cluster` and `namespace` as the rule levels without selectors do.
            #[must_use]
            pub fn names_exactly(&self, service: &ServiceId) -> bool {
                self.cluster.as_ref().is_none_or(|name| *name == service.cluster)
                    && self.namespace.as_ref().is_none_or(|name| *name == service.namespace)
            }

            /// See [`Selector::show_to`].
            pub(crate) fn show_to(&mut self, scopes: &[&AccessScope]) -> bool {
                self.selector = self.place();
                (self.cluster, self.namespace) = (None, None);
                self.selector.show_to(scopes)
            }
        }
    )*};
}

placed!(Freeze, PhaseCap, SettingValue);

fn has_cluster(scope: &AccessScope, value: &str) -> bool {
    scope.clusters.is_empty()
        || scope
            .clusters
            .iter()
            .any(|name| matches(value, name.as_str()))
}

fn has_namespace(scope: &AccessScope, value: &str) -> bool {
    scope.namespaces.is_empty() || scope.namespaces.iter().any(|name| matches(value, name))
}

impl Selector {
    /// Returns true if it can match a workload in the scope of a role.
    #[must_use]
    pub fn reaches_scope(&self, scope: &AccessScope) -> bool {
        let (clusters, namespaces) = (&self.clusters, &self.namespaces);
        (clusters.is_empty() || clusters.iter().any(|value| has_cluster(scope, value)))
            && (namespaces.is_empty() || namespaces.iter().any(|value| has_namespace(scope, value)))
    }

    /// Hides the values that match nothing in these scopes. Returns false if it reaches none of them.
    pub(crate) fn show_to(&mut self, scopes: &[&AccessScope]) -> bool {
        let mut reached = scopes.to_vec();
        reached.retain(|scope| self.reaches_scope(scope));
        for value in &mut self.clusters {
            if !reached.iter().any(|scope| has_cluster(scope, value)) {
                *value = HIDDEN.to_owned();
            }
        }
        for value in &mut self.namespaces {
            if !reached.iter().any(|scope| has_namespace(scope, value)) {
                *value = HIDDEN.to_owned();
            }
        }
        !reached.is_empty()
    }

    /// Returns true if it is certain to match all that `other` matches. It compares values as
    /// text, which is right at every rule level.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let mut pairs = self.lists().into_iter().zip(other.lists());
        pairs.all(|((_, own), (_, other))| {
            own.is_empty() || (!other.is_empty() && other.iter().all(|value| own.contains(value)))
        })
    }

    /// Ranks the selectors that match a workload. The workload counts first, then the namespace,
    /// then the cluster. A name goes before a pattern, a long pattern before a short one, and at
    /// last few values before many.
    pub(crate) fn closeness(&self, service: &ServiceId) -> [usize; 4] {
        fn best(values: &[String], is_match: impl Fn(&str) -> bool) -> usize {
            let rank = |value: &String| match value.matches('*').count() {
                0 => usize::MAX,
                stars => value.len() - stars,
            };
            let matching = values.iter().filter(|value| is_match(value.as_str()));
            matching.map(rank).max().unwrap_or(0)
        }
        [
            best(&self.workloads, |value| names_workload(value, service)),
            best(&self.namespaces, |value| matches(value, &service.namespace)),
            best(&self.clusters, |value| {
                matches(value, service.cluster.as_str())
            }),
            usize::MAX - self.workloads.len() - self.namespaces.len() - self.clusters.len(),
        ]
    }
}
