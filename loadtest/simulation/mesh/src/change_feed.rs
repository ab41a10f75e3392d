//! Sends an observer every change of a simulated cluster. Watches do this in a real cluster; here
//! it happens at fixed moments of virtual time.

use picket_inventory::{InventoryUpdate, Kind, KindAccess, key_of};
use picket_kubernetes::ChangeSink;
use picket_loadtest::store::{ChangeType, ObjectStore};

/// Sends the changes of one cluster to one observer.
pub struct ChangeFeed {
    changes: ChangeSink,
    /// The store revision up to which changes were sent. `None` before the first list.
    seen: Option<u64>,
}

impl ChangeFeed {
    #[must_use]
    pub const fn new(changes: ChangeSink) -> Self {
        Self {
            changes,
            seen: None,
        }
    }

    /// Sends all changes since the last call.
    pub fn send_new_changes(&mut self, store: &ObjectStore) {
        match self.seen.map(|seen| store.events_after(seen)) {
            Some(Ok(events)) => {
                for event in events {
                    // Observers do not watch Secrets.
                    let Some(kind) =
                        Kind::from_name(&event.key.kind).filter(|kind| *kind != Kind::Secret)
                    else {
                        continue;
                    };
                    self.changes.apply_update(match event.change {
                        ChangeType::Added | ChangeType::Modified => InventoryUpdate::Put {
                            kind,
                            objects: vec![(*event.object).clone()],
                        },
                        ChangeType::Deleted => InventoryUpdate::Removed {
                            kind,
                            key: (event.key.namespace, event.key.name),
                        },
                    });
                }
            }
            None | Some(Err(_)) => self.send_full_lists(store),
        }
        self.seen = Some(store.revision());
    }

    fn send_full_lists(&self, store: &ObjectStore) {
        for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Secret) {
            let objects: Vec<_> = store
                .list(&kind.api_version(), kind.as_str(), None)
                .iter()
                .map(|object| (**object).clone())
                .collect();
            send_list(&self.changes, kind, objects);
        }
    }
}

/// Sends all objects of a kind, as a watch does when it starts.
pub fn send_list(changes: &ChangeSink, kind: Kind, objects: Vec<serde_json::Value>) {
    let listed = objects.iter().filter_map(key_of).collect();
    changes.apply_update(InventoryUpdate::Put { kind, objects });
    changes.apply_update(InventoryUpdate::EndOfList {
        kind,
        namespace: None,
        listed,
    });
    changes.apply_update(InventoryUpdate::Access {
        kind,
        namespace: None,
        access: KindAccess::Watched,
    });
}
