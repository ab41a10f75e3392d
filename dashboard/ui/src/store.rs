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
pub enum Link {
    #[default]
    Connecting,
    Live,
    /// The connection broke; the page reconnects by itself.
    Lost,
}

/// A list that keeps its order while the user interacts with it.
pub struct List<T: Send + Sync + 'static> {
    /// The items by id.
    pub items: RwSignal<HashMap<String, T>>,
    /// The ids that are shown, in order.
    pub order: RwSignal<Vec<String>>,
    /// True while the pointer is over the list or the keyboard moves in it.
    pub frozen: RwSignal<bool>,
}

// Written by hand, because a derived `Copy` would require `T: Copy`. Only the
// signal handles are copied.
impl<T: Send + Sync + 'static> Clone for List<T> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<T: Send + Sync + 'static> Copy for List<T> {}

impl<T: Clone + Send + Sync + 'static> List<T> {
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

    /// Returns the number of items that are not shown yet.
    pub fn unlisted_count(&self) -> usize {
        self.items.with(|items| {
            self.order
                .with(|order| items.keys().filter(|id| !order.contains(id)).count())
        })
    }

    fn change(&self, changed: Vec<T>, gone: &[String], id: impl Fn(&T) -> String) {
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
    pub fn arrange<K: Ord>(&self, key: impl Fn(&T) -> K) {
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

    fn arrange_if_free<K: Ord>(&self, key: impl Fn(&T) -> K) {
        if !self.frozen.get_untracked() || self.order.with_untracked(Vec::is_empty) {
            self.arrange(key);
        }
    }
}

/// Sorts unfinished incidents first, then by time, newest first.
pub fn incident_rank(incident: &Incident) -> (bool, std::cmp::Reverse<i64>) {
    (
        incident.state.over,
        std::cmp::Reverse(incident.opened_at_ms),
    )
}

/// Sorts unfinished entries first, then by time, newest first.
pub fn entry_rank(entry: &Entry) -> (bool, std::cmp::Reverse<i64>) {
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
    /// The data of the strip at the top of the page.
    pub safety: RwSignal<Safety>,
    pub freshness: RwSignal<Freshness>,
    /// Telemetry that belongs to no workload.
    pub unattributed: RwSignal<Vec<Unattributed>>,
    pub leases: RwSignal<Vec<Lease>>,
    pub incidents: List<Incident>,
    pub entries: List<Entry>,
    pub link: RwSignal<Link>,
    /// The address that is open.
    pub route: RwSignal<Route>,
    /// The text in the search box, in lower case.
    pub filter: RwSignal<String>,
    /// The incident row that was selected with the keyboard.
    pub cursor: RwSignal<Option<String>>,
    /// The question that the dialog shows.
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
            incidents: List::new(),
            entries: List::new(),
            link: RwSignal::default(),
            route: RwSignal::new(Route::read()),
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

    /// Applies a change.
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
            .change(delta.incidents, &delta.incidents_gone, |i| i.id.clone());
        self.entries
            .change(delta.entries, &delta.entries_gone, |e| e.id.clone());
        self.incidents.arrange_if_free(incident_rank);
        self.entries.arrange_if_free(entry_rank);
    }

    /// Returns the ids of the incidents that match the search, in order.
    pub fn shown_incidents(&self) -> Vec<String> {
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

    /// Returns the incident to show in detail: the one in the address, or
    /// else the first in the list.
    pub fn selected(&self) -> Option<String> {
        match self.route.get() {
            Route::Incident(id) => Some(id),
            Route::Entry(id) => self.entries.get(&id).map(|e| e.incident),
            Route::Section(_) => self.shown_incidents().into_iter().next(),
        }
    }

    /// Returns the entries that wait for an approval, oldest first.
    pub fn waiting(&self) -> Vec<Entry> {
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
