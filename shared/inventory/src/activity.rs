//! What recently happened in a namespace: log patterns, events and changes. The observer keeps and
//! publishes a bounded number of them, so that the read-only tools need no access to a cluster.

use crate::suspects::Restore;
use crate::{Inventory, Kind, Serving};
use picket_core::change::{NoRestore, ObjectChange};
use picket_core::ids::{ClusterName, ServiceId};
use picket_core::shorten::shorten_middle;
use picket_core::signal::sanitize_subject_token;
use picket_core::time::Timestamp;
use picket_core::topic::Topic;
use picket_core::topics;
use picket_knowledge::redact::RedactedProse;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

const NOTES_PER_SUBJECT_MAX: usize = 20;
const NOTES_PER_LIST_MAX: usize = 200;
/// About 2 MB on the bus for a cluster.
const NOTES_MAX: usize = 5_000;
const SUBJECT_CHARS_MAX: usize = 300;
const TEXT_BYTES_MAX: usize = 300;
/// After such a pause a pattern begins a new note, so that its counts belong to one outbreak.
const PAUSE_MS: i64 = 30 * 60_000;
/// A note replaces only one that is this much older. That limits the work for a flood of logs.
const REPLACE_AFTER_MS: i64 = 60_000;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ActivityKind {
    Logs,
    Events,
    Changes,
}

/// One change, or the occurrences of one pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The service's name for logs, and otherwise `Kind/name`.
    pub subject: String,
    /// The first occurrence, redacted.
    pub text: String,
    /// Equal for texts that differ only in words with digits.
    pattern: u32,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub count: u64,
}

/// The value of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub cluster: ClusterName,
    /// Empty for objects without a namespace.
    pub namespace: String,
    pub kind: ActivityKind,
    pub notes: Vec<Note>,
}

impl Activity {
    pub const TOPICS: Topic<Self> = topics::ACTIVITY.bind();

    #[must_use]
    pub fn cluster_prefix(cluster: &ClusterName) -> String {
        topics::ACTIVITY.of(cluster).name
    }

    #[must_use]
    pub fn topic_of(cluster: &ClusterName, namespace: &str, kind: ActivityKind) -> String {
        let (prefix, namespace) = (
            Self::cluster_prefix(cluster),
            sanitize_subject_token(namespace),
        );
        format!("{prefix}{namespace}.{}", format!("{kind:?}").to_lowercase())
    }

    #[must_use]
    pub fn topic(&self) -> String {
        Self::topic_of(&self.cluster, &self.namespace, self.kind)
    }
}

/// A note that is not redacted yet, with its list.
#[derive(Clone, Debug)]
pub struct Occurrence {
    list: (String, ActivityKind),
    note: Note,
}

impl Occurrence {
    #[must_use]
    pub fn new(
        kind: ActivityKind,
        namespace: &str,
        subject: &str,
        text: &str,
        at: Timestamp,
    ) -> Self {
        let mut hasher = DefaultHasher::new();
        text.split(|c: char| !c.is_alphanumeric() && c != '-')
            .filter(|word| kind == ActivityKind::Changes || !word.contains(char::is_numeric))
            .for_each(|word| word.hash(&mut hasher));
        let note = Note {
            subject: format!("{subject:.SUBJECT_CHARS_MAX$}"),
            text: text.to_owned(),
            pattern: hasher.finish() as u32,
            first_at: at,
            last_at: at,
            count: 1,
        };
        let list = (namespace.to_owned(), kind);
        Self { list, note }
    }
}

/// Gives the observer the events and changes that the cluster's API has shown.
pub trait ActivitySource: Send + Sync {
    /// MUST NOT wait for the cluster.
    fn activity_since(&self, since: Timestamp) -> Vec<Occurrence>;
    /// Returns the oldest first. MUST NOT wait for the cluster.
    fn changes_since(&self, namespace: &str, since: Timestamp) -> Vec<ObjectChange>;
    /// Returns the names of the ConfigMaps that a workload's pod template reads.
    fn config_maps_of(&self, workload: &ServiceId) -> BTreeSet<String>;
    /// Calls [`Inventory::note_serving`], and returns [`crate::suspects::find_restores`].
    fn follow_good_states(
        &self,
        _workloads: &[(&ServiceId, Serving)],
        _now: Timestamp,
    ) -> Vec<Result<Restore, NoRestore>> {
        Vec::new()
    }
}

impl Inventory {
    #[must_use]
    pub fn config_maps_of(&self, workload: &ServiceId) -> BTreeSet<String> {
        let key = (
            workload.namespace.clone(),
            workload.workload_name().to_owned(),
        );
        let wanted = workload.kind().unwrap_or(Kind::Deployment.as_str());
        let mut kinds = self.controllers().into_iter();
        let own = kinds.find(|(kind, _)| kind.as_str() == wanted);
        own.and_then(|(_, controllers)| controllers.get(&key))
            .map(|controller| controller.config.config_maps.clone())
            .unwrap_or_default()
    }

    #[must_use]
    pub fn activity_since(&self, since: Timestamp) -> Vec<Occurrence> {
        let mut found = Vec::new();
        for ((namespace, _), event) in self.events.iter().filter(|(_, one)| one.at >= since) {
            let subject = format!("{}/{}", event.kind, event.name);
            let text = format!("{}: {}", event.reason, event.message);
            let mut one =
                Occurrence::new(ActivityKind::Events, namespace, &subject, &text, event.at);
            (one.note.first_at, one.note.count) = (event.first_at, event.times.into());
            found.push(one);
        }
        for change in self.history.all_changes().filter(|one| one.at >= since) {
            let (object, text) = (&change.object, change.to_string());
            let subject = format!("{}/{}", object.kind, object.name);
            let kind = ActivityKind::Changes;
            found.push(Occurrence::new(
                kind,
                &object.namespace,
                &subject,
                &text,
                change.at,
            ));
        }
        found
    }
}

/// The notes of one cluster.
#[derive(Debug, Default)]
pub struct ActivityLog {
    lists: BTreeMap<(String, ActivityKind), Vec<Note>>,
    total: usize,
    changed: BTreeSet<(String, ActivityKind)>,
}

impl ActivityLog {
    /// Counts something that is seen only once, such as a log record.
    pub fn count(&mut self, one: Occurrence) {
        self.record(one, u64::saturating_add);
    }

    /// Adds something that is reported again and again with its total, such as an event.
    pub fn merge(&mut self, one: Occurrence) {
        self.record(one, u64::max);
    }

    /// Adds what an earlier observer has published.
    pub fn restore(&mut self, activity: Activity) {
        for note in activity.notes {
            let list = (activity.namespace.clone(), activity.kind);
            self.merge(Occurrence { list, note });
        }
    }

    /// Makes all lists count as changed.
    pub fn forget_published(&mut self) {
        self.changed.extend(self.lists.keys().cloned());
    }

    /// Returns the lists that have changed since the last call.
    pub fn take_changed(&mut self, cluster: &ClusterName) -> Vec<Activity> {
        let changed = std::mem::take(&mut self.changed).into_iter();
        let to_activity = |list: (String, ActivityKind)| Activity {
            cluster: cluster.clone(),
            notes: self.lists.get(&list).cloned().unwrap_or_default(),
            namespace: list.0,
            kind: list.1,
        };
        changed.map(to_activity).collect()
    }

    fn record(&mut self, Occurrence { list, mut note }: Occurrence, combine: fn(u64, u64) -> u64) {
        let pause_ms = if list.1 == ActivityKind::Changes {
            0
        } else {
            PAUSE_MS
        };
        let continues = |known: &&mut Note| {
            known.pattern == note.pattern
                && known.subject == note.subject
                && note.first_at.since_ms(known.last_at) <= pause_ms
                && known.first_at.since_ms(note.last_at) <= pause_ms
        };
        if let Some(known) = self
            .lists
            .get_mut(&list)
            .into_iter()
            .flatten()
            .find(continues)
        {
            let before = (known.first_at, known.last_at, known.count);
            known.first_at = known.first_at.min(note.first_at);
            known.last_at = known.last_at.max(note.last_at);
            known.count = combine(known.count, note.count);
            if before != (known.first_at, known.last_at, known.count) {
                self.changed.insert(list);
            }
        } else if self.make_room(&list, &note) {
            note.text = shorten_middle(&RedactedProse::new(&note.text), TEXT_BYTES_MAX);
            self.lists.entry(list.clone()).or_default().push(note);
            self.total += 1;
            self.changed.insert(list);
        }
    }

    /// Removes the oldest note of whatever is full: the subject, its list, or else the longest
    /// list. Returns false if that note is too recent.
    fn make_room(&mut self, list: &(String, ActivityKind), new: &Note) -> bool {
        let own = self.lists.get(list).map_or(&[][..], Vec::as_slice);
        let of_subject = own.iter().filter(|note| note.subject == new.subject);
        let is_subject_full = of_subject.count() >= NOTES_PER_SUBJECT_MAX;
        let full = if is_subject_full || own.len() >= NOTES_PER_LIST_MAX {
            self.lists.get_key_value(list)
        } else if self.total >= NOTES_MAX {
            self.lists.iter().max_by_key(|(_, notes)| notes.len())
        } else {
            return true;
        };
        let oldest = full.and_then(|(key, notes)| {
            let all = notes.iter().enumerate();
            let rivals = all.filter(|(_, note)| !is_subject_full || note.subject == new.subject);
            let (index, note) = rivals.min_by_key(|(_, note)| note.last_at)?;
            // A list is never emptied, so the number of topics is bounded too.
            (notes.len() > 1 && new.last_at.since_ms(note.last_at) >= REPLACE_AFTER_MS)
                .then(|| (key.clone(), index))
        });
        let Some((key, index)) = oldest else {
            return false;
        };
        self.lists.entry(key.clone()).or_default().remove(index);
        self.total -= 1;
        self.changed.insert(key);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(namespace: &str, subject: &str, text: &str, minute: i64) -> Occurrence {
        let at = Timestamp(minute * 60_000);
        Occurrence::new(ActivityKind::Logs, namespace, subject, text, at)
    }

    #[test]
    fn counts_each_outbreak_of_a_pattern_without_its_secrets() {
        let mut all = ActivityLog::default();
        for minute in [1, 2, 3, 90] {
            let text = format!("order {minute} failed, password=hunter2{minute}");
            all.count(log("shop", "cart", &text, minute));
        }
        let published = all.take_changed(&"east".into()).remove(0);
        assert_eq!(published.topic(), "activity.east.shop.logs");
        let counts: Vec<_> = published.notes.iter().map(|note| note.count).collect();
        assert_eq!(counts, [3, 1]);
        assert!(!format!("{published:?}").contains("hunter"));
        all.restore(published);
        assert_eq!(all.take_changed(&"east".into()), []);
    }

    #[test]
    fn events_and_changes_that_are_read_again_count_once() {
        let mut inventory = Inventory::default();
        inventory.history.set_time(Timestamp(1));
        inventory.finish_list(crate::Kind::Service, None, &BTreeSet::new());
        let object = serde_json::json!({
            "metadata": { "namespace": "shop", "name": "cart" }, "type": "Warning",
            "reason": "BackOff", "message": "restarting", "count": 7,
        });
        inventory.put(crate::Kind::Service, &object);
        inventory.put(crate::Kind::Event, &object);
        let mut all = ActivityLog::default();
        for _ in 0..2 {
            inventory
                .activity_since(Timestamp(0))
                .into_iter()
                .for_each(|one| all.merge(one));
        }
        let notes = Vec::from_iter(all.lists.values().flatten().map(|n| (&*n.text, n.count)));
        assert_eq!(
            notes,
            [
                ("BackOff: restarting", 7),
                ("someone created Service cart", 1)
            ]
        );
    }

    #[test]
    fn flood_stays_bounded_and_spares_others() {
        let mut all = ActivityLog::default();
        all.count(log("shop", "quiet", "disk full", 0));
        for n in 0..100 {
            all.count(log("shop", "loud", &"x".repeat(n + 1), n as i64));
        }
        assert_eq!(all.total, 1 + NOTES_PER_SUBJECT_MAX);
        for n in 0..NOTES_MAX + 50 {
            all.count(log(&format!("n{}", n % 30), &n.to_string(), "x", 200));
        }
        assert_eq!(all.lists.values().map(Vec::len).sum::<usize>(), NOTES_MAX);
        assert_eq!(
            all.lists[&("shop".into(), ActivityKind::Logs)][0].subject,
            "quiet"
        );
    }
}
