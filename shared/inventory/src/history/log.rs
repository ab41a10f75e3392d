//! Keeps a bounded number of changes.

use crate::Kind;
use picket_core::change::{ChangeType, FieldValue, ObjectChange};
use picket_core::time::Timestamp;
use std::collections::BTreeMap;

/// Enough to see a change, its repair and its repetition several times over.
pub(super) const CHANGES_PER_OBJECT_MAX: usize = 16;
pub(super) const BYTES_MAX: usize = 16 << 20;
/// A pod may read an edited ConfigMap only when it restarts days later.
pub(super) const AGE_MAX_MS: i64 = 7 * 24 * 3_600_000;

#[derive(Debug, Default)]
pub(super) struct ChangeLog {
    namespaces: BTreeMap<String, NamespaceLog>,
}

#[derive(Debug, Default)]
struct NamespaceLog {
    changes: Vec<ObjectChange>,
    bytes: usize,
}

impl ChangeLog {
    pub fn in_namespace(&self, namespace: &str) -> &[ObjectChange] {
        let log = self.namespaces.get(namespace);
        log.map_or(&[], |log| log.changes.as_slice())
    }

    pub fn all(&self) -> impl Iterator<Item = &ObjectChange> {
        self.namespaces.values().flat_map(|log| &log.changes)
    }

    pub fn record(&mut self, change: ObjectChange) {
        let namespace = change.object.namespace.clone();
        self.namespaces.entry(namespace).or_default().insert(change);
        // The namespace with the most changes loses one, so a busy one cannot displace the others.
        while self.namespaces.values().map(|log| log.bytes).sum::<usize>() > BYTES_MAX
            && let Some(log) = self.namespaces.values_mut().max_by_key(|log| log.bytes)
        {
            let mut changes = log.changes.iter();
            let oldest = changes.position(|change| !is_edit_of_config_map(change));
            log.remove(oldest.unwrap_or(0));
        }
    }

    pub fn expire(&mut self, now: Timestamp) {
        self.namespaces.retain(|_, log| {
            let changes = &mut log.changes;
            let old = changes.partition_point(|change| now.since_ms(change.at) > AGE_MAX_MS);
            log.bytes -= changes.drain(..old).map(|it| bytes(&it)).sum::<usize>();
            !changes.is_empty()
        });
    }
}

impl NamespaceLog {
    fn insert(&mut self, mut change: ObjectChange) {
        let (kind, name) = (&change.object.kind, &change.object.name);
        let own: Vec<_> = (self.changes.iter().enumerate())
            .filter(|(_, other)| other.object.name == *name && other.object.kind == *kind)
            .map(|(index, other)| (index, other.at))
            .collect();
        // The times come from two clocks, but the order of one object's changes is certain.
        if let Some((_, latest)) = own.last() {
            change.at = change.at.max(*latest);
        }
        if own.len() >= CHANGES_PER_OBJECT_MAX {
            self.remove(own[0].0);
        }
        self.bytes += bytes(&change);
        let index = self.changes.partition_point(|other| other.at <= change.at);
        self.changes.insert(index, change);
    }

    fn remove(&mut self, index: usize) {
        self.bytes -= bytes(&self.changes.remove(index));
    }
}

fn is_edit_of_config_map(change: &ObjectChange) -> bool {
    change.change_type == ChangeType::Edited && change.object.kind == Kind::ConfigMap.as_str()
}

/// Estimates the memory of a change, with 512 bytes for its names and for each path.
fn bytes(change: &ObjectChange) -> usize {
    let values = change.fields.iter().flat_map(|it| [&it.before, &it.after]);
    let texts = values.map(|value| match value {
        FieldValue::Absent => 0,
        FieldValue::Json(text) | FieldValue::Redacted(text) => text.capacity(),
    });
    512 * (1 + change.fields.len()) + texts.sum::<usize>()
}
