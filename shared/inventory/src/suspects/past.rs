//! Rebuilds earlier states of the cluster by undoing recorded changes.

use crate::Kind;
use crate::gateway::gateways_of;
use crate::history::History;
use picket_core::change::{ChangeType, ObjectChange};
use picket_core::time::Timestamp;
use serde_json::{Value, json};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// A creation this soon after a deletion replaces the object.
const REPLACEMENT_MS: i64 = 10 * 60_000;

struct Step<'a> {
    kind: Kind,
    change: &'a ObjectChange,
    /// The object before the change. Most steps never need it.
    before: OnceCell<Value>,
}

/// The changes of some namespaces, of the Gateways of their routes, and of the cluster's scope. Steps
/// count from the oldest.
pub(super) struct Past<'a> {
    history: &'a History,
    steps: Vec<Step<'a>>,
    by_object: BTreeMap<(Kind, &'a str), BTreeMap<&'a str, Vec<usize>>>,
}

impl<'a> Past<'a> {
    pub fn new(history: &'a History, mut namespaces: BTreeSet<&str>) -> Self {
        namespaces.insert("");
        let mut timed = Vec::new();
        let routes = namespaces.iter();
        let routes = routes.flat_map(|own| history.objects().in_namespace(Kind::HttpRoute, own));
        let gateways = routes.flat_map(|route| gateways_of(&route.namespace, &route.fields));
        let of_gateways: BTreeSet<_> = gateways.map(|(namespace, _)| namespace).collect();
        let all = of_gateways.iter().map(String::as_str);
        for namespace in BTreeSet::from_iter(all.chain(namespaces.iter().copied())) {
            // Times come from two clocks, so the recorded order wins within a namespace.
            let mut latest = Timestamp(i64::MIN);
            let is_own = namespaces.contains(namespace);
            let changes = history.changes_in(namespace).iter();
            for change in changes.filter(|it| is_own || it.object.kind == Kind::Gateway.as_str()) {
                latest = latest.max(change.at);
                timed.extend(Kind::from_name(&change.object.kind).map(|k| (latest, k, change)));
            }
        }
        timed.sort_by_key(|(at, ..)| *at);
        let mut past = Self {
            history,
            steps: Vec::new(),
            by_object: BTreeMap::new(),
        };
        for (step, (_, kind, change)) in timed.into_iter().enumerate() {
            let object = &change.object;
            let of_kind = past.by_object.entry((kind, &object.namespace)).or_default();
            of_kind.entry(&object.name).or_default().push(step);
            past.steps.push(Step {
                kind,
                change,
                before: OnceCell::new(),
            });
        }
        past
    }

    pub fn len(&self) -> usize {
        self.steps.len()
    }

    pub fn kind(&self, step: usize) -> Kind {
        self.steps[step].kind
    }

    pub fn change(&self, step: usize) -> &'a ObjectChange {
        self.steps[step].change
    }

    pub fn before(&'a self, step: usize) -> Moment<'a> {
        Moment { past: self, step }
    }

    pub fn now(&'a self) -> Moment<'a> {
        self.before(self.len())
    }

    pub fn steps_of(&'a self, kind: Kind, namespace: &'a str, name: &str) -> &'a [usize] {
        let of_kind = self.by_object.get(&(kind, namespace));
        let steps = of_kind.and_then(|objects| objects.get(name));
        steps.map_or(&[], Vec::as_slice)
    }

    /// Returns the steps of the same object that came before this one, and those that came after.
    pub fn neighbours(&'a self, step: usize) -> (&'a [usize], &'a [usize]) {
        let object = &self.change(step).object;
        let steps = self.steps_of(self.kind(step), &object.namespace, &object.name);
        let own = steps.partition_point(|other| *other < step);
        (&steps[..own], &steps[own + 1..])
    }

    /// Returns the cluster before and after a step. A creation that replaces an object with a
    /// different one is compared with the deleted object.
    pub fn around(&'a self, step: usize) -> (Moment<'a>, Moment<'a>) {
        let (earlier, _) = self.neighbours(step);
        let change = self.change(step);
        let replaces_repair = Kind::WORKLOADS.contains(&self.kind(step))
            && matches!(earlier, [.., repair, _] if super::repeat::is_by_picket(self.change(*repair)));
        let replaced = earlier.last().copied().filter(|last| {
            let last = self.change(*last);
            last.change_type == ChangeType::Deleted
                && change.at.since_ms(last.at) <= REPLACEMENT_MS
                && (replaces_repair || super::repeat::earlier(self, step).next().is_none())
        });
        (self.before(replaced.unwrap_or(step)), self.before(step + 1))
    }

    fn undo(&'a self, step: usize) -> Value {
        let change = self.change(step);
        let (namespace, name) = (&change.object.namespace, &change.object.name);
        let mut object = match change.change_type {
            ChangeType::Created => return Value::Null,
            ChangeType::Deleted => json!({}),
            ChangeType::Edited => (self.before(step + 1))
                .get(self.kind(step), namespace, name)
                .clone(),
        };
        for field in change.fields.iter().rev() {
            field.path.set(&mut object, field.before.parsed());
        }
        object
    }
}

/// The cluster just before one step.
#[derive(Copy, Clone)]
pub(super) struct Moment<'a> {
    past: &'a Past<'a>,
    step: usize,
}

impl<'a> Moment<'a> {
    /// Returns the time of its step. The present has none.
    pub fn ends_at(self) -> Timestamp {
        self.past.change(self.step).at
    }

    /// Returns an object; `null` if it did not exist.
    pub fn get(self, kind: Kind, namespace: &'a str, name: &str) -> &'a Value {
        let past = self.past;
        let steps = past.steps_of(kind, namespace, name);
        match steps.iter().find(|step| **step >= self.step) {
            Some(&step) => past.steps[step].before.get_or_init(|| past.undo(step)),
            None => (past.history.objects().get(kind, namespace, name))
                .map_or(&Value::Null, |object| past.history.whole(object)),
        }
    }

    /// Returns the objects of a kind with their names.
    pub fn list(self, kind: Kind, namespace: &'a str) -> Vec<(&'a str, &'a Value)> {
        let current = self.past.history.objects().in_namespace(kind, namespace);
        let changed = self.past.by_object.get(&(kind, namespace));
        let names: BTreeSet<&str> = (current.map(|object| object.name.as_str()))
            .chain(changed.into_iter().flat_map(|all| all.keys().copied()))
            .collect();
        let objects = names.into_iter();
        let objects = objects.map(|name| (name, self.get(kind, namespace, name)));
        objects.filter(|(_, object)| !object.is_null()).collect()
    }

    /// Returns the Deployments and other controllers of long-running pods, with their templates.
    pub fn workloads(self, namespace: &'a str) -> Vec<(Kind, &'a str, &'a Value)> {
        let of_kind = |kind| {
            let all = self.list(kind, namespace).into_iter();
            all.map(move |(name, object)| (kind, name, &object["spec"]["template"]))
        };
        let kinds = [
            Kind::Deployment,
            Kind::StatefulSet,
            Kind::DaemonSet,
            Kind::Rollout,
        ];
        kinds.into_iter().flat_map(of_kind).collect()
    }

    /// Returns true if an object that is missing from this namespace does not exist.
    pub fn covers(self, kind: Kind, namespace: &str) -> bool {
        self.past.history.covers(kind, namespace)
    }
}
