//! `picket eval recordings`: replays faults that were recorded on real pods, and scores Picket
//! (docs/internals/recordings.md).

mod baseline;
mod blame;
mod chart;
mod cluster;
mod conduct;
mod file;
mod jobs;
mod judge;
mod misleading;
mod overlay;
mod player;
pub(super) mod prometheus;
mod remedies;
mod report;
mod share;
mod telemetry;
#[cfg(test)]
mod tests;
mod variant;

use anyhow::Context as _;
use conduct::Conduct;
use file::{Frame, Recording};
use futures::StreamExt as _;
use jobs::{Job, name_of};
use judge::{Judgement, judge};
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use player::Setup;
use report::{Contender, Part, Report};
use std::collections::BTreeSet;
use std::path::PathBuf;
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
    /// Also score Picket with an input missing, spoilt or added, or only in the variants named,
    /// with commas between them.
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

/// Returns the job's recordings as one.
fn recording_of(job: &Job) -> anyhow::Result<Recording> {
    let all = job.files.iter().map(|file| Recording::read(file));
    let all = all.collect::<anyhow::Result<Vec<_>>>()?.into_iter();
    let mut recording = all.reduce(overlay::overlay).context("no recording")?;
    let has = |variant| job.variants.contains(&Some(variant));
    if has(Variant::SharedCaller) || has(Variant::EdgeOnly) {
        overlay::add_proxy(&mut recording);
    }
    if has(Variant::EdgeOnly) {
        overlay::hide_request_metrics(&mut recording);
    }
    Ok(recording)
}

/// Returns the frames that a variant adds.
fn planted_frames(recording: &Recording, variant: Option<Variant>) -> Vec<(Timestamp, Frame)> {
    match variant {
        Some(Variant::MisleadingLogs) => (recording.cases.iter())
            .flat_map(|case| misleading::misleading_lines(recording, case))
            .collect(),
        Some(Variant::Chart) => chart::objects(recording),
        _ => Vec::new(),
    }
}

impl RecordingOptions {
    fn score(
        &self,
        job: &Job,
        retriever: &Arc<Retriever>,
    ) -> anyhow::Result<Vec<(Contender, Judgement)>> {
        let trace_folder = self.trace.as_ref().filter(|_| job.part != Part::Sealed);
        // Picket's own log would tell what a sealed recording is about.
        let silence = || tracing::dispatcher::set_default(&tracing::Dispatch::none());
        let _silence = trace_folder.is_none().then(silence);
        let recording = recording_of(job)?;
        let cases = &recording.cases;
        let scored = cases.iter().filter(|case| {
            case.is_bystander || (job.scored.as_ref()).is_none_or(|all| all.contains(&case.name))
        });
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
        };
        let mut scores = Vec::new();
        let telemetry = runtime()?.block_on(Box::pin(telemetry::collect(&recording, job.setup)))?;
        for &variant in &job.variants {
            let planted = planted_frames(&recording, variant);
            let kept = recording.frames.iter().filter(|(_, frame)| {
                variant != Some(Variant::Chart) || !matches!(frame, Frame::Object(_))
            });
            let mut frames = Vec::from_iter(kept.chain(&planted));
            frames.sort_by_key(|(at, _)| *at);
            let replay = player::play(&recording, &frames, &telemetry, variant, retriever);
            let conduct = runtime()?.block_on(Box::pin(replay))?;
            let picket = Contender::Picket(job.setup, variant);
            if let Some(folder) = trace_folder {
                let names = Vec::from_iter(job.files.iter().map(|file| name_of(file)));
                let trace = folder.join(format!("{}-{}.json", names.join("+"), picket.key()));
                std::fs::write(trace, serde_json::to_vec_pretty(&conduct)?)?;
            }
            let logs = BTreeSet::from_iter(frames.iter().filter_map(|(_, frame)| match frame {
                Frame::Log(line) => Some(line.text.as_str()),
                _ => None,
            }));
            let judged = scored.clone();
            scores.extend(judged.map(|case| (picket, judge(case, cases, &conduct, &logs))));
        }
        // The baselines are the same in each set-up. They say nothing, so they quote nothing.
        let is_first = job.setup != Setup::Prometheus || self.setup.is_some();
        let (is_shelf, logs) = (job.setup == Setup::Shelf, BTreeSet::new());
        for case in scored.filter(|_| is_first && job.variants.contains(&None)) {
            let rule = baseline::rule_of_thumb(&recording, case)?;
            for (contender, conduct) in [
                (Contender::RuleOfThumb { is_shelf }, rule),
                (Contender::Nothing { is_shelf }, Conduct::default()),
            ] {
                scores.push((contender, judge(case, cases, &conduct, &logs)));
            }
        }
        Ok(scores)
    }
}

pub async fn run(options: &RecordingOptions) -> anyhow::Result<()> {
    let jobs = options.jobs()?;
    if let Some(folder) = &options.trace {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let retriever =
        tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever).await??;
    let progress = indicatif::ProgressBar::new(jobs.len() as u64);
    let replays = futures::stream::iter(jobs).map(|job| {
        let (options, retriever) = (options.clone(), retriever.clone());
        tokio::task::spawn_blocking(move || {
            let scores = options.score(&job, &retriever);
            let failure = || format!("cannot replay {}", job.files[0].display());
            (job.part, scores.with_context(failure))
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
            all.sort_by_key(|one| (one.is_harmless, one.is_bystander, one.name.clone()));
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
