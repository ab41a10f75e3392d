//! Finds and renders the overlays and charts in a user's folder, for `picket scan`.

use super::workspace::check_size;
use super::{Chart, Release, Workspace, folder_of, is_kustomization, is_yaml, join, name_of};
use crate::http::{array_at, text_at};
use crate::local::{explain, public_sources};
use crate::sources::Sources;
use crate::yaml::EditResult;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// What lies directly in such a folder is deployed, even if another overlay builds on it.
const FOLDERS_OF_OVERLAYS: [&str; 4] = ["overlays", "envs", "environments", "clusters"];
const NAMES_OF_BASES: [&str; 4] = ["base", "common", "shared", "template"];

/// An overlay, or a chart with one set of values. All paths are canonical.
#[derive(Clone, Debug)]
pub struct Renderable {
    /// The kustomization, or `Chart.yaml`.
    pub file: PathBuf,
    /// The file whose values override the chart's own.
    pub values: Option<PathBuf>,
    /// Values that override that file too, as YAML.
    pub inline_values: Option<String>,
    /// True if the chart's own values do not count.
    pub replaces_defaults: bool,
    /// `None` for the chart's name.
    pub release_name: Option<String>,
    /// The files that mean nothing without the rendering.
    pub parts: BTreeSet<PathBuf>,
    /// Those of them that are plain manifests.
    pub resources: BTreeSet<PathBuf>,
    /// The folder that has the repository, and the paths from there that the rendering reads.
    top: PathBuf,
    inputs: BTreeSet<String>,
}

/// Renders copies of local files, confined where the system allows it.
#[derive(Clone)]
pub struct FolderRenderer {
    sources: Arc<Sources>,
    namespace: String,
    _state: Arc<tempfile::TempDir>,
}

impl FolderRenderer {
    /// Charts and remote bases may be fetched from below the addresses in `allowed`.
    ///
    /// # Errors
    /// Returns an error if no temporary folder can be created.
    pub fn new(allowed: &[String], namespace: &str) -> io::Result<Self> {
        let state = tempfile::tempdir()?;
        Ok(Self {
            sources: public_sources(allowed, state.path()),
            namespace: namespace.to_owned(),
            _state: Arc::new(state),
        })
    }

    /// Returns true for a kustomization and for a `Chart.yaml`.
    #[must_use]
    pub fn begins_rendering(file: &Path) -> bool {
        let path = file.to_string_lossy();
        is_kustomization(&path) || name_of(&path) == "Chart.yaml"
    }

    /// Returns what these kustomizations and charts deploy. A base or a subchart is rendered only as
    /// a part of what uses it.
    ///
    /// # Errors
    /// Returns an error if no temporary folder can be created.
    pub fn find(&self, files: &[PathBuf]) -> io::Result<Vec<Renderable>> {
        let mut view = Workspace::new(self.sources.clone(), Vec::new())?;
        let mut all = Vec::new();
        for file in files {
            // A rendering reads nothing outside its repository.
            let mut folders = file
                .ancestors()
                .skip(1)
                .filter(|one| one.parent().is_some());
            let repository = folders.clone().find(|one| one.join(".git").exists());
            let top = repository.or_else(|| folders.by_ref().last());
            view.root = top.and_then(Path::parent).unwrap_or(Path::new("/")).into();
            let path = file.strip_prefix(&view.root).unwrap_or(file);
            all.extend(view.renderables(&path.to_string_lossy()));
        }
        all.sort_by_key(|one| std::cmp::Reverse(one.parts.len()));
        let mut used = BTreeSet::new();
        all.retain(|one| {
            let is_own = !used.contains(&one.file) || one.is_environment();
            if is_own {
                used.extend(one.parts.iter().filter(|part| **part != one.file).cloned());
            }
            is_own
        });
        all.sort_by(|a, b| (&a.file, &a.values).cmp(&(&b.file, &b.values)));
        Ok(all)
    }

    /// Returns the objects as YAML. Each names its source file, as Helm or Kustomize do it.
    ///
    /// # Errors
    /// Returns why the rendering has failed.
    pub async fn render(&self, what: &Renderable) -> Result<String, String> {
        let (this, what) = (self.clone(), what.clone());
        let run = move || {
            let mut workspace =
                Workspace::new(this.sources, Vec::new()).map_err(|e| e.to_string())?;
            workspace.must_confine = false;
            let copy = workspace.root.join("0");
            what.copy_to(&copy).map_err(|e| e.to_string())?;
            let text = what.render_in(&mut workspace, &this.namespace);
            explain(text, &mut workspace)
        };
        let ended = tokio::task::spawn_blocking(run).await;
        ended.map_err(|e| e.to_string())?
    }
}

impl Workspace {
    fn renderables(&self, file: &str) -> Vec<Renderable> {
        let (folder, head, mut inputs) = (folder_of(file), self.document(file), BTreeSet::new());
        let real = |path: &String| self.root.join(path);
        let mut found = Renderable {
            file: self.root.join(file),
            values: None,
            inline_values: None,
            replaces_defaults: false,
            release_name: None,
            parts: BTreeSet::new(),
            resources: BTreeSet::new(),
            top: self.root.clone(),
            inputs: BTreeSet::new(),
        };
        if head["kind"] == "Component" {
            return Vec::new();
        }
        if is_kustomization(file) {
            self.add_kustomize_files(folder, &Value::Null, &mut inputs);
            for one in inputs.iter().filter(|one| is_kustomization(one)) {
                let listed = array_at(&self.document(one), "/resources").to_vec();
                let paths = listed
                    .iter()
                    .filter_map(|path| self.resolve(&join(folder_of(one), path.as_str()?)));
                let files = paths.map(|path| real(&path)).filter(|path| path.is_file());
                found.resources.extend(files);
            }
            found.parts = inputs.iter().map(real).collect();
            found.inputs = inputs;
            return vec![found];
        }
        let release = Release::new(Chart::Local(folder.to_owned()), "", "", Vec::new());
        self.add_release_files(&release, &mut inputs);
        inputs.retain(|path| !path.contains("/.git/"));
        let is_part = |path: &&String| {
            let mut parts = ["templates", "charts", "crds"].into_iter();
            parts.any(|part| path.starts_with(&format!("{folder}/{part}/")))
        };
        found.parts = inputs.iter().filter(is_part).map(real).collect();
        found.inputs = inputs;
        let is_values = |path: &String| {
            is_yaml(path) && name_of(path).contains("values") && name_of(path) != "values.yaml"
        };
        let with_values = |path: String| {
            let mut other = found.clone();
            other.values = Some(real(&path));
            other.inputs.insert(path);
            other
        };
        let others = self.children(folder).into_iter().filter(is_values);
        others.map(with_values).chain([found.clone()]).collect()
    }
}

impl Renderable {
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(&self.file)
    }

    #[must_use]
    pub fn is_chart(&self) -> bool {
        self.file.ends_with("Chart.yaml")
    }

    fn is_environment(&self) -> bool {
        let (folder, text) = (self.folder(), self.folder().to_string_lossy());
        let parent = folder.parent().unwrap_or(folder);
        !self.is_chart()
            && FOLDERS_OF_OVERLAYS
                .iter()
                .any(|name| parent.ends_with(name))
            && !NAMES_OF_BASES
                .iter()
                .any(|name| name_of(&text).contains(name))
    }

    /// Copies the inputs, and the links through which the rendering may reach them.
    fn copy_to(&self, to: &Path) -> io::Result<()> {
        let (mut bytes, mut folders) = (0, BTreeSet::new());
        for path in &self.inputs {
            std::fs::create_dir_all(to.join(folder_of(path)))?;
            let mut from = std::fs::File::open(self.top.join(path))?;
            bytes += io::copy(&mut from, &mut std::fs::File::create(to.join(path))?)?;
            check_size(self.inputs.len(), bytes)?;
            let above = Path::new(path).ancestors().skip(1);
            folders.extend(
                above
                    .filter(|one| one.parent().is_some())
                    .map(Path::to_owned),
            );
            if name_of(path) == "Chart.yaml" {
                folders
                    .extend(["templates", "charts"].map(|one| join(folder_of(path), one).into()));
            }
        }
        for folder in folders {
            for entry in self.top.join(&folder).read_dir().into_iter().flatten() {
                let link = entry?.path();
                if let (true, Ok(target)) = (link.is_symlink(), link.canonicalize())
                    && let [Ok(link), Ok(target)] =
                        [&link, &target].map(|one| one.strip_prefix(&self.top))
                {
                    std::fs::create_dir_all(to.join(&folder))?;
                    // Two paths may lead to the same link.
                    drop(std::os::unix::fs::symlink(to.join(target), to.join(link)));
                }
            }
        }
        Ok(())
    }

    fn render_in(&self, workspace: &mut Workspace, namespace: &str) -> EditResult<String> {
        let copied = |path: &Path| {
            let inside = path.strip_prefix(&self.top).unwrap_or(path);
            join("0", &inside.to_string_lossy())
        };
        let (folder, fetched) = (copied(self.folder()), &mut BTreeSet::new());
        if !self.is_chart() {
            let with_origins = json!({"buildMetadata": ["originAnnotations"]});
            let text = (workspace.kustomize(&folder, &with_origins, fetched))
                .or_else(|_| workspace.kustomize(&folder, &Value::Null, fetched))?;
            let top = format!(": {}", self.top.join("").display());
            return Ok(text.replace(": ../../0/", &top));
        }
        let head = workspace.document(&copied(&self.file));
        if head["type"] == "library" {
            return Ok(String::new());
        }
        // The name of a release is more restricted than that of a chart.
        let letters = text_at(&head, "/name").chars().take(40);
        let name: String = letters
            .filter(|c| c.is_ascii_alphanumeric() || *c == '-')
            .collect();
        let values = Vec::from_iter(self.values.as_deref().map(copied));
        let name = self
            .release_name
            .clone()
            .unwrap_or_else(|| name.to_lowercase());
        let mut release = Release::new(Chart::Local(folder), &name, namespace, values);
        release.values.extend(self.inline_values.clone());
        release.replaces_defaults = self.replaces_defaults;
        release.options = vec!["--skip-tests=false".into(), "--include-crds".into()];
        workspace.helm(&release, fetched)
    }
}
