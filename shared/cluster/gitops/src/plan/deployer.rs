//! Finds the owner that deploys a folder of a local repository. Its overrides decide what runs, so an
//! edit that ignored them could take back the wrong commit, or have no effect.

use super::locate::{Found, Locator};
use crate::render::{
    App, Edits, Key, Level, Part, Root, folder_of, is_owner, join, name_of, shown,
};
use crate::yaml::EditResult;
use serde_json::json;
use std::sync::Arc;

/// The beginning of the names of the files that override an Application's source.
pub(super) const OVERRIDE_FILE: &str = ".argocd-source";

/// A chart's own values count whether or not they are named.
fn has_value_files(part: &Part, files: &[String]) -> bool {
    let Part::Helm(release) = part else {
        return files.is_empty();
    };
    let own = join(part.path(), "values.yaml");
    let is_other = |file: &&String| **file != own;
    release
        .value_files
        .iter()
        .filter(is_other)
        .eq(files.iter().filter(is_other))
}

fn has_overrides(outline: &Level, value_files: &[String]) -> bool {
    matches!(&outline.root, Root::Owner(owner) if owner["spec"]["postBuild"].is_object())
        || outline
            .files
            .iter()
            .any(|file| name_of(file).starts_with(OVERRIDE_FILE))
        || outline.parts.iter().any(|part| match part {
            Part::Kustomize(_, options) => *options != json!({}),
            Part::Helm(release) => {
                !(release.values.is_empty()
                    && release.options.is_empty()
                    && release.post_renderers.is_empty()
                    && has_value_files(part, value_files))
            }
            Part::File(_) | Part::Directory(..) => false,
        })
}

/// Returns `prod` for `values-prod.yaml` and for `prod/values.yaml`.
fn environment_of(file: &str) -> String {
    let name = name_of(file);
    let stem = name
        .rsplit_once('.')
        .map_or(name, |(stem, _)| stem)
        .replace("values", "");
    match stem.trim_matches(['-', '_', '.']) {
        "" => name_of(folder_of(file)).to_owned(),
        rest => rest.to_owned(),
    }
}

impl Locator<'_> {
    /// Returns the application with its owner's overrides. `alone` is what `folder` renders without them.
    pub(crate) fn with_overrides(
        &mut self,
        alone: Option<Found>,
        folder: &str,
        value_files: &[String],
    ) -> EditResult<Option<Found>> {
        let part = alone.as_ref().and_then(|one| one.levels[0].parts.first());
        let (folder, namespace) = (
            part.map_or(folder, |one| one.path()),
            self.keys[0].namespace.clone(),
        );
        let mut files = self.workspace.children(folder);
        files.retain(|file| name_of(file).starts_with(OVERRIDE_FILE) && file.ends_with(".yaml"));
        let (declared, mut owners) = (self.workspace.declared(), Vec::new());
        for (file, owner) in declared.iter().filter(|(_, one)| is_owner(one)) {
            let (root, beside) = (
                Root::Owner(Arc::new(owner.clone())),
                self.workspace.generators_beside(file),
            );
            let Ok(outline) = self.workspace.outline(&root, &namespace, &beside, false) else {
                continue;
            };
            if outline.namespace != namespace {
                files
                    .retain(|file| application_of(file).is_none() || !outline.files.contains(file));
            }
            let is_meant = |part: &Part| {
                part.path() == folder
                    && (value_files.is_empty() || has_value_files(part, value_files))
            };
            if outline.parts.iter().any(is_meant) {
                owners.push((file, Key::of(owner, &namespace), outline));
            }
        }
        if !owners
            .iter()
            .any(|(.., outline)| has_overrides(outline, value_files))
        {
            owners.clear();
        }
        let mut found = Vec::new();
        for (file, key, outline) in owners {
            // Flux's owners refer to the objects beside them.
            let manifests = match key.kind.as_str() {
                "Application" => Part::File(file.clone()),
                _ => Part::Directory(folder_of(file).to_owned(), json!({})),
            };
            let app = App {
                links: vec![key.clone()],
                ..App::new(Root::Part(manifests), &namespace)
            };
            match self.workspace.render(&app, &Edits::new()) {
                Ok(levels) => self.search_in(app, levels, &mut found),
                Err(_) if outline.namespace != namespace && key.kind != "Kustomization" => {}
                Err(why) => return Err(format!("{key} deploys it, and cannot be rendered: {why}")),
            }
        }
        if let [one, other, ..] = &found[..] {
            let [one, other] = [one, other].map(|one| {
                format!(
                    "{} in {}",
                    one.app.links[0],
                    shown(one.levels[0].parts[0].path())
                )
            });
            return Err(format!(
                "both {one} and {other} deploy it: give --path the folder of one of them"
            ));
        } else if !found.is_empty() || files.is_empty() {
            return Ok(found.pop().or(alone));
        }
        let found = self.with_override_files(folder, part, value_files, &files);
        found.map(Some).ok_or_else(|| {
            let names: Vec<_> = files.iter().map(|file| shown(file)).collect();
            format!(
                "Argo CD overrides it with {}, and Picket finds no Application that renders the workload so: add the Application's manifest to the checkout",
                names.join(" or ")
            )
        })
    }

    /// Stands in for an Application that is not in the repository, if only one can be meant.
    fn with_override_files(
        &mut self,
        folder: &str,
        part: Option<&Part>,
        value_files: &[String],
        files: &[String],
    ) -> Option<Found> {
        let key = self.keys[0].clone();
        let mut names: Vec<&str> = files
            .iter()
            .filter_map(|file| application_of(file))
            .collect();
        if names.is_empty() {
            names.push(&key.name);
        } else if let Some(file) = value_files.last() {
            let word = format!("-{}-", environment_of(file));
            names.retain(|name| format!("-{name}-").contains(&word));
        }
        let [name] = names[..] else {
            return None;
        };
        let mut source = json!({"repoURL": "local", "path": shown(folder)});
        if !value_files.is_empty() {
            source["helm"]["valueFiles"] = value_files
                .iter()
                .map(|file| format!("/{}", shown(file)))
                .collect();
        }
        if let Some(Part::Helm(release)) = part {
            source["helm"]["releaseName"] = json!(release.name);
        }
        let spec = json!({"source": source, "destination": {"namespace": key.namespace}});
        let owner = json!({"kind": "Application", "metadata": {"name": name}, "spec": spec});
        self.in_app(App::new(Root::Owner(Arc::new(owner)), &key.namespace))
    }
}

/// Returns `None` for the file that overrides every Application.
fn application_of(file: &str) -> Option<&str> {
    name_of(file)
        .strip_prefix(OVERRIDE_FILE)?
        .strip_prefix('-')?
        .strip_suffix(".yaml")
}
