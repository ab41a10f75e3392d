//! `picket eval recordings`: replays faults that were recorded on real pods, and scores Picket
//! (docs/internals/recordings.md).

mod advice;
mod baseline;
mod blame;
mod chart;
mod claims;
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

use advice::{AdviceReport, Advised, ModelSource, judge_advice};
use anyhow::Context as _;
use claims::Truth;
use conduct::Conduct;
use file::{Frame, Recording};
use futures::StreamExt as _;
use jobs::{Job, name_of};
use judge::{Judgement, judge};
use picket::process::startup::GlobalOptions;
use picket_core::time::Timestamp;
use picket_diagnosis::Retriever;
use player::{Replay, Setup};
use report::{Contender, Part, Report};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::runtime::Handle;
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
    /// Replay only the sealed recordings. With a number, only that one of them, and print JSON
    /// whose counts can be added up.
    #[arg(
        long,
        require_equals = true,
        value_name = "N",
        conflicts_with = "names"
    )]
    only_sealed: Option<Option<NonZeroUsize>>,
    /// Also score the advice of the model that --config names. It gets the recordings' data.
    #[arg(long)]
    model: bool,
    /// Let all namespaces opt in, as history.config_map_namespaces does.
    #[arg(long)]
    config_maps: bool,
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
    /// Write the incidents, offers, pages, grades and conclusions of each open recording to this folder.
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

/// The results of one job.
#[derive(Default)]
struct Scores {
    rules: Vec<(Contender, Judgement)>,
    advised: Vec<(Contender, Advised)>,
}

/// A model's deadlines are in Tokio's time, so a replay with one pauses that clock.
fn play(replay: Replay<'_>) -> anyhow::Result<Conduct> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(replay.model.is_some())
        .build()?;
    runtime.block_on(Box::pin(player::play(replay)))
}

impl RecordingOptions {
    /// Call it in a blocking task.
    fn score(
        &self,
        job: &Job,
        retriever: &Arc<Retriever>,
        model: Option<&ModelSource>,
    ) -> anyhow::Result<Scores> {
        let trace_folder = self.trace.as_ref().filter(|_| job.part != Part::Sealed);
        // Picket's own log would tell what a sealed recording is about.
        let silence = || tracing::dispatcher::set_default(&tracing::Dispatch::none());
        let _silence = trace_folder.is_none().then(silence);
        let names = Vec::from_iter(job.files.iter().map(|file| name_of(file))).join("+");
        let trace = |key: String, content: &dyn Fn() -> serde_json::Result<Vec<u8>>| {
            if let Some(folder) = trace_folder {
                std::fs::write(folder.join(format!("{names}-{key}.json")), content()?)?;
            }
            anyhow::Ok(())
        };
        let recording = recording_of(job)?;
        let cases = &recording.cases;
        let scored = cases.iter().filter(|case| {
            case.is_bystander || (job.scored.as_ref()).is_none_or(|all| all.contains(&case.name))
        });
        let mut scores = Scores::default();
        let collected = Box::pin(telemetry::collect(&recording, job.setup));
        let (telemetry, prometheus) = Handle::current().block_on(collected)?;
        let prometheus = model.is_some().then_some(prometheus);
        for &variant in &job.variants {
            let planted = planted_frames(&recording, variant);
            let kept = recording.frames.iter().filter(|(_, frame)| {
                variant != Some(Variant::Chart) || !matches!(frame, Frame::Object(_))
            });
            let mut frames = Vec::from_iter(kept.chain(&planted));
            frames.sort_by_key(|(at, _)| *at);
            let replay = Replay {
                recording: &recording,
                frames: &frames,
                telemetry: &telemetry,
                variant,
                retriever,
                reads_config_maps: self.config_maps,
                model: None,
            };
            let picket = Contender::Picket(job.setup, variant);
            let logs = BTreeSet::from_iter(frames.iter().filter_map(|(_, frame)| match frame {
                Frame::Log(line) => Some(line.text.as_str()),
                _ => None,
            }));
            // A model delays and stops the rules' repairs, so one replay cannot give both scores.
            if let Some((model, prometheus)) = model.zip(prometheus.as_ref()) {
                let model = Some((model, prometheus.url.as_str()));
                let conduct = play(Replay { model, ..replay })?;
                let advice = Vec::from_iter(scored.clone().map(|case| {
                    judge_advice(case, cases, &conduct, &judge(case, cases, &conduct, &logs))
                }));
                trace(format!("{}-advice", picket.key()), &|| {
                    serde_json::to_vec_pretty(&json!({"cases": advice, "conduct": conduct}))
                })?;
                let advised = Advised {
                    cases: advice,
                    runs: conduct.runs,
                };
                scores.advised.push((picket, advised));
            }
            let conduct = play(replay)?;
            trace(picket.key(), &|| serde_json::to_vec_pretty(&conduct))?;
            let truth = Truth::of(frames.iter().copied());
            let judged = |case| {
                let judgement = Judgement {
                    false_statements: truth.false_statements(case, cases, &conduct),
                    ..judge(case, cases, &conduct, &logs)
                };
                (picket, judgement)
            };
            scores.rules.extend(scored.clone().map(judged));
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
                scores
                    .rules
                    .push((contender, judge(case, cases, &conduct, &logs)));
            }
        }
        Ok(scores)
    }
}

fn remove_medians(json: &mut Value) {
    if let Some(fields) = json.as_object_mut() {
        fields.retain(|key, _| !key.starts_with("median_"));
        fields.values_mut().for_each(remove_medians);
    }
}

pub async fn run(options: &RecordingOptions, global: &GlobalOptions) -> anyhow::Result<()> {
    let jobs = options.jobs()?;
    let configured = || ModelSource::new(global.load_wiring()?.config.diagnostics);
    let model = options.model.then(configured).transpose()?;
    if let Some(folder) = &options.trace {
        std::fs::create_dir_all(folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
    }
    let retriever =
        tokio::task::spawn_blocking(picket::roles::agent::load_shared_retriever).await??;
    let progress = indicatif::ProgressBar::new(jobs.len() as u64);
    let replays = futures::stream::iter(jobs).map(|job| {
        let (options, retriever, model) = (options.clone(), retriever.clone(), model.clone());
        tokio::task::spawn_blocking(move || {
            let scores = options.score(&job, &retriever, model.as_ref());
            let failure = || match job.part {
                Part::Sealed => "cannot replay a sealed recording".to_owned(),
                _ => format!("cannot replay {}", job.files[0].display()),
            };
            (job.part, scores.with_context(failure))
        })
    });
    let mut replays = replays.buffer_unordered(std::thread::available_parallelism()?.get());
    let (mut report, mut advice) = (Report::default(), AdviceReport::default());
    while let Some((part, scores)) = replays.next().await.transpose()? {
        let scores = scores?;
        for (contender, advised) in scores.advised {
            advice.add(part, contender, advised);
        }
        for (contender, judgement) in scores.rules {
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
    let is_share = matches!(options.only_sealed, Some(Some(_)));
    if options.json || is_share {
        let mut json = report.json();
        advice.extend_json(&mut json);
        if is_share {
            remove_medians(&mut json);
        }
        println!("{json:#}");
    } else {
        print!("{}{}", report.text(), advice.text(&report));
    }
    Ok(())
}
