//! `picket savings --repo`: the changes of many workloads as one patch.

use crate::http::{array_at, text_at};
use crate::local::{LocalChange, explain};
use crate::plan::{Found, Proven, applicable_diff, plan_together, wanted_fields};
use crate::pointer::FieldsByPointer;
use crate::render::{Key, Objects, Part, Root, Workspace};
use crate::render::{folder_of, is_kustomization, is_yaml, join, name_of, shown};
use crate::yaml::{self, EditResult};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The edits of several workloads in one repository.
#[derive(Clone, Debug, Default)]
pub struct LocalPatch {
    /// For `git apply` in the repository's folder.
    pub diff: String,
    /// For each change that was tried, in order: the notes about its edit, or why it has none.
    pub outcomes: Vec<Result<Vec<String>, String>>,
}

impl LocalPatch {
    /// Makes the changes, which must set fields, in a copy of the first one's repository, until
    /// `edits_max` have succeeded. Their names have the form `KIND/NAME`. `live` are all workloads
    /// of the cluster, each with its `kind`.
    ///
    /// # Errors
    /// Returns why the repository or one of its files cannot be read, rendered or patched.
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
                check_files(workspace, first, &changes)?;
                let mut editor = Editor {
                    workspace,
                    live: &live,
                    originals: BTreeMap::new(),
                    outcomes: Vec::new(),
                    rejection: None,
                };
                editor.edit_all(&changes, edits_max)?;
                editor.finish()
            })
            .await
    }
}

/// A rendering skips a file that does not parse, so its workloads would seem to be elsewhere.
fn check_files(
    workspace: &mut Workspace,
    first: &LocalChange,
    changes: &[LocalChange],
) -> EditResult<()> {
    let (folder, values) = first.paths(workspace)?;
    let below = workspace.files_below(&folder);
    let mut files = BTreeSet::from_iter(below.iter().chain(&values).cloned());
    for file in below.iter().filter(|file| is_kustomization(file)) {
        let root = Root::Part(Part::Kustomize(folder_of(file).to_owned(), Value::Null));
        files.extend(workspace.outline(&root, "", &Objects::new(), false)?.files);
    }
    let charts = Vec::from_iter(
        files
            .iter()
            .filter_map(|file| file.strip_suffix("Chart.yaml")),
    );
    let names = BTreeSet::from_iter(
        changes
            .iter()
            .map(|change| format!("name: {}", name_of(&change.name))),
    );
    for path in &files {
        let is_in_chart = charts.iter().any(|chart| path.starts_with(chart));
        let is_named =
            values.contains(path) || matches!(name_of(path), "values.yaml" | "Chart.yaml");
        let is_json = path.ends_with(".json");
        if !is_named && (is_in_chart || !(is_yaml(path) || is_json || is_kustomization(path))) {
            continue;
        }
        let why = match workspace.read(path) {
            None if is_json => continue,
            None => "it is not text in UTF-8, or has more than 16 MiB".to_owned(),
            Some(text) => {
                // A folder may also hold templates, and JSON that is no manifest.
                let is_other = text.contains("{{")
                    || text.contains("{%")
                    || (is_json && !text.contains("apiVersion"));
                match yaml::documents(&text) {
                    Err(why)
                        if !is_other || text.lines().any(|line| names.contains(line.trim())) =>
                    {
                        why
                    }
                    _ => continue,
                }
            }
        };
        return Err(format!("cannot parse {}: {why}", shown(path)));
    }
    Ok(())
}

/// A change whose workload was found, and may be edited.
struct Located<'a> {
    /// Its position among the outcomes.
    position: usize,
    change: &'a LocalChange,
    found: Found,
    fields: FieldsByPointer,
}

/// Returns true if the application of `one` also renders the workload of `other`, from the same files.
fn renders_too(one: &Found, other: &Found) -> bool {
    let object = one
        .levels
        .last()
        .and_then(|level| level.objects.get(&other.key));
    let own = one.levels.iter().map(|level| &level.files);
    one.app.links == other.app.links
        && own.eq(other.levels.iter().map(|level| &level.files))
        && object.is_some_and(|object| **object == *other.object())
}

struct Editor<'a> {
    workspace: &'a mut Workspace,
    live: &'a [Value],
    /// The texts before the first edit, by their path in the repository; `None` for a new file.
    originals: BTreeMap<String, Option<String>>,
    outcomes: Vec<EditResult<Vec<String>>>,
    /// The first reason for which Kustomize or Helm rejected the files as they were.
    rejection: Option<String>,
}

impl Editor<'_> {
    fn edit_count(&self) -> usize {
        self.outcomes
            .iter()
            .filter(|outcome| outcome.is_ok())
            .count()
    }

    fn edit_all(&mut self, changes: &[LocalChange], edits_max: usize) -> EditResult<()> {
        let mut changes = changes.iter().enumerate();
        loop {
            let (room, mut located) = (edits_max - self.edit_count(), Vec::new());
            while located.len() < room
                && let Some((position, change)) = changes.next()
            {
                match self.locate(change) {
                    Ok((found, fields)) => {
                        located.push(Located {
                            position,
                            change,
                            found,
                            fields,
                        });
                        // Editing replaces this.
                        self.outcomes.push(Err(String::new()));
                    }
                    Err(why) => self.outcomes.push(Err(why)),
                }
            }
            if located.is_empty() {
                return Ok(());
            }
            while let Some(first) = located.first().map(|first| first.found.clone()) {
                let is_with_first = |other: &mut Located<'_>| renders_too(&first, &other.found);
                let group = Vec::from_iter(located.extract_if(.., is_with_first));
                self.edit_group(&group)?;
            }
        }
    }

    /// Edits the workloads of one application.
    fn edit_group(&mut self, group: &[Located<'_>]) -> EditResult<()> {
        let mut done = None;
        // Earlier edits may have changed the application.
        if group.len() > 1
            && let Ok((found, _)) = self.locate(group[0].change)
        {
            let unchanged = group
                .iter()
                .filter(|member| renders_too(&found, &member.found));
            let wanted =
                Vec::from_iter(unchanged.map(|member| (&member.found.key, &member.fields)));
            let proven = plan_together(self.workspace, found, &wanted);
            done = explain(Ok(proven), self.workspace).ok().flatten();
        }
        let Proven { keys, edits, notes } = done.unwrap_or_default();
        for (path, text) in edits {
            self.keep(shown(&path), &text.unwrap_or_default())?;
        }
        for member in group {
            let outcome = if keys.contains(&member.found.key) {
                Ok(notes.clone())
            } else {
                self.edit_alone(member.change)
            };
            self.outcomes[member.position] = outcome;
        }
        Ok(())
    }

    fn edit_alone(&mut self, change: &LocalChange) -> EditResult<Vec<String>> {
        let (found, _) = self.locate(change)?;
        let plan = change.plan(self.workspace, found);
        let plan = explain(plan, self.workspace)?;
        for file in plan.changes {
            self.keep(&file.path, &file.text)?;
        }
        Ok(plan.notes)
    }

    fn keep(&mut self, file: &str, text: &str) -> EditResult<()> {
        let path = join("0", file);
        let original = self.originals.entry(file.to_owned());
        original.or_insert_with(|| self.workspace.read(&path));
        self.workspace.keep(&path, Some(text))
    }

    /// Finds a workload and its new fields in the files as they are now.
    fn locate(&mut self, change: &LocalChange) -> EditResult<(Found, FieldsByPointer)> {
        self.workspace.restart_clock();
        self.workspace.was_rejected = false;
        self.workspace.builds.are_reused = true;
        let found = locate_only_reader(self.workspace, change, self.live);
        self.workspace.builds.are_reused = false;
        let found = explain(found, self.workspace).inspect_err(|why| {
            if self.workspace.was_rejected {
                self.rejection.get_or_insert_with(|| why.clone());
            }
        })?;
        let (action, live) = change.action_in(self.workspace, &found)?;
        let fields = wanted_fields(&found, &action.remediation, &live)?;
        Ok((found, fields))
    }

    fn finish(self) -> EditResult<LocalPatch> {
        if let Some(why) = self.rejection.filter(|_| self.originals.is_empty()) {
            return Err(why);
        }
        let mut diff = String::new();
        for (path, old) in &self.originals {
            let new = self.workspace.read(&join("0", path)).unwrap_or_default();
            diff += &applicable_diff(path, old.as_deref(), &new)?;
        }
        Ok(LocalPatch {
            diff,
            outcomes: self.outcomes,
        })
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

/// Finds a workload, unless its files may serve another one too.
fn locate_only_reader(
    workspace: &mut Workspace,
    change: &LocalChange,
    live: &[Value],
) -> EditResult<Found> {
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
    Ok(found)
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
