//! Finds the edit for the steps of a restore that lie in one application, or for their undo.

use super::defaults::is_equivalent;
use super::difference::is_mark;
use super::masked_diff::{HIDDEN, HarmlessValues, has_hidden_values};
use super::past::Version;
use super::revert::{changed_fields, describe_drift, take_back_field};
use super::search::{KIND, Search, object_in, reached, with_fields};
use super::{Found, Outcome, Plan, RESTART_TIME, check_editable, finish};
use crate::pointer::{FieldsByPointer, join_steps, value_at, values_at};
use crate::render::{Edits, Key, Workspace};
use crate::yaml::EditResult;
use picket_core::bounds::check_difference;
use picket_core::change::{FieldPath, FieldValue, PathStep};
use picket_core::kinds::restart;
use picket_core::masking::MASKED;
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef, Receipt};
use picket_core::proposal::Work;
use picket_core::steps::{Edit, ObjectStep, Operation};
use picket_sealing::ActuatorKey;
use serde_json::{Value, json};

/// What a Service or ConfigMap consists of, apart from its metadata.
const CONTENT: [&str; 4] = [KIND, "/spec", "/data", "/binaryData"];

/// A step, and its object in git and in the cluster.
pub(crate) struct StepTarget<'a> {
    pub step: &'a ObjectStep,
    pub key: Key,
    /// `None` if the actuator cannot read it.
    pub live: Option<&'a Value>,
}

/// What one object must render.
#[derive(Default)]
struct Goal {
    fields: FieldsByPointer,
    /// The version that renders these fields, if the history has one.
    earlier: Option<Version>,
    /// The manifest with the step's own values, which include the server's defaults.
    restored: Value,
}

/// Finds one edit for all of these steps.
pub(crate) fn plan_steps(
    workspace: &mut Workspace,
    found: Found,
    work: &Work,
    targets: &[StepTarget<'_>],
    key: Option<&ActuatorKey>,
) -> EditResult<Plan> {
    let mut search = Search::new(workspace, found.app, found.levels);
    let goals = match work {
        Work::Do { .. } => search.restore(targets, key)?,
        Work::Undo { receipt, .. } => search.undo_restore(targets, receipt)?,
    };
    let sources = goals.iter().filter_map(|goal| goal.earlier.as_ref());
    let mut notes: Vec<_> = sources
        .map(|version| format!("It puts back values from before {}.", version.name()))
        .collect();
    notes.sort();
    notes.dedup();
    if goals
        .iter()
        .any(|goal| goal.fields.keys().any(|at| at.ends_with("/image")))
    {
        notes.extend(search.updater_warning());
    }
    notes.extend(search.range_warnings());
    let keys: Vec<_> = targets.iter().map(|target| target.key.clone()).collect();
    let side_effects = search.side_effects(&keys);
    notes.extend_from_slice(&side_effects);
    let harmless = HarmlessValues::of_steps(work.action().remediation.steps());
    let mut steps = Vec::new();
    for (target, goal) in targets.iter().zip(&goals) {
        steps.push(search.receipt_of(target, goal, &harmless));
    }
    let outcome = Outcome {
        edits: search.edits,
        notes,
        levels: [search.start, search.levels],
        needs_approval: true,
        steps,
        side_effects,
        harmless: Some(harmless),
        key: key.cloned(),
        ..Outcome::default()
    };
    finish(workspace, outcome)
}

fn true_value(step: &ObjectStep, edit: &Edit, key: Option<&ActuatorKey>) -> EditResult<Value> {
    let opened = edit.opened(&step.object, |context, ciphertext| {
        key?.open(context, ciphertext).ok()
    });
    Ok(opened?.unwrap_or_default())
}

fn content_of(object: &Value) -> FieldsByPointer {
    let mut fields = values_at(object, &CONTENT.map(str::to_owned));
    fields.retain(|_, value| !value.is_null());
    fields
}

/// Returns true for a checksum or a chart's version, which follow from the other edits.
fn follows(path: &FieldPath) -> bool {
    let key = |step: &PathStep| match step {
        PathStep::Key(key) | PathStep::Item { key, .. } => key.clone(),
    };
    is_mark(&join_steps(&path.0.iter().map(key).collect::<Vec<_>>()))
}

/// Sets a field as `earlier` has it. An item that comes back takes its old place, because the order
/// of variables and init containers matters.
fn copy_field(object: &mut Value, earlier: &Value, path: &FieldPath) {
    let (is_new, value) = (path.get(object).is_none(), path.get(earlier));
    path.set(object, value.cloned());
    if is_new
        && let Some((PathStep::Item { key, .. }, parent)) = path.0.split_last()
        && let parent = FieldPath(parent.to_vec())
        && let Some(Value::Array(then)) = parent.get(earlier)
        && let Some(old_place) = then.iter().position(|item| Some(item) == value)
        && let Some(Value::Array(mut items)) = parent.get(object).cloned()
    {
        let came_before = |item: &Value| then[..old_place].iter().any(|old| old[key] == item[key]);
        let place = items.iter().rposition(came_before).map_or(0, |at| at + 1);
        items[place..].rotate_right(1);
        parent.set(object, Some(Value::Array(items)));
    }
}

impl Search<'_> {
    fn restore(
        &mut self,
        targets: &[StepTarget<'_>],
        key: Option<&ActuatorKey>,
    ) -> EditResult<Vec<Goal>> {
        let mut goals = Vec::new();
        for target in targets {
            let goal = match target.step.operation {
                Operation::Create => self.goal_of_creation(target, key),
                Operation::Patch | Operation::PatchAndRestart => self.goal_of_patch(target, key),
            };
            let goal = goal.map_err(|why| format!("{}: {why}", target.key))?;
            self.wanted.insert(target.key.clone(), goal.fields.clone());
            goals.push(goal);
        }
        self.reach_all(targets, &goals)?;
        // A chart's checksum of a ConfigMap may have restarted a workload already.
        let restarted = self.restarted_workloads();
        for (StepTarget { step, key, .. }, goal) in targets.iter().zip(&goals) {
            let named = |why: String| format!("{key}: {why}");
            let must_restart = step.operation == Operation::PatchAndRestart
                || step.edits.iter().any(|edit| follows(&edit.path));
            if must_restart && !restarted.contains(key) {
                self.set_fields(key, &restart::fields(RESTART_TIME))
                    .map_err(named)?;
            }
            if let Some(earlier) = &goal.earlier {
                self.check_dependencies(key, earlier).map_err(named)?;
            }
        }
        for StepTarget { key, .. } in targets {
            check_editable(&self.levels, key)?;
            let (before, mut after) = (object_in(&self.start, key), self.object(key).clone());
            // The search lets only checksums and version labels change there.
            if !before.is_null() {
                after["metadata"] = before["metadata"].clone();
            }
            check_difference(&key.kind, before, &after)
                .map_err(|why| format!("{key}: {}", String::from(why)))?;
        }
        Ok(goals)
    }

    /// Prefers the text of an earlier version to the step's values, which have all defaults.
    fn goal_of_patch(
        &mut self,
        target: &StepTarget<'_>,
        key: Option<&ActuatorKey>,
    ) -> EditResult<Goal> {
        check_editable(&self.levels, &target.key)?;
        let manifest = self.object(&target.key).clone();
        let mut edits: Vec<_> = target.step.edits.iter().collect();
        edits.retain(|edit| !follows(&edit.path));
        let Some(first) = edits.first() else {
            return Ok(Goal::default());
        };
        let mut restored = manifest.clone();
        for edit in &edits {
            let path = &edit.path;
            let current = match &edit.from {
                FieldValue::Redacted(_) => {
                    let live = target.live.and_then(|live| path.get(live));
                    let why = || {
                        format!("Picket cannot read {path} in the cluster, to compare it with git")
                    };
                    live.cloned().ok_or_else(why)?
                }
                plain => plain.parsed().unwrap_or_default(),
            };
            let good = true_value(target.step, edit, key)?;
            take_back_field(&mut restored, path, &good, &current)?;
        }
        let mut fields = changed_fields(&manifest, &restored);
        if reached(&manifest, &fields).len() == fields.len() {
            return Err(describe_drift(&first.path));
        }
        let fits = |then: &Value| {
            let mut candidate = manifest.clone();
            for edit in &edits {
                edit.path.set(&mut candidate, edit.path.get(then).cloned());
            }
            is_equivalent(&candidate, &restored)
        };
        // If someone has overridden a default in the cluster, git must now name that default.
        let earlier = if fits(&manifest) {
            None
        } else {
            self.find_version(&target.key, fits)
        };
        let is_hidden = |edit: &&&Edit| matches!(edit.to.shown(), FieldValue::Redacted(_));
        if let Some(version) = &earlier {
            let mut wanted = manifest.clone();
            for edit in &edits {
                copy_field(
                    &mut wanted,
                    object_in(&version.levels, &target.key),
                    &edit.path,
                );
            }
            fields = changed_fields(&manifest, &wanted);
        } else if let Some(edit) = edits.iter().find(is_hidden) {
            return Err(format!(
                "the earlier value of {} is hidden, and Picket finds no commit with the earlier \
                 values; it never adds a hidden value to a repository, so make this change yourself",
                edit.path
            ));
        }
        Ok(Goal {
            fields,
            earlier,
            restored,
        })
    }

    fn goal_of_creation(
        &mut self,
        target: &StepTarget<'_>,
        key: Option<&ActuatorKey>,
    ) -> EditResult<Goal> {
        if !self.object(&target.key).is_null() {
            return Err("git still has its manifest; sync the branch instead".to_owned());
        }
        let mut restored = json!({"kind": target.key.kind});
        for edit in &target.step.edits {
            let value = true_value(target.step, edit, key)?;
            edit.path.set(&mut restored, Some(value));
        }
        let content = |object: &Value| with_fields(&json!({}), &content_of(object));
        let wanted = content(&restored);
        let earlier = self.find_version(&target.key, |then| is_equivalent(&content(then), &wanted));
        let earlier = earlier.ok_or(
            "the history of its workload's application has no manifest of it as it was; add one yourself",
        )?;
        Ok(Goal {
            fields: content_of(object_in(&earlier.levels, &target.key)),
            earlier: Some(earlier),
            restored,
        })
    }

    /// Returns the newest earlier version in which the object fits.
    fn find_version(&mut self, key: &Key, fits: impl Fn(&Value) -> bool) -> Option<Version> {
        let mut walk = self.walk_back();
        std::iter::from_fn(|| self.next_version(&mut walk).ok().flatten()).find(|version| {
            let then = object_in(&version.levels, key);
            !then.is_null() && fits(then)
        })
    }

    fn reach_all(&mut self, targets: &[StepTarget<'_>], goals: &[Goal]) -> EditResult<()> {
        for (target, goal) in targets.iter().zip(goals) {
            self.reach(target, goal)
                .map_err(|why| format!("{}: {why}", target.key))?;
        }
        Ok(())
    }

    fn reach(&mut self, target: &StepTarget<'_>, goal: &Goal) -> EditResult<()> {
        let (key, fields) = (&target.key, &goal.fields);
        let is_done = reached(self.object(key), fields).len() == fields.len()
            || goal
                .earlier
                .as_ref()
                .is_some_and(|version| self.take_back(key, fields, &version.files));
        let obstacle = self.obstacle.take();
        if is_done {
            return Ok(());
        }
        if fields.contains_key(KIND) || self.may_import_hidden_value(target.step, fields) {
            let commit = goal.earlier.as_ref().map(Version::name);
            let why = obstacle.unwrap_or("Picket cannot take back only its lines".to_owned());
            return Err(format!(
                "{why}; revert {} yourself",
                commit.as_deref().unwrap_or("the change")
            ));
        }
        // The lines are shared or unknown, but an overlay or a value can still set the fields.
        self.set_fields(key, fields)
            .map_err(|why| obstacle.unwrap_or(why))
    }

    /// A rendered value may come from another repository, a fetched chart, or the owner in the
    /// cluster, as with Flux's `postBuild.substitute`. So a hidden one returns only as earlier lines.
    fn may_import_hidden_value(&self, step: &ObjectStep, fields: &FieldsByPointer) -> bool {
        let written = Receipt {
            after: fields.clone(),
            ..Receipt::default()
        };
        let has_other_sources = self.workspace.checkouts.len() > 1
            || self.levels.iter().any(|level| !level.charts.is_empty());
        has_hidden_values(step) || (has_other_sources && written.masked().is_masked())
    }

    /// Takes all values from the history, so the receipt need not keep hidden ones.
    fn undo_restore(
        &mut self,
        targets: &[StepTarget<'_>],
        receipt: &Receipt,
    ) -> EditResult<Vec<Goal>> {
        let commits = self.commits_since(receipt)?;
        let (later, own) = (&commits[..commits.len() - 1], &commits[commits.len() - 1]);
        let (before, after) = (self.render_before(&commits)?, self.render_before(later)?);
        let changed = self.real_differences(&before, &after);
        let (read, mut files) = (self.files(), Edits::new());
        self.add_earlier_files(&mut files, own.files.iter());
        files.retain(|path, _| read.contains(path) || self.workspace.resolve(path).is_none());
        let earlier = Version {
            commit: own.id.clone(),
            message: own.message.clone(),
            files,
            levels: before,
        };
        let mut goals = Vec::new();
        for StepTarget { key, .. } in targets {
            let own_changes = changed.iter().filter(|one| one.key == *key);
            let pointers = own_changes
                .map(|one| &one.pointer)
                .filter(|at| !is_mark(at));
            let written = values_at(object_in(&after, key), pointers);
            if reached(self.object(key), &written).len() < written.len() {
                return Err(format!("{key} was changed by another writer"));
            }
            let fields = match object_in(&earlier.levels, key) {
                Value::Null => FieldsByPointer::from([(KIND.to_owned(), Value::Null)]),
                old => values_at(old, written.keys()),
            };
            self.wanted.insert(key.clone(), fields.clone());
            goals.push(Goal {
                fields,
                earlier: Some(earlier.clone()),
                restored: Value::Null,
            });
        }
        // Whole files come first, because that also deletes a manifest that is no longer listed.
        let mut edited_later = later.iter().flat_map(|commit| &commit.files);
        if !edited_later.any(|(path, _)| earlier.files.contains_key(path))
            && let Some((target, goal)) = targets.first().zip(goals.first())
        {
            self.attempt(&target.key, &goal.fields, None, &earlier.files);
        }
        self.reach_all(targets, &goals)?;
        Ok(goals)
    }

    /// Returns the fields for which the observer waits in the cluster.
    fn receipt_of(
        &mut self,
        StepTarget { step, key, .. }: &StepTarget<'_>,
        goal: &Goal,
        harmless: &HarmlessValues,
    ) -> Receipt {
        let (start, end) = (self.start.clone(), self.levels.clone());
        let (old, new) = (object_in(&start, key), object_in(&end, key));
        let pointers: Vec<String> = if old.is_null() || new.is_null() {
            let content = content_of(old).into_keys();
            content.chain(content_of(new).into_keys()).collect()
        } else {
            let changed = self.real_differences(&start, &end).into_iter();
            let own = changed.filter(|difference| difference.key == *key);
            // A checksum there would let anyone test a guess of a hidden value.
            own.map(|difference| difference.pointer)
                .filter(|pointer| !pointer.starts_with("/metadata/"))
                .collect()
        };
        let mut receipt = Receipt {
            object: ObjectRef {
                kind: format!("{GIT_KIND_PREFIX}{}", key.kind),
                namespace: key.namespace.clone(),
                name: key.name.clone(),
            },
            ..Receipt::default()
        };
        for mut pointer in pointers {
            let mut values = [old, new].map(|object| value_at(object, &pointer).clone());
            // A field that the manifest loses gets its default in the cluster.
            if values[1].is_null() && !is_mark(&pointer) {
                values[1] = value_at(&goal.restored, &pointer).clone();
            }
            if has_hidden_values(step) && !values.iter().all(|value| harmless.cover(value)) {
                values = [json!(HIDDEN), json!(HIDDEN)];
                pointer.insert_str(0, MASKED);
            }
            let [before, after] = values;
            receipt.before.insert(pointer.clone(), before);
            receipt.after.insert(pointer, after);
        }
        receipt
    }
}
