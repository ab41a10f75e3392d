//! Plans the undo of an action [M5].

use super::{
    ACTION_ID_POINTER, EditedFile, Manifest, PlanInput, object_key, quarantine, restore_entry,
    target_object,
};
use crate::pointer::{FieldsByPointer, values_at};
use crate::yaml::EditResult;
use picket_core::action::{Action, Remediation, Reversibility};
use picket_core::outcome::Receipt;
use picket_core::quarantine::lifted_policy_spec;
use serde_json::Value;

/// Every field that the action wrote must be unchanged. Only these fields are restored. If the file
/// is still exactly as the action left it, the earlier file is restored byte by byte.
pub(super) fn plan_undo_edit(
    action: &Action,
    reading: &PlanInput,
    found: Option<&Manifest>,
    receipt: &Receipt,
) -> EditResult<EditedFile> {
    if action.kind().reversibility() == Reversibility::None {
        return Err(format!("{} cannot be undone", action.kind()));
    }
    if receipt.object != target_object(action) {
        return Err("the receipt belongs to another object".to_owned());
    }
    let (file, found) = reading
        .file
        .as_ref()
        .zip(found)
        .ok_or("it does not exist any more")?;
    let written = |fields: &FieldsByPointer| -> FieldsByPointer {
        fields
            .iter()
            .filter(|(pointer, _)| *pointer != ACTION_ID_POINTER)
            .map(|(p, v)| (p.clone(), v.clone()))
            .collect()
    };
    let (before, after) = (written(&receipt.before), written(&receipt.after));
    for (pointer, value) in values_at(&found.object, after.keys()) {
        if after[&pointer] != value {
            // Nobody has checked a ConfigMap's new value for secrets.
            let value = if pointer.starts_with("/data") {
                "another value".into()
            } else {
                value
            };
            return Err(format!(
                "{pointer} was changed by another writer: it is {value}, but the action set it to \
                 {}",
                after[&pointer]
            ));
        }
    }
    let keys: Vec<String> = before.keys().cloned().collect();
    if matches!(action.remediation, Remediation::Quarantine) {
        return Ok((
            keys,
            quarantine::network_policy_yaml(&action.service, &lifted_policy_spec()),
        ));
    }
    if let Some(earlier) = reading
        .earlier
        .as_ref()
        .filter(|_| reading.left.as_ref() == Some(&file.text))
    {
        return Ok((keys, earlier.clone()));
    }
    let changed: FieldsByPointer = before
        .into_iter()
        .filter(|(pointer, value)| after.get(pointer) != Some(value))
        .collect();
    let (whole, single): (FieldsByPointer, FieldsByPointer) = changed
        .into_iter()
        .partition(|(_, value)| value.is_object() || value.is_array());
    let mut file = file.clone();
    file.text = reading.with_fields(&file, found, &single)?;
    for pointer in whole.keys() {
        let earlier = reading.earlier.as_ref().ok_or(
            "the branch no longer contains the version of the file from before the action",
        )?;
        file.text = restore_entry(&file, object_key(&target_object(action)), pointer, earlier)?;
    }
    let now = reading.find_target_manifest(&file.text, &target_object(action))?;
    let restored = values_at(&now.object, whole.keys());
    if restored
        .iter()
        .any(|(pointer, value): (&String, &Value)| whole.get(pointer) != Some(value))
    {
        return Err(
            "the restored file lacks the values that were recorded before the action".to_owned(),
        );
    }
    Ok((keys, file.text))
}
