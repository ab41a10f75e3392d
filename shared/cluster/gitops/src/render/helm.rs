//! Renders a Helm release, after fetching its chart and the chart's dependencies.

use super::confine::SCRATCH;
use super::{Workspace, join, name_of, text_or};
use crate::http::{array_at, text_at};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::BTreeSet;

/// How deep charts may depend on others.
const DEPTH_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(crate) enum Chart {
    Local(String),
    Remote {
        repository: String,
        name: String,
        version: String,
    },
}

#[derive(Clone, Debug)]
pub(crate) struct Release {
    pub chart: Chart,
    pub name: String,
    pub namespace: String,
    /// Later files override earlier ones.
    pub value_files: Vec<String>,
    /// True if the chart's `values.yaml` counts only where it is listed, as with Flux's `valuesFiles`.
    pub replaces_defaults: bool,
    /// Texts that override the files.
    pub values: Vec<String>,
    /// Where the owner has its values, or would have them. Empty without an owner.
    pub values_pointer: String,
    /// Further options of `helm template`.
    pub options: Vec<String>,
    /// The fields of kustomizations that change what the chart renders.
    pub post_renderers: Vec<Value>,
}

impl Release {
    pub(crate) fn new(chart: Chart, name: &str, namespace: &str, value_files: Vec<String>) -> Self {
        Self {
            chart,
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            value_files,
            replaces_defaults: false,
            values: Vec::new(),
            values_pointer: String::new(),
            options: Vec::new(),
            post_renderers: Vec::new(),
        }
    }
}

impl Workspace {
    pub(crate) fn is_chart(&self, folder: &str) -> bool {
        self.resolve(&join(folder, "Chart.yaml")).is_some()
    }

    fn dependencies(&self, chart: &str, files: [&str; 2]) -> Vec<Value> {
        let lists = files
            .map(|file| array_at(&self.document(&join(chart, file)), "/dependencies").to_vec());
        lists.concat()
    }

    /// Returns the folder of each dependency under its key in the values. With `charts`, it fetches
    /// and links those that are missing, and records them there.
    fn subcharts(
        &mut self,
        chart: &str,
        mut charts: Option<&mut BTreeSet<String>>,
    ) -> EditResult<Vec<(String, String)>> {
        let (vendored, mut found) = (self.children(&join(chart, "charts")), Vec::new());
        let locked = self.dependencies(chart, ["Chart.lock", "requirements.lock"]);
        for dependency in self.dependencies(chart, ["Chart.yaml", "requirements.yaml"]) {
            let [name, repository] = ["/name", "/repository"].map(|at| text_at(&dependency, at));
            let lock = locked
                .iter()
                .find(|one| one["name"] == name)
                .unwrap_or(&dependency);
            let is_archive = |path: &&String| {
                let version = name_of(path)
                    .strip_prefix(name)
                    .and_then(|rest| rest.strip_prefix('-'));
                path.ends_with(".tgz")
                    && version.is_some_and(|one| {
                        one.trim_start_matches('v').starts_with(char::is_numeric)
                    })
            };
            let folder = if let Some(folder) = vendored
                .iter()
                .find(|path| self.document(&join(path, "Chart.yaml"))["name"] == name)
            {
                folder.clone()
            } else if let Some(archive) = vendored.iter().find(is_archive) {
                self.unpack(archive)?
            } else {
                let version = text_at(lock, "/version");
                let folder = match repository.strip_prefix("file://") {
                    Some(path) => self
                        .resolve(&join(chart, path))
                        .ok_or_else(|| format!("the chart needs {repository}"))?,
                    None => self.chart(repository, name, version)?,
                };
                let place = join(chart, &format!("charts/{}", name_of(name)));
                if let Some(charts) = charts.as_mut().filter(|_| !self.exists(&place)) {
                    self.link(&place, &folder)?;
                    charts.extend(
                        (!repository.starts_with("file:")).then(|| format!("{name} {version}")),
                    );
                }
                folder
            };
            found.push((text_or(&dependency["alias"], name).to_owned(), folder));
        }
        let is_listed = |folder: &String| found.iter().any(|(_, known)| known == folder);
        let unlisted = vendored
            .iter()
            .filter(|folder| self.is_chart(folder) && !is_listed(folder));
        let unlisted: Vec<_> = unlisted
            .map(|folder| (name_of(folder).to_owned(), folder.clone()))
            .collect();
        Ok([found, unlisted].concat())
    }

    /// Returns the folders of a release's chart and all its dependencies, each with the keys that
    /// lead to its values.
    pub(crate) fn charts_of(
        &mut self,
        release: &Release,
        mut charts: Option<&mut BTreeSet<String>>,
    ) -> EditResult<Vec<(Vec<String>, String)>> {
        let top = match &release.chart {
            Chart::Local(folder) => folder.clone(),
            Chart::Remote {
                repository,
                name,
                version,
            } => {
                charts
                    .iter_mut()
                    .for_each(|all| all.extend([format!("{name} {version}")]));
                self.chart(repository, name, version)?
            }
        };
        let (mut all, mut next) = (vec![(Vec::new(), top)], 0);
        while let Some((keys, folder)) = all
            .get(next)
            .filter(|(keys, _)| keys.len() < DEPTH_MAX)
            .cloned()
        {
            let below = self.subcharts(&folder, charts.as_deref_mut())?.into_iter();
            all.extend(below.map(|(key, folder)| ([keys.clone(), vec![key]].concat(), folder)));
            next += 1;
        }
        Ok(all)
    }

    pub(super) fn add_release_files(&self, release: &Release, files: &mut BTreeSet<String>) {
        files.extend(release.value_files.iter().cloned());
        let Chart::Local(top) = &release.chart else {
            return;
        };
        let (mut seen, mut open) = (BTreeSet::new(), vec![top.clone()]);
        while let Some(chart) = open.pop() {
            if !seen.insert(chart.clone()) {
                continue;
            }
            // Values beside the chart's own belong to other releases.
            let is_read = |path: &String| {
                let name = path.strip_prefix(&format!("{chart}/")).unwrap_or_default();
                let own = [
                    "values.yaml",
                    "Chart.",
                    "requirements.",
                    "templates/",
                    "charts/",
                ];
                !super::is_yaml(path)
                    || !name.contains("values")
                    || own.iter().any(|one| name.starts_with(one))
            };
            files.extend(self.files_below(&chart).into_iter().filter(is_read));
            let listed = self.dependencies(&chart, ["Chart.yaml", "requirements.yaml"]);
            let paths = listed
                .iter()
                .filter_map(|one| text_at(one, "/repository").strip_prefix("file://"));
            open.extend(paths.filter_map(|path| self.resolve(&join(&chart, path))));
        }
    }

    pub(super) fn helm(
        &mut self,
        release: &Release,
        charts: &mut BTreeSet<String>,
    ) -> EditResult<String> {
        let folders = self.charts_of(release, Some(charts))?;
        let chart = &folders[0].1;
        if release.replaces_defaults
            && let Some(defaults) = self.resolve(&join(chart, "values.yaml"))
            && !release.value_files.contains(&defaults)
        {
            self.write(&defaults, Some("{}"))?;
        }
        let mut args = vec![
            "template".into(),
            "--skip-tests".into(),
            format!("--namespace={}", release.namespace),
        ];
        args.extend(
            release
                .value_files
                .iter()
                .map(|file| format!("--values={file}")),
        );
        for (index, text) in release.values.iter().enumerate() {
            let file = format!("{SCRATCH}/values-{index}.yaml");
            self.write(&file, Some(text))?;
            args.push(format!("--values={file}"));
        }
        let mut capabilities = self.capability_options("--");
        let has_cluster = !capabilities.is_empty();
        // What an Application spells out replaces what the cluster has.
        capabilities.retain(|one| {
            let name = one.split('=').next();
            release
                .options
                .iter()
                .all(|own| own.split('=').next() != name)
        });
        args.extend(capabilities);
        args.extend(release.options.iter().cloned());
        args.extend(["--".into(), release.name.clone(), format!("./{chart}")]);
        let text = loop {
            let why = match self.run(&["helm"], &args) {
                Ok(text) => break text,
                Err(why) => why,
            };
            let mut more = BTreeSet::new();
            // A schema may refer to others on the web.
            if why.contains("schema") && why.contains("http") {
                more.insert("--skip-schema-validation".to_owned());
            } else if !has_cluster {
                more.extend(
                    folders
                        .iter()
                        .flat_map(|(_, folder)| self.demanded_apis(folder, &why)),
                );
            }
            more.retain(|one| !args.contains(one));
            if more.is_empty() {
                return Err(why);
            }
            more.into_iter().for_each(|one| args.insert(1, one));
        };
        release
            .post_renderers
            .iter()
            .try_fold(text, |text, options| self.post_render(&text, options))
    }

    /// Returns options for the APIs that a chart tests and its error names. A cluster in which the
    /// chart is deployed must have them.
    fn demanded_apis(&self, chart: &str, error: &str) -> Vec<String> {
        let mut options = Vec::new();
        for file in self.files_below(&join(chart, "templates")) {
            let text = self.read(&file).unwrap_or_default();
            for rest in text.split("APIVersions.Has \"").skip(1) {
                let api = rest.split('"').next().unwrap_or_default();
                // The group and the kind, without the version between them.
                if api.split('/').step_by(2).any(|word| error.contains(word)) {
                    options.push(format!("--api-versions={api}"));
                }
            }
        }
        options
    }
}
