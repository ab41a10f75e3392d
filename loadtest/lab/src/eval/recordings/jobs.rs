//! Finds the recordings, and divides their replays into jobs.

use super::file::Recording;
use super::player::Setup;
use super::report::Part;
use super::variant::Variant;
use super::{FOLDER, RecordingOptions};
use anyhow::{Context as _, ensure};
use clap::ValueEnum as _;
use std::path::{Path, PathBuf};

/// Recordings that began within this time ran side by side.
const BATCH_MS: i64 = 300_000;

pub struct Job {
    pub part: Part,
    /// Several are laid over each other.
    pub files: Vec<PathBuf>,
    /// The only cases that count, if not all do.
    pub scored: Option<Vec<String>>,
    pub setup: Setup,
    /// They get the same telemetry. `None` is the plain replay.
    pub variants: Vec<Option<Variant>>,
}

pub fn name_of(file: &Path) -> String {
    file.file_stem().unwrap_or_default().display().to_string()
}

/// Returns pairs of faults, or of harmless events, of one batch. With them come the number of files
/// that count: the last of an odd batch borrows a partner.
fn pairs(files: &[&PathBuf]) -> anyhow::Result<Vec<(Vec<PathBuf>, usize)>> {
    let mut sorted = Vec::new();
    for &file in files {
        let header = Recording::read_header(file)?;
        let is_harmless = header.cases.iter().all(|case| case.is_harmless);
        sorted.push((is_harmless, header.began_at, file));
    }
    sorted.sort();
    let mut pairs = Vec::new();
    for batch in sorted.chunk_by(|a, b| a.0 == b.0 && b.1.since_ms(a.1) < BATCH_MS) {
        for own in batch.chunks(2) {
            let partners = batch.iter().rev().filter(|one| !own.contains(one));
            let both = own.iter().chain(partners).take(2);
            pairs.push((both.map(|one| one.2.clone()).collect(), own.len()));
        }
    }
    Ok(pairs)
}

impl RecordingOptions {
    /// Returns each file with its part, and whether it is of the shelf.
    fn files(&self) -> anyhow::Result<Vec<(Part, bool, PathBuf)>> {
        let built_from = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(FOLDER);
        let found = [FOLDER.into(), built_from]
            .into_iter()
            .find(|one| one.exists());
        let folder = self.data.clone().or(found).unwrap_or_else(|| FOLDER.into());
        let mut files = Vec::new();
        for part in [Part::Open, Part::Busy, Part::Gateway]
            .into_iter()
            .filter(|_| self.only_sealed.is_none())
            .chain((self.sealed || self.only_sealed.is_some()).then_some(Part::Sealed))
        {
            let own = folder.join(part.name());
            for (is_shelf, path) in [(true, own.join("shelf")), (false, own)] {
                if (is_shelf || matches!(part, Part::Busy | Part::Gateway)) && !path.exists() {
                    continue;
                }
                let advice = || {
                    format!(
                        "cannot read {}; name the recordings with --data",
                        path.display()
                    )
                };
                for entry in path.read_dir().with_context(advice)? {
                    files.push((part, is_shelf, entry?.path()));
                }
            }
        }
        files.retain(|(.., file)| file.extension().is_some_and(|one| one == "xz"));
        ensure!(!files.is_empty(), "{} has no recordings", folder.display());
        // The longest replays begin first.
        files.sort_by_key(|(part, is_shelf, file)| (!is_shelf, *part, file.clone()));
        let open = files.iter().filter(|(part, ..)| *part != Part::Sealed);
        let known: Vec<_> = open.map(|(.., file)| name_of(file)).collect();
        for name in &self.names {
            ensure!(
                known.contains(name),
                "there is no open recording {name}; choose from {}",
                known.join(", ")
            );
        }
        Ok(files)
    }

    pub(super) fn jobs(&self) -> anyhow::Result<Vec<Job>> {
        let is_named = |one: &Variant| {
            let named = self.variants.as_ref();
            let is_possible = self.model || *one != Variant::WithoutDiagnosis;
            is_possible && named.is_some_and(|named| named.is_empty() || named.contains(one))
        };
        let named = self.variants.as_deref().unwrap_or_default();
        ensure!(
            named.iter().all(is_named),
            "the variant without-diagnosis needs --model"
        );
        // A model costs money, so it gets only the replays that were asked for.
        let plain = (!self.model || named.is_empty()).then_some(None);
        let variants = Variant::value_variants().iter().copied().filter(is_named);
        let (overlaid, alone): (Vec<_>, Vec<_>) = variants.partition(|one| one.is_overlaid());
        let is_chosen = |name: &String| self.names.is_empty() || self.names.contains(name);
        let setups = |is_shelf: bool| {
            let all = Setup::value_variants().iter().copied();
            all.filter(move |one| (*one == Setup::Shelf) == is_shelf)
                .filter(|one| self.setup.is_none_or(|chosen| chosen == *one))
        };
        let (files, mut jobs) = (self.files()?, Vec::new());
        for (part, is_shelf, file) in &files {
            let is_included = *part == Part::Sealed || is_chosen(&name_of(file));
            for setup in setups(*is_shelf).filter(|_| is_included) {
                let own = alone.iter().filter(|one| one.applies_to(*part, setup));
                jobs.push(Job {
                    part: *part,
                    files: vec![file.clone()],
                    scored: None,
                    setup,
                    variants: plain.into_iter().chain(own.copied().map(Some)).collect(),
                });
            }
        }
        let singles = files.iter().filter(|one| one.0 == Part::Open && !one.1);
        let singles = singles.filter(|_| !overlaid.is_empty());
        for (files, count) in pairs(&Vec::from_iter(singles.map(|one| &one.2)))? {
            let names = files[..count].iter().map(|file| name_of(file));
            let scored = Vec::from_iter(names.filter(is_chosen));
            for setup in setups(false).filter(|_| !scored.is_empty()) {
                let own = overlaid.iter();
                let own = own.filter(|one| one.applies_to(Part::Open, setup));
                jobs.extend(own.map(|&variant| Job {
                    part: Part::Open,
                    files: files.clone(),
                    scored: Some(scored.clone()),
                    setup,
                    variants: vec![Some(variant)],
                }));
            }
        }
        jobs.retain(|job| !job.variants.is_empty());
        ensure!(
            !jobs.is_empty(),
            "none of these recordings has that set-up; leave out --setup"
        );
        if let Some(Some(number)) = self.only_sealed {
            let mut files = Vec::from_iter(jobs.iter().map(|job| job.files.clone()));
            files.dedup();
            let count = files.len();
            let advice = || format!("choose a sealed recording from 1 to {count}");
            let chosen = files.get(number.get() - 1).with_context(advice)?;
            jobs.retain(|job| job.files == *chosen);
        }
        Ok(jobs)
    }
}
