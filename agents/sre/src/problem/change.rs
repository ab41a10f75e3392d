//! Finds the changes that came before a problem.

use super::workload::capitalise_first_letter;
use super::{Impact, Problem};
use picket_core::change::WayBack;
use picket_core::ids::ClusterName;
use picket_core::owner::is_delivery_controller;
use picket_core::owner_reference::Owner;
use picket_core::time::Timestamp;
use picket_inventory::Inventory;
use picket_inventory::record::{ConfigMap, ConfigSources, ReplicaSet};
use picket_inventory::{Kind, ProblemSubject};

/// A change more than this long before a problem is not reported as a possible cause.
const CHANGE_LOOKBACK_MS: i64 = 30 * 60_000;
/// A change may have a slightly later timestamp than the problem that it causes.
const CHANGE_TIMESTAMP_TOLERANCE_MS: i64 = 60_000;
/// Maximum number of suspects, or of changed ConfigMaps, to name.
const CHANGES_MAX: usize = 3;

/// Adds the changes that may have caused a problem to its evidence. Without suspects in the
/// history, they are the rollouts and edits whose time the objects themselves show.
pub fn add_changes(inventory: &Inventory, config: Option<&ConfigSources>, problem: &mut Problem) {
    let (workload, since) = (&problem.workload.clone(), problem.since);
    let suspects = problem.suspects(inventory, &ClusterName::default());
    let rollout = rollout_before(inventory, workload, since);
    let is_rollout_suspect = suspects.first().is_none_or(|best| {
        best.way_back == WayBack::OwnRemedy && best.change.object.name == workload.name
    });
    let can_roll_back = rollout.as_ref().is_some_and(|one| one.can_roll_back);
    let manager = suspects
        .first()
        .and_then(|best| best.change.manager.as_deref());
    if can_roll_back && is_rollout_suspect && problem.impact != Impact::AtRisk {
        let objects = inventory.history.objects();
        let deployment = objects.get(Kind::Deployment, &workload.namespace, &workload.name);
        let owner = deployment.and_then(|deployment| Owner::read(&deployment.fields));
        let is_by_hand = suspects
            .first()
            .is_some_and(|best| best.change.is_by_hand());
        problem.add_advice(match manager.filter(|name| is_delivery_controller(name)) {
            Some(name) => format!("To roll back, revert its commit: {name} deploys it from git"),
            None if !is_by_hand && let Some(owner) = owner => {
                format!("To roll back, change {owner}, whose operator overwrites a direct change")
            }
            None => format!(
                "To roll back: kubectl -n {} rollout undo deployment/{}",
                workload.namespace, workload.name
            ),
        });
    }
    let named = suspects.iter().take(CHANGES_MAX);
    let mut changes: Vec<_> = named.map(|suspect| suspect.sentence(since)).collect();
    if changes.is_empty() {
        changes.extend(rollout.map(|rollout| rollout.what));
        changes.extend(config.into_iter().flat_map(|config| {
            config_map_changes_before(inventory, &workload.namespace, config, since)
        }));
    }
    problem.facts.change = changes.first().map(|text| capitalise_first_letter(text));
    problem
        .evidence
        .extend(changes.iter().map(|text| capitalise_first_letter(text)));
}

/// A rollout shortly before a problem.
struct Rollout {
    /// A human-readable description.
    what: String,
    /// True if there is an earlier revision to roll back to.
    can_roll_back: bool,
}

/// Returns the newest rollout of a workload, if it happened shortly before `since`.
fn rollout_before(
    inventory: &Inventory,
    workload: &ProblemSubject,
    since: Timestamp,
) -> Option<Rollout> {
    if workload.kind != Kind::Deployment.as_str() {
        return None;
    }
    let of_namespace = inventory
        .replica_sets
        .range((workload.namespace.clone(), String::new())..)
        .take_while(|(key, _)| key.0 == workload.namespace);
    let is_own = |set: &&ReplicaSet| {
        set.owner
            .as_ref()
            .is_some_and(|owner| owner.kind == workload.kind && owner.name == workload.name)
    };
    let mut sets: Vec<&ReplicaSet> = of_namespace.map(|(_, set)| set).filter(is_own).collect();
    sets.sort_by_key(|set| set.revision);
    let newest = sets.pop()?;
    let before = sets.pop();
    let ago = describe_lead_time(since, newest.created)?;
    let what = before.map_or_else(
        || "it was deployed for the first time".to_owned(),
        |before| describe_difference(newest, before),
    );
    Some(Rollout {
        what: format!("{ago}, {what}"),
        can_roll_back: before.is_some(),
    })
}

/// Describes how two revisions differ.
fn describe_difference(newest: &ReplicaSet, before: &ReplicaSet) -> String {
    let mut found = Vec::new();
    if before.images != newest.images {
        let changed = newest
            .images
            .iter()
            .zip(&before.images)
            .find(|(new, old)| new != old);
        found.push(changed.map_or_else(
            || "its containers were changed".to_owned(),
            |(new, old)| format!("its image was changed from {old} to {new}"),
        ));
    }
    found.extend(newest.config.differences_from(&before.config));
    if found.is_empty() {
        "its pod template was changed, with the same images".to_owned()
    } else {
        found.join(", and ")
    }
}

/// Returns the ConfigMaps among these sources that were changed shortly before `since`.
fn config_map_changes_before(
    inventory: &Inventory,
    namespace: &str,
    config: &ConfigSources,
    since: Timestamp,
) -> Vec<String> {
    let known = config.config_maps.iter().filter_map(|name| {
        Some((
            name,
            inventory
                .config_maps
                .get(&(namespace.to_owned(), name.clone()))?,
        ))
    });
    let mut changed: Vec<_> = known
        .filter_map(|(name, map)| Some((map, name, describe_lead_time(since, map.changed)?)))
        .collect();
    changed.sort_by_key(|(map, ..)| std::cmp::Reverse(map.changed));
    let described = |(map, name, ago): (&ConfigMap, &String, String)| {
        let what = if map.changed > map.created {
            "changed"
        } else {
            "created"
        };
        format!("{ago}, ConfigMap {name} was {what}")
    };
    changed
        .into_iter()
        .take(CHANGES_MAX)
        .map(described)
        .collect()
}

/// Describes how long before `since` a change happened. Returns `None` if the change is too old or
/// too late to be the cause.
fn describe_lead_time(since: Timestamp, changed: Timestamp) -> Option<String> {
    let distance_ms = since.since_ms(changed);
    (-CHANGE_TIMESTAMP_TOLERANCE_MS..CHANGE_LOOKBACK_MS)
        .contains(&distance_ms)
        .then(|| match distance_ms / 60_000 {
            minutes @ 1.. => format!("{minutes} min before"),
            _ => "just before".to_owned(),
        })
}
