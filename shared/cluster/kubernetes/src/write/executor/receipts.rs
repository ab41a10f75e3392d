//! Builds the receipts of writes, and of undos that find nothing to write.

use super::{refusal_error, resource_version};
use crate::write::patch::{FieldsByPointer, values_at};
use crate::write::plan::{self, PlanInput};
use crate::write::{rollback, stamp};
use picket_core::ids::EntryId;
use picket_core::outcome::Receipt;
use picket_core::ports::{ActionEffectStatus, PortResult, TargetSnapshot};
use picket_core::proposal::Work;
use picket_core::time::Timestamp;
use serde_json::{Value, json};

const IS_GONE: &str = "is_gone";

/// Returns the snapshot of a deleted pod or policy. Its quarantine has ended, so the undo succeeds
/// without a write: users delete a suspect once they have examined it.
pub(super) fn snapshot_of_deleted(work: &Work) -> TargetSnapshot {
    TargetSnapshot {
        object: plan::target_object(work.action()),
        resource_version: String::new(),
        token: None,
        content: json!({IS_GONE: true}),
    }
}

/// Returns the receipt for a [`snapshot_of_deleted`], and `None` for any other snapshot.
pub(super) fn receipt_if_deleted(
    before: &TargetSnapshot,
    entry: &EntryId,
    now: Timestamp,
) -> Option<Receipt> {
    let (reading, fields) = (PlanInput::default(), FieldsByPointer::new());
    (before.content[IS_GONE] == true)
        .then(|| build_receipt(before, &reading, entry, fields, String::new(), now))
}

pub(super) fn effect_proof(
    entry: &EntryId,
    work: &Work,
    before: &TargetSnapshot,
    reading: &PlanInput,
    current: &Value,
    now: Timestamp,
) -> PortResult<ActionEffectStatus> {
    let fields = plan::fields_to_write(work, reading, entry, now)
        .map_err(|why| refusal_error(&before.object, &why))?;
    // The receipt contains the values of the dry run, not the current ones. Another client may have
    // changed them since, and an undo must detect that.
    let mut after = values_at(current, fields.keys());
    after.extend(reading.expected.clone());
    Ok(ActionEffectStatus::Effect(build_receipt(
        before,
        reading,
        entry,
        after,
        resource_version(Some(current)),
        now,
    )))
}

pub(super) fn build_receipt(
    before: &TargetSnapshot,
    reading: &PlanInput,
    entry: &EntryId,
    mut after: FieldsByPointer,
    version_after: String,
    now: Timestamp,
) -> Receipt {
    after.insert(
        stamp::annotation_pointer(stamp::ACTION_ID),
        json!(entry.as_str()),
    );
    let receipt = Receipt {
        object: before.object.clone(),
        before: values_at(
            reading.target.as_ref().unwrap_or(&Value::Null),
            after.keys(),
        ),
        after,
        resource_version_before: before.resource_version.clone(),
        resource_version_after: version_after,
        applied_at: now,
        steps: Vec::new(),
    };
    rollback::mask(receipt, reading)
}
