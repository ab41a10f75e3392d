//! Renders a local chart with values from anywhere, in a copy that has them beside its own.

use super::files::{canonical, repository_of};
use anyhow::{Context as _, ensure};
use picket_gitops::FolderRenderer;
use picket_inventory::fields::{array_at, str_at};
use picket_manifests::{list_files, values};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The renderer accepts no more.
const CHART_BYTES_MAX: u64 = 512 << 20;
const VALUES_FILE: &str = "picket-values.yaml";
/// The renderer names a release after its chart. Helm runs the deepest template first, so this one
/// can set the name for all others, also for those of subcharts.
const NAMING_TEMPLATE: &str = "templates/0/0/0/0/0/0/0/0/0/0/0/0/0/0/0/0/name.yaml";

/// A chart as someone installs it.
pub(super) struct Release {
    /// The canonical folder.
    pub chart: PathBuf,
    /// `None` for the chart's name.
    pub name: Option<String>,
    pub namespace: String,
    pub values: Value,
    /// Replaces the chart's `values.yaml`.
    pub defaults: Option<Value>,
    /// The canonical files that the values come from.
    pub files: Vec<PathBuf>,
}

impl Release {
    pub fn new(chart: &Path, name: Option<&str>, namespace: &str) -> Self {
        Self {
            chart: chart.to_owned(),
            name: name.map(str::to_owned),
            namespace: namespace.to_owned(),
            values: json!({}),
            defaults: None,
            files: Vec::new(),
        }
    }

    pub fn add_file(&mut self, file: &Path) -> Result<(), String> {
        values::merge(&mut self.values, values::read(file)?);
        self.files.push(canonical(file));
        Ok(())
    }

    /// Dependencies may be fetched from below the addresses in `allowed`.
    pub async fn render(&self, allowed: &[String]) -> anyhow::Result<String> {
        let temporary = tempfile::tempdir()?;
        let copy = self.copy_to(&canonical(temporary.path()))?;
        let file = copy.join(VALUES_FILE);
        write(&file, self.values.to_string())?;
        if let Some(defaults) = &self.defaults {
            write(&copy.join("values.yaml"), defaults.to_string())?;
        }
        if let Some(name) = &self.name {
            let text = format!("{{{{ $_ := set .Release \"Name\" {} }}}}", json!(name));
            write(&copy.join(NAMING_TEMPLATE), text)?;
        }
        let renderer = FolderRenderer::new(allowed, &self.namespace)?;
        let all = renderer.find(&[copy.join("Chart.yaml")])?;
        let own = all.iter().find(|one| one.values.as_ref() == Some(&file));
        let own = own.context("its Chart.yaml describes no chart")?;
        renderer.render(own).await.map_err(anyhow::Error::msg)
    }

    /// Copies the chart and the local charts that it depends on, and returns the copy's folder.
    fn copy_to(&self, to: &Path) -> anyhow::Result<PathBuf> {
        // A rendering reads nothing outside its repository.
        let root = repository_of(&self.chart).unwrap_or(Path::new("/"));
        std::fs::create_dir(to.join(".git"))?;
        let (mut open, mut seen, mut bytes) = (vec![self.chart.clone()], BTreeSet::new(), 0);
        while let Some(chart) = open.pop() {
            if !seen.insert(chart.clone()) {
                continue;
            }
            for file in list_files(&chart)? {
                ensure!(
                    canonical(&file).starts_with(root),
                    "{} leads out of the repository",
                    file.display()
                );
                bytes += file.metadata()?.len();
                ensure!(bytes <= CHART_BYTES_MAX, "the chart is larger than 512 MiB");
                if !file.ends_with(".git") {
                    write(&to.join(file.strip_prefix(root)?), std::fs::read(&file)?)?;
                }
                open.extend(local_dependencies(&file));
            }
        }
        Ok(to.join(self.chart.strip_prefix(root)?))
    }
}

fn local_dependencies(file: &Path) -> Vec<PathBuf> {
    if !file.ends_with("Chart.yaml") && !file.ends_with("requirements.yaml") {
        return Vec::new();
    }
    let head = values::read(file).unwrap_or_default();
    let folders = array_at(&head, "/dependencies").iter().filter_map(|one| {
        let path = str_at(one, "/repository")?.strip_prefix("file://")?;
        file.parent()?.join(path).canonicalize().ok()
    });
    folders
        .filter(|one| one.join("Chart.yaml").is_file())
        .collect()
}

fn write(file: &Path, content: impl AsRef<[u8]>) -> std::io::Result<()> {
    std::fs::create_dir_all(file.parent().unwrap_or(file))?;
    std::fs::write(file, content)
}
