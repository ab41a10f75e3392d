//! The objects that checks read, for programs that read a cluster themselves.

use crate::{ClusterObjects, InventoryUpdate, Kind, KindAccess, Object, reduce};
use serde_json::Value;
use std::collections::BTreeMap;

/// The objects of some kinds, kept current by list and watch updates.
#[derive(Debug)]
pub struct LiveObjects {
    pub objects: ClusterObjects,
    kinds: Vec<Kind>,
    /// The namespaces that are read; empty for all.
    namespaces: Vec<String>,
    access: BTreeMap<Kind, BTreeMap<Option<String>, KindAccess>>,
}

impl LiveObjects {
    #[must_use]
    pub fn new(kinds: &[Kind], namespaces: &[String]) -> Self {
        let mut objects = ClusterObjects::default();
        objects.has_all_namespaces = namespaces.is_empty();
        Self {
            objects,
            kinds: kinds.to_vec(),
            namespaces: namespaces.to_vec(),
            access: BTreeMap::new(),
        }
    }

    /// Applies an update. Updates of other kinds are ignored.
    pub fn apply_update(&mut self, update: &InventoryUpdate) {
        match update {
            InventoryUpdate::Put { kind, objects } if self.kinds.contains(kind) => objects
                .iter()
                .filter_map(|object| reduce(*kind, object))
                .filter(|object| !object.is_other_namespace(&self.namespaces))
                .for_each(|object| self.objects.put(object)),
            InventoryUpdate::Removed { kind, key } => self.objects.remove(*kind, key),
            InventoryUpdate::EndOfList {
                kind,
                namespace,
                listed,
            } => {
                let gone: Vec<_> = (self.objects.of_kind(*kind))
                    .filter(|object| namespace.iter().all(|own| *own == object.namespace))
                    .map(|object| (object.namespace.clone(), object.name.clone()))
                    .filter(|key| !listed.contains(key))
                    .collect();
                gone.iter().for_each(|key| self.objects.remove(*kind, key));
            }
            InventoryUpdate::Access {
                kind,
                namespace,
                access,
            } if self.kinds.contains(kind) => {
                let of_kind = self.access.entry(*kind).or_default();
                of_kind.insert(namespace.clone(), access.clone());
                if self.has_answer(*kind) {
                    self.objects.set_coverage(*kind, self.coverage(*kind));
                }
            }
            _ => {}
        }
    }

    /// Returns true if each list was read or has failed.
    #[must_use]
    pub fn has_all_answers(&self) -> bool {
        self.kinds.iter().all(|kind| self.has_answer(*kind))
    }

    fn has_answer(&self, kind: Kind) -> bool {
        let answers = self.access.get(&kind).map_or(0, BTreeMap::len);
        answers > 0 && (answers >= self.namespaces.len() || !kind.is_namespaced())
    }

    fn coverage(&self, kind: Kind) -> Result<(), String> {
        let kinds = kind.plural();
        let mut answers = self.access.get(&kind).into_iter().flatten();
        answers.try_for_each(|(namespace, access)| match access {
            KindAccess::Watched | KindAccess::Listed => Ok(()),
            KindAccess::NotServed if kind.is_optional() => Ok(()),
            // Every cluster has the other kinds, so the answer may be that of a proxy.
            KindAccess::NotServed => Err(format!("the API server does not serve {kinds}")),
            KindAccess::Refused => Err(match namespace {
                Some(name) => format!("these credentials may not list {kinds} in {name}"),
                None => format!("these credentials may not list {kinds} in the whole cluster"),
            }),
            KindAccess::Lost { why } => Err(format!("{kinds} could not be read: {why}")),
        })
    }
}

impl Object {
    /// Returns true for a namespace whose objects are not read, so that it would look empty.
    #[must_use]
    pub fn is_other_namespace(&self, read: &[String]) -> bool {
        self.kind == Kind::Namespace && !read.is_empty() && !read.contains(&self.name)
    }
}

impl ClusterObjects {
    /// Returns a cluster that has these objects and no others. Each needs its `kind`.
    #[must_use]
    pub fn of_manifests(manifests: &[Value]) -> Self {
        let mut objects = Self::default();
        objects.has_all_namespaces = true;
        for kind in Kind::ALL {
            objects.set_coverage(kind, Ok(()));
        }
        let reduced = |value: &Value| reduce(Kind::from_name(value["kind"].as_str()?)?, value);
        for object in manifests.iter().filter_map(reduced) {
            objects.put(object);
        }
        objects
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_kind_is_known_only_while_every_namespace_is_readable() {
        let mut live = LiveObjects::new(&[Kind::Pod], &["a".into(), "b".into()]);
        let mut answer = |namespace: &str, access| {
            live.apply_update(&InventoryUpdate::Access {
                kind: Kind::Pod,
                namespace: Some(namespace.to_owned()),
                access,
            });
            (live.has_all_answers(), live.objects.why_unknown(Kind::Pod))
        };
        assert!(matches!(answer("a", KindAccess::Watched), (false, Some(_))));
        let why = "these credentials may not list pods in b".to_owned();
        assert_eq!(answer("b", KindAccess::Refused), (true, Some(why)));
        assert!(answer("b", KindAccess::NotServed).1.is_some());
        assert_eq!(answer("b", KindAccess::Listed), (true, None));
    }

    #[test]
    fn a_new_list_removes_only_objects_of_its_namespace() {
        let (mut live, kind) = (
            LiveObjects::new(&[Kind::Pod], &["a".into(), "b".into()]),
            Kind::Pod,
        );
        let pod = |namespace| json!({"metadata": {"namespace": namespace, "name": "one"}});
        let objects = vec![pod("a"), pod("b")];
        live.apply_update(&InventoryUpdate::Put { kind, objects });
        live.apply_update(&InventoryUpdate::EndOfList {
            kind,
            namespace: Some("a".to_owned()),
            listed: [].into(),
        });
        let left: Vec<_> = live.objects.of_kind(kind).map(|p| &p.namespace).collect();
        assert_eq!(left, ["b"]);
    }
}
