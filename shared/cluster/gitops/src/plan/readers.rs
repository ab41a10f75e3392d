//! Finds the other applications that read the same files, and checks that an edit leaves them alone.
//! They come from the cluster and from the repository, which may also deploy to other clusters.

use super::difference::differences;
use crate::render::{App, Chart, Edits, Key, Level, Objects, Part, Release, Root, Workspace};
use crate::render::{folder_of, is_kustomization, is_owner, is_yaml, join, name_of, shown};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    /// Another application.
    Other,
    /// A chart with values that may be another environment's. It counts only if it renders.
    Guess,
    /// A kustomization that includes the application. One of them can be how it is deployed.
    Includer,
    /// An owner's manifest that includes the application. The same holds.
    IncludingOwner,
    /// An owner's manifest with the sources of this level. One of them is the application's own.
    Twin(usize),
}

struct Reader {
    name: String,
    outline: Level,
    role: Role,
}

pub(super) struct Readers(Vec<Reader>);

fn releases(level: &Level) -> impl Iterator<Item = &Release> {
    level.parts.iter().filter_map(|part| match part {
        Part::Helm(release) => Some(release),
        _ => None,
    })
}

fn has_same_sources(one: &Level, other: &Level) -> bool {
    let values = |level| releases(level).map(|release| &release.value_files);
    one.parts
        .iter()
        .map(Part::path)
        .eq(other.parts.iter().map(Part::path))
        && values(one).eq(values(other))
}

fn owner_name(level: &Level) -> Option<String> {
    match &level.root {
        Root::Owner(owner) => Some(format!(
            "{} {}",
            Key::of(owner, "").kind,
            Key::of(owner, "").name
        )),
        Root::Part(_) => None,
    }
}

/// Returns the release with each file in place of its last values that may stand for another
/// environment: those beside it, those of its name in a neighbouring folder, and the chart's.
fn other_environments(workspace: &Workspace, release: &Release) -> Vec<Release> {
    let is_values =
        |path: &String| name_of(path).contains("values") && name_of(path) != "values.yaml";
    let mut files = Vec::new();
    if let Chart::Local(chart) = &release.chart {
        files.extend(workspace.children(chart).into_iter().filter(is_values));
    }
    let (last, shared) = release
        .value_files
        .split_last()
        .map_or(("", &[][..]), |(last, rest)| (last, rest));
    if !last.is_empty() && !workspace.is_chart(folder_of(last)) {
        files.extend(workspace.children(folder_of(last)));
        let neighbours = workspace.children(folder_of(folder_of(last))).into_iter();
        files.extend(
            neighbours
                .filter(|one| !workspace.is_chart(one))
                .filter_map(|one| workspace.resolve(&join(&one, name_of(last)))),
        );
    }
    files.retain(|path| {
        is_yaml(path)
            && !release.value_files.contains(path)
            && workspace.document(path)["kind"].is_null()
    });
    let with = |file| {
        Release::new(
            release.chart.clone(),
            &release.name,
            &release.namespace,
            [shared, &[file]].concat(),
        )
    };
    files.into_iter().map(with).collect()
}

impl Readers {
    pub(super) fn find(workspace: &mut Workspace, levels: &[Level]) -> Self {
        let own: BTreeSet<_> = levels.iter().flat_map(|level| &level.files).collect();
        let namespace = levels.last().map_or("", |level| &level.namespace);
        let mut roots = Vec::new();
        let folders: Vec<_> = workspace
            .checkouts
            .iter()
            .filter(|one| !one.is_pinned)
            .map(|one| one.folder.clone())
            .collect();
        for file in folders
            .iter()
            .flat_map(|folder| workspace.files_below(folder))
        {
            let folder = folder_of(&file).to_owned();
            let name = shown(&folder).to_owned();
            if own.contains(&file) {
                continue;
            } else if is_kustomization(&file) && workspace.document(&file)["kind"] != "Component" {
                roots.push((
                    name,
                    Root::Part(Part::Kustomize(folder, Value::Null)),
                    Role::Includer,
                ));
            } else if name_of(&file) == "Chart.yaml" {
                let release = Release::new(Chart::Local(folder), "other", namespace, Vec::new());
                roots.push((name, Root::Part(Part::Helm(release)), Role::Guess));
            }
        }
        for other in levels
            .iter()
            .flat_map(releases)
            .flat_map(|one| other_environments(workspace, one))
        {
            let name = format!(
                "the release with {}",
                shown(other.value_files.last().map_or("", |file| file))
            );
            roots.push((name, Root::Part(Part::Helm(other)), Role::Guess));
        }
        let is_own = |owner: &Value| {
            let key = Key::of(owner, "");
            levels.iter().any(|level| matches!(&level.root, Root::Owner(own) if Key::of(own, &key.namespace) == key))
        };
        for owner in workspace
            .live
            .iter()
            .filter(|one| is_owner(one) && !is_own(one))
        {
            let root = Root::Owner(Arc::new(owner.clone()));
            roots.push((Key::of(owner, namespace).to_string(), root, Role::Other));
        }
        let mut roots: Vec<_> = roots.into_iter().map(|one| (one, Objects::new())).collect();
        let declared = workspace.declared();
        for (file, owner) in declared.iter().filter(|(_, one)| is_owner(one)) {
            let name = format!("{} in {}", Key::of(owner, namespace), shown(file));
            let root = Root::Owner(Arc::new(owner.clone()));
            roots.push((
                (name, root, Role::IncludingOwner),
                workspace.generators_beside(file),
            ));
        }
        let mut readers = Vec::new();
        for ((name, root, role), beside) in roots {
            let outline = workspace.outline(&root, namespace, &beside, false).ok();
            if let Some(outline) =
                outline.filter(|outline| outline.files.iter().any(|file| own.contains(file)))
            {
                readers.push(Reader {
                    name,
                    role: refine(role, &outline, levels),
                    outline,
                });
            }
        }
        // Of kustomizations that include each other, only the outermost is deployed.
        let includers: Vec<_> = readers
            .iter()
            .filter(|one| one.role == Role::Includer)
            .map(|one| one.outline.files.clone())
            .collect();
        let is_inner = |files: &BTreeSet<String>| {
            includers
                .iter()
                .any(|outer| outer != files && outer.is_superset(files))
        };
        readers.retain(|one| one.role != Role::Includer || !is_inner(&one.outline.files));
        Self(readers)
    }

    pub(super) fn is_shared(&self, path: &str) -> bool {
        self.0
            .iter()
            .any(|one| one.role <= Role::Guess && one.outline.files.contains(path))
    }

    /// `before` and `after` are the application's own renderings.
    pub(super) fn check(
        &self,
        workspace: &mut Workspace,
        edits: &Edits,
        before: &[Level],
        after: &[Level],
    ) -> EditResult<()> {
        let own_changes = differences(before, after);
        let mut taken: BTreeMap<Role, &str> = BTreeMap::new();
        for Reader {
            name,
            outline,
            role,
        } in &self.0
        {
            let Some(file) = edits
                .keys()
                .find(|path| outline.files.contains(*path))
                .map(|path| shown(path))
            else {
                continue;
            };
            let app = App::new(outline.root.clone(), &outline.namespace);
            let mut render = |edits: &Edits| match role {
                Role::Twin(_) => Ok(Vec::new()),
                _ => workspace.render(&app, edits),
            };
            let is_own = match (render(&Edits::new()), render(edits), role) {
                (_, _, Role::Twin(_)) => true,
                (Err(_), _, Role::Guess) => continue,
                (Err(_), _, Role::Includer | Role::IncludingOwner)
                    if only_lists(workspace, outline) =>
                {
                    true
                }
                (Err(why), ..) | (_, Err(why), _) => {
                    return Err(format!(
                        "{name} also reads {file}, and cannot be rendered: {why}"
                    ));
                }
                (Ok(old), Ok(new), _) => {
                    let mut changes = differences(&old, &new);
                    let again = workspace.render(&app, &Edits::new()).unwrap_or_default();
                    let random: BTreeSet<_> = differences(&old, &again)
                        .into_iter()
                        .map(|one| one.without_random_name())
                        .collect();
                    changes.retain(|one| !random.contains(&one.clone().without_random_name()));
                    if changes.is_empty() {
                        continue;
                    }
                    let spec = |level: &Level, key| {
                        level.objects.get(key).map(|object| object["spec"].clone())
                    };
                    *role > Role::Guess
                        && changes.iter().all(|theirs| {
                            let mut own = own_changes.iter().filter(|own| own.key == theirs.key);
                            own.any(|own| {
                                spec(&before[own.level], &own.key) == spec(&old[0], &theirs.key)
                            })
                        })
                }
            };
            match taken.insert(*role, name) {
                _ if !is_own => return Err(format!("an edit of {file} would also change {name}")),
                Some(first) => {
                    return Err(format!(
                        "an edit of {file} would change both {first} and {name}"
                    ));
                }
                None => {}
            }
        }
        Ok(())
    }
}

/// Decides whether a reader can be the application itself.
fn refine(role: Role, reader: &Level, levels: &[Level]) -> Role {
    let twin = levels
        .iter()
        .position(|level| has_same_sources(level, reader));
    let is_included = |level: &Level| match level.parts.as_slice() {
        [Part::Kustomize(..)] => level.files.is_subset(&reader.files),
        [Part::Directory(..) | Part::File(_)] => !level.files.is_disjoint(&reader.files),
        _ => false,
    };
    match (role, twin.map(|n| (n, &levels[n]))) {
        (Role::Other | Role::Guess, _) => role,
        (Role::IncludingOwner, Some((n, level))) => {
            let is_elsewhere = owner_name(reader)
                .is_some_and(|name| name.starts_with("Application"))
                && ![level.namespace.as_str(), "default"].contains(&reader.namespace.as_str())
                && level
                    .objects
                    .keys()
                    .all(|key| key.namespace != reader.namespace);
            match owner_name(level) {
                Some(name) if Some(&name) != owner_name(reader).as_ref() => Role::Other,
                None if is_elsewhere => Role::Other,
                _ => Role::Twin(n),
            }
        }
        _ if levels.iter().any(is_included) => role,
        _ => Role::Other,
    }
}

/// Returns true if the reader's kustomization changes nothing in what it lists.
fn only_lists(workspace: &Workspace, reader: &Level) -> bool {
    let file = reader
        .parts
        .first()
        .and_then(|part| workspace.kustomization_in(part.path()));
    let kustomization = file
        .map(|file| workspace.document(&file))
        .unwrap_or_default();
    let mut fields = kustomization
        .as_object()
        .into_iter()
        .flat_map(|map| map.keys());
    fields.all(|field| {
        matches!(
            field.as_str(),
            "apiVersion" | "kind" | "resources" | "bases"
        )
    })
}
