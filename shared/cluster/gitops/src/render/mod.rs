//! Renders the objects of an application as Argo CD or Flux would, with the real `kustomize` and
//! `helm`.

mod artifact;
mod cluster;
mod confine;
mod declared;
mod folders;
mod helm;
mod kustomize;
mod overrides;
mod owner;
mod patterns;
mod workspace;

pub(crate) use artifact::copies_into;
pub use folders::{FolderRenderer, Renderable};
pub(crate) use helm::{Chart, Release};
pub(crate) use kustomize::is_kustomization;
pub(crate) use owner::is_owner;
pub(crate) use workspace::{Edits, Workspace, folder_of, is_yaml, join, name_of, shown};

use crate::http::text_at;
use crate::yaml::EditResult;
use patterns::glob;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

/// Identifies an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub kind: String,
    pub namespace: String,
    pub name: String,
}

impl Key {
    /// `namespace` applies if the object names none.
    pub(crate) fn of(object: &Value, namespace: &str) -> Self {
        Self {
            kind: text_at(object, "/kind").to_owned(),
            namespace: text_or(&object["metadata"]["namespace"], namespace).to_owned(),
            name: text_at(object, "/metadata/name").to_owned(),
        }
    }

    /// Returns the key of a second object with this identity.
    pub(crate) fn duplicate(&self) -> Self {
        Self {
            name: format!("{} (again)", self.name),
            ..self.clone()
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

pub(crate) fn text_or<'a>(value: &'a Value, default: &'a str) -> &'a str {
    value
        .as_str()
        .filter(|text| !text.is_empty())
        .unwrap_or(default)
}

/// One source of an application.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    File(String),
    /// A folder of plain manifests, with Argo CD's `directory` options.
    Directory(String, Value),
    /// A folder, with the fields that its owner adds to the kustomization.
    Kustomize(String, Value),
    Helm(Release),
}

/// What a rendering begins with.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "few exist at a time")]
pub(crate) enum Root {
    /// An Application, a Flux Kustomization or a HelmRelease.
    Owner(Arc<Value>),
    Part(Part),
}

/// A root, and the owners that lead from it to a workload. With one link, a change of the link's
/// manifest in git is a change of the application.
#[derive(Clone, Debug)]
pub(crate) struct App {
    pub root: Root,
    /// The namespace of objects that get none from an owner.
    pub namespace: String,
    pub links: Vec<Key>,
}

impl App {
    pub(crate) fn new(root: Root, namespace: &str) -> Self {
        Self {
            root,
            namespace: namespace.to_owned(),
            links: Vec::new(),
        }
    }
}

pub(crate) type Objects = BTreeMap<Key, Arc<Value>>;

/// The rendering of one root or link.
#[derive(Clone, Debug)]
pub(crate) struct Level {
    pub root: Root,
    pub namespace: String,
    pub parts: Vec<Part>,
    /// The files that it reads.
    pub files: BTreeSet<String>,
    /// The fetched charts with their versions.
    pub charts: BTreeSet<String>,
    pub objects: Objects,
}

impl Workspace {
    /// Renders an application as it would be after the edits.
    pub(crate) fn render(&mut self, app: &App, edits: &Edits) -> EditResult<Vec<Level>> {
        self.was_rejected = false;
        let mut render = || {
            for (path, text) in edits {
                self.write(path, text.as_deref())?;
            }
            let mut levels = vec![self.render_level(&app.root, &app.namespace, &Objects::new())?];
            for link in &app.links {
                let above = &levels[levels.len() - 1].objects;
                let owner = above
                    .get(link)
                    .ok_or_else(|| format!("git does not define {link}"))?;
                levels.push(self.render_level(
                    &Root::Owner(owner.clone()),
                    &link.namespace,
                    above,
                )?);
            }
            Ok(levels)
        };
        let levels = render();
        self.restore();
        levels
    }

    /// Renders one root, which may refer to the objects `beside` it.
    pub(crate) fn render_alone(
        &mut self,
        root: &Root,
        namespace: &str,
        beside: &Objects,
    ) -> EditResult<Level> {
        let level = self.render_level(root, namespace, beside);
        self.restore();
        level
    }

    /// Finds the parts and files of a root without rendering it. Without `may_fetch`, parts that are
    /// not in the workspace are left out.
    pub(crate) fn outline(
        &mut self,
        root: &Root,
        namespace: &str,
        beside: &Objects,
        may_fetch: bool,
    ) -> EditResult<Level> {
        let (namespace, mut files) = (&mut namespace.to_owned(), BTreeSet::new());
        let parts = match root {
            Root::Owner(owner) => self.parts_of(owner, namespace, beside, may_fetch, &mut files)?,
            Root::Part(part) => vec![part.clone()],
        };
        for part in &parts {
            match part {
                Part::File(path) => drop(files.insert(path.clone())),
                Part::Directory(folder, options) => {
                    files.extend(self.manifests_in(folder, options))
                }
                Part::Kustomize(folder, options) => {
                    self.add_kustomize_files(folder, options, &mut files)
                }
                Part::Helm(release) => self.add_release_files(release, &mut files),
            }
        }
        let (root, namespace) = (root.clone(), namespace.clone());
        Ok(Level {
            root,
            namespace,
            parts,
            files,
            charts: BTreeSet::new(),
            objects: Objects::new(),
        })
    }

    fn render_level(
        &mut self,
        root: &Root,
        namespace: &str,
        beside: &Objects,
    ) -> EditResult<Level> {
        let mut level = self.outline(root, namespace, beside, true)?;
        for part in &level.parts {
            let objects = match part {
                Part::File(path) => self.plain_objects(std::slice::from_ref(path)),
                Part::Directory(folder, options) => {
                    self.plain_objects(&self.manifests_in(folder, options))
                }
                Part::Kustomize(folder, options) => {
                    let text = self.kustomize(folder, options, &mut level.charts)?;
                    self.objects(&owner::substitute(text, root, beside))?
                }
                Part::Helm(release) => {
                    let text = self.helm(release, &mut level.charts)?;
                    self.objects(&text)?
                }
            };
            for object in objects {
                let mut key = Key::of(&object, &level.namespace);
                while level.objects.contains_key(&key) {
                    key = key.duplicate();
                }
                level.objects.insert(key, object);
            }
        }
        Ok(level)
    }

    /// Skips files that do not parse, because a folder may also hold templates.
    fn plain_objects(&mut self, files: &[String]) -> Vec<Arc<Value>> {
        let texts: Vec<_> = files.iter().filter_map(|path| self.read(path)).collect();
        texts
            .iter()
            .flat_map(|text| self.objects(text).unwrap_or_default())
            .collect()
    }

    fn manifests_in(&self, folder: &str, options: &Value) -> Vec<String> {
        let mut files = if options["recurse"] == true {
            self.files_below(folder)
        } else {
            self.children(folder)
        };
        let is_included = glob(text_or(&options["include"], "*"));
        let is_excluded = glob(text_at(options, "/exclude"));
        files.retain(|path| {
            let relative = path
                .strip_prefix(folder)
                .unwrap_or(path)
                .trim_start_matches('/');
            (is_yaml(path) || path.ends_with(".json"))
                && is_included(relative)
                && !is_excluded(relative)
        });
        files
    }
}

impl Part {
    /// Returns the folder or file from which the part is rendered.
    pub(crate) fn path(&self) -> &str {
        match self {
            Self::File(path) | Self::Directory(path, _) | Self::Kustomize(path, _) => path,
            Self::Helm(release) => match &release.chart {
                Chart::Local(folder) => folder,
                Chart::Remote { name, .. } => name,
            },
        }
    }
}
