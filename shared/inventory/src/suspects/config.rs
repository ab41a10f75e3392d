//! ConfigMaps that a workload's pods read.

use super::target::{containers, in_namespace};
use super::{Case, Fit, OPAQUE_LOOKBACK_MS, Support, keys};
use crate::Kind;
use crate::fields::{array_at, str_at};
use crate::record::Pod;
use picket_core::change::ChangeType;
use picket_core::time::Timestamp;
use serde_json::Value;

/// One way in which a pod reads the object.
struct Reading<'a> {
    /// `None` for all keys.
    key: Option<&'a str>,
    /// Whether the kubelet brings new content into a running container.
    is_live: bool,
}

fn readings<'a>(template: &'a Value, name: &str) -> Vec<Reading<'a>> {
    let is_it = |reference: &&Value| reference["name"] == name;
    let mut found = Vec::new();
    let mut add = |key, is_live| found.push(Reading { key, is_live });
    for container in containers(template) {
        for all in array_at(container, "/envFrom") {
            if is_it(&&all["configMapRef"]) {
                add(None, false);
            }
        }
        for variable in array_at(container, "/env") {
            let reference = &variable["valueFrom"]["configMapKeyRef"];
            if is_it(&reference) {
                add(str_at(reference, "/key"), false);
            }
        }
        for mount in array_at(container, "/volumeMounts") {
            let volumes = array_at(template, "/spec/volumes").iter();
            let references = (volumes.filter(|volume| volume["name"] == mount["name"]))
                .flat_map(|volume| {
                    array_at(volume, "/projected/sources")
                        .iter()
                        .chain([volume])
                })
                .map(|one| &one["configMap"]);
            let file = str_at(mount, "/subPath");
            for items in references.filter(is_it).map(|one| array_at(one, "/items")) {
                if items.is_empty() {
                    add(file, file.is_none());
                }
                for item in items {
                    if file.is_none_or(|file| item["path"] == file) {
                        add(str_at(item, "/key"), file.is_none());
                    }
                }
            }
        }
    }
    found
}

fn content<'a>(object: &'a Value, key: &str) -> Option<&'a Value> {
    object["data"].get(key).or(object["binaryData"].get(key))
}

/// Returns when a pod's containers last started, or tried to.
pub(super) fn started_at(pod: &Pod) -> Timestamp {
    let containers = pod.containers.iter();
    let starts = containers.filter_map(|one| one.changed_at().or(one.latest_end()?.at));
    starts.max().unwrap_or(pod.created)
}

pub(super) fn read(case: &Case<'_>) -> Option<Fit> {
    if case.kind != Kind::ConfigMap || !case.is_in_namespace() {
        return None;
    }
    let (target, change) = (case.target, case.change);
    let (name, template) = (&change.object.name, target.template(case.after));
    let (old, new) = case.versions();
    if old.is_null() || !target.misbehaves {
        return None;
    }
    let since = case.scene.failing.since;
    if new.is_null() && target.says(&format!("configmap {name:?} not found")) {
        let why = format!("pods of {} cannot start without it", target.name());
        return Some(Fit::new(Support::Certain, why).effective(since));
    }
    let mut readings = readings(template, name);
    let is_read = |key: &str| (readings.iter()).any(|one| one.key.is_none_or(|own| own == key));
    let all_keys = [old, new].into_iter().flat_map(|object| {
        let maps = ["data", "binaryData"].into_iter();
        maps.filter_map(|map| object[map].as_object())
            .flat_map(|map| map.keys())
    });
    let changed: Vec<&str> = (all_keys.map(String::as_str))
        .filter(|key| is_read(key) && content(old, key) != content(new, key))
        .collect();
    let is_unseen = match change.change_type {
        ChangeType::Edited => change.fields.is_empty(),
        _ => old["data"].is_null() && new["data"].is_null(),
    };
    if !is_unseen {
        readings.retain(|one| {
            changed
                .iter()
                .any(|key| one.key.is_none_or(|own| own == *key))
        });
    }
    if readings.is_empty() {
        return None;
    }
    let starts = target.pods.iter().map(|pod| started_at(pod));
    // Kubernetes records starts in whole seconds.
    let restart = starts.filter(|at| at.plus_ms(999) >= change.at).min();
    let is_live = readings.iter().any(|one| one.is_live);
    if new.is_null() {
        // Pods start without a ConfigMap that is optional.
        let can_restore = case.scene.inventory.history.can_restore();
        let at = restart.filter(|_| can_restore && !has_worked(case))?;
        // Every release starts pods, which would make an old deletion look as new as the release.
        let support = if since.since_ms(change.at) > OPAQUE_LOOKBACK_MS {
            Support::LastResort
        } else {
            Support::Opaque
        };
        let why = format!("the newer pods of {} do not find it", target.name());
        return Some(Fit::new(support, why).effective(at.min(since).max(change.at)));
    }
    let what = match changed.first() {
        Some(key) => format!("its key {key}"),
        None => "it".to_owned(),
    };
    let lacks_key = target.says(&format!("in ConfigMap {}/{name}", target.id.namespace))
        || (target.says("references non-existent") && is_live);
    let fit = if lacks_key && (is_unseen || changed.iter().any(|key| content(new, key).is_none())) {
        let why = format!("pods of {} cannot start without a key of it", target.name());
        Fit::new(Support::Certain, why).effective(since)
    } else {
        let is_addition = !is_unseen && changed.iter().all(|key| content(old, key).is_none());
        let support = if is_addition {
            Support::Weak
        } else {
            Support::Opaque
        };
        match restart {
            Some(_) if has_worked(case) => return None,
            Some(at) => {
                let why = format!("{} read {what} at a later start", target.name());
                // Pods that crash start again and again.
                Fit::new(support, why).effective(at.min(since).max(change.at))
            }
            None if is_live => Fit::new(support, format!("{} mounts {what}", target.name())),
            None => return None,
        }
    };
    let is_changed = |field: &&_| keys(field).nth(1).is_none_or(|key| changed.contains(&key));
    let fields = case.fields().filter(|field| !super::is_metadata(field));
    Some(Fit {
        // A program that failed without a restart reloads its files.
        needs_restart: restart.is_some() || !is_live,
        ..fit.of_fields(fields.filter(is_changed))
    })
}

/// Returns true if pods started with the changed content long before the failure.
fn has_worked(case: &Case<'_>) -> bool {
    let (inventory, id) = (case.scene.inventory, &case.target.id);
    let quiet = case.change.at..case.scene.failing.since.plus_ms(-OPAQUE_LOOKBACK_MS);
    let sets = in_namespace(&inventory.replica_sets, &id.namespace).map(|(_, set)| set);
    let sets = sets.filter(|set| set.owner.as_ref().is_some_and(|one| one.name == id.name));
    let pods = super::target::pods_of(inventory, id).into_iter();
    let mut starts = (sets.map(|set| set.created)).chain(pods.map(|pod| pod.created));
    starts.any(|at| quiet.contains(&at))
}
