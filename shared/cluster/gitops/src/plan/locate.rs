//! Finds the application that renders an object, if no owner in the cluster names it.

use crate::http::array_at;
use crate::render::{App, Chart, Key, Level, Objects, Part, Release, Root, Workspace};
use crate::render::{folder_of, is_kustomization, is_owner, is_yaml, name_of, shown};
use crate::yaml::EditResult;
use serde_json::Value;
use std::collections::BTreeSet;

/// How many owners may stand between a folder and a workload.
const LINKS_MAX: usize = 3;
/// The folder of a cluster may hold only these, which name no workload.
const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/v";

/// An application with its rendering, and the object in it.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    pub app: App,
    pub levels: Vec<Level>,
    pub key: Key,
}

impl Found {
    pub(crate) fn object(&self) -> &Value {
        super::search::object_in(&self.levels, &self.key)
    }
}

/// Compares what a release does not change: the selector, and the names of the images.
fn resembles(rendered: &Value, live: &Value) -> bool {
    let images = |workload: &Value| -> BTreeSet<String> {
        let containers = array_at(workload, "/spec/template/spec/containers").iter();
        let names = containers.filter_map(|container| {
            name_of(container["image"].as_str()?)
                .split([':', '@'])
                .next()
        });
        names.map(str::to_owned).collect()
    };
    let selector = &live["spec"]["selector"];
    (selector.is_null() || *selector == rendered["spec"]["selector"])
        && images(live).is_subset(&images(rendered))
}

/// Returns true if an application reaches the root of another through further owners. Two overlays of
/// one base do not.
fn leads_to(outer: &Found, inner: &Found) -> bool {
    let own = &inner.levels[0].files;
    outer.levels.len() > inner.levels.len()
        && outer.levels.iter().any(|level| match inner.app.root {
            Root::Part(Part::Kustomize(..)) => own.is_subset(&level.files),
            _ => !own.is_disjoint(&level.files),
        })
}

pub(crate) struct Locator<'a> {
    pub(super) workspace: &'a mut Workspace,
    /// The object, under each kind that it may have.
    pub(super) keys: Vec<Key>,
    /// Why the first application that mentions the object could not be rendered.
    pub obstacle: Option<String>,
    /// The first other owner that could not be rendered, with the reason.
    pub unrendered: Option<String>,
}

impl<'a> Locator<'a> {
    pub(crate) fn new(workspace: &'a mut Workspace, keys: Vec<Key>) -> Self {
        Self {
            workspace,
            keys,
            obstacle: None,
            unrendered: None,
        }
    }

    fn key_in(&self, levels: &[Level]) -> Option<Key> {
        let objects = &levels.last()?.objects;
        self.keys
            .iter()
            .find(|key| objects.contains_key(key))
            .cloned()
    }

    /// Renders an application whose owners are known.
    pub(crate) fn in_app(&mut self, app: App) -> Option<Found> {
        let levels = self.workspace.render(&app, &Default::default());
        let levels = levels.map_err(|why| self.obstacle = Some(why)).ok()?;
        self.key_in(&levels).map(|key| Found { app, levels, key })
    }

    /// A name may be put together from parts, so one part is enough.
    fn mentions(&self, text: &str) -> bool {
        self.keys[0].name.split('-').any(|part| text.contains(part))
    }

    fn descend(&mut self, app: App, mut levels: Vec<Level>, root: &Root, found: &mut Vec<Found>) {
        let beside = levels
            .last()
            .map(|level| level.objects.clone())
            .unwrap_or_default();
        let namespace = app
            .links
            .last()
            .map_or(&app.namespace, |link| &link.namespace);
        let unlikely = app
            .links
            .last()
            .filter(|link| !self.keys[0].name.contains(&link.name));
        match (
            self.workspace.render_alone(root, namespace, &beside),
            unlikely,
        ) {
            (Ok(level), _) => levels.push(level),
            (Err(why), None) => return self.obstacle = self.obstacle.take().or(Some(why)),
            (Err(why), Some(link)) => {
                self.unrendered
                    .get_or_insert_with(|| format!("{link} cannot be rendered: {why}"));
                return;
            }
        }
        self.search_in(app, levels, found);
    }

    /// Looks for the object in a rendering, and else in what its owners render.
    pub(super) fn search_in(&mut self, app: App, levels: Vec<Level>, found: &mut Vec<Found>) {
        if let Some(key) = self.key_in(&levels) {
            return found.push(Found { app, levels, key });
        }
        let objects = &levels[levels.len() - 1].objects;
        for (link, owner) in objects
            .iter()
            .filter(|(_, one)| is_owner(one) && app.links.len() < LINKS_MAX)
        {
            let root = Root::Owner(owner.clone());
            if !app.links.contains(link)
                && (self.mentions(&owner.to_string())
                    || self.may_define(&root, objects)
                    || link.kind == "Kustomization")
            {
                let links = [&app.links[..], std::slice::from_ref(link)].concat();
                self.descend(
                    App {
                        links,
                        ..app.clone()
                    },
                    levels.clone(),
                    &root,
                    found,
                );
            }
        }
    }

    fn may_define(&mut self, root: &Root, beside: &Objects) -> bool {
        let outline = self.workspace.outline(root, "", beside, false);
        let mut files = outline.into_iter().flat_map(|outline| outline.files);
        files.any(|path| {
            self.workspace
                .read(&path)
                .is_some_and(|text| self.mentions(&text) || text.contains(FLUX_KUSTOMIZATION))
        })
    }

    /// Returns the only one of the parts that renders the object.
    pub(crate) fn among(&mut self, parts: Vec<Part>) -> EditResult<Option<Found>> {
        let mut found = Vec::new();
        for root in parts.into_iter().map(Root::Part) {
            self.descend(
                App::new(root.clone(), &self.keys[0].namespace),
                Vec::new(),
                &root,
                &mut found,
            );
        }
        // An owner's folder is also found without its owner, whose options count.
        let last = |one: &Found| {
            one.levels
                .last()
                .and_then(|level| Some(level.parts.first()?.path().to_owned()))
        };
        let all = found.clone();
        found.retain(|one| {
            !all.iter()
                .any(|outer| last(outer) == last(one) && leads_to(outer, one))
        });
        if let [one, other, ..] = &found[..] {
            let has_one_root = one.levels[0].files == other.levels[0].files;
            let name = |one: &Found| match &one.app.root {
                Root::Part(part) if !has_one_root => shown(part.path()).to_owned(),
                _ => shown(&last(one).unwrap_or_default()).to_owned(),
            };
            return Err(format!(
                "both {} and {} define it: name the folder that is deployed",
                name(one),
                name(other)
            ));
        }
        Ok(found.pop())
    }

    /// Tries the release names from which a chart may have made the object's name. Many charts render
    /// any name, so the result must also resemble `live`, unless that is `null`.
    pub(crate) fn in_chart(
        &mut self,
        chart: &str,
        value_files: &[String],
        live: &Value,
    ) -> EditResult<Option<Found>> {
        let Key {
            namespace, name, ..
        } = self.keys[0].clone();
        let mut names = vec![name.clone()];
        names.extend(
            name.rmatch_indices('-')
                .map(|(at, _)| name[..at].to_owned()),
        );
        names.extend(
            name.match_indices('-')
                .map(|(at, _)| name[at + 1..].to_owned()),
        );
        names.extend([name_of(chart).to_owned(), namespace.clone()]);
        let release = &live["spec"]["selector"]["matchLabels"]["app.kubernetes.io/instance"];
        names.splice(..0, release.as_str().map(str::to_owned));
        for name in names {
            let release = Release::new(
                Chart::Local(chart.to_owned()),
                &name,
                &namespace,
                value_files.to_vec(),
            );
            if let Some(found) = self.among(vec![Part::Helm(release)])?
                && resembles(found.object(), live)
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Renders a folder, or else the kustomizations and plain manifests below it.
    pub(crate) fn below(&mut self, folder: &str) -> EditResult<Option<Found>> {
        let (files, mut parts) = (self.workspace.files_below(folder), Vec::new());
        let mut included = BTreeSet::new();
        for file in files.iter().filter(|file| is_kustomization(file)) {
            let part = Part::Kustomize(folder_of(file).to_owned(), Value::Null);
            if part.path() == folder
                && let Some(found) = self.among(vec![part.clone()])?
            {
                return Ok(Some(found));
            }
            let outline =
                self.workspace
                    .outline(&Root::Part(part.clone()), "", &Objects::new(), false)?;
            included.extend(outline.files.into_iter().filter(|other| other != file));
            if part.path() != folder && self.workspace.document(file)["kind"] != "Component" {
                parts.push((file, part));
            }
        }
        let mut parts: Vec<_> = parts
            .into_iter()
            .filter(|(file, _)| !included.contains(*file))
            .map(|(_, part)| part)
            .collect();
        let charts: Vec<_> = files
            .iter()
            .filter_map(|file| file.strip_suffix("Chart.yaml"))
            .collect();
        let is_loose = |file: &&String| {
            !included.contains(*file) && !charts.iter().any(|chart| file.starts_with(chart))
        };
        let folders: BTreeSet<_> = files
            .iter()
            .filter(|file| is_yaml(file) || file.ends_with(".json"))
            .filter(is_loose)
            .map(|file| folder_of(file))
            .collect();
        let plain = folders
            .into_iter()
            .filter(|one| self.workspace.kustomization_in(one).is_none());
        parts.extend(plain.map(|one| Part::Directory(one.to_owned(), Value::Null)));
        parts.retain(|part| self.may_define(&Root::Part(part.clone()), &Objects::new()));
        self.among(parts)
    }
}
