//! Finds the files of a bill in the folders to which providers export it.

use anyhow::ensure;
use picket_agent_finops::cost::Export;
use picket_inventory::pluralise;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const FILES_MAX: usize = 10_000;
const READ: [&str; 4] = [".csv.gz", ".tsv.gz", ".csv", ".tsv"];
/// Leaving these out would give too small a total. The reader names their format.
const OTHER_FORMATS: [&str; 11] = [
    ".parquet", ".avro", ".zip", ".xlsx", ".xls", ".gz", ".bz2", ".xz", ".zst", ".jsonl", ".ndjson",
];

/// Returns the files at these paths, without those that a later run of their export replaces.
pub(super) fn list(
    named: &[PathBuf],
    notes: &mut Vec<String>,
) -> anyhow::Result<(Vec<PathBuf>, Vec<Export>)> {
    let mut paths = Vec::new();
    for path in named {
        paths.extend(if path.is_dir() {
            bills_in(path)?
        } else {
            vec![path.clone()]
        });
    }
    ensure!(
        paths.len() <= FILES_MAX,
        "the bill has more than the limit of {FILES_MAX} files; name fewer folders"
    );
    let mut all: Vec<_> = paths
        .into_iter()
        .map(|path| (describe(&path), path))
        .collect();
    let mut newest = BTreeMap::new();
    for (file, _) in &all {
        let made_at: &mut String = newest.entry(file.period.clone()).or_default();
        *made_at = file.made_at.clone().max(made_at.clone());
    }
    let count = all.len();
    all.retain(|(file, _)| file.made_at.is_empty() || file.made_at == newest[&file.period]);
    if all.len() < count {
        notes.push(format!(
            "later exports of the same period replace {}",
            pluralise(count - all.len(), "file")
        ));
    }
    Ok(all.into_iter().map(|(file, path)| (path, file)).unzip())
}

fn bills_in(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = picket_manifests::list_files(folder)?;
    let stem_of = |path: &PathBuf, ends: &[&str]| {
        let text = path.to_string_lossy().to_lowercase();
        let is_hidden = path
            .strip_prefix(folder)
            .ok()?
            .iter()
            .any(|part| part.to_string_lossy().starts_with(['.', '~']));
        ends.iter()
            .find_map(|end| text.strip_suffix(end))
            .filter(|_| !is_hidden)
            .map(str::to_owned)
    };
    let stems: BTreeSet<_> = files
        .iter()
        .filter_map(|path| stem_of(path, &READ))
        .collect();
    // The CSV file beside an archive or a workbook was made from it.
    let is_converted =
        |stem: String| stems.contains(stem.trim_end_matches(".csv").trim_end_matches(".snappy"));
    files.retain(|path| {
        stem_of(path, &READ).is_some()
            || stem_of(path, &OTHER_FORMATS).is_some_and(|stem| !is_converted(stem))
    });
    ensure!(
        !files.is_empty(),
        "{}: has no .csv or .csv.gz file; export the bill in the FOCUS format, as CSV",
        folder.display()
    );
    Ok(files)
}

/// AWS writes `BILLING_PERIOD=2026-08/TIME-ID/NAME-00001.csv.gz`, and Azure
/// `20260801-20260831/TIME/ID/part_0_0001.csv`, or the same without the time.
fn describe(path: &Path) -> Export {
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let (folder, name) = (real.parent().unwrap_or(&real), name_of(&real));
    let digits = |text: &str| {
        text.chars()
            .filter(char::is_ascii_digit)
            .take(14)
            .collect::<String>()
    };
    let is_period = |name: String| {
        name.starts_with("billing_period=")
            || (name.len() == 17 && name.split('-').all(|day| digits(day).len() == 8))
    };
    let is_id =
        |name: &str| name.len() == 36 && name.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
    let mut export = Export::default();
    if let Some(run) = folder
        .ancestors()
        .find(|one| one.parent().is_some_and(|above| is_period(name_of(above))))
    {
        let name = name_of(run);
        let manifest = ["manifest.json", "_manifest.json"]
            .into_iter()
            .find_map(|file| std::fs::read(folder.join(file)).ok());
        let manifest: serde_json::Value =
            serde_json::from_slice(&manifest.unwrap_or_default()).unwrap_or_default();
        let is_time = name.starts_with("20") && !is_id(&name) && digits(&name).len() >= 12;
        if is_time || is_id(&name) {
            export.period = run.parent().map(|period| period.display().to_string());
            export.made_at = digits(if is_time {
                &name
            } else {
                manifest["runInfo"]["submittedTime"]
                    .as_str()
                    .unwrap_or_default()
            });
        }
    }
    let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
    let number = &stem[stem.trim_end_matches(|c: char| c.is_ascii_digit()).len()..];
    let is_part = !number.is_empty() && (stem.contains("part") || number.starts_with("00"));
    let stem = if is_part {
        stem.trim_end_matches(|c: char| c.is_ascii_digit() || c == '_')
    } else {
        stem
    };
    export.run = match export.period {
        Some(_) => format!("{}/*.{extension}", folder.display()),
        None => format!("{}/{stem}.{extension}", folder.display()),
    };
    let age = real
        .metadata()
        .and_then(|file| file.modified())
        .ok()
        .and_then(|at| at.duration_since(std::time::UNIX_EPOCH).ok());
    export.modified_s = age.unwrap_or_default().as_secs();
    export
}

fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .to_lowercase()
}
