//! Works out the steps that put a workload back to its last good state (docs/concepts/restores.md).

mod create;
mod offer;
mod patch;

pub(super) use offer::offer;

use super::past::Past;
use super::target::{kind_of, pods_of};
use super::way_back::is_managed;
use super::{config, users};
use crate::fields::array_at;
use crate::history::kept::Kept;
use crate::history::{Role, field_value, identity};
use crate::record::ConfigSources;
use crate::wiring::subject_of;
use crate::{Inventory, Kind, Object, Serving};
use picket_core::bounds::check_steps;
use picket_core::change::{FieldPath, NoRestore};
use picket_core::ids::ServiceId;
use picket_core::owner::ManagingTool;
use picket_core::steps::{Edit, ObjectStep, Operation};
use picket_core::time::Timestamp;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Each look compares this many harmed workloads with their good states, and as many others.
const COMPARED_MAX: usize = 200;
/// Kubernetes records the start of a container in whole seconds.
const ROUNDING_MS: i64 = 999;

/// The ways to put one object back. The first that applies counts.
const WAYS: [fn(&Difference<'_>) -> Found; 2] = [create::step, patch::step];

/// `None` if there is nothing to do in this way. An error tells a person why Picket must not.
type Found = Result<Option<ObjectStep>, String>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    pub steps: Vec<ObjectStep>,
    /// The other workloads that use one of the objects.
    pub also_changes: Vec<ServiceId>,
}

/// A workload whose state is compared.
#[derive(Copy, Clone)]
struct Scope<'a> {
    inventory: &'a Inventory,
    past: &'a Past<'a>,
    workload: &'a ServiceId,
    /// The steps of `past` that are suspected. `None` asks for the whole difference.
    writes: Option<&'a BTreeSet<usize>>,
}

/// An object whose good version has left the cluster.
struct Difference<'a> {
    scope: Scope<'a>,
    kind: Kind,
    good: &'a Kept,
    good_until: Timestamp,
    /// The fields of `good`.
    earlier: Value,
    /// `None` if it was deleted.
    object: Option<&'a Object>,
    /// The workload's pod template. For its other objects, that is the one after the restore.
    template: &'a Value,
}

impl Difference<'_> {
    fn name(&self) -> String {
        format!("{} {}", self.good.object.kind, self.good.object.name)
    }

    /// Returns the object's steps in the past, oldest first.
    fn past_steps(&self) -> &[usize] {
        let object = &self.good.object;
        let past = self.scope.past;
        past.steps_of(self.kind, &object.namespace, &object.name)
    }

    /// Returns the edit that gives a field of `current` its value in `earlier`.
    fn edit(&self, current: &Value, earlier: &Value, path: FieldPath) -> Result<Edit, String> {
        let lost = || format!("Picket does not have a hidden value of {}", self.name());
        Ok(Edit {
            from: field_value(path.get(current)),
            to: self.good.source(earlier, &path).ok_or_else(lost)?,
            path,
        })
    }

    fn step(&self) -> Found {
        let history = &self.scope.inventory.history;
        let newest = self.object.map_or(&self.earlier, |it| history.whole(it));
        if !is_managed(newest) || newest["metadata"].get("deletionTimestamp").is_some() {
            return Err(format!("{} is unmanaged or being deleted", self.name()));
        }
        if let Some(operator @ ManagingTool::Operator { .. }) = ManagingTool::detect(newest) {
            return Err(format!("{operator} decides about {}", self.name()));
        }
        let mut found = WAYS.iter().filter_map(|way| way(self).transpose());
        found.next().transpose()
    }
}

/// Returns the whole difference of each workload from its last good state; nothing if the cluster's
/// actuator makes no general changes.
#[must_use]
pub fn find_restores(
    inventory: &Inventory,
    workloads: &[(&ServiceId, Serving)],
) -> Vec<Result<Restore, NoRestore>> {
    let history = &inventory.history;
    if !history.can_restore() {
        return Vec::new();
    }
    let (mut pasts, mut compared) = (BTreeMap::new(), [0; 2]);
    let mut found = Vec::with_capacity(workloads.len());
    for &(workload, serving) in workloads {
        let versions = history.good_versions(&subject_of(workload));
        if versions.iter().all(|(_, good)| good.until.is_none()) {
            found.push(Err(no_difference(&versions)));
            continue;
        }
        let count = &mut compared[usize::from(serving == Serving::Harmed)];
        *count += 1;
        if *count > COMPARED_MAX {
            let why = format!("over {COMPARED_MAX} workloads have just changed; try again later");
            found.push(Err(NoRestore::Refused(why)));
            continue;
        }
        let namespace = workload.namespace.as_str();
        let new = || Past::new(history, [namespace].into());
        let scope = Scope {
            inventory,
            past: pasts.entry(namespace).or_insert_with(new),
            workload,
            writes: None,
        };
        found.push(scope.restore());
    }
    found
}

fn no_difference(versions: &[(Role, &Kept)]) -> NoRestore {
    if versions.iter().any(|(role, _)| *role == Role::Workload) {
        NoRestore::AlreadyThere
    } else {
        NoRestore::NoGoodState
    }
}

impl Scope<'_> {
    /// Leaves out the objects and fields that Picket must not restore.
    fn restore(self) -> Result<Restore, NoRestore> {
        let (history, id) = (&self.inventory.history, self.workload);
        let get = |kind, name: &str| history.objects().get(kind, &id.namespace, name);
        let workload = kind_of(id).and_then(|kind| get(kind, id.workload_name()));
        let workload = workload.ok_or(NoRestore::NoGoodState)?;
        let current = history.whole(workload);
        if workload.has_ended() || !is_managed(current) {
            let why = "it is unmanaged or being deleted";
            return Err(NoRestore::Refused(why.to_owned()));
        }
        let mut versions = history.good_versions(&subject_of(id));
        versions.sort_by_key(|(role, _)| *role);
        let started_at = pods_of(self.inventory, id).into_iter();
        let started_at = started_at.map(config::started_at).max();
        let is_read_anew = |good: &Kept| {
            good.until
                .is_some_and(|at| started_at >= Some(at.plus_ms(-ROUNDING_MS)))
        };
        let mut restored = current.clone();
        let (mut steps, mut refusal, mut restart) = (Vec::<ObjectStep>::new(), None, None);
        for &(role, good) in &versions {
            let (Some(good_until), Some(kind)) = (good.until, Kind::from_name(&good.object.kind))
            else {
                continue;
            };
            let object = get(kind, &good.object.name);
            let sibling = |wanted: Role| {
                let mut all = versions.iter();
                let found =
                    all.find(|(role, it)| *role == wanted && it.object.name == good.object.name);
                found.map(|(_, it)| *it)
            };
            // Pods that have started since need a content with which pods have started before.
            let is_chosen = match role {
                Role::Workload | Role::Service => true,
                Role::LoadedConfig => {
                    is_read_anew(good)
                        || (object.is_none() && sibling(Role::StoredConfig).is_none())
                }
                Role::StoredConfig if sibling(Role::LoadedConfig).is_some_and(is_read_anew) => {
                    false
                }
                Role::StoredConfig if is_read_anew(good) && object.is_some() => {
                    let name = &good.object.name;
                    let why = format!("Picket has not seen its pods start with ConfigMap {name}");
                    refusal.get_or_insert(why);
                    false
                }
                Role::StoredConfig => true,
            };
            if !is_chosen {
                continue;
            }
            // New pods need their ConfigMaps, whenever those were deleted.
            let is_needed = kind == Kind::ConfigMap
                && object.is_none()
                && restored["spec"]["template"] != current["spec"]["template"];
            let difference = Difference {
                scope: Scope {
                    writes: self.writes.filter(|_| !is_needed),
                    ..self
                },
                kind,
                good,
                good_until,
                earlier: good.parsed(),
                object,
                template: &restored["spec"]["template"],
            };
            match difference.step() {
                Ok(Some(step)) => {
                    if role == Role::Workload {
                        restored = applied(current, &step.edits);
                    } else if kind == Kind::ConfigMap && is_read_anew(good) {
                        restart = restart.or(Some(good_until));
                    }
                    steps.push(step);
                }
                Ok(None) => {}
                Err(why) => refusal = refusal.or(Some(why)),
            }
        }
        if steps.is_empty() {
            return Err(refusal.map_or_else(|| no_difference(&versions), NoRestore::Refused));
        }
        if let Some(good_until) = restart {
            add_restart(&mut steps, workload, good_until);
        }
        steps.sort_by(|first, next| first.order().cmp(&next.order()));
        self.check(&steps, [current, &restored])
            .and_then(|()| self.with_users(steps))
            .map_err(NoRestore::Refused)
    }

    /// Refuses steps beyond the bounds, and a pod template that needs what was left out.
    fn check(&self, steps: &[ObjectStep], workloads: [&Value; 2]) -> Result<(), String> {
        check_steps(self.workload, steps).map_err(String::from)?;
        let [before, after] = workloads.map(|workload| self.missing(workload, steps));
        match after.difference(&before).next() {
            Some(what) => Err(format!("its earlier pods need {what}, which is gone")),
            None => Ok(()),
        }
    }

    /// Returns the volumes and ConfigMaps that a workload names in vain after the steps.
    fn missing(&self, workload: &Value, steps: &[ObjectStep]) -> BTreeSet<String> {
        let (history, namespace) = (&self.inventory.history, &self.workload.namespace);
        let template = &workload["spec"]["template"];
        let volumes = array_at(template, "/spec/volumes").iter();
        let claims = array_at(workload, "/spec/volumeClaimTemplates").iter();
        let volumes: Vec<_> = volumes.chain(claims.map(|it| &it["metadata"])).collect();
        let mounts = super::target::containers(template)
            .flat_map(|container| array_at(container, "/volumeMounts"))
            .filter(|mount| volumes.iter().all(|it| it["name"] != mount["name"]))
            .map(|mount| format!("the volume {}", mount["name"]));
        let is_gone = |name: &String| {
            let is_it = |step: &ObjectStep| {
                step.object.kind == Kind::ConfigMap.as_str() && step.object.name == *name
            };
            let object = history.objects().get(Kind::ConfigMap, namespace, name);
            object.is_none()
                && history.covers(Kind::ConfigMap, namespace)
                && !steps.iter().any(is_it)
        };
        let config_maps = ConfigSources::read(&template["spec"]).config_maps;
        let config_maps = config_maps.into_iter().filter(is_gone);
        mounts
            .chain(config_maps.map(|name| format!("ConfigMap {name}")))
            .collect()
    }

    fn with_users(&self, steps: Vec<ObjectStep>) -> Result<Restore, String> {
        let mut also_changes = BTreeSet::new();
        for step in steps.iter().filter(|step| !step.is_of(self.workload)) {
            let values = step.edits.iter().map(|edit| (&edit.path, edit.to.shown()));
            for (id, user) in users::find(self.past.now(), self.workload, &step.object, values) {
                if !is_managed(user) {
                    let (kind, name) = (&step.object.kind, &step.object.name);
                    return Err(format!("an unmanaged workload uses {kind} {name} too"));
                }
                also_changes.insert(id);
            }
        }
        also_changes.remove(self.workload);
        Ok(Restore {
            steps,
            also_changes: also_changes.into_iter().collect(),
        })
    }
}

/// Returns the object after the edits, with hashes for its hidden values.
fn applied(object: &Value, edits: &[Edit]) -> Value {
    let mut object = object.clone();
    for edit in edits {
        edit.path.set(&mut object, edit.to.shown().parsed());
    }
    object
}

fn add_restart(steps: &mut Vec<ObjectStep>, workload: &Object, good_until: Timestamp) {
    let object = identity(workload);
    let template = FieldPath::of_keys(&["spec", "template"]);
    match steps.iter_mut().find(|step| step.object == object) {
        Some(step) if step.edits.iter().any(|edit| edit.path.overlaps(&template)) => {}
        Some(step) => step.operation = Operation::PatchAndRestart,
        None => steps.push(ObjectStep {
            object,
            operation: Operation::PatchAndRestart,
            edits: Vec::new(),
            good_until,
        }),
    }
}
