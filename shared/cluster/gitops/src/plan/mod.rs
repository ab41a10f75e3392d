//! Finds the edit of an action. An edit is right if rendering shows exactly the intended change.

mod backward;
mod candidates;
mod defaults;
mod deployer;
mod difference;
mod fields;
mod line_diff;
mod locate;
mod masked_diff;
mod past;
mod patch_text;
mod readers;
mod restore;
mod revert;
mod search;
mod together;
mod unrendered;
mod values;
mod warnings;

pub(crate) use difference::differing_fields;
pub(crate) use fields::{fields_for_action, rfc3339};
pub(crate) use locate::{Found, Locator};
pub(crate) use patch_text::applicable_diff;
pub(crate) use restore::{StepTarget, plan_steps};
pub(crate) use together::{Proven, plan_together};

use crate::git::FileChange;
use crate::pointer::{FieldsByPointer, value_at, values_at};
use crate::render::{Edits, Key, Level, Part, Workspace, join, name_of, shown};
use crate::settings::HelmValues;
use crate::yaml::{self, EditResult};
use masked_diff::HarmlessValues;
use picket_core::action::{Action, Digest, Remediation, Reversibility};
use picket_core::autopilot::Adjustment;
use picket_core::outcome::{GIT_KIND_PREFIX, ObjectRef, Receipt};
use picket_core::ports::TargetSnapshot;
use picket_core::proposal::Work;
use picket_core::quantity;
use picket_core::quarantine::{PodSelector, lifted_policy_spec};
use picket_core::steps::Operation;
use picket_sealing::ActuatorKey;
use search::{Search, object_in};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Field of receipts that contains the entry's id, as in the commit's trailer.
pub(crate) const ACTION_ID_POINTER: &str = "/commit/Picket-Action-Id";
/// Stands for the time of a restart until the commit, so that an approved diff stays the same.
pub(crate) const RESTART_TIME: &str = "1971-02-03T04:05:06Z";
const MANAGED_BY_LABEL: &str = "app.kubernetes.io/managed-by";

/// The target's state in the cluster. Empty if the actuator's credentials cannot read it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LiveTarget {
    pub object: Option<Value>,
    /// For a rollback: the pod template of the revision that the proposal names.
    pub revision: Option<Value>,
}

impl LiveTarget {
    pub(crate) fn from_snapshot(snapshot: &TargetSnapshot) -> Self {
        let part = |name: &str| {
            snapshot
                .content
                .get(name)
                .filter(|part| part.is_object())
                .cloned()
        };
        Self {
            object: part("target"),
            revision: part("template"),
        }
    }
}

/// What a search has found.
#[derive(Default)]
struct Outcome {
    edits: Edits,
    before: FieldsByPointer,
    after: FieldsByPointer,
    notes: Vec<String>,
    /// The renderings before and after the edits.
    levels: [Vec<Level>; 2],
    needs_approval: bool,
    /// The remaining fields are only for a restore, whose `before` and `after` are empty.
    steps: Vec<Receipt>,
    /// The notes on what else changes, such as the pods of other workloads.
    side_effects: Vec<String>,
    harmless: Option<HarmlessValues>,
    key: Option<ActuatorKey>,
}

/// A proven edit.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The workspace's path of the first changed file.
    pub path: String,
    pub changes: Vec<FileChange>,
    pub before: FieldsByPointer,
    pub after: FieldsByPointer,
    /// For a restore: the object and the fields of each step.
    pub steps: Vec<Receipt>,
    /// The unified diff, without the secrets that can be recognised.
    pub diff: String,
    /// The diff for the ledger.
    pub masked_diff: String,
    /// Covers the changed lines, but not their positions, and the side effects of a restore.
    pub digest: Digest,
    pub notes: Vec<String>,
    pub needs_approval: bool,
    /// How many owners lie between the one that reads the changed file and the object.
    pub owners_below: usize,
    /// The files that the application reads.
    pub files: BTreeSet<String>,
}

impl Plan {
    /// Adds the edit of another application, which was found in the files as this edit leaves them.
    pub(crate) fn append(&mut self, later: Self) {
        let is_replaced = |own: &FileChange| later.changes.iter().any(|new| new.path == own.path);
        self.changes.retain(|own| !is_replaced(own));
        self.changes.extend(later.changes);
        self.steps.extend(later.steps);
        self.diff += &later.diff;
        self.masked_diff += &later.masked_diff;
        self.digest = Digest::of(format!("{} {}", self.digest.0, later.digest.0).as_bytes());
        self.needs_approval |= later.needs_approval;
        for note in later.notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
    }
}

/// Returns the objects that an action changes, as manifests.
pub(crate) fn manifests_of(action: &Action) -> Vec<ObjectRef> {
    let mut objects = action.objects();
    for object in &mut objects {
        object.kind.insert_str(0, GIT_KIND_PREFIX);
    }
    objects
}

/// Returns the first of them, which snapshots and receipts name.
pub(crate) fn first_manifest(action: &Action) -> ObjectRef {
    manifests_of(action).into_iter().next().unwrap_or_default()
}

fn workload_key(action: &Action) -> Key {
    let service = &action.service;
    let (kind, name) = service
        .name
        .split_once('/')
        .unwrap_or(("Deployment", &service.name));
    Key {
        kind: kind.to_owned(),
        namespace: service.namespace.clone(),
        name: name.to_owned(),
    }
}

pub(crate) fn target_key(action: &Action) -> Key {
    let ObjectRef {
        kind,
        namespace,
        name,
    } = action.objects().into_iter().next().unwrap_or_default();
    Key {
        kind,
        namespace,
        name,
    }
}

/// Returns true for one step that brings a deleted object back.
pub(crate) fn is_creation(action: &Action) -> bool {
    matches!(action.remediation.steps(), [step] if step.operation == Operation::Create)
}

/// Returns the object whose application gets the edit. No application has a new object yet.
pub(crate) fn anchor_key(action: &Action) -> Key {
    if is_creation(action) || action.remediation == Remediation::Quarantine {
        workload_key(action)
    } else {
        target_key(action)
    }
}

/// Refuses what no manifest can do.
pub(crate) fn ensure_supported(work: &Work) -> EditResult<()> {
    let action = work.action();
    match (work, &action.remediation) {
        (_, Remediation::RenewCertificate { .. }) => {
            Err("a certificate can be renewed only through the cluster's API, not through git".to_owned())
        }
        _ if action.replaces_pods() && workload_key(action).kind == "Rollout" => {
            Err("Picket does not replace the pods of an Argo Rollout through git; edit its manifest yourself".to_owned())
        }
        (Work::Undo { .. }, _) if action.effects().undo == Reversibility::None => {
            Err(format!("{} cannot be undone", action.kind()))
        }
        (Work::Undo { receipt, .. }, _) if receipt.object != first_manifest(action) => {
            Err("the receipt belongs to another object".to_owned())
        }
        _ => Ok(()),
    }
}

/// Refuses an action that was computed from other values than git has.
fn check_against_live(
    remediation: &Remediation,
    object: &Value,
    fields: &FieldsByPointer,
    live: &LiveTarget,
) -> EditResult<()> {
    let or_default = |object: &Value, pointer: &str| match value_at(object, pointer) {
        Value::Null if pointer.ends_with("eplicas") => json!(1),
        value => value.clone(),
    };
    let as_written = live.object.as_ref().map(Adjustment::taken_back);
    for (pointer, new) in fields {
        let (in_git, amount) = (or_default(object, pointer), quantity::parse_json_field);
        match (
            remediation,
            as_written.as_ref().map(|live| or_default(live, pointer)),
        ) {
            // A revert checks its own values, and a restart's time is rarely in git.
            (Remediation::RolloutRestart | Remediation::RevertChange { .. }, _) => {}
            (_, Some(live)) if !difference::is_same(pointer, &in_git, &live) => {
                return Err(format!(
                    "git has {in_git} for {pointer}, but the cluster has {live}: sync it first"
                ));
            }
            (Remediation::SetMemoryLimit { .. }, None) if amount(&in_git) > amount(new) => {
                return Err(format!("git already has the higher limit {in_git}"));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns the fields that an action sets in the object that was found, or why it must not.
pub(crate) fn wanted_fields(
    found: &Found,
    remediation: &Remediation,
    live: &LiveTarget,
) -> EditResult<FieldsByPointer> {
    check_editable(&found.levels, &found.key)?;
    let fields = fields_for_action(remediation, found.object(), RESTART_TIME)?;
    check_against_live(remediation, found.object(), &fields, live)?;
    Ok(fields)
}

fn check_editable(levels: &[Level], key: &Key) -> EditResult<()> {
    let managed = &object_in(levels, key)["metadata"]["labels"]["picket.dev/managed"];
    if object_in(levels, key).is_null() {
        Err(format!("its application does not define {key}"))
    } else if !object_in(levels, &key.duplicate()).is_null() {
        Err(format!("its application defines {key} twice"))
    } else if *managed == "false" || *managed == false {
        Err(format!("{key} is labelled picket.dev/managed=false"))
    } else {
        Ok(())
    }
}

/// Writes the file of a quarantine's NetworkPolicy, and lists it in the kustomization.
fn write_policy(search: &mut Search<'_>, key: &Key, spec: Value) -> EditResult<FieldsByPointer> {
    let existing = search.object(key);
    if !existing.is_null() && existing["metadata"]["labels"][MANAGED_BY_LABEL] != "picket" {
        return Err("a policy of this name exists and was not created by Picket".to_owned());
    }
    let metadata = json!({"name": key.name, "namespace": key.namespace, "labels": {MANAGED_BY_LABEL: "picket"}});
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": key.kind, "metadata": metadata, "spec": spec});
    let (name, level) = (
        format!("{}.yaml", key.name),
        &search.levels[search.levels.len() - 1],
    );
    let mut edits = Edits::new();
    let path = match (
        level.files.iter().find(|path| name_of(path) == name),
        level.parts.first(),
    ) {
        (Some(path), _) => path.clone(),
        (None, Some(Part::Directory(folder, _) | Part::Kustomize(folder, _))) => {
            if let Some(file) = search.workspace.kustomization_in(folder) {
                let listed = yaml::append_list_item(
                    &search.text(&file).unwrap_or_default(),
                    "resources",
                    &json!(name),
                )?;
                edits.insert(file, Some(listed));
            }
            join(folder, &name)
        }
        _ => return Err("Picket cannot add a NetworkPolicy to a chart".to_owned()),
    };
    if existing.is_null() && search.text(&path).is_some() {
        return Err(format!(
            "{} already exists with other content",
            shown(&path)
        ));
    }
    edits.insert(path, Some(yaml::to_block_yaml(&policy)));
    let fields = FieldsByPointer::from([("/spec".to_owned(), spec)]);
    match search.attempt(key, &fields, None, &edits) {
        true => Ok(fields),
        false => Err(search
            .obstacle
            .take()
            .unwrap_or_else(|| "its kustomization would change the policy".to_owned())),
    }
}

/// Finds the edit of an action or undo in an application.
pub(crate) fn plan(
    workspace: &mut Workspace,
    found: Found,
    work: &Work,
    live: &LiveTarget,
) -> EditResult<Plan> {
    let (action, start) = (work.action(), found.levels.clone());
    let (key, mut search) = (
        target_key(action),
        Search::new(workspace, found.app, found.levels),
    );
    let (old, mut notes) = (object_in(&start, &key), Vec::new());
    check_editable(&search.levels, &found.key)?;
    let fields = match (work, &action.remediation) {
        (Work::Undo { receipt, .. }, Remediation::Quarantine) => {
            search.undo(&key, receipt)?;
            write_policy(&mut search, &key, lifted_policy_spec())?
        }
        (Work::Undo { receipt, .. }, _) => search.undo(&key, receipt)?,
        (_, Remediation::Quarantine) => {
            let spec =
                PodSelector::from_workload(search.object(&found.key)).isolation_policy_spec()?;
            write_policy(&mut search, &key, spec)?
        }
        (_, Remediation::Rollback { .. }) => {
            let (fields, note) = search.roll_back(&key, live)?;
            notes.push(note);
            if fields.keys().any(|pointer| pointer.ends_with("/image")) {
                notes.extend(search.updater_warning());
            }
            fields
        }
        (_, remediation) => {
            let fields = fields_for_action(remediation, old, RESTART_TIME)?;
            check_against_live(remediation, old, &fields, live)?;
            search.set_fields(&key, &fields)?;
            fields
        }
    };
    if action
        .remediation
        .revert()
        .is_some_and(|revert| revert.needs_restart)
    {
        check_editable(&search.levels, &workload_key(action))?;
        search.set_fields(
            &workload_key(action),
            &fields_for_action(&Remediation::RolloutRestart, old, RESTART_TIME)?,
        )?;
    }
    let end = search.levels.clone();
    let side_effects = search.side_effects(&[workload_key(action)]);
    let needs_approval = !side_effects.is_empty();
    notes.extend(search.range_warnings());
    notes.extend(side_effects);
    let (before, after) = (
        values_at(old, fields.keys()),
        values_at(object_in(&end, &key), fields.keys()),
    );
    let outcome = Outcome {
        edits: search.edits,
        before,
        after,
        notes,
        levels: [start, end],
        needs_approval,
        ..Outcome::default()
    };
    finish(workspace, outcome)
}

/// Finds the edit through the pointers of a `helm` entry. `path` is its file in the workspace.
pub(crate) fn plan_unrendered(
    workspace: &Workspace,
    path: &str,
    values: &HelmValues,
    work: &Work,
    live: &LiveTarget,
) -> EditResult<Plan> {
    finish(
        workspace,
        unrendered::edit(workspace, path, values, work, live)?,
    )
}

fn finish(workspace: &Workspace, outcome: Outcome) -> EditResult<Plan> {
    let Outcome {
        edits,
        before,
        after,
        notes,
        levels,
        needs_approval,
        steps,
        side_effects,
        harmless,
        key,
    } = outcome;
    let path = edits
        .keys()
        .next()
        .filter(|_| before != after || !steps.is_empty())
        .ok_or("already in the desired state")?;
    let (diff, changed) = patch_text::describe(workspace, &edits, &levels);
    let harmless = harmless.unwrap_or_else(|| {
        HarmlessValues::of(&Receipt {
            before: before.clone(),
            after: after.clone(),
            ..Receipt::default()
        })
    });
    // After another commit, the same lines may reach a workload that the approver did not see.
    let side_effects = side_effects.concat();
    // A plain digest of a hidden value would let anyone test guesses. Without a key, the notes stand
    // for those values, because they name the commit from which a rollback takes them.
    let covered = match (key, harmless.mask(&changed)) {
        (Some(key), _) => key.digest(format!("{changed}{side_effects}").as_bytes()),
        (None, masked) if masked != changed => masked + &notes.concat(),
        (None, masked) => masked + &side_effects,
    };
    let change = |(path, text): (&String, &Option<String>)| FileChange {
        path: shown(path).to_owned(),
        mode: match text {
            None => "0",
            Some(_) if workspace.is_executable(path) => "100755",
            Some(_) => "100644",
        }
        .to_owned(),
        text: text.clone().unwrap_or_default(),
    };
    Ok(Plan {
        changes: edits.iter().map(change).collect(),
        owners_below: levels[1]
            .iter()
            .rev()
            .position(|level| level.files.contains(path))
            .unwrap_or(0),
        files: levels[0]
            .iter()
            .flat_map(|level| level.files.iter().cloned())
            .collect(),
        path: path.clone(),
        before,
        after,
        steps,
        masked_diff: harmless.mask(&diff),
        diff,
        digest: Digest::of(covered.as_bytes()),
        notes,
        needs_approval,
    })
}
