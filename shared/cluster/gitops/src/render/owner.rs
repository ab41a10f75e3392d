//! Reads what an Application, a Flux Kustomization or a HelmRelease asks its controller to render.

use super::patterns::is_pattern;
use super::{Chart, Key, Objects, Part, Release, Root, Workspace, folder_of, join, shown, text_or};
use crate::http::{array_at, text_at};
use crate::versions::is_range;
use crate::yaml::EditResult;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

pub(crate) fn is_owner(object: &Value) -> bool {
    matches!(
        (
            text_at(object, "/apiVersion").split('/').next(),
            text_at(object, "/kind")
        ),
        (Some("argoproj.io"), "Application")
            | (Some("kustomize.toolkit.fluxcd.io"), "Kustomization")
            | (Some("helm.toolkit.fluxcd.io"), "HelmRelease")
    )
}

/// Versions and tags may be written as numbers.
fn plain_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Copies fields under the names that a kustomization has for them.
fn kustomize_options(from: &Value, fields: &[(&str, &str)]) -> Map<String, Value> {
    let present = fields
        .iter()
        .filter(|(field, _)| !from[field].is_null() && from[field] != "");
    present
        .map(|(field, name)| ((*name).to_owned(), from[field].clone()))
        .collect()
}

const SHARED_OPTIONS: [(&str, &str); 5] = [
    ("namePrefix", "namePrefix"),
    ("nameSuffix", "nameSuffix"),
    ("patches", "patches"),
    ("components", "components"),
    ("images", "images"),
];

/// Replaces `$NAME` and `${NAME}` in all texts. A variable that Picket does not know stays.
fn expand_variables(value: &mut Value, variables: &[(&str, &str)]) {
    match value {
        Value::Array(items) => items
            .iter_mut()
            .for_each(|one| expand_variables(one, variables)),
        Value::Object(map) => map
            .values_mut()
            .for_each(|one| expand_variables(one, variables)),
        Value::String(text) => {
            let pieces = text.split("$$").map(|piece| {
                variables
                    .iter()
                    .fold(piece.to_owned(), |piece, (name, value)| {
                        piece
                            .replace(&format!("${{{name}}}"), value)
                            .replace(&format!("${name}"), value)
                    })
            });
            *text = pieces.collect::<Vec<_>>().join("$");
        }
        _ => {}
    }
}

/// The fields of a source in which Argo CD expands its variables.
const FIELDS_WITH_VARIABLES: [&str; 4] = [
    "/helm/valueFiles",
    "/helm/parameters",
    "/kustomize/images",
    "/kustomize/commonLabels",
];

pub(super) fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => from
            .iter()
            .for_each(|(key, value)| merge(into.entry(key).or_insert(Value::Null), value)),
        (into, from) if !from.is_null() => *into = from.clone(),
        _ => {}
    }
}

/// Finds the object that a reference names. Picket reads no Secret.
fn referenced<'a>(
    reference: &Value,
    namespace: &str,
    mut among: impl Iterator<Item = &'a Value> + Clone,
) -> Option<&'a Value> {
    let namespace = text_or(&reference["namespace"], namespace);
    let is_named = |one: &&Value| {
        one["kind"] == reference["kind"] && one["metadata"]["name"] == reference["name"]
    };
    let is_in = |one: &Value| one["metadata"]["namespace"] == namespace;
    let exact = among.clone().find(|one| is_named(one) && is_in(one));
    exact
        .or_else(|| among.find(is_named))
        .filter(|one| one["kind"] != "Secret")
}

/// Replaces Flux's variables, as far as their values are in git.
pub(super) fn substitute(text: String, root: &Root, beside: &Objects) -> String {
    let Root::Owner(owner) = root else {
        return text;
    };
    let Some(post_build) = owner.pointer("/spec/postBuild") else {
        return text;
    };
    let mut variables = json!({});
    for reference in array_at(post_build, "/substituteFrom") {
        let found = referenced(reference, "", beside.values().map(AsRef::as_ref));
        merge(
            &mut variables,
            found.map_or(&Value::Null, |one| &one["data"]),
        );
    }
    merge(&mut variables, &post_build["substitute"]);
    let mut pieces = text.split("${");
    let first = pieces.next().unwrap_or_default().to_owned();
    pieces.fold(first, |done, piece| {
        let value = piece
            .split_once('}')
            .filter(|_| !done.ends_with('$'))
            .and_then(|(inner, rest)| {
                let default = inner.split_once(":=").or_else(|| inner.split_once(":-"));
                let value = variables[default.map_or(inner, |(name, _)| name)].as_str();
                Some(format!(
                    "{}{rest}",
                    value.or(default.map(|(_, value)| value))?
                ))
            });
        done + &value.unwrap_or_else(|| format!("${{{piece}"))
    })
}

impl Workspace {
    /// Returns the sources of an owner, and sets `namespace` from the owner's own to that of its
    /// objects. Adds the files that change the sources.
    pub(super) fn parts_of(
        &mut self,
        owner: &Value,
        namespace: &mut String,
        beside: &Objects,
        may_fetch: bool,
        files: &mut BTreeSet<String>,
    ) -> EditResult<Vec<Part>> {
        let (key, spec) = (Key::of(owner, namespace), &owner["spec"]);
        *namespace = text_or(&spec["targetNamespace"], &key.namespace).to_owned();
        let part = match key.kind.as_str() {
            "Application" => {
                *namespace = text_or(&spec["destination"]["namespace"], "default").to_owned();
                return self.parts_of_application(&key, spec, namespace, may_fetch, files);
            }
            "HelmRelease" => Part::Helm(self.release_of_flux(&key, spec, beside, may_fetch)?),
            _ => {
                let reference = &spec["sourceRef"];
                let folder = if reference["kind"] == "ExternalArtifact" {
                    self.artifact_folder(&key, spec, beside, may_fetch)?
                } else {
                    let source = self.flux_source(&key, reference, beside);
                    self.flux_checkout(&source, reference, text_at(spec, "/path"), may_fetch)?
                };
                let fields = [&SHARED_OPTIONS[..], &[("targetNamespace", "namespace")]].concat();
                Part::Kustomize(folder, Value::Object(kustomize_options(spec, &fields)))
            }
        };
        Ok(vec![part])
    }

    fn existing_folder(
        &mut self,
        url: &str,
        revision: &str,
        path: &str,
        may_fetch: bool,
    ) -> EditResult<String> {
        let folder = self.checkout(url, revision, path, may_fetch)?;
        self.resolve(&folder)
            .ok_or_else(|| format!("the repository has no folder {}", shown(&folder)))
    }

    /// Applies the override files in the source's folder, if it has one, and Argo CD's variables.
    fn complete_source(
        &self,
        source: &mut Value,
        key: &Key,
        spec: &Value,
        folder: Option<&str>,
        files: &mut BTreeSet<String>,
    ) {
        let file =
            |suffix: &str| self.resolve(&join(folder?, &format!(".argocd-source{suffix}.yaml")));
        // Outside its own namespace, Argo CD calls an Application `NAMESPACE_NAME`.
        let qualified = format!("{}_{}", key.namespace, key.name);
        let is_outside = match text_at(self.live_object(key), "/status/controllerNamespace") {
            "" => key.namespace != "argocd" && file(&format!("-{qualified}")).is_some(),
            own => own != key.namespace,
        };
        let name = if is_outside { &qualified } else { &key.name };
        let [url, path, revision] =
            ["repoURL", "path", "targetRevision"].map(|field| plain_text(&source[field]));
        for found in [file(""), file(&format!("-{name}"))].into_iter().flatten() {
            merge(source, &self.document(&found));
            files.insert(found);
        }
        // A name comes before those with which it begins.
        let variables = [
            (
                "ARGOCD_APP_NAMESPACE",
                text_at(spec, "/destination/namespace"),
            ),
            ("ARGOCD_APP_NAME", name.as_str()),
            ("ARGOCD_APP_PROJECT_NAME", text_at(spec, "/project")),
            ("ARGOCD_APP_SOURCE_PATH", path.as_str()),
            ("ARGOCD_APP_SOURCE_REPO_URL", url.as_str()),
            ("ARGOCD_APP_SOURCE_TARGET_REVISION", revision.as_str()),
        ];
        for pointer in FIELDS_WITH_VARIABLES {
            if let Some(value) = source.pointer_mut(pointer) {
                expand_variables(value, &variables);
            }
        }
    }

    fn parts_of_application(
        &mut self,
        key: &Key,
        spec: &Value,
        namespace: &str,
        may_fetch: bool,
        files: &mut BTreeSet<String>,
    ) -> EditResult<Vec<Part>> {
        let listed = array_at(spec, "/sources");
        let mut sources: Vec<_> = listed
            .iter()
            .enumerate()
            .map(|(n, one)| (format!("/spec/sources/{n}"), one.clone()))
            .collect();
        if sources.is_empty() {
            sources.push(("/spec/source".to_owned(), spec["source"].clone()));
        }
        let mut parts = Vec::new();
        for (pointer, mut source) in sources {
            let [url, path, chart, revision] = ["repoURL", "path", "chart", "targetRevision"]
                .map(|field| plain_text(&source[field]));
            if url.is_empty() || source["plugin"].is_object() {
                return Err(format!(
                    "{key} uses a plugin or the source hydrator, which Picket does not run"
                ));
            }
            let chart = if !chart.is_empty() || url.starts_with("oci://") {
                self.complete_source(&mut source, key, spec, None, files);
                let range = format!("{pointer}/targetRevision");
                let result = pointer.replace("/spec/source", "/status/sync/revision");
                Chart::Remote {
                    repository: url,
                    name: chart,
                    version: self.deployed_version(
                        key,
                        &revision,
                        [range.as_str(), result.as_str()],
                    ),
                }
            } else if path.is_empty() && source["ref"].is_string() {
                continue;
            } else {
                let folder = match self.existing_folder(&url, &revision, &path, may_fetch) {
                    Ok(folder) => folder,
                    // Its values may still be here.
                    Err(_) if !may_fetch => "-".to_owned(),
                    Err(why) => return Err(why),
                };
                self.complete_source(&mut source, key, spec, Some(&folder), files);
                if self.kustomization_in(&folder).is_some() && source["helm"].is_null() {
                    let fields = [
                        &SHARED_OPTIONS[..],
                        &[
                            ("namespace", "namespace"),
                            ("replicas", "replicas"),
                            ("commonLabels", "commonLabels"),
                            ("commonAnnotations", "commonAnnotations"),
                        ],
                    ]
                    .concat();
                    let mut options = kustomize_options(&source["kustomize"], &fields);
                    if source["kustomize"]["labelWithoutSelector"] == true
                        && let Some(pairs) = options.remove("commonLabels")
                    {
                        let in_pods = source["kustomize"]["labelIncludeTemplates"] == true;
                        let labels = json!([{"pairs": pairs, "includeTemplates": in_pods}]);
                        options.insert("labels".to_owned(), labels);
                    }
                    parts.push(Part::Kustomize(folder, Value::Object(options)));
                    continue;
                } else if !self.is_chart(&folder) && source["helm"].is_null() {
                    parts.push(Part::Directory(folder, source["directory"].clone()));
                    continue;
                }
                Chart::Local(folder)
            };
            let helm = &source["helm"];
            let name = text_or(&helm["releaseName"], &key.name);
            let mut release = Release::new(
                chart,
                name,
                text_or(&helm["namespace"], namespace),
                Vec::new(),
            );
            let mut named: Vec<(String, bool)> = Vec::new();
            for file in array_at(helm, "/valueFiles").iter().map(plain_text) {
                match self.value_files(&release.chart, &file, listed, may_fetch) {
                    Ok(found) => {
                        named.extend(found.into_iter().map(|one| (one, is_pattern(&file))))
                    }
                    Err(_) if helm["ignoreMissingValueFiles"] == true || !may_fetch => {}
                    Err(why) => return Err(why),
                }
            }
            for (file, is_match) in &named {
                // A file that is listed by name keeps that place in the order.
                let has_place =
                    release.value_files.contains(file) || named.contains(&(file.clone(), false));
                if !(*is_match && has_place) {
                    release.value_files.push(file.clone());
                }
            }
            let field = if helm["valuesObject"].is_null() && helm["values"].is_string() {
                "values"
            } else {
                "valuesObject"
            };
            release.values.extend(helm.get(field).map(plain_text));
            release.values_pointer = format!("{pointer}/helm/{field}");
            for parameter in array_at(helm, "/parameters") {
                // Image Updater writes the key in lower case.
                let is_text = parameter["forceString"] == true || parameter["forcestring"] == true;
                let option = if is_text { "--set-string" } else { "--set" };
                let value = plain_text(&parameter["value"]);
                let value = if value.starts_with('{') {
                    value
                } else {
                    value.replace(',', "\\,")
                };
                release
                    .options
                    .push(format!("{option}={}={value}", text_at(parameter, "/name")));
            }
            let versions = array_at(helm, "/apiVersions")
                .iter()
                .map(|one| format!("--api-versions={}", plain_text(one)));
            release.options.extend(versions);
            release.options.extend(
                helm["kubeVersion"]
                    .as_str()
                    .map(|one| format!("--kube-version={one}")),
            );
            parts.push(Part::Helm(release));
        }
        Ok(parts)
    }

    /// Finds the files of an entry of `valueFiles`. `$NAME/` begins a path in the source with that `ref`.
    fn value_files(
        &mut self,
        chart: &Chart,
        file: &str,
        sources: &[Value],
        may_fetch: bool,
    ) -> EditResult<Vec<String>> {
        let named = file.strip_prefix('$').and_then(|rest| rest.split_once('/'));
        let named = named
            .and_then(|(name, path)| Some((sources.iter().find(|one| one["ref"] == name)?, path)));
        let path = match (named, chart) {
            (Some((source, path)), _) => {
                let fixed = path
                    .find(['*', '?', '[', '{'])
                    .map_or(path, |at| folder_of(&path[..at]));
                let (url, revision) = (
                    text_at(source, "/repoURL"),
                    plain_text(&source["targetRevision"]),
                );
                join(
                    &self.checkout(url, &revision, fixed, may_fetch)?,
                    &path[fixed.len()..],
                )
            }
            (None, Chart::Local(folder)) if file.starts_with('/') => {
                join(folder.split('/').next().unwrap_or_default(), file)
            }
            (None, Chart::Local(folder)) => join(folder, file),
            (
                None,
                Chart::Remote {
                    repository,
                    name,
                    version,
                },
            ) if may_fetch => join(&self.chart(repository, name, version)?, file),
            (None, Chart::Remote { .. }) => String::from("-"),
        };
        let paths = if is_pattern(file) {
            self.expand(&path)
        } else {
            vec![path]
        };
        let found: Vec<_> = paths
            .iter()
            .filter_map(|one| self.resolve(one))
            .filter(|one| !self.is_folder(one))
            .collect();
        if found.is_empty() {
            return Err(format!("the values file {file} does not exist"));
        }
        Ok(found)
    }

    /// Returns the source that a reference names, or `null`. Its version in git counts most.
    pub(super) fn flux_source(
        &mut self,
        owner: &Key,
        reference: &Value,
        beside: &Objects,
    ) -> Value {
        let declared = self.declared();
        let all = beside
            .values()
            .map(AsRef::as_ref)
            .chain(&self.live)
            .chain(declared.iter().map(|(_, one)| one));
        referenced(reference, &owner.namespace, all)
            .cloned()
            .unwrap_or_default()
    }

    pub(super) fn flux_checkout(
        &mut self,
        source: &Value,
        reference: &Value,
        path: &str,
        may_fetch: bool,
    ) -> EditResult<String> {
        if reference["kind"] != "GitRepository" {
            return Err(format!(
                "its source is of the kind {}, not a GitRepository",
                text_at(reference, "/kind")
            ));
        }
        let fields = ["commit", "name", "semver", "tag", "branch"].into_iter();
        let revision = fields
            .filter_map(|field| source["spec"]["ref"][field].as_str())
            .next();
        self.existing_folder(
            text_at(source, "/spec/url"),
            revision.unwrap_or("master"),
            path,
            may_fetch,
        )
    }

    /// Flux prefers a digest to a range, and a range to a tag.
    fn chart_of_registry(&self, source: &Value, namespace: &str) -> EditResult<Chart> {
        let (key, wanted) = (Key::of(source, namespace), &source["spec"]["ref"]);
        let mut given = ["digest", "semver", "tag"]
            .into_iter()
            .map(|field| plain_text(&wanted[field]));
        let version = given
            .find(|one| !one.is_empty())
            .unwrap_or_else(|| "latest".to_owned());
        let version = self.deployed_version(
            &key,
            &version,
            ["/spec/ref/semver", "/status/artifact/revision"],
        );
        if is_range(&version) && wanted["semverFilter"].is_string() {
            return Err(format!(
                "{key} has a `semverFilter`, so only its status in the cluster shows the chart's version"
            ));
        }
        let url = text_at(source, "/spec/url").trim_end_matches('/');
        let (repository, name) = url.rsplit_once('/').unwrap_or_default();
        Ok(Chart::Remote {
            repository: repository.to_owned(),
            name: name.to_owned(),
            version,
        })
    }

    fn release_of_flux(
        &mut self,
        key: &Key,
        spec: &Value,
        beside: &Objects,
        may_fetch: bool,
    ) -> EditResult<Release> {
        let wanted = &spec["chart"]["spec"];
        let reference = spec.get("chartRef").unwrap_or(&wanted["sourceRef"]);
        let source = self.flux_source(key, reference, beside);
        let (repository, name) = (
            text_at(&source, "/spec/url").to_owned(),
            plain_text(&wanted["chart"]),
        );
        let chart = match text_at(&source, "/kind") {
            "OCIRepository" => self.chart_of_registry(&source, &key.namespace)?,
            "HelmRepository" => Chart::Remote {
                repository,
                name,
                version: self.deployed_version(
                    key,
                    &plain_text(&wanted["version"]),
                    ["/spec/chart/spec/version", "/status/lastAttemptedRevision"],
                ),
            },
            _ if matches!(
                text_at(reference, "/kind"),
                "OCIRepository" | "HelmRepository" | ""
            ) =>
            {
                return Err(format!("the source of the chart of {key} was not found"));
            }
            _ => Chart::Local(self.flux_checkout(&source, reference, &name, may_fetch)?),
        };
        let namespace = text_or(&spec["targetNamespace"], &key.namespace);
        let name = match text_at(spec, "/targetNamespace") {
            "" => key.name.clone(),
            target => format!("{target}-{}", key.name),
        };
        let mut release = Release::new(
            chart,
            text_or(&spec["releaseName"], &name),
            namespace,
            Vec::new(),
        );
        for file in array_at(wanted, "/valuesFiles").iter().map(plain_text) {
            let from_root = if matches!(release.chart, Chart::Local(_)) {
                format!("/{file}")
            } else {
                file
            };
            match self.value_files(&release.chart, &from_root, &[], may_fetch) {
                Err(_) if wanted["ignoreMissingValuesFiles"] == true => {}
                found => release.value_files.extend(found?),
            }
        }
        release.replaces_defaults = !release.value_files.is_empty();
        for reference in array_at(spec, "/valuesFrom") {
            let found = referenced(
                reference,
                &key.namespace,
                beside.values().map(AsRef::as_ref),
            );
            let data = found
                .and_then(|one| one["data"].get(text_or(&reference["valuesKey"], "values.yaml")));
            match text_at(reference, "/targetPath") {
                "" => release.values.extend(data.map(plain_text)),
                path => release
                    .options
                    .extend(data.map(|one| format!("--set={path}={}", plain_text(one)))),
            }
        }
        release.values.extend(spec.get("values").map(plain_text));
        let steps = array_at(spec, "/postRenderers").iter();
        release.post_renderers = steps.map(|one| one["kustomize"].clone()).collect();
        release.values_pointer = "/spec/values".to_owned();
        Ok(release)
    }
}
