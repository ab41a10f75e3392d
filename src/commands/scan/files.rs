//! Scans what files and folders would deploy. Each overlay and each chart is a cluster of its own,
//! and all other manifests together are one.

use super::ScanOptions;
use super::report::{CheckResults, PlacedFinding, ScanReport};
use anyhow::Context as _;
use picket_gitops::{FolderRenderer, Renderable};
use picket_inventory::ClusterObjects;
use picket_manifests::{Manifests, Place, Pointer, Skipped, list_files};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

/// The search for the chart of standard input ends after this many folders.
const SEARCHED_FOLDERS_MAX: usize = 5_000;

type RunChecks<'a> = &'a (dyn Fn(&ClusterObjects) -> CheckResults + Sync);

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
    let mut manifests = Manifests::in_namespaces(&options.namespace);
    let mut parts = heads.clone();
    if !heads.is_empty() {
        let namespace = options.namespace.first().map_or("default", |name| name);
        let renderer =
            FolderRenderer::new(&options.allow, namespace).context("no temporary folder")?;
        let all = renderer.find(&Vec::from_iter(heads))?;
        for of_folder in all.chunk_by(|a, b| a.file == b.file) {
            scan_folder(&renderer, of_folder, &mut manifests, report, check).await?;
        }
        parts.extend(all.into_iter().flat_map(|one| one.parts));
    }
    for (_, is_named, file) in files.iter().filter(|(real, ..)| !parts.contains(real)) {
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
    let mut findings = check_cluster(manifests.take(), report, check);
    report.results.findings.append(&mut findings);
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

/// Scans an overlay, or a chart with each of its sets of values.
async fn scan_folder(
    renderer: &FolderRenderer,
    all: &[Renderable],
    manifests: &mut Manifests,
    report: &mut ScanReport,
    check: RunChecks<'_>,
) -> anyhow::Result<()> {
    let (mut seen, mut failures) = (BTreeSet::new(), Vec::new());
    for one in all {
        let (file, source) = (
            shown(&one.file),
            shown(one.values.as_deref().unwrap_or(one.folder())),
        );
        match renderer.render(one).await {
            Ok(text) => {
                let find = |path: &str| match one.is_chart() {
                    true => file_in_chart(one.folder(), path),
                    false => Some(shown(Path::new(path))).filter(|_| Path::new(path).is_file()),
                };
                manifests.read_text(&file, &text, Some(&find))?;
            }
            Err(why) => {
                failures.push((one, why));
                // What the plain manifests show is better than nothing.
                one.resources
                    .iter()
                    .try_for_each(|path| manifests.read_listed(Path::new(&shown(path))))?;
            }
        }
        let (mut cluster, patches) = (manifests.take(), patches_of(one));
        // A line of the rendering means nothing in a file.
        let places = cluster
            .places
            .values_mut()
            .chain(cluster.skipped.iter_mut().map(|one| &mut one.place));
        places
            .filter(|place| place.file == file)
            .for_each(|place| place.line = Some(1));
        for mut found in check_cluster(cluster, report, check) {
            if seen.insert((found.finding.id.clone(), found.finding.summary.clone())) {
                found.place = place_in_patch(&found, &patches).or(found.place);
                found.source = Some(source.clone());
                report.results.findings.push(found);
            }
        }
    }
    // A chart may need the values of an environment.
    let has_result = failures.len() < all.len();
    for (one, why) in failures
        .into_iter()
        .filter(|(one, _)| one.values.is_some() || !has_result)
    {
        let place = Place::new(&shown(one.values.as_ref().unwrap_or(&one.file)), None);
        report
            .skipped
            .push(Skipped::new(place, format!("it cannot be rendered: {why}")));
    }
    Ok(())
}

/// Adds the counts and the gaps of one cluster to the report, and returns its findings.
fn check_cluster(
    mut cluster: Manifests,
    report: &mut ScanReport,
    check: RunChecks<'_>,
) -> Vec<PlacedFinding> {
    report.objects += cluster.object_count;
    report.skipped.append(&mut cluster.skipped);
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
        for mut found in check(&cluster.objects).findings {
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
fn patches_of(overlay: &Renderable) -> BTreeMap<String, String> {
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
fn place_in_patch(found: &PlacedFinding, patches: &BTreeMap<String, String>) -> Option<Place> {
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
    let is_same = pointer.repository.as_ref().is_none_or(|url| {
        let name: Vec<_> = url
            .trim_end_matches('/')
            .trim_end_matches(".git")
            .rsplit(['/', ':'])
            .take(2)
            .collect();
        let remotes = std::fs::read_to_string(root.join(".git/config")).unwrap_or_default();
        let is_remote = |line: &str| {
            line.trim_end_matches(".git")
                .rsplit(['/', ':'])
                .take(2)
                .eq(name.iter().copied())
        };
        remotes.lines().any(is_remote)
    });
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
fn shown(path: &Path) -> String {
    match path.strip_prefix(canonical(Path::new("."))).unwrap_or(path) {
        here if here.as_os_str().is_empty() => ".".to_owned(),
        path => path.to_string_lossy().into_owned(),
    }
}

/// Helm begins the path of a template with the chart's name, which need not be that of its folder.
fn file_in_chart(folder: &Path, source: &str) -> Option<String> {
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
