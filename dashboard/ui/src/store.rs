//! Holds the page's data and the order of the lists.
//!
//! Items are updated at once. A list is not re-sorted while the user interacts with it, so that no
//! row moves away from under the pointer.

use crate::dialog::Confirmation;
use crate::route::Route;
use crate::wire::Clock;
use crate::wire::{
    Delta, Entry, Freshness, Headline, Incident, Lease, Safety, Snapshot, Unattributed,
};
use leptos::prelude::*;
use std::collections::HashMap;

/// The state of the connection to the server.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub enum ConnectionState {
    #[default]
    Connecting,
    Live,
    /// The connection broke; the page reconnects by itself.
    Lost,
}

/// A list that keeps its order while the user interacts with it.
pub struct StableList<T: Send + Sync + 'static> {
    /// The items by id.
    pub items: RwSignal<HashMap<String, T>>,
    /// The ids that are shown, in order.
    pub order: RwSignal<Vec<String>>,
    /// True while the pointer is over the list or the keyboard moves in it.
    pub frozen: RwSignal<bool>,
}

// Written by hand, because a derived `Copy` would require `T: Copy`. Only the
// signal handles are copied.
impl<T: Send + Sync + 'static> Clone for StableList<T> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<T: Send + Sync + 'static> Copy for StableList<T> {}

impl<T: Clone + Send + Sync + 'static> StableList<T> {
    fn new() -> Self {
        Self {
            items: RwSignal::default(),
            order: RwSignal::default(),
            frozen: RwSignal::new(false),
        }
    }

    /// Returns one item and subscribes to its changes.
    pub fn get(&self, id: &str) -> Option<T> {
        self.items.with(|items| items.get(id).cloned())
    }

    /// Returns the number of items that arrived while the list was frozen and are not shown yet.
    pub fn unlisted_count(&self) -> usize {
        self.items.with(|items| {
            self.order
                .with(|order| items.keys().filter(|id| !order.contains(id)).count())
        })
    }

    fn upsert_and_remove(&self, changed: Vec<T>, gone: &[String], id: impl Fn(&T) -> String) {
        if changed.is_empty() && gone.is_empty() {
            return;
        }
        self.items.update(|items| {
            items.extend(changed.into_iter().map(|item| (id(&item), item)));
            for id in gone {
                items.remove(id);
            }
        });
        if !gone.is_empty() {
            self.order
                .update(|order| order.retain(|id| !gone.contains(id)));
        }
    }

    /// Shows all items, sorted by `key`.
    pub fn show_all_sorted<K: Ord>(&self, key: impl Fn(&T) -> K) {
        let mut ids: Vec<(K, String)> = self.items.with_untracked(|items| {
            items
                .iter()
                .map(|(id, item)| (key(item), id.clone()))
                .collect()
        });
        ids.sort();
        let order: Vec<String> = ids.into_iter().map(|(_, id)| id).collect();
        if self.order.with_untracked(|now| *now != order) {
            self.order.set(order);
        }
    }

    fn sort_unless_frozen<K: Ord>(&self, key: impl Fn(&T) -> K) {
        if !self.frozen.get_untracked() || self.order.with_untracked(Vec::is_empty) {
            self.show_all_sorted(key);
        }
    }
}

/// Sorts unfinished incidents first, then by time, newest first.
pub fn incident_sort_key(incident: &Incident) -> (bool, std::cmp::Reverse<i64>) {
    (
        incident.state.over,
        std::cmp::Reverse(incident.opened_at_ms),
    )
}

/// Sorts unfinished entries first, then by time, newest first.
pub fn entry_sort_key(entry: &Entry) -> (bool, std::cmp::Reverse<i64>) {
    (
        entry.state.over,
        std::cmp::Reverse(entry.history.first().map_or(0, |(at, _)| *at)),
    )
}

/// The page's data and the state of its controls.
#[derive(Copy, Clone)]
pub struct Store {
    /// The coordinator's clock and general state.
    pub clock: RwSignal<Clock>,
    pub headline: RwSignal<Headline>,
    /// The data for the status bar at the top of the page.
    pub safety: RwSignal<Safety>,
    pub freshness: RwSignal<Freshness>,
    /// Telemetry that belongs to no workload.
    pub unattributed: RwSignal<Vec<Unattributed>>,
    pub leases: RwSignal<Vec<Lease>>,
    pub incidents: StableList<Incident>,
    pub entries: StableList<Entry>,
    pub link: RwSignal<ConnectionState>,
    /// The current location within the page, taken from the URL fragment.
    pub route: RwSignal<Route>,
    /// The text in the search box, in lower case.
    pub filter: RwSignal<String>,
    /// The incident row that was selected with the keyboard.
    pub cursor: RwSignal<Option<String>>,
    /// The command that awaits confirmation in the dialog; `None` while the dialog is closed.
    pub ask: RwSignal<Option<Confirmation>>,
}

impl Store {
    pub fn new() -> Self {
        Self {
            clock: RwSignal::default(),
            headline: RwSignal::default(),
            safety: RwSignal::default(),
            freshness: RwSignal::default(),
            unattributed: RwSignal::default(),
            leases: RwSignal::default(),
            incidents: StableList::new(),
            entries: StableList::new(),
            link: RwSignal::default(),
            route: RwSignal::new(Route::from_location()),
            filter: RwSignal::default(),
            cursor: RwSignal::default(),
            ask: RwSignal::default(),
        }
    }

    /// Replaces all data with a snapshot.
    pub fn replace(&self, whole: Snapshot) {
        let kept: Vec<String> = whole.incidents.iter().map(|i| i.id.clone()).collect();
        let kept_entries: Vec<String> = whole.entries.iter().map(|e| e.id.clone()).collect();
        let gone = self
            .incidents
            .items
            .with_untracked(|i| i.keys().filter(|id| !kept.contains(id)).cloned().collect());
        let entries_gone = self.entries.items.with_untracked(|e| {
            e.keys()
                .filter(|id| !kept_entries.contains(id))
                .cloned()
                .collect()
        });
        self.apply(Delta {
            clock: Some(whole.clock),
            headline: Some(whole.headline),
            safety: Some(whole.safety),
            freshness: Some(whole.freshness),
            unattributed: Some(whole.unattributed),
            leases: Some(whole.leases),
            incidents: whole.incidents,
            incidents_gone: gone,
            entries: whole.entries,
            entries_gone,
        });
    }

    /// Applies an incremental update from the server.
    pub fn apply(&self, delta: Delta) {
        if let Some(clock) = delta.clock {
            self.clock.set(clock);
        }
        if let Some(headline) = delta.headline {
            self.headline.set(headline);
        }
        if let Some(safety) = delta.safety {
            self.safety.set(safety);
        }
        if let Some(freshness) = delta.freshness {
            self.freshness.set(freshness);
        }
        if let Some(unattributed) = delta.unattributed {
            self.unattributed.set(unattributed);
        }
        if let Some(leases) = delta.leases {
            self.leases.set(leases);
        }
        self.incidents
            .upsert_and_remove(delta.incidents, &delta.incidents_gone, |i| i.id.clone());
        self.entries
            .upsert_and_remove(delta.entries, &delta.entries_gone, |e| e.id.clone());
        self.incidents.sort_unless_frozen(incident_sort_key);
        self.entries.sort_unless_frozen(entry_sort_key);
    }

    /// Returns the ids of the incidents that match the search, in order.
    pub fn visible_incident_ids(&self) -> Vec<String> {
        let filter = self.filter.get();
        let order = self.incidents.order.get();
        if filter.is_empty() {
            return order;
        }
        self.incidents.items.with(|items| {
            let fits = |i: &Incident| {
                [&i.id, &i.service, &i.sentence, &i.state.words, &i.agent]
                    .iter()
                    .any(|text| text.to_lowercase().contains(&filter))
            };
            order
                .into_iter()
                .filter(|id| items.get(id).is_some_and(fits))
                .collect()
        })
    }

    /// Returns the incident to show in detail: the one that the URL refers to, or else the first in
    /// the list.
    pub fn selected_incident_id(&self) -> Option<String> {
        match self.route.get() {
            Route::Incident(id) => Some(id),
            Route::Entry(id) => self.entries.get(&id).map(|e| e.incident),
            Route::Section(_) => self.visible_incident_ids().into_iter().next(),
        }
    }

    /// Returns the entries that wait for an approval, oldest first.
    pub fn entries_awaiting_approval(&self) -> Vec<Entry> {
        let mut waiting: Vec<Entry> = self.entries.items.with(|items| {
            items
                .values()
                .filter(|e| e.can.iter().any(|can| can == "approve"))
                .cloned()
                .collect()
        });
        waiting.sort_by_key(|e| (e.history.first().map_or(0, |(at, _)| *at), e.id.clone()));
        waiting
    }

    /// Returns the incidents that picket cannot solve, most severe first,
    /// then longest waiting first.
    pub fn unsolved_incidents(&self) -> Vec<Incident> {
        let mut needing: Vec<Incident> = self.incidents.items.with(|items| {
            items
                .values()
                .filter(|i| i.needs_person_since_ms.is_some())
                .cloned()
                .collect()
        });
        needing.sort_by_key(|i| (i.severity, i.needs_person_since_ms, i.id.clone()));
        needing
    }
}

/// Returns the store from the page's context.
pub fn store() -> Store {
    expect_context::<Store>()
}
