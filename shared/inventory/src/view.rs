//! An inventory that is kept up to date, and the parts of the cluster that cannot be read.

use crate::{Inventory, Kind, NamespacedName};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

/// An update from listing or watching a cluster's objects.
#[derive(Clone, Debug, PartialEq)]
pub enum InventoryUpdate {
    /// Objects of a list, or a single one that is new or has changed.
    Put {
        kind: Kind,
        /// The objects, all of one kind.
        objects: Vec<Value>,
    },
    /// An object was deleted.
    Removed { kind: Kind, key: NamespacedName },
    /// A list was read completely. Objects that it does not contain are gone.
    EndOfList {
        kind: Kind,
        /// The namespace of the list; `None` for all.
        namespace: Option<String>,
        /// The keys of all objects in the list.
        listed: BTreeSet<NamespacedName>,
    },
    /// Picket's access to a kind has changed, for example from watched to forbidden.
    Access {
        kind: Kind,
        /// The namespace; `None` for all.
        namespace: Option<String>,
        access: KindAccess,
    },
    /// All changes before `as_of` have been sent as updates.
    Current {
        kind: Kind,
        /// The namespace; `None` for all.
        namespace: Option<String>,
        as_of: Instant,
    },
}

/// Whether and how Picket can read the objects of a kind from the API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KindAccess {
    /// Changes arrive as they happen.
    Watched,
    /// The credentials allow lists but no watches, so changes are seen late.
    Listed,
    /// The cluster has no such kind.
    NotServed,
    /// The credentials do not allow reading this kind.
    Refused,
    /// The server does not answer.
    Lost {
        /// The reason, as far as it is known.
        why: String,
    },
}

/// A cluster's inventory, kept current by list and watch updates, and which kinds can be read.
#[derive(Debug, Default)]
pub struct LiveInventory {
    /// The objects that were read.
    pub inventory: Inventory,
    access: BTreeMap<(Kind, Option<String>), KindAccess>,
}

impl LiveInventory {
    /// Applies an update.
    pub fn apply_update(&mut self, update: InventoryUpdate) {
        match update {
            InventoryUpdate::Put { kind, objects } => objects
                .iter()
                .for_each(|object| self.inventory.put(kind, object)),
            InventoryUpdate::Removed { kind, key } => self.inventory.remove(kind, &key),
            InventoryUpdate::EndOfList {
                kind,
                namespace,
                listed,
            } => self
                .inventory
                .finish_list(kind, namespace.as_deref(), &listed),
            InventoryUpdate::Access {
                kind,
                namespace,
                access,
            } => {
                let history = &mut self.inventory.history;
                history.set_access(kind, namespace.as_deref(), &access);
                self.access.insert((kind, namespace), access);
            }
            // `LiveInventory` tracks which kinds are readable, but not how recent their objects
            // are.
            InventoryUpdate::Current { .. } => {}
        }
    }

    /// Returns true if each of these kinds was read, or is known to be inaccessible, in the given
    /// number of namespaces.
    #[must_use]
    pub fn is_complete(&self, kinds: &[Kind], namespaces: usize) -> bool {
        let settled = |kind: &Kind| {
            self.access
                .iter()
                .filter(|((of, _), access)| {
                    of == kind && !matches!(access, KindAccess::Lost { .. })
                })
                .count()
        };
        kinds.iter().all(|kind| {
            settled(kind)
                >= if kind.is_namespaced() {
                    namespaces.max(1)
                } else {
                    1
                }
        })
    }

    /// Returns the kinds that the credentials are not allowed to read.
    #[must_use]
    pub fn forbidden_kinds(&self) -> BTreeSet<Kind> {
        self.access
            .iter()
            .filter(|(_, access)| **access == KindAccess::Refused)
            .map(|((kind, _), _)| *kind)
            .collect()
    }

    /// Returns the error if the API server is unreachable for any kind.
    #[must_use]
    pub fn connection_error(&self) -> Option<&str> {
        self.access.values().find_map(|access| match access {
            KindAccess::Lost { why } => Some(why.as_str()),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inventory_is_complete_when_every_kind_was_read_or_forbidden() {
        let mut view = LiveInventory::default();
        let kinds = [Kind::Pod, Kind::Node];
        let access = |kind, namespace: Option<&str>, access| InventoryUpdate::Access {
            kind,
            namespace: namespace.map(Into::into),
            access,
        };
        view.apply_update(access(Kind::Pod, Some("a"), KindAccess::Watched));
        view.apply_update(access(Kind::Node, None, KindAccess::Refused));
        assert!(view.is_complete(&kinds, 1) && !view.is_complete(&kinds, 2));
        view.apply_update(access(
            Kind::Pod,
            Some("b"),
            KindAccess::Lost {
                why: "refused".into(),
            },
        ));
        assert!(!view.is_complete(&kinds, 2));
        assert_eq!(
            (view.connection_error(), view.forbidden_kinds()),
            (Some("refused"), BTreeSet::from([Kind::Node]))
        );
    }
}
