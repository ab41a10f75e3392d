//! A local chart with values from anywhere.

use super::files::canonical;
use anyhow::Context as _;
use picket_gitops::FolderRenderer;
use picket_manifests::values;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// A chart as someone installs it.
pub(super) struct Release {
    /// The canonical folder.
    pub chart: PathBuf,
    /// `None` for the chart's name.
    pub name: Option<String>,
    pub namespace: String,
    pub values: Value,
    /// True if the chart's own values do not count.
    pub replaces_defaults: bool,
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
            replaces_defaults: false,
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
        let renderer = FolderRenderer::new(allowed, &self.namespace)?;
        let all = renderer.find(&[self.chart.join("Chart.yaml")])?;
        let chart = all.into_iter().find(|one| one.values.is_none());
        let mut chart = chart.context("its Chart.yaml describes no chart")?;
        chart.inline_values = Some(self.values.to_string());
        chart.replaces_defaults = self.replaces_defaults;
        chart.release_name.clone_from(&self.name);
        renderer.render(&chart).await.map_err(anyhow::Error::msg)
    }
}
