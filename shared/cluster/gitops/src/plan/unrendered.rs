//! Follows the pointers of a `helm` entry, for a chart that Picket cannot fetch.

use super::{LiveTarget, Outcome, check_against_live, fields};
use crate::pointer::{set_at_pointer, value_at, values_at};
use crate::render::{Edits, Workspace};
use crate::settings::HelmValues;
use crate::yaml::{self, EditResult};
use picket_core::action::Remediation;
use picket_core::kinds::pod_level::RESOURCES_POINTER;
use picket_core::proposal::Work;
use serde_json::{Value, json};

const CONTAINERS: &str = "/spec/template/spec/containers";

/// Returns pairs of pointers: a field of the workload, and the value that the entry maps it to.
fn mapped(values: &HelmValues) -> Vec<(String, &String)> {
    let containers = values.containers.iter().enumerate();
    let resources =
        containers.map(|(n, one)| (format!("{CONTAINERS}/{n}/resources"), &one.resources));
    let others = [
        ("/spec/replicas", &values.replicas),
        (
            "/spec/template/metadata/annotations",
            &values.pod_annotations,
        ),
    ];
    let all = others
        .into_iter()
        .map(|(field, source)| (field.to_owned(), source))
        .chain(resources);
    all.filter(|(_, source)| !source.is_empty()).collect()
}

pub(super) fn edit(
    workspace: &Workspace,
    path: &str,
    values: &HelmValues,
    work: &Work,
    live: &LiveTarget,
) -> EditResult<Outcome> {
    let remediation = &work.action().remediation;
    if matches!(
        remediation,
        Remediation::Rollback { .. } | Remediation::Harden { .. } | Remediation::Quarantine
    ) {
        return Err("this needs its chart, which Picket cannot render: add the chart's source to `repositories`".to_owned());
    }
    let mut text = workspace
        .read(path)
        .ok_or_else(|| format!("{} does not exist", values.file))?;
    // Helm ignores unknown values, so a value under a misspelt name would have no effect.
    let has_all = |document: &Value| {
        mapped(values)
            .iter()
            .all(|(_, source)| document.pointer(source).is_some())
    };
    let mut documents = yaml::documents(&text)?
        .into_iter()
        .enumerate()
        .filter(|(_, one)| has_all(one));
    let (Some((index, mut expected)), None) = (documents.next(), documents.next()) else {
        let wanted: Vec<_> = mapped(values)
            .into_iter()
            .map(|(_, source)| source.as_str())
            .collect();
        return Err(format!(
            "exactly one document of {} must set all of {}",
            values.file,
            wanted.join(", ")
        ));
    };
    let containers: Vec<_> = values
        .containers
        .iter()
        .map(|one| json!({"name": one.name}))
        .collect();
    let mut object = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    // No value maps to the pod's own resources, so an action that needs to change them is refused.
    if let Some(resources) = live
        .object
        .as_ref()
        .and_then(|live| live.pointer(RESOURCES_POINTER))
    {
        set_at_pointer(&mut object, RESOURCES_POINTER, resources);
    }
    for (field, source) in mapped(values) {
        set_at_pointer(&mut object, &field, value_at(&expected, source));
    }
    let mut after = match work {
        Work::Do { .. } => fields::fields_for_action(remediation, &object, super::RESTART_TIME)?,
        Work::Undo { receipt, .. } => receipt.before.clone(),
    };
    after.remove(super::ACTION_ID_POINTER);
    let before = values_at(&object, after.keys());
    for (field, value) in after
        .iter()
        .filter(|(field, value)| before[*field] != **value)
    {
        let source = mapped(values)
            .into_iter()
            .find_map(|(prefix, source)| Some(source.clone() + field.strip_prefix(&prefix)?));
        let source =
            source.ok_or_else(|| format!("its `helm` settings name no value for {field}"))?;
        text = yaml::set_field(&text, index, &source, value)?;
        set_at_pointer(&mut expected, &source, value);
    }
    match work {
        Work::Do { .. } => check_against_live(remediation, &object, &after, live)?,
        Work::Undo { receipt, .. }
            if before
                .iter()
                .all(|(field, now)| receipt.after.get(field) == Some(now)) => {}
        Work::Undo { .. } => return Err("the value was changed by another writer".to_owned()),
    }
    if yaml::documents(&text)?.get(index) != Some(&expected) {
        return Err(format!(
            "the edit of {} would also change other values, through an anchor",
            values.file
        ));
    }
    Ok(Outcome {
        edits: Edits::from([(path.to_owned(), Some(text))]),
        before,
        after,
        notes: vec![
            "The change was not rendered, because Picket cannot fetch the chart.".to_owned(),
        ],
        ..Outcome::default()
    })
}
