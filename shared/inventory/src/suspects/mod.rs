//! Finds the changes that may explain why a workload fails.
//!
//! Each relation compares the cluster before and after a change, from the view of the failing
//! workload or of one that it calls. The same comparison with the present shows whether the change
//! was taken back.

mod admission;
mod config;
mod entrance;
mod moves;
mod network;
mod operator;
mod past;
mod release;
mod repeat;
mod restore;
mod rights;
mod routing;
mod scaling;
mod settings;
mod target;
mod template;
mod users;
mod way_back;

use crate::history::differences;
use crate::{Inventory, Kind, ProblemReason};
pub use admission::node_obstacle;
pub use moves::RouteMove;
pub use operator::way_through_operator;
use past::{Moment, Past};
use picket_core::anomaly::Symptom;
use picket_core::change::{
    ChangeType, FieldChange, FieldValue, ObjectChange, PathStep, Suspect, WayBack,
};
use picket_core::ids::ServiceId;
use picket_core::time::Timestamp;
pub use restore::{Restore, find_restores};
use serde_json::Value;
use std::cmp::Reverse;
use target::{Scene, Target, Trouble};
pub use way_back::quote_for_shell;

/// How long before the symptom a change may have taken effect.
const LOOKBACK_MS: i64 = 30 * 60_000;
/// Telemetry comes in windows, so a symptom can seem to start before its cause.
const TOLERANCE_MS: i64 = 60_000;
/// The same two limits for a change of which only the program knows the meaning.
const OPAQUE_LOOKBACK_MS: i64 = 15 * 60_000;
const OPAQUE_TOLERANCE_MS: i64 = 15_000;
/// An uncertain change is left out if an equally good one took effect this much later.
const RIVAL_MS: i64 = 5 * 60_000;
const SUSPECTS_MAX: usize = 5;
/// The suspects share one message on the bus, and an object can have a megabyte.
const SUSPECT_BYTES_MAX: usize = 64 * 1024;

/// A workload that fails, and what is known about its calls.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FailingWorkload {
    pub workload: ServiceId,
    /// When the first symptom began.
    pub since: Timestamp,
    /// The problem that the cluster's API shows.
    pub reason: Option<ProblemReason>,
    /// The symptoms that telemetry shows.
    pub symptoms: Vec<Symptom>,
    /// The workloads that it calls, or called before the failure.
    pub callees: Vec<ServiceId>,
    /// The hosts that it calls, such as `api`, `api.shop.svc:8080` or `shop.example.com`.
    pub hosts: Vec<String>,
    pub callers: Vec<ServiceId>,
}

impl FailingWorkload {
    fn shows(&self, symptoms: &[Symptom]) -> bool {
        self.symptoms.iter().any(|one| symptoms.contains(one))
    }
}

/// How much speaks for a change.
#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Support {
    /// It counts only if no other change fits, like a new strategy.
    LastResort,
    /// It could matter but seldom does, like a new variable.
    Weak,
    /// Only the program knows what it means, like a new value of a variable.
    Opaque,
    /// It takes away something that the workload probably needs.
    Likely,
    /// The objects show that it breaks the workload.
    Certain,
}

/// Why a change fits the failure.
struct Fit {
    support: Support,
    why: String,
    /// The fields that matter, if the relation can tell them from the others.
    fields: Vec<FieldChange>,
    /// When the change took effect, if that needed a new pod.
    effect_at: Option<Timestamp>,
    needs_restart: bool,
}

impl Fit {
    fn new(support: Support, why: String) -> Self {
        Self {
            support,
            why,
            fields: Vec::new(),
            effect_at: None,
            needs_restart: false,
        }
    }

    fn of_fields<'a>(self, fields: impl IntoIterator<Item = &'a FieldChange>) -> Self {
        let fields = fields.into_iter().cloned().collect();
        Self { fields, ..self }
    }

    fn effective(self, at: Timestamp) -> Self {
        let effect_at = Some(at);
        Self { effect_at, ..self }
    }
}

/// One change, and one workload that it may have harmed.
#[derive(Copy, Clone)]
struct Case<'a> {
    scene: &'a Scene<'a>,
    target: &'a Target<'a>,
    kind: Kind,
    change: &'a ObjectChange,
    before: Moment<'a>,
    after: Moment<'a>,
}

impl<'a> Case<'a> {
    /// Returns the changed object before and after; `null` while it did not exist.
    fn versions(&self) -> (&'a Value, &'a Value) {
        let object = &self.change.object;
        let at = |moment: Moment<'a>| moment.get(self.kind, &object.namespace, &object.name);
        (at(self.before), at(self.after))
    }

    /// Returns the fields of the change that differ between the two versions.
    fn fields(&self) -> impl Iterator<Item = &'a FieldChange> + use<'a> {
        let (old, new) = self.versions();
        let fields = self.change.fields.iter();
        fields.filter(move |field| field.path.get(old) != field.path.get(new))
    }

    fn is_in_namespace(&self) -> bool {
        self.change.object.namespace == self.target.id.namespace
    }

    fn changes(&self, target: &Target<'_>) -> bool {
        let object = &self.change.object;
        self.kind == target.kind
            && object.namespace == target.id.namespace
            && object.name == target.name()
    }

    fn fit(&self) -> Option<Fit> {
        let relations: [fn(&Case<'_>) -> Option<Fit>; 13] = [
            routing::service,
            routing::route,
            entrance::gateway,
            entrance::ingress_class,
            network::policy,
            admission::admits,
            admission::node,
            rights::lost,
            config::read,
            template::rollout,
            scaling::scales,
            settings::rollout,
            own_object,
        ];
        let fits = relations.iter().filter_map(|relation| relation(self));
        fits.min_by_key(|fit| Reverse(fit.support))
    }
}

/// Fits the changes of an object that has the problem itself, such as a PodDisruptionBudget.
fn own_object(case: &Case<'_>) -> Option<Fit> {
    if Kind::WORKLOADS.contains(&case.kind) || !case.changes(case.target) {
        return None;
    }
    let is_stuck = case.scene.failing.reason == Some(ProblemReason::StuckOnFinalizer);
    let mut fields = case
        .fields()
        .filter(|field| is_metadata(field) == is_stuck)
        .filter(|field| !is_stuck || keys(field).any(|key| key == "deletionTimestamp"))
        .peekable();
    fields.peek()?;
    let why = if case.target.is_callee {
        format!("{} calls it", case.scene.failing.workload.name)
    } else {
        "it is the object that has the problem".to_owned()
    };
    Some(Fit::new(Support::Likely, why).of_fields(fields))
}

/// Returns the keys of a field's path, without the names of list items.
fn keys(field: &FieldChange) -> impl Iterator<Item = &str> {
    field.path.0.iter().filter_map(|step| match step {
        PathStep::Key(key) => Some(key.as_str()),
        PathStep::Item { .. } => None,
    })
}

fn is_metadata(field: &FieldChange) -> bool {
    keys(field).next() == Some("metadata")
}

struct Candidate<'a> {
    case: Case<'a>,
    fit: Fit,
    step: usize,
    /// It was taken back during the failure. Symptoms linger, so it still clears weaker suspects.
    is_over: bool,
}

impl Candidate<'_> {
    /// Among uncertain changes, those of a workload whose pods fail come first.
    fn rank(&self) -> (Support, bool, Support) {
        let support = self.fit.support;
        let has_trouble = support < Support::Certain && self.case.target.trouble != Trouble::None;
        let class = match support {
            Support::Weak => Support::Opaque,
            other => other,
        };
        (class, has_trouble, support)
    }

    fn effect_at(&self) -> Timestamp {
        self.fit.effect_at.unwrap_or(self.case.change.at)
    }

    fn is_in_time(&self, past: &Past<'_>) -> bool {
        let (lookback, tolerance) = match self.fit.support {
            Support::LastResort | Support::Weak | Support::Opaque => {
                (OPAQUE_LOOKBACK_MS, OPAQUE_TOLERANCE_MS)
            }
            Support::Likely | Support::Certain => (LOOKBACK_MS, TOLERANCE_MS),
        };
        let since = self.case.scene.failing.since;
        // A change that was made again belongs to the failure that it started the first time.
        let first = repeat::earlier(past, self.step).last();
        let first_at = first.map_or(self.case.change.at, |step| past.change(step).at);
        // The symptoms of an object that was replaced begin with its deletion.
        let first_at = first_at.min(self.case.before.ends_at());
        first_at <= since.plus_ms(tolerance) && since.since_ms(self.effect_at()) <= lookback
    }

    fn to_suspect(&self, past: &Past<'_>) -> Suspect {
        let (case, fit, step) = (self.case, &self.fit, self.step);
        let (failing, target) = (&case.scene.failing.workload, &case.target.id);
        let mut change = case.change.clone();
        if change.change_type == ChangeType::Edited {
            if !fit.fields.is_empty() {
                change.fields.clone_from(&fit.fields);
            } else if !change.fields.iter().all(is_metadata) {
                change.fields.retain(|field| !is_metadata(field));
            }
        }
        let through_operator = way_through_operator(&change, None);
        // An operator that restores its own objects does its job, and nobody should stop it.
        let repeated_by = repeat::actor(&case, past, step).filter(|_| through_operator.is_none());
        let mut way_back = through_operator
            .unwrap_or_else(|| way_back::find(&case, past.now(), &change, fit.needs_restart));
        if matches!(way_back, WayBack::Unknown(_)) {
            way_back = release::helm_rollback(&case).unwrap_or(way_back);
        }
        let (old, new) = case.versions();
        let mut why = fit.why.clone();
        if change.change_type == ChangeType::Created && case.changes(case.target) && !old.is_null()
        {
            change.fields = differences(old, new);
            change
                .fields
                .retain(|field| !template::is_bookkeeping(&field.path));
            change.change_type = ChangeType::Edited;
            why = format!("it was deleted and created again, and {why}");
        }
        let is_workload = Kind::WORKLOADS.contains(&case.target.kind);
        let workload = if is_workload || target.namespace != failing.namespace {
            target.clone()
        } else {
            failing.clone()
        };
        let users = match &way_back {
            WayBack::Revert(revert) => users::of_revert(&case, past.now(), revert),
            _ => Vec::new(),
        };
        let users = users.into_iter().map(|(id, _)| id);
        Suspect {
            way_back,
            same_as_restore: Vec::new(),
            also_changes: users.filter(|id| *id != workload).collect(),
            repeated_by,
            change,
            workload,
            why: if is_workload && case.target.is_callee {
                format!("{} calls {}, and {why}", failing.name, target.name)
            } else {
                why
            },
            is_certain: fit.support == Support::Certain,
            is_hinted: false,
        }
    }
}

/// Returns the changes that may explain the failure, the most likely first. A change is left out
/// if more speaks for another one.
#[must_use]
pub fn find_suspects(inventory: &Inventory, failing: &FailingWorkload) -> Vec<Suspect> {
    let called = target::called_services(inventory, failing);
    let workloads = [&failing.workload].into_iter().chain(&failing.callees);
    let namespaces = (workloads.map(|id| id.namespace.as_str()))
        .chain(called.iter().map(|service| service.namespace.as_str()));
    let past = Past::new(&inventory.history, namespaces.collect());
    if past.len() == 0 {
        return Vec::new();
    }
    let scene = Scene::new(inventory, failing, &past, called);
    let mut found: Vec<_> = (0..past.len())
        .filter_map(|step| judge(&scene, &past, step))
        .collect();
    release::one_for_each(&mut found);
    found.sort_by_key(|one| Reverse((one.rank(), one.effect_at(), one.case.change.at)));
    if let Some((rank, at)) = found.first().map(|best| (best.rank(), best.effect_at())) {
        found.retain(|one| {
            one.rank() == rank
                && (rank.0 == Support::Certain || at.since_ms(one.effect_at()) <= RIVAL_MS)
        });
    }
    found.retain(|one| !one.is_over);
    found.truncate(SUSPECTS_MAX);
    let mut suspects: Vec<_> = found.iter().map(|one| one.to_suspect(&past)).collect();
    restore::offer(inventory, &past, &found, &mut suspects);
    suspects.into_iter().map(bounded).collect()
}

/// Like [`find_suspects`]. If none of the workload's calls is known, it also follows the Services
/// that the workload names. Those may never be called, so they prove nothing and clear no suspect.
#[must_use]
pub fn find_suspects_with_hints(inventory: &Inventory, failing: &FailingWorkload) -> Vec<Suspect> {
    let mut found = find_suspects(inventory, failing);
    let has_calls = !failing.callees.is_empty() || !failing.hosts.is_empty();
    if has_calls || found.iter().any(|one| one.is_certain) {
        return found;
    }
    let hosts = inventory.hinted_hosts(&failing.workload);
    if hosts.is_empty() {
        return found;
    }
    let hinted = FailingWorkload {
        hosts,
        ..failing.clone()
    };
    for (rank, mut suspect) in find_suspects(inventory, &hinted).into_iter().enumerate() {
        let ObjectChange { object, at, .. } = &suspect.change;
        let is_same = |one: &Suspect| one.change.object == *object && one.change.at == *at;
        if found.len() < SUSPECTS_MAX && !found.iter().any(is_same) {
            (suspect.is_certain, suspect.is_hinted) = (false, true);
            found.insert(rank.min(found.len()), suspect);
        }
    }
    found
}

/// Leaves out what makes a suspect too large: long values, then further fields, and a long way
/// back.
fn bounded(mut suspect: Suspect) -> Suspect {
    fn bytes(value: &impl serde::Serialize) -> usize {
        serde_json::to_vec(value).map_or(usize::MAX, |bytes| bytes.len())
    }
    if bytes(&suspect) <= SUSPECT_BYTES_MAX {
        return suspect;
    }
    let mut total = 0;
    suspect.change.fields.retain_mut(|field| {
        for value in [&mut field.before, &mut field.after] {
            let size = bytes(&*value);
            if size > 1024 {
                *value = FieldValue::Redacted(format!("\"[{size} bytes]\""));
            }
        }
        total += bytes(&*field);
        total <= SUSPECT_BYTES_MAX / 2
    });
    if bytes(&suspect) > SUSPECT_BYTES_MAX {
        suspect.same_as_restore.clear();
    }
    if bytes(&suspect) > SUSPECT_BYTES_MAX {
        suspect.also_changes.clear();
        let why = "the change is too large to show; apply the object from its source";
        suspect.way_back = WayBack::Unknown(why.to_owned());
    }
    suspect
}

fn judge<'a>(scene: &'a Scene<'a>, past: &'a Past<'a>, step: usize) -> Option<Candidate<'a>> {
    let (kind, change) = (past.kind(step), past.change(step));
    let is_read_by_new_pods = admission::KINDS.contains(&kind) || kind == Kind::ConfigMap;
    let is_old = !is_read_by_new_pods && scene.failing.since.since_ms(change.at) > LOOKBACK_MS;
    let is_restore = || scene.inventory.history.can_restore() && repeat::is_restore(past, step);
    if is_old || repeat::is_repair_by_picket(kind, change) || is_restore() {
        return None;
    }
    let (before, after) = past.around(step);
    let later = past.neighbours(step).1;
    let is_touched_since = later
        .iter()
        .any(|one| past.change(*one).at >= scene.failing.since);
    if !is_touched_since && repeat::is_rolled_back_by_picket(past, step) {
        return None;
    }
    let is_replaced = change.change_type == ChangeType::Deleted && !later.is_empty();
    // A change that cuts a working route is no repair, even if it restores an earlier state.
    let reason = scene.failing.reason;
    let is_about_routes =
        kind == Kind::Gateway || reason.is_some_and(|own| ProblemReason::OF_ROUTES.contains(&own));
    let candidates = scene.targets.iter().filter_map(|target| {
        let case = Case {
            scene,
            target,
            kind,
            change,
            before,
            after,
        };
        let fit = case.fit()?;
        let after = past.now();
        let (support, is_over) = match (Case { after, ..case }).fit() {
            Some(still) if !is_replaced => (fit.support.min(still.support), false),
            None if is_touched_since => (fit.support, true),
            _ => return None,
        };
        // A repair looks like any other change of a value, and takes away a wrong port.
        let may_be_repair = support < Support::Certain
            || (change.at >= scene.failing.since && !is_about_routes)
            || repeat::is_by_picket(change);
        if may_be_repair && repeat::takes_back(past, step) {
            return None;
        }
        let fit = Fit { support, ..fit };
        Some(Candidate {
            case,
            fit,
            step,
            is_over,
        })
        .filter(|one| one.is_in_time(past))
    });
    let best = candidates.min_by_key(|one| Reverse((one.rank(), one.effect_at())))?;
    (!repeat::is_made_again(past, step)).then_some(best)
}

#[cfg(test)]
mod tests;
