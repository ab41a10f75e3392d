//! Scans what files and folders would deploy. Each overlay and each chart is a cluster of its own,
//! and all other manifests together are one.

use super::ScanOptions;
use super::checkout::Checkout;
use super::renderings::Renderings;
use super::report::{CheckResults, PlacedFinding, ScanReport};
use super::unused_values::{Charts, text_of};
use anyhow::{Context as _, ensure};
use picket_gitops::{FolderRenderer, Renderable};
use picket_inventory::ClusterObjects;
use picket_manifests::{Manifests, Place, Pointer, Skipped, list_files};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// The search for the chart of standard input ends after this many folders.
const SEARCHED_FOLDERS_MAX: usize = 5_000;

pub(super) type RunChecks<'a> = &'a (dyn Fn(&ClusterObjects) -> CheckResults + Sync);

pub(super) async fn scan(
    options: &ScanOptions,
    report: &mut ScanReport,
    check: RunChecks<'_>,
) -> anyhow::Result<()> {
    // Each file with its canonical path, and whether the user has named it.
    let mut files = Vec::new();
    for path in options.paths.iter().filter(|path| *path != Path::new("-")) {
        let listed = if path.is_dir() {
            list_files(path)?
        } else {
            vec![path.clone()]
        };
        for file in listed {
            files.push((canonical(&file), file == *path, file));
        }
    }
    let heads = files
        .iter()
        .filter(|(real, ..)| FolderRenderer::begins_rendering(real) && real.is_file());
    let heads: BTreeSet<_> = heads.map(|(real, ..)| real.clone()).collect();
    let mut parts = heads.clone();
    // Plain manifests need no temporary folder.
    let renderer = (!heads.is_empty())
        .then(|| FolderRenderer::new(&options.allow, options.default_namespace()))
        .transpose()
        .context("no temporary folder")?;
    let all = match &renderer {
        Some(renderer) => renderer.find(&Vec::from_iter(heads))?,
        None => Vec::new(),
    };
    let has_values = !options.values.is_empty();
    ensure!(
        !has_values || all.iter().any(Renderable::is_chart),
        "--values needs a chart; give the folder that has its Chart.yaml as a path"
    );
    parts.extend(all.iter().flat_map(|one| one.parts.clone()));
    parts.extend(options.values.iter().map(|file| canonical(file)));
    files.retain(|(real, ..)| !parts.contains(real));
    let mut renderings = Renderings::new(options, report, check);
    let manifests = &mut renderings.manifests;
    for (_, is_named, file) in &files {
        if *is_named {
            manifests.read_path(file)?;
        } else {
            manifests.read_listed(file)?;
        }
    }
    if options.paths.iter().any(|path| path == Path::new("-")) {
        let charts = std::cell::LazyCell::new(charts_below_here);
        let find = |path: &str| match path.split_once('/') {
            _ if Path::new(path).is_file() => Some(path.to_owned()),
            Some((chart, _)) if path.contains("templates/") => {
                let mut folders = charts.iter().filter(|(name, _)| name == chart);
                let found = folders.find_map(|(_, folder)| file_in_chart(folder, path));
                Some(found.unwrap_or_else(|| path.to_owned()))
            }
            _ => None,
        };
        manifests.read_stream(&options.stdin_name, &mut std::io::stdin(), Some(&find))?;
    }
    renderings.end_plain_manifests();
    if let Some(renderer) = &renderer {
        // The owners come first, because they decide with which values a chart counts.
        let mut folders: Vec<_> = all.chunk_by(|a, b| a.file == b.file).collect();
        folders.sort_by_cached_key(|of_folder| {
            of_folder[0]
                .is_chart()
                .then(|| !makes_owners(&of_folder[0]))
        });
        for of_folder in folders {
            let first = &of_folder[0];
            if first.is_chart() {
                renderings.scan_owners().await?;
            }
            if first.is_chart() && has_values {
                renderings.scan_with_values(first).await?;
            } else {
                renderings.scan_folder(renderer, of_folder).await?;
            }
        }
    }
    renderings.scan_owners().await?;
    let (used, charts) = (std::mem::take(&mut renderings.used), Charts::new(&all));
    for (real, _, file) in files.iter().filter(|(real, ..)| !used.contains(real)) {
        report
            .skipped
            .extend(charts.judge(real, &file.to_string_lossy(), has_values));
    }
    (report.results.findings)
        .sort_by_cached_key(|one| (one.finding.order(), one.finding.subject.clone()));
    let mut seen = BTreeSet::new();
    report.skipped.retain(|one| {
        let is_read = |pointer| was_scanned(pointer, Path::new(&one.place.file), &options.paths);
        !one.pointer.as_ref().is_some_and(is_read)
            && seen.insert((one.place.to_string(), one.why.clone()))
    });
    Ok(())
}

fn makes_owners(chart: &Renderable) -> bool {
    let mut texts = chart.parts.iter().map(|part| text_of(part));
    texts.any(|text| text.contains("kind: Application") || text.contains("kind: HelmRelease"))
}

/// Adds the counts of one cluster to the report, and returns its findings.
pub(super) fn check_cluster(
    mut cluster: Manifests,
    report: &mut ScanReport,
    check: RunChecks<'_>,
) -> Vec<PlacedFinding> {
    report.objects += cluster.object_count;
    let (mut all, mut redefined, mut is_first) = (Vec::new(), cluster.redefined.into_iter(), true);
    loop {
        let is_new = |subject: &String| is_first || cluster.places.contains_key(subject);
        let workloads = cluster.objects.workloads();
        report.workloads += workloads
            .filter(|one| is_new(&one.subject().to_string()))
            .count();
        let known: BTreeSet<_> = all
            .iter()
            .map(|one: &PlacedFinding| one.finding.id.clone())
            .collect();
        let results = check(&cluster.objects);
        for (subject, why) in results.unchecked {
            let place = cluster.places.get(&subject.to_string()).cloned();
            report
                .skipped
                .extend(place.map(|place| Skipped::new(place, why)));
        }
        for mut found in results.findings {
            // Another role can give an unchanged workload a new finding.
            if is_new(&found.finding.subject) || !known.contains(&found.finding.id) {
                found.place = cluster.places.get(&found.finding.subject).cloned();
                all.push(found);
            }
        }
        let Some(next) = redefined.next() else {
            return all;
        };
        is_first = false;
        cluster.places.clear();
        for (subject, (object, place)) in next {
            cluster.objects.put(object);
            cluster.places.insert(subject, place);
        }
    }
}

/// Returns the texts of an overlay's patches.
pub(super) fn patches_of(overlay: &Renderable) -> BTreeMap<String, String> {
    let others = overlay
        .parts
        .difference(&overlay.resources)
        .filter(|_| !overlay.is_chart());
    let read = |path: &PathBuf| {
        Some((
            shown(path),
            picket_files::read_text_up_to(path, 1 << 20).ok()?,
        ))
    };
    others
        .filter_map(read)
        .filter(|(_, text)| text.contains("spec"))
        .collect()
}

/// Returns the line of a patch that sets a failing field. A change of the base would not help then.
pub(super) fn place_in_patch(
    found: &PlacedFinding,
    patches: &BTreeMap<String, String>,
) -> Option<Place> {
    let field = found.finding.paths.first()?.rsplit('.').next()?;
    let name = found.finding.subject.rsplit('/').next()?;
    let (key, step) = (format!("{field}:"), format!("/{field}"));
    patches
        .iter()
        .filter(|_| field != "labels")
        .find_map(|(file, text)| {
            let mut names = text
                .split("name:")
                .skip(1)
                .filter_map(|rest| rest.split_whitespace().next());
            let is_target = |own: &str| name.contains(own.trim_matches(['"', '\'', ',', '}']));
            let line = text
                .lines()
                .position(|line| line.contains(&key) || line.ends_with(&step))?;
            (!text.contains("kind:") || names.any(is_target))
                .then(|| Place::new(file, Some(line + 1)))
        })
}

/// Returns true if an Application or a Flux Kustomization names a folder that the scan has read.
fn was_scanned(pointer: &Pointer, file: &Path, scanned: &[PathBuf]) -> bool {
    let file = canonical(file);
    let Some(root) = repository_of(&file) else {
        return false;
    };
    let checkout = Checkout { root: root.into() };
    let is_same = pointer
        .repository
        .as_ref()
        .is_none_or(|url| checkout.has_remote(url));
    let folder = root
        .join(pointer.path.trim_start_matches('/'))
        .canonicalize();
    is_same
        && folder.is_ok_and(|folder| {
            scanned
                .iter()
                .any(|path| folder.starts_with(canonical(path)))
        })
}

pub(super) fn repository_of(file: &Path) -> Option<&Path> {
    file.ancestors().find(|folder| folder.join(".git").exists())
}

pub(super) fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Returns a canonical path as seen from the current folder.
pub(super) fn shown(path: &Path) -> String {
    match path.strip_prefix(canonical(Path::new("."))).unwrap_or(path) {
        here if here.as_os_str().is_empty() => ".".to_owned(),
        path => path.to_string_lossy().into_owned(),
    }
}

/// Helm begins the path of a template with the chart's name, which need not be that of its folder.
pub(super) fn file_in_chart(folder: &Path, source: &str) -> Option<String> {
    let file = folder.join(source.split_once('/')?.1);
    // The templates of a packed subchart are no files.
    let file = [file, folder.join("Chart.yaml")]
        .into_iter()
        .find(|file| file.is_file())?;
    Some(shown(&canonical(&file)))
}

/// Returns the name and the folder of each chart, the nearest first.
fn charts_below_here() -> Vec<(String, PathBuf)> {
    let (mut charts, mut open) = (Vec::new(), VecDeque::from([PathBuf::from(".")]));
    for _ in 0..SEARCHED_FOLDERS_MAX {
        let Some(folder) = open.pop_front() else {
            break;
        };
        let head =
            picket_files::read_text_up_to(folder.join("Chart.yaml"), 1 << 20).unwrap_or_default();
        let entries = folder.read_dir().into_iter().flatten().flatten();
        let folders = entries.filter(|one| {
            one.file_type().is_ok_and(|kind| kind.is_dir()) && one.file_name() != ".git"
        });
        open.extend(folders.map(|one| one.path()).collect::<BTreeSet<_>>());
        let name = head.lines().find_map(|line| line.strip_prefix("name:"));
        charts.extend(name.map(|name| (name.trim().trim_matches(['"', '\'']).to_owned(), folder)));
    }
    charts
}
