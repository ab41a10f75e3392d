//! Renders a kustomization, after fetching its remote bases and charts.

use super::confine::{SCRATCH, find_program};
use super::{Workspace, folder_of, is_yaml, join, name_of, overrides, text_or};
use crate::http::{array_at, text_at};
use crate::yaml::EditResult;
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};

/// What Kustomize has made of the files without edits.
#[derive(Default)]
pub(crate) struct Builds {
    /// Must be false for a rendering with edits, and for one that looks for random fields.
    pub are_reused: bool,
    /// The output and the fetched charts, by folder and options.
    known: HashMap<(String, String), (EditResult<String>, BTreeSet<String>)>,
}

pub(crate) fn is_kustomization(path: &str) -> bool {
    matches!(
        name_of(path),
        "kustomization.yaml" | "kustomization.yml" | "Kustomization"
    )
}

/// Returns the path of `target` as seen from a folder.
fn relative(folder: &str, target: &str) -> String {
    format!("{}{target}", "../".repeat(folder.split('/').count()))
}

fn chart_home(folder: &str, kustomization: &Value) -> String {
    join(
        folder,
        text_or(&kustomization["helmGlobals"]["chartHome"], "charts"),
    )
}

/// Adds each text that may be a path. Generators write `KEY=PATH`.
fn add_mentions<'a>(value: &'a Value, found: &mut Vec<&'a str>) {
    match value {
        Value::String(text) if !text.contains('\n') => {
            found.extend(text.rsplit('=').next().filter(|one| !one.is_empty()))
        }
        Value::Array(items) => items.iter().for_each(|item| add_mentions(item, found)),
        Value::Object(map) => map.values().for_each(|item| add_mentions(item, found)),
        _ => {}
    }
}

/// Splits the address of a remote base into its repository, path and revision.
fn split_remote(entry: &str) -> (String, &str, &str) {
    let (address, query) = entry
        .trim_start_matches("git::")
        .split_once('?')
        .unwrap_or((entry, ""));
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let revision = pairs
        .find(|(key, _)| matches!(*key, "ref" | "version"))
        .map_or("", |(_, value)| value);
    let start = address.find("://").map_or(0, |at| at + 3);
    let (rest, is_scp) = (&address[start..], start == 0 && address.contains(':'));
    let after_name = rest
        .match_indices('/')
        .nth(if is_scp { 1 } else { 2 })
        .map(|(at, _)| at);
    let end = rest
        .find("//")
        .or_else(|| rest.find(".git/").map(|at| at + 4))
        .or(after_name);
    let (repository, path) = address.split_at(start + end.unwrap_or(rest.len()));
    let scheme = if start == 0 && !is_scp {
        "https://"
    } else {
        ""
    };
    (format!("{scheme}{repository}"), path, revision)
}

impl Workspace {
    pub(crate) fn kustomization_in(&self, folder: &str) -> Option<String> {
        let names = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
        let folder = self.resolve(folder)?;
        names
            .into_iter()
            .map(|name| join(&folder, name))
            .find(|file| self.resolve(file).is_some())
    }

    /// Returns the folder if it has a kustomization, and else what Flux would list in one.
    fn resources_of(&self, folder: &str) -> Vec<String> {
        if self.kustomization_in(folder).is_some() {
            return vec![folder.to_owned()];
        }
        let below = self
            .children(folder)
            .into_iter()
            .filter(|path| folder_of(path) == folder);
        let listed = below.flat_map(|path| match self.is_folder(&path) {
            true => self.resources_of(&path),
            false => Vec::from_iter(
                (is_yaml(&path) && self.document(&path)["kind"].is_string()).then_some(path),
            ),
        });
        listed.collect()
    }

    pub(super) fn add_kustomize_files(
        &self,
        folder: &str,
        options: &Value,
        files: &mut BTreeSet<String>,
    ) {
        let components = array_at(options, "/components")
            .iter()
            .filter_map(Value::as_str);
        let mut open = self.resources_of(folder);
        open.extend(components.map(|path| join(folder, path)));
        while let Some(path) = open.pop() {
            let file = if self.is_folder(&path) {
                self.kustomization_in(&path)
            } else {
                self.resolve(&path)
            };
            let Some(file) =
                file.filter(|file| files.insert(file.clone()) && is_kustomization(file))
            else {
                continue;
            };
            let (kustomization, folder, mut mentions) =
                (self.document(&file), folder_of(&file), Vec::new());
            // A name in another field may equal that of an unrelated folder.
            let lists = [
                "resources",
                "bases",
                "components",
                "generators",
                "transformers",
            ];
            for (field, value) in kustomization.as_object().into_iter().flatten() {
                add_mentions(value, &mut mentions);
                let paths = mentions.drain(..).map(|path| join(folder, path));
                open.extend(
                    paths.filter(|path| lists.contains(&field.as_str()) || !self.is_folder(path)),
                );
            }
            for chart in array_at(&kustomization, "/helmCharts") {
                files.extend(self.files_below(&join(
                    &chart_home(folder, &kustomization),
                    text_at(chart, "/name"),
                )));
            }
        }
    }

    /// Points the kustomizations below a folder at local copies of what they would fetch. Returns
    /// true if one of them renders a chart.
    fn localise(
        &mut self,
        folder: &str,
        options: &Value,
        charts: &mut BTreeSet<String>,
    ) -> EditResult<bool> {
        let (mut done, mut files, mut has_chart) = (BTreeSet::new(), BTreeSet::new(), false);
        self.add_kustomize_files(folder, options, &mut files);
        while let Some(file) = files
            .iter()
            .find(|file| is_kustomization(file) && !done.contains(*file))
            .cloned()
        {
            let (original, folder) = (self.document(&file), folder_of(&file));
            let mut local = original.clone();
            for list in ["resources", "bases", "components"] {
                for entry in local
                    .get_mut(list)
                    .and_then(Value::as_array_mut)
                    .into_iter()
                    .flatten()
                {
                    let text = text_at(entry, "");
                    let is_remote = text.contains(':') || text.starts_with("github.com/");
                    let copy = match split_remote(text) {
                        _ if !is_remote || self.resolve(&join(folder, text)).is_some() => continue,
                        _ if is_yaml(text) && text.starts_with("http") => self.download(text)?,
                        (repository, path, revision) => {
                            self.checkout(&repository, revision, path, true)?
                        }
                    };
                    self.add_kustomize_files(&copy, &Value::Null, &mut files);
                    *entry = json!(relative(folder, &copy));
                }
            }
            for chart in array_at(&original, "/helmCharts") {
                let [repository, name, version] =
                    ["/repo", "/name", "/version"].map(|at| text_at(chart, at));
                let versioned = if version.is_empty() {
                    name.to_owned()
                } else {
                    format!("{name}-{version}/{name}")
                };
                let place = join(&chart_home(folder, &original), &versioned);
                if !repository.is_empty() && !self.exists(&place) {
                    let copy = self.chart(repository, name, version)?;
                    self.link(&place, &copy)?;
                    charts.insert(format!("{name} {version}"));
                }
                has_chart = true;
            }
            if local != original {
                self.write(&file, Some(&local.to_string()))?;
            }
            done.insert(file);
        }
        Ok(has_chart)
    }

    pub(super) fn kustomize(
        &mut self,
        folder: &str,
        options: &Value,
        charts: &mut BTreeSet<String>,
    ) -> EditResult<String> {
        if !self.builds.are_reused {
            return self.run_kustomize(folder, options, charts);
        }
        let key = (folder.to_owned(), options.to_string());
        if let Some((built, fetched)) = self.builds.known.get(&key) {
            self.was_rejected = built.is_err();
            charts.extend(fetched.iter().cloned());
            return built.clone();
        }
        let mut fetched = BTreeSet::new();
        let built = self.run_kustomize(folder, options, &mut fetched);
        charts.extend(fetched.iter().cloned());
        if built.is_ok() || self.was_rejected {
            self.builds.known.insert(key, (built.clone(), fetched));
        }
        built
    }

    fn run_kustomize(
        &mut self,
        folder: &str,
        options: &Value,
        charts: &mut BTreeSet<String>,
    ) -> EditResult<String> {
        let has_chart = self.localise(folder, options, charts)?;
        let resources = self.resources_of(folder);
        let mut outer = options.as_object().cloned().unwrap_or_default();
        let mut top = folder.to_owned();
        // `picket scan` asks for origins, and needs them as seen from outside the checkout.
        let is_wrapped = resources != [folder] || outer.contains_key("buildMetadata");
        let own = self
            .kustomization_in(folder)
            .filter(|_| !is_wrapped && !outer.is_empty())
            .and_then(|file| Some((self.resolve(&file)?, self.read(&file)?)));
        if let Some((file, _)) = &own {
            let mut edited = self.document(file);
            // Kustomize says what is wrong with anything else.
            if edited.is_object() {
                overrides::apply(&mut edited, options);
                self.write(file, Some(&edited.to_string()))?;
            }
        } else if is_wrapped {
            top = format!("{SCRATCH}/outer");
            for path in outer
                .get_mut("components")
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten()
            {
                *path = json!(relative(&top, &join(folder, text_at(path, ""))));
            }
            outer.insert(
                "resources".into(),
                resources.iter().map(|path| relative(&top, path)).collect(),
            );
            self.write(
                &format!("{top}/kustomization.yaml"),
                Some(&Value::Object(outer).to_string()),
            )?;
        }
        let built = self.build(top, has_chart);
        // The next owner in the same rendering may read this folder too.
        if let Some((file, text)) = own {
            self.write(&file, Some(&text))?;
        }
        built
    }

    /// Applies one of the `postRenderers` of a HelmRelease.
    pub(super) fn post_render(&mut self, text: &str, options: &Value) -> EditResult<String> {
        let top = format!("{SCRATCH}/post");
        let mut kustomization = json!({"resources": ["chart.yaml"]});
        overrides::apply(&mut kustomization, options);
        self.write(&join(&top, "chart.yaml"), Some(text))?;
        self.write(
            &join(&top, "kustomization.yaml"),
            Some(&kustomization.to_string()),
        )?;
        self.build(top, false)
    }

    fn build(&mut self, top: String, has_chart: bool) -> EditResult<String> {
        // The confinement replaces Kustomize's own restriction, which Flux lifts too.
        let mut args = vec![
            "build".into(),
            "--load-restrictor=LoadRestrictionsNone".into(),
            top,
        ];
        if !has_chart {
            return self.run(&["kustomize"], &args);
        }
        let helm = find_program("helm").unwrap_or_default();
        args.extend([
            "--enable-helm".into(),
            format!("--helm-command={}", helm.display()),
        ]);
        args.extend(self.capability_options("--helm-"));
        self.run(&["kustomize", "helm"], &args)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_the_forms_of_a_remote_base() {
        for (entry, repository, path, revision) in [
            (
                "github.com/a/b/c/d?ref=v1",
                "https://github.com/a/b",
                "/c/d",
                "v1",
            ),
            (
                "https://host/a/b/c//d?timeout=9&ref=v1",
                "https://host/a/b/c",
                "//d",
                "v1",
            ),
            ("git@host:a/b/c", "git@host:a/b", "/c", ""),
            ("ssh://git@host/a.git/b", "ssh://git@host/a.git", "/b", ""),
        ] {
            assert_eq!(split_remote(entry), (repository.to_owned(), path, revision));
        }
    }
}
