//! Follows a Flux ExternalArtifact to the folder in git from which its ArtifactGenerator copies it.

use super::patterns::{glob, is_pattern};
use super::{Key, Objects, Workspace, folder_of, join, name_of, shown, text_or};
use crate::http::{array_at, text_at};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Stands for the root of an artifact in its paths.
const ARTIFACT: &str = "@artifact";

/// Returns each source that an object copies into the artifact of this name, with the copy's options
/// and its pattern.
pub(crate) fn copies_into<'a>(
    generator: &'a Value,
    name: &Value,
) -> Vec<(&'a Value, &'a Value, &'a str)> {
    let copies = array_at(generator, "/spec/artifacts")
        .iter()
        .filter(|one| generator["kind"] == "ArtifactGenerator" && one["name"] == *name)
        .flat_map(|one| array_at(one, "/copy"));
    let described = copies.filter_map(|copy| {
        let (alias, pattern) = text_at(copy, "/from").strip_prefix('@')?.split_once('/')?;
        let source = array_at(generator, "/spec/sources")
            .iter()
            .find(|one| one["alias"] == alias)?;
        Some((source, copy, pattern))
    });
    described.collect()
}

/// Returns where a file would be if `folder` were at `place`.
fn moved(file: &str, folder: &str, place: &str) -> String {
    let pairs = file.split('/').zip(folder.split('/'));
    let shared = pairs.take_while(|(one, other)| one == other).count();
    let up = "../".repeat(folder.split('/').count() - shared);
    let down: Vec<_> = file.split('/').skip(shared).collect();
    join(place, &format!("{up}{}", down.join("/")))
}

impl Workspace {
    /// Returns the generators in the folder of a manifest, which belong to the same cluster.
    pub(crate) fn generators_beside(&mut self, file: &str) -> Objects {
        self.declared()
            .iter()
            .filter(|(other, one)| {
                folder_of(other) == folder_of(file) && one["kind"] == "ArtifactGenerator"
            })
            .map(|(_, one)| (Key::of(one, ""), Arc::new(one.clone())))
            .collect()
    }

    /// Returns the file in git for each path in the artifact. The rules are those of Flux's
    /// source-watcher, which resemble `cp -r`.
    fn artifact_files(
        &mut self,
        generator: &Value,
        name: &Value,
        beside: &Objects,
        may_fetch: bool,
    ) -> EditResult<BTreeMap<String, String>> {
        let (key, mut files) = (Key::of(generator, ""), BTreeMap::new());
        for (reference, copy, pattern) in copies_into(generator, name) {
            let source = self.flux_source(&key, reference, beside);
            let root = self.flux_checkout(&source, reference, "", may_fetch)?;
            let (from, to) = (join(&root, pattern), text_at(copy, "/to"));
            let base = from
                .strip_suffix("/**")
                .filter(|one| !is_pattern(one))
                .unwrap_or(&root);
            for found in self.expand(&from.replace("**", "*")) {
                let is_folder = self.is_folder(&found);
                let place = if is_pattern(pattern) || found == root {
                    moved(&found, base, to)
                } else if is_folder || to.ends_with('/') {
                    join(to, name_of(&found))
                } else {
                    join(to, "")
                };
                let copied = if is_folder {
                    self.files_below(&found)
                } else {
                    vec![found.clone()]
                };
                let excluded: Vec<_> = array_at(copy, "/exclude")
                    .iter()
                    .map(|pattern| text_at(pattern, "").trim_start_matches("**/"))
                    .map(|pattern| glob(&format!("*/{pattern}")))
                    .collect();
                for file in copied {
                    if !excluded.iter().any(|matches| matches(&file)) {
                        files.insert(moved(&file, &found, &place), file);
                    }
                }
            }
        }
        Ok(files)
    }

    /// Returns the folder in git that renders as the Kustomization's path in its artifact does.
    pub(super) fn artifact_folder(
        &mut self,
        owner: &Key,
        spec: &Value,
        beside: &Objects,
        may_fetch: bool,
    ) -> EditResult<String> {
        let name = &spec["sourceRef"]["name"];
        let namespace = text_or(&spec["sourceRef"]["namespace"], &owner.namespace);
        let declared = self.declared();
        let generators: Vec<Value> = beside
            .values()
            .map(|one| &**one)
            .chain(&self.live)
            .chain(declared.iter().map(|(_, one)| one))
            .filter(|one| !copies_into(one, name).is_empty())
            .filter(|one| Key::of(one, namespace).namespace == namespace)
            .cloned()
            .collect();
        let place = join(ARTIFACT, text_at(spec, "/path"));
        // Each cluster of a repository may have its own generator for an artifact of this name.
        for generator in generators {
            let files = self.artifact_files(&generator, name, beside, may_fetch)?;
            let inside: Vec<(&str, &String)> = files
                .iter()
                .filter_map(|(path, file)| Some((path.strip_prefix(place.as_str())?, file)))
                .filter(|(rest, _)| rest.starts_with('/'))
                .collect();
            let Some(folder) = inside
                .iter()
                .find_map(|(rest, file)| file.strip_suffix(*rest))
            else {
                continue;
            };
            let mut read = BTreeSet::new();
            self.add_kustomize_files(folder, spec, &mut read);
            let missing = read
                .iter()
                .find(|file| files.get(&moved(file, folder, &place)) != Some(*file));
            let added = inside
                .iter()
                .find(|(rest, file)| **file != join(folder, rest));
            return match missing.or(added.map(|(_, file)| *file)) {
                // An outline only shows who else reads a file, and must not lose this reader.
                Some(file) if may_fetch => Err(format!(
                    "the artifact {name} moves, replaces or omits {}, so Picket cannot render it from git",
                    shown(file)
                )),
                _ => Ok(folder.to_owned()),
            };
        }
        Err(format!(
            "Picket finds no ArtifactGenerator that copies `{}` of the artifact {name} from a folder in git",
            shown(&place)
        ))
    }
}
