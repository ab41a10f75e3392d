//! Finds the pod template that a rollback or its undo writes. The receipt has only a masked diff,
//! so the undo takes the true values from the revision that the rollback replaced.

use super::plan::PlanInput;
use crate::read::{reader, revisions};
use picket_core::action::Digest;
use picket_core::kinds::restart::RESTARTED_AT_POINTER;
use picket_core::kinds::rollback;
use picket_core::masking::{TEMPLATE, TEMPLATE_DIGEST};
use picket_core::outcome::Receipt;
use serde_json::{Value, json};

/// The key in a receipt's `before` of the replaced revision's UID.
pub(crate) const REVISION_UID: &str = "/masked/revision_uid";
/// The key of a template's last restart, which its digest leaves out.
const RESTARTED_AT: &str = "/masked/restarted_at";
pub(crate) const TEMPLATE_HAS_CHANGED: &str =
    "its pod template has since been changed by another client, and an undo would overwrite that";

/// Reads what a rollback needs from the namespace's revisions.
pub(super) fn read_revision(
    reading: &mut PlanInput,
    sets: &[Value],
    to_revision: i64,
) -> Result<(), String> {
    let workload = reading.target.as_ref().unwrap_or(&Value::Null);
    if revisions::was_rolled_back(sets, workload, to_revision) {
        return Err(format!(
            "revision {to_revision} was replaced by an earlier rollback"
        ));
    }
    reading.template = revisions::template_of_revision(workload, sets, to_revision);
    let existing = &workload["spec"]["template"];
    let is_same = |template| revisions::are_templates_equivalent(template, existing);
    if reading.template.as_ref().is_some_and(is_same) {
        return Err(format!(
            "revision {to_revision} has the same pod template as the current revision"
        ));
    }
    let replaced = revisions::current_revision(workload, sets);
    let uid = replaced.and_then(|set| reader::text_at(set, "/metadata/uid"));
    reading.replaced_revision_uid = uid.map(str::to_owned);
    Ok(())
}

/// Returns the template that the receipt's rollback replaced. The digest decides, because anyone
/// can edit a ReplicaSet. The UID chooses among revisions that differ only by a restart.
pub(super) fn replaced_template(
    workload: &Value,
    sets: &[Value],
    receipt: &Receipt,
) -> Option<Value> {
    let digest = receipt.before.get(TEMPLATE_DIGEST)?;
    let own = sets.iter().filter(|set| reader::is_owned_by(set, workload));
    own.filter_map(|set| Some((set, revisions::template_to_restore(set)?)))
        .filter(|(_, template)| digest_of(workload, template) == *digest)
        .max_by_key(|(set, _)| set.pointer("/metadata/uid") == receipt.before.get(REVISION_UID))
        .map(|(_, template)| template)
}

/// Covers the whole template and the workload's UID, so that a single value cannot be guessed.
pub(crate) fn digest_of(workload: &Value, template: &Value) -> Value {
    let template = revisions::normalize_template(template);
    let mut content = json!([workload["metadata"]["uid"], template]);
    content.sort_all_objects();
    json!(Digest::of(content.to_string().as_bytes()).0)
}

fn last_restart(template: &Value) -> &Value {
    let pointer = RESTARTED_AT_POINTER.trim_start_matches(TEMPLATE);
    template.pointer(pointer).unwrap_or(&Value::Null)
}

/// Replaces the pod templates of a receipt by what may leave the cluster.
pub(super) fn mask(mut receipt: Receipt, reading: &PlanInput) -> Receipt {
    let (Some(workload), Some(written)) = (&reading.target, receipt.after.get(TEMPLATE)) else {
        return receipt;
    };
    let replaced = &workload["spec"]["template"];
    let before = [
        (TEMPLATE_DIGEST.to_owned(), digest_of(workload, replaced)),
        (RESTARTED_AT.to_owned(), last_restart(replaced).clone()),
        (
            REVISION_UID.to_owned(),
            json!(reading.replaced_revision_uid),
        ),
    ];
    let after = [
        (TEMPLATE_DIGEST.to_owned(), digest_of(workload, written)),
        (RESTARTED_AT.to_owned(), last_restart(written).clone()),
    ];
    receipt.before.extend(before);
    receipt.after.extend(after);
    receipt.masked()
}

/// Returns the receipt with the true templates, if the workload still has the one that was written.
pub(super) fn unmask(receipt: &Receipt, reading: &PlanInput) -> Result<Receipt, String> {
    let workload = reading.target.as_ref().ok_or("it no longer exists")?;
    let current = &workload["spec"]["template"];
    if receipt.after.get(TEMPLATE_DIGEST) != Some(&digest_of(workload, current))
        || receipt.after.get(RESTARTED_AT) != Some(last_restart(current))
    {
        return Err(TEMPLATE_HAS_CHANGED.to_owned());
    }
    let mut replaced = reading.template.clone().ok_or_else(|| {
        let kind = revisions::revision_kind(workload).as_str();
        let uid = receipt.before.get(REVISION_UID).and_then(Value::as_str);
        let uid = uid.map(|uid| format!(" (UID {uid})")).unwrap_or_default();
        format!(
            "the revision from before the rollback is gone, and Picket keeps no copy of its \
             values. Deploy that release again yourself. Its {kind}{uid} was edited or deleted, \
             possibly because of the workload's revisionHistoryLimit"
        )
    })?;
    // The controller may not have made a revision for a restart just before the rollback.
    if let Some(time @ Value::String(_)) = receipt.before.get(RESTARTED_AT) {
        replaced["metadata"]["annotations"][revisions::RESTARTED_AT_ANNOTATION] = time.clone();
    }
    let [before, after] = [replaced, current.clone()].map(rollback::fields);
    Ok(receipt.unmasked(before, after))
}
