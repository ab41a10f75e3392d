//! Changes a Deployment through the Helm values that its chart renders. Plans and receipts use the
//! fields of the Deployment, so the observer can tell when the change has arrived.

use super::edit_fields;
use crate::git::RepositoryFile;
use crate::manifest::Manifest;
use crate::pointer::{self, FieldsByPointer};
use crate::settings::HelmValues;
use crate::yaml::{self, EditResult};
use picket_core::action::{Action, Remediation};
use serde_json::{Value, json};

const CONTAINERS_POINTER: &str = "/spec/template/spec/containers";

/// Returns pairs of JSON pointers: a field of the Deployment, and the Helm value that the settings
/// map it to.
fn value_pointers_by_field(values: &HelmValues) -> impl Iterator<Item = (String, &String)> {
    let resources = values
        .containers
        .iter()
        .enumerate()
        .map(|(index, container)| {
            (
                format!("{CONTAINERS_POINTER}/{index}/resources"),
                &container.resources,
            )
        });
    [
        ("/spec/replicas".to_owned(), &values.replicas),
        (
            "/spec/template/metadata/annotations".to_owned(),
            &values.pod_annotations,
        ),
    ]
    .into_iter()
    .chain(resources)
    .filter(|(_, source)| !source.is_empty())
}

/// Checks that the settings cover the action and agree with the live Deployment, if it is known.
pub(crate) fn ensure_applicable(
    values: &HelmValues,
    action: &Action,
    live: Option<&Value>,
) -> EditResult<()> {
    let (key, is_set) = match &action.remediation {
        Remediation::Scale { .. } => ("`replicas`".to_owned(), !values.replicas.is_empty()),
        Remediation::RolloutRestart => (
            "`pod_annotations`".to_owned(),
            !values.pod_annotations.is_empty(),
        ),
        Remediation::SetMemoryLimit { .. }
        | Remediation::SetResources { .. }
        | Remediation::SetRequests { .. } => {
            let mut names = action.remediation.resized_containers().into_iter();
            let missing = names.find(|name| {
                let own = values.containers.iter().find(|c| c.name == *name);
                own.is_none_or(|own| own.resources.is_empty())
            });
            let container = missing.unwrap_or_default();
            (
                format!("`resources` for the container {container}"),
                missing.is_none(),
            )
        }
        Remediation::Harden { .. } => {
            return Err(
                "charts have no common values for a security context: set the fields in \
                        the release's values yourself"
                    .to_owned(),
            );
        }
        _ => {
            return Err(
                "Picket cannot roll back a whole Helm release: revert its commit, or use \
                 `helm rollback`"
                    .to_owned(),
            );
        }
    };
    if !is_set {
        return Err(format!("its `helm` settings have no {key}"));
    }
    let Some(deployed) = live.and_then(|live| live.pointer(CONTAINERS_POINTER)) else {
        return Ok(());
    };
    let mut containers = values.containers.iter().enumerate();
    if containers.all(|(index, container)| deployed[index]["name"] == container.name) {
        Ok(())
    } else {
        Err("its `helm` settings must list the containers in the pod template's order".to_owned())
    }
}

/// Returns the only document that has all configured values. Helm ignores unknown values, so a
/// value that Picket added under a misspelt name would have no effect.
fn find_values_document(values: &HelmValues, text: &str) -> EditResult<Manifest> {
    let mut found = Vec::new();
    for (index, document) in yaml::parse(text)?.iter().enumerate() {
        let Some(root) = &document.root else { continue };
        let object = yaml::node_to_json(root)?;
        if value_pointers_by_field(values).all(|(_, source)| object.pointer(source).is_some()) {
            found.push(Manifest {
                index,
                object,
                names_namespace: false,
            });
        }
    }
    found.pop().filter(|_| found.is_empty()).ok_or_else(|| {
        let wanted: Vec<_> = value_pointers_by_field(values)
            .map(|(_, source)| source.as_str())
            .collect();
        format!(
            "exactly one document of {} must set all of {}",
            values.file,
            wanted.join(", ")
        )
    })
}

/// Returns the part of the Deployment that the values in the text determine.
pub(super) fn deployment_from_values(values: &HelmValues, text: &str) -> EditResult<Manifest> {
    let document = find_values_document(values, text)?;
    let containers: Vec<_> = values
        .containers
        .iter()
        .map(|container| json!({"name": container.name}))
        .collect();
    let mut object = json!({"spec": {"template": {"spec": {"containers": containers}}}});
    for (field, source) in value_pointers_by_field(values) {
        document
            .object
            .pointer(source)
            .filter(|value| !value.is_null())
            .and_then(|value| pointer::set_at_pointer(&mut object, &field, value))
            .ok_or_else(|| format!("{source} in {} has no value", values.file))?;
    }
    Ok(Manifest { object, ..document })
}

/// Sets the values from which these fields of the Deployment are rendered.
pub(super) fn set_values_for_fields(
    values: &HelmValues,
    file: &RepositoryFile,
    deployment: &Manifest,
    fields: &FieldsByPointer,
) -> EditResult<String> {
    let mut changed = FieldsByPointer::new();
    for (field, value) in fields {
        if deployment.object.pointer(field) != Some(value) {
            let source = value_pointers_by_field(values)
                .find_map(|(prefix, source)| Some(source.clone() + field.strip_prefix(&prefix)?))
                .ok_or_else(|| format!("its `helm` settings name no value for {field}"))?;
            changed.insert(source, value.clone());
        }
    }
    edit_fields(file, &find_values_document(values, &file.text)?, &changed)
}
