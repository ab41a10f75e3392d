//! Computes the write of `revert_change`.

use super::patch::{FieldsByPointer, escape_segment, values_at};
use picket_core::change::{FieldPath, PathStep};
use picket_core::revert::{Revert, state_of};
use serde_json::Value;

/// Returns the fields that take the change back, unless the object has changed again.
pub(crate) fn fields_to_write(revert: &Revert, target: &Value) -> Result<FieldsByPointer, String> {
    revert.check().map_err(String::from)?;
    if target["metadata"]["uid"] != revert.object.uid.as_str() {
        return Err("it was deleted and created again after the change".to_owned());
    }
    // The state of a ConfigMap is only a short checksum.
    let mut fields = revert.fields.iter();
    let has_other_data = revert.object.kind == "ConfigMap"
        && fields.any(|field| field.path.get(target) != field.after.parsed().as_ref());
    if has_other_data || state_of(target) != revert.state {
        return Err("it has changed again since the change to revert".to_owned());
    }
    let mut restored = target.clone();
    for field in &revert.fields {
        field.path.set(&mut restored, field.before.parsed());
    }
    let pointers: Vec<String> = revert.fields.iter().map(|f| pointer(&f.path)).collect();
    Ok(values_at(&restored, &pointers))
}

/// Returns the pointer of the field, or of the first list on its path: a merge patch replaces a
/// list as a whole, and an index may mean another item by the time of an undo.
fn pointer(path: &FieldPath) -> String {
    let keys = path.0.iter().map_while(|step| match step {
        PathStep::Key(key) => Some(format!("/{}", escape_segment(key))),
        PathStep::Item { .. } => None,
    });
    keys.collect()
}
