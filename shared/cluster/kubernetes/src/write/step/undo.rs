//! Keeps what a step has overwritten in its receipt. The actuator seals it to itself, so nobody
//! else can read the values, or choose what an undo writes.

use super::{canonical, content, differences, is_metadata, restart_path};
use crate::write::stamp;
use picket_core::action::Digest;
use picket_core::change::{FieldPath, PathStep};
use picket_core::outcome::Receipt;
use picket_core::steps::{CHANGE_BYTES_MAX, ObjectStep, Operation};
use picket_sealing::ActuatorKey;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The key of the sealed [`UndoRecord`] in a receipt's `after`. People see nothing below `/masked`.
const RECORD_KEY: &str = "/masked/undo";
/// The fields of a created object that must be as written for its deletion.
const CREATED_FIELDS: [&str; 3] = ["spec", "data", "binaryData"];

#[derive(Serialize, Deserialize)]
pub(crate) struct UndoRecord {
    uid: Value,
    fields: Vec<WrittenField>,
}

#[derive(Serialize, Deserialize)]
struct WrittenField {
    path: FieldPath,
    earlier: Option<Value>,
    written: Digest,
}

impl WrittenField {
    fn new(path: FieldPath, before: &Value, after: &Value) -> Self {
        Self {
            earlier: path.get(before).cloned(),
            written: digest_at(&path, after),
            path,
        }
    }

    fn is_in(&self, object: &Value) -> bool {
        // Otherwise the undo of a removed field could add a container that has gone since.
        let steps = &self.path.0;
        let last_item = steps
            .iter()
            .rposition(|step| matches!(step, PathStep::Item { .. }));
        last_item.is_none_or(|at| FieldPath(steps[..=at].to_vec()).get(object).is_some())
            && digest_at(&self.path, object) == self.written
    }
}

fn digest_at(path: &FieldPath, object: &Value) -> Digest {
    Digest::of(&canonical(json!(path.get(object))))
}

fn context(step: &ObjectStep, receipt: &Receipt) -> String {
    json!(["undo", step.digest(), entry_of(receipt)]).to_string()
}

fn entry_of(receipt: &Receipt) -> Option<&str> {
    let id = stamp::annotation_pointer(stamp::ACTION_ID);
    receipt.after.get(&id)?.as_str()
}

impl UndoRecord {
    /// Records the difference between the target and the answer to the dry run of a patch.
    ///
    /// # Errors
    /// Returns a message if a receipt has no room for the values.
    pub(crate) fn of_patch(
        step: &ObjectStep,
        target: &Value,
        answered: &Value,
    ) -> Result<Self, String> {
        let (before, after) = (content(target), content(answered));
        let is_edited = |path: &FieldPath| {
            let mut edited = step.edits.iter().map(|edit| &edit.path.0);
            edited.any(|edited| path.0.starts_with(edited) || edited.starts_with(&path.0))
        };
        let mut paths = differences(&before, &after);
        paths.retain(|path| !is_metadata(path) || is_edited(path));
        if step.operation == Operation::PatchAndRestart {
            paths.retain(|path| *path != restart_path());
        }
        let field = |path| WrittenField::new(path, &before, &after);
        let record = Self {
            uid: target["metadata"]["uid"].clone(),
            fields: paths.into_iter().map(field).collect(),
        };
        if json!(record).to_string().len() > CHANGE_BYTES_MAX {
            return Err(format!(
                "the restore would overwrite more than {} KiB, which Picket could not put back",
                CHANGE_BYTES_MAX / 1024
            ));
        }
        Ok(record)
    }

    /// Needs the answer to the creation itself: a later read may find a copy with another UID.
    pub(crate) fn of_creation(answered: &Value) -> Self {
        let created = content(answered);
        let field = |key| WrittenField::new(FieldPath::of_keys(&[key]), &Value::Null, &created);
        Self {
            uid: answered["metadata"]["uid"].clone(),
            fields: CREATED_FIELDS.map(field).into(),
        }
    }

    /// Adds the record to a receipt, which must have its action's id.
    pub(crate) fn seal_into(&self, receipt: &mut Receipt, step: &ObjectStep, key: &ActuatorKey) {
        let sealed = key.seal(&context(step, receipt), json!(self).to_string().as_bytes());
        receipt.after.insert(RECORD_KEY.to_owned(), sealed.into());
    }

    fn open(receipt: &Receipt, step: &ObjectStep, key: &ActuatorKey) -> Result<Self, &'static str> {
        let sealed = receipt.after.get(RECORD_KEY).and_then(Value::as_str).ok_or(
            "the API server's answer to its creation was lost, so Picket cannot tell this object \
             from a copy. Delete it yourself",
        )?;
        let text = key.open_own(&context(step, receipt), sealed).ok();
        let record = text.and_then(|text| serde_json::from_slice(&text).ok());
        record.ok_or(
            "this actuator did not seal the receipt, or has lost its key with its data folder. \
             Take the restore back yourself",
        )
    }
}

/// Returns the object as it was before the step, or `None` if the step created it.
///
/// # Errors
/// Returns a message unless the object is the one that the step wrote, with the same values [M5].
pub(crate) fn undone(
    step: &ObjectStep,
    receipt: &Receipt,
    target: Option<&Value>,
    key: &ActuatorKey,
) -> Result<Option<Value>, String> {
    let target = target.ok_or("it no longer exists")?;
    let record = UndoRecord::open(receipt, step, key)?;
    if target["metadata"]["uid"] != record.uid {
        return Err("it was deleted and created again after the restore".to_owned());
    }
    // A deletion that failed has left its own id as that of the last action.
    let is_created = step.operation == Operation::Create;
    let mark = if is_created {
        stamp::CREATED_BY
    } else {
        stamp::ACTION_ID
    };
    if stamp::annotation_value(target, mark) != entry_of(receipt) {
        return Err("it no longer has the id of this action".to_owned());
    }
    let current = content(target);
    let mut object = target.clone();
    for field in record.fields {
        if !field.is_in(&current) {
            let path = field.path;
            return Err(format!("{path} has since been changed by another client"));
        }
        field.path.set(&mut object, field.earlier);
    }
    Ok((!is_created).then_some(object))
}
