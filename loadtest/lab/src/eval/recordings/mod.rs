//! `picket eval recordings`: replays faults that were recorded on real pods, and scores Picket
//! (docs/internals/recordings.md).

mod baseline;
mod cluster;
mod conduct;
mod file;
mod judge;
mod misleading;
mod player;
pub(super) mod prometheus;
mod remedies;
mod report;
mod telemetry;
#[cfg(test)]
mod tests;
mod variant;

use anyhow::{Context as _, ensure};
use clap::ValueEnum as _;
use conduct::Conduct;
use file::{Frame, Recording};
use futures::StreamExt as _;
use judge::{Judgement, judge};
use picket_diagnosis::Retriever;
use player::Setup;
use report::{Contender, Part, Report};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use variant::Variant;

const FOLDER: &str = "tests/fixtures/recordings";

#[derive(Clone, Debug, clap::Args)]
pub struct RecordingOptions {
    /// Open recordings to replay [default: all].
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Also replay the sealed recordings, and print only their totals.
    #[arg(long)]
    sealed: bool,
    /// Replay only in this set-up.
    #[arg(long)]
    setup: Option<Setup>,
    /// Also score Picket without logs, without retrieval, without dependency hints and with
    /// misleading errors in the logs, or in the variants named, with commas between them.
    #[arg(long, require_equals = true, num_args = 0..=1, value_delimiter = ',', value_name = "VARIANT")]
    variants: Option<Vec<Variant>>,
    /// Folder of the recordings [default: tests/fixtures/recordings of Picket's repository].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Write the incidents, offers, pages and grades of each open recording to this folder.
    #[arg(long, value_name = "DIR")]
    trace: Option<PathBuf>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

fn name_of(file: &Path) -> String {
    file.file_stem().unwrap_or_default().display().to_string()
}

impl RecordingOptions {
    fn files(&self) -> anyhow::Result<Vec<(Part, PathBuf)>> {
        let built_from = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../..")
            .join(FOLDER);
        let found = [FOLDER.into(), built_from]
            .into_iter()
            .find(|one| one.exists());
        let folder = self.data.clone().or(found).unwrap_or_else(|| FOLDER.into());
        let mut files = Vec::new();
        for part in [Part::Open, Part::Busy]
            .into_iter()
            .chain(self.sealed.then_some(Part::Sealed))
        {
            let path = folder.join(part.name());
            if part == Part::Busy && !path.exists() {
                continue;
            }
            let advice = || {
                format!(
                    "cannot read {}; name the recordings with --data",
                    path.display()
                )
            };
            for entry in path.read_dir().with_context(advice)? {
                files.push((part, entry?.path()));
            }
        }
        files.retain(|(_, file)| file.extension().is_some_and(|one| one == "xz"));
        ensure!(!files.is_empty(), "{} has no recordings", folder.display());
        files.sort();
        let open = files.iter().filter(|(part, _)| *part != Part::Sealed);
        let known: Vec<_> = open.map(|(_, file)| name_of(file)).collect();
        for name in &self.names {
            ensure!(
                known.contains(name),
                "there is no open recording {name}; choose from {}",
                known.join(", ")
            );
        }
        let is_chosen = |file: &Path| self.names.is_empty() || self.names.contains(&name_of(file));
        files.retain(|(part, file)| *part == Part::Sealed || is_chosen(file));
        Ok(files)
    }

    fn score(
        &self,
        part: Part,
        file: &Path,
        retriever: &Arc<Retriever>,
    ) -> anyhow::Result<Vec<(Contender, Judgement)>> {
        // Picket's own log would tell what a sealed recording is about.
        let silence = || tracing::dispatcher::set_default(&tracing::Dispatch::none());
        let _silence = (part == Part::Sealed || self.trace.is_none()).then(silence);
        let recording = Recording::read(file)?;
        let is_chosen = |one: &Variant| {
            let named = self.variants.as_ref();
            named.is_some_and(|named| named.is_empty() || named.contains(one))
        };
        let variants = Variant::value_variants().iter().copied().filter(is_chosen);
        let variants = Vec::from_iter([None].into_iter().chain(variants.map(Some)));
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        };
        let mut scores = Vec::new();
        for setup in self
            .setup
            .map_or(vec![Setup::Otel, Setup::Prometheus], |one| vec![one])
        {
            let telemetry = runtime()?.block_on(Box::pin(telemetry::collect(&recording, setup)))?;
            for &variant in &variants {
                let misled = recording
                    .cases
                    .iter()
                    .filter(|_| variant == Some(Variant::MisleadingLogs));
                let planted =
                    misled.flat_map(|case| misleading::misleading_lines(&recording, case));
                let planted = Vec::from_iter(planted);
                let mut frames = Vec::from_iter(recording.frames.iter().chain(&planted));
                frames.sort_by_key(|(at, _)| *at);
                let replay = player::play(&recording, &frames, &telemetry, variant, retriever);
                let conduct = runtime()?.block_on(Box::pin(replay))?;
                let picket = Contender::Picket(setup, variant);
                if let Some(folder) = self.trace.as_ref().filter(|_| part != Part::Sealed) {
                    let trace = folder.join(format!("{}-{}.json", name_of(file), picket.key()));
                    std::fs::write(trace, serde_json::to_vec_pretty(&conduct)?)?;
                }
                let logs =
                    BTreeSet::from_iter(frames.iter().filter_map(|(_, frame)| match frame {
                        Frame::Log(line) => Some(line.text.as_str()),
                        _ => None,
                    }));
                let cases = recording.cases.iter();
                scores.extend(cases.map(|case| (picket, judge(case, &conduct, &logs))));
            }
        }
        // The baselines say nothing, so they quote nothing.
        let logs = BTreeSet::new();
        for case in &recording.cases {
            let rule = baseline::rule_of_thumb(&recording, case)?;
            scores.push((Contender::RuleOfThumb, judge(case, &rule, &logs)));
            scores.push((Contender::Nothing, judge(case, &Conduct::default(), &logs)));
        }
        Ok(scores)
    }
}

pub async fn run(options: &RecordingOptions) -> anyhow::Result<()> {
    let files = options.files()?;
    if let Some(folder) = &options.trace {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let retriever =
        tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever).await??;
    let progress = indicatif::ProgressBar::new(files.len() as u64);
    let replays = futures::stream::iter(files).map(|(part, file)| {
        let (options, retriever) = (options.clone(), retriever.clone());
        tokio::task::spawn_blocking(move || {
            let scores = options.score(part, &file, &retriever);
            (
                part,
                scores.with_context(|| format!("cannot replay {}", file.display())),
            )
        })
    });
    let mut replays = replays.buffer_unordered(std::thread::available_parallelism()?.get());
    let mut report = Report::default();
    while let Some((part, scores)) = replays.next().await.transpose()? {
        for (contender, judgement) in scores? {
            let all = report
                .0
                .entry(part)
                .or_default()
                .entry(contender)
                .or_default();
            all.push(judgement);
            all.sort_by_key(|one| (one.is_harmless, one.name.clone()));
        }
        progress.inc(1);
    }
    progress.finish_and_clear();
    match options.json {
        true => println!("{:#}", report.json()),
        false => print!("{}", report.text()),
    }
    Ok(())
}
