//! Reads which charts of the repository an Application or a HelmRelease installs, with which values.

use super::checkout::Checkout;
use super::release::Release;
use picket_inventory::fields::{array_at, str_at};
use picket_manifests::{Place, Skipped, values};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// An Application or a HelmRelease.
pub(super) struct ChartOwner {
    /// What the report says if none of its charts is in the repository.
    pub skipped: Skipped,
    pub manifest: Value,
    /// The text of each entry of `valuesFrom`, if the manifests have it.
    pub referenced_values: Vec<Option<String>>,
    /// Why the releases may differ from what the controller deploys.
    pub gaps: Vec<String>,
}

impl ChartOwner {
    /// `beside` are the objects of the same cluster.
    pub fn new(skipped: Skipped, manifest: Value, beside: &[(Place, Value)]) -> Self {
        let read = |reference: &Value| {
            let found = referenced(reference, &manifest, &skipped.place, beside)?;
            let key = str_at(reference, "/valuesKey").unwrap_or("values.yaml");
            found["data"].get(key).map(plain_text)
        };
        let referenced_values = array_at(&manifest, "/spec/valuesFrom")
            .iter()
            .map(read)
            .collect();
        Self {
            skipped,
            manifest,
            referenced_values,
            gaps: Vec::new(),
        }
    }

    pub fn title(&self) -> String {
        let kind = plain_text(&self.manifest["kind"]);
        format!("{kind} {}", plain_text(&self.manifest["metadata"]["name"]))
    }

    /// Returns the releases of local charts, and notes their gaps.
    pub fn releases(
        &mut self,
        repositories: &[(Place, Value)],
        namespace: &str,
    ) -> Result<Vec<Release>, String> {
        let manifest = self.manifest.clone();
        if manifest["kind"] == "HelmRelease" {
            return Ok(Vec::from_iter(self.of_flux(
                &manifest,
                repositories,
                namespace,
            )?));
        }
        let sources = match array_at(&manifest, "/spec/sources") {
            [] => std::slice::from_ref(&manifest["spec"]["source"]),
            listed => listed,
        };
        let mut all = Vec::new();
        for source in sources {
            let [url, path, chart] =
                ["repoURL", "path", "chart"].map(|field| plain_text(&source[field]));
            if source["ref"].is_string() && path.is_empty() && chart.is_empty() {
                continue;
            }
            let is_helm = |folder: &Path| {
                ["plugin", "kustomize", "directory"]
                    .iter()
                    .all(|tool| source[tool].is_null())
                    && (source["helm"].is_object() || !folder.join("kustomization.yaml").exists())
            };
            match self.local_chart(&path) {
                Some((checkout, folder))
                    if chart.is_empty() && checkout.may_be(&url) && is_helm(&folder) =>
                {
                    all.push(self.of_argo(
                        &manifest,
                        source.clone(),
                        &checkout,
                        &folder,
                        namespace,
                    )?);
                }
                _ => self.gaps.push(format!(
                    "its source {chart}{path} is no chart of this repository"
                )),
            }
        }
        Ok(all)
    }

    fn local_chart(&self, path: &str) -> Option<(Checkout, PathBuf)> {
        let checkout = Checkout::around(&self.skipped.place.file, &format!("{path}/Chart.yaml"))?;
        let folder = checkout.find(&checkout.root, path)?;
        folder
            .join("Chart.yaml")
            .is_file()
            .then_some((checkout, folder))
    }

    fn note_revision(&mut self, checkout: &Checkout, revision: &Value) {
        let revision = plain_text(revision);
        if !checkout.is_at(&revision) {
            self.gaps.push(format!(
                "it deploys the revision {revision}, which may differ from these files"
            ));
        }
    }

    fn note_unapplied(&mut self, section: &Value, fields: &[&str]) {
        let present = fields
            .iter()
            .filter(|field| !section[field].is_null() && section[field] != json!([]));
        self.gaps
            .extend(present.map(|field| format!("Picket does not apply its `{field}`")));
    }

    fn of_argo(
        &mut self,
        manifest: &Value,
        mut source: Value,
        checkout: &Checkout,
        chart: &Path,
        namespace: &str,
    ) -> Result<Release, String> {
        let name = str_at(manifest, "/metadata/name").unwrap_or_default();
        let namespace = str_at(manifest, "/spec/destination/namespace").unwrap_or(namespace);
        for end in [String::new(), format!("-{name}")] {
            if let Some(file) = checkout.find(chart, &format!(".argocd-source{end}.yaml")) {
                values::merge(&mut source, values::read(&file)?);
            }
        }
        let helm = &source["helm"];
        self.note_revision(checkout, &source["targetRevision"]);
        self.note_unapplied(helm, &["fileParameters", "apiVersions", "kubeVersion"]);
        let expand = |value: &Value| {
            let variables = [
                ("ARGOCD_APP_NAMESPACE", namespace),
                ("ARGOCD_APP_NAME", name),
            ];
            variables
                .into_iter()
                .fold(plain_text(value), |text, (key, value)| {
                    text.replace(&format!("${{{key}}}"), value)
                        .replace(&format!("${key}"), value)
                })
        };
        let mut release = Release::new(
            chart,
            str_at(helm, "/releaseName").or(Some(name)),
            str_at(helm, "/namespace").unwrap_or(namespace),
        );
        for entry in array_at(helm, "/valueFiles") {
            let mut path = expand(entry);
            for other in array_at(manifest, "/spec/sources") {
                if let Some(rest) = path.strip_prefix(&format!("${}/", plain_text(&other["ref"])))
                    && checkout.may_be(&plain_text(&other["repoURL"]))
                {
                    self.note_revision(checkout, &other["targetRevision"]);
                    path = format!("/{rest}");
                }
            }
            let files = checkout.find_all(chart, &path);
            // Argo CD may find a file behind another repository, an address or a pattern.
            let is_optional = helm["ignoreMissingValueFiles"] == true
                && !path.contains(['$', ':', '*', '?', '[']);
            if files.is_empty() && !is_optional {
                self.gaps.push(missing_file(&path));
            }
            files.iter().try_for_each(|file| release.add_file(file))?;
        }
        let inline = match &helm["valuesObject"] {
            Value::Null => values::parse(&plain_text(&helm["values"]))?,
            object => object.clone(),
        };
        values::merge(&mut release.values, inline);
        for one in array_at(helm, "/parameters") {
            let (path, text) = (plain_text(&one["name"]), expand(&one["value"]));
            // Image Updater writes the key in lower case.
            let is_text = one["forceString"] == true || one["forcestring"] == true;
            values::set(&mut release.values, &path, &text, is_text)?;
        }
        Ok(release)
    }

    fn of_flux(
        &mut self,
        manifest: &Value,
        repositories: &[(Place, Value)],
        namespace: &str,
    ) -> Result<Option<Release>, String> {
        let (spec, wanted) = (&manifest["spec"], &manifest["spec"]["chart"]["spec"]);
        let reference = &wanted["sourceRef"];
        let source = referenced(reference, manifest, &self.skipped.place, repositories);
        let url = source.and_then(|one| str_at(one, "/spec/url"));
        let local = self.local_chart(&plain_text(&wanted["chart"]));
        let Some((checkout, chart)) = local.filter(|(checkout, _)| {
            reference["kind"] == "GitRepository" && url.is_none_or(|url| checkout.may_be(url))
        }) else {
            return Ok(None);
        };
        let mut fields = ["commit", "name", "semver", "tag", "branch"].into_iter();
        if let Some(revision) = fields.find_map(|field| source?["spec"]["ref"].get(field)) {
            self.note_revision(&checkout, revision);
        }
        self.note_unapplied(spec, &["postRenderers"]);
        let target = str_at(spec, "/targetNamespace");
        let name =
            Vec::from_iter(target.into_iter().chain(str_at(manifest, "/metadata/name"))).join("-");
        let mut release = Release::new(
            &chart,
            str_at(spec, "/releaseName").or(Some(name.as_str())),
            target
                .or(str_at(manifest, "/metadata/namespace"))
                .unwrap_or(namespace),
        );
        for path in array_at(wanted, "/valuesFiles").iter().map(plain_text) {
            match checkout.find(&checkout.root, &path) {
                Some(file) => release.add_file(&file)?,
                None if wanted["ignoreMissingValuesFiles"] == true => {}
                None => self.gaps.push(missing_file(&path)),
            }
        }
        release.replaces_defaults = !release.files.is_empty();
        let mut single_values = Vec::new();
        for (from, text) in array_at(spec, "/valuesFrom")
            .iter()
            .zip(&self.referenced_values)
        {
            match (text, str_at(from, "/targetPath")) {
                (Some(text), Some(path)) => single_values.push((path, text)),
                (Some(text), None) => values::merge(&mut release.values, values::parse(text)?),
                (None, _) => self.gaps.push(format!(
                    "Picket has not read the values in the {} {}",
                    plain_text(&from["kind"]),
                    plain_text(&from["name"])
                )),
            }
        }
        if spec["values"].is_object() {
            values::merge(&mut release.values, spec["values"].clone());
        }
        for (path, text) in single_values {
            values::set(&mut release.values, path, text, false)?;
        }
        Ok(Some(release))
    }
}

fn missing_file(path: &str) -> String {
    format!("its values file {path} was not found in this repository")
}

/// Revisions and parameters may be written as numbers.
fn plain_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// If the folders of several environments define the object, the one nearest to the owner counts.
fn referenced<'a>(
    reference: &Value,
    owner: &Value,
    place: &Place,
    among: &'a [(Place, Value)],
) -> Option<&'a Value> {
    let namespace = str_at(reference, "/namespace").or(str_at(owner, "/metadata/namespace"));
    let named = among.iter().filter(|(_, one)| {
        let both = namespace.zip(str_at(one, "/metadata/namespace"));
        one["kind"] == reference["kind"]
            && one["metadata"]["name"] == reference["name"]
            && both.is_none_or(|(wanted, own)| wanted == own)
    });
    let nearest = named.max_by_key(|(other, _)| {
        let steps = other.file.split('/').zip(place.file.split('/'));
        steps.take_while(|(a, b)| a == b).count()
    });
    nearest.map(|(_, one)| one)
}
