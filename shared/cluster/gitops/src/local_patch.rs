//! `picket savings --repo`: the changes of many workloads as one patch.

use crate::http::{array_at, text_at};
use crate::local::{LocalChange, explain};
use crate::plan::{Found, applicable_diff};
use crate::render::{Key, Workspace, join};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::BTreeMap;

/// The edits of several workloads in one repository.
#[derive(Clone, Debug, Default)]
pub struct LocalPatch {
    /// For `git apply` in the repository's folder.
    pub diff: String,
    /// For each change that was tried, in order: the notes about its edit, or why it has none.
    pub outcomes: Vec<Result<Vec<String>, String>>,
}

impl LocalPatch {
    /// Makes the changes one after another in a copy of the first one's repository, until
    /// `edits_max` have succeeded. Their names have the form `KIND/NAME`. `live` are all workloads
    /// of the cluster, each with its `kind`.
    ///
    /// # Errors
    /// Returns why the repository cannot be read.
    pub async fn find(
        changes: Vec<LocalChange>,
        live: Vec<Value>,
        edits_max: usize,
    ) -> Result<Self, String> {
        let Some(first) = changes.first().cloned() else {
            return Ok(Self::default());
        };
        first
            .in_copy(move |first, workspace| {
                first.paths(workspace)?;
                let (mut patch, mut originals, mut edits) = (Self::default(), BTreeMap::new(), 0);
                for change in &changes {
                    if edits == edits_max {
                        break;
                    }
                    workspace.restart_clock();
                    let outcome = edit(workspace, change, &live, &mut originals);
                    let outcome = explain(outcome, workspace);
                    edits += usize::from(outcome.is_ok());
                    patch.outcomes.push(outcome);
                }
                for (path, old) in originals {
                    let new = workspace.read(&join("0", &path)).unwrap_or_default();
                    patch.diff += &applicable_diff(&path, old.as_deref(), &new);
                }
                Ok(patch)
            })
            .await
    }
}

fn key_of(workload: &Value) -> Key {
    let text = |pointer| text_at(workload, pointer).to_owned();
    Key {
        kind: text("/kind"),
        namespace: text("/metadata/namespace"),
        name: text("/metadata/name"),
    }
}

fn edit(
    workspace: &mut Workspace,
    change: &LocalChange,
    live: &[Value],
    originals: &mut BTreeMap<String, Option<String>>,
) -> EditResult<Vec<String>> {
    let is_own = |workload: &&Value| {
        let key = key_of(workload);
        key.namespace == change.namespace
            && change.name.split_once('/') == Some((&key.kind, &key.name))
    };
    let own = live.iter().find(is_own).unwrap_or(&Value::Null);
    let found = change.locate(workspace, own)?;
    if let Some(other) = live
        .iter()
        .find(|other| shares_files(workspace, change, &found, [own, other]))
    {
        let Key {
            namespace, name, ..
        } = key_of(other);
        let hint = if namespace == change.namespace {
            ""
        } else {
            "; if they are not, add --namespace"
        };
        return Err(format!(
            "the same files could be those of {namespace}/{name}{hint}"
        ));
    }
    let plan = change.plan(workspace, found)?;
    if workspace.failure.is_some() {
        return Err("a rendering failed".to_owned());
    }
    for file in plan.changes {
        let path = join("0", &file.path);
        originals
            .entry(file.path)
            .or_insert_with(|| workspace.read(&path));
        workspace.keep(&path, &file.text)?;
    }
    Ok(plan.notes)
}

/// A chart, or a manifest without a namespace, may be deployed several times. An edit for the idle
/// copy would then shrink the busy one too.
fn shares_files(
    workspace: &mut Workspace,
    change: &LocalChange,
    found: &Found,
    [own, other]: [&Value; 2],
) -> bool {
    let sizes = |workload: &Value| -> Vec<[Value; 2]> {
        let containers = array_at(workload, "/spec/template/spec/containers").iter();
        containers
            .map(|container| {
                [
                    container["name"].clone(),
                    container["resources"]["requests"].clone(),
                ]
            })
            .collect()
    };
    let (key, Some(level)) = (key_of(other), found.levels.last()) else {
        return false;
    };
    // Only a chart gives one manifest several names.
    let may_be_copy =
        key.name == found.key.name || level.files.iter().any(|file| file.ends_with("/Chart.yaml"));
    if key.kind != found.key.kind
        || !may_be_copy
        || level.objects.contains_key(&key)
        || sizes(own) != sizes(other)
    {
        return false;
    }
    let name = format!("{}/{}", key.kind, key.name);
    let copy = LocalChange {
        namespace: key.namespace,
        name,
        ..change.clone()
    }
    .locate(workspace, other);
    copy.is_ok_and(|copy| {
        copy.levels
            .iter()
            .map(|level| &level.files)
            .eq(found.levels.iter().map(|level| &level.files))
    })
}
