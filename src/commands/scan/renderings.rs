//! Renders and checks overlays, charts and releases. Each is a cluster of its own.

use super::ScanOptions;
use super::files::{RunChecks, check_cluster, file_in_chart, patches_of, place_in_patch, shown};
use super::owners::ChartOwner;
use super::release::Release;
use super::report::{PlacedFinding, ScanReport};
use picket_gitops::{FolderRenderer, Renderable};
use picket_manifests::{Manifests, Place, Skipped};
use serde_json::Value;
use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// A chart can make Applications that install it again.
const RELEASES_MAX: usize = 2_000;

pub(super) struct Renderings<'a> {
    options: &'a ScanOptions,
    report: &'a mut ScanReport,
    check: RunChecks<'a>,
    /// The cluster that is being read.
    pub manifests: Manifests,
    /// The values files that were used, and the folders of the charts that an owner installs.
    pub used: BTreeSet<PathBuf>,
    owners: VecDeque<ChartOwner>,
    seen_owners: BTreeSet<(String, Vec<Option<String>>)>,
    repositories: Vec<(Place, Value)>,
    release_count: usize,
}

impl<'a> Renderings<'a> {
    pub fn new(options: &'a ScanOptions, report: &'a mut ScanReport, check: RunChecks<'a>) -> Self {
        Self {
            options,
            report,
            check,
            manifests: Manifests::in_namespaces(&options.namespace),
            used: BTreeSet::new(),
            owners: VecDeque::new(),
            seen_owners: BTreeSet::new(),
            repositories: Vec::new(),
            release_count: 0,
        }
    }

    /// Checks what has been read, and queues its owners. `head` is the file that was rendered.
    fn end_cluster(&mut self, head: Option<&str>) -> Vec<PlacedFinding> {
        let mut cluster = self.manifests.take();
        // A line of the rendering means nothing in a file.
        let places = cluster
            .places
            .values_mut()
            .chain(cluster.skipped.iter_mut().map(|one| &mut one.place));
        places
            .filter(|place| Some(place.file.as_str()) == head)
            .for_each(|place| place.line = Some(1));
        for mut skipped in cluster.skipped.drain(..) {
            match skipped.owner.take() {
                Some(manifest) => {
                    self.owners
                        .push_back(ChartOwner::new(skipped, manifest, &cluster.referable))
                }
                None => self.report.skipped.push(skipped),
            }
        }
        cluster
            .referable
            .retain(|(_, one)| one["kind"] == "GitRepository");
        self.repositories.append(&mut cluster.referable);
        check_cluster(cluster, self.report, self.check)
    }

    /// Checks the manifests that needed no rendering.
    pub fn end_plain_manifests(&mut self) {
        let findings = self.end_cluster(None);
        self.report.results.findings.extend(findings);
    }

    fn skip_unrendered(&mut self, file: &Path, why: &str) {
        let place = Place::new(&shown(file), None);
        self.report
            .skipped
            .push(Skipped::new(place, format!("it cannot be rendered: {why}")));
    }

    /// Scans an overlay, or a chart with each of its sets of values that no owner has used.
    pub async fn scan_folder(
        &mut self,
        renderer: &FolderRenderer,
        all: &[Renderable],
    ) -> anyhow::Result<()> {
        let (mut seen, mut failures) = (BTreeSet::new(), Vec::new());
        for one in all {
            let (file, source) = (
                shown(&one.file),
                one.values.as_deref().unwrap_or(one.folder()),
            );
            if self.used.contains(source) && self.used.contains(one.folder()) {
                continue;
            }
            self.used.extend(one.values.clone());
            match renderer.render(one).await {
                Ok(text) => {
                    let find = |path: &str| match one.is_chart() {
                        true => file_in_chart(one.folder(), path),
                        false => Path::new(path).is_file().then_some(shown(Path::new(path))),
                    };
                    self.manifests.read_text(&file, &text, Some(&find))?;
                }
                Err(why) => {
                    failures.push((one, why));
                    // What the plain manifests show is better than nothing.
                    for path in &one.resources {
                        self.manifests.read_listed(Path::new(&shown(path)))?;
                    }
                }
            }
            let (patches, source) = (patches_of(one), shown(source));
            for mut found in self.end_cluster(Some(file.as_str())) {
                if seen.insert((found.finding.id.clone(), found.finding.summary.clone())) {
                    found.place = place_in_patch(&found, &patches).or(found.place);
                    found.source = Some(source.clone());
                    self.report.results.findings.push(found);
                }
            }
        }
        // A chart may need the values of an environment.
        let has_result = failures.len() < all.len();
        for (one, why) in failures {
            if one.values.is_some() || !has_result {
                self.skip_unrendered(one.values.as_ref().unwrap_or(&one.file), &why);
            }
        }
        Ok(())
    }

    /// Scans a chart with the files of `--values`.
    pub async fn scan_with_values(&mut self, chart: &Renderable) -> anyhow::Result<()> {
        let mut release = Release::new(chart.folder(), None, self.options.default_namespace());
        for file in &self.options.values {
            release.add_file(file).map_err(anyhow::Error::msg)?;
        }
        let source = shown(release.files.last().unwrap_or(&release.chart));
        if let Some(why) = self.scan_release(&release, &source).await? {
            self.skip_unrendered(&chart.file, &why);
        }
        Ok(())
    }

    /// Scans the releases of the owners that have been read, and of those that they make.
    pub async fn scan_owners(&mut self) -> anyhow::Result<()> {
        while let Some(mut owner) = self.owners.pop_front() {
            let identity = (owner.manifest.to_string(), owner.referenced_values.clone());
            match owner.releases(&self.repositories, self.options.default_namespace()) {
                Ok(releases) if releases.is_empty() => {
                    self.report.skipped.push(owner.skipped);
                    continue;
                }
                _ if self.seen_owners.contains(&identity) => continue,
                Ok(releases) => {
                    for release in releases {
                        match self
                            .scan_release(&release, &owner.skipped.place.file)
                            .await?
                        {
                            Some(why) => owner.gaps.push(why),
                            None => self.used.extend([release.chart]),
                        }
                    }
                }
                Err(why) => owner.gaps.push(why),
            }
            self.seen_owners.insert(identity);
            if !owner.gaps.is_empty() {
                owner.gaps.dedup();
                let why = format!(
                    "{} was not checked in full: {}",
                    owner.title(),
                    owner.gaps.join("; ")
                );
                self.report
                    .skipped
                    .push(Skipped::new(owner.skipped.place, why));
            }
        }
        Ok(())
    }

    /// Returns the reason if the release cannot be rendered.
    async fn scan_release(
        &mut self,
        release: &Release,
        source: &str,
    ) -> anyhow::Result<Option<String>> {
        self.release_count += 1;
        anyhow::ensure!(
            self.release_count <= RELEASES_MAX,
            "{source}: the input has more than the limit of {RELEASES_MAX} releases; scan it in parts"
        );
        self.used.extend(release.files.clone());
        let text = match release.render(&self.options.allow).await {
            Ok(text) => text,
            Err(error) => return Ok(Some(format!("{error:#}"))),
        };
        let file = shown(&release.chart.join("Chart.yaml"));
        let find = |path: &str| file_in_chart(&release.chart, path);
        self.manifests.release_namespace = Some(release.namespace.clone());
        self.manifests.read_text(&file, &text, Some(&find))?;
        for mut found in self.end_cluster(Some(file.as_str())) {
            found.source = Some(source.to_owned());
            self.report.results.findings.push(found);
        }
        Ok(None)
    }
}
