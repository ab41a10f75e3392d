//! Reads kustomizations: what they change in a manifest, and which of them list it.

use super::{folder_of, join_path};
use crate::git::RepositoryFile;
use crate::yaml::{self, EditResult};
use picket_core::action::RemediationKind;
use serde_json::Value;

/// Returns true for the file names that Kustomize uses.
pub(crate) fn is_kustomization(path: &str) -> bool {
    matches!(
        path.rsplit('/').next(),
        Some("kustomization.yaml" | "kustomization.yml" | "Kustomization")
    )
}

fn parse_kustomization(file: &RepositoryFile) -> EditResult<Value> {
    let documents = yaml::parse(&file.text).map_err(|why| format!("{}: {why}", file.path))?;
    let root = documents
        .first()
        .and_then(|document| document.root.as_ref());
    root.map_or(Ok(Value::Null), yaml::node_to_json)
        .map_err(|why| format!("{}: {why}", file.path))
}

fn items_under<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value
        .get(key)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

/// Returns why a change of the manifest would not reach the cluster unmodified, or why a
/// kustomization cannot be read. `None` if there is no obstacle.
pub(crate) fn edit_refusal_reason(
    kustomizations: &[RepositoryFile],
    kind: &str,
    name: &str,
    remediation: RemediationKind,
) -> Option<String> {
    kustomizations
        .iter()
        .find_map(|file| match parse_kustomization(file) {
            Ok(kustomization) => override_reason(&kustomization, kind, name, remediation)
                .map(|why| format!("{} {why}", file.path)),
            Err(why) => Some(why),
        })
}

fn override_reason(
    kustomization: &Value,
    kind: &str,
    name: &str,
    remediation: RemediationKind,
) -> Option<String> {
    if ["namePrefix", "nameSuffix"].iter().any(|key| {
        kustomization
            .get(key)
            .and_then(Value::as_str)
            .is_some_and(|text| !text.is_empty())
    }) {
        return Some("changes names".to_owned());
    }
    if remediation == RemediationKind::Scale
        && items_under(kustomization, "replicas")
            .any(|r| r.get("name").and_then(Value::as_str) == Some(name))
    {
        return Some(format!("sets the replicas of {name}"));
    }
    if remediation == RemediationKind::Rollback
        && items_under(kustomization, "images").next().is_some()
    {
        return Some(
            "sets images, so the manifest's history does not show what was deployed".to_owned(),
        );
    }
    let keys = ["patches", "patchesStrategicMerge", "patchesJson6902"];
    let meant = keys
        .iter()
        .flat_map(|key| items_under(kustomization, key))
        .any(|patch| patch_may_target_object(patch, kind, name));
    meant.then(|| format!("patches {name}"))
}

/// Returns true if a patch may apply to the object: it contains the name, or it selects objects by
/// something other than a literal name.
fn patch_may_target_object(patch: &Value, kind: &str, name: &str) -> bool {
    let field = |key: &str| {
        patch
            .get("target")
            .and_then(|target| target.get(key))
            .and_then(Value::as_str)
    };
    let by_selector = patch.get("target").is_some()
        && field("name").is_none()
        && field("kind").is_none_or(|of| of == kind);
    // Target names are regular expressions. If the name may be a pattern, assume that it matches.
    let by_pattern = field("name").is_some_and(|of| {
        of.contains(['*', '.', '|', '[', '(']) && field("kind").is_none_or(|k| k == kind)
    });
    by_selector || by_pattern || patch.to_string().contains(name)
}

/// Returns the namespace set by the nearest kustomization above the manifest, or
/// `None` if none sets one.
pub(crate) fn namespace_of(
    kustomizations: &[RepositoryFile],
    manifest: &str,
) -> EditResult<Option<String>> {
    let mut folder = folder_of(manifest);
    loop {
        for file in kustomizations
            .iter()
            .filter(|file| folder_of(&file.path) == folder)
        {
            if let Some(namespace) = parse_kustomization(file)?
                .get("namespace")
                .and_then(Value::as_str)
            {
                return Ok(Some(namespace.to_owned()));
            }
        }
        if folder.is_empty() {
            return Ok(None);
        }
        folder = folder_of(folder);
    }
}

/// Returns the kustomizations that list the manifest. Each comes with the text that would list
/// a file `name` next to it.
///
/// # Errors
/// Returns an error if a kustomization cannot be read.
pub(crate) fn kustomizations_listing<'a>(
    kustomizations: &'a [RepositoryFile],
    manifest: &str,
    name: &str,
) -> EditResult<Vec<(&'a RepositoryFile, String)>> {
    let mut found = Vec::new();
    for file in kustomizations {
        let read = parse_kustomization(file)?;
        let listed = items_under(&read, "resources")
            .filter_map(Value::as_str)
            .find(|path| join_path(folder_of(&file.path), path) == manifest);
        if let Some(path) = listed {
            let beside = path
                .rsplit_once('/')
                .map_or_else(|| name.to_owned(), |(folder, _)| format!("{folder}/{name}"));
            found.push((file, beside));
        }
    }
    Ok(found)
}
