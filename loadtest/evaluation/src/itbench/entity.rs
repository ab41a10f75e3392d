//! Maps the benchmark's groups of entities to services.

use super::architecture::{self, CLUSTER, NAMESPACE};
use super::read::{EntityGroup, GroundTruth};
use picket_core::ids::ServiceId;
use std::collections::BTreeSet;

/// The Kubernetes kinds for which an alert about an object is attributed to a service.
const WORKLOAD_KINDS: [&str; 7] = [
    "Pod",
    "Service",
    "ServiceOperation",
    "Deployment",
    "ReplicaSet",
    "StatefulSet",
    "DaemonSet",
];
/// Namespaces in which the demo's entities may be; injected faults have a namespace of their own.
const DEMO_NAMESPACES: [&str; 2] = [NAMESPACE, "chaos-mesh"];
const ID_SUFFIXES: [&str; 4] = ["-service", "-pod", "-deployment", "-statefulset"];

/// Returns the name at the beginning of a filter, for example `checkout` for `checkout\b`,
/// `checkout-.*` and `.*checkout-[a-z0-9]+$`, or `None` if there is none.
pub(super) fn name_in_filter(filter: &str) -> Option<&str> {
    let mut rest = filter;
    while let Some(shorter) = ["^", "(", "\\b", ".*", ".+"]
        .iter()
        .find_map(|mark| rest.strip_prefix(mark))
    {
        rest = shorter;
    }
    let end = rest
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '-')
        .unwrap_or(rest.len());
    let optional = rest[end..].starts_with(['?', '*', '{']);
    let name = &rest[..end.saturating_sub(usize::from(optional))];
    let name = name.trim_matches('-');
    (!name.is_empty()).then_some(name)
}

/// Returns the name in a group id: `ad` for `ad-service-1` and `ad-pod`.
pub(super) fn base_name(id: &str) -> &str {
    let unnumbered = id
        .trim_end_matches(|c: char| c.is_ascii_digit())
        .trim_end_matches('-');
    let unnumbered = if unnumbered.is_empty() {
        id
    } else {
        unnumbered
    };
    ID_SUFFIXES
        .iter()
        .find_map(|tail| unnumbered.strip_suffix(tail))
        .unwrap_or(unnumbered)
}

impl EntityGroup {
    /// Returns the names in the group's filters, or else the group's name, or
    /// else the name in its id.
    fn candidate_service_names(&self) -> Vec<&str> {
        let found: Vec<_> = self
            .filters
            .iter()
            .filter_map(|filter| name_in_filter(filter))
            .collect();
        if found.is_empty() {
            vec![self.name.as_deref().unwrap_or_else(|| base_name(&self.id))]
        } else {
            found
        }
    }

    /// Returns the demo's services that belong to the group.
    fn services(&self) -> Vec<ServiceId> {
        if self
            .namespace
            .as_deref()
            .is_some_and(|namespace| !DEMO_NAMESPACES.contains(&namespace))
        {
            return Vec::new();
        }
        self.candidate_service_names()
            .into_iter()
            .filter_map(architecture::find_demo_service)
            .collect()
    }
}

impl GroundTruth {
    fn find_group(&self, id: &str) -> Option<&EntityGroup> {
        self.groups.iter().find(|group| group.id == id)
    }

    /// Returns the service that an alert on this group belongs to, or `None` if the group is not a
    /// workload. If no group has the id, the service is taken from the id itself.
    pub(super) fn service_of(&self, id: &str) -> Option<ServiceId> {
        let Some(group) = self.find_group(id) else {
            return architecture::find_demo_service(base_name(id));
        };
        if group
            .kind
            .as_deref()
            .is_some_and(|kind| !WORKLOAD_KINDS.contains(&kind))
        {
            return None;
        }
        let elsewhere = || {
            let name = group.candidate_service_names().into_iter().next()?;
            Some(ServiceId::new(
                CLUSTER,
                group.namespace.as_deref().unwrap_or(NAMESPACE),
                name,
            ))
        };
        group.services().into_iter().next().or_else(elsewhere)
    }

    /// Returns the groups that the ground truth calls a root cause.
    pub(super) fn root_cause_groups(&self) -> impl Iterator<Item = &EntityGroup> {
        self.groups.iter().filter(|group| group.root_cause)
    }

    /// Returns the demo's services that are a root cause. The result is empty if the root cause is
    /// something else, such as a node, a feature flag or the object of an injected fault.
    pub(super) fn root_services(&self) -> BTreeSet<ServiceId> {
        self.root_cause_groups()
            .flat_map(EntityGroup::services)
            .collect()
    }

    /// Returns the services that are accepted as a correct answer: the root causes and their direct
    /// and indirect aliases in the ground truth.
    pub(super) fn accepted_services(&self) -> BTreeSet<ServiceId> {
        let mut same: BTreeSet<&str> = self
            .root_cause_groups()
            .map(|group| group.id.as_str())
            .collect();
        loop {
            let before = same.len();
            for together in &self.aliases {
                if together.iter().any(|id| same.contains(id.as_str())) {
                    same.extend(together.iter().map(String::as_str));
                }
            }
            if same.len() == before {
                break;
            }
        }
        let named = |id: &str| {
            self.find_group(id).map_or_else(
                || {
                    architecture::find_demo_service(base_name(id))
                        .into_iter()
                        .collect()
                },
                EntityGroup::services,
            )
        };
        same.into_iter().flat_map(named).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extracts_names_from_filters_and_ids() {
        for (filter, name) in [
            (r"checkout\b", Some("checkout")),
            ("checkout-.*", Some("checkout")),
            ("^frontend-proxy$", Some("frontend-proxy")),
            (".*frontend-[a-z0-9]+-[a-z0-9]+$", Some("frontend")),
            (".*payment.*", Some("payment")),
            ("ad-.*_AdService_GetAds", Some("ad")),
            ("(valkey-cart|cart)", Some("valkey-cart")),
            ("carts?", Some("cart")),
            (".*", None),
            ("", None),
            ("?", None),
            ("日本", None),
        ] {
            assert_eq!(name_in_filter(filter), name, "{filter}");
        }
        for (id, name) in [
            ("ad-service-1", "ad"),
            ("ad-pod", "ad"),
            ("product-catalog-deployment-12", "product-catalog"),
            ("7", "7"),
            ("", ""),
        ] {
            assert_eq!(base_name(id), name, "{id}");
        }
    }
}
