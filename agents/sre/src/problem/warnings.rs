//! Warning events, grouped by the object that they are about.

use picket_core::time::Timestamp;
use picket_inventory::record::Event;
use picket_inventory::{Inventory, NamespacedName};
use std::collections::HashMap;

/// Events older than this are ignored. The API server keeps events for the same time by default.
const EVENT_AGE_MAX_MS: i64 = 60 * 60 * 1000;

/// The recent events of one cluster.
pub struct WarningEvents<'a>(HashMap<(&'a str, &'a str, &'a str), Vec<&'a Event>>);

impl<'a> WarningEvents<'a> {
    pub fn from_inventory(inventory: &'a Inventory, now: Timestamp) -> Self {
        let mut found: HashMap<_, Vec<_>> = HashMap::new();
        for ((namespace, _), event) in inventory
            .events
            .iter()
            .filter(|(_, event)| now.since_ms(event.at) < EVENT_AGE_MAX_MS)
        {
            found
                .entry((namespace.as_str(), event.kind.as_str(), event.name.as_str()))
                .or_default()
                .push(event);
        }
        Self(found)
    }

    /// Returns the events about an object with one of these reasons, newest first. Without reasons,
    /// any event matches.
    pub fn about(
        &self,
        kind: &str,
        (namespace, name): &NamespacedName,
        reasons: &[&str],
    ) -> Vec<&'a Event> {
        let events = self.0.get(&(namespace.as_str(), kind, name.as_str()));
        let mut events = events.cloned().unwrap_or_default();
        events.retain(|event| reasons.is_empty() || reasons.contains(&event.reason.as_str()));
        events.sort_by_key(|event| std::cmp::Reverse(event.at));
        events
    }

    /// Returns the first event of [`Self::about`].
    pub fn newest_about(
        &self,
        kind: &str,
        key: &NamespacedName,
        reasons: &[&str],
    ) -> Option<&'a Event> {
        self.about(kind, key, reasons).first().copied()
    }
}
