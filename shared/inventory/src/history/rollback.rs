//! Finds what a rollback changes. The observer keeps no old pod templates, so it takes the recorded
//! edits back instead.

use super::tracked::{self, HashKey};
use super::{History, difference, identity};
use crate::Kind;
use picket_core::change::HIDDEN_VALUE;
use picket_core::change::{ChangeType, FieldChange, FieldPath, FieldValue, ObjectChange, PathStep};
use picket_core::ids::ServiceId;
use picket_core::masking::{HIDDEN, Mask, TEMPLATE};
use picket_core::revisions::{Revision, RevisionHistory};
use serde_json::Value;

/// The observer describes rollbacks at every look, so it leaves out the unlikely ones.
const TARGETS_MAX: usize = 3;
const RELEASE_AGE_MAX_MS: i64 = 6 * 3_600_000;
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// Returns the fields in which two pod templates differ, images first. It hides the same values as
/// a receipt does.
#[must_use]
pub fn template_changes(old: &Value, new: &Value) -> Vec<FieldChange> {
    // This key is no secret, so no hash may be returned.
    let key = HashKey::default();
    let mut mask = Mask::default();
    let [old, new] = [old, new].map(|raw| mask.apply(TEMPLATE, raw));
    let [old, new] = [old, new].map(|masked| tracked::copy(Kind::Pod, &masked, false, &key));
    let ends_with = |field: &FieldChange, name: &str| matches!(field.path.0.last(), Some(PathStep::Key(key)) if key == name);
    let mut fields = difference::between(&old, &new);
    fields.retain(|field| !ends_with(field, RESTARTED_AT));
    fields.sort_by_key(|field| !ends_with(field, "image"));
    for field in &mut fields {
        for value in [&mut field.before, &mut field.after] {
            let parsed = value.parsed().unwrap_or_default();
            let is_masked = parsed.as_str().is_some_and(|text| text.starts_with(HIDDEN));
            if is_masked || matches!(value, FieldValue::Redacted(_)) {
                *value = FieldValue::Redacted(format!("\"{HIDDEN_VALUE}\""));
            }
        }
    }
    fields
}

impl History {
    /// Returns the content of [`RevisionHistory::rollbacks`].
    #[must_use]
    pub fn rollbacks(
        &self,
        service: &ServiceId,
        known: &RevisionHistory,
    ) -> Vec<(i64, Vec<FieldChange>)> {
        let targets = known.restorable().take(TARGETS_MAX);
        let described =
            |to: &Revision| Some((to.number, self.rollback(service, &known.revisions, to)?));
        targets.map_while(described).collect()
    }

    /// Returns `None` unless the history has an edit for each revision after `to`.
    fn rollback(
        &self,
        service: &ServiceId,
        all: &[Revision],
        to: &Revision,
    ) -> Option<Vec<FieldChange>> {
        let (name, created) = (service.workload_name(), to.created?);
        let newest_first = self.changes_in(&service.namespace).iter().rev();
        let now = self.now.unwrap_or_default();
        let mut recent = newest_first
            .clone()
            .take_while(|one| now.since_ms(one.at) <= RELEASE_AGE_MAX_MS);
        recent.find(|one| one.object.name == name)?;
        let kind = service
            .name
            .split_once('/')
            .map_or("Deployment", |(kind, _)| kind);
        let workload = self
            .objects
            .get(Kind::from_name(kind)?, &service.namespace, name)?;
        let (object, template) = (
            identity(workload),
            FieldPath::of_keys(&["spec", "template"]),
        );
        let is_release = |change: &&ObjectChange| {
            change.object == object
                && change.change_type == ChangeType::Edited
                && change.at > created
                && change
                    .fields
                    .iter()
                    .any(|one| one.path.0.starts_with(&template.0))
        };
        let mut edits = Vec::from_iter(newest_first.filter(is_release));
        let count = usize::try_from(all.first()?.number - to.number).ok()?;
        if edits.len() < count {
            return None;
        }
        // A revision that came back keeps its first date, which the history may not reach.
        if all
            .iter()
            .any(|one| one.number < to.number && one.created > to.created)
        {
            edits.truncate(count);
        }
        let present = self.whole(workload);
        let mut earlier = present.clone();
        for field in edits.iter().flat_map(|edit| &edit.fields) {
            field.path.set(&mut earlier, field.before.parsed());
        }
        Some(template_changes(
            template.get(present)?,
            template.get(&earlier)?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_core::revisions::TemplateId;
    use picket_core::time::Timestamp;
    use serde_json::json;

    #[test]
    fn hides_an_annotation_that_looks_harmless() {
        let [old, new] =
            ["k7Qz", "p2Wx"].map(|value| json!({"metadata": {"annotations": {"db": value}}}));
        let said = FieldChange::summary(&template_changes(&old, &new));
        assert!(said.ends_with("db changed (values hidden)"), "{said}");
    }

    #[test]
    fn describes_each_rollback_whose_edits_were_seen() {
        let (mut history, mut known) = (History::default(), RevisionHistory::default());
        let registry = "r".repeat(80);
        for (number, password) in [(1, "a"), (2, "a"), (3, "b"), (4, "b")] {
            let (at, image) = (Timestamp(number * 1000), format!("{registry}/api:{number}"));
            let env = json!([{"name": "DB", "value": password}]);
            let pod = json!({"containers": [{"name": "api", "image": image, "env": env}]});
            let mut api = json!({"metadata": {"namespace": "shop", "name": "api", "uid": "u"}});
            api["spec"] = json!({"template": {"spec": pod}});
            history.set_time(at);
            if number > 1 {
                history.put(Kind::Deployment, &api);
            }
            let revision = Revision {
                number,
                template: TemplateId::from_template(&image),
                created: Some(at),
                ready_since: None,
            };
            known.revisions.insert(0, revision);
        }
        known.rollbacks = history.rollbacks(&ServiceId::new("east", "shop", "api"), &known);
        let said = |to| known.rollback_changes(to).map(FieldChange::summary);
        assert_eq!(said(3).unwrap(), "image api:4 → api:3");
        assert_eq!(
            said(2).unwrap(),
            "image api:4 → api:2, env[DB].value changed (values hidden)"
        );
        assert_eq!(said(1), None);
    }
}
