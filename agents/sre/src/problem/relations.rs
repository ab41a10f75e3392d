//! How objects lead to workloads, and which change broke such a relation.
//!
//! A broken relation is an outage of a workload if it worked before a recent change. Otherwise it
//! is a risk of the object, because many clusters have leftovers that nothing uses.

use super::service::IndirectSymptom;
use super::{Impact, Problem, ProblemReason};
use picket_core::change::{ChangeType, ObjectChange, PathStep};
use picket_core::cluster_problem::Advice;
use picket_core::time::Timestamp;
use picket_inventory::fields::timestamp_at;
use picket_inventory::record::Pod;
use picket_inventory::suspects::RouteMove;
use picket_inventory::{ClusterObjects, Inventory, Kind, Object, ProblemSubject, WorkloadObjects};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// A release changes related objects one after the other, within this time.
pub const RELEASE_GRACE_MS: i64 = 10_000;
/// An object that is new or was edited has this long until what it refers to must exist.
pub const RISK_GRACE_MS: i64 = 90_000;
/// After this time, the result of a change is taken as intended, unless a route leads nowhere.
const OUTAGE_MS_MAX: i64 = 3_600_000;

/// The pods behind a Service, by workload.
pub type Backends<'a> = BTreeMap<ProblemSubject, Vec<&'a Pod>>;

pub struct Relations<'a> {
    pub inventory: &'a Inventory,
    pub objects: &'a ClusterObjects,
    pub workloads: BTreeMap<ProblemSubject, WorkloadObjects<'a>>,
    /// By the namespace and name of each Service that has pods, ready or not.
    pub backends: BTreeMap<(&'a str, &'a str), Backends<'a>>,
    pub deleted_namespaces: BTreeSet<String>,
    /// Only the recent ones.
    pub route_moves: Vec<RouteMove>,
    pub now: Timestamp,
}

/// What is wrong with an object.
pub struct Fault {
    object: ProblemSubject,
    reason: ProblemReason,
    pub summary: String,
    pub next_step: Advice,
}

/// The time of a change, and the workload for which the relation held until then.
pub type Break = (Timestamp, ProblemSubject);

impl Fault {
    pub fn new(
        object: ProblemSubject,
        reason: ProblemReason,
        summary: String,
        advice: &str,
    ) -> Self {
        Self {
            next_step: Advice::new(
                advice,
                format!("kubectl get {} -o yaml", object.kubectl_arguments()),
            ),
            object,
            reason,
            summary,
        }
    }

    /// Returns the symptom that is evidence if `subject` has a problem, and else becomes one.
    pub fn of(self, subject: ProblemSubject, impact: Impact, since: Timestamp) -> IndirectSymptom {
        IndirectSymptom {
            of: Vec::new(),
            evidence: self.summary.clone(),
            alone: Some(Problem::new(
                subject,
                self.reason,
                impact,
                self.summary,
                self.next_step,
                since,
            )),
        }
    }
}

impl<'a> Relations<'a> {
    pub fn new(inventory: &'a Inventory, now: Timestamp) -> Self {
        let mut backends: BTreeMap<_, Backends<'_>> = BTreeMap::new();
        for ((namespace, _), slice) in &inventory.slices {
            let pods = slice.pods.iter();
            let pods =
                pods.filter_map(|name| inventory.pods.get(&(namespace.clone(), name.clone())));
            for pod in pods.filter(|pod| !pod.is_finished() && pod.deletion_deadline.is_none()) {
                let behind = backends
                    .entry((namespace.as_str(), slice.service.as_str()))
                    .or_default();
                let workload = inventory.workload_of(namespace, pod);
                behind.entry(workload).or_default().push(pod);
            }
        }
        Self {
            inventory,
            objects: inventory.history.objects(),
            workloads: inventory.objects_by_workload(),
            backends,
            deleted_namespaces: inventory.history.deleted_namespaces(now),
            route_moves: inventory.route_moves(now.plus_ms(-OUTAGE_MS_MAX)),
            now,
        }
    }

    /// Returns the Services that have pods, with those pods.
    pub fn services(&self) -> impl Iterator<Item = (&'a Object, &Backends<'a>)> {
        self.backends
            .iter()
            .filter_map(|((namespace, name), behind)| {
                Some((self.objects.get(Kind::Service, namespace, name)?, behind))
            })
    }

    /// Returns the pods behind each Service of a namespace, with the Service's name.
    pub fn backends_in<'s>(
        &'s self,
        namespace: &'s str,
    ) -> impl Iterator<Item = (&'s str, &'s Backends<'s>)> {
        let all: &'s BTreeMap<(&'s str, &'s str), Backends<'s>> = &self.backends;
        all.range((namespace, "")..)
            .take_while(move |(key, _)| key.0 == namespace)
            .map(|(key, behind)| (key.1, behind))
    }

    /// Returns the workloads of a namespace that should keep pods running, with their pods' labels.
    pub fn running_in<'s>(
        &'s self,
        namespace: &'s str,
    ) -> impl Iterator<Item = (&'s ProblemSubject, &'s BTreeMap<String, String>)> {
        let first = ProblemSubject::new("", &(namespace.to_owned(), String::new()));
        (self.workloads.range(first..))
            .take_while(move |(workload, _)| workload.namespace == namespace)
            .filter_map(|(workload, group)| {
                let controller = group.controller.filter(|own| own.desired > 0)?;
                Some((workload, &controller.template_labels))
            })
    }

    /// Returns the workloads whose template a Service selects.
    pub fn selected_by<'s>(
        &'s self,
        namespace: &'s str,
        service: &'s Value,
    ) -> impl Iterator<Item = &'s ProblemSubject> {
        let selected = self.running_in(namespace).filter(|(_, labels)| {
            service_selects(service, |name| labels.get(name).map(String::as_str))
        });
        selected.map(|(workload, _)| workload)
    }

    pub fn object(&self, subject: &ProblemSubject) -> Option<&'a Object> {
        let kind = Kind::from_name(&subject.kind)?;
        self.objects.get(kind, &subject.namespace, &subject.name)
    }

    /// Returns the recorded changes of an object, newest first.
    pub fn changes_of(&self, subject: &ProblemSubject) -> Vec<&'a ObjectChange> {
        let all = self.inventory.history.changes_in(&subject.namespace).iter();
        all.rev()
            .filter(|change| {
                change.object.name == subject.name && change.object.kind == subject.kind
            })
            .collect()
    }

    pub fn is_recent(&self, at: Timestamp) -> bool {
        self.now.since_ms(at) < OUTAGE_MS_MAX
    }

    /// Like [`Self::last_held`], for a recent change.
    pub fn find_break(
        &self,
        subject: &ProblemSubject,
        served: impl Fn(&Value) -> Option<ProblemSubject>,
    ) -> Option<Break> {
        let found = self.last_held(subject, served);
        found.filter(|(at, _)| self.is_recent(*at))
    }

    /// Takes an object's changes back one by one until `served` has an answer, and returns it with
    /// the time of the change that ended it. An object that did not exist is empty.
    pub fn last_held<T>(
        &self,
        subject: &ProblemSubject,
        served: impl Fn(&Value) -> Option<T>,
    ) -> Option<(Timestamp, T)> {
        let changes = self.changes_of(subject);
        changes.first()?;
        let mut state = self.object(subject).map_or_else(
            || json!({}),
            |now| self.inventory.history.whole(now).clone(),
        );
        // If the relation still holds on this side, another object has broken it.
        let mut held = served(&state).is_some();
        for change in changes {
            for field in &change.fields {
                field.path.set(&mut state, field.before.parsed());
            }
            if change.change_type == ChangeType::Created {
                state = json!({});
            }
            match served(&state) {
                Some(workload) if !held => return Some((change.at, workload)),
                workload => held = workload.is_some(),
            }
        }
        None
    }

    /// Reports a fault as a problem of the workload that a change has cut off.
    pub fn outage(
        &self,
        fault: Fault,
        (at, workload): Break,
        impact: Impact,
    ) -> Option<IndirectSymptom> {
        (self.now.since_ms(at) >= RELEASE_GRACE_MS).then(|| fault.of(workload, impact, at))
    }

    /// Reports a fault as a risk of its own object.
    pub fn risk(&self, fault: Fault) -> Option<IndirectSymptom> {
        let (object, since) = (fault.object.clone(), self.settled_at(&fault.object)?);
        Some(fault.of(object, Impact::AtRisk, since))
    }

    /// Returns when an object got its present content; `None` if that was only just now.
    pub fn settled_at(&self, subject: &ProblemSubject) -> Option<Timestamp> {
        let metadata = PathStep::Key("metadata".to_owned());
        let mut changes = self.changes_of(subject).into_iter();
        let edit = changes.find(|change| {
            let mut fields = change.fields.iter();
            change.change_type != ChangeType::Created
                && fields.any(|field| field.path.0.first() != Some(&metadata))
        });
        let object = self.object(subject);
        let created =
            object.and_then(|one| timestamp_at(&one.fields, "/metadata/creationTimestamp"));
        let since = created.max(edit.map(|edit| edit.at)).unwrap_or_default();
        (self.now.since_ms(since) >= RISK_GRACE_MS).then_some(since)
    }
}

/// Returns true if a Service selects the pods that have these labels.
pub fn service_selects<'l>(service: &Value, label: impl Fn(&str) -> Option<&'l str>) -> bool {
    let selector = service["spec"]["selector"].as_object();
    service["spec"]["type"] != "ExternalName"
        && selector.is_some_and(|wanted| {
            !wanted.is_empty()
                && wanted
                    .iter()
                    .all(|(name, value)| label(name) == value.as_str())
        })
}
